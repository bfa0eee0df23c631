//! An OpenID Connect provider that issues whatever ID token a test asks for, and never invalidates a code.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use axum::extract::{Form, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Redirect;
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use tokio::task::JoinHandle;

/// A secret with characters that must be form-encoded in the `Authorization` header.
pub(super) const CLIENT_SECRET: &str = "s3cret+%:";

#[derive(Default)]
pub(super) struct MockState {
    /// The number of the published signing key.
    pub(super) key: u8,
    /// Whether the client must send its secret in the form instead of the `Authorization` header.
    pub(super) requires_post: bool,
    /// The PKCE challenge and the ID token of each authorization code.
    pub(super) codes: HashMap<String, (String, String)>,
    pub(super) key_downloads: u32,
    pub(super) refuses_userinfo: bool,
}

type Shared = Arc<Mutex<MockState>>;

pub(super) struct MockProvider {
    pub(super) issuer: String,
    pub(super) state: Shared,
    server: JoinHandle<()>,
}

impl Drop for MockProvider {
    fn drop(&mut self) {
        self.server.abort();
    }
}

impl MockProvider {
    pub(super) async fn start() -> MockProvider {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let document = json!({
            "issuer": issuer, "authorization_endpoint": format!("{issuer}/auth"), "jwks_uri": format!("{issuer}/keys"),
            "token_endpoint": format!("{issuer}/token"), "userinfo_endpoint": format!("{issuer}/userinfo"),
        });
        let state = Shared::default();
        let router = Router::new()
            .route("/.well-known/openid-configuration", get(async move || Json(document)))
            .route("/moved/.well-known/openid-configuration", get(async || Redirect::to("/elsewhere")))
            .route("/huge/.well-known/openid-configuration", get(async || " ".repeat(2 << 20)))
            .route("/keys", get(keys))
            .route("/token", post(token))
            .route("/userinfo", get(userinfo))
            .with_state(state.clone());
        let server = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        MockProvider { issuer, state, server }
    }
}

fn key_pair(number: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).unwrap()
}

/// Returns a token with the signature that `sign` computes.
pub(super) fn encode_token(header: &Value, claims: &Value, sign: impl FnOnce(&[u8]) -> Vec<u8>) -> String {
    let message = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(sign(message.as_bytes())))
}

pub(super) fn signed_token(claims: &Value, key: u8) -> String {
    let header = json!({"alg": "EdDSA", "kid": key.to_string()});
    encode_token(&header, claims, |message| key_pair(key).sign(message).as_ref().to_vec())
}

async fn keys(State(state): State<Shared>) -> Json<Value> {
    let mut state = state.lock().unwrap();
    state.key_downloads += 1;
    let public_key = URL_SAFE_NO_PAD.encode(key_pair(state.key).public_key());
    let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": state.key.to_string(), "x": public_key});
    Json(json!({"keys": [{"kty": "unknown"}, key]}))
}

async fn userinfo(State(state): State<Shared>) -> Result<Json<Value>, StatusCode> {
    if state.lock().unwrap().refuses_userinfo {
        return Err(StatusCode::UNAUTHORIZED);
    }
    Ok(Json(json!({"sub": "id-1", "groups": ["ops"]})))
}

async fn token(
    State(state): State<Shared>,
    headers: HeaderMap,
    Form(form): Form<HashMap<String, String>>,
) -> (StatusCode, Json<Value>) {
    let state = state.lock().unwrap();
    let basic = format!("Basic {}", STANDARD.encode("elpis:s3cret%2B%25%3A"));
    let is_authenticated = match state.requires_post {
        true => form.get("client_secret").is_some_and(|secret| secret == CLIENT_SECRET),
        false => headers.get("authorization").is_some_and(|value| *value == *basic),
    };
    if !is_authenticated {
        return (StatusCode::UNAUTHORIZED, Json(json!({"error": "invalid_client"})));
    }
    let challenge = URL_SAFE_NO_PAD.encode(digest(&SHA256, form["code_verifier"].as_bytes()));
    match state.codes.get(&form["code"]).filter(|(expected, _)| *expected == challenge) {
        Some((_, id_token)) => (StatusCode::OK, Json(json!({"id_token": id_token, "access_token": "a"}))),
        None => (StatusCode::BAD_REQUEST, Json(json!({"error": "invalid_grant"}))),
    }
}
