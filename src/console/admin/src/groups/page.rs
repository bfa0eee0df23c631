//! The Groups page, and the pages that edit and delete a group.

use super::tree::GroupTree;
use super::{ADD, DELETE, SET};
use crate::pinning;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, count_of, flash};
use elpis_i18n::{countable, html, localize, tr};
use elpis_monitor::setting::format_bool;
use elpis_monitor::{GroupId, SettingValues};
use elpis_reports::labels::group_label;
use elpis_store::{AddGroup, DeleteGroup, Group, SetGroup};
use maud::Html;
use std::collections::{HashMap, HashSet};

const PATH: &str = "/settings/groups";
/// The group of agents whose reports name none. It cannot be deleted.
const DEFAULT_GROUP: GroupId = GroupId(10);
/// The parent of a top-level group. Only a permission in all groups covers it.
const NO_PARENT: GroupId = GroupId(0);

/// All groups, with the number of agents in each and its subgroups.
struct Groups {
    tree: GroupTree,
    agent_counts: HashMap<GroupId, usize>,
    /// The groups that require their password in every report.
    requiring_password: HashSet<GroupId>,
    /// Each group's own pinned nodes.
    pinned_nodes: HashMap<GroupId, Vec<String>>,
    sites: HashMap<GroupId, String>,
    /// The groups whose own pin falls back to any node.
    falling_back: HashSet<GroupId>,
}

impl Groups {
    async fn load(view: &View) -> Result<Groups, ApiError> {
        let store = view.store()?;
        let (groups, agents) =
            tokio::try_join!(store.all_group_settings(), store.agent_summaries(None, view.now))?;
        let requiring_password =
            groups.iter().filter(|one| one.require_password).map(|one| one.group.id).collect();
        let pinned_nodes = groups.iter().map(|one| (one.group.id, one.pinned_nodes.clone())).collect();
        let sites = groups.iter().map(|one| (one.group.id, one.site.clone())).collect();
        let falling_back = groups.iter().filter(|one| one.has_pin_fallback).map(|one| one.group.id).collect();
        let groups = groups.into_iter().map(|one| one.group).collect();
        let (tree, mut agent_counts) = (GroupTree::new(groups), HashMap::new());
        for id in agents.iter().flat_map(|row| tree.path_to_root(row.agent.group)) {
            *agent_counts.entry(id).or_default() += 1;
        }
        Ok(Groups { tree, agent_counts, requiring_password, pinned_nodes, sites, falling_back })
    }

    fn pinned_nodes(&self, group: &Group) -> &[String] {
        self.pinned_nodes.get(&group.id).map_or(&[], |nodes| nodes)
    }

    fn agent_count(&self, group: &Group) -> usize {
        self.agent_counts.get(&group.id).copied().unwrap_or(0)
    }

    fn find(&self, id: &str) -> Result<&Group, ApiError> {
        let group = id.parse().ok().and_then(|id| self.tree.get(GroupId(id)));
        group.ok_or_else(|| ApiError::not_found(format!("group {id} not found; it may have been deleted")))
    }
}

fn columns<'a>(view: &'a View, groups: &'a Groups, is_tree: bool) -> Vec<Column<'a, (Group, usize)>> {
    type Row = (Group, usize);
    let mut columns = vec![
        Column::new("name", tr("Group"), |(group, _): &Row| group_label(&group.name).to_owned()).primary().markup(
            move |(group, depth)| html! { div class={"depth-" (if is_tree { (*depth).min(4) } else { 0 })} {
                a href={"/agents?group=" (group.id)} { (group_label(&group.name)) }
                @if group_label(&group.name) != group.name { small { "named " (group.name) " in settings, commands and YAML" } }
                @if !groups.pinned_nodes(group).is_empty() { small { "checks pinned to " (pinning::summary::nodes(view, groups.pinned_nodes(group), groups.falling_back.contains(&group.id))) } }
                @if !group.password.expose().is_empty() {
                    small { @if groups.requiring_password.contains(&group.id) { "every report needs the group password" } @else { "new agents need the group password" } }
                }
            } },
        ),
        Column::new("parent", tr("Parent group"), |(group, _): &Row| groups.tree.label(group.parent).to_owned()).hide_on_phone(),
        Column::new("agents", tr("Agents"), |(group, _): &Row| groups.agent_count(group).to_string()).numeric(),
    ];
    if view.may(&SET) {
        columns.push(Column::actions(|(group, _): &Row| html! {
            @if view.may_in(&SET, group.id) { a.button href={(PATH) "/" (group.id)} aria-label={"Edit " (group_label(&group.name))} { "Edit" } }
            @if group.id != DEFAULT_GROUP && view.may_in(&DELETE, group.parent) { a.button href={(PATH) "/" (group.id) "/delete"} data-dialog aria-label={"Delete " (group_label(&group.name))} { "Delete…" } }
        }));
    }
    columns
}

/// Renders the fields for a group's name and parent. A group cannot become its own descendant. Adding, moving and
/// deleting a group need the permission in its parent, or in all groups if it has none.
fn name_and_parent(view: &View, form: &FormState, tree: &GroupTree, group: Option<&Group>) -> Html {
    let parents = tree.rows().iter().map(|(one, _)| one).filter(|one| {
        view.may_in(&SET, one.id) && group.is_none_or(|group| !tree.is_within(one.id, group.id))
    });
    let parents = view
        .may_in(&SET, NO_PARENT)
        .then_some(("", tr("None")))
        .into_iter()
        .chain(parents.map(|one| (one.name.as_str(), group_label(&one.name))));
    html! {
        (form.field("name", tr("Name")).hint(tr("New agents join the group whose name is in their reports.")).required().text())
        @if group.is_none_or(|group| view.may_in(&SET, group.parent)) { (form.field("parent", tr("Parent group")).select(parents)) }
    }
}

fn list_page(
    view: &View,
    groups: &Groups,
    query: &ListQuery,
    form: &FormState,
) -> Result<Response, ApiError> {
    let list = List::new(
        countable("group"),
        columns(view, groups, query.sort_key().is_empty() && !query.is_filtered()),
    );
    let page = list.paginate(query, groups.tree.rows().to_vec());
    if query.wants_csv() {
        return list.csv(&page);
    }
    let body = html! {
        div.head { h1 { "Groups" } span.sub { "Agent counts include subgroups." } }
        div.cols {
            section.panel { (list.render(view, query, &page)) }
            @if view.may(&ADD) { section.panel {
                header { h2 { "Add a group" } }
                form.pad method="post" action=(PATH) {
                    (form.with_summary(&name_and_parent(view, form, &groups.tree, None)))
                    (view.csrf())
                    button.button.main name="order" value="add" disabled[!view.writable] { "Add group" }
                }
            } }
        }
    };
    Ok(view.render(tr("Groups"), &LiveUpdate::Refresh(0), &body))
}

fn edit_page(view: &View, groups: &Groups, group: &Group, mut form: FormState) -> Response {
    form.set_default("name", &group.name);
    form.set_default("parent", groups.tree.get(group.parent).map_or("", |parent| parent.name.as_str()));
    form.set_default("require_password", format_bool(groups.requiring_password.contains(&group.id)));
    form.set_default("site", groups.sites.get(&group.id).cloned().unwrap_or_default());
    form.set_default("pinned_nodes", groups.pinned_nodes(group).join(", "));
    form.set_default("pin_fallback", format_bool(groups.falling_back.contains(&group.id)));
    form.set("group_password", "");
    let has_password = !group.password.expose().is_empty();
    let hint = match has_password {
        true => tr("Leave empty to keep the current password."),
        false => tr("Optional. New agents must send it as group_password to join the group."),
    };
    let title = tr!("Edit group {}", group_label(&group.name));
    let body = html! {
        section.panel.sheet {
            header { h1 #group-title { (title) } }
            form.pad method="post" action=(PATH) {
                (form.with_summary(&html! {
                    (name_and_parent(view, &form, &groups.tree, Some(group)))
                    (form.field("site", tr("Site"))
                        .hint(tr("Optional. This site's pollers will run the checks in this group and its subgroups.")).text())
                    (form.field("pinned_nodes", tr("Pinned nodes"))
                        .hint(tr("Optional. Only these nodes, separated by commas, will run the checks in this group and its subgroups.")).text())
                    (form.field("pin_fallback", tr("Fall back to any node"))
                        .hint(tr("Other nodes will run the checks while the nodes above are unavailable or cannot reach the target.")).checkbox())
                    (form.field("group_password", tr("Group password")).hint(hint).secret())
                    (form.field("require_password", tr("Require the password in every report"))
                        .hint(tr("Reports without it will be rejected, also from existing agents. Enrolled agents are exempt.")).checkbox())
                    @if has_password { (form.field("remove_password", tr("Remove the password")).checkbox()) }
                }))
                (view.csrf()) input type="hidden" name="group" value=(group.name);
                div.tools {
                    button.button.main name="order" value="set" disabled[!view.writable] { "Save group" }
                    a.button.quiet href=(PATH) data-close { "Cancel" }
                }
            }
        }
    };
    view.render(&title, &LiveUpdate::Refresh(0), &body)
}

fn delete_page(view: &View, groups: &Groups, group: &Group, error: &str) -> Response {
    let title = tr!("Delete group {}?", group_label(&group.name));
    let agents = groups.agent_count(group);
    let subgroups = groups.tree.rows().iter().filter(|(one, _)| one.parent == group.id).count();
    let is_empty = agents + subgroups == 0;
    let body = html! {
        section.panel.sheet {
            header { h1 #group-title { (title) } }
            form.pad method="post" action=(PATH) {
                @if !error.is_empty() { p.note.bad role="alert" { (localize(error)) } }
                @if is_empty { p { "The group has no agents or subgroups. New agents that name it in their reports will be ungrouped. This cannot be undone." } }
                @else { p { "Only an empty group can be deleted. This one has " a href={"/agents?group=" (group.id)} { (count_of(agents, "agent")) } " and " (count_of(subgroups, "subgroup")) ". Move them first." } }
                (view.csrf()) input type="hidden" name="group" value=(group.name);
                div.tools {
                    @if is_empty { button.button.danger name="order" value="delete" disabled[!view.writable] { "Delete group" } }
                    a.button.quiet href=(PATH) data-close { "Cancel" }
                }
            }
        }
    };
    view.render(&title, &LiveUpdate::Refresh(0), &body)
}

pub(crate) async fn show(view: View, query: ListQuery) -> Result<Response, ErrorPage> {
    Ok(list_page(&view, &Groups::load(&view).await?, &query, &FormState::default())?)
}

pub(crate) async fn show_edit(view: View, Path(id): Path<String>) -> Result<Response, ErrorPage> {
    let groups = Groups::load(&view).await?;
    let group = groups.find(&id)?;
    view.require_in(&SET, group.id)?;
    Ok(edit_page(&view, &groups, group, FormState::default()))
}

pub(crate) async fn show_delete(view: View, Path(id): Path<String>) -> Result<Response, ErrorPage> {
    let groups = Groups::load(&view).await?;
    let group = groups.find(&id)?;
    view.require_in(&DELETE, group.parent)?;
    Ok(delete_page(&view, &groups, group, ""))
}

/// Executes the submitted action, and returns the key of its confirmation.
async fn execute(view: &View, form: &FormState) -> Result<&'static str, ApiError> {
    let get = |name: &str| form.get(name).to_owned();
    // The form has no parent if the user may not move the group.
    let parent = form.values().get("parent").map(|_| ("parent".to_owned(), get("parent")));
    let mut values: SettingValues = parent.into_iter().collect();
    if view.caller.performs(&ADD) {
        return view.caller.execute(&AddGroup { name: get("name"), values }).await.map(|_| "added");
    }
    if view.caller.performs(&DELETE) {
        return view.caller.execute_delete(&DeleteGroup(get("group"))).await.map(|()| "deleted");
    }
    values.insert("name".to_owned(), get("name"));
    for name in ["site", "pinned_nodes"].into_iter().filter(|name| form.values().contains_key(*name)) {
        values.insert(name.to_owned(), get(name));
    }
    // Removing the pin removes its fallback, even if the box is still checked.
    if form.values().contains_key("pin_fallback") && !form.get("pinned_nodes").trim().is_empty() {
        values.insert("pin_fallback".to_owned(), format_bool(form.is_checked("pin_fallback")));
    }
    // In the form of earlier releases, a dash removes the password.
    let removes_password = form.is_checked("remove_password") || form.get("group_password") == "-";
    if removes_password || !form.get("group_password").is_empty() {
        values.insert(
            "group_password".to_owned(),
            if removes_password { String::new() } else { get("group_password") },
        );
    }
    if removes_password || !form.get("require_password").is_empty() {
        let is_required = form.is_checked("require_password") && !removes_password;
        values.insert("require_password".to_owned(), format_bool(is_required));
    }
    view.caller.execute(&SetGroup { group: get("group"), values }).await.map(|_| "saved")
}

pub(crate) async fn submit(
    view: View,
    query: ListQuery,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    let error = match execute(&view, &form).await {
        Ok(flash_key) => return Ok(flash::redirect_with(PATH, flash_key)),
        Err(error) => error,
    };
    // Adding or changing a group conflicts only with another group's name.
    match error.status == StatusCode::CONFLICT && !view.caller.performs(&DELETE) {
        true => form.add_error("name", &error.message),
        false => form.add_errors(&error),
    }
    let groups = Groups::load(&view).await?;
    let group =
        groups.tree.rows().iter().map(|(group, _)| group).find(|group| group.name == form.get("group"));
    let page = match group {
        _ if view.caller.performs(&ADD) => list_page(&view, &groups, &query, &form)?,
        Some(group) if view.caller.performs(&DELETE) => delete_page(&view, &groups, group, &error.message),
        Some(group) => edit_page(&view, &groups, group, form),
        None => return Err(error.into()),
    };
    Ok((error.status, page).into_response())
}
