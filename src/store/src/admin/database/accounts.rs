//! Database accounts: one for each node and role, created and dropped with the admin account.
//!
//! Every step is idempotent, so an interrupted run can start over and concurrent runs are harmless. An
//! account's open connections stay open while the account is provisioned again.

mod error;
mod reporting;

pub use error::DbAccountError;
pub(crate) use reporting::{REPORTING_PRIVILEGES, provision_reporting_accounts, reporting_login};

use crate::db::error::number;
use crate::db::grants::DbRole;
use crate::{Endpoint, Secret, boxed};
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use error::Step;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, Executor};
use std::time::Duration;

/// Timeout for connecting, and for each statement.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of an account name in MySQL.
const MAX_NAME_LEN: usize = 32;

/// Checks for the `mysql_native_password` plugin, which MySQL 8.4 disables by default and MySQL 9 does not
/// include.
const HAS_NATIVE_PLUGIN: &str = "SELECT COUNT(*) FROM information_schema.PLUGINS \
     WHERE PLUGIN_NAME = 'mysql_native_password' AND PLUGIN_STATUS = 'ACTIVE'";

const READ_FINGERPRINT: &str = "SELECT value FROM tconfig WHERE token='database_access'";
const WRITE_FINGERPRINT: &str = "INSERT INTO tconfig (token, value) VALUES ('database_access', ?) \
     ON DUPLICATE KEY UPDATE value=VALUES(value)";

/// A database account to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DbAccount {
    /// User name: letters, digits, `-` and `_`.
    pub user: String,
    /// The role that determines the account's privileges.
    pub role: DbRole,
    /// The account's password.
    pub password: Secret,
}

/// Creates the accounts in `to_create`, or sets their password and privileges if they exist, and drops the
/// accounts in `to_drop`. `admin` is the admin account. The schema must exist.
#[boxed]
pub async fn provision_accounts(
    admin: &Endpoint,
    to_create: &[DbAccount],
    to_drop: &[String],
) -> Result<(), DbAccountError> {
    let mut provisioner = Provisioner::connect(admin).await?;
    let companions: Vec<String> = to_drop.iter().filter_map(|user| reporting::companion_of(user)).collect();
    for user in to_drop.iter().chain(&companions) {
        let user = provisioner.quoted_account(user)?;
        provisioner.run(Step::Account, format!("DROP USER IF EXISTS {user}")).await?;
    }
    for account in to_create {
        provisioner.provision(account).await?;
    }
    let _ = tokio::time::timeout(TIMEOUT, provisioner.conn.close()).await;
    provisioner.missing_table.map_or(Ok(()), Err)
}

/// Grants existing accounts the privileges that a newer version needs, and creates the accounts that it
/// introduces. The database stores a fingerprint of the accounts and privileges last applied. This avoids
/// repeated writes without reading the accounts' privileges, which not every user may do.
#[boxed]
pub async fn upgrade_accounts(admin: &Endpoint, accounts: &[DbAccount]) -> Result<(), DbAccountError> {
    let mut provisioner = Provisioner::connect(admin).await?;
    let mut hasher = Context::new(&SHA256);
    for account in accounts {
        hasher.update(account.user.as_bytes());
        crate::db::grants::for_role(account.role)
            .for_each(|(table, privileges)| hasher.update(format!(" {table} {privileges}").as_bytes()));
    }
    let fingerprint = hex::encode(&hasher.finish().as_ref()[..16]);
    let failed = |error: sqlx::Error| DbAccountError::Failed(error.to_string());
    let stored: Option<String> = with_timeout(async {
        sqlx::query_scalar(READ_FINGERPRINT).fetch_optional(&mut provisioner.conn).await.map_err(failed)
    })
    .await?;
    if stored.as_ref() != Some(&fingerprint) {
        for account in accounts {
            let user = provisioner.create(account).await?;
            provisioner.grant(&user, account.role).await?;
        }
        provisioner.missing_table.take().map_or(Ok(()), Err)?;
        with_timeout(async {
            sqlx::query(WRITE_FINGERPRINT)
                .bind(&fingerprint)
                .execute(&mut provisioner.conn)
                .await
                .map_err(failed)
        })
        .await?;
    }
    let _ = tokio::time::timeout(TIMEOUT, provisioner.conn.close()).await;
    Ok(())
}

/// Returns the number of agents other than the built-in one, using the admin account. The schema must exist.
#[boxed]
pub async fn count_agents(admin: &Endpoint) -> Result<u64, DbAccountError> {
    let invalid_endpoint = |error: crate::StoreError| DbAccountError::Endpoint(error.to_string());
    let (_, database) = admin.server_options().map_err(invalid_endpoint)?;
    let options = admin.options().map_err(invalid_endpoint)?;
    with_timeout(async {
        let mut conn =
            options.connect().await.map_err(|e| error::connect_error(&e, &admin.user, &database))?;
        let result = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM tagent WHERE name<>?");
        let result = result.bind(elpis_monitor::self_monitoring::AGENT_NAME).fetch_one(&mut conn).await;
        let _ = conn.close().await;
        result.map(i64::unsigned_abs).map_err(|e| DbAccountError::Failed(e.to_string()))
    })
    .await
}

struct Provisioner {
    conn: MySqlConnection,
    /// The admin account, as `CURRENT_USER()` reports it.
    admin_account: String,
    host: &'static str,
    database: String,
    /// Whether the server supports `mysql_native_password`.
    has_native_plugin: bool,
    /// Reported at the end, so that a database that is not migrated yet still gets the privileges on its existing tables.
    missing_table: Option<DbAccountError>,
}

impl Provisioner {
    async fn connect(admin: &Endpoint) -> Result<Provisioner, DbAccountError> {
        let invalid_endpoint = |error: crate::StoreError| DbAccountError::Endpoint(error.to_string());
        let (_, database) = admin.server_options().map_err(invalid_endpoint)?;
        // On MySQL, the statements contain passwords.
        let options = admin.options().map_err(invalid_endpoint)?.disable_statement_logging();
        // Socket clients connect as `localhost`. TCP clients may connect from any address that their node
        // has.
        let host = if options.get_socket().is_some() { "localhost" } else { "%" };
        let connect =
            async { options.connect().await.map_err(|e| error::connect_error(&e, &admin.user, &database)) };
        let mut conn = with_timeout(connect).await?;
        let admin_account: String = with_timeout(async {
            let result = sqlx::query_scalar("SELECT CURRENT_USER()").fetch_one(&mut conn).await;
            result.map_err(|e| DbAccountError::Failed(e.to_string()))
        })
        .await?;
        let has_native_plugin = with_timeout(async {
            let result = sqlx::query_scalar::<_, i64>(HAS_NATIVE_PLUGIN).fetch_one(&mut conn).await;
            result.map_err(|e| DbAccountError::Failed(e.to_string()))
        })
        .await?
            > 0;
        Ok(Provisioner { conn, admin_account, host, database, has_native_plugin, missing_table: None })
    }

    /// Returns the account as `'user'@'host'`. Rejects user names that would need escaping.
    fn quoted_account(&self, user: &str) -> Result<String, DbAccountError> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if user.is_empty() || user.len() > MAX_NAME_LEN || !user.chars().all(is_allowed) {
            return Err(DbAccountError::Endpoint(format!("{user:?} is not a valid account name")));
        }
        Ok(format!("'{user}'@'{}'", self.host))
    }

    async fn provision(&mut self, account: &DbAccount) -> Result<(), DbAccountError> {
        let user = self.create(account).await?;
        let clause = identified_clause(&account.password, self.has_native_plugin)?;
        self.run(Step::Account, format!("ALTER USER {user} {clause}")).await?;
        self.grant(&user, account.role).await
    }

    /// Creates the account unless it exists, and returns it as `'user'@'host'`.
    async fn create(&mut self, account: &DbAccount) -> Result<String, DbAccountError> {
        let user = self.quoted_account(&account.user)?;
        let clause = identified_clause(&account.password, self.has_native_plugin)?;
        self.run(Step::Account, format!("CREATE USER IF NOT EXISTS {user} {clause}")).await?;
        Ok(user)
    }

    /// Grants the role's privileges to `user`, which has the form `'user'@'host'`.
    async fn grant(&mut self, user: &str, role: DbRole) -> Result<(), DbAccountError> {
        for (table, privileges) in crate::db::grants::for_role(role) {
            let sql = format!("GRANT {privileges} ON `{}`.`{table}` TO {user}", self.database);
            match self.run(Step::Grant, sql).await {
                Err(error @ DbAccountError::NoSchema(_)) => self.missing_table = Some(error),
                result => result?,
            }
        }
        Ok(())
    }

    /// Executes SQL that was built only from validated names and hashes.
    async fn run(&mut self, step: Step, sql: String) -> Result<(), DbAccountError> {
        let (conn, admin_account, database) = (&mut self.conn, &self.admin_account, &self.database);
        with_timeout(async {
            let result = conn.execute(AssertSqlSafe(sql)).await;
            result.map(|_| ()).map_err(|error| step.classify(&error, admin_account, database))
        })
        .await
    }
}

async fn with_timeout<T>(
    future: impl Future<Output = Result<T, DbAccountError>>,
) -> Result<T, DbAccountError> {
    tokio::time::timeout(TIMEOUT, future).await.map_err(|_| DbAccountError::Timeout(TIMEOUT.as_secs()))?
}

/// Returns the `IDENTIFIED WITH` clause for an account. Where possible it contains the hash instead of the
/// password, because statements appear in process lists and binary logs. Newer MySQL versions compute their
/// own salted hash and omit the password from both.
fn identified_clause(password: &Secret, has_native_plugin: bool) -> Result<String, DbAccountError> {
    if has_native_plugin {
        return Ok(format!("IDENTIFIED WITH mysql_native_password AS '{}'", native_password_hash(password)));
    }
    let plain = password.expose();
    if plain.is_empty() || !plain.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Err(DbAccountError::Endpoint(
            "the account's password is empty or contains characters that need quoting".into(),
        ));
    }
    Ok(format!("IDENTIFIED WITH caching_sha2_password BY '{plain}'"))
}

/// Returns the hash that the server stores for native authentication: SHA-1 applied twice. The passwords have
/// 256 random bits, so the weak hash is not a risk.
fn native_password_hash(password: &Secret) -> String {
    let once = digest(&SHA1_FOR_LEGACY_USE_ONLY, password.expose().as_bytes());
    let twice = digest(&SHA1_FOR_LEGACY_USE_ONLY, once.as_ref());
    format!("*{}", hex::encode_upper(twice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_matches_the_server_format() {
        assert_eq!(native_password_hash(&Secret::new("mypass")), "*6C8989366EAF75BB670AD8EA7A7FC1176A95CEF4");
    }

    #[test]
    fn uses_caching_sha2_without_the_native_plugin() {
        let clause = |password: &str, has_native_plugin| {
            identified_clause(&Secret::new(password), has_native_plugin).ok()
        };
        assert!(clause("abc", true).is_some_and(|sql| sql.contains("mysql_native_password AS '*")));
        assert_eq!(clause("a-1_", false).as_deref(), Some("IDENTIFIED WITH caching_sha2_password BY 'a-1_'"));
        assert_eq!(clause("a' OR 'b", false), None);
    }
}
