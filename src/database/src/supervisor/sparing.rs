//! The history database takes no more samples before its disk is full: on a disk that it shares, the main database would end.

use super::Supervisor;
use crate::Error;
use crate::sql::is_missing;
use elpis_cluster::database::Room;
use elpis_node_api::DatabaseKind;

/// Read by the job that moves samples. It may still delete, which makes room.
const SHORT: &str = "REPLACE INTO history.tconfig (token, value) VALUES ('disk_is_short', '1')";
const ENOUGH: &str = "REPLACE INTO history.tconfig (token, value) VALUES ('disk_is_short', '0')";

impl Supervisor {
    /// What is there can be read all the same; samples wait in the main database.
    pub(super) async fn spare_disk(&mut self) {
        let leads = self.memory.leading.is_some() && self.known.is_some() && self.seen;
        let short = self.disk.room() >= Room::Critical;
        if self.folder.kind() != DatabaseKind::History || !leads || self.spares == Some(short) {
            return;
        }
        match self.sql.run_soon("sparing its disk", if short { SHORT } else { ENOUGH }).await {
            Ok(()) => {}
            // Its tables are not made yet: nothing can fill the disk. They begin as if there was room.
            Err(Error::Sql(_, error)) if is_missing(&error) => {
                if short {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%error, short, "the history database cannot be told how its disk is");
                return;
            }
        }
        let before = self.spares.replace(short);
        if short {
            self.events.say(
                "disk",
                "the history database takes no more samples: its disk is nearly full; they wait in the main database",
            );
        } else if before == Some(true) {
            self.events.say("disk", "the history database takes samples again");
        }
    }
}
