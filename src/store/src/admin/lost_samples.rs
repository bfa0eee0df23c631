//! Remembers where the discarded sample blocks began. Unchanged values are not stored, so their time would otherwise look
//! like that of a constant value. Events cannot mark it, because they expire long before samples.

use crate::db::json;
use crate::db::schema_state::until_migrated;
use crate::db::statements::statements;
use elpis_monitor::ModuleId;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of losses per module, which fit in a `TEXT` column. The oldest are forgotten.
const MAX_LOSSES: usize = 5_000;

statements! {
    READ_LOSSES = "SELECT v.id, j.value FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', \
        name VARCHAR(100) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[1]')) v \
        STRAIGHT_JOIN tjob_memory j ON j.name=v.name";
    SAVE_LOSSES = "INSERT INTO tjob_memory (name, value) SELECT v.name, v.value FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (name VARCHAR(100) PATH '$[0]', value TEXT PATH '$[1]')) v ON DUPLICATE KEY UPDATE value=v.value";
}

/// The times from which each module's samples are lost, until its next one.
pub(crate) type Losses = BTreeMap<ModuleId, BTreeSet<i64>>;

fn row_name(module: ModuleId) -> String {
    format!("lost_samples:{}", module.0)
}

/// Returns the losses of those modules that have any.
pub(crate) async fn load(c: &mut MySqlConnection, modules: &[ModuleId]) -> Result<Losses, sqlx::Error> {
    let names = json::encode(&Vec::from_iter(modules.iter().map(|module| (module.0, row_name(*module)))));
    // The data server's privilege is new.
    let rows: Vec<(u32, String)> =
        until_migrated::<73, _>(sqlx::query_as(READ_LOSSES).bind(names).fetch_all(c).await)?;
    let mut losses = Losses::new();
    for (id, times) in rows {
        losses.insert(ModuleId(id), json::parse_or_log(&times, "tjob_memory.lost_samples", id.into()));
    }
    Ok(losses)
}

/// Adds losses, within the caller's transaction.
pub(crate) async fn record(c: &mut MySqlConnection, new: &[(ModuleId, i64)]) -> Result<(), sqlx::Error> {
    let modules = Vec::from_iter(BTreeSet::from_iter(new.iter().map(|loss| loss.0)));
    let mut losses = load(c, &modules).await?;
    for (module, at) in new {
        let times = losses.entry(*module).or_default();
        times.insert(*at);
        if times.len() > MAX_LOSSES {
            times.pop_first();
        }
    }
    let rows = Vec::from_iter(losses.iter().map(|(module, times)| (row_name(*module), json::encode(times))));
    sqlx::query(SAVE_LOSSES).bind(json::encode(&rows)).execute(c).await?;
    Ok(())
}
