//! The page of a site, with its pollers.

use super::api::issue_token;
use super::resource::{Sites, site_path, state_badge};
use crate::enrollment::parse_server;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use elpis_api::sites::SitePoller;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::resource::{Resource, find};
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::format::with_code;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, flash, url_encode};
use elpis_i18n::{html, localize_quoting, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::format::format_size;
use elpis_reports::labels::group_label;
use elpis_store::sites::RevokePoller;
use maud::Html;

fn page_path(site: &str) -> String {
    format!("{}/pollers", site_path(site))
}

fn revocation_path(site: &str, poller: &str) -> String {
    format!("{}/{}/revoke", page_path(site), url_encode(poller))
}

fn poller_panel(view: &View, site: &str, poller: &SitePoller) -> Html {
    html! { section.panel {
        header {
            h2 { (poller.name) }
            @if view.caller.may_in_all_groups(&super::REVOKE) {
                div.tools.end { a.button href=(revocation_path(site, &poller.name)) data-dialog { "Revoke…" } }
            }
        }
        dl.facts.pad {
            dt { "Status" } dd { (state_badge(&poller.state)) " " (with_code(&localize_quoting(&poller.problem))) }
            dt { "Last seen" } dd { @if poller.last_seen == 0 { "never" } @else { (view.relative_time(poller.last_seen)) " ago" } }
            @if poller.last_seen > 0 {
                dt { "Address" } dd { (poller.address) }
                dt { "Node" } dd { (poller.node) }
                dt { "Version" } dd { a href={"/agents/versions?q=" (url_encode(site))} { (poller.version) } }
                dt { "Checks" } dd { (poller.checks) }
                dt { "Runs plugins" } dd { @if poller.runs_plugins { "yes" } @else { "no" } }
                dt { "Buffered results" } dd { (format_size(poller.buffered_bytes as f64)) }
            }
        }
    } }
}

pub(super) async fn show(view: View, Path(name): Path<String>) -> Result<Response, ErrorPage> {
    let site = Sites::describe(&find::<Sites>(&view.caller, &name).await?, view.app());
    let path = site_path(&site.name);
    let body = html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/sites" { "Sites" } }
        div.head {
            h1 { (site.name) } span.sub { (site.description) }
            @if view.caller.may_in_all_groups(&super::SET) { div.tools.end {
                form method="post" action={(path) "/token"} {
                    (view.csrf()) button.button.main disabled[!view.writable] { "Add a poller" }
                }
                a.button href={(path) "/edit"} { "Edit" }
                a.button href={(path) "/delete"} data-dialog { "Delete…" }
            } }
        }
        section.panel { dl.facts.pad {
            dt { "Status" } dd { (state_badge(&site.state)) " " (with_code(&localize_quoting(&site.problem))) }
            @if !site.group.is_empty() { dt { "Group" } dd { (group_label(&site.group)) } }
            dt { "Agents" } dd { (site.agents) }
        } }
        @for poller in &site.pollers { (poller_panel(&view, &site.name, poller)) }
    };
    Ok(view.render(&tr!("Site {}", site.name), &LiveUpdate::Refresh(Sites::DESCRIPTION.refresh_s), &body))
}

/// Renders the command, if there is one, and the form that replaces it with one for another address.
fn render_command(view: &View, name: &str, command: Option<&str>, form: &FormState) -> Response {
    let title = tr!("Add a poller to {name}");
    let body = html! { form.panel.sheet method="post" action={(site_path(name)) "/token"} {
        header { h1 { (title) } }
        div.pad {
            (view.csrf())
            @if let Some(command) = command {
                p { "Run this command on a Debian machine in the site. With two pollers, each takes over from the other." }
                p { code.command #install-command { (command) } }
                p { "The command is secret, works for 24 hours, and is shown only now. It replaces the site's previous one." }
            }
            (form.with_summary(&html! {
                (form.field("server", tr("Cluster address")).hint(tr("The host name or IP address at which the machines reach this console, optionally with :PORT.")).required().text())
            }))
            div.tools {
                a.button.main href=(page_path(name)) { "Back to the site" }
                button.button disabled[!view.writable] { "Replace command" }
            }
        }
    } };
    view.render(&title, &LiveUpdate::Refresh(0), &body)
}

/// Replaces a site's token, and returns the page with its command.
pub(super) async fn command_page(view: &View, site: &str, server: &str) -> Result<Response, ApiError> {
    let token = issue_token(&view.caller, site.to_owned(), server).await?;
    let mut form = FormState::default();
    form.set("server", token.server.as_str());
    Ok(render_command(view, &token.name, Some(token.command.as_str()), &form))
}

pub(super) async fn create_token(
    view: View,
    Path(name): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let form = FormState::new(input);
    let server = form.get("server").trim().to_owned();
    if !server.is_empty()
        && let Err(error) = parse_server(&server)
    {
        return Ok(
            (error.status, render_command(&view, &name, None, &form.with_errors(&error))).into_response()
        );
    }
    Ok(command_page(&view, &name, &server).await?)
}

pub(super) async fn confirm_revocation(
    view: View,
    Path((site, poller)): Path<(String, String)>,
) -> Result<Response, ErrorPage> {
    let (row, _) = find::<Sites>(&view.caller, &site).await?;
    if row.pollers.iter().all(|one| one.name != poller) {
        return Err(ApiError::not_found(format!("The site has no poller {poller:?}.")).into());
    }
    let title = tr!("Revoke the poller {poller}?");
    let body = html! {
        form.panel.sheet method="post" action=(revocation_path(&site, &poller)) aria-labelledby="sheet-title" {
            header { h1 #sheet-title { (title) } }
            div.pad {
                (view.csrf())
                p { "It will be disconnected, and will delete its checks. If it was compromised, also change the credentials of the site's checks." }
                div.tools {
                    button.button.danger disabled[!view.writable] { "Revoke poller" }
                    a.button.quiet href=(page_path(&site)) data-close { "Cancel" }
                }
            }
        }
    };
    Ok(view.render(&title, &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn revoke(
    view: View,
    Path((site, poller)): Path<(String, String)>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    let back = page_path(&site);
    view.caller.execute(&RevokePoller { site, poller }).await?;
    Ok(flash::redirect_with_text(&view, &back, tr("Poller revoked.")))
}
