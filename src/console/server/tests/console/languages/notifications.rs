//! Languages: notifications.
