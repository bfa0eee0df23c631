//! Selection of the certificate that a TLS port presents: the operator's custom certificate, or the machine's
//! default one.

use crate::custom_cert::{self, Facts, GIVEN, Pair};
use crate::{TlsError, crypto, file_error};
use elpis_node_api::atomic_file::{remove, write_whole};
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

/// Interval at which the custom certificate file is checked for changes.
const LOOK: Duration = Duration::from_secs(2);

/// Generates a self-signed certificate and key (PEM, mode 0600) if either is missing. It is valid for the
/// node's name, loopback and the listen address.
///
/// # Errors
/// If they cannot be generated or written.
pub fn make(certificate: &Path, key: &Path, node: &str, listen: IpAddr) -> IoResult<()> {
    if certificate.is_file() && key.is_file() {
        return Ok(());
    }
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    let is_name = node.len() <= 63 && node.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    names.extend(Some(node.to_owned()).filter(|name| is_name && !name.is_empty()));
    names.extend(Some(listen.to_string()).filter(|ip| !listen.is_unspecified() && !names.contains(ip)));
    let made = rcgen::generate_simple_self_signed(names).map_err(Error::other)?;
    // Write the key first, so that a certificate never exists without its key.
    write_whole(key, made.signing_key.serialize_pem().as_bytes(), 0o600)?;
    write_whole(certificate, made.cert.pem().as_bytes(), 0o600)
}

/// Returns the details of the certificate that a port with these files would present, for use by other
/// processes. Returns `None` if there is no certificate yet.
#[must_use]
pub fn seen(certificate: &Path, given: &Path) -> Option<Facts> {
    let given = custom_cert::read(given).ok().and_then(|pem| custom_cert::parse(&pem).ok());
    match given {
        Some(pair) => Some(pair.facts),
        None => Facts::of(crate::certificates(certificate).ok()?.first()?).ok(),
    }
}

/// Inode, modification time and size, which identify one version of a file.
type Mark = (u64, i64, i64, u64);

struct Now {
    mark: Option<Mark>,
    pair: Pair,
    /// Whether the custom certificate is in use.
    given: bool,
    /// The reason why the custom certificate file is not in use.
    trouble: Option<String>,
    /// Whether the error is in the file's content, rather than in accessing the file.
    broken: bool,
}

/// Resolves the server certificate, and reloads the custom certificate file while the port is open.
pub struct Shown {
    own: Pair,
    given: Option<PathBuf>,
    now: RwLock<Now>,
    /// Serializes reloads and changes, so that a slow reload cannot overwrite the result of a newer one.
    looking: Mutex<()>,
}

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertResolver").field("custom", &self.given).finish_non_exhaustive()
    }
}

impl Shown {
    /// Loads the machine's default `certificate` and `key` (PEM). `custom` is the path of the custom
    /// certificate file, which need not exist.
    ///
    /// # Errors
    /// If the default certificate or key cannot be used.
    pub fn open(certificate: &Path, key: &Path, given: Option<PathBuf>) -> Result<Arc<Shown>, TlsError> {
        let mut pem = custom_cert::read(certificate).map_err(|error| file_error(certificate, &error))?;
        pem.push(b'\n');
        pem.extend(custom_cert::read(key).map_err(|error| file_error(key, &error))?);
        let own = custom_cert::parse(&pem).map_err(|why| file_error(certificate, &why))?;
        let now = Now { mark: None, pair: own.clone(), given: false, trouble: None, broken: false };
        let shown = Arc::new(Shown { own, given, now: RwLock::new(now), looking: Mutex::default() });
        shown.look();
        Ok(shown)
    }

    /// Reloads the custom certificate file if it has changed. While it is unreadable or invalid, the previous
    /// certificate stays in use.
    pub fn look(&self) {
        let Some(path) = &self.given else { return };
        let _one = self.looking.lock().unwrap_or_else(PoisonError::into_inner);
        let mark = match std::fs::metadata(path) {
            Ok(file) => Some((file.ino(), file.mtime(), file.mtime_nsec(), file.len())),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return self.fails(path, &error.to_string(), None),
        };
        if self.now().mark == mark {
            // The file is unchanged. Clear a temporary access error, but keep an error in its content.
            let mut now = self.now.write().unwrap_or_else(PoisonError::into_inner);
            now.trouble = now.trouble.take().filter(|_| now.broken);
            return;
        }
        let (pair, given) = match mark.map(|_| custom_cert::read(path)) {
            None => (self.own.clone(), false),
            // Pass no stamp, so that the next reload retries.
            Some(Err(error)) => return self.fails(path, &error.to_string(), None),
            Some(Ok(pem)) => match custom_cert::parse(&pem) {
                Ok(pair) => (pair, true),
                Err(why) => return self.fails(path, &why, mark),
            },
        };
        tracing::info!(sha256 = pair.facts.sha256, given, "loaded the certificate");
        *self.now.write().unwrap_or_else(PoisonError::into_inner) =
            Now { mark, pair, given, trouble: None, broken: false };
    }

    /// Records a failed reload. `stamp` identifies an invalid file that need not be read again.
    fn fails(&self, path: &Path, why: &str, mark: Option<Mark>) {
        let mut now = self.now.write().unwrap_or_else(PoisonError::into_inner);
        now.broken = mark.is_some();
        now.mark = mark.or(now.mark);
        if now.trouble.as_deref() != Some(why) {
            tracing::warn!(path = %path.display(), why, "cannot use the custom certificate; keeping the previous one");
            now.trouble = Some(why.to_owned());
        }
    }

    /// Stores a certificate that has passed [`custom_cert::check`], and presents it from now on.
    ///
    /// # Errors
    /// If the file cannot be written, or the port does not support a custom certificate.
    pub fn give(&self, pem: &[u8]) -> IoResult<()> {
        self.change(|path| {
            if let Some(folder) = path.parent() {
                std::fs::create_dir_all(folder)?;
            }
            write_whole(path, pem, GIVEN)
        })
    }

    /// Removes the custom certificate and presents the default one again.
    ///
    /// # Errors
    /// If the file cannot be removed, or the port does not support a custom certificate.
    pub fn take_back(&self) -> IoResult<()> {
        self.change(|path| if path.exists() { remove(path) } else { Ok(()) })
    }

    fn change(&self, work: impl FnOnce(&Path) -> IoResult<()>) -> IoResult<()> {
        let Some(path) = &self.given else {
            return Err(Error::other("this port does not support a custom certificate"));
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

    /// Reloads the custom certificate periodically until `stop` is cancelled.
    pub async fn follow(self: Arc<Shown>, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(LOOK)).await.is_some() {
            let shown = self.clone();
            // A reload does blocking file I/O.
            if tokio::task::spawn_blocking(move || shown.look()).await.is_err() {
                return;
            }
        }
    }

    /// Returns the details of the current certificate, and whether it is the custom one.
    #[must_use]
    pub fn facts(&self) -> (Facts, bool) {
        let now = self.now();
        (now.pair.facts.clone(), now.given)
    }

    /// Returns the reason why the custom certificate file is not in use, if there is one.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.now().trouble.clone()
    }

    /// Returns the current certificate chain as PEM.
    #[must_use]
    pub fn pem(&self) -> String {
        self.now().pair.chain.clone()
    }

    /// Returns a server configuration for TLS 1.2 and 1.3. If `clients` is a PEM file of authorities, clients
    /// must present a certificate issued by one of them; otherwise they need none.
    ///
    /// # Errors
    /// If the authorities cannot be read, or rustls rejects the configuration.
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
