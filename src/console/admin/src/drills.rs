//! Failover drills. The node daemons perform them and store the reports, so a drill does not depend on this process.

pub(crate) mod api;
pub(crate) mod form_page;
pub(crate) mod report_page;
pub(crate) mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::common::PageQuery;
use elpis_api::drills::{Drill, DrillPrecondition, DrillRequest, PreconditionsQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/cluster/drill", &PRECONDITIONS, get(form_page::show)),
        page!("/cluster/drills", &LIST, get(report_page::list)),
        page!("/cluster/drills/{id}", &SHOW, get(report_page::show)),
    ],
    forms: &[page!("/cluster/drill", &START, post(form_page::submit))],
    manual: "how-to/failover-drill",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("drill list", GET "/api/v1/drills", ViewSystem, api::list, NO_PARAMS, "List failover drills, newest first")
        .query::<PageQuery>().response::<Vec<Drill>>();
    START = op!("drill start", POST "/api/v1/drills", ManageCluster, api::start, NO_PARAMS,
        "Start a failover drill, unless the cluster cannot tolerate it")
        .body::<DrillRequest>().response::<Drill>();
    PRECONDITIONS = op!("drill preconditions", GET "/api/v1/drills/preconditions", ViewSystem, api::preconditions, NO_PARAMS,
        "Check whether the cluster can tolerate a failover drill")
        .query::<PreconditionsQuery>().response::<Vec<DrillPrecondition>>();
    SHOW = op!("drill show", GET "/api/v1/drills/{id}", ViewSystem, api::show, || vec![path("id", "Drill ID")],
        "Show the progress or the report of a failover drill")
        .response::<Drill>();
}
