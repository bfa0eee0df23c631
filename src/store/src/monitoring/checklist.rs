//! What a new installation monitors so far.

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::self_monitoring::AGENT_NAME;

statements! {
    /// Starts from the tables that have rows only for checks or per agent, to avoid scanning all modules.
    SOURCES = "SELECT EXISTS (SELECT 1 FROM trun_schedule r STRAIGHT_JOIN tagent_module m ON m.id_agent_module=r.id_agent_module \
        WHERE m.id_module=2 AND m.delete_pending=0), \
        EXISTS (SELECT 1 FROM tagent_contact c STRAIGHT_JOIN tagent a ON a.id_agent=c.id_agent WHERE c.server_type=1 \
        AND c.utimestamp>0 AND a.name<>?)";
}

/// The kinds of data sources that exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSources {
    /// Whether a network check exists.
    pub has_check: bool,
    /// Whether any agent other than the built-in one has reported.
    pub has_reporting_agent: bool,
}

impl Store {
    /// Returns which kinds of data sources exist.
    #[boxed]
    pub async fn data_sources(&self) -> Result<DataSources, StoreError> {
        read!(self, "checking for agents and checks", |c| {
            let (check, agent): (i64, i64) =
                sqlx::query_as(SOURCES).bind(AGENT_NAME).fetch_one(&mut *c).await?;
            Ok(DataSources { has_check: check != 0, has_reporting_agent: agent != 0 })
        })
    }
}
