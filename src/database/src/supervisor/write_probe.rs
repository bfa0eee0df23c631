//! The write probe. While the server is the primary, the supervisor writes a row twice a second to check that
//! it accepts writes.

use super::Supervisor;
use crate::probe_writes::{Purpose, Written};
use std::time::Duration;
use tokio::time::Instant;

/// Interval between probes. A probe fails after `PROBE_TIMEOUT` unless commits are waiting for an
/// acknowledgement.
const PROBE: Duration = Duration::from_millis(500);
const PROBE_LIMIT: Duration = Duration::from_millis(400);

#[derive(Default)]
pub(super) struct Probe {
    asked: Option<Instant>,
    answered: Option<Instant>,
    /// Whether the last probe returned an error.
    failed: bool,
}

impl Probe {
    fn waits(&self) -> bool {
        self.asked.is_some() && self.answered.is_none()
    }

    /// Returns whether the server accepts writes or is merely waiting for an acknowledgement.
    pub(super) fn good(&self, waits_for_acknowledgement: bool) -> bool {
        let late = self.asked.is_some_and(|asked| asked.elapsed() > PROBE_LIMIT);
        waits_for_acknowledgement || !(self.failed || (self.waits() && late))
    }
}

impl Supervisor {
    /// Handles the result of a write that was acknowledged or failed.
    pub(super) fn take(&mut self, slot: u16, written: Written) {
        let Some(Written { purpose, turn, done }) = self.rows.ended(slot, written) else { return };
        if done.is_ok() {
            self.stuck = None;
        }
        if purpose == Purpose::Probe {
            (self.probe.answered, self.probe.failed) = (Some(Instant::now()), done.is_err());
        }
        if let Err(error) = done {
            tracing::debug!(%error, ?purpose, "probe write failed");
            return;
        }
        match purpose {
            Purpose::Fence { epoch } if turn == self.turn => self.memory.fenced = Some(epoch),
            Purpose::Heartbeat if turn == self.turn => {
                self.memory.dropped = self.memory.blocked.clone().unwrap_or_default();
                self.memory.synced = self.local.semi_master;
            }
            _ => {}
        }
    }

    /// Starts a probe if one is due and the server is the primary.
    pub(super) fn probe(&mut self) {
        if self.memory.leading.is_none() || self.known.is_none() {
            self.probe = Probe::default();
            return;
        }
        let waits = self.probe.waits();
        if !waits && self.probe.asked.is_none_or(|asked| asked.elapsed() >= PROBE) {
            (self.probe.asked, self.probe.answered) = (Some(Instant::now()), None);
            if let Err(error) = self.rows.write(Purpose::Probe, 0, &[]) {
                tracing::warn!(%error, "failed to start the write probe");
            }
        }
    }
}
