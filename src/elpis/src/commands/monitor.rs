//! Commands for agents, modules, checks, events, jobs, retention and the run history. They use the API's
//! local socket.

use super::{edit, history, text_file, time};
use crate::cli::{Agent, Check, CheckAdd, Event, Job, Keep, Ledger, Module, Scope};
use crate::locate::Cluster;
use crate::output::{self, cell};
use anyhow::{Context, Result, ensure};
use elpis_monitor::time::format_duration;
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

/// Maximum size of a file of checks in bytes.
const LONGEST: u64 = 4 << 20;
/// Maximum number of checks in one bulk request.
const BULK: usize = 5_000;

pub(super) async fn agent(cluster: &Cluster, scope: &Scope, order: Agent) -> Result<()> {
    match order {
        Agent::List => {
            let agents = cluster.api(Method::GET, "/api/v1/agents", None).await?;
            list(
                scope,
                &agents,
                &["id", "name", "alias", "group", "status", "modules", "last_contact"],
                "no agents yet",
            );
        }
        Agent::Show(agent) => {
            let one = find_agent(cluster, &agent.key()).await?;
            let path = format!("/api/v1/modules?agent=id:{}", one["id"]);
            let modules = cluster.api(Method::GET, &path, None).await?;
            show_agent(scope, &one, &modules);
        }
        Agent::Add { name, settings } => {
            let body = json!({ "name": name, "settings": edit::wanted(&settings)? });
            let added = cluster.api(Method::POST, "/api/v1/agents", Some(&body)).await?;
            let text = match added["new"].as_bool() {
                Some(false) => format!("agent {name} already exists; nothing was changed"),
                _ => format!("agent {name} added"),
            };
            done(scope, &added, &text);
        }
        Agent::Set { agent, settings, dry_run } => {
            let body = json!({ "name": agent, "settings": edit::named(&settings)?, "dry_run": dry_run });
            let changed = cluster.api(Method::POST, "/api/v1/agents/set", Some(&body)).await?;
            edit::changed(scope, &changed, dry_run);
        }
        Agent::CopyChecks { from, to } => {
            let path = format!("/api/v1/agents/{}/copy-checks", encoded(&to));
            let copied = cluster.api(Method::POST, &path, Some(&json!({ "from": from }))).await?;
            done(scope, &copied, &format!("{} checks copied from {from} to {to}", cell(&copied, "new")));
        }
        Agent::Delete { agent, yes } => {
            let key = agent.key();
            ensure!(!key.is_empty(), "the agent name is empty; `elpis agent list` shows all agents");
            let path = format!("/api/v1/agents/{}", encoded(&key));
            let one = cluster.api(Method::GET, &path, None).await?;
            // The API refuses to delete by alias or bare ID and explains what to use instead, so those are
            // passed on unchanged.
            let mut meant = key.clone();
            if one["name"] == key.as_str() || key.starts_with("id:") {
                let (name, alias) = (cell(&one, "name"), cell(&one, "alias"));
                confirm(&format!("agent {name} ({alias}) with {} modules", one["modules"]), yes)?;
                meant = format!("id:{}", one["id"]);
            }
            let path = format!("/api/v1/agents/{}", encoded(&meant));
            let gone = cluster.api(Method::DELETE, &path, None).await?;
            let name = gone["deleted"].as_str().unwrap_or(&key).to_owned();
            done(scope, &json!({ "deleted": name }), &format!("agent {name} deleted"));
        }
    }
    Ok(())
}

/// Looks up an agent. A bare ID is still accepted for now, with a warning.
async fn find_agent(cluster: &Cluster, key: &str) -> Result<Value> {
    let one = cluster.api(Method::GET, &format!("/api/v1/agents/{}", encoded(key)), None).await?;
    if key.parse::<u64>().is_ok() && one["name"] != key && one["alias"] != key {
        eprintln!(
            "elpis: no agent is named {key}, so the agent with that ID is used. Write id:{key} \
             instead, because a bare number is treated as a name."
        );
    }
    Ok(one)
}

/// Returns the query parameter for an `--agent` option, prefixed with `separator`. A bare ID is resolved as
/// in [`find_agent`].
async fn of_agent(cluster: &Cluster, key: Option<String>, sign: char) -> Result<String> {
    match key {
        None => Ok(String::new()),
        Some(key) if key.parse::<u64>().is_ok() => {
            Ok(format!("{sign}agent=id:{}", find_agent(cluster, &key).await?["id"]))
        }
        Some(key) => Ok(format!("{sign}agent={}", encoded(&key))),
    }
}

/// Prints what is about to be deleted. In a terminal, prompts for confirmation unless `yes` is set.
fn confirm(what: &str, yes: bool) -> Result<()> {
    let what = output::safe(what);
    if yes || !std::io::stdin().is_terminal() {
        eprintln!("deleting {what}");
        return Ok(());
    }
    eprint!("Delete {what}? [y/N] ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    ensure!(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"), "nothing was deleted");
    Ok(())
}

fn show_agent(scope: &Scope, agent: &Value, modules: &Value) {
    if scope.json {
        let mut agent = agent.clone();
        agent["modules"] = modules.clone();
        output::json(&agent);
        return;
    }
    let contact = time::show(agent["last_contact"].as_i64().unwrap_or(0));
    output::line(&format!("{} ({})", cell(agent, "name"), cell(agent, "alias")));
    output::line(&format!(
        "group {}, status {}, last contact {contact}\n",
        cell(agent, "group"),
        cell(agent, "status")
    ));
    for remark in agent["not_understood"].as_array().into_iter().flatten() {
        output::line(&format!(
            "invalid data in its reports: {}: {}",
            cell(remark, "module"),
            cell(remark, "text")
        ));
    }
    let set = agent["settings"].as_object().into_iter().flatten();
    let set = set.filter(|(name, value)| {
        !matches!(name.as_str(), "alias" | "group") && **value != "" && **value != "no"
    });
    let set: Vec<String> = set
        .map(|(name, value)| format!("{} {}", name.replace('_', "-"), value.as_str().unwrap_or_default()))
        .collect();
    output::line(&output::safe(&set.join(", ")));
    output::line("");
    list(scope, modules, &["id", "name", "type", "status", "value", "timestamp", "running_by"], "no modules");
}

fn show_module(scope: &Scope, module: &Value) {
    if scope.json {
        output::json(module);
        return;
    }
    let of = |name| cell(module, name);
    output::line(&format!("{} of {}: {} {}\n", of("name"), of("agent"), of("status"), short(of("value"))));
    edit::settings(scope, &module["settings"]);
}

/// Returns the query parameters for a time range, each prefixed with `&`.
fn part(from: Option<i64>, to: Option<i64>) -> String {
    let ends = [("from", from), ("to", to)].into_iter();
    ends.filter_map(|(name, at)| at.map(|at| format!("&{name}={at}"))).collect()
}

pub(super) async fn module(cluster: &Cluster, scope: &Scope, order: Module) -> Result<()> {
    match order {
        Module::List { agent } => {
            let path = of_agent(cluster, agent, '?').await?;
            let modules = cluster.api(Method::GET, &format!("/api/v1/modules{path}"), None).await?;
            let head = ["id", "agent", "name", "type", "status", "value", "timestamp", "running_by"];
            list(scope, &modules, &head, "no modules yet");
        }
        Module::Show { id } => {
            show_module(scope, &cluster.api(Method::GET, &format!("/api/v1/modules/{id}"), None).await?);
        }
        Module::History { id, from, to, limit } => {
            let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
            let path = format!("/api/v1/modules/{id}/history?limit={limit}{}", part(from, to));
            let values = cluster.api(Method::GET, &path, None).await?;
            list(scope, &values, &["timestamp", "value"], "no samples in this time range");
            history::say_if_away(cluster, "values", &values, limit, from).await;
        }
        Module::Data { id, from, to, points } => {
            let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
            let path = format!("/api/v1/modules/{id}/data?points={points}{}", part(from, to));
            let past = cluster.api(Method::GET, &path, None).await?;
            match scope.json {
                true => output::json(&past),
                false => list(
                    scope,
                    &past["points"],
                    &["from", "to", "min", "mean", "max"],
                    "no samples in this time range",
                ),
            }
            if past["history_away"] == true {
                history::say_away("values");
            }
        }
        Module::Set { module, agent, all, settings, dry_run } => {
            let settings = edit::wanted(&settings)?;
            let chosen = edit::Chosen { name: module, agent, checks: false, is_one: !all };
            edit::modules(cluster, scope, chosen, settings, dry_run).await?;
        }
        Module::Run { id } => {
            cluster.api(Method::POST, &format!("/api/v1/modules/{id}/run"), Some(&json!({}))).await?;
            done(scope, &json!({ "run": id }), &format!("module {id} will run now"));
        }
        Module::Delete { id, yes } => {
            let one = cluster.api(Method::GET, &format!("/api/v1/modules/{id}"), None).await?;
            confirm(&format!("module {id} ({}) of agent {}", cell(&one, "name"), cell(&one, "agent")), yes)?;
            cluster.api(Method::DELETE, &format!("/api/v1/modules/{id}"), None).await?;
            done(scope, &json!({ "deleted": id }), &format!("module {id} deleted"));
        }
    }
    Ok(())
}

pub(super) async fn check(cluster: &Cluster, scope: &Scope, order: Check) -> Result<()> {
    match order {
        Check::List => {
            let checks = cluster.api(Method::GET, "/api/v1/checks", None).await?;
            list(
                scope,
                &checks,
                &["id", "agent", "name", "type", "target", "interval", "status"],
                "no checks yet",
            );
        }
        Check::Set { pattern, agent, settings, dry_run } => {
            let settings = edit::wanted(&settings)?;
            let chosen = edit::Chosen { name: pattern, agent, checks: true, is_one: false };
            edit::modules(cluster, scope, chosen, settings, dry_run).await?;
        }
        Check::Add(CheckAdd { from: Some(file), agent, interval, .. }) => {
            let checks: Vec<Value> =
                lines(&file)?.iter().map(|check| body(check, agent.as_deref(), None, interval)).collect();
            let (stand, new) = add_all(cluster, checks).await?;
            let text = match stand - new {
                0 => format!("{new} checks added{}", every(interval)),
                old => format!("{new} checks added; {old} already existed and were not changed"),
            };
            done(scope, &json!({ "added": stand, "new": new }), &text);
        }
        Check::Add(CheckAdd { check, agent, name, interval, .. }) => {
            let check = check.unwrap_or_default();
            let body = body(&check, agent.as_deref(), name.as_deref(), interval);
            let added = cluster.api(Method::POST, "/api/v1/checks", Some(&body)).await?;
            let (id, name, agent) = (cell(&added, "id"), cell(&added, "name"), cell(&added, "agent"));
            let text = match added["new"].as_bool() {
                Some(false) => {
                    format!("check {id} ({name}) of agent {agent} already exists; nothing was changed")
                }
                _ => format!("check {id} ({name}) added to agent {agent}{}", every(interval)),
            };
            done(scope, &added, &text);
        }
    }
    Ok(())
}

/// Formats the parsed `--interval` as a suffix for a confirmation message.
fn every(interval_s: Option<u32>) -> String {
    interval_s.map_or_else(String::new, |seconds| format!(", to run every {}", format_duration(seconds)))
}

/// Adds checks in bulk. Returns how many of them now exist, and how many of those are new.
pub(crate) async fn add_all(cluster: &Cluster, checks: Vec<Value>) -> Result<(u64, u64)> {
    let (mut stand, mut new) = (0, 0);
    for part in checks.chunks(BULK) {
        let answer =
            cluster.api(Method::POST, "/api/v1/checks/bulk", Some(&json!({ "checks": part }))).await?;
        stand += answer["added"].as_u64().unwrap_or(0);
        new += answer["new"].as_u64().unwrap_or(0);
    }
    Ok((stand, new))
}

fn body(check: &str, agent: Option<&str>, name: Option<&str>, interval: Option<u32>) -> Value {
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
fn lines(file: &Path) -> Result<Vec<String>> {
    Ok(checks_in(&text_file::read(file, LONGEST)?))
}

/// Parses a list of checks, skipping comments. Undoes the curly quotes of word processors and the quotes that
/// spreadsheets put around a whole line.
fn checks_in(text: &str) -> Vec<String> {
    let straight = text.replace(['\u{201c}', '\u{201d}', '\u{201e}'], "\"").replace('\u{a0}', " ");
    let lines = straight.split(['\n', '\r']).map(|line| line.trim().trim_end_matches([';', ',']).trim_end());
    let bare = |line: &str| match line.strip_prefix('"').and_then(|line| line.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => line.to_owned(),
    };
    lines.map(bare).filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

/// Changes the retention settings that are given, and prints all of them.
pub(super) async fn keep(cluster: &Cluster, scope: &Scope, keep: &Keep) -> Result<()> {
    let path = "/api/v1/keep";
    let mut body = json!({});
    for (name, days) in [
        ("samples", keep.samples),
        ("texts", keep.texts),
        ("events", keep.events),
        ("compact_after", keep.compact_after),
        ("compact_step", keep.compact_step),
    ] {
        if let Some(days) = days {
            body[name] = json!(days);
        }
    }
    let chosen = body.as_object().is_some_and(|body| !body.is_empty());
    let kept = match chosen {
        true => cluster.api(Method::POST, path, Some(&body)).await?,
        false => cluster.api(Method::GET, path, None).await?,
    };
    let days = |name: &str| match kept[name].as_u64() {
        Some(0) => format!("{name} forever"),
        _ => format!("{name} {} days", cell(&kept, name)),
    };
    let thinned = match kept["compact_after"].as_u64() {
        None | Some(0) => "numeric data is not downsampled".to_owned(),
        Some(after) => {
            format!(
                "numeric data is downsampled after {after} days, to a few samples per {} h",
                cell(&kept, "compact_step")
            )
        }
    };
    let text = format!("{}, {}, {}; {thinned}", days("samples"), days("texts"), days("events"));
    done(scope, &kept, &text);
    edit::print_notice(scope, &kept);
    Ok(())
}

pub(super) async fn job(cluster: &Cluster, scope: &Scope, order: Job) -> Result<()> {
    match order {
        Job::List => {
            let jobs = cluster.api(Method::GET, "/api/v1/jobs", None).await?;
            let fields = ["name", "node", "state", "started", "took_ms", "next_run", "result"];
            list(scope, &jobs, &fields, "no worker has picked up a job yet");
        }
        Job::Run { name } => {
            let path = format!("/api/v1/jobs/{}/run", encoded(&name));
            let asked = cluster.api(Method::POST, &path, Some(&json!({}))).await?;
            done(
                scope,
                &asked,
                &format!("job {name} will start in a few seconds; `elpis job list` shows its status"),
            );
        }
    }
    Ok(())
}

pub(super) async fn event(cluster: &Cluster, scope: &Scope, order: Event) -> Result<()> {
    let path = |ids: &[u64]| {
        let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
        format!("/api/v1/events/{}", ids.join(","))
    };
    match order {
        Event::List { agent, severity, search, kind, limit } => {
            let agent = of_agent(cluster, agent, '&').await?;
            let (severity, search) = (severity.unwrap_or_default(), encoded(&search));
            let kind = kind.unwrap_or_default();
            let path = format!(
                "/api/v1/events?limit={limit}{agent}&severity={severity}&kind={kind}&search={search}"
            );
            let mut events = cluster.api(Method::GET, &path, None).await?;
            if !scope.json {
                events.as_array_mut().into_iter().flatten().for_each(in_words);
            }
            list(
                scope,
                &events,
                &["id", "timestamp", "type", "criticity", "agent", "state", "event"],
                "no events yet",
            );
            history::say_if_away(cluster, "events", &events, limit, None).await;
        }
        Event::Mark { ids, state, note } => {
            let body = json!({ "state": state, "note": note });
            done(scope, &cluster.api(Method::POST, &path(&ids), Some(&body)).await?, "status updated");
        }
        Event::Note { id, text } => {
            let noted = cluster.api(Method::POST, &path(&[id]), Some(&json!({ "note": text }))).await?;
            done(scope, &noted, "note added");
        }
    }
    Ok(())
}

/// Prepares an event for a table: adds the name of its state, and appends the latest note to its text.
fn in_words(event: &mut Value) {
    event["state"] = json!(match event["status"].as_u64() {
        Some(0) => "new",
        Some(1) => "validated",
        _ => "in_process",
    });
    if let Some(note) = event["notes"].as_array().and_then(|notes| notes.last()) {
        let [text, user, note] =
            [&event["event"], &note["user"], &note["note"]].map(|part| part.as_str().unwrap_or_default());
        event["event"] = json!(format!("{text} [{user}: {note}]"));
    }
}

/// Prints the run history report. The exit code is 1 if a slot was recorded twice, which must never happen.
pub(super) async fn ledger(cluster: &Cluster, scope: &Scope, order: Ledger) -> Result<ExitCode> {
    let Ledger::Check { from, to } = order;
    let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
    let report = ledger_report(cluster, from, to).await?;
    if scope.json {
        output::json(&report);
    } else {
        output::print(&ledger_text(&report));
    }
    let twice = report["recorded_twice"].as_u64().context(
        "the API returned no run history; make sure that the command and the cluster have the same \
         version",
    )?;
    Ok(if twice == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Fetches the run history report for a range in Unix seconds. The default range is from the start of the
/// cluster until now.
pub(crate) async fn ledger_report(cluster: &Cluster, from: Option<i64>, to: Option<i64>) -> Result<Value> {
    let parts = [("from", from), ("to", to)];
    let query: Vec<String> = parts.iter().filter_map(|(name, t)| t.map(|t| format!("{name}={t}"))).collect();
    cluster.api(Method::GET, &format!("/api/v1/ledger?{}", query.join("&")), None).await
}

fn ledger_text(report: &Value) -> String {
    let time = |field: &str| time::show(report[field].as_i64().unwrap_or(0));
    let mut text = format!("{} to {}\n", time("from"), time("to"));
    for field in ["due", "recorded", "missed", "recorded_twice", "longest_gap_ms"] {
        text.push_str(&format!("  {:<15} {}\n", field.replace('_', " "), cell(report, field)));
    }
    for (node, count) in report["by_node"].as_object().into_iter().flatten() {
        text.push_str(&format!("  by {:<12} {}\n", output::safe(node), output::safe(&count.to_string())));
    }
    text
}

pub(super) fn list(scope: &Scope, answer: &Value, fields: &[&str], nothing: &str) {
    if scope.json {
        output::json(answer);
        return;
    }
    let rows: Vec<Vec<String>> = answer
        .as_array()
        .into_iter()
        .flatten()
        .map(|row| fields.iter().map(|field| field_text(row, field)).collect())
        .collect();
    let head: Vec<String> = fields.iter().map(|field| field.replace('_', " ")).collect();
    let head: Vec<&str> = head.iter().map(String::as_str).collect();
    output::print(&output::table(&head, &rows, nothing));
}

/// Maximum number of characters in a table cell. `--json` prints the full value.
const WIDEST: usize = 80;

pub(super) fn short(text: String) -> String {
    match text.char_indices().nth(WIDEST) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

fn field_text(row: &Value, field: &str) -> String {
    match (&row[field], field) {
        (
            Value::Number(n),
            "last_contact" | "last_sign_in" | "timestamp" | "started" | "next_run" | "from" | "to",
        ) => time::show(n.as_i64().unwrap_or(0)),
        _ => short(cell(row, field)),
    }
}

pub(super) fn done(scope: &Scope, answer: &Value, text: &str) {
    if scope.json {
        output::json(answer);
    } else {
        output::line(&output::safe(text));
    }
}

/// Percent-encodes a path segment or query value.
pub(super) fn encoded(text: &str) -> String {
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
    fn names_stay_inside_their_part_of_the_path() {
        assert_eq!(encoded("a b/é?"), "a%20b%2F%C3%A9%3F");
    }

    #[test]
    fn a_table_of_events_says_what_people_made_of_them() {
        let notes = json!([{ "user": "ana", "note": "disk ordered" }, { "user": "ben", "note": "replaced" }]);
        for (status, notes, expected) in [
            (0, json!([]), ("new", "disk full")),
            (1, notes, ("validated", "disk full [ben: replaced]")),
            (2, json!([]), ("in_process", "disk full")),
        ] {
            let mut event = json!({ "status": status, "event": "disk full", "notes": notes });
            in_words(&mut event);
            assert_eq!((event["state"].as_str().unwrap(), event["event"].as_str().unwrap()), expected);
        }
    }

    #[test]
    fn a_list_of_checks_is_read_however_it_was_saved() {
        let wanted = ["tcp a:1", "tcp b:2 expect \"x y\""];
        let text = "tcp a:1\r\n\r\n# mail\r\ntcp b:2 expect \u{201c}x y\u{201d}\r\n";
        for text in [text, "tcp a:1;\n\"tcp b:2 expect \"\"x y\"\"\""] {
            assert_eq!(checks_in(text), wanted);
        }
    }

    #[test]
    fn only_what_was_given_is_sent() {
        assert_eq!(body("tcp a:1", None, None, None), json!({ "check": "tcp a:1" }));
        let full = json!({ "check": "ping a", "agent": "b", "name": "c", "interval_s": 5 });
        assert_eq!(body("ping a", Some("b"), Some("c"), Some(5)), full);
    }
}
