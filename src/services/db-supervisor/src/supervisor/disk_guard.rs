//! Pauses history writes when disk space is critical. Otherwise the history database could fill a shared disk
//! and take down the main database.

use super::Supervisor;
use crate::Error;
use crate::sql::is_missing_table;
use elpis_cluster::database::DiskLevel;
use elpis_node_api::DatabaseKind;

/// Sets the flag that the archiving job checks. The job can still delete rows, which frees space.
const SET_LOW_SPACE_FLAG: &str = "REPLACE INTO history.tconfig (token, value) VALUES ('disk_is_short', '1')";
const CLEAR_LOW_SPACE_FLAG: &str =
    "REPLACE INTO history.tconfig (token, value) VALUES ('disk_is_short', '0')";

impl Supervisor {
    /// Pauses or resumes history writes according to the free disk space. While they are paused, existing
    /// history stays readable and samples remain in the main database.
    pub(super) async fn guard_history_disk(&mut self) {
        let is_primary =
            self.memory.leading.is_some() && self.observed_instance.is_some() && self.last_poll_ok;
        let low_space = self.disk.level() >= DiskLevel::Critical;
        if self.folder.kind() != DatabaseKind::History || !is_primary || self.writes_paused == Some(low_space)
        {
            return;
        }
        match self
            .sql
            .execute_quick(
                "updating the low disk space flag",
                if low_space { SET_LOW_SPACE_FLAG } else { CLEAR_LOW_SPACE_FLAG },
            )
            .await
        {
            Ok(()) => {}
            // The tables do not exist yet, so nothing can fill the disk. They are created with the flag
            // cleared.
            Err(Error::Sql(_, error)) if is_missing_table(&error) => {
                if low_space {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%error, low_space, "failed to update the low disk space flag in the history database");
                return;
            }
        }
        let was_paused = self.writes_paused.replace(low_space);
        if low_space {
            self.events.emit(
                "disk",
                "archiving to the history database is paused because its disk is nearly full; samples \
                 remain in the main database",
            );
        } else if was_paused == Some(true) {
            self.events.emit("disk", "archiving to the history database has resumed");
        }
    }
}
