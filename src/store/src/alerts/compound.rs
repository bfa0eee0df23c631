//! Reads compound alerts and evaluates their current state. The tables were added in schema 9.

use crate::agent_info::is_older;
use crate::pool::run;
use crate::statements::statements;
use crate::{Store, StoreError};
use elpis_monitor::alert::{Element, Named, Operation, elements_shown, is_fired};
use elpis_monitor::{AgentId, ModuleId};
use sqlx::mysql::MySqlConnection;

statements! {
    // An element is true if its module is critical or unknown, as in cascade protection.
    STANDS = "SELECT c.id_agent_module, e.operation, m.disabled OR a.disabled, s.status IN (1, 3) FROM talert_compound c \
        JOIN talert_compound_elements e ON e.id_alert_compound=c.id \
        LEFT JOIN tagent_module m ON m.id_agent_module=e.id_agent_module AND m.delete_pending=0 \
        LEFT JOIN tagent a ON a.id_agent=m.id_agent \
        LEFT JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module ORDER BY c.id, e.position LIMIT 50000";
    ALL = "SELECT c.name, c.id_agent_module, a.id_agent, a.name, e.operation, e.id_agent_module, COALESCE(m.name, ''), \
        m.id_agent, COALESCE(b.name, '') FROM talert_compound c \
        JOIN tagent_module o ON o.id_agent_module=c.id_agent_module AND o.delete_pending=0 JOIN tagent a ON a.id_agent=o.id_agent \
        JOIN talert_compound_elements e ON e.id_alert_compound=c.id \
        LEFT JOIN tagent_module m ON m.id_agent_module=e.id_agent_module AND m.delete_pending=0 \
        LEFT JOIN tagent b ON b.id_agent=m.id_agent ORDER BY c.name, e.position LIMIT 50000";
}

/// An alert that combines the states of several modules.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Compound {
    /// Name of the alert and of its module.
    pub name: String,
    /// The module that is critical while the alert is firing; 0 = not stored yet.
    pub module: ModuleId,
    /// Name of the agent that the alert belongs to.
    pub agent: String,
    /// ID of the agent that the alert belongs to.
    pub owner: AgentId,
    /// The condition, in input syntax.
    pub when: String,
    /// The modules that the condition refers to. A deleted module appears as `deleted ID` in `when`.
    pub elements: Vec<ModuleId>,
}

pub(crate) async fn all(c: &mut MySqlConnection) -> Result<Vec<Compound>, sqlx::Error> {
    type Row = (String, u32, u32, String, String, u32, String, Option<u32>, String);
    let rows: Vec<Row> = sqlx::query_as(ALL).fetch_all(&mut *c).await?;
    let compound = |rows: &[Row]| {
        let (name, module, owner, agent, ..) = rows.first()?;
        let named = |(.., operation, id, module, its, of): &Row| {
            let module = if module.is_empty() { format!("deleted {id}") } else { module.clone() };
            let of = if *its == Some(*owner) { String::new() } else { of.clone() };
            (operation_of(operation), Named { module, agent: of })
        };
        let elements: Vec<_> = rows.iter().map(named).collect();
        Some(Compound {
            name: name.clone(),
            module: ModuleId(*module),
            agent: agent.clone(),
            owner: AgentId(*owner),
            when: elements_shown(&elements),
            elements: rows.iter().map(|row| ModuleId(row.5)).collect(),
        })
    };
    Ok(rows.chunk_by(|a, b| a.1 == b.1).filter_map(compound).collect())
}

fn operation_of(stored: &str) -> Operation {
    serde_json::from_value(stored.into()).unwrap_or(Operation::Nop)
}

/// One element of a compound alert: the alert's module, the operation, whether the element's module is
/// disabled (`None` = deleted), and whether it is critical or unknown.
type Stands = (u32, String, Option<i32>, Option<i32>);

/// Returns whether a compound alert is firing; `None` = one of its modules was deleted.
fn stands(rows: &[Stands]) -> Option<bool> {
    if rows.iter().any(|(_, _, disabled, _)| disabled.is_none()) {
        return None;
    }
    let counted = rows.iter().filter(|(_, _, disabled, _)| *disabled == Some(0));
    let element = |(at, (_, operation, _, broken)): (usize, &Stands)| {
        let operation = match (at, operation_of(operation)) {
            // All earlier elements are disabled, so there is no left operand.
            (0, Operation::And) => Operation::Nop,
            (0, Operation::Nand) => Operation::Nor,
            (_, operation) => operation,
        };
        Element { operation, fired: *broken == Some(1) }
    };
    Some(is_fired(&counted.enumerate().map(element).collect::<Vec<_>>()))
}

impl Store {
    /// Returns all compound alerts, ordered by name.
    pub async fn compounds(&self) -> Result<Vec<Compound>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading compound alerts", |c| {
            match all(c).await {
                Err(error) if is_older(&error) => Ok(Vec::new()),
                read => Ok(read?),
            }
        })
    }

    /// Returns the module of each compound alert and whether the alert is firing; `None` = a module in its
    /// condition was deleted.
    pub async fn compounds_now(&self) -> Result<Vec<(ModuleId, Option<bool>)>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading the states of compound alerts", |c| {
            let rows: Vec<Stands> = match sqlx::query_as(STANDS).fetch_all(&mut *c).await {
                Err(error) if is_older(&error) => Vec::new(),
                rows => rows?,
            };
            Ok(rows.chunk_by(|a, b| a.0 == b.0).map(|rows| (ModuleId(rows[0].0), stands(rows))).collect())
        })
    }
}
