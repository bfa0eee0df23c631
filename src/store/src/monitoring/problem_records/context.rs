//! The values that an agent's text modules had when a problem began.

use crate::db::command::json_ids;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, agent_in_scope};
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::{AgentId, ModuleId, UNCHANGED_STORE_INTERVAL_S};
use std::collections::BTreeMap;

statements! {
    TEXTS_AT = concat!("SELECT d.id_agent_module, d.utimestamp, LEFT(d.data, 1000) FROM (SELECT t.id_agent_module AS id, \
        MAX(t.utimestamp) AS newest FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id AND m.id_agent=? \
        STRAIGHT_JOIN tagent_data_string t FORCE INDEX (PRIMARY) ON t.id_agent_module=v.id AND t.utimestamp BETWEEN ? AND ? WHERE ",
        agent_in_scope!("m.id_agent"), " GROUP BY t.id_agent_module) x \
        STRAIGHT_JOIN tagent_data_string d ON d.id_agent_module=x.id AND d.utimestamp=x.newest ORDER BY d.n");
}

impl Store {
    /// Returns the value that each of these text modules of an agent had at a time, and since when. Archived values are not read.
    #[boxed]
    pub async fn texts_at(
        &self,
        agent: AgentId,
        modules: &[ModuleId],
        at: i64,
    ) -> Result<Vec<(ModuleId, i64, String)>, StoreError> {
        let ids = json_ids(modules.iter().map(|id| id.0));
        let rows: Vec<(u32, i64, String)> = read!(self, "reading past text values", |c| {
            let query =
                sqlx::query_as(TEXTS_AT).bind(ids).bind(agent.0).bind(at - UNCHANGED_STORE_INTERVAL_S);
            Ok(query.bind(at).bind_scope(self.scope()).fetch_all(&mut *c).await?)
        })?;
        let last: BTreeMap<_, _> =
            rows.into_iter().map(|(id, since, text)| (id, (ModuleId(id), since, text))).collect();
        Ok(last.into_values().collect())
    }
}
