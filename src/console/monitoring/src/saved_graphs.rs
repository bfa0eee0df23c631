//! Saved graphs: named lists of modules, which the `graphs` feature draws.

mod api;
mod config;
mod form_page;
mod page;
mod service;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::saved_graphs::{SaveGraphRequest, SavedGraph};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

const PAGE: &str = "/graphs";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/graphs", &LIST, get(page::list)),
        page!("/graphs/new", &ADD, get(form_page::new)),
        page!("/graphs/{id}", &SHOW, get(page::show)),
        page!("/graphs/{id}/edit", &SET, get(form_page::edit)),
        page!("/graphs/{id}/delete", &DELETE, get(page::confirm_deletion)),
    ],
    forms: &[
        page!("/graphs/new", &ADD, post(form_page::add)),
        page!("/graphs/{id}/edit", &SET, post(form_page::set)),
        page!("/graphs/{id}/delete", &DELETE, post(page::delete)),
    ],
    manual: "how-to/saved-graphs",
    ..Feature::EMPTY
};

fn id_in_path() -> Vec<Field> {
    vec![path("id", "ID of the saved graph")]
}

operations! {
    LIST = op!("graph list", GET "/api/v1/graphs", View, api::list, NO_PARAMS,
        "List the saved graphs with their modules")
        .query::<PageQuery>().response::<Vec<SavedGraph>>();
    SHOW = op!("graph show", GET "/api/v1/graphs/{id}", View, api::show, id_in_path,
        "Show a saved graph with its modules")
        .response::<SavedGraph>();
    ADD = op!("graph add", POST "/api/v1/graphs", EditChecks, api::add, NO_PARAMS,
        "Save a graph of one or more modules under a name")
        .body::<SaveGraphRequest>().response::<Changes>();
    SET = op!("graph set", PATCH "/api/v1/graphs/{id}", EditChecks, api::set, id_in_path,
        "Change the name, group, time range or modules of a saved graph")
        .body::<SaveGraphRequest>().response::<Changes>();
    DELETE = op!("graph delete", DELETE "/api/v1/graphs/{id}", EditChecks, api::delete, id_in_path,
        "Delete a saved graph. Its modules are not affected")
        .response::<Deleted>()
        .cli(Cli::message("graph {id} deleted"));
}
