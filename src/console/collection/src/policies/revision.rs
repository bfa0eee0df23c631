//! Detects that a template or a policy has changed since it was read or previewed.

use aws_lc_rs::digest;
use elpis_console_core::http::error::ApiError;
use elpis_store::policies::outdated;
use serde::Serialize;

/// Returns a hash of the value that is the same on every node.
pub(crate) fn fingerprint(value: &impl Serialize) -> String {
    hex::encode(
        &digest::digest(&digest::SHA256, serde_json::json!(value).to_string().as_bytes()).as_ref()[..12],
    )
}

/// Fails if the client expects another version than the current one.
pub(crate) fn require_unchanged(noun: &str, expected: Option<&str>, current: &str) -> Result<(), ApiError> {
    if expected.is_none_or(|expected| expected == current) { Ok(()) } else { Err(outdated(noun).into()) }
}
