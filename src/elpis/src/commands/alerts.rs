//! `elpis alert`, `elpis problem` and `elpis downtime`: alert rules, notification channels, acknowledgements
//! and downtimes.

use super::monitor::{done, encoded, list};
use super::{edit, time};
use crate::cli::{Alert, AlertCompound, AlertMessage, AlertRule, AlertWay, Downtime, Problem, Scope};
use crate::locate::Cluster;
use crate::output::{self, cell};
use anyhow::{Result, ensure};
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval at which the delivery status of test notifications is polled.
const LOOK: Duration = Duration::from_millis(300);

pub(super) async fn alert(cluster: &Cluster, scope: &Scope, order: Alert) -> Result<()> {
    let path = |part: &str| format!("/api/v1/alerts/{part}");
    match order {
        Alert::Setup { settings } => {
            let made = cluster.api(Method::POST, &path("setup"), Some(&edit::wanted(&settings)?)).await?;
            let text = format!(
                "alerts will be sent to {}; `elpis alert test` sends a test notification",
                names(&made["ways"])
            );
            done(scope, &made, &text);
        }
        Alert::Test { way, wait } => test(cluster, scope, way, wait).await?,
        Alert::Rules => {
            let rules = cluster.api(Method::GET, &path("rules"), None).await?;
            let head = [
                "name",
                "modules",
                "agents",
                "group",
                "when",
                "values_in_a_row",
                "tell",
                "priority",
                "disabled",
            ];
            list(scope, &rules, &head, "no alert rules yet; `elpis alert setup` creates the default rules");
            for rule in rules.as_array().into_iter().flatten().filter(|rule| rule["error"].is_string()) {
                eprintln!(
                    "warning: rule {} will never fire; correct its condition: {}",
                    cell(rule, "name"),
                    cell(rule, "error")
                );
            }
        }
        Alert::Rule(AlertRule::Set { name, settings }) => {
            let path = path(&format!("rules/{}", encoded(&name)));
            let answer = cluster.api(Method::PUT, &path, Some(&edit::named(&settings)?)).await?;
            edit::changed(scope, &answer, false);
        }
        Alert::Rule(AlertRule::Delete { name }) => {
            let gone = cluster.api(Method::DELETE, &path(&format!("rules/{}", encoded(&name))), None).await?;
            done(scope, &gone, &format!("rule {name} deleted"));
        }
        Alert::Compounds => {
            let compounds = cluster.api(Method::GET, &path("compounds"), None).await?;
            let none = "no compound alerts; `elpis alert compound set --help` shows how to create one";
            list(scope, &compounds, &["name", "agent", "when", "module"], none);
        }
        Alert::Compound(AlertCompound::Set { name, settings }) => {
            let path = path(&format!("compounds/{}", encoded(&name)));
            let answer = cluster.api(Method::PUT, &path, Some(&edit::named(&settings)?)).await?;
            edit::changed(scope, &answer, false);
        }
        Alert::Compound(AlertCompound::Delete { name }) => {
            let gone =
                cluster.api(Method::DELETE, &path(&format!("compounds/{}", encoded(&name))), None).await?;
            done(scope, &gone, &format!("compound alert {name} deleted"));
        }
        Alert::Ways => {
            let ways = cluster.api(Method::GET, &path("ways"), None).await?;
            list(
                scope,
                &ways,
                &["name", "to", "on_call", "service", "otherwise", "hours", "per_minute", "disabled"],
                "no notification channels yet; `elpis alert setup` creates one",
            );
        }
        Alert::Commands => {
            let mut commands = cluster.api(Method::GET, &path("commands"), None).await?;
            for command in commands.as_array_mut().into_iter().flatten().filter(|_| !scope.json) {
                command["channels"] = names(&command["channels"]).into();
            }
            let head = ["name", "node", "status", "channels", "error"];
            list_in_full(scope, &commands, &head, "no commands are installed on this node");
        }
        Alert::Way(AlertWay::Set { name, settings }) => {
            let path = path(&format!("ways/{}", encoded(&name)));
            let answer = cluster.api(Method::PUT, &path, Some(&edit::named(&settings)?)).await?;
            edit::changed(scope, &answer, false);
        }
        Alert::Way(AlertWay::Delete { name }) => {
            let gone = cluster.api(Method::DELETE, &path(&format!("ways/{}", encoded(&name))), None).await?;
            done(scope, &gone, &format!("channel {name} deleted"));
        }
        Alert::Delivery { settings } => {
            let wanted = edit::wanted(&settings)?;
            match wanted.as_object().is_some_and(|all| !all.is_empty()) {
                true => edit::changed(
                    scope,
                    &cluster.api(Method::PATCH, &path("delivery"), Some(&wanted)).await?,
                    false,
                ),
                false => edit::settings(scope, &cluster.api(Method::GET, &path("delivery"), None).await?),
            }
        }
        Alert::Messages { state, limit } => {
            let state = state.map_or_else(String::new, |state| format!("&state={}", encoded(&state)));
            let messages =
                cluster.api(Method::GET, &path(&format!("messages?limit={limit}{state}")), None).await?;
            let head = ["id", "way", "kind", "agent", "module", "status", "state", "sent", "result"];
            list(scope, &with_times(messages, scope), &head, "no notifications yet");
        }
        Alert::Message(order) => {
            let (id, act, said) = match order {
                AlertMessage::Resend { id } => {
                    (id, "resend", "will be resent; `elpis alert notification list` shows its status")
                }
                AlertMessage::Dismiss { id } => (id, "dismiss", "dismissed"),
            };
            let answer = cluster.api(Method::POST, &path(&format!("messages/{id}/{act}")), None).await?;
            done(scope, &answer, &format!("notification {id} {said}"));
        }
        Alert::Status { module } => {
            let mut alerts =
                cluster.api(Method::GET, &format!("/api/v1/modules/{module}/alerts"), None).await?;
            for alert in alerts.as_array_mut().into_iter().flatten().filter(|_| !scope.json) {
                alert["since"] = alert["since"].as_i64().map(time::show).into();
            }
            let head = ["rule", "when", "priority", "mode", "fired", "since"];
            list(scope, &alerts, &head, "no rule applies to this module");
        }
        Alert::Mode { module, rule, mode } => {
            let path = format!("/api/v1/modules/{module}/alerts/{}", encoded(&rule));
            edit::changed(
                scope,
                &cluster.api(Method::PATCH, &path, Some(&json!({ "mode": mode }))).await?,
                false,
            );
        }
        Alert::Force { module, rule } => {
            let path = format!("/api/v1/modules/{module}/alerts/{}/force", encoded(&rule));
            let response = cluster.api(Method::POST, &path, None).await?;
            done(
                scope,
                &response,
                &format!(
                    "rule {rule} fired; `elpis alert notification list` shows the status of its \
                 notifications"
                ),
            );
        }
        Alert::Who { module } => {
            let who = cluster.api(Method::GET, &format!("/api/v1/modules/{module}/who"), None).await?;
            list(
                scope,
                &who,
                &["rule", "when", "way", "after_s"],
                "no recipients: no rule applies to this module",
            );
        }
    }
    Ok(())
}

/// Adds a formatted `sent` time to each notification. In tables, a grouped notification shows its number of
/// modules.
fn with_times(mut messages: Value, scope: &Scope) -> Value {
    for message in messages.as_array_mut().into_iter().flatten() {
        message["sent"] = time::show_ms(message["sent_ms"].as_i64().unwrap_or(0)).into();
        if let Some(modules) = message["modules"].as_u64().filter(|modules| *modules > 1 && !scope.json) {
            message["module"] = format!("({modules} modules)").into();
        }
    }
    messages
}

/// Prints a table without truncating its cells, because results and errors end with what the user has to do.
fn list_in_full(scope: &Scope, rows: &Value, fields: &[&str], if_empty: &str) {
    if scope.json {
        return output::json(rows);
    }
    let cells = |row| fields.iter().map(|field| cell(row, field)).collect();
    let rows: Vec<Vec<String>> = rows.as_array().into_iter().flatten().map(cells).collect();
    output::print(&output::table(fields, &rows, if_empty));
}

fn names(list: &Value) -> String {
    let names = list.as_array().into_iter().flatten().filter_map(Value::as_str);
    names.collect::<Vec<_>>().join(", ")
}

async fn test(cluster: &Cluster, scope: &Scope, way: Option<String>, wait: u32) -> Result<()> {
    let body = json!({ "way": way.unwrap_or_default() });
    let asked = cluster.api(Method::POST, "/api/v1/alerts/test", Some(&body)).await?;
    let until = Instant::now() + Duration::from_secs(wait.into());
    let results = loop {
        let messages = cluster.api(Method::GET, "/api/v1/alerts/messages?limit=500", None).await?;
        let is_ours = |one: &&Value| one["kind"] == "test" && one["queued_ms"] == asked["queued_ms"];
        let ours: Vec<Value> = messages.as_array().into_iter().flatten().filter(is_ours).cloned().collect();
        let is_settled = |one: &Value| {
            ["sent", "failed", "held"].iter().any(|state| one["state"] == *state) || one["result"] != ""
        };
        if (!ours.is_empty() && ours.iter().all(is_settled)) || Instant::now() > until {
            break ours;
        }
        sleep(LOOK).await;
    };
    list_in_full(
        scope,
        &json!(results),
        &["way", "state", "result"],
        "the test notification no longer exists",
    );
    let arrived = results.iter().filter(|one| one["state"] == "sent").count();
    ensure!(
        arrived == results.len() && arrived > 0,
        "{} of {} test notifications were not delivered; pending ones will be retried",
        results.len() - arrived,
        results.len()
    );
    Ok(())
}

/// Reads all pages of the problem list.
async fn all_problems(cluster: &Cluster) -> Result<Value> {
    const PAGE_SIZE: usize = 1_000;
    let (mut problems, mut ids) = (Vec::new(), HashSet::new());
    for offset in (0..).step_by(PAGE_SIZE) {
        let page = cluster
            .api(Method::GET, &format!("/api/v1/problems?limit={PAGE_SIZE}&offset={offset}"), None)
            .await?;
        let (page, before) = (page.as_array().map_or(&[][..], Vec::as_slice), problems.len());
        // New problems push others onto the next page, and the console of an earlier release always returns the first one.
        problems.extend(page.iter().filter(|one| ids.insert(one["id"].as_u64())).cloned());
        if page.len() < PAGE_SIZE || problems.len() == before {
            break;
        }
    }
    Ok(problems.into())
}

pub(super) async fn problem(cluster: &Cluster, scope: &Scope, order: Problem) -> Result<()> {
    let path = |id: u64| format!("/api/v1/problems/{id}/ack");
    match order {
        Problem::List => {
            let mut problems = all_problems(cluster).await?;
            if !scope.json {
                for one in problems.as_array_mut().into_iter().flatten() {
                    one["timestamp"] = one["since"].clone();
                    one["suppressed_by"] = one["held_back_by"].clone();
                    let told = one["told"].as_array().and_then(|told| told.first());
                    one["told"] = told.map_or(Value::Null, |told| {
                        format!("{} ({})", cell(told, "who"), cell(told, "result")).into()
                    });
                }
            }
            let head = [
                "id",
                "status",
                "agent",
                "module",
                "shown",
                "limit",
                "priority",
                "timestamp",
                "acknowledged_by",
                "suppressed_by",
                "told",
            ];
            list(scope, &problems, &head, "no problems");
            // A console of an earlier version does not have this route.
            if let Ok(health) = cluster.api(Method::GET, "/api/v1/health", None).await
                && health["monitoring"] == false
            {
                eprintln!("elpis: warning: this list may be out of date: {}", cell(&health, "reason"));
            }
        }
        Problem::Ack { ids, note, length, until } => {
            let mut answers = Vec::new();
            for id in &ids {
                let body = json!({ "note": note, "for": length, "until": until });
                answers.push(cluster.api(Method::POST, &path(*id), Some(&body)).await?);
            }
            let summary = answers.last().map_or_else(String::new, |answer| cell(answer, "summary"));
            done(scope, &json!(answers), &format!("{} acknowledged: {summary}", counted(ids.len())));
        }
        Problem::Release { ids } => {
            let mut answers = Vec::new();
            for id in &ids {
                answers.push(cluster.api(Method::DELETE, &path(*id), None).await?);
            }
            done(scope, &json!(answers), &format!("{} unacknowledged", counted(ids.len())));
        }
    }
    Ok(())
}

fn counted(n: usize) -> String {
    if n == 1 { "1 problem".to_owned() } else { format!("{n} problems") }
}

pub(super) async fn downtime(cluster: &Cluster, scope: &Scope, order: Downtime) -> Result<()> {
    let path = "/api/v1/downtimes";
    match order {
        Downtime::List => {
            let downtimes = cluster.api(Method::GET, path, None).await?;
            let head = ["id", "agent", "module", "group", "on", "every", "for", "reason", "user", "summary"];
            list(scope, &downtimes, &head, "no downtimes are scheduled");
        }
        Downtime::Add { agent, module, group, length, from, every, reason } => {
            let body = json!({
                "agent": agent, "module": module, "group": group, "for": length, "from": from, "every": every,
                "reason": reason,
            });
            let planned = cluster.api(Method::POST, path, Some(&body)).await?;
            let (id, summary) = (&planned["id"], cell(&planned, "summary"));
            let text = format!("downtime {id} scheduled {summary}. `elpis downtime end {id}` ends it");
            done(scope, &planned, &text);
        }
        Downtime::End { id } => {
            let ended = cluster.api(Method::DELETE, &format!("{path}/{id}"), None).await?;
            done(scope, &ended, &format!("downtime {id} ended"));
        }
    }
    Ok(())
}
