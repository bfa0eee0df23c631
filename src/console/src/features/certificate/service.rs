//! Shows, replaces and resets the TLS certificate that this node presents to browsers and agents.

use crate::access::sign_in::EmptyForm;
use crate::access::{Caller, CsrfForm};
use crate::api::{ApiResult, parse_body};
use crate::app::App;
use crate::error::ApiError;
use crate::pages::View;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use elpis_store::Secret;
use elpis_tls::custom_cert::{self, CertInfo, MAX_PEM_BYTES};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Maximum size of the certificate form, in bytes. Form encoding can make the PEM text several times larger.
pub(crate) const MAX_FORM_BYTES: usize = 3 * MAX_PEM_BYTES;

/// The certificate that is currently in use.
#[derive(Clone, Debug)]
pub(crate) struct ActiveCertificate {
    pub(crate) node: String,
    pub(crate) info: CertInfo,
    /// Whether it is a custom certificate installed by an operator.
    pub(crate) is_custom: bool,
    /// The reason why the custom certificate is not in use.
    pub(crate) error: Option<String>,
    /// A warning if the certificate expires soon or has expired.
    pub(crate) expiry_warning: Option<String>,
}

impl ActiveCertificate {
    fn load(app: &App) -> ActiveCertificate {
        let (info, is_custom) = app.cert_resolver.info();
        let expiry_warning = info.expiry_warning(app.now());
        ActiveCertificate {
            node: app.link.welcome().name.clone(),
            info,
            is_custom,
            error: app.cert_resolver.last_error(),
            expiry_warning,
        }
    }
}

pub(crate) async fn api_show(_: Caller, State(app): State<Arc<App>>) -> Response {
    Json(certificate_json(&app)).into_response()
}

fn certificate_json(app: &App) -> Value {
    let active = ActiveCertificate::load(app);
    json!({
        "node": active.node, "sha256": active.info.sha256, "given": active.is_custom, "names": active.info.names,
        "begins": active.info.not_before, "ends": active.info.not_after, "self_signed": active.info.self_signed,
        "problem": active.error, "warning": active.expiry_warning, "pem": app.cert_resolver.pem(),
    })
}

/// A custom certificate stored in the database, by a console of this cluster or of the cluster whose backup
/// was restored.
pub(crate) struct StoredCertificate {
    pub(crate) node: String,
    pub(crate) info: CertInfo,
    pem: Secret,
}

/// Returns the stored certificates other than the one in use.
async fn stored_certificates(caller: &Caller, app: &App) -> Result<Vec<StoredCertificate>, ApiError> {
    let active_sha256 = app.cert_resolver.info().0.sha256;
    let all = caller.store(app)?.certificates().await?.into_iter().filter_map(|(node, pem)| {
        let info = custom_cert::parse(pem.expose().as_bytes()).ok()?.info;
        Some(StoredCertificate { node, info, pem })
    });
    Ok(all.filter(|stored| stored.info.sha256 != active_sha256).collect())
}

/// `GET /api/v1/certificates`.
pub(crate) async fn api_list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let all = stored_certificates(&caller, &app).await?;
    let one = |StoredCertificate { node, info, .. }: &StoredCertificate| json!({ "node": node, "sha256": info.sha256, "names": info.names, "begins": info.not_before, "ends": info.not_after });
    Ok(Json(all.iter().map(one).collect::<Value>()).into_response())
}

#[derive(Deserialize)]
pub(crate) struct SetCertificateRequest {
    #[serde(default)]
    pem: String,
    /// Alternative to `pem`: the node whose stored certificate to use.
    #[serde(default)]
    #[serde(rename = "kept")]
    stored_node: String,
}

/// `POST /api/v1/certificate {"pem": "chain and key"}`.
pub(crate) async fn api_set(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    // Discard the parser's error message: it may quote the body, which contains a private key.
    let request = parse_body(&body).map_err(|_| {
        ApiError::bad_request("the request body must be {\"pem\": \"…\"} or {\"kept\": \"NODE\"}".to_owned())
    })?;
    install(&caller, &app, request).await?;
    Ok(Json(certificate_json(&app)).into_response())
}

/// `DELETE /api/v1/certificate`: reverts to the node's self-signed certificate.
pub(crate) async fn api_reset(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    reset(&caller, &app).await?;
    Ok(Json(certificate_json(&app)).into_response())
}

/// Saves a custom certificate for this node's console and Tentacle server, and starts using it.
async fn install(caller: &Caller, app: &Arc<App>, request: SetCertificateRequest) -> Result<(), ApiError> {
    let pem = match request.stored_node.as_str() {
        "" => request.pem,
        node => {
            let found =
                stored_certificates(caller, app).await?.into_iter().find(|stored| stored.node == node);
            let not_found =
                || ApiError::not_found(format!("the database has no other certificate for {node}"));
            found.ok_or_else(not_found)?.pem.expose().to_owned()
        }
    };
    let info = custom_cert::check(pem.as_bytes(), app.now()).map_err(|why| {
        ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, format!("certificate rejected: {why}"))
    })?;
    run_blocking(app, move |resolver| resolver.install(pem.as_bytes())).await?;
    caller
        .audit_local_change(
            app,
            &format!("certificate for {}, SHA-256 {}", info.names.join(", "), info.sha256),
        )
        .await
}

async fn reset(caller: &Caller, app: &Arc<App>) -> Result<(), ApiError> {
    run_blocking(app, elpis_tls::CertResolver::reset).await?;
    caller.audit_local_change(app, "reverted to the self-signed certificate").await
}

/// Runs a certificate change on a blocking thread, because it writes a file.
async fn run_blocking(
    app: &Arc<App>,
    work: impl FnOnce(&elpis_tls::CertResolver) -> std::io::Result<()> + Send + 'static,
) -> Result<(), ApiError> {
    let resolver = app.cert_resolver.clone();
    let result = tokio::task::spawn_blocking(move || work(&resolver)).await;
    result.unwrap_or_else(|error| Err(std::io::Error::other(error))).map_err(|error| {
        let text = format!("cannot save the certificate: {error}; check whether the disk is full");
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    })
}

pub(crate) async fn page(view: View, State(app): State<Arc<App>>) -> Response {
    render(&view, &app, "").await
}

/// Renders the certificate page. If the database is unavailable, the stored certificates are omitted so that
/// the page still works.
async fn render(view: &View, app: &App, error: &str) -> Response {
    let stored = stored_certificates(&view.caller, app).await.unwrap_or_default();
    view.certificate_page(&ActiveCertificate::load(app), &stored, error)
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<SetCertificateRequest>,
) -> Response {
    let result = install(&view.caller, &app, form).await;
    form_response(&view, &app, result).await
}

pub(crate) async fn submit_reset(
    view: View,
    State(app): State<Arc<App>>,
    _: CsrfForm<EmptyForm>,
) -> Response {
    let result = reset(&view.caller, &app).await;
    form_response(&view, &app, result).await
}

async fn form_response(view: &View, app: &App, result: Result<(), ApiError>) -> Response {
    match result {
        Ok(()) => Redirect::to("/cluster/certificate").into_response(),
        // Do not echo the submitted text: it contains a private key.
        Err(error) => (error.status, render(view, app, &error.message).await).into_response(),
    }
}

/// Serves the certificate as a file, for agents that verify it.
pub(crate) async fn download(_: View, State(app): State<Arc<App>>) -> Response {
    let name = format!("attachment; filename=\"{}.pem\"", app.link.welcome().name);
    (
        [(CONTENT_TYPE, "application/x-pem-file".to_owned()), (CONTENT_DISPOSITION, name)],
        app.cert_resolver.pem(),
    )
        .into_response()
}
