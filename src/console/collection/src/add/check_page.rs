//! The form for one check, with a test run.

use super::{PAGE, check_fields, recipients, series_picker};
use crate::checks::agent::AgentIndex;
use crate::checks::line::{DOCUMENTS, Kind, URL};
use crate::checks::service::{ParsedChecks, add_parsed, parse_request, parse_requests};
use crate::checks::{TEST, test_run};
use crate::held_secrets;
use crate::mibs::names::OidResolver;
use crate::placement;
use crate::sites::vantage;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use elpis_api::checks::{AddCheckRequest, CheckTest};
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{ACTION_FIELD, FormState, Picker, preview_region};
use elpis_console_core::ui::format::{emphasized_badge, state_label};
use elpis_console_core::ui::layout::View;
use elpis_console_core::ui::{ErrorPage, url_encode};
use elpis_i18n::{html, localize, tr};
use elpis_monitor::check::definition;
use elpis_monitor::setting::Invalid;
use elpis_monitor::site::qualify;
use elpis_monitor::stored_text::localize_remark;
use elpis_monitor::{Module, ModuleId, SettingValues, ValueKind};
use elpis_store::ScopedStore;
use maud::Html;

const DEFAULT_INTERVAL_S: u32 = 60;
/// The hidden field that names the agent whose creation the page has announced.
const ANNOUNCED_AGENT_FIELD: &str = "new_agent";

/// Shows the form with the default interval.
pub(super) async fn show(view: &View, mut form: FormState, outcome: Html) -> Result<Response, ApiError> {
    form.set_duration("interval", DEFAULT_INTERVAL_S);
    Box::pin(render(view, form, outcome)).await
}

/// Shows the fields of a kind of check for an agent. Either may be empty.
pub(super) async fn show_empty(view: &View, kind: &str, agent: &str) -> Result<Response, ApiError> {
    let mut form = FormState::default();
    form.set("type", if kind.is_empty() { URL } else { kind });
    form.set("agent", agent);
    if !agent.is_empty()
        && let Some(row) = view.store()?.resolve_agent(agent, view.now).await?
    {
        if let Some(kind) = check_fields::kind(&form) {
            check_fields::set_target(&mut form, &kind, &row.agent.address, 0);
        }
        form.set("agent", row.agent.name);
        form.set("group", row.group);
    }
    show(view, form, html! {}).await
}

/// Shows the fields for a URL or a port, with a proposed group and the result of a test run.
pub(super) async fn show_tested(view: &View, line: &str, site: &str) -> Result<Response, ApiError> {
    let (store, mut form) = (view.store()?, FormState::default());
    let module = definition::parse(line, None, 0).map_err(|why| Invalid::field("target", why))?;
    check_fields::edit_as_fields(&mut form, line, &module);
    let host = module.check.map(|check| check.target).unwrap_or_default();
    let (groups, agents) =
        (placement::writable_groups(&view.caller, &store).await?, store.agents(view.now).await?);
    let same: Vec<_> = agents
        .iter()
        .filter(|row| {
            placement::is_same_host(&row.agent.address, &host) && view.may_in(&TEST, row.agent.group)
        })
        .collect();
    let sites = store
        .sites_of_agents(&Vec::from_iter(same.iter().map(|row| (row.agent.id, row.agent.group))))
        .await?;
    let known =
        Vec::from_iter(same.into_iter().zip(sites).filter(|(_, own)| own == site).map(|(row, _)| row));
    form.set("site", site);
    if let [row] = known[..] {
        form.set("agent", &row.agent.name);
        form.set("group", &row.group);
    } else if site.is_empty() {
        let usual = if form.get("type") == URL { "Web" } else { "Servers" };
        form.set("agent", &host);
        form.set("group", placement::propose(&groups, &agents, &host, usual));
    }
    let request = AddCheckRequest {
        check: line.to_owned(),
        agent: optional(&form, "agent"),
        site: optional(&form, "site"),
        ..AddCheckRequest::default()
    };
    let outcome = Box::pin(test(view, &parse_requests(&store, vec![request]).await?, (site, ""))).await?;
    show(view, form, outcome).await
}

pub(super) async fn submit(
    view: View,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let (store, mut form) = (view.store()?, FormState::new(input));
    held_secrets::restore(&mut form, &check_fields::secret_fields(), view.caller.name());
    series_picker::add_to_definition(&mut form);
    let (parsed, action) = (parse_definition(&store, &form).await?, form.get(ACTION_FIELD).to_owned());
    let is_type_changed = check_fields::kind(&form).is_some_and(|kind| kind.keyword != form.get("type"));
    let mut outcome = Ok(html! {});
    match (action.as_str(), parsed) {
        (_, parsed) if is_type_changed => {
            form = check_fields::change_type(&form, parsed.as_ref().ok().map(|(_, module)| module));
        }
        ("preview" | "reload", _) => {}
        ("text", _) => check_fields::edit_as_text(&mut form),
        ("fields", Ok((request, module))) => check_fields::edit_as_fields(&mut form, &request.check, &module),
        ("fields", Err(_)) if !form.get("check").contains(' ') => {
            form.set("type", Kind::named(form.get("check")).map_or(URL, |kind| kind.keyword));
        }
        (_, parsed) => {
            match Box::pin(read_checks(&store, &mut form, parsed.map(|(request, _)| request))).await {
                Ok(checks) if view.caller.performs(&TEST) => {
                    outcome = Box::pin(test(&view, &checks, (form.get("site"), form.get("group")))).await;
                }
                Ok(checks) => match Box::pin(add(&view, &form, &checks)).await {
                    Ok(response) => return Ok(response),
                    Err(error) => outcome = Err(error),
                },
                Err(error) => outcome = Err(error),
            }
        }
    }
    let (status, form, outcome) = match outcome {
        Ok(outcome) => (StatusCode::OK, form, outcome),
        Err(error) => (error.status, form.with_errors(&error), html! {}),
    };
    Ok((status, Box::pin(render(&view, form, outcome)).await?).into_response())
}

fn optional(form: &FormState, name: &str) -> Option<String> {
    Some(form.get(name).to_owned()).filter(|value| !value.is_empty())
}

/// Parses the fields that define the check. The inner error is a mistake in them.
async fn parse_definition(
    store: &ScopedStore,
    form: &FormState,
) -> Result<Result<(AddCheckRequest, Module), Invalid>, ApiError> {
    let mut request = AddCheckRequest {
        // An invalid name is reported at its own field.
        name: optional(form, "name").filter(|name| definition::check_name(name).is_ok()),
        script: optional(form, "script"),
        ca: optional(form, "ca"),
        ..AddCheckRequest::default()
    };
    match check_fields::line(form) {
        Ok(line) => request.check = line,
        Err(why) => return Ok(Err(why)),
    }
    let resolved = OidResolver::new(store).resolve_definition(&mut request.check).await?;
    Ok(resolved
        .map_err(Invalid::from)
        .and_then(|()| parse_request(&request, 0))
        .map(|module| (request, module)))
}

/// Validates all fields, and returns the check with those that accompany it. Errors are also recorded in `form`.
async fn read_checks(
    store: &ScopedStore,
    form: &mut FormState,
    request: Result<AddCheckRequest, Invalid>,
) -> Result<ParsedChecks, ApiError> {
    match &request {
        Err(why)
            if check_fields::kind(form).is_some()
                || why.0.first().is_some_and(|first| DOCUMENTS.contains(&first.field.as_str())) =>
        {
            form.add_errors(why.clone());
        }
        Err(why) => form.add_error("check", &why.to_string()),
        Ok(_) => {}
    }
    if let Some(name) = optional(form, "name") {
        form.check("name", definition::check_name(&name));
    }
    let interval_s =
        optional(form, "interval").and_then(|_| form.duration("interval", 1..=definition::MAX_INTERVAL_S));
    let request = request.ok().filter(|_| form.is_valid()).ok_or_else(|| ApiError::bad_request(""))?;
    let request = AddCheckRequest {
        agent: optional(form, "agent"),
        site: optional(form, "site"),
        interval_s: interval_s.into(),
        ..request
    };
    // The definition is valid, so only its agent can be wrong.
    let (mut checks, missing) =
        parse_requests(store, vec![request]).await.map_err(|error| match error.status.is_client_error() {
            true => Invalid::field("agent", error.message).into(),
            false => error,
        })?;
    for (index, new) in checks.iter_mut().enumerate() {
        check_fields::complete(form, &mut new.module, index > 0)?;
    }
    Ok((checks, missing))
}

async fn add(view: &View, form: &FormState, checks: &ParsedChecks) -> Result<Response, ApiError> {
    if checks.1.iter().any(|(name, agent)| agent.may_be_mistyped() && name != form.get(ANNOUNCED_AGENT_FIELD))
    {
        let why = "no agent has this name; correct it, or select Add check again to create the agent";
        return Err(ApiError::field("agent", why).with_status(StatusCode::CONFLICT));
    }
    let added =
        add_parsed(&view.caller, checks, (form.get("group"), &vantage::parse(Some(form.get("site")))?))
            .await?;
    if added.new && !added.url.is_empty() {
        crate::push::page::url_page(view, ModuleId(added.id), &added.url).await
    } else if added.new || !added.also_added.is_empty() {
        Ok(Redirect::to(&format!("/agents/{}", url_encode(&added.agent))).into_response())
    } else {
        let why = format!("{} already has this check, which was not changed", added.agent);
        Err(ApiError::field("name", why).with_status(StatusCode::CONFLICT))
    }
}

fn summary(module: &Module, test: &CheckTest) -> String {
    match &test.value {
        Some(value) if test.error.is_empty() && module.module_type.kind() == ValueKind::Numeric => {
            module.display_value(value)
        }
        Some(_) if test.error.is_empty() && module.is_text() => test.summary.clone(),
        _ => localize_remark(&test.summary, module.module_type.runs_plugin()),
    }
}

/// Runs a check and, if it succeeds, those that accompany it.
async fn test(
    view: &View,
    (checks, missing): &ParsedChecks,
    (site, group): (&str, &str),
) -> Result<Html, ApiError> {
    let (caller, mut companions) = (view.caller.for_operation(&TEST)?, Vec::new());
    let agent = checks.first().and_then(|new| new.agent.as_deref()).unwrap_or_default();
    let site = vantage::site_of_form(&caller, site, agent, group).await?;
    let test = test_run::run_parsed(&caller, checks.first(), missing, &site).await?;
    if test.status == "normal" {
        for new in checks.iter().skip(1) {
            companions.push((&new.module, test_run::run_parsed(&caller, Some(new), missing, &site).await?));
        }
    }
    Ok(html! {
        div.note.info[test.status == "normal"].bad[test.status != "normal"] {
            (emphasized_badge(&test.status, state_label(&test.status))) " · " strong { @if let Some(new) = checks.first() { (summary(&new.module, &test)) } }
            @for (module, one) in &companions { div {
                (emphasized_badge(&one.status, state_label(&one.status))) " · " strong { (summary(module, one)) } " · " (module.name)
            } }
            span.under-line {
                @if test.node.is_empty() { "The test took " (test.duration_ms) " ms." }
                @else { "The test took " (test.duration_ms) " ms on node " (test.node) "." }
                " Nothing was saved."
            }
            @if !test.pin_warning.is_empty() { span.under-line { strong { (localize(&test.pin_warning)) } } }
        }
        (series_picker::render(&test))
    })
}

/// Says which agent gets the check and who will be notified, as far as the fields are complete.
async fn consequences(
    view: &View,
    store: &ScopedStore,
    form: &FormState,
    groups: &[elpis_store::Group],
) -> Result<Html, ApiError> {
    let modules = match parse_definition(store, form).await? {
        Ok((request, module)) => {
            [vec![module.clone()], definition::companions(&request.check, &module)].concat()
        }
        Err(_) => Vec::new(),
    };
    let (key, agents) = (optional(form, "agent"), AgentIndex::new(store.agent_names().await?));
    let target = modules.first().and_then(|module| module.check.as_ref()).map(|check| check.target.as_str());
    let in_site = optional(form, "site").zip(target.filter(|target| !matches!(*target, "" | "auto")));
    let name =
        match (key.clone().or_else(|| in_site.map(|(site, target)| qualify(target, &site))), modules.first())
        {
            (key, Some(module)) => agents.resolve_for(key, module),
            (Some(key), None) => agents.resolve(key),
            (None, None) => return Ok(html! {}),
        };
    let name = match name {
        Ok(name) => name,
        Err(error) => {
            return Ok(
                html! { @if form.is_valid() { p.muted.sentence-case { (localize(&error.message)) "." } } },
            );
        }
    };
    let group_name = optional(form, "group").unwrap_or_else(|| placement::UNGROUPED.to_owned());
    let group = groups.iter().find(|group| group.name == group_name).or(groups.first());
    let notified = if modules.is_empty() {
        html! {}
    } else {
        recipients::render(view, store, (&name, group), &modules).await?
    };
    Ok(html! {
        @if agents.contains(&name) { p.muted { "The check will be added to the existing agent " (name) "." } } @else {
            p { (localize(&agents.missing(&name, key.is_some()).advance_notice())) }
            input type="hidden" name=(ANNOUNCED_AGENT_FIELD) value=(name);
        }
        (notified)
    })
}

async fn render(view: &View, mut form: FormState, outcome: Html) -> Result<Response, ApiError> {
    let store = view.store()?;
    let groups = placement::writable_groups(&view.caller, &store).await?;
    let consequences = consequences(view, &store, &form, &groups).await?;
    held_secrets::hold(&mut form, &check_fields::secret_fields(), view.caller.name())?;
    let (kind, is_push) = (check_fields::kind(&form), form.get("type") == "push");
    let name_hint = if form.get("type") == "plugin" {
        tr("Defaults to the plugin and its arguments, which viewers then see.")
    } else {
        tr("Defaults to its type and target.")
    };
    let interval_hint = if is_push {
        tr("How often the job runs, unless it has a schedule.")
    } else {
        tr("Leave empty for the agent's interval.")
    };
    let site =
        vantage::field(view, &form, tr("Its pollers run the check. A new agent joins the site's group."))
            .await?;
    let fields = html! {
        div #check-test role="status" { (outcome) }
        section.panel {
            div #check-definition .pad { (check_fields::render(&form)) }
            div.pad {
                div.cols.even {
                    (form.field("agent", tr("Agent")).hint(if is_push { tr("The machine that runs the job.") } else { tr("Defaults to the target's name.") }).picker(Picker::Agent))
                    (placement::field(&form, &groups))
                    (form.field("name", tr("Name of the check")).hint(name_hint).text())
                    (form.field("interval", tr("Interval")).hint(interval_hint).duration())
                    @if !is_push { (site) }
                }
                (preview_region("notified", &consequences))
                div.tools {
                    button.button.main disabled[!view.writable] { "Add check" }
                    @if !is_push { button.button name=(ACTION_FIELD) value="test" data-progress { "Test now" } }
                    @if kind.is_some() {
                        button.button.no-script name=(ACTION_FIELD) value="reload" formnovalidate { "Change type" }
                        button.button.quiet name=(ACTION_FIELD) value="text" formnovalidate { "Edit as text" }
                    } @else {
                        button.button.quiet name=(ACTION_FIELD) value="fields" formnovalidate { "Edit as fields" }
                    }
                    a.button.quiet href=(PAGE) { "Cancel" }
                    span #add-progress .muted role="status" {}
                }
            }
        }
    };
    let content = html! { form method="post" action="/checks/add" data-live-preview { (view.csrf()) (form.with_summary(&fields)) } };
    Ok(super::render(view, tr("Add a check"), "", &content))
}
