//! The access log: one line in the process log for each request on the TLS port. Anonymous requests are logged up to
//! a maximum rate.

use super::serve::Peer;
use super::throttle::Throttle;
use crate::app::App;
use crate::auth::{api_tokens, push_urls, share_links};
use crate::ui::ellipsize;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::{Extensions, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use http_body_util::BodyExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

const MAX_METHOD_CHARS: usize = 16;
const MAX_PATH_CHARS: usize = 300;
const REDACTED: &str = "[redacted]";
/// The status of a request whose client disconnected before the response, as other web servers log it.
const CLIENT_DISCONNECTED: u16 = 499;
/// The paths that agents, load balancers and browsers request automatically. Their successes are logged at the debug
/// level, because they would displace everything else from the journal.
const ROUTINE_PREFIXES: [&str; 7] =
    ["/agent/", "/healthz", "/metrics", "/poller/", push_urls::PATH_PREFIX, "/static/", "/status/"];

/// An address may log this many lines at once, and then one per [`ADDRESS_INTERVAL`].
const ADDRESS_BURST: u32 = 300;
const ADDRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The same for all addresses together.
const TOTAL_BURST: u32 = 1_000;
const TOTAL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the line that counts the omitted ones.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Limits the rate of anonymous lines, so that they do not displace everything else from the journal.
pub(crate) struct AccessLogLimit {
    per_address: Throttle,
    total: Throttle,
    omitted: AtomicU64,
}

impl Default for AccessLogLimit {
    fn default() -> AccessLogLimit {
        AccessLogLimit {
            per_address: Throttle::new(ADDRESS_INTERVAL, ADDRESS_BURST),
            total: Throttle::new(TOTAL_INTERVAL, TOTAL_BURST),
            omitted: AtomicU64::new(0),
        }
    }
}

impl AccessLogLimit {
    /// Returns whether a line may be written, and counts it as omitted otherwise.
    fn admit(&self, address: &str, now: Instant) -> bool {
        let is_admitted =
            self.per_address.acquire(address, now).is_ok() && self.total.acquire("", now).is_ok();
        self.omitted.fetch_add(u64::from(!is_admitted), Relaxed);
        is_admitted
    }
}

/// Logs how many lines were omitted, until shutdown.
pub(crate) async fn report_omitted(app: &App) {
    while !app.stop.is_cancelled() {
        app.stop.run_until_cancelled(tokio::time::sleep(REPORT_INTERVAL)).await;
        let omitted = app.access_log_limit.omitted.swap(0, Relaxed);
        if omitted > 0 {
            tracing::info!(target: "access", omitted, "too many requests to log each one");
        }
    }
}

/// A request extension in which [`note_user`] leaves the user's name.
#[derive(Clone, Default)]
struct UserSlot(Arc<OnceLock<String>>);

/// A line of the log. It is written when it is dropped, so that interrupted requests are logged too.
struct Entry {
    app: Arc<App>,
    user: UserSlot,
    address: String,
    method: String,
    path: String,
    status: u16,
    bytes: u64,
    started: Instant,
}

impl Entry {
    fn add_bytes(&mut self, count: usize) {
        self.bytes += count as u64;
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Entry { address, method, path, status, bytes, .. } = &*self;
        let user = self.user.0.get().map_or("-", String::as_str);
        let ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        // A client that the API's rate limit rejects gets no data, and could repeat that without bound.
        let is_exempt = self.user.0.get().is_some() && *status != StatusCode::TOO_MANY_REQUESTS.as_u16();
        if *status < 400 && ROUTINE_PREFIXES.iter().any(|prefix| path.starts_with(prefix)) {
            tracing::debug!(target: "access", user, %address, %method, ?path, status, bytes, ms, "request");
        } else if is_exempt || self.app.access_log_limit.admit(address, Instant::now()) {
            tracing::info!(target: "access", user, %address, %method, ?path, status, bytes, ms, "request");
        }
    }
}

/// Returns a path without the token of an acknowledgement link, a share link or a push URL, and without a token that was put
/// there by mistake.
fn loggable_path(path: &str) -> String {
    let after_route = ["/p/", share_links::PATH_PREFIX, push_urls::PATH_PREFIX]
        .map(|route| path.find(route).map(|at| at + route.len()));
    let tokens = [api_tokens::TOKEN_PREFIX, share_links::TOKEN_PREFIX, push_urls::TOKEN_PREFIX]
        .map(|prefix| path.find(prefix));
    // The parameters of api.php become part of the path if a script omits or encodes the question mark.
    let parameters = path.find("api.php").map(|at| at + "api.php".len()).filter(|at| *at < path.len());
    match after_route.into_iter().chain(tokens).chain([parameters]).flatten().min() {
        Some(at) => format!("{}{REDACTED}", ellipsize(&path[..at], MAX_PATH_CHARS)),
        None => ellipsize(path, MAX_PATH_CHARS),
    }
}

/// Middleware that logs the request. Query strings are never logged, because they carry search terms and the codes of
/// single sign-on.
pub(crate) async fn record(State(app): State<Arc<App>>, mut request: Request, next: Next) -> Response {
    if !app.config.has_access_log {
        return next.run(request).await;
    }
    let address = request.extensions().get::<Peer>().and_then(|peer| peer.0);
    let mut entry = Entry {
        app,
        user: UserSlot::default(),
        address: address.map_or_else(String::new, |ip| ip.to_string()),
        method: ellipsize(request.method().as_str(), MAX_METHOD_CHARS),
        path: loggable_path(request.uri().path()),
        status: CLIENT_DISCONNECTED,
        bytes: 0,
        started: Instant::now(),
    };
    request.extensions_mut().insert(entry.user.clone());
    let response = next.run(request).await;
    entry.status = response.status().as_u16();
    if let Some(length) = response.body().size_hint().exact() {
        entry.bytes = length;
        return response;
    }
    // A stream is logged when it ends.
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            entry.add_bytes(frame.data_ref().map_or(0, bytes::Bytes::len));
            frame
        }))
    })
}

/// Notes who has sent the request with these extensions, as soon as that is proven.
pub(crate) fn note_user(extensions: &Extensions, name: impl FnOnce() -> String) {
    if let Some(slot) = extensions.get::<UserSlot>() {
        slot.0.get_or_init(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_per_address_and_in_total() {
        let (limit, now) = (AccessLogLimit::default(), Instant::now());
        let admitted = |address: &str| (0..400).filter(|_| limit.admit(address, now)).count();
        assert_eq!(["a", "b", "c", "d", "e"].map(admitted), [300, 300, 300, 100, 0]);
        assert_eq!(limit.omitted.load(Relaxed), 1_000);
        assert!(limit.admit("a", now + ADDRESS_INTERVAL));
    }

    #[test]
    fn paths_lose_their_secrets() {
        for (path, expected) in [
            ("/agents/web-1", "/agents/web-1"),
            ("/p/abc", "/p/[redacted]"),
            ("/share/abc", "/share/[redacted]"),
            ("/push/abc/fail", "/push/[redacted]"),
            ("/api/Push/elpis_push_00ff", "/api/Push/[redacted]"),
            ("/Share/elpis_share_00ff", "/Share/[redacted]"),
            ("//p/abc/", "//p/[redacted]"),
            ("/api/v1/tokens/elpis_api_00ff", "/api/v1/tokens/[redacted]"),
        ] {
            assert_eq!(loggable_path(path), expected);
        }
        assert!(loggable_path(&"/a".repeat(5_000)).chars().count() <= MAX_PATH_CHARS + 1);
    }
}
