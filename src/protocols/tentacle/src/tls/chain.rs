//! Decides whether a peer's certificate is trusted. Performs no I/O.
//!
//! Existing installations use certificates that rustls rejects but OpenSSL accepts: version 1 certificates, which
//! `openssl x509 -req` has long created by default; certificates that name their host only in the common name; and
//! self-signed ones that the other side uses as its CA file. They are accepted here under the same conditions.

use super::Authorities;
use elpis_tls::crypto_provider;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, RootCertStore};
use x509_parser::prelude::{X509Certificate, X509Version, parse_x509_certificate};

/// Maximum number of intermediate certificates that are considered.
const MAX_INTERMEDIATES: usize = 6;

/// What a certificate must be valid for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose<'a> {
    Client,
    /// A server with one of these names.
    Server(&'a [String]),
}

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    Ok(parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?.1)
}

pub(super) fn is_signed_by(
    signer: &X509Certificate<'_>,
    message: &[u8],
    signature: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let (validity, now) = (certificate.validity(), now.as_secs().cast_signed());
    match now {
        _ if now < validity.not_before.timestamp() => Err(CertificateError::NotValidYet.into()),
        _ if now > validity.not_after.timestamp() => Err(CertificateError::Expired.into()),
        _ => Ok(()),
    }
}

/// Returns whether the certificate's extended key usage, if it has one, allows the purpose.
fn allows(certificate: &X509Certificate<'_>, purpose: Purpose<'_>) -> bool {
    certificate.extended_key_usage().is_ok_and(|usage| {
        usage.is_none_or(|usage| {
            if let Purpose::Client = purpose { usage.value.client_auth } else { usage.value.server_auth }
        })
    })
}

/// Returns whether a certificate may sign others now. rustls does not check that for trusted certificates.
fn may_issue(
    certificate: &X509Certificate<'_>,
    is_trusted: bool,
    purpose: Purpose<'_>,
    now: UnixTime,
) -> bool {
    let is_legacy_root = is_trusted
        && certificate.version() == X509Version::V1
        && certificate.subject() == certificate.issuer();
    (certificate.is_ca() || is_legacy_root)
        && certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
        && allows(certificate, purpose)
        && check_validity(certificate, now).is_ok()
}

/// Returns whether a chain leads from a version 1 certificate to a trusted issuer.
fn has_chain(
    leaf: &X509Certificate<'_>,
    intermediates: &[X509Certificate<'_>],
    roots: &[X509Certificate<'_>],
) -> bool {
    let (algorithms, mut current) = (crypto_provider().signature_verification_algorithms.all, leaf);
    for depth in 0..=intermediates.len() {
        let is_issuer = |issuer: &&X509Certificate<'_>| {
            let max_depth =
                issuer.basic_constraints().ok().flatten().and_then(|limits| limits.value.path_len_constraint);
            issuer.subject() == current.issuer()
                && max_depth.is_none_or(|max_depth| depth <= max_depth as usize)
                && is_signed_by(
                    issuer,
                    current.tbs_certificate.as_ref(),
                    &current.signature_value.data,
                    algorithms,
                )
        };
        if roots.iter().any(|root| is_issuer(&root)) {
            return true;
        }
        let Some(issuer) = intermediates.iter().find(is_issuer) else { break };
        current = issuer;
    }
    false
}

fn has_name(
    der: &CertificateDer<'_>,
    certificate: &X509Certificate<'_>,
    has_alternative_names: bool,
    name: &str,
) -> bool {
    if !has_alternative_names {
        let mut common_names = certificate.subject().iter_common_name();
        return common_names
            .any(|common| common.as_str().is_ok_and(|common| common.eq_ignore_ascii_case(name)));
    }
    let (parsed, name) = (ParsedCertificate::try_from(der), ServerName::try_from(name));
    parsed.is_ok_and(|parsed| name.is_ok_and(|name| verify_server_name(&parsed, &name).is_ok()))
}

/// Verifies that a peer's certificate is trusted for the purpose.
pub(super) fn verify(
    der: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    Authorities(authorities): &Authorities,
    purpose: Purpose<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let certificate = parse(der)?;
    check_validity(&certificate, now)?;
    let can_sign =
        certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature()));
    if !allows(&certificate, purpose) || (matches!(purpose, Purpose::Client) && !can_sign) {
        return Err(CertificateError::InvalidPurpose.into());
    }
    let has_alternative_names = !matches!(certificate.subject_alternative_name(), Ok(None));
    if !authorities.iter().any(|trusted| trusted.as_ref() == der.as_ref()) {
        let (root_ders, roots) = issuers(authorities, true, purpose, now, has_alternative_names);
        let intermediates = &intermediates[..intermediates.len().min(MAX_INTERMEDIATES)];
        let (intermediate_ders, intermediates) =
            issuers(intermediates, false, purpose, now, has_alternative_names);
        match certificate.version() {
            X509Version::V1 if has_chain(&certificate, &intermediates, &roots) => {}
            X509Version::V1 => return Err(CertificateError::UnknownIssuer.into()),
            _ => verify_with_rustls(der, &intermediate_ders, root_ders, purpose, now)?,
        }
    }
    match purpose {
        Purpose::Server(names)
            if !names.iter().any(|name| has_name(der, &certificate, has_alternative_names, name)) =>
        {
            Err(CertificateError::NotValidForName.into())
        }
        _ => Ok(()),
    }
}

/// Returns the certificates that may appear as issuers in the peer's chain, both encoded and parsed. Name constraints
/// can be enforced only on alternative names, so without those, a constrained issuer is excluded.
fn issuers<'a>(
    candidates: &'a [CertificateDer<'a>],
    are_trusted: bool,
    purpose: Purpose<'_>,
    now: UnixTime,
    peer_has_alternative_names: bool,
) -> (Vec<CertificateDer<'a>>, Vec<X509Certificate<'a>>) {
    let parsed =
        candidates.iter().filter_map(|der| Some((CertificateDer::from(der.as_ref()), parse(der).ok()?)));
    parsed
        .filter(|(_, issuer)| may_issue(issuer, are_trusted, purpose, now))
        .filter(|(_, issuer)| peer_has_alternative_names || matches!(issuer.name_constraints(), Ok(None)))
        .unzip()
}

fn verify_with_rustls(
    der: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: Vec<CertificateDer<'_>>,
    purpose: Purpose<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let (mut roots, provider) = (RootCertStore::empty(), crypto_provider());
    roots.add_parsable_certificates(trusted);
    if let Purpose::Server(_) = purpose {
        let algorithms = provider.signature_verification_algorithms.all;
        return verify_server_cert_signed_by_trust_anchor(
            &der.try_into()?,
            &roots,
            intermediates,
            now,
            algorithms,
        );
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build();
    verifier
        .map_err(|_| CertificateError::UnknownIssuer)?
        .verify_client_cert(der, intermediates, now)
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// Creates a root, a restricted root, a pinned peer and an intermediate, and lets each issue a certificate of version
    /// 1 and of version 3.
    const SCRIPT: &str = r#"
        key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        new() { name=$1; shift; openssl req -x509 $key -subj /CN=$name -keyout $name.key -out $name.pem "$@"; }
        new root -days 2
        new restricted -addext 'nameConstraints=permitted;DNS:example.org'
        new pinned -addext basicConstraints=CA:FALSE
        new middle -CA root.pem -CAkey root.key
        openssl req -new $key -subj /CN=db.test -keyout leaf.key -out leaf.csr
        for ca in root restricted pinned middle; do
          openssl x509 -req -in leaf.csr -CA $ca.pem -CAkey $ca.key -out $ca-1.pem
          echo basicConstraints=CA:FALSE | openssl x509 -req -in leaf.csr -CA $ca.pem -CAkey $ca.key -extfile /dev/stdin -out $ca-3.pem
        done"#;

    #[test]
    fn accepts_legacy_certificates_only_from_real_and_current_authorities() {
        let dir = tempfile::tempdir().unwrap();
        let output = Command::new("sh").args(["-ec", SCRIPT]).current_dir(dir.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let load = |name: &str| {
            Authorities::from_pem(&std::fs::read(dir.path().join(format!("{name}.pem"))).unwrap()).unwrap()
        };
        let (names, other_names) = (["db.test".to_owned()], ["web.test".to_owned()]);
        let is_trusted = |leaf: &str, ca: &str, purpose, days: u64| {
            let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(
                UnixTime::now().as_secs() + days * 86_400,
            ));
            verify(&load(leaf).0[0], &load("middle").0, &load(ca), purpose, now).is_ok()
        };
        assert!(is_trusted("pinned", "pinned", Purpose::Client, 0));
        for (version, purpose) in [1, 3]
            .into_iter()
            .flat_map(|version| [(version, Purpose::Client), (version, Purpose::Server(&names))])
        {
            let check =
                |issuer: &str, ca, days| is_trusted(&format!("{issuer}-{version}"), ca, purpose, days);
            assert!(check("root", "root", 0) && check("middle", "root", 0), "version {version}");
            let rejected = [
                check("root", "root", 3),
                check("pinned", "pinned", 0),
                check("restricted", "restricted", 0),
                check("pinned", "root", 0),
            ];
            assert_eq!(rejected, [false; 4], "version {version}");
            assert!(!is_trusted(&format!("root-{version}"), "root", Purpose::Server(&other_names), 0));
        }
    }
}
