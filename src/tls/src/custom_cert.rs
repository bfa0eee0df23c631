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
pub const FILE: &str = "given.pem";
/// File name, in the same directory, of the password that agents must send.
pub const AGENTS_PASSWORD: &str = "agents.password";
/// Permissions of the files in that directory: the console writes them, and the Tentacle server's group reads
/// them.
pub const GIVEN: u32 = 0o640;
/// Maximum size of the PEM file, in bytes.
pub const LONGEST: usize = 64 << 10;
/// Maximum number of certificates in a chain.
const CHAIN: usize = 10;
const DAY_S: i64 = 24 * 3600;
/// Remaining validity below which an expiry warning is shown, in seconds.
const SOON_S: i64 = 21 * DAY_S;

/// Details of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// SHA-256 fingerprint, formatted as browsers show it.
    pub sha256: String,
    /// Host names and IP addresses for which the certificate is valid.
    pub names: Vec<String>,
    /// Start of validity, in Unix seconds.
    pub begins: i64,
    /// End of validity, in Unix seconds.
    pub ends: i64,
    /// Whether the issuer is the same as the subject.
    pub self_signed: bool,
}

impl Facts {
    /// Extracts the details of a DER certificate.
    ///
    /// # Errors
    /// If the certificate cannot be parsed.
    pub fn of(certificate: &[u8]) -> Result<Facts, String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|error| format!("cannot parse the certificate: {error}"))?;
        let names = parsed.subject_alternative_name().ok().flatten();
        let names =
            names.map_or(Vec::new(), |names| names.value.general_names.iter().filter_map(name).collect());
        Ok(Facts {
            sha256: fingerprint(certificate),
            names,
            begins: parsed.validity().not_before.timestamp(),
            ends: parsed.validity().not_after.timestamp(),
            self_signed: parsed.subject() == parsed.issuer(),
        })
    }
}

impl Facts {
    /// Returns a warning if the certificate has expired or expires soon.
    #[must_use]
    pub fn ends_soon(&self, now_s: i64) -> Option<String> {
        let left = self.ends.saturating_sub(now_s);
        let how = match left {
            ..=0 => "has expired".to_owned(),
            _ => format!("expires in {} days", left / DAY_S),
        };
        let text = || {
            format!(
                "the certificate for browsers and agents {how}: install a new one (Cluster > \
                 Certificate)"
            )
        };
        (left < SOON_S).then(text)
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
pub struct Pair {
    /// The chain and the key for rustls.
    pub key: Arc<CertifiedKey>,
    /// Details of the leaf certificate.
    pub facts: Facts,
    /// The certificates without the key, as PEM.
    pub chain: String,
}

/// Re-encodes the parsed certificates as PEM, which drops everything else in the input, especially the
/// private key.
fn written(chain: &[CertificateDer<'_>]) -> String {
    chain.iter().map(|one| pem::encode(&pem::Pem::new("CERTIFICATE", one.to_vec()))).collect()
}

/// Checks that each certificate's issuer is the subject of the next one. Only names are compared.
fn follows(chain: &[CertificateDer<'_>]) -> Result<(), String> {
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
pub fn parse(pem: &[u8]) -> Result<Pair, String> {
    if pem.len() > LONGEST {
        return Err(format!("the certificate and key can be at most {LONGEST} bytes"));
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
    let begun = count(pem, b"-----BEGIN CERTIFICATE-----");
    if begun != chain.len() {
        return Err(format!(
            "only {} of {begun} certificates can be parsed: each -----BEGIN…----- and -----END…----- \
             marker must be on its own line",
            chain.len()
        ));
    }
    let Some(first) = chain.first() else {
        return Err("no certificate found: the line -----BEGIN CERTIFICATE----- is missing".to_owned());
    };
    if chain.len() > CHAIN {
        return Err(format!("found {} certificates, but a chain can have at most {CHAIN}", chain.len()));
    }
    let facts = Facts::of(first)?;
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
        Ok(_) if facts.names.is_empty() => {
            Err("the certificate has no host names or IP addresses (subject alternative names)".to_owned())
        }
        Ok(both) => follows(&chain).map(|()| Pair { key: Arc::new(both), facts, chain: written(&chain) }),
        Err(rustls::Error::InconsistentKeys(_)) => {
            let other = chain
                .iter()
                .skip(1)
                .any(|one| CertifiedKey::from_der(vec![one.clone()], key.clone_key(), &provider).is_ok());
            Err(match other {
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
pub fn check(pem: &[u8], now_s: i64) -> Result<Facts, String> {
    let Pair { facts, .. } = parse(pem)?;
    if facts.ends <= now_s {
        return Err("the certificate has expired: obtain a new one".to_owned());
    }
    if facts.begins > now_s {
        return Err("the certificate is not valid yet: check this machine's clock, or wait".to_owned());
    }
    Ok(facts)
}

/// Reads the file without validating it. Reads at most one byte more than the maximum size, so that [`parse`]
/// rejects a larger file.
///
/// # Errors
/// If the file cannot be read.
pub fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(LONGEST as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
    use rstest::rstest;

    struct Made {
        certificate: String,
        key: String,
        authority: String,
    }

    fn made(end: i32) -> Made {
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
        Made { certificate: certificate.pem(), key: key.serialize_pem(), authority: signed.pem() }
    }

    const NOW: i64 = 1_790_000_000;

    #[test]
    fn a_chain_with_its_key_is_taken_whatever_comes_first() {
        let Made { certificate, key, authority } = made(2040);
        for text in [format!("{certificate}{authority}{key}"), format!("{key}{certificate}{authority}")] {
            let facts = check(text.as_bytes(), NOW).unwrap();
            let chain = parse(text.as_bytes()).unwrap().chain;
            let read: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).map(Result::unwrap).collect();
            assert!(read.len() == 2 && !chain.contains("KEY"), "{chain}");
            assert_eq!(facts.names, ["elpis.example.org", "10.0.0.1"]);
            assert_eq!((facts.begins, facts.ends), (1_577_836_800, 2_208_988_800));
            assert!(!facts.self_signed);
            assert_eq!(facts.ends_soon(NOW), None);
            for (before, says) in
                [(20 * DAY_S + 5, "expires in 20 days"), (60, "in 0 days"), (-1, "has expired")]
            {
                assert!(facts.ends_soon(facts.ends - before).unwrap().contains(says), "{before}");
            }
        }
    }

    #[test]
    fn a_key_is_never_among_the_certificates() {
        let Made { certificate, key, authority } = made(2040);
        let odd = certificate.trim_end().to_owned();
        for between in ["\u{feff}", "\u{200b}\n", "x\n", "\r", " # mine\n"] {
            let text = format!("{odd}{between}{key}{authority}");
            if let Ok(pair) = parse(text.as_bytes()) {
                assert!(!pair.chain.contains("KEY"), "{between:?}: {}", pair.chain);
            }
        }
    }

    #[rstest]
    #[case::nothing(|_: &Made| String::new(), "no certificate")]
    #[case::no_key(|m: &Made| m.certificate.clone(), "no private key")]
    #[case::others_key(|m: &Made| format!("{}{}", m.certificate, made(2040).key), "does not match")]
    #[case::order(|m: &Made| format!("{}{}{}", m.authority, m.certificate, m.key), "must come first")]
    #[case::stranger(|m: &Made| format!("{}{}{}", m.certificate, made(2040).certificate, m.key), "is not the issuer")]
    #[case::glued(|m: &Made| format!("{}{}{}", m.certificate.trim_end(), m.authority, m.key), "only 1 of 2 certificates")]
    #[case::two_keys(|m: &Made| format!("{}{}{}", m.certificate, m.key, m.key), "2 keys")]
    #[case::locked(|m: &Made| format!("{}-----BEGIN ENCRYPTED PRIVATE KEY-----", m.certificate), "password")]
    #[case::old(|_: &Made| { let m = made(2021); format!("{}{}", m.certificate, m.key) }, "expired")]
    #[case::long(|m: &Made| m.certificate.repeat(200), "at most")]
    #[case::many(|m: &Made| m.certificate.repeat(11), "at most 10")]
    #[case::torn(|m: &Made| m.certificate.replace("MII", "!!!"), "cannot parse")]
    fn what_is_wrong_is_said(#[case] text: fn(&Made) -> String, #[case] says: &str) {
        let error = check(text(&made(2040)).as_bytes(), NOW).unwrap_err();
        assert!(error.contains(says), "{error}");
    }
}
