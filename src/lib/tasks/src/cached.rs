//! A value that is read again only when the configuration changes.

use crate::pace::RESYNC_INTERVAL;
use tokio::sync::watch;
use tokio::time::Instant;

/// A cache for one value, which is valid until the configuration changes, and for a minute at most.
#[derive(Debug)]
pub struct Cached<T> {
    changes: watch::Receiver<()>,
    entry: Option<(Instant, T)>,
}

impl<T> Cached<T> {
    pub(crate) fn new(changes: watch::Receiver<()>) -> Cached<T> {
        Cached { changes, entry: None }
    }

    /// Forgets the value.
    pub fn clear(&mut self) {
        self.entry = None;
    }

    /// Returns the value. Awaits `read` only if the cached one is no longer valid. Cancel-safe.
    ///
    /// # Errors
    /// The error of `read`, which is not cached.
    pub async fn get<E>(&mut self, read: impl Future<Output = Result<T, E>>) -> Result<&T, E> {
        self.get_while(read, |_| true).await
    }

    /// Like [`Cached::get`], but reuses a value only if it shows that its feature is unused. This suits state that services
    /// write, but only for objects that a command has created.
    ///
    /// # Errors
    /// The error of `read`, which is not cached.
    pub async fn get_while<E>(
        &mut self,
        read: impl Future<Output = Result<T, E>>,
        is_unused: fn(&T) -> bool,
    ) -> Result<&T, E> {
        let is_changed = self.changes.borrow_and_update().has_changed();
        let entry = match self.entry.take() {
            Some(entry) if !is_changed && entry.0.elapsed() < RESYNC_INTERVAL && is_unused(&entry.1) => entry,
            _ => (Instant::now(), read.await?),
        };
        Ok(&self.entry.insert(entry).1)
    }
}
