//! The two databases that nodes can run: the main database, and the history database for old samples.

use serde::{Deserialize, Serialize};

/// Identifies one of the managed databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DatabaseKind {
    #[default]
    Main,
    /// The history database.
    History,
}

impl DatabaseKind {
    pub const ALL: [DatabaseKind; 2] = [DatabaseKind::Main, DatabaseKind::History];

    /// Returns the database's directory, relative to the node's data directory.
    pub const fn directory(self) -> &'static str {
        match self {
            DatabaseKind::Main => "database",
            // On the same disk as the main database, unless another disk is mounted there.
            DatabaseKind::History => "database/history",
        }
    }

    /// Returns the base name of the server's log and PID files.
    pub const fn server_name(self) -> &'static str {
        match self {
            DatabaseKind::Main => "mariadbd",
            DatabaseKind::History => "mariadbd-history",
        }
    }

    /// Returns the socket on which a node's services reach the primary, relative to the node's data
    /// directory.
    pub const fn socket(self) -> &'static str {
        match self {
            DatabaseKind::Main => "run/gate/db.sock",
            DatabaseKind::History => "run/gate/history.sock",
        }
    }

    /// Returns the name used in messages.
    pub const fn display_name(self) -> &'static str {
        match self {
            DatabaseKind::Main => "database",
            DatabaseKind::History => "history database",
        }
    }
}

/// One value for each database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PerDatabase<T> {
    pub main: T,
    pub history: T,
}

impl<T> PerDatabase<T> {
    /// Returns the value for the given database.
    pub const fn get(&self, kind: DatabaseKind) -> &T {
        match kind {
            DatabaseKind::Main => &self.main,
            DatabaseKind::History => &self.history,
        }
    }
}
