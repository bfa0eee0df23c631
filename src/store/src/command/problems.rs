//! Commands that acknowledge and unacknowledge problems.

use super::{Act, Applied, Command, Touched, json_ids, tell};
use crate::StoreError;
use crate::batch::{Stop, write};
use crate::statements::statements;
use elpis_monitor::setting::long;
use elpis_monitor::{Agent, AgentId, Event, EventType, GroupId, ModuleId, Severity, Status};
use sqlx::mysql::MySqlConnection;

/// Maximum number of problems in one command.
const MOST: usize = 10_000;
/// The latest end of a snooze: the last second of the year 9998. Later values are times in a smaller unit.
const MAX_UNTIL: i64 = 253_370_764_799;

statements! {
    BROKEN_NOW = "SELECT m.id_agent_module, m.name, a.id_agent, a.name, a.alias, a.id_group, s.status, \
        EXISTS (SELECT 1 FROM talert_template_modules w WHERE w.id_agent_module=m.id_agent_module AND w.internal_counter>0) FROM JSON_TABLE(?, '$[*]' \
        COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id \
        JOIN tagent a ON a.id_agent=m.id_agent JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
        WHERE m.delete_pending=0";
    TAKE_PROBLEM = "INSERT INTO tproblem (id_agent_module, id_agent, status, utimestamp, until, id_user, note) \
        VALUES (?,?,?,?,?,?,?) ON DUPLICATE KEY UPDATE status=VALUES(status), utimestamp=VALUES(utimestamp), \
        until=VALUES(until), id_user=VALUES(id_user), note=VALUES(note)";
    LEAVE_PROBLEM = "DELETE FROM tproblem WHERE id_agent_module=?";
    /// Resets the firing count, so that the rule's channels are notified again.
    TELL_ANEW = "UPDATE talert_template_modules SET times_fired=0 WHERE id_agent_module=?";
}

/// The columns of `READ_PROBLEMS`.
type BrokenRow = (u32, String, u32, String, String, u32, u8, i64);

/// The module of a problem, with its agent.
struct Broken {
    module: ModuleId,
    name: String,
    agent: Agent,
    status: Status,
    /// Whether the module currently meets a rule's condition.
    has_alert: bool,
}

async fn broken(c: &mut MySqlConnection, modules: &[ModuleId]) -> Result<Vec<Broken>, Stop> {
    let ids = json_ids(modules.iter().map(|module| module.0));
    let rows: Vec<BrokenRow> = sqlx::query_as(BROKEN_NOW).bind(ids).fetch_all(&mut *c).await?;
    let one = |(module, name, id, agent, alias, group, status, has_alert)| Broken {
        has_alert: has_alert != 0,
        module: ModuleId(module),
        name,
        agent: Agent { id: AgentId(id), name: agent, alias, group: GroupId(group), ..Agent::default() },
        status: Status::from_number(status).unwrap_or_default(),
    };
    let found: Vec<Broken> = rows.into_iter().map(one).collect();
    match modules.iter().find(|id| found.iter().all(|one| one.module != **id)) {
        Some(gone) => {
            Err(StoreError::NotFound(format!("problem {gone}; `elpis problem list` lists them")).into())
        }
        None => Ok(found),
    }
}

/// Records a change for each of the problems' agents, once per agent.
async fn tell_of(c: &mut MySqlConnection, broken: &[Broken]) -> Result<(), sqlx::Error> {
    let mut agents: Vec<&Agent> = broken.iter().map(|one| &one.agent).collect();
    agents.sort_by_key(|agent| agent.id);
    agents.dedup_by_key(|agent| agent.id);
    tell(c, agents.into_iter()).await
}

/// Acknowledges problems. Notifications stop until a problem is resolved or gets worse.
#[derive(Clone, Debug, Default)]
pub struct Acknowledge {
    /// The problems' modules.
    pub modules: Vec<ModuleId>,
    /// The user who acknowledges.
    pub user: String,
    /// An optional note.
    pub note: String,
    /// When the acknowledgement expires, in Unix seconds; 0 = when the problem is resolved.
    pub until: i64,
}

impl Command for Acknowledge {
    type Done = ();
    const DOING: &'static str = "acknowledging problems";

    fn check(&self) -> Result<(), StoreError> {
        if self.modules.is_empty() || self.modules.len() > MOST {
            return Err(StoreError::Invalid(format!("specify 1 to {MOST} problems")));
        }
        if self.until > MAX_UNTIL {
            return Err(StoreError::Invalid(format!(
                "until: {} is thousands of years away; give the time in Unix seconds, not in milliseconds or nanoseconds",
                self.until
            )));
        }
        long(&self.note, 1000).map(|_| ()).map_err(|why| StoreError::Invalid(format!("note: {why}")))
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        if self.until != 0 && self.until <= now {
            return Err(StoreError::Invalid("that time is in the past".to_owned()).into());
        }
        let broken = broken(c, &self.modules).await?;
        if let Some(well) = broken.iter().find(|one| one.status == Status::Normal && !one.has_alert) {
            let text = format!(
                "{} on {} is normal again: there is nothing to acknowledge",
                well.name, well.agent.alias
            );
            return Err(StoreError::Invalid(text).into());
        }
        let note = self.note.trim();
        let mut events = Vec::new();
        for Broken { module, name, agent, status, .. } in &broken {
            let query =
                sqlx::query(TAKE_PROBLEM).bind(module.0).bind(agent.id.0).bind(*status as u8).bind(now);
            query.bind(self.until).bind(&self.user).bind(note).execute(&mut *c).await?;
            let said = if note.is_empty() { String::new() } else { format!(": {note}") };
            events.push(Event {
                agent: agent.id,
                module: *module,
                group: agent.group,
                event_type: EventType::AlertManualValidation,
                severity: Severity::Informational,
                text: format!("{name} was acknowledged by {}{said}", self.user),
                utimestamp: now,
                validated: true,
                validates_earlier: false,
                data: String::new(),
                status: *status,
            });
        }
        write::events(c, &events).await?;
        tell_of(c, &broken).await?;
        let touched = |one: &Broken| {
            Touched::new(Act::Changed, "problem", one.module.0, &one.name).of(&one.agent.alias)
        };
        Ok(Applied { done: (), touched: broken.iter().map(touched).collect() })
    }
}

/// Unacknowledges problems, so that their channels are notified again.
#[derive(Clone, Debug)]
pub struct HandBack(pub Vec<ModuleId>);

impl Command for HandBack {
    type Done = ();
    const DOING: &'static str = "unacknowledging problems";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        let broken = broken(c, &self.0).await?;
        let mut touched = Vec::new();
        for one in &broken {
            let gone = sqlx::query(LEAVE_PROBLEM).bind(one.module.0).execute(&mut *c).await?.rows_affected();
            if gone > 0 {
                sqlx::query(TELL_ANEW).bind(one.module.0).execute(&mut *c).await?;
                touched.push(
                    Touched::new(Act::Changed, "problem", one.module.0, &one.name).of(&one.agent.alias),
                );
            }
        }
        tell_of(c, &broken).await?;
        Ok(Applied { done: (), touched })
    }
}
