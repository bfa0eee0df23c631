//! What agents must present to the cluster: a password, and a certificate from given authorities. The console writes
//! both to files, because this server has no database access.

use super::ServerConfig;
use crate::tls::{Authorities, ServerTls, TlsVersions};
use elpis_tls::{CertResolver, TlsError};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The current requirements for agents.
#[derive(Clone)]
pub(super) struct AgentAuth {
    pub(super) password: Option<Arc<str>>,
    /// `None` = TLS is not enabled.
    pub(super) tls: Option<ServerTls>,
}

/// A setting that is stored in a file. It is empty while the file does not exist.
struct FileSetting {
    path: Option<PathBuf>,
    value: String,
}

impl FileSetting {
    /// Reads the file, and returns whether the value has changed. After an error, the previous value stays in effect.
    async fn reload(&mut self) -> io::Result<bool> {
        let Some(path) = &self.path else { return Ok(false) };
        let value = match tokio::fs::read_to_string(path).await {
            Ok(text) => text.trim_end_matches(['\r', '\n']).to_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
        };
        Ok(std::mem::replace(&mut self.value, value) != self.value)
    }
}

/// Keeps an [`AgentAuth`] up to date.
pub(super) struct AuthWatcher {
    password: FileSetting,
    authorities: FileSetting,
    certificate: Option<Arc<CertResolver>>,
}

impl AuthWatcher {
    /// Reads the files. Fails if one is unreadable, because the server would otherwise admit everyone.
    pub(super) async fn open(
        config: &ServerConfig,
        certificate: Option<Arc<CertResolver>>,
    ) -> io::Result<AuthWatcher> {
        let path = config.password_file.clone().filter(|_| config.password.is_none());
        let password = FileSetting { path, value: config.password.clone().unwrap_or_default() };
        let authorities =
            FileSetting { path: config.tls.as_ref().and_then(|tls| tls.ca.clone()), value: String::new() };
        let mut watcher = AuthWatcher { password, authorities, certificate };
        watcher.password.reload().await?;
        watcher.authorities.reload().await?;
        Ok(watcher)
    }

    pub(super) fn current(&self) -> Result<AgentAuth, TlsError> {
        let clients = Some(&self.authorities.value).filter(|pem| !pem.is_empty()).map(|pem| {
            Authorities::from_pem(pem.as_bytes()).unwrap_or_else(|error| {
                tracing::error!("all TLS agents are rejected, because the setting agents_ca {error}");
                Authorities::default()
            })
        });
        let tls = self
            .certificate
            .clone()
            .map(|certificate| ServerTls::new(certificate, clients, TlsVersions::Both));
        let password =
            Some(self.password.value.as_str()).filter(|password| !password.is_empty()).map(Arc::from);
        Ok(AgentAuth { password, tls: tls.transpose()? })
    }

    /// Publishes changes until `stop` is cancelled.
    pub(super) async fn run(mut self, auth: watch::Sender<AgentAuth>, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_some() {
            let mut has_changed = false;
            for result in [self.password.reload().await, self.authorities.reload().await] {
                match result {
                    Ok(is_new) => has_changed |= is_new,
                    Err(error) => {
                        tracing::warn!(%error, "cannot read the agents' password or certificate authorities");
                    }
                }
            }
            match has_changed.then(|| self.current()) {
                Some(Ok(current)) => {
                    let requires_certificate = current.tls.as_ref().is_some_and(|tls| tls.verifies_clients);
                    tracing::info!(
                        requires_password = current.password.is_some(),
                        requires_certificate,
                        "agent authentication changed"
                    );
                    auth.send_replace(current);
                }
                Some(Err(error)) => tracing::error!(%error, "cannot apply the changed agent authentication"),
                None => {}
            }
        }
    }
}
