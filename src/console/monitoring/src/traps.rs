//! SNMP traps: the trap console, trap rules and filters, and the settings and state of the trap servers.

mod api;
pub(crate) mod clear;
mod config;
mod detail_page;
mod list_page;
mod object;
mod prefill;
mod receiver_page;
mod resource;
mod servers;
mod service;

use elpis_access::Permission::{Acknowledge, EditAlerts, EditChecks, ManageCluster, View, ViewSystem};
use elpis_api::alerts::SaveOptions;
use elpis_api::common::{Changes, ChangesWithNotice, Deleted, PageQuery};
use elpis_api::traps::{self, ChangedTraps, ClearedTrapAlert, Trap, TrapQuery, TrapServer, TrapSettings};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, ParamLocation, op, operations, path, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{api as resource_api, pages};
use elpis_monitor::trap::{TRAP_RECEIVER_SETTINGS, TrapFilter, TrapRule, TrapUser};
use object::TrapObject;
use resource::Objects;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/traps", &LIST, get(list_page::show)),
        page!("/traps/{id}", &SHOW, get(detail_page::show)),
        page!("/traps/{id}/delete", &DELETE, get(detail_page::confirm_deletion)),
        page!("/trap-servers", &LIST_SERVERS, get(receiver_page::show_servers)),
        page!("/trap-settings", &SHOW_SETTINGS, get(receiver_page::show_settings)),
    ],
    forms: &[
        page!("/traps/ack", &ACKNOWLEDGE, post(list_page::acknowledge)),
        page!("/traps/unack", &UNACKNOWLEDGE, post(list_page::acknowledge)),
        page!("/traps/{id}/delete", &DELETE, post(detail_page::delete)),
        page!("/problems/{id}/clear", &CLEAR_ALERT, post(clear::submit)),
        page!("/trap-settings", &SET_SETTINGS, post(receiver_page::save_settings)),
    ],
    resources: &[pages::<Objects<TrapRule>>(), pages::<Objects<TrapFilter>>(), pages::<Objects<TrapUser>>()],
    manual: "how-to/traps",
    ..Feature::EMPTY
};

fn ids_in_path() -> Vec<Field> {
    vec![path("id", "Trap ID, or several IDs separated by commas")]
}

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the rule, filter or user")]
}

fn object_settings<T: TrapObject>() -> Vec<Field> {
    settings(ParamLocation::Body, T::SETTINGS).collect()
}

fn name_and_settings<T: TrapObject>() -> Vec<Field> {
    [name_in_path(), object_settings::<T>()].concat()
}

fn receiver_settings() -> Vec<Field> {
    settings(ParamLocation::Body, TRAP_RECEIVER_SETTINGS).collect()
}

operations! {
    LIST = op!("trap list", GET "/api/v1/traps", View, api::list, NO_PARAMS, "List the newest SNMP traps")
        .query::<TrapQuery>().response::<Vec<Trap>>();
    SHOW = op!("trap show", GET "/api/v1/traps/{id}", View, api::show, || vec![path("id", "Trap ID")],
        "Show a trap with its description")
        .response::<Trap>();
    ACKNOWLEDGE = op!("trap acknowledge", POST "/api/v1/traps/{id}/ack", Acknowledge, api::acknowledge, ids_in_path,
        "Acknowledge traps")
        .response::<ChangedTraps>();
    UNACKNOWLEDGE = op!("trap unacknowledge", DELETE "/api/v1/traps/{id}/ack", Acknowledge, api::acknowledge, ids_in_path,
        "Unacknowledge traps")
        .response::<ChangedTraps>();
    DELETE = op!("trap delete", DELETE "/api/v1/traps/{id}", EditChecks, api::delete, ids_in_path, "Delete traps")
        .response::<ChangedTraps>();
    CLEAR_ALERT = op!("trap alert clear", POST "/api/v1/problems/{id}/clear", Acknowledge, clear::clear,
        || vec![path("id", "Problem ID")], "Clear a trap alert, which resolves its problem")
        .response::<ClearedTrapAlert>();
    LIST_RULES = op!("trap rule list", GET "/api/v1/trap-rules", View, resource_api::list::<Objects<TrapRule>>, NO_PARAMS,
        "List the trap rules")
        .query::<PageQuery>().response::<Vec<traps::TrapRule>>().response_settings(object_settings::<TrapRule>);
    SET_RULE = op!("trap rule set", PUT "/api/v1/trap-rules/{name}", EditAlerts, api::put_object::<TrapRule>,
        name_and_settings::<TrapRule>, "Add or change a trap rule")
        .query::<SaveOptions>().response::<ChangesWithNotice>();
    DELETE_RULE = op!("trap rule delete", DELETE "/api/v1/trap-rules/{name}", EditAlerts, resource_api::delete::<Objects<TrapRule>>,
        name_in_path, "Delete a trap rule and clear its alerts")
        .response::<Deleted>();
    LIST_FILTERS = op!("trap filter list", GET "/api/v1/trap-filters", View, resource_api::list::<Objects<TrapFilter>>, NO_PARAMS,
        "List the filters that discard traps")
        .query::<PageQuery>().response::<Vec<traps::TrapFilter>>().response_settings(object_settings::<TrapFilter>);
    SET_FILTER = op!("trap filter set", PUT "/api/v1/trap-filters/{name}", EditAlerts, api::put_object::<TrapFilter>,
        name_and_settings::<TrapFilter>, "Add or change a trap filter")
        .query::<SaveOptions>().response::<ChangesWithNotice>();
    DELETE_FILTER = op!("trap filter delete", DELETE "/api/v1/trap-filters/{name}", EditAlerts,
        resource_api::delete::<Objects<TrapFilter>>, name_in_path, "Delete a trap filter")
        .response::<Deleted>();
    LIST_USERS = op!("trap user list", GET "/api/v1/trap-users", ViewSystem, resource_api::list::<Objects<TrapUser>>, NO_PARAMS,
        "List the SNMPv3 users whose traps are accepted, without their passwords")
        .query::<PageQuery>().response::<Vec<traps::TrapUser>>().response_settings(object_settings::<TrapUser>);
    SET_USER = op!("trap user set", PUT "/api/v1/trap-users/{name}", ManageCluster, api::put_object::<TrapUser>,
        name_and_settings::<TrapUser>, "Add or change an SNMPv3 user whose traps are accepted")
        .query::<SaveOptions>().response::<ChangesWithNotice>();
    DELETE_USER = op!("trap user delete", DELETE "/api/v1/trap-users/{name}", ManageCluster, resource_api::delete::<Objects<TrapUser>>,
        name_in_path, "Stop accepting the traps of an SNMPv3 user")
        .response::<Deleted>();
    SHOW_SETTINGS = op!("trap settings", GET "/api/v1/trap-settings", ViewSystem, api::show_settings, NO_PARAMS,
        "Show the storm limit and the retention of traps")
        .response::<TrapSettings>().response_settings(receiver_settings);
    SET_SETTINGS = op!("trap settings set", PATCH "/api/v1/trap-settings", ManageCluster, api::set_settings,
        receiver_settings, "Change the accepted communities, the storm limit or the retention of traps")
        .response::<Changes>();
    LIST_SERVERS = op!("trap servers", GET "/api/v1/trap-servers", ViewSystem, api::list_servers, NO_PARAMS,
        "List the state and counters of each node's trap server, and of the pollers that forward traps")
        .query::<PageQuery>().response::<Vec<TrapServer>>();
}
