//! Monitors and backs up this node's certificate.

use super::blocking;
use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use elpis_store::Secret;
use elpis_tasks::Next;
use elpis_tls::custom_cert;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// Reports the active certificate's expiry to self-monitoring. Needs no database.
pub(crate) async fn report_certificate_expiry(app: &App) {
    loop {
        let expires = app.cert_resolver.info().0.not_after;
        app.link.progress().update_metrics(|metrics| metrics.certificate_expires = Some(expires));
        tokio::time::sleep(SYNC_INTERVAL).await;
    }
}

/// Copies the custom certificate in `dir` to the database, so that backups include it.
pub(super) async fn back_up(app: &App, db: &SystemDb, dir: &Path) {
    let mut task = app.tasks.start("copy the certificate to the database", SYNC_INTERVAL);
    // The certificate last stored for this node. It is unknown at startup and assumed to be empty, so that a
    // certificate restored from a lost cluster's backup is not deleted.
    let mut stored = Secret::default();
    loop {
        task.finish_step(store_if_changed(app, db, dir, &mut stored).await).await;
    }
}

async fn store_if_changed(
    app: &App,
    db: &SystemDb,
    dir: &Path,
    stored: &mut Secret,
) -> Result<Next, ApiError> {
    let file = dir.join(custom_cert::FILE_NAME);
    let pem = match blocking(move || custom_cert::read(&file)).await {
        Ok(pem) if custom_cert::parse(&pem).is_ok() => {
            Secret::new(String::from_utf8_lossy(&pem).into_owned())
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Secret::default(),
        // The TLS certificate resolver already reports an unreadable or invalid file.
        _ => return Ok(Next::Interval),
    };
    if pem != *stored && app.db.can_write() {
        let (node, new) = (&app.link.welcome().name, &pem);
        db.write(|store, writer| async move { store.save_certificate(&writer, node, new).await }).await?;
        *stored = pem;
    }
    Ok(Next::Interval)
}
