//! Translates migrations for MySQL. Released migration files cannot be edited, and some use syntax that only
//! MariaDB has.

/// Migration 3 computes this for agents whose names end with a space. MySQL 9.6 has no `MD5`, and a MySQL database
/// has no agents at that version.
const SHARD_OF_TRIMMED_NAME: &str = "CONV(LEFT(MD5(RTRIM(name)), 3), 16, 10)";

/// Returns a migration with the same effect on MySQL.
pub(super) fn translate(migration: &str) -> String {
    let migration = migration.replace(SHARD_OF_TRIMMED_NAME, "shard");
    let (mut translated, mut statement) = (String::new(), String::new());
    for line in migration.lines().filter(|line| !line.trim_start().starts_with("--")) {
        statement.push_str(&parenthesize_default(line).unwrap_or_else(|| line.to_owned()));
        statement.push('\n');
        if line.trim_end().ends_with(';') {
            translated.push_str(&guard_addition(&statement).unwrap_or_else(|| statement.clone()));
            statement.clear();
        }
    }
    translated + &statement
}

/// Rewrites `TEXT NOT NULL DEFAULT 'x'` to `… DEFAULT ('x')`: MySQL allows only an expression there.
fn parenthesize_default(line: &str) -> Option<String> {
    let (column, rest) = line.split_once("TEXT NOT NULL DEFAULT '")?;
    let (value, rest) = rest.split_once('\'')?;
    Some(format!("{column}TEXT NOT NULL DEFAULT ('{value}'){rest}"))
}

/// Rewrites `ALTER TABLE … ADD COLUMN IF NOT EXISTS`, and the same for an index, to statements that look the name
/// up first. `ALTER TABLE` is atomic, so the first name decides for all its clauses.
fn guard_addition(statement: &str) -> Option<String> {
    let statement = statement.trim().trim_end_matches(';');
    let table = statement.strip_prefix("ALTER TABLE ")?.split_whitespace().next()?;
    let (before, after) = statement.split_once(" IF NOT EXISTS ")?;
    let name = after.split_whitespace().next()?.trim_matches('`');
    let (catalog, column) =
        if before.ends_with("COLUMN") { ("columns", "column_name") } else { ("statistics", "index_name") };
    let quoted = statement.replace(" IF NOT EXISTS ", " ").replace('\\', "\\\\").replace('\'', "''");
    Some(format!(
        "SET @addition=IF(EXISTS (SELECT 1 FROM information_schema.{catalog} WHERE table_schema=DATABASE() AND \
         table_name='{table}' AND {column}='{name}'), 'DO 0', '{quoted}');\n\
         PREPARE addition FROM @addition;\nEXECUTE addition;\nDEALLOCATE PREPARE addition;\n"
    ))
}
