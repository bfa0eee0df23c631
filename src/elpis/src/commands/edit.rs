//! Commands that change the configuration (settings of one or many objects, groups, configuration files), and
//! the audit log.

use super::monitor::{done, encoded, list, short};
use super::{secret, text_file, time, yaml};
use crate::cli::{Audit, Config, General, Group, Scope, Settings};
use crate::locate::Cluster;
use crate::output::{self, cell};
use anyhow::{Context, Result, ensure};
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::path::Path;

/// Maximum size of a configuration file. It fits the largest export, even if indented and saved as UTF-16.
const MAX_CONFIG_BYTES: u64 = 32 << 20;
/// Maximum number of changed objects that are listed.
const SHOWN: usize = 20;

/// Returns the setting values given as options, with secrets read from their files.
pub(super) fn wanted<O>(settings: &Settings<O>) -> Result<Value> {
    let mut wanted = json!(settings.wanted);
    for (name, file) in &settings.files {
        wanted[name] = secret::chosen(file)?.into();
    }
    Ok(wanted)
}

/// Like [`setting_values`], but fails if no setting was given.
pub(super) fn named<O>(settings: &Settings<O>) -> Result<Value> {
    let wanted = wanted(settings)?;
    ensure!(
        wanted.as_object().is_some_and(|all| !all.is_empty()),
        "nothing to change: specify a setting; --help lists them"
    );
    Ok(wanted)
}

/// Selects the modules that a command applies to.
pub(super) struct Chosen {
    pub(super) name: String,
    pub(super) agent: Option<String>,
    pub(super) checks: bool,
    /// Whether a name without `*` must match at most one module.
    pub(super) is_one: bool,
}

pub(super) async fn modules(
    cluster: &Cluster,
    scope: &Scope,
    chosen: Chosen,
    settings: Value,
    dry_run: bool,
) -> Result<()> {
    ensure!(
        settings.as_object().is_some_and(|all| !all.is_empty()),
        "nothing to change: specify a setting, such as --critical 90.."
    );
    let agent = chosen.agent.unwrap_or_default();
    let mut body = json!({ "name": chosen.name, "agent": agent, "checks": chosen.checks, "settings": settings, "dry_run": true });
    let path = "/api/v1/modules/set";
    if chosen.is_one && agent.is_empty() && !chosen.name.contains('*') && !chosen.name.starts_with("id:") {
        let matched = cluster.api(Method::POST, path, Some(&body)).await?["matched"].as_u64().unwrap_or(0);
        ensure!(
            matched <= 1,
            "{matched} agents have a module named {}; select one with --agent, or use --all",
            chosen.name
        );
    }
    body["dry_run"] = dry_run.into();
    changed(scope, &cluster.api(Method::POST, path, Some(&body)).await?, dry_run);
    Ok(())
}

/// Prints the objects that a command changed, or would change in a dry run.
pub(super) fn changed(scope: &Scope, answer: &Value, dry_run: bool) {
    if scope.json {
        output::json(answer);
        return;
    }
    let number = answer["changed"].as_u64().unwrap_or(0);
    touched(&answer["objects"]);
    let verb = if dry_run { "would change" } else { "changed" };
    let undo = match answer["undo"].as_u64() {
        Some(id) => format!("; undo with `elpis audit undo {id}`"),
        None => String::new(),
    };
    let text = match (number, dry_run) {
        (0, _) => "nothing to change: the values are already set".to_owned(),
        (n, true) => format!("{n} {verb}"),
        (n, false) => format!("{n} {verb}{undo}"),
    };
    output::line(&text);
    print_notice(scope, answer);
}

/// Prints the `notice` of a response, if it has one. JSON output contains it already.
pub(super) fn print_notice(scope: &Scope, response: &Value) {
    if let (Some(notice), false) = (response["notice"].as_str(), scope.json) {
        output::line(&output::safe(notice));
    }
}

/// Prints the first few objects, each with its changes.
fn touched(objects: &Value) {
    for one in objects.as_array().into_iter().flatten().take(SHOWN) {
        let of = one["of"].as_str().map_or_else(String::new, |of| format!(" of {of}"));
        let change = |change: &Value| {
            let [what, before, after] = [0, 1, 2].map(|part| change[part].as_str().unwrap_or_default());
            match before.is_empty() && after.is_empty() {
                true => what.to_owned(),
                false => format!("{what} {before:?} -> {after:?}"),
            }
        };
        let changes: Vec<String> = one["changes"].as_array().into_iter().flatten().map(change).collect();
        let changes = if changes.is_empty() { cell(one, "act") } else { changes.join(", ") };
        let id = one["id"].as_u64().filter(|id| *id > 0).map_or_else(String::new, |id| format!(" (id:{id})"));
        output::line(&output::safe(&format!(
            "  {} {}{id}{of}: {changes}",
            cell(one, "kind"),
            cell(one, "name")
        )));
        if let Some(summary) = one["summary"].as_str() {
            output::line(&output::safe(&format!("    {summary}")));
        }
    }
}

pub(super) async fn group(cluster: &Cluster, scope: &Scope, order: Group) -> Result<()> {
    let path = |name: &str| format!("/api/v1/groups/{}", encoded(name));
    match order {
        Group::List => {
            let groups = cluster.api(Method::GET, "/api/v1/groups", None).await?;
            list(scope, &groups, &["id", "name", "parent"], "no groups yet");
        }
        Group::Add { name, settings } => {
            let mut body = wanted(&settings)?;
            body["name"] = name.as_str().into();
            let added = cluster.api(Method::POST, "/api/v1/groups", Some(&body)).await?;
            done(scope, &added, &format!("group {name} added"));
        }
        Group::Set { group, settings } => {
            let answer = cluster.api(Method::PATCH, &path(&group), Some(&wanted(&settings)?)).await?;
            changed(scope, &answer, false);
        }
        Group::Delete { group } => {
            let gone = cluster.api(Method::DELETE, &path(&group), None).await?;
            done(scope, &gone, &format!("group {group} deleted"));
        }
    }
    Ok(())
}

pub(super) async fn general(cluster: &Cluster, scope: &Scope, order: Option<General>) -> Result<()> {
    let path = "/api/v1/settings";
    match order {
        None => settings(scope, &cluster.api(Method::GET, path, None).await?),
        Some(General::Set { settings }) => {
            let settings = named(&settings)?;
            changed(scope, &cluster.api(Method::PATCH, path, Some(&settings)).await?, false);
        }
    }
    Ok(())
}

/// Prints settings and their values, using the names of the command-line options.
pub(super) fn settings(scope: &Scope, settings: &Value) {
    if scope.json {
        output::json(settings);
        return;
    }
    let row = |(name, value): (&String, &Value)| {
        vec![name.replace('_', "-"), short(value.as_str().unwrap_or_default().to_owned())]
    };
    let rows: Vec<Vec<String>> = settings.as_object().into_iter().flatten().map(row).collect();
    output::print(&output::table(&["setting", "value"], &rows, "no settings"));
}

pub(super) async fn config(cluster: &Cluster, scope: &Scope, order: Config) -> Result<()> {
    match order {
        Config::Export { file, agent } => {
            let agent = agent.map_or_else(String::new, |agent| format!("?agent={}", encoded(&agent)));
            let document = cluster.api(Method::GET, &format!("/api/v1/config{agent}"), None).await?;
            let text = match scope.json {
                true => serde_json::to_string_pretty(&document)? + "\n",
                false => yaml::write(&document)?,
            };
            match file.filter(|file| file != Path::new("-")) {
                None => output::print(&text),
                Some(file) => {
                    std::fs::write(&file, text)
                        .with_context(|| format!("cannot write {}", file.display()))?;
                    output::line(&format!("written to {}", file.display()));
                    if let Some(omitted) = document["omitted"].as_array() {
                        output::line(&format!(
                            "omitted values that could not be applied again ({}); the file lists them",
                            omitted.len()
                        ));
                    }
                }
            }
        }
        Config::Apply { file, dry_run } => {
            let document = yaml::read(&text_file::read(&file, MAX_CONFIG_BYTES)?)
                .with_context(|| file.display().to_string());
            let mut document = document?;
            document["dry_run"] = dry_run.into();
            let answer = cluster.api(Method::POST, "/api/v1/config", Some(&document)).await?;
            changed(scope, &answer, dry_run);
        }
    }
    Ok(())
}

pub(super) async fn audit(cluster: &Cluster, scope: &Scope, order: Audit) -> Result<()> {
    match order {
        Audit::List { user, limit } => {
            let user = user.map_or_else(String::new, |user| format!("&user={}", encoded(&user)));
            let rows = cluster.api(Method::GET, &format!("/api/v1/audit?limit={limit}{user}"), None).await?;
            list(
                scope,
                &rows,
                &["id", "timestamp", "user", "means", "operation", "refused", "summary"],
                "no audit log entries",
            );
        }
        Audit::Show { id } => {
            let objects = cluster.api(Method::GET, &format!("/api/v1/audit/{id}"), None).await?;
            if scope.json {
                output::json(&objects);
                return Ok(());
            }
            let before = id.saturating_add(1);
            let row =
                cluster.api(Method::GET, &format!("/api/v1/audit?limit=1&before={before}"), None).await?;
            let of = |name: &str| cell(&row[0], name);
            let time = time::show(row[0]["timestamp"].as_i64().unwrap_or(0));
            let refused = if row[0]["refused"] == true { ", rejected" } else { "" };
            let text = format!("{time} {} ({}): {}{refused}", of("user"), of("means"), of("operation"));
            output::line(&output::safe(&text));
            match objects.as_array().is_some_and(Vec::is_empty) {
                true => output::line(&output::safe(&format!("  {}", of("summary")))),
                false => touched(&objects),
            }
        }
        Audit::Undo { id } => {
            let answer =
                cluster.api(Method::POST, &format!("/api/v1/audit/{id}/undo"), Some(&json!({}))).await?;
            changed(scope, &answer, false);
            if answer["secrets_stay"] == true && !scope.json {
                output::line("passwords and SNMP communities were not reverted");
            }
        }
    }
    Ok(())
}
