//! News: short announcements that administrators post on the start page.

mod api;
mod config;
mod page;
mod service;
pub mod start_page;

use elpis_access::Permission::{ManageCluster, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::news::{NewsItem, SaveNewsRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::menu::{Menu, MenuEntry, Topic};

const PAGE: &str = "/settings/news";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/news", &ADD, get(page::show)),
        page!("/settings/news/{id}/edit", &SET, get(page::edit)),
        page!("/settings/news/{id}/delete", &DELETE, get(page::confirm_deletion)),
    ],
    forms: &[
        page!("/settings/news", &ADD, post(page::add)),
        page!("/settings/news/{id}/edit", &SET, post(page::set)),
        page!("/settings/news/{id}/delete", &DELETE, post(page::delete)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::System), 6, PAGE, "News")
        .with_summary("announcements on the start page")],
    manual: "how-to/news-and-links#news",
    ..Feature::EMPTY
};

fn id_in_path() -> Vec<Field> {
    vec![path("id", "ID of the news item")]
}

operations! {
    LIST = op!("news list", GET "/api/v1/news", View, api::list, NO_PARAMS,
        "List the news items, including expired ones, newest first")
        .query::<PageQuery>().response::<Vec<NewsItem>>();
    ADD = op!("news add", POST "/api/v1/news", ManageCluster, api::add, NO_PARAMS,
        "Post a news item on the start page of all users")
        .body::<SaveNewsRequest>().response::<Changes>();
    SET = op!("news set", PATCH "/api/v1/news/{id}", ManageCluster, api::set, id_in_path,
        "Change a news item")
        .body::<SaveNewsRequest>().response::<Changes>();
    DELETE = op!("news delete", DELETE "/api/v1/news/{id}", ManageCluster, api::delete, id_in_path,
        "Delete a news item")
        .response::<Deleted>();
}
