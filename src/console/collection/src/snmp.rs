//! Browsing an SNMP device, and adding the checks that it offers.

mod api;
mod offer_list;
mod offers;
mod page;
mod service;

use elpis_access::Permission::EditChecks;
use elpis_api::snmp::{AddOfferedChecksRequest, AddedOfferedChecks, BrowsedDevice, SnmpDevice};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/snmp/browse", &BROWSE, get(page::show))],
    forms: &[
        page!("/snmp/browse", &BROWSE, post(page::browse)),
        page!("/snmp/checks", &ADD, post(page::add)),
    ],
    manual: "how-to/snmp",
    ..Feature::EMPTY
};

operations! {
    BROWSE = op!("snmp browse", POST "/api/v1/snmp/browse", EditChecks, api::browse, NO_PARAMS,
        "List the interfaces, storage and sensors of an SNMP device as checks that can be added")
        .body::<SnmpDevice>().response::<BrowsedDevice>();
    ADD = op!("snmp add checks", POST "/api/v1/snmp/checks", EditChecks, api::add, NO_PARAMS,
        "Browse an SNMP device and add some of the checks that it offers")
        .body::<AddOfferedChecksRequest>().response::<AddedOfferedChecks>();
}
