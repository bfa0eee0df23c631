//! Read-only SQL access to the reporting schema.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to run one read-only statement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlQueryRequest {
    /// One `SELECT`, `WITH`, `SHOW` or `DESCRIBE` statement.
    pub statement: String,
}

/// A column of a statement's result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SqlColumn {
    /// The column's name.
    pub name: String,
    /// Whether its values are numbers.
    pub numeric: bool,
}

/// The result of a statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SqlQueryResponse {
    /// The columns, in order.
    pub columns: Vec<SqlColumn>,
    /// The rows. Values are text, so that numbers lose no digits; SQL's NULL is null.
    pub rows: Vec<Vec<Option<String>>>,
    /// Whether a replica ran the statement. Otherwise the primary did.
    pub replica: bool,
}

/// The settings and status of SQL access.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SqlAccess {
    /// Whether the SQL port accepts the account.
    pub enabled: bool,
    /// The maximum number of connections to each node's SQL port.
    pub max_connections: u32,
    /// The time limit of a statement, in seconds.
    pub time_limit: u32,
    /// The replica of an external database, as `HOST:PORT`; empty = none.
    pub replica: String,
    /// The account's user name.
    pub user: String,
    /// The SQL port of the node that responded.
    pub port: u16,
    /// The name of the reporting schema.
    pub schema: String,
    /// When the password was generated, in Unix seconds; null = the account has no password and cannot connect.
    pub password_changed: Option<i64>,
    /// The number of open connections to the node that responded.
    pub connections: u32,
    /// Whether statements currently run on a replica.
    pub uses_replica: bool,
    /// What prevents SQL access from working as configured; empty = nothing.
    pub problems: Vec<String>,
}

/// A new password of the SQL account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SqlPassword {
    /// The account's user name.
    pub user: String,
    /// The password. It is not stored and cannot be shown again.
    pub password: String,
}
