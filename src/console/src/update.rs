//! Cluster updates. Streams an update image to the node daemon, which verifies and stores it, and starts and
//! stops the rollout.

use crate::access::sign_in::is_own_form;
use crate::access::{Caller, Filled, ask, refusal};
use crate::api::Answer;
use crate::app::App;
use crate::error::Refused;
use crate::pages::{Oops, View};
use axum::Json;
use axum::body::Body;
use axum::extract::{Multipart, Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use elpis_store::Delivery;
use elpis_tls::outbound::OutboundSettings;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Timeout for transferring a whole image, which allows for slow connections.
const UPLOAD: Duration = Duration::from_secs(3600);
/// Maximum number of bytes drained from a rejected form. No image is larger.
const REST: usize = 1 << 30;
/// Number of image chunks buffered between the client and the node daemon.
const PARTS: usize = 4;

/// The node daemon's plan for an update that could be started.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Plan {
    pub(crate) version: String,
    pub(crate) nodes: Vec<String>,
    pub(crate) seconds: u64,
    pub(crate) against: Vec<String>,
}

async fn send(caller: &Caller, app: &App, body: Body) -> Result<Value, Refused> {
    let done = elpis_node_api::upload::<Value, _>(&app.node.socket, "/v1/update/image", body, UPLOAD).await;
    let done = done.map_err(refusal)?;
    caller.note(app, &format!("image of version {}", done["version"].as_str().unwrap_or("?"))).await?;
    Ok(done)
}

fn outbound_settings(delivery: Delivery) -> OutboundSettings {
    let Delivery { ca_certificates, proxy, proxy_user, proxy_password, no_proxy, .. } = delivery;
    OutboundSettings {
        ca_certificates,
        proxy,
        proxy_user,
        proxy_password: proxy_password.expose().to_owned(),
        no_proxy,
    }
}

/// Downloads an image from a URL and passes it to the node daemon.
async fn fetch(caller: &Caller, app: &App, address: &str) -> Result<Value, Refused> {
    // An update must also work while the database is down.
    let (settings, hint) = match caller.delivery(app).await {
        Ok(delivery) => (outbound_settings(delivery), ""),
        Err(_) => {
            (OutboundSettings::default(), "; the database is unavailable, so no proxy or private CA was used")
        }
    };
    let fetched = crate::download::fetch(address.trim(), &settings).await;
    let fetched = fetched.map_err(|why| {
        Refused::new(StatusCode::UNPROCESSABLE_ENTITY, format!("cannot download the image: {why}{hint}"))
    })?;
    let ending = fetched.ending();
    send(caller, app, Body::new(fetched.body)).await.map_err(|refused| match ending.broke() {
        Some(why) => Refused::new(StatusCode::BAD_GATEWAY, why),
        None => refused,
    })
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Address {
    url: Option<String>,
}

/// `POST /api/v1/update/fetch {"url": "https://…/elpis-VERSION.iso"}`. Without a body, uses this machine's
/// configured update URL.
pub(crate) async fn fetch_by_api(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let Address { url } = if body.is_empty() { Address::default() } else { crate::api::read(&body)? };
    let url = url.or_else(|| app.updates.clone()).ok_or_else(|| {
        Refused::bad(
            "no URL was given and this machine has no default (elpis.updates=); send {\"url\": \
             \"https://…\"}"
                .to_owned(),
        )
    })?;
    Ok(Json(fetch(&caller, &app, &url).await?).into_response())
}

async fn plan(app: &App) -> Result<Value, Refused> {
    ask(app, "/v1/update/start", &json!({ "dry": true })).await
}

pub(crate) async fn plan_by_api(_: Caller, State(app): State<Arc<App>>) -> Answer {
    Ok(Json(plan(&app).await?).into_response())
}

pub(crate) async fn image_by_api(caller: Caller, State(app): State<Arc<App>>, body: Body) -> Answer {
    Ok(Json(send(&caller, &app, body).await?).into_response())
}

/// `POST /api/v1/update/start|stop`.
pub(crate) async fn order_by_api(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(order): Path<String>,
    body: Bytes,
) -> Answer {
    let body: Value = if body.is_empty() { json!({}) } else { crate::api::read(&body)? };
    let path = match order.as_str() {
        "start" => "/v1/update/start",
        "stop" => "/v1/update/stop",
        other => return Err(unknown(other)),
    };
    Ok(Json(caller.cluster(&app, path, &body, &format!("update {order}")).await?).into_response())
}

fn unknown(order: &str) -> Refused {
    Refused::missing(format!("unknown action {order:?}; use fetch, start or stop"))
}

pub(crate) async fn page(view: View, State(app): State<Arc<App>>) -> Response {
    shown(&view, &app, "").await
}

async fn shown(view: &View, app: &App, error: &str) -> Response {
    let plan = match plan(app).await {
        Ok(plan) => serde_json::from_value(plan).map_err(|error| error.to_string()),
        Err(refused) => Err(refused.text),
    };
    view.update(plan.as_ref().map_err(String::as_str), app.updates.as_deref().unwrap_or_default(), error)
}

/// Handles the image upload form. The CSRF token must precede the file.
pub(crate) async fn image(
    view: View,
    State(app): State<Arc<App>>,
    mut form: Multipart,
) -> Result<Response, Oops> {
    let odd = |error: axum::extract::multipart::MultipartError| Refused::bad(error.body_text());
    let token = match form.next_field().await.map_err(odd)? {
        Some(field) if field.name() == Some("csrf") => field.text().await.map_err(odd)?,
        _ => String::new(),
    };
    if let Err(refused) = is_own_form(&view.person, &token) {
        rest(form).await;
        return Err(refused.into());
    }
    let field = form.next_field().await.map_err(odd)?;
    let Some(mut field) = field.filter(|field| field.name() == Some("image")) else {
        return Ok(shown(&view, &app, "Choose an image file first.").await);
    };
    let (parts, mut coming) = mpsc::channel::<Result<Bytes, Error>>(PARTS);
    let body = futures_util::stream::poll_fn(move |context| coming.poll_recv(context));
    let reading = async {
        loop {
            let part = match field.chunk().await {
                Ok(Some(bytes)) => Ok(bytes),
                Ok(None) => break,
                Err(error) => Err(Error::other(error.body_text())),
            };
            let over = part.is_err();
            if parts.send(part).await.is_err() || over {
                break;
            }
        }
        drop(parts);
    };
    let (done, ()) = tokio::join!(send(&view.caller, &app, Body::from_stream(body)), reading);
    Ok(match done {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, shown(&view, &app, &refused.text).await).into_response(),
    })
}

#[derive(Deserialize)]
pub(crate) struct Fetched {
    url: String,
}

pub(crate) async fn fetch_by_form(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Fetched>,
) -> Result<Response, Oops> {
    Ok(match fetch(&view.caller, &app, &form.url).await {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, shown(&view, &app, &refused.text).await).into_response(),
    })
}

/// Reads and discards the rest of a form. Otherwise a browser that is still uploading would show a broken
/// connection instead of the error.
async fn rest(mut form: Multipart) {
    let mut bytes = 0;
    while let Ok(Some(mut field)) = form.next_field().await {
        while let Ok(Some(chunk)) = field.chunk().await {
            bytes += chunk.len();
            if bytes > REST {
                return;
            }
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct Ordered {
    order: String,
    with_pause: Option<String>,
}

pub(crate) async fn order(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Ordered>,
) -> Result<Response, Oops> {
    let (path, body) = match form.order.as_str() {
        "start" => ("/v1/update/start", json!({ "with_pause": form.with_pause.is_some() })),
        "stop" => ("/v1/update/stop", json!({})),
        other => {
            let refused = unknown(other);
            return Ok((refused.status, shown(&view, &app, &refused.text).await).into_response());
        }
    };
    Ok(match view.caller.cluster(&app, path, &body, &format!("update {}", form.order)).await {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, shown(&view, &app, &refused.text).await).into_response(),
    })
}
