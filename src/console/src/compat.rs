//! Names from earlier releases that must keep working: routes, and operation names in the audit log.

/// Each released path with the path that replaced it. Both are served by the same operations and handlers.
const RENAMED_ROUTES: &[(&str, &str)] = &[
    ("/api/v1/alerts/ways", "/api/v1/alerts/channels"),
    ("/api/v1/alerts/ways/{name}", "/api/v1/alerts/channels/{name}"),
    ("/api/v1/alerts/messages", "/api/v1/alerts/notifications"),
    ("/api/v1/alerts/messages/{id}/resend", "/api/v1/alerts/notifications/{id}/resend"),
    ("/api/v1/alerts/messages/{id}/dismiss", "/api/v1/alerts/notifications/{id}/dismiss"),
    ("/api/v1/modules/{id}/who", "/api/v1/modules/{id}/recipients"),
    ("/api/v1/keep", "/api/v1/retention"),
    ("/api/v1/ledger", "/api/v1/run-history"),
    ("/api/v1/maintenance", "/api/v1/housekeeping"),
    ("/messages", "/notifications"),
    ("/messages/{id}/resend", "/notifications/{id}/resend"),
    ("/messages/{id}/dismiss", "/notifications/{id}/dismiss"),
    ("/settings/way", "/settings/channel"),
    ("/settings/keep", "/settings/retention"),
    ("/cluster/keep", "/cluster/retention"),
    ("/cluster/orders", "/cluster/actions"),
    ("/problems/release", "/problems/unack"),
];

/// Operation names that are stored in the audit log, each with the current name of its command.
pub const RENAMED_OPERATIONS: &[(&str, &str)] = &[
    ("alert ways", "alert channel list"),
    ("alert way set", "alert channel set"),
    ("alert way delete", "alert channel delete"),
    ("alert messages", "alert notification list"),
    ("alert message resend", "alert notification resend"),
    ("alert message dismiss", "alert notification dismiss"),
    ("alert who", "alert recipients"),
    ("certificate kept", "certificate list"),
    ("certificate remove", "certificate reset"),
    ("database keep", "database retention"),
    ("database keep show", "database retention show"),
    ("ledger check", "run-history check"),
    ("maintenance run", "housekeeping run"),
    ("problem release", "problem unack"),
];

/// Returns the name to show for an operation that the audit log stores as `operation`.
pub fn command_name(operation: &str) -> &str {
    RENAMED_OPERATIONS
        .iter()
        .find(|(stored, _)| *stored == operation)
        .map_or(operation, |(_, current)| current)
}

/// Returns the deprecated path that `path` replaced, if any.
pub(crate) fn released_path(path: &str) -> Option<&'static str> {
    RENAMED_ROUTES.iter().find(|(_, current)| *current == path).map(|(released, _)| *released)
}

/// Returns `path` and the deprecated path that it replaced, if any.
pub(crate) fn all_paths(path: &'static str) -> impl Iterator<Item = &'static str> {
    std::iter::once(path).chain(released_path(path))
}
