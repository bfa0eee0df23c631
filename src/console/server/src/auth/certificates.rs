//! Copies this node's custom certificate to the database, so that backups include it.

use crate::app::App;
use elpis_store::Secret;
use elpis_tls::custom_cert;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// Copies the custom certificate in `dir` to the database, and reports the active certificate's expiry to
/// self-monitoring, until shutdown.
pub(crate) async fn sync_certificate(app: &App, dir: &Path) {
    let file = dir.join(custom_cert::FILE_NAME);
    // The certificate last stored for this node. It is unknown at startup and assumed to be empty, so that a
    // certificate restored from a lost cluster's backup is not deleted.
    let mut stored = Secret::default();
    let work = async {
        loop {
            let expires = app.cert_resolver.info().0.not_after;
            app.link.progress().update_metrics(|metrics| metrics.certificate_expires = Some(expires));
            tokio::time::sleep(SYNC_INTERVAL).await;
            let path = file.clone();
            let pem = match tokio::task::spawn_blocking(move || custom_cert::read(&path)).await {
                Ok(Ok(pem)) if custom_cert::parse(&pem).is_ok() => {
                    Secret::new(String::from_utf8_lossy(&pem).into_owned())
                }
                Ok(Err(error)) if error.kind() == ErrorKind::NotFound => Secret::default(),
                // The TLS certificate resolver already reports an unreadable or invalid file.
                _ => continue,
            };
            if pem == stored {
                continue;
            }
            let (node, new) = (&app.link.welcome().name, &pem);
            let write =
                app.db.write(|store, writer| async move { store.save_certificate(&writer, node, new).await });
            match write.await {
                Ok(()) => stored = pem,
                Err(error) => {
                    tracing::debug!(why = %error.message, "cannot store the certificate in the database yet");
                }
            }
        }
    };
    app.stop.run_until_cancelled(work).await;
}
