//! Sends the browser to the provider, and receives the provider's response.

use super::client::{Client, ServiceUrls, oidc_client, saml_client};
use crate::app::App;
use crate::auth::providers::{self, Provider, ProviderType};
use crate::auth::secrets::random_hex;
use crate::auth::sign_in::{self, cookie, redirect, safe_redirect_path};
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::http::serve::Peer;
use crate::ui::{ErrorPage, url_encode};
use axum::extract::rejection::FormRejection;
use axum::extract::{Form, FromRequestParts, Path};
use axum::http::header::{CONTENT_TYPE, HOST, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use elpis_identity::sso::{PendingRequest, PendingRequests, REQUEST_LIFETIME_S};
use elpis_identity::{ExternalIdentity, IdentityError, oidc, saml};
use serde::Deserialize;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a SAML response waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// Why a step of the sign-in failed.
enum Failure {
    Identity(IdentityError),
    Console(ApiError),
}

impl From<IdentityError> for Failure {
    fn from(error: IdentityError) -> Failure {
        Failure::Identity(error)
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure::Console(error)
    }
}

/// A request for the enabled SAML or OpenID Connect provider that its path names.
pub(super) struct SsoRequest {
    app: Arc<App>,
    provider: Provider,
    peer: Peer,
    headers: HeaderMap,
}

impl FromRequestParts<Arc<App>> for SsoRequest {
    type Rejection = ErrorPage;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<SsoRequest, ErrorPage> {
        let peer = parts.extensions.get::<Peer>().copied().unwrap_or(Peer(None));
        let network = peer.0.map(sign_in::network).unwrap_or_default();
        if let Err(delay) = app.sso.throttle.acquire(&network, Instant::now()) {
            return Err(ApiError::too_many_requests("too many sign-ins come from your address", delay).into());
        }
        let Path(name) =
            Path::<String>::from_request_parts(parts, app).await.map_err(|_| unknown_provider())?;
        let provider = providers::find(app, &name).await?;
        let provider =
            provider.filter(|found| matches!(found.provider_type, ProviderType::Saml | ProviderType::Oidc));
        Ok(SsoRequest {
            app: app.clone(),
            provider: provider.ok_or_else(unknown_provider)?,
            peer,
            headers: parts.headers.clone(),
        })
    }
}

fn unknown_provider() -> ApiError {
    ApiError::not_found(
        "This sign-in provider does not exist or is disabled. Choose another on the sign-in page.",
    )
}

fn random_secret() -> Result<String, ApiError> {
    random_hex().map_err(|error| ApiError::internal(error.to_string()))
}

impl SsoRequest {
    fn address(&self) -> String {
        self.peer.0.map_or_else(String::new, |ip| ip.to_string())
    }

    /// Each provider has its own cookie, so that one provider cannot answer a request that was sent to another.
    fn cookie_name(&self) -> String {
        format!("__Host-elpis-sso-{}", self.provider.name)
    }

    fn pending_requests(&self) -> PendingRequests {
        PendingRequests::from_cookie(
            cookie(&self.headers, &self.cookie_name()).unwrap_or_default(),
            self.app.now(),
        )
    }

    /// Returns the request that a response answers, which this browser must have started.
    fn pending_request(&self, id: &str) -> Result<PendingRequest, IdentityError> {
        self.pending_requests().find(id).cloned().ok_or_else(|| {
            IdentityError::refused(
                "This sign-in has expired or was started in another browser. Allow cookies, and sign in again.",
                format!(
                    "the browser has no cookie for the response: it was not requested there within {} min, or cookies \
                     are blocked",
                    REQUEST_LIFETIME_S / 60
                ),
            )
        })
    }

    fn require_type(&self, provider_type: ProviderType) -> Result<(), ApiError> {
        if self.provider.provider_type == provider_type { Ok(()) } else { Err(unknown_provider()) }
    }

    /// Opens a session for a verified response, unless it has opened one before.
    async fn complete(
        &self,
        request: &PendingRequest,
        identity: &ExternalIdentity,
    ) -> Result<Response, Failure> {
        let app = &self.app;
        let (id, attempt, expires, now) = (&request.id(), &random_secret()?, request.expires(), app.now());
        let write = app.db.write(|store, writer| async move {
            store.complete_sso_request(&writer, id, attempt, expires, now).await
        });
        if !Box::pin(write).await? {
            let message = "This sign-in has already been completed. Sign in again.";
            return Err(IdentityError::refused(
                message,
                "the provider's response was submitted a second time",
            )
            .into());
        }
        let user = Box::pin(providers::provision(app, &self.provider, identity, &self.address())).await?;
        let next = safe_redirect_path(Some(request.next()));
        Ok(Box::pin(sign_in::complete(app, user, &self.peer, &self.headers, next)).await?)
    }

    /// Reports a failure to the administrators, and shows the user the part that is safe to show.
    async fn respond(&self, result: Result<Response, Failure>) -> Response {
        let SsoRequest { app, provider, peer, headers } = self;
        match result {
            Ok(response) => response,
            Err(Failure::Console(error)) => {
                Box::pin(sign_in::failure_page(app, headers, peer, &provider.name, error)).await
            }
            Err(Failure::Identity(error)) => {
                Box::pin(providers::report_failure(app, provider, &error)).await;
                let status =
                    if error.is_provider_fault { StatusCode::BAD_GATEWAY } else { StatusCode::UNAUTHORIZED };
                let shown = ApiError::new(status, error.message);
                Box::pin(sign_in::failure_page_with_cause(
                    app,
                    headers,
                    peer,
                    &provider.name,
                    &shown,
                    &error.detail,
                ))
                .await
            }
        }
    }
}

#[derive(Deserialize)]
pub(super) struct StartQuery {
    next: Option<String>,
    /// Set after the redirect to the console's URL. Without it, a proxy that rewrites `Host` would cause a loop.
    redirected: Option<String>,
}

pub(super) async fn start(request: SsoRequest, Query(query): Query<StartQuery>) -> Response {
    let result = Box::pin(redirect_to_provider(&request, &query)).await;
    request.respond(result).await
}

async fn redirect_to_provider(request: &SsoRequest, query: &StartQuery) -> Result<Response, Failure> {
    let urls = ServiceUrls::of(&request.provider)?;
    let next = safe_redirect_path(query.next.as_deref());
    let host = request.headers.get(HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    // The cookie must be set for the host that receives the response.
    if !urls.has_host(host) && query.redirected.is_none() {
        return Ok(redirect(&format!("{}?next={}&redirected=1", urls.start(), url_encode(next))));
    }
    let pending = PendingRequest::new(random_secret()?, next, request.app.now());
    let url = match Client::new(&request.app, &request.provider).await? {
        Client::Oidc(client) => client.authorization_url(&pending).await?,
        Client::Saml(client) => client.authorization_url(&pending).await?,
    };
    let mut all_pending = request.pending_requests();
    all_pending.add(pending);
    // A SAML response arrives in a cross-site POST, with which browsers do not send Lax cookies.
    let same_site = if request.provider.provider_type == ProviderType::Saml { "None" } else { "Lax" };
    let cookie = format!(
        "{}={}; Path=/; Secure; HttpOnly; SameSite={same_site}; Max-Age={REQUEST_LIFETIME_S}",
        request.cookie_name(),
        all_pending.to_cookie()
    );
    Ok(([(SET_COOKIE, cookie)], redirect(&url)).into_response())
}

pub(super) async fn oidc_callback(
    request: SsoRequest,
    Query(callback): Query<oidc::Callback>,
) -> Result<Response, ErrorPage> {
    request.require_type(ProviderType::Oidc)?;
    let result = Box::pin(accept_callback(&request, &callback)).await;
    Ok(request.respond(result).await)
}

async fn accept_callback(request: &SsoRequest, callback: &oidc::Callback) -> Result<Response, Failure> {
    let pending = request.pending_request(&callback.state)?;
    let identity = oidc_client(&request.app, &request.provider).await?.verify(&pending, callback).await?;
    request.complete(&pending, &identity).await
}

#[derive(Deserialize)]
pub(super) struct SamlForm {
    #[serde(rename = "SAMLResponse")]
    response: String,
    #[serde(rename = "RelayState")]
    relay_state: Option<String>,
}

pub(super) async fn saml_response(
    request: SsoRequest,
    form: Result<Form<SamlForm>, FormRejection>,
) -> Result<Response, ErrorPage> {
    request.require_type(ProviderType::Saml)?;
    let result = match form {
        Ok(Form(form)) => Box::pin(accept_saml_response(&request, &form)).await,
        Err(rejection) => Err(unreadable_form(&rejection).into()),
    };
    Ok(request.respond(result).await)
}

fn unreadable_form(rejection: &FormRejection) -> IdentityError {
    match rejection.status() {
        StatusCode::PAYLOAD_TOO_LARGE => IdentityError::refused(
            "The provider's response is too large. Contact your administrator.",
            format!(
                "the SAML response exceeds {} KiB; send only the groups that Elpis needs",
                super::MAX_SAML_FORM_BYTES >> 10
            ),
        ),
        _ => IdentityError::refused(
            "The provider sent no response. Sign in again.",
            "the request is not a form with the field SAMLResponse; select the HTTP-POST binding at the provider",
        ),
    }
}

async fn accept_saml_response(request: &SsoRequest, form: &SamlForm) -> Result<Response, Failure> {
    let permit = request.app.sso.saml_permits.clone().acquire_owned();
    let Ok(Ok(permit)) = tokio::time::timeout(QUEUE_TIMEOUT, permit).await else {
        return Err(
            ApiError::too_many_requests("this node is handling too many sign-ins", QUEUE_TIMEOUT).into()
        );
    };
    let response = saml::Response::parse(&form.response)?;
    let Some(id) = response.request_id() else {
        return Ok(restart(request, form.relay_state.as_deref())?);
    };
    let pending = request.pending_request(id)?;
    let identity =
        saml_client(&request.app, &request.provider).await?.verify(&pending, response, permit).await?;
    request.complete(&pending, &identity).await
}

/// Answers an unsolicited response, such as from a tile on the provider's dashboard, with a new sign-in. The response
/// itself is not trusted, because nothing binds it to this browser.
fn restart(request: &SsoRequest, relay_state: Option<&str>) -> Result<Response, IdentityError> {
    if request.pending_requests().is_looping(request.app.now()) {
        return Err(IdentityError::refused(
            "The provider's response was rejected. Try again, or contact your administrator.",
            "the provider repeatedly sent responses without InResponseTo; enable sign-in that is initiated by the \
             service provider",
        ));
    }
    let start = ServiceUrls::of(&request.provider)?.start();
    Ok(redirect(&format!("{start}?next={}", url_encode(safe_redirect_path(relay_state)))))
}

pub(super) async fn saml_metadata(request: SsoRequest) -> Result<Response, ErrorPage> {
    request.require_type(ProviderType::Saml)?;
    Ok(match saml_client(&request.app, &request.provider).await {
        Ok(client) => {
            ([(CONTENT_TYPE, "application/samlmetadata+xml")], client.service.metadata_xml()).into_response()
        }
        Err(error) => request.respond(Err(error.into())).await,
    })
}
