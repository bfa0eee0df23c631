//! The server's statistics, and what it has yet to report. Performs no I/O.

use crate::protocol::Report;
use crate::rejection::Rejection;
use elpis_monitor::trap::{ReceiverStatistics, StormNotice};
use std::net::IpAddr;

/// Maximum number of storms that wait to be reported. Further ones are only counted in the statistics.
const MAX_PENDING_STORMS: usize = 100;
/// Minimum interval between two events about lost traps, and between two log entries about rejections.
const NOTICE_INTERVAL_MS: i64 = 60_000;
/// Time for which delivery must fail before it is reported as an error. A database failover takes less.
const DELIVERY_GRACE_MS: i64 = 60_000;

pub(crate) struct Counters {
    pub(crate) statistics: ReceiverStatistics,
    storms: Vec<StormNotice>,
    /// The value of `statistics.lost` in the last event, and the time of that event.
    reported_loss: (u64, i64),
    last_logged_rejection_ms: i64,
    /// Since when every delivery has failed, and the latest reason.
    delivery_failure: Option<(i64, String)>,
}

impl Counters {
    pub(crate) fn new(started_ms: i64) -> Counters {
        Counters {
            statistics: ReceiverStatistics { started_ms, ..ReceiverStatistics::default() },
            storms: Vec::new(),
            reported_loss: (0, 0),
            last_logged_rejection_ms: 0,
            delivery_failure: None,
        }
    }

    /// Counts a rejected datagram, and returns whether to log it.
    pub(crate) fn reject(&mut self, source: IpAddr, reason: Rejection, now_ms: i64) -> bool {
        let statistics = &mut self.statistics;
        match reason {
            Rejection::Malformed | Rejection::NotNotification => statistics.malformed += 1,
            _ => statistics.rejected += 1,
        }
        *statistics.rejections.entry(reason.name().to_owned()).or_default() += 1;
        statistics.last_rejection = format!("{source}: {}", reason.name());
        let is_due = now_ms - self.last_logged_rejection_ms >= NOTICE_INTERVAL_MS;
        if is_due {
            self.last_logged_rejection_ms = now_ms;
        }
        is_due
    }

    pub(crate) fn record_delivery(&mut self, result: &Result<(), String>, now_ms: i64) {
        let since_ms = self.delivery_failure.as_ref().map_or(now_ms, |(since_ms, _)| *since_ms);
        self.delivery_failure = result.as_ref().err().map(|error| (since_ms, error.clone()));
    }

    pub(crate) fn add_storms(&mut self, storms: Vec<StormNotice>) {
        self.storms.extend(storms.into_iter().take(MAX_PENDING_STORMS - self.storms.len()));
    }

    pub(crate) fn report(&self, now_ms: i64) -> Report {
        let (reported, reported_ms) = self.reported_loss;
        let is_due = now_ms - reported_ms >= NOTICE_INTERVAL_MS;
        let mut statistics = self.statistics.clone();
        if let Some((since_ms, error)) = &self.delivery_failure
            && now_ms - since_ms >= DELIVERY_GRACE_MS
            && statistics.spooled > 0
            && statistics.error.is_empty()
        {
            statistics.error = format!("traps cannot be stored, and are waiting on disk: {error}");
        }
        Report {
            statistics,
            storms: self.storms.clone(),
            newly_lost: if is_due { self.statistics.lost - reported } else { 0 },
        }
    }

    /// Records that the worker has stored the latest report.
    pub(crate) fn confirm(&mut self, report: &Report, now_ms: i64) {
        self.storms.drain(..report.storms.len());
        if report.newly_lost > 0 {
            self.reported_loss = (report.statistics.lost, now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: i64 = 1_800_000_000_000;

    #[test]
    fn every_loss_is_reported_once_and_at_most_every_minute() {
        let mut counters = Counters::new(START_MS);
        counters.statistics.lost = 5;
        assert_eq!(counters.report(START_MS).newly_lost, 5);
        let repeated = counters.report(START_MS);
        counters.statistics.lost = 7;
        counters.confirm(&repeated, START_MS);
        assert_eq!((repeated.newly_lost, counters.report(START_MS + 59_999).newly_lost), (5, 0));
        assert_eq!(counters.report(START_MS + 60_000).newly_lost, 2);
    }

    #[test]
    fn a_lasting_delivery_failure_is_an_error() {
        let mut counters = Counters::new(START_MS);
        counters.statistics.spooled = 1;
        counters.record_delivery(&Err("no lease".to_owned()), START_MS);
        counters.record_delivery(&Err("the table is full".to_owned()), START_MS + 59_000);
        assert_eq!(counters.report(START_MS + 59_999).statistics.error, "");
        assert!(counters.report(START_MS + 60_000).statistics.error.ends_with("the table is full"));
        counters.record_delivery(&Ok(()), START_MS + 61_000);
        assert_eq!(counters.report(START_MS + 61_000).statistics.error, "");
    }

    #[test]
    fn rejections_are_logged_at_most_every_minute() {
        let mut counters = Counters::new(START_MS);
        let logged = [0, 1, 59_999, 60_000]
            .map(|ms| counters.reject([10, 0, 0, 1].into(), Rejection::Community, START_MS + ms));
        assert_eq!((logged, counters.statistics.rejected), ([true, false, false, true], 4));
    }
}
