//! Commands for agents, modules, checks, events, jobs, retention and the run history. They use the API's
//! local socket.

use super::{edit, history, text_file, time};
use crate::cli::{Agent, Check, CheckAdd, Event, GlobalOptions, Job, Module, Retention, RunHistory};
use crate::locate::ClusterClient;
use crate::output::{self, cell};
use anyhow::{Context, Result, ensure};
use elpis_monitor::setting::compat::current_name;
use elpis_monitor::time::format_duration;
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

/// Maximum size of a file of checks in bytes.
const MAX_CHECKS_FILE_BYTES: u64 = 4 << 20;
/// Maximum number of checks in one bulk request.
const MAX_CHECKS_PER_REQUEST: usize = 5_000;

pub(super) async fn agent(cluster: &ClusterClient, scope: &GlobalOptions, command: Agent) -> Result<()> {
    match command {
        Agent::List => {
            let agents = cluster.call_api(Method::GET, "/api/v1/agents", None).await?;
            print_list(
                scope,
                &agents,
                &["id", "name", "alias", "group", "status", "modules", "last_contact"],
                "no agents yet",
            );
        }
        Agent::Show(agent) => {
            let found = find_agent(cluster, &agent.key()).await?;
            let path = format!("/api/v1/modules?agent=id:{}", found["id"]);
            let modules = cluster.call_api(Method::GET, &path, None).await?;
            show_agent(scope, &found, &modules);
        }
        Agent::Add { name, settings } => {
            let body = json!({ "name": name, "settings": edit::setting_values(&settings)? });
            let added = cluster.call_api(Method::POST, "/api/v1/agents", Some(&body)).await?;
            let text = match added["new"].as_bool() {
                Some(false) => format!("agent {name} already exists; nothing was changed"),
                _ => format!("agent {name} added"),
            };
            print_outcome(scope, &added, &text);
        }
        Agent::Set { agent, settings, dry_run } => {
            let body = json!({ "name": agent, "settings": edit::required_setting_values(&settings)?, "dry_run": dry_run });
            let changed = cluster.call_api(Method::POST, "/api/v1/agents/set", Some(&body)).await?;
            edit::print_changes(scope, &changed, dry_run);
        }
        Agent::CopyChecks { from, to } => {
            let path = format!("/api/v1/agents/{}/copy-checks", percent_encode(&to));
            let copied = cluster.call_api(Method::POST, &path, Some(&json!({ "from": from }))).await?;
            print_outcome(
                scope,
                &copied,
                &format!("{} checks copied from {from} to {to}", cell(&copied, "new")),
            );
        }
        Agent::Delete { agent, yes } => {
            let key = agent.key();
            ensure!(!key.is_empty(), "the agent name is empty; `elpis agent list` shows all agents");
            let path = format!("/api/v1/agents/{}", percent_encode(&key));
            let found = cluster.call_api(Method::GET, &path, None).await?;
            // The API refuses to delete by alias or bare ID and explains what to use instead, so those are
            // passed on unchanged.
            let mut target = key.clone();
            if found["name"] == key.as_str() || key.starts_with("id:") {
                let (name, alias) = (cell(&found, "name"), cell(&found, "alias"));
                confirm_deletion(&format!("agent {name} ({alias}) with {} modules", found["modules"]), yes)?;
                target = format!("id:{}", found["id"]);
            }
            let path = format!("/api/v1/agents/{}", percent_encode(&target));
            let deleted = cluster.call_api(Method::DELETE, &path, None).await?;
            let name = deleted["deleted"].as_str().unwrap_or(&key).to_owned();
            print_outcome(scope, &json!({ "deleted": name }), &format!("agent {name} deleted"));
        }
    }
    Ok(())
}

/// Looks up an agent. A bare ID is still accepted for now, with a warning.
async fn find_agent(cluster: &ClusterClient, key: &str) -> Result<Value> {
    let found =
        cluster.call_api(Method::GET, &format!("/api/v1/agents/{}", percent_encode(key)), None).await?;
    if key.parse::<u64>().is_ok() && found["name"] != key && found["alias"] != key {
        eprintln!(
            "elpis: no agent is named {key}, so the agent with that ID is used. Write id:{key} \
             instead, because a bare number is treated as a name."
        );
    }
    Ok(found)
}

/// Returns the query parameter for an `--agent` option, prefixed with `separator`. A bare ID is resolved as
/// in [`find_agent`].
async fn agent_query(cluster: &ClusterClient, key: Option<String>, separator: char) -> Result<String> {
    match key {
        None => Ok(String::new()),
        Some(key) if key.parse::<u64>().is_ok() => {
            Ok(format!("{separator}agent=id:{}", find_agent(cluster, &key).await?["id"]))
        }
        Some(key) => Ok(format!("{separator}agent={}", percent_encode(&key))),
    }
}

/// Prints what is about to be deleted. In a terminal, prompts for confirmation unless `yes` is set.
fn confirm_deletion(description: &str, yes: bool) -> Result<()> {
    let description = output::sanitize(description);
    if yes || !std::io::stdin().is_terminal() {
        eprintln!("deleting {description}");
        return Ok(());
    }
    eprint!("Delete {description}? [y/N] ");
    let mut input = String::new();
    std::io::stdin().read_line(&mut input)?;
    ensure!(matches!(input.trim().to_lowercase().as_str(), "y" | "yes"), "nothing was deleted");
    Ok(())
}

fn show_agent(scope: &GlobalOptions, agent: &Value, modules: &Value) {
    if scope.json {
        let mut agent = agent.clone();
        agent["modules"] = modules.clone();
        output::print_json(&agent);
        return;
    }
    let contact = time::format_utc(agent["last_contact"].as_i64().unwrap_or(0));
    output::print_line(&format!("{} ({})", cell(agent, "name"), cell(agent, "alias")));
    output::print_line(&format!(
        "group {}, status {}, last contact {contact}\n",
        cell(agent, "group"),
        cell(agent, "status")
    ));
    for issue in agent["not_understood"].as_array().into_iter().flatten() {
        output::print_line(&format!(
            "invalid data in its reports: {}: {}",
            cell(issue, "module"),
            cell(issue, "text")
        ));
    }
    let settings = agent["settings"].as_object().into_iter().flatten();
    let settings = settings.filter(|(name, value)| {
        !matches!(name.as_str(), "alias" | "group") && **value != "" && **value != "no"
    });
    let settings: Vec<String> = settings
        .map(|(name, value)| {
            format!("{} {}", current_name(name).replace('_', "-"), value.as_str().unwrap_or_default())
        })
        .collect();
    output::print_line(&output::sanitize(&settings.join(", ")));
    output::print_line("");
    print_list(
        scope,
        modules,
        &["id", "name", "type", "status", "value", "timestamp", "running_by"],
        "no modules",
    );
}

fn show_module(scope: &GlobalOptions, module: &Value) {
    if scope.json {
        output::print_json(module);
        return;
    }
    let field = |name| cell(module, name);
    output::print_line(&format!(
        "{} of {}: {} {}\n",
        field("name"),
        field("agent"),
        field("status"),
        truncate_cell(field("value"))
    ));
    edit::print_settings(scope, &module["settings"]);
}

/// Returns the query parameters for a time range, each prefixed with `&`.
fn range_query(from: Option<i64>, to: Option<i64>) -> String {
    let ends = [("from", from), ("to", to)].into_iter();
    ends.filter_map(|(name, at)| at.map(|at| format!("&{name}={at}"))).collect()
}

pub(super) async fn module(cluster: &ClusterClient, scope: &GlobalOptions, command: Module) -> Result<()> {
    match command {
        Module::List { agent } => {
            let path = agent_query(cluster, agent, '?').await?;
            let modules = cluster.call_api(Method::GET, &format!("/api/v1/modules{path}"), None).await?;
            let columns = ["id", "agent", "name", "type", "status", "value", "timestamp", "running_by"];
            print_list(scope, &modules, &columns, "no modules yet");
        }
        Module::Show { id } => {
            show_module(scope, &cluster.call_api(Method::GET, &format!("/api/v1/modules/{id}"), None).await?);
        }
        Module::History { id, from, to, limit } => {
            let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
            let path = format!("/api/v1/modules/{id}/history?limit={limit}{}", range_query(from, to));
            let values = cluster.call_api(Method::GET, &path, None).await?;
            print_list(scope, &values, &["timestamp", "value"], "no samples in this time range");
            history::warn_if_unreachable(cluster, "values", &values, limit, from).await;
        }
        Module::Data { id, from, to, points } => {
            let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
            let path = format!("/api/v1/modules/{id}/data?points={points}{}", range_query(from, to));
            let series = cluster.call_api(Method::GET, &path, None).await?;
            match scope.json {
                true => output::print_json(&series),
                false => print_list(
                    scope,
                    &series["points"],
                    &["from", "to", "min", "mean", "max"],
                    "no samples in this time range",
                ),
            }
            if series["history_away"] == true {
                history::warn_unreachable("values");
            }
        }
        Module::Set { module, agent, all, settings, dry_run } => {
            let settings = edit::setting_values(&settings)?;
            let selector = edit::ModuleSelector { name: module, agent, checks: false, expect_single: !all };
            edit::set_modules(cluster, scope, selector, settings, dry_run).await?;
        }
        Module::Run { id } => {
            cluster.call_api(Method::POST, &format!("/api/v1/modules/{id}/run"), Some(&json!({}))).await?;
            print_outcome(scope, &json!({ "run": id }), &format!("module {id} will run now"));
        }
        Module::Delete { id, yes } => {
            let found = cluster.call_api(Method::GET, &format!("/api/v1/modules/{id}"), None).await?;
            confirm_deletion(
                &format!("module {id} ({}) of agent {}", cell(&found, "name"), cell(&found, "agent")),
                yes,
            )?;
            cluster.call_api(Method::DELETE, &format!("/api/v1/modules/{id}"), None).await?;
            print_outcome(scope, &json!({ "deleted": id }), &format!("module {id} deleted"));
        }
    }
    Ok(())
}

pub(super) async fn check(cluster: &ClusterClient, scope: &GlobalOptions, command: Check) -> Result<()> {
    match command {
        Check::List => {
            let checks = cluster.call_api(Method::GET, "/api/v1/checks", None).await?;
            print_list(
                scope,
                &checks,
                &["id", "agent", "name", "type", "target", "interval", "status"],
                "no checks yet",
            );
        }
        Check::Set { pattern, agent, settings, dry_run } => {
            let settings = edit::setting_values(&settings)?;
            let selector = edit::ModuleSelector { name: pattern, agent, checks: true, expect_single: false };
            edit::set_modules(cluster, scope, selector, settings, dry_run).await?;
        }
        Check::Add(CheckAdd { from: Some(file), agent, interval, .. }) => {
            let checks: Vec<Value> = read_checks(&file)?
                .iter()
                .map(|check| check_body(check, agent.as_deref(), None, interval))
                .collect();
            let (total, new) = add_checks_in_bulk(cluster, checks).await?;
            let text = match total - new {
                0 => format!("{new} checks added{}", interval_suffix(interval)),
                existing => format!("{new} checks added; {existing} already existed and were not changed"),
            };
            print_outcome(scope, &json!({ "added": total, "new": new }), &text);
        }
        Check::Add(CheckAdd { check, agent, name, interval, .. }) => {
            let check = check.unwrap_or_default();
            let body = check_body(&check, agent.as_deref(), name.as_deref(), interval);
            let added = cluster.call_api(Method::POST, "/api/v1/checks", Some(&body)).await?;
            let (id, name, agent) = (cell(&added, "id"), cell(&added, "name"), cell(&added, "agent"));
            let text = match added["new"].as_bool() {
                Some(false) => {
                    format!("check {id} ({name}) of agent {agent} already exists; nothing was changed")
                }
                _ => format!("check {id} ({name}) added to agent {agent}{}", interval_suffix(interval)),
            };
            print_outcome(scope, &added, &text);
        }
    }
    Ok(())
}

/// Formats the parsed `--interval` as a suffix for a confirmation message.
fn interval_suffix(interval_s: Option<u32>) -> String {
    interval_s.map_or_else(String::new, |seconds| format!(", to run every {}", format_duration(seconds)))
}

/// Adds checks in bulk. Returns how many of them now exist, and how many of those are new.
pub(crate) async fn add_checks_in_bulk(cluster: &ClusterClient, checks: Vec<Value>) -> Result<(u64, u64)> {
    let (mut total, mut new) = (0, 0);
    for batch in checks.chunks(MAX_CHECKS_PER_REQUEST) {
        let response =
            cluster.call_api(Method::POST, "/api/v1/checks/bulk", Some(&json!({ "checks": batch }))).await?;
        total += response["added"].as_u64().unwrap_or(0);
        new += response["new"].as_u64().unwrap_or(0);
    }
    Ok((total, new))
}

fn check_body(check: &str, agent: Option<&str>, name: Option<&str>, interval: Option<u32>) -> Value {
    let mut body = json!({ "check": check });
    for (field, value) in [
        ("agent", agent.map(Value::from)),
        ("name", name.map(Value::from)),
        ("interval_s", interval.map(Value::from)),
    ] {
        if let Some(value) = value {
            body[field] = value;
        }
    }
    body
}

/// Reads checks from a file, one per line. Empty lines and lines that start with `#` are skipped.
fn read_checks(file: &Path) -> Result<Vec<String>> {
    Ok(parse_checks(&text_file::read(file, MAX_CHECKS_FILE_BYTES)?))
}

/// Parses a list of checks, skipping comments. Undoes the curly quotes of word processors and the quotes that
/// spreadsheets put around a whole line.
fn parse_checks(text: &str) -> Vec<String> {
    let normalized = text.replace(['\u{201c}', '\u{201d}', '\u{201e}'], "\"").replace('\u{a0}', " ");
    let lines =
        normalized.split(['\n', '\r']).map(|line| line.trim().trim_end_matches([';', ',']).trim_end());
    let unquote = |line: &str| match line.strip_prefix('"').and_then(|line| line.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => line.to_owned(),
    };
    lines.map(unquote).filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

/// Changes the retention settings that are given, and prints all of them.
pub(super) async fn retention(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    args: &Retention,
) -> Result<()> {
    let path = "/api/v1/keep";
    let mut body = json!({});
    for (name, days) in [
        ("samples", args.samples),
        ("texts", args.texts),
        ("events", args.events),
        ("compact_after", args.compact_after),
        ("compact_step", args.compact_step),
    ] {
        if let Some(days) = days {
            body[name] = json!(days);
        }
    }
    let has_changes = body.as_object().is_some_and(|body| !body.is_empty());
    let current = match has_changes {
        true => cluster.call_api(Method::POST, path, Some(&body)).await?,
        false => cluster.call_api(Method::GET, path, None).await?,
    };
    let days = |name: &str| match current[name].as_u64() {
        Some(0) => format!("{name} forever"),
        _ => format!("{name} {} days", cell(&current, name)),
    };
    let downsampling = match current["compact_after"].as_u64() {
        None | Some(0) => "numeric data is not downsampled".to_owned(),
        Some(after) => {
            format!(
                "numeric data is downsampled after {after} days, to a few samples per {} h",
                cell(&current, "compact_step")
            )
        }
    };
    let text = format!("{}, {}, {}; {downsampling}", days("samples"), days("texts"), days("events"));
    print_outcome(scope, &current, &text);
    edit::print_notice(scope, &current);
    Ok(())
}

pub(super) async fn job(cluster: &ClusterClient, scope: &GlobalOptions, command: Job) -> Result<()> {
    match command {
        Job::List => {
            let jobs = cluster.call_api(Method::GET, "/api/v1/jobs", None).await?;
            let fields = ["name", "node", "state", "started", "took_ms", "next_run", "result"];
            print_list(scope, &jobs, &fields, "no worker has picked up a job yet");
        }
        Job::Run { name } => {
            let path = format!("/api/v1/jobs/{}/run", percent_encode(&name));
            let response = cluster.call_api(Method::POST, &path, Some(&json!({}))).await?;
            print_outcome(
                scope,
                &response,
                &format!("job {name} will start in a few seconds; `elpis job list` shows its status"),
            );
        }
    }
    Ok(())
}

pub(super) async fn event(cluster: &ClusterClient, scope: &GlobalOptions, command: Event) -> Result<()> {
    let path = |ids: &[u64]| {
        let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
        format!("/api/v1/events/{}", ids.join(","))
    };
    match command {
        Event::List { agent, severity, search, kind, limit } => {
            let agent = agent_query(cluster, agent, '&').await?;
            let (severity, search) = (severity.unwrap_or_default(), percent_encode(&search));
            let kind = kind.unwrap_or_default();
            let path = format!(
                "/api/v1/events?limit={limit}{agent}&severity={severity}&kind={kind}&search={search}"
            );
            let mut events = cluster.call_api(Method::GET, &path, None).await?;
            if !scope.json {
                events.as_array_mut().into_iter().flatten().for_each(add_display_fields);
            }
            print_list(
                scope,
                &events,
                &["id", "timestamp", "type", "criticity", "agent", "state", "event"],
                "no events yet",
            );
            history::warn_if_unreachable(cluster, "events", &events, limit, None).await;
        }
        Event::Mark { ids, state, note } => {
            let body = json!({ "state": state, "note": note });
            print_outcome(
                scope,
                &cluster.call_api(Method::POST, &path(&ids), Some(&body)).await?,
                "status updated",
            );
        }
        Event::Note { id, text } => {
            let response =
                cluster.call_api(Method::POST, &path(&[id]), Some(&json!({ "note": text }))).await?;
            print_outcome(scope, &response, "note added");
        }
    }
    Ok(())
}

/// Prepares an event for a table: adds the name of its state, and appends the latest note to its text.
fn add_display_fields(event: &mut Value) {
    event["state"] = json!(match event["status"].as_u64() {
        Some(0) => "new",
        Some(1) => "validated",
        _ => "in_process",
    });
    if let Some(note) = event["notes"].as_array().and_then(|notes| notes.last()) {
        let [text, user, note] =
            [&event["event"], &note["user"], &note["note"]].map(|field| field.as_str().unwrap_or_default());
        event["event"] = json!(format!("{text} [{user}: {note}]"));
    }
}

/// Prints the run history report. The exit code is 1 if a slot was recorded twice, which must never happen.
pub(super) async fn run_history(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: RunHistory,
) -> Result<ExitCode> {
    let RunHistory::Check { from, to } = command;
    let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
    let report = fetch_run_history(cluster, from, to).await?;
    if scope.json {
        output::print_json(&report);
    } else {
        output::print(&format_run_history(&report));
    }
    let duplicates = report["recorded_twice"].as_u64().context(
        "the API returned no run history; make sure that the command and the cluster have the same \
         version",
    )?;
    Ok(if duplicates == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Fetches the run history report for a range in Unix seconds. The default range is from the start of the
/// cluster until now.
pub(crate) async fn fetch_run_history(
    cluster: &ClusterClient,
    from: Option<i64>,
    to: Option<i64>,
) -> Result<Value> {
    let parts = [("from", from), ("to", to)];
    let query: Vec<String> = parts.iter().filter_map(|(name, t)| t.map(|t| format!("{name}={t}"))).collect();
    cluster.call_api(Method::GET, &format!("/api/v1/ledger?{}", query.join("&")), None).await
}

fn format_run_history(report: &Value) -> String {
    let time = |field: &str| time::format_utc(report[field].as_i64().unwrap_or(0));
    let mut text = format!("{} to {}\n", time("from"), time("to"));
    for field in ["due", "recorded", "missed", "recorded_twice", "longest_gap_ms"] {
        text.push_str(&format!("  {:<15} {}\n", field.replace('_', " "), cell(report, field)));
    }
    for (node, count) in report["by_node"].as_object().into_iter().flatten() {
        text.push_str(&format!(
            "  by {:<12} {}\n",
            output::sanitize(node),
            output::sanitize(&count.to_string())
        ));
    }
    text
}

pub(super) fn print_list(scope: &GlobalOptions, response: &Value, fields: &[&str], if_empty: &str) {
    if scope.json {
        output::print_json(response);
        return;
    }
    let rows: Vec<Vec<String>> = response
        .as_array()
        .into_iter()
        .flatten()
        .map(|row| fields.iter().map(|field| format_field(row, field)).collect())
        .collect();
    print_table(fields, &rows, if_empty);
}

/// Prints a table whose columns are the given fields of an API response.
pub(super) fn print_table(fields: &[&str], rows: &[Vec<String>], if_empty: &str) {
    let headings: Vec<String> = fields.iter().map(|field| column_heading(field)).collect();
    let headings: Vec<&str> = headings.iter().map(String::as_str).collect();
    output::print(&output::table(&headings, rows, if_empty));
}

/// Returns the heading for a JSON field. Released fields cannot be renamed, so some need a clearer one.
fn column_heading(field: &str) -> String {
    let name = match field {
        "criticity" => "severity",
        "kind" => "type",
        "limit" => "threshold",
        "means" => "source",
        "refused" => "rejected",
        "running_by" => "node",
        "shown" => "value",
        "told" => "notified",
        "took_ms" => "duration_ms",
        "way" => "channel",
        other => current_name(other),
    };
    name.replace('_', " ")
}

/// Maximum number of characters in a table cell. `--json` prints the full value.
const MAX_CELL_CHARS: usize = 80;

pub(super) fn truncate_cell(text: String) -> String {
    match text.char_indices().nth(MAX_CELL_CHARS) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

fn format_field(row: &Value, field: &str) -> String {
    match (&row[field], field) {
        (
            Value::Number(n),
            "last_contact" | "last_sign_in" | "timestamp" | "started" | "next_run" | "from" | "to",
        ) => time::format_utc(n.as_i64().unwrap_or(0)),
        _ => truncate_cell(cell(row, field)),
    }
}

pub(super) fn print_outcome(scope: &GlobalOptions, response: &Value, text: &str) {
    if scope.json {
        output::print_json(response);
    } else {
        output::print_line(&output::sanitize(text));
    }
}

/// Percent-encodes a path segment or query value.
pub(super) fn percent_encode(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_encodes_reserved_characters() {
        assert_eq!(percent_encode("a b/é?"), "a%20b%2F%C3%A9%3F");
    }

    #[test]
    fn event_table_shows_state_and_latest_note() {
        let notes = json!([{ "user": "ana", "note": "disk ordered" }, { "user": "ben", "note": "replaced" }]);
        for (status, notes, expected) in [
            (0, json!([]), ("new", "disk full")),
            (1, notes, ("validated", "disk full [ben: replaced]")),
            (2, json!([]), ("in_process", "disk full")),
        ] {
            let mut event = json!({ "status": status, "event": "disk full", "notes": notes });
            add_display_fields(&mut event);
            assert_eq!((event["state"].as_str().unwrap(), event["event"].as_str().unwrap()), expected);
        }
    }

    #[test]
    fn parses_check_lists_from_editors_and_spreadsheets() {
        let expected = ["tcp a:1", "tcp b:2 expect \"x y\""];
        let text = "tcp a:1\r\n\r\n# mail\r\ntcp b:2 expect \u{201c}x y\u{201d}\r\n";
        for text in [text, "tcp a:1;\n\"tcp b:2 expect \"\"x y\"\"\""] {
            assert_eq!(parse_checks(text), expected);
        }
    }

    #[test]
    fn request_body_omits_unset_options() {
        assert_eq!(check_body("tcp a:1", None, None, None), json!({ "check": "tcp a:1" }));
        let full = json!({ "check": "ping a", "agent": "b", "name": "c", "interval_s": 5 });
        assert_eq!(check_body("ping a", Some("b"), Some("c"), Some(5)), full);
    }
}
