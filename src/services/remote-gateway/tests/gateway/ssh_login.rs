//! Host keys, algorithms, passwords and prompts.

use crate::support::{Gateway, destination, ssh_login};
use elpis_remote_protocol::{ConsoleMessage, FailureKind, GatewayMessage, Login, Protocol, Question};
use elpis_test_devices::Sshd;

const ONLY_PASSWORD: &str = "KbdInteractiveAuthentication no";
const ONLY_INTERACTIVE: &str = "PasswordAuthentication no";

fn start(config: &str) -> (Gateway, Sshd) {
    (Gateway::start(), Sshd::start_with(&["ed25519"], config))
}

#[tokio::test]
async fn nothing_is_sent_to_a_server_whose_key_is_not_accepted() {
    let (gateway, mut sshd) = start("");
    let device = destination(Protocol::Ssh, sshd.port());
    let pinned = gateway.open(device.clone(), Login::default(), None).await.accept_host_key().await;
    assert_eq!(
        (pinned.algorithm.as_str(), &pinned.fingerprint),
        ("ssh-ed25519", &sshd.host_key_fingerprint())
    );

    sshd.restart_with_new_host_key();
    let login = ssh_login(Some(Sshd::PASSWORD), Some(&sshd.private_key()));
    let mut client = gateway.open(device.clone(), login.clone(), Some(pinned.clone())).await;
    let GatewayMessage::HostKey(presented) = client.message().await else { panic!("expected a host key") };
    assert_eq!(presented.fingerprint, sshd.host_key_fingerprint());
    assert_ne!(presented, pinned);
    drop(client);

    // No other message counts as acceptance.
    let mut client = gateway.open(device, login, Some(pinned)).await;
    client.message().await;
    client.send(ConsoleMessage::Answer { responses: Vec::new() }).await;
    assert!(client.expect_failure().await.message.contains("decision on the host key"));

    gateway.wait_for_sessions(0).await;
    let log = sshd.wait_for_log("Disconnected from");
    assert!(!log.contains(Sshd::USER), "{log}");
}

#[tokio::test]
async fn the_type_of_the_pinned_key_is_preferred() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start_with(&["ed25519", "ecdsa", "rsa"], ""));
    for (key_type, algorithm) in [("rsa", "ssh-rsa"), ("ecdsa", "ecdsa-sha2-nistp256")] {
        let fingerprint = sshd.host_key_fingerprint_of(key_type);
        let pinned = elpis_remote_protocol::HostKey { algorithm: algorithm.into(), fingerprint };
        let device = destination(Protocol::Ssh, sshd.port());
        assert_eq!(
            gateway.open(device, Login::default(), Some(pinned.clone())).await.accept_host_key().await,
            pinned
        );
    }
}

#[tokio::test]
async fn a_stored_password_needs_no_prompt() {
    for (config, method) in [(ONLY_PASSWORD, "password"), (ONLY_INTERACTIVE, "keyboard-interactive")] {
        let (gateway, sshd) = start(config);
        let mut client = gateway.open_ssh(&sshd, ssh_login(Some(Sshd::PASSWORD), None)).await;
        assert!(client.expect_connected().await);
        client.expect_shell().await;
        sshd.wait_for_log(&format!("Accepted {method}"));
    }
}

#[tokio::test]
async fn the_user_is_asked_for_what_is_missing_and_may_retry() {
    for config in [ONLY_PASSWORD, ONLY_INTERACTIVE] {
        let (gateway, sshd) = start(config);
        let mut client = gateway.open_ssh(&sshd, Login::default()).await;
        let prompt = client.answer(&[" operator "]).await;
        assert_eq!(prompt.questions, [Question { label: "User name".into(), is_secret: false }]);
        let prompt = client.answer(&["wrong"]).await;
        assert_eq!(prompt.questions, [Question { label: "Password".into(), is_secret: true }]);
        assert_eq!(prompt.message, "");
        assert_eq!(
            client.answer(&[Sshd::PASSWORD]).await.message,
            "The server rejected the login for user operator."
        );
        client.expect_connected().await;
        client.expect_shell().await;
    }
}

#[tokio::test]
async fn a_wrong_stored_password_is_sent_only_once() {
    for config in [ONLY_PASSWORD, ONLY_INTERACTIVE, ""] {
        let (gateway, sshd) = start(config);
        let mut client = gateway.open_ssh(&sshd, ssh_login(Some("outdated"), None)).await;
        let prompt = client.answer(&[Sshd::PASSWORD]).await;
        assert_eq!(prompt.message, "The server rejected the stored password for user operator.");
        client.expect_connected().await;
        let log = sshd.wait_for_log("Accepted");
        let failures = log.matches("Failed password").count() + log.matches("Failed keyboard").count();
        assert_eq!(failures, 1, "{log}");
    }
}

#[tokio::test]
async fn three_wrong_passwords_end_the_login() {
    for config in [ONLY_PASSWORD, ONLY_INTERACTIVE] {
        let (gateway, sshd) = start(config);
        let mut client = gateway.open_ssh(&sshd, ssh_login(None, None)).await;
        for wrong in ["one", "two", "three"] {
            client.answer(&[wrong]).await;
        }
        let failure = client.expect_failure().await;
        assert_eq!(failure.kind, FailureKind::Authentication);
        assert!(failure.message.contains("rejected the login for user operator"), "{failure}");
    }
}

#[tokio::test]
async fn a_server_may_require_two_methods() {
    for methods in ["publickey,keyboard-interactive", "password,publickey"] {
        let (gateway, sshd) = start(&format!("AuthenticationMethods {methods}"));
        let mut client = gateway.open_ssh(&sshd, ssh_login(None, Some(&sshd.private_key()))).await;
        assert_eq!(client.answer(&[Sshd::PASSWORD]).await.message, "");
        client.expect_connected().await;
    }
    // The stored password is not offered a second time.
    let (gateway, sshd) = start("AuthenticationMethods password,keyboard-interactive");
    let mut client = gateway.open_ssh(&sshd, ssh_login(Some(Sshd::PASSWORD), None)).await;
    client.answer(&[Sshd::PASSWORD]).await;
    client.expect_connected().await;
}

#[tokio::test]
async fn a_refused_login_is_explained() {
    for (config, expected) in [
        ("AuthenticationMethods publickey", "requires a private key for user operator"),
        ("MaxAuthTries 1", "Too many authentication failures"),
    ] {
        let (gateway, sshd) = start(config);
        let failure = gateway.open_ssh(&sshd, ssh_login(Some("wrong"), None)).await.expect_failure().await;
        assert!(
            failure.kind == FailureKind::Authentication && failure.message.contains(expected),
            "{failure:?}"
        );
    }
}

#[tokio::test]
async fn the_banner_precedes_the_prompt_without_control_characters() {
    let banner = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&banner, "Nur für Befugte\x07\r\nSecond line\n").unwrap();
    std::fs::set_permissions(&banner, std::os::unix::fs::PermissionsExt::from_mode(0o644)).unwrap();
    let (gateway, sshd) = start(&format!("Banner {}", banner.path().display()));
    let mut client = gateway.open_ssh(&sshd, ssh_login(None, None)).await;
    assert_eq!(
        client.message().await,
        GatewayMessage::Banner { text: "Nur für Befugte\nSecond line\n".into() }
    );
    client.answer(&[Sshd::PASSWORD]).await;
    client.expect_connected().await;

    std::fs::write(&banner, b"Nur f\xfcr Befugte\n").unwrap();
    let failure = gateway.open_ssh(&sshd, ssh_login(None, None)).await.expect_failure().await;
    assert_eq!(failure.kind, FailureKind::Unsupported);
    assert!(failure.message.contains("convert the device's banner to UTF-8"), "{failure}");
}

#[tokio::test]
async fn the_algorithms_of_older_devices_work() {
    for (kex, cipher, mac) in [
        ("diffie-hellman-group14-sha1", "aes128-cbc", "hmac-sha1"),
        ("diffie-hellman-group-exchange-sha1", "aes256-cbc", "hmac-sha2-256"),
        ("ecdh-sha2-nistp384", "aes128-ctr", "hmac-sha1-etm@openssh.com"),
    ] {
        let config = format!("KexAlgorithms {kex}\nCiphers {cipher}\nMACs {mac}\nHostKeyAlgorithms ssh-rsa");
        let (gateway, sshd) = (Gateway::start(), Sshd::start_with(&["rsa"], &config));
        gateway.open_shell(&sshd).await.expect_shell().await;
    }
}

#[tokio::test]
async fn a_target_can_allow_the_weakest_key_exchange() {
    let (gateway, sshd) = start("KexAlgorithms diffie-hellman-group1-sha1");
    let login = Login { legacy_algorithms: true, ..ssh_login(None, Some(&sshd.private_key())) };
    gateway.open_ssh(&sshd, login).await.expect_connected().await;
}

#[tokio::test]
async fn unsupported_algorithms_are_named() {
    for (config, expected) in [
        ("KexAlgorithms diffie-hellman-group1-sha1", "key exchange method, only diffie-hellman-group1-sha1"),
        ("Ciphers 3des-cbc", "cipher, only 3des-cbc"),
        ("Ciphers aes128-ctr\nMACs hmac-md5,hmac-md5-96", "MAC algorithm, only hmac-md5, hmac-md5-96"),
    ] {
        let (gateway, sshd) = start(config);
        let device = destination(Protocol::Ssh, sshd.port());
        let failure = gateway.open(device, Login::default(), None).await.expect_failure().await;
        assert!(
            failure.kind == FailureKind::Unsupported && failure.message.ends_with(expected),
            "{failure:?}"
        );
    }
}
