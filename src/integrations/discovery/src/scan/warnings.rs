//! Collects the warnings of a scan. One cause usually affects many addresses, so each is listed once.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

const MAX_WARNINGS: usize = 20;

/// The affected addresses, by message.
#[derive(Default)]
pub(super) struct Warnings(Mutex<BTreeMap<String, BTreeSet<IpAddr>>>);

impl Warnings {
    pub(super) fn add(&self, address: IpAddr, message: &str) {
        let message = message.replace(&format!("\"{address}\""), "the address");
        let mut warnings = self.0.lock();
        if warnings.len() < MAX_WARNINGS || warnings.contains_key(&message) {
            warnings.entry(message).or_default().insert(address);
        }
    }

    pub(super) fn to_list(&self) -> Vec<String> {
        let format = |(message, addresses): (&String, &BTreeSet<IpAddr>)| {
            Some(match (addresses.first()?, addresses.len()) {
                (first, 1) => format!("{first}: {message}"),
                (first, count) => format!("{first} and {} more: {message}", count - 1),
            })
        };
        self.0.lock().iter().filter_map(format).collect()
    }
}
