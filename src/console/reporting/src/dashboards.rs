//! Dashboards: grids of [widgets](super::widgets) with one time range.

mod add_graph;
mod api;
mod board;
mod config;
mod edit_page;
mod page;
mod service;
mod settings_page;
mod widget_page;

pub(crate) use board::render_shared;
pub(crate) use page::refresh_s;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::dashboards::{Dashboard, DashboardSummary, SaveDashboardRequest, Widget};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

const PAGE: &str = "/dashboards";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/dashboards", &LIST, get(page::list)),
        page!("/dashboards/overview", &SHOW, get(page::overview)),
        page!("/dashboards/new", &ADD, get(settings_page::new)),
        page!("/dashboards/add-graph", &ADD_WIDGET, get(add_graph::show)),
        page!("/dashboards/{id}", &SHOW, get(page::show)),
        page!("/dashboards/{id}/edit", &SET, get(edit_page::edit_layout)),
        page!("/dashboards/{id}/settings", &SET, get(settings_page::settings)),
        page!("/dashboards/{id}/delete", &DELETE, get(settings_page::confirm_deletion)),
        page!("/dashboards/{id}/widgets/new", &ADD_WIDGET, get(widget_page::new)),
        page!("/dashboards/{id}/widgets/{widget}", &SET_WIDGET, get(widget_page::edit)),
        page!("/dashboards/{id}/widgets/{widget}/delete", &DELETE_WIDGET, get(widget_page::confirm_deletion)),
    ],
    forms: &[
        page!("/dashboards/new", &ADD, post(settings_page::add)),
        page!("/dashboards/add-graph", &ADD_WIDGET, post(add_graph::add)),
        page!("/dashboards/{id}/edit", &SET, post(edit_page::save_layout)),
        page!("/dashboards/{id}/settings", &SET, post(settings_page::set)),
        page!("/dashboards/{id}/delete", &DELETE, post(settings_page::delete)),
        page!("/dashboards/{id}/widgets/new", &ADD_WIDGET, post(widget_page::add)),
        page!("/dashboards/{id}/widgets/{widget}", &SET_WIDGET, post(widget_page::set)),
        page!("/dashboards/{id}/widgets/{widget}/delete", &DELETE_WIDGET, post(widget_page::delete)),
    ],
    manual: "how-to/dashboards",
    ..Feature::EMPTY
};

fn id_in_path() -> Vec<Field> {
    vec![path("id", "ID of the dashboard")]
}

fn widget_in_path() -> Vec<Field> {
    vec![path("id", "ID of the dashboard"), path("widget", "ID of the widget")]
}

operations! {
    LIST = op!("dashboard list", GET "/api/v1/dashboards", View, api::list, NO_PARAMS,
        "List the dashboards")
        .query::<PageQuery>().response::<Vec<DashboardSummary>>();
    SHOW = op!("dashboard show", GET "/api/v1/dashboards/{id}", View, api::show, id_in_path,
        "Show a dashboard with the settings of its widgets")
        .response::<Dashboard>();
    ADD = op!("dashboard add", POST "/api/v1/dashboards", EditChecks, api::add, NO_PARAMS,
        "Add a dashboard")
        .body::<SaveDashboardRequest>().response::<Changes>();
    SET = op!("dashboard set", PATCH "/api/v1/dashboards/{id}", EditChecks, api::set, id_in_path,
        "Change the name, group, time range or widgets of a dashboard")
        .body::<SaveDashboardRequest>().response::<Changes>();
    DELETE = op!("dashboard delete", DELETE "/api/v1/dashboards/{id}", EditChecks, api::delete, id_in_path,
        "Delete a dashboard with its widgets")
        .response::<Deleted>()
        .cli(Cli::message("dashboard {id} deleted"));
    ADD_WIDGET = op!("dashboard widget add", POST "/api/v1/dashboards/{id}/widgets", EditChecks, api::add_widget,
        id_in_path, "Add a widget to a dashboard")
        .body::<Widget>().response::<Changes>();
    SET_WIDGET = op!("dashboard widget set", PATCH "/api/v1/dashboards/{id}/widgets/{widget}", EditChecks,
        api::set_widget, widget_in_path, "Change, move or resize a widget")
        .body::<Widget>().response::<Changes>();
    DELETE_WIDGET = op!("dashboard widget delete", DELETE "/api/v1/dashboards/{id}/widgets/{widget}", EditChecks,
        api::delete_widget, widget_in_path, "Delete a widget")
        .response::<Changes>();
}
