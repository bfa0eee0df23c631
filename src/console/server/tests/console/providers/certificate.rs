//! Sign-in with a client certificate.

use super::{roles, session_user, wait_until};
use crate::downtimes::ok;
use crate::support::directory::{Authority, new_authority};
use crate::support::node::World;
use crate::support::web::WebClient;
use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::client::ResolvesClientCert;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A client certificate that records whether the server asked for it.
#[derive(Debug)]
struct SmartCard {
    key: Arc<CertifiedKey>,
    was_requested: AtomicBool,
}

impl ResolvesClientCert for SmartCard {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_requested.store(true, Ordering::Relaxed);
        Some(self.key.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Connects with a certificate for "Kim" in the unit "noc". Also returns whether the server asked for it.
async fn connect(world: &World, authority: &Authority) -> (WebClient, bool) {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, "Kim");
    params.distinguished_name.push(DnType::OrganizationalUnitName, "noc");
    let chain = vec![params.signed_by(&key, authority).unwrap().der().clone()];
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let key = Arc::new(CertifiedKey::from_der(chain, key, &elpis_tls::crypto_provider()).unwrap());
    let card = Arc::new(SmartCard { key, was_requested: AtomicBool::new(false) });
    let connector = crate::support::trust::connector(&world.dir.path().join("console.crt"));
    let mut config = ClientConfig::clone(connector.config());
    config.client_auth_cert_resolver = card.clone();
    let web = WebClient::open_with(world, Arc::new(config).into()).await;
    (web, card.was_requested.load(Ordering::Relaxed))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_is_requested_only_while_enabled_and_never_required() {
    let (world, authority) = (World::start().await, new_authority());
    let admin_form = format!("name=admin&password={}&next=%2F", world.password().await);
    assert!(!connect(&world, &authority).await.1);
    let provider = json!({ "name": "card", "type": "certificate", "ca_certificates": authority.pem(), "mappings": "noc => operator" });
    ok(&world, "POST", "identity-providers", provider).await;
    assert_eq!(ok(&world, "POST", "identity-providers/card/test", json!({})).await["ok"], true);
    wait_until("a certificate is requested", async || connect(&world, &authority).await.1).await;

    let (mut kim, _) = connect(&world, &authority).await;
    kim.get("/sso/card/certificate").await;
    assert_eq!(session_user(&mut kim).await.as_deref(), Some("kim"));
    assert_eq!(roles(&world, "kim").await, ["operator in all"]);
    for mut web in [connect(&world, &new_authority()).await.0, WebClient::open(&world).await] {
        assert_eq!(web.get("/sso/card/certificate").await.status, 403);
        assert_eq!(web.post("/sign-in", &admin_form).await.status, 303);
    }

    ok(&world, "PATCH", "identity-providers/card", json!({ "enabled": false })).await;
    wait_until("no certificate is requested", async || !connect(&world, &authority).await.1).await;
}
