//! The table `template_item`, from which the views of templates read. SQL cannot reach templates directly: shipped ones are
//! part of the program, and custom ones are stored as YAML.

use super::{COLLATION, fingerprint};
use crate::StoreError;
use elpis_monitor::check::CHECK_TYPES;
use elpis_templates::{CheckItem, Template, Values, shipped};
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Connection, Executor};

pub(super) const TABLE: &str = "template_item";
const CUSTOM_TEMPLATES: &str = "SELECT name, source FROM tpolicy_template ORDER BY name";
/// The names and types of the columns, in the order of the values that [`rows`] returns.
const COLUMNS: [(&str, &str); 12] = [
    ("template", "VARCHAR(200) CHARACTER SET utf8mb4"),
    ("position", "INT"),
    ("is_shipped", "INT"),
    ("name", "TEXT CHARACTER SET utf8mb4"),
    ("description", "TEXT CHARACTER SET utf8mb4"),
    ("check_type", "VARCHAR(50) CHARACTER SET utf8mb4"),
    ("id_type_module", "INT"),
    ("snmp_oid", "TEXT CHARACTER SET utf8mb4"),
    ("module_interval", "TEXT CHARACTER SET utf8mb4"),
    ("unit", "TEXT CHARACTER SET utf8mb4"),
    ("warning", "TEXT CHARACTER SET utf8mb4"),
    ("critical", "TEXT CHARACTER SET utf8mb4"),
];
/// Number of rows that one statement inserts.
const BATCH_ROWS: usize = 500;

/// Returns the check type, the module type and the OID of a check's definition. The rest may hold secrets.
fn describe_check(definition: &str) -> (&'static str, u16, &str) {
    let mut words = definition.split_whitespace();
    let keyword = words.next().unwrap_or_default().to_ascii_lowercase();
    let keyword = if keyword.contains("://") { "http" } else { &keyword };
    let variants = CHECK_TYPES.iter().flat_map(|one| one.variants.iter().map(|variant| (one.name, variant)));
    let found = variants
        .filter(|(_, variant)| variant.keyword == keyword)
        .map(|(name, variant)| (name, variant.id))
        .next();
    let (check_type, module_type) = found.unwrap_or(("other", 0));
    let is_oid = |word: &&str| check_type == "snmp" && word.chars().all(|c| c.is_ascii_digit() || c == '.');
    (check_type, module_type, words.nth(1).filter(is_oid).unwrap_or_default())
}

/// Returns the row of a template itself, at position 0, followed by those of its items.
fn rows(name: &str, template: Option<&Template>, is_shipped: bool) -> Vec<Value> {
    let no_settings = Values::new();
    let description = template.map_or("", |template| template.description.as_str());
    let mut items = vec![(name, description, ("", 0, ""), &no_settings)];
    if let Some(template) = template {
        let checks: Vec<&CheckItem> =
            template.checks.iter().chain(template.tables.iter().flat_map(|table| &table.checks)).collect();
        items.extend(
            checks
                .into_iter()
                .map(|one| (&*one.name, &*one.reason, describe_check(&one.check), &one.settings)),
        );
        items.extend(
            template.modules.iter().map(|one| (&*one.name, &*one.reason, ("agent", 0, ""), &one.settings)),
        );
    }
    let mut rows = Vec::new();
    for (position, (item, reason, (check_type, module_type, oid), settings)) in items.into_iter().enumerate()
    {
        let [interval, unit, warning, critical] = ["interval", "unit", "warning", "critical"]
            .map(|key| settings.get(key).map_or("", String::as_str));
        let is_shipped = u8::from(is_shipped);
        rows.push(json!([
            name,
            position,
            is_shipped,
            item,
            reason,
            check_type,
            module_type,
            oid,
            interval,
            unit,
            warning,
            critical
        ]));
    }
    rows
}

/// Returns the statement that creates the table.
pub(super) fn create_statement(schema: &str) -> String {
    let columns = COLUMNS.map(|(name, sql_type)| match sql_type {
        "INT" => format!("{name} INT NOT NULL"),
        _ => format!("{name} {sql_type} COLLATE {COLLATION} NOT NULL"),
    });
    format!(
        "CREATE TABLE `{schema}`.{TABLE} ({}, PRIMARY KEY (template, position)) ENGINE=InnoDB",
        columns.join(", ")
    )
}

/// Replaces the table's rows unless their fingerprint is `installed`, and returns the current fingerprint.
pub(super) async fn refresh(
    c: &mut MySqlConnection,
    schema: &str,
    installed: &str,
) -> Result<String, StoreError> {
    let custom: Vec<(String, String)> = sqlx::query_as(CUSTOM_TEMPLATES).fetch_all(&mut *c).await?;
    let mut all: Vec<Value> = shipped().iter().flat_map(|one| rows(&one.name, Some(one), true)).collect();
    // A later release may ship a template whose name is already in use.
    let is_unique = |name: &str| !shipped().iter().any(|one| one.name.eq_ignore_ascii_case(name));
    for (name, source) in custom.iter().filter(|(name, _)| is_unique(name)) {
        // A template that this version cannot parse is listed without items.
        all.extend(rows(name, Template::parse(source).ok().as_ref(), false));
    }
    let current = fingerprint(&json!(all).to_string());
    if current == installed {
        return Ok(current);
    }
    let columns: Vec<String> = COLUMNS
        .iter()
        .enumerate()
        .map(|(at, (name, sql_type))| format!("{name} {sql_type} PATH '$[{at}]'"))
        .collect();
    let insert = format!(
        "INSERT IGNORE INTO `{schema}`.{TABLE} SELECT * FROM JSON_TABLE(?, '$[*]' COLUMNS ({})) v",
        columns.join(", ")
    );
    let mut transaction = c.begin().await?;
    (&mut *transaction).execute(AssertSqlSafe(format!("DELETE FROM `{schema}`.{TABLE}"))).await?;
    for batch in all.chunks(BATCH_ROWS) {
        sqlx::query(AssertSqlSafe(insert.clone()))
            .bind(json!(batch).to_string())
            .execute(&mut *transaction)
            .await?;
    }
    transaction.commit().await?;
    Ok(current)
}
