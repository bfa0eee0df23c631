//! Share links: revocable, read-only URLs that show one dashboard or map without a sign-in.

mod api;
mod form_page;
mod list_page;
mod service;

pub(crate) use form_page::{editor_notice, share_button};

use elpis_access::Permission::EditChecks;
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::share_links::{CreatedShareLink, NewShareLink, ShareLink};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

const PAGE: &str = "/settings/share-links";

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/settings/share-links", &LIST, get(list_page::show)),
        page!("/settings/share-links/{id}/revoke", &REVOKE, get(list_page::confirm_revocation)),
        page!("/dashboards/{id}/share", &CREATE, get(form_page::show_for_dashboard)),
        page!("/maps/{id}/share", &CREATE, get(form_page::show_for_map)),
    ],
    forms: &[
        page!("/settings/share-links/{id}/revoke", &REVOKE, post(list_page::revoke)),
        page!("/dashboards/{id}/share", &CREATE, post(form_page::submit_for_dashboard)),
        page!("/maps/{id}/share", &CREATE, post(form_page::submit_for_map)),
    ],
    manual: "how-to/share-links",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("share list", GET "/api/v1/share-links", EditChecks, api::list, NO_PARAMS,
        "List the share links of the dashboards and maps that you may change")
        .query::<PageQuery>().response::<Vec<ShareLink>>();
    CREATE = op!("share create", POST "/api/v1/share-links", EditChecks, api::create, NO_PARAMS,
        "Create a link that shows one dashboard or map without a sign-in")
        .body::<NewShareLink>().response::<CreatedShareLink>();
    REVOKE = op!("share revoke", DELETE "/api/v1/share-links/{id}", EditChecks, api::revoke,
        || vec![path("id", "ID of the link")], "Revoke a share link")
        .response::<Deleted>()
        .cli(Cli::message("share link {id} revoked"));
}
