//! Ownership and permissions of the machine's state. Each service runs as its own user and can access only
//! its own files. Performs no I/O.
//!
//! The systemd units control visibility: every service except the node daemon sees a `/var/lib/elpis` that
//! contains only its own directories. The permissions here are a second line of defense.

/// Required ownership and permissions of a directory in the state directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Path relative to the state directory; empty for the state directory itself.
    pub path: &'static str,
    pub user: &'static str,
    pub group: &'static str,
    /// Permission bits. With setgid, new files inherit the directory's group.
    pub mode: u32,
    /// Permission bits of all files in and below the directory, which then also get the directory's owner and
    /// group. `None` leaves the contents unchanged.
    pub files: Option<u32>,
}

/// All managed directories, parents before their children.
pub const PLACES: [Place; 15] = [
    own("", "elpis", "elpis-node"),
    // node.sock: accessible to all services.
    Place { path: "run", user: "elpis", group: "elpis-servers", mode: 0o2750, files: None },
    // db.sock: accessible to the services that have a database account.
    Place { path: "run/gate", user: "elpis-db-gate", group: "elpis-database", mode: 0o2750, files: None },
    // Sockets on which other services submit readings, and the relay to the data servers of other nodes.
    Place { path: "run/judge", user: "elpis-data-server", group: "elpis-servers", mode: 0o2750, files: None },
    Place {
        path: "run/relay",
        user: "elpis-tentacle-server",
        group: "elpis-servers",
        mode: 0o2750,
        files: None,
    },
    own("database", "elpis", "elpis-node"),
    // Sockets of both sides. The sticky bit stops either from removing the other's, except for the node
    // daemon, which owns the directory.
    Place { path: "database/gate", user: "elpis", group: "elpis-db-gate", mode: 0o3770, files: None },
    // The same for the history database, which has its own disk if one is mounted there.
    own("database/history", "elpis", "elpis-node"),
    Place { path: "database/history/gate", user: "elpis", group: "elpis-db-gate", mode: 0o3770, files: None },
    // Update images.
    own("update", "elpis", "elpis-node"),
    own("console", "elpis-console", "elpis-console"),
    own("log-forwarder", "elpis-log-forwarder", "elpis-log-forwarder"),
    // The operator's custom certificate: the console writes it and the Tentacle server reads it.
    Place {
        path: "certificate",
        user: "elpis-console",
        group: "elpis-tentacle-server",
        mode: 0o2750,
        files: Some(0o640),
    },
    own("tentacle", "elpis-tentacle-server", "elpis-tentacle-server"),
    // The group is the one that all files had in earlier versions, so that the spool still works after a
    // fallback to such a version.
    Place { path: "spool", user: "elpis-tentacle-server", group: "elpis", mode: 0o2770, files: Some(0o660) },
];

const fn own(path: &'static str, user: &'static str, group: &'static str) -> Place {
    Place { path, user, group, mode: 0o700, files: None }
}

/// Keys, passwords and tokens: the file, and the only user who may access it.
pub const SECRETS: [(&str, &str); 7] = [
    ("node.key", "elpis"),
    ("cluster.key", "elpis"),
    ("raft.redb", "elpis"),
    ("tentacle/tentacle.key", "elpis-tentacle-server"),
    ("console/console.key", "elpis-console"),
    ("console/metrics.token", "elpis-console"),
    ("console/admin.password", "elpis-console"),
];

/// Files that earlier versions stored directly in the state directory: the name, the new directory, and
/// whether the original is kept in case of a fallback. Keys come before their certificates, because either
/// one is regenerated if the other is missing.
pub const MOVED: [(&str, &str, bool); 6] = [
    ("tentacle.key", "tentacle", true),
    ("tentacle.crt", "tentacle", true),
    ("console.key", "console", true),
    ("console.crt", "console", true),
    ("metrics.token", "console", true),
    ("admin.password", "console", false),
];

/// Returns the entry for the directory at `path`.
#[must_use]
pub fn place(path: &str) -> Option<&'static Place> {
    PLACES.iter().find(|place| place.path == path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_else_gets_in_and_parents_come_first() {
        for (number, place) in PLACES.iter().enumerate() {
            assert_eq!(place.mode & 0o007, 0, "{}", place.path);
            assert_eq!(place.files.unwrap_or(0) & 0o007, 0, "{}", place.path);
            if let Some((parent, _)) = place.path.rsplit_once('/') {
                assert!(PLACES[..number].iter().any(|other| other.path == parent), "{}", place.path);
            }
        }
        for (_, folder, _) in MOVED {
            assert_eq!(place(folder).map(|place| place.mode), Some(0o700), "{folder}");
        }
        for (file, user) in SECRETS {
            let folder = file.rsplit_once('/').map_or("", |(folder, _)| folder);
            assert_eq!(place(folder).map(|place| place.user), Some(user), "{file}");
        }
    }
}
