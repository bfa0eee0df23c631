//! What agents must present to the cluster: a password, and a certificate from given authorities. The console writes
//! both to files, because this server has no database access.

use super::ServerConfig;
use crate::tls::{Authorities, ServerTls, TlsVersions};
use elpis_tasks::{Next, Tasks};
use elpis_tls::{CertResolver, TlsError};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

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

    /// Publishes changes until it is dropped.
    pub(super) async fn run(mut self, auth: watch::Sender<AgentAuth>, tasks: Tasks) {
        let mut task = tasks.start("apply the agents' password and certificate authorities", POLL_INTERVAL);
        let mut is_outdated = false;
        loop {
            // A change to one file applies even if the other is unreadable.
            let [password, authorities] = [self.password.reload().await, self.authorities.reload().await];
            is_outdated |= matches!(password, Ok(true)) || matches!(authorities, Ok(true));
            let published = if is_outdated { self.publish(&auth).map_err(io::Error::other) } else { Ok(()) };
            is_outdated = published.is_err();
            task.finish_step(published.and(password).and(authorities).map(|_| Next::Interval)).await;
        }
    }

    fn publish(&self, auth: &watch::Sender<AgentAuth>) -> Result<(), TlsError> {
        let current = self.current()?;
        let requires_certificate = current.tls.as_ref().is_some_and(|tls| tls.verifies_clients);
        tracing::info!(
            requires_password = current.password.is_some(),
            requires_certificate,
            "agent authentication changed"
        );
        auth.send_replace(current);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unreadable_password_is_reported_and_the_previous_one_remains() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("password");
        std::fs::write(&path, b"\xff").unwrap();
        let watcher = AuthWatcher {
            password: FileSetting { path: Some(path.clone()), value: "one".to_owned() },
            authorities: FileSetting { path: None, value: String::new() },
            certificate: None,
        };
        let (auth_sender, auth) = watch::channel(watcher.current().unwrap());
        let (error_sender, mut errors) = watch::channel(String::new());
        tokio::spawn(watcher.run(auth_sender, Tasks::new(move |text| drop(error_sender.send_replace(text)))));

        errors.wait_for(|text| text.starts_with("cannot apply the agents' password")).await.unwrap();
        assert_eq!(auth.borrow().password.as_deref(), Some("one"));
        std::fs::write(&path, "two").unwrap();
        errors.wait_for(String::is_empty).await.unwrap();
        assert_eq!(auth.borrow().password.as_deref(), Some("two"));
    }
}
