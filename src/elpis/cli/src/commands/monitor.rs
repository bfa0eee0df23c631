//! Commands for agents, modules, checks, events, jobs, retention and the run history. They use the API's
//! local socket.

use super::api::{parse, with_query};
use super::check_test::print_notice;
use super::table::{display_status, display_value, print_list, print_outcome, truncate_cell};
use super::{edit, history, text_file, time};
use crate::cli::{
    Agent, Check, CheckAdd, CheckFiles, Event, GlobalOptions, Job, Module, Retention, RunHistory,
};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Result, ensure};
use elpis_api::agents::{self, AddAgentRequest, AddedAgent, AgentDetail, CopiedChecks, CopyChecksRequest};
use elpis_api::checks::{
    AddCheckRequest, AddedCheck, AddedChecks, BulkAddRequest, RunHistoryReport, TestCheckRequest,
};
use elpis_api::common::Deleted;
use elpis_api::database::{self, RetentionRequest};
use elpis_api::events::{self, EventQuery, MarkRequest};
use elpis_api::modules::{AgentQuery, HistoryQuery, ModuleDetail, Series, SeriesQuery};
use elpis_api::time::TimeRangeQuery;
use elpis_api::url_encode;
use elpis_monitor::format::count_of;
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
        Agent::Enrollment(command) => super::enrollment::run(cluster, scope, command).await?,
        Agent::Admission(command) => super::admission::run(cluster, scope, command).await?,
        Agent::RemoteConfig(command) => super::agent_config::run(cluster, scope, command).await?,
        Agent::Show(agent) => {
            let found = find_agent(cluster, &agent.key()).await?;
            let query = AgentQuery {
                agent: Some(format!("id:{}", parse::<agents::Agent>(&found)?.id)),
                ..AgentQuery::default()
            };
            let path = with_query("/api/v1/modules", &query);
            let modules = cluster.call_api(Method::GET, &path, None).await?;
            show_agent(scope, &found, &modules)?;
        }
        Agent::Add { name, settings } => {
            let body = json!(AddAgentRequest {
                name: name.clone(),
                settings: Some(edit::setting_values(&settings)?)
            });
            let added = cluster.call_api(Method::POST, "/api/v1/agents", Some(&body)).await?;
            let text = match parse::<AddedAgent>(&added)?.new {
                false => format!("agent {name} already exists; nothing was changed"),
                true => format!("agent {name} added"),
            };
            print_outcome(scope, &added, &text);
        }
        Agent::Set { agent, settings, dry_run } => {
            let settings = edit::required_setting_values(&settings)?;
            let body = json!(agents::BulkSetRequest { name: agent, settings, dry_run });
            let changed = cluster.call_api(Method::POST, "/api/v1/agents/set", Some(&body)).await?;
            edit::print_changes(scope, &changed, dry_run)?;
        }
        Agent::CopyChecks { from, to } => {
            let path = format!("/api/v1/agents/{}/copy-checks", url_encode(&to));
            let body = json!(CopyChecksRequest { from: from.clone() });
            let copied = cluster.call_api(Method::POST, &path, Some(&body)).await?;
            let CopiedChecks { new } = parse(&copied)?;
            print_outcome(scope, &copied, &format!("{} copied from {from} to {to}", count_of(new, "check")));
        }
        Agent::Delete { agent, yes } => {
            let key = agent.key();
            ensure!(!key.is_empty(), "the agent name is empty; `elpis agent list` shows all agents");
            let path = format!("/api/v1/agents/{}", url_encode(&key));
            let agents::Agent { id, name, alias, modules, .. } =
                parse(&cluster.call_api(Method::GET, &path, None).await?)?;
            // The API refuses to delete by alias or bare ID and explains what to use instead, so those are
            // passed on unchanged.
            let mut target = key.clone();
            if name == key || key.starts_with("id:") {
                confirm_deletion(
                    &format!("agent {name} ({alias}) with {}", count_of(modules, "module")),
                    yes,
                )?;
                target = format!("id:{id}");
            }
            let path = format!("/api/v1/agents/{}", url_encode(&target));
            let deleted = cluster.call_api(Method::DELETE, &path, None).await?;
            let Deleted { deleted: name } = parse(&deleted)?;
            print_outcome(scope, &deleted, &format!("agent {name} deleted"));
        }
    }
    Ok(())
}

/// Looks up an agent. A bare ID is still accepted for now, with a warning.
async fn find_agent(cluster: &ClusterClient, key: &str) -> Result<Value> {
    let found = cluster.call_api(Method::GET, &format!("/api/v1/agents/{}", url_encode(key)), None).await?;
    let agent: agents::Agent = parse(&found)?;
    if key.parse::<u64>().is_ok() && agent.name != key && agent.alias != key {
        eprintln!(
            "elpis: no agent is named {key}, so the agent with that ID is used. Write id:{key} \
             instead, because a bare number is treated as a name."
        );
    }
    Ok(found)
}

/// Returns the filter for an `--agent` option. A bare ID is resolved as in [`find_agent`].
pub(super) async fn agent_filter(cluster: &ClusterClient, key: Option<String>) -> Result<Option<String>> {
    match key {
        Some(key) if key.parse::<u64>().is_ok() => {
            let agent: agents::Agent = parse(&find_agent(cluster, &key).await?)?;
            Ok(Some(format!("id:{}", agent.id)))
        }
        other => Ok(other),
    }
}

/// Prints what is about to be deleted. In a terminal, prompts for confirmation unless `yes` is set.
pub(super) fn confirm_deletion(description: &str, yes: bool) -> Result<()> {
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

fn show_agent(scope: &GlobalOptions, response: &Value, modules: &Value) -> Result<()> {
    if scope.json {
        let mut agent = response.clone();
        agent["modules"] = modules.clone();
        output::print_json(&agent);
        return Ok(());
    }
    let AgentDetail { agent, report_issues, settings, .. } = parse(response)?;
    let print_line = |text: &str| output::print_line(&output::sanitize(text));
    let contact = time::format_utc(agent.last_contact);
    print_line(&format!("{} ({})", agent.name, agent.alias));
    print_line(&format!(
        "group {}, status {}, last contact {contact}",
        agent.group,
        display_status(&agent.status, &agent.severity)
    ));
    print_line("");
    for issue in &report_issues {
        print_line(&format!("invalid data in its reports: {}: {}", issue.module, issue.text));
    }
    let settings: Vec<String> = settings
        .iter()
        .filter(|(name, value)| {
            !matches!(name.as_str(), "alias" | "group") && !matches!(value.as_str(), "" | "no")
        })
        .map(|(name, value)| format!("{} {value}", current_name(name).replace('_', "-")))
        .collect();
    print_line(&settings.join(", "));
    print_line("");
    let columns = ["id", "name", "type", "status", "value", "timestamp", "running_by"];
    print_list(scope, modules, &columns, "no modules");
    Ok(())
}

fn show_module(scope: &GlobalOptions, response: &Value) -> Result<()> {
    if scope.json {
        output::print_json(response);
        return Ok(());
    }
    let ModuleDetail { module, origin, .. } = parse(response)?;
    let [name, agent, status, value] = [
        module.name.as_str(),
        &module.agent,
        &module.status,
        display_value(&module.module_type, &module.value),
    ]
    .map(output::sanitize);
    let status = if module.delayed { super::table::delayed_status(&status) } else { status };
    output::print_line(&format!("{name} of {agent}: {status} {}\n", truncate_cell(value)));
    edit::print_settings(scope, &response["settings"]);
    if let Some(origin) = &origin {
        super::policies::print_origin(origin);
    }
    Ok(())
}

pub(super) async fn module(cluster: &ClusterClient, scope: &GlobalOptions, command: Module) -> Result<()> {
    match command {
        Module::List { agent, page } => {
            let path = with_query(
                "/api/v1/modules",
                &AgentQuery { agent: agent_filter(cluster, agent).await?, ..AgentQuery::default() },
            );
            let modules = page.fetch(cluster, &path).await?;
            let columns = ["id", "agent", "name", "type", "status", "value", "timestamp", "running_by"];
            print_list(scope, &modules, &columns, page.empty_message("no modules yet"));
        }
        Module::Show { id } => {
            show_module(
                scope,
                &cluster.call_api(Method::GET, &format!("/api/v1/modules/{id}"), None).await?,
            )?;
        }
        Module::History { id, from, to, limit } => {
            let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
            let query = HistoryQuery { from: from.into(), to: to.into(), limit: Some(limit) };
            let path = with_query(&format!("/api/v1/modules/{id}/history"), &query);
            let values = cluster.call_api(Method::GET, &path, None).await?;
            print_list(scope, &values, &["timestamp", "value"], "no samples in this time range");
            history::warn_if_unreachable(cluster, "values", &values, limit, from).await;
        }
        Module::Data { id, from, to, points } => {
            let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
            let query = SeriesQuery { from: from.into(), to: to.into(), points: Some(points), format: None };
            let path = with_query(&format!("/api/v1/modules/{id}/data"), &query);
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
            if parse::<Series>(&series)?.history_unreachable {
                history::warn_unreachable("values");
            }
        }
        Module::Set { module, agent, all, settings, dry_run } => {
            let settings = edit::setting_values(&settings)?;
            let selector = edit::ModuleSelector { name: module, agent, checks: false, expect_single: !all };
            edit::set_modules(cluster, scope, selector, settings, dry_run).await?;
        }
        Module::Run { id } => {
            let response = cluster
                .call_api(Method::POST, &format!("/api/v1/modules/{id}/run"), Some(&json!({})))
                .await?;
            print_outcome(scope, &response, &format!("module {id} will run now"));
        }
        Module::Delete { id, yes } => {
            let found = cluster.call_api(Method::GET, &format!("/api/v1/modules/{id}"), None).await?;
            let ModuleDetail { module, .. } = parse(&found)?;
            confirm_deletion(&format!("module {id} ({}) of agent {}", module.name, module.agent), yes)?;
            let deleted = cluster.call_api(Method::DELETE, &format!("/api/v1/modules/{id}"), None).await?;
            print_outcome(scope, &deleted, &format!("module {id} deleted"));
        }
    }
    Ok(())
}

pub(super) async fn check(cluster: &ClusterClient, scope: &GlobalOptions, command: Check) -> Result<()> {
    match command {
        Check::Set { pattern, agent, settings, dry_run } => {
            let settings = edit::setting_values(&settings)?;
            let selector = edit::ModuleSelector { name: pattern, agent, checks: true, expect_single: false };
            edit::set_modules(cluster, scope, selector, settings, dry_run).await?;
        }
        Check::Test { check, agent, files } => {
            let AddCheckRequest { script, ca, .. } = read_check_files(&files)?;
            super::check_test::run(cluster, scope, TestCheckRequest { check, agent, script, ca }).await?;
        }
        Check::Add(CheckAdd { from: Some(file), agent, interval, existing_agent, files, .. }) => {
            let documents = read_check_files(&files)?;
            let request = |check| AddCheckRequest {
                check,
                agent: agent.clone(),
                interval_s: interval.into(),
                existing_agent,
                ..documents.clone()
            };
            let result =
                add_checks_in_bulk(cluster, read_checks(&file)?.into_iter().map(request).collect()).await?;
            let AddedChecks { added: total, new, .. } = result;
            let text = match total - new {
                0 => format!("{} added{}", count_of(new, "check"), interval_suffix(interval)),
                existing => format!(
                    "{} added; {existing} already existed and {} not changed",
                    count_of(new, "check"),
                    if existing == 1 { "was" } else { "were" }
                ),
            };
            print_outcome(scope, &json!(result), &text);
            if !result.created_agents.is_empty() {
                let names = elpis_monitor::format::ellipsize(&result.created_agents.join(", "), 300);
                print_notice(scope, &format!("Agents that did not exist and were created: {names}"));
            }
        }
        Check::Add(CheckAdd { check, agent, name, interval, existing_agent, files, .. }) => {
            let check = check.unwrap_or_default();
            let body = json!(AddCheckRequest {
                check,
                agent,
                name,
                interval_s: interval.into(),
                existing_agent,
                ..read_check_files(&files)?
            });
            let added = cluster.call_api(Method::POST, "/api/v1/checks", Some(&body)).await?;
            let AddedCheck { id, agent, name, new, notice, also_added, .. } = parse(&added)?;
            let text = match new {
                false if !also_added.is_empty() => {
                    format!("check {id} ({name}) of agent {agent} already exists")
                }
                false => {
                    format!("check {id} ({name}) of agent {agent} already exists; nothing was changed")
                }
                true => format!("check {id} ({name}) added to agent {agent}{}", interval_suffix(interval)),
            };
            print_outcome(scope, &added, &text);
            also_added.iter().for_each(|name| print_notice(scope, &format!("also added: {name}")));
            print_notice(scope, &notice);
        }
    }
    Ok(())
}

/// Returns a request that has only the contents of the files.
fn read_check_files(files: &CheckFiles) -> Result<AddCheckRequest> {
    let read = |file: &Option<std::path::PathBuf>| {
        file.as_deref().map(|file| text_file::read(file, MAX_CHECKS_FILE_BYTES))
    };
    Ok(AddCheckRequest {
        script: read(&files.script).transpose()?,
        ca: read(&files.ca).transpose()?,
        ..Default::default()
    })
}

/// Formats the parsed `--interval` as a suffix for a confirmation message.
fn interval_suffix(interval_s: Option<u32>) -> String {
    interval_s.map_or_else(String::new, |seconds| format!(", to run every {}", format_duration(seconds)))
}

/// Adds checks in bulk. Returns how many of them now exist, and how many of those are new.
pub(crate) async fn add_checks_in_bulk(
    cluster: &ClusterClient,
    checks: Vec<AddCheckRequest>,
) -> Result<AddedChecks> {
    let mut total = AddedChecks::default();
    for batch in checks.chunks(MAX_CHECKS_PER_REQUEST) {
        let body = json!(BulkAddRequest { checks: batch.to_vec() });
        let AddedChecks { added, new, created_agents } =
            parse(&cluster.call_api(Method::POST, "/api/v1/checks/bulk", Some(&body)).await?)?;
        total.added += added;
        total.new += new;
        total.created_agents.extend(created_agents);
    }
    Ok(total)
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
    let path = "/api/v1/retention";
    let request = RetentionRequest {
        samples: args.samples.into(),
        texts: args.texts.into(),
        events: args.events.into(),
        statuses: args.statuses.into(),
        compact_after: args.compact_after.into(),
        compact_step: args.compact_step.into(),
    };
    let response = match request == RetentionRequest::default() {
        true => cluster.call_api(Method::GET, path, None).await?,
        false => cluster.call_api(Method::POST, path, Some(&json!(request))).await?,
    };
    let current: database::Retention = parse(&response)?;
    let periods = [
        ("samples", current.samples),
        ("texts", current.texts),
        ("events", current.events),
        ("statuses", current.statuses),
    ]
    .map(|(name, days)| match days {
        0 => format!("{name} forever"),
        days => format!("{name} {days} days"),
    });
    let downsampling = match current.compact_after {
        0 => "numeric data is not downsampled".to_owned(),
        after => format!(
            "numeric data is downsampled after {after} days, to a few samples per {} h",
            current.compact_step
        ),
    };
    print_outcome(scope, &response, &format!("{}; {downsampling}", periods.join(", ")));
    edit::print_notice(scope, current.notice.as_deref());
    Ok(())
}

pub(super) async fn job(cluster: &ClusterClient, scope: &GlobalOptions, command: Job) -> Result<()> {
    match command {
        Job::Run { name } => {
            let path = format!("/api/v1/jobs/{}/run", url_encode(&name));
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
        Event::List { agent, severity, from, to, search, kind, page } => {
            let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
            let query = EventQuery {
                from: from.into(),
                to: to.into(),
                agent: agent_filter(cluster, agent).await?,
                kind,
                severity,
                search: Some(search),
                ..EventQuery::default()
            };
            let mut events = page.fetch_log(cluster, &with_query("/api/v1/events", &query), 10_000).await?;
            if !scope.json {
                events.as_array_mut().into_iter().flatten().try_for_each(add_display_fields)?;
            }
            print_list(
                scope,
                &events,
                &["id", "timestamp", "type", "criticity", "agent", "state", "event"],
                page.empty_message("no events yet"),
            );
            history::warn_if_unreachable(cluster, "events", &events, page.log_limit(), from).await;
        }
        Event::Mark { ids, state, note } => {
            let body = json!(MarkRequest { state, note });
            print_outcome(
                scope,
                &cluster.call_api(Method::POST, &path(&ids), Some(&body)).await?,
                "status updated",
            );
        }
        Event::Note { id, text } => {
            let body = json!(MarkRequest { state: String::new(), note: text });
            let response = cluster.call_api(Method::POST, &path(&[id]), Some(&body)).await?;
            print_outcome(scope, &response, "note added");
        }
    }
    Ok(())
}

/// Prepares an event for a table: adds the names of its severity and state, and appends the latest note to its text.
fn add_display_fields(row: &mut Value) -> Result<()> {
    let event: events::Event = parse(row)?;
    row["criticity"] = events::severity_name(event.criticity).into();
    row["state"] = json!(match event.status {
        0 => "new",
        1 => "validated",
        _ => "in_process",
    });
    if let Some(note) = event.notes.last() {
        row["event"] = format!("{} [{}: {}]", event.text, note.user, note.note).into();
    }
    Ok(())
}

/// Prints the run history report. The exit code is 1 if a slot was recorded twice, which must never happen.
pub(super) async fn run_history(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: RunHistory,
) -> Result<ExitCode> {
    let RunHistory::Check { from, to } = command;
    let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
    let response = fetch_run_history(cluster, from, to).await?;
    let report: RunHistoryReport = parse(&response)?;
    if scope.json {
        output::print_json(&response);
    } else {
        output::print(&format_run_history(&report));
    }
    Ok(if report.recorded_twice == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Fetches the run history report for a range in Unix seconds. The default range is from the start of the
/// cluster until now.
pub(crate) async fn fetch_run_history(
    cluster: &ClusterClient,
    from: Option<i64>,
    to: Option<i64>,
) -> Result<Value> {
    let path = with_query("/api/v1/run-history", &TimeRangeQuery { from: from.into(), to: to.into() });
    cluster.call_api(Method::GET, &path, None).await
}

fn format_run_history(report: &RunHistoryReport) -> String {
    let mut text = format!("{} to {}\n", time::format_utc(report.from), time::format_utc(report.to));
    for (label, value) in [
        ("due", report.due.to_string()),
        ("recorded", report.recorded.to_string()),
        ("missed", report.missed.to_string()),
        ("recorded twice", report.recorded_twice.to_string()),
        ("longest gap ms", report.longest_gap_ms.to_string()),
    ] {
        text.push_str(&format!("  {label:<15} {value}\n"));
    }
    for (node, count) in &report.by_node {
        text.push_str(&format!("  by {:<12} {count}\n", output::sanitize(node)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_table_shows_state_and_latest_note() {
        let notes = json!([{ "user": "ana", "note": "disk ordered" }, { "user": "ben", "note": "replaced" }]);
        for (status, notes, expected) in [
            (0, json!([]), ("new", "disk full")),
            (1, notes, ("validated", "disk full [ben: replaced]")),
            (2, json!([]), ("in_process", "disk full")),
        ] {
            let mut event = json!({ "status": status, "criticity": 5, "event": "disk full", "notes": notes });
            add_display_fields(&mut event).unwrap();
            assert_eq!(event["criticity"], "minor");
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
        let request = AddCheckRequest { check: "tcp a:1".into(), ..AddCheckRequest::default() };
        assert_eq!(json!(request), json!({ "check": "tcp a:1" }));
        let (agent, name) = (Some("b".into()), Some("c".into()));
        let request = AddCheckRequest {
            check: "ping a".into(),
            agent,
            name,
            interval_s: Some(5).into(),
            ..AddCheckRequest::default()
        };
        assert_eq!(json!(request), json!({ "check": "ping a", "agent": "b", "name": "c", "interval_s": 5 }));
    }
}
