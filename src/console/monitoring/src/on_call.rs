//! On-call rotations: who is on call, the calendar, and overrides. A rotation is a notification channel.

mod api;
mod calendar;
mod config;
mod override_page;
mod page;
mod rotation_page;
mod service;

use crate::alerts::SET_CHANNEL;
use elpis_access::Permission::{EditAlerts, View};
use elpis_api::common::PageQuery;
use elpis_api::on_call::{AddedOverride, DeletedOverride, OnCall, OnCallOverride, OverrideRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::delete_by_form;
use elpis_store::DeleteOverride;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/on-call", &LIST, get(page::show)),
        page!("/on-call/rotation", &SET_CHANNEL, get(rotation_page::show)),
        page!("/on-call/override", &ADD_OVERRIDE, get(override_page::show)),
        page!("/on-call/overrides/{id}/delete", &DELETE_OVERRIDE, get(override_page::confirm_deletion)),
    ],
    forms: &[
        page!("/on-call/rotation", &SET_CHANNEL, post(rotation_page::submit)),
        page!("/on-call/override", &ADD_OVERRIDE, post(override_page::submit)),
        page!(
            "/on-call/overrides/{id}/delete",
            &DELETE_OVERRIDE,
            post(delete_by_form(DeleteOverride, "/on-call"))
        ),
    ],
    manual: "how-to/on-call#set-up-an-on-call-rotation",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("on-call list", GET "/api/v1/on-call", View, api::list, NO_PARAMS,
        "Show who is on call now and next in each rotation")
        .query::<PageQuery>().response::<Vec<OnCall>>();
    LIST_OVERRIDES = op!("on-call override list", GET "/api/v1/on-call/overrides", View, api::list_overrides, NO_PARAMS,
        "List the current and future overrides of on-call rotations")
        .query::<PageQuery>().response::<Vec<OnCallOverride>>()
        .cli(Cli::table(&["id", "rotation", "channel", "from", "to", "ignored", "user"],
            "no current or future overrides"));
    ADD_OVERRIDE = op!("on-call override add", POST "/api/v1/on-call/overrides", EditAlerts, api::add_override, NO_PARAMS,
        "Put another channel on call in a rotation for a time")
        .body::<OverrideRequest>().response::<AddedOverride>();
    DELETE_OVERRIDE = op!("on-call override delete", DELETE "/api/v1/on-call/overrides/{id}", EditAlerts, api::delete_override,
        || vec![path("id", "Override ID")], "Delete an override of an on-call rotation, even if it has started")
        .response::<DeletedOverride>()
        .cli(Cli::message("override {id} deleted"));
}
