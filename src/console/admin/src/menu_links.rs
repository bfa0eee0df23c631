//! Links to other websites, which administrators add to the console's menu. The layout renders them from
//! [`MenuLinkCache`](elpis_console_core::auth::menu_links::MenuLinkCache).

mod api;
mod config;
mod page;
mod service;

use elpis_access::Permission::{ManageCluster, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::menu_links::{MenuLink, SetMenuLinkRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::menu::{Menu, MenuEntry, Topic};

const PAGE: &str = "/settings/menu-links";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/menu-links", &SET, get(page::show)),
        page!("/settings/menu-links/{name}/edit", &SET, get(page::edit)),
        page!("/settings/menu-links/{name}/delete", &DELETE, get(page::confirm_deletion)),
    ],
    forms: &[
        page!("/settings/menu-links", &SET, post(page::set)),
        page!("/settings/menu-links/{name}/delete", &DELETE, post(page::delete)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::System), 7, PAGE, "Menu links")
        .with_summary("links to your wiki, ticket system or other websites")],
    manual: "how-to/news-and-links#menu-links",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the link, which is its label")]
}

operations! {
    LIST = op!("menu-link list", GET "/api/v1/menu-links", View, api::list, NO_PARAMS,
        "List the links in the console's menu")
        .query::<PageQuery>().response::<Vec<MenuLink>>();
    SET = op!("menu-link set", PUT "/api/v1/menu-links/{name}", ManageCluster, api::set, name_in_path,
        "Add a link to the menu of all users, or change its URL")
        .body::<SetMenuLinkRequest>().response::<Changes>();
    DELETE = op!("menu-link delete", DELETE "/api/v1/menu-links/{name}", ManageCluster, api::delete, name_in_path,
        "Delete a link from the menu")
        .response::<Deleted>();
}
