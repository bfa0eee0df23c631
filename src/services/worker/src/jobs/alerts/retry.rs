//! Decides what happens to a notification after an attempt: sent, retry, split, needs review, or the fallback
//! channel. Performs no I/O.

use elpis_notify::{Outcome, Retry};
use elpis_store::{DeliveryResult, DeliveryState, NotificationChannel, QueuedNotification};

/// The delay after the first failure. It doubles up to the maximum.
const FIRST_DELAY_MS: i64 = 5_000;
const MAX_DELAY_MS: i64 = 60_000;
/// A notification that is not delivered within this time also goes to the fallback channel.
const FALLBACK_AFTER_MS: i64 = 5 * 60_000;
/// An email that some recipients have accepted is retried for the others for this long, which covers greylisting. Until
/// then, later notifications about the same problems wait for all recipients.
const PARTIAL_GIVE_UP_AFTER_MS: i64 = 15 * 60_000;
const GIVE_UP_AFTER_MS: i64 = 24 * 3_600_000;

pub(super) fn ids(group: &[QueuedNotification]) -> Vec<u64> {
    group.iter().map(|message| message.id).collect()
}

pub(super) fn is_repeat(group: &[QueuedNotification]) -> bool {
    group.iter().any(|message| message.repeated)
}

/// Returns the recipients that earlier attempts missed. An empty list means all recipients.
pub(super) fn pending(group: &[QueuedNotification]) -> Vec<String> {
    let stored = group.first().map_or("", |message| &message.pending_recipients);
    stored.split(',').filter(|recipient| !recipient.is_empty()).map(str::to_owned).collect()
}

/// Returns the milliseconds since the first attempt.
fn failing_ms(group: &[QueuedNotification], now_ms: i64) -> i64 {
    let first_attempt = group.iter().map(|message| message.first_attempt_ms).filter(|at| *at > 0).min();
    first_attempt.map_or(0, |at| now_ms.saturating_sub(at))
}

/// Converts an attempt's outcome to the state that is stored.
pub(super) fn result(
    group: &[QueuedNotification],
    outcome: Outcome,
    at_most_once: bool,
    now_ms: i64,
) -> DeliveryResult {
    let or_previous = |remaining: Vec<String>| if remaining.is_empty() { pending(group) } else { remaining };
    let partial = |missed: Vec<String>, reason: String| {
        (DeliveryState::Sent(now_ms), format!("not delivered to {}: {reason}", missed.join(", ")), missed)
    };
    let (state, result, remaining) = match outcome {
        Outcome::Sent(response) => (DeliveryState::Sent(now_ms), response, Vec::new()),
        Outcome::Partial { reason, missed } => partial(missed, reason),
        Outcome::Failed(reason) => (DeliveryState::Failed, reason, pending(group)),
        Outcome::TooLarge { reason, parts } if group.len() > 1 => (
            DeliveryState::Split(group.len().div_ceil(parts.max(2))),
            format!("split into smaller notifications: {reason}"),
            pending(group),
        ),
        Outcome::TooLarge { reason, .. } => (
            DeliveryState::Failed,
            format!("even one problem is too large; raise the receiver's size limit: {reason}"),
            pending(group),
        ),
        Outcome::Unknown { reason, pending } => (DeliveryState::NeedsReview, reason, or_previous(pending)),
        // An operator requested this repeat, and must also decide on the next one.
        Outcome::Retry(retry) if at_most_once && is_repeat(group) => {
            (DeliveryState::NeedsReview, retry.reason, or_previous(retry.pending))
        }
        Outcome::Retry(retry)
            if !at_most_once
                && !retry.pending.is_empty()
                && failing_ms(group, now_ms) > PARTIAL_GIVE_UP_AFTER_MS =>
        {
            partial(retry.pending, retry.reason)
        }
        Outcome::Retry(retry) if failing_ms(group, now_ms) > GIVE_UP_AFTER_MS => (
            DeliveryState::Failed,
            format!("delivery abandoned after 24 hours: {}", retry.reason),
            or_previous(retry.pending),
        ),
        Outcome::Retry(Retry { reason, maybe_delivered, after, pending }) => {
            let tries = group.iter().map(|message| message.attempts).max().unwrap_or(0);
            let backoff_ms = (FIRST_DELAY_MS << tries.min(10)).min(MAX_DELAY_MS);
            // Rounded up, so that the retry does not start just before the requested time.
            let requested_ms =
                after.map(|after| i64::try_from(after.as_millis()).unwrap_or(MAX_DELAY_MS) + 1);
            (
                DeliveryState::Retry(now_ms + requested_ms.unwrap_or(backoff_ms), maybe_delivered),
                reason,
                or_previous(pending),
            )
        }
    };
    DeliveryResult { ids: ids(group), state, result, pending_recipients: remaining.join(",") }
}

/// Returns the notifications that must be copied to a fallback channel, each with that channel's ID.
pub(super) fn fallbacks(
    group: &[QueuedNotification],
    state: DeliveryState,
    channels: &[NotificationChannel],
    now_ms: i64,
) -> Vec<(u64, u32)> {
    let is_undelivered = match state {
        DeliveryState::Sent(_) => false,
        DeliveryState::Failed | DeliveryState::NeedsReview => true,
        // A long `Retry-After` must not delay the fallback: the notification is not examined again before its
        // next attempt.
        DeliveryState::Retry(at_ms, _) if at_ms - now_ms > MAX_DELAY_MS => {
            failing_ms(group, now_ms) + at_ms - now_ms >= FALLBACK_AFTER_MS
        }
        DeliveryState::Retry(..) | DeliveryState::Split(_) => failing_ms(group, now_ms) >= FALLBACK_AFTER_MS,
    };
    if is_undelivered { fallback_channels(group, channels) } else { Vec::new() }
}

/// Returns whether a notification that is still waiting for an attempt must go to the fallback channel.
pub(super) fn is_overdue(group: &[QueuedNotification], now_ms: i64) -> bool {
    failing_ms(group, now_ms) >= FALLBACK_AFTER_MS
        || group.iter().any(|message| now_ms.saturating_sub(message.due_ms) >= FALLBACK_AFTER_MS)
}

/// Returns the notifications that have a fallback channel, each with that channel's ID.
pub(super) fn fallback_channels(
    group: &[QueuedNotification],
    channels: &[NotificationChannel],
) -> Vec<(u64, u32)> {
    let fallback_of =
        |id: u32| channels.iter().find(|channel| channel.id == id).map_or(0, |channel| channel.fallback);
    // In a rotation, the member's own fallback has priority, unless it leads back to the rotation.
    let fallback = |message: &QueuedNotification| match fallback_of(message.delivery_channel) {
        own if own == 0 || own == message.channel => fallback_of(message.channel),
        own => own,
    };
    group.iter().map(|message| (message.id, fallback(message))).filter(|(_, channel)| *channel > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const NOW: i64 = 100_000_000;

    fn group(tries: u32, failing_ms: i64) -> [QueuedNotification; 1] {
        [QueuedNotification {
            id: 7,
            channel: 1,
            delivery_channel: 1,
            attempts: tries,
            first_attempt_ms: NOW - failing_ms,
            ..QueuedNotification::default()
        }]
    }

    fn throttled(seconds: u64) -> Outcome {
        Outcome::Retry(Retry { after: Some(Duration::from_secs(seconds)), ..Retry::default() })
    }

    #[test]
    fn retries_back_off_follow_retry_after_and_end_after_a_day() {
        let state = |tries, failing_ms, outcome| result(&group(tries, failing_ms), outcome, false, NOW).state;
        assert_eq!(state(0, 0, Outcome::unsent("")), DeliveryState::Retry(NOW + 5_000, false));
        assert_eq!(state(900, 0, Outcome::unconfirmed("")), DeliveryState::Retry(NOW + 60_000, true));
        assert_eq!(state(0, 0, throttled(120)), DeliveryState::Retry(NOW + 120_001, false));
        assert_eq!(state(900, GIVE_UP_AFTER_MS + 1, Outcome::unsent("")), DeliveryState::Failed);
    }

    #[test]
    fn an_oversized_group_is_split_until_one_problem_remains() {
        let state = |rows, parts| {
            let outcome = Outcome::TooLarge { reason: String::new(), parts };
            result(&vec![QueuedNotification::default(); rows], outcome, false, NOW).state
        };
        assert_eq!([state(5_000, 5), state(3, 2), state(2, 9)], [1_000, 2, 1].map(DeliveryState::Split));
        assert_eq!(state(1, 2), DeliveryState::Failed);
    }

    #[test]
    fn one_full_mailbox_does_not_block_the_other_recipients_for_a_day() {
        let partial =
            || Outcome::Retry(Retry { pending: vec!["kim@example.org".into()], ..Retry::default() });
        assert!(matches!(result(&group(9, 600_000), partial(), false, NOW).state, DeliveryState::Retry(..)));
        let last = result(&group(20, PARTIAL_GIVE_UP_AFTER_MS + 1), partial(), false, NOW);
        assert!(
            last.state == DeliveryState::Sent(NOW)
                && last.result.contains("not delivered to kim@example.org")
        );
        assert_eq!(last.pending_recipients, "kim@example.org");
    }

    #[test]
    fn a_notification_that_was_never_attempted_becomes_overdue() {
        let due = |ago_ms| [QueuedNotification { due_ms: NOW - ago_ms, ..QueuedNotification::default() }];
        assert!(!is_overdue(&due(299_000), NOW) && is_overdue(&due(300_000), NOW));
    }

    #[test]
    fn the_fallback_is_used_once_delivery_within_five_minutes_is_impossible() {
        let channels = [NotificationChannel { id: 1, fallback: 2, ..NotificationChannel::default() }];
        let falls_back = |failing_ms, outcome| {
            let group = group(1, failing_ms);
            fallbacks(&group, result(&group, outcome, false, NOW).state, &channels, NOW) == [(7, 2)]
        };
        assert!(!falls_back(299_000, Outcome::unsent("")) && falls_back(300_000, Outcome::unsent("")));
        assert!(!falls_back(0, throttled(120)) && falls_back(0, throttled(3_600)));
        assert!(
            falls_back(0, Outcome::Failed(String::new()))
                && !falls_back(400_000, Outcome::Sent(String::new()))
        );
    }
}
