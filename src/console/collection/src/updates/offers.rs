//! Offers this node's release to the hosts whose update is requested.

use elpis_agent_protocol::update::{
    MANIFEST_FILE, MAX_FAILURE_CHARS, Manifest, UpdateOffer, UpdateStatus, is_newer,
};
use elpis_console_core::app::App;
use elpis_console_core::auth::EnrolledAgent;
use elpis_console_core::http::error::ApiError;
use elpis_store::Store;
use elpis_store::sites::PollerReport;
use elpis_store::updates::due_pollers;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A node makes one offer to agents in this time, so that their downloads do not crowd out reports.
const OFFER_INTERVAL: Duration = Duration::from_millis(500);
/// Offers that were not needed for this long can be made at once.
const BURST: Duration = Duration::from_secs(10);

/// The signed list of this node's packages. Only the hosts have the key that verifies it.
pub(super) struct Release {
    pub(super) version: String,
    manifest: String,
}

/// Returns this node's release, unless its packages are unsigned.
pub(super) async fn release(app: &App) -> Result<Option<Release>, ApiError> {
    let path = app.config.agent_packages.join(MANIFEST_FILE);
    let unreadable = |why: String| {
        ApiError::internal(format!("cannot read {}: {why}; reinstall this node's packages", path.display()))
    };
    let manifest = match tokio::fs::read_to_string(&path).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| unreadable(error.to_string()))?,
    };
    let version = Manifest::parse(&manifest).map_err(|error| unreadable(error.to_string()))?.version;
    Ok(Some(Release { version, manifest }))
}

/// Whether this node's manifest was damaged when it was last read.
#[derive(Default)]
struct DamagedManifest(AtomicBool);

/// Like [`release`], but only logs an error, which must not stop the hosts' configurations. Their updates become overdue.
async fn offered_release(app: &App) -> Option<Release> {
    let release = release(app).await;
    let was_damaged = app.state::<DamagedManifest>().0.swap(release.is_err(), Ordering::Relaxed);
    release.unwrap_or_else(|error| {
        if !was_damaged {
            tracing::error!(why = error.message, "this node cannot offer updates to agents and pollers");
        }
        None
    })
}

/// Limits the text that a host controls.
pub(crate) fn bounded(status: UpdateStatus) -> UpdateStatus {
    let limit = |text: String| {
        text.chars().take(MAX_FAILURE_CHARS).map(|one| if one.is_control() { ' ' } else { one }).collect()
    };
    UpdateStatus { failure: status.failure.map(limit), ..status }
}

/// The time until which this node's offers are used up.
#[derive(Default)]
struct Offers(Mutex<Option<Instant>>);

impl Offers {
    fn take(&self, now: Instant) -> bool {
        let mut used_until = self.0.lock();
        let start = used_until.map_or(now, |until| until.max(now));
        let is_available = start < now + BURST;
        if is_available {
            *used_until = Some(start + OFFER_INTERVAL);
        }
        is_available
    }
}

/// Returns the offer for an agent, if one is due. An agent that has to wait gets it at a later poll.
pub(crate) async fn for_agent(
    app: &App,
    agent: &EnrolledAgent,
    status: &UpdateStatus,
) -> Result<Option<UpdateOffer>, ApiError> {
    let release = offered_release(app).await;
    let Some(Release { version, manifest }) =
        release.filter(|one| is_newer(&one.version, &agent.identity.version))
    else {
        return Ok(None);
    };
    let request = agent.store().agent_update_request(&agent.identity.name, &version).await?;
    let request = request.filter(|request| *request != status.request || status.failure.is_none());
    Ok(request
        .filter(|_| app.state::<Offers>().take(Instant::now()))
        .map(|request| UpdateOffer { request, manifest }))
}

/// Returns the offers that are due, by the ID of the poller. `connected` are those of this node.
pub(crate) async fn for_pollers(
    app: &App,
    store: &Store,
    connected: &[PollerReport],
) -> Result<HashMap<u32, UpdateOffer>, ApiError> {
    if connected.iter().all(|one| one.status.updates.is_none()) {
        return Ok(HashMap::new());
    }
    let release = offered_release(app).await;
    let is_needed = |release: &Release| {
        connected
            .iter()
            .any(|one| one.status.updates.is_some() && is_newer(&release.version, &one.status.version))
    };
    let Some(Release { version, manifest }) = release.filter(is_needed) else { return Ok(HashMap::new()) };
    let due = due_pollers(&store.poller_update_requests().await?, &version, app.now());
    Ok(due
        .into_iter()
        .map(|(id, request)| (id, UpdateOffer { request, manifest: manifest.clone() }))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_are_limited_after_a_burst() {
        let (offers, start) = (Offers::default(), Instant::now());
        let count_at =
            |seconds| (0..100).filter(|_| offers.take(start + Duration::from_secs(seconds))).count();
        assert_eq!([0, 1, 3_600].map(count_at), [20, 2, 20]);
    }
}
