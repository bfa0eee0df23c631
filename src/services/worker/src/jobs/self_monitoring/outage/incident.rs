//! Tracks the notifications for each outage, from the trigger to the resolve. Performs no I/O. Times are Unix
//! seconds.

use super::detector::Cause;
use super::recipients::Recipient;
use serde::{Deserialize, Serialize};

/// Attempts for an outage stop this long after it has ended.
const GIVE_UP_S: i64 = 24 * 3600;
/// Maximum number of incidents whose notifications are still being retried. Older ones are dropped.
const MAX_INCIDENTS: usize = 8;
/// Initial and maximum delay between attempts.
const RETRY_DELAY_RANGE_S: (i64, i64) = (5, 60);
/// If a channel has not accepted the trigger within this time, its fallback channel is notified too.
const FALLBACK_AFTER_S: i64 = 60;

/// One outage as observed by this node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Incident {
    pub(super) cause: Cause,
    /// Details to include in the notification.
    pub(super) reason: String,
    /// Start time, which identifies the incident on this node.
    pub(super) began: i64,
    pub(super) ended: Option<i64>,
    pub(super) deliveries: Vec<Delivery>,
}

/// Delivery state of an incident on one channel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Delivery {
    pub(super) recipient: Recipient,
    pub(super) stage: Stage,
    /// Number of attempts in this stage.
    attempts: u32,
    /// When the trigger was first attempted.
    first_attempt: Option<i64>,
    next_attempt: i64,
    /// Whether an attempt is running. If it is set after a restart, the notification may have arrived.
    in_flight: bool,
    /// Whether an earlier attempt in this stage may have arrived.
    pub(super) is_repeat: bool,
    /// The channel's addresses that have not accepted the notification yet. Empty means all.
    pub(super) pending: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    Trigger,
    Resolve,
    Done,
}

/// Result of a delivery attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The notification arrived, or may have arrived and must not be repeated.
    Delivered,
    Retry {
        maybe_delivered: bool,
        after_s: i64,
        pending: Vec<String>,
    },
    Failed,
}

impl Delivery {
    fn new(recipient: Recipient, next_attempt: i64) -> Delivery {
        Delivery {
            recipient,
            stage: Stage::Trigger,
            attempts: 0,
            first_attempt: None,
            next_attempt,
            in_flight: false,
            is_repeat: false,
            pending: Vec::new(),
        }
    }

    fn advance(&mut self, stage: Stage) {
        *self = Delivery { stage, ..Delivery::new(self.recipient.clone(), 0) };
    }
}

impl Incident {
    pub(super) fn open(
        cause: Cause,
        reason: String,
        began: i64,
        now: i64,
        recipients: &[Recipient],
    ) -> Incident {
        let delivery = |recipient: &Recipient| {
            Delivery::new(recipient.clone(), (now + recipient.delay_s).max(recipient.not_before))
        };
        Incident { cause, reason, began, ended: None, deliveries: recipients.iter().map(delivery).collect() }
    }

    /// Ends the incident, and cancels escalations and suppressed triggers that were never attempted.
    pub(super) fn end(&mut self, now: i64) {
        self.ended = Some(now);
        self.deliveries.retain(|delivery| delivery.stage != Stage::Trigger || delivery.attempts > 0);
    }

    /// Resumes after a restart: interrupted attempts are retried and marked as possible repeats.
    pub(super) fn resume(&mut self) {
        for delivery in self.deliveries.iter_mut().filter(|delivery| delivery.in_flight) {
            (delivery.in_flight, delivery.is_repeat) = (false, true);
        }
    }

    /// Marks the deliveries that are due as in flight, and returns their indexes.
    pub(super) fn start_due(&mut self, now: i64) -> Vec<usize> {
        let has_ended = self.ended.is_some();
        let mut due = Vec::new();
        for (index, delivery) in self.deliveries.iter_mut().enumerate() {
            let is_pending =
                delivery.stage == Stage::Trigger || (delivery.stage == Stage::Resolve && has_ended);
            if is_pending && !delivery.in_flight && delivery.next_attempt <= now {
                (delivery.in_flight, delivery.attempts) = (true, delivery.attempts + 1);
                delivery.first_attempt.get_or_insert(now);
                due.push(index);
            }
        }
        due
    }

    /// Records the result of the running attempt on this channel.
    pub(super) fn finish(&mut self, channel: u32, attempt: Attempt, now: i64) {
        let Some(delivery) = self.deliveries.iter_mut().find(|delivery| delivery.recipient.id == channel)
        else {
            return;
        };
        let is_trigger = delivery.stage == Stage::Trigger;
        let is_late = delivery.first_attempt.is_some_and(|first| now - first >= FALLBACK_AFTER_S);
        let needs_fallback =
            is_trigger && (attempt == Attempt::Failed || (attempt != Attempt::Delivered && is_late));
        let fallback = delivery.recipient.fallback.as_deref().filter(|_| needs_fallback).cloned();
        match attempt {
            Attempt::Delivered if is_trigger && delivery.recipient.wants_resolve => {
                delivery.advance(Stage::Resolve);
            }
            Attempt::Delivered | Attempt::Failed => delivery.advance(Stage::Done),
            Attempt::Retry { maybe_delivered, after_s, pending } => {
                let pause_s =
                    (RETRY_DELAY_RANGE_S.0 << (delivery.attempts - 1).min(8)).min(RETRY_DELAY_RANGE_S.1);
                delivery.next_attempt = now + pause_s.max(after_s);
                delivery.is_repeat |= maybe_delivered;
                delivery.in_flight = false;
                if !pending.is_empty() {
                    delivery.pending = pending;
                }
            }
        }
        let Some(fallback) = fallback else { return };
        match self.deliveries.iter_mut().find(|delivery| delivery.recipient.id == fallback.id) {
            // The fallback channel was waiting for its escalation delay, so notify it now.
            Some(existing) if existing.stage == Stage::Trigger && existing.attempts == 0 => {
                existing.next_attempt = now;
            }
            Some(_) => {}
            None => self.deliveries.push(Delivery::new(fallback, now)),
        }
    }

    fn is_finished(&self, now: i64) -> bool {
        let is_done = self.deliveries.iter().all(|delivery| delivery.stage == Stage::Done);
        self.ended.is_some_and(|ended| is_done || now - ended > GIVE_UP_S)
    }
}

/// Removes incidents that need no further attempt, and the oldest ones beyond the limit.
pub(super) fn prune(incidents: &mut Vec<Incident>, now: i64) {
    incidents.retain(|incident| !incident.is_finished(now));
    incidents.drain(..incidents.len().saturating_sub(MAX_INCIDENTS));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recipient(id: u32, delay_s: i64) -> Recipient {
        Recipient { id, delay_s, wants_resolve: true, ..Recipient::default() }
    }

    fn retry() -> Attempt {
        Attempt::Retry { maybe_delivered: false, after_s: 0, pending: Vec::new() }
    }

    /// Runs from second 0 with the outage ending at `end`. Returns (second, channel, stage) of each delivery.
    fn delivered(
        recipients: &[Recipient],
        end: i64,
        attempt: impl Fn(u32, i64) -> Attempt,
    ) -> Vec<(i64, u32, Stage)> {
        let mut incidents = vec![Incident::open(Cause::Quorum, String::new(), -20, 0, recipients)];
        let mut delivered = Vec::new();
        for now in 0..GIVE_UP_S * 2 {
            let Some(incident) = incidents.first_mut() else { return delivered };
            if now == end {
                incident.end(now);
            }
            for index in incident.start_due(now) {
                let (id, stage) = (incident.deliveries[index].recipient.id, incident.deliveries[index].stage);
                let attempt = attempt(id, now);
                delivered.extend((attempt == Attempt::Delivered).then_some((now, id, stage)));
                incident.finish(id, attempt, now);
            }
            prune(&mut incidents, now);
        }
        panic!("the incident never finished: {incidents:?}");
    }

    #[test]
    fn each_channel_gets_one_trigger_and_one_resolve() {
        use Stage::{Resolve, Trigger};
        let all = [
            recipient(1, 0),
            recipient(2, 60),
            recipient(3, 900),
            Recipient { wants_resolve: false, ..recipient(4, 0) },
        ];
        let expected =
            [(0, 1, Trigger), (0, 4, Trigger), (60, 2, Trigger), (100, 1, Resolve), (100, 2, Resolve)];
        assert_eq!(delivered(&all, 100, |_, _| Attempt::Delivered), expected);
        let after_downtime = [Recipient { not_before: 50, ..recipient(1, 0) }];
        assert_eq!(
            delivered(&after_downtime, 100, |_, _| Attempt::Delivered),
            [(50, 1, Trigger), (100, 1, Resolve)]
        );
        assert_eq!(delivered(&after_downtime, 40, |_, _| Attempt::Delivered), []);
    }

    #[test]
    fn a_trigger_is_retried_beyond_the_outage_and_then_resolved() {
        let back_at_30 = |_, now| if now < 30 { retry() } else { Attempt::Delivered };
        assert_eq!(
            delivered(&[recipient(1, 0)], 20, back_at_30),
            [(35, 1, Stage::Trigger), (36, 1, Stage::Resolve)]
        );
        assert_eq!(delivered(&[recipient(1, 0)], 20, |_, _| retry()), []);
    }

    #[test]
    fn the_fallback_is_used_when_a_channel_fails_or_stays_unreachable() {
        let with_fallback = [Recipient { fallback: Some(Box::new(recipient(2, 0))), ..recipient(1, 0) }];
        for (first, at) in [(Attempt::Failed, 1), (retry(), 76)] {
            let attempt = |id, _| if id == 1 { first.clone() } else { Attempt::Delivered };
            assert_eq!(
                delivered(&with_fallback, 200, attempt),
                [(at, 2, Stage::Trigger), (200, 2, Stage::Resolve)]
            );
        }
    }

    #[test]
    fn an_attempt_that_a_restart_interrupted_is_repeated_and_marked() {
        let mut incident = Incident::open(Cause::Quorum, String::new(), 0, 0, &[recipient(1, 0)]);
        assert_eq!((incident.start_due(0), incident.start_due(1)), (vec![0], vec![]));
        let mut restored: Incident =
            serde_json::from_str(&serde_json::to_string(&incident).unwrap()).unwrap();
        restored.resume();
        assert!(restored.start_due(2) == [0] && restored.deliveries[0].is_repeat);
    }
}
