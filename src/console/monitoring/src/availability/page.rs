//! The page of an availability report. Its address holds all parameters, so it can be bookmarked and shared.

use super::form::{CUSTOM_PERIOD, encode, period_field, rule_fields, time_fields};
use super::request::DEFAULT_PERIOD;
use super::{chart, service};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use elpis_api::availability::{
    AvailabilityMetrics, AvailabilityQuery, AvailabilityReport, ModuleAvailability, format_percent,
    format_seconds,
};
use elpis_api::time::TimeInput;
use elpis_console_core::app::App;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_console_core::ui::form::selector_count;
use elpis_console_core::ui::form::{FormState, Picker, advanced};
use elpis_console_core::ui::format::{emphasized_badge, with_code};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, count_of, ellipsize, labelled_badge};
use elpis_monitor::time::format_time_range;
use elpis_reports::availability::report::{
    describe_subject, format_coverage, rank, sort_by_availability, verdict_label,
};
use elpis_reports::labels::format_in_zone;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use std::collections::HashMap;
use std::sync::Arc;

const BASIC_FIELDS: [&str; 7] = ["agent", "module", "group", "period", "from", "to", "target"];
const ADVANCED_FIELDS: [&str; 6] = ["combination", "down", "days", "hours", "min", "max"];
const MAX_LISTED_OUTAGES: usize = 100;

pub(super) async fn show(
    State(app): State<Arc<App>>,
    list_query: ListQuery,
    view: View,
) -> Result<Response, ErrorPage> {
    let store = view.caller.store(&app)?;
    let names = BASIC_FIELDS.iter().chain(&ADVANCED_FIELDS).filter(|name| !list_query.get(name).is_empty());
    let mut form =
        FormState::new(names.map(|name| ((*name).to_owned(), list_query.get(name).to_owned())).collect());
    let is_submitted = !form.values().is_empty();
    let has_times = !form.get("from").is_empty() || !form.get("to").is_empty();
    form.set_default("period", if has_times { CUSTOM_PERIOD } else { DEFAULT_PERIOD });
    let clock = ClusterClock::read(&store, view.now).await?;
    let result = match is_submitted {
        true => Some(Box::pin(service::build_report(&store, &to_query(&form), view.now)).await),
        false => None,
    };
    let download = matches!(result, Some(Ok(_)))
        .then(|| format!("/availability/download/pdf?{}", encode(&to_query(&form))));
    let (status, content) = match result {
        None => (
            StatusCode::OK,
            html! { section.panel { div.empty {
                strong { "How available was it?" }
                "Choose an agent, a module name or a group, and a period. Leave all three empty to include every module."
            } } },
        ),
        Some(Err(error)) if error.status.is_server_error() => return Err(error.into()),
        Some(Err(error)) => {
            form.add_errors(&error);
            let lines = error.message.lines();
            (
                error.status,
                html! { div.note.bad role="alert" {
                    strong { "No report. " } @for line in lines { div { (with_code(line)) } }
                } },
            )
        }
        Some(Ok((mut report, availability))) => {
            let list = module_list(&list_query, report.target_percent.is_some());
            sort_by_availability(&mut report.modules);
            let page = list.paginate(&list_query, report.modules.clone());
            if list_query.wants_csv() {
                return Ok(list.csv(&page)?);
            }
            (
                StatusCode::OK,
                html! {
                    (summary(&report, &clock))
                    section.panel { div.pad { (chart::render(&availability, &(report.from..report.to), view.now, &clock.zone)) } (breakdown(&report.metrics)) }
                    section.panel { (list.render(&view, &list_query, &page)) }
                    (outages(&report, &clock.zone))
                },
            )
        }
    };
    let body = html! {
        (view.report_tabs("/availability"))
        div.head {
            h1 { "Availability" } span.sub { "uptime and SLA" }
            @if let Some(url) = download { div.tools.end { a.button href=(url) download { "Download PDF" } } }
        }
        (render_form(&form))
        (content)
    };
    Ok((status, view.render("Availability", "Reports", &LiveUpdate::Refresh(0), &body)).into_response())
}

fn to_query(form: &FormState) -> AvailabilityQuery {
    let value = |name: &str| Some(form.get(name).to_owned());
    let is_custom = form.get("period") == CUSTOM_PERIOD;
    // A browser also submits the time fields while they are hidden.
    let time = |name: &str| TimeInput::from(value(name).filter(|_| is_custom));
    AvailabilityQuery {
        agent: value("agent"),
        module: value("module"),
        group: value("group"),
        period: value("period").filter(|_| !is_custom),
        from: time("from"),
        to: time("to"),
        target: value("target"),
        combination: value("combination"),
        down: value("down"),
        days: value("days"),
        hours: value("hours"),
        min: value("min"),
        max: value("max"),
    }
}

fn render_form(form: &FormState) -> Markup {
    let rules = rule_fields(form);
    html! {
        section.panel.availability-form { form.pad method="get" action="/availability" {
            div.fields {
                (form.field("agent", "Agents").placeholder("All").selector(Picker::Agent))
                (form.field("module", "Modules").placeholder("All").pattern_picker(Picker::ModuleName))
                (form.field("group", "Group").placeholder("All").picker(Picker::Group))
                (period_field(form))
                (form.field("target", "Target (%)").hint("Such as 99.9").text())
            }
            (selector_count("agent", "module", "group"))
            (time_fields(form))
            // Rules that are in use must be visible, because they change the metrics.
            @if ADVANCED_FIELDS.iter().any(|name| !form.get(name).is_empty()) { div.fields { (rules) } }
            @else { (advanced("Business hours and rules", &rules)) }
            div.tools { button.button.main { "Show report" } }
        } }
    }
}

fn summary(report: &AvailabilityReport, clock: &ClusterClock) -> Markup {
    let metrics = &report.metrics;
    html! {
        p.lead.availability-subject { strong { (describe_subject(report)) } " · " (format_time_range(report.from, report.to, clock.now, &clock.zone)) }
        @for note in &report.notes { p.note { (note) } }
        dl.tell {
            div { dt { "Availability" @if report.estimated { " (estimated)" } } dd {
                (format_percent(metrics.availability_percent))
                small { (format_coverage(metrics.coverage_percent)) " coverage" }
            } }
            @if let Some(target) = report.target_percent {
                div { dt { "Target " (format_percent(Some(target))) } dd { (verdict(metrics, emphasized_badge)) } }
            }
            @if let Some((budget_s, remaining_s)) = metrics.error_budget_s.zip(metrics.error_budget_remaining_s) {
                div { dt { "Error budget" } dd {
                    (format_seconds(remaining_s.abs())) @if remaining_s < 0 { " over" } @else { " left" }
                    small { "of " (format_seconds(budget_s)) }
                } }
            }
            div { dt { "Outages" } dd { (metrics.outage_count) small { (format_seconds(metrics.down_s)) " down" } } }
            div { dt { "Mean time to recovery" } dd { (metrics.mttr_s.map_or_else(|| "n/a".to_owned(), format_seconds)) } }
        }
    }
}

fn verdict(metrics: &AvailabilityMetrics, badge: fn(&str, &str) -> Markup) -> Markup {
    let (status, label) = verdict_label(metrics);
    badge(status, label)
}

fn breakdown(metrics: &AvailabilityMetrics) -> Markup {
    let parts = [
        ("Up", metrics.up_s),
        ("Down", metrics.down_s),
        ("Unknown", metrics.unknown_s),
        ("Monitoring outage", metrics.monitoring_outage_s),
        ("Scheduled downtime", metrics.downtime_s),
        ("Outside business hours", metrics.outside_hours_s),
    ];
    html! { dl.pad.availability-times { @for (label, seconds) in parts { div { dt { (label) } dd { (format_seconds(seconds)) } } } } }
}

/// An export has plain numbers, in percent and in seconds, and more columns than the page.
fn module_list(query: &ListQuery, has_target: bool) -> List<'static, ModuleAvailability> {
    type Row = ModuleAvailability;
    let is_export = query.wants_csv();
    let label = |shown: &'static str, exported: &'static str| if is_export { exported } else { shown };
    let percent =
        |key, label, get: fn(&AvailabilityMetrics) -> Option<f64>, format: fn(Option<f64>) -> String| {
            Column::new(key, label, move |row: &Row| {
                get(&row.metrics).map(|number| number.to_string()).unwrap_or_default()
            })
            .markup(move |row| html! { (format(get(&row.metrics))) })
            .rank(move |row| rank(get(&row.metrics)))
            .numeric()
        };
    let duration = |key, label, get: fn(&AvailabilityMetrics) -> Option<i64>| {
        Column::new(key, label, move |row: &Row| get(&row.metrics).map(|seconds| seconds.to_string()).unwrap_or_default())
            .markup(move |row| html! { span.nowrap { (get(&row.metrics).map_or_else(|| "–".to_owned(), format_seconds)) } })
            .rank(move |row| get(&row.metrics).unwrap_or(i64::MIN))
            .numeric()
    };
    let mut columns = vec![
        Column::new("module", "Module", |row: &Row| row.module.clone())
            .primary()
            .markup(|row| html! { a href={"/modules/" (row.id)} { (ellipsize(&row.module, 100)) } small { (ellipsize(&row.agent, 100)) } }),
        percent("availability", label("Availability", "Availability (%)"), |all| all.availability_percent, format_percent),
        percent("coverage", label("Coverage", "Coverage (%)"), |all| all.coverage_percent, format_coverage),
        duration("down", label("Down", "Down (s)"), |all| Some(all.down_s)).hide_on_phone(),
        duration("unknown", label("Unknown", "Unknown (s)"), |all| Some(all.unknown_s)).hide_when_narrow(),
        duration("downtime", label("Downtime", "Downtime (s)"), |all| Some(all.downtime_s)).hide_when_narrow(),
        Column::new("outages", "Outages", |row: &Row| row.metrics.outage_count.to_string())
            .rank(|row| i64::try_from(row.metrics.outage_count).unwrap_or(i64::MAX))
            .numeric()
            .hide_on_phone(),
        duration("mttr", label("MTTR", "MTTR (s)"), |all| all.mttr_s).hide_when_narrow(),
    ];
    if has_target {
        let remaining = |all: &AvailabilityMetrics| all.error_budget_remaining_s;
        columns
            .push(duration("budget", label("Budget left", "Budget left (s)"), remaining).hide_when_narrow());
        columns.push(
            Column::new("target", "Target", |row: &Row| verdict_label(&row.metrics).1.to_owned())
                .markup(|row| verdict(&row.metrics, labelled_badge))
                .hide_on_phone(),
        );
    }
    // On the page, the agent appears below the module, and this column exists only for the search.
    columns.insert(0, Column::new("", "Agent", |row: &Row| row.agent.clone()).class("export-only"));
    if is_export {
        columns.push(duration("", "Up (s)", |all| Some(all.up_s)));
        columns.push(duration("", "Monitoring outage (s)", |all| Some(all.monitoring_outage_s)));
        columns.push(duration("", "Outside business hours (s)", |all| Some(all.outside_hours_s)));
    }
    let hidden = html! { @for name in BASIC_FIELDS.iter().chain(&ADVANCED_FIELDS) { (query.hidden(name)) } };
    List::new("module", columns).filters(hidden)
}

fn outages(report: &AvailabilityReport, zone: &TimeZone) -> Markup {
    let modules: HashMap<u32, &ModuleAvailability> = report.modules.iter().map(|row| (row.id, row)).collect();
    let time = |at: i64| format_in_zone(at, zone, "%Y-%m-%d %H:%M:%S");
    let total = usize::try_from(report.metrics.outage_count).unwrap_or(usize::MAX);
    html! {
        section.panel {
            header { h2 { "Outages" } span.muted { "times in " (report.timezone) } }
            @if report.outages.is_empty() { div.empty { "No outage was recorded in this period." } }
            @else { table {
                thead { tr { th { "Start" } th.less { "End" } th.num { "Down" } th { "Modules" } } }
                tbody { @for outage in report.outages.iter().take(MAX_LISTED_OUTAGES) { tr {
                    td { (time(outage.from)) }
                    td.less { @if outage.recovered { (time(outage.to)) } @else { "No recovery in this period" } }
                    td.num.nowrap { (format_seconds(outage.down_s)) }
                    td.name { @for row in outage.modules.iter().filter_map(|id| modules.get(id)) {
                        a href={"/modules/" (row.id)} { (ellipsize(&row.module, 100)) } small { (ellipsize(&row.agent, 100)) }
                    } }
                } } }
            } }
            @if total > MAX_LISTED_OUTAGES {
                div.pager { "Not listed: " (count_of(total - MAX_LISTED_OUTAGES, "earlier outage")) ". Select a shorter period to see them." }
            }
        }
    }
}
