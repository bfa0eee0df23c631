//! Splits a report with long data lists into parts that are committed one after another, so that neither a
//! transaction nor an iteration of the lane's loop grows with the report. The split depends only on the
//! report, so after a failover the next node skips the same parts.

use super::incoming::{Key, sha};
use elpis_agentxml::{Clock, PackedReport};
use jiff::tz::TimeZone;

/// Number of values per part. A report is split if its values outnumber its modules by more than this.
const PART_VALUES: usize = 1_000;

/// Progress through a split report.
#[derive(Debug)]
pub(super) struct Parts {
    /// Key of the whole report. The last part is committed under this key.
    pub(super) report_key: Key,
    /// The part number of each value, in document order. Older values are in earlier parts.
    part_of_value: Vec<u32>,
    current: u32,
    count: u32,
}

impl Parts {
    /// Splits a report. Returns `None` if it is small enough to be processed at once.
    pub(super) fn of(report: &PackedReport, report_key: Key, received: i64) -> Option<Box<Parts>> {
        if report.values() <= report.modules().len() + PART_VALUES {
            return None;
        }
        // Only the order matters, and it must not change with the cluster's time zone.
        let clock = Clock { zone: &TimeZone::UTC, offset_h: 0, received };
        let time = |text: Option<&str>| clock.read(text?).ok();
        let file_time = time(report.attribute("timestamp")).unwrap_or(i64::MAX);
        let items = report.modules().flat_map(|module| module.items());
        // Values with an invalid timestamp go last, so that no later part clears the remark about them.
        let time_of = |own: Option<&str>| own.map_or(file_time, |_| time(own).unwrap_or(i64::MAX));
        let mut by_time: Vec<(i64, usize)> = items.map(|(_, own)| time_of(own)).zip(0..).collect();
        by_time.sort_unstable();
        let (mut part_of_value, mut count) = (vec![0; by_time.len()], 0);
        for part in by_time.chunks(PART_VALUES) {
            part.iter().for_each(|(_, index)| part_of_value[*index] = count);
            count += 1;
        }
        Some(Box::new(Parts { report_key, part_of_value, current: 0, count }))
    }

    /// Returns whether the value with this index in the report belongs to the current part.
    pub(super) fn includes(&self, value: usize) -> bool {
        self.part_of_value.get(value) == Some(&self.current)
    }

    /// Returns the key under which the current part is committed.
    pub(super) fn key(&self) -> Key {
        match self.current + 1 == self.count {
            true => self.report_key,
            false => {
                Key { own: sha(&[&self.report_key.own, b"part", &self.current.to_be_bytes()]), content: None }
            }
        }
    }

    /// Advances to the next part. Returns `false` if the current part was the last.
    pub(super) fn advance(&mut self) -> bool {
        let has_next = self.current + 1 < self.count;
        self.current += u32::from(has_next);
        has_next
    }
}
