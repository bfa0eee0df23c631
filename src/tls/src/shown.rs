//! What a TLS port shows who connects: the certificate that the operator gave, or the machine's own.

use crate::given::{self, Facts, GIVEN, Pair};
use crate::{TlsError, crypto, file_error};
use elpis_node_api::durable::{remove, write_whole};
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, ServerConfig};
use std::fmt;
use std::io::{Error, ErrorKind, Result as IoResult};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often the given file is looked at.
const LOOK: Duration = Duration::from_secs(2);

/// Makes certificate and key (PEM, 0600) when one of them is missing: for this node's name, the loopback and the address
/// listened on.
///
/// # Errors
/// They cannot be made or written.
pub fn make(certificate: &Path, key: &Path, node: &str, listen: IpAddr) -> IoResult<()> {
    if certificate.is_file() && key.is_file() {
        return Ok(());
    }
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    let is_name = node.len() <= 63 && node.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    names.extend(Some(node.to_owned()).filter(|name| is_name && !name.is_empty()));
    names.extend(Some(listen.to_string()).filter(|ip| !listen.is_unspecified() && !names.contains(ip)));
    let made = rcgen::generate_simple_self_signed(names).map_err(Error::other)?;
    // The key first: a certificate that is there has its key.
    write_whole(key, made.signing_key.serialize_pem().as_bytes(), 0o600)?;
    write_whole(certificate, made.cert.pem().as_bytes(), 0o600)
}

/// What a port with these files shows, for who looks from outside; `None` while there is nothing.
#[must_use]
pub fn seen(certificate: &Path, given: &Path) -> Option<Facts> {
    let given = given::read(given).ok().and_then(|pem| given::parse(&pem).ok());
    match given {
        Some(pair) => Some(pair.facts),
        None => Facts::of(crate::certificates(certificate).ok()?.first()?).ok(),
    }
}

/// Tells one file from its successor.
type Mark = (u64, i64, i64, u64);

struct Now {
    mark: Option<Mark>,
    pair: Pair,
    /// The operator's.
    given: bool,
    /// Why the operator's file is not what is shown.
    trouble: Option<String>,
    /// That is the file's own fault.
    broken: bool,
}

/// Follows the given file while the port is open.
pub struct Shown {
    own: Pair,
    given: Option<PathBuf>,
    now: RwLock<Now>,
    /// One look or change at a time: a late look would undo what a newer one took.
    looking: Mutex<()>,
}

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shown").field("given", &self.given).finish_non_exhaustive()
    }
}

impl Shown {
    /// `certificate` and `key` (PEM): the machine's own. `given`: where the operator's is when there is one.
    ///
    /// # Errors
    /// The machine's own cannot be used.
    pub fn open(certificate: &Path, key: &Path, given: Option<PathBuf>) -> Result<Arc<Shown>, TlsError> {
        let mut pem = given::read(certificate).map_err(|error| file_error(certificate, &error))?;
        pem.push(b'\n');
        pem.extend(given::read(key).map_err(|error| file_error(key, &error))?);
        let own = given::parse(&pem).map_err(|why| file_error(certificate, &why))?;
        let now = Now { mark: None, pair: own.clone(), given: false, trouble: None, broken: false };
        let shown = Arc::new(Shown { own, given, now: RwLock::new(now), looking: Mutex::default() });
        shown.look();
        Ok(shown)
    }

    /// Takes what the given file holds by now. While it cannot be read or used, what was shown before is.
    pub fn look(&self) {
        let Some(path) = &self.given else { return };
        let _one = self.looking.lock().unwrap_or_else(PoisonError::into_inner);
        let mark = match std::fs::metadata(path) {
            Ok(file) => Some((file.ino(), file.mtime(), file.mtime_nsec(), file.len())),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return self.fails(path, &error.to_string(), None),
        };
        if self.now().mark == mark {
            // It could not be looked at for a while: nothing else was wrong.
            let mut now = self.now.write().unwrap_or_else(PoisonError::into_inner);
            now.trouble = now.trouble.take().filter(|_| now.broken);
            return;
        }
        let (pair, given) = match mark.map(|_| given::read(path)) {
            None => (self.own.clone(), false),
            // Looked at again.
            Some(Err(error)) => return self.fails(path, &error.to_string(), None),
            Some(Ok(pem)) => match given::parse(&pem) {
                Ok(pair) => (pair, true),
                Err(why) => return self.fails(path, &why, mark),
            },
        };
        tracing::info!(sha256 = pair.facts.sha256, given, "certificate");
        *self.now.write().unwrap_or_else(PoisonError::into_inner) =
            Now { mark, pair, given, trouble: None, broken: false };
    }

    /// `mark`: of a file that need not be looked at again.
    fn fails(&self, path: &Path, why: &str, mark: Option<Mark>) {
        let mut now = self.now.write().unwrap_or_else(PoisonError::into_inner);
        now.broken = mark.is_some();
        now.mark = mark.or(now.mark);
        if now.trouble.as_deref() != Some(why) {
            tracing::warn!(path = %path.display(), why, "the given certificate cannot be used; the one of before is shown");
            now.trouble = Some(why.to_owned());
        }
    }

    /// Keeps what [`given::check`] has passed, and shows it from now on.
    ///
    /// # Errors
    /// The disk's.
    pub fn give(&self, pem: &[u8]) -> IoResult<()> {
        self.change(|path| {
            if let Some(folder) = path.parent() {
                std::fs::create_dir_all(folder)?;
            }
            write_whole(path, pem, GIVEN)
        })
    }

    /// Shows the machine's own again.
    ///
    /// # Errors
    /// The disk's.
    pub fn take_back(&self) -> IoResult<()> {
        self.change(|path| if path.exists() { remove(path) } else { Ok(()) })
    }

    fn change(&self, work: impl FnOnce(&Path) -> IoResult<()>) -> IoResult<()> {
        let Some(path) = &self.given else {
            return Err(Error::other("this port takes no other certificate"));
        };
        let one = self.looking.lock().unwrap_or_else(PoisonError::into_inner);
        work(path)?;
        drop(one);
        self.look();
        Ok(())
    }

    fn now(&self) -> RwLockReadGuard<'_, Now> {
        self.now.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks again and again until told to stop.
    pub async fn follow(self: Arc<Shown>, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(LOOK)).await.is_some() {
            let shown = self.clone();
            // It reads a file.
            if tokio::task::spawn_blocking(move || shown.look()).await.is_err() {
                return;
            }
        }
    }

    /// What the certificate says that is shown now, and whether it is the operator's.
    #[must_use]
    pub fn facts(&self) -> (Facts, bool) {
        let now = self.now();
        (now.pair.facts.clone(), now.given)
    }

    /// Why the operator's file is not what is shown, where that is so.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.now().trouble.clone()
    }

    /// The certificates that are shown now, PEM.
    #[must_use]
    pub fn pem(&self) -> String {
        self.now().pair.chain.clone()
    }

    /// For a port of TLS 1.2 and 1.3. `clients`: authorities (PEM) one of which must have signed a client's certificate;
    /// without, clients need none.
    ///
    /// # Errors
    /// The authorities cannot be read; the library's.
    pub fn server(
        self: &Arc<Shown>,
        clients: Option<&Path>,
        alpn: &[&[u8]],
    ) -> Result<ServerConfig, TlsError> {
        let builder = ServerConfig::builder_with_provider(crypto()).with_safe_default_protocol_versions()?;
        let builder = match clients {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let mut roots = RootCertStore::empty();
                for certificate in crate::certificates(path)? {
                    roots.add(certificate)?;
                }
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), crypto());
                builder.with_client_cert_verifier(verifier.build().map_err(|error| file_error(path, &error))?)
            }
        };
        let mut config = builder.with_cert_resolver(self.clone());
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        Ok(config)
    }
}

impl ResolvesServerCert for Shown {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.now().pair.key.clone())
    }
}
