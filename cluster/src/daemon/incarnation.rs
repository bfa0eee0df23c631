//! Incarnation counters, one per role. A counter is synced to disk before its value is issued, so two
//! processes of a role never write under the same incarnation.

use elpis_node_api::Role;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Version of the file format.
const FILE: u32 = 1;

#[derive(serde::Serialize, serde::Deserialize)]
struct Stored {
    version: u32,
    counters: BTreeMap<Role, u64>,
}

/// The persistent incarnation counters of this node.
#[derive(Debug)]
pub struct Incarnations {
    path: PathBuf,
    counters: BTreeMap<Role, u64>,
    /// Lower bound: only numbers above it are issued.
    base: u64,
}

impl Incarnations {
    /// Reads `incarnations.json` in the given directory. A missing file means a new node.
    ///
    /// # Errors
    /// If the file is unreadable or corrupt. Guessing too low a counter would allow an old process to write.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let path = folder.join("incarnations.json");
        let counters = match std::fs::read(&path) {
            Ok(body) => {
                let stored: Stored = serde_json::from_slice(&body).map_err(io::Error::other)?;
                if stored.version != FILE {
                    return Err(io::Error::other(format!(
                        "{} has format version {}, but only version {FILE} is supported",
                        path.display(),
                        stored.version
                    )));
                }
                stored.counters
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        Ok(Incarnations { path, counters, base: 0 })
    }

    /// Returns the last number issued for the role, or the base if that is higher; 0 if there is neither.
    #[must_use]
    pub fn last(&self, role: Role) -> u64 {
        self.counters.get(&role).copied().unwrap_or(0).max(self.base)
    }

    /// Ensures that all future numbers are above `base`, which covers those used by an earlier node of the
    /// same name.
    pub fn above(&mut self, base: u64) {
        self.base = base;
    }

    /// Issues the next number, which is on disk when this function returns.
    ///
    /// # Errors
    /// If the number cannot be persisted. It must not be used then.
    pub fn next(&mut self, role: Role) -> io::Result<u64> {
        let next = self.last(role).saturating_add(1);
        self.keep(role, next)?;
        Ok(next)
    }

    /// Raises the counter to the number of a running process, which is higher if the file was lost. Otherwise
    /// the next process would get a number that the database fence rejects permanently.
    ///
    /// # Errors
    /// If the number cannot be persisted.
    pub fn seen(&mut self, role: Role, number: u64) -> io::Result<()> {
        if number > self.last(role) { self.keep(role, number) } else { Ok(()) }
    }

    fn keep(&mut self, role: Role, number: u64) -> io::Result<()> {
        let mut counters = self.counters.clone();
        counters.insert(role, number);
        let body = serde_json::to_vec(&Stored { version: FILE, counters: counters.clone() })
            .map_err(io::Error::other)?;
        crate::identity::write_whole(&self.path, &body)?;
        self.counters = counters;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_on_through_a_restart_and_refuses_a_damaged_file() {
        let folder = tempfile::tempdir().unwrap();
        let mut counters = Incarnations::open(folder.path()).unwrap();
        assert_eq!(counters.next(Role::Console).unwrap(), 1);
        assert_eq!(counters.next(Role::Console).unwrap(), 2);
        assert_eq!(counters.next(Role::DataServer).unwrap(), 1);
        let mut again = Incarnations::open(folder.path()).unwrap();
        assert_eq!(again.last(Role::Console), 2);
        assert_eq!(again.next(Role::Console).unwrap(), 3);
        again.seen(Role::Console, 9).unwrap();
        again.seen(Role::Console, 2).unwrap();
        assert_eq!(again.next(Role::Console).unwrap(), 10);
        again.above(1 << 40);
        assert_eq!(again.next(Role::Console).unwrap(), (1 << 40) + 1);
        again.above(0);
        assert_eq!(again.next(Role::Console).unwrap(), (1 << 40) + 2);
        std::fs::write(folder.path().join("incarnations.json"), b"{}").unwrap();
        assert!(Incarnations::open(folder.path()).is_err());
    }
}
