//! An agent's contacts per hour, compared with the expected rate.

mod api;
pub(crate) mod page;
mod service;

use elpis_access::Permission::View;
use elpis_api::agent_contacts::{AgentContacts, AgentContactsQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{AGENT_NAME, op, operations};
use elpis_console_core::http::routing::get;
use elpis_console_core::ui::agent_tabs::AgentTab;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/agents/{key}/contacts", &CONTACTS, get(page::show))],
    agent_tabs: &[AgentTab { position: 30, path: "/agents/{key}/contacts", label: "Contact rate" }],
    manual: "how-to/find-agents#find-gaps-in-contact",
    ..Feature::EMPTY
};

operations! {
    CONTACTS = op!("agent contacts", GET "/api/v1/agents/{agent}/contacts", View, api::contacts, || vec![AGENT_NAME],
        "Show an agent's contacts per hour, compared with the expected number")
        .query::<AgentContactsQuery>().response::<AgentContacts>();
}
