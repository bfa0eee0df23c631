//! Derived modules: services, synthetic modules and predictions. The three types share their handlers.

mod api;
mod config;
mod form_page;
mod page;
mod service;
mod tree_page;

pub(crate) use page::module_panel;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::derived::{DerivedModule, SavePredictionRequest, SaveServiceRequest, SaveSyntheticRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, Operation, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_derived::Kind;
use elpis_i18n::tr;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Selects the type of derived module that a handler serves.
trait Variant: 'static {
    const KIND: Kind;
    type Request: DeserializeOwned + Serialize;
}

struct Services;
struct Synthetics;
struct Predictions;

impl Variant for Services {
    const KIND: Kind = Kind::Service;
    type Request = SaveServiceRequest;
}

impl Variant for Synthetics {
    const KIND: Kind = Kind::Synthetic;
    type Request = SaveSyntheticRequest;
}

impl Variant for Predictions {
    const KIND: Kind = Kind::Prediction;
    type Request = SavePredictionRequest;
}

/// The pages of one type of derived module.
struct Pages {
    /// The path of the list.
    path: &'static str,
    title: &'static str,
    /// What the type is for.
    purpose: &'static str,
    if_empty: &'static str,
    add_title: &'static str,
    edit_title: &'static str,
    save_button: &'static str,
    delete_button: &'static str,
    /// The operation whose permission every change needs.
    edit: &'static Operation,
}

fn pages(kind: Kind) -> Pages {
    match kind {
        Kind::Service => Pages {
            path: "/services",
            title: tr("Services"),
            purpose: tr(
                "A service combines modules, agents and other services into one status, and shows the root cause.",
            ),
            if_empty: tr("No services"),
            add_title: tr("Add a service"),
            edit_title: tr("Edit the service"),
            save_button: tr("Save service"),
            delete_button: tr("Delete service"),
            edit: &SET_SERVICE,
        },
        Kind::Synthetic => Pages {
            path: "/synthetic-modules",
            title: tr("Synthetic modules"),
            purpose: tr(
                "A synthetic module calculates a value from other modules, such as a ratio or a sum over many agents.",
            ),
            if_empty: tr("No synthetic modules"),
            add_title: tr("Add a synthetic module"),
            edit_title: tr("Edit the synthetic module"),
            save_button: tr("Save synthetic module"),
            delete_button: tr("Delete synthetic module"),
            edit: &SET_SYNTHETIC,
        },
        Kind::Prediction => Pages {
            path: "/predictions",
            title: tr("Predictions"),
            purpose: tr(
                "A prediction tells when a disk will be full, or whether a value is unusual for the time of the week.",
            ),
            if_empty: tr("No predictions"),
            add_title: tr("Add a prediction"),
            edit_title: tr("Edit the prediction"),
            save_button: tr("Save prediction"),
            delete_button: tr("Delete prediction"),
            edit: &SET_PREDICTION,
        },
    }
}

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/services/{id}", &SHOW_SERVICE, get(tree_page::show)),
        page!("/services", &LIST_SERVICE, get(page::list::<Services>)),
        page!("/services/new", &ADD_SERVICE, get(form_page::new::<Services>)),
        page!("/services/{id}/edit", &SET_SERVICE, get(form_page::edit::<Services>)),
        page!("/services/{id}/delete", &DELETE_SERVICE, get(page::confirm_deletion::<Services>)),
        page!("/synthetic-modules", &LIST_SYNTHETIC, get(page::list::<Synthetics>)),
        page!("/synthetic-modules/new", &ADD_SYNTHETIC, get(form_page::new::<Synthetics>)),
        page!("/synthetic-modules/{id}/edit", &SET_SYNTHETIC, get(form_page::edit::<Synthetics>)),
        page!("/synthetic-modules/{id}/delete", &DELETE_SYNTHETIC, get(page::confirm_deletion::<Synthetics>)),
        page!("/predictions", &LIST_PREDICTION, get(page::list::<Predictions>)),
        page!("/predictions/new", &ADD_PREDICTION, get(form_page::new::<Predictions>)),
        page!("/predictions/{id}/edit", &SET_PREDICTION, get(form_page::edit::<Predictions>)),
        page!("/predictions/{id}/delete", &DELETE_PREDICTION, get(page::confirm_deletion::<Predictions>)),
    ],
    forms: &[
        page!("/services/new", &ADD_SERVICE, post(form_page::add::<Services>)),
        page!("/services/{id}/edit", &SET_SERVICE, post(form_page::set::<Services>)),
        page!("/services/{id}/delete", &DELETE_SERVICE, post(page::delete::<Services>)),
        page!("/synthetic-modules/new", &ADD_SYNTHETIC, post(form_page::add::<Synthetics>)),
        page!("/synthetic-modules/{id}/edit", &SET_SYNTHETIC, post(form_page::set::<Synthetics>)),
        page!("/synthetic-modules/{id}/delete", &DELETE_SYNTHETIC, post(page::delete::<Synthetics>)),
        page!("/predictions/new", &ADD_PREDICTION, post(form_page::add::<Predictions>)),
        page!("/predictions/{id}/edit", &SET_PREDICTION, post(form_page::set::<Predictions>)),
        page!("/predictions/{id}/delete", &DELETE_PREDICTION, post(page::delete::<Predictions>)),
    ],
    manual: "how-to/derived-modules",
    ..Feature::EMPTY
};

fn id_in_path() -> Vec<Field> {
    vec![path("id", "ID of the module")]
}

operations! {
    LIST_SERVICE = op!("service list", GET "/api/v1/services", View, api::list::<Services>, NO_PARAMS,
        "List the services with their statuses")
        .query::<PageQuery>().response::<Vec<DerivedModule>>();
    SHOW_SERVICE = op!("service show", GET "/api/v1/services/{id}", View, api::show::<Services>, id_in_path,
        "Show a service with its members and root cause")
        .response::<DerivedModule>();
    ADD_SERVICE = op!("service add", POST "/api/v1/services", EditChecks, api::add::<Services>, NO_PARAMS,
        "Add a service")
        .body::<SaveServiceRequest>().response::<Changes>();
    SET_SERVICE = op!("service set", PATCH "/api/v1/services/{id}", EditChecks, api::set::<Services>, id_in_path,
        "Change a service")
        .body::<SaveServiceRequest>().response::<Changes>();
    DELETE_SERVICE = op!("service delete", DELETE "/api/v1/services/{id}", EditChecks, api::delete::<Services>, id_in_path,
        "Delete a service")
        .response::<Deleted>();
    LIST_SYNTHETIC = op!("synthetic list", GET "/api/v1/synthetic-modules", View, api::list::<Synthetics>, NO_PARAMS,
        "List the synthetic modules with their statuses")
        .query::<PageQuery>().response::<Vec<DerivedModule>>();
    SHOW_SYNTHETIC = op!("synthetic show", GET "/api/v1/synthetic-modules/{id}", View, api::show::<Synthetics>, id_in_path,
        "Show a synthetic module with its expression")
        .response::<DerivedModule>();
    ADD_SYNTHETIC = op!("synthetic add", POST "/api/v1/synthetic-modules", EditChecks, api::add::<Synthetics>, NO_PARAMS,
        "Add a synthetic module")
        .body::<SaveSyntheticRequest>().response::<Changes>();
    SET_SYNTHETIC = op!("synthetic set", PATCH "/api/v1/synthetic-modules/{id}", EditChecks, api::set::<Synthetics>, id_in_path,
        "Change a synthetic module")
        .body::<SaveSyntheticRequest>().response::<Changes>();
    DELETE_SYNTHETIC = op!("synthetic delete", DELETE "/api/v1/synthetic-modules/{id}", EditChecks, api::delete::<Synthetics>, id_in_path,
        "Delete a synthetic module")
        .response::<Deleted>();
    LIST_PREDICTION = op!("prediction list", GET "/api/v1/predictions", View, api::list::<Predictions>, NO_PARAMS,
        "List the predictions with their statuses")
        .query::<PageQuery>().response::<Vec<DerivedModule>>();
    SHOW_PREDICTION = op!("prediction show", GET "/api/v1/predictions/{id}", View, api::show::<Predictions>, id_in_path,
        "Show a prediction with its definition")
        .response::<DerivedModule>();
    ADD_PREDICTION = op!("prediction add", POST "/api/v1/predictions", EditChecks, api::add::<Predictions>, NO_PARAMS,
        "Add a prediction")
        .body::<SavePredictionRequest>().response::<Changes>();
    SET_PREDICTION = op!("prediction set", PATCH "/api/v1/predictions/{id}", EditChecks, api::set::<Predictions>, id_in_path,
        "Change a prediction")
        .body::<SavePredictionRequest>().response::<Changes>();
    DELETE_PREDICTION = op!("prediction delete", DELETE "/api/v1/predictions/{id}", EditChecks, api::delete::<Predictions>, id_in_path,
        "Delete a prediction")
        .response::<Deleted>();
}
