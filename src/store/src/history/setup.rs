//! Sets up a history database: inspects the server and the account's privileges, and creates the schema.

use super::{is_number, told};
use crate::migrate::migrate_history;
use crate::{History, HistoryKeep, StoreError};
use serde::Serialize;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::{AssertSqlSafe, ConnectOptions, Connection};
use std::time::Duration;

/// Timeout for creating the tables.
const MAKE: Duration = Duration::from_secs(18);
/// Timeout for writing the history database's settings.
const WRITE: Duration = Duration::from_secs(5);
/// The privileges that Elpis needs on the history database.
const RIGHTS: [&str; 7] = ["SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "ALTER", "DROP"];
/// A table that exists in every main database, used to recognize one.
const OF_MAIN: &str = "tagent_module";

const ABOUT: &str = "SELECT VERSION(), @@hostname, CURRENT_USER(), COALESCE(CURRENT_ROLE(), '')";
const GRANTED: &str = "SELECT privilege_type FROM information_schema.user_privileges WHERE grantee IN (?, ?) UNION \
    SELECT privilege_type FROM information_schema.schema_privileges WHERE grantee IN (?, ?) AND ? LIKE table_schema";
const TABLES: &str = "SELECT table_name FROM information_schema.tables WHERE table_schema=?";
const KNOWS_JSON: &str = "SELECT COUNT(*) FROM JSON_TABLE('[1]', '$[*]' COLUMNS (v INT PATH '$')) t";
const KEEP: &str = "INSERT INTO tconfig (token, value) VALUES ('days_purge', ?), ('string_purge', ?), ('event_purge', ?) \
    ON DUPLICATE KEY UPDATE value=VALUES(value)";
const CLAIM: &str = "INSERT IGNORE INTO tconfig (token, value) VALUES ('cluster', ?)";
const OWNER: &str = "SELECT value FROM tconfig WHERE token='cluster'";
const TAKE_OVER: &str = "UPDATE tconfig SET value=? WHERE token='cluster'";
const ID: &str = "SELECT value FROM tconfig WHERE token='history_id'";

/// The result of a read-only inspection of a history database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct HistoryLook {
    /// Whether the account can connect to the server.
    pub reachable: bool,
    /// The server's version.
    pub server: String,
    /// The host name that the server reports.
    pub host: String,
    /// Whether the tables already exist.
    pub prepared: bool,
    /// The retention periods.
    pub keeps: HistoryKeep,
    /// Privileges that the account lacks.
    pub lacks: Vec<String>,
    /// SQL statements that the database administrator must run.
    pub statements: Vec<String>,
    /// Why the database cannot be used; empty = it can be used.
    pub problem: String,
}

/// Inspects the server, the account and the database's content, for at most `limit`.
pub async fn look_at_history(history: &History, limit: Duration) -> HistoryLook {
    let mut look = HistoryLook::default();
    let late = StoreError::Timeout { seconds: limit.as_secs(), doing: "inspecting the history database" };
    let done = tokio::time::timeout(limit, fill(history, &mut look)).await.unwrap_or(Err(late));
    if let Err(error) = done {
        look.problem = told(history, &error).to_string();
    }
    look
}

async fn fill(history: &History, look: &mut HistoryLook) -> Result<(), StoreError> {
    let endpoint = history.endpoint();
    // Connect without a database name, because the database may not exist yet.
    let (server, name) = endpoint.server_options()?;
    let mut conn = connect(server).await?;
    look.reachable = true;
    let (version, host, me, role): (String, String, String, String) =
        sqlx::query_as(ABOUT).fetch_one(&mut conn).await?;
    (look.server, look.host) = (version, host);
    let me = quoted(&me);
    let granted: Vec<String> = {
        let role = format!("'{role}'@''");
        let query = sqlx::query_scalar(GRANTED).bind(&me).bind(&role).bind(&me).bind(&role);
        query.bind(&name).fetch_all(&mut conn).await?
    };
    let lacks: Vec<&str> = RIGHTS
        .into_iter()
        .filter(|right| granted.iter().all(|one| !one.eq_ignore_ascii_case(right)))
        .collect();
    if !lacks.is_empty() {
        look.statements = vec![
            format!("CREATE DATABASE IF NOT EXISTS `{name}` CHARACTER SET utf8mb4"),
            format!("GRANT {} ON `{name}`.* TO {me}", RIGHTS.join(", ")),
        ];
        look.lacks = lacks.iter().map(|right| (*right).to_owned()).collect();
        look.problem = format!(
            "the account {} lacks privileges on the database {name}: {}; run the statements on that \
             server as its administrator",
            history.user,
            lacks.join(", ")
        );
        return Ok(());
    }
    if let Err(error) = sqlx::query_scalar::<_, i64>(KNOWS_JSON).fetch_one(&mut conn).await {
        if !is_number(&error, &[1064, 1305, 1630]) {
            return Err(error.into());
        }
        look.problem = format!(
            "the server version {} is too old; MariaDB 10.6, MySQL 8.0 or newer is required",
            look.server
        );
        return Ok(());
    }
    let tables: Vec<String> = sqlx::query_scalar(TABLES).bind(&name).fetch_all(&mut conn).await?;
    look.prepared = tables.iter().any(|table| table == "_sqlx_migrations");
    if tables.iter().any(|table| table == OF_MAIN) || (!look.prepared && !tables.is_empty()) {
        look.problem = format!(
            "the database {name} contains other tables; specify a database that is empty or does not \
             exist yet"
        );
    }
    if look.prepared && look.problem.is_empty() {
        let sql = format!(
            "SELECT token, value FROM `{name}`.tconfig WHERE token IN ('days_purge', 'string_purge', 'event_purge')"
        );
        // The name contains only letters, digits, `_` and `-`.
        let rows: Vec<(String, String)> = sqlx::query_as(AssertSqlSafe(sql)).fetch_all(&mut conn).await?;
        let days = |token: &str| {
            let value = rows.iter().find(|row| row.0 == token).and_then(|row| row.1.trim().parse().ok());
            value.unwrap_or(0)
        };
        look.keeps = HistoryKeep {
            keep: days("days_purge"),
            text_keep: days("string_purge"),
            event_keep: days("event_purge"),
        };
    }
    let _ = conn.close().await;
    Ok(())
}

/// Stores the retention periods in the history database. Its tables must exist.
pub async fn keep_in_history(history: &History, keep: HistoryKeep) -> Result<(), StoreError> {
    let write = async {
        let mut conn = connect(history.endpoint().options()?).await?;
        let query = sqlx::query(KEEP).bind(keep.keep.to_string()).bind(keep.text_keep.to_string());
        query.bind(keep.event_keep.to_string()).execute(&mut conn).await?;
        let _ = conn.close().await;
        Ok(())
    };
    let late = StoreError::Timeout { seconds: WRITE.as_secs(), doing: "setting the history retention" };
    let done = tokio::time::timeout(WRITE, write).await.unwrap_or(Err(late));
    done.map_err(|error: StoreError| told(history, &error))
}

async fn connect(options: MySqlConnectOptions) -> Result<MySqlConnection, StoreError> {
    Ok(options.connect().await?)
}

/// Formats `user@host` as the SQL account name `'user'@'host'`.
fn quoted(account: &str) -> String {
    match account.rsplit_once('@') {
        Some((user, host)) => format!("'{user}'@'{host}'"),
        None => format!("'{account}'"),
    }
}

/// Creates or migrates the history database's tables, and returns its ID. The caller has already inspected
/// the database.
pub async fn make_history(history: &History) -> Result<String, StoreError> {
    let make = async {
        let endpoint = history.endpoint();
        migrate_history(&endpoint).await?;
        let mut conn = connect(endpoint.options()?).await?;
        let id: String = sqlx::query_scalar(ID).fetch_one(&mut conn).await?;
        let _ = conn.close().await;
        Ok(id)
    };
    let late = StoreError::Timeout { seconds: MAKE.as_secs(), doing: "creating the history tables" };
    let made = tokio::time::timeout(MAKE, make).await.unwrap_or(Err(late));
    made.map_err(|error: StoreError| told(history, &error))
}

/// Records which cluster owns the history database, because module IDs of different clusters overlap. Fails
/// if another cluster owns it, unless `take_over` is set. The tables must exist.
pub async fn claim_history(history: &History, cluster: &str, take_over: bool) -> Result<(), StoreError> {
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
    let late = StoreError::Timeout {
        seconds: WRITE.as_secs(),
        doing: "checking which cluster owns the history database",
    };
    let claimed = tokio::time::timeout(WRITE, claim).await.unwrap_or(Err(late));
    match claimed.map_err(|error: StoreError| told(history, &error))? {
        true => Ok(()),
        false => Err(StoreError::Taken(format!(
            "the database {} on {}:{} contains samples of another cluster, whose module IDs overlap \
             with this cluster's; specify an empty database, or use --take-over if this cluster \
             replaces the other one",
            history.name, history.host, history.port
        ))),
    }
}
