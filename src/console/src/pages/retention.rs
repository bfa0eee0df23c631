//! The Retention page: retention periods, downsampling, and manual purging of old data.

use super::layout::{Live, View};
use super::mark_as;
use crate::purge::Typed;
use crate::retention::Kept;
use axum::response::Response;
use elpis_monitor::ModuleType;
use elpis_store::{CompactionOff, OrderPurge};
use maud::{Markup, html};

/// Module count above which a history database is recommended instead of downsampling.
const LARGE: i64 = 100_000;

impl View {
    /// Renders the Retention page. `saved` is true right after the settings were saved. `error` is the reason
    /// why they were not saved, or empty.
    pub(crate) fn keep(&self, kept: &Kept, done: bool, error: &str) -> Response {
        let fields = [
            ("samples", "Numeric data (deleted in whole months)", kept.days.samples),
            ("texts", "Text data", kept.days.texts),
            ("events", "Events", kept.days.events),
        ];
        let body = html! {
            div.head { h1 { "Retention" } a href="/cluster" { "Back to cluster" } }
            @if kept.moves { p.note.info { @if kept.moves_events { "Numeric data and events are" } @else { "Numeric data is" } " archived to the " a href="/settings/history" { "history database" } " and then removed from the main database, so the retention set here does not currently \
             apply to that data." } }
            @if let Some(notice) = &kept.hold_notice { p.note { (super::restore::with_code(notice)) " " a href="/settings/history" { "History database" } } }
            @if done { p.note role="status" { "Saved. Expired data will be deleted within an hour." } }
            section.panel.account {
                header { h2 { "Retention periods" } span.muted { "in days, or with a unit such as 6 weeks; 0 = forever" } }
                form.pad method="post" action="/cluster/keep" {
                    @if !error.is_empty() { p.error role="alert" { (mark_as("critical", "")) " " (error) } }
                    (self.csrf())
                    @for (name, label, days) in fields {
                        label { (label) input name=(name) value=(days) maxlength="100" required; }
                    }
                    label { "Downsample numeric data after (days; 0 = never)" input name="compact_after" value=(kept.compaction.days) maxlength="100" required; }
                    label { "Downsampling interval (hours; min, max and avg are kept for each interval)" input name="compact_step" value=(kept.compaction.step_h.max(1)) maxlength="100" required; }
                    (thinned(kept))
                    button.button.main { "Save settings" }
                }
            }
            @if self.may_change() { (self.purge_form(kept)) }
            p.muted { "CLI: " code { "elpis database retention --texts DAYS" } ". API: " code { "POST /api/v1/keep" } "." }
        };
        // No auto-refresh: it would discard form input.
        self.show("Retention", "Cluster", &Live::Refresh(0), &body)
    }

    fn purge_form(&self, kept: &Kept) -> Markup {
        html! { section.panel.account {
            header { h2 { "Purge data" } span.muted { "delete old data of specific modules before it expires" } }
            form.pad method="post" action="/settings/purge" {
                (self.csrf())
                label { "Agent" input name="agent" maxlength="255" autocomplete="off" placeholder="any"; }
                label { "Group" select name="group" { option value="" { "any" } @for name in &kept.groups { option value=(name) { (name) } } } }
                label { "Module type" select name="type" { option value="" { "any" } @for (_, name, text) in ModuleType::all() { option value=(name) { (text) } } } }
                label { "Older than (days)" input name="older_than" maxlength="100" required; }
                button.button { "Preview purge…" }
            }
        } }
    }

    /// Renders the confirmation page that shows what a purge would delete. `error` is the reason why the
    /// purge was not started, or empty.
    pub(crate) fn purge(&self, typed: &Typed, order: &OrderPurge, error: &str) -> Response {
        let (whose, counted) = (&order.whose, order.counted);
        let rows = counted.rows();
        let body = html! {
            div.head { h1 { "Purge data" } a href="/settings/keep" { "Back to retention" } }
            section.panel.account {
                header { h2 { "Data older than " (order.days) " days for " (whose) } }
                @if rows == 0 { div.empty { strong { "Nothing to delete" } "These modules have no data that old." } }
                @else { form.pad method="post" action="/settings/purge" {
                    @if !error.is_empty() { p.error role="alert" { (mark_as("critical", "")) " " (error) } }
                    (self.csrf())
                    ul { @for kind in counted.kinds() { li { (kind) } } }
                    p { "Deleted data can be recovered only from a backup. Data in the history database is \
                     not affected." }
                    @for (name, value) in [("agent", &typed.agent), ("group", &typed.group), ("type", &typed.kind), ("older_than", &typed.older_than)] {
                        input type="hidden" name=(name) value=(value);
                    }
                    input type="hidden" name="rows" value=(rows);
                    label { "Type " (rows) " to confirm" input name="confirm" inputmode="numeric" autocomplete="off" required; }
                    button.button.danger disabled[!self.writable] { "Delete " (rows) " rows" }
                } }
            }
        };
        self.show("Purge data", "Cluster", &Live::Refresh(0), &body)
    }
}

/// Renders a note if downsampling has no effect, or is not recommended for this many modules.
fn thinned(kept: &Kept) -> Markup {
    let off = match kept.compaction.off() {
        Some(CompactionOff::MoveAway) => {
            "Downsampling is inactive, because numeric data is archived to the history database at \
             full resolution."
        }
        Some(CompactionOff::DeletedBefore) => {
            "Downsampling is inactive, because numeric data is deleted before it is old enough."
        }
        Some(CompactionOff::Chosen) => "",
        None if kept.modules > LARGE => {
            return html! { p.muted {
                (kept.modules) " modules are too many to downsample efficiently. Set downsampling to 0 and use a " a href="/settings/history" { "history database" } " for old numeric data."
            } };
        }
        None => "",
    };
    html! { @if !off.is_empty() { p.muted { (off) } } }
}
