//! The notification log: what was sent to which channel, and its delivery status.

use crate::db::columns::Reader;
use crate::db::encryption::codec::Codec;
use crate::db::encryption::columns::CHANNEL_TARGET;
use crate::db::pool::{read, run};
use crate::db::statements::statements;
use crate::{NotificationKind, Store, StoreError, boxed};
use elpis_monitor::alert::AlertPayload;
use elpis_monitor::channel::Target;
use elpis_monitor::state::NotificationState;
use elpis_monitor::stored_text::without_command_output;
use elpis_monitor::{AgentId, ModuleId};
use scope::NotificationScope;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::collections::HashMap;

/// Maximum number of rows in one result.
const MAX_ROWS: u32 = 5_000;
/// Notifications about an agent that stopped reporting are listed as one if they were queued within this many
/// milliseconds.
const MERGE_WINDOW_MS: i64 = 60_000;

macro_rules! notification_columns {
    () => {
        "m.id, COALESCE(a.name, ''), COALESCE(a.target, ''), m.id_alert_action, m.kind, m.id_agent, m.id_agent_module, m.state, m.queued_ms, m.due_ms, m.sent_ms, \
         m.tries, m.repeated, m.result, m.news, m.state='sent' AND m.rest<>''"
    };
}

macro_rules! notification_select {
    () => {
        concat!(
            "SELECT ",
            notification_columns!(),
            " FROM tmessage m LEFT JOIN talert_actions a ON a.id=m.id_alert_action "
        )
    };
}

/// The condition that a row of `tmessage` is visible. Bind it with [`NotificationScope::bind`].
macro_rules! is_visible {
    ($table:literal) => {
        concat!(
            "(? IS NULL OR (FIND_IN_SET(",
            $table,
            ".id_alert_action, ?)>0 AND ",
            $table,
            ".id_agent IN (SELECT g.id_agent FROM tagent g WHERE FIND_IN_SET(g.id_group, ?)>0)) OR (",
            $table,
            ".kind='test' AND FIND_IN_SET(",
            $table,
            ".id_alert_action, ?)>0))"
        )
    };
}

// Declared after the macros, which it uses.
pub(crate) mod commands;
pub(crate) mod log;
pub(crate) mod period;
pub(crate) mod scope;

statements! {
    LIST_NOTIFICATIONS = concat!(notification_select!(), "WHERE m.id<? AND (?='' OR m.state=?) AND ", is_visible!("m"),
        " ORDER BY m.id DESC LIMIT ?");
    VISIBLE_NOTIFICATION = concat!("SELECT 1 FROM tmessage m WHERE m.id=? AND ", is_visible!("m"));
    LIST_FOR_MODULES = concat!(notification_select!(), "JOIN JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        ON v.id=m.id_agent_module WHERE m.queued_ms<? AND ", is_visible!("m"), " ORDER BY m.id DESC LIMIT ?");
    /// Notifications that have failed, need review, or have been undelivered for long enough to count as a
    /// problem.
    STUCK = concat!("SELECT COALESCE(a.name, ''), COUNT(*), SUBSTRING_INDEX(MAX(m.result), '; output: ', 1) FROM tmessage m \
        LEFT JOIN talert_actions a ON a.id=m.id_alert_action WHERE ((m.state='failed' AND m.queued_ms>?) OR m.state='held' \
        OR (m.state IN ('queued', 'claimed', 'handing') AND IF(m.tried_ms=0, m.due_ms, m.tried_ms)<?)) \
        AND ", is_visible!("m"), " GROUP BY a.name");
}

/// Filter for the notification log.
#[derive(Clone, Debug, Default)]
pub struct NotificationFilter {
    /// Only notifications about these modules; empty = all.
    pub modules: Vec<ModuleId>,
    /// With `modules`: only notifications queued before this time, in Unix milliseconds.
    pub queued_before_ms: Option<i64>,
    /// Only notifications in this state; empty = all.
    pub state: String,
    /// Only notifications with a lower ID than this.
    pub before: Option<u64>,
    /// Maximum number of rows.
    pub limit: u32,
}

/// An entry of the notification log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotificationRow {
    /// Notification ID.
    pub id: u64,
    /// Name of the channel; empty if the channel was deleted.
    pub channel: String,
    /// The recipients' email addresses. Empty for other channel types, because a URL may be a secret.
    pub to: String,
    /// Trigger, resolve or test.
    pub kind: NotificationKind,
    /// Agent ID; 0 = none.
    pub agent: AgentId,
    /// Module ID; 0 = none.
    pub module: ModuleId,
    /// Delivery state: `queued`, `claimed`, `handing`, `sent`, `failed`, `held` or `dropped`.
    pub state: NotificationState,
    /// When the notification was queued, in Unix milliseconds.
    pub queued_ms: i64,
    /// When the notification is scheduled to be sent, in Unix milliseconds.
    pub due_ms: i64,
    /// When the receiver accepted the notification, in Unix milliseconds; 0 = not yet.
    pub sent_ms: i64,
    /// Number of delivery attempts.
    pub attempts: u32,
    /// Whether the notification may have been delivered twice.
    pub repeated: bool,
    /// Whether it was sent, but some of its recipients did not get it.
    pub is_partial: bool,
    /// Human-readable delivery result.
    pub result: String,
    /// Details of the alert.
    pub payload: AlertPayload,
    /// Number of modules that this row represents. Notifications about the modules of an agent that stopped
    /// reporting are listed as one.
    pub module_count: u32,
}

/// Summary of one channel's undelivered notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndeliveredSummary {
    /// Name of the channel.
    pub channel: String,
    /// Number of undelivered notifications.
    pub count: i64,
    /// Human-readable reason.
    pub reason: String,
}

async fn parse_row(
    c: &mut MySqlConnection,
    codec: &mut Codec,
    row: &MySqlRow,
    with_command_output: bool,
) -> Result<NotificationRow, sqlx::Error> {
    let visible = |result: String| {
        if with_command_output { result } else { without_command_output(&result).to_owned() }
    };
    let mut r = Reader::new(row);
    let (id, channel, target, channel_id) = (r.take()?, r.take()?, r.take()?, r.take::<u32>()?);
    let target = codec.decrypt(c, &CHANNEL_TARGET, &channel_id.to_string(), target).await?;
    Ok(NotificationRow {
        id,
        channel,
        to: Some(target)
            .filter(|to: &String| matches!(Target::parse(to, ""), Ok(Target::Email(_))))
            .unwrap_or_default(),
        kind: NotificationKind::from_stored(&r.take::<String>()?),
        agent: AgentId(r.take()?),
        module: ModuleId(r.take()?),
        state: NotificationState::from_name(&r.take::<String>()?),
        queued_ms: r.take()?,
        due_ms: r.take()?,
        sent_ms: r.take()?,
        attempts: r.take()?,
        repeated: r.flag()?,
        result: visible(r.take()?),
        payload: AlertPayload::from_stored(&r.take::<String>()?),
        is_partial: r.take()?,
        module_count: 1,
    })
}

/// Merges the notifications about the modules of an agent that stopped reporting into one row for each rule
/// and channel. `rows` is ordered newest first. The merged row has the lowest of their IDs, so that the next
/// page begins after all of them.
fn merge_unreporting_agents(rows: Vec<NotificationRow>) -> Vec<NotificationRow> {
    let mut merged: Vec<NotificationRow> = Vec::with_capacity(rows.len());
    let mut indexes: HashMap<_, usize> = HashMap::new();
    for row in rows {
        let key = (
            row.agent,
            row.payload.rule.clone(),
            row.channel.clone(),
            row.kind.as_str(),
            row.state,
            row.sent_ms,
        );
        let same =
            indexes.get(&key).filter(|_| row.payload.agent_silent).and_then(|index| merged.get_mut(*index));
        match same.filter(|same| {
            (same.queued_ms - row.queued_ms).abs() <= MERGE_WINDOW_MS && same.module != row.module
        }) {
            Some(same) => *same = NotificationRow { module_count: same.module_count + 1, ..row },
            None => {
                indexes.extend(row.payload.agent_silent.then_some((key, merged.len())));
                merged.push(row);
            }
        }
    }
    merged.sort_by_key(|row| std::cmp::Reverse(row.id));
    merged
}

/// Time after which an undelivered notification counts as a problem, in milliseconds.
const STUCK_MS: i64 = 5 * 60_000;
/// How long a failed notification is reported as a problem, in milliseconds.
const FAILURE_VISIBLE_MS: i64 = 24 * 3_600_000;

impl Store {
    /// Returns the notifications that match the filter, newest first.
    #[boxed]
    pub async fn notifications(
        &self,
        filter: &NotificationFilter,
    ) -> Result<Vec<NotificationRow>, StoreError> {
        let limit = filter.limit.clamp(1, MAX_ROWS);
        let mut rows = self.notification_rows(filter, limit).await?;
        if rows.len() == limit as usize && limit < MAX_ROWS && rows.iter().any(|row| row.payload.agent_silent)
        {
            // Merging may leave fewer rows than the page holds, so read more.
            rows = self.notification_rows(filter, MAX_ROWS).await?;
        }
        let mut rows = merge_unreporting_agents(rows);
        rows.truncate(limit as usize);
        Ok(rows)
    }

    async fn notification_rows(
        &self,
        filter: &NotificationFilter,
        limit: u32,
    ) -> Result<Vec<NotificationRow>, StoreError> {
        read!(self, "reading notifications", |c| {
            let scope = NotificationScope::read(c, self.scope()).await?;
            let rows = if filter.modules.is_empty() {
                let query = sqlx::query(LIST_NOTIFICATIONS)
                    .bind(filter.before.unwrap_or(u64::MAX))
                    .bind(&filter.state)
                    .bind(&filter.state);
                scope.bind(query).bind(limit).fetch_all(&mut *c).await
            } else {
                let ids: Vec<u32> = filter.modules.iter().map(|module| module.0).collect();
                let ids = serde_json::Value::from(ids).to_string();
                scope
                    .bind(
                        sqlx::query(LIST_FOR_MODULES)
                            .bind(ids)
                            .bind(filter.queued_before_ms.unwrap_or(i64::MAX)),
                    )
                    .bind(limit)
                    .fetch_all(&mut *c)
                    .await
            }?;
            let (mut notifications, mut codec) = (Vec::new(), Codec::default());
            for row in &rows {
                notifications.push(scope.restrict(parse_row(c, &mut codec, row, false).await?));
            }
            Ok(notifications)
        })
    }

    /// Returns, for each channel, the notifications that have failed, need review, or have been undelivered
    /// for five minutes. `now` is the server clock.
    #[boxed]
    pub async fn undelivered(&self, now: i64) -> Result<Vec<UndeliveredSummary>, StoreError> {
        let mut conn = self.acquire().await?;
        let now_ms = now * 1000;
        run!(conn, "reading undelivered notifications", |c| {
            let scope = NotificationScope::read(c, self.scope()).await?;
            let query = sqlx::query(STUCK).bind(now_ms - FAILURE_VISIBLE_MS).bind(now_ms - STUCK_MS);
            let rows = scope.bind(query).fetch_all(&mut *c).await?;
            let summary = |row: &MySqlRow| -> Result<UndeliveredSummary, sqlx::Error> {
                let mut r = Reader::new(row);
                let (channel, count): (String, i64) = (r.take()?, r.take()?);
                Ok(UndeliveredSummary { reason: scope.result(&channel, r.take()?), channel, count })
            };
            Ok(rows.iter().map(summary).collect::<Result<Vec<_>, _>>()?)
        })
    }
}
