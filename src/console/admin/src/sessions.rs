//! Other users' sessions, lockouts and second factors.

mod api;
mod page;
pub(crate) mod service;

use elpis_access::Permission::ManageUsers;
use elpis_api::sign_in::{
    EndedSessions, Lockout, OpenSession, RemovedFactors, UnlockRequest, Unlocked, UserQuery,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/settings/sessions", &LIST, get(page::show)),
        page!("/settings/sessions/reset-factors", &RESET_FACTORS, get(page::confirm_reset)),
    ],
    forms: &[
        page!("/settings/sessions/end", &END, post(page::end)),
        page!("/settings/sessions/end-all", &END_ALL, post(page::end)),
        page!("/settings/sessions/unlock", &UNLOCK, post(page::unlock)),
        page!("/settings/sessions/reset-factors", &RESET_FACTORS, post(page::reset_factors)),
    ],
    manual: "how-to/sign-in#sessions",
    ..Feature::EMPTY
};

fn user_in_path() -> Vec<Field> {
    vec![path("name", "User name")]
}

operations! {
    LIST = op!("session list", GET "/api/v1/sessions", ManageUsers, api::list, NO_PARAMS,
        "List the open sessions of the users whom you manage")
        .query::<UserQuery>().response::<Vec<OpenSession>>();
    END = op!("session end", DELETE "/api/v1/sessions/{id}", ManageUsers, api::end, || vec![path("id", "Session ID")],
        "End a session")
        .response::<EndedSessions>();
    END_ALL = op!("session end all", DELETE "/api/v1/users/{name}/sessions", ManageUsers, api::end_all, user_in_path,
        "End all sessions of a user")
        .response::<EndedSessions>();
    LOCKOUTS = op!("user lockouts", GET "/api/v1/sign-in/lockouts", ManageUsers, api::lockouts, NO_PARAMS,
        "List the lockouts of the users whom you manage and, for administrators, of addresses")
        .query::<UserQuery>().response::<Vec<Lockout>>();
    UNLOCK = op!("user unlock", POST "/api/v1/sign-in/unlock", ManageUsers, api::unlock, NO_PARAMS,
        "Lift the lockouts of a user or an address")
        .body::<UnlockRequest>().response::<Unlocked>();
    RESET_FACTORS = op!("user reset-factors", DELETE "/api/v1/users/{name}/factors", ManageUsers, api::reset_factors,
        user_in_path, "Remove a user's second factors and recovery codes, and end the user's sessions")
        .response::<RemovedFactors>().without_tokens();
}
