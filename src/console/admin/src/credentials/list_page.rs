//! The list of credentials, and the deletion of one.

use super::service;
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_api::credentials::Credential;
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, count_of, flash, labelled_badge};
use elpis_monitor::GroupId;
use elpis_store::credentials::DeleteCredential;
use maud::{Markup, html};
use std::collections::HashSet;
use std::sync::Arc;

/// Number of checks and remote targets that a row of the list names.
const USES_PER_ROW: usize = 3;

fn use_count(credential: &Credential) -> u64 {
    credential.checks + credential.remote_targets
}

/// Renders links to the first `limit` checks and remote targets that use a credential.
fn use_links(credential: &Credential, limit: usize) -> Markup {
    let checks = credential.used_by.iter().map(|check| {
        html! { a href={"/modules/" (check.id)} { (check.name) " on " (check.agent) } }
    });
    let targets = credential.used_by_remote_targets.iter().map(|target| {
        html! { a href={"/agents/" (target.agent_id) "/connect"} { (target.protocol.to_uppercase()) " to " (target.agent) } }
    });
    let links: Vec<Markup> = checks.chain(targets).take(limit).collect();
    let others = use_count(credential).saturating_sub(links.len() as u64);
    html! {
        @for (index, link) in links.iter().enumerate() { @if index > 0 { ", " } (link) }
        @if others > 0 { " and " (others) " more" }
    }
}

fn columns<'a>(view: &View, editable: &'a HashSet<&'a str>) -> Vec<Column<'a, Credential>> {
    let mut columns = vec![
        Column::new("name", "Credential", |one: &Credential| one.name.clone()).primary().markup(|one| {
            html! {
                (one.name)
                @if one.is_private_key { " " span.sub { "(private key)" } }
                @if one.state != "ok" { " " (labelled_badge("critical", "cannot be decrypted")) }
                @if !one.description.is_empty() { span.under-line { (one.description) } }
            }
        }),
        Column::new("user", "User name", |one: &Credential| one.user.clone()).hide_when_narrow(),
        Column::new("group", "Owner group", |one: &Credential| one.group.clone()).hide_when_narrow(),
        Column::new("targets", "Allowed targets", |one: &Credential| one.targets.clone()).markup(|one| {
            html! { span.phone-label { "Allowed targets " } @if one.targets == "*" { "any" } @else { (one.targets) } }
        }),
        Column::new("checks", "Used by", |one: &Credential| use_count(one).to_string())
            .rank(|one| use_count(one).cast_signed())
            .class("reason")
            .markup(|one| {
                html! { span.phone-label { "Used by " } @if use_count(one) == 0 { "nothing" } @else { (use_links(one, USES_PER_ROW)) } }
            }),
    ];
    if view.may(&super::SET) {
        columns.push(Column::actions(move |one: &Credential| {
            if !editable.contains(one.name.as_str()) {
                return html! {};
            }
            html! {
                a.button href={"/credentials/" (one.name) "/edit"} { "Edit" span.vh { " " (one.name) } }
                a.button href={"/credentials/" (one.name) "/delete"} data-dialog { "Delete…" span.vh { " " (one.name) } }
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
    let rows = view.caller.store(&app)?.credentials().await?;
    let editable =
        rows.iter().map(|row| &row.credential).filter(|one| view.may_in(&super::SET, GroupId(one.owner.id)));
    let editable: HashSet<&str> = editable.map(|one| one.name.as_str()).collect();
    let list = List::new("credential", columns(&view, &editable)).empty(html! {
        strong { "No credentials" }
        "Store a password or an SNMP community once, and refer to it in checks as " code { "${credential:NAME}" } "."
    });
    let page = list.paginate(&query, rows.iter().map(service::describe).collect());
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let body = html! {
        (breadcrumbs())
        div.head {
            h1 { "Credentials" } span.sub { "passwords, SNMP communities and keys for checks and remote sessions" }
            @if view.may(&super::ADD) { div.tools.end { a.button.main href="/credentials/new" { "Add credential" } } }
        }
        section.panel.stacked-list { (list.render(&view, &query, &page)) }
    };
    Ok(view.render("Credentials", "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn confirm_deletion(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    let row = service::find(&view.caller, &app, &name).await?;
    view.require_in(&super::DELETE, GroupId(row.credential.owner.id))?;
    let credential = service::describe(&row);
    let is_used = use_count(&credential) > 0;
    let uses = [(credential.checks, "check"), (credential.remote_targets, "remote target")];
    let uses: Vec<String> =
        uses.iter().filter(|(count, _)| *count > 0).map(|(count, noun)| count_of(*count, noun)).collect();
    let title = match is_used {
        true => format!("The credential {} is in use", credential.name),
        false => format!("Delete the credential {}?", credential.name),
    };
    let body = html! {
        form.panel.sheet method="post" action={"/credentials/" (credential.name) "/delete"} aria-labelledby="sheet-title" {
            header { h1 #sheet-title { (title) } }
            div.pad {
                (view.csrf())
                @if is_used {
                    p { "To delete it, first change or delete " (uses.join(" and ")) ": " (use_links(&credential, usize::MAX)) "." }
                } @else {
                    p { "No check or remote target uses it. Its secret will be deleted permanently." }
                }
                div.tools {
                    @if !is_used { button.button.danger disabled[!view.writable] { "Delete credential" } }
                    a.button.quiet href="/credentials" data-close { "Cancel" }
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
    view.caller.execute_delete(&app, &DeleteCredential(name)).await?;
    Ok(flash::redirect_with("/credentials", "deleted"))
}
