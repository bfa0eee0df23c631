//! Email through aiosmtpd.

use crate::support::http::Recorder;
use crate::support::smtp::SmtpServer;
use crate::support::tls::Identity;
use crate::support::{ACK_URL, channel, disk_full, failed, item, notification, retry, sent, transport};
use elpis_notify::{Notification, Outcome, Sender, Settings};
use futures_util::future::join_all;
use serde_json::json;
use std::sync::atomic::{AtomicU32, Ordering};

fn settings(servers: &[&SmtpServer]) -> Settings {
    let mut settings = Settings::default();
    settings.smtp.servers = servers.iter().map(|server| server.url()).collect::<Vec<_>>().join(", ");
    settings
}

fn with_login(server: &SmtpServer, identity: &Identity, password: &str) -> Settings {
    let mut settings = settings(&[server]);
    (settings.smtp.user, settings.smtp.password) = ("alerts@example.net".into(), password.into());
    settings.outbound.ca_certificates.clone_from(&identity.authority);
    settings
}

async fn send(settings: &Settings, to: &str) -> Outcome {
    transport(settings, &channel(to, "", "")).send(&disk_full(), &[]).await
}

#[tokio::test]
async fn an_authenticated_email_has_valid_addresses_and_headers() {
    let identity = Identity::issued();
    let server = SmtpServer::start(Some(&identity), json!({ "tls": "starttls", "password": "s3cret" }));
    let mut settings = with_login(&server, &identity, "s3cret");
    let hostile = item(12, "Übergröße\r\nBcc: all@example.org", "1\r\n.\r\nMAIL FROM:<x@example.org>");
    let repeat = Notification { is_repeat: true, ..notification(vec![hostile]) };
    let to = channel("\"Müller, Kim\" <kim@müller.example>; Desk (24/7) <desk@example.org>.", "", "");
    sent(transport(&settings, &to).send(&repeat, &[]).await);

    let email = &server.emails()[0];
    let headers = &email["headers"];
    assert_eq!(email["recipients"], json!(["kim@xn--mller-kva.example", "desk@example.org"]));
    assert_eq!(
        headers["To"],
        "\"Müller, Kim\" <kim@xn--mller-kva.example>, \"Desk (24/7)\" <desk@example.org>"
    );
    assert_eq!(
        (&email["sender"], &headers["From"]),
        (&json!("alerts@example.net"), &json!("Elpis <alerts@example.net>"))
    );
    assert_eq!(headers["Message-ID"], "<elpis-7@example.net>");
    assert_eq!(headers["References"], "<problem-12-1-1795000000@example.net>");
    assert_eq!((&headers["X-Elpis-Repeat"], headers.get("Bcc")), (&json!("possible"), None));
    assert!(headers["Subject"].as_str().unwrap().starts_with("[possible repeat] critical: Übergröße"));
    assert!(email["text"].as_str().unwrap().contains(ACK_URL));
    let ehlo = email["ehlo"].as_str().unwrap();
    assert!(ehlo.contains('.') && !ehlo.starts_with('['), "{ehlo}");

    (settings.smtp.sender, settings.smtp.ehlo_name) =
        ("Ops, Night <noc@example.net>".into(), "elpis.example.net".into());
    sent(send(&settings, "kim@example.org").await);
    let email = &server.emails()[1];
    assert_eq!(
        (&email["headers"]["From"], &email["ehlo"]),
        (&json!("\"Ops, Night\" <noc@example.net>"), &json!("elpis.example.net"))
    );

    let rejected = retry(send(&with_login(&server, &identity, "wr0ng"), "kim@example.org").await);
    assert!(
        rejected.reason.contains("535") && !rejected.reason.contains("wr0ng") && !rejected.maybe_delivered,
        "{rejected:?}"
    );
}

#[tokio::test]
async fn domains_may_have_underscores() {
    let server = SmtpServer::start(None, json!({}));
    let mut settings = settings(&[&server]);
    settings.smtp.sender = "Ops <noc@mail_gw.example>".into();
    sent(send(&settings, "kim@mail_gw.example, desk@example.org").await);
    let email = &server.emails()[0];
    assert_eq!(email["recipients"], json!(["kim@mail_gw.example", "desk@example.org"]));
    assert_eq!(email["sender"], "noc@mail_gw.example");
    assert_eq!(email["headers"]["From"], "Ops <noc@mail_gw.example>");
}

#[tokio::test]
async fn a_password_is_sent_only_to_a_verified_server() {
    let identity = Identity::issued();
    for (tls, scheme) in [("starttls", "smtp"), ("implicit", "smtps")] {
        let server = SmtpServer::start(Some(&identity), json!({ "tls": tls, "password": "s3cret" }));
        let attempt = async |host: &str, authority: &Identity| {
            let mut settings = with_login(&server, authority, "s3cret");
            settings.smtp.servers = format!("{scheme}://{host}:{}", server.port);
            send(&settings, "kim@example.org").await
        };
        assert!(retry(attempt("localhost", &Identity::issued()).await).reason.contains("certificate"));
        assert!(retry(attempt("127.0.0.1", &identity).await).reason.contains("not valid for name"));
        assert!(server.logins().is_empty());
        sent(attempt("localhost", &identity).await);
    }
    let plain = SmtpServer::start(None, json!({ "password": "s3cret" }));
    let refused = retry(send(&with_login(&plain, &identity, "s3cret"), "kim@example.org").await);
    assert!(refused.reason.contains("STARTTLS") && plain.logins().is_empty(), "{refused:?}");

    // Without credentials, any encryption is better than none.
    let untrusted = SmtpServer::start(Some(&identity), json!({ "tls": "starttls" }));
    sent(send(&settings(&[&untrusted]), "kim@example.org").await);
}

#[tokio::test]
async fn the_next_server_is_tried_after_any_failure() {
    let second = SmtpServer::start(None, json!({}));
    let failures = [
        json!({ "replies": { "MAIL": "451 queue file write error" } }),
        json!({ "password": "required" }),
        json!({ "replies": { "kim@example.org": "554 5.7.1 Relay access denied" } }),
        json!({ "replies": { "DATA": "552 quota exceeded" } }),
    ];
    for (index, failure) in failures.into_iter().enumerate() {
        let first = SmtpServer::start(None, failure);
        sent(send(&settings(&[&first, &second]), "kim@example.org").await);
        assert_eq!(second.emails().len(), index + 1);
    }

    // The first server may have delivered it, so the copy must be marked.
    let first = SmtpServer::start(None, json!({ "replies": { "DATA": "drop" } }));
    let transport = transport(&settings(&[&first, &second]), &channel("kim@example.org", "", ""));
    assert!(retry(transport.send(&disk_full(), &[]).await).maybe_delivered);
    assert_eq!(second.emails().len(), 4);
    sent(transport.send(&disk_full(), &[]).await);
    assert_eq!(second.emails().len(), 5);
}

#[tokio::test]
async fn only_a_rejection_of_the_size_asks_for_smaller_emails() {
    for (reply, is_too_large) in [("552 5.3.4 message too big", true), ("552 5.7.0 content blocked", false)] {
        let server = SmtpServer::start(None, json!({ "replies": { "DATA": reply } }));
        let outcome = send(&settings(&[&server]), "kim@example.org").await;
        assert_eq!(matches!(outcome, Outcome::TooLarge { .. }), is_too_large, "{outcome:?}");
    }
}

#[tokio::test]
async fn a_rejected_recipient_affects_no_other() {
    let replies =
        json!({ "gone@example.org": "550 5.1.1 no such user", "grey@example.org": "450 greylisted" });
    let server = SmtpServer::start(None, json!({ "replies": replies }));
    let settings = settings(&[&server]);
    let transport =
        transport(&settings, &channel("gone@example.org, grey@example.org, kim@example.org", "", ""));
    let first = retry(transport.send(&disk_full(), &[]).await);
    assert_eq!(first.pending, ["grey@example.org", "gone@example.org"]);
    assert!(!first.maybe_delivered);
    retry(transport.send(&disk_full(), &first.pending).await);
    assert_eq!(
        server.emails().iter().map(|email| &email["recipients"]).collect::<Vec<_>>(),
        [&json!(["kim@example.org"])]
    );
    assert!(failed(send(&settings, "gone@example.org").await).contains("no such user"));
    // Another recipient has the email already, so it still needs its resolve.
    let last = transport.send(&disk_full(), &["gone@example.org".to_owned()]).await;
    assert!(matches!(&last, Outcome::Partial { missed, .. } if *missed == ["gone@example.org"]), "{last:?}");

    assert!(failed(send(&settings, "jörg@example.org").await).contains("SMTPUTF8"));
    let partial = send(&settings, "jörg@example.org, kim@example.org").await;
    assert!(matches!(partial, Outcome::Partial { .. }), "{partial:?}");
    let international = SmtpServer::start(None, json!({ "smtputf8": true }));
    sent(send(&self::settings(&[&international]), "jörg@example.org").await);
    assert_eq!(international.emails()[0]["recipients"], json!(["jörg@example.org"]));
}

#[tokio::test]
async fn all_channels_together_stay_within_three_connections() {
    let server = SmtpServer::start(None, json!({}));
    let sender = Sender::new(&settings(&[&server]), "north", None);
    let send = async |n: u32| {
        sender
            .transport(&channel(&format!("u{n}@example.org"), "", ""))
            .unwrap()
            .send(&disk_full(), &[])
            .await
    };
    for outcome in join_all((0..20).map(send)).await {
        sent(outcome);
    }
    assert_eq!(server.emails().len(), 20);
}

#[tokio::test]
async fn oauth_tokens_are_requested_cached_and_refreshed() {
    let identity = Identity::issued();
    // A connection is closed after a rejected recipient, so the next email needs a new login.
    let server = SmtpServer::start(
        Some(&identity),
        json!({ "tls": "starttls", "token": "access-2", "replies": { "gone@example.org": "550 no such user" } }),
    );
    let issued = AtomicU32::new(0);
    let provider = Recorder::start(Some(&identity), move |request| {
        if !request.body.contains("client_id=app&client_secret=s3%26cret") {
            return ("401 Unauthorized", json!({ "error": "invalid_client", "error_description": "secret expired" }).to_string());
        }
        let n = issued.fetch_add(1, Ordering::Relaxed) + 1;
        let token = json!({ "access_token": format!("access-{}", n.min(2)), "expires_in": 3599, "refresh_token": format!("refresh-{n}") });
        ("200 OK", token.to_string())
    })
    .await;
    let mut settings = with_login(&server, &identity, "");
    settings.smtp.oauth_token_url = format!("https://localhost:{}/token", provider.port);
    (settings.smtp.oauth_client_id, settings.smtp.oauth_client_secret) = ("app".into(), "s3&cret".into());

    // Google: a refresh token. The first access token has been revoked.
    settings.smtp.oauth_refresh_token = "refresh-0".into();
    let sender = Sender::new(&settings, "north", None);
    let send_to =
        async |to: &str| sender.transport(&channel(to, "", "")).unwrap().send(&disk_full(), &[]).await;
    assert!(retry(send_to("kim@example.org").await).reason.contains("rejected the OAuth token"));
    failed(send_to("gone@example.org").await);
    sent(send_to("kim@example.org").await);
    let requests = provider.requests();
    assert_eq!((requests.len(), server.logins().len()), (2, 3));
    assert!(
        requests[0].body.starts_with("grant_type=refresh_token&")
            && requests[0].body.ends_with("&refresh_token=refresh-0")
    );
    assert!(requests[1].body.ends_with("&refresh_token=refresh-1"));
    assert_eq!(server.logins()[2]["login"], "alerts@example.net");

    // Microsoft 365: client credentials.
    settings.smtp.oauth_refresh_token.clear();
    sent(send(&settings, "kim@example.org").await);
    let body = provider.last().body;
    assert!(
        body.starts_with("grant_type=client_credentials&")
            && body.ends_with("outlook.office365.com%2F.default"),
        "{body}"
    );

    settings.smtp.oauth_client_secret = "old".into();
    assert!(retry(send(&settings, "kim@example.org").await).reason.contains("invalid_client secret expired"));
}

#[tokio::test]
async fn failing_starttls_is_skipped_unless_tls_is_required() {
    let identity = Identity::issued();
    let options = json!({ "tls": "starttls", "replies": { "STARTTLS": "454 4.7.0 TLS not available" } });
    let server = SmtpServer::start(Some(&identity), options);
    sent(send(&settings(&[&server]), "kim@example.org").await);
    assert!(
        retry(send(&with_login(&server, &identity, "s3cret"), "kim@example.org").await)
            .reason
            .contains("454")
    );
    assert!(server.logins().is_empty());
}

#[tokio::test]
async fn a_backup_server_can_be_used_without_the_login() {
    let identity = Identity::issued();
    let first = SmtpServer::start(Some(&identity), json!({ "tls": "starttls", "password": "s3cret" }));
    let backup = SmtpServer::start(None, json!({}));
    let mut settings = with_login(&first, &identity, "expired");
    settings.smtp.servers = format!("{}, {}?auth=none", first.url(), backup.url());
    sent(send(&settings, "kim@example.org").await);
    assert_eq!((backup.emails().len(), backup.logins().len()), (1, 0));
}

#[tokio::test]
async fn a_backup_server_that_rejects_the_sender_does_not_end_the_retries() {
    let first = SmtpServer::start(None, json!({ "replies": { "MAIL": "451 restarting" } }));
    let rejection = "550 5.1.0 Sender address rejected: User unknown";
    let backup = SmtpServer::start(None, json!({ "replies": { "kim@example.org": rejection } }));
    assert!(retry(send(&settings(&[&first, &backup]), "kim@example.org").await).reason.contains("Sender"));
}
