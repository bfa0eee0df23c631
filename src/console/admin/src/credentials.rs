//! Named credentials, which checks use without anybody being able to read them.

mod config;
mod resource;

pub use resource::ensure_supported;

use elpis_access::Permission::{ManageCredentials, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::credentials::Credential;
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::resource::{api, pages};
use resource::Credentials;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    resources: &[pages::<Credentials>()],
    manual: "how-to/credentials",
    ..Feature::EMPTY
};

const NAME: Field = path("name", "Name of the credential");

operations! {
    LIST = op!("credential list", GET "/api/v1/credentials", View, api::list::<Credentials>, NO_PARAMS,
        "List the credentials with the checks that use them, without their secrets")
        .query::<PageQuery>().response::<Vec<Credential>>()
        .cli(Cli::table(&["name", "user", "targets", "group", "checks", "remote_targets", "state", "description"],
            "no credentials; `elpis credential add NAME --targets LIST` adds one"));
    ADD = op!("credential add", POST "/api/v1/credentials", ManageCredentials, api::create::<Credentials>, || api::add_fields::<Credentials>(NAME, &["secret", "targets"]),
        "Add a credential that checks can refer to")
        .response::<Changes>();
    SET = op!("credential set", PATCH "/api/v1/credentials/{name}", ManageCredentials, api::set::<Credentials>,
        || api::set_fields::<Credentials>(NAME),
        "Change a credential or replace its secret. Allowing more targets requires the secret")
        .response::<Changes>()
        .cli(Cli::CHANGES);
    DELETE = op!("credential delete", DELETE "/api/v1/credentials/{name}", ManageCredentials, api::delete::<Credentials>, || vec![NAME],
        "Delete a credential that no check or remote target uses")
        .response::<Deleted>()
        .cli(Cli::message("credential {name} deleted"));
}
