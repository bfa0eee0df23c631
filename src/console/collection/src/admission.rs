//! Approval of agents that are not enrolled.

mod api;
mod decision_page;
mod list_page;

pub use list_page::pending_notice;

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{EnrollAgents, View};
use elpis_api::admission::{ApproveAgentsRequest, PendingAgent, PendingAgentsRequest};
use elpis_api::common::{Changes, PageQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::edit::MAX_SETTINGS_FORM_BYTES;

/// The path of the list of pending agents.
pub const PATH: &str = "/agents/pending";
const BODY_LIMIT: DefaultBodyLimit = DefaultBodyLimit::max(MAX_SETTINGS_FORM_BYTES);

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/agents/pending", &LIST, get(list_page::show)),
        page!("/agents/pending/approve", &APPROVE, get(decision_page::show)),
        page!("/agents/pending/reject", &REJECT, get(decision_page::show)),
        page!("/agents/pending/forget", &FORGET, get(decision_page::show)),
    ],
    forms: &[
        page!("/agents/pending/approve", &APPROVE, post(decision_page::submit).layer(BODY_LIMIT)),
        page!("/agents/pending/reject", &REJECT, post(decision_page::submit).layer(BODY_LIMIT)),
        page!("/agents/pending/forget", &FORGET, post(decision_page::submit).layer(BODY_LIMIT)),
    ],
    manual: "how-to/agents#approve-new-agents",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("agent pending", GET "/api/v1/pending-agents", View, api::list, NO_PARAMS,
        "List the agents that wait for approval, and those that were rejected")
        .query::<PageQuery>().response::<Vec<PendingAgent>>()
        .cli(Cli::table(&["name", "state", "address", "group", "os", "held_reports", "last_contact"],
            "no pending agents"));
    APPROVE = op!("agent approve", POST "/api/v1/pending-agents/approve", EnrollAgents, api::approve, NO_PARAMS,
        "Approve pending agents, which creates them and processes their held reports")
        .body::<ApproveAgentsRequest>().response::<Changes>();
    REJECT = op!("agent reject", POST "/api/v1/pending-agents/reject", EnrollAgents, api::reject, NO_PARAMS,
        "Reject pending agents, which deletes their held reports and refuses further ones")
        .body::<PendingAgentsRequest>().response::<Changes>();
    FORGET = op!("agent forget", POST "/api/v1/pending-agents/forget", EnrollAgents, api::forget, NO_PARAMS,
        "Remove agents and their held reports from the pending list, so that they are new if they report again")
        .body::<PendingAgentsRequest>().response::<Changes>();
}
