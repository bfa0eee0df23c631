//! The settings pages of agents and modules, and bulk editing of one setting for many of them.

use super::layout::{Live, View};
use super::module::module_id;
use super::{Oops, agents, encoded, flash, form, format, module};
use crate::access::Filled;
use crate::access::sign_in::{inside, redirect};
use crate::api;
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_monitor::setting::{AGENT, MODULE, Setting};
use elpis_monitor::{AgentId, ModuleId, Wanted};
use elpis_store::{
    Applied, Change, Command, DeleteAgent, DeleteModule, Like, SetAgents, SetModules, Store, Touched,
};
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum number of objects listed in the preview of a bulk edit.
const NAMED: usize = 12;

/// Returns the form's fields without those named in `excluded`.
fn without(form: &Wanted, others: &[&str]) -> Wanted {
    form.iter()
        .filter(|(name, _)| !others.contains(&name.as_str()))
        .map(|(n, v)| (n.clone(), v.clone()))
        .collect()
}

fn sheet<T>(
    view: &View,
    settings: &'static [Setting<T>],
    of: &T,
    (typed, error): (&Wanted, &str),
    delete: &Markup,
) -> Markup {
    html! {
        div.cols {
            section.panel {
                header { h2 { "Settings" } }
                form.pad method="post" {
                    (form::summary(settings, error))
                    (view.csrf())
                    (form::fields(settings, of, typed, error))
                    div.tools { button.button.main disabled[!view.writable] { "Save settings" } }
                }
            }
            (delete)
        }
    }
}

fn deletion(view: &View, action: &str, what: &str, loses: &str) -> Markup {
    html! {
        section.panel {
            header { h2 { "Delete" } }
            form.pad method="post" action=(action) {
                (view.csrf())
                p { (loses) " This cannot be undone." }
                div.field {
                    label for="sure" { "Type " strong { (what) } " to confirm" }
                    input #sure name="sure" autocomplete="off" spellcheck="false" maxlength="700" required;
                }
                div.tools { button.button.danger disabled[!view.writable] { "Delete permanently" } }
            }
        }
    }
}

async fn agent_page(
    view: &View,
    app: &App,
    key: &str,
    typed: &Wanted,
    error: &str,
) -> Result<Response, Oops> {
    let store = view.caller.store(app)?;
    let row = api::agents::by_key(&store, key, view.now).await?;
    let settings = api::agents::settings_of(&store, &row, view.now).await?;
    let modules = row.counts.total();
    let loses = format!(
        "This deletes {} and its {modules} modules. If the agent is still reporting, its next report \
         will create it again.",
        row.agent.alias
    );
    let delete = deletion(view, &format!("/agents/id:{}/delete", row.agent.id), &row.agent.name, &loses);
    let body = html! { (agents::top(view, &row, "settings")) (sheet(view, AGENT, &settings, (typed, error), &delete)) };
    // No auto-refresh: it would discard form input.
    Ok(view.show(&format!("{} settings", row.agent.alias), "Agents", &Live::Refresh(0), &body))
}

pub(crate) async fn agent(
    view: View,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
) -> Result<Response, Oops> {
    agent_page(&view, &app, &key, &Wanted::new(), "").await
}

pub(crate) async fn set_agent(
    view: View,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let row = api::agents::by_key(&view.caller.store(&app)?, &key, view.now).await?;
    let (wanted, stands) = form::changed(&typed);
    let change = Change { id: row.agent.id, wanted: wanted.clone(), stands, give_back: Vec::new() };
    Ok(match view.caller.order(&app, &SetAgents(vec![change])).await {
        Ok(done) => flash::after(&view, &format!("/agents/id:{}/settings", row.agent.id), &done),
        Err(refused) => {
            // Fields that the user did not edit show their current values.
            (refused.status, agent_page(&view, &app, &key, &wanted, &refused.text).await?).into_response()
        }
    })
}

pub(crate) async fn delete_agent(
    view: View,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let row = api::agents::by_key(&view.caller.store(&app)?, &key, view.now).await?;
    is_sure(&typed, &row.agent.name)?;
    view.caller.remove(&app, &DeleteAgent(row.agent.id)).await?;
    Ok(flash::with("/agents", "deleted"))
}

fn is_sure(typed: &Wanted, name: &str) -> Result<(), Refused> {
    let sure = typed.get("sure").map_or("", |sure| sure.trim());
    match sure == name.trim() {
        true => Ok(()),
        false => {
            Err(Refused::bad(format!("Nothing was deleted: you entered {sure:?}, but the name is {name:?}.")))
        }
    }
}

async fn module_page(
    view: &View,
    app: &App,
    id: ModuleId,
    typed: &Wanted,
    error: &str,
) -> Result<Response, Oops> {
    let row = api::modules::by_id(&view.caller.store(app)?, id).await?;
    let loses = match row.module.is_check() {
        true => "The check will stop, and its samples will be deleted when their retention period ends.",
        false => {
            "The module's samples will be deleted when their retention period ends. If its agent still \
             reports the module, the next report will create it again."
        }
    };
    let delete = deletion(view, &format!("/modules/{id}/delete"), &row.module.name, loses);
    let body = html! { (module::top(view, &row, "settings")) (sheet(view, MODULE, &row.module, (typed, error), &delete)) };
    Ok(view.show(&format!("{} settings", row.module.name), "Agents", &Live::Refresh(0), &body))
}

pub(crate) async fn module(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, Oops> {
    module_page(&view, &app, module_id(&id)?, &Wanted::new(), "").await
}

pub(crate) async fn set_module(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let id = module_id(&id)?;
    if typed.get("order").is_some_and(|order| order == "try") {
        return Ok(redirect(&format!("/modules/{id}?{}#limits", tried(&typed))));
    }
    let (wanted, stands) = form::changed(&typed);
    let change = Change { id, wanted: wanted.clone(), stands, give_back: Vec::new() };
    // The module's main page has a threshold form that also posts here.
    let settings = format!("/modules/{id}/settings");
    let back = typed.get("back").map_or(settings.as_str(), |back| inside(Some(back)));
    Ok(match view.caller.order(&app, &SetModules(vec![change])).await {
        Ok(done) => flash::after(&view, back, &done),
        Err(refused) => {
            (refused.status, module_page(&view, &app, id, &wanted, &refused.text).await?).into_response()
        }
    })
}

/// Returns the query string that makes the module's page preview the entered thresholds.
fn tried(typed: &Wanted) -> String {
    let limits = ["warning", "critical", "values_in_a_row"].into_iter();
    let parts = limits.filter_map(|name| Some(format!("{name}={}", encoded(typed.get(name)?))));
    parts.collect::<Vec<_>>().join("&")
}

pub(crate) async fn delete_module(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let row = api::modules::by_id(&view.caller.store(&app)?, module_id(&id)?).await?;
    is_sure(&typed, &row.module.name)?;
    view.caller.remove(&app, &DeleteModule(row.module.id)).await?;
    Ok(flash::with(&format!("/agents/id:{}", row.module.agent), "deleted"))
}

/// The objects that a bulk edit applies to.
struct Many<Id> {
    ids: Vec<Id>,
    /// Hidden form fields that identify the same objects in the next request.
    names: Vec<(String, String)>,
    said: String,
}

type Pairs = Vec<(String, String)>;

fn value<'a>(pairs: &'a Pairs, name: &str) -> &'a str {
    pairs.iter().find(|(of, _)| of == name).map_or("", |(_, value)| value.trim())
}

/// Returns the objects that were selected in a list, if any.
fn marked<Id>(pairs: &Pairs, what: &str, of: fn(u32) -> Id) -> Option<Many<Id>> {
    let ids = pairs.iter().filter(|(name, _)| name == "id").filter_map(|(_, id)| id.parse().ok());
    let ids: Vec<u32> = ids.collect();
    let names = ids.iter().map(|id| ("id".to_owned(), id.to_string())).collect();
    let said = format!("{} selected {what}", ids.len());
    (!ids.is_empty()).then(|| Many { ids: ids.into_iter().map(of).collect(), names, said })
}

/// Returns the selected modules or, if none are selected, all that match the `name` and `agent` parameters.
async fn many_modules(store: &Store, pairs: &Pairs) -> Result<Many<ModuleId>, Refused> {
    if let Some(marked) = marked(pairs, "modules", ModuleId) {
        return Ok(marked);
    }
    let (name, agent) = (value(pairs, "name"), value(pairs, "agent"));
    if name.is_empty() && agent.is_empty() {
        return Err(Refused::bad("Select some modules first, or specify a name."));
    }
    let found =
        store.find_modules(&Like { name: name.to_owned(), agent: agent.to_owned(), kind: None }).await?;
    let names =
        [("name", name), ("agent", agent)].map(|(of, value)| (of.to_owned(), value.to_owned())).to_vec();
    let of = if agent.is_empty() { String::new() } else { format!(" on {agent}") };
    let said = format!("{} modules named {name}{of}", found.len());
    Ok(Many { ids: found.into_iter().map(|(id, ..)| id).collect(), names, said })
}

async fn many_agents(store: &Store, pairs: &Pairs) -> Result<Many<AgentId>, Refused> {
    if let Some(marked) = marked(pairs, "agents", AgentId) {
        return Ok(marked);
    }
    let name = value(pairs, "name");
    if name.is_empty() {
        return Err(Refused::bad("Select some agents first, or specify a name."));
    }
    let found = store.find_agents(name).await?;
    let said = format!("{} agents named {name}", found.len());
    let names = vec![("name".to_owned(), name.to_owned())];
    Ok(Many { ids: found.into_iter().map(|(id, _)| id).collect(), names, said })
}

/// Renders the bulk edit form, with a preview of the changes if `preview` is set. Previewing and applying are
/// two buttons, so there is no confirmation dialog.
fn many_page<T, Id>(
    view: &View,
    settings: &'static [Setting<T>],
    many: &Many<Id>,
    typed: &Wanted,
    tried: Option<Result<&[Touched], &str>>,
) -> Response {
    let error = tried.as_ref().and_then(|tried| tried.as_ref().err()).map_or("", |error| *error);
    let body = html! {
        div.head { h1 { "Bulk edit" } span.sub { "for " (many.said) } }
        section.panel.sheet {
            form.pad method="post" {
                (form::summary(settings, error))
                (view.csrf())
                @for (name, value) in &many.names { input type="hidden" name=(name) value=(value); }
                (form::one_for_all(settings, typed))
                @if let Some(Ok(touched)) = &tried { (would_change(touched)) }
                div.tools {
                    button.button.main name="order" value="change" disabled[!view.writable] { "Apply to all " (many.ids.len()) }
                    button.button name="order" value="try" { "Preview changes" }
                }
            }
        }
    };
    view.show("Bulk edit", "Agents", &Live::Refresh(0), &body)
}

fn would_change(touched: &[Touched]) -> Markup {
    html! {
        div.note.info role="status" {
            strong { @match touched.len() { 0 => { "Nothing would change." } 1 => { "1 would change:" } n => { (n) " would change:" } } }
            ul { @for one in touched.iter().take(NAMED) { li {
                (one.name) @if !one.of.is_empty() { " on " (one.of) }
                @for (_, before, after) in &one.changes { ": " (format::short(before, 60)) " → " (format::short(after, 60)) }
            } } }
            @if touched.len() > NAMED { p { "and " (touched.len() - NAMED) " more" } }
        }
    }
}

fn typed_in(pairs: &Pairs) -> Wanted {
    without(&pairs.iter().cloned().collect(), &["csrf", "id", "name", "agent"])
}

/// Returns the selected setting with its new value.
fn one_setting(typed: &Wanted) -> Wanted {
    let get = |name: &str| typed.get(name).cloned().unwrap_or_default();
    [(get("setting"), get("value"))].into()
}

pub(crate) async fn modules(
    view: View,
    State(app): State<Arc<App>>,
    Query(pairs): Query<Pairs>,
) -> Result<Response, Oops> {
    let many = many_modules(&view.caller.store(&app)?, &pairs).await?;
    Ok(many_page(&view, MODULE, &many, &Wanted::new(), None))
}

pub(crate) async fn set_modules(
    view: View,
    State(app): State<Arc<App>>,
    Filled(pairs): Filled<Pairs>,
) -> Result<Response, Oops> {
    let many = many_modules(&view.caller.store(&app)?, &pairs).await?;
    let typed = typed_in(&pairs);
    let order = SetModules(api::agents::changes(many.ids.iter().copied(), &one_setting(&typed)));
    Ok(carry_out(&view, &app, "/modules", &order, (MODULE, &many, &typed)).await)
}

pub(crate) async fn agents(
    view: View,
    State(app): State<Arc<App>>,
    Query(pairs): Query<Pairs>,
) -> Result<Response, Oops> {
    let many = many_agents(&view.caller.store(&app)?, &pairs).await?;
    Ok(many_page(&view, AGENT, &many, &Wanted::new(), None))
}

pub(crate) async fn set_agents(
    view: View,
    State(app): State<Arc<App>>,
    Filled(pairs): Filled<Pairs>,
) -> Result<Response, Oops> {
    let many = many_agents(&view.caller.store(&app)?, &pairs).await?;
    let typed = typed_in(&pairs);
    let order = SetAgents(api::agents::changes(many.ids.iter().copied(), &one_setting(&typed)));
    Ok(carry_out(&view, &app, "/agents", &order, (AGENT, &many, &typed)).await)
}

/// Applies a bulk edit and redirects to `list_url`, or renders a preview if the user requested one.
async fn carry_out<C: Command, T, Id>(
    view: &View,
    app: &App,
    list: &str,
    order: &C,
    (settings, many, typed): (&'static [Setting<T>], &Many<Id>, &Wanted),
) -> Response {
    let tried = match typed.get("order").is_some_and(|order| order == "try") {
        true => view.caller.try_out(app, order).await.map(|Applied { touched, .. }| touched),
        false => match view.caller.order(app, order).await {
            Ok(done) => return flash::after(view, list, &done),
            Err(refused) => Err(refused),
        },
    };
    match tried {
        Ok(touched) => many_page(view, settings, many, typed, Some(Ok(&touched))),
        Err(refused) => {
            (refused.status, many_page(view, settings, many, typed, Some(Err(&refused.text)))).into_response()
        }
    }
}
