//! The daemon's side of the timing profile: measures this machine's latencies, selects the profile of a new
//! cluster, persists the agreed profile and handles change requests. The decision logic is in
//! [`crate::profile`].

mod fast;

use super::member::Member;
use super::messages::MasterInfo;
use super::sock::HttpError;
use super::{Daemon, DaemonError, status};
use crate::identity::Identity;
use crate::profile::headroom::{LatencyKind, LatencyStats, REPRESENTATIVE_PERIOD_S};
use crate::profile::{Profile, ProfileChange, ProfileState, ReportedProfile, SavedProfile};
use crate::state::{ClusterState, Command};
use crate::tls;
use crate::types::monotonic_ms;
use elpis_node_api::NodeId;
use elpis_node_api::cluster_status::{NodeTimingStatus, ProfileStatus};
use hyper::StatusCode;
use rustls::pki_types::ServerName;
use serde::Deserialize;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Measurement time required to select a timing profile. Measurements are more frequent during this period.
const INITIAL_PERIOD_MS: i64 = 5_000;
/// Period of the sleeps whose overshoot is measured: during the initial period, and afterwards.
const SLEEP_DURATIONS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(50)];
/// Interval between disk sync measurements: during the initial period, and afterwards.
const SYNC_INTERVALS_MS: [i64; 2] = [50, 10_000];
/// Interval between handshake measurements: during the initial period, and afterwards.
const HANDSHAKE_INTERVALS_MS: [i64; 2] = [200, 60_000];
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// File used for the disk sync measurements.
const PROBE_FILE: &str = "margins.probe";

/// Body of `POST /v1/cluster/profile`.
#[derive(Deserialize)]
pub(super) struct SetProfileRequest {
    profile: String,
    /// Whether to select `fast` regardless of the measurements.
    #[serde(default)]
    force: bool,
}

/// Measures stalls, disk syncs and handshakes until the daemon stops.
pub(super) async fn measure(daemon: Arc<Daemon>) {
    let started = monotonic_ms();
    let (mut last_sync, mut last_handshake) =
        (started - SYNC_INTERVALS_MS[0], started - HANDSHAKE_INTERVALS_MS[0]);
    let identity = daemon.identity.lock().await.clone();
    let probe = daemon.config.raft.data_dir.join(PROBE_FILE);
    loop {
        let phase = usize::from(monotonic_ms() - started >= INITIAL_PERIOD_MS);
        let due = super::last_multiple(SLEEP_DURATIONS[phase]) + SLEEP_DURATIONS[phase];
        tokio::select! {
            () = daemon.stop.cancelled() => return,
            () = tokio::time::sleep_until(due) => {}
        }
        let now = monotonic_ms();
        let overshoot_ms = i64::try_from(due.elapsed().as_millis()).unwrap_or(i64::MAX);
        daemon.gauge.lock().record(now, LatencyKind::Stall, overshoot_ms);
        if now - last_sync >= SYNC_INTERVALS_MS[phase] {
            let probe = probe.clone();
            let written = tokio::task::spawn_blocking(move || write_and_sync(&probe));
            match written.await.map_err(io::Error::other).flatten() {
                Ok(()) => daemon.gauge.lock().record(now, LatencyKind::DiskSync, monotonic_ms() - now),
                Err(error) => tracing::debug!(%error, "cannot measure disk latency"),
            }
            last_sync = monotonic_ms();
        }
        if now - last_handshake >= HANDSHAKE_INTERVALS_MS[phase] {
            let begin = monotonic_ms();
            match tokio::time::timeout(HANDSHAKE_TIMEOUT, self_handshake(&identity)).await {
                Ok(Err(error)) => tracing::debug!(%error, "cannot measure handshake latency"),
                // A handshake that times out is recorded with the time spent waiting.
                _ => daemon.gauge.lock().record(now, LatencyKind::Handshake, monotonic_ms() - begin),
            }
            last_handshake = monotonic_ms();
        }
    }
}

/// Performs the TLS handshake used between nodes, with this node on both ends.
async fn self_handshake(identity: &Identity) -> io::Result<()> {
    let server = tls::server_config(identity).map_err(io::Error::other)?;
    let client =
        tls::client_config(identity, Some(&identity.spki), tls::ALPN_PEER).map_err(io::Error::other)?;
    let name = ServerName::try_from("elpis").map_err(io::Error::other)?;
    let (near, far) = tokio::io::duplex(64 * 1024);
    let (connected, accepted) =
        tokio::join!(TlsConnector::from(client).connect(name, near), TlsAcceptor::from(server).accept(far));
    connected?;
    accepted.map(|_| ())
}

/// Writes and syncs a block the size of a Raft log entry.
fn write_and_sync(path: &Path) -> io::Result<()> {
    let mut file = std::fs::OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
    file.write_all(&[0u8; 4096])?;
    file.sync_data()
}

/// Returns this machine's timing measurements.
pub(super) fn margins(daemon: &Daemon) -> LatencyStats {
    daemon.gauge.lock().stats(monotonic_ms())
}

/// Returns the timing profile for a new cluster: the configured one, or the one that fits the measurements.
pub(super) async fn initial_profile(daemon: &Daemon) -> Profile {
    if !daemon.config.auto_profile {
        return daemon.config.raft.profile;
    }
    loop {
        let margins = margins(daemon);
        if i64::from(margins.seconds) * 1000 >= INITIAL_PERIOD_MS {
            let profile = margins.initial_profile();
            tracing::info!(%profile, ?margins, "selected the timing profile");
            let measurements = format!(
                "longest stall {} ms, p99 disk sync {} ms, p90 handshake {} ms, each counted double",
                margins.stall_max_ms,
                margins.sync_p99_ms.unwrap_or(0),
                margins.handshake_p90_ms.unwrap_or(0)
            );
            daemon.record_event(None, "cluster", &format!("selected profile {profile}: {measurements}"));
            return profile;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Persists the agreed timing profile, which must be on disk before it is reported to the master.
pub(super) async fn persist_profile(daemon: Arc<Daemon>, member: Arc<Member>) {
    let mut states = member.node.state();
    loop {
        let agreed = states.borrow_and_update().profile;
        if let Some(next) = SavedProfile::updated(member.saved_profile(), &agreed) {
            let mut identity = daemon.identity.lock().await;
            if let Some(mut membership) = identity.enrollment.clone() {
                membership.profile = Some(next);
                match identity.save_enrollment(membership) {
                    Ok(()) => member.set_saved_profile(next),
                    Err(error) => tracing::error!(%error, "failed to save the timing profile; retrying"),
                }
            }
        }
        tokio::select! {
            () = daemon.stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            // Retry in case the profile could not be saved.
            () = tokio::time::sleep(Duration::from_secs(1)) => {}
        }
    }
}

/// Stops the daemon so that it restarts with the saved profile, if that differs from the running one. Called
/// whenever the master says that it is this node's turn, which it repeats until the node has restarted.
pub(super) fn restart_for_profile(daemon: &Daemon, member: &Member) {
    if let Some(saved) =
        member.saved_profile().filter(|saved| saved.election_delay != member.node.election_profile())
        && daemon.profile_restart.try_write().is_ok()
    {
        daemon.fail(DaemonError::ProfileRestart(saved.election_delay));
    }
}

/// Handles an operator's request to change the timing profile.
pub(super) async fn set_profile(
    daemon: &Daemon,
    member: &Member,
    request: SetProfileRequest,
) -> Result<(), HttpError> {
    let unprocessable = |why: String| HttpError(StatusCode::UNPROCESSABLE_ENTITY, why);
    let profile: Profile = request.profile.parse().map_err(HttpError::bad_request)?;
    let info = status::query_master(daemon, member, &member.node.raft_view()).await;
    let info =
        info.ok_or_else(|| unprocessable("the cluster has no master; nothing was changed".to_owned()))?;
    let state = member.state();
    let is_unconfirmed = |id: &NodeId| info.nodes.get(id).is_none_or(|node| node.profile.is_none());
    let unsupported: Vec<&str> =
        state.members().filter(|(id, _)| is_unconfirmed(id)).map(|(_, node)| node.name.as_str()).collect();
    if state.profile.step == 0 && !unsupported.is_empty() {
        return Err(unprocessable(format!(
            "{} has not reported support for timing profiles; start or update it; nothing was changed",
            unsupported.join(", ")
        )));
    }
    let obstacles = fast::obstacles(&state, &info, request.force);
    if profile == Profile::Fast && !obstacles.is_empty() {
        let advice = match fast::obstacles(&state, &info, true).is_empty() {
            true => "; to accept the risk of false failovers, run `elpis cluster profile fast --force`",
            false => "",
        };
        return Err(unprocessable(format!(
            "cannot switch to profile fast: {}; nothing was changed{advice}",
            obstacles.join("; ")
        )));
    }
    // Do not start a change that cannot finish. Halfway through, elections would be slow while leases still
    // expire quickly.
    let offline: Vec<&str> =
        state.members().filter(|(_, node)| !node.is_live()).map(|(_, node)| node.name.as_str()).collect();
    if profile > state.profile.lease_validity && !offline.is_empty() {
        return Err(unprocessable(format!(
            "{} is offline, and switching to a slower profile requires all members; start, remove or \
             replace it first; nothing was changed",
            offline.join(", ")
        )));
    }
    // The restart could otherwise precede the audit record and the response.
    let postponed_restart = Arc::clone(&daemon.profile_restart).read_owned().await;
    member.node.propose(Command::Profile(ProfileChange::Requested(profile))).await?;
    let forced = if request.force { " with force" } else { "" };
    super::audit::record(member, &format!("profile {profile} requested{forced}")).await;
    daemon.tasks.spawn(async move {
        tokio::time::sleep(super::recover::EXIT_DELAY).await;
        drop(postponed_restart);
    });
    Ok(())
}

/// Builds the status of the timing profile.
pub(super) fn profile_status(state: &ClusterState, info: Option<&MasterInfo>) -> ProfileStatus {
    let agreed = &state.profile;
    let name = |id: &NodeId| state.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let reported = |id: &NodeId| info.and_then(|info| info.nodes.get(id)).and_then(|node| node.profile);
    let pending: Vec<String> = state
        .members()
        .map(|(id, _)| id)
        // A node that is down holds up a change in progress, but its silence does not mean that there is one.
        .filter(|id| {
            reported(id).map_or(!agreed.is_settled(), |reported| !runs_agreed_profile(agreed, reported))
        })
        .map(|id| name(&id))
        .collect();
    let waits = match (agreed.step, pending.is_empty()) {
        (0, _) => String::new(),
        (_, false) if info.is_none() => String::new(),
        (_, false) => format!("{} to run with profile {}", pending.join(", "), agreed.election_delay),
        (_, true) if !agreed.is_settled() => "the previous profile's leases to expire".to_owned(),
        (_, true) => String::new(),
    };
    let fast_obstacles = info.map(|info| fast::obstacles(state, info, false)).unwrap_or_default();
    let fastest = if fast_obstacles.is_empty() { Profile::Fast } else { Profile::Lan };
    let fits = info.and_then(|info| {
        info.nodes.values().filter_map(|node| node.margins).map(|m| fitting_profile(&m, agreed.target)).max()
    });
    ProfileStatus {
        wanted: agreed.target.name().to_owned(),
        claim: agreed.lease_validity.name().to_owned(),
        patience: agreed.election_delay.name().to_owned(),
        settled: agreed.is_settled() && waits.is_empty(),
        waits,
        fits: fits.map_or_else(String::new, |profile| profile.max(fastest).name().to_owned()),
        fast_obstacles,
        has_used_fast: agreed.has_used_fast,
    }
}

/// Returns the fastest profile that fits. The one in use need not prove itself again after a restart.
fn fitting_profile(margins: &LatencyStats, in_use: Profile) -> Profile {
    let recommended = margins.recommended_profile();
    if margins.violations(in_use).is_empty() { recommended.min(in_use) } else { recommended }
}

fn runs_agreed_profile(agreed: &ProfileState, reported: ReportedProfile) -> bool {
    reported.step == agreed.step && reported.election_delay == agreed.election_delay
}

/// Builds a node's timing status from the timing profile and latencies that it reported.
pub(super) fn node_timing(
    reported: Option<ReportedProfile>,
    margins: Option<LatencyStats>,
) -> Option<NodeTimingStatus> {
    let (reported, margins) = (reported?, margins.unwrap_or_default());
    let fits = fitting_profile(&margins, reported.election_delay).name().to_owned();
    Some(NodeTimingStatus {
        runs: reported.election_delay.name().to_owned(),
        fits,
        seconds: margins.seconds,
        stall_max_ms: margins.stall_max_ms,
        stall_third_ms: margins.stall_third_ms,
        stall_p999_ms: margins.stall_p999_ms,
        sync_p99_ms: margins.sync_p99_ms,
        handshake_p90_ms: margins.handshake_p90_ms,
        trip_p99_ms: margins.trip_p99_ms,
    })
}

/// Returns the name and a warning, with measurements and advice, of each node that is too slow for the timing profile.
pub(super) fn warnings(state: &ClusterState, info: &MasterInfo) -> Vec<(String, String)> {
    let wanted = state.profile.target;
    let tight = state.members().filter_map(|(id, node)| {
        let margins =
            info.nodes.get(&id)?.margins.filter(|margins| margins.seconds >= REPRESENTATIVE_PERIOD_S)?;
        let why = margins.describe_violations(wanted)?;
        let (minutes, fits) = (margins.seconds / 60, margins.recommended_profile());
        let advice = match fits > wanted {
            true => format!(
                "allow more time with `elpis cluster profile {fits}`, or find the cause of the delays"
            ),
            false => "no profile allows more time, so find the cause of the delays".to_owned(),
        };
        let name = &node.name;
        Some((
            name.clone(),
            format!("{name} is too slow for profile {wanted}: in the last {minutes} min, {why}; {advice}"),
        ))
    });
    tight.collect()
}
