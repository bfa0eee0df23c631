//! Tells a data server, with one statement, which settings, inputs of alerts and held reports it must read again.

use crate::db::global_settings::setting_tokens;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};

statements! {
    ACTIVITY = concat!(
        "SELECT (SELECT CAST(COALESCE(SUM(CRC32(CONCAT(token, '=', value))), 0) AS UNSIGNED) FROM tconfig \
         WHERE token IN ('alerts_revision', ", setting_tokens!(), ")), \
         (SELECT 1 FROM talert_template_modules WHERE internal_counter>0 LIMIT 1) IS NOT NULL, \
         (SELECT 1 FROM tsync_state WHERE failing=1 LIMIT 1) IS NOT NULL, \
         (SELECT 1 FROM talert_compound LIMIT 1) IS NOT NULL, (SELECT 1 FROM treport_held LIMIT 1) IS NOT NULL"
    );
}

/// A summary of what a data server follows besides its agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Activity {
    /// Differs after each change of [`Store::settings`] or [`Store::alerting`].
    pub digest: u64,
    /// Whether [`Store::cascade`] may return anything.
    pub may_have_cascade: bool,
    /// Whether [`Store::compound_states`] may return anything.
    pub has_compounds: bool,
    /// Whether [`Store::released_reports`] may return anything.
    pub has_held_reports: bool,
}

impl Store {
    /// Returns the summary. Read it before the data that it describes.
    #[boxed]
    pub async fn activity(&self) -> Result<Activity, StoreError> {
        let (digest, has_alerts, has_failing_remotes, has_compounds, has_held_reports): (
            u64,
            bool,
            bool,
            bool,
            bool,
        ) = read!(self, "checking for changed settings and alerts", |c| Ok(sqlx::query_as(ACTIVITY)
            .fetch_one(c)
            .await?))?;
        Ok(Activity {
            digest,
            may_have_cascade: has_alerts || has_failing_remotes,
            has_compounds,
            has_held_reports,
        })
    }
}
