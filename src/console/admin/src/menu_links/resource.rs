//! Menu links as a resource.

use super::{DELETE, LIST, PAGE, SET};
use bytes::Bytes;
use elpis_api::menu_links as api;
use elpis_console_core::app::App;
use elpis_console_core::auth::menu_links;
use elpis_console_core::config::{Exporter, Object};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::resource::{self, Description, Operations, Resource, Routes, Save};
use elpis_console_core::ui::list::Column;
use elpis_console_core::ui::{View, ellipsize};
use elpis_i18n::{countable, html, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::Setting;
use elpis_store::menu_links::{MenuLink, parse_url};
use elpis_store::record::{DeleteRecord, Record, SaveRecord};
use elpis_store::{AnyCommand, ScopedStore};

pub(super) struct MenuLinks;

impl Resource for MenuLinks {
    type Row = MenuLink;
    type Object = MenuLink;
    type Response = api::MenuLink;

    const DESCRIPTION: Description = Description {
        short_noun: countable("link"),
        subtitle: "shown to all users",
        purpose: "Add a link to your wiki, ticket system or another website.",
        name_hint: "The label in the menu. An existing link with this name gets the new URL.",
        deletion: "It is removed from the menu of all users.",
        ..Description::new(countable("menu link"), "Menu links")
    };
    const OPERATIONS: Operations = Operations { list: &LIST, add: &SET, set: &SET, delete: &DELETE };
    const ROUTES: Routes =
        Routes::new(PAGE, PAGE, "/settings/menu-links/{name}/edit", "/settings/menu-links/{name}/delete")
            .for_editors();
    const SETTINGS: &'static [Setting<MenuLink>] = MenuLink::SETTINGS;

    async fn load(store: &ScopedStore) -> Result<Vec<MenuLink>, ApiError> {
        Ok(store.records().await?)
    }

    fn parts(row: &MenuLink) -> (&str, &MenuLink) {
        (&row.name, row)
    }

    fn describe(row: &MenuLink, _: &App) -> api::MenuLink {
        api::MenuLink { name: row.name.clone(), url: row.url.clone() }
    }

    fn columns(_: &View) -> Vec<Column<'_, api::MenuLink>> {
        let url = |link: &api::MenuLink| {
            html! { (ellipsize(&link.url, 120)) @if parse_url(&link.url).is_err() { span.under-line { "Not valid, and not shown in the menu." } } }
        };
        vec![
            Column::new("name", tr("Name"), |link: &api::MenuLink| link.name.clone()).primary(),
            Column::new("url", "URL", |link: &api::MenuLink| link.url.clone()).markup(url).class("text"),
        ]
    }

    fn save_command(save: Save) -> Result<AnyCommand, ApiError> {
        Ok(SaveRecord::<MenuLink>::new(&save.key, save.values, save.mode).into())
    }

    fn delete_command(key: String) -> AnyCommand {
        DeleteRecord::<MenuLink>::new(key).into()
    }

    fn parse_request(body: &Bytes) -> Result<SettingValues, ApiError> {
        resource::api::parse_typed::<api::SetMenuLinkRequest>(body)
    }

    async fn changed(app: &App) {
        menu_links::refresh(app).await;
    }

    fn export(exporter: &mut Exporter, name: &str, link: &MenuLink) -> Option<Object> {
        // An invalid URL is reported as omitted, and the link cannot be applied without it.
        let item = exporter.settings(&["menu link", name], Self::SETTINGS, link, &MenuLink::default());
        Some(item).filter(|item| !item.is_empty())
    }
}
