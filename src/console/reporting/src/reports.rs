//! Custom reports: ordered items that are [`load`]ed for a period into one model, which every [`output`] format shares.

mod api;
mod blocks;
mod config;
mod csv;
mod definition;
mod edit_page;
pub(crate) mod generate;
mod html;
mod item_page;
mod load;
mod output;
mod page;
mod sections;
mod service;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::availability::AvailabilityQuery;
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::reports::{
    GeneratedReport, Report, ReportItem, ReportQuery, ReportSummary, SaveReportRequest,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

const PAGE: &str = "/reports";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/reports", &LIST, get(page::list)),
        page!("/reports/new", &ADD, get(edit_page::new)),
        page!("/reports/{id}", &GENERATE, get(page::show)),
        page!("/reports/{id}/download/{format}", &DOWNLOAD, get(page::download)),
        page!("/reports/{id}/edit", &SET, get(edit_page::builder)),
        page!("/reports/{id}/settings", &SET, get(edit_page::settings)),
        page!("/reports/{id}/delete", &DELETE, get(edit_page::confirm_deletion)),
        page!("/reports/{id}/items/new", &ADD_ITEM, get(item_page::new)),
        page!("/reports/{id}/items/{item}", &SET_ITEM, get(item_page::edit)),
        page!("/reports/{id}/items/{item}/delete", &DELETE_ITEM, get(item_page::confirm_deletion)),
        page!("/availability/download/{format}", &DOWNLOAD_SLA, get(page::download_sla)),
    ],
    forms: &[
        page!("/reports/new", &ADD, post(edit_page::add)),
        page!("/reports/{id}/settings", &SET, post(edit_page::set)),
        page!("/reports/{id}/delete", &DELETE, post(edit_page::delete)),
        page!("/reports/{id}/items/new", &ADD_ITEM, post(item_page::add)),
        page!("/reports/{id}/items/{item}", &SET_ITEM, post(item_page::set)),
        page!("/reports/{id}/items/{item}/delete", &DELETE_ITEM, post(item_page::delete)),
    ],
    manual: "how-to/reports",
    ..Feature::EMPTY
};

const REPORT_ID: Field = path("id", "ID or name of the report");
const ITEM_ID: Field = path("item", "ID or title of the item");
const FORMAT: Field = path("format", "pdf, csv or html");
const FILE_TYPES: &[&str] = &["application/pdf", "text/csv", "text/html"];

operations! {
    LIST = op!("report list", GET "/api/v1/reports", View, api::list, NO_PARAMS,
        "List the built-in and custom reports")
        .query::<PageQuery>().response::<Vec<ReportSummary>>();
    SHOW = op!("report show", GET "/api/v1/reports/{id}", View, api::show, || vec![REPORT_ID],
        "Show a report with the settings of its items")
        .response::<Report>();
    GENERATE = op!("report generate", GET "/api/v1/reports/{id}/data", View, api::generate, || vec![REPORT_ID],
        "Generate the contents of a report for a period")
        .query::<ReportQuery>().response::<GeneratedReport>();
    DOWNLOAD = op!("report download", GET "/api/v1/reports/{id}/download/{format}", View, api::download,
        || vec![REPORT_ID, FORMAT], "Generate a report as a PDF, CSV or HTML file")
        .query::<ReportQuery>().file_response(FILE_TYPES);
    DOWNLOAD_SLA = op!("report sla download", GET "/api/v1/availability/download/{format}", View, api::download_sla,
        || vec![FORMAT], "Generate an availability report as a PDF, CSV or HTML file")
        .query::<AvailabilityQuery>().file_response(FILE_TYPES);
    ADD = op!("report add", POST "/api/v1/reports", EditChecks, api::add, NO_PARAMS,
        "Add a report, or copy one")
        .body::<SaveReportRequest>().response::<Changes>();
    SET = op!("report set", PATCH "/api/v1/reports/{id}", EditChecks, api::set, || vec![REPORT_ID],
        "Change the name, description, group, period or items of a report")
        .body::<SaveReportRequest>().response::<Changes>();
    DELETE = op!("report delete", DELETE "/api/v1/reports/{id}", EditChecks, api::delete, || vec![REPORT_ID],
        "Delete a report with its items")
        .response::<Deleted>();
    ADD_ITEM = op!("report item add", POST "/api/v1/reports/{id}/items", EditChecks, api::add_item,
        || vec![REPORT_ID], "Add an item to a report")
        .body::<ReportItem>().response::<Changes>();
    SET_ITEM = op!("report item set", PATCH "/api/v1/reports/{id}/items/{item}", EditChecks, api::set_item,
        || vec![REPORT_ID, ITEM_ID], "Change or move an item")
        .body::<ReportItem>().response::<Changes>();
    DELETE_ITEM = op!("report item delete", DELETE "/api/v1/reports/{id}/items/{item}", EditChecks,
        api::delete_item, || vec![REPORT_ID, ITEM_ID], "Delete an item")
        .response::<Changes>();
}
