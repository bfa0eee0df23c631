//! Imports a Pandora FMS database. A request stores the source, and one console's task does the work.

mod api;
mod history;
mod installation;
mod objects;
mod page;
mod report;
mod report_page;
pub(crate) mod run;
mod service;
mod source;
mod source_page;
mod summary;
mod task;

pub(crate) use source::connect;

use elpis_access::Permission::ManageCluster;
use elpis_api::common::Changes;
use elpis_api::import::{ImportReportQuery, ImportReportRow, ImportStatus, StartImportRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/import", &STATUS, get(page::show)),
        page!("/import/source", &START, get(source_page::show)),
        page!("/import/report", &REPORT, get(report_page::show)),
    ],
    forms: &[
        page!("/import/source", &START, post(source_page::submit)),
        page!("/import/start", &START, post(page::start)),
        page!("/import/cancel", &CANCEL, post(page::cancel)),
        page!("/import/forget", &FORGET, post(page::forget)),
    ],
    task: Some(|app, db| Box::pin(task::run(app, db))),
    manual: "how-to/migrate-from-pandora",
    ..Feature::EMPTY
};

operations! {
    START = op!("import pandora", POST "/api/v1/import/pandora", ManageCluster, api::start, NO_PARAMS,
        "Start importing a Pandora FMS database, or a dry run of that")
        .administrators_only().body::<StartImportRequest>().response::<ImportStatus>();
    STATUS = op!("import status", GET "/api/v1/import", ManageCluster, api::status, NO_PARAMS,
        "Show the progress or the result of the latest import")
        .administrators_only().response::<ImportStatus>();
    REPORT = op!("import report", GET "/api/v1/import/report", ManageCluster, api::report, NO_PARAMS,
        "List what the latest import did with each object")
        .administrators_only().query::<ImportReportQuery>().response::<Vec<ImportReportRow>>();
    DOWNLOAD = op!("import report download", GET "/api/v1/import/report.csv", ManageCluster, api::download, NO_PARAMS,
        "Download the report of the latest import as CSV")
        .administrators_only().query::<ImportReportQuery>().file_response(&["text/csv"]);
    CANCEL = op!("import cancel", POST "/api/v1/import/cancel", ManageCluster, api::cancel, NO_PARAMS,
        "Stop the running import, and keep what it has imported")
        .administrators_only().response::<Changes>();
    FORGET = op!("import forget", DELETE "/api/v1/import/source", ManageCluster, api::forget, NO_PARAMS,
        "Delete the stored address and password of the Pandora FMS database")
        .administrators_only().response::<Changes>();
}
