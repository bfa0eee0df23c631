//! `elpis module …`.

mod series;

use super::agent_selection::{AGENTS_HELP, filter_by_group};
use super::agents::{group_option, select_agents};
use crate::cli::{self, GlobalOptions, PageOptions};
use crate::commands::collection::policies;
use crate::commands::generated::{Call, Spec};
use crate::commands::io::api::{parse, with_query};
use crate::commands::io::edit::{self, confirm_deletion};
use crate::commands::io::paging::{Listing, Paging};
use crate::commands::io::table::{printed_value, type_label};
use crate::commands::io::{table, time};
use crate::commands::node::history;
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Result, ensure};
use clap::Arg;
use elpis_api::common::FoundObject;
use elpis_api::modules::{Module, ModuleDetail};
use elpis_console::{DAMAGED_SAMPLES_HEADER, DISCARDED_SAMPLES_HEADER};
use elpis_node_api::Method;
use serde_json::{Value, json};

/// The most samples that the API returns.
const MAX_SAMPLES: u32 = 10_000;
const STATUSES: [&str; 7] =
    ["normal", "warning", "critical", "unknown", "not_init", "disabled", "alert_fired"];

pub(crate) async fn module(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: cli::Module,
) -> Result<()> {
    let cli::Module::Set { module, agent, all, settings, dry_run } = command;
    let selector = edit::ModuleSelector { name: module, agent, checks: false, expect_single: !all };
    edit::set_modules(cluster, scope, selector, edit::setting_values(&settings)?, dry_run).await
}

/// Describes a command whose argument is a module.
pub(super) fn of_module(operation: &str) -> Spec {
    Spec::new(operation).option("id", |id| id.value_name("MODULE").help("AGENT/MODULE, or the module's ID"))
}

pub(super) fn specs() -> Vec<Spec> {
    let show = || {
        of_module("module show").prints(|call, detail: ModuleDetail| {
            print_module(&call.scope, detail);
            Ok(())
        })
    };
    vec![
        Spec::new("module list")
            .example("--agent 'web-*' --search cpu --sort=-value --limit 10")
            .option("agent", |agent| agent.help(AGENTS_HELP))
            .extra(
                Arg::new("status")
                    .long("status")
                    .value_name("STATUS")
                    .value_parser(STATUSES)
                    .help("Only modules with this status"),
            )
            .extra(group_option())
            .before(select_agents)
            .before(filter_by_group)
            .before(filter_by_status)
            .table(
                &["id", "agent", "name", "type", "status", "value", "timestamp", "running_by"],
                "no modules yet",
            )
            .if_filtered("no matching modules"),
        show().about("Show a module with its settings, named as in `elpis module set`"),
        show().named("check show").about("Show a check with its settings, named as in `elpis check set`"),
        of_module("module history")
            .paging(Paging::Newest(MAX_SAMPLES))
            .before(time::resolve_call_range)
            .table(&["timestamp", "value"], "no samples in this time range")
            .if_filtered("no samples in this time range")
            .after(warn_about_missing_values),
        series::spec(),
        of_module("module run").message("module {id} will run now"),
        of_module("module delete").extra(Spec::yes()).before(confirm).message("module {id} deleted"),
        of_module("module delete")
            .named("check delete")
            .about("Delete a check with its history")
            .extra(Spec::yes())
            .before(ensure_check)
            .before(confirm)
            .message("check {id} deleted"),
    ]
}

async fn filter_by_status(_: &ClusterClient, call: &mut Call) -> Result<()> {
    if let Some(status) = call.take("status") {
        call.keep(move |module: Module| {
            module.status == status || (module.alert_fired && status == "alert_fired")
        });
    } else if !call.has("tag") && call.conditions.is_empty() {
        call.if_empty = "no modules yet";
    }
    Ok(())
}

/// Warns if the log at `path` may lack older rows because the history database is unreachable.
pub(super) async fn warn_about_older(
    cluster: &ClusterClient,
    call: &Call,
    (kind, path): (&str, &str),
    rows: &Value,
) {
    // An older row could come first in another order.
    let limit = if call.page.sort.is_empty() { call.page.log_limit() } else { u32::MAX };
    if rows.as_array().is_none_or(|rows| rows.len() < limit as usize) {
        let from = call.values.get("from").and_then(Value::as_i64);
        history::warn_if_unreachable(cluster, kind, path, from).await;
    }
}

async fn warn_about_missing_values(cluster: &ClusterClient, call: &Call, rows: &mut Value) -> Result<()> {
    let path = format!("/api/v1/modules/{}/history", elpis_api::url_encode(&call.text("id")));
    warn_about_older(cluster, call, ("values", &path), rows).await;
    // Texts are not stored in blocks. For numbers, only a header of the same request tells of damage.
    if !rows.pointer("/0/value").is_some_and(Value::is_string) {
        let (from, to) = (call.values.get("from"), call.values.get("to"));
        let query = json!({ "from": from, "to": to, "limit": considered_samples(call.page) });
        match cluster.download(&with_query(&path, &query)).await {
            Ok((headers, _)) => warn_if_lost(
                headers.contains_key(DAMAGED_SAMPLES_HEADER),
                headers.contains_key(DISCARDED_SAMPLES_HEADER),
            ),
            Err(error) => output::print_error(&format!(
                "elpis: cannot determine whether stored samples are damaged: {error:#}"
            )),
        }
    }
    Ok(())
}

/// Returns how many of the newest samples decide which ones are shown.
fn considered_samples(page: PageOptions) -> u32 {
    if page.is_selective() {
        return MAX_SAMPLES;
    }
    page.log_limit().saturating_add(page.offset.unwrap_or(0)).clamp(1, MAX_SAMPLES)
}

fn warn_if_lost(is_damaged: bool, is_discarded: bool) {
    if is_damaged {
        output::print_error("elpis: some values are missing, because their stored samples are damaged");
    }
    if is_discarded {
        output::print_error(
            "elpis: some values are missing, because their stored samples were damaged and discarded",
        );
    }
}

async fn ensure_check(cluster: &ClusterClient, call: &mut Call) -> Result<()> {
    let listing = Listing { paging: Paging::Pages(u32::MAX), ..Listing::default() };
    let (checks, id) = (Box::pin(listing.read(cluster, "/api/v1/checks")).await?, call.text("id"));
    ensure!(
        parse::<Vec<FoundObject>>(&checks)?.iter().any(|check| check.id.to_string() == id),
        "there is no check {id}; `elpis check list` shows all checks, and `elpis module delete` deletes other modules"
    );
    Ok(())
}

async fn confirm(cluster: &ClusterClient, call: &mut Call) -> Result<()> {
    let id = call.text("id");
    let module: Module =
        parse(&cluster.call_api(Method::GET, &format!("/api/v1/modules/{id}"), None).await?)?;
    confirm_deletion(&format!("module {id} ({}) of agent {}", module.name, module.agent), call.flag("yes"))
}

fn print_module(scope: &GlobalOptions, ModuleDetail { module, origin, settings, .. }: ModuleDetail) {
    let [name, agent, status, value] = [
        module.name.as_str(),
        &module.agent,
        &module.status,
        &printed_value(&module.module_type, &module.unit, &module.value),
    ]
    .map(output::sanitize);
    let status = if module.delayed { table::delayed_status(&status) } else { status };
    output::print_line(&format!("{name} of {agent}: {status} {value}"));
    let (type_label, time) = (type_label(&module.module_type), time::format_utc(module.timestamp));
    output::print_line(&format!("module {}: {type_label}; last sample {time}\n", module.id));
    if !module.remark.is_empty() {
        output::print_line(&format!("{}\n", output::sanitize(&module.remark)));
    }
    edit::print_settings(scope, &json!(settings));
    if let Some(origin) = &origin {
        policies::print_origin(origin);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_sought_among_all_samples_that_could_be_shown() {
        let page = PageOptions { limit: Some(5), ..PageOptions::default() };
        let pages = [page, PageOptions { offset: Some(20), ..page }, PageOptions { search: "1", ..page }];
        assert_eq!(pages.map(considered_samples), [5, 25, MAX_SAMPLES]);
    }
}
