//! Applies on-call rotations and channels' active hours to waiting notifications.

use super::context::Context;
use elpis_monitor::alert::seconds_until_open;
use elpis_store::{NotificationChannel, NotificationKind, OnCallShift, QueuedNotification};
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, HashMap};

/// Sets the channel that delivers each outbox row. Rows outside that channel's active hours are postponed,
/// and later sent as one notification. Returns the remaining rows.
pub(super) async fn route(
    context: &Context,
    mut waiting: Vec<QueuedNotification>,
    now_ms: i64,
) -> Vec<QueuedNotification> {
    let (run, channels) = (&context.run, &context.channels);
    let now_s = now_ms.div_euclid(1000);
    let zone = elpis_store::zone(&context.settings);
    let closed =
        channels.iter().map(|channel| (channel.id, seconds_until_open(&channel.hours, now_s, &zone)));
    let closed: HashMap<u32, i64> = closed.filter(|(_, remaining_s)| *remaining_s > 0).collect();
    let mut postponed: BTreeMap<i64, Vec<u64>> = BTreeMap::new();
    waiting.retain_mut(|message| {
        // A resolve goes to the member who was on call when the trigger was sent.
        let at_s = if message.trigger_sent_ms > 0 { message.trigger_sent_ms.div_euclid(1000) } else { now_s };
        let member = message.member.filter(|id| channels.iter().any(|one| one.id == *id && !one.disabled));
        message.delivery_channel = member.unwrap_or_else(|| on_call(channels, message.channel, at_s, &zone));
        // A test must be sent immediately, and a retry must not miss its fallback.
        let may_wait = message.kind != NotificationKind::Test && message.attempts == 0;
        let remaining_s = [message.channel, message.delivery_channel]
            .iter()
            .filter_map(|channel| closed.get(channel))
            .max();
        let Some(remaining_s) = remaining_s.filter(|_| may_wait) else { return true };
        let until_ms = (now_s + remaining_s) * 1000;
        if message.due_ms < until_ms {
            postponed.entry(until_ms).or_default().push(message.id);
        }
        false
    });
    for (until_ms, ids) in postponed {
        // The next poll retries this, and other channels must not wait for it.
        if let Err(error) = run.store.postpone_notifications(&run.writer, &ids, until_ms).await {
            tracing::warn!(%error, "notifications could not be postponed");
        }
    }
    waiting
}

/// Returns the member who is on call if the channel is a rotation, or else the channel itself.
fn on_call(channels: &[NotificationChannel], id: u32, at_s: i64, zone: &TimeZone) -> u32 {
    let channel = channels.iter().find(|channel| channel.id == id && !channel.disabled);
    channel
        .and_then(|channel| OnCallShift::at(channels, channel, at_s, zone))
        .map_or(id, |shift| shift.channel.id)
}
