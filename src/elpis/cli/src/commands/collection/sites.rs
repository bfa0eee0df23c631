//! `elpis site …`: manages remote sites and their pollers.

use crate::commands::generated::Spec;
use crate::output;
use elpis_api::sites::{Site, SitePoller, SiteToken};
use elpis_monitor::format::count_of;
use serde_json::json;

pub(super) fn specs() -> Vec<Spec> {
    vec![
        Spec::new("site list")
            .table(
                &["name", "state", "group", "agents", "pollers"],
                "no sites; `elpis site add NAME` adds one",
            )
            .computed(|site: Site| json!({ "pollers": site.pollers.len() }))
            .verify(|call, sites: Vec<Site>| {
                for site in sites.iter().filter(|one| !call.scope.json && !one.problem.is_empty()) {
                    output::print_error(&output::sanitize(&format!("{}: {}", site.name, site.problem)));
                }
                Ok(())
            }),
        Spec::new("site show").lines(|_, site: Site| describe(&site)),
        Spec::new("site add").arguments(&["name"]).example("branch-1").lines(|_, token| instructions(token)),
        Spec::new("site token").example("branch-1").lines(|_, token| instructions(token)),
    ]
}

fn instructions(SiteToken { name, command, notice, .. }: SiteToken) -> Vec<String> {
    let intro = format!("Run this secret command on each poller of {name}, within 24 hours:");
    [notice, intro, command].into_iter().filter(|line| !line.is_empty()).collect()
}

fn describe(site: &Site) -> Vec<String> {
    let agents = site.agents.to_string();
    let facts = [
        ("site", &site.name),
        ("state", &site.state),
        ("problem", &site.problem),
        ("group", &site.group),
        ("description", &site.description),
        ("agents", &agents),
    ];
    let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
    let poller = |SitePoller { name, state, last_seen, checks, version, address, node, .. }: &SitePoller| {
        match last_seen {
            0 => format!("poller {name}: has never connected"),
            _ => format!(
                "poller {name}: {state}, {}, version {version}, from {address} to {node}",
                count_of(*checks, "check")
            ),
        }
    };
    facts.map(|(name, value)| format!("{name}: {value}")).chain(site.pollers.iter().map(poller)).collect()
}
