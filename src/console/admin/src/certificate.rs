//! This node's TLS certificate.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_api::certificates::{Certificate, CertificateSummary, SetCertificateRequest};
use elpis_api::common::PageQuery;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/cluster/certificate", &SHOW, get(page::show)),
        page!("/cluster/certificate.pem", &SHOW, get(page::download)),
    ],
    forms: &[
        page!(
            "/cluster/certificate",
            &SET,
            post(page::submit).layer(DefaultBodyLimit::max(service::MAX_FORM_BYTES))
        ),
        page!("/cluster/certificate/own", &REMOVE, post(page::submit_reset)),
    ],
    manual: "reference/appliance#certificates",
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("certificate show", GET "/api/v1/certificate", ViewSystem, api::show, NO_PARAMS, "Show this node's certificate")
        .response::<Certificate>();
    SET = op!("certificate set", POST "/api/v1/certificate", ManageSecurity, api::set, NO_PARAMS,
        "Install a custom certificate on this node")
        .body::<SetCertificateRequest>().response::<Certificate>();
    LIST_STORED = op!("certificate kept", GET "/api/v1/certificates", ViewSystem, api::list, NO_PARAMS,
        "List the other custom certificates that are stored in the database and its backups")
        .query::<PageQuery>().response::<Vec<CertificateSummary>>();
    REMOVE = op!("certificate remove", DELETE "/api/v1/certificate", ManageSecurity, api::reset, NO_PARAMS,
        "Delete this node's custom certificate")
        .response::<Certificate>();
}
