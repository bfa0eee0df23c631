//! Stores received traps, and what each trap server reports about itself. A poller takes the place of a node.

use super::claims::Holder;
use super::sources::{Claims, Lookup};
use super::{from_json, to_json};
use crate::db::bulk::{Binder, Bulk, truncate};
use crate::db::pool::read;
use crate::db::schema_state::until_migrated;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_monitor::site::site_of;
use elpis_monitor::trap::{ReceiverStatistics, StormNotice, Trap, loss_event};
use elpis_monitor::{AgentId, Event, GroupId};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum length of a stored OID. The longest valid one has 1,407 characters.
const MAX_OID_CHARS: usize = 1500;
/// Maximum number of storm events per update. Spoofed sources must not fill the event log.
const MAX_STORM_EVENTS: usize = 20;

statements! {
    ANY_RULE = "SELECT id FROM talert_snmp LIMIT 1";
    SAVE_NODE = "INSERT INTO ttrap_node (node, utimestamp, statistics) VALUES (?,?,?) \
        ON DUPLICATE KEY UPDATE utimestamp=VALUES(utimestamp), statistics=VALUES(statistics)";
    NODES = "SELECT node, utimestamp, statistics FROM ttrap_node ORDER BY node";
}

pub(super) const TRAPS: Bulk = Bulk {
    head: "INSERT INTO ttrap (trap_key, received_ms, node, source, id_agent, version, is_inform, oid, enterprise, type, \
        specific_type, uptime, variables, pending) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE trap_key=trap_key",
    // Padding rows would use up IDs, from which retention estimates the number of traps.
    idempotent: false,
};

pub(super) const TRAPS_WITH_BYTES: Bulk = Bulk {
    head: "INSERT INTO ttrap (trap_key, received_ms, node, source, id_agent, version, is_inform, oid, enterprise, type, \
        specific_type, uptime, variables, pending, variable_bytes) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
    ..TRAPS
};

/// What a node's trap server reports.
#[derive(Clone, Copy, Debug)]
pub struct TrapNodeUpdate<'a> {
    /// The node's name.
    pub node: &'a str,
    /// The current statistics.
    pub statistics: &'a ReceiverStatistics,
    /// Storms that have no event yet.
    pub storms: &'a [StormNotice],
    /// The number of lost traps that have no event yet.
    pub newly_lost: u64,
}

/// The last statistics of a node's trap server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrapNodeRow {
    /// The node's name.
    pub node: String,
    /// When they were stored, in Unix seconds.
    pub updated_at: i64,
    /// The statistics.
    pub statistics: ReceiverStatistics,
}

/// A trap with its encoded columns.
struct Encoded<'a> {
    trap: &'a Trap,
    key: [u8; 16],
    variables: String,
    /// The bytes of each variable; empty = none has any.
    bytes: String,
}

fn encode(trap: &Trap) -> Result<Encoded<'_>, StoreError> {
    let key = u128::from_str_radix(&trap.key, 16).ok().filter(|_| trap.key.len() == 32);
    let key = key.ok_or_else(|| StoreError::invalid("a trap's key must have 32 hexadecimal digits"))?;
    let variables: Vec<_> =
        trap.variables.iter().map(|one| (&one.oid, &one.value_type, &one.value)).collect();
    let bytes: Vec<&str> = trap.variables.iter().map(|one| one.bytes.as_str()).collect();
    let bytes = if bytes.iter().all(|one| one.is_empty()) { String::new() } else { to_json(&bytes)? };
    Ok(Encoded { trap, key: key.to_be_bytes(), variables: to_json(&variables)?, bytes })
}

/// Makes an OID fit its column, so that one bad trap cannot fail a batch.
fn storable_oid(oid: &str) -> String {
    oid.chars().take(MAX_OID_CHARS).map(|c| if c.is_ascii() { c } else { '?' }).collect()
}

async fn insert(
    c: &mut MySqlConnection,
    index: &Claims,
    node: &str,
    rows: &[Encoded<'_>],
) -> Result<(), TxAbort> {
    let has_rules = sqlx::query(ANY_RULE).fetch_optional(&mut *c).await?.is_some();
    let sources = rows.iter().map(|row| row.trap.source.as_str()).collect();
    let report_at = rows.last().map(|row| row.trap.received_ms.div_euclid(1000));
    let agents =
        Lookup { index, entered: BTreeSet::new(), report_at }.holders_in(c, site_of(node), sources).await?;
    let bind = |b: &mut Binder, Encoded { trap, key, variables, .. }: &Encoded<'_>| {
        b.add(key.as_slice());
        b.add(trap.received_ms);
        b.add(truncate(node, 100));
        b.add(truncate(&trap.source, 64));
        b.add(agents.get(trap.source.as_str()).map_or(0, |holder| holder.agent));
        b.add(trap.version.as_str());
        b.add(trap.is_inform);
        b.add(storable_oid(&trap.oid));
        b.add(storable_oid(&trap.enterprise));
        b.add(trap.generic);
        b.add(trap.specific);
        b.add(trap.uptime);
        b.add(variables.as_str());
        b.add(has_rules);
    };
    let size = |row: &Encoded<'_>| row.variables.len() + row.bytes.len() + 2 * row.trap.oid.len() + 250;
    // Only the rules read the bytes.
    if has_rules && rows.iter().any(|row| !row.bytes.is_empty()) {
        let bind_with_bytes = |b: &mut Binder, row: &Encoded<'_>| {
            bind(b, row);
            b.add(row.bytes.as_str());
        };
        let stored = TRAPS_WITH_BYTES.run(c, rows, size, bind_with_bytes).await;
        if until_migrated::<72, _>(stored.map(|()| true))? {
            return Ok(());
        }
    }
    Ok(TRAPS.run(c, rows, size, bind).await?)
}

async fn record(
    c: &mut MySqlConnection,
    index: &Claims,
    update: &TrapNodeUpdate<'_>,
    now: i64,
) -> Result<(), TxAbort> {
    let TrapNodeUpdate { node, statistics, storms, newly_lost } = *update;
    sqlx::query(SAVE_NODE).bind(node).bind(now).bind(to_json(statistics)?).execute(&mut *c).await?;
    let (listed, further) = storms.split_at(storms.len().min(MAX_STORM_EVENTS));
    let mut events: Vec<Event> = Vec::new();
    if !listed.is_empty() {
        let sources = listed.iter().map(|storm| storm.source.as_str()).collect();
        let agents = Lookup { index, entered: BTreeSet::new(), report_at: None }
            .holders_in(c, site_of(node), sources)
            .await?;
        for storm in listed {
            let Holder { agent, group, .. } = agents.get(storm.source.as_str()).copied().unwrap_or_default();
            events.push(Event { agent: AgentId(agent), group: GroupId(group), ..storm.event(node, now) });
        }
    }
    if !further.is_empty() {
        let (source, dropped) =
            (format!("{} more sources", further.len()), further.iter().map(|one| one.dropped).sum());
        events.push(StormNotice { source, dropped, since_ms: 0 }.event(node, now));
    }
    events.extend((newly_lost > 0).then(|| loss_event(node, newly_lost, now)));
    Ok(crate::db::events::insert(c, &events).await?)
}

impl Store {
    /// Stores the traps that `node` received, in one transaction, and assigns each to the agent that has its source's
    /// address. A trap whose key is already stored is skipped, so the call can be repeated after any error.
    #[boxed]
    pub async fn insert_traps(&self, w: &Writer, node: &str, traps: &[Trap]) -> Result<(), CommitError> {
        if traps.is_empty() {
            return Ok(());
        }
        let rows =
            traps.iter().map(encode).collect::<Result<Vec<_>, _>>().map_err(CommitError::NotCommitted)?;
        let index = self.address_index().await?;
        Ok(fenced!(self, w, "storing traps", |c| insert(c, &index, node, &rows).await)?)
    }

    /// Stores the statistics of a node's trap server, and events for its storms and losses.
    #[boxed]
    pub async fn record_trap_node(
        &self,
        w: &Writer,
        update: &TrapNodeUpdate<'_>,
        now: i64,
    ) -> Result<(), CommitError> {
        let index = if update.storms.is_empty() { Arc::default() } else { self.address_index().await? };
        Ok(fenced!(self, w, "storing trap statistics", |c| record(c, &index, update, now).await)?)
    }

    /// Returns the last statistics of each node's trap server.
    #[boxed]
    pub async fn trap_nodes(&self) -> Result<Vec<TrapNodeRow>, StoreError> {
        read!(self, "reading trap statistics", |c| {
            let rows: Vec<(String, i64, String)> = sqlx::query_as(NODES).fetch_all(&mut *c).await?;
            let decode = |(node, updated_at, statistics): (String, i64, String)| {
                Ok(TrapNodeRow { node, updated_at, statistics: from_json(&statistics)? })
            };
            rows.into_iter().map(decode).collect::<Result<Vec<_>, StoreError>>()
        })
    }
}
