//! Errors from provisioning database accounts, with the SQL statement that fixes them where there is one.

use super::number;

/// The reason why accounts could not be provisioned. It contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DbAccountError {
    /// The database URL, an account name or a password is invalid, or the server cannot be reached.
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
    #[error(
        "the admin account {account} lacks {privilege}; run this as the database administrator: {grant_sql};"
    )]
    MissingPrivilege {
        /// The account, as `user@host`.
        account: String,
        /// The missing privilege.
        privilege: &'static str,
        /// The SQL statement that grants the privilege.
        grant_sql: String,
    },
    /// The database or some of its tables are missing.
    #[error("the database {0} does not have the schema of this version yet; run `elpis database migrate`")]
    NoSchema(String),
    /// The server did not respond within this many seconds.
    #[error("the database did not respond within {0} s; the operation will be retried")]
    Timeout(u64),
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
    pub(super) fn classify(self, error: &sqlx::Error, admin_account: &str, database: &str) -> DbAccountError {
        let quoted = match admin_account.rsplit_once('@') {
            Some((user, host)) => format!("'{user}'@'{host}'"),
            None => format!("'{admin_account}'"),
        };
        let missing = |privilege, grant_sql| DbAccountError::MissingPrivilege {
            account: admin_account.to_owned(),
            privilege,
            grant_sql,
        };
        match (self, number(error)) {
            (Step::Account, Some(1044 | 1142 | 1227 | 1410)) => {
                missing("CREATE USER", format!("GRANT CREATE USER ON *.* TO {quoted}"))
            }
            (Step::Grant, Some(1044 | 1142 | 1143 | 1227 | 1410)) => missing(
                "permission to grant privileges on its tables",
                format!("GRANT ALL PRIVILEGES ON `{database}`.* TO {quoted} WITH GRANT OPTION"),
            ),
            (_, Some(1049 | 1146)) => DbAccountError::NoSchema(database.to_owned()),
            _ => DbAccountError::Failed(error.to_string()),
        }
    }
}

/// Converts a connection failure into a [`DbAccountError`].
pub(super) fn connect_error(error: &sqlx::Error, user: &str, database: &str) -> DbAccountError {
    match number(error) {
        // For an unknown user, MySQL 8.4 may claim that an authentication plugin is not loaded (1524).
        Some(1045 | 1524 | 1698) => DbAccountError::Denied(user.to_owned()),
        Some(1049) => DbAccountError::NoSchema(database.to_owned()),
        Some(1044) => DbAccountError::MissingPrivilege {
            account: user.to_owned(),
            privilege: "all privileges on the database",
            grant_sql: format!("GRANT ALL PRIVILEGES ON `{database}`.* TO '{user}' WITH GRANT OPTION"),
        },
        _ => match crate::db::error::connection_problem(error) {
            Some(problem) => DbAccountError::Endpoint(format!("the database server {problem}")),
            None => DbAccountError::Failed(error.to_string()),
        },
    }
}
