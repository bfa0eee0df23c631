//! `elpis alert …`.

use super::modules::of_module;
use crate::cli::{Alert, GlobalOptions};
use crate::commands::generated::{Call, Spec};
use crate::commands::io::api::{parse, with_query};
use crate::commands::io::edit::{NOTHING_TO_CHANGE, print_changes, print_settings};
use crate::commands::io::paging::Paging;
use crate::commands::io::table::print_table;
use crate::commands::io::time;
use crate::locate::ClusterClient;
use crate::output::{self, cell};
use anyhow::{Result, ensure};
use elpis_api::alerts::{AlertSetup, Notification, NotificationQuery, QueuedTest, Rule, TestChannelRequest};
use elpis_api::common::ChangesWithNotice;
use elpis_monitor::state::NotificationState;
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval at which the delivery status of test notifications is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The field that `--json` has in addition to those of the API.
const SENT: &str = "sent";

pub(crate) async fn alert(cluster: &ClusterClient, scope: &GlobalOptions, subcommand: Alert) -> Result<()> {
    let Alert::Test { channel, wait } = subcommand;
    test_channels(cluster, scope, channel, wait).await
}

/// Returns the `set` command that `define` describes, and the `add` command that refuses an existing name.
pub(super) fn set_and_add(noun: &str, define: impl Fn() -> Spec) -> [Spec; 2] {
    let set = define();
    let add = define()
        .named(&set.name.replace(" set", " add"))
        .about(&format!("Add {noun}"))
        .fixed("create_only", true);
    [set.about(&format!("Change {noun}, or add it if the name is new")), add]
}

pub(super) fn specs() -> Vec<Spec> {
    let saving = |operation: &str, example| Spec::new(operation).example(example).needs(NOTHING_TO_CHANGE);
    let show_delivery = || {
        Spec::new("alert delivery").prints(|call, settings: Value| {
            print_settings(&call.scope, &settings);
            Ok(())
        })
    };
    let mut specs = vec![
        Spec::new("alert setup")
            .about("Create a notification channel and default rules for critical modules, missing data and the cluster's warnings")
            .example("--email me@example.org --smtp-server smtp+starttls://mail.example.org:587")
            .says(|_, AlertSetup { channels, .. }: AlertSetup| {
                format!("alerts will be sent to {}; `elpis alert test` sends a test notification", channels.join(", "))
            }),
        Spec::new("alert rules")
            .named("alert rule list")
            .parent("List, add, change or delete alert rules")
            .table(
                &["name", "modules", "agents", "group", "when", "values_in_a_row", "tell", "priority", "disabled", "exposed_to"],
                "no alert rules yet; `elpis alert setup` creates the default rules",
            )
            .after(warn_about_invalid_rules),
        Spec::new("alert compounds")
            .named("alert compound list")
            .parent("List, add, change or delete compound alerts, which combine the states of several modules")
            .table(
                &["name", "agent", "when", "module"],
                "no compound alerts; `elpis alert compound set --help` shows how to create one",
            ),
        Spec::new("alert ways").parent("List, add, change or delete notification channels").table(
            &["name", "to", "on_call", "service", "otherwise", "hours", "per_minute", "disabled"],
            "no notification channels yet; `elpis alert setup` creates one",
        ),
        Spec::new("alert way delete").message("channel {name} deleted"),
        show_delivery()
            .about("Show or change the delivery settings: SMTP server, proxy, console URL and heartbeat")
            .or(Spec::new("alert delivery set").hidden()),
        show_delivery().named("alert delivery show"),
        Spec::new("alert delivery set"),
        Spec::new("alert messages")
            .parent("Show the notification log, and resend or dismiss notifications")
            .paging(Paging::Log(5_000))
            .table(&["id", "way", "kind", "agent", "module", "status", "state", SENT, "result"], "no notifications yet")
            .if_filtered("no notifications yet")
            .computed(|Notification { module, modules, sent_ms, .. }: Notification| {
                let module = if modules > 1 { format!("({modules} modules)") } else { module };
                json!({ "module": module, SENT: time::format_utc_ms(sent_ms) })
            })
            .amend(add_sent_times),
        Spec::new("alert message resend")
            .about("Resend a notification that failed or needs review, together with those grouped with it")
            .message("notification {id} will be resent; `elpis alert notification list` shows its status"),
        Spec::new("alert message dismiss").message("notification {id} dismissed"),
        of_module("alert status")
            .table(&["rule", "when", "priority", "mode", "fired", "since"], "no rule applies to this module"),
        of_module("alert mode")
            .arguments(&["mode"])
            .choices("mode", elpis_store::AlertMode::NAMES)
            .option("mode", |mode| mode.ignore_case(true))
            .example("12 Critical standby"),
        of_module("alert force")
            .message("rule {rule} fired; `elpis alert notification list` shows the status of its notifications"),
        of_module("alert who")
            .table(&["rule", "when", "way", "after_s", "on_call"], "no recipients: no rule applies to this module"),
    ];
    specs.extend(set_and_add("a rule", || {
        saving("alert rule set", r#"Disks --modules "disk*" --when "above 90" --notify Mail"#)
    }));
    specs.extend(set_and_add("a compound alert", || {
        saving(
            "alert compound set",
            r#""Office offline" --agent office --when "ping on line-1 and ping on line-2""#,
        )
    }));
    specs.extend(set_and_add("a channel", || {
        saving("alert way set", "Phone --to https://ntfy.sh/my-topic").prints(print_saved_channel)
    }));
    specs
}

/// The warning goes to standard error, so that piped output has only the changes.
fn print_saved_channel(call: &Call, ChangesWithNotice { changes, notice }: ChangesWithNotice) -> Result<()> {
    print_changes(&call.scope, &json!(changes), call.flag("dry_run"))?;
    notice.iter().for_each(|warning| output::print_error(&output::sanitize(warning)));
    Ok(())
}

async fn warn_about_invalid_rules(_: &ClusterClient, _: &Call, rules: &mut Value) -> Result<()> {
    for rule in parse::<Vec<Rule>>(rules)? {
        if let Some(error) = rule.error {
            let [name, error] = [rule.name, error].map(|text| output::sanitize(&text));
            output::print_error(&format!(
                "warning: rule {name} will never fire; correct its condition: {error}"
            ));
        }
    }
    Ok(())
}

async fn add_sent_times(_: &ClusterClient, _: &Call, notifications: &mut Value) -> Result<()> {
    for row in notifications.as_array_mut().into_iter().flatten() {
        row[SENT] = time::format_utc_ms(parse::<Notification>(row)?.sent_ms).into();
    }
    Ok(())
}

/// Prints a table without truncating its cells, because results and errors end with what the user has to do.
pub(crate) fn print_untruncated_list(scope: &GlobalOptions, rows: &Value, fields: &[&str], if_empty: &str) {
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
        let is_settled =
            |notification: &Notification| !notification.state.is_pending() || !notification.result.is_empty();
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
    let delivered =
        results.iter().filter(|notification| notification.state == NotificationState::Sent).count();
    ensure!(
        delivered == results.len() && delivered > 0,
        "{} of {} test notifications were not delivered; pending ones will be retried",
        results.len() - delivered,
        results.len()
    );
    ensure!(
        !results.iter().any(|notification| notification.partly_delivered),
        "some recipients did not get the test notification; correct the channel, and test it again"
    );
    Ok(())
}
