//! The audit log.

pub(crate) mod api;
mod entry_page;
pub(crate) mod page;

use elpis_access::Permission::{EditChecks, ViewAudit};
use elpis_api::audit::{AuditEntry, AuditQuery, Undone};
use elpis_api::common::ChangedObject;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/settings/audit", &LIST, get(page::show)),
        page!("/settings/audit/{id}", &SHOW, get(entry_page::show)),
    ],
    forms: &[page!("/undo", &UNDO, post(page::undo))],
    manual: "how-to/audit",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("audit list", GET "/api/v1/audit", ViewAudit, api::list, NO_PARAMS,
        "List audit log entries, newest first")
        .query::<AuditQuery>().response::<Vec<AuditEntry>>();
    SHOW = op!("audit show", GET "/api/v1/audit/{id}", ViewAudit, api::show, || vec![path("id", "Audit entry ID")],
        "Show an audit log entry with its old and new values")
        .response::<Vec<ChangedObject>>();
    UNDO = op!("undo", POST "/api/v1/audit/{id}/undo", EditChecks, api::undo, || vec![path("id", "Audit entry ID")],
        "Undo a settings change, unless the settings have been changed again since")
        .response::<Undone>();
}
