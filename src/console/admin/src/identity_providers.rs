//! Identity providers: directories, single sign-on, trusted proxies and client certificates.

mod api;
mod config;
mod form_page;
mod list_page;
mod service;
mod settings;
mod test_page;

use elpis_access::Permission::ManageSecurity;
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::identity_providers::{IdentityProvider, ProviderTest, ProviderTestRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, body, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_monitor::setting::FieldType;

const LIST_PATH: &str = "/settings/identity-providers";

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/identity-providers", &LIST, get(list_page::show)),
        page!("/settings/identity-providers/new", &ADD, get(form_page::show_new)),
        page!("/settings/identity-providers/{name}/edit", &SHOW, get(form_page::show_existing)),
        page!("/settings/identity-providers/{name}/test", &TEST, get(test_page::show)),
        page!("/settings/identity-providers/{name}/delete", &DELETE, get(list_page::confirm_deletion)),
    ],
    forms: &[
        page!("/settings/identity-providers/new", &ADD, post(form_page::submit_new)),
        page!("/settings/identity-providers/{name}/edit", &SET, post(form_page::submit_existing)),
        page!("/settings/identity-providers/{name}/test", &TEST, post(test_page::submit)),
        page!("/settings/identity-providers/{name}/delete", &DELETE, post(list_page::delete)),
    ],
    manual: "how-to/single-sign-on",
    public_routes: elpis_console_core::auth::providers::routes::routes,
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the provider")]
}

fn setting_fields() -> impl Iterator<Item = Field> {
    settings::keys().map(|(name, field_type, help)| body(name, field_type, help))
}

fn new_provider_fields() -> Vec<Field> {
    let required = [("name", FieldType::Text, "Name of the provider"), settings::TYPE];
    let required =
        required.map(|(name, field_type, help)| Field { required: true, ..body(name, field_type, help) });
    required.into_iter().chain(setting_fields()).collect()
}

operations! {
    LIST = op!("identity-provider list", GET "/api/v1/identity-providers", ManageSecurity, api::list, NO_PARAMS,
        "List the identity providers with their settings and last errors, without their secrets")
        .query::<PageQuery>().response::<Vec<IdentityProvider>>()
        .cli(Cli::table(&["name", "type", "state", "users", "last_error"],
            "no identity providers; `elpis identity-provider add` adds one"));
    SHOW = op!("identity-provider show", GET "/api/v1/identity-providers/{name}", ManageSecurity, api::show, name_in_path,
        "Show an identity provider's settings, mappings and last error, without its secret")
        .response::<IdentityProvider>();
    ADD = op!("identity-provider add", POST "/api/v1/identity-providers", ManageSecurity, api::add, new_provider_fields,
        "Add an identity provider")
        .response::<Changes>();
    SET = op!("identity-provider set", PATCH "/api/v1/identity-providers/{name}", ManageSecurity, api::set,
        || name_in_path().into_iter().chain(setting_fields()).collect(),
        "Change an identity provider")
        .response::<Changes>();
    TEST = op!("identity-provider test", POST "/api/v1/identity-providers/{name}/test", ManageSecurity, api::test, name_in_path,
        "Test an identity provider, and show the roles that a user would get")
        .body::<ProviderTestRequest>().response::<ProviderTest>();
    DELETE = op!("identity-provider delete", DELETE "/api/v1/identity-providers/{name}", ManageSecurity, api::delete, name_in_path,
        "Delete an identity provider and its users")
        .response::<Deleted>()
        .cli(Cli::message("provider {name} and its users deleted"));
}
