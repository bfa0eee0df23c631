//! The notification outbox, as the dispatcher uses it. A notification normally passes through `queued →
//! handing → sent`. It may also return to `queued`, or end as `failed` or `dropped`. It is `claimed` instead
//! of `handing` if its channel's transport is not ready, and `held` while it needs review by an operator.
//!
//! `handing` is committed right before a notification is sent. A notification that is later found in this
//! state may have been delivered.

use super::resolves::copy_to_other_channels;
use crate::db::bulk::truncate;
use crate::db::columns::Reader;
use crate::db::encryption::codec::Codec;
use crate::db::encryption::columns::{CHANNEL_SECRET, CHANNEL_TARGET};
use crate::db::pool::{read, run};
use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, NotificationKind, Secret, Store, StoreError, Writer, boxed};
use elpis_monitor::alert::AlertPayload;
use elpis_monitor::{AgentId, ModuleId};
use serde_json::json;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::collections::BTreeMap;

/// Maximum group wait, in milliseconds.
const MAX_GROUP_WAIT_MS: i64 = 3_600_000;
/// Maximum number of notifications claimed at once.
const MAX_CLAIMED: u32 = 5_000;

statements! {
    CHANNELS = "SELECT id, name, target, service, secret, otherwise, disabled FROM talert_actions ORDER BY name";
    CHANNEL_LIMITS = "SELECT id_alert_action, per_minute, hours FROM talert_action_limits";
    /// A channel's `expect` and `language` settings are the rows `expect:ID` and `language:ID` of the delivery settings.
    CHANNEL_OPTIONS = "SELECT token, value FROM tdelivery WHERE token LIKE 'expect:%' OR token LIKE 'language:%'";
    /// A postponed trigger is sent only if its problem is still open. A postponed resolve still goes to the
    /// channels that received the trigger.
    POSTPONE = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v STRAIGHT_JOIN tmessage m ON m.id=v.id \
        SET m.due_ms=?, m.gather=1, m.later=IF(m.kind='fired', 1, 0)";
    /// Requeues the notifications that the previous worker was sending when it stopped.
    REQUEUE_INTERRUPTED = "UPDATE tmessage SET repeated=IF(state='handing', 1, repeated), state='queued' WHERE state IN ('claimed', 'handing')";
    /// Those of the listed notifications that are no longer needed: delayed triggers of resolved or acknowledged problems,
    /// and resolves whose trigger the channel never received. The optimizer may evaluate `NOT EXISTS` by reading the whole
    /// notification log, which it never does for a subquery with `LIMIT`.
    OBSOLETE = "SELECT m.id, IF(m.kind='recovered', 2, p.id_agent_module IS NULL) \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v STRAIGHT_JOIN tmessage m ON m.id=v.id \
        LEFT JOIN (talert_template_modules w JOIN talert_templates t ON t.id=w.id_alert_template \
        AND t.disabled IN (0, 2) JOIN tagent_module d ON d.id_agent_module=w.id_agent_module AND d.delete_pending=0) \
        ON m.later=1 AND w.id_agent_module=m.id_agent_module AND w.id_alert_template=m.id_alert_template \
        AND w.internal_counter>0 AND w.standby=0 AND w.disabled=0 AND w.begin=m.reference \
        LEFT JOIN tproblem p ON p.id_agent_module=m.id_agent_module AND (p.until=0 OR p.until>?) \
        WHERE m.state='queued' AND ((m.due_ms<=? AND m.later=1 AND m.repeated=0 \
        AND (w.id_agent_module IS NULL OR p.id_agent_module IS NOT NULL)) \
        OR (m.kind='recovered' AND m.tries=0 AND (SELECT 1 FROM tmessage f FORCE INDEX (once) WHERE f.id_agent_module=m.id_agent_module \
        AND f.id_alert_template=m.id_alert_template AND f.id_alert_action=m.id_alert_action AND f.kind='fired' \
        AND f.reference=m.reference AND (f.state NOT IN ('dropped', 'failed') OR f.repeated=1) AND (f.later=0 OR f.tries>0) \
        LIMIT 1) IS NULL AND (SELECT 1 FROM tmessage f FORCE INDEX (once) WHERE f.id_agent_module=m.id_agent_module \
        AND f.id_alert_template=m.id_alert_template AND f.kind='fired' AND f.reference=m.reference \
        AND (f.state='sent' OR f.repeated=1) \
        AND CAST(IF(JSON_VALID(f.news), JSON_EXTRACT(f.news, '$.member'), NULL) AS UNSIGNED)=m.id_alert_action LIMIT 1) IS NULL))";
    CANCEL = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$.i', o TINYINT PATH '$.o')) v \
        STRAIGHT_JOIN tmessage m ON m.id=v.id SET m.state='dropped', \
        m.result=ELT(v.o+1, 'the problem was acknowledged first', 'the problem was resolved first', 'no trigger had been sent')";
    /// Due notifications, and those not yet due that can be grouped with them. Busy channels are skipped, so
    /// that one channel's backlog cannot hide the notifications of others. A notification is also skipped
    /// while an earlier one for the same alert awaits a retry, so that the resolve arrives last. After a storm, the
    /// index still has the entries of sent notifications and the statistics are outdated. Without the hints, the optimizer
    /// would read the whole log, in the subqueries once per row. A backlog is sorted by its index entries, in `q`, so that
    /// reading its rows ends at the limit.
    DUE = "SELECT m.id, m.id_alert_action, m.kind, m.id_agent, m.id_agent_module, m.id_alert_template, m.reference, m.queued_ms, \
        m.due_ms, m.tried_ms, m.gather, m.letter, m.tries, m.repeated, m.rest, m.token, m.news, IF(m.kind='recovered', COALESCE((SELECT MAX(f.sent_ms) \
        FROM tmessage f FORCE INDEX (once) WHERE f.id_agent_module=m.id_agent_module AND f.id_alert_template=m.id_alert_template \
        AND f.id_alert_action=m.id_alert_action AND f.kind='fired' AND f.reference=m.reference), 0), 0), \
        IF(m.kind='recovered', (SELECT CAST(IF(JSON_VALID(f.news), JSON_EXTRACT(f.news, '$.member'), NULL) AS UNSIGNED) \
        FROM tmessage f FORCE INDEX (once) WHERE f.id_agent_module=m.id_agent_module AND f.id_alert_template=m.id_alert_template \
        AND f.id_alert_action=m.id_alert_action AND f.kind='fired' AND f.reference=m.reference AND f.tries>0 \
        ORDER BY f.id DESC LIMIT 1), NULL) \
        FROM tmessage q FORCE INDEX (state) STRAIGHT_JOIN tmessage m FORCE INDEX (PRIMARY) ON m.id=q.id \
        LEFT JOIN (SELECT id_agent_module, id_alert_template, id_alert_action, MIN(id) AS id FROM tmessage FORCE INDEX (state) \
        WHERE state='queued' AND due_ms>? AND letter>0 AND id_agent_module>0 GROUP BY 1, 2, 3) o ON o.id_agent_module=m.id_agent_module \
        AND o.id_alert_template=m.id_alert_template AND o.id_alert_action=m.id_alert_action AND o.id<m.id \
        WHERE q.state='queued' AND q.due_ms<=? AND NOT JSON_CONTAINS(?, CAST(m.id_alert_action AS CHAR)) \
        AND (m.due_ms<=? OR (m.gather=1 AND m.later=0 AND m.letter=0)) AND o.id IS NULL ORDER BY q.due_ms>?, q.id LIMIT ?";
    /// A trigger for a rotation records the member who is on call in its payload, as `member`. Its resolve goes there.
    CLAIM = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$.i', l BIGINT UNSIGNED PATH '$.l')) v \
        STRAIGHT_JOIN tmessage m ON m.id=v.id SET m.state=?, m.letter=v.l, m.tries=m.tries+1, \
        m.tried_ms=IF(m.tried_ms=0, ?, m.tried_ms), m.news=IF(m.kind='fired' AND m.id_alert_action<>? AND JSON_VALID(m.news), \
        JSON_SET(m.news, '$.member', ?), m.news)";
    RECORD_RESULTS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$.i', st VARCHAR(10) PATH '$.s', \
        at BIGINT PATH '$.a', re TINYINT UNSIGNED PATH '$.r', w VARCHAR(500) PATH '$.w', rest TEXT PATH '$.t', \
        l BIGINT UNSIGNED PATH '$.l')) v \
        STRAIGHT_JOIN tmessage m \
        ON m.id=v.id SET m.state=v.st, m.due_ms=IF(v.st<>'queued', m.due_ms, IF(v.l>0, LEAST(m.due_ms, m.tried_ms), v.at)), m.sent_ms=IF(v.st='sent', v.at, m.sent_ms), \
        m.repeated=GREATEST(m.repeated, v.re), m.result=v.w, m.rest=v.rest, m.letter=IF(v.l>0, v.l, m.letter)";
    /// Copies notifications to a fallback channel, with the later queued notifications of the same alert.
    /// Idempotent.
    COPY_TO_FALLBACK = "INSERT IGNORE INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, \
        reference, times_fired, queued_ms, due_ms, gather, news) SELECT m.id_agent_module, m.id_agent, m.id_alert_template, \
        v.w, m.kind, m.reference, m.times_fired, ?, ?, 1, IF(JSON_VALID(m.news), JSON_REMOVE(m.news, '$.member'), m.news) \
        FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id BIGINT UNSIGNED PATH '$.i', w INT UNSIGNED PATH '$.w')) v STRAIGHT_JOIN tmessage o ON o.id=v.id \
        STRAIGHT_JOIN tmessage m FORCE INDEX (once) ON m.id_agent_module=o.id_agent_module AND m.id_alert_template=o.id_alert_template \
        AND m.id_alert_action=o.id_alert_action AND (m.id=o.id OR (m.id>o.id AND m.id_agent_module>0 AND m.state='queued' \
        AND m.later=0))";
    /// A fallback channel that is also an escalation channel has the trigger queued already, but for later.
    ESCALATE_NOW = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$.i', w INT UNSIGNED PATH '$.w')) v \
        STRAIGHT_JOIN tmessage o ON o.id=v.id STRAIGHT_JOIN tmessage e FORCE INDEX (once) ON e.id_agent_module=o.id_agent_module \
        AND e.id_alert_template=o.id_alert_template AND e.id_alert_action=v.w AND e.kind=o.kind AND e.reference=o.reference \
        AND e.times_fired=o.times_fired SET e.due_ms=LEAST(e.due_ms, ?), e.later=0 \
        WHERE e.state='queued' AND e.later=1 AND e.tries=0";
}

/// A notification channel (`talert_actions`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotificationChannel {
    /// Channel ID.
    pub id: u32,
    /// Channel name.
    pub name: String,
    /// The target, such as email addresses or a URL.
    pub target: String,
    /// The type of service behind the URL.
    pub service: String,
    /// The service's credential, or the signing key.
    pub secret: Secret,
    /// ID of the fallback channel, which is used when this channel fails; 0 = none.
    pub fallback: u32,
    /// Whether the channel is disabled and sends nothing.
    pub disabled: bool,
    /// Maximum number of notifications per minute; 0 = no limit.
    pub per_minute: u32,
    /// Active hours, such as `08:00-22:00`; empty = always.
    pub hours: String,
    /// Text that a successful HTTP response must contain; empty if any is accepted.
    pub expect: String,
    /// The code of the notifications' language; empty = English.
    pub language: String,
    /// The shortest time between two triggers of the same rule and module, in seconds; 0 = none.
    pub min_interval_s: u32,
    /// For an on-call rotation: its overrides, oldest first.
    pub overrides: Vec<crate::monitoring::on_call::overrides::OnCallOverride>,
    /// The group that owns the channel.
    pub owner: crate::Owner,
    /// Whether the caller for whom the channel was read may not change it.
    pub is_read_only: bool,
}

/// A notification that is waiting in the outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueuedNotification {
    /// Notification ID.
    pub id: u64,
    /// ID of the channel that the notification was queued for.
    pub channel: u32,
    /// ID of the channel that delivers the notification. For an on-call rotation this is the member who is on
    /// call; otherwise it equals `channel`.
    pub delivery_channel: u32,
    /// Trigger, resolve or test.
    pub kind: NotificationKind,
    /// Agent ID; 0 = none.
    pub agent: AgentId,
    /// Module ID; 0 = none.
    pub module: ModuleId,
    /// Rule ID; 0 = none.
    pub rule: u32,
    /// The start time of the problem, which identifies it.
    pub reference: i64,
    /// When the notification was queued: cluster time in Unix milliseconds.
    pub queued_ms: i64,
    /// When the notification is scheduled to be sent, in Unix milliseconds.
    pub due_ms: i64,
    /// Time of the first delivery attempt, in Unix milliseconds; 0 = none yet.
    pub first_attempt_ms: i64,
    /// Whether the notification may be grouped with others.
    pub can_group: bool,
    /// ID of the first notification of the group in which this one was last attempted; 0 = never attempted.
    pub group_id: u64,
    /// Number of delivery attempts.
    pub attempts: u32,
    /// Whether the notification may already have been delivered.
    pub repeated: bool,
    /// Email addresses that have not accepted the notification yet; empty = all.
    pub pending_recipients: String,
    /// Token of the acknowledgement link. Anyone who has the link can acknowledge the problem.
    pub token: String,
    /// Details of the alert.
    pub payload: AlertPayload,
    /// For a resolve: when its trigger was delivered, in Unix milliseconds; 0 = not yet.
    pub trigger_sent_ms: i64,
    /// For a resolve to a rotation: the member who received the last trigger. Earlier releases did not record it.
    pub member: Option<u32>,
}

/// The delivery result of a group of notifications that were sent together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryResult {
    /// Notification IDs.
    pub ids: Vec<u64>,
    /// The new state of the notifications.
    pub state: DeliveryState,
    /// Human-readable result.
    pub result: String,
    /// Email addresses that have not accepted the notification. Empty = all, or none if it is sent.
    pub pending_recipients: String,
}

/// The state of a notification after a delivery attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// The receiver accepted the notification at this time, in Unix milliseconds.
    Sent(i64),
    /// Delivery will be retried at this time, in Unix milliseconds. The flag is `true` if the notification
    /// may already have been delivered.
    Retry(i64, bool),
    /// The group was too large. It is queued again at once, as groups of at most this many notifications.
    Split(usize),
    /// Delivery failed permanently.
    Failed,
    /// The notification may have been delivered and must not be delivered twice, so an operator has to
    /// decide.
    NeedsReview,
}

fn parse_queued(row: &MySqlRow) -> Result<QueuedNotification, sqlx::Error> {
    let mut r = Reader::new(row);
    let (id, channel) = (r.take()?, r.take()?);
    Ok(QueuedNotification {
        id,
        channel,
        delivery_channel: channel,
        kind: NotificationKind::from_stored(&r.take::<String>()?),
        agent: AgentId(r.take()?),
        module: ModuleId(r.take()?),
        rule: r.take()?,
        reference: r.take()?,
        queued_ms: r.take()?,
        due_ms: r.take()?,
        first_attempt_ms: r.take()?,
        can_group: r.flag()?,
        group_id: r.take()?,
        attempts: r.take()?,
        repeated: r.flag()?,
        pending_recipients: r.take()?,
        token: r.take()?,
        payload: AlertPayload::from_stored(&r.take::<String>()?),
        trigger_sent_ms: r.take()?,
        member: r.take::<Option<u64>>()?.and_then(|id| id.try_into().ok()),
    })
}

/// Reads the channels that a query of `talert_actions` selects, with all their settings.
pub(crate) async fn read_channels(
    c: &mut MySqlConnection,
    sql: &'static str,
) -> Result<Vec<NotificationChannel>, sqlx::Error> {
    let rows: Vec<(u32, String, String, String, String, u32, u8)> =
        sqlx::query_as(sql).fetch_all(&mut *c).await?;
    let (mut channels, mut codec) = (Vec::new(), Codec::default());
    for (id, name, target, service, secret, fallback, disabled) in rows {
        let row = id.to_string();
        let target = codec.decrypt(c, &CHANNEL_TARGET, &row, target).await?;
        let secret = Secret::new(codec.decrypt(c, &CHANNEL_SECRET, &row, secret).await?);
        channels.push(NotificationChannel {
            id,
            name,
            target,
            service,
            secret,
            fallback,
            disabled: disabled != 0,
            ..NotificationChannel::default()
        });
    }
    load_channel_options(c, &mut channels).await?;
    Ok(channels)
}

/// Reads the channel settings that are stored outside `talert_actions`.
async fn load_channel_options(
    c: &mut MySqlConnection,
    channels: &mut [NotificationChannel],
) -> Result<(), sqlx::Error> {
    let rows: Vec<(u32, u32, String)> = sqlx::query_as(CHANNEL_LIMITS).fetch_all(&mut *c).await?;
    for (id, per_minute, hours) in rows {
        if let Some(channel) = channels.iter_mut().find(|channel| channel.id == id) {
            (channel.per_minute, channel.hours) = (per_minute, hours);
        }
    }
    let mut options: BTreeMap<String, String> =
        sqlx::query_as(CHANNEL_OPTIONS).fetch_all(&mut *c).await?.into_iter().collect();
    crate::monitoring::on_call::overrides::load(c, channels).await?;
    let intervals = super::rules::min_intervals(c).await?;
    let mut owners = crate::db::owner::read(c, crate::db::owner::CHANNEL_OWNERS).await?;
    for channel in channels {
        channel.owner = owners.remove(&channel.id).unwrap_or_default();
        let mut option = |name: &str| options.remove(&format!("{name}:{}", channel.id)).unwrap_or_default();
        (channel.expect, channel.language) = (option("expect"), option("language"));
        channel.min_interval_s = intervals.get(&channel.id).copied().unwrap_or(0);
    }
    Ok(())
}

impl Store {
    /// Returns all channels, ordered by name.
    #[boxed]
    pub async fn channels(&self) -> Result<Vec<NotificationChannel>, StoreError> {
        read!(self, "reading notification channels", |c| Ok(read_channels(c, CHANNELS).await?))
    }

    /// Postpones these notifications until `until_ms`. Those that are still needed then are sent as one
    /// group.
    #[boxed]
    pub async fn postpone_notifications(
        &self,
        w: &Writer,
        ids: &[u64],
        until_ms: i64,
    ) -> Result<(), CommitError> {
        let ids = serde_json::Value::from(ids.to_vec()).to_string();
        Ok(fenced!(self, w, "postponing notifications", |c| {
            sqlx::query(POSTPONE).bind(&ids).bind(until_ms).execute(&mut *c).await?;
            Ok(())
        })?)
    }

    /// Requeues the notifications that a worker was sending when it stopped. Returns their number.
    #[boxed]
    pub async fn requeue_interrupted_notifications(&self, w: &Writer) -> Result<u64, CommitError> {
        Ok(fenced!(self, w, "requeueing interrupted notifications", |c| {
            Ok(sqlx::query(REQUEUE_INTERRUPTED).execute(&mut *c).await?.rows_affected())
        })?)
    }

    /// Returns the due notifications and those that can be grouped with them, except for the channels in
    /// `busy`. Notifications that are no longer needed are cancelled first.
    #[boxed]
    pub async fn due_notifications(
        &self,
        w: &Writer,
        now_ms: i64,
        busy: &[u32],
    ) -> Result<Vec<QueuedNotification>, CommitError> {
        let mut waiting = self.queued_notifications(now_ms, busy).await.map_err(CommitError::NotCommitted)?;
        if self.cancel_obsolete(w, &mut waiting, now_ms).await? {
            // A cancelled resolve may have been copied to another channel.
            waiting = self.queued_notifications(now_ms, busy).await.map_err(CommitError::NotCommitted)?;
            self.cancel_obsolete(w, &mut waiting, now_ms).await?;
        }
        Ok(waiting)
    }

    /// Cancels the notifications that are no longer needed, and removes them from `waiting`. Returns whether there were any.
    async fn cancel_obsolete(
        &self,
        w: &Writer,
        waiting: &mut Vec<QueuedNotification>,
        now_ms: i64,
    ) -> Result<bool, CommitError> {
        let obsolete =
            self.obsolete_notifications(waiting, now_ms).await.map_err(CommitError::NotCommitted)?;
        if obsolete.is_empty() {
            return Ok(false);
        }
        let rows: Vec<_> = obsolete.iter().map(|(id, reason)| json!({ "i": id, "o": reason })).collect();
        let rows = serde_json::Value::from(rows).to_string();
        fenced!(self, w, "cancelling notifications", |c| {
            copy_to_other_channels(c, &rows).await?;
            sqlx::query(CANCEL).bind(&rows).execute(&mut *c).await?;
            Ok(())
        })?;
        waiting.retain(|notification| !obsolete.contains_key(&notification.id));
        Ok(true)
    }

    /// Returns the IDs of notifications that are no longer needed, each with the reason code that `CANCEL`
    /// expects. This is a plain read because the worker polls four times a second, and data servers must not
    /// wait for its locks.
    async fn obsolete_notifications(
        &self,
        waiting: &[QueuedNotification],
        now_ms: i64,
    ) -> Result<BTreeMap<u64, i64>, StoreError> {
        let may_be_obsolete =
            |one: &&QueuedNotification| one.due_ms <= now_ms || one.kind == NotificationKind::Recovered;
        let ids: Vec<u64> = waiting.iter().filter(may_be_obsolete).map(|one| one.id).collect();
        if ids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let ids = serde_json::Value::from(ids).to_string();
        read!(self, "reading notifications", |c| {
            let query = sqlx::query_as::<_, (u64, i64)>(OBSOLETE).bind(&ids);
            let rows = query.bind(now_ms.div_euclid(1000)).bind(now_ms).fetch_all(&mut *c).await?;
            Ok(rows.into_iter().collect())
        })
    }

    async fn queued_notifications(
        &self,
        now_ms: i64,
        busy: &[u32],
    ) -> Result<Vec<QueuedNotification>, StoreError> {
        // Otherwise, each poll that times out would leave a query running, and slow down the next.
        let mut conn = Store::cancel_queries_on_drop(self.acquire()).await?;
        let busy = serde_json::Value::from(busy.to_vec()).to_string();
        run!(conn, "reading notifications", |c| {
            let query = sqlx::query(DUE).bind(now_ms).bind(now_ms + MAX_GROUP_WAIT_MS).bind(&busy);
            let query = query.bind(now_ms).bind(now_ms).bind(MAX_CLAIMED);
            let rows = query.fetch_all(&mut *c).await?;
            let mut waiting: Vec<QueuedNotification> =
                rows.iter().map(parse_queued).collect::<Result<_, _>>()?;
            waiting.sort_unstable_by_key(|notification| notification.id);
            Ok(waiting)
        })
    }

    /// Claims groups of notifications that are sent through `channel`. `may_arrive` is `true` if the delivery
    /// attempt starts next.
    #[boxed]
    pub async fn claim_notifications(
        &self,
        w: &Writer,
        channel: u32,
        groups: &[Vec<u64>],
        may_arrive: bool,
        now_ms: i64,
    ) -> Result<(), CommitError> {
        let state = if may_arrive { "handing" } else { "claimed" };
        let row = |group: &Vec<u64>| {
            let first = group.first().copied().unwrap_or(0);
            group.iter().map(move |id| json!({ "i": id, "l": first })).collect::<Vec<_>>()
        };
        let rows = serde_json::Value::from(groups.iter().flat_map(row).collect::<Vec<_>>()).to_string();
        Ok(fenced!(self, w, "claiming notifications", |c| {
            copy_to_other_channels(c, &rows).await?;
            let query = sqlx::query(CLAIM).bind(&rows).bind(state).bind(now_ms);
            query.bind(channel).bind(channel).execute(&mut *c).await?;
            Ok(())
        })?)
    }

    /// Records the results of delivery attempts.
    #[boxed]
    pub async fn record_delivery_results(
        &self,
        w: &Writer,
        outcome: &[DeliveryResult],
    ) -> Result<(), CommitError> {
        let row = |outcome: &DeliveryResult| {
            let (state, at, repeated) = match outcome.state {
                DeliveryState::Sent(at) => ("sent", at, false),
                DeliveryState::Retry(at, repeated) => ("queued", at, repeated),
                DeliveryState::Split(_) => ("queued", 0, false),
                DeliveryState::Failed => ("failed", 0, false),
                DeliveryState::NeedsReview => ("held", 0, true),
            };
            let result = truncate(&outcome.result, 500).to_owned();
            let row = move |(index, id): (usize, &u64)| {
                let new_group = match outcome.state {
                    DeliveryState::Split(size) => outcome.ids.get(index - index % size.max(1)).copied(),
                    _ => None,
                };
                json!({
                    "i": id, "s": state, "a": at, "r": u8::from(repeated), "w": result, "t": outcome.pending_recipients,
                    "l": new_group.unwrap_or(0),
                })
            };
            outcome.ids.iter().enumerate().map(row).collect::<Vec<_>>()
        };
        let rows = serde_json::Value::from(outcome.iter().flat_map(row).collect::<Vec<_>>()).to_string();
        Ok(fenced!(self, w, "recording delivery results", |c| {
            sqlx::query(RECORD_RESULTS).bind(&rows).execute(&mut *c).await?;
            Ok(())
        })?)
    }

    /// Also queues notifications for a fallback channel. Each pair is a notification ID and the fallback
    /// channel's ID.
    #[boxed]
    pub async fn queue_for_fallback(
        &self,
        w: &Writer,
        notifications: &[(u64, u32)],
        now_ms: i64,
    ) -> Result<(), CommitError> {
        let rows: Vec<_> =
            notifications.iter().map(|(id, channel)| json!({ "i": id, "w": channel })).collect();
        let rows = serde_json::Value::from(rows).to_string();
        Ok(fenced!(self, w, "queueing notifications for fallback channels", |c| {
            sqlx::query(COPY_TO_FALLBACK).bind(now_ms).bind(now_ms).bind(&rows).execute(&mut *c).await?;
            sqlx::query(ESCALATE_NOW).bind(&rows).bind(now_ms).execute(&mut *c).await?;
            Ok(())
        })?)
    }
}
