//! The nodes run up to two databases: the main one, and one for old samples.

use serde::{Deserialize, Serialize};

/// One of them.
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

    /// Its folder in that of a node.
    pub const fn folder(self) -> &'static str {
        match self {
            DatabaseKind::Main => "database",
            // On the same disk, unless another one is mounted there.
            DatabaseKind::History => "database/history",
        }
    }

    /// Its server's log and pid file are called so.
    pub const fn server(self) -> &'static str {
        match self {
            DatabaseKind::Main => "mariadbd",
            DatabaseKind::History => "mariadbd-history",
        }
    }

    /// Where the servers of a node reach its primary, in the node's folder.
    pub const fn socket(self) -> &'static str {
        match self {
            DatabaseKind::Main => "run/gate/db.sock",
            DatabaseKind::History => "run/gate/history.sock",
        }
    }

    /// In words.
    pub const fn words(self) -> &'static str {
        match self {
            DatabaseKind::Main => "database",
            DatabaseKind::History => "history database",
        }
    }
}

/// The same thing for each of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Both<T> {
    pub main: T,
    pub history: T,
}

impl<T> Both<T> {
    /// That of one.
    pub const fn of(&self, kind: DatabaseKind) -> &T {
        match kind {
            DatabaseKind::Main => &self.main,
            DatabaseKind::History => &self.history,
        }
    }
}
