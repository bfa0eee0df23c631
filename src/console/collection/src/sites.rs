//! Sites: remote networks whose checks pollers run, and the gateway to which those connect.

mod api;
mod gateway;
mod pages;
mod receipts;
mod replay;
mod report_names;
mod resource;
mod session;
mod traps;
pub(crate) mod vantage;

use elpis_access::Permission::{ManageCluster, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::sites::{Site, SiteToken};
use elpis_console_core::config::Section;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, body, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{self as generic, api as generic_api};
use elpis_monitor::setting::FieldType;
use resource::Sites;

pub(super) static FEATURE: Feature = Feature {
    config: &[Section {
        plan: |plan, value| Box::pin(resource::plan(plan, value)),
        ..generic::section::<Sites>("sites", "Remote networks whose checks pollers run", 19)
    }],
    operations: OPERATIONS,
    pages: &[
        page!("/sites/{name}/pollers", &SHOW, get(pages::show)),
        page!("/sites/{name}/pollers/{poller}/revoke", &REVOKE, get(pages::confirm_revocation)),
    ],
    forms: &[
        page!("/sites/{name}/token", &TOKEN, post(pages::create_token)),
        page!("/sites/{name}/pollers/{poller}/revoke", &REVOKE, post(pages::revoke)),
    ],
    resources: &[generic::pages::<Sites>()],
    manual: "how-to/sites",
    public_routes: gateway::routes,
    task: Some(|app, db| {
        Box::pin(async move {
            tokio::join!(gateway::record_statuses(app, db), traps::store(app, db));
        })
    }),
    ..Feature::EMPTY
};

const NAME: Field = path("name", "Name of the site");
const SERVER: Field = body(
    "server",
    FieldType::Text,
    "Host and optional port at which pollers reach the console. Defaults to the virtual IP or this node",
);

operations! {
    LIST = op!("site list", GET "/api/v1/sites", View, generic_api::list::<Sites>, NO_PARAMS, "List the sites with their status")
        .query::<PageQuery>().response::<Vec<Site>>();
    SHOW = op!("site show", GET "/api/v1/sites/{name}", View, generic_api::show::<Sites>, || vec![NAME], "Show a site and its pollers")
        .response::<Site>();
    ADD = op!("site add", POST "/api/v1/sites", ManageCluster, api::add,
        || [generic_api::add_fields::<Sites>(NAME, &[]), vec![SERVER]].concat(),
        "Add a site, and return the command that installs a poller for it")
        .response::<SiteToken>();
    SET = op!("site set", PATCH "/api/v1/sites/{name}", ManageCluster, generic_api::set::<Sites>, || generic_api::set_fields::<Sites>(NAME),
        "Change the settings of a site")
        .response::<Changes>()
        .cli(Cli::CHANGES);
    TOKEN = op!("site token", POST "/api/v1/sites/{name}/token", ManageCluster, api::create_token, || vec![NAME, SERVER],
        "Replace a site's token, and return the command that installs a poller with it")
        .response::<SiteToken>();
    REVOKE = op!("site revoke", POST "/api/v1/sites/{name}/pollers/{poller}/revoke", ManageCluster, api::revoke,
        || vec![NAME, path("poller", "Name of the poller")], "Revoke a poller, and its site's token")
        .response::<Changes>()
        .cli(Cli::message("poller {poller} revoked; change the credentials of the site's checks if it was compromised"));
    DELETE = op!("site delete", DELETE "/api/v1/sites/{name}", ManageCluster, generic_api::delete::<Sites>, || vec![NAME],
        "Delete a site that has no agents, and revoke its pollers")
        .response::<Deleted>()
        .cli(Cli::message("site {name} deleted; its pollers are revoked"));
}
