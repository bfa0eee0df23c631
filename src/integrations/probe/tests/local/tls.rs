//! Compares web and certificate checks with curl on irregular TLS servers.

mod server;

use elpis_monitor::check::definition;
use elpis_probe::{Outcome, ProbeResult};
use openssl::ssl::{SslVerifyMode, SslVersion};
use openssl::{hash::MessageDigest, nid::Nid, rsa::Rsa};
use server::{Draft, HOST, Identity, draft, ec_key, pem, serve};

fn authority(name: &'static str, days: i64) -> Draft {
    Draft { name, days: (-9, days), ..draft() }
}

fn rsa(bits: u32) -> Draft {
    Draft { key: Rsa::generate(bits).unwrap().try_into().unwrap(), ..draft() }
}

/// A server, and the settings with which it is checked.
struct Case<'a> {
    port: u16,
    host: &'a str,
    ca: String,
    client_certificate: &'a str,
}

impl Case<'_> {
    fn new(port: u16, trusted: &[&Identity]) -> Case<'static> {
        Case { port, host: HOST, ca: pem(trusted), client_certificate: "" }
    }

    async fn check(&self, keyword: &str, verify: bool) -> ProbeResult {
        let Case { port, host, .. } = self;
        let text = match keyword {
            "http" => format!("http https://{host}:{port}/ target 127.0.0.1 expect ok"),
            _ => format!("certificate 127.0.0.1:{port} server_name {host}"),
        };
        let module =
            definition::parse(&format!("{text} tries 1 timeout 20 verify_tls {verify}"), None, 0).unwrap();
        let mut check = module.check.unwrap();
        check.set_parameter("ca", self.ca.clone());
        if !self.client_certificate.is_empty() {
            check.set_parameter(
                "client_certificate",
                format!("\0s{}\0", hex::encode(self.client_certificate)),
            );
        }
        super::prober().run(&check, module.module_type, &check.target).await
    }

    async fn curl(&self, verify: bool) -> std::process::Output {
        let directory = tempfile::tempdir().unwrap();
        let mut curl = tokio::process::Command::new("curl");
        curl.args(["-q", "-sS", "-m20", "--noproxy", "*", "--connect-to", "::127.0.0.1:"]);
        for (option, text) in [("--cacert", self.ca.as_str()), ("--cert", self.client_certificate)] {
            if !text.is_empty() {
                std::fs::write(directory.path().join(option), text).unwrap();
                curl.arg(option).arg(directory.path().join(option));
            }
        }
        if !verify {
            curl.args(["--insecure", "--tlsv1.0", "--ciphers", "DEFAULT:@SECLEVEL=0"]);
        }
        curl.arg(format!("https://{}:{}/", self.host, self.port)).output().await.unwrap()
    }

    /// Asserts that a web check agrees with curl, with and without verification. `reason` is why the verified one fails,
    /// if it does, and `days` is the value of a verified certificate check.
    async fn compare(&self, name: &str, reason: &str, days: i32) {
        for verify in [true, false] {
            let (result, curl) = (self.check("http", verify).await, self.curl(verify).await);
            let is_up = curl.status.success();
            assert_eq!(
                result.outcome,
                Outcome::Data(u8::from(is_up).to_string()),
                "{name}, {verify}: {result:?}, {curl:?}"
            );
            let reason = if verify || reason.contains("client certificate") { reason } else { "" };
            assert!(
                result.note.contains(reason) && is_up == reason.is_empty(),
                "{name}, {verify}: {result:?}"
            );

            let result = self.check("certificate", verify).await;
            let Outcome::Data(value) = &result.outcome else { panic!("{name}, {verify}: {result:?}") };
            let days = if days == 0 && !verify { 30 } else { days };
            assert!(
                (value.parse::<f64>().unwrap() - f64::from(days)).abs() < 0.02,
                "{name}, {verify}: {result:?}"
            );
        }
    }
}

#[tokio::test]
async fn old_protocols_and_ciphers_agree_with_curl() {
    let (own, stranger) = (rsa(2048).sign(None), draft().sign(None));
    for (name, version, ciphers, reason) in [
        ("RSA key exchange", SslVersion::TLS1_2, "AES256-GCM-SHA384", ""),
        ("CBC", SslVersion::TLS1_2, "ECDHE-RSA-AES128-SHA256", ""),
        ("RSA key exchange and CBC", SslVersion::TLS1_2, "AES128-SHA", ""),
        ("only the curve P-521", SslVersion::TLS1_3, "DEFAULT", ""),
        ("TLS 1.1", SslVersion::TLS1_1, "DEFAULT", "set verify_tls to no"),
        ("TLS 1.0", SslVersion::TLS1, "DEFAULT", "set verify_tls to no"),
    ] {
        let port = serve(&[&own], |server| {
            server.set_max_proto_version(Some(version)).unwrap();
            server.set_cipher_list(ciphers).unwrap();
            if name == "only the curve P-521" {
                server.set_groups_list("P-521").unwrap();
            }
        });
        Case::new(port, &[&own]).compare(name, reason, 30).await;
        // The second handshake verifies like the first, and an earlier success does not carry over.
        if name == "CBC" {
            Case::new(port, &[&stranger]).compare(name, "unknown issuer", 0).await;
            Case { host: "other.test", ..Case::new(port, &[&own]) }
                .compare(name, "not valid for the name", 0)
                .await;
        }
    }
}

#[tokio::test]
async fn irregular_certificates_agree_with_curl() {
    let root = authority("Root CA", 900).sign(None);
    let named = |name, alternative| Draft { name, alternative, ..draft() };
    for (name, certificate, host, reason, days) in [
        ("version 1", Draft { is_version_1: true, ..draft() }, HOST, "", 30),
        ("RSA 1024", rsa(1024), HOST, "too weak", 0),
        ("P-521", Draft { key: ec_key(Nid::SECP521R1), ..draft() }, HOST, "", 30),
        ("SHA-1", Draft { digest: MessageDigest::sha1(), ..draft() }, HOST, "too weak", 0),
        ("expired", Draft { days: (-9, -2), ..draft() }, HOST, "the certificate expired", -2),
        ("future", Draft { days: (2, 30), ..draft() }, HOST, "not valid until", 0),
        ("for clients", Draft { is_for_client: true, ..draft() }, HOST, "purpose", 0),
        ("common name", named("DEVICE.site.test", ""), HOST, "", 30),
        ("address as common name", named("127.0.0.1", ""), "127.0.0.1", "", 30),
        ("wrong common name", named("other", ""), HOST, "no alternative names", 0),
        ("overridden common name", named(HOST, "other.test"), HOST, "a name that it lists", 0),
        ("address as DNS name", named(HOST, "127.0.0.1"), "127.0.0.1", "a name that it lists", 0),
        ("final dot", draft(), "device.site.test.", "", 30),
        ("wildcard", named(HOST, "*.site.test"), "a_b.site.test", "", 30),
        ("wildcard for two labels", named(HOST, "*.site.test"), "a.b.site.test", "a name that it lists", 0),
        ("wildcard at the top", named(HOST, "*.test"), "site.test", "a name that it lists", 0),
    ] {
        let port = serve(&[&certificate.sign(Some(&root))], |_| ());
        Case { host, ..Case::new(port, &[&root]) }.compare(name, reason, days).await;
    }
}

#[tokio::test]
async fn irregular_chains_agree_with_curl() {
    let (root, issuer) = (authority("Root CA", 900), authority("Issuing CA", 3));
    let (old_root, root) = (&Draft { days: (-9, -4), ..root.clone() }.sign(None), &root.sign(None));
    let renewed = &Draft { days: (-1, 90), ..issuer.clone() }.sign(Some(root));
    let issuer = &issuer.sign(Some(root));
    let (leaf, expired) = (&draft().sign(Some(issuer)), &Draft { days: (-9, -2), ..draft() }.sign(None));
    let namesake = &authority("Root CA", 900).sign(None);
    let ordinary = &Draft { name: "other", ..draft() }.sign(Some(root));
    let improper = &draft().sign(Some(ordinary));
    for (name, sent, trusted, reason, days) in [
        ("disordered", vec![leaf, root, leaf, issuer], vec![root], "", 3),
        ("incomplete", vec![leaf], vec![root], "omits an intermediate", 0),
        ("trusted intermediate", vec![leaf], vec![issuer], "", 3),
        ("trusted root and intermediate", vec![leaf, issuer], vec![root, issuer], "", 3),
        ("trusted leaf", vec![leaf], vec![leaf], "", 30),
        ("renewed intermediate", vec![leaf, issuer, renewed], vec![root], "", 30),
        ("expired root", vec![leaf, issuer], vec![old_root], "the root certificate expired", -4),
        ("renewed root", vec![leaf, renewed, old_root], vec![old_root, root], "", 30),
        ("expired and self-signed", vec![expired], vec![expired], "the certificate expired", -2),
        ("root with another key", vec![leaf, renewed], vec![namesake], "signature does not match", 0),
        ("issuer is no authority", vec![improper, ordinary], vec![root], "invalid", 0),
    ] {
        Case::new(serve(&sent, |_| ()), &trusted).compare(name, reason, days).await;
    }
}

#[tokio::test]
async fn client_certificates_agree_with_curl() {
    let (own, root) = (draft().sign(None), authority("Root CA", 900).sign(None));
    let issuer = authority("Issuing CA", 90).sign(Some(&root));
    let client = Draft { is_for_client: true, ..draft() }.sign(Some(&issuer));
    let key = |of: &Identity| String::from_utf8(of.key.private_key_to_pem_pkcs8().unwrap()).unwrap();
    for version in [SslVersion::TLS1_2, SslVersion::TLS1_3] {
        let port = serve(&[&own], |server| {
            server.set_max_proto_version(Some(version)).unwrap();
            server.set_verify(SslVerifyMode::PEER | SslVerifyMode::FAIL_IF_NO_PEER_CERT);
            server.cert_store_mut().add_cert(root.certificate.clone()).unwrap();
        });
        for (name, text, reason) in [
            ("none", String::new(), "requires a client certificate; set"),
            ("trusted", key(&client) + &pem(&[&client, &issuer]), ""),
            ("untrusted", key(&client) + &pem(&[&client]), "client certificate that it trusts"),
        ] {
            Case { client_certificate: &text, ..Case::new(port, &[&own]) }.compare(name, reason, 30).await;
        }
        let mismatched = key(&own) + &pem(&[&client]);
        let result =
            Case { client_certificate: &mismatched, ..Case::new(port, &[&own]) }.check("http", true).await;
        assert!(
            matches!(&result.outcome, Outcome::Error(why) if why.contains("its own private key")),
            "{result:?}"
        );
    }
}
