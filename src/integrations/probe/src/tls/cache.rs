//! Keeps objects that are too expensive to create for every handshake.

use openssl::sha::Sha256;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const MAX_ENTRIES: usize = 1024;
/// Time after which an entry is replaced, so that changes to the system's authorities take effect.
const LIFETIME: Duration = Duration::from_secs(300);

pub(super) type Digest = [u8; 32];

/// Returns a key that identifies a sequence of values.
pub(super) fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Digest {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update(&part.len().to_le_bytes());
        hash.update(part);
    }
    hash.finish()
}

pub(super) struct Cache<T>(Mutex<BTreeMap<Digest, (T, Instant)>>);

impl<T: Clone> Cache<T> {
    pub(super) const fn new() -> Cache<T> {
        Cache(Mutex::new(BTreeMap::new()))
    }

    pub(super) fn get_or_create(
        &self,
        key: Digest,
        create: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let mut entries = self.0.lock();
        if let Some((value, _)) = entries.get(&key).filter(|(_, created)| created.elapsed() < LIFETIME) {
            return Ok(value.clone());
        }
        let value = create()?;
        entries.retain(|_, (_, created)| created.elapsed() < LIFETIME);
        if entries.len() >= MAX_ENTRIES {
            entries.pop_first();
        }
        entries.insert(key, (value.clone(), Instant::now()));
        Ok(value)
    }
}
