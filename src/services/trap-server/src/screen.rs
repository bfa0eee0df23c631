//! Decides which datagrams become traps: decodes them, attributes them to their device, and applies the storm limit.
//! Performs no I/O.

use crate::counters::Counters;
use crate::decoder::{Decoder, Notification, Policy};
use crate::storm::StormGuard;
use crate::usm::{AnyError, Refusal};
use bytes::Bytes;
use elpis_monitor::site::qualify;
use elpis_monitor::trap::{Trap, TrapFilter, TrustedRelays, is_filtered};
use std::net::IpAddr;
use std::time::Instant;

/// The state for the senders of one network.
pub(crate) struct Screen {
    decoder: Decoder,
    pub(crate) storms: StormGuard,
    relays: TrustedRelays,
}

/// What becomes of a datagram.
pub(crate) enum Verdict {
    /// The trap is from this device. An inform must not be acknowledged before it is committed.
    Accepted(Box<Notification>, IpAddr),
    /// There is no trap, but maybe a reply.
    Dropped(Option<Bytes>),
}

impl Screen {
    pub(crate) fn new() -> Result<Screen, AnyError> {
        Ok(Screen {
            decoder: Decoder::new()?,
            storms: StormGuard::default(),
            relays: TrustedRelays::default(),
        })
    }

    pub(crate) fn configure(&mut self, policy: Policy) {
        self.storms.configure(policy.settings.storm_limit, policy.settings.storm_window_s);
        self.relays.clone_from(&policy.settings.trusted_relays);
        self.decoder.configure(policy);
    }

    /// `counters` is called only after the decoding, so it may take a lock.
    pub(crate) fn examine<C: std::ops::DerefMut<Target = Counters>>(
        &mut self,
        (data, mut source, received_ms): (&Bytes, IpAddr, i64),
        counters: impl FnOnce() -> C,
    ) -> Verdict {
        let mut notification = match self.decoder.decode(data, source, received_ms) {
            Ok(notification) => notification,
            Err(Refusal { reason, report }) => {
                if let Some(reason) = reason
                    && counters().reject(source, reason, received_ms)
                {
                    let reason = reason.name();
                    tracing::warn!(%source, reason, "rejected a datagram; others are only counted for a minute");
                }
                return Verdict::Dropped(report);
            }
        };
        // The storm of one device must not silence the others behind its relay.
        let trap = &mut notification.trap;
        while let Some(device) = trap.named_device().filter(|_| self.relays.contains(&trap.source)) {
            trap.attribute_to(device);
            source = device;
        }
        // Only valid traps count, so that forged datagrams cannot silence a device.
        if !self.storms.admit(source, received_ms) {
            counters().statistics.storm_dropped += 1;
            return Verdict::Dropped(None);
        }
        counters().statistics.received += 1;
        Verdict::Accepted(Box::new(notification), source)
    }
}

/// Returns the traps that no filter discards, including all that are not examined by the deadline. The filters see
/// the sources with their site, if they have one.
pub fn discard_filtered(
    filters: &[TrapFilter],
    site: &str,
    mut traps: Vec<Trap>,
    deadline: Instant,
) -> Vec<Trap> {
    let mut count = 0_u64;
    traps.retain(|trap| {
        let is_late = Instant::now() >= deadline;
        count += u64::from(is_late);
        let qualified = (!site.is_empty() && !filters.is_empty())
            .then(|| Trap { source: qualify(&trap.source, site), ..trap.clone() });
        is_late || !is_filtered(filters, qualified.as_ref().unwrap_or(trap))
    });
    if count > 0 {
        tracing::warn!(
            count,
            "storing traps unfiltered, because the trap filters are too slow; simplify them"
        );
    }
    traps
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::Pattern;
    use std::time::Duration;

    #[test]
    fn traps_are_not_filtered_after_the_deadline() {
        let filters =
            [TrapFilter { pattern: Pattern::case_insensitive("lab@a".to_owned()), ..TrapFilter::default() }];
        let remaining = |time: Duration| {
            let traps = vec![Trap { source: "lab".to_owned(), ..Trap::default() }];
            discard_filtered(&filters, "a", traps, Instant::now() + time).len()
        };
        assert_eq!((remaining(Duration::from_secs(600)), remaining(Duration::ZERO)), (0, 1));
    }
}
