//! The list of all modules, with search and bulk editing.

use super::layout::{Live, View};
use super::list::{self, Head, Pager};
use super::{Oops, encoded, mark, when};
use crate::app::App;
use crate::query::Query;
use axum::extract::State;
use axum::response::Response;
use elpis_monitor::Status;
use elpis_store::{Like, ModuleRow, ServerKind};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE: u32 = 50;
const STATES: [Status; 5] =
    [Status::Critical, Status::Warning, Status::Unknown, Status::Normal, Status::NotInit];

#[derive(Default, Deserialize)]
pub(crate) struct Ask {
    name: Option<String>,
    agent: Option<String>,
    state: Option<String>,
    kind: Option<String>,
    page: Option<u32>,
}

impl Ask {
    fn text(typed: Option<&String>) -> String {
        typed.map_or("", |text| text.trim()).chars().take(200).collect()
    }

    fn state(&self) -> Option<Status> {
        STATES.into_iter().find(|status| Some(status.word()) == self.state.as_deref())
    }

    /// Returns the name filter. A search term without `*` matches anywhere in a name.
    fn like(&self) -> Like {
        let anywhere = |typed: String| {
            if typed.is_empty() || typed.contains('*') { typed } else { format!("*{typed}*") }
        };
        Like {
            name: anywhere(Ask::text(self.name.as_ref())),
            agent: anywhere(Ask::text(self.agent.as_ref())),
            kind: (self.kind.as_deref() == Some("checks")).then_some(ServerKind::Network),
        }
    }

    fn way(&self, page: u32) -> String {
        let get = |value: &Option<String>| encoded(&Ask::text(value.as_ref()));
        format!(
            "/modules?name={}&agent={}&state={}&kind={}&page={page}",
            get(&self.name),
            get(&self.agent),
            get(&self.state),
            get(&self.kind)
        )
    }
}

pub(crate) async fn list(
    State(app): State<Arc<App>>,
    Query(ask): Query<Ask>,
    view: View,
) -> Result<Response, Oops> {
    let page = ask.page.unwrap_or(0).min(10_000);
    let like = ask.like();
    let rows = view.caller.store(&app)?.listed_modules(&like, ask.state(), PAGE + 1, page * PAGE).await?;
    let more = rows.len() > PAGE as usize;
    let body = html! {
        div.head {
            h1 { "Modules" }
            @if view.may_change() { div.tools.end {
                @if !(like.name.is_empty() && like.agent.is_empty()) && ask.state().is_none() && like.kind.is_none() {
                    a.button href={"/modules/change?name=" (encoded(&like.name)) "&agent=" (encoded(&like.agent))} { "Edit all matches…" }
                }
                a.button href="/checks/add" { "Add a check" }
            } }
        }
        section.panel {
            form.pad.tools method="get" action="/modules" role="search" aria-label="Modules" {
                input type="search" name="name" value=(Ask::text(ask.name.as_ref())) placeholder="Module, e.g. disk*" aria-label="Module" maxlength="200";
                input type="search" name="agent" value=(Ask::text(ask.agent.as_ref())) placeholder="Agent" aria-label="Agent" maxlength="200";
                select name="state" aria-label="State" { option value="" { "Any state" } @for status in STATES {
                    option value=(status.word()) selected[ask.state() == Some(status)] { (super::format::state_word(status.word())) }
                } }
                select name="kind" aria-label="Type" { option value="" { "All types" } option value="checks" selected[like.kind.is_some()] { "Network checks" } }
                button.button { "Filter" }
            }
            (table(&view, &rows[..rows.len().min(PAGE as usize)]))
            (Pager { page, more, way: &|page| ask.way(page) }.show())
        }
    };
    Ok(view.show("Modules", "Agents", &Live::Refresh(5), &body))
}

fn table(view: &View, rows: &[ModuleRow]) -> Markup {
    if rows.is_empty() {
        return html! { div.empty { strong { "No matching modules" } a href="/modules" { "Show all" } } };
    }
    let heads = [
        Head::plain("State"),
        Head::plain("Module"),
        Head::plain("Agent").less(),
        Head::plain("Value").num(),
        Head::plain("Last seen").less().num(),
    ];
    list::marked(
        view,
        "/modules/change",
        "modules",
        &heads,
        &html! { @for row in rows { tr class=(row.state.status.word()) {
            (list::mark_cell(view, row.module.id.0, &row.module.name))
            td { (mark(row.state.status.word())) @if row.fired { " " (mark("alert_fired")) } }
            td.name { a href={"/modules/" (row.module.id)} title=(row.module.name) { (super::short(&row.module.name, 120)) } @if row.module.disabled { small { "disabled" } } }
            td.less { a href={"/agents/id:" (row.module.agent)} title=(row.agent) { (row.agent_alias) } }
            td.num.value { (row.module.value_in_words(&row.state.data)) small { (row.module.limit_in_words(row.state.status)) } }
            td.less.num.muted { (when(view.now, row.state.utimestamp)) }
        } } },
    )
}
