//! OpenID Connect against a mock provider.

use super::mock_provider::{CLIENT_SECRET, MockProvider, encode_token, signed_token};
use super::{EXTERNAL_URL, assert_refused, save_provider, start, test_provider};
use crate::downtimes::ok;
use crate::second_factor::add_app;
use crate::sign_in::api;
use crate::support::console_process::wait_until;
use crate::support::node::World;
use crate::support::web::WebClient;
use aws_lc_rs::hmac;
use serde_json::{Value, json};
use std::collections::HashMap;

struct Setup {
    world: World,
    provider: MockProvider,
}

impl Setup {
    async fn start() -> Setup {
        let setup = Setup { world: World::start().await, provider: MockProvider::start().await };
        setup.configure("scopes", "profile").await;
        setup
    }

    /// Saves the provider with one setting in addition to the required ones.
    async fn configure(&self, name: &str, value: &str) {
        let mut settings =
            json!({"external_url": EXTERNAL_URL, "issuer": self.provider.issuer, "client_id": "elpis"});
        settings[name] = json!(value);
        save_provider(&self.world, "corp", "oidc", settings, CLIENT_SECRET).await;
    }

    /// Starts a sign-in, for which the provider issues the token that `issue` creates from valid claims. Returns the
    /// path of the callback.
    async fn authorize(
        &self,
        web: &mut WebClient,
        next: &str,
        issue: impl FnOnce(Value) -> String,
    ) -> String {
        let query: HashMap<String, String> = start(web, next).await.query_pairs().into_owned().collect();
        assert_eq!(query["redirect_uri"], "https://localhost/sso/corp/callback");
        assert!(query["scope"].starts_with("openid profile") && query["code_challenge_method"] == "S256");
        let now = self.world.now();
        let token = issue(json!({
            "iss": self.provider.issuer, "aud": "elpis", "sub": "id-1", "iat": now, "exp": now + 300,
            "nonce": query["nonce"], "preferred_username": "ana",
        }));
        let mut state = self.provider.state.lock().unwrap();
        let code = format!("code-{}", state.codes.len());
        state.codes.insert(code.clone(), (query["code_challenge"].clone(), token));
        format!("/sso/corp/callback?code={code}&state={}", query["state"])
    }

    /// Signs in from a new browser, and asserts that it has a session.
    async fn sign_in(&self, issue: impl FnOnce(Value) -> String) {
        let mut web = WebClient::open(&self.world).await;
        let callback = self.authorize(&mut web, "//other.example", issue).await;
        let response = web.get(&callback).await;
        assert_eq!((response.status, response.header("location")), (303, "/"), "{}", response.text);
        assert!(web.get("/api/v1/session").await.text.contains("\"ana\""));
    }
}

fn valid(claims: Value) -> String {
    with(json!({}))(claims)
}

/// Returns a function that signs a token with changed claims.
fn with(changes: Value) -> impl FnOnce(Value) -> String {
    move |mut claims| {
        let Value::Object(changes) = changes else { panic!("expected an object") };
        claims.as_object_mut().unwrap().extend(changes);
        signed_token(&claims, 0)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_works_once_and_only_in_the_browser_that_asked() {
    let setup = Setup::start().await;
    let world = &setup.world;
    let mut web = WebClient::open(world).await;
    let callback = setup.authorize(&mut web, "/agents", valid).await;
    setup.authorize(&mut web, "/second-tab", valid).await;
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tsso_request").await.unwrap(), ["0"]);

    let mut other = WebClient::open(world).await;
    let own_callback = setup.authorize(&mut other, "/", valid).await;
    assert_refused(world, &other.get(&callback).await, "no cookie").await;
    // PKCE binds the first browser's code to its request.
    assert_refused(world, &other.get(&own_callback.replace("code-2", "code-0")).await, "invalid_grant").await;

    other.cookie.clone_from(&web.cookie);
    let response = web.get(&callback).await;
    assert_eq!((response.status, response.header("location")), (303, "/agents"), "{}", response.text);
    assert_eq!(web.get("/agents").await.status, 200);
    assert_refused(world, &other.get(&callback).await, "a second time").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_id_tokens_open_no_session() {
    let setup = Setup::start().await;
    let (world, now) = (&setup.world, setup.world.now());
    let mut web = WebClient::open(world).await;
    let hmac_token = |claims: Value| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, CLIENT_SECRET.as_bytes());
        encode_token(&json!({"alg": "HS256"}), &claims, |message| hmac::sign(&key, message).as_ref().to_vec())
    };
    type Issue = Box<dyn FnOnce(Value) -> String>;
    let cases: [(Issue, &str); 12] = [
        (Box::new(with(json!({"iss": "https://other.example"}))), "Invalid issuer"),
        (Box::new(with(json!({"aud": "other"}))), "Invalid audiences"),
        (Box::new(with(json!({"aud": ["elpis", "other"]}))), "no azp claim"),
        (Box::new(with(json!({"aud": ["elpis", "other"], "azp": "other"}))), "issued to the client"),
        (Box::new(with(json!({"nonce": "other"}))), "nonce"),
        (Box::new(with(json!({"exp": now - 181}))), "has expired"),
        (Box::new(with(json!({"nbf": now + 900}))), "not valid before"),
        (Box::new(with(json!({"sub": "id-2"}))), "sub claim"),
        (Box::new(|claims| encode_token(&json!({"alg": "none"}), &claims, |_| Vec::new())), "algorithm"),
        (Box::new(|claims| signed_token(&claims, 9)), "published keys"),
        (Box::new(hmac_token), "algorithm"),
        (Box::new(|_| "a.b".to_owned()), "malformed"),
    ];
    for (issue, cause) in cases {
        let callback = setup.authorize(&mut web, "/", issue).await;
        assert_refused(world, &web.get(&callback).await, cause).await;
    }
    let callback = setup.authorize(&mut web, "/", valid).await;
    assert_refused(world, &web.get(&format!("{callback}&iss=other")).await, "from the issuer").await;
    let denied = web.get(&format!("{callback}&error=access_denied&error_description=call+555")).await;
    assert_refused(world, &denied, "call 555").await;
    assert!(denied.text.contains("denied access") && !denied.text.contains("call 555"), "{}", denied.text);
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tsession").await.unwrap(), ["0"]);

    let now = world.now();
    setup.sign_in(with(json!({"aud": ["elpis", "project"], "azp": "elpis", "iat": now + 120}))).await;
    setup.sign_in(with(json!({"exp": now - 60}))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_skipped_provider_factor_cannot_be_replaced_by_adding_one() {
    let setup = Setup::start().await;
    let world = &setup.world;
    let sign_in = async |method: &str| {
        let mut web = WebClient::open(world).await;
        let callback = setup.authorize(&mut web, "/", with(json!({"amr": [method]}))).await;
        let response = web.get(&callback).await;
        (web, response)
    };
    api(world, "PATCH", "/identity-providers/corp", json!({"trust_second_factor": true})).await;
    let (mut earlier, _) = sign_in("pwd").await;
    assert_eq!(earlier.get("/agents").await.status, 200);
    api(world, "PATCH", "/roles/viewer", json!({"requires_second_factor": true})).await;
    wait_until("the earlier session has ended", async || {
        earlier.get("/account/factors/totp").await.header("location").starts_with("/sign-in")
    })
    .await;
    assert_refused(world, &sign_in("pwd").await.1, "ana requires a second factor").await;

    let (mut verified, _) = sign_in("mfa").await;
    assert_eq!(verified.get("/agents").await.status, 200);
    add_app(world, &mut verified).await;
    assert!(sign_in("pwd").await.1.header("location").starts_with("/sign-in/verify"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_cached_until_the_provider_rotates_them() {
    let setup = Setup::start().await;
    setup.sign_in(valid).await;
    setup.sign_in(valid).await;
    assert_eq!(setup.provider.state.lock().unwrap().key_downloads, 1);
    setup.provider.state.lock().unwrap().key = 1;
    setup.sign_in(|claims| signed_token(&claims, 1)).await;
    assert_eq!(setup.provider.state.lock().unwrap().key_downloads, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn test_names_the_step_that_fails() {
    let setup = Setup::start().await;
    let assert_last_step = async |name: &str, is_ok: bool, detail: &str| {
        let steps = test_provider(&setup.world, "corp").await;
        let last = steps.last().unwrap();
        assert!(last.name == name && last.ok == is_ok && last.detail.contains(detail), "{steps:#?}");
    };
    assert_last_step("Client credentials", true, "/sso/corp/callback").await;
    setup.provider.state.lock().unwrap().requires_post = true;
    assert_last_step("Client credentials", false, "invalid_client").await;
    setup.configure("client_authentication", "client_secret_post").await;
    assert_last_step("Client credentials", true, "").await;
    for (path, detail) in [("missing", "404"), ("moved", "redirects to"), ("huge", "larger than")] {
        setup.configure("issuer", &format!("{}/{path}", setup.provider.issuer)).await;
        assert_last_step("Discovery", false, detail).await;
    }
    let response = WebClient::open(&setup.world).await.get("/sso/corp/start").await;
    assert_refused(&setup.world, &response, "larger than").await;
    assert!(response.text.contains("is unavailable") && !response.text.contains(&setup.provider.issuer));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_subject_from_another_issuer_does_not_get_the_account() {
    let mut setup = Setup::start().await;
    setup.sign_in(valid).await;
    let _previous = std::mem::replace(&mut setup.provider, MockProvider::start().await);
    let world = &setup.world;
    let settings = json!({"issuer": setup.provider.issuer, "secret": CLIENT_SECRET});
    ok(world, "PATCH", "identity-providers/corp", settings).await;
    let mut web = WebClient::open(world).await;
    let callback = setup.authorize(&mut web, "/", valid).await;
    assert_refused(world, &web.get(&callback).await, "belongs to another account").await;
    let callback = setup.authorize(&mut web, "/", with(json!({"preferred_username": "bo"}))).await;
    assert_eq!(web.get(&callback).await.status, 303);
    assert!(web.get("/api/v1/session").await.text.contains("\"bo\""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn userinfo_can_be_skipped_and_claims_may_be_strings() {
    let setup = Setup::start().await;
    let world = &setup.world;
    setup.sign_in(with(json!({"updated_at": "2026-01-01T00:00:00.000Z", "email_verified": "true"}))).await;
    setup.provider.state.lock().unwrap().refuses_userinfo = true;
    let mut web = WebClient::open(world).await;
    let callback = setup.authorize(&mut web, "/", valid).await;
    assert_refused(world, &web.get(&callback).await, "turn off use_userinfo").await;
    ok(world, "PATCH", "identity-providers/corp", json!({"use_userinfo": false, "mappings": "* => viewer"}))
        .await;
    setup.sign_in(valid).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_fault_of_the_provider_marks_it_as_failing() {
    let setup = Setup::start().await;
    let world = &setup.world;
    let store = world.db.store().await.unwrap();
    let is_failing = async || store.provider_states().await.unwrap()[0].is_failing;
    let mut web = WebClient::open(world).await;
    let callback = setup.authorize(&mut web, "/", valid).await;
    for (code, cause) in [("junk", "invalid_grant"), ("%00", "code is malformed")] {
        assert_refused(world, &web.get(&callback.replace("code-0", code)).await, cause).await;
    }
    assert!(!is_failing().await);
    setup.provider.state.lock().unwrap().requires_post = true;
    assert_refused(world, &web.get(&callback).await, "invalid_client").await;
    assert!(is_failing().await);
    setup.provider.state.lock().unwrap().requires_post = false;
    setup.sign_in(valid).await;
    assert!(!is_failing().await);
    ok(world, "PATCH", "identity-providers/corp", json!({"enabled": false})).await;
    assert_eq!(store.provider_states().await.unwrap(), []);
}
