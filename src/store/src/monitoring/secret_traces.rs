//! Removes the [exposed secrets](super::exposed_secrets) from the other texts that viewers read: what the plugins printed before
//! 0.5.0, and the incidents that repeat it or a check's former name.

use crate::DbRole::Console;
use crate::db::changes::write::record_change;
use crate::db::columns::{self, Reader, agent_columns, module_columns};
use crate::db::command::{Applied, AuditAction, AuditChange, Command, json_ids};
use crate::db::encryption::modules::decrypt_modules;
use crate::db::entity::Entity;
use crate::db::schema_state::require_migrated;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use async_trait::async_trait;
use elpis_monitor::check::definition::OMITTED_TEXT;
use elpis_monitor::check::secret_names::numbered;
use elpis_monitor::format::ellipsize;
use elpis_monitor::plugin::METRIC_DESCRIPTION;
use elpis_monitor::plugin::secrets::{self, Plugin};
use elpis_monitor::{Agent, Module, ModuleId};
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The number of checks that one transaction covers. Each may have months of samples and events.
pub(super) const BATCH: usize = 10;
/// The number of a check's secrets that `cleaned!` replaces.
const MAX_SECRETS: usize = 4;
/// Leaves room for a number within the maximum length of a name.
const MAX_NAME_CHARS: usize = 580;

/// Expands to the checks, `v`, each joined with its own module and those of its performance data, `m`.
macro_rules! checks {
    () => {
        "JSON_TABLE(?, '$[*]' COLUMNS (agent INT UNSIGNED PATH '$[0]', id INT UNSIGNED PATH '$[1]', \
         name TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[2]', \
         masked TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[8]', \
         former TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[3]', \
         s1 TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[4]', \
         s2 TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[5]', \
         s3 TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[6]', \
         s4 TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[7]')) v \
         STRAIGHT_JOIN tagent_module m ON m.id_agent=v.agent AND (m.id_agent_module=v.id OR LOCATE(CONCAT(v.name, ': '), m.name)=1) "
    };
}

/// Expands to a column's text without the former name and the secrets. An empty text to replace changes nothing.
macro_rules! cleaned {
    ($column:expr) => {
        concat!(
            "REPLACE(REPLACE(REPLACE(REPLACE(REPLACE(",
            $column,
            ", v.former, v.masked), v.s1, '…'), v.s2, '…'), v.s3, '…'), v.s4, '…')"
        )
    };
}

/// Expands to a statement that cleans a column of the table `t`, which holds at most `$max` characters.
macro_rules! clean {
    ($join:expr, $column:literal, $max:literal) => {
        concat!(
            "UPDATE ",
            checks!(),
            $join,
            " SET t.",
            $column,
            "=LEFT(",
            cleaned!(concat!("t.", $column)),
            ", ",
            $max,
            ") WHERE ",
            cleaned!(concat!("t.", $column)),
            "<>t.",
            $column
        )
    };
}

macro_rules! of_module {
    ($table:literal) => {
        concat!("STRAIGHT_JOIN ", $table, " t ON t.id_agent_module=m.id_agent_module")
    };
}

macro_rules! of_incident {
    ($table:literal) => {
        concat!(
            "STRAIGHT_JOIN tincidence_link l ON l.id_agent_module=m.id_agent_module STRAIGHT_JOIN ",
            $table,
            " t ON t.id_incidence=l.id_incidence"
        )
    };
}

statements! {
    MODULES = concat!("SELECT ", module_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id");
    LABELS = concat!("SELECT m.id_agent_module, m.id_agent, m.name FROM ", checks!(), "WHERE m.id_agent_module<>v.id \
        AND m.delete_pending=0 AND m.description=? AND ", cleaned!("m.name"), "<>m.name");
    AGENTS = concat!("SELECT ", agent_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id FOR UPDATE /*!80000 OF a */");
    RENAME = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', name TEXT CHARACTER SET utf8mb4 PATH '$[1]')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id SET m.name=v.name";
    VALUES = clean!(of_module!("tmodule_state"), "data", 4000000);
    ERRORS = clean!(of_module!("tmodule_state"), "last_error", 500);
    SAMPLES = clean!(of_module!("tagent_data_string"), "data", 4000000);
    EVENTS = clean!(of_module!("tevent"), "event", 65535);
    EVENT_VALUES = clean!(of_module!("tevent"), "data", 65535);
    PROBLEM_VALUES = clean!(concat!(of_module!("tproblem_record"), " AND t.id_agent=m.id_agent"), "data", 1000);
    PROBLEM_ERRORS = clean!(concat!(of_module!("tproblem_record"), " AND t.id_agent=m.id_agent"), "error", 500);
    NOTIFICATIONS = concat!(clean!(of_module!("tmessage"), "news", 4000000), " AND JSON_VALID(", cleaned!("t.news"), ")");
    TITLES = clean!(of_incident!("tincidence"), "title", 200);
    DESCRIPTIONS = clean!(of_incident!("tincidence"), "description", 65535);
    NOTES = clean!(of_incident!("tnote"), "note", 65535);
    TIMELINES = clean!(of_incident!("tincidence_log"), "summary", 65535);
    LINKS = clean!(of_module!("tincidence_link"), "summary", 500);
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tagent_data_string", &[(Console, "U")]),
        ("tincidence_link", &[(Console, "U")]),
        ("tincidence_log", &[(Console, "U")]),
        ("tnote", &[(Console, "U")]),
    ],
    statements: by_role! { Console: STATEMENTS; },
    ..Entity::EMPTY
};

/// Returns the secrets in a check's arguments, longest first. One that is a common word or number stays, because replacing it
/// would spoil other texts, and the gaps would disclose it.
fn distinctive_secrets(module: &Module) -> Vec<String> {
    let Some(check) = &module.check else { return Vec::new() };
    let mut all = secrets::values(Plugin::of(check), check.parameter("plugin_arguments"));
    all.retain(|secret| !secrets::is_common(secret));
    all.sort_by_key(|secret| Reverse(secret.len()));
    all
}

/// Returns the parameter of `checks!`.
fn rows(checks: &[(&Module, &str)], encode: fn(&str) -> String) -> String {
    let row = |(module, former): &(&Module, &str)| {
        let mut row =
            vec![json!(module.agent.0), json!(module.id.0), json!(module.name), json!(encode(former))];
        let secrets = distinctive_secrets(module).into_iter().chain(std::iter::repeat(String::new()));
        row.extend(secrets.take(MAX_SECRETS).map(|secret| json!(encode(&secret))));
        row.push(json!(encode(&module.name)));
        row
    };
    Value::from_iter(checks.iter().map(row)).to_string()
}

/// Renames the modules whose label has a secret of their check. Returns the audit records, without the former names.
async fn rename_labels(
    c: &mut MySqlConnection,
    checks: &[(&Module, &str)],
) -> Result<Vec<AuditChange>, TxAbort> {
    let query = sqlx::query_as(LABELS).bind(rows(checks, str::to_owned)).bind(METRIC_DESCRIPTION);
    let found: Vec<(u32, u32, String)> = query.fetch_all(&mut *c).await?;
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let ids = json_ids(BTreeSet::from_iter(found.iter().map(|(_, agent, _)| *agent)).into_iter());
    let agents = sqlx::query(AGENTS).bind(ids).fetch_all(&mut *c).await?;
    let agents = agents.iter().map(|row| columns::agent(&mut Reader::new(row)).map(|(agent, _)| agent));
    let agents: Vec<Agent> = agents.collect::<Result<_, _>>()?;
    let mut secrets: Vec<String> =
        checks.iter().flat_map(|(module, _)| distinctive_secrets(module)).collect();
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    let rename = |(id, _, name): (u32, u32, String)| {
        let name = secrets.iter().fold(name, |name, secret| name.replace(secret.as_str(), OMITTED_TEXT));
        // The ID keeps the name unique.
        (id, numbered(&ellipsize(&name, MAX_NAME_CHARS), id))
    };
    let names: Vec<(u32, String)> = found.into_iter().map(rename).collect();
    sqlx::query(RENAME).bind(json!(names).to_string()).execute(&mut *c).await?;
    record_change(c, agents.iter()).await?;
    let audit = |(id, name): &(u32, String)| AuditChange {
        changes: vec![("name".to_owned(), String::new(), String::new())],
        ..AuditChange::new(AuditAction::Changed, "module", *id, name)
    };
    Ok(names.iter().map(audit).collect())
}

/// Cleans the texts of the modules that had these names before the update. It is idempotent.
#[derive(Debug)]
pub struct EraseSecretTraces(pub(super) BTreeMap<ModuleId, String>);

#[async_trait]
impl Command for EraseSecretTraces {
    type Output = ();
    const DESCRIPTION: &'static str = "removing exposed secrets from stored texts";

    async fn apply(&self, c: &mut MySqlConnection, _now: i64) -> Result<Applied<()>, TxAbort> {
        let found =
            sqlx::query(MODULES).bind(json_ids(self.0.keys().map(|id| id.0))).fetch_all(&mut *c).await?;
        let mut modules = columns::modules(c, found).await?;
        modules.retain(Module::is_check);
        decrypt_modules(c, modules.iter_mut().collect()).await?;
        let checks: Vec<_> =
            modules.iter().filter_map(|module| Some((module, self.0.get(&module.id)?.as_str()))).collect();
        let plain = rows(&checks, str::to_owned);
        let output = [VALUES, ERRORS, SAMPLES, EVENTS, EVENT_VALUES, PROBLEM_VALUES, PROBLEM_ERRORS];
        for statement in output.into_iter().chain([TITLES, DESCRIPTIONS, NOTES, TIMELINES, LINKS]) {
            require_migrated::<74, _>(sqlx::query(statement).bind(&plain).execute(&mut *c).await)?;
        }
        sqlx::query(NOTIFICATIONS).bind(rows(&checks, within_json)).execute(&mut *c).await?;
        Ok(Applied { output: (), affected: rename_labels(c, &checks).await? })
    }
}

/// Returns a text as it appears within a JSON string.
fn within_json(text: &str) -> String {
    let quoted = Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}
