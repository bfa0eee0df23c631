//! Named credentials, which checks use without anybody being able to read them.

mod api;
mod config;
mod form_page;
mod list_page;
mod service;

pub use service::ensure_supported;

use elpis_access::Permission::{ManageCredentials, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::credentials::Credential;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, ParamLocation, op, operations, path, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::menu::{Menu, MenuEntry, Topic};
use elpis_store::credentials::CREDENTIAL_SETTINGS;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/credentials", &LIST, get(list_page::show)),
        page!("/credentials/new", &ADD, get(form_page::show_new)),
        page!("/credentials/{name}/edit", &SET, get(form_page::show_existing)),
        page!("/credentials/{name}/delete", &DELETE, get(list_page::confirm_deletion)),
    ],
    forms: &[
        page!("/credentials/new", &ADD, post(form_page::submit_new)),
        page!("/credentials/{name}/edit", &SET, post(form_page::submit_existing)),
        page!("/credentials/{name}/delete", &DELETE, post(list_page::delete)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Monitoring), 25, "/credentials", "Credentials")
        .with_summary("passwords and SNMP communities for checks")],
    manual: "how-to/credentials",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the credential")]
}

fn new_credential_fields() -> Vec<Field> {
    let name = name_in_path().into_iter().map(|name| Field { location: ParamLocation::Body, ..name });
    let require = |field: Field| Field { required: ["secret", "targets"].contains(&field.name), ..field };
    name.chain(settings(ParamLocation::Body, CREDENTIAL_SETTINGS).map(require)).collect()
}

operations! {
    LIST = op!("credential list", GET "/api/v1/credentials", View, api::list, NO_PARAMS,
        "List the credentials with the checks that use them, without their secrets")
        .query::<PageQuery>().response::<Vec<Credential>>();
    ADD = op!("credential add", POST "/api/v1/credentials", ManageCredentials, api::add, new_credential_fields,
        "Add a credential that checks can refer to")
        .response::<Changes>();
    SET = op!("credential set", PATCH "/api/v1/credentials/{name}", ManageCredentials, api::set,
        || name_in_path().into_iter().chain(settings(ParamLocation::Body, CREDENTIAL_SETTINGS)).collect(),
        "Change a credential or replace its secret")
        .response::<Changes>();
    DELETE = op!("credential delete", DELETE "/api/v1/credentials/{name}", ManageCredentials, api::delete, name_in_path,
        "Delete a credential that no check uses")
        .response::<Deleted>();
}
