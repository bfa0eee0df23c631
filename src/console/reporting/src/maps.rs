//! Custom maps, and the network map that is laid out from the agents' parents.

mod api;
mod config;
mod drawing;
mod editor;
mod item_form;
mod links;
mod network;
mod network_page;
mod page;
mod service;
mod settings_page;
mod status;

pub use config::omit_backgrounds;
pub(crate) use page::{render_embedded, render_shared};

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::maps::{Map, MapBackground, MapItemRequest, NetworkMapAgent, SaveMapRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{delete_by_api, delete_by_form};
use elpis_store::maps::DeleteMap;

const PAGE: &str = "/maps";
/// Interval of live updates, in seconds.
pub(crate) const REFRESH_S: u32 = 10;
/// Maximum size of a request with an image, in bytes. It allows for Base64.
const MAX_UPLOAD_BYTES: usize = elpis_store::maps::MAX_IMAGE_BYTES / 2 * 3;
/// The start of the query string with which a share link requests a map's background image. A URL that consists of
/// only a query keeps the token out of the page. On a dashboard, the map's ID and a hyphen follow.
pub(crate) const BACKGROUND_QUERY: &str = "background=";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/maps", &LIST, get(page::list)),
        page!("/network-map", &NETWORK, get(network_page::show)),
        page!("/maps/new", &ADD, get(settings_page::new)),
        page!("/maps/{id}", &SHOW, get(page::show)),
        page!("/maps/{id}/background", &SHOW, get(page::background)),
        page!("/maps/{id}/edit", &SET_ITEM, get(editor::show)),
        page!("/maps/{id}/items/{item}", &SET_ITEM, get(editor::show_item)),
        page!("/maps/{id}/settings", &SET, get(settings_page::show)),
        page!("/maps/{id}/delete", &DELETE, get(settings_page::confirm_deletion)),
    ],
    forms: &[
        page!("/maps/new", &ADD, post(settings_page::add)),
        page!("/maps/{id}/settings", &SET, post(settings_page::set)),
        page!("/maps/{id}/delete", &DELETE, post(delete_by_form(DeleteMap, PAGE))),
        page!(
            "/maps/{id}/background",
            &SET_BACKGROUND,
            post(settings_page::upload).layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES))
        ),
        page!("/maps/{id}/background/delete", &REMOVE_BACKGROUND, post(settings_page::remove_background)),
        page!("/maps/{id}/edit", &ADD_ITEM, post(editor::add_item)),
        page!("/maps/{id}/items/{item}", &SET_ITEM, post(editor::set_item)),
        page!("/maps/{id}/items/{item}/delete", &REMOVE_ITEM, post(editor::remove_item)),
    ],
    manual: "how-to/maps",
    ..Feature::EMPTY
};

fn page_url(id: u32) -> String {
    format!("{PAGE}/{id}")
}

const MAP_ID: Field = path("id", "Map ID");
const ID: fn() -> Vec<Field> = || vec![MAP_ID];
const ITEM_ID: fn() -> Vec<Field> = || vec![MAP_ID, path("item", "Item ID")];

operations! {
    LIST = op!("map list", GET "/api/v1/maps", View, api::list, NO_PARAMS,
        "List the custom maps with their items and statuses")
        .query::<PageQuery>().response::<Vec<Map>>()
        .cli(Cli::table(&["id", "name", "group", "status", "width", "height", "hidden_items"],
            "no maps; `elpis map add NAME --group GROUP` adds one"));
    SHOW = op!("map show", GET "/api/v1/maps/{id}", View, api::show, ID,
        "Show a map with its items and their statuses")
        .response::<Map>();
    NETWORK = op!("map network", GET "/api/v1/network-map", View, api::network, NO_PARAMS,
        "List the agents of the network map, each after its parent")
        .query::<PageQuery>().response::<Vec<NetworkMapAgent>>()
        .cli(Cli::table(&["id", "alias", "parent_id", "status", "descendants", "worst_status"], "no agents"));
    ADD = op!("map add", POST "/api/v1/maps", EditChecks, api::add, NO_PARAMS,
        "Add a map")
        .body::<SaveMapRequest>().response::<Changes>();
    SET = op!("map set", PATCH "/api/v1/maps/{id}", EditChecks, api::set, ID,
        "Change the name, group or size of a map, or replace its items")
        .body::<SaveMapRequest>().response::<Changes>();
    DELETE = op!("map delete", DELETE "/api/v1/maps/{id}", EditChecks, delete_by_api(DeleteMap), ID,
        "Delete a map. The objects that it shows are not affected")
        .response::<Deleted>()
        .cli(Cli::message("map {id} deleted"));
    ADD_ITEM = op!("map add-item", POST "/api/v1/maps/{id}/items", EditChecks, api::add_item, ID,
        "Add an agent, module, group, nested map, label or line to a map")
        .body::<MapItemRequest>().response::<Changes>();
    SET_ITEM = op!("map set-item", PATCH "/api/v1/maps/{id}/items/{item}", EditChecks, api::set_item, ITEM_ID,
        "Move an item of a map, change its label or icon, or change what a line shows")
        .body::<MapItemRequest>().response::<Changes>();
    REMOVE_ITEM = op!("map remove-item", DELETE "/api/v1/maps/{id}/items/{item}", EditChecks, api::remove_item, ITEM_ID,
        "Remove an item from a map")
        .response::<Changes>();
    SET_BACKGROUND = op!("map set-background", PUT "/api/v1/maps/{id}/background", EditChecks, api::set_background, ID,
        "Upload the background image of a map", false, |route| route.layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES)))
        .body::<MapBackground>().response::<Changes>();
    REMOVE_BACKGROUND = op!("map remove-background", DELETE "/api/v1/maps/{id}/background", EditChecks, api::remove_background, ID,
        "Remove the background image of a map")
        .response::<Changes>();
}
