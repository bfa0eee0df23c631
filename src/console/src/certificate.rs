//! Shows, replaces and resets the TLS certificate that this node presents to browsers and agents.

use crate::access::sign_in::Nothing;
use crate::access::{Caller, Filled};
use crate::api::{Answer, read};
use crate::app::App;
use crate::error::Refused;
use crate::pages::View;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use elpis_store::Secret;
use elpis_tls::custom_cert::{self, Facts, LONGEST};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Maximum size of the certificate form, in bytes. Form encoding can make the PEM text several times larger.
pub(crate) const FORM: usize = 3 * LONGEST;

/// The certificate that is currently in use.
#[derive(Clone, Debug)]
pub(crate) struct Shown {
    pub(crate) node: String,
    pub(crate) facts: Facts,
    /// Whether it is a custom certificate installed by an operator.
    pub(crate) given: bool,
    /// The reason why the custom certificate is not in use.
    pub(crate) trouble: Option<String>,
    /// A warning if the certificate expires soon or has expired.
    pub(crate) ends_soon: Option<String>,
}

impl Shown {
    fn of(app: &App) -> Shown {
        let (facts, given) = app.shown.facts();
        let ends_soon = facts.ends_soon(app.now());
        Shown { node: app.link.welcome().name.clone(), facts, given, trouble: app.shown.trouble(), ends_soon }
    }
}

pub(crate) async fn by_api(_: Caller, State(app): State<Arc<App>>) -> Response {
    Json(told(&app)).into_response()
}

fn told(app: &App) -> Value {
    let shown = Shown::of(app);
    json!({
        "node": shown.node, "sha256": shown.facts.sha256, "given": shown.given, "names": shown.facts.names,
        "begins": shown.facts.begins, "ends": shown.facts.ends, "self_signed": shown.facts.self_signed,
        "problem": shown.trouble, "warning": shown.ends_soon, "pem": app.shown.pem(),
    })
}

/// A custom certificate stored in the database, by a console of this cluster or of the cluster whose backup
/// was restored.
pub(crate) struct Kept {
    pub(crate) node: String,
    pub(crate) facts: Facts,
    pem: Secret,
}

/// Returns the stored certificates other than the one in use.
async fn kept(caller: &Caller, app: &App) -> Result<Vec<Kept>, Refused> {
    let shown = app.shown.facts().0.sha256;
    let all = caller.store(app)?.certificates().await?.into_iter().filter_map(|(node, pem)| {
        let facts = custom_cert::parse(pem.expose().as_bytes()).ok()?.facts;
        Some(Kept { node, facts, pem })
    });
    Ok(all.filter(|kept| kept.facts.sha256 != shown).collect())
}

/// `GET /api/v1/certificates`.
pub(crate) async fn kept_by_api(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let all = kept(&caller, &app).await?;
    let one = |Kept { node, facts, .. }: &Kept| json!({ "node": node, "sha256": facts.sha256, "names": facts.names, "begins": facts.begins, "ends": facts.ends });
    Ok(Json(all.iter().map(one).collect::<Value>()).into_response())
}

#[derive(Deserialize)]
pub(crate) struct Given {
    #[serde(default)]
    pem: String,
    /// Alternative to `pem`: the node whose stored certificate to use.
    #[serde(default)]
    kept: String,
}

/// `POST /api/v1/certificate {"pem": "chain and key"}`.
pub(crate) async fn give_by_api(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    // Discard the parser's error message: it may quote the body, which contains a private key.
    let given = read(&body).map_err(|_| {
        Refused::bad("the request body must be {\"pem\": \"…\"} or {\"kept\": \"NODE\"}".to_owned())
    })?;
    give(&caller, &app, given).await?;
    Ok(Json(told(&app)).into_response())
}

/// `DELETE /api/v1/certificate`: reverts to the node's self-signed certificate.
pub(crate) async fn take_back_by_api(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    take_back(&caller, &app).await?;
    Ok(Json(told(&app)).into_response())
}

/// Saves a custom certificate for this node's console and Tentacle server, and starts using it.
async fn give(caller: &Caller, app: &Arc<App>, given: Given) -> Result<(), Refused> {
    let pem = match given.kept.as_str() {
        "" => given.pem,
        node => {
            let found = kept(caller, app).await?.into_iter().find(|kept| kept.node == node);
            let none = || Refused::missing(format!("the database has no other certificate for {node}"));
            found.ok_or_else(none)?.pem.expose().to_owned()
        }
    };
    let facts = custom_cert::check(pem.as_bytes(), app.now()).map_err(|why| {
        Refused::new(StatusCode::UNPROCESSABLE_ENTITY, format!("certificate rejected: {why}"))
    })?;
    change(app, move |shown| shown.give(pem.as_bytes())).await?;
    caller.note(app, &format!("certificate for {}, SHA-256 {}", facts.names.join(", "), facts.sha256)).await
}

async fn take_back(caller: &Caller, app: &Arc<App>) -> Result<(), Refused> {
    change(app, elpis_tls::Shown::take_back).await?;
    caller.note(app, "reverted to the self-signed certificate").await
}

/// Runs a certificate change on a blocking thread, because it writes a file.
async fn change(
    app: &Arc<App>,
    work: impl FnOnce(&elpis_tls::Shown) -> std::io::Result<()> + Send + 'static,
) -> Result<(), Refused> {
    let shown = app.shown.clone();
    let done = tokio::task::spawn_blocking(move || work(&shown)).await;
    done.unwrap_or_else(|error| Err(std::io::Error::other(error))).map_err(|error| {
        let text = format!("cannot save the certificate: {error}; check whether the disk is full");
        Refused::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    })
}

pub(crate) async fn page(view: View, State(app): State<Arc<App>>) -> Response {
    show(&view, &app, "").await
}

/// Renders the certificate page. If the database is unavailable, the stored certificates are omitted so that
/// the page still works.
async fn show(view: &View, app: &App, error: &str) -> Response {
    let kept = kept(&view.caller, app).await.unwrap_or_default();
    view.certificate(&Shown::of(app), &kept, error)
}

pub(crate) async fn submit(view: View, State(app): State<Arc<App>>, Filled(form): Filled<Given>) -> Response {
    let done = give(&view.caller, &app, form).await;
    answer(&view, &app, done).await
}

pub(crate) async fn own(view: View, State(app): State<Arc<App>>, _: Filled<Nothing>) -> Response {
    let done = take_back(&view.caller, &app).await;
    answer(&view, &app, done).await
}

async fn answer(view: &View, app: &App, done: Result<(), Refused>) -> Response {
    match done {
        Ok(()) => Redirect::to("/cluster/certificate").into_response(),
        // Do not echo the submitted text: it contains a private key.
        Err(refused) => (refused.status, show(view, app, &refused.text).await).into_response(),
    }
}

/// Serves the certificate as a file, for agents that verify it.
pub(crate) async fn file(_: View, State(app): State<Arc<App>>) -> Response {
    let name = format!("attachment; filename=\"{}.pem\"", app.link.welcome().name);
    ([(CONTENT_TYPE, "application/x-pem-file".to_owned()), (CONTENT_DISPOSITION, name)], app.shown.pem())
        .into_response()
}
