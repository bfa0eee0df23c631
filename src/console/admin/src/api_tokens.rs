//! API tokens. Users manage their own, and those of the users whom they may manage.

mod api;
mod form_page;
mod list_page;
mod service;

use elpis_access::Permission::{ChangeOwn, SignedIn};
use elpis_api::api_tokens::{ApiToken, CreatedApiToken, NewApiToken, TokenListQuery, TokenOwnerQuery};
use elpis_api::common::Deleted;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/settings/tokens", &LIST, get(list_page::show)),
        page!("/settings/tokens/new", &CREATE, get(form_page::show)),
        page!("/settings/tokens/{name}/revoke", &REVOKE, get(list_page::confirm_revocation)),
    ],
    forms: &[
        page!("/settings/tokens/new", &CREATE, post(form_page::submit)),
        page!("/settings/tokens/{name}/revoke", &REVOKE, post(list_page::revoke)),
    ],
    manual: "how-to/api",
    ..Feature::EMPTY
};

// No token has `ChangeOwn`, so none can create a token. The commands check access to another user's tokens.
operations! {
    LIST = op!("token list", GET "/api/v1/tokens", SignedIn, api::list, NO_PARAMS,
        "List your API tokens and those of the users whom you may manage")
        .query::<TokenListQuery>().response::<Vec<ApiToken>>();
    CREATE = op!("token create", POST "/api/v1/tokens", ChangeOwn, api::create, NO_PARAMS,
        "Create an API token for yourself, or for a user whom you may manage")
        .body::<NewApiToken>().response::<CreatedApiToken>();
    REVOKE = op!("token revoke", DELETE "/api/v1/tokens/{name}", ChangeOwn, api::revoke,
        || vec![path("name", "Name of the token")], "Revoke an API token")
        .query::<TokenOwnerQuery>().response::<Deleted>();
}
