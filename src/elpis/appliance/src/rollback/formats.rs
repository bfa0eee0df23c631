//! Checks before a rollback that the other version can use the database's storage formats.

use crate::STATE_DIR;
use anyhow::{Result, bail, ensure};
use elpis_api::cluster::RollbackWindow;
use elpis_client::locate::ClusterClient;
use elpis_client::response::parse;
use elpis_cluster::update::is_newer;
use elpis_node_api::Method;
use elpis_store::rollback_window::{BLOCKS_VERSION, FORMAT_VERSION};
use std::path::Path;

/// Fails if the rollback window for `version` has ended, or if its MariaDB could not open this node's database.
pub(super) async fn check(version: &str) -> Result<()> {
    if predates(version, FORMAT_VERSION) {
        // This needs no database, which a node lacks while its conversion fails.
        ensure!(
            !predates(version, BLOCKS_VERSION) || !elpis_database::has_converted_copy(Path::new(STATE_DIR))?,
            "this node's database uses a newer MariaDB than version {version} has; to use that version, reinstall it and \
             restore an earlier backup"
        );
        let response = ClusterClient::for_system_node()
            .call_api(Method::GET, "/api/v1/update/rollback-window", None)
            .await;
        elpis_client::output::print_error(&format!(
            "warning: {}",
            evaluate(version, response.and_then(|response| parse(&response)))?
        ));
    }
    Ok(())
}

/// Returns whether `version` is older than `release` and its pre-releases.
pub(super) fn predates(version: &str, release: &str) -> bool {
    is_newer(&format!("{release}~"), version)
}

/// Returns the warning for a rollback to an old version. An unknown state does not prevent it, because a rollback may be the
/// only way to repair the console or the database, and an old version cannot damage converted samples.
fn evaluate(version: &str, window: Result<RollbackWindow>) -> Result<String> {
    match window.map(|window| window.oldest_version) {
        Ok(Some(oldest)) if predates(version, &oldest) => bail!(
            "the rollback window has ended, and the stored data needs version {oldest} or newer; to use version {version}, \
             first restore an earlier backup"
        ),
        Ok(_) => Ok("restart before the rollback window ends; `elpis update` shows when".to_owned()),
        Err(error) => Ok(format!(
            "version {version} cannot store samples if the rollback window has ended, which is unknown ({error:#}); if \
             possible, run `elpis update` on another node before you restart"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_window_that_is_known_to_have_ended_prevents_a_rollback() {
        let ended = RollbackWindow { oldest_version: Some("0.4.0".into()), ..RollbackWindow::default() };
        let is_allowed = |version| evaluate(version, Ok(ended.clone())).is_ok();
        assert_eq!(["0.3.0", "0.4.0~rc1", "0.4.0"].map(is_allowed), [false, true, true]);
        assert!(evaluate("0.3.0", Ok(RollbackWindow::default())).is_ok());
        assert!(evaluate("0.3.0", Err(anyhow::anyhow!("no console"))).unwrap().contains("no console"));
    }
}
