//! Raises an event when a node is too old for the stored data. Self-monitoring is not enough for this,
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

/// What a node is too old for.
#[derive(Clone, Copy, Debug)]
pub enum OldNodeProblem {
    /// Encrypted credentials.
    Credentials,
    /// The storage formats after the rollback window.
    Formats,
}

impl OldNodeProblem {
    /// Describes the problem and its remedy.
    pub fn warning(self) -> &'static str {
        match self {
            OldNodeProblem::Credentials => OLD_NODE_WARNING,
            OldNodeProblem::Formats => {
                "A node's version is too old to store samples in this database. Its reports wait in the spools, and its \
                 check results may be lost. Drain the node and update it."
            }
        }
    }

    fn token(self) -> &'static str {
        match self {
            OldNodeProblem::Credentials => "secrets_old_node",
            OldNodeProblem::Formats => "formats_old_node",
        }
    }
}

statements! {
    IS_OLD_NODE_REPORTED = "SELECT COUNT(*) FROM tconfig WHERE token=? AND value='1'";
    SET_OLD_NODE_REPORTED = "INSERT INTO tconfig (token, value) VALUES (?, ?) \
        ON DUPLICATE KEY UPDATE value=VALUES(value)";
}

async fn is_reported(c: &mut MySqlConnection, problem: OldNodeProblem) -> Result<bool, sqlx::Error> {
    Ok(sqlx::query_scalar::<_, i64>(IS_OLD_NODE_REPORTED).bind(problem.token()).fetch_one(c).await? > 0)
}

async fn record(
    c: &mut MySqlConnection,
    problem: OldNodeProblem,
    has_old_node: bool,
    now: i64,
) -> Result<(), TxAbort> {
    keys::lock(c).await?;
    if has_old_node && !is_reported(c, problem).await? {
        let event = system_event(problem.warning().to_owned(), now);
        crate::db::events::insert(c, &[Event { severity: Severity::Critical, validated: false, ..event }])
            .await?;
    }
    sqlx::query(SET_OLD_NODE_REPORTED)
        .bind(problem.token())
        .bind(if has_old_node { "1" } else { "" })
        .execute(c)
        .await?;
    Ok(())
}

impl Store {
    /// Returns whether an event has been raised for a problem that still lasts.
    #[boxed]
    pub async fn is_old_node_reported(&self, problem: OldNodeProblem) -> Result<bool, StoreError> {
        read!(self, "reading the state of old nodes", |c| Ok(is_reported(c, problem).await?))
    }

    /// Records whether the problem exists. Its start raises one critical event, however many consoles report it.
    #[boxed]
    pub async fn report_old_node(
        &self,
        w: &Writer,
        problem: OldNodeProblem,
        has_old_node: bool,
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "reporting an old node", |c| record(c, problem, has_old_node, now).await)?)
    }
}
