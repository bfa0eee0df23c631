//! The write probe. While the server is the primary, the database supervisor writes a row twice a second to
//! check that it accepts writes.

use super::Supervisor;
use crate::probe_writes::{WritePurpose, WriteResult};
use std::time::Duration;
use tokio::time::Instant;

/// Interval between probes. A probe fails after `PROBE_TIMEOUT` unless commits are waiting for an
/// acknowledgement, or others are completing.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

#[derive(Default)]
pub(super) struct WriteProbe {
    started: Option<Instant>,
    completed: Option<Instant>,
    /// Whether the last probe returned an error.
    failed: bool,
    /// The position of the binary log, and when it last advanced.
    position: Option<u64>,
    advanced: Option<Instant>,
}

impl WriteProbe {
    fn is_pending(&self) -> bool {
        self.started.is_some() && self.completed.is_none()
    }

    /// Records the position of the binary log. While it advances, a late probe means that the server is busy, which a
    /// failover would only make worse.
    pub(super) fn record_position(&mut self, position: u64, now: Instant) {
        if self.position.replace(position).is_some_and(|before| position > before) {
            self.advanced = Some(now);
        }
    }

    /// Returns whether the server accepts writes or is merely waiting for an acknowledgement.
    pub(super) fn is_healthy(&self, waits_for_acknowledgement: bool, now: Instant) -> bool {
        let late = self.started.max(self.advanced).is_some_and(|since| now - since > PROBE_TIMEOUT);
        waits_for_acknowledgement || !(self.failed || (self.is_pending() && late))
    }
}

impl Supervisor {
    /// Returns whether a result only confirms what has been reported, so that it needs no poll of its own.
    pub(super) fn is_expected(&self, result: &WriteResult) -> bool {
        let is_healthy = self.local.writable && self.stuck_since.is_none();
        is_healthy && result.purpose == WritePurpose::Probe && result.outcome.is_ok()
    }

    /// Handles the result of a write that was acknowledged or failed.
    pub(super) fn handle_write_result(&mut self, slot: u16, result: WriteResult) {
        let Some(WriteResult { purpose, round, outcome }) = self.writer.complete(slot, result) else {
            return;
        };
        if outcome.is_ok() {
            self.stuck_since = None;
        }
        if purpose == WritePurpose::Probe {
            (self.probe.completed, self.probe.failed) = (Some(Instant::now()), outcome.is_err());
        }
        if let Err(error) = outcome {
            tracing::debug!(%error, ?purpose, "probe write failed");
            return;
        }
        match purpose {
            WritePurpose::Fence { epoch } if round == self.write_round => self.memory.fenced = Some(epoch),
            WritePurpose::Heartbeat if round == self.write_round => {
                self.memory.dropped = self.memory.blocked.clone().unwrap_or_default();
                self.memory.synced = self.local.semi_master;
            }
            _ => {}
        }
    }

    /// Starts a probe if one is due and the server is the primary.
    pub(super) fn run_write_probe(&mut self) {
        if self.memory.leading.is_none() || self.observed_instance.is_none() {
            self.probe = WriteProbe::default();
            return;
        }
        let is_pending = self.probe.is_pending();
        if !is_pending && self.probe.started.is_none_or(|started| started.elapsed() >= PROBE_INTERVAL) {
            (self.probe.started, self.probe.completed) = (Some(Instant::now()), None);
            if let Err(error) = self.writer.write(WritePurpose::Probe, 0, &[]) {
                tracing::warn!(%error, "failed to start the write probe");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_probe_counts_only_while_no_other_commit_completes() {
        let mut now = Instant::now();
        let mut probe = WriteProbe { started: Some(now), ..WriteProbe::default() };
        for (position, is_healthy) in [(7, false), (8, true), (9, true), (9, false)] {
            now += Duration::from_secs(1);
            probe.record_position(position, now);
            assert_eq!(probe.is_healthy(false, now), is_healthy, "at position {position}");
        }
        probe.failed = true;
        probe.record_position(10, now);
        assert!(!probe.is_healthy(false, now));
    }
}
