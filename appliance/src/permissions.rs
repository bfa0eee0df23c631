//! Ownership and permissions of the machine's state. Each service runs as its own user and can access only
//! its own files. Performs no I/O.
//!
//! The systemd units control visibility: every service except the node daemon sees a `/var/lib/elpis` that
//! contains only its own directories. The permissions here are a second line of defense.

/// Required ownership and permissions of a directory in the state directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirSpec {
    /// Path relative to the state directory; empty for the state directory itself.
    pub path: &'static str,
    pub user: &'static str,
    pub group: &'static str,
    /// Permission bits. With setgid, new files inherit the directory's group.
    pub mode: u32,
    /// Permission bits of all files in and below the directory, which then also get the directory's owner and
    /// group. `None` leaves the contents unchanged.
    pub file_mode: Option<u32>,
}

/// All managed directories, parents before their children.
pub const DIRECTORIES: [DirSpec; 20] = [
    private_dir("", "elpis", "elpis-node"),
    // node.sock: accessible to all services.
    DirSpec { path: "run", user: "elpis", group: "elpis-servers", mode: 0o2750, file_mode: None },
    // db.sock: accessible to the services that have a database account.
    DirSpec {
        path: "run/gate",
        user: "elpis-db-gate",
        group: "elpis-database",
        mode: 0o2750,
        file_mode: None,
    },
    // Sockets on which other services submit readings, and the relay to the data servers of other nodes.
    DirSpec {
        path: "run/judge",
        user: "elpis-data-server",
        group: "elpis-servers",
        mode: 0o2750,
        file_mode: None,
    },
    DirSpec {
        path: "run/relay",
        user: "elpis-tentacle-server",
        group: "elpis-servers",
        mode: 0o2750,
        file_mode: None,
    },
    // The socket on which the worker accepts traps.
    DirSpec {
        path: "run/traps",
        user: "elpis-worker",
        group: "elpis-trap-server",
        mode: 0o2750,
        file_mode: None,
    },
    private_dir("traps", "elpis-trap-server", "elpis-trap-server"),
    private_dir("database", "elpis", "elpis-node"),
    // Sockets of both sides. The sticky bit stops either from removing the other's, except for the node
    // daemon, which owns the directory.
    DirSpec { path: "database/gate", user: "elpis", group: "elpis-db-gate", mode: 0o3770, file_mode: None },
    // The same for the history database, which has its own disk if one is mounted there.
    private_dir("database/history", "elpis", "elpis-node"),
    DirSpec {
        path: "database/history/gate",
        user: "elpis",
        group: "elpis-db-gate",
        mode: 0o3770,
        file_mode: None,
    },
    // Update images.
    private_dir("update", "elpis", "elpis-node"),
    private_dir("console", "elpis-console", "elpis-console"),
    private_dir("log-forwarder", "elpis-log-forwarder", "elpis-log-forwarder"),
    // The operator's custom certificate: the console writes it and the Tentacle server reads it.
    DirSpec {
        path: "certificate",
        user: "elpis-console",
        group: "elpis-tentacle-server",
        mode: 0o2750,
        file_mode: Some(0o640),
    },
    // The files that agents fetch. The console's sandbox cannot create a directory with the setgid bit.
    DirSpec {
        path: "certificate/agent-files",
        user: "elpis-console",
        group: "elpis-tentacle-server",
        mode: 0o2750,
        file_mode: None,
    },
    // Uploaded plugins: the console writes them, and the plugin server runs a copy.
    DirSpec {
        path: "plugins",
        user: "elpis-console",
        group: "elpis-plugin",
        mode: 0o2750,
        file_mode: Some(0o640),
    },
    // The same for alert commands, which plugins must not read.
    DirSpec {
        path: "uploaded-commands",
        user: "elpis-console",
        group: "elpis-command",
        mode: 0o2750,
        file_mode: Some(0o640),
    },
    private_dir("tentacle", "elpis-tentacle-server", "elpis-tentacle-server"),
    // The group is the one that all files had in earlier versions, so that the spool still works after a
    // fallback to such a version.
    DirSpec {
        path: "spool",
        user: "elpis-tentacle-server",
        group: "elpis",
        mode: 0o2770,
        file_mode: Some(0o660),
    },
];

const fn private_dir(path: &'static str, user: &'static str, group: &'static str) -> DirSpec {
    DirSpec { path, user, group, mode: 0o700, file_mode: None }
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
pub const MIGRATED_FILES: [(&str, &str, bool); 6] = [
    ("tentacle.key", "tentacle", true),
    ("tentacle.crt", "tentacle", true),
    ("console.key", "console", true),
    ("console.crt", "console", true),
    ("metrics.token", "console", true),
    ("admin.password", "console", false),
];

/// Returns the entry for the directory at `path`.
#[must_use]
pub fn dir_spec(path: &str) -> Option<&'static DirSpec> {
    DIRECTORIES.iter().find(|dir_spec| dir_spec.path == path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_have_no_access_and_parents_come_first() {
        for (number, spec) in DIRECTORIES.iter().enumerate() {
            assert_eq!(spec.mode & 0o007, 0, "{}", spec.path);
            assert_eq!(spec.file_mode.unwrap_or(0) & 0o007, 0, "{}", spec.path);
            if let Some((parent, _)) = spec.path.rsplit_once('/') {
                assert!(DIRECTORIES[..number].iter().any(|other| other.path == parent), "{}", spec.path);
            }
        }
        for (_, folder, _) in MIGRATED_FILES {
            assert_eq!(dir_spec(folder).map(|spec| spec.mode), Some(0o700), "{folder}");
        }
        for (file, user) in SECRETS {
            let folder = file.rsplit_once('/').map_or("", |(folder, _)| folder);
            assert_eq!(dir_spec(folder).map(|spec| spec.user), Some(user), "{file}");
        }
    }
}
