//! `elpis alert`, `elpis problem` and `elpis downtime`: alert rules, notification channels, acknowledgements
//! and downtimes.

use super::api::{parse, with_query};
use super::table::{print_list, print_outcome, print_table};
use super::{edit, time};
use crate::cli::{
    Alert, AlertChannel, AlertCompound, AlertNotification, AlertRule, Downtime, GlobalOptions,
    NotificationFilter, Problem,
};
use crate::locate::ClusterClient;
use crate::output::{self, cell};
use anyhow::{Result, ensure};
use elpis_api::alerts::{
    AlertCommand, AlertSetup, ModeRequest, ModuleAlert, Notification, NotificationQuery, QueuedTest, Rule,
    TestChannelRequest,
};
use elpis_api::cluster::Health;
use elpis_api::downtimes::{
    AddedDowntime, DowntimeChanges, DowntimeRequest, ExtendRequest, ExtendedDowntime,
};
use elpis_api::problems::{self, AckRequest, Acknowledged, ProblemListQuery};
use elpis_api::time::TimeInput;
use elpis_api::url_encode;
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval at which the delivery status of test notifications is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub(super) async fn alert(cluster: &ClusterClient, scope: &GlobalOptions, subcommand: Alert) -> Result<()> {
    let path = |part: &str| format!("/api/v1/alerts/{part}");
    match subcommand {
        Alert::Setup { settings } => {
            let created = cluster
                .call_api(Method::POST, &path("setup"), Some(&edit::setting_values(&settings)?))
                .await?;
            let text = format!(
                "alerts will be sent to {}; `elpis alert test` sends a test notification",
                parse::<AlertSetup>(&created)?.channels.join(", ")
            );
            print_outcome(scope, &created, &text);
        }
        Alert::Test { channel, wait } => test_channels(cluster, scope, channel, wait).await?,
        Alert::Released(released) => Box::pin(alert(cluster, scope, released.into())).await?,
        Alert::Rule(AlertRule::List(page)) => {
            let rules = page.fetch(cluster, &path("rules")).await?;
            let columns = [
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
            print_list(
                scope,
                &rules,
                &columns,
                page.empty_message("no alert rules yet; `elpis alert setup` creates the default rules"),
            );
            for rule in parse::<Vec<Rule>>(&rules)? {
                if let Some(error) = rule.error {
                    let [name, error] = [rule.name, error].map(|text| output::sanitize(&text));
                    eprintln!("warning: rule {name} will never fire; correct its condition: {error}");
                }
            }
        }
        Alert::Rule(AlertRule::Set { name, options, settings }) => {
            let path = path(&format!("rules/{}", url_encode(&name)));
            save(cluster, scope, &path, options, &edit::required_setting_values(&settings)?).await?;
        }
        Alert::Compound(AlertCompound::List(page)) => {
            let compounds = page.fetch(cluster, &path("compounds")).await?;
            let if_empty = "no compound alerts; `elpis alert compound set --help` shows how to create one";
            print_list(scope, &compounds, &["name", "agent", "when", "module"], page.empty_message(if_empty));
        }
        Alert::Compound(AlertCompound::Set { name, options, settings }) => {
            let path = path(&format!("compounds/{}", url_encode(&name)));
            save(cluster, scope, &path, options, &edit::required_setting_values(&settings)?).await?;
        }
        Alert::Channel(AlertChannel::List(page)) => {
            let channels = page.fetch(cluster, &path("channels")).await?;
            print_list(
                scope,
                &channels,
                &["name", "to", "on_call", "service", "otherwise", "hours", "per_minute", "disabled"],
                page.empty_message("no notification channels yet; `elpis alert setup` creates one"),
            );
        }
        Alert::Commands => {
            let mut commands = cluster.call_api(Method::GET, &path("commands"), None).await?;
            for command in commands.as_array_mut().into_iter().flatten().filter(|_| !scope.json) {
                command["channels"] = parse::<AlertCommand>(command)?.channels.join(", ").into();
            }
            let columns = ["name", "node", "status", "channels", "error"];
            print_untruncated_list(scope, &commands, &columns, "no commands are installed on this node");
        }
        Alert::Channel(AlertChannel::Set { name, options, settings }) => {
            let path = path(&format!("channels/{}", url_encode(&name)));
            save(cluster, scope, &path, options, &edit::required_setting_values(&settings)?).await?;
        }
        Alert::Channel(AlertChannel::Delete { name }) => {
            let deleted = cluster
                .call_api(Method::DELETE, &path(&format!("channels/{}", url_encode(&name))), None)
                .await?;
            print_outcome(scope, &deleted, &format!("channel {name} deleted"));
        }
        Alert::Delivery { settings } => {
            let values = edit::setting_values(&settings)?;
            match values.as_object().is_some_and(|all| !all.is_empty()) {
                true => edit::print_changes(
                    scope,
                    &cluster.call_api(Method::PATCH, &path("delivery"), Some(&values)).await?,
                    false,
                )?,
                false => edit::print_settings(
                    scope,
                    &cluster.call_api(Method::GET, &path("delivery"), None).await?,
                ),
            }
        }
        Alert::Notification(AlertNotification::List(NotificationFilter { state, page })) => {
            let query = NotificationQuery { state, ..NotificationQuery::default() };
            let notifications =
                page.fetch_log(cluster, &with_query(&path("notifications"), &query), 5_000).await?;
            let columns = ["id", "way", "kind", "agent", "module", "status", "state", "sent", "result"];
            print_list(
                scope,
                &add_display_fields(notifications, scope)?,
                &columns,
                page.empty_message("no notifications yet"),
            );
        }
        Alert::Notification(AlertNotification::Resend { id }) => {
            let response =
                cluster.call_api(Method::POST, &path(&format!("notifications/{id}/resend")), None).await?;
            let text =
                format!("notification {id} will be resent; `elpis alert notification list` shows its status");
            print_outcome(scope, &response, &text);
        }
        Alert::Notification(AlertNotification::Dismiss { id }) => {
            let response =
                cluster.call_api(Method::POST, &path(&format!("notifications/{id}/dismiss")), None).await?;
            print_outcome(scope, &response, &format!("notification {id} dismissed"));
        }
        Alert::Status { module } => {
            let mut alerts =
                cluster.call_api(Method::GET, &format!("/api/v1/modules/{module}/alerts"), None).await?;
            for alert in alerts.as_array_mut().into_iter().flatten().filter(|_| !scope.json) {
                alert["since"] = parse::<ModuleAlert>(alert)?.since.map(time::format_utc).into();
            }
            let columns = ["rule", "when", "priority", "mode", "fired", "since"];
            print_list(scope, &alerts, &columns, "no rule applies to this module");
        }
        Alert::Mode { module, rule, mode } => {
            let path = format!("/api/v1/modules/{module}/alerts/{}", url_encode(&rule));
            edit::print_changes(
                scope,
                &cluster.call_api(Method::PATCH, &path, Some(&json!(ModeRequest { mode }))).await?,
                false,
            )?;
        }
        Alert::Force { module, rule } => {
            let path = format!("/api/v1/modules/{module}/alerts/{}/force", url_encode(&rule));
            let response = cluster.call_api(Method::POST, &path, None).await?;
            print_outcome(
                scope,
                &response,
                &format!(
                    "rule {rule} fired; `elpis alert notification list` shows the status of its \
                     notifications"
                ),
            );
        }
        Alert::Recipients { module } => {
            let recipients =
                cluster.call_api(Method::GET, &format!("/api/v1/modules/{module}/recipients"), None).await?;
            print_list(
                scope,
                &recipients,
                &["rule", "when", "way", "after_s", "on_call"],
                "no recipients: no rule applies to this module",
            );
        }
    }
    Ok(())
}

/// Saves a named object, such as a rule or a channel, and prints the changes.
pub(super) async fn save(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    path: &str,
    crate::cli::SaveOptions { create_only, dry_run }: crate::cli::SaveOptions,
    settings: &Value,
) -> Result<()> {
    let path = with_query(path, &elpis_api::alerts::SaveOptions { create_only, dry_run });
    edit::print_changes(scope, &cluster.call_api(Method::PUT, &path, Some(settings)).await?, dry_run)
}

/// Adds a formatted `sent` time to each notification. In tables, a grouped notification shows its number of
/// modules.
fn add_display_fields(mut notifications: Value, scope: &GlobalOptions) -> Result<Value> {
    for row in notifications.as_array_mut().into_iter().flatten() {
        let Notification { sent_ms, modules, .. } = parse(row)?;
        row["sent"] = time::format_utc_ms(sent_ms).into();
        if modules > 1 && !scope.json {
            row["module"] = format!("({modules} modules)").into();
        }
    }
    Ok(notifications)
}

/// Prints a table without truncating its cells, because results and errors end with what the user has to do.
fn print_untruncated_list(scope: &GlobalOptions, rows: &Value, fields: &[&str], if_empty: &str) {
    if scope.json {
        return output::print_json(rows);
    }
    let cells = |row| fields.iter().map(|field| cell(row, field)).collect();
    let rows: Vec<Vec<String>> = rows.as_array().into_iter().flatten().map(cells).collect();
    print_table(fields, &rows, if_empty);
}

async fn test_channels(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    channel: Option<String>,
    wait: u32,
) -> Result<()> {
    // Consoles of earlier releases accept only the former field name.
    let body =
        json!(TestChannelRequest { way: channel.unwrap_or_default(), ..TestChannelRequest::default() });
    let queued: QueuedTest =
        parse(&cluster.call_api(Method::POST, "/api/v1/alerts/test", Some(&body)).await?)?;
    let query = NotificationQuery { limit: Some(500), ..NotificationQuery::default() };
    let log_path = with_query("/api/v1/alerts/notifications", &query);
    let deadline = Instant::now() + Duration::from_secs(wait.into());
    let (rows, results) = loop {
        let log = cluster.call_api(Method::GET, &log_path, None).await?;
        let (mut rows, mut current) = (Vec::new(), Vec::new());
        for row in log.as_array().into_iter().flatten() {
            let notification: Notification = parse(row)?;
            if notification.kind == "test" && notification.queued_ms == queued.queued_ms {
                rows.push(row.clone());
                current.push(notification);
            }
        }
        let is_settled = |notification: &Notification| {
            matches!(notification.state.as_str(), "sent" | "failed" | "held")
                || !notification.result.is_empty()
        };
        if (!current.is_empty() && current.iter().all(is_settled)) || Instant::now() > deadline {
            break (rows, current);
        }
        sleep(POLL_INTERVAL).await;
    };
    print_untruncated_list(
        scope,
        &rows.into(),
        &["way", "state", "result"],
        "the test notification no longer exists",
    );
    let delivered = results.iter().filter(|notification| notification.state == "sent").count();
    ensure!(
        delivered == results.len() && delivered > 0,
        "{} of {} test notifications were not delivered; pending ones will be retried",
        results.len() - delivered,
        results.len()
    );
    Ok(())
}

/// Reads all pages of the problem list.
pub(super) async fn fetch_all_problems(cluster: &ClusterClient, filter: ProblemListQuery) -> Result<Value> {
    const PAGE_SIZE: u32 = 1_000;
    let (mut problems, mut ids) = (Vec::new(), HashSet::new());
    for offset in (0..).step_by(PAGE_SIZE as usize) {
        let query = ProblemListQuery { limit: Some(PAGE_SIZE), offset: Some(offset), ..filter.clone() };
        let path = with_query("/api/v1/problems", &query);
        let page = cluster.call_api(Method::GET, &path, None).await?;
        let (page, before) = (page.as_array().map_or(&[][..], Vec::as_slice), problems.len());
        // New problems push others onto the next page, and the console of an earlier release always returns the first one.
        for row in page {
            if ids.insert(parse::<problems::Problem>(row)?.id) {
                problems.push(row.clone());
            }
        }
        if page.len() < PAGE_SIZE as usize || problems.len() == before {
            break;
        }
    }
    Ok(problems.into())
}

pub(super) async fn problem(cluster: &ClusterClient, scope: &GlobalOptions, command: Problem) -> Result<()> {
    let path = |id: u64| format!("/api/v1/problems/{id}/ack");
    match command {
        Problem::List { search, severity, group, state, page } => {
            let filter = ProblemListQuery { search, severity, group, state, ..ProblemListQuery::default() };
            let if_empty =
                if filter == ProblemListQuery::default() { "no problems" } else { "no matching problems" };
            let mut problems = fetch_all_problems(cluster, filter).await?;
            problems.as_array_mut().into_iter().for_each(|rows| page.select(rows));
            if !scope.json {
                problems
                    .as_array_mut()
                    .into_iter()
                    .flatten()
                    .try_for_each(super::problem_table::add_display_fields)?;
            }
            let columns = [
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
                "next",
            ];
            print_list(scope, &problems, &columns, page.empty_message(if_empty));
            // A console of an earlier version does not have this route.
            if let Ok(health) = cluster.call_api(Method::GET, "/api/v1/health", None).await
                && let Ok(Health { monitoring: false, reason }) = parse(&health)
            {
                eprintln!(
                    "elpis: warning: this list may be out of date: {}",
                    output::sanitize(&reason.unwrap_or_default())
                );
            }
        }
        Problem::Ack { ids, note, length, until } => {
            let body = json!(AckRequest { note, until: until.into(), length: length.into() });
            let mut responses = Vec::new();
            for id in &ids {
                responses.push(cluster.call_api(Method::POST, &path(*id), Some(&body)).await?);
            }
            let summary =
                responses.last().map(parse::<Acknowledged>).transpose()?.unwrap_or_default().summary;
            print_outcome(
                scope,
                &json!(responses),
                &format!("{} acknowledged: {summary}", format_problem_count(ids.len())),
            );
        }
        Problem::Unack { ids } => {
            let mut responses = Vec::new();
            for id in &ids {
                responses.push(cluster.call_api(Method::DELETE, &path(*id), None).await?);
            }
            print_outcome(
                scope,
                &json!(responses),
                &format!("{} unacknowledged", format_problem_count(ids.len())),
            );
        }
    }
    Ok(())
}

fn format_problem_count(n: usize) -> String {
    if n == 1 { "1 problem".to_owned() } else { format!("{n} problems") }
}

pub(super) async fn downtime(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: Downtime,
) -> Result<()> {
    let path = "/api/v1/downtimes";
    match command {
        Downtime::List(page) => {
            let mut downtimes = page.fetch(cluster, path).await?;
            for row in downtimes.as_array_mut().into_iter().flatten().filter(|_| !scope.json) {
                // Consoles of earlier releases do not send these fields.
                for field in ["start", "end"] {
                    row[field] = row[field].as_i64().map(time::format_utc).into();
                }
            }
            let columns = [
                "id", "status", "agent", "module", "group", "start", "end", "every", "reason", "user",
                "summary",
            ];
            print_list(scope, &downtimes, &columns, page.empty_message("no downtimes are scheduled"));
        }
        Downtime::Add { agent, module, group, length, from, every, reason, dry_run } => {
            let (length, from) = (TimeInput(length), from.into());
            let body = json!(DowntimeRequest { agent, module, group, length, from, every, reason, dry_run });
            let scheduled = cluster.call_api(Method::POST, path, Some(&body)).await?;
            let AddedDowntime { id, summary } = parse(&scheduled)?;
            let text = match dry_run {
                true => format!("a downtime would be scheduled {summary}"),
                false => format!("downtime {id} scheduled {summary}. `elpis downtime end {id}` ends it"),
            };
            print_outcome(scope, &scheduled, &text);
        }
        Downtime::Set { id, agent, module, group, length, from, every, reason, dry_run } => {
            let (length, from) = (length.into(), from.into());
            let body = json!(DowntimeChanges { agent, module, group, length, from, every, reason, dry_run });
            let changes = cluster.call_api(Method::PATCH, &format!("{path}/{id}"), Some(&body)).await?;
            edit::print_changes(scope, &changes, dry_run)?;
        }
        Downtime::Extend { id, by } => {
            let body = json!(ExtendRequest { by: TimeInput(by) });
            let response =
                cluster.call_api(Method::POST, &format!("{path}/{id}/extend"), Some(&body)).await?;
            let ExtendedDowntime { id: extended, summary, .. } = parse(&response)?;
            let text = match extended == id {
                true => format!("downtime {id} now lasts {summary}"),
                false => format!(
                    "this occurrence is now downtime {extended} and lasts {summary}. Later ones are unchanged"
                ),
            };
            print_outcome(scope, &response, &text);
        }
        Downtime::End { id, occurrence: true } => {
            let ended = cluster.call_api(Method::DELETE, &format!("{path}/{id}/occurrence"), None).await?;
            print_outcome(
                scope,
                &ended,
                &format!("this occurrence of downtime {id} ended; later ones are unchanged"),
            );
        }
        Downtime::End { id, occurrence: false } => {
            let all: Vec<elpis_api::downtimes::Downtime> =
                parse(&cluster.call_api(Method::GET, path, None).await?)?;
            let is_series = all.iter().any(|one| one.id == id && !one.every.is_empty());
            let ended = cluster.call_api(Method::DELETE, &format!("{path}/{id}"), None).await?;
            let series = if is_series { ", with all its future occurrences" } else { "" };
            print_outcome(scope, &ended, &format!("downtime {id} ended{series}"));
        }
    }
    Ok(())
}
