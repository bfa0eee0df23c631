//! The list of sync remotes, with the actions that test and delete one.

use super::service;
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_api::sync::SyncRemote;
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, count_of, flash, labelled_badge, url_encode};
use elpis_store::DeleteSyncRemote;
use maud::{Markup, html};
use std::sync::Arc;

const REFRESH_S: u32 = 3;

fn state_badge(remote: &SyncRemote) -> Markup {
    let class = match remote.state.as_str() {
        "reachable" => "normal",
        "degraded" | "retrying" => "warning",
        "failed" => "critical",
        "disabled" => "not_init",
        _ => "unknown",
    };
    labelled_badge(class, &remote.state)
}

fn columns(view: &View) -> Vec<Column<'_, SyncRemote>> {
    let ago = move |at: i64| html! { @if at == 0 { "never" } @else { (view.relative_time(at)) " ago" } };
    let time =
        move |at: i64| if at == 0 { String::new() } else { view.format_time(at, "%Y-%m-%d %H:%M:%S %Z") };
    let waiting =
        |remote: &SyncRemote| remote.waiting.map_or_else(|| "unknown".to_owned(), |count| count.to_string());
    let mut columns = vec![
        Column::new("state", "Status", |remote: &SyncRemote| remote.state.clone()).markup(state_badge),
        Column::new("name", "Remote", |remote: &SyncRemote| remote.name.clone()).primary().markup(|remote| {
            html! { (remote.name) span.under-line { (remote.address) @if remote.encrypted { " · TLS" } } @if !remote.version.is_empty() { span.under-line { (remote.version) } } }
        }),
        Column::new("waiting", "Files waiting", waiting).rank(|remote| remote.waiting.map_or(-1, u64::cast_signed)).markup(move |remote| {
            html! {
                span.phone-label { "Files waiting " } (waiting(remote))
                @if remote.reachable != Some(true) && remote.waiting.is_some() { span.under-line { "as of " (ago(remote.last_contact)) } }
            }
        }),
        Column::new("last_fetch", "Last fetch", move |remote: &SyncRemote| time(remote.last_fetch))
            .rank(|remote| remote.last_fetch)
            .markup(move |remote| html! { span.phone-label { "Last fetch " } span.nowrap { (ago(remote.last_fetch)) } }),
        Column::new("node", "Polled by", |remote: &SyncRemote| remote.node.clone()).hide_when_narrow(),
        Column::new("problem", "Last error", |remote: &SyncRemote| remote.problem.clone()).class("reason").markup(move |remote| {
            html! {
                (elpis_console_core::ui::format::with_code(&remote.problem))
                @if remote.problem.is_empty() && !remote.last_error.is_empty() {
                    span.under-line { "Resolved; occurred " (ago(remote.last_error_at)) ": " (remote.last_error) }
                }
            }
        }),
    ];
    if view.caller.may(&super::SET) {
        columns.push(Column::actions(move |remote: &SyncRemote| {
            let path = format!("/sync/{}", url_encode(&remote.name));
            html! {
                form method="post" action={(path) "/test"} { (view.csrf()) button.button { "Test" span.vh { " " (remote.name) } } }
                a.button href={(path) "/edit"} { "Edit" span.vh { " " (remote.name) } }
                a.button href={(path) "/delete"} data-dialog { "Delete…" span.vh { " " (remote.name) } }
            }
        }));
    }
    columns
}

pub(super) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    let rows = view.caller.store(&app)?.sync_remotes().await?;
    let list = List::new("remote", columns(&view)).empty(html! {
        strong { "No sync remotes" }
        "A sync remote collects the reports of a network that may not connect to this cluster. The cluster fetches them from there."
    });
    let page = list.paginate(&query, rows.iter().map(|row| service::describe(row, view.now)).collect());
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let body = html! {
        (breadcrumbs())
        div.head {
            h1 { "Sync remotes" } span.sub { "collection points in isolated networks" }
            @if view.caller.may(&super::SET) { div.tools.end { a.button.main href="/sync/new" { "Add remote" } } }
        }
        section.panel.stacked-list { (list.render(&view, &query, &page)) }
    };
    Ok(view.render("Sync remotes", "Settings", &LiveUpdate::Refresh(REFRESH_S), &body))
}

pub(super) async fn test(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    let test = service::test(&view.caller, &app, &name).await?;
    let (title, class) =
        if test.reachable { ("The remote works", "normal") } else { ("The test failed", "critical") };
    let body = html! {
        section.panel.sheet {
            header { h1 { (title) } }
            div.pad {
                p { (labelled_badge(class, &name)) } p { "Node " (test.node) ": " (test.summary) "." }
                div.tools {
                    a.button.main href="/sync" { "Sync remotes" }
                    a.button href={"/sync/" (url_encode(&name)) "/edit"} { "Edit" }
                }
            }
        }
    };
    Ok(view.render(title, "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn confirm_deletion(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    let row = service::find(&view.caller, &app, &name).await?;
    let title = format!("Delete the sync remote {}?", row.remote.name);
    let body = html! {
        form.panel.sheet method="post" action={"/sync/" (url_encode(&row.remote.name)) "/delete"} aria-labelledby="sheet-title" {
            header { h1 #sheet-title { (title) } }
            div.pad {
                (view.csrf())
                p {
                    "Reports will no longer be fetched from " (row.remote.socket_address()) ". Its agents and their data remain, and they become unknown."
                    @if row.status.waiting > 0 { " It had " (count_of(row.status.waiting, "report")) " waiting at the last contact." }
                }
                div.tools {
                    button.button.danger disabled[!view.writable] { "Delete remote" }
                    a.button.quiet href="/sync" data-close { "Cancel" }
                }
            }
        }
    };
    Ok(view.render(&title, "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn delete(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute_delete(&app, &DeleteSyncRemote(name)).await?;
    Ok(flash::redirect_with("/sync", "deleted"))
}
