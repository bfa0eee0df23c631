//! The deadline for every request body on the TLS port. Received data extends it, so that a large upload may take as
//! long as it needs, while a body that stalls or trickles in cannot hold a connection.

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep};
use tokio_util::sync::CancellationToken;

/// How long the console waits for a body of which nothing has arrived.
const INITIAL_ALLOWANCE: Duration = Duration::from_secs(20);
/// The longest pause, however much has arrived.
const MAX_ALLOWANCE: Duration = Duration::from_secs(120);
/// The time that each received byte adds, which makes the minimum rate 1 kB/s.
const TIME_PER_BYTE: Duration = Duration::from_millis(1);

/// Returns the allowance that remains after waiting for `bytes`.
fn remaining_allowance(allowance: Duration, waited: Duration, bytes: usize) -> Duration {
    let added = TIME_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
    (allowance.saturating_sub(waited) + added).min(MAX_ALLOWANCE)
}

/// A request body that signals when the client has kept its reader waiting for too long. Time that the reader spends on
/// other work does not count.
pub(super) struct DeadlineBody {
    inner: Body,
    allowance: Duration,
    /// When the current wait began, and its timer.
    wait: Option<(Instant, Pin<Box<Sleep>>)>,
    expired: CancellationToken,
}

impl DeadlineBody {
    /// Wraps a body. The caller must close the connection when `expired` is cancelled. The reader gets no error before
    /// that, because it would answer with a status that tells clients not to retry.
    pub(super) fn new(inner: Body, expired: CancellationToken) -> DeadlineBody {
        DeadlineBody { inner, allowance: INITIAL_ALLOWANCE, wait: None, expired }
    }
}

impl HttpBody for DeadlineBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let DeadlineBody { inner, allowance, wait, expired } = self.get_mut();
        let polled = Pin::new(inner).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            let waited = wait.take().map_or(Duration::ZERO, |(start, _)| start.elapsed());
            *allowance = remaining_allowance(*allowance, waited, frame.data_ref().map_or(0, Bytes::len));
        } else if polled.is_pending() {
            let (_, timer) =
                wait.get_or_insert_with(|| (Instant::now(), Box::pin(tokio::time::sleep(*allowance))));
            if timer.as_mut().poll(context).is_ready() {
                expired.cancel();
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_minimum_rate_sustains_the_allowance() {
        let after_an_hour = |bytes_per_second: usize| {
            (0..3600).fold(INITIAL_ALLOWANCE, |allowance, _| {
                remaining_allowance(allowance, Duration::from_secs(1), bytes_per_second)
            })
        };
        assert!(after_an_hour(900) < Duration::from_secs(1));
        assert_eq!([1000, 1 << 20].map(after_an_hour), [INITIAL_ALLOWANCE, MAX_ALLOWANCE]);
    }
}
