//! Settings that were renamed after a release.
//!
//! The released key remains a setting's identity: responses, exports and the audit log use it. Users enter
//! the current name, and the released one is still accepted.

/// Each renamed setting as its released key and its current name.
pub const RENAMED: &[(&str, &str)] = &[
    ("accept", "valid_range"),
    ("at_most", "max_notifications"),
    ("backup_folder", "backup_destination"),
    ("console_address", "console_url"),
    ("event_keep", "event_retention"),
    ("gather", "group_wait"),
    ("keep", "retention"),
    ("mail", "email"),
    ("otherwise", "fallback"),
    ("period", "repeat_interval"),
    ("relay", "smtp_server"),
    ("relay_password", "smtp_password"),
    ("relay_user", "smtp_user"),
    ("service", "type"),
    ("special_days", "holidays"),
    ("tell", "notify"),
    ("text_keep", "text_retention"),
    ("values_in_a_row", "consecutive_samples"),
];

/// Returns the name under which users know the setting with this key.
pub fn current_name(key: &str) -> &str {
    RENAMED.iter().find(|(released, _)| *released == key).map_or(key, |(_, current)| current)
}

/// Returns the key of the setting that a user named, by either of its names.
pub fn released_key(name: &str) -> &str {
    RENAMED.iter().find(|(_, current)| *current == name).map_or(name, |(released, _)| released)
}
