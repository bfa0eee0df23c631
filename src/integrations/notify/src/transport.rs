//! The interface between the dispatcher and the channel types.

use crate::Notification;
use elpis_i18n::Language;
use elpis_panics::{Panicked, isolate};
use futures_util::future::BoxFuture;
use std::fmt::Debug;
use std::time::Duration;
use tokio::time::timeout;

/// Last-resort timeout for one attempt. Every network step inside it has a much shorter one.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(600);

/// Delivers notifications to one channel. Keep it between attempts: it remembers rate limits and failing servers.
pub trait Transport: Debug + Send + Sync {
    /// How the dispatcher has to treat this channel.
    fn properties(&self) -> Properties;

    /// Checks whether sending can start, without sending anything. This keeps a notification from being marked as a
    /// possible repeat when the receiver was not even reachable. Calling it before [`Transport::send`] is optional.
    fn ready(&self) -> BoxFuture<'_, Result<(), Outcome>> {
        Box::pin(async { Ok(()) })
    }

    /// Makes one delivery attempt. `pending` limits it to the recipients that an earlier attempt missed; empty means all.
    fn send<'a>(&'a self, notification: &'a Notification, pending: &'a [String]) -> BoxFuture<'a, Outcome>;
}

/// Properties of a channel type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Properties {
    /// Notifications that may be sent at the same time.
    pub concurrency: usize,
    /// A notification that may have been delivered must not be sent again automatically.
    pub at_most_once: bool,
    /// The channel shows [`Notification::curves`].
    pub shows_graphs: bool,
}

impl Default for Properties {
    fn default() -> Properties {
        Properties { concurrency: 1, at_most_once: false, shows_graphs: false }
    }
}

/// The result of a delivery attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The receiver accepted the notification, with this response.
    Sent(String),
    /// Some recipients have the notification, and these others will not get it.
    Partial {
        /// The server's responses.
        reason: String,
        /// The addresses or numbers; not empty.
        missed: Vec<String>,
    },
    /// A transient failure.
    Retry(Retry),
    /// A permanent failure, with its reason.
    Failed(String),
    /// The notification was not delivered because of its size. Its problems may fit into several smaller ones.
    TooLarge {
        /// Who refused it.
        reason: String,
        /// The number of notifications to try instead.
        parts: usize,
    },
    /// The notification may have been delivered, and must not be sent again automatically.
    Unknown {
        /// Why the result is unknown.
        reason: String,
        /// Recipients that may not have it; empty means all.
        pending: Vec<String>,
    },
}

/// A transient failure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Retry {
    /// Why the attempt failed.
    pub reason: String,
    /// The notification may have been delivered nevertheless.
    pub maybe_delivered: bool,
    /// The delay that the receiver asked for.
    pub after: Option<Duration>,
    /// Recipients that do not have it yet; empty means the same as in this attempt.
    pub pending: Vec<String>,
}

impl Outcome {
    /// A rejection by a receiver that does not say how much it accepts.
    pub fn too_large(reason: impl Into<String>) -> Outcome {
        Outcome::TooLarge { reason: reason.into(), parts: 2 }
    }

    /// A transient failure in which nothing was delivered.
    pub fn unsent(reason: impl Into<String>) -> Outcome {
        Outcome::Retry(Retry { reason: reason.into(), ..Retry::default() })
    }

    /// A transient failure after which the notification may have been delivered.
    pub fn unconfirmed(reason: impl Into<String>) -> Outcome {
        Outcome::Retry(Retry { reason: reason.into(), maybe_delivered: true, ..Retry::default() })
    }
}

/// Returns the recipients that are pending. If none is, because this is the first attempt or the channel was edited,
/// returns all.
pub(crate) fn select_pending<T>(all: &[T], is_pending: impl Fn(&T) -> bool) -> Vec<&T> {
    let pending: Vec<&T> = all.iter().filter(|one| is_pending(one)).collect();
    if pending.is_empty() { all.iter().collect() } else { pending }
}

/// Sends in the channel's language, and turns a hang or a panic into a failed attempt. Outcomes are stored, so
/// transports do not translate them.
#[derive(Debug)]
pub(crate) struct Guarded<T>(pub(crate) T, pub(crate) Language);

pub(crate) async fn guard<T>(attempt: impl Future<Output = T>) -> Result<T, String> {
    match timeout(ATTEMPT_TIMEOUT, isolate(attempt)).await {
        Ok(Ok(result)) => Ok(result),
        Ok(Err(Panicked)) => Err("the attempt ended with an internal error; see the worker's log".to_owned()),
        Err(_) => Err(format!("the attempt did not finish within {} s", ATTEMPT_TIMEOUT.as_secs())),
    }
}

impl<T: Transport> Transport for Guarded<T> {
    fn properties(&self) -> Properties {
        self.0.properties()
    }

    fn ready(&self) -> BoxFuture<'_, Result<(), Outcome>> {
        Box::pin(async { guard(async { self.0.ready().await }).await.map_err(Outcome::unsent)? })
    }

    fn send<'a>(&'a self, notification: &'a Notification, pending: &'a [String]) -> BoxFuture<'a, Outcome> {
        Box::pin(async {
            match guard(self.1.scope(async { self.0.send(notification, pending).await })).await {
                Ok(outcome) => outcome,
                Err(reason) if self.properties().at_most_once => {
                    Outcome::Unknown { reason, pending: Vec::new() }
                }
                Err(reason) => Outcome::unconfirmed(reason),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Panicking;

    impl Transport for Panicking {
        fn properties(&self) -> Properties {
            Properties::default()
        }

        fn send<'a>(&'a self, _: &'a Notification, _: &'a [String]) -> BoxFuture<'a, Outcome> {
            panic!("a bug")
        }
    }

    #[tokio::test]
    async fn a_panic_is_a_failed_attempt() {
        let outcome = Guarded(Panicking, Language::ENGLISH).send(&Notification::default(), &[]).await;
        assert!(matches!(outcome, Outcome::Retry(Retry { maybe_delivered: true, .. })), "{outcome:?}");
    }
}
