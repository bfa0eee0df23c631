//! Reads one inventory section of many agents.

use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::AgentId;
use serde_json::json;

macro_rules! sections {
    () => {
        concat!(
            " FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, id INT UNSIGNED PATH '$')) v \
            STRAIGHT_JOIN tagent a ON a.id_agent=v.id STRAIGHT_JOIN tagent_inventory i ON i.id_agent=v.id \
            WHERE LOWER(i.name)=? AND i.data<>'' AND ",
            in_scope!("a.id_group"),
            " ORDER BY v.n"
        )
    };
}

statements! {
    LINE_COUNTS = concat!("SELECT i.id_agent, CAST(LENGTH(i.data)-LENGTH(REPLACE(i.data, '\n', ''))+1 AS UNSIGNED)", sections!());
    LINES = concat!("SELECT i.id_agent, SUBSTRING_INDEX(i.data, '\n', ?)", sections!());
}

/// The items of an inventory section.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InventoryLines {
    /// The agent of each item, and its columns separated by semicolons.
    pub lines: Vec<(AgentId, String)>,
    /// The number of items, including those beyond the limit.
    pub total: u64,
}

impl Store {
    /// Returns the first `limit` items of a section, in the order of `agents`. The case of its name is ignored.
    #[boxed]
    pub async fn inventory_lines(
        &self,
        agents: &[AgentId],
        section: &str,
        limit: usize,
    ) -> Result<InventoryLines, StoreError> {
        let (ids, section) = (Vec::from_iter(agents.iter().map(|id| id.0)), section.to_lowercase());
        read!(self, "reading an inventory section", |c| {
            let query = sqlx::query_as(LINE_COUNTS).bind(json!(ids).to_string()).bind(&section);
            let counts: Vec<(u32, u64)> = query.bind_scope(self.scope()).fetch_all(&mut *c).await?;
            let (mut needed, mut total) = (Vec::new(), 0);
            for (agent, count) in counts {
                needed.extend((total < limit as u64 && needed.last() != Some(&agent)).then_some(agent));
                total += count;
            }
            let query =
                sqlx::query_as(LINES).bind(limit as u64).bind(json!(needed).to_string()).bind(&section);
            let rows: Vec<(u32, String)> = query.bind_scope(self.scope()).fetch_all(&mut *c).await?;
            let lines = rows
                .iter()
                .flat_map(|(agent, data)| data.lines().map(|line| (AgentId(*agent), line.to_owned())));
            Ok(InventoryLines { lines: lines.take(limit).collect(), total })
        })
    }
}
