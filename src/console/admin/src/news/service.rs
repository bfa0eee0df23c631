//! Logic for news that the API and the pages share.

use elpis_console_core::http::error::ApiError;
use elpis_store::ScopedStore;
use elpis_store::news::{NewsItem, not_found};

pub(super) fn parse_id(id: &str) -> Result<u32, ApiError> {
    id.parse().map_err(|_| not_found(id).into())
}

pub(super) async fn find(store: &ScopedStore, id: &str) -> Result<NewsItem, ApiError> {
    let number = parse_id(id)?;
    store.news().await?.into_iter().find(|item| item.id == number).ok_or_else(|| not_found(id).into())
}

/// Returns whether an entered expiry means that the item does not expire.
pub(super) fn is_never(expires: &str) -> bool {
    expires.trim().is_empty() || expires.trim().eq_ignore_ascii_case("never")
}

/// Returns the expiry to store. Fails if it has passed, because nobody would see the item.
pub(super) fn validate_expiry(expires_at: Option<i64>, now: i64) -> Result<i64, ApiError> {
    match expires_at {
        Some(at) if at <= now => {
            Err(ApiError::bad_request("expires: this time has passed; enter a later time, or none"))
        }
        _ => Ok(expires_at.unwrap_or(0)),
    }
}
