//! Pauses history writes when disk space is critical. Otherwise the history database could fill a shared disk
//! and take down the main database.

use super::Supervisor;
use crate::Error;
use crate::sql::is_missing;
use elpis_cluster::database::Room;
use elpis_node_api::DatabaseKind;

/// Sets the flag that the archiving job checks. The job can still delete rows, which frees space.
const SHORT: &str = "REPLACE INTO history.tconfig (token, value) VALUES ('disk_is_short', '1')";
const ENOUGH: &str = "REPLACE INTO history.tconfig (token, value) VALUES ('disk_is_short', '0')";

impl Supervisor {
    /// Pauses or resumes history writes according to the free disk space. While they are paused, existing
    /// history stays readable and samples remain in the main database.
    pub(super) async fn spare_disk(&mut self) {
        let leads = self.memory.leading.is_some() && self.known.is_some() && self.seen;
        let short = self.disk.room() >= Room::Critical;
        if self.folder.kind() != DatabaseKind::History || !leads || self.spares == Some(short) {
            return;
        }
        match self.sql.run_soon("updating the low disk space flag", if short { SHORT } else { ENOUGH }).await
        {
            Ok(()) => {}
            // The tables do not exist yet, so nothing can fill the disk. They are created with the flag
            // cleared.
            Err(Error::Sql(_, error)) if is_missing(&error) => {
                if short {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%error, short, "failed to update the low disk space flag in the history database");
                return;
            }
        }
        let before = self.spares.replace(short);
        if short {
            self.events.say(
                "disk",
                "archiving to the history database is paused because its disk is nearly full; samples \
                 remain in the main database",
            );
        } else if before == Some(true) {
            self.events.say("disk", "archiving to the history database has resumed");
        }
    }
}
