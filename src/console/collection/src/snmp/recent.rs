//! Holds recently browsed devices in memory until their checks are selected, so that their credentials are never sent
//! back to the browser.

use super::service::Device;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const MAX_DEVICES: usize = 32;
const LIFETIME: Duration = Duration::from_secs(30 * 60);

/// The devices, oldest first.
static RECENT: Mutex<VecDeque<Entry>> = Mutex::new(VecDeque::new());

struct Entry {
    key: String,
    user: String,
    device: Arc<Device>,
}

/// Stores a device under a random key, for [`LIFETIME`] or until newer ones displace it.
pub(super) fn insert(key: String, user: &str, device: Arc<Device>) {
    let mut recent = entries();
    if recent.len() >= MAX_DEVICES {
        recent.pop_front();
    }
    recent.push_back(Entry { key: key.clone(), user: user.to_owned(), device });
    tokio::spawn(async move {
        tokio::time::sleep(LIFETIME).await;
        entries().retain(|entry| entry.key != key);
    });
}

/// Returns the device with this key, if `user` has browsed it.
pub(super) fn find(key: &str, user: &str) -> Option<Arc<Device>> {
    entries().iter().find(|entry| entry.key == key && entry.user == user).map(|entry| entry.device.clone())
}

fn entries() -> MutexGuard<'static, VecDeque<Entry>> {
    RECENT.lock()
}
