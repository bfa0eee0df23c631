//! The custom certificate that an operator installs for a machine's console and Tentacle server. The chain
//! and the key share one PEM file, so that neither can exist without the other.

use crate::fingerprint;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use x509_parser::extensions::GeneralName;

/// File name of the custom certificate in the certificate directory.
pub const FILE_NAME: &str = "given.pem";
/// File name, in the same directory, of the cluster certificate, which is used if there is no custom one.
pub const CLUSTER_FILE: &str = "cluster.pem";
/// File name, in the same directory, of the password that agents must send.
pub const AGENT_PASSWORD_FILE: &str = "agents.password";
/// Name of the file, in the same directory, with the authorities that must have issued the agents' certificates.
pub const AGENT_CA_FILE: &str = "agents-ca.pem";
/// Name of the file, in the same directory, with the certificate and key that all nodes present to enrolled agents.
pub const AGENT_ENDPOINT_FILE: &str = "agent-endpoint.pem";
/// Permissions of the files in that directory: the console writes them, and the Tentacle server's group reads
/// them.
pub const FILE_MODE: u32 = 0o640;
/// Maximum size of the PEM file, in bytes.
pub const MAX_PEM_BYTES: usize = 64 << 10;
/// Maximum number of certificates in a chain.
const MAX_CHAIN_LEN: usize = 10;
const DAY_S: i64 = 24 * 3600;
/// Remaining validity below which an expiry warning is shown, in seconds.
const EXPIRY_WARNING_S: i64 = 21 * DAY_S;

/// Details of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertInfo {
    /// SHA-256 fingerprint, formatted as browsers show it.
    pub sha256: String,
    /// Host names and IP addresses for which the certificate is valid.
    pub names: Vec<String>,
    /// Start of validity, in Unix seconds.
    pub not_before: i64,
    /// End of validity, in Unix seconds.
    pub not_after: i64,
    /// Whether the issuer is the same as the subject.
    pub self_signed: bool,
}

impl CertInfo {
    /// Extracts the details of a DER certificate.
    ///
    /// # Errors
    /// If the certificate cannot be parsed.
    pub fn from_der(certificate: &[u8]) -> Result<CertInfo, String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|error| format!("cannot parse the certificate: {error}"))?;
        let names = parsed.subject_alternative_name().ok().flatten();
        let names =
            names.map_or(Vec::new(), |names| names.value.general_names.iter().filter_map(name).collect());
        Ok(CertInfo {
            sha256: fingerprint(certificate),
            names,
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            self_signed: parsed.subject() == parsed.issuer(),
        })
    }
}

impl CertInfo {
    /// Returns a warning if the certificate has expired or expires soon, and is in the last quarter of its lifetime.
    #[must_use]
    pub fn expiry_warning(&self, now_s: i64) -> Option<String> {
        let left = self.not_after.saturating_sub(now_s);
        let expiry = match left {
            ..=0 => "has expired".to_owned(),
            _ => format!("expires in {} days", left / DAY_S),
        };
        let text = || {
            format!(
                "the certificate for browsers and agents {expiry}: install a new one (Administration > \
                 Keys)"
            )
        };
        (left < EXPIRY_WARNING_S.min((self.not_after - self.not_before) / 4)).then(text)
    }
}

fn name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match bytes.len() {
            4 => <[u8; 4]>::try_from(*bytes).ok().map(|bytes| std::net::Ipv4Addr::from(bytes).to_string()),
            16 => <[u8; 16]>::try_from(*bytes).ok().map(|bytes| std::net::Ipv6Addr::from(bytes).to_string()),
            _ => None,
        },
        _ => None,
    }
}

/// A certificate chain and its matching private key.
#[derive(Clone, Debug)]
pub struct CertBundle {
    /// The chain and the key for rustls.
    pub key: Arc<CertifiedKey>,
    /// Details of the leaf certificate.
    pub info: CertInfo,
    /// The certificates without the key, as PEM.
    pub chain: String,
}

/// Re-encodes the parsed certificates as PEM, which drops everything else in the input, especially the
/// private key.
fn encode_chain(chain: &[CertificateDer<'_>]) -> String {
    chain.iter().map(|one| pem::encode(&pem::Pem::new("CERTIFICATE", one.to_vec()))).collect()
}

/// Checks that each certificate's issuer is the subject of the next one. Only names are compared.
fn check_chain_order(chain: &[CertificateDer<'_>]) -> Result<(), String> {
    let read = |one: &CertificateDer<'_>| {
        let (_, parsed) = x509_parser::parse_x509_certificate(one)
            .map_err(|error| format!("cannot parse a certificate: {error}"))?;
        Ok::<_, String>((parsed.subject().as_raw().to_vec(), parsed.issuer().as_raw().to_vec()))
    };
    let names = chain.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    match names.windows(2).position(|two| two[0].1 != two[1].0) {
        None => Ok(()),
        Some(at) => Err(format!(
            "certificate {} is not the issuer of certificate {}: put the server certificate first, \
             followed by its issuer, and so on",
            at + 2,
            at + 1
        )),
    }
}

/// Parses a chain and its key from PEM, in either order. The first certificate must match the key.
///
/// # Errors
/// If the chain or the key is invalid, or they do not match. The message says how to fix it.
pub fn parse(pem: &[u8]) -> Result<CertBundle, String> {
    if pem.len() > MAX_PEM_BYTES {
        return Err(format!("the certificate and key can be at most {MAX_PEM_BYTES} bytes"));
    }
    if count(pem, b"ENCRYPTED") > 0 {
        return Err("the private key is encrypted; remove its password first: openssl pkey -in KEY -out \
             PLAIN_KEY"
            .to_owned());
    }
    let chain: Vec<CertificateDer<'static>> =
        CertificateDer::pem_slice_iter(pem)
            .collect::<Result<_, _>>()
            .map_err(|error| format!("cannot parse a certificate: {error}"))?;
    let begin_markers = count(pem, b"-----BEGIN CERTIFICATE-----");
    if begin_markers != chain.len() {
        return Err(format!(
            "only {} of {begin_markers} certificates can be parsed: each -----BEGIN…----- and -----END…----- \
             marker must be on its own line",
            chain.len()
        ));
    }
    let Some(first) = chain.first() else {
        return Err("no certificate found: the line -----BEGIN CERTIFICATE----- is missing".to_owned());
    };
    if chain.len() > MAX_CHAIN_LEN {
        return Err(format!(
            "found {} certificates, but a chain can have at most {MAX_CHAIN_LEN}",
            chain.len()
        ));
    }
    let info = CertInfo::from_der(first)?;
    let keys: Vec<PrivateKeyDer<'static>> = PrivateKeyDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|error| format!("cannot parse the private key: {error}"))?;
    let key = match <[PrivateKeyDer<'static>; 1]>::try_from(keys) {
        Ok([key]) => key,
        Err(keys) if keys.is_empty() => {
            return Err("no private key found: the line -----BEGIN PRIVATE KEY----- is missing".to_owned());
        }
        Err(keys) => {
            return Err(format!("found {} keys: include only the key of the first certificate", keys.len()));
        }
    };
    let provider = default_provider();
    match CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider) {
        Ok(_) if info.names.is_empty() => {
            Err("the certificate has no host names or IP addresses (subject alternative names)".to_owned())
        }
        Ok(certified) => check_chain_order(&chain).map(|()| CertBundle {
            key: Arc::new(certified),
            info,
            chain: encode_chain(&chain),
        }),
        Err(rustls::Error::InconsistentKeys(_)) => {
            let matches_other_cert = chain
                .iter()
                .skip(1)
                .any(|one| CertifiedKey::from_der(vec![one.clone()], key.clone_key(), &provider).is_ok());
            Err(match matches_other_cert {
                true => "the server certificate must come first, followed by its issuers",
                false => "the private key does not match the certificate",
            }
            .to_owned())
        }
        Err(error) => Err(format!("cannot use the key and certificate: {error}")),
    }
}

fn count(text: &[u8], part: &[u8]) -> usize {
    text.windows(part.len()).filter(|window| *window == part).count()
}

/// Validates a chain and key for installation at `now_s`.
///
/// # Errors
/// The same as for [`parse`], or if the certificate has expired or is not valid yet.
pub fn check(pem: &[u8], now_s: i64) -> Result<CertInfo, String> {
    let CertBundle { info, .. } = parse(pem)?;
    if info.not_after <= now_s {
        return Err("the certificate has expired: obtain a new one".to_owned());
    }
    if info.not_before > now_s {
        return Err("the certificate is not valid yet: check this machine's clock, or wait".to_owned());
    }
    Ok(info)
}

/// Reads the file without validating it. Reads at most one byte more than the maximum size, so that [`parse`]
/// rejects a larger file.
///
/// # Errors
/// If the file cannot be read.
pub fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(MAX_PEM_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
    use rstest::rstest;

    struct TestCert {
        certificate: String,
        key: String,
        authority: String,
    }

    fn generate_cert(end: i32) -> TestCert {
        let (authority_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let mut authority = CertificateParams::new(Vec::new()).unwrap();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let signed = authority.self_signed(&authority_key).unwrap();
        let issuer = Issuer::new(authority, authority_key);
        let names = vec!["elpis.example.org".to_owned(), "10.0.0.1".to_owned()];
        let mut parameters = CertificateParams::new(names).unwrap();
        parameters.distinguished_name.push(rcgen::DnType::CommonName, "north");
        (parameters.not_before, parameters.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(end, 1, 1));
        let certificate = parameters.signed_by(&key, &issuer).unwrap();
        TestCert { certificate: certificate.pem(), key: key.serialize_pem(), authority: signed.pem() }
    }

    const NOW: i64 = 1_790_000_000;

    #[test]
    fn accepts_chain_and_key_in_either_order() {
        let TestCert { certificate, key, authority } = generate_cert(2040);
        for text in [format!("{certificate}{authority}{key}"), format!("{key}{certificate}{authority}")] {
            let info = check(text.as_bytes(), NOW).unwrap();
            let chain = parse(text.as_bytes()).unwrap().chain;
            let read: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).map(Result::unwrap).collect();
            assert!(read.len() == 2 && !chain.contains("KEY"), "{chain}");
            assert_eq!(info.names, ["elpis.example.org", "10.0.0.1"]);
            assert_eq!((info.not_before, info.not_after), (1_577_836_800, 2_208_988_800));
            assert!(!info.self_signed);
            assert_eq!(info.expiry_warning(NOW), None);
            for (before, expected) in
                [(20 * DAY_S + 5, "expires in 20 days"), (60, "in 0 days"), (-1, "has expired")]
            {
                assert!(info.expiry_warning(info.not_after - before).unwrap().contains(expected), "{before}");
            }
        }
    }

    #[test]
    fn chain_never_contains_the_private_key() {
        let TestCert { certificate, key, authority } = generate_cert(2040);
        let unterminated = certificate.trim_end().to_owned();
        for separator in ["\u{feff}", "\u{200b}\n", "x\n", "\r", " # mine\n"] {
            let text = format!("{unterminated}{separator}{key}{authority}");
            if let Ok(pair) = parse(text.as_bytes()) {
                assert!(!pair.chain.contains("KEY"), "{separator:?}: {}", pair.chain);
            }
        }
    }

    #[rstest]
    #[case::nothing(|_: &TestCert| String::new(), "no certificate")]
    #[case::no_key(|m: &TestCert| m.certificate.clone(), "no private key")]
    #[case::others_key(|m: &TestCert| format!("{}{}", m.certificate, generate_cert(2040).key), "does not match")]
    #[case::order(|m: &TestCert| format!("{}{}{}", m.authority, m.certificate, m.key), "must come first")]
    #[case::stranger(|m: &TestCert| format!("{}{}{}", m.certificate, generate_cert(2040).certificate, m.key), "is not the issuer")]
    #[case::glued(|m: &TestCert| format!("{}{}{}", m.certificate.trim_end(), m.authority, m.key), "only 1 of 2 certificates")]
    #[case::two_keys(|m: &TestCert| format!("{}{}{}", m.certificate, m.key, m.key), "2 keys")]
    #[case::locked(|m: &TestCert| format!("{}-----BEGIN ENCRYPTED PRIVATE KEY-----", m.certificate), "password")]
    #[case::old(|_: &TestCert| { let m = generate_cert(2021); format!("{}{}", m.certificate, m.key) }, "expired")]
    #[case::long(|m: &TestCert| m.certificate.repeat(200), "at most")]
    #[case::many(|m: &TestCert| m.certificate.repeat(11), "at most 10")]
    #[case::torn(|m: &TestCert| m.certificate.replace("MII", "!!!"), "cannot parse")]
    fn rejects_invalid_pem_with_reason(#[case] text: fn(&TestCert) -> String, #[case] expected: &str) {
        let error = check(text(&generate_cert(2040)).as_bytes(), NOW).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
