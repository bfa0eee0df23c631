//! The SAML routes, as far as they need no signed response.

use super::{EXTERNAL_URL, assert_refused, save_provider, start};
use crate::support::node::World;
use crate::support::web::WebClient;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_api::url_encode;
use serde_json::json;

async fn start_with_provider(external_url: &str) -> (World, WebClient) {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let certificate = STANDARD.encode(rcgen::CertificateParams::default().self_signed(&key).unwrap().der());
    let metadata = format!(
        r#"<EntityDescriptor entityID="urn:idp"><IDPSSODescriptor><KeyDescriptor><KeyInfo><X509Data>
        <X509Certificate>{certificate}</X509Certificate></X509Data></KeyInfo></KeyDescriptor>
        <SingleSignOnService Binding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-Redirect"
        Location="https://idp.example/sso"/></IDPSSODescriptor></EntityDescriptor>"#
    );
    let world = World::start().await;
    save_provider(
        &world,
        "corp",
        "saml",
        json!({"external_url": external_url, "metadata_xml": metadata}),
        "",
    )
    .await;
    let web = WebClient::open(&world).await;
    (world, web)
}

fn form(xml: &str) -> String {
    format!("SAMLResponse={}", url_encode(&STANDARD.encode(xml)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urls_come_from_the_settings_and_not_from_the_host_header() {
    let (_world, mut web) = start_with_provider("https://elpis.example").await;
    let metadata = web.get("/sso/corp/metadata").await.text;
    assert!(metadata.contains(r#"entityID="https://elpis.example/sso/corp/metadata""#), "{metadata}");
    assert!(metadata.contains(r#"Location="https://elpis.example/sso/corp/acs""#), "{metadata}");

    let response = web.get("/sso/corp/start?next=/agents").await;
    assert_eq!(response.header("set-cookie"), "");
    let path = response.header("location").strip_prefix("https://elpis.example").unwrap();
    // The Host header still differs, as it does behind some proxies.
    let response = web.get(path).await;
    assert!(response.header("location").starts_with("https://idp.example/sso?SAMLRequest="));
    assert!(response.header("set-cookie").contains("Secure; HttpOnly; SameSite=None"));
    for path in ["/sso/other/start", "/sso/corp/callback"] {
        assert_eq!(web.get(path).await.status, 404, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsolicited_response_restarts_the_sign_in_without_looping() {
    let (world, mut web) = start_with_provider(EXTERNAL_URL).await;
    // The response is larger than the limit of other forms.
    let unsolicited = form(&format!("<Response>{}</Response>", "x".repeat(100_000)));
    for (relay_state, next) in [("/agents", "/agents"), ("https://other.example", "/"), ("", "/")] {
        let response = web.post("/sso/corp/acs", &format!("{unsolicited}&RelayState={relay_state}")).await;
        assert_eq!(
            response.header("location"),
            format!("{EXTERNAL_URL}/sso/corp/start?next={}", url_encode(next))
        );
        start(&mut web, next).await;
    }
    assert_refused(&world, &web.post("/sso/corp/acs", &unsolicited).await, "without InResponseTo").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_responses_are_explained_and_rate_limited() {
    let (world, mut web) = start_with_provider(EXTERNAL_URL).await;
    for (body, cause) in [
        (form(r#"<Response InResponseTo="_other"/>"#), "no cookie"),
        ("SAMLResponse=!".to_owned(), "Base64"),
        ("SAMLart=x".to_owned(), "HTTP-POST binding"),
        (format!("SAMLResponse={}", "x".repeat(512 << 10)), "exceeds 512 KiB"),
    ] {
        assert_refused(&world, &web.post("/sso/corp/acs", &body).await, cause).await;
    }
    let mut web = WebClient::open(&world).await;
    let mut count = 0;
    while web.post("/sso/corp/acs", &form("<Response/>")).await.status != 429 {
        count += 1;
        assert!(count < 1_000, "responses are not limited");
    }
    assert!(count >= 100, "only {count} responses were admitted");
}
