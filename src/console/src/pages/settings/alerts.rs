//! The alert settings: rules, compound alerts, notification channels and delivery settings.

use super::crumbs;
use crate::access::Filled;
use crate::api::alerts::set_up;
use crate::api::commands::{self, AlertCommand};
use crate::api::problems::local_offset_s;
use crate::app::App;
use crate::pages::layout::{Live, View};
use crate::pages::{Oops, encoded, flash, form, mark_as, short, time_as};
use crate::query::Query;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::Wanted;
use elpis_monitor::alert::{Condition, tells_shown};
use elpis_monitor::channel::public_part;
use elpis_store::{
    COMPOUND, DELIVERY, DeleteCompound, DeleteRule, DeleteWay, Delivery, PutCompound, PutRule, PutWay, RULE,
    RuleSettings, SetDelivery, TestWays, Turn, WAY, Way,
};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

async fn sheet(view: &View, app: &App, typed: &Wanted, error: &str) -> Result<Response, Oops> {
    let store = view.caller.store(app)?;
    let (rules, ways) = (store.rules().await?, view.caller.ways(app).await?);
    let (delivery, compounds) = (view.caller.delivery(app).await?, store.compounds().await?);
    let local_s = app.now() + local_offset_s(&store, app.now()).await?;
    let commands = commands::list(app, &store.ways().await?).await;
    let body = html! {
        (crumbs()) div.head { h1 { "Alerts" } span.sub { "rules, notification channels and delivery" } a.end href="/messages" { "Notifications" } }
        div.stack {
        section.panel {
            header { h2 { "Rules" } @if view.may_change() && !ways.is_empty() { a.button.end href="/settings/rule" { "Add a rule" } } }
            @if rules.is_empty() { div.empty { strong { "No rules yet" } "A rule defines which problems send notifications, and to which channels." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Rules" { table {
                thead { tr { th { "Rule" } th { "Applies to" } th { "Condition" } th { "Priority" } th { "Notifies" } } }
                tbody { @for rule in &rules { (rule_row(rule)) } }
            } } }
        }
        section.panel {
            header { h2 { "Compound alerts" } @if view.may_change() { a.button.end href="/settings/compound" { "Add a compound alert" } } }
            @if compounds.is_empty() { div.empty { strong { "No compound alerts yet" } "A compound alert is critical while a combination of modules is, such as both uplinks of \
             an office." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Compound alerts" { table {
                thead { tr { th { "Name" } th { "Agent" } th { "Critical while" } } }
                tbody { @for one in &compounds { tr {
                    td.name { a href={"/settings/compound?name=" (encoded(&one.name))} { (one.name) } }
                    td { (one.agent) } td { (one.when) }
                } } }
            } } }
        }
        section.panel {
            header { h2 { "Notification channels" } @if view.may_change() { a.button.end href="/settings/way" { "Add a channel" } } }
            @if ways.is_empty() { div.empty { strong { "No channels yet" } "A channel sends notifications to an email address, or to a service such as Slack or ntfy." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Notification channels" { table { tbody { @for way in &ways { (way_row(view, way, Turn::at(&ways, way, local_s))) } } } } }
        }
        section.panel {
            header { h2 { "Commands" } span.sub { "on node " (app.link.welcome().name) } }
            @match &commands {
                Err(error) => { div.empty { strong { "Cannot list the commands" } (error.text) } }
                Ok(list) if list.is_empty() => { div.empty {
                    strong { "No commands are installed" } "Channels can run programs that root installs in " (app.commands.display()) " on every node."
                } }
                Ok(list) => { div.scroll tabindex="0" role="region" aria-label="Commands" { table {
                    thead { tr { th { "Command" } th { "Status" } th { "Used by" } } }
                    tbody { @for command in list { (command_row(command)) } }
                } } }
            }
        }
        @if view.may_change() { section.panel {
            header { h2 { "Delivery settings" } }
            form.pad method="post" action="/settings/alerts" {
                (form::summary(DELIVERY, error)) (view.csrf())
                (delivery_fields(&delivery, typed, error))
                div.tools { button.button.main disabled[!view.writable] { "Save settings" } }
            }
        } }
        }
    };
    Ok(view.show("Alerts", "Settings", &Live::Refresh(0), &body))
}

fn command_row(command: &AlertCommand) -> Markup {
    let mark = match (command.error.is_empty(), command.channels.is_empty()) {
        (true, _) => "normal",
        (false, true) => "warning",
        (false, false) => "critical",
    };
    html! { tr {
        td.name { (command.name) @if !command.error.is_empty() { small { (command.error) } } }
        td { (mark_as(mark, command.status)) }
        td {
            @if command.channels.is_empty() { span.muted { "no channel" } }
            @for (index, name) in command.channels.iter().enumerate() {
                @if index > 0 { ", " } a href={"/settings/way?name=" (encoded(name))} { (name) }
            }
        }
    } }
}

/// Renders the delivery settings. Those that few installations need are collapsed until one of them is set or
/// rejected.
fn delivery_fields(delivery: &Delivery, typed: &Wanted, error: &str) -> Markup {
    const OAUTH: &str = "OAuth 2.0 for SMTP";
    const OUTBOUND: &str = "Private certificate authority and HTTP proxy";
    let section = |name: &str| match name {
        _ if name.starts_with("oauth_") => OAUTH,
        _ if name.contains("proxy") || name == "ca_certificates" => OUTBOUND,
        _ => "",
    };
    let settings =
        |title: &'static str| DELIVERY.iter().filter(move |setting| section(setting.name) == title);
    let fields = |title| html! { @for one in settings(title) { (form::field(one, &(one.get)(delivery), typed, error)) } };
    let is_open = |title| !error.is_empty() || settings(title).any(|one| !(one.get)(delivery).is_empty());
    html! {
        (fields(""))
        @for title in [OAUTH, OUTBOUND] { details open[is_open(title)] { summary { (title) } (fields(title)) } }
    }
}

/// Renders a rule's priority as a status badge.
fn priority(name: &'static str) -> Markup {
    mark_as(if ["critical", "warning", "normal"].contains(&name) { name } else { "not_init" }, name)
}

fn rule_row(rule: &RuleSettings) -> Markup {
    let scope = &rule.rule.scope;
    let all = |text: &str, all: &str| if text.is_empty() { all.to_owned() } else { short(text, 80) };
    let of = if rule.group.is_empty() { String::new() } else { format!(" in {}", rule.group) };
    let name = &rule.rule.template.name;
    html! { tr {
        td.name { a href={"/settings/rule?name=" (encoded(name))} { (name) } @if rule.rule.disabled { small { "disabled" } }
            @if !rule.rule.description.is_empty() { small { (short(&rule.rule.description, 120)) } } }
        td { (all(&scope.modules, "all modules")) " on " (all(&scope.agents, "all agents")) (of) }
        td { (rule.rule.template.condition.shown())
            @if let Condition::Invalid { reason, .. } = &rule.rule.template.condition { small { strong { "Never fires: " } (short(reason, 200)) } } }
        td { (priority(rule.rule.priority_name())) }
        td { (tells_shown(&rule.tells)) }
    } }
}

fn way_row(view: &View, way: &Way, turn: Option<Turn>) -> Markup {
    // A webhook URL is a credential: anyone who knows it can post to the service.
    let to = public_part(&way.to);
    html! { tr {
        td.name { a href={"/settings/way?name=" (encoded(&way.name))} { (way.name) } small { (short(&to, 120)) } }
        td {
            @if way.disabled { (mark_as("not_init", "disabled")) }
            @else if let Some(turn) = turn { "on call: " (turn.way.name) small { "until " (time_as(turn.until, "%a %d %b, %H:%M")) } }
        }
        @if view.may_change() { td.num { form method="post" action="/settings/way" {
            (view.csrf()) input type="hidden" name="name" value=(way.name);
            button.button name="order" value="test" disabled[!view.writable] { "Send test" }
        } } }
    } }
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    sheet(&view, &app, &Wanted::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let (wanted, _) = form::changed(&typed);
    Ok(match view.caller.order(&app, &SetDelivery(wanted.clone())).await {
        Ok(done) => flash::settled("/settings/alerts", &done),
        Err(refused) => (refused.status, sheet(&view, &app, &wanted, &refused.text).await?).into_response(),
    })
}

/// Handles the setup form on a new cluster's Problems page: sets up alerting and sends a test notification.
pub(crate) async fn setup(
    view: View,
    State(app): State<Arc<App>>,
    Filled(mut typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    typed.remove("csrf");
    view.caller.order(&app, &set_up(typed)).await?;
    view.caller.order(&app, &TestWays { way: String::new(), now_ms: app.now_ms() }).await?;
    Ok(flash::with("/messages", "tested"))
}

#[derive(Default, Deserialize)]
pub(crate) struct Named {
    name: Option<String>,
}

/// The edit form of a named object: a rule, a channel or a compound alert.
struct Sheet<'a, T: 'static> {
    title: &'a str,
    action: &'a str,
    name: &'a str,
    settings: &'static [elpis_monitor::setting::Setting<T>],
    of: &'a T,
    typed: &'a Wanted,
    error: &'a str,
}

impl<T> Sheet<'_, T> {
    fn show(&self, view: &View) -> Response {
        let is_new = self.name.is_empty();
        let shown = if is_new { format!("New {}", self.title) } else { self.name.to_owned() };
        let typed = self.typed.get("name").map_or(self.name, String::as_str);
        let body = html! {
            nav.crumbs aria-label="Breadcrumb" { a href="/settings" { "Settings" } " / " a href="/settings/alerts" { "Alerts" } }
            div.head { h1 { (shown) } }
            section.panel { form.pad method="post" action=(self.action) {
                (form::summary(self.settings, self.error)) (view.csrf())
                @if is_new { div.field { label for="name" { "Name" } input #name name="name" value=(typed) maxlength="100" required autocomplete="disabled"; }
                    input type="hidden" name="create" value="yes"; }
                @else { input type="hidden" name="name" value=(self.name); }
                (form::fields(self.settings, self.of, self.typed, self.error))
                div.tools {
                    button.button.main name="order" value="save" disabled[!view.writable] { "Save " (self.title) }
                    @if !is_new { button.button.danger.end name="order" value="delete" disabled[!view.writable] { "Delete " (self.title) } }
                }
            } }
        };
        view.show(&shown, "Settings", &Live::Refresh(0), &body)
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Compound,
    Rule,
    Way,
}

/// Renders the edit form for the object of this kind and name, or the form for a new one if no such object
/// exists.
async fn form_of(
    kind: Kind,
    view: &View,
    app: &App,
    typed: &Wanted,
    (name, error): (&str, &str),
) -> Result<Response, Oops> {
    Ok(match kind {
        Kind::Compound => {
            let compounds = view.caller.store(app)?.compounds().await?;
            let compound = compounds.into_iter().find(|one| one.name == name);
            let name = if compound.is_some() { name } else { "" };
            let (of, title) = (&compound.unwrap_or_default(), "compound alert");
            Sheet { title, action: "/settings/compound", name, settings: COMPOUND, of, typed, error }
                .show(view)
        }
        Kind::Rule => {
            let rules = view.caller.store(app)?.rules().await?;
            let rule = rules.into_iter().find(|rule| rule.rule.template.name == name);
            let name = if rule.is_some() { name } else { "" };
            let of = &rule.unwrap_or_default();
            Sheet { title: "rule", action: "/settings/rule", name, settings: RULE, of, typed, error }
                .show(view)
        }
        Kind::Way => {
            let ways = view.caller.ways(app).await?;
            let way = ways.iter().find(|way| way.name == name);
            let of = &way.map(|way| way.settings(&ways)).unwrap_or_default();
            let name = if way.is_some() { name } else { "" };
            Sheet { title: "channel", action: "/settings/way", name, settings: WAY, of, typed, error }
                .show(view)
        }
    })
}

/// Returns whether an object of this kind has the name, ignoring case as the store's commands do.
async fn exists(kind: Kind, view: &View, app: &App, name: &str) -> Result<bool, Oops> {
    let store = view.caller.store(app)?;
    let names: Vec<String> = match kind {
        Kind::Compound => store.compounds().await?.into_iter().map(|one| one.name).collect(),
        Kind::Rule => store.rules().await?.into_iter().map(|one| one.rule.template.name).collect(),
        Kind::Way => store.ways().await?.into_iter().map(|one| one.name).collect(),
    };
    Ok(names.iter().any(|other| other.to_lowercase() == name.trim().to_lowercase()))
}

async fn save(kind: Kind, view: &View, app: &App, typed: Wanted) -> Result<Response, Oops> {
    let name = typed.get("name").cloned().unwrap_or_default();
    let (wanted, _) = form::changed(&typed);
    let caller = &view.caller;
    if typed.contains_key("create") && exists(kind, view, app, &name).await? {
        let error = format!(
            "The name {:?} is already in use. Choose another, or edit the existing entry.",
            name.trim()
        );
        let form = form_of(kind, view, app, &typed, ("", &error)).await?;
        return Ok((axum::http::StatusCode::CONFLICT, form).into_response());
    }
    let ordered = match (kind, typed.get("order").map(String::as_str)) {
        (Kind::Compound, Some("delete")) => {
            caller.remove(app, &DeleteCompound(name.clone())).await.map(|()| "deleted")
        }
        (Kind::Rule, Some("delete")) => {
            caller.remove(app, &DeleteRule(name.clone())).await.map(|()| "deleted")
        }
        (Kind::Way, Some("delete")) => caller.remove(app, &DeleteWay(name.clone())).await.map(|()| "deleted"),
        (Kind::Way, Some("test")) => {
            caller.order(app, &TestWays { way: name, now_ms: app.now_ms() }).await?;
            return Ok(flash::with("/messages", "tested"));
        }
        (Kind::Compound, _) => {
            caller.order(app, &PutCompound { name: name.clone(), wanted }).await.map(|_| "saved")
        }
        (Kind::Rule, _) => {
            match crate::api::alerts::save_rule(caller, app, &PutRule { name: name.clone(), wanted }).await {
                Ok(saved) => return Ok(flash::saved(view, "/settings/alerts", saved.summary())),
                Err(refused) => Err(refused),
            }
        }
        (Kind::Way, _) => match caller.order(app, &PutWay { name: name.clone(), wanted }).await {
            Ok(saved) => return Ok(flash::saved(view, "/settings/alerts", saved.summary())),
            Err(refused) => Err(refused),
        },
    };
    Ok(match ordered {
        Ok(said) => flash::with("/settings/alerts", said),
        Err(refused) => {
            let form = form_of(kind, view, app, &typed, (&name, &refused.text)).await?;
            (refused.status, form).into_response()
        }
    })
}

pub(crate) async fn compound(
    view: View,
    State(app): State<Arc<App>>,
    Query(named): Query<Named>,
) -> Result<Response, Oops> {
    form_of(Kind::Compound, &view, &app, &Wanted::new(), (&named.name.unwrap_or_default(), "")).await
}

pub(crate) async fn rule(
    view: View,
    State(app): State<Arc<App>>,
    Query(named): Query<Named>,
) -> Result<Response, Oops> {
    form_of(Kind::Rule, &view, &app, &Wanted::new(), (&named.name.unwrap_or_default(), "")).await
}

pub(crate) async fn way(
    view: View,
    State(app): State<Arc<App>>,
    Query(named): Query<Named>,
) -> Result<Response, Oops> {
    form_of(Kind::Way, &view, &app, &Wanted::new(), (&named.name.unwrap_or_default(), "")).await
}

pub(crate) async fn set_compound(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    save(Kind::Compound, &view, &app, typed).await
}

pub(crate) async fn set_rule(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    save(Kind::Rule, &view, &app, typed).await
}

pub(crate) async fn set_way(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    save(Kind::Way, &view, &app, typed).await
}
