//! Links from incidents to problems and events. A link is a copy of their main facts, so it outlives a resolved problem,
//! a purged or archived event, and a deleted agent.
//!
//! Links follow the visibility of what they refer to, whatever the incident's group: an event's link that of the event's
//! group, and a problem's link that of the agent's current group, or its group at the time if the agent was deleted.

use super::{lock, part_not_found, touch, with_part};
use crate::db::command::CommandScope;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::events::scoped_event_text;
use crate::{Applied, Command, GroupTargets, ModuleRow, Problem, Scope, Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::check::secret_names;
use elpis_monitor::format::ellipsize;
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeSet;

/// Maximum number of links per incident.
pub const MAX_LINKS: usize = 200;
/// The lengths at which texts are cut. The columns have room for one more character, the ellipsis.
const MAX_ALIAS_CHARS: usize = 199;
const MAX_SUMMARY_CHARS: usize = 499;

statements! {
    LINKS = concat!("SELECT l.id_link, l.id_event, l.id_agent, l.id_agent_module, l.id_group, l.utimestamp, l.severity, \
        l.agent_alias, l.summary, CAST(m.id_agent_module IS NOT NULL AND ", in_scope!("a.id_group"), " AS SIGNED) \
        FROM tincidence_link l LEFT JOIN tagent a ON a.id_agent=l.id_agent \
        LEFT JOIN tagent_module m ON m.id_agent_module=l.id_agent_module AND m.delete_pending=0 WHERE l.id_incidence=? AND ",
        in_scope!("IF(l.id_event>0, l.id_group, COALESCE(a.id_group, l.id_group))"), " ORDER BY l.utimestamp, l.id_link");
    /// Users with fewer groups will read the copy, so it has the scoped text, and no alias of an agent that has moved.
    LINKABLE_EVENTS = concat!("SELECT e.id_event, e.id_agent, e.id_agent_module, e.id_group, e.utimestamp, e.severity, \
        COALESCE(a.alias, ''), LEFT(", scoped_event_text!(), ", 500) FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tevent e ON e.id_event=v.id LEFT JOIN tagent a ON a.id_agent=e.id_agent AND a.id_group=e.id_group \
        WHERE ", in_scope!("e.id_group"), " ORDER BY e.id_event");
    INSERT_LINKS = "INSERT INTO tincidence_link (id_incidence, id_event, id_agent, id_agent_module, id_group, utimestamp, \
        severity, agent_alias, summary) SELECT ?, v.e, v.a, v.m, v.g, v.t, v.s, v.n, v.x FROM JSON_TABLE(?, '$[*]' COLUMNS (\
        e BIGINT UNSIGNED PATH '$[0]', a INT UNSIGNED PATH '$[1]', m INT UNSIGNED PATH '$[2]', g INT UNSIGNED PATH '$[3]', \
        t BIGINT PATH '$[4]', s TINYINT UNSIGNED PATH '$[5]', n VARCHAR(200) CHARACTER SET utf8mb4 PATH '$[6]', \
        x VARCHAR(500) CHARACTER SET utf8mb4 PATH '$[7]')) v";
    DELETE_LINK = "DELETE FROM tincidence_link WHERE id_link=?";
}

/// A problem or an event, as it was when it was linked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkRow {
    /// Link ID; 0 = not stored yet.
    pub id: u32,
    /// Event ID; 0 = the link is to a problem.
    pub event: u64,
    /// Agent ID; 0 = none.
    pub agent: u32,
    /// Module ID, which is also a problem's ID; 0 = none.
    pub module: u32,
    /// The group of the event, or of the problem's agent.
    pub group: u32,
    /// When the event occurred or the problem began, in Unix seconds.
    pub at: i64,
    /// Severity, numbered like that of events.
    pub severity: u8,
    /// The agent's alias; may be empty.
    pub agent_alias: String,
    /// The event's text, or the name of the problem's module; empty = the whole agent stopped reporting.
    pub summary: String,
    /// Whether the module of a stored link still exists within the reader's scope.
    pub is_module_visible: bool,
}

impl LinkRow {
    /// Creates the link to a current problem, whose first module is `module`.
    pub fn for_problem(problem: &Problem, module: &ModuleRow) -> LinkRow {
        LinkRow {
            agent: problem.agent.0,
            module: problem.id().0,
            group: module.group.0,
            at: problem.began(),
            severity: match problem.status_name() {
                "critical" => 4,
                "unknown" => 5,
                _ => 3,
            },
            agent_alias: module.agent_alias.clone(),
            summary: problem.module.clone(),
            ..LinkRow::default()
        }
    }

    /// Returns whether the link is to the problem of an agent that stopped reporting, which covers all its modules.
    pub fn is_whole_agent(&self) -> bool {
        self.event == 0 && self.summary.is_empty()
    }

    fn audit_label(&self) -> String {
        match self.event {
            0 => format!("problem {}", self.module),
            event => format!("event {event}"),
        }
    }

    /// Identifies the event, or one occurrence of the problem.
    fn key(&self) -> (u64, u32, i64) {
        (self.event, self.module, self.at)
    }
}

/// The columns of `LINKS`.
type LinkColumns = (u32, u64, u32, u32, u32, i64, u8, String, String, Option<i64>);
/// The columns of `LINKABLE_EVENTS`.
type EventColumns = (u64, u32, u32, u32, i64, u8, String, String);

/// Returns an incident's links that are visible in `scope`, oldest first.
pub(super) async fn list(
    c: &mut MySqlConnection,
    incident: u32,
    scope: &Scope,
) -> Result<Vec<LinkRow>, sqlx::Error> {
    let rows: Vec<LinkColumns> =
        sqlx::query_as(LINKS).bind_scope(scope).bind(incident).bind_scope(scope).fetch_all(c).await?;
    let link =
        |(id, event, agent, module, group, at, severity, agent_alias, summary, visible): LinkColumns| {
            let is_module_visible = visible == Some(1);
            // The copy may have a check's name from an earlier release.
            let summary =
                if event == 0 { secret_names::mask(&summary) } else { secret_names::mask_quoted(&summary) };
            LinkRow { id, event, agent, module, group, at, severity, agent_alias, summary, is_module_visible }
        };
    Ok(rows.into_iter().map(link).collect())
}

/// Stores the links that a locked incident does not have yet, and returns their labels for the audit log.
pub(super) async fn insert(
    c: &mut MySqlConnection,
    incident: u32,
    links: &[LinkRow],
) -> Result<Vec<String>, TxAbort> {
    let stored = list(c, incident, &Scope::All).await?;
    let new: Vec<&LinkRow> =
        links.iter().filter(|link| stored.iter().all(|old| old.key() != link.key())).collect();
    if stored.len() + new.len() > MAX_LINKS {
        let text = format!(
            "an incident links at most {MAX_LINKS} problems and events; select fewer, or unlink some"
        );
        return Err(StoreError::invalid(text).into());
    }
    let rows = Value::from_iter(new.iter().map(|link| {
        let alias = ellipsize(&link.agent_alias, MAX_ALIAS_CHARS);
        let summary = ellipsize(&link.summary, MAX_SUMMARY_CHARS);
        json!([link.event, link.agent, link.module, link.group, link.at, link.severity, alias, summary])
    }));
    sqlx::query(INSERT_LINKS).bind(incident).bind(rows.to_string()).execute(c).await?;
    Ok(new.into_iter().map(LinkRow::audit_label).collect())
}

/// Links problems and events to an incident. Those that are already linked are skipped.
#[derive(Clone, Debug)]
pub struct AddLinks {
    /// Incident ID.
    pub incident: u32,
    /// The links, read within the caller's scope.
    pub links: Vec<LinkRow>,
}

#[async_trait]
impl Command for AddLinks {
    type Output = ();
    const DESCRIPTION: &'static str = "linking problems and events to an incident";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        if self.links.is_empty() {
            return Err(StoreError::invalid("specify at least one problem or event"));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let audit = lock(c, self.incident).await?;
        let added = insert(c, self.incident, &self.links).await?;
        if added.is_empty() {
            return Ok(Applied { output: (), affected: Vec::new() });
        }
        touch(c, self.incident, now).await?;
        Ok(Applied::single((), with_part(audit, "link", "", &added.join(", "))))
    }
}

/// Removes a link that the caller can see.
#[derive(Clone, Debug)]
pub struct DeleteLink {
    /// Incident ID.
    pub incident: u32,
    /// Link ID.
    pub id: u32,
}

#[async_trait]
impl Command for DeleteLink {
    type Output = ();
    const DESCRIPTION: &'static str = "removing a link from an incident";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let audit = lock(c, self.incident).await?;
        let view = CommandScope::current().view;
        let link = list(c, self.incident, &view).await?.into_iter().find(|link| link.id == self.id);
        let link = link.ok_or_else(|| part_not_found("link", self.id, self.incident))?;
        sqlx::query(DELETE_LINK).bind(self.id).execute(&mut *c).await?;
        touch(c, self.incident, now).await?;
        Ok(Applied::single((), with_part(audit, "link", &link.audit_label(), "")))
    }
}

impl Store {
    /// Returns a link for each of these events.
    ///
    /// # Errors
    /// If one of them is not in the main database, or not in the scope.
    #[boxed]
    pub async fn linkable_events(&self, ids: &[u64]) -> Result<Vec<LinkRow>, StoreError> {
        let list = Value::from_iter(ids.iter().copied().collect::<BTreeSet<u64>>()).to_string();
        let rows: Vec<EventColumns> = read!(self, "reading events to link", |c| {
            Ok(sqlx::query_as(LINKABLE_EVENTS).bind(list).bind_scope(self.scope()).fetch_all(c).await?)
        })?;
        if let Some(id) = ids.iter().find(|id| rows.iter().all(|row| row.0 != **id)) {
            return Err(StoreError::NotFound(format!(
                "event {id} that can be linked; old events are deleted or archived to the history database"
            )));
        }
        let link = |(event, agent, module, group, at, severity, agent_alias, summary): EventColumns| {
            LinkRow { event, agent, module, group, at, severity, agent_alias, summary, ..LinkRow::default() }
        };
        Ok(rows.into_iter().map(link).collect())
    }
}
