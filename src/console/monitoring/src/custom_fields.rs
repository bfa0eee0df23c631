//! Custom fields: their types, and their values on an agent.

pub(crate) mod agent_page;
mod api;
pub(crate) mod config;
mod resource;
pub mod service;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::custom_fields::{
    CustomField, CustomFieldValue, DefineCustomFieldRequest, SetCustomFieldRequest,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{AGENT_NAME, Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{api as resource_api, pages, section};
use resource::Definitions;

pub const PAGE: &str = "/custom-fields";

pub(super) static FEATURE: Feature = Feature {
    config: &[section::<Definitions>(config::KEY, "The types of the agents' custom fields", 31)],
    operations: OPERATIONS,
    pages: &[page!("/agents/{key}/fields", &SET, get(agent_page::show))],
    forms: &[page!("/agents/{key}/fields", &SET, post(agent_page::submit))],
    resources: &[pages::<Definitions>()],
    manual: "how-to/custom-fields",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the custom field")]
}

operations! {
    LIST = op!("custom-field list", GET "/api/v1/custom-fields", View, resource_api::list::<Definitions>, NO_PARAMS,
        "List the custom fields that have a defined type")
        .query::<PageQuery>().response::<Vec<CustomField>>()
        .cli(Cli::table(&["name", "type"],
            "no fields are defined; `elpis custom-field define NAME --type TYPE` defines one"));
    DEFINE = op!("custom-field define", PUT "/api/v1/custom-fields/{name}", EditChecks, resource_api::put::<Definitions>, name_in_path,
        "Define a custom field for all agents, or change its type")
        .body::<DefineCustomFieldRequest>().response::<Changes>()
        .cli(Cli::CHANGES.example("Runbook --type link"));
    DELETE = op!("custom-field delete", DELETE "/api/v1/custom-fields/{name}", EditChecks, resource_api::delete::<Definitions>, name_in_path,
        "Delete the definition of a custom field. The agents keep their values")
        .response::<Deleted>()
        .cli(Cli::message("definition of {name} deleted"));
    SHOW = op!("custom-field show", GET "/api/v1/agents/{agent}/fields", View, api::show, || vec![AGENT_NAME],
        "List an agent's custom fields with their types, links and errors")
        .query::<PageQuery>().response::<Vec<CustomFieldValue>>()
        .cli(Cli::table(&["name", "type", "value", "source", "link", "error"], "the agent has no custom fields"));
    SET = op!("custom-field set", POST "/api/v1/agents/{agent}/fields", EditChecks, api::set, || vec![AGENT_NAME],
        "Set or remove one custom field of an agent")
        .body::<SetCustomFieldRequest>().response::<Changes>()
        .cli(Cli::CHANGES.arguments(&["name", "value"]).example(r#"web-1 "TeamViewer ID" 623596886"#));
}
