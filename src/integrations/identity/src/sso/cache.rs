//! A cache for providers' metadata. It also limits how often anonymous visitors can cause a download.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// Maximum number of URLs. More than that are reached only through repeated changes of the settings.
const MAX_ENTRIES: usize = 100;
/// How long a failed download is not repeated, in seconds.
const RETRY_DELAY_S: u64 = 5;

#[derive(Debug)]
struct Entry<T> {
    /// The latest value, with the time of its download.
    value: Option<(i64, Arc<T>)>,
    /// The latest error, with the time at which it occurred.
    error: Option<(tokio::time::Instant, String)>,
}

/// Downloaded and parsed documents, by URL.
#[derive(Debug)]
pub struct Cache<T> {
    entries: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Entry<T>>>>>,
}

impl<T> Default for Cache<T> {
    fn default() -> Cache<T> {
        Cache { entries: Mutex::default() }
    }
}

impl<T> Cache<T> {
    /// Returns the cached value if it is younger than `max_age_s`, and otherwise awaits `download`. Concurrent
    /// callers share one download, and a failure does not remove the cached value.
    pub(crate) async fn get(
        &self,
        url: &str,
        max_age_s: i64,
        now: i64,
        download: impl Future<Output = Result<T, String>>,
    ) -> Result<Arc<T>, String> {
        let entry = self.entry(url);
        let mut entry = entry.lock().await;
        if let Some((time, value)) = &entry.value
            && (now - time).abs() < max_age_s
        {
            return Ok(value.clone());
        }
        if let Some((time, error)) = &entry.error
            && time.elapsed().as_secs() < RETRY_DELAY_S
        {
            return Err(error.clone());
        }
        let result = download.await.map(Arc::new);
        match &result {
            Ok(value) => *entry = Entry { value: Some((now, value.clone())), error: None },
            Err(error) => entry.error = Some((tokio::time::Instant::now(), error.clone())),
        }
        result
    }

    fn entry(&self, url: &str) -> Arc<tokio::sync::Mutex<Entry<T>>> {
        let mut entries = self.entries.lock();
        if entries.len() >= MAX_ENTRIES && !entries.contains_key(url) {
            entries.clear();
        }
        let new_entry = || Arc::new(tokio::sync::Mutex::new(Entry { value: None, error: None }));
        entries.entry(url.to_owned()).or_insert_with(new_entry).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn downloads_again_only_when_the_value_is_too_old() {
        let cache = Cache::default();
        let get = async |max_age_s, now, result: Result<u8, &str>| {
            let download = async { result.map_err(str::to_owned) };
            cache.get("url", max_age_s, now, download).await.map(|value| *value)
        };
        assert_eq!(get(60, 0, Ok(1)).await, Ok(1));
        assert_eq!(get(60, 59, Ok(2)).await, Ok(1));
        assert_eq!(get(60, 60, Ok(3)).await, Ok(3));
        assert_eq!(get(0, 61, Err("down")).await, Err("down".to_owned()));
        assert_eq!(get(0, 61, Ok(4)).await, Err("down".to_owned()), "no immediate retry");
        assert_eq!(get(60, 61, Ok(5)).await, Ok(3), "a failed refresh leaves the value");
    }
}
