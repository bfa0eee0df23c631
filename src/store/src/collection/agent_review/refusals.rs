//! Events about requests that the console refuses before they reach a data server.

use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, Store, Writer, boxed};

statements! {
    /// The agent may not exist. An aggregate would also yield one row, but MariaDB rejects it from the second execution
    /// of the prepared statement on.
    REFUSAL_EVENT = "INSERT INTO tevent (id_agent, id_group, utimestamp, event_type, severity, event) \
        SELECT COALESCE(a.id_agent, 0), COALESCE(a.id_group, 0), ?, 'error', 3, ? FROM (SELECT 1) one_row \
        LEFT JOIN tagent a ON a.name=?";
}

impl Store {
    /// Raises a warning event, which belongs to the agent with this name if it exists.
    #[boxed]
    pub async fn add_refusal_event(
        &self,
        w: &Writer,
        agent: &str,
        text: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "recording a refused request", |c| {
            sqlx::query(REFUSAL_EVENT).bind(now).bind(text).bind(agent).execute(&mut *c).await?;
            Ok(())
        })?)
    }
}
