//! Sets up a history database: inspects the server and the account's privileges, and creates the schema.

use super::target::ownership_problem;
use super::{explain_error, has_error_number};
use crate::admin::database::migrate::migrate_history;
use crate::{HistoryRetention, HistorySettings, StoreError, TableSize, boxed};
use serde::Serialize;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::{AssertSqlSafe, ConnectOptions, Connection};
use std::time::Duration;

/// Timeout for creating the tables.
const CREATE_TIMEOUT: Duration = Duration::from_secs(18);
/// Timeout for writing the history database's settings.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// The privileges that Elpis needs on the history database.
const REQUIRED_PRIVILEGES: [&str; 7] = ["SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "ALTER", "DROP"];
/// Without this privilege, numeric samples stay in the row layout.
const VIEW_PRIVILEGE: &str = "CREATE VIEW";
/// A table that exists in every main database, used to recognize one.
const MAIN_DATABASE_TABLE: &str = "tagent_module";

const SERVER_INFO: &str = "SELECT VERSION(), @@hostname";
const ACCOUNT: &str = "SELECT CURRENT_USER(), COALESCE(CURRENT_ROLE(), '')";
const GRANTED: &str = "SELECT privilege_type FROM information_schema.user_privileges WHERE grantee IN (?, ?) UNION \
    SELECT privilege_type FROM information_schema.schema_privileges WHERE grantee IN (?, ?) AND ? LIKE table_schema";
const TABLES: &str = "SELECT table_name FROM information_schema.tables WHERE table_schema=?";
/// MySQL would otherwise report sizes that are up to a day old.
const UNCACHED_SIZES: &str = "/*!80000 SET SESSION information_schema_stats_expiry=0 */";
const TABLE_SIZES: &str = "SELECT CAST(table_name AS CHAR), CAST(COALESCE(table_rows, 0) AS SIGNED), \
    CAST(COALESCE(data_length, 0) AS SIGNED), CAST(COALESCE(index_length, 0) AS SIGNED) \
    FROM information_schema.tables WHERE table_schema=? AND table_type<>'VIEW' ORDER BY 1";
const PROBE_JSON_TABLE: &str = "SELECT COUNT(*) FROM JSON_TABLE('[1]', '$[*]' COLUMNS (v INT PATH '$')) t";
const SET_RETENTION: &str = "INSERT INTO tconfig (token, value) VALUES ('days_purge', ?), ('string_purge', ?), ('event_purge', ?) \
    ON DUPLICATE KEY UPDATE value=VALUES(value)";
const CLAIM: &str = "INSERT IGNORE INTO tconfig (token, value) VALUES ('cluster', ?)";
const OWNER: &str = "SELECT value FROM tconfig WHERE token='cluster'";
const TAKE_OVER: &str = "UPDATE tconfig SET value=? WHERE token='cluster'";
const ID: &str = "SELECT value FROM tconfig WHERE token='history_id'";

/// The result of a read-only inspection of a history database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct HistoryInspection {
    /// Whether the account can connect to the server.
    pub reachable: bool,
    /// The server's version.
    pub server: String,
    /// The host name that the server reports.
    pub host: String,
    /// Whether the tables already exist.
    pub prepared: bool,
    /// The retention periods.
    #[serde(rename = "keeps")]
    pub retention: HistoryRetention,
    /// Privileges that the account lacks.
    #[serde(rename = "lacks")]
    pub missing_privileges: Vec<String>,
    /// SQL statements that the database administrator must run.
    pub statements: Vec<String>,
    /// Why the database cannot be used; empty = it can be used.
    pub problem: String,
    /// Why numeric samples take more space than necessary, and what to do; empty = they do not.
    pub storage_notice: String,
    /// The database's own ID; empty if it has no tables yet.
    pub id: String,
    /// The cluster that owns the database; empty if none does.
    pub owner: String,
    /// The sizes of its tables.
    pub tables: Vec<TableSize>,
}

impl HistoryInspection {
    /// Returns why the cluster with these settings must not write to the database, although it is usable: it was
    /// replaced, or another cluster took it over.
    pub fn ownership_problem(&self, history: &HistorySettings) -> Option<String> {
        let is_usable = self.reachable && self.problem.is_empty();
        ownership_problem(history, &self.id, &self.owner).filter(|_| is_usable)
    }
}

/// Inspects the server, the account and the database's content, for at most `limit`.
#[boxed]
pub async fn inspect_history(history: &HistorySettings, limit: Duration) -> HistoryInspection {
    let mut inspection = HistoryInspection::default();
    let timed_out =
        StoreError::Timeout { seconds: limit.as_secs(), activity: "inspecting the history database" };
    let result =
        tokio::time::timeout(limit, run_inspection(history, &mut inspection)).await.unwrap_or(Err(timed_out));
    if let Err(error) = result {
        inspection.problem = explain_error(history, &error).to_string();
    }
    inspection
}

async fn run_inspection(
    history: &HistorySettings,
    inspection: &mut HistoryInspection,
) -> Result<(), StoreError> {
    let endpoint = history.endpoint();
    // Connect without a database name, because the database may not exist yet.
    let (server, name) = endpoint.server_options()?;
    let mut conn = connect(server).await?;
    inspection.reachable = true;
    let (version, host): (String, String) = sqlx::query_as(SERVER_INFO).fetch_one(&mut conn).await?;
    (inspection.server, inspection.host) = (version, host);
    let (account, granted) = privileges(&mut conn, &name).await?;
    let missing_privileges: Vec<&str> =
        REQUIRED_PRIVILEGES.into_iter().filter(|privilege| !includes(&granted, privilege)).collect();
    if !missing_privileges.is_empty() {
        inspection.statements = vec![
            format!("CREATE DATABASE IF NOT EXISTS `{name}` CHARACTER SET utf8mb4"),
            format!("GRANT {}, {VIEW_PRIVILEGE} ON `{name}`.* TO {account}", REQUIRED_PRIVILEGES.join(", ")),
        ];
        inspection.missing_privileges =
            missing_privileges.iter().map(|privilege| (*privilege).to_owned()).collect();
        inspection.problem = format!(
            "the account {} lacks privileges on the database {name}: {}; run the statements on that \
             server as its administrator",
            history.user,
            missing_privileges.join(", ")
        );
        return Ok(());
    }
    if !includes(&granted, VIEW_PRIVILEGE) {
        inspection.storage_notice = format!(
            "The account lacks a privilege that Elpis needs to set up and maintain block storage, which takes about a \
             tenth of the space. Run this on that server as its administrator: GRANT {VIEW_PRIVILEGE} ON `{name}`.* TO {account}"
        );
    }
    if let Err(error) = sqlx::query_scalar::<_, i64>(PROBE_JSON_TABLE).fetch_one(&mut conn).await {
        if !has_error_number(&error, &[1064, 1305, 1630]) {
            return Err(error.into());
        }
        inspection.problem = format!(
            "the server version {} is too old; MariaDB 10.6, MySQL 8.0 or newer is required",
            inspection.server
        );
        return Ok(());
    }
    let tables: Vec<String> = sqlx::query_scalar(TABLES).bind(&name).fetch_all(&mut conn).await?;
    inspection.prepared = tables.iter().any(|table| table == "_sqlx_migrations");
    if tables.iter().any(|table| table == MAIN_DATABASE_TABLE) || (!inspection.prepared && !tables.is_empty())
    {
        inspection.problem = format!(
            "the database {name} contains other tables; specify a database that is empty or does not \
             exist yet"
        );
    }
    if inspection.prepared && inspection.problem.is_empty() {
        let sql = format!(
            "SELECT token, value FROM `{name}`.tconfig WHERE token IN ('days_purge', 'string_purge', 'event_purge', \
             'history_id', 'cluster')"
        );
        // The name contains only letters, digits, `_` and `-`.
        let rows: Vec<(String, String)> = sqlx::query_as(AssertSqlSafe(sql)).fetch_all(&mut conn).await?;
        let value = |token: &str| rows.iter().find(|row| row.0 == token).map_or("", |row| row.1.trim());
        let days = |token: &str| value(token).parse().unwrap_or(0);
        (inspection.id, inspection.owner) = (value("history_id").to_owned(), value("cluster").to_owned());
        sqlx::Executor::execute(&mut conn, UNCACHED_SIZES).await?;
        let sizes: Vec<(String, i64, i64, i64)> =
            sqlx::query_as(TABLE_SIZES).bind(&name).fetch_all(&mut conn).await?;
        let table = |(name, rows, data_bytes, index_bytes)| TableSize { name, rows, data_bytes, index_bytes };
        inspection.tables = sizes.into_iter().map(table).collect();
        inspection.retention = HistoryRetention {
            numeric_days: days("days_purge"),
            text_days: days("string_purge"),
            event_days: days("event_purge"),
        };
    }
    let _ = conn.close().await;
    Ok(())
}

/// Returns the SQL name of the connection's account, and its privileges on a database.
async fn privileges(c: &mut MySqlConnection, database: &str) -> Result<(String, Vec<String>), StoreError> {
    let (account, role): (String, String) = sqlx::query_as(ACCOUNT).fetch_one(&mut *c).await?;
    let (account, role) = (quote_account(&account), format!("'{role}'@''"));
    let query = sqlx::query_scalar(GRANTED).bind(&account).bind(&role).bind(&account).bind(&role);
    let granted = query.bind(database).fetch_all(c).await?;
    Ok((account, granted))
}

fn includes(granted: &[String], privilege: &str) -> bool {
    granted.iter().any(|one| one.eq_ignore_ascii_case(privilege))
}

/// Returns whether the connection's account may create the views that block storage needs.
pub(super) async fn may_create_views(c: &mut MySqlConnection, database: &str) -> Result<bool, StoreError> {
    Ok(includes(&privileges(c, database).await?.1, VIEW_PRIVILEGE))
}

/// Stores the retention periods in the history database. Its tables must exist.
#[boxed]
pub async fn set_history_retention(
    history: &HistorySettings,
    retention: HistoryRetention,
) -> Result<(), StoreError> {
    let write = async {
        let mut conn = connect(history.endpoint().options()?).await?;
        let query = sqlx::query(SET_RETENTION)
            .bind(retention.numeric_days.to_string())
            .bind(retention.text_days.to_string());
        query.bind(retention.event_days.to_string()).execute(&mut conn).await?;
        let _ = conn.close().await;
        Ok(())
    };
    let timed_out =
        StoreError::Timeout { seconds: WRITE_TIMEOUT.as_secs(), activity: "setting the history retention" };
    let result = tokio::time::timeout(WRITE_TIMEOUT, write).await.unwrap_or(Err(timed_out));
    result.map_err(|error: StoreError| explain_error(history, &error))
}

async fn connect(options: MySqlConnectOptions) -> Result<MySqlConnection, StoreError> {
    Ok(options.connect().await?)
}

/// Formats `user@host` as the SQL account name `'user'@'host'`.
fn quote_account(account: &str) -> String {
    match account.rsplit_once('@') {
        Some((user, host)) => format!("'{user}'@'{host}'"),
        None => format!("'{account}'"),
    }
}

/// Creates or migrates the history database's tables, and returns its ID. The caller has already inspected
/// the database.
#[boxed]
pub async fn create_history_schema(history: &HistorySettings) -> Result<String, StoreError> {
    let create = async {
        let endpoint = history.endpoint();
        migrate_history(&endpoint).await?;
        let mut conn = connect(endpoint.options()?).await?;
        let id: String = sqlx::query_scalar(ID).fetch_one(&mut conn).await?;
        let _ = conn.close().await;
        Ok(id)
    };
    let timed_out =
        StoreError::Timeout { seconds: CREATE_TIMEOUT.as_secs(), activity: "creating the history tables" };
    let result = tokio::time::timeout(CREATE_TIMEOUT, create).await.unwrap_or(Err(timed_out));
    result.map_err(|error: StoreError| explain_error(history, &error))
}

/// Records which cluster owns the history database, because module IDs of different clusters overlap. Fails
/// if another cluster owns it, unless `take_over` is set. The tables must exist.
#[boxed]
pub async fn claim_history(
    history: &HistorySettings,
    cluster: &str,
    take_over: bool,
) -> Result<(), StoreError> {
    let claim = async {
        let mut conn = connect(history.endpoint().options()?).await?;
        sqlx::query(CLAIM).bind(cluster).execute(&mut conn).await?;
        let owner: String = sqlx::query_scalar(OWNER).fetch_one(&mut conn).await?;
        if owner != cluster && take_over {
            sqlx::query(TAKE_OVER).bind(cluster).execute(&mut conn).await?;
        }
        let _ = conn.close().await;
        Ok(owner == cluster || take_over)
    };
    let timed_out = StoreError::Timeout {
        seconds: WRITE_TIMEOUT.as_secs(),
        activity: "checking which cluster owns the history database",
    };
    let claimed = tokio::time::timeout(WRITE_TIMEOUT, claim).await.unwrap_or(Err(timed_out));
    match claimed.map_err(|error: StoreError| explain_error(history, &error))? {
        true => Ok(()),
        false => Err(StoreError::Conflict(format!(
            "the database {} on {}:{} contains samples of another cluster, whose module IDs overlap \
             with this cluster's; specify an empty database, or use --take-over if this cluster \
             replaces the other one",
            history.name, history.host, history.port
        ))),
    }
}
