//! The state of alerts, acknowledgements, and the notifications that a batch queues.

use crate::agent_info::is_older;
use crate::bulk::{Binder, Bulk};
use crate::columns::Reader;
use crate::load::{KEYS, fill, list};
use elpis_monitor::alert::{Acknowledged, AlertKey, AlertState, Counters, News, Notification, StoredAlerts};
use elpis_monitor::{AgentId, ModuleId, Status};
use sqlx::AssertSqlSafe;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::collections::BTreeMap;

const WATCHES: &str = "SELECT w.id_agent, w.id_agent_module, w.id_alert_template, w.internal_counter, w.times_fired, \
    w.last_fired, w.last_reference, w.begin, w.firings, w.disabled, w.standby FROM tagent a \
    JOIN talert_template_modules w ON w.id_agent=a.id_agent WHERE ";
const DETAILS: &str = "SELECT w.id_agent, d.id_agent_module, d.id_alert_template, d.detail FROM tagent a \
    JOIN talert_template_modules w ON w.id_agent=a.id_agent JOIN talert_state d ON d.id_agent_module=w.id_agent_module \
    AND d.id_alert_template=w.id_alert_template AND d.begin=w.begin AND d.firings=w.firings \
    AND d.internal_counter=w.internal_counter WHERE ";
const PROBLEMS: &str = "SELECT p.id_agent, p.id_agent_module, p.status, p.utimestamp, p.until FROM tagent a \
    JOIN tproblem p ON p.id_agent=a.id_agent WHERE ";
const SEEN: Bulk = Bulk {
    head: "INSERT INTO talert_template_modules (id_agent_module, id_alert_template, id_agent, internal_counter, \
        times_fired, last_fired, last_reference, begin, firings) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE internal_counter=VALUES(internal_counter), times_fired=VALUES(times_fired), \
        last_fired=VALUES(last_fired), last_reference=VALUES(last_reference), begin=VALUES(begin), firings=VALUES(firings)",
    repeatable: true,
};
const DETAIL: Bulk = Bulk {
    head: "INSERT INTO talert_state (id_agent_module, id_alert_template, begin, firings, internal_counter, detail) VALUES ",
    row: "(?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE begin=VALUES(begin), firings=VALUES(firings), internal_counter=VALUES(internal_counter), \
        detail=VALUES(detail)",
    repeatable: true,
};
/// Inserts notifications. Writing the same notification again has no effect.
const MESSAGES: Bulk = Bulk {
    head: "INSERT IGNORE INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, \
        times_fired, queued_ms, due_ms, gather, later, news) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: "",
    repeatable: true,
};
const OVER: Bulk = Bulk {
    head: "DELETE FROM tproblem WHERE (id_agent_module, utimestamp) IN (",
    row: "(?,?)",
    tail: ")",
    repeatable: true,
};

/// Returns the statements that operator commands use.
#[cfg(feature = "testdb")]
pub(crate) fn of_operators() -> Vec<String> {
    vec![MESSAGES.text(2)]
}

#[cfg(feature = "testdb")]
pub(crate) fn of_results() -> Vec<String> {
    let mut texts = [SEEN, DETAIL, MESSAGES, OVER].map(|bulk| bulk.text(2)).to_vec();
    texts.extend([WATCHES, DETAILS, PROBLEMS].map(|head| list(head, "a.shard", KEYS)));
    texts.extend(super::aggregates::texts());
    texts
}

/// The alert changes that a batch writes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Alerts {
    /// Changed alert states, by module and rule.
    pub watches: BTreeMap<AlertKey, (AgentId, AlertState)>,
    /// Notifications to queue.
    pub messages: Vec<Message>,
    /// Modules whose acknowledgement has ended, each with the time of that acknowledgement, so that a newer
    /// one is not deleted.
    pub over: BTreeMap<ModuleId, i64>,
}

impl Alerts {
    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.watches.is_empty() && self.messages.is_empty() && self.over.is_empty()
    }
}

/// The reason for a notification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MessageKind {
    /// An alert has fired (a trigger).
    #[default]
    Fired,
    /// The problem has been resolved (a resolve).
    Recovered,
    /// An operator is testing the channel.
    Test,
}

impl MessageKind {
    /// Returns the name that is stored and displayed.
    pub fn as_str(self) -> &'static str {
        match self {
            MessageKind::Fired => "fired",
            MessageKind::Recovered => "recovered",
            MessageKind::Test => "test",
        }
    }

    pub(crate) fn read(text: &str) -> MessageKind {
        let all = [MessageKind::Recovered, MessageKind::Test];
        all.into_iter().find(|kind| kind.as_str() == text).unwrap_or(MessageKind::Fired)
    }
}

/// A notification to add to the outbox.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// Module ID; 0 = none.
    pub module: ModuleId,
    /// Agent ID; 0 = none.
    pub agent: AgentId,
    /// Rule ID; 0 = none.
    pub rule: u32,
    /// Channel ID.
    pub way: u32,
    /// Trigger, resolve or test.
    pub kind: MessageKind,
    /// The start time of the problem, which identifies it. Together with `firings` it ensures that each
    /// firing is notified once.
    pub reference: i64,
    /// Number of firings since the problem began.
    pub fired: u32,
    /// When the notification was queued: cluster time in Unix milliseconds.
    pub queued_ms: i64,
    /// Group wait, in seconds.
    pub gather_s: u32,
    /// Escalation delay in seconds, after which the notification is sent if the problem is still open and
    /// unacknowledged; 0 = send unconditionally.
    pub after_s: u32,
    /// Details of the alert.
    pub news: News,
}

impl Message {
    /// Builds the outbox row for a notification that is queued at this cluster time, in Unix milliseconds.
    pub fn of(notification: Notification, queued_ms: i64) -> Message {
        let Notification {
            agent,
            module,
            rule,
            channel,
            is_resolve,
            begin,
            firings,
            group_wait_s,
            delay_s,
            news,
        } = notification;
        Message {
            module,
            agent,
            rule,
            way: channel,
            kind: if is_resolve { MessageKind::Recovered } else { MessageKind::Fired },
            reference: begin,
            fired: firings,
            queued_ms,
            gather_s: group_wait_s,
            after_s: delay_s,
            news,
        }
    }
}

pub(crate) fn bind(q: &mut Binder, m: &Message) {
    let wait_s = if m.after_s > 0 { m.after_s } else { m.gather_s };
    q.add(m.module.0);
    q.add(m.agent.0);
    q.add(m.rule);
    q.add(m.way);
    q.add(m.kind.as_str());
    q.add(m.reference);
    q.add(m.fired);
    q.add(m.queued_ms);
    q.add(m.queued_ms + i64::from(wait_s) * 1000);
    q.add(u8::from(m.gather_s > 0));
    q.add(u8::from(m.after_s > 0));
    q.add(serde_json::to_string(&m.news).unwrap_or_default());
}

/// Adds notifications to the outbox.
pub(crate) async fn tell(c: &mut MySqlConnection, messages: &[Message]) -> Result<(), sqlx::Error> {
    MESSAGES.run(c, messages, |message| message.news.data.len() + 600, bind).await
}

pub(crate) async fn write(c: &mut MySqlConnection, alerts: &Alerts) -> Result<(), sqlx::Error> {
    let watches: Vec<_> = alerts.watches.iter().collect();
    let seen = |q: &mut Binder, ((module, rule), (agent, watch)): &(&AlertKey, &(AgentId, AlertState))| {
        let Counters { matches, fired, last_fired, since } = watch.counters;
        q.add(module.0);
        q.add(*rule);
        q.add(agent.0);
        q.add(matches);
        q.add(fired);
        q.add(last_fired);
        q.add(since);
        q.add(watch.begin);
        q.add(watch.firings);
    };
    SEEN.run(c, &watches, |_| 64, seen).await?;
    let details = watches.iter().filter_map(|(key, (_, state))| {
        Some((*key, state, serde_json::to_string(state.detail.as_ref()?).ok()?))
    });
    let details: Vec<(&AlertKey, &AlertState, String)> = details.collect();
    let detail = |q: &mut Binder, ((module, rule), state, json): &(&AlertKey, &AlertState, String)| {
        q.add(module.0);
        q.add(*rule);
        q.add(state.begin);
        q.add(state.firings);
        q.add(state.counters.matches);
        q.add(json.as_str());
    };
    match DETAIL.run(c, &details, |(.., json)| json.len() + 48, detail).await {
        // Until the schema is migrated, the next owner derives the detail from the counters.
        Err(error) if is_older(&error) => {}
        written => written?,
    }
    tell(c, &alerts.messages).await?;
    let over: Vec<_> = alerts.over.iter().collect();
    let ended = |q: &mut Binder, (module, at): &(&ModuleId, &i64)| {
        q.add(module.0);
        q.add(**at);
    };
    OVER.run(c, &over, |_| 16, ended).await
}

fn watch(row: &MySqlRow) -> Result<(AgentId, (AlertKey, AlertState)), sqlx::Error> {
    let mut r = Reader::new(row);
    let (agent, module, rule) = (AgentId(r.take()?), ModuleId(r.take()?), r.take()?);
    let (matches, fired, last_fired, since) = (r.take()?, r.take()?, r.take()?, r.take()?);
    let counters = Counters { matches, fired, last_fired, since };
    let (begin, firings) = (r.take()?, r.take()?);
    let (disabled, standby) = (r.flag()?, r.flag()?);
    Ok((agent, ((module, rule), AlertState { counters, begin, firings, disabled, standby, detail: None })))
}

fn problem(row: &MySqlRow) -> Result<(AgentId, (ModuleId, Acknowledged)), sqlx::Error> {
    let mut r = Reader::new(row);
    let (agent, module) = (AgentId(r.take()?), ModuleId(r.take()?));
    let status = Status::from_number(r.take()?).unwrap_or_default();
    Ok((agent, (module, Acknowledged { status, at: r.take()?, until: r.take()? })))
}

/// Runs a query for agents selected by shard or ID. Returns no rows if the schema does not have the table
/// yet.
async fn rows_of(
    c: &mut MySqlConnection,
    head: &str,
    column: &'static str,
    keys: &[u32],
) -> Result<Vec<MySqlRow>, sqlx::Error> {
    let mut query = sqlx::query(AssertSqlSafe(list(head, column, KEYS)));
    for key in fill(keys, KEYS) {
        query = query.bind(*key);
    }
    match query.fetch_all(&mut *c).await {
        Err(error) if is_older(&error) => Ok(Vec::new()),
        rows => rows,
    }
}

/// Loads the alert states and acknowledgements of agents selected by shard or ID. Agents that have neither
/// are omitted.
pub(crate) async fn load(
    c: &mut MySqlConnection,
    column: &'static str,
    keys: &[u32],
) -> Result<BTreeMap<AgentId, StoredAlerts>, sqlx::Error> {
    let states = rows_of(c, WATCHES, column, keys).await?;
    let mut details = BTreeMap::new();
    if !states.is_empty() {
        for row in rows_of(c, DETAILS, column, keys).await? {
            let (_, module, rule, json): (u32, u32, u32, String) = sqlx::FromRow::from_row(&row)?;
            // A detail that cannot be parsed is derived from the counters instead.
            details.extend(serde_json::from_str(&json).ok().map(|detail| ((ModuleId(module), rule), detail)));
        }
    }
    let mut found: BTreeMap<AgentId, StoredAlerts> = BTreeMap::new();
    for row in &states {
        let (agent, (key, state)) = watch(row)?;
        found
            .entry(agent)
            .or_default()
            .states
            .push((key, AlertState { detail: details.remove(&key), ..state }));
    }
    for row in rows_of(c, PROBLEMS, column, keys).await? {
        let (agent, one) = problem(&row)?;
        found.entry(agent).or_default().acknowledged.push(one);
    }
    Ok(found)
}
