//! Cluster updates. Streams an update image to the node daemon, which verifies and stores it, and starts and
//! stops the rollout.

use crate::access::sign_in::check_csrf;
use crate::access::{Caller, CsrfForm, node_error, node_request};
use crate::api::ApiResult;
use crate::app::App;
use crate::error::ApiError;
use crate::pages::{ErrorPage, View};
use axum::Json;
use axum::body::Body;
use axum::extract::{Multipart, Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use elpis_store::DeliverySettings;
use elpis_tls::outbound::OutboundSettings;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Timeout for transferring a whole image, which allows for slow connections.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// Maximum number of bytes drained from a rejected form. No image is larger.
const MAX_DRAIN_BYTES: usize = 1 << 30;
/// Number of image chunks buffered between the client and the node daemon.
const BUFFERED_CHUNKS: usize = 4;

/// The node daemon's plan for an update that could be started.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct UpdatePlan {
    pub(crate) version: String,
    pub(crate) nodes: Vec<String>,
    pub(crate) seconds: u64,
    #[serde(rename = "against")]
    pub(crate) blockers: Vec<String>,
}

async fn upload_image(caller: &Caller, app: &App, body: Body) -> Result<Value, ApiError> {
    let result =
        elpis_node_api::upload::<Value, _>(&app.node.socket, "/v1/update/image", body, UPLOAD_TIMEOUT).await;
    let result = result.map_err(node_error)?;
    caller
        .audit_local_change(app, &format!("image of version {}", result["version"].as_str().unwrap_or("?")))
        .await?;
    Ok(result)
}

fn outbound_settings(delivery: DeliverySettings) -> OutboundSettings {
    let DeliverySettings { ca_certificates, proxy, proxy_user, proxy_password, no_proxy, .. } = delivery;
    OutboundSettings {
        ca_certificates,
        proxy,
        proxy_user,
        proxy_password: proxy_password.expose().to_owned(),
        no_proxy,
    }
}

/// Downloads an image from a URL and passes it to the node daemon.
async fn download_image(caller: &Caller, app: &App, address: &str) -> Result<Value, ApiError> {
    // An update must also work while the database is down.
    let (settings, hint) = match caller.delivery(app).await {
        Ok(delivery) => (outbound_settings(delivery), ""),
        Err(_) => {
            (OutboundSettings::default(), "; the database is unavailable, so no proxy or private CA was used")
        }
    };
    let download = crate::download::download(address.trim(), &settings).await;
    let download = download.map_err(|why| {
        ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, format!("cannot download the image: {why}{hint}"))
    })?;
    let outcome = download.outcome();
    upload_image(caller, app, Body::new(download.body)).await.map_err(|refused| {
        match outcome.interruption() {
            Some(why) => ApiError::new(StatusCode::BAD_GATEWAY, why),
            None => refused,
        }
    })
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct DownloadRequest {
    url: Option<String>,
}

/// `POST /api/v1/update/fetch {"url": "https://…/elpis-VERSION.iso"}`. Without a body, uses this machine's
/// configured update URL.
pub(crate) async fn api_download(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let DownloadRequest { url } =
        if body.is_empty() { DownloadRequest::default() } else { crate::api::parse_body(&body)? };
    let url = url.or_else(|| app.update_url.clone()).ok_or_else(|| {
        ApiError::bad_request(
            "no URL was given and this machine has no default (elpis.updates=); send {\"url\": \
             \"https://…\"}"
                .to_owned(),
        )
    })?;
    Ok(Json(download_image(&caller, &app, &url).await?).into_response())
}

async fn request_plan(app: &App) -> Result<Value, ApiError> {
    node_request(app, "/v1/update/start", &json!({ "dry": true })).await
}

pub(crate) async fn api_plan(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(Json(request_plan(&app).await?).into_response())
}

pub(crate) async fn api_upload(caller: Caller, State(app): State<Arc<App>>, body: Body) -> ApiResult {
    Ok(Json(upload_image(&caller, &app, body).await?).into_response())
}

/// `POST /api/v1/update/start|stop`.
pub(crate) async fn api_action(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(action): Path<String>,
    body: Bytes,
) -> ApiResult {
    let body: Value = if body.is_empty() { json!({}) } else { crate::api::parse_body(&body)? };
    let path = match action.as_str() {
        "start" => "/v1/update/start",
        "stop" => "/v1/update/stop",
        other => return Err(unknown_action(other)),
    };
    Ok(Json(caller.cluster_command(&app, path, &body, &format!("update {action}")).await?).into_response())
}

fn unknown_action(action: &str) -> ApiError {
    ApiError::not_found(format!("unknown action {action:?}; use fetch, start or stop"))
}

pub(crate) async fn page(view: View, State(app): State<Arc<App>>) -> Response {
    render(&view, &app, "").await
}

async fn render(view: &View, app: &App, error: &str) -> Response {
    let plan = match request_plan(app).await {
        Ok(plan) => serde_json::from_value(plan).map_err(|error| error.to_string()),
        Err(refused) => Err(refused.message),
    };
    view.update_page(
        plan.as_ref().map_err(String::as_str),
        app.update_url.as_deref().unwrap_or_default(),
        error,
    )
}

/// Handles the image upload form. The CSRF token must precede the file.
pub(crate) async fn submit_image(
    view: View,
    State(app): State<Arc<App>>,
    mut form: Multipart,
) -> Result<Response, ErrorPage> {
    let invalid = |error: axum::extract::multipart::MultipartError| ApiError::bad_request(error.body_text());
    let token = match form.next_field().await.map_err(invalid)? {
        Some(field) if field.name() == Some("csrf") => field.text().await.map_err(invalid)?,
        _ => String::new(),
    };
    if let Err(refused) = check_csrf(&view.person, &token) {
        drain_form(form).await;
        return Err(refused.into());
    }
    let field = form.next_field().await.map_err(invalid)?;
    let Some(mut field) = field.filter(|field| field.name() == Some("image")) else {
        return Ok(render(&view, &app, "Choose an image file first.").await);
    };
    let (sender, mut receiver) = mpsc::channel::<Result<Bytes, Error>>(BUFFERED_CHUNKS);
    let body = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    let reading = async {
        loop {
            let chunk = match field.chunk().await {
                Ok(Some(bytes)) => Ok(bytes),
                Ok(None) => break,
                Err(error) => Err(Error::other(error.body_text())),
            };
            let failed = chunk.is_err();
            if sender.send(chunk).await.is_err() || failed {
                break;
            }
        }
        drop(sender);
    };
    let (result, ()) = tokio::join!(upload_image(&view.caller, &app, Body::from_stream(body)), reading);
    Ok(match result {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, render(&view, &app, &refused.message).await).into_response(),
    })
}

#[derive(Deserialize)]
pub(crate) struct DownloadForm {
    url: String,
}

pub(crate) async fn submit_download(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<DownloadForm>,
) -> Result<Response, ErrorPage> {
    Ok(match download_image(&view.caller, &app, &form.url).await {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, render(&view, &app, &refused.message).await).into_response(),
    })
}

/// Reads and discards the rest of a form. Otherwise a browser that is still uploading would show a broken
/// connection instead of the error.
async fn drain_form(mut form: Multipart) {
    let mut bytes = 0;
    while let Ok(Some(mut field)) = form.next_field().await {
        while let Ok(Some(chunk)) = field.chunk().await {
            bytes += chunk.len();
            if bytes > MAX_DRAIN_BYTES {
                return;
            }
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct ActionForm {
    #[serde(rename = "order")]
    action: String,
    with_pause: Option<String>,
}

pub(crate) async fn submit_action(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<ActionForm>,
) -> Result<Response, ErrorPage> {
    let (path, body) = match form.action.as_str() {
        "start" => ("/v1/update/start", json!({ "with_pause": form.with_pause.is_some() })),
        "stop" => ("/v1/update/stop", json!({})),
        other => {
            let refused = unknown_action(other);
            return Ok((refused.status, render(&view, &app, &refused.message).await).into_response());
        }
    };
    Ok(match view.caller.cluster_command(&app, path, &body, &format!("update {}", form.action)).await {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, render(&view, &app, &refused.message).await).into_response(),
    })
}
