//! The keys that a process holds in memory.

use super::columns::SecretColumn;
use crate::Store;
use aws_lc_rs::hmac;
use elpis_secrets::{DataKey, WrappingKey};
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

const WARNING_INTERVAL: Duration = Duration::from_secs(600);

tokio::task_local! {
    /// The cache of the store whose connection is in use. `run!` sets it, because commands get only a connection.
    pub(crate) static KEY_CACHE: Arc<KeyCache>;
}

/// The wrapping key, and the data keys that it has unwrapped. An ID always means the same key, so none goes stale.
#[derive(Default)]
pub(crate) struct KeyCache {
    keys: RwLock<Keys>,
    placeholder_key: OnceLock<hmac::Key>,
    last_warning: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Keys {
    wrapping: Option<WrappingKey>,
    data: HashMap<String, Arc<DataKey>>,
}

impl KeyCache {
    /// Returns the cache of the store whose connection is in use.
    pub(crate) fn current() -> Result<Arc<KeyCache>, sqlx::Error> {
        KEY_CACHE.try_with(Arc::clone).map_err(|_| {
            sqlx::Error::Configuration(
                "credentials were accessed on a connection that is not the store's".into(),
            )
        })
    }

    pub(crate) fn wrapping_key(&self) -> Option<WrappingKey> {
        self.keys.read().wrapping.clone()
    }

    pub(super) fn get(&self, id: &str) -> Option<Arc<DataKey>> {
        self.keys.read().data.get(id).cloned()
    }

    /// Unwraps and caches a data key. Returns `None` if another cluster has wrapped it.
    pub(super) fn add_wrapped(&self, id: &str, wrapped: &str) -> Option<Arc<DataKey>> {
        let mut keys = self.keys.write();
        let key =
            DataKey::from_wrapped(wrapped, keys.wrapping.as_ref()?).ok().filter(|key| key.id() == id)?;
        let key = Arc::new(key);
        keys.data.insert(id.to_owned(), key.clone());
        Some(key)
    }

    /// Logs an unreadable value, at a limited rate because some are read every second.
    pub(super) fn warn_unreadable(&self, column: &SecretColumn, row: &str) {
        let mut last = self.last_warning.lock();
        if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(
                table = column.table,
                column = column.column,
                row,
                "a stored credential cannot be decrypted; `elpis secret status` lists those affected"
            );
        }
    }

    /// Returns a digest of a stored value and its location that only this process can compute.
    pub(super) fn digest(
        &self,
        column: &SecretColumn,
        row: &str,
        stored: &str,
    ) -> Result<String, sqlx::Error> {
        let key = match self.placeholder_key.get() {
            Some(key) => key,
            None => {
                let key = hmac::Key::generate(hmac::HMAC_SHA256, &aws_lc_rs::rand::SystemRandom::new())
                    .map_err(|_| std::io::Error::other("no random numbers are available"))?;
                self.placeholder_key.get_or_init(|| key)
            }
        };
        let message = serde_json::json!([column.table, column.column, row, stored]).to_string();
        Ok(hex::encode(&hmac::sign(key, message.as_bytes()).as_ref()[..16]))
    }
}

impl Store {
    /// Sets the cluster's key, which wraps the data keys. Without it, encrypted credentials are unreadable.
    pub fn set_wrapping_key(&self, key: [u8; 32]) {
        let wrapping = Some(WrappingKey::from_bytes(key));
        let mut keys = self.0.key_cache.keys.write();
        if keys.wrapping != wrapping {
            *keys = Keys { wrapping, data: HashMap::new() };
        }
    }
}
