//! Holds values in memory between the steps of a form, so that their secrets are never sent back to the browser.

use elpis_console_core::auth::secrets::random_hex;
use elpis_console_core::http::error::ApiError;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const LIFETIME: Duration = Duration::from_secs(30 * 60);

pub(crate) struct Recent<T> {
    capacity: usize,
    /// Oldest first.
    entries: Mutex<VecDeque<Entry<T>>>,
}

struct Entry<T> {
    key: String,
    user: String,
    value: Arc<T>,
}

impl<T: Send + Sync + 'static> Recent<T> {
    pub(crate) const fn new(capacity: usize) -> Recent<T> {
        Recent { capacity, entries: Mutex::new(VecDeque::new()) }
    }

    /// Stores a value for [`LIFETIME`] or until newer ones displace it, and returns its random key.
    pub(crate) fn insert(&'static self, user: &str, value: Arc<T>) -> Result<String, ApiError> {
        let key = random_hex().map_err(|error| ApiError::internal(error.to_string()))?;
        let mut entries = self.entries.lock();
        if entries.len() >= self.capacity {
            entries.pop_front();
        }
        entries.push_back(Entry { key: key.clone(), user: user.to_owned(), value });
        let expiring = key.clone();
        tokio::spawn(async move {
            tokio::time::sleep(LIFETIME).await;
            self.entries.lock().retain(|entry| entry.key != expiring);
        });
        Ok(key)
    }

    /// Returns the value with this key, if it was stored for `user`.
    pub(crate) fn find(&self, key: &str, user: &str) -> Option<Arc<T>> {
        let entries = self.entries.lock();
        entries.iter().find(|entry| entry.key == key && entry.user == user).map(|entry| entry.value.clone())
    }
}
