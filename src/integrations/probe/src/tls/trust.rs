//! Verifies a server's certificates with OpenSSL, by the rules of Debian's curl.

use super::cache::{Cache, Digest, digest};
use super::compatible::reason;
use super::names;
use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509, X509PurposeId, X509StoreContext, X509StoreContextRef};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use std::collections::BTreeMap;
use std::{ops::Range, path::Path, sync::Arc};
use x509_parser::time::ASN1Time;

/// Maximum number of a server's certificates to consider.
const MAX_CHAIN: usize = 17;
/// Maximum number of remembered verifications, of about 100 bytes each.
const MAX_VERIFIED: usize = 100_000;
/// OpenSSL's level for RSA keys of at least 2,048 bits, and no signatures with SHA-1 or MD5.
const SECURITY_LEVEL: i32 = 2;

// OpenSSL's `X509_V_ERR_` codes.
const BAD_SIGNATURE: i32 = 7;
const NOT_YET_VALID: i32 = 9;
const EXPIRED: i32 = 10;
const UNKNOWN_ISSUER: [i32; 5] = [2, 18, 19, 20, 21];
const TOO_WEAK: [i32; 3] = [66, 67, 68];

/// The reason why a chain is invalid.
pub(crate) struct Rejection {
    pub(crate) reason: String,
    /// The time of the expiry in Unix seconds, if that is the reason.
    pub(crate) expired_at: Option<i64>,
}

impl Rejection {
    /// `subject` is a phrase such as "the certificate".
    pub(crate) fn expired(subject: &str, at: i64) -> Rejection {
        Rejection {
            reason: format!("{subject} expired on {}; renew it", format_date(at)),
            expired_at: Some(at),
        }
    }
}

impl From<String> for Rejection {
    fn from(reason: String) -> Rejection {
        Rejection { reason, expired_at: None }
    }
}

impl From<ErrorStack> for Rejection {
    fn from(error: ErrorStack) -> Rejection {
        format!("the server's certificate is malformed: {}", reason(&error)).into()
    }
}

/// The system's authorities. OpenSSL 3.0 would block the thread while it parses them all, so it gets only those that a
/// chain names.
struct SystemAuthorities {
    /// Each with its subject in DER.
    certificates: Vec<(Vec<u8>, CertificateDer<'static>)>,
    digest: Digest,
}

impl SystemAuthorities {
    /// If the file is unreadable, for example for lack of file descriptors, `all` keeps the certificates last read.
    fn read(path: &Path, all: &mut Vec<CertificateDer<'static>>) -> SystemAuthorities {
        match elpis_tls::read_certificates(path) {
            Ok(certificates) => *all = certificates,
            Err(error) => tracing::warn!(%error, "cannot read the system's certificate authorities"),
        }
        let with_subject = |der: &CertificateDer<'static>| {
            let subject = x509_parser::parse_x509_certificate(der).ok()?.1.subject().as_raw().to_vec();
            Some((subject, der.clone()))
        };
        let digest = digest(all.iter().map(|der| &der[..]));
        SystemAuthorities { certificates: all.iter().filter_map(with_subject).collect(), digest }
    }

    fn named_by(&self, chain: &[X509]) -> Result<Vec<X509>, ErrorStack> {
        let names = chain.iter().flat_map(|one| [one.issuer_name().to_der(), one.subject_name().to_der()]);
        let names = names.collect::<Result<Vec<_>, _>>()?;
        let named = self.certificates.iter().filter(|(subject, _)| names.contains(subject));
        named.map(|(_, der)| X509::from_der(der)).collect()
    }
}

/// The certificates that a check trusts. Any of them may end a chain, but only while it is valid itself.
pub(crate) struct Trust {
    system: Arc<SystemAuthorities>,
    private: Vec<X509>,
    digest: Digest,
}

impl Trust {
    /// Returns the system's authorities and the PEM certificates in `ca`.
    pub(crate) fn get(ca: &str) -> Result<Arc<Trust>, String> {
        static SYSTEM: Cache<Arc<SystemAuthorities>> = Cache::new();
        static TRUSTS: Cache<Arc<Trust>> = Cache::new();
        static LAST_READ: Mutex<Vec<CertificateDer<'static>>> = Mutex::new(Vec::new());
        let system = SYSTEM.get_or_create(Digest::default(), || {
            let path = std::env::var_os("SSL_CERT_FILE")
                .unwrap_or_else(|| elpis_tls::client::SYSTEM_CA_BUNDLE.into());
            let system = SystemAuthorities::read(Path::new(&path), &mut LAST_READ.lock());
            Ok(Arc::new(system))
        })?;
        let digest = digest([&system.digest[..], ca.as_bytes()]);
        TRUSTS.get_or_create(digest, || {
            let invalid =
                |why: &str| format!("a CA certificate is invalid: {why}; correct the check's ca setting");
            let private = CertificateDer::pem_slice_iter(ca.as_bytes()).map(|der| {
                let der = der.map_err(|error| invalid(&error.to_string()))?;
                X509::from_der(&der).map_err(|error| invalid(reason(&error)))
            });
            Ok(Arc::new(Trust { system, private: private.collect::<Result<_, _>>()?, digest }))
        })
    }

    /// Verifies the DER certificates that `host` sent, and returns the time until which they remain valid. Success is
    /// remembered, because verification costs more than the rest of a check.
    pub(crate) fn verify(&self, chain: &[Vec<u8>], host: &str, now: i64) -> Result<i64, Rejection> {
        static VERIFIED: Mutex<BTreeMap<Digest, Range<i64>>> = Mutex::new(BTreeMap::new());
        let key =
            digest([&self.digest[..], host.as_bytes()].into_iter().chain(chain.iter().map(Vec::as_slice)));
        if let Some(period) = VERIFIED.lock().get(&key).filter(|period| period.contains(&now)) {
            return Ok(period.end);
        }
        let result = self.valid_until(chain, host, now);
        // Errors left in this thread's queue would be blamed on the next connection that it serves.
        drop(ErrorStack::get());
        let end = result?;
        let mut verified = VERIFIED.lock();
        if verified.len() >= MAX_VERIFIED {
            verified.clear();
        }
        verified.insert(key, now..end);
        Ok(end)
    }

    fn valid_until(&self, chain: &[Vec<u8>], host: &str, now: i64) -> Result<i64, Rejection> {
        let chain = parse_chain(chain)?;
        let anchors = [self.private.clone(), self.system.named_by(&chain)?].concat();
        let mut end = verify_at(&chain, &anchors, now)?;
        names::verify(&chain[0], names::normalize(host))?;
        // When an issuer expires, a renewed or cross-signed one may take its place.
        while end < unix_time(chain[0].not_after())? {
            match verify_at(&chain, &anchors, end + 1) {
                Ok(later) if later > end => end = later,
                _ => break,
            }
        }
        Ok(end)
    }
}

/// Parses a server's certificates. The result starts with its own, and omits other ones that are malformed.
pub(crate) fn parse_chain(chain: &[Vec<u8>]) -> Result<Vec<X509>, Rejection> {
    let leaf = chain.first().ok_or_else(|| "the server sent no certificate".to_owned())?;
    let others = chain.iter().take(MAX_CHAIN).skip(1).filter_map(|der| X509::from_der(der).ok());
    Ok(std::iter::once(X509::from_der(leaf)?).chain(others).collect())
}

/// Returns the earliest expiry on the path that is valid at `time`.
fn verify_at(chain: &[X509], anchors: &[X509], time: i64) -> Result<i64, Rejection> {
    let mut parameters = X509VerifyParam::new()?;
    parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::TRUSTED_FIRST)?;
    parameters.set_purpose(X509PurposeId::SSL_SERVER)?;
    parameters.set_auth_level(SECURITY_LEVEL);
    parameters.set_time(time);
    let (mut store, mut untrusted) = (X509StoreBuilder::new()?, Stack::<X509>::new()?);
    store.set_param(&parameters)?;
    anchors.iter().try_for_each(|one| store.add_cert(one.clone()))?;
    chain.iter().try_for_each(|one| untrusted.push(one.clone()))?;
    X509StoreContext::new()?.init(&store.build(), &chain[0], &untrusted, |context| {
        if !context.verify_cert()? {
            return describe_failure(context).map(Err);
        }
        let mut end = unix_time(chain[0].not_after())?;
        for certificate in context.chain().into_iter().flatten() {
            end = end.min(unix_time(certificate.not_after())?);
        }
        Ok(Ok(end))
    })?
}

fn describe_failure(context: &X509StoreContextRef) -> Result<Rejection, ErrorStack> {
    let (error, certificate) = (context.error(), context.current_cert());
    let subject = match certificate {
        _ if context.error_depth() == 0 => "the certificate",
        Some(one) if one.subject_name().try_cmp(one.issuer_name())?.is_eq() => "the root certificate",
        _ => "an intermediate certificate",
    };
    let reason = match (error.as_raw(), certificate) {
        (EXPIRED, Some(one)) => return Ok(Rejection::expired(subject, unix_time(one.not_after())?)),
        (NOT_YET_VALID, Some(one)) => {
            format!("{subject} is not valid until {}; check the clocks", format_date(unix_time(one.not_before())?))
        }
        (BAD_SIGNATURE, _) => format!(
            "{subject}'s signature does not match its issuer; check the server's certificate chain and the check's ca"
        ),
        (code, _) if UNKNOWN_ISSUER.contains(&code) => {
            "the certificate has an unknown issuer, or the server omits an intermediate certificate; for a private \
             authority or a self-signed certificate, set the check's ca"
                .to_owned()
        }
        (code, _) if TOO_WEAK.contains(&code) => {
            format!("{subject} has a key or signature that is too weak to trust; replace it, or set verify_tls to no")
        }
        _ => format!("{subject} is invalid: {error}"),
    };
    Ok(reason.into())
}

/// Converts a certificate's time to Unix seconds.
pub(crate) fn unix_time(time: &Asn1TimeRef) -> Result<i64, ErrorStack> {
    let since_epoch = Asn1Time::from_unix(0)?.diff(time)?;
    Ok(i64::from(since_epoch.days) * 86_400 + i64::from(since_epoch.secs))
}

/// Formats Unix seconds as a date in UTC.
fn format_date(seconds: i64) -> String {
    ASN1Time::from_timestamp(seconds)
        .map_or_else(|_| "an invalid date".to_owned(), |time| time.to_datetime().date().to_string())
}

#[cfg(test)]
mod tests {
    use super::SystemAuthorities;

    #[test]
    fn keeps_the_authorities_while_their_file_is_unreadable() {
        let directory = tempfile::tempdir().unwrap();
        let (path, mut last) = (directory.path().join("ca.pem"), Vec::new());
        let authority = rcgen::generate_simple_self_signed(["ca.test".to_owned()]).unwrap();
        std::fs::write(&path, authority.cert.pem()).unwrap();
        assert_eq!(SystemAuthorities::read(&path, &mut last).certificates.len(), 1);
        std::fs::remove_file(&path).unwrap();
        assert_eq!(SystemAuthorities::read(&path, &mut last).certificates.len(), 1);
        std::fs::write(&path, "").unwrap();
        assert!(SystemAuthorities::read(&path, &mut last).certificates.is_empty());
    }
}
