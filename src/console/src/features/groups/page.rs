//! The Groups page: lists, adds, edits and deletes agent groups.

use super::{ADD, DELETE};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::ui::format::group_label;
use crate::ui::layout::{LiveUpdate, View, breadcrumbs, error_banner};
use crate::ui::{ErrorPage, flash};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::SettingValues;
use elpis_store::{AddGroup, DeleteGroup, Group, ScopedStore, SetGroup};
use maud::html;
use std::sync::Arc;

async fn page(
    view: &View,
    store: &ScopedStore,
    input: &SettingValues,
    error: &str,
) -> Result<Response, ErrorPage> {
    let groups = store.groups().await?;
    let overview = store.overview(view.now).await?;
    let agent_count = |id| overview.groups.iter().find(|row| row.id == id).map_or(0, |row| row.agents);
    let options = |selected: &str| {
        html! {
            option value="" { "none" }
            @for group in &groups { option value=(group.name) selected[selected == group.name] { (group.name) } }
        }
    };
    let get = |name: &str| input.get(name).map_or("", String::as_str);
    let parent =
        |group: &Group| groups.iter().find(|one| one.id == group.parent).map_or("", |one| one.name.as_str());
    let body = html! {
        (breadcrumbs()) div.head { h1 { "Groups" } span.sub { "for organizing agents" } }
        (error_banner(error))
        div.cols {
            section.panel { div.scroll { table {
                thead { tr { th { "Group" } th { "Parent group" } th.num { "Agents" } @if view.may_change() { th { span.vh { "Actions" } } } } }
                tbody { @for group in &groups { tr {
                    td.name { a href={"/agents?group=" (group.id)} { (group_label(&group.name)) } @if group_label(&group.name) != group.name { small { "named " (group.name) " in settings, commands and YAML" } } @if !group.password.expose().is_empty() { small { "new agents need the group password" } } }
                    td { (parent(group)) }
                    td.num { (agent_count(group.id)) }
                    @if view.may_change() { td {
                        details { summary.button { "Edit" }
                            form.pad method="post" action="/settings/groups" {
                                (view.csrf()) input type="hidden" name="group" value=(group.name);
                                @let id = format!("g{}", group.id);
                                div.field { label for={(id) "n"} { "Name" } input id={(id) "n"} name="name" value=(group.name) maxlength="100" required; }
                                div.field { label for={(id) "p"} { "Parent group" } select id={(id) "p"} name="parent" { (options(parent(group))) } }
                                div.field { label for={(id) "w"} { "Password for new agents" } input id={(id) "w"} name="group_password" maxlength="100" autocomplete="off" placeholder="unchanged"; small { "Enter a single dash (-) to remove the password." } }
                                div.tools { button.button name="order" value="set" { "Save group" } @if agent_count(group.id) == 0 { button.button.danger name="order" value="delete" { "Delete group" } } }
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
    Ok(view.render("Groups", "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    page(&view, &view.caller.store(&app)?, &SettingValues::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let get = |name: &str| input.get(name).map(|value| value.trim().to_owned()).unwrap_or_default();
    let mut values: SettingValues = [("parent".to_owned(), get("parent"))].into();
    let result = match () {
        () if view.caller.performs(&ADD) => {
            view.caller.execute(&app, &AddGroup { name: get("name"), values }).await.map(|_| "added")
        }
        () if view.caller.performs(&DELETE) => {
            view.caller.execute_delete(&app, &DeleteGroup(get("group"))).await.map(|()| "deleted")
        }
        () => {
            values.insert("name".to_owned(), get("name"));
            match get("group_password").as_str() {
                "" => {}
                "-" => drop(values.insert("group_password".to_owned(), String::new())),
                new => drop(values.insert("group_password".to_owned(), new.to_owned())),
            }
            view.caller.execute(&app, &SetGroup { group: get("group"), values }).await.map(|_| "saved")
        }
    };
    Ok(match result {
        Ok(flash_key) => flash::redirect_with("/settings/groups", flash_key),
        Err(error) => {
            let page = page(&view, &view.caller.store(&app)?, &input, &error.message).await?;
            (error.status, page).into_response()
        }
    })
}
