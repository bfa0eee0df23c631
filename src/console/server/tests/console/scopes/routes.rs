//! All routes of the features, and the objects that their paths refer to.

use super::fixture::{MISSING_ID, OUTSIDE_ID};
use elpis_console::operations::{OPERATIONS, Operation};

/// Where the object of a request is, relative to the group Databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Inside,
    Outside,
    Missing,
}

/// For the path segments that precede a parameter: the keys of an object inside the group, of one outside it, and of one
/// that does not exist.
const GROUPED_OBJECTS: &[(&str, [&str; 3])] = &[
    ("/api/v1/groups", ["Databases", "zqx-group", "nil-group"]),
    ("/settings/groups", ["8", OUTSIDE_ID, MISSING_ID]),
    ("/agents", ["db-001.site.example", "zqx-agent", "nil-agent"]),
    ("/identities", ["db-001.site.example", "zqx-agent", "nil-agent"]),
    ("/modules", ["20", OUTSIDE_ID, MISSING_ID]),
    ("/checks", ["20", OUTSIDE_ID, MISSING_ID]),
    ("/web-checks", ["20", OUTSIDE_ID, MISSING_ID]),
    ("/problems", ["20", OUTSIDE_ID, MISSING_ID]),
    ("/events", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/incidents", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/traps", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/notifications", ["3", OUTSIDE_ID, MISSING_ID]),
    ("/downtimes", ["2", OUTSIDE_ID, MISSING_ID]),
    ("/graphs", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/services", ["37", "700011", MISSING_ID]),
    ("/synthetic-modules", ["38", "700012", MISSING_ID]),
    ("/predictions", ["39", "700013", MISSING_ID]),
    ("/reports", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/dashboards", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/share-links", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/maps", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/enrollment/tokens", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/agents/tokens", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/remote/connect", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/remote/sessions", ["1", OUTSIDE_ID, MISSING_ID]),
    ("/status-pages", ["own-page", "zqx-page", "nil-page"]),
    ("/channels", ["own-channel", "zqx-channel", "nil-channel"]),
    ("/rules", ["own-rule", "zqx-rule", "nil-rule"]),
    ("/compounds", ["own-compound", "zqx-compound", "nil-compound"]),
    ("/discovery/tasks", ["own-task", "zqx-task", "nil-task"]),
    ("/credentials", ["own-credential", "zqx-credential", "nil-credential"]),
    ("/sites", ["own-site", "zqx-site", "nil-site"]),
    ("/templates", ["own-template", "zqx-template", "nil-template"]),
    ("/policies", ["own-policy", "zqx-policy", "nil-policy"]),
    ("/users", ["own-user", "zqx-user", "nil-user"]),
];

/// The values of the parameters that do not select a group.
const OTHER_PARAMETERS: &[(&str, &str)] = &[
    ("/inventory", "Software"),
    ("/versions", "1"),
    ("/alerts", "own-rule"),
    ("/collections", "mail"),
    ("/files", "a.sh"),
    ("/plugins", "check_ssh"),
    ("/commands", "page"),
    ("/mibs", "a.mib"),
    ("/notes", "1"),
    ("/updates", "1"),
    ("/widgets", "1"),
    ("/download", "csv"),
    ("/attachments", "1"),
    ("/links", "1"),
    ("/items", "1"),
    ("/incident-sources", "Vendor"),
    ("/custom-fields", "Runbook"),
    ("/report-schedules", "1"),
    ("/schedules", "1"),
    ("/news", "1"),
    ("/menu-links", "Wiki"),
    ("/overrides", "1"),
    ("/trap-rules", "Links"),
    ("/trap-filters", "Lab"),
    ("/trap-users", "monitor"),
    ("/audit", "1"),
    ("/identity-providers", "directory"),
    ("/sessions", "1"),
    ("/factors", "1"),
    ("/roles", "auditor"),
    ("/tokens", "1"),
    ("/drills", "1"),
    ("/nodes", "n2"),
    ("/jobs", "purge"),
    ("/pollers", "edge"),
    ("/remotes", "plant"),
    ("/sync", "plant"),
    ("/export", "metrics"),
    ("/export/targets", "metrics"),
    ("/cluster", "drain"),
    ("/update", "start"),
];

/// An API operation, a page, or an action of a form.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    /// The value of the form's `order` field; may be empty.
    pub(crate) action: &'static str,
    pub(crate) operation: &'static Operation,
}

impl Route {
    pub(crate) fn all() -> Vec<Route> {
        let api = OPERATIONS.iter().filter(|one| !one.local).map(|one| (one.method, one.path, "", *one));
        let route = |(method, path, action, operation)| Route { method, path, action, operation };
        api.chain(elpis_console::routes()).map(route).collect()
    }

    pub(crate) fn is_api(&self) -> bool {
        self.path.starts_with("/api/")
    }

    /// Returns the path for an object in `place`, and that object's key unless the path selects no group.
    pub(crate) fn url(&self, place: Place) -> (String, Option<&'static str>) {
        let (mut url, mut key) = (String::new(), None);
        for segment in self.path.split('/').skip(1) {
            let mut value = segment;
            if segment == "{protocol}" {
                value = "ssh";
            } else if segment.starts_with('{') {
                let grouped = GROUPED_OBJECTS.iter().find(|(prefix, _)| url.ends_with(prefix));
                let grouped = grouped.map(|(_, keys)| keys[place as usize]);
                let other = OTHER_PARAMETERS.iter().find(|(prefix, _)| url.ends_with(prefix));
                key = key.or(grouped);
                value = grouped.or(other.map(|(_, value)| *value)).unwrap_or_else(|| {
                    panic!("add {segment} of {} to GROUPED_OBJECTS or OTHER_PARAMETERS", self.path)
                });
            }
            url = format!("{url}/{value}");
        }
        (url, key)
    }
}

impl std::fmt::Display for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} ({})", self.method, self.path, self.operation.name)
    }
}
