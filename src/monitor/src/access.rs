//! Roles and permissions. There are two roles for now; handlers check permissions, never roles.

use serde::{Deserialize, Serialize};

/// The permission that an operation requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Right {
    /// View data.
    Read,
    /// Change the caller's own account, such as its password.
    Own,
    /// Make changes, or view data that is restricted to users who can change it.
    Change,
}

/// A user's role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Read-only access.
    #[default]
    Reader,
    /// Full access.
    Admin,
}

impl Role {
    /// Returns whether the role grants `permission`.
    pub fn may(self, right: Right) -> bool {
        match self {
            Role::Admin => true,
            Role::Reader => right != Right::Change,
        }
    }

    /// Returns the role's name as users enter it.
    pub fn word(self) -> &'static str {
        match self {
            Role::Reader => "reader",
            Role::Admin => "admin",
        }
    }

    /// Parses a role name.
    pub fn from_word(word: &str) -> Option<Role> {
        [Role::Reader, Role::Admin].into_iter().find(|role| role.word() == word.trim())
    }
}
