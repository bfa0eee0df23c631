//! Reads plugins, their files, and the checks that run them.

use super::{Plugin, PluginFile, not_uploaded, parse_output};
use crate::db::pool::{read, run};
use crate::db::schema_state::or_default_before_migration;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Scope, Store, StoreError, boxed};
use elpis_monitor::ModuleId;
use elpis_monitor::plugin::builtin_plugins;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// Number of checks that are listed for one plugin.
const MAX_LISTED_CHECKS: u32 = 20;

macro_rules! select {
    () => {
        "SELECT name, description, output, parameters, timeout, sha256, size, uploader, utimestamp FROM tplugin ORDER BY name"
    };
}

statements! {
    ALL = select!();
    LOCK_ALL = concat!(select!(), " FOR UPDATE");
    SHARE_ALL = concat!(select!(), " LOCK IN SHARE MODE");
    CONTENTS = "SELECT f.sha256, f.content FROM JSON_TABLE(?, '$[*]' COLUMNS (sha256 CHAR(64) CHARACTER SET utf8mb4 \
        COLLATE utf8mb4_unicode_520_ci PATH '$')) v STRAIGHT_JOIN tplugin_file f ON f.sha256=v.sha256";
    USES = concat!("SELECT CAST(r.plugin AS CHAR), r.total, r.id_agent_module, r.alias, r.name FROM \
        (SELECT u.plugin, u.id_agent_module, a.alias, m.name, COUNT(*) OVER (PARTITION BY u.plugin) total, \
        ROW_NUMBER() OVER (PARTITION BY u.plugin ORDER BY u.id_agent_module) n FROM tplugin_use u \
        JOIN tagent_module m ON m.id_agent_module=u.id_agent_module JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE m.delete_pending=0 AND ", in_scope!("a.id_group"), ") r WHERE r.n<=? ORDER BY r.n");
}

/// A check that runs a plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginUse {
    /// The check's module.
    pub module: ModuleId,
    /// The alias of its agent.
    pub agent: String,
    /// The check's name.
    pub name: String,
}

/// A plugin with the checks that run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginRow {
    /// The plugin.
    pub plugin: Plugin,
    /// The number of checks that run it.
    pub check_count: u64,
    /// The first 20 of them.
    pub checks: Vec<PluginUse>,
}

/// Returns the plugin with this name.
///
/// # Errors
/// If there is none.
pub fn find_plugin<'a>(rows: &'a [PluginRow], name: &str) -> Result<&'a PluginRow, StoreError> {
    rows.iter().find(|row| row.plugin.name == name).ok_or_else(|| not_uploaded(name))
}

type Row = (String, String, String, String, u32, String, u32, String, i64);

/// Returns `None` if the database has not been migrated.
async fn fetch(c: &mut MySqlConnection, sql: &'static str) -> Result<Option<Vec<Row>>, sqlx::Error> {
    or_default_before_migration(sqlx::query_as(sql).fetch_all(c).await.map(Some))
}

fn from_rows(rows: Vec<Row>) -> Result<Vec<Plugin>, StoreError> {
    let plugin =
        |(name, description, output, parameters, timeout_s, sha256, size, uploader, uploaded_at): Row| {
            let output = parse_output(&output)
                .map_err(|why| StoreError::invalid(format!("stored plugin {name}: output: {why}")))?;
            let file = Some(PluginFile { sha256, size, uploader, uploaded_at });
            Ok(Plugin { name, description, output, parameters, timeout_s, file })
        };
    rows.into_iter().map(plugin).collect()
}

/// Returns the uploaded plugins, and locks them with [`LOCK_ALL`] or [`SHARE_ALL`].
pub(super) async fn lock(c: &mut MySqlConnection, sql: &'static str) -> Result<Vec<Plugin>, TxAbort> {
    const TEXT: &str = "plugins are unavailable until the update has finished and the database is migrated";
    let rows = fetch(c, sql).await?.ok_or_else(|| StoreError::Conflict(TEXT.to_owned()))?;
    Ok(from_rows(rows)?)
}

/// Returns the uploaded and built-in plugins.
pub(crate) async fn all(c: &mut MySqlConnection) -> Result<Vec<Plugin>, StoreError> {
    Ok(with_builtin(from_rows(fetch(c, ALL).await?.unwrap_or_default())?))
}

/// Appends the built-in plugins that no uploaded one replaces.
pub(super) fn with_builtin(mut plugins: Vec<Plugin>) -> Vec<Plugin> {
    let mut builtin = builtin_plugins();
    builtin.retain(|one| plugins.iter().all(|uploaded| uploaded.name != one.name));
    plugins.extend(builtin.into_iter().map(|one| Plugin {
        name: one.name,
        output: one.output,
        parameters: one.parameters,
        timeout_s: one.timeout_s,
        ..Plugin::default()
    }));
    plugins
}

/// Returns the number of checks in `scope` and the first of them, by the name of their plugin.
pub(super) async fn uses(
    c: &mut MySqlConnection,
    scope: &Scope,
) -> Result<HashMap<String, (u64, Vec<PluginUse>)>, sqlx::Error> {
    let query = sqlx::query_as(USES).bind_scope(scope).bind(MAX_LISTED_CHECKS);
    let rows: Vec<(String, i64, u32, String, String)> =
        or_default_before_migration(query.fetch_all(c).await)?;
    let mut uses = HashMap::new();
    for (plugin, count, module, agent, name) in rows {
        let (_, checks) = uses.entry(plugin).or_insert((count.unsigned_abs(), Vec::new()));
        checks.push(PluginUse { module: ModuleId(module), agent, name });
    }
    Ok(uses)
}

async fn list(c: &mut MySqlConnection, scope: &Scope) -> Result<Vec<PluginRow>, StoreError> {
    let plugins = with_builtin(from_rows(fetch(c, ALL).await?.unwrap_or_default())?);
    let mut uses = uses(c, scope).await?;
    let row = |plugin: Plugin| {
        let (check_count, checks) = uses.remove(&plugin.name).unwrap_or_default();
        PluginRow { plugin, check_count, checks }
    };
    Ok(plugins.into_iter().map(row).collect())
}

impl Store {
    /// Returns the uploaded plugins followed by the built-in ones, each sorted by name.
    #[boxed]
    pub async fn plugins(&self) -> Result<Vec<PluginRow>, StoreError> {
        read!(self, "reading plugins", |c| list(c, self.scope()).await)
    }

    /// Returns the uploaded plugins, or `None` if the database has not been migrated.
    #[boxed]
    pub async fn uploaded_plugins(&self) -> Result<Option<Vec<Plugin>>, StoreError> {
        read!(self, "reading the uploaded plugins", |c| fetch(c, ALL).await?.map(from_rows).transpose())
    }

    /// Returns the files with these SHA-256 hashes, by hash. The caller must limit their total size.
    #[boxed]
    pub async fn plugin_contents(&self, hashes: &[&str]) -> Result<HashMap<String, Vec<u8>>, StoreError> {
        if hashes.is_empty() {
            return Ok(HashMap::new());
        }
        let (hashes, mut conn) = (serde_json::json!(hashes).to_string(), self.acquire().await?);
        run!(conn, "reading the files of plugins", |c| {
            let rows: Vec<(String, Vec<u8>)> = sqlx::query_as(CONTENTS).bind(&hashes).fetch_all(c).await?;
            Ok(rows.into_iter().collect::<HashMap<_, _>>())
        })
    }

    /// Returns the file with this SHA-256 hash.
    #[boxed]
    pub async fn plugin_content(&self, sha256: &str) -> Result<Vec<u8>, StoreError> {
        let content = self.plugin_contents(&[sha256]).await?.remove(sha256);
        content.ok_or_else(|| {
            StoreError::NotFound(format!("plugin file {sha256}; it may have just been replaced"))
        })
    }
}
