//! The keys by which duplicate reports are recognized, and the forms in which they are stored. No I/O.
//!
//! A plain hash would touch a random page of `treport_done`. In its **ordered** form, a time replaces the first four bytes,
//! so that new keys are adjacent. All copies of a report must yield the same time, on any node and in any version.

use elpis_agentxml::{PackedReport, TimestampParser};
use jiff::tz::TimeZone;

/// A plain key, and a form in which it is or may be stored.
pub(super) type KeyForm = ([u8; 32], [u8; 32]);

/// The deduplication keys of a report.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReportKeys {
    /// The report's unique key, which makes its transaction idempotent.
    pub(super) unique: [u8; 32],
    /// A hash of only the name and content, for a report without a timestamp. A report with the same hash may
    /// be a retry, or the next report of an agent whose values have not changed.
    pub(super) content: Option<[u8; 32]>,
    /// The time of the ordered forms, in Unix seconds; `None` = there are none.
    pub(super) time: Option<i64>,
    /// The report's interval, to which the content key's time is rounded down; `None` = that key has no ordered form.
    pub(super) interval_s: Option<u32>,
}

impl ReportKeys {
    pub(super) fn new(unique: [u8; 32], time: Option<i64>) -> ReportKeys {
        ReportKeys { unique, content: None, time, interval_s: None }
    }

    /// Returns the unique key and, if present, the content key.
    pub(super) fn all(&self) -> impl Iterator<Item = [u8; 32]> + use<> {
        [Some(self.unique), self.content].into_iter().flatten()
    }

    /// Returns the ordered forms to store.
    pub(super) fn ordered_forms(self) -> impl Iterator<Item = KeyForm> {
        [self.ordered_unique(), self.ordered_content(0)].into_iter().flatten()
    }

    /// Returns every form that an earlier copy may have stored. A retry is at most half an interval apart.
    pub(super) fn possible_forms(self) -> impl Iterator<Item = KeyForm> {
        let ordered = [self.ordered_unique(), self.ordered_content(-1), self.ordered_content(1)];
        self.all().map(|key| (key, key)).chain(ordered.into_iter().flatten())
    }

    fn ordered_unique(&self) -> Option<KeyForm> {
        ordered(self.unique, self.time?)
    }

    fn ordered_content(&self, half_intervals: i64) -> Option<KeyForm> {
        let interval_s = i64::from(self.interval_s?);
        let time = (self.time? + half_intervals * (interval_s / 2)).clamp(0, u32::MAX.into());
        ordered(self.content?, time - time.checked_rem(interval_s)?)
    }
}

fn ordered(key: [u8; 32], time: i64) -> Option<KeyForm> {
    let mut stored = key;
    stored[..4].copy_from_slice(&u32::try_from(time).ok()?.to_be_bytes());
    Some((key, stored))
}

/// Returns the timestamp of a report or else of its first timed value, regardless of the cluster's time zone.
pub(super) fn written_time(report: &PackedReport) -> Option<i64> {
    let clock = TimestampParser { zone: &TimeZone::UTC, offset_h: 0, received: 0 };
    let parse = |text: Option<&str>| clock.parse(text?).ok();
    let first_value =
        || report.modules().flat_map(|module| module.items()).find_map(|(_, timestamp)| timestamp);
    parse(report.attribute("timestamp")).or_else(|| parse(first_value()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_within_half_an_interval_finds_the_content_key() {
        for interval_s in [1, 2, 7, 30, u32::MAX] {
            let keys = |time| ReportKeys {
                unique: [1; 32],
                content: Some([2; 32]),
                time: Some(time),
                interval_s: Some(interval_s),
            };
            let window_s = i64::from(interval_s / 2).min(50);
            for first in 1000..1060 {
                let stored = keys(first).ordered_forms().nth(1).unwrap();
                for retry in first - window_s..=first + window_s {
                    assert!(
                        keys(retry).possible_forms().any(|form| form == stored),
                        "{interval_s} {first} {retry}"
                    );
                }
            }
        }
    }
}
