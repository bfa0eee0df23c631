//! `elpis database migrate`, `elpis database show`, `elpis database purge`.

use super::{housekeeping, recover, secret, time};
use crate::cli::{DatabaseArgs, Purge, Scope};
use crate::locate::Cluster;
use crate::output;
use anyhow::{Result, ensure};
use elpis_monitor::format;
use elpis_node_api::Method;
use elpis_store::{Endpoint, Migrated, Secret};
use serde_json::{Value, json};

pub(super) async fn order(to: &DatabaseArgs, as_json: bool) -> Result<()> {
    let done = migrate(&to.url, &to.user, secret::read(to.password_file.as_deref())?).await?;
    if as_json {
        output::json(&json!({ "from": done.from, "to": done.to }));
    } else {
        output::line(&match done.from {
            Some(from) if from == done.to => format!("the schema is already at version {from}"),
            Some(from) => format!("schema migrated from version {from} to {}", done.to),
            None => format!("schema created at version {}", done.to),
        });
    }
    Ok(())
}

/// Number of tables that are listed, starting with the largest.
const TABLES: usize = 12;

pub(super) async fn show(cluster: &Cluster, scope: &Scope) -> Result<()> {
    let facts = cluster.api(Method::GET, "/api/v1/database", None).await?;
    if scope.json {
        output::json(&facts);
    } else {
        output::print(&text(&facts));
    }
    Ok(())
}

fn text(facts: &Value) -> String {
    let bytes = |value: &Value| format::size(value.as_f64().unwrap_or_default());
    let size = |table: &Value| {
        table["data_bytes"].as_i64().unwrap_or_default() + table["index_bytes"].as_i64().unwrap_or_default()
    };
    let mut tables: Vec<&Value> = facts["tables"].as_array().into_iter().flatten().collect();
    tables.sort_by_key(|table| std::cmp::Reverse(size(table)));
    let all: i64 = tables.iter().map(|table| size(table)).sum();
    let mut text = format!("{} in {}\n", bytes(&all.into()), output::cell(facts, "server"));
    let samples = &facts["samples"];
    text.push_str(&match samples["rows_a_day"].as_f64() {
        Some(rows) => {
            format!("numeric data grows by {rows} rows per day, {}", bytes(&samples["bytes_a_day"]))
        }
        None => "the growth of numeric data will be known after one day".to_owned(),
    });
    if let Some(saved) = samples["saved"].as_f64() {
        text.push_str(&format!("; {:.0} % of the samples were unchanged and needed no row", saved * 100.0));
    }
    text.push('\n');
    if let Some(at) = samples["next_purge"].as_i64() {
        text.push_str(&format!("the oldest month will be deleted at {}\n", time::show(at)));
    }
    for disk in facts["disks"].as_array().into_iter().flatten() {
        let lasts =
            disk["days_left"].as_i64().map_or_else(String::new, |days| format!(", {days} days until full"));
        text.push_str(&format!(
            "{}: {} free{lasts}\n",
            output::cell(disk, "node"),
            bytes(&disk["free_bytes"])
        ));
    }
    let row = |table: &&Value| {
        vec![output::cell(table, "name"), bytes(&size(table).into()), output::cell(table, "rows")]
    };
    let rows: Vec<Vec<String>> = tables.iter().take(TABLES).map(row).collect();
    text.push_str(&output::table(&["table", "size", "approx. rows"], &rows, "no tables"));
    text
}

/// Shows what would be deleted, prompts for confirmation, starts the purge and waits for it to finish.
pub(super) async fn purge(cluster: &Cluster, scope: &Scope, purge: &Purge) -> Result<()> {
    let order = |dry_run: bool| {
        json!({
            "agent": purge.agent.as_deref().unwrap_or_default(), "group": purge.group.as_deref().unwrap_or_default(),
            "type": purge.module_type.as_deref().unwrap_or_default(), "older_than": purge.older_than, "dry_run": dry_run,
        })
    };
    let path = "/api/v1/database/purge";
    let mut counted = cluster.api(Method::POST, path, Some(&order(true))).await?;
    let kinds: Vec<&str> =
        counted["kinds"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let whose = format!("older than {} days, for {}", purge.older_than, output::cell(&counted, "of"));
    let nothing = kinds.is_empty();
    let what = if nothing { "nothing".to_owned() } else { kinds.join(", ") };
    if !scope.json {
        output::line(&output::safe(&format!("{what} {whose}")));
    }
    if !purge.dry_run && !nothing {
        if !purge.yes {
            let rows: u64 =
                ["numbers", "texts", "events"].iter().filter_map(|kind| counted[kind].as_u64()).sum();
            let typed = recover::typed(&format!("type {rows} to delete them: "), "--yes")?;
            ensure!(typed == rows.to_string(), "nothing was deleted: the confirmation did not match {rows}");
        }
        counted = cluster.api(Method::POST, path, Some(&order(false))).await?;
        let jobs = housekeeping::ended(cluster, &["purge"]).await?;
        let failed = jobs.iter().find(|job| job["state"] != "done");
        let result = jobs.first().map_or_else(String::new, |job| output::cell(job, "result"));
        ensure!(
            failed.is_none(),
            "the purge is incomplete: {}. The purge job will retry automatically",
            output::safe(&result)
        );
        counted["result"] = json!(result);
        if !scope.json {
            output::line(&output::safe(&format!("purge: {result}")));
        }
    }
    if scope.json {
        output::json(&counted);
    }
    Ok(())
}

/// Creates the schema or migrates it to the current version.
pub(crate) async fn migrate(url: &str, user: &str, password: String) -> Result<Migrated> {
    let password = Secret::new(password);
    let endpoint = Endpoint { epoch: 0, url: url.to_owned(), user: user.to_owned(), password };
    Ok(elpis_store::migrate(&endpoint).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_known_yet_is_said() {
        let table = |name: &str, bytes: i64| json!({ "name": name, "rows": 7, "data_bytes": bytes, "index_bytes": 0 });
        let mut facts = json!({
            "server": "11.8", "tables": [table("small", 2048), table("large", 3 << 20)],
            "disks": [{ "node": "n1", "free_bytes": 5_i64 << 30, "days_left": null }],
            "samples": { "rows_a_day": null, "bytes_a_day": null, "saved": null, "next_purge": null },
        });
        let young = text(&facts);
        assert!(
            young.starts_with(
                "3.0 MiB in 11.8\nthe growth of numeric data will be known after one day\nn1: 5.0 GiB \
                 free\n"
            ),
            "{young}"
        );
        assert!(young.find("large") < young.find("small"), "{young}");
        facts["samples"] =
            json!({ "rows_a_day": 1000.0, "bytes_a_day": 51200.0, "saved": 0.72, "next_purge": 86_400 });
        facts["disks"][0]["days_left"] = 12.into();
        let text = text(&facts);
        for part in [
            "numeric data grows by 1000 rows per day, 50 KiB; 72 % of the samples",
            "the oldest month will be deleted at 1970-01-02",
            "n1: 5.0 GiB free, 12 days until full",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}
