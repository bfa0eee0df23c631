//! The Problems page: one row per cause, with who acknowledged it and which channel was notified.

use super::layout::{Live, View};
use super::list::Pager;
use super::{Oops, encoded, flash, mark, mark_as, overview, restore, short, time_as, when};
use crate::access::Filled;
use crate::access::sign_in::inside;
use crate::api::problems::snooze_end;
use crate::api::time_input::{ClusterClock, TimeInput};
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::extract::State;
use axum::response::Response;
use elpis_monitor::ModuleId;
use elpis_store::{
    Acknowledge, Attention, HandBack, MessageRow, Overview, Problem, ProblemPage, ProblemQuery, Undelivered,
};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

/// Number of problems per page.
const PAGE_SIZE: u32 = 100;
/// The snooze durations offered, with their labels.
const SNOOZE: [(&str, &str); 3] =
    [("30 min", "For 30 minutes"), ("2 h", "For 2 hours"), ("8 h", "For 8 hours")];

/// The data loaded for the page.
struct Facts {
    overview: Overview,
    problems: ProblemPage,
    /// The zero-based page number.
    page: u32,
    undelivered: Vec<Undelivered>,
    /// Whether at least one notification channel exists.
    tells: bool,
    /// Whether any agent other than the built-in one has a module.
    monitors_anything: bool,
    /// The banner that lists what a restore has paused.
    restore_banner: Markup,
}

#[derive(Deserialize)]
pub(crate) struct PageNumber {
    #[serde(default)]
    page: u32,
}

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Query(PageNumber { page }): Query<PageNumber>,
    view: View,
) -> Result<Response, Oops> {
    let store = view.caller.store(&app)?;
    let query = ProblemQuery { offset: page.saturating_mul(PAGE_SIZE), limit: PAGE_SIZE, by_attention: true };
    let (overview, problems, undelivered, ways) = tokio::try_join!(
        store.overview(view.now),
        store.problems(view.now, query),
        store.undelivered(view.now),
        store.ways()
    )?;
    let restore_banner = restore::banner(&view, &store).await?;
    let monitors_anything = store.monitors_anything().await?;
    let facts = Facts {
        overview,
        problems,
        page,
        monitors_anything,
        undelivered,
        tells: !ways.is_empty(),
        restore_banner,
    };
    Ok(view.show("Problems", "Problems", &Live::Refresh(5), &body(&view, &facts)))
}

fn body(view: &View, facts: &Facts) -> Markup {
    let Facts { overview, problems, .. } = facts;
    html! {
        div.head {
            h1 { (headline(view.fault.is_none(), facts.monitors_anything, problems)) } span.sub { (agents(overview)) }
            @if view.may_change() { div.tools.end {
                a.button href="/downtimes/new" data-dialog { "Schedule downtime" }
                a.button href="/checks/add" { "Add a check" }
            } }
        }
        (facts.restore_banner)
        (warnings(view, &facts.undelivered))
        @for (rule, reason) in &problems.invalid_rules {
            p.note.bad role="alert" {
                strong { "The alert rule " a href={"/settings/rule?name=" (encoded(rule))} { (rule) } " never fires. " }
                "Correct its condition: " (short(reason, 300))
            }
        }
        @if !facts.tells && view.may_change() && facts.monitors_anything { (where_to(view)) }
        div.stack {
            section.panel aria-label="Problems" { (table(view, facts)) }
            (overview::show(view, overview))
        }
    }
}

/// Returns the page's headline, which summarizes the current state.
fn headline(is_monitoring: bool, monitors_anything: bool, problems: &ProblemPage) -> String {
    match (problems.count(Attention::Unacknowledged), problems.total()) {
        (0, _) if !is_monitoring => "Monitoring may have stopped".to_owned(),
        (0, 0) if !monitors_anything => "Nothing is monitored yet".to_owned(),
        (0, 0) => "Everything is normal".to_owned(),
        (0, _) => "No unacknowledged problems".to_owned(),
        (1, _) => "1 unacknowledged problem".to_owned(),
        (open, _) => format!("{open} unacknowledged problems"),
    }
}

fn agents(overview: &Overview) -> String {
    let all: u32 = overview.agents.values().sum();
    let bad = overview.agents.iter().filter(|(shown, _)| **shown >= elpis_monitor::Shown::Unknown);
    let bad: u32 = bad.map(|(_, n)| n).sum();
    match (all, bad) {
        (0, _) => "no agents".to_owned(),
        (1, 0) => "1 agent".to_owned(),
        (all, 0) => format!("{all} agents"),
        (all, bad) => format!("{bad} of {all} agents affected"),
    }
}

fn warnings(view: &View, undelivered: &[Undelivered]) -> Markup {
    let list = view.cluster.as_ref().map_or(&[][..], |status| status.warnings.as_slice());
    html! {
        @if !undelivered.is_empty() { div.note.bad role="alert" {
            @for one in undelivered.iter().take(8) {
                p { strong { (one.messages) @if one.messages == 1 { " notification" } @else { " notifications" } " via " (one.way) " could not be delivered. " } (short(&one.why, 300)) }
            }
            a href="/messages" { "View notifications" }
        } }
        @if !list.is_empty() { ul.note { @for text in list.iter().take(8) { li { (text) } } } }
    }
}

/// Renders the two-field email setup form for a new cluster, which has no notification channels.
fn where_to(view: &View) -> Markup {
    html! {
        section.panel {
            header { h2 { "Set up notifications" } span.muted.small { "No notifications are being sent yet" } }
            form.pad method="post" action="/settings/alerts/setup" {
                (view.csrf())
                div.cols.even {
                    div.field { label for="setup-mail" { "Email address" } input #setup-mail type="email" name="mail" required maxlength="254" autocomplete="email" placeholder="you@example.org"; small { "You will be notified when a module is critical or stops reporting, and when it \
                     recovers." } }
                    div.field { label for="setup-relay" { "SMTP server" } input #setup-relay name="relay" required maxlength="500" autocomplete="off" placeholder="smtp://mail.example.org:587"; small { "Your outgoing mail server. If it requires a password, use the " a href="/settings/alerts" { "delivery settings" } "." } }
                }
                div.tools { button.button.main disabled[!view.writable] { "Enable email alerts" } a.button.quiet href="/settings/way" { "Use a chat service instead" } }
            }
        }
    }
}

fn table(view: &View, facts: &Facts) -> Markup {
    let problems = &facts.problems;
    if problems.total() == 0 {
        return html! {
            div.empty {
                @if view.fault.is_some() {
                    strong { "Current problems are unknown" } "The last stored states are normal, but they may be out of date."
                    div.tools { a.button href="/cluster" { "View cluster" } }
                } @else if !facts.monitors_anything {
                    strong { "No modules yet" } "Configure an agent to send reports"
                    @if view.may_change() { ", or " a href="/checks/add" { "add a check" } } "."
                } @else {
                    strong { "No problems" } "All modules that have data are within their thresholds."
                    div.tools { a.button href="/events" { "View events" } }
                }
            }
        };
    }
    let of =
        |attention| problems.problems.iter().filter(|one| one.attention() == attention).collect::<Vec<_>>();
    let groups = [("Unacknowledged", Attention::Unacknowledged), ("Acknowledged", Attention::Acknowledged)];
    let (groups, held) = (
        groups.map(|(title, attention)| (title, problems.count(attention), of(attention))),
        of(Attention::Suppressed),
    );
    let more = (facts.page as usize + 1).saturating_mul(PAGE_SIZE as usize) < problems.total();
    let columns = if view.may_change() { "7" } else { "6" };
    html! {
        @if view.may_change() { form #several method="post" action="/problems/ack" { (view.csrf()) } }
        table.cards {
            thead { tr { @if view.may_change() { th.mark { span.vh { "Select" } } } th { "State" } th { "Problem" } th { "Value" } th { "Duration" } th { "Notified" } th { "Acknowledged by" } } }
            @for (title, count, list) in &groups { @if !list.is_empty() {
                tbody {
                    tr { th colspan=(columns) scope="rowgroup" { (title) " " span { (count) } } }
                    @for one in list { (row(view, facts, one)) }
                }
            } }
        }
        @if view.may_change() { div.several role="group" aria-label="Actions for the selected problems" {
            strong { "Selected:" } button.button.main form="several" { "Acknowledge" }
        } }
        @if !held.is_empty() { details #held open[facts.page > 0] {
            summary.pager { (mark_as("held", &format!("{} suppressed", problems.count(Attention::Suppressed)))) " (no notifications are sent)" }
            table { tbody { @for one in held { tr {
                td { (mark(one.status_name())) } td.name { (name(one)) } td { (one.held) } td.num { (when(view.now, one.since)) }
            } } } }
            p.pad { a href="/downtimes" { "View downtimes" } }
        } }
        (Pager { page: facts.page, more, way: &|page| format!("/?page={page}") }.show())
    }
}

fn name(one: &Problem) -> Markup {
    let first = one.modules.first().copied().unwrap_or_default();
    html! {
        @if one.module.is_empty() { a href={"/agents/id:" (one.agent)} { "no data from " (one.agent_alias) } }
        @else { a href={"/modules/" (first)} title=(one.module) { (short(&one.module, 120)) " on " (one.agent_alias) } }
    }
}

fn row(view: &View, facts: &Facts, one: &Problem) -> Markup {
    let first = one.modules.first().copied().unwrap_or_default();
    let modules = if one.modules.len() == 1 {
        "1 module".to_owned()
    } else {
        format!("all {} modules", one.modules.len())
    };
    html! {
        tr class=(one.status_name()) {
            @if view.may_change() { td.mark { input type="checkbox" name="id" value=(first) form="several" aria-label={"Select " (short(&one.module, 80)) " on " (one.agent_alias)}; } }
            td.state { (mark(one.status_name())) }
            td.name {
                (name(one))
                small { (one.group) @if one.module.is_empty() { " · " (modules) } }
                @for alert in one.alerts.iter().take(3) { small { "Rule " (short(&alert.rule, 60)) " · " (alert.priority) " priority" } }
                @if !one.remark.is_empty() { small { (short(&one.remark, 160)) } }
            }
            td.val { span.over title=(short(&one.value.0, 300)) { (one.value.1) } small { (one.limit) } }
            td.since { (when(view.now, one.since)) }
            td.told { (told(facts, one)) }
            td.acts-cell { (acts(view, one, first)) }
        }
    }
}

/// Renders the channel and delivery status of the problem's latest firing notification.
fn told(facts: &Facts, one: &Problem) -> Markup {
    let fired = one.told.iter().find(|message| message.kind == elpis_store::MessageKind::Fired);
    html! {
        @match fired {
            Some(message) => { (message.way) small { (fate(message)) } }
            None if facts.tells => { span.muted { "not yet" } }
            None => { span.muted { "none" } }
        }
    }
}

/// Returns a short description of a notification's delivery status.
pub(super) fn fate(message: &MessageRow) -> String {
    let clock = |ms: i64| time_as(ms.div_euclid(1000), "%H:%M");
    match message.state.as_str() {
        "sent" if message.repeated => format!("sent at {}, possibly twice", clock(message.sent_ms)),
        "sent" => format!("sent at {}", clock(message.sent_ms)),
        "failed" => format!("failed: {}", short(&message.result, 80)),
        "held" => format!("needs review, may have been delivered: {}", short(&message.result, 80)),
        "dropped" => message.result.clone(),
        _ if message.tries > 0 => format!("attempt {} failed: {}", message.tries, short(&message.result, 80)),
        _ => format!("scheduled for {}", clock(message.due_ms)),
    }
}

fn acts(view: &View, one: &Problem, first: ModuleId) -> Markup {
    let hidden = html! { (view.csrf()) input type="hidden" name="id" value=(first); };
    html! {
        @match &one.owner {
            Some(owner) => { div.acts {
                span.have { strong { (owner.user) } small { @if owner.note.is_empty() { "until resolved" } @else { "“" (short(&owner.note, 120)) "”" } } }
                @if view.may_change() { form method="post" action="/problems/release" { (hidden) button.button disabled[!view.writable] { "Unacknowledge" } } }
            } }
            None if view.may_change() => { form.acts method="post" action="/problems/ack" {
                (hidden)
                button.button.soft data-ack disabled[!view.writable] { "Acknowledge" }
                details.menu id={"snooze-" (first)} { summary.button data-snooze { "Snooze" } div {
                    @for (length, label) in SNOOZE { button name="for" value=(length) disabled[!view.writable] { (label) } }
                    hr;
                    a href={"/downtimes/new?agent=" (encoded(&one.agent_name)) "&module=" (encoded(&one.module))} data-dialog { "Schedule downtime…" }
                } }
            } }
            None => { span.muted { "none" } }
        }
    }
}

/// Returns the module IDs of the problems selected in a form.
fn chosen(form: &[(String, String)]) -> Result<Vec<ModuleId>, Refused> {
    let ids = form.iter().filter(|(name, _)| name == "id").map(|(_, id)| id.parse().map(ModuleId));
    let ids: Vec<ModuleId> = ids.collect::<Result<_, _>>().map_err(|_| Refused::bad("invalid problem ID"))?;
    if ids.is_empty() { Err(Refused::bad("Select at least one problem.")) } else { Ok(ids) }
}

fn value<'a>(form: &'a [(String, String)], name: &str) -> &'a str {
    form.iter().find(|(one, _)| one == name).map_or("", |(_, value)| value)
}

pub(crate) async fn acknowledge(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Vec<(String, String)>>,
) -> Result<Response, Oops> {
    let ids = chosen(&form)?;
    let clock = ClusterClock::read(&view.caller.store(&app)?, view.now).await?;
    let until = snooze_end(&clock, &TimeInput(value(&form, "for").to_owned()), &TimeInput::default())?;
    let modules = view.caller.store(&app)?.modules_of_problems(&ids, view.now).await?;
    let (user, note) = (view.caller.name().to_owned(), value(&form, "note").to_owned());
    view.caller.order(&app, &Acknowledge { modules, user, note, until }).await?;
    let back = inside(Some(value(&form, "back")));
    Ok(match until {
        0 => flash::with(back, "acknowledged"),
        until => flash::with_text(
            &view,
            back,
            &format!("Snoozed: no notifications until {}.", clock.format(until)),
        ),
    })
}

pub(crate) async fn release(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Vec<(String, String)>>,
) -> Result<Response, Oops> {
    let modules = view.caller.store(&app)?.modules_of_problems(&chosen(&form)?, view.now).await?;
    view.caller.order(&app, &HandBack(modules)).await?;
    Ok(flash::with(inside(Some(value(&form, "back"))), "released"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_headline_counts_all_unacknowledged_problems() {
        use Attention::{Acknowledged, Suppressed, Unacknowledged};
        for (modules, counts, text) in [
            (0, vec![], "Nothing is monitored yet"),
            (0, vec![(Unacknowledged, 1)], "1 unacknowledged problem"),
            (5, vec![], "Everything is normal"),
            (5, vec![(Acknowledged, 1), (Suppressed, 1)], "No unacknowledged problems"),
            (5, vec![(Unacknowledged, 1), (Acknowledged, 1)], "1 unacknowledged problem"),
            (2000, vec![(Unacknowledged, 1574)], "1574 unacknowledged problems"),
        ] {
            let page = ProblemPage { counts: counts.into_iter().collect(), ..ProblemPage::default() };
            assert_eq!(headline(true, modules > 0, &page), text);
            let unknown = if page.count(Unacknowledged) > 0 { text } else { "Monitoring may have stopped" };
            assert_eq!(headline(false, modules > 0, &page), unknown);
        }
    }
}
