//! News items as a resource.

use super::{ADD, DELETE, LIST, PAGE, SET};
use bytes::Bytes;
use elpis_api::news as api;
use elpis_console_core::app::App;
use elpis_console_core::config::{Exporter, Object};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::resource::{self, Description, Operations, Resource, Routes, Save};
use elpis_console_core::ui::list::Column;
use elpis_console_core::ui::{View, ellipsize};
use elpis_i18n::{countable, html, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::Setting;
use elpis_store::news::NewsItem;
use elpis_store::record::{DeleteRecord, Record, SaveRecord};
use elpis_store::{AnyCommand, ScopedStore};

pub(super) struct News;

impl Resource for News {
    type Row = NewsItem;
    type Object = NewsItem;
    type Response = api::NewsItem;

    const DESCRIPTION: Description = Description {
        subtitle: "shown to all users on the Problems page",
        purpose: "Post an item to announce maintenance or a change to all users.",
        deletion: "It is removed from the start page of all users.",
        name_key: "title",
        is_newest_first: true,
        ..Description::new(countable("news item"), "News")
    };
    const OPERATIONS: Operations = Operations { list: &LIST, add: &ADD, set: &SET, delete: &DELETE };
    const ROUTES: Routes =
        Routes::new(PAGE, PAGE, "/settings/news/{id}/edit", "/settings/news/{id}/delete").for_editors();
    const SETTINGS: &'static [Setting<NewsItem>] = NewsItem::SETTINGS;

    async fn load(store: &ScopedStore) -> Result<Vec<NewsItem>, ApiError> {
        Ok(store.records().await?)
    }

    fn parts(row: &NewsItem) -> (&str, &NewsItem) {
        (&row.title, row)
    }

    fn key(row: &NewsItem) -> String {
        row.id.to_string()
    }

    fn describe(row: &NewsItem, app: &App) -> api::NewsItem {
        let NewsItem { id, title, text, posted_at, expires_at } = row.clone();
        let (expires_at, expired) = (Some(expires_at).filter(|at| *at != 0), row.is_expired(app.now()));
        api::NewsItem { id, title, text, posted_at, expires_at, expired }
    }

    fn columns(view: &View) -> Vec<Column<'_, api::NewsItem>> {
        let expiry = |item: &api::NewsItem| match item.expires_at {
            Some(at) => {
                html! { @if item.expired { "Expired " (view.timestamp(at)) } @else { "Until " (view.timestamp(at)) } }
            }
            None => html! { "Does not expire" },
        };
        vec![
            Column::new("title", tr("Title"), |item: &api::NewsItem| item.title.clone()).primary(),
            Column::new("text", tr("Text"), |item: &api::NewsItem| item.text.clone())
                .markup(|item| html! { (ellipsize(&item.text, 120)) })
                .class("text"),
            Column::new("posted", tr("Posted"), |item: &api::NewsItem| view.export_time(item.posted_at))
                .markup(|item| view.timestamp(item.posted_at))
                .hide_on_phone(),
            Column::new("expires", tr("Expiry"), |item: &api::NewsItem| {
                view.export_time(item.expires_at.unwrap_or(0))
            })
            .markup(expiry),
        ]
    }

    fn save_command(save: Save) -> Result<AnyCommand, ApiError> {
        Ok(SaveRecord::<NewsItem>::new(&save.key, save.values, save.mode).into())
    }

    fn delete_command(key: String) -> AnyCommand {
        DeleteRecord::<NewsItem>::new(key).into()
    }

    fn parse_request(body: &Bytes) -> Result<SettingValues, ApiError> {
        resource::api::parse_typed::<api::SaveNewsRequest>(body)
    }

    fn export(_: &mut Exporter, _: &str, item: &NewsItem) -> Option<Object> {
        Some(Self::SETTINGS.iter().map(|one| (one.name.to_owned(), (one.get)(item).into())).collect())
    }
}
