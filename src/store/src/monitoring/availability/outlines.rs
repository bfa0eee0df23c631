//! Reads just enough of all modules of many agents to choose those that measure availability.

use crate::db::command::json_ids;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope, scoped_reads};
use crate::{ScopedStore, ServerKind, Store, StoreError, boxed};
use elpis_derived::Kind;
use elpis_monitor::plugin::{METRIC_DESCRIPTION, PUSH_DESCRIPTION};
use elpis_monitor::{AgentId, ModuleId, ModuleType, Status};
use futures_util::TryStreamExt;
use std::collections::HashMap;

/// Keeps each statement short on a large cluster.
const AGENTS_PER_QUERY: usize = 1000;

/// Leaves out the modules that a check feeds: a plugin also has results while its host is down.
pub(super) const OUTLINES: &str = concat!(
    "SELECT m.id_agent, m.id_agent_module, m.id_type_module, m.id_module, m.prediction_module, m.ip_target, \
     m.module_interval, m.cron_interval, m.ignore_unknown, m.disabled, s.status, s.last_status_change, s.utimestamp \
     FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
     STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent \
     STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
     WHERE m.delete_pending=0 AND m.id_type_module<>? AND m.description NOT IN (?, ?) AND ",
    in_scope!("a.id_group")
);

/// Where a module's values come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Its agent's reports.
    Report,
    /// A check of this target; empty = the agent's address.
    Check(String),
    /// The members of a service.
    Service,
}

/// The properties that decide whether a module measures availability.
#[derive(Clone, Debug)]
pub struct ModuleOutline {
    /// The module's ID.
    pub id: ModuleId,
    /// Its type.
    pub module_type: ModuleType,
    /// Where its values come from.
    pub origin: Origin,
    /// Its interval in seconds; 0 = the agent's.
    pub interval_s: u32,
    /// Whether it has neither a cron pattern nor `ignore_unknown`.
    pub is_regular: bool,
    /// When it became unknown; `i64::MAX` = it has data, 0 = it is disabled or never had any.
    pub has_data_until: i64,
    /// When a recent sample arrived. Samples that changed nothing may be newer.
    pub sampled_at: i64,
}

type Row = (u32, u32, u16, u16, u8, String, u32, String, bool, bool, u8, i64, i64);

/// Returns `None` for predictions, synthetic modules, and types of a later version.
fn outline(row: Row) -> Option<ModuleOutline> {
    let (
        _,
        id,
        module_type,
        server,
        derived,
        target,
        interval_s,
        cron,
        ignores_unknown,
        is_disabled,
        status,
        since,
        sampled_at,
    ) = row;
    let origin = match derived {
        0 if server == u16::from(ServerKind::Network.number()) => Origin::Check(target),
        0 => Origin::Report,
        _ if derived == Kind::Service as u8 => Origin::Service,
        _ => return None,
    };
    Some(ModuleOutline {
        id: ModuleId(id),
        module_type: ModuleType::from_id(module_type)?,
        origin,
        interval_s,
        sampled_at,
        is_regular: !ignores_unknown && cron.chars().all(|c| c == '*' || c == ' '),
        has_data_until: match Status::from_number(status).filter(|_| !is_disabled) {
            None | Some(Status::NotInit) => 0,
            Some(Status::Unknown) => since,
            Some(_) => i64::MAX,
        },
    })
}

impl Store {
    /// Returns the outlines of these agents' modules, in any order.
    #[boxed]
    pub async fn availability_outlines(
        &self,
        agents: &[AgentId],
    ) -> Result<HashMap<AgentId, Vec<ModuleOutline>>, StoreError> {
        let mut all = HashMap::new();
        for chunk in agents.chunks(AGENTS_PER_QUERY) {
            let found: HashMap<AgentId, Vec<ModuleOutline>> = read!(self, "reading module types", |c| {
                let query = sqlx::query_as::<_, Row>(OUTLINES).bind(json_ids(chunk.iter().map(|id| id.0)));
                let query =
                    query.bind(ModuleType::SERIES.id()).bind(METRIC_DESCRIPTION).bind(PUSH_DESCRIPTION);
                let mut rows = query.bind_scope(self.scope()).fetch(&mut *c);
                let mut found: HashMap<AgentId, Vec<ModuleOutline>> = HashMap::new();
                while let Some(row) = rows.try_next().await? {
                    found.entry(AgentId(row.0)).or_default().extend(outline(row));
                }
                Ok(found)
            })?;
            all.extend(found);
        }
        Ok(all)
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        availability_outlines(agents: &[AgentId]) -> Result<HashMap<AgentId, Vec<ModuleOutline>>, StoreError>;
    }
}
