//! Database accounts: one for each node and role, created and dropped with the admin account.
//!
//! Every step is idempotent, so an interrupted run can start over and concurrent runs are harmless. An
//! account's open connections stay open while the account is provisioned again.

mod error;
mod grants;
pub use error::AccessError;
#[cfg(feature = "testdb")]
pub(crate) use grants::privileges;

use crate::Endpoint;
use crate::Secret;
use crate::error::number;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use error::Step;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, Executor};
use std::time::Duration;

/// Timeout for connecting, and for each statement.
const LIMIT: Duration = Duration::from_secs(10);
/// Maximum length of an account name in MySQL.
const NAME: usize = 32;

/// Checks for the `mysql_native_password` plugin, which MySQL 8.4 disables by default and MySQL 9 does not
/// include.
const OFFERS_NATIVE: &str = "SELECT COUNT(*) FROM information_schema.PLUGINS \
     WHERE PLUGIN_NAME = 'mysql_native_password' AND PLUGIN_STATUS = 'ACTIVE'";

const NOTED: &str = "SELECT value FROM tconfig WHERE token='database_access'";
const NOTE: &str = "INSERT INTO tconfig (token, value) VALUES ('database_access', ?) \
     ON DUPLICATE KEY UPDATE value=VALUES(value)";

/// The purpose of an account. Its privileges are those that the role's SQL statements need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccessRole {
    /// Data server.
    Data,
    /// Network server of version 0.1.0. Later versions do not use the database.
    Network,
    /// Worker, which runs cluster-wide jobs such as the purge.
    Worker,
    /// Console.
    Console,
}

impl AccessRole {
    /// All roles.
    pub const ALL: [AccessRole; 4] =
        [AccessRole::Data, AccessRole::Network, AccessRole::Worker, AccessRole::Console];
}

/// A database account to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// User name: letters, digits, `-` and `_`.
    pub user: String,
    /// The role that determines the account's privileges.
    pub role: AccessRole,
    /// The account's password.
    pub password: Secret,
}

/// Creates the accounts in `to_create`, or sets their password and privileges if they exist, and drops the
/// accounts in `to_drop`. `admin` is the admin account. The schema must exist.
pub async fn provide_access(admin: &Endpoint, make: &[Account], drop: &[String]) -> Result<(), AccessError> {
    let mut work = Work::begin(admin).await?;
    for user in drop {
        let user = work.name(user)?;
        work.run(Step::Account, format!("DROP USER IF EXISTS {user}")).await?;
    }
    for account in make {
        work.provide(account).await?;
    }
    let _ = tokio::time::timeout(LIMIT, work.conn.close()).await;
    work.missing_table.map_or(Ok(()), Err)
}

/// Grants existing accounts the privileges that a newer version needs, and creates the accounts that it
/// introduces. The database stores a fingerprint of the accounts and privileges last applied. This avoids
/// repeated writes without reading the accounts' privileges, which not every user may do.
pub async fn complete_access(admin: &Endpoint, accounts: &[Account]) -> Result<(), AccessError> {
    let mut work = Work::begin(admin).await?;
    let mut all = Context::new(&SHA256);
    for account in accounts {
        all.update(account.user.as_bytes());
        grants::of(account.role)
            .for_each(|(table, privileges)| all.update(format!(" {table} {privileges}").as_bytes()));
    }
    let wanted: String = all.finish().as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect();
    let failed = |error: sqlx::Error| AccessError::Failed(error.to_string());
    let noted: Option<String> =
        within(async { sqlx::query_scalar(NOTED).fetch_optional(&mut work.conn).await.map_err(failed) })
            .await?;
    if noted.as_ref() != Some(&wanted) {
        for account in accounts {
            let user = work.make(account).await?;
            work.grant(&user, account.role).await?;
        }
        work.missing_table.take().map_or(Ok(()), Err)?;
        within(async { sqlx::query(NOTE).bind(&wanted).execute(&mut work.conn).await.map_err(failed) })
            .await?;
    }
    let _ = tokio::time::timeout(LIMIT, work.conn.close()).await;
    Ok(())
}

/// Returns the number of agents other than the built-in one, using the admin account. The schema must exist.
pub async fn count_agents(admin: &Endpoint) -> Result<u64, AccessError> {
    let cannot = |error: crate::StoreError| AccessError::Endpoint(error.to_string());
    let (_, database) = admin.server_options().map_err(cannot)?;
    let options = admin.options().map_err(cannot)?;
    within(async {
        let mut conn = options.connect().await.map_err(|e| error::connecting(&e, &admin.user, &database))?;
        let asked = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM tagent WHERE name<>?");
        let asked = asked.bind(elpis_monitor::self_monitoring::AGENT_NAME).fetch_one(&mut conn).await;
        let _ = conn.close().await;
        asked.map(i64::unsigned_abs).map_err(|e| AccessError::Failed(e.to_string()))
    })
    .await
}

struct Work {
    conn: MySqlConnection,
    /// The admin account, as `CURRENT_USER()` reports it.
    me: String,
    host: &'static str,
    database: String,
    /// Whether the server supports `mysql_native_password`.
    native: bool,
    /// Reported at the end, so that a database that is not migrated yet still gets the privileges on its existing tables.
    missing_table: Option<AccessError>,
}

impl Work {
    async fn begin(admin: &Endpoint) -> Result<Work, AccessError> {
        let cannot = |error: crate::StoreError| AccessError::Endpoint(error.to_string());
        let (_, database) = admin.server_options().map_err(cannot)?;
        let options = admin.options().map_err(cannot)?;
        // Socket clients connect as `localhost`. TCP clients may connect from any address that their node
        // has.
        let host = if options.get_socket().is_some() { "localhost" } else { "%" };
        let connect =
            async { options.connect().await.map_err(|e| error::connecting(&e, &admin.user, &database)) };
        let mut conn = within(connect).await?;
        let me: String = within(async {
            let asked = sqlx::query_scalar("SELECT CURRENT_USER()").fetch_one(&mut conn).await;
            asked.map_err(|e| AccessError::Failed(e.to_string()))
        })
        .await?;
        let native = within(async {
            let asked = sqlx::query_scalar::<_, i64>(OFFERS_NATIVE).fetch_one(&mut conn).await;
            asked.map_err(|e| AccessError::Failed(e.to_string()))
        })
        .await?
            > 0;
        Ok(Work { conn, me, host, database, native, missing_table: None })
    }

    /// Returns the account as `'user'@'host'`. Rejects user names that would need escaping.
    fn name(&self, user: &str) -> Result<String, AccessError> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if user.is_empty() || user.len() > NAME || !user.chars().all(plain) {
            return Err(AccessError::Endpoint(format!("{user:?} is not a valid account name")));
        }
        Ok(format!("'{user}'@'{}'", self.host))
    }

    async fn provide(&mut self, account: &Account) -> Result<(), AccessError> {
        let user = self.make(account).await?;
        let how = identified(&account.password, self.native)?;
        self.run(Step::Account, format!("ALTER USER {user} {how}")).await?;
        self.grant(&user, account.role).await
    }

    /// Creates the account unless it exists, and returns it as `'user'@'host'`.
    async fn make(&mut self, account: &Account) -> Result<String, AccessError> {
        let user = self.name(&account.user)?;
        let how = identified(&account.password, self.native)?;
        self.run(Step::Account, format!("CREATE USER IF NOT EXISTS {user} {how}")).await?;
        Ok(user)
    }

    /// Grants the role's privileges to `user`, which has the form `'user'@'host'`.
    async fn grant(&mut self, user: &str, role: AccessRole) -> Result<(), AccessError> {
        for (table, privileges) in grants::of(role) {
            let text = format!("GRANT {privileges} ON `{}`.`{table}` TO {user}", self.database);
            match self.run(Step::Grant, text).await {
                Err(error @ AccessError::NoSchema(_)) => self.missing_table = Some(error),
                result => result?,
            }
        }
        Ok(())
    }

    /// Executes SQL that was built only from validated names and hashes.
    async fn run(&mut self, step: Step, text: String) -> Result<(), AccessError> {
        let (conn, me, database) = (&mut self.conn, &self.me, &self.database);
        within(async {
            let done = conn.execute(AssertSqlSafe(text)).await;
            done.map(|_| ()).map_err(|error| step.refused(&error, me, database))
        })
        .await
    }
}

async fn within<T>(work: impl Future<Output = Result<T, AccessError>>) -> Result<T, AccessError> {
    tokio::time::timeout(LIMIT, work).await.map_err(|_| AccessError::Silent(LIMIT.as_secs()))?
}

/// Returns the `IDENTIFIED WITH` clause for an account. Where possible it contains the hash instead of the
/// password, because statements appear in process lists and binary logs. Newer MySQL versions compute their
/// own salted hash and omit the password from both.
fn identified(password: &Secret, native: bool) -> Result<String, AccessError> {
    if native {
        return Ok(format!("IDENTIFIED WITH mysql_native_password AS '{}'", verifier(password)));
    }
    let plain = password.expose();
    if plain.is_empty() || !plain.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Err(AccessError::Endpoint(
            "the account's password is empty or contains characters that need quoting".into(),
        ));
    }
    Ok(format!("IDENTIFIED WITH caching_sha2_password BY '{plain}'"))
}

/// Returns the hash that the server stores for native authentication: SHA-1 applied twice. The passwords have
/// 256 random bits, so the weak hash is not a risk.
fn verifier(password: &Secret) -> String {
    let once = digest(&SHA1_FOR_LEGACY_USE_ONLY, password.expose().as_bytes());
    let twice = digest(&SHA1_FOR_LEGACY_USE_ONLY, once.as_ref());
    let hex: String = twice.as_ref().iter().map(|b| format!("{b:02X}")).collect();
    format!("*{hex}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_server_s() {
        assert_eq!(verifier(&Secret::new("mypass")), "*6C8989366EAF75BB670AD8EA7A7FC1176A95CEF4");
    }

    #[test]
    fn a_server_without_the_native_plugin_gets_what_it_offers() {
        let how = |password: &str, native| identified(&Secret::new(password), native).ok();
        assert!(how("abc", true).is_some_and(|sql| sql.contains("mysql_native_password AS '*")));
        assert_eq!(how("a-1_", false).as_deref(), Some("IDENTIFIED WITH caching_sha2_password BY 'a-1_'"));
        assert_eq!(how("a' OR 'b", false), None);
    }
}
