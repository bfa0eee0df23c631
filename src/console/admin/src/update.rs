//! Cluster updates.

pub(crate) mod api;
pub mod download;
pub(crate) mod page;
mod rollback_window;
pub mod service;

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::cluster::{DownloadRequest, FinishUpdateRequest, RollbackWindow};
use elpis_api::node_documents::{UpdateImage, UpdateOptions, UpdatePlan};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/cluster/update", &CONTROL, get(page::show))],
    forms: &[
        page!("/cluster/update/image", &IMAGE, post(page::submit_image).layer(DefaultBodyLimit::disable())),
        page!(
            "/cluster/update/fetch",
            &FETCH,
            post(page::submit_download).layer(DefaultBodyLimit::max(MAX_URL_FORM_BYTES))
        ),
        page!("/cluster/update/finish", &FINISH, post(page::submit_finish)),
        page!("/cluster/update/order", &CONTROL, post(page::submit_action)),
    ],
    manual: "how-to/upgrade",
    ..Feature::EMPTY
};

operations! {
    PLAN = op!("update plan", GET "/api/v1/update", ViewSystem, api::plan, NO_PARAMS, "Show what an update would do")
        .response::<UpdatePlan>();
    IMAGE = op!("update image", PUT "/api/v1/update/image", ManageCluster, api::upload, NO_PARAMS, "Upload an update image", false,
        |route| route.layer(DefaultBodyLimit::disable()))
        .binary_body().response::<UpdateImage>();
    FETCH = op!("update fetch", POST "/api/v1/update/fetch", ManageCluster, api::download, NO_PARAMS,
        "Download an update image to this node")
        .body::<DownloadRequest>().response::<UpdateImage>();
    WINDOW = op!("update window", GET "/api/v1/update/rollback-window", ViewSystem, api::window, NO_PARAMS,
        "Show until when a rollback is possible, and the progress of the conversion afterwards")
        .response::<RollbackWindow>();
    FINISH = op!("update finish", POST "/api/v1/update/finish", ManageCluster, api::finish, NO_PARAMS,
        "End the rollback window now, and start converting the stored data")
        .body::<FinishUpdateRequest>().response::<RollbackWindow>();
    CONTROL = op!("update order", POST "/api/v1/update/{order}", ManageCluster, api::action,
        || vec![path("order", "Action: start or stop")], "Start or stop an update")
        .body::<UpdateOptions>().response::<UpdatePlan>();
}

/// Maximum size of the form with an update image's URL, in bytes.
const MAX_URL_FORM_BYTES: usize = 4096;
