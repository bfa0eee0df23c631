//! Logic for saved graphs that the API and the pages share.

use elpis_console_core::http::error::ApiError;
use elpis_store::ScopedStore;
use elpis_store::saved_graphs::{SavedGraph, not_found};

pub(super) fn parse_id(id: &str) -> Result<u32, ApiError> {
    id.parse().map_err(|_| not_found(id).into())
}

pub(super) async fn find(store: &ScopedStore, id: &str) -> Result<SavedGraph, ApiError> {
    store.saved_graph(parse_id(id)?).await?.ok_or_else(|| not_found(id).into())
}
