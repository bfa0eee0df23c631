//! The revision of the configuration, which lets all background tasks of a process share one poll.
//!
//! Every command of every release writes an audit record, so the revision needs no counter that commands would have to
//! lock, and it works while older nodes are running. Other audit records, such as sign-ins, change it too.

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};

/// Selects the two parts of a [`ConfigRevision`]. IDs are committed out of order, so the highest one alone would miss changes.
/// The tokens change without a command.
macro_rules! select_revision {
    () => {
        "SELECT (SELECT CAST(COALESCE(SUM(id_audit), 0) AS UNSIGNED) \
        FROM (SELECT id_audit FROM taudit ORDER BY id_audit DESC LIMIT 100) newest), \
        (SELECT CAST(COALESCE(SUM(CRC32(value)), 0) AS UNSIGNED) FROM tconfig \
        WHERE token IN ('agent_files_revision', 'alerts_revision', 'schema_complete'))"
    };
}
pub(crate) use select_revision;

statements! {
    REVISION = select_revision!();
}

/// A value that differs after each change of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigRevision(pub(crate) (u64, u64));

impl Store {
    /// Returns the revision of the configuration.
    #[boxed]
    pub async fn config_revision(&self) -> Result<Option<ConfigRevision>, StoreError> {
        read!(self, "reading the configuration's revision", |c| {
            Ok(sqlx::query_as(REVISION).fetch_optional(c).await?.map(ConfigRevision))
        })
    }
}
