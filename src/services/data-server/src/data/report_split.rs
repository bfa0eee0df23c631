//! Splits a report with long data lists into parts that are committed one after another, so that neither a
//! transaction nor an iteration of the lane's loop grows with the report. The split depends only on the
//! report, so after a failover the next node skips the same parts.

use super::incoming::sha256;
use super::report_keys::ReportKeys;
use elpis_agentxml::{PackedReport, TimestampParser};
use jiff::tz::TimeZone;

/// Number of values per part. A report is split if its values outnumber its modules by more than this.
const VALUES_PER_PART: usize = 1_000;

/// Progress through a split report.
#[derive(Debug)]
pub(super) struct ReportParts {
    /// Key of the whole report. The last part is committed under this key.
    pub(super) report_key: ReportKeys,
    /// The part number of each value, in document order. Older values are in earlier parts.
    part_of_value: Vec<u32>,
    current: u32,
    count: u32,
}

impl ReportParts {
    /// Splits a report. Returns `None` if it is small enough to be processed at once.
    pub(super) fn split(
        report: &PackedReport,
        report_key: ReportKeys,
        received: i64,
    ) -> Option<Box<ReportParts>> {
        if report.value_count() <= report.modules().len() + VALUES_PER_PART {
            return None;
        }
        // Only the order matters, and it must not change with the cluster's time zone.
        let clock = TimestampParser { zone: &TimeZone::UTC, offset_h: 0, received };
        let time = |text: Option<&str>| clock.parse(text?).ok();
        let report_time = time(report.attribute("timestamp")).unwrap_or(i64::MAX);
        let items = report.modules().flat_map(|module| module.items());
        // Values with an invalid timestamp go last, so that no later part clears the remark about them.
        let time_of =
            |timestamp: Option<&str>| timestamp.map_or(report_time, |_| time(timestamp).unwrap_or(i64::MAX));
        let mut by_time: Vec<(i64, usize)> =
            items.map(|(_, timestamp)| time_of(timestamp)).zip(0..).collect();
        by_time.sort_unstable();
        let (mut part_of_value, mut count) = (vec![0; by_time.len()], 0);
        for part in by_time.chunks(VALUES_PER_PART) {
            part.iter().for_each(|(_, index)| part_of_value[*index] = count);
            count += 1;
        }
        Some(Box::new(ReportParts { report_key, part_of_value, current: 0, count }))
    }

    /// Returns whether the value with this index in the report belongs to the current part.
    pub(super) fn includes(&self, value: usize) -> bool {
        self.part_of_value.get(value) == Some(&self.current)
    }

    pub(super) fn is_last(&self) -> bool {
        self.current + 1 == self.count
    }

    /// Returns the key under which the current part is committed.
    pub(super) fn key(&self) -> ReportKeys {
        match self.is_last() {
            true => self.report_key,
            false => ReportKeys {
                unique: sha256(&[&self.report_key.unique, b"part", &self.current.to_be_bytes()]),
                content: None,
                ..self.report_key
            },
        }
    }

    /// Advances to the next part. Returns `false` if the current part was the last.
    pub(super) fn advance(&mut self) -> bool {
        let has_next = self.current + 1 < self.count;
        self.current += u32::from(has_next);
        has_next
    }
}
