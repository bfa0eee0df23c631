//! The alert settings: rules, compound alerts, notification channels and delivery settings.

use super::service;
use super::service::setup_command;
use super::{DELETE_CHANNEL, DELETE_COMPOUND, DELETE_RULE, TEST};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::features::problems::service::local_offset_s;
use crate::http::query::Query;
use crate::ui::layout::{LiveUpdate, View, breadcrumbs};
use crate::ui::{ErrorPage, ellipsize, flash, form, format_utc, labelled_badge, url_encode};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_api::alerts::AlertCommand;
use elpis_monitor::SettingValues;
use elpis_monitor::alert::{Condition, format_rule_channels};
use elpis_monitor::channel::redact_target;
use elpis_store::{
    CHANNEL_SETTINGS, COMPOUND_SETTINGS, DELIVERY_SETTINGS, DeleteChannel, DeleteCompound, DeleteRule,
    DeliverySettings, NotificationChannel, OnCallShift, PutChannel, PutCompound, PutRule, RULE_SETTINGS,
    RuleSettings, SetDelivery, TestChannels,
};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

async fn render_page(
    view: &View,
    app: &App,
    input: &SettingValues,
    error: &str,
) -> Result<Response, ErrorPage> {
    let store = view.caller.store(app)?;
    let (rules, channels) = (store.rules().await?, view.caller.channels(app).await?);
    let (delivery, compounds) = (view.caller.delivery(app).await?, store.compounds().await?);
    let local_s = app.now() + local_offset_s(&store, app.now()).await?;
    let commands = service::list(app, &store.channels().await?).await;
    let body = html! {
        (breadcrumbs()) div.head { h1 { "Alerts" } span.sub { "rules, notification channels and delivery" } a.end href="/notifications" { "Notifications" } }
        div.stack {
        section.panel {
            header { h2 { "Rules" } @if view.may_change() && !channels.is_empty() { a.button.end href="/settings/rule" { "Add a rule" } } }
            @if rules.is_empty() { div.empty { strong { "No rules yet" } "A rule defines which problems send notifications, and to which channels." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Rules" { table {
                thead { tr { th { "Rule" } th { "Applies to" } th { "Condition" } th { "Priority" } th { "Notifies" } } }
                tbody { @for rule in &rules { (rule_row(rule)) } }
            } } }
        }
        section.panel {
            header { h2 { "Compound alerts" } @if view.may_change() { a.button.end href="/settings/compound" { "Add a compound alert" } } }
            @if compounds.is_empty() { div.empty { strong { "No compound alerts yet" } "A compound alert combines the states of several modules, for example to alert when both uplinks of \
                an office are down." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Compound alerts" { table {
                thead { tr { th { "Name" } th { "Agent" } th { "Critical while" } } }
                tbody { @for one in &compounds { tr {
                    td.name { a href={"/settings/compound?name=" (url_encode(&one.name))} { (one.name) } }
                    td { (one.agent) } td { (one.when) }
                } } }
            } } }
        }
        section.panel {
            header { h2 { "Notification channels" } @if view.may_change() { a.button.end href="/settings/channel" { "Add a channel" } } }
            @if channels.is_empty() { div.empty { strong { "No channels yet" } "A channel sends notifications to an email address, or to a service such as Slack or ntfy." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Notification channels" { table { tbody { @for channel in &channels { (channel_row(view, channel, OnCallShift::at(&channels, channel, local_s))) } } } } }
        }
        section.panel {
            header { h2 { "Commands" } span.sub { "on node " (app.link.welcome().name) } }
            @match &commands {
                Err(error) => { div.empty { strong { "Cannot list the commands" } (error.message) } }
                Ok(list) if list.is_empty() => { div.empty {
                    strong { "No commands are installed" } "Channels can run programs that root installs in " (app.commands_dir.display()) " on every node."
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
                (form::error_summary(DELIVERY_SETTINGS, error)) (view.csrf())
                (delivery_fields(&delivery, input, error))
                div.tools { button.button.main disabled[!view.writable] { "Save settings" } }
            }
        } }
        }
    };
    Ok(view.render("Alerts", "Settings", &LiveUpdate::Refresh(0), &body))
}

fn command_row(command: &AlertCommand) -> Markup {
    let mark = match (command.error.is_empty(), command.channels.is_empty()) {
        (true, _) => "normal",
        (false, true) => "warning",
        (false, false) => "critical",
    };
    html! { tr {
        td.name { (command.name) @if !command.error.is_empty() { small { (command.error) } } }
        td { (labelled_badge(mark, &command.status)) }
        td {
            @if command.channels.is_empty() { span.muted { "no channel" } }
            @for (index, name) in command.channels.iter().enumerate() {
                @if index > 0 { ", " } a href={"/settings/channel?name=" (url_encode(name))} { (name) }
            }
        }
    } }
}

/// Renders the delivery settings. Those that few installations need are collapsed until one of them is set or
/// rejected.
fn delivery_fields(delivery: &DeliverySettings, input: &SettingValues, error: &str) -> Markup {
    const OAUTH: &str = "OAuth 2.0 for SMTP";
    const OUTBOUND: &str = "Private certificate authority and HTTP proxy";
    let section = |name: &str| match name {
        _ if name.starts_with("oauth_") => OAUTH,
        _ if name.contains("proxy") || name == "ca_certificates" => OUTBOUND,
        _ => "",
    };
    let settings =
        |title: &'static str| DELIVERY_SETTINGS.iter().filter(move |setting| section(setting.name) == title);
    let fields = |title| html! { @for one in settings(title) { (form::field(one, &(one.get)(delivery), input, error)) } };
    let is_open = |title| !error.is_empty() || settings(title).any(|one| !(one.get)(delivery).is_empty());
    html! {
        (fields(""))
        @for title in [OAUTH, OUTBOUND] { details open[is_open(title)] { summary { (title) } (fields(title)) } }
    }
}

/// Renders a rule's priority as a status badge.
fn priority_badge(name: &'static str) -> Markup {
    labelled_badge(if ["critical", "warning", "normal"].contains(&name) { name } else { "not_init" }, name)
}

fn rule_row(rule: &RuleSettings) -> Markup {
    let scope = &rule.rule.scope;
    let all = |text: &str, all: &str| if text.is_empty() { all.to_owned() } else { ellipsize(text, 80) };
    let in_group = if rule.group.is_empty() { String::new() } else { format!(" in {}", rule.group) };
    let name = &rule.rule.template.name;
    html! { tr {
        td.name { a href={"/settings/rule?name=" (url_encode(name))} { (name) } @if rule.rule.disabled { small { "disabled" } }
            @if !rule.rule.description.is_empty() { small { (ellipsize(&rule.rule.description, 120)) } } }
        td { (all(&scope.modules, "all modules")) " on " (all(&scope.agents, "all agents")) (in_group) }
        td { (rule.rule.template.condition.format())
            @if let Condition::Invalid { reason, .. } = &rule.rule.template.condition { small { strong { "Never fires: " } (ellipsize(reason, 200)) } } }
        td { (priority_badge(rule.rule.priority_name())) }
        td { (format_rule_channels(&rule.recipients)) }
    } }
}

fn channel_row(view: &View, channel: &NotificationChannel, on_call: Option<OnCallShift>) -> Markup {
    // A webhook URL is a credential: anyone who knows it can post to the service.
    let to = redact_target(&channel.target);
    html! { tr {
        td.name { a href={"/settings/channel?name=" (url_encode(&channel.name))} { (channel.name) } small { (ellipsize(&to, 120)) } }
        td {
            @if channel.disabled { (labelled_badge("not_init", "disabled")) }
            @else if let Some(on_call) = on_call { "on call: " (on_call.channel.name) small { "until " (format_utc(on_call.until, "%a %d %b, %H:%M")) } }
        }
        @if view.may_change() { td.num { form method="post" action="/settings/channel" {
            (view.csrf()) input type="hidden" name="name" value=(channel.name);
            button.button name="order" value="test" disabled[!view.writable] { "Send test" }
        } } }
    } }
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    render_page(&view, &app, &SettingValues::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let (values, _) = form::changed_values(&input);
    Ok(match view.caller.execute(&app, &SetDelivery(values.clone())).await {
        Ok(result) => flash::redirect_after_save("/settings/alerts", &result),
        Err(error) => {
            (error.status, render_page(&view, &app, &values, &error.message).await?).into_response()
        }
    })
}

/// Handles the setup form on a new cluster's Problems page: sets up alerting and sends a test notification.
pub(crate) async fn setup(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(mut input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    input.remove("csrf");
    view.caller.execute(&app, &setup_command(input)).await?;
    view.caller
        .for_operation(&TEST)?
        .execute(&app, &TestChannels { channel: String::new(), now_ms: app.now_ms() })
        .await?;
    Ok(flash::redirect_with("/notifications", "tested"))
}

#[derive(Default, Deserialize)]
pub(crate) struct NameQuery {
    name: Option<String>,
}

/// The edit form of a named object: a rule, a channel or a compound alert.
struct ObjectForm<'a, T: 'static> {
    title: &'a str,
    action: &'a str,
    name: &'a str,
    settings: &'static [elpis_monitor::setting::Setting<T>],
    object: &'a T,
    input: &'a SettingValues,
    error: &'a str,
}

impl<T> ObjectForm<'_, T> {
    fn render(&self, view: &View) -> Response {
        let is_new = self.name.is_empty();
        let heading = if is_new { format!("New {}", self.title) } else { self.name.to_owned() };
        let input = self.input.get("name").map_or(self.name, String::as_str);
        let body = html! {
            nav.crumbs aria-label="Breadcrumb" { a href="/settings" { "Settings" } " / " a href="/settings/alerts" { "Alerts" } }
            div.head { h1 { (heading) } }
            section.panel { form.pad method="post" action=(self.action) {
                (form::error_summary(self.settings, self.error)) (view.csrf())
                @if is_new { div.field { label for="name" { "Name" } input #name name="name" value=(input) maxlength="100" required autocomplete="disabled"; }
                    input type="hidden" name="create" value="yes"; }
                @else { input type="hidden" name="name" value=(self.name); }
                (form::fields(self.settings, self.object, self.input, self.error))
                div.tools {
                    button.button.main name="order" value="save" disabled[!view.writable] { "Save " (self.title) }
                    @if !is_new { button.button.danger.end name="order" value="delete" disabled[!view.writable] { "Delete " (self.title) } }
                }
            } }
        };
        view.render(&heading, "Settings", &LiveUpdate::Refresh(0), &body)
    }
}

#[derive(Clone, Copy)]
enum ObjectKind {
    Compound,
    Rule,
    Channel,
}

/// Renders the edit form for the object of this kind and name, or the form for a new one if no such object
/// exists.
async fn render_form(
    kind: ObjectKind,
    view: &View,
    app: &App,
    input: &SettingValues,
    (name, error): (&str, &str),
) -> Result<Response, ErrorPage> {
    Ok(match kind {
        ObjectKind::Compound => {
            let compounds = view.caller.store(app)?.compounds().await?;
            let compound = compounds.into_iter().find(|one| one.name == name);
            let name = if compound.is_some() { name } else { "" };
            let (object, title) = (&compound.unwrap_or_default(), "compound alert");
            ObjectForm {
                title,
                action: "/settings/compound",
                name,
                settings: COMPOUND_SETTINGS,
                object,
                input,
                error,
            }
            .render(view)
        }
        ObjectKind::Rule => {
            let rules = view.caller.store(app)?.rules().await?;
            let rule = rules.into_iter().find(|rule| rule.rule.template.name == name);
            let name = if rule.is_some() { name } else { "" };
            let object = &rule.unwrap_or_default();
            ObjectForm {
                title: "rule",
                action: "/settings/rule",
                name,
                settings: RULE_SETTINGS,
                object,
                input,
                error,
            }
            .render(view)
        }
        ObjectKind::Channel => {
            let channels = view.caller.channels(app).await?;
            let channel = channels.iter().find(|channel| channel.name == name);
            let object = &channel.map(|channel| channel.settings(&channels)).unwrap_or_default();
            let name = if channel.is_some() { name } else { "" };
            ObjectForm {
                title: "channel",
                action: "/settings/channel",
                name,
                settings: CHANNEL_SETTINGS,
                object,
                input,
                error,
            }
            .render(view)
        }
    })
}

/// Returns whether an object of this kind has the name, ignoring case as the store's commands do.
async fn exists(kind: ObjectKind, view: &View, app: &App, name: &str) -> Result<bool, ErrorPage> {
    let store = view.caller.store(app)?;
    let names: Vec<String> = match kind {
        ObjectKind::Compound => store.compounds().await?.into_iter().map(|one| one.name).collect(),
        ObjectKind::Rule => store.rules().await?.into_iter().map(|one| one.rule.template.name).collect(),
        ObjectKind::Channel => store.channels().await?.into_iter().map(|one| one.name).collect(),
    };
    Ok(names.iter().any(|other| other.to_lowercase() == name.trim().to_lowercase()))
}

async fn save(kind: ObjectKind, view: &View, app: &App, input: SettingValues) -> Result<Response, ErrorPage> {
    let name = input.get("name").cloned().unwrap_or_default();
    let (values, _) = form::changed_values(&input);
    let caller = &view.caller;
    if input.contains_key("create") && exists(kind, view, app, &name).await? {
        let error = format!(
            "The name {:?} is already in use. Choose another, or edit the existing entry.",
            name.trim()
        );
        let form = render_form(kind, view, app, &input, ("", &error)).await?;
        return Ok((axum::http::StatusCode::CONFLICT, form).into_response());
    }
    let result = match kind {
        ObjectKind::Compound if caller.performs(&DELETE_COMPOUND) => {
            caller.execute_delete(app, &DeleteCompound(name.clone())).await.map(|()| "deleted")
        }
        ObjectKind::Rule if caller.performs(&DELETE_RULE) => {
            caller.execute_delete(app, &DeleteRule(name.clone())).await.map(|()| "deleted")
        }
        ObjectKind::Channel if caller.performs(&DELETE_CHANNEL) => {
            caller.execute_delete(app, &DeleteChannel(name.clone())).await.map(|()| "deleted")
        }
        ObjectKind::Channel if caller.performs(&TEST) => {
            caller.execute(app, &TestChannels { channel: name, now_ms: app.now_ms() }).await?;
            return Ok(flash::redirect_with("/notifications", "tested"));
        }
        ObjectKind::Compound => {
            caller.execute(app, &PutCompound { name: name.clone(), values }).await.map(|_| "saved")
        }
        ObjectKind::Rule => {
            match service::save_rule(caller, app, &PutRule { name: name.clone(), values }).await {
                Ok(saved) => return Ok(flash::redirect_saved(view, "/settings/alerts", saved.summary())),
                Err(error) => Err(error),
            }
        }
        ObjectKind::Channel => match caller.execute(app, &PutChannel { name: name.clone(), values }).await {
            Ok(saved) => return Ok(flash::redirect_saved(view, "/settings/alerts", saved.summary())),
            Err(error) => Err(error),
        },
    };
    Ok(match result {
        Ok(flash_key) => flash::redirect_with("/settings/alerts", flash_key),
        Err(error) => {
            let form = render_form(kind, view, app, &input, (&name, &error.message)).await?;
            (error.status, form).into_response()
        }
    })
}

pub(crate) async fn compound(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<NameQuery>,
) -> Result<Response, ErrorPage> {
    render_form(
        ObjectKind::Compound,
        &view,
        &app,
        &SettingValues::new(),
        (&query.name.unwrap_or_default(), ""),
    )
    .await
}

pub(crate) async fn rule(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<NameQuery>,
) -> Result<Response, ErrorPage> {
    render_form(ObjectKind::Rule, &view, &app, &SettingValues::new(), (&query.name.unwrap_or_default(), ""))
        .await
}

pub(crate) async fn channel(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<NameQuery>,
) -> Result<Response, ErrorPage> {
    render_form(
        ObjectKind::Channel,
        &view,
        &app,
        &SettingValues::new(),
        (&query.name.unwrap_or_default(), ""),
    )
    .await
}

pub(crate) async fn set_compound(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    save(ObjectKind::Compound, &view, &app, input).await
}

pub(crate) async fn set_rule(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    save(ObjectKind::Rule, &view, &app, input).await
}

pub(crate) async fn set_channel(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    save(ObjectKind::Channel, &view, &app, input).await
}
