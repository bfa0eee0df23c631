//! Cluster-wide jobs.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::common::PageQuery;
use elpis_api::jobs::{HousekeepingRequest, HousekeepingRun, Job, JobRun};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/cluster/jobs", &LIST, get(page::show))],
    forms: &[page!("/cluster/jobs/{name}/run", &RUN, post(page::run))],
    manual: "how-to/troubleshooting#failed-or-overdue-jobs",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("job list", GET "/api/v1/jobs", ViewSystem, api::list, NO_PARAMS,
        "List the cluster-wide jobs with their last and next runs")
        .query::<PageQuery>().response::<Vec<Job>>()
        .cli(Cli::table(&["name", "node", "state", "started", "took_ms", "next_run", "result"],
            "no worker has picked up a job yet"));
    RUN = op!("job run", POST "/api/v1/jobs/{name}/run", ManageCluster, api::run, || vec![path("name", "Job name")],
        "Run a job now, on its assigned node")
        .response::<JobRun>()
        .cli(Cli::message("job {name} will start in a few seconds; `elpis job list` shows its status"));
    RUN_HOUSEKEEPING = op!("maintenance run", POST "/api/v1/housekeeping", ManageCluster, api::run_housekeeping, NO_PARAMS,
        "Run the hourly housekeeping now; the job list shows the result")
        .body::<HousekeepingRequest>().response::<HousekeepingRun>();
}
