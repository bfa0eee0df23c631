//! Warns of Elpis's own rules and policies, which act on imported agents before the operator has enabled anything.

use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_pandora::{Catalog, Kind};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

const MAX_NAMES: usize = 20;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns a warning for the rules and one for the policies, unless their groups exclude all imported ones.
pub(super) fn warnings(catalog: &Catalog) -> Vec<String> {
    let unrelated = unrelated_groups(catalog);
    let is_related = |group: &Value| !unrelated.contains(&text(group).to_lowercase());
    let imported: HashSet<&str> = catalog.all(Kind::RULE).map(|(_, rule)| rule.name.as_str()).collect();
    let rules = catalog.existing_items("rules").iter().filter(|rule| {
        let is_active = rule["disabled"] != true && rule["standby"] != true;
        let is_in_scope = rule["agents"] != AGENT_NAME && is_related(&rule["group"]);
        is_active && is_in_scope && !imported.contains(text(&rule["name"]))
    });
    let policies = catalog.existing_items("policies").iter().filter(|policy| {
        let by_group = policy["agent_groups"].as_array().into_iter().flatten().any(is_related);
        policy["enabled"] != false
            && is_related(&policy["group"])
            && (by_group || !text(&policy["agent_patterns"]).is_empty())
    });
    let rules = names(rules).map(|names| {
        format!(
            "Elpis's own active rules also notify for any imported modules that they select: {names}. Limit them or put \
             them on standby while Pandora FMS notifies."
        )
    });
    let policies = names(policies).map(|names| {
        format!(
            "Elpis's own policies add running checks and rules to any imported agents that they select: {names}. Limit or \
             disable them if you do not want that."
        )
    });
    rules.into_iter().chain(policies).collect()
}

/// Returns the groups that are neither imported nor above an imported one, in lower case.
fn unrelated_groups(catalog: &Catalog) -> HashSet<String> {
    let groups = catalog.existing_items("groups").iter();
    let mut parents: HashMap<String, &str> =
        groups.map(|group| (text(&group["name"]).to_lowercase(), text(&group["parent"]))).collect();
    for (_, group) in catalog.all(Kind::GROUP) {
        let mut name = group.name.as_str();
        while let Some(parent) = parents.remove(&name.to_lowercase()) {
            name = parent;
        }
    }
    parents.into_keys().collect()
}

fn names<'a>(objects: impl Iterator<Item = &'a Value>) -> Option<String> {
    let names: Vec<&str> = objects.map(|object| text(&object["name"])).collect();
    match names.len() {
        0 => None,
        1..=MAX_NAMES => Some(names.join(", ")),
        count => Some(format!("{} and {} more", names[..MAX_NAMES].join(", "), count - MAX_NAMES)),
    }
}
