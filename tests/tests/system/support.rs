//! Clusters, packages and clients shared by the tests.

use std::path::PathBuf;
use std::sync::{Condvar, Mutex, PoisonError};

pub(crate) mod debian;
pub(crate) mod dev;
#[path = "../../../src/console/tests/console/support/driver.rs"]
pub(crate) mod driver;
#[path = "../../../src/database/src/backup/minio.rs"]
pub(crate) mod minio;
pub(crate) mod mysql;
pub(crate) mod network;
pub(crate) mod recorder;
pub(crate) mod snmptrap;
#[path = "../../../src/database/src/backup/sshd.rs"]
pub(crate) mod sshd;
pub(crate) mod terminal;
#[path = "../../../src/console/tests/console/support/trust.rs"]
pub(crate) mod trust;
pub(crate) mod web;
pub(crate) mod writers;

/// Returns the repository root. Tests run in their crate's directory. A compiled-in path would point to the
/// checkout that built the test, which may be a different one.
pub(crate) fn root() -> PathBuf {
    std::fs::canonicalize("..").unwrap()
}

/// Decodes Base64, ignoring padding and whitespace.
pub(crate) fn decode_base64(text: &str) -> Vec<u8> {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits: Vec<usize> = text.chars().filter_map(|c| DIGITS.find(c)).collect();
    let decode_group = |four: &[usize]| {
        let n = four.iter().enumerate().fold(0, |n, (i, d)| n | d << (18 - 6 * i));
        [n >> 16, n >> 8, n].map(|n| u8::try_from(n & 0xff).unwrap())[..four.len() - 1].to_vec()
    };
    digits.chunks(4).flat_map(decode_group).collect()
}

static BUSY: Mutex<bool> = Mutex::new(false);
static FREE: Condvar = Condvar::new();

/// Exclusive permission to start a cluster or an emulated machine. Two at once would slow each other down,
/// and their network namespace names would collide. This is not a `MutexGuard` because a test may end on a
/// different thread than it started on.
pub(crate) struct ExclusiveGuard(());

/// Waits for the lock and acquires it.
pub(crate) fn lock_exclusive() -> ExclusiveGuard {
    let busy = BUSY.lock().unwrap_or_else(PoisonError::into_inner);
    *FREE.wait_while(busy, |busy| *busy).unwrap_or_else(PoisonError::into_inner) = true;
    ExclusiveGuard(())
}

impl Drop for ExclusiveGuard {
    fn drop(&mut self) {
        *BUSY.lock().unwrap_or_else(PoisonError::into_inner) = false;
        FREE.notify_one();
    }
}
