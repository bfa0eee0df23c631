//! Databases for tests. Each has its own server, which starts from a copy of migrated files in a fraction of a second.
//! The server is MariaDB, unless `ELPIS_TEST_MYSQL` names the directory of a MySQL installation.

mod sequences;
mod server;
mod statement_catalog;
mod template;

pub use server::{DURABLE_SETTINGS, TestServer, mysql_installation};

pub(crate) use statement_catalog::SqlTexts;

use crate::db::schema_state::OLDEST_SCHEMA;
use crate::{
    AddChecks, AuditContext, CommitError, CreateRequest, Created, DbRole, DeleteAgent, DeleteModule, Dialect,
    DynCommand, Endpoint, LeaseCheck, LoadedAgent, NewCheck, RunCheck, Secret, Store, StoreError, Writer,
    boxed, migrate, record_schema_complete,
};
use elpis_monitor::{Agent, AgentId, Module, ModuleId};
use elpis_secrets::{DataKey, WrappingKey};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Column, ConnectOptions, Executor, Row, ValueRef};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

static DURABLE: OnceLock<Result<TestServer, String>> = OnceLock::new();
static NEXT_ID: AtomicU32 = AtomicU32::new(1);

/// The wrapping key of test databases and their stores. Fake nodes put it into the cluster map.
pub const WRAPPING_KEY: [u8; 32] = [0x57; 32];

/// A database that is private to one test.
#[derive(Debug)]
pub struct TestDb {
    name: String,
    socket: PathBuf,
    user: String,
    /// The server, if it runs only for this database.
    server: Option<Arc<TestServer>>,
}

impl TestDb {
    /// Creates a migrated database that encrypts credentials.
    #[boxed]
    pub async fn fresh() -> Result<TestDb, String> {
        TestDb::start(server::default_dialect()).await?.encrypt().await
    }

    /// Creates a migrated database as it is after an upgrade: encryption is neither on nor scheduled.
    #[boxed]
    pub async fn unencrypted() -> Result<TestDb, String> {
        let db = TestDb::start(server::default_dialect()).await?;
        db.execute("DELETE FROM tconfig WHERE token='secrets_encrypt_at'").await?;
        Ok(db)
    }

    /// Like [`TestDb::fresh`], but within the rollback window, and so with one row per sample.
    #[boxed]
    pub async fn row_layout() -> Result<TestDb, String> {
        let db = TestDb::fresh().await?;
        db.revert_to_rows().await?;
        Ok(db)
    }

    /// Undoes the switch to blocks, and reopens the rollback window. Only the samples in `tsample_row` remain visible.
    #[boxed]
    pub async fn revert_to_rows(&self) -> Result<(), String> {
        self.execute(
            "DROP VIEW tagent_data; RENAME TABLE tsample_row TO tagent_data; \
             CREATE SQL SECURITY INVOKER VIEW tsample_row AS SELECT * FROM tagent_data; \
             UPDATE tconfig SET value=IF(token='sample_layout', 'rows', '4') WHERE token IN ('sample_layout', 'format_level')",
        )
        .await?;
        let (mut conn, now) = (self.connection().await?, jiff::Timestamp::now().as_second());
        crate::admin::retention::purge::months_ahead(&mut conn, now).await.map_err(|e| e.to_string())
    }

    /// Ends the rollback window and switches to blocks, without converting the rows.
    #[boxed]
    pub async fn switch_to_blocks(&self) -> Result<(), String> {
        crate::rollback_window::skip(&mut self.connection().await?).await.map_err(|e| e.to_string())
    }

    /// Creates a migrated database for benchmarks. They share a server with durable settings and a 1 GiB buffer pool.
    #[boxed]
    pub async fn durable() -> Result<TestDb, String> {
        let start =
            || DURABLE.get_or_init(|| TestServer::mariadb(DURABLE_SETTINGS)).as_ref().map_err(Clone::clone);
        let db = blocking(start).await?.database(&unique_name());
        migrate(&db.endpoint()).await.map_err(|e| e.to_string())?;
        record_schema_complete(&db.endpoint()).await.map_err(|e| e.to_string())?;
        db.encrypt().await
    }

    /// Like [`TestDb::durable`], but on a server of its own, for which `option` overrides a setting.
    #[boxed]
    pub async fn durable_with(option: &'static str) -> Result<TestDb, String> {
        let options = [DURABLE_SETTINGS, &[option]].concat();
        let server = Arc::new(blocking(move || TestServer::mariadb(&options)).await?);
        let db = TestDb { server: Some(server.clone()), ..server.database(&unique_name()) };
        migrate(&db.endpoint()).await.map_err(|e| e.to_string())?;
        record_schema_complete(&db.endpoint()).await.map_err(|e| e.to_string())?;
        db.encrypt().await
    }

    /// Like [`TestDb::fresh`], but does not create the database.
    #[boxed]
    pub async fn empty() -> Result<TestDb, String> {
        Ok(TestDb { name: unique_name(), ..TestDb::start(server::default_dialect()).await? })
    }

    /// Like [`TestDb::empty`], but always on MySQL.
    #[boxed]
    pub async fn empty_on_mysql() -> Result<TestDb, String> {
        Ok(TestDb { name: unique_name(), ..TestDb::start(Dialect::MySql).await? })
    }

    /// Like [`TestDb::fresh`], but always on MySQL.
    #[boxed]
    pub async fn mysql() -> Result<TestDb, String> {
        TestDb::start(Dialect::MySql).await?.encrypt().await
    }

    /// Like [`TestDb::fresh`], but always on MariaDB.
    #[boxed]
    pub async fn mariadb() -> Result<TestDb, String> {
        TestDb::start(Dialect::MariaDb).await?.encrypt().await
    }

    async fn start(dialect: Dialect) -> Result<TestDb, String> {
        let files = template::directory(dialect).await?;
        let server = Arc::new(blocking(move || TestServer::for_tests(dialect, Some(&files))).await?);
        Ok(TestDb { server: Some(server.clone()), ..server.database(template::DATABASE) })
    }

    async fn encrypt(self) -> Result<TestDb, String> {
        let (key, wrapping_key) = (DataKey::from_bytes([0x44; 32]), WrappingKey::from_bytes(WRAPPING_KEY));
        let mut conn = self.connection().await?;
        crate::db::encryption::keys::insert(&mut conn, &key, &wrapping_key, false, 1)
            .await
            .map_err(|e| e.to_string())?;
        crate::db::endpoint::disconnect(conn).await;
        Ok(self)
    }

    /// Returns the dialect of the database's server.
    #[boxed]
    pub async fn dialect(&self) -> Result<Dialect, String> {
        Dialect::detect(&mut self.connection().await?).await.map_err(|e| e.to_string())
    }

    /// Refers to a database on a server that is already running, reached through its socket without a
    /// password.
    pub fn existing(name: &str, socket: PathBuf, user: &str) -> TestDb {
        TestDb { name: name.to_owned(), socket, user: user.to_owned(), server: None }
    }

    /// Returns the database's endpoint, with epoch 1.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint {
            epoch: 1,
            url: format!("mysql://localhost/{}?socket={}", self.name, self.socket.display()),
            user: self.user.clone(),
            password: Secret::new(""),
        }
    }

    /// Returns the endpoint with an account that has only a role's privileges, like that of a real service.
    pub fn endpoint_for(&self, role: DbRole) -> Endpoint {
        let account = template::account(role);
        Endpoint { user: account.user, password: account.password, ..self.endpoint() }
    }

    /// Returns a store whose lease is always valid, in session 1.
    #[boxed]
    pub async fn store(&self) -> Result<Store, String> {
        self.store_with(Arc::new(|| Some(1))).await
    }

    /// Returns a store with a custom lease check.
    #[boxed]
    pub async fn store_with(&self, lease_check: LeaseCheck) -> Result<Store, String> {
        // The store may outlive this handle, so it keeps the server running too.
        let server = self.server.clone();
        let lease_check = Arc::new(move || {
            let _running = &server;
            lease_check()
        });
        let store = Store::connect(&self.endpoint(), 8, lease_check).await.map_err(|e| e.to_string())?;
        store.set_wrapping_key(WRAPPING_KEY);
        Ok(store)
    }

    /// Opens a raw connection, for inspecting the database and for operations that the product never
    /// performs.
    #[boxed]
    pub async fn connection(&self) -> Result<MySqlConnection, String> {
        self.endpoint().options().map_err(|e| e.to_string())?.connect().await.map_err(|e| e.to_string())
    }

    /// Locks a table against all other connections until the returned connection is dropped.
    #[boxed]
    pub async fn lock_table(&self, table: &str) -> Result<MySqlConnection, String> {
        self.hold(&format!("LOCK TABLES {table} WRITE")).await
    }

    /// Executes SQL that takes locks, and holds them until the returned connection is dropped.
    #[boxed]
    pub async fn hold(&self, sql: &str) -> Result<MySqlConnection, String> {
        let mut conn = self.connection().await?;
        conn.execute(AssertSqlSafe(sql)).await.map_err(|e| format!("{sql}: {e}"))?;
        Ok(conn)
    }

    /// Executes raw SQL.
    #[boxed]
    pub async fn execute(&self, sql: &str) -> Result<(), String> {
        let mut conn = self.connection().await?;
        sequences::provide(&mut conn, sql).await?;
        conn.execute(AssertSqlSafe(sql)).await.map_err(|e| format!("{sql}: {e}"))?;
        crate::db::endpoint::disconnect(conn).await;
        Ok(())
    }

    /// Executes SQL that removes part of the schema, leaving the database as a rolling update finds it.
    #[boxed]
    pub async fn undo_migration(&self, sql: &str) -> Result<(), String> {
        self.execute(&format!(
            "UPDATE tconfig SET value='{OLDEST_SCHEMA}-0' WHERE token='schema_complete'; {sql}"
        ))
        .await
    }

    /// Changes the configuration with SQL, and advances its revision as a command would, which wakes background tasks.
    #[boxed]
    pub async fn reconfigure(&self, sql: &str) -> Result<(), String> {
        self.execute(sql).await?;
        self.execute(crate::monitoring::alerts::BUMP_REVISION).await
    }

    /// Returns each `table.column` that contains this text in any row.
    #[boxed]
    pub async fn columns_containing(&self, text: &str) -> Result<Vec<String>, String> {
        let columns = "SELECT c.table_name, c.column_name FROM information_schema.columns c WHERE c.table_schema=DATABASE() \
            AND c.data_type REGEXP 'char|text|binary|blob'";
        let needle = hex::encode(text.as_bytes());
        let search = |column: &String| {
            let (table, column) = column.split_once('|')?;
            Some(format!(
                "SELECT '{table}.{column}' FROM `{table}` WHERE LOCATE(x'{needle}', CAST(`{column}` AS BINARY))>0"
            ))
        };
        let searches: Vec<String> = self.rows(columns).await?.iter().filter_map(search).collect();
        self.rows(&format!("{} ORDER BY 1", searches.join(" UNION "))).await
    }

    /// Returns the clear text of every stored credential that can be decrypted, sorted.
    #[boxed]
    pub async fn credentials(&self) -> Result<Vec<String>, String> {
        crate::admin::secrets::all_clear_texts(&self.store().await?).await.map_err(|e| e.to_string())
    }

    /// Returns the rows of a query as text, with columns separated by `|` and NULL as `-`.
    #[boxed]
    pub async fn rows(&self, sql: &str) -> Result<Vec<String>, String> {
        let mut conn = self.connection().await?;
        sequences::provide(&mut conn, sql).await?;
        let rows = conn.fetch_all(AssertSqlSafe(sql)).await.map_err(|e| format!("{sql}: {e}"))?;
        Ok(rows.iter().map(text).collect())
    }
}

/// Returns every statement in the crate, for the test that prepares them.
pub fn statements() -> Vec<String> {
    statement_catalog::for_roles(&DbRole::ALL)
}

/// Returns a role's statements, and its privileges as (table, privilege).
pub fn role(role: DbRole) -> (Vec<String>, Vec<(&'static str, &'static str)>) {
    (statement_catalog::for_roles(&[role]), crate::db::grants::privileges(role))
}

fn unique_name() -> String {
    format!("t{}", NEXT_ID.fetch_add(1, Ordering::Relaxed))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|e| e.to_string())?
}

/// Formats a row. The text protocol returns every value as text.
fn text(row: &sqlx::mysql::MySqlRow) -> String {
    let cell = |i: usize| match row.try_get_raw(i) {
        Ok(value) if value.is_null() => "-".to_owned(),
        Ok(_) => row.try_get_unchecked::<Vec<u8>, _>(i).map_or_else(
            |error| error.to_string(),
            |bytes| String::from_utf8(bytes).unwrap_or_else(|e| hex::encode(e.as_bytes())),
        ),
        Err(error) => error.to_string(),
    };
    row.columns().iter().map(|c| cell(c.ordinal())).collect::<Vec<_>>().join("|")
}

/// Helpers for tests and tools that execute commands without a real user.
impl Store {
    /// Executes a command and returns its result.
    pub async fn run_command<T: Send>(
        &self,
        w: &Writer,
        command: &dyn DynCommand<Output = T>,
        now: i64,
    ) -> Result<T, CommitError> {
        let number =
            u128::from(NEXT_ID.fetch_add(1, Ordering::Relaxed)) << 64 | u128::from(std::process::id());
        let context = AuditContext {
            user: "test".to_owned(),
            source: "api",
            address: String::new(),
            operation: command.description().to_owned(),
            key: number.to_be_bytes(),
        };
        Ok(self.execute(w, &context, command, now).await?.output)
    }

    /// Creates an agent with modules. If an agent of that name exists, it is returned with these modules
    /// added. The agent's last contact is used as the server time.
    #[boxed]
    pub async fn create_agent(
        &self,
        w: &Writer,
        agent: &Agent,
        modules: &[Module],
    ) -> Result<LoadedAgent, CommitError> {
        let requests = [CreateRequest::Agent(Box::new(agent.clone()), modules.to_vec())];
        match self.create(w, &requests, agent.last_contact).await?.pop() {
            Some(Ok(Created::Agent(created))) => Ok(*created),
            other => Err(creation_error(other)),
        }
    }

    /// Creates modules of an agent. A module whose name already exists is returned unchanged.
    #[boxed]
    pub async fn create_modules(
        &self,
        w: &Writer,
        agent: AgentId,
        modules: &[Module],
        now: i64,
    ) -> Result<Vec<Module>, CommitError> {
        match self.create(w, &[CreateRequest::Modules(agent, modules.to_vec())], now).await?.pop() {
            Some(Ok(Created::Modules(_, created))) => Ok(created),
            other => Err(creation_error(other)),
        }
    }

    /// Adds a check. If the agent already has a check of that name, it is returned unchanged.
    #[boxed]
    pub async fn add_check(&self, w: &Writer, check: &NewCheck, now: i64) -> Result<Module, CommitError> {
        let mut added = self.add_checks(w, std::slice::from_ref(check), now).await?;
        added.pop().ok_or_else(|| CommitError::NotCommitted(StoreError::invalid("no check was given")))
    }

    /// Adds many checks.
    #[boxed]
    pub async fn add_checks(
        &self,
        w: &Writer,
        checks: &[NewCheck],
        now: i64,
    ) -> Result<Vec<Module>, CommitError> {
        let mut added = Vec::new();
        for part in checks.chunks(AddChecks::MAX_CHECKS) {
            let results = self.run_command(w, &AddChecks(part), now).await?;
            added.extend(results.into_iter().map(|(module, _)| module));
        }
        Ok(added)
    }

    /// Deletes a module.
    #[boxed]
    pub async fn delete_module(&self, w: &Writer, module: ModuleId, now: i64) -> Result<(), CommitError> {
        self.run_command(w, &DeleteModule(module), now).await
    }

    /// Deletes an agent with its modules.
    #[boxed]
    pub async fn delete_agent(&self, w: &Writer, agent: AgentId, now: i64) -> Result<(), CommitError> {
        self.run_command(w, &DeleteAgent(agent), now).await
    }

    /// Forces one run of a network check.
    #[boxed]
    pub async fn force_run(&self, w: &Writer, module: ModuleId) -> Result<(), CommitError> {
        self.run_command(w, &RunCheck(module), 0).await
    }
}

fn creation_error(created: Option<Result<Created, StoreError>>) -> CommitError {
    let error = created.and_then(Result::err);
    CommitError::NotCommitted(
        error.unwrap_or_else(|| StoreError::invalid("the result has an unexpected type")),
    )
}
