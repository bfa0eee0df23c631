//! Errors from provisioning database accounts, with the SQL statement that fixes them where there is one.

use super::number;

/// The reason why accounts could not be provisioned. It contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// The database URL, an account name or a password is invalid.
    #[error("{0}")]
    Endpoint(String),
    /// The server rejected the admin account.
    #[error(
        "the database rejected the admin account {0}: the password is wrong or the account does not \
         exist; correct the account in the database, or provide the correct credentials with `elpis \
         cluster database`"
    )]
    Denied(String),
    /// The admin account lacks a required privilege.
    #[error("the admin account {account} lacks {what}; run this as the database administrator: {mend};")]
    Lacks {
        /// The account, as `user@host`.
        account: String,
        /// The missing privilege.
        what: &'static str,
        /// The SQL statement that grants the privilege.
        mend: String,
    },
    /// The database or some of its tables are missing.
    #[error("the database {0} does not have the schema of this version yet; run `elpis database migrate`")]
    NoSchema(String),
    /// The server did not respond within this many seconds.
    #[error("the database did not respond within {0} s; the operation will be retried")]
    Silent(u64),
    /// Any other database error.
    #[error("the database returned an error: {0}; the operation will be retried")]
    Failed(String),
}

/// The provisioning step that failed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Account,
    Grant,
}

impl Step {
    /// Converts an SQL error from this step into a [`DbAccountError`]. `admin_account` has the form
    /// `user@host`.
    pub(super) fn refused(self, error: &sqlx::Error, me: &str, database: &str) -> AccessError {
        let quoted = match me.rsplit_once('@') {
            Some((user, host)) => format!("'{user}'@'{host}'"),
            None => format!("'{me}'"),
        };
        let lacks = |what, mend| AccessError::Lacks { account: me.to_owned(), what, mend };
        match (self, number(error)) {
            (Step::Account, Some(1044 | 1142 | 1227 | 1410)) => {
                lacks("CREATE USER", format!("GRANT CREATE USER ON *.* TO {quoted}"))
            }
            (Step::Grant, Some(1044 | 1142 | 1143 | 1227 | 1410)) => lacks(
                "permission to grant privileges on its tables",
                format!("GRANT ALL PRIVILEGES ON `{database}`.* TO {quoted} WITH GRANT OPTION"),
            ),
            (_, Some(1049 | 1146)) => AccessError::NoSchema(database.to_owned()),
            _ => AccessError::Failed(error.to_string()),
        }
    }
}

/// Converts a connection failure into a [`DbAccountError`].
pub(super) fn connecting(error: &sqlx::Error, user: &str, database: &str) -> AccessError {
    match number(error) {
        Some(1045 | 1698) => AccessError::Denied(user.to_owned()),
        Some(1049) => AccessError::NoSchema(database.to_owned()),
        Some(1044) => AccessError::Lacks {
            account: user.to_owned(),
            what: "all privileges on the database",
            mend: format!("GRANT ALL PRIVILEGES ON `{database}`.* TO '{user}' WITH GRANT OPTION"),
        },
        _ => AccessError::Failed(error.to_string()),
    }
}
