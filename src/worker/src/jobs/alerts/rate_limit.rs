//! Per-channel limit on notifications per minute. Pure.

use elpis_monitor::channel::{Service, Target};
use elpis_store::{MessageKind, Outgoing, Way};
use std::collections::{HashMap, VecDeque};

const MINUTE_MS: i64 = 60_000;
/// A Teams workflow may post 25 messages in five minutes. It accepts more, and throttles them without a response.
const TEAMS_PER_MINUTE: u32 = 5;

/// Groups of outbox rows by channel. Each group becomes one notification.
type Letters = Vec<(u32, Vec<Vec<Outgoing>>)>;

/// Times of each channel's recent notifications, in Unix milliseconds.
#[derive(Debug, Default)]
pub(super) struct Pace(HashMap<u32, VecDeque<i64>>);

impl Pace {
    /// Returns the notifications that may be sent now. The last one allowed in a minute combines all
    /// remaining ones; once the limit is reached, they stay queued.
    pub(super) fn keep(&mut self, letters: Letters, ways: &[Way], now_ms: i64) -> Letters {
        let of_way = |(way, letters): (u32, Vec<Vec<Outgoing>>)| {
            let letters = match ways.iter().find(|one| one.id == way).and_then(max_per_minute) {
                Some(max) => self.of_way(way, max, letters, now_ms),
                None => letters,
            };
            (way, letters)
        };
        letters.into_iter().map(of_way).filter(|(_, letters)| !letters.is_empty()).collect()
    }

    fn of_way(
        &mut self,
        channel: u32,
        max: u32,
        letters: Vec<Vec<Outgoing>>,
        now_ms: i64,
    ) -> Vec<Vec<Outgoing>> {
        let sent = self.0.entry(channel).or_default();
        sent.retain(|at| *at > now_ms - MINUTE_MS);
        let room = (max as usize).saturating_sub(sent.len());
        // Retries are exempt because they must keep their grouping, and tests because the operator is waiting
        // for the result.
        let is_free = |one: &Outgoing| one.letter > 0 || one.kind == MessageKind::Test;
        let (mut may_go, mut new): (Vec<_>, Vec<_>) =
            letters.into_iter().partition(|letter| letter.iter().any(is_free));
        if new.len() > room {
            let rest = new.split_off(room.saturating_sub(1));
            new.extend(Some(rest.concat()).filter(|_| room > 0));
        }
        sent.extend(std::iter::repeat_n(now_ms, new.len()));
        may_go.append(&mut new);
        may_go
    }
}

/// Returns the channel's rate limit, if it has one.
fn max_per_minute(channel: &Way) -> Option<u32> {
    match Target::parse(&channel.to, &channel.service) {
        Ok(target) if target.is_per_problem() => None,
        Ok(Target::Webhook(webhook)) if webhook.service == Service::Teams && channel.per_minute == 0 => {
            Some(TEAMS_PER_MINUTE)
        }
        _ => Some(channel.per_minute).filter(|max| *max > 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn teams_channels_are_limited_by_default() {
        let max = |service: &str, per_minute| {
            let to = "https://hooks.example.org/1".into();
            max_per_minute(&Way { to, service: service.into(), per_minute, ..Way::default() })
        };
        assert_eq!([max("teams", 0), max("teams", 20), max("slack", 0)], [Some(5), Some(20), None]);
    }

    #[test]
    fn what_a_minute_has_no_room_for_goes_as_one_letter() {
        let way = |id, per_minute| Way { id, per_minute, to: "kim@example.org".into(), ..Way::default() };
        let ways = [way(1, 3), way(2, 0)];
        let one = |id: u64, letter: u64| vec![Outgoing { id, letter, ..Outgoing::default() }];
        let mut pace = Pace::default();
        let mut lengths = |way: u32, ids: std::ops::Range<u64>, now_ms: i64| -> Vec<usize> {
            let letters = vec![(way, ids.map(|id| one(id, 0)).collect())];
            let kept = pace.keep(letters, &ways, now_ms);
            kept.iter().flat_map(|(_, letters)| letters).map(Vec::len).collect()
        };
        assert_eq!(lengths(1, 0..1, 0), [1]);
        assert_eq!(lengths(1, 1..10, 1_000), [1, 8]);
        assert_eq!(lengths(1, 10..12, 59_000), [0; 0], "notifications over the limit stay queued");
        assert_eq!(lengths(1, 10..20, 60_000), [10], "the first notification has left the window");
        assert_eq!(lengths(2, 0..5, 0), [1; 5]);
        // A retry is not limited or regrouped, because the receiver may already know its ID.
        let again = vec![(1, vec![one(7, 7), one(8, 0)])];
        assert_eq!(pace.keep(again, &ways, 60_500), [(1, vec![one(7, 7)])]);
    }
}
