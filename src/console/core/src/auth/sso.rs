//! Single sign-on with SAML and OpenID Connect: the routes under `/sso/{provider}/`.

mod client;
mod handlers;

use super::providers::{Provider, ProviderType};
use crate::app::App;
use crate::http::routing::{get, post};
use crate::http::throttle::Throttle;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use client::{Client, ServiceUrls};
use elpis_identity::sso::Cache;
use elpis_identity::{TestStep, oidc, saml};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum size of the form with a SAML response, in bytes. It leaves room for about 2,000 groups.
const MAX_SAML_FORM_BYTES: usize = 512 << 10;
/// Maximum number of SAML responses that are parsed and verified at once.
const MAX_CONCURRENT_SAML_RESPONSES: usize = 2;
/// Each client address may send this many requests at once, and then one per [`REQUEST_INTERVAL`]. A sign-in needs two.
const REQUEST_BURST: u32 = 120;
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);

/// A node's caches and limits for single sign-on.
#[derive(Debug)]
pub(crate) struct SsoState {
    oidc_cache: Cache<oidc::Discovery>,
    saml_cache: Cache<saml::IdpMetadata>,
    saml_permits: Arc<Semaphore>,
    throttle: Throttle,
}

impl Default for SsoState {
    fn default() -> SsoState {
        SsoState {
            oidc_cache: Cache::default(),
            saml_cache: Cache::default(),
            saml_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_SAML_RESPONSES)),
            throttle: Throttle::new(REQUEST_INTERVAL, REQUEST_BURST),
        }
    }
}

/// Returns the routes, which need no session.
pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route("/sso/{provider}/start", get(handlers::start))
        .route("/sso/{provider}/callback", get(handlers::oidc_callback))
        .route(
            "/sso/{provider}/acs",
            post(handlers::saml_response).layer(DefaultBodyLimit::max(MAX_SAML_FORM_BYTES)),
        )
        .route("/sso/{provider}/metadata", get(handlers::saml_metadata))
}

/// Tests a SAML or OpenID Connect provider as far as possible without a user.
pub(crate) async fn test(app: &App, provider: &Provider) -> Vec<TestStep> {
    match Client::new(app, provider).await {
        Ok(Client::Oidc(client)) => {
            let mut steps = Box::pin(client.test()).await;
            steps.extend(client.config.second_factor_warning().filter(|_| provider.trusts_second_factor));
            steps
        }
        Ok(Client::Saml(client)) => Box::pin(client.test()).await,
        Err(error) => vec![TestStep::failed("Settings", error.detail)],
    }
}

/// Returns the label and value of each URL that must be registered at the provider. There are none for other types
/// of provider, or while the settings are invalid.
pub fn service_urls(provider: &Provider) -> Vec<(&'static str, String)> {
    let Ok(urls) = ServiceUrls::of(provider) else { return Vec::new() };
    match provider.provider_type {
        ProviderType::Oidc => vec![("Redirect URI", urls.callback()), ("Sign-in URL", urls.start())],
        ProviderType::Saml => {
            let Ok(config) = saml::Config::from_settings(&provider.settings, "") else { return Vec::new() };
            let service = urls.service_provider(&config);
            vec![
                ("Entity ID", service.entity_id),
                ("Assertion consumer service", service.acs_url),
                ("Metadata URL", urls.metadata()),
                ("Sign-in URL", urls.start()),
            ]
        }
        _ => Vec::new(),
    }
}
