//! Custom fields: their types, and their values on an agent.

pub(crate) mod agent_page;
mod api;
pub(crate) mod config;
mod list_page;
pub mod service;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::custom_fields::{
    CustomField, CustomFieldValue, DefineCustomFieldRequest, SetCustomFieldRequest,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{AGENT_NAME, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::menu::{Menu, MenuEntry, Topic};

pub const PAGE: &str = "/custom-fields";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/custom-fields", &LIST, get(list_page::show)),
        page!("/custom-fields/{name}/delete", &DELETE, get(list_page::confirm_deletion)),
        page!("/agents/{key}/fields", &SET, get(agent_page::show)),
    ],
    forms: &[
        page!("/custom-fields", &DEFINE, post(list_page::define)),
        page!("/custom-fields/{name}/delete", &DELETE, post(list_page::delete)),
        page!("/agents/{key}/fields", &SET, post(agent_page::submit)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Monitoring), 22, PAGE, "Custom fields")
        .with_summary("links and TeamViewer IDs on agents")],
    manual: "how-to/custom-fields",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the custom field")]
}

operations! {
    LIST = op!("custom-field list", GET "/api/v1/custom-fields", View, api::list, NO_PARAMS,
        "List the custom fields that have a defined type")
        .query::<PageQuery>().response::<Vec<CustomField>>();
    DEFINE = op!("custom-field define", PUT "/api/v1/custom-fields/{name}", EditChecks, api::define, name_in_path,
        "Define a custom field for all agents, or change its type")
        .body::<DefineCustomFieldRequest>().response::<Changes>();
    DELETE = op!("custom-field delete", DELETE "/api/v1/custom-fields/{name}", EditChecks, api::delete, name_in_path,
        "Delete the definition of a custom field. The agents keep their values")
        .response::<Deleted>();
    SHOW = op!("custom-field show", GET "/api/v1/agents/{agent}/fields", View, api::show, || vec![AGENT_NAME],
        "List an agent's custom fields with their types, links and errors")
        .query::<PageQuery>().response::<Vec<CustomFieldValue>>();
    SET = op!("custom-field set", POST "/api/v1/agents/{agent}/fields", EditChecks, api::set, || vec![AGENT_NAME],
        "Set or remove one custom field of an agent")
        .body::<SetCustomFieldRequest>().response::<Changes>();
}
