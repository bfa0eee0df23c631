//! Raises an event when a node that cannot decrypt is in an encrypted cluster. Self-monitoring is not enough for this,
//! because such a node may hold its job or reject its reports.

use crate::admin::secrets::report::system_event;
use crate::db::encryption::keys;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_monitor::{Event, Severity};
use sqlx::mysql::MySqlConnection;

/// Seconds after which compatibility level 0 means that a node predates levels, rather than that the level is not known
/// yet.
pub const LEVEL_ZERO_GRACE_S: i64 = 60;

/// Describes the problem and its remedy.
pub const OLD_NODE_WARNING: &str = "A node runs an older version that cannot use encrypted credentials. Update it, \
    or run `elpis secret decrypt` on another node.";

statements! {
    IS_OLD_NODE_REPORTED = "SELECT COUNT(*) FROM tconfig WHERE token='secrets_old_node' AND value='1'";
    SET_OLD_NODE_REPORTED = "INSERT INTO tconfig (token, value) VALUES ('secrets_old_node', ?) \
        ON DUPLICATE KEY UPDATE value=VALUES(value)";
}

async fn is_reported(c: &mut MySqlConnection) -> Result<bool, sqlx::Error> {
    Ok(sqlx::query_scalar::<_, i64>(IS_OLD_NODE_REPORTED).fetch_one(c).await? > 0)
}

async fn record(c: &mut MySqlConnection, has_old_node: bool, now: i64) -> Result<(), TxAbort> {
    keys::lock(c).await?;
    if has_old_node && !is_reported(c).await? {
        let event = system_event(OLD_NODE_WARNING.to_owned(), now);
        crate::db::events::insert(c, &[Event { severity: Severity::Critical, validated: false, ..event }])
            .await?;
    }
    sqlx::query(SET_OLD_NODE_REPORTED).bind(if has_old_node { "1" } else { "" }).execute(c).await?;
    Ok(())
}

impl Store {
    /// Returns whether an event has been raised for a problem that still lasts.
    #[boxed]
    pub async fn is_old_node_reported(&self) -> Result<bool, StoreError> {
        read!(self, "reading the encryption state", |c| Ok(is_reported(c).await?))
    }

    /// Records whether the problem exists. Its start raises one critical event, however many consoles report it.
    #[boxed]
    pub async fn report_old_node(&self, w: &Writer, has_old_node: bool, now: i64) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "reporting a node that cannot decrypt", |c| record(c, has_old_node, now).await)?)
    }
}
