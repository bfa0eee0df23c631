//! Private certificate authorities and the HTTP proxy.

use crate::support::http::Recorder;
use crate::support::tls::Identity;
use crate::support::{channel, disk_full, retry, sent, transport};
use elpis_notify::{Outcome, Sender, Settings};

async fn post(settings: &Settings, url: &str) -> Outcome {
    transport(settings, &channel(url, "json", "")).send(&disk_full(), &[]).await
}

#[tokio::test]
async fn a_private_certificate_is_trusted_once_it_is_configured() {
    for identity in [Identity::issued(), Identity::self_signed()] {
        let server = Recorder::start(Some(&identity), |_| ("200 OK", String::new())).await;
        let url = |host: &str| format!("https://{host}:{}/hook", server.port);
        let mut settings = Settings::default();
        let untrusted = retry(post(&settings, &url("localhost")).await);
        assert!(
            untrusted.reason.contains("--ca-certificates-file") && !untrusted.maybe_delivered,
            "{untrusted:?}"
        );
        settings.outbound.ca_certificates = identity.authority;
        assert!(retry(post(&settings, &url("127.0.0.1")).await).reason.contains("not valid for name"));
        assert!(server.requests().is_empty());
        sent(post(&settings, &url("localhost")).await);
        Sender::new(&settings, "north", None).heartbeat(&url("localhost")).await.unwrap();
    }
}

#[tokio::test]
async fn requests_use_the_proxy_except_for_listed_hosts() {
    let identity = Identity::issued();
    let secure = Recorder::start(Some(&identity), |_| ("200 OK", String::new())).await;
    let plain = Recorder::responding("200 OK", "").await;
    let proxy = Recorder::start(None, |request| match request.header("proxy-authorization") {
        "Basic a2ltOnMzY3JldCU0MQ==" => ("200 OK", String::new()),
        _ => ("407 Proxy Authentication Required", String::new()),
    })
    .await;
    let (https, http) = (format!("https://localhost:{}/hook", secure.port), plain.url("/hook"));
    let mut settings = Settings::default();
    (settings.outbound.ca_certificates, settings.outbound.proxy) = (identity.authority, proxy.url(""));
    (settings.outbound.proxy_user, settings.outbound.proxy_password) = ("kim".into(), "wr0ng".into());
    for url in [&https, &http] {
        let refused = retry(post(&settings, url).await);
        assert!(
            refused.reason.to_lowercase().contains("proxy") && !refused.reason.contains("wr0ng"),
            "{refused:?}"
        );
        assert!(!refused.maybe_delivered, "{refused:?}");
    }

    settings.outbound.proxy_password = "s3cret%41".into();
    sent(post(&settings, &https).await);
    assert_eq!((proxy.last().method.as_str(), secure.last().header("proxy-authorization")), ("CONNECT", ""));
    Sender::new(&settings, "north", None).heartbeat(&http).await.unwrap();
    assert_eq!((proxy.last().target, plain.requests().len()), (http.clone(), 0));
    assert!(!format!("{settings:?} {:?}", Sender::new(&settings, "north", None)).contains("s3cret"));

    settings.outbound.no_proxy = "localhost, 127.0.0.0/8".into();
    sent(post(&settings, &https).await);
    sent(post(&settings, &http).await);
    assert_eq!((proxy.requests().len(), plain.last().header("proxy-authorization")), (4, ""));
}
