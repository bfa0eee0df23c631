//! Signing in with SAML and OpenID Connect. Invalid SAML documents are tested in `elpis-identity`.

mod mock_provider;
mod oidc;
mod real_providers;
mod saml;

use crate::support::node::{World, socket_request};
use crate::support::web::{Response, WebClient};
use elpis_api::identity_providers::{ProviderTest, ProviderTestStep};
use serde_json::{Value, json};

/// The URL that matches the `Host` header of [`WebClient`].
const EXTERNAL_URL: &str = "https://localhost";
const PROVIDERS_PATH: &str = "/api/v1/identity-providers";

/// Creates or replaces a provider that makes members of `ops` viewers.
async fn save_provider(world: &World, name: &str, provider_type: &str, settings: Value, secret: &str) {
    let mut body = settings;
    (body["name"], body["type"]) = (json!(name), json!(provider_type));
    (body["enabled"], body["mappings"]) = (json!(true), json!(["ops => viewer"]));
    if !secret.is_empty() {
        body["secret"] = json!(secret);
    }
    let socket = world.api_socket();
    let (status, text) = socket_request(&socket, "DELETE", &format!("{PROVIDERS_PATH}/{name}"), "").await;
    assert!(matches!(status, 200 | 404), "{text}");
    let (status, text) = socket_request(&socket, "POST", PROVIDERS_PATH, &body.to_string()).await;
    assert_eq!(status, 201, "{text}");
}

/// Runs a provider's test.
async fn test_provider(world: &World, name: &str) -> Vec<ProviderTestStep> {
    let path = format!("{PROVIDERS_PATH}/{name}/test");
    let (status, text) = socket_request(&world.api_socket(), "POST", &path, "{}").await;
    assert_eq!(status, 200, "{text}");
    serde_json::from_str::<ProviderTest>(&text).unwrap().steps
}

/// Asserts that a response opens no session, and that the audit log has the cause.
async fn assert_refused(world: &World, response: &Response, cause: &str) {
    assert!(response.status >= 400 && !response.header("set-cookie").contains("__Host-elpis="), "{cause}");
    assert_audited(world, cause).await;
}

async fn assert_audited(world: &World, cause: &str) {
    let entries = world.db.rows("SELECT summary FROM taudit ORDER BY id_audit DESC LIMIT 3").await.unwrap();
    assert!(entries.iter().any(|entry| entry.contains(cause)), "{cause:?} is not in {entries:#?}");
}

/// Starts a sign-in, stores its cookie in `web`, and returns the provider's URL.
async fn start(web: &mut WebClient, next: &str) -> reqwest::Url {
    let response = web.get(&format!("/sso/corp/start?next={next}")).await;
    assert_eq!(response.status, 303, "{}", response.text);
    response.header("set-cookie").split(';').next().unwrap().clone_into(&mut web.cookie);
    response.header("location").parse().unwrap()
}
