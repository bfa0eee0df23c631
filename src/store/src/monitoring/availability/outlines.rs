//! Reads just enough of the modules of many agents to choose those that measure availability.

use crate::db::command::json_ids;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope, scoped_reads};
use crate::db::statements::statements;
use crate::{Scope, ScopedStore, ServerKind, Store, StoreError, boxed};
use elpis_derived::Kind;
use elpis_monitor::host::{ModuleOutline, Origin};
use elpis_monitor::plugin::{METRIC_DESCRIPTION, PUSH_DESCRIPTION};
use elpis_monitor::{AgentId, MissingData, ModuleId, ModuleType, Status};
use futures_util::TryStreamExt;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// Keeps each statement short on a large cluster.
const IDS_PER_QUERY: usize = 1000;

/// Leaves out the modules that a check feeds. The argument joins `a` and `m` to the listed IDs.
macro_rules! outlines {
    ($join:literal) => {
        concat!(
            "SELECT m.id_agent, m.id_agent_module, m.id_type_module, m.id_module, m.prediction_module, m.ip_target, \
             m.module_interval, m.cron_interval, m.ignore_unknown, m.disabled, s.status, s.last_status_change, s.utimestamp, \
             s.known_status, LEFT(s.last_error, 120) FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v ",
            $join,
            " STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
             WHERE m.delete_pending=0 AND m.id_type_module<>? AND m.description NOT IN (?, ?) AND ",
            in_scope!("a.id_group")
        )
    };
}

statements! {
    OF_AGENTS = outlines!("STRAIGHT_JOIN tagent a ON a.id_agent=v.id STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent");
    OF_MODULES = outlines!("STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id STRAIGHT_JOIN tagent a ON a.id_agent=m.id_agent");
}

type Row = (u32, u32, u16, u16, u8, String, u32, String, bool, bool, u8, i64, i64, u8, String);

/// The outlines of each agent's modules, in any order.
pub(crate) type Outlines = HashMap<AgentId, Vec<ModuleOutline>>;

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
        known_status,
        remark,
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
        is_explained: (origin == Origin::Report && known_status == Status::Unknown as u8)
            || MissingData::from_remark(&remark).is_some(),
        is_cut_off: MissingData::from_remark(&remark) == Some(MissingData::SiteUnreachable),
        origin,
        interval_s,
        is_regular: ModuleOutline::is_regular(&cron, ignores_unknown),
        is_disabled,
        status: Status::from_number(status).unwrap_or_default(),
        since,
        sampled_at,
    })
}

/// Runs [`OF_AGENTS`] or [`OF_MODULES`].
pub(crate) async fn read(
    c: &mut MySqlConnection,
    (sql, ids): (&'static str, &[u32]),
    scope: &Scope,
) -> Result<Outlines, sqlx::Error> {
    let mut found = Outlines::new();
    for chunk in ids.chunks(IDS_PER_QUERY) {
        let query = sqlx::query_as::<_, Row>(sql).bind(json_ids(chunk.iter().copied()));
        let query = query.bind(ModuleType::SERIES.id()).bind(METRIC_DESCRIPTION).bind(PUSH_DESCRIPTION);
        let mut rows = query.bind_scope(scope).fetch(&mut *c);
        while let Some(row) = rows.try_next().await? {
            found.entry(AgentId(row.0)).or_default().extend(outline(row));
        }
    }
    Ok(found)
}

impl Store {
    /// Returns the outlines of these agents' modules, in any order.
    #[boxed]
    pub async fn availability_outlines(
        &self,
        agents: &[AgentId],
    ) -> Result<HashMap<AgentId, Vec<ModuleOutline>>, StoreError> {
        let mut all = HashMap::new();
        for chunk in agents.chunks(IDS_PER_QUERY) {
            let ids = Vec::from_iter(chunk.iter().map(|id| id.0));
            all.extend(read!(self, "reading module types", |c| Ok(read(
                c,
                (OF_AGENTS, &ids),
                self.scope()
            )
            .await?))?);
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
