//! Incarnation counters, one per role. A counter is synced to disk before its value is issued, so two
//! processes of a role never write under the same incarnation.

use elpis_node_api::Role;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Version of the file format.
const FORMAT_VERSION: u32 = 1;

#[derive(serde::Serialize, serde::Deserialize)]
struct CounterFile {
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
    pub fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join("incarnations.json");
        let counters = match std::fs::read(&path) {
            Ok(body) => {
                let stored: CounterFile = serde_json::from_slice(&body).map_err(io::Error::other)?;
                if stored.version != FORMAT_VERSION {
                    return Err(io::Error::other(format!(
                        "{} has format version {}, but only version {FORMAT_VERSION} is supported",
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
    pub fn set_base(&mut self, base: u64) {
        self.base = base;
    }

    /// Issues the next number, which is on disk when this function returns.
    ///
    /// # Errors
    /// If the number cannot be persisted. It must not be used then.
    pub fn next(&mut self, role: Role) -> io::Result<u64> {
        let next = self.last(role).saturating_add(1);
        self.persist(role, next)?;
        Ok(next)
    }

    /// Raises the counter to the number of a running process, which is higher if the file was lost. Otherwise
    /// the next process would get a number that the database fence rejects permanently.
    ///
    /// # Errors
    /// If the number cannot be persisted.
    pub fn raise_to(&mut self, role: Role, number: u64) -> io::Result<()> {
        if number > self.last(role) { self.persist(role, number) } else { Ok(()) }
    }

    fn persist(&mut self, role: Role, number: u64) -> io::Result<()> {
        let mut counters = self.counters.clone();
        counters.insert(role, number);
        let body = serde_json::to_vec(&CounterFile { version: FORMAT_VERSION, counters: counters.clone() })
            .map_err(io::Error::other)?;
        crate::identity::write_private_file(&self.path, &body)?;
        self.counters = counters;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn survives_restart_and_rejects_corrupt_file() {
        let dir = elpis_test_devices::disk_tempdir();
        let mut counters = Incarnations::open(dir.path()).unwrap();
        assert_eq!(counters.next(Role::Console).unwrap(), 1);
        assert_eq!(counters.next(Role::Console).unwrap(), 2);
        assert_eq!(counters.next(Role::DataServer).unwrap(), 1);
        let mut reopened = Incarnations::open(dir.path()).unwrap();
        assert_eq!(reopened.last(Role::Console), 2);
        assert_eq!(reopened.next(Role::Console).unwrap(), 3);
        reopened.raise_to(Role::Console, 9).unwrap();
        reopened.raise_to(Role::Console, 2).unwrap();
        assert_eq!(reopened.next(Role::Console).unwrap(), 10);
        reopened.set_base(1 << 40);
        assert_eq!(reopened.next(Role::Console).unwrap(), (1 << 40) + 1);
        reopened.set_base(0);
        assert_eq!(reopened.next(Role::Console).unwrap(), (1 << 40) + 2);
        std::fs::write(dir.path().join("incarnations.json"), b"{}").unwrap();
        assert!(Incarnations::open(dir.path()).is_err());
    }
}
