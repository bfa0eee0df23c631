//! The Retention page: retention periods, downsampling, and manual purging of old data.

use super::service::{prepare_purge, save};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::http::error::ApiError;
use crate::ui::count_of;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, flash, format, labelled_badge};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_api::database::{PurgeRequest, RetentionRequest};
use elpis_api::time::TimeInput;
use elpis_monitor::ModuleType;
use elpis_store::{
    CompactionSettings, CompactionSkipReason, RequestPurge, Retention, ScopedStore, StoreError,
};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

/// The current retention settings, and the context that the page shows with them.
#[derive(Debug)]
pub(crate) struct RetentionOverview {
    pub(crate) days: Retention,
    pub(crate) compaction: CompactionSettings,
    /// Whether numeric samples are archived to the history database.
    pub(crate) archives_samples: bool,
    /// Whether events are archived to the history database.
    pub(crate) archives_events: bool,
    /// A notice about the data that the retention hold exempts from these settings.
    pub(crate) hold_notice: Option<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) modules: i64,
}

impl RetentionOverview {
    pub(crate) async fn read(store: &ScopedStore, now: i64) -> Result<RetentionOverview, StoreError> {
        let (days, compaction) = (store.retention().await?, store.compaction().await?);
        let groups = store.groups().await?.into_iter().map(|group| group.name).collect();
        let modules = store.overview(now).await?.groups.iter().map(|group| group.counts.total()).sum();
        let history = store.history_settings().await?;
        let (archives_samples, archives_events) =
            (history.enabled, history.enabled && history.event_days > 0);
        Ok(RetentionOverview {
            days,
            compaction,
            archives_samples,
            archives_events,
            hold_notice: history.hold_notice(),
            groups,
            modules,
        })
    }
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    Ok(view.retention_page(&RetentionOverview::read(&view.caller.store(&app)?, view.now).await?, false, ""))
}

#[derive(Deserialize)]
pub(crate) struct RetentionForm {
    samples: String,
    texts: String,
    events: String,
    compact_after: Option<String>,
    compact_step: Option<String>,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<RetentionForm>,
) -> Result<Response, ErrorPage> {
    let request = RetentionRequest {
        samples: TimeInput(form.samples),
        texts: TimeInput(form.texts),
        events: TimeInput(form.events),
        compact_after: TimeInput(form.compact_after.unwrap_or_default()),
        compact_step: TimeInput(form.compact_step.unwrap_or_default()),
    };
    let result = match [&request.samples, &request.texts, &request.events]
        .iter()
        .all(|input| input.non_empty().is_some())
    {
        true => save(&view.caller, &app, &request).await,
        false => Err(ApiError::bad_request(
            "retention must not be empty; enter a number of days, or 0 to keep data forever",
        )),
    };
    let overview = RetentionOverview::read(&view.caller.store(&app)?, view.now).await?;
    Ok(match result {
        Ok(()) => view.retention_page(&overview, true, ""),
        Err(error) => (error.status, view.retention_page(&overview, false, &error.message)).into_response(),
    })
}

/// The purge form.
#[derive(Debug, Deserialize)]
pub(crate) struct PurgeForm {
    #[serde(default)]
    pub(crate) agent: String,
    #[serde(default)]
    pub(crate) group: String,
    #[serde(default, rename = "type")]
    pub(crate) kind: String,
    pub(crate) older_than: String,
    /// The row count that was shown, and the user's input to confirm it.
    rows: Option<String>,
    confirm: Option<String>,
}

pub(crate) async fn submit_purge(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<PurgeForm>,
) -> Result<Response, ErrorPage> {
    let older_than = TimeInput(form.older_than.clone());
    let (agent, group, kind) = (form.agent.clone(), form.group.clone(), form.kind.clone());
    let command =
        prepare_purge(&view.caller, &app, &PurgeRequest { agent, group, kind, older_than, dry_run: false })
            .await?;
    let error = match (&form.rows, &form.confirm) {
        (Some(rows), Some(confirm)) if confirm.trim() == rows => {
            view.caller.execute(&app, &command).await?;
            return Ok(flash::redirect_with("/cluster/jobs", "purging"));
        }
        (_, Some(confirm)) => format!("{confirm:?} does not match the number of rows; nothing was deleted"),
        _ => String::new(),
    };
    Ok(view.purge_page(&form, &command, &error))
}

/// Module count above which a history database is recommended instead of downsampling.
const MAX_MODULES_TO_DOWNSAMPLE: i64 = 100_000;

impl View {
    /// Renders the Retention page. `saved` is true right after the settings were saved. `error` is the reason
    /// why they were not saved, or empty.
    pub(crate) fn retention_page(&self, retention: &RetentionOverview, saved: bool, error: &str) -> Response {
        let fields = [
            ("samples", "Numeric data (deleted in whole months)", retention.days.samples),
            ("texts", "Text data", retention.days.texts),
            ("events", "Events", retention.days.events),
        ];
        let body = html! {
            div.head { h1 { "Retention" } a href="/cluster" { "Back to cluster" } }
            @if retention.archives_samples { p.note.info { @if retention.archives_events { "Numeric data and events are" } @else { "Numeric data is" } " archived to the " a href="/settings/history" { "history database" } " and then removed from the main database, so the retention set here does not currently \
                apply to that data." } }
            @if let Some(notice) = &retention.hold_notice { p.note { (format::with_code(notice)) " " a href="/settings/history" { "History database" } } }
            @if saved { p.note role="status" { "Saved. Expired data will be deleted within an hour." } }
            section.panel.account {
                header { h2 { "Retention periods" } span.muted { "in days, or with a unit such as 6 weeks; 0 = forever" } }
                form.pad method="post" action="/cluster/retention" {
                    @if !error.is_empty() { p.error role="alert" { (labelled_badge("critical", "")) " " (error) } }
                    (self.csrf())
                    @for (name, label, days) in fields {
                        label { (label) input name=(name) value=(days) maxlength="100" required; }
                    }
                    label { "Downsample numeric data after (days; 0 = never)" input name="compact_after" value=(retention.compaction.days) maxlength="100" required; }
                    label { "Downsampling interval (hours; min, max and avg are kept for each interval)" input name="compact_step" value=(retention.compaction.step_h.max(1)) maxlength="100" required; }
                    (downsampling_note(retention))
                    button.button.main { "Save settings" }
                }
            }
            @if self.may_change() { (self.purge_form(retention)) }
            p.muted { "CLI: " code { "elpis database retention --texts DAYS" } ". API: " code { "POST /api/v1/retention" } "." }
        };
        // No auto-refresh: it would discard form input.
        self.render("Retention", "Cluster", &LiveUpdate::Refresh(0), &body)
    }

    fn purge_form(&self, retention: &RetentionOverview) -> Markup {
        html! { section.panel.account {
            header { h2 { "Purge data" } span.muted { "delete old data of specific modules before it expires" } }
            form.pad method="post" action="/settings/purge" {
                (self.csrf())
                label { "Agent" input name="agent" maxlength="255" autocomplete="off" placeholder="any"; }
                label { "Group" select name="group" { option value="" { "any" } @for name in &retention.groups { option value=(name) { (name) } } } }
                label { "Module type" select name="type" { option value="" { "any" } @for (_, name, text) in ModuleType::all() { option value=(name) { (text) } } } }
                label { "Older than (days)" input name="older_than" maxlength="100" required; }
                button.button { "Preview purge…" }
            }
        } }
    }

    /// Renders the confirmation page that shows what a purge would delete. `error` is the reason why the
    /// purge was not started, or empty.
    pub(crate) fn purge_page(&self, input: &PurgeForm, command: &RequestPurge, error: &str) -> Response {
        let (scope, counts) = (&command.description, command.counts);
        let rows = counts.rows();
        let body = html! {
            div.head { h1 { "Purge data" } a href="/settings/retention" { "Back to retention" } }
            section.panel.account {
                header { h2 { "Data older than " (count_of(command.days, "day")) " for " (scope) } }
                @if rows == 0 { div.empty { strong { "Nothing to delete" } "These modules have no data that old." } }
                @else { form.pad method="post" action="/settings/purge" {
                    @if !error.is_empty() { p.error role="alert" { (labelled_badge("critical", "")) " " (error) } }
                    (self.csrf())
                    ul { @for kind in counts.descriptions() { li { (kind) } } }
                    p { "Deleted data can be recovered only from a backup. Data in the history database is \
                        not affected." }
                    @for (name, value) in [("agent", &input.agent), ("group", &input.group), ("type", &input.kind), ("older_than", &input.older_than)] {
                        input type="hidden" name=(name) value=(value);
                    }
                    input type="hidden" name="rows" value=(rows);
                    label { "Type " (rows) " to confirm" input name="confirm" inputmode="numeric" autocomplete="off" required; }
                    button.button.danger disabled[!self.writable] { "Delete " (count_of(rows, "row")) }
                } }
            }
        };
        self.render("Purge data", "Cluster", &LiveUpdate::Refresh(0), &body)
    }
}

/// Renders a note if downsampling has no effect, or is not recommended for this many modules.
fn downsampling_note(retention: &RetentionOverview) -> Markup {
    let reason = match retention.compaction.skip_reason() {
        Some(CompactionSkipReason::Archiving) => {
            "Downsampling is inactive, because numeric data is archived to the history database at \
             full resolution."
        }
        Some(CompactionSkipReason::RetentionTooShort) => {
            "Downsampling is inactive, because numeric data is deleted before it is old enough."
        }
        Some(CompactionSkipReason::Disabled) => "",
        None if retention.modules > MAX_MODULES_TO_DOWNSAMPLE => {
            return html! { p.muted {
                (retention.modules) " modules are too many to downsample efficiently. Set downsampling to 0 and use a " a href="/settings/history" { "history database" } " for old numeric data."
            } };
        }
        None => "",
    };
    html! { @if !reason.is_empty() { p.muted { (reason) } } }
}
