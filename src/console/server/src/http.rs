//! HTTP infrastructure that all features share: listeners, routers, extractors and errors.

pub(crate) mod access_log;
pub(crate) mod api_rate_limit;
mod body_deadline;
pub(crate) mod connection_limit;
pub(crate) mod csv;
pub(crate) mod error;
pub(crate) mod host;
pub(crate) mod item_input;
pub(crate) mod json;
pub(crate) mod json_limits;
pub(crate) mod openapi;
pub(crate) mod operation;
pub(crate) mod paging;
pub(crate) mod query;
pub(crate) mod redirect;
pub(crate) mod request_body;
pub(crate) mod request_limits;
pub(crate) mod retry;
pub(crate) mod router;
pub(crate) mod routing;
pub(crate) mod security_headers;
pub(crate) mod serve;
pub(crate) mod throttle;
pub(crate) mod time_input;
