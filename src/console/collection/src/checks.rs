//! Network checks.

pub(crate) mod agent;
pub(crate) mod api;
pub(crate) mod community;
pub mod default_names;
pub mod former_names;
pub(crate) mod line;
pub mod service;
pub(crate) mod test_run;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::checks::{
    AddCheckRequest, AddedCheck, AddedChecks, BulkAddRequest, Check, CheckTest, TestCheckRequest,
};
use elpis_api::common::PageQuery;
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};

pub(super) static FEATURE: Feature =
    Feature { operations: OPERATIONS, manual: "how-to/checks", ..Feature::EMPTY };

operations! {
    LIST = op!("check list", GET "/api/v1/checks", View, api::list, NO_PARAMS, "List network checks with their targets and intervals")
        .query::<PageQuery>().response::<Vec<Check>>();
    ADD = op!("check add", POST "/api/v1/checks", EditChecks, api::add, NO_PARAMS,
        "Add a network check")
        .body::<AddCheckRequest>().response::<AddedCheck>();
    TEST = op!("check test", POST "/api/v1/checks/test", EditChecks, api::test, NO_PARAMS,
        "Run a network check once and show its value or error, without saving it")
        .body::<TestCheckRequest>().response::<CheckTest>();
    ADD_MANY = op!("check add many", POST "/api/v1/checks/bulk", EditChecks, api::add_many, NO_PARAMS,
        "Add several network checks at once")
        .body::<BulkAddRequest>().response::<AddedChecks>();
}
