//! The list of report schedules.

use super::{ADD, PAGE, page_url, service};
use crate::reports::generate::ScheduledReport;
use axum::response::Response;
use elpis_api::report_schedules::ReportSchedule;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, labelled_badge};
use elpis_i18n::{countable, html, tr, tr_in};
use maud::Html;

const REFRESH_S: u32 = 15;

fn status_label(status: &str) -> &str {
    match status {
        "scheduled" => tr_in("scheduled report", "scheduled"),
        "disabled" => tr_in("scheduled report", "disabled"),
        "paused" => tr_in("scheduled report", "paused"),
        "overdue" => tr_in("scheduled report", "overdue"),
        "limited" => tr_in("scheduled report", "limited"),
        "pending" => tr_in("scheduled report", "pending"),
        "generating" => tr_in("scheduled report", "generating"),
        "queued" => tr_in("scheduled report", "queued"),
        "sending" => tr_in("scheduled report", "sending"),
        "sent" => tr_in("scheduled report", "sent"),
        "incomplete" => tr_in("scheduled report", "incomplete"),
        "failed" => tr_in("scheduled report", "failed"),
        "skipped" => tr_in("scheduled report", "skipped"),
        "cancelled" => tr_in("scheduled report", "cancelled"),
        other => other,
    }
}

/// Renders the status of a schedule or the state of a run.
pub(super) fn status_badge(status: &str) -> Html {
    let state = match status {
        "sent" => "normal",
        "failed" | "overdue" => "critical",
        "incomplete" | "skipped" | "paused" | "limited" => "warning",
        _ => "not_init",
    };
    labelled_badge(state, status_label(status))
}

pub(super) fn report_link(schedule: &ReportSchedule) -> Html {
    let url = schedule.report.parse().ok().map(ScheduledReport::page_url);
    html! {
        @match &schedule.report_name {
            Some(name) => a href=[url] { (name) },
            None => span.muted { "Deleted or hidden report" },
        }
        " (" (schedule.format.to_uppercase()) ")"
        @if let Some(group) = &schedule.exposed_to {
            " " small { (labelled_badge("warning", tr("exposed"))) " " (tr!("{group} gets other groups' data in this report.")) }
        }
    }
}

/// Renders a warning if no SMTP server is set.
pub(super) async fn smtp_warning(view: &View) -> Result<Html, ErrorPage> {
    let has_smtp_server = view.store()?.has_smtp_server().await?;
    Ok(html! { @if !has_smtp_server { p.note {
        "No SMTP server is set, so reports cannot be sent yet. An administrator can set one in the delivery settings."
    } } })
}

pub(super) fn owner_label(schedule: &ReportSchedule) -> String {
    if schedule.owner_deleted { tr!("{} (deleted)", schedule.owner) } else { schedule.owner.clone() }
}

fn list(view: &View) -> List<'_, ReportSchedule> {
    let next_run = |row: &ReportSchedule| row.next_run_at.unwrap_or(0);
    let columns = vec![
        Column::new("id", tr("ID"), |row: &ReportSchedule| row.id.to_string())
            .rank(|row| row.id.into())
            .class("muted")
            .hide_on_phone(),
        Column::new("name", tr("Name"), |row: &ReportSchedule| row.name.clone())
            .primary()
            .class("reason")
            .markup(|row| html! { a href=(page_url(row.id)) { (row.name) } }),
        Column::new("status", tr("Status"), |row: &ReportSchedule| status_label(&row.status).to_owned())
            .markup(|row| html! { (status_badge(&row.status)) @if row.limited { " " (status_badge("limited")) } }),
        Column::new("report", tr("Report"), |row: &ReportSchedule| row.report_name.clone().unwrap_or_default())
            .class("reason")
            .markup(report_link),
        Column::new("when", tr_in("schedule", "When"), |row: &ReportSchedule| row.when.clone()),
        Column::new("next", tr("Next run"), move |row: &ReportSchedule| view.export_time(next_run(row)))
            .rank(next_run)
            .markup(|row| html! { @if let Some(at) = row.next_run_at { span.phone-label { (tr_in("run", "Next")) } (view.timestamp(at)) } }),
        Column::new("recipients", tr("Recipients"), |row: &ReportSchedule| row.recipients.join(", "))
            .class("reason")
            .hide_when_narrow(),
        Column::new("owner", tr_in("schedule", "Owner"), owner_label).hide_on_phone(),
    ];
    List::new(countable("schedule"), columns).empty(
        html! { strong { "No schedules" } "A schedule sends a report by email every day, week or month." },
    )
}

pub(super) async fn show(view: View, query: ListQuery) -> Result<Response, ErrorPage> {
    let list = list(&view);
    let page = list.paginate(&query, service::list(&view.caller).await?);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let warning = smtp_warning(&view).await?;
    let body = html! {
        div.head {
            h1 { "Schedules" }
            @if view.caller.may(&ADD) { div.tools.end { a.button href={(PAGE) "/new"} { "Add a schedule" } } }
        }
        (warning)
        section.panel.stacked-list { (list.render(&view, &query, &page)) }
    };
    Ok(view.render(tr("Report schedules"), &LiveUpdate::Refresh(REFRESH_S), &body))
}
