//! Generates `docs/reference/schema.md` from a migrated database, and fails if the file is outdated.

use elpis_store::testdb::TestDb;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// Descriptions of all tables and columns, in the order in which the document lists the tables.
const DESCRIPTIONS: &str = include_str!("schema_descriptions.txt");
const DOC_PATH: &str = "../../docs/reference/schema.md";
const UPDATE: &str = "ELPIS_UPDATE_DOCS=1 scripts/nextest schema_doc::";

/// Columns that reference another table, with that table. There are no foreign keys: writers lock rows in a
/// fixed order instead.
const REFERENCES: [(&str, &str); 8] = [
    ("id_agent", "tagent"),
    ("id_agent_module", "tagent_module"),
    ("id_alert_action", "talert_actions"),
    ("id_alert_template", "talert_templates"),
    ("id_group", "tgroup"),
    ("id_os", "tconfig_os"),
    ("id_type_module", "ttype_module"),
    ("id_user", "tuser"),
];

/// The ways in which a table's size is limited.
const LIMITS: [(&str, &str); 6] = [
    ("Purged", "The hourly purge deletes old rows"),
    ("Expires", "The feature deletes old rows"),
    ("Bounded", "The number or size of the rows has a maximum"),
    ("Follows", "The rows belong to those of another table"),
    ("Configuration", "The rows are monitored objects or settings"),
    ("Fixed", "The table does not grow with time"),
];

struct Table {
    name: &'static str,
    summary: &'static str,
    /// What keeps the table from growing: one of [`LIMITS`], and the details.
    limit: Option<(&'static str, &'static str)>,
    columns: BTreeMap<&'static str, &'static str>,
}

fn parse_descriptions() -> Vec<Table> {
    let mut tables: Vec<Table> = Vec::new();
    for line in DESCRIPTIONS.lines().filter(|line| !line.is_empty()) {
        if let Some((name, summary)) = line.strip_prefix('[').and_then(|rest| rest.split_once("] ")) {
            tables.push(Table { name, summary, limit: None, columns: BTreeMap::new() });
        } else if let Some(limit) = line.strip_prefix("* ") {
            tables.last_mut().unwrap().limit = limit.split_once(": ");
        } else {
            let (column, text) = line.split_once(": ").unwrap_or_else(|| {
                panic!("schema_descriptions.txt: expected `column: description`, but found: {line}")
            });
            assert!(
                tables.last_mut().unwrap().columns.insert(column, text).is_none(),
                "schema_descriptions.txt: duplicate column: {line}"
            );
        }
    }
    tables
}

/// Runs a query and returns each row as a list of strings.
async fn rows(db: &TestDb, sql: &str) -> Vec<Vec<String>> {
    let rows = db.rows(sql).await.unwrap();
    rows.iter().map(|row| row.split('|').map(str::to_owned).collect()).collect()
}

async fn render_document(db: &TestDb) -> String {
    let schema_filter = "table_schema=DATABASE() ORDER BY table_name";
    let kinds: BTreeMap<String, String> = rows(
        db,
        &format!("SELECT table_name, table_type FROM information_schema.tables WHERE {schema_filter}"),
    )
    .await
    .into_iter()
    .map(|row| (row[0].clone(), row[1].clone()))
    .collect();
    let columns = rows(
        db,
        &format!(
            "SELECT table_name, column_name, column_type, is_nullable FROM information_schema.columns \
             WHERE {schema_filter}, ordinal_position"
        ),
    )
    .await;
    let keys = rows(
        db,
        "SELECT table_name, index_name, MIN(non_unique), GROUP_CONCAT(column_name ORDER BY seq_in_index SEPARATOR ', ') \
         FROM information_schema.statistics WHERE table_schema=DATABASE() GROUP BY table_name, index_name \
         ORDER BY table_name, index_name<>'PRIMARY', index_name",
    )
    .await;
    let tables = parse_descriptions();
    let described: BTreeSet<&str> = tables.iter().map(|table| table.name).collect();
    let existing: BTreeSet<&str> = kinds.keys().map(String::as_str).collect();
    assert_eq!(
        described, existing,
        "schema_descriptions.txt (left) and the database (right) have different tables"
    );
    let mut text = format!(
        "# Database schema\n\n\
         <!-- Generated from schema_descriptions.txt. To update: {UPDATE} -->\n\n\
         Times are Unix seconds by the server's clock unless stated otherwise; columns that end in `_ms` use\n\
         milliseconds. Text is UTF-8, and names are compared byte by byte. There are no foreign keys; the diagram\n\
         shows the main references between tables.\n\n"
    );
    text.push_str(&render_diagram(&columns, &kinds));
    text.push_str("\nEach table states what limits its size:\n\n");
    text.extend(LIMITS.map(|(kind, meaning)| format!("- **{kind}.** {meaning}.\n")));
    for table in &tables {
        let view = kinds[table.name] == "VIEW";
        write!(text, "\n## {}{}\n{}\n\n", table.name, if view { " (view)" } else { "" }, table.summary)
            .unwrap();
        text.extend(table.limit.map(|(kind, details)| format!("**{kind}:** {details}\n\n")));
        text.push_str("| Column | Type | Description |\n|---|---|---|\n");
        let mut rest: BTreeSet<&str> = table.columns.keys().copied().collect();
        let mut entries: Vec<(&str, String, &str)> = Vec::new();
        for column in columns.iter().filter(|column| column[0] == table.name) {
            let description = table.columns.get(column[1].as_str());
            let description = description.unwrap_or_else(|| {
                panic!("schema_descriptions.txt has no description of {}.{}", column[0], column[1])
            });
            rest.remove(column[1].as_str());
            let null = if column[3] == "YES" && !view { ", nullable" } else { "" };
            let column_type = column[2].trim_end_matches(" /* mariadb-5.3 */");
            entries.push((column[1].as_str(), format!("{column_type}{null}"), *description));
        }
        // Adjacent columns with the same type and description share a row.
        for group in entries.chunk_by(|a, b| a.1 == b.1 && a.2 == b.2) {
            let names: Vec<&str> = group.iter().map(|entry| entry.0).collect();
            writeln!(text, "| {} | {} | {} |", names.join(", "), group[0].1, group[0].2).unwrap();
        }
        assert!(
            rest.is_empty(),
            "schema_descriptions.txt describes columns that {} does not have: {rest:?}",
            table.name
        );
        let keys: Vec<String> = keys
            .iter()
            .filter(|key| key[0] == table.name)
            .map(|key| match (key[1].as_str(), key[2].as_str()) {
                ("PRIMARY", _) => format!("primary ({})", key[3]),
                (_, "0") => format!("unique ({})", key[3]),
                _ => format!("index ({})", key[3]),
            })
            .collect();
        if !keys.is_empty() {
            write!(text, "\nKeys: {}.\n", keys.join("; ")).unwrap();
        }
    }
    text
}

/// Returns a Mermaid diagram of the references between tables.
fn render_diagram(columns: &[Vec<String>], kinds: &BTreeMap<String, String>) -> String {
    let mut text = String::from("```mermaid\nerDiagram\n");
    for column in columns.iter().filter(|column| kinds[&column[0]] != "VIEW") {
        let target = REFERENCES.iter().find(|(name, _)| *name == column[1]);
        if let Some((name, target)) = target.filter(|(_, target)| *target != column[0]) {
            writeln!(text, "  {target} ||--o{{ {} : {name}", column[0]).unwrap();
        }
    }
    text.push_str("```\n");
    text
}

#[tokio::test]
async fn schema_document_is_up_to_date() {
    let db = TestDb::mariadb().await.unwrap();
    let text = render_document(&db).await;
    if std::env::var_os("ELPIS_UPDATE_DOCS").is_some() {
        std::fs::write(DOC_PATH, &text).unwrap();
    }
    let current = std::fs::read_to_string(DOC_PATH).unwrap_or_default();
    assert!(current == text, "{DOC_PATH} is outdated; run: {UPDATE}");
}

#[tokio::test]
async fn every_table_declares_its_retention_or_its_bound() {
    let db = TestDb::fresh().await.unwrap();
    let (store, job) = (db.store().await.unwrap(), elpis_store::Writer::for_job("purge", 1));
    store.acquire_job(&job, "Deletes", "n1").await.unwrap();
    let purged = store.purge(&job, jiff::Timestamp::now().as_second()).await.unwrap().rows;
    let declared: BTreeMap<_, _> =
        parse_descriptions().into_iter().filter_map(|table| Some((table.name, table.limit?))).collect();
    let tables = "SELECT table_name FROM information_schema.tables WHERE table_schema=DATABASE() AND table_type='BASE TABLE'";
    for table in db.rows(tables).await.unwrap() {
        match declared.get(table.as_str()).filter(|limit| LIMITS.iter().any(|known| known.0 == limit.0)) {
            None => {
                panic!("schema_descriptions.txt: add `* KIND: details` to {table}; the kinds are {LIMITS:#?}")
            }
            Some(("Purged", _)) => {
                assert!(purged.contains_key(table.as_str()), "the purge does not delete from {table}");
            }
            Some(("Follows", owner)) => {
                assert!(declared.contains_key(owner.trim_matches(['`', '.'])), "{table}: {owner}");
            }
            Some(_) => {}
        }
    }
}
