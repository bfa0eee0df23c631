//! Private keys in each format.

use crate::support::{Gateway, ssh_login};
use elpis_remote_protocol::FailureKind;
use elpis_test_devices::Sshd;
use std::process::Command;

const PASSPHRASE: &str = "open sesame";
/// Generated for this test with PuTTYgen 0.78, and encrypted with [`PASSPHRASE`].
const PUTTY_KEY: &str = "\
PuTTY-User-Key-File-3: ssh-ed25519
Encryption: aes256-cbc
Comment: test
Public-Lines: 2
AAAAC3NzaC1lZDI1NTE5AAAAIJyvZokxtQlo2GmepxOoPkDQulzCovF2pli28a5M
ZXUj
Key-Derivation: Argon2id
Argon2-Memory: 8192
Argon2-Passes: 5
Argon2-Parallelism: 1
Argon2-Salt: 9db8d49bcdad966c2a99196d0dec8e70
Private-Lines: 1
F/JZO3frjL/DRVg+aBl+qeLBR0wFq1G5XW34e2IPA8dGj5F3zGSRD74Dj+SCSV1q
Private-MAC: 31d7a440ead5b43fee20b44780bb370106e7ebb60c445020adda2c64485331ee
";
const PUTTY_PUBLIC_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJyvZokxtQlo2GmepxOoPkDQulzCovF2pli28a5MZXUj test";

/// Returns a new key that OpenSSL has encrypted with the given options.
fn encrypt_with_openssl(sshd: &Sshd, options: &[&str]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, sshd.generate_user_key(&["-t", "ecdsa", "-m", "PEM"], "")).unwrap();
    let mut command = Command::new("openssl");
    let output =
        command.args(options).args(["-passout", "pass:secret", "-in"]).arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn keys_work_in_each_format_with_and_without_a_passphrase() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    sshd.authorize(PUTTY_PUBLIC_KEY);
    let mut keys = vec![(PUTTY_KEY.replace('\n', "\r\n"), PASSPHRASE)];
    for (options, passphrase) in [
        ("-t ed25519", PASSPHRASE),
        ("-t ecdsa -b 521", ""),
        ("-t ecdsa -m PEM", ""),
        ("-t ecdsa -m PKCS8", PASSPHRASE),
        ("-t rsa -b 2048", ""),
        ("-t rsa -b 2048 -m PEM", ""),
        ("-t rsa -b 2048 -m PEM", PASSPHRASE),
        ("-t rsa -b 2048 -m PKCS8", ""),
    ] {
        keys.push((sshd.generate_user_key(&options.split(' ').collect::<Vec<_>>(), passphrase), passphrase));
    }
    // As pasted into a single-line field.
    keys.push((format!("  {}", sshd.private_key().replace('\n', " ")), ""));
    for (key, passphrase) in keys {
        let mut client = gateway.open_ssh(&sshd, ssh_login(None, Some(&key))).await;
        if !passphrase.is_empty() {
            assert_eq!(client.answer(&["wrong"]).await.questions[0].label, "Passphrase of the private key");
            assert_eq!(client.answer(&[passphrase]).await.message, "The passphrase is incorrect.");
        }
        client.expect_connected().await;
    }
}

#[tokio::test]
async fn a_rejected_key_falls_back_to_the_password_or_fails() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let strict = Sshd::start_with(&["ed25519"], "AuthenticationMethods publickey");
    let mut client = gateway.open_ssh(&sshd, ssh_login(None, Some(&strict.private_key()))).await;
    assert_eq!(
        client.answer(&[Sshd::PASSWORD]).await.message,
        "The server rejected the private key for user operator."
    );
    client.expect_connected().await;

    let failure =
        gateway.open_ssh(&strict, ssh_login(None, Some(&sshd.private_key()))).await.expect_failure().await;
    assert!(failure.message.ends_with("rejected the private key for user operator; it accepts: publickey"));
}

#[tokio::test]
async fn passphrase_attempts_are_limited() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let mut client = gateway.open_ssh(&sshd, ssh_login(None, Some(PUTTY_KEY))).await;
    for wrong in ["", "one", "two"] {
        client.answer(&[wrong]).await;
    }
    assert_eq!(client.expect_failure().await.message, "the passphrase of the private key is incorrect");
}

#[tokio::test]
async fn unusable_and_costly_keys_are_refused_before_a_passphrase_is_requested() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let valid = sshd.private_key();
    for (key, expected) in [
        (PUTTY_PUBLIC_KEY.to_owned(), "is a public key"),
        ("hunter2".to_owned(), "is not in OpenSSH, PEM or PuTTY format"),
        (valid[..valid.len() / 2].to_owned(), "is incomplete"),
        (valid.repeat(50), "but the maximum is 16384"),
        (PUTTY_KEY.replace("Memory: 8192", "Memory: 65536"), "Argon2-Memory: 65536"),
        (sshd.generate_user_key(&["-t", "ed25519", "-a", "513"], PASSPHRASE), "bcrypt rounds: 513"),
        (encrypt_with_openssl(&sshd, &["pkcs8", "-topk8", "-iter", "2000001"]), "PBKDF2 iterations: 2000001"),
        (encrypt_with_openssl(&sshd, &["pkcs8", "-topk8", "-scrypt"]), "not encrypted with PBKDF2"),
        (encrypt_with_openssl(&sshd, &["ec", "-aes256"]), "unsupported legacy PEM encryption"),
    ] {
        let failure = gateway.open_ssh(&sshd, ssh_login(None, Some(&key))).await.expect_failure().await;
        assert!(
            failure.kind == FailureKind::Authentication && failure.message.contains(expected),
            "{failure:?}"
        );
    }
}
