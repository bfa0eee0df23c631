//! The Groups page: lists, adds, edits and deletes agent groups.

use super::{crumbs, wrong};
use crate::access::Filled;
use crate::app::App;
use crate::pages::layout::{Live, View};
use crate::pages::{Oops, flash};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::Wanted;
use elpis_store::{AddGroup, DeleteGroup, Group, SetGroup, Store};
use maud::html;
use std::sync::Arc;

async fn page(view: &View, store: &Store, typed: &Wanted, error: &str) -> Result<Response, Oops> {
    let groups = store.groups().await?;
    let overview = store.overview(view.now).await?;
    let agents = |id| overview.groups.iter().find(|row| row.id == id).map_or(0, |row| row.agents);
    let options = |chosen: &str| {
        html! {
            option value="" { "none" }
            @for group in &groups { option value=(group.name) selected[chosen == group.name] { (group.name) } }
        }
    };
    let get = |name: &str| typed.get(name).map_or("", String::as_str);
    let parent =
        |group: &Group| groups.iter().find(|one| one.id == group.parent).map_or("", |one| one.name.as_str());
    let body = html! {
        (crumbs()) div.head { h1 { "Groups" } span.sub { "for organizing agents" } }
        (wrong(error))
        div.cols {
            section.panel { div.scroll { table {
                thead { tr { th { "Group" } th { "Parent group" } th.num { "Agents" } @if view.may_change() { th { span.vh { "Actions" } } } } }
                tbody { @for group in &groups { tr {
                    td.name { a href={"/agents?group=" (group.id)} { (group.name) } @if !group.password.expose().is_empty() { small { "new agents need the group password" } } }
                    td { (parent(group)) }
                    td.num { (agents(group.id)) }
                    @if view.may_change() { td {
                        details { summary.button { "Edit" }
                            form.pad method="post" action="/settings/groups" {
                                (view.csrf()) input type="hidden" name="group" value=(group.name);
                                @let id = format!("g{}", group.id);
                                div.field { label for={(id) "n"} { "Name" } input id={(id) "n"} name="name" value=(group.name) maxlength="100" required; }
                                div.field { label for={(id) "p"} { "Parent group" } select id={(id) "p"} name="parent" { (options(parent(group))) } }
                                div.field { label for={(id) "w"} { "Password for new agents" } input id={(id) "w"} name="group_password" maxlength="100" autocomplete="off" placeholder="unchanged"; small { "Enter a single dash (-) to remove the password." } }
                                div.tools { button.button name="order" value="set" { "Save group" } @if agents(group.id) == 0 { button.button.danger name="order" value="delete" { "Delete group" } } }
                            }
                        }
                    } }
                } } }
            } } }
            @if view.may_change() { section.panel {
                header { h2 { "Add a group" } }
                form.pad method="post" action="/settings/groups" {
                    (view.csrf())
                    div.field { label for="name" { "Name" } input #name name="name" value=(get("name")) maxlength="100" required autocomplete="off"; small { "Must match the group attribute in agent reports." } }
                    div.field { label for="parent" { "Parent group" } select #parent name="parent" { (options(get("parent"))) } }
                    button.button.main name="order" value="add" disabled[!view.writable] { "Add group" }
                }
            } }
        }
    };
    Ok(view.show("Groups", "Settings", &Live::Refresh(0), &body))
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    page(&view, &view.caller.store(&app)?, &Wanted::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let get = |name: &str| typed.get(name).map(|value| value.trim().to_owned()).unwrap_or_default();
    let mut wanted: Wanted = [("parent".to_owned(), get("parent"))].into();
    let ordered = match get("order").as_str() {
        "add" => view.caller.order(&app, &AddGroup { name: get("name"), wanted }).await.map(|_| "added"),
        "delete" => view.caller.remove(&app, &DeleteGroup(get("group"))).await.map(|()| "deleted"),
        _ => {
            wanted.insert("name".to_owned(), get("name"));
            match get("group_password").as_str() {
                "" => {}
                "-" => drop(wanted.insert("group_password".to_owned(), String::new())),
                new => drop(wanted.insert("group_password".to_owned(), new.to_owned())),
            }
            view.caller.order(&app, &SetGroup { group: get("group"), wanted }).await.map(|_| "saved")
        }
    };
    Ok(match ordered {
        Ok(said) => flash::with("/settings/groups", said),
        Err(refused) => {
            let page = page(&view, &view.caller.store(&app)?, &typed, &refused.text).await?;
            (refused.status, page).into_response()
        }
    })
}
