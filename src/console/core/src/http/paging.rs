//! Paging of API lists: `limit` and `offset` select the rows, and a header gives their total number.

use super::json::json_response;
use axum::http::HeaderValue;
use axum::response::Response;
use elpis_api::common::{PageQuery, TOTAL_COUNT_HEADER};
use serde::Serialize;

/// Adds the number of rows that match the request's filters, regardless of `limit` and `offset`.
pub fn with_total(mut response: Response, total: u64) -> Response {
    response.headers_mut().insert(TOTAL_COUNT_HEADER, HeaderValue::from(total));
    response
}

/// Responds with the requested part of a complete list.
pub fn page_response<T: Serialize>(rows: &[T], page: PageQuery) -> Response {
    let rest = rows.iter().skip(page.offset.unwrap_or(0) as usize);
    let selected: Vec<&T> = rest.take(page.limit.map_or(usize::MAX, |limit| limit as usize)).collect();
    with_total(json_response(&selected), rows.len() as u64)
}
