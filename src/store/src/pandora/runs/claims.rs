//! Lets one console at a time work on the run.

use crate::db::bulk::truncate;
use crate::db::events;
use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, Store, Writer, boxed};
use elpis_monitor::GroupId;
use sqlx::mysql::MySqlConnection;

/// Seconds without a renewal after which another console may take over.
pub const CLAIM_DURATION_S: i64 = 30;

statements! {
    CLAIM = "UPDATE timport SET claim=claim+1, attempts=attempts+1, claimed_until=?, node=? \
        WHERE id=1 AND id_run=? AND claim=? AND claimed_until=? AND state='running'";
    HOLDS = "SELECT dry_run FROM timport WHERE id=1 AND id_run=? AND claim=? AND state='running' FOR UPDATE";
    RENEW = "UPDATE timport SET claimed_until=?, progress=? WHERE id=1";
    END = "UPDATE timport SET state=?, error=?, ended_at=?, imported_at=COALESCE(?, imported_at), progress=? WHERE id=1";
    RELEASE = "UPDATE timport SET claimed_until=? WHERE id=1 AND claim=?";
}

/// Identifies a run and one of its claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// The run's number.
    pub run: u32,
    pub(super) number: u32,
}

impl Claim {
    /// Locks the run and returns whether it is a dry run; `None` = it has ended or was taken over.
    pub(super) async fn lock(self, c: &mut MySqlConnection) -> Result<Option<bool>, sqlx::Error> {
        let flag: Option<u8> =
            sqlx::query_scalar(HOLDS).bind(self.run).bind(self.number).fetch_optional(c).await?;
        Ok(flag.map(|flag| flag != 0))
    }
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The run is complete.
    Finished,
    /// The run has failed with this error.
    Failed(String),
    /// After this error, the run is resumed in this many seconds.
    Retry(String, i64),
}

impl Store {
    /// Takes the claim that follows `previous`. Returns `None` if that was renewed, or another console was faster.
    #[boxed]
    pub async fn claim_import(
        &self,
        w: &Writer,
        previous: &super::ImportRun,
        node: &str,
        now: i64,
    ) -> Result<Option<Claim>, CommitError> {
        let Claim { run, number } = previous.claim;
        Ok(fenced!(self, w, "claiming the import", |c| {
            let claim = sqlx::query(CLAIM).bind(now + CLAIM_DURATION_S).bind(node).bind(run).bind(number);
            let changed = claim.bind(previous.claimed_until).execute(c).await?.rows_affected();
            Ok((changed > 0).then_some(Claim { run, number: number + 1 }))
        })?)
    }

    /// Stores the progress and extends the claim. Returns whether it is still held.
    #[boxed]
    pub async fn renew_import(
        &self,
        w: &Writer,
        claim: Claim,
        progress: &str,
        now: i64,
    ) -> Result<bool, CommitError> {
        Ok(fenced!(self, w, "storing the progress of the import", |c| {
            let is_held = claim.lock(c).await?.is_some();
            if is_held {
                sqlx::query(RENEW).bind(now + CLAIM_DURATION_S).bind(progress).execute(c).await?;
            }
            Ok(is_held)
        })?)
    }

    /// Releases the claim, and records the ending unless the run was cancelled or taken over. A failure raises an event.
    #[boxed]
    pub async fn release_import(
        &self,
        w: &Writer,
        claim: Claim,
        ending: &Ending,
        progress: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        let (state, error, retry_at) = match ending {
            Ending::Finished => ("finished", "", None),
            Ending::Failed(error) => ("failed", error.as_str(), None),
            Ending::Retry(error, delay) => ("running", error.as_str(), Some(now + delay)),
        };
        Ok(fenced!(self, w, "storing the result of the import", |c| {
            let held = claim.lock(c).await?;
            if let Some(dry_run) = held {
                sqlx::query(END)
                    .bind(state)
                    .bind(truncate(error, 2000))
                    .bind(retry_at.is_none().then_some(now))
                    .bind((*ending == Ending::Finished && !dry_run).then_some(now))
                    .bind(progress)
                    .execute(&mut *c)
                    .await?;
                if matches!(ending, Ending::Failed(_)) {
                    let text = match dry_run {
                        true => format!("The preview of the import from Pandora FMS failed: {error}"),
                        false => format!("The import from Pandora FMS failed: {error}"),
                    };
                    events::insert(c, &[events::warning(GroupId(0), text, now)]).await?;
                }
            }
            sqlx::query(RELEASE).bind(held.and(retry_at).unwrap_or(0)).bind(claim.number).execute(c).await?;
            Ok(())
        })?)
    }
}
