//! The state of providers: their last error, and when their users were last re-checked.

use super::Provider;
use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, Store, Writer, boxed};
use elpis_monitor::format::ellipsize;

/// Minimum time between two events about one provider, in seconds.
const EVENT_INTERVAL_S: i64 = 900;
const MAX_ERROR_CHARS: usize = 2_000;

statements! {
    SET_PROVIDER_ERROR = "UPDATE tidentity_provider SET last_error=?, last_error_time=? WHERE id=?";
    CLEAR_PROVIDER_ERROR = "UPDATE tidentity_provider SET last_error='' WHERE id=? AND last_error<>''";
    CLAIM_PROVIDER_EVENT = "UPDATE tidentity_provider SET last_event_time=? WHERE id=? AND last_event_time<=?";
    PROVIDER_EVENT = "INSERT INTO tevent (id_agent, id_group, utimestamp, event_type, severity, event) \
        VALUES (0, 0, ?, 'error', 3, ?)";
    CLAIM_RECHECK = "UPDATE tidentity_provider SET last_recheck_time=? WHERE id=? AND last_recheck_time=?";
}

impl Store {
    /// Stores a provider's last error, and raises a warning event unless there was one recently.
    #[boxed]
    pub async fn record_provider_failure(
        &self,
        w: &Writer,
        provider: &Provider,
        error: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        let error = ellipsize(error, MAX_ERROR_CHARS).to_string();
        // Viewers can read events, so the details are only on the provider's page.
        let event = format!(
            "Sign-in provider {} is failing. Administration > Authentication > Sign-in providers shows the error",
            provider.name
        );
        Ok(fenced!(self, w, "recording an identity provider's failure", |c| {
            sqlx::query(SET_PROVIDER_ERROR).bind(&error).bind(now).bind(provider.id).execute(&mut *c).await?;
            let claim =
                sqlx::query(CLAIM_PROVIDER_EVENT).bind(now).bind(provider.id).bind(now - EVENT_INTERVAL_S);
            if claim.execute(&mut *c).await?.rows_affected() > 0 {
                sqlx::query(PROVIDER_EVENT).bind(now).bind(&event).execute(&mut *c).await?;
            }
            Ok(())
        })?)
    }

    /// Clears a provider's last error.
    #[boxed]
    pub async fn record_provider_success(&self, w: &Writer, provider: &Provider) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "clearing an identity provider's error", |c| {
            sqlx::query(CLEAR_PROVIDER_ERROR).bind(provider.id).execute(&mut *c).await?;
            Ok(())
        })?)
    }

    /// Claims the re-check that follows the one at `previous`. Returns `false` if another node has claimed it.
    #[boxed]
    pub async fn claim_provider_recheck(
        &self,
        w: &Writer,
        provider: &Provider,
        previous: i64,
        now: i64,
    ) -> Result<bool, CommitError> {
        Ok(fenced!(self, w, "claiming the re-check of a directory", |c| {
            let claim = sqlx::query(CLAIM_RECHECK).bind(now).bind(provider.id).bind(previous);
            Ok(claim.execute(&mut *c).await?.rows_affected() > 0)
        })?)
    }
}
