//! The daemon's side of the timing profile: measures this machine's latencies, selects the profile of a new
//! cluster, persists the agreed profile and handles change requests. The decision logic is in
//! [`crate::profile`].

use super::member::Member;
use super::messages::Knowledge;
use super::sock::No;
use super::{Agent, AgentError, locked, status};
use crate::identity::Identity;
use crate::profile::headroom::{Margins, What};
use crate::profile::{Agreed, Change, Kept, Profile, Shown};
use crate::state::{ClusterState, Command};
use crate::tls;
use crate::types::monotonic_ms;
use elpis_node_api::NodeId;
use hyper::StatusCode;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Measurement time required to select a profile. Measurements are more frequent during this period.
const FIRST_MS: i64 = 5_000;
/// Duration of the sleeps whose overshoot is measured: during the initial period, and afterwards.
const SLEEP: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(50)];
/// Interval between disk sync measurements: during the initial period, and afterwards.
const SYNC_MS: [i64; 2] = [50, 10_000];
/// Interval between handshake measurements: during the initial period, and afterwards.
const GREET_MS: [i64; 2] = [200, 60_000];
const GREET: Duration = Duration::from_secs(5);
/// File used for the disk sync measurements.
const PROBE: &str = "margins.probe";
/// Minimum measurement time for a warning, in seconds.
const WARN_S: u32 = 600;

/// Body of `POST /v1/cluster/profile`.
#[derive(Deserialize)]
pub(super) struct Order {
    profile: String,
}

/// Status of the cluster's timing profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProfileLine {
    /// The profile most recently requested, or selected when the cluster was created.
    pub wanted: String,
    /// The profile that determines lease validity.
    pub claim: String,
    /// The profile that determines the election delay, which nodes must run with.
    pub patience: String,
    /// Whether the latest change is complete.
    pub settled: bool,
    /// What a change in progress is waiting for; empty if nothing.
    pub waits: String,
    /// The profile that fits the measurements of all nodes; empty if unknown.
    pub fits: String,
}

/// Timing profile and measurements of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MarginsLine {
    /// The profile that the node runs with.
    pub runs: String,
    /// The fastest profile that fits the node's measurements.
    pub fits: String,
    #[serde(flatten)]
    pub margins: Margins,
}

/// Measures stalls, disk syncs and handshakes until the daemon stops.
pub(super) async fn measure(agent: Arc<Agent>) {
    let began = monotonic_ms();
    let (mut synced, mut greeted) = (began - SYNC_MS[0], began - GREET_MS[0]);
    let identity = agent.identity.lock().await.clone();
    let probe = agent.config.raft.data_dir.join(PROBE);
    loop {
        let late = usize::from(monotonic_ms() - began >= FIRST_MS);
        let before = monotonic_ms();
        tokio::select! {
            () = agent.stop.cancelled() => return,
            () = tokio::time::sleep(SLEEP[late]) => {}
        }
        let now = monotonic_ms();
        let asked = i64::try_from(SLEEP[late].as_millis()).unwrap_or(0);
        locked(&agent.gauge).add(now, What::Stall, now - before - asked);
        if now - synced >= SYNC_MS[late] {
            let probe = probe.clone();
            let written = tokio::task::spawn_blocking(move || write(&probe));
            match written.await.map_err(io::Error::other).flatten() {
                Ok(()) => locked(&agent.gauge).add(now, What::Sync, monotonic_ms() - now),
                Err(error) => tracing::debug!(%error, "cannot measure disk latency"),
            }
            synced = monotonic_ms();
        }
        if now - greeted >= GREET_MS[late] {
            let begin = monotonic_ms();
            match tokio::time::timeout(GREET, greet(&identity)).await {
                Ok(Err(error)) => tracing::debug!(%error, "cannot measure handshake latency"),
                // A handshake that times out is recorded with the time spent waiting.
                _ => locked(&agent.gauge).add(now, What::Greet, monotonic_ms() - begin),
            }
            greeted = monotonic_ms();
        }
    }
}

/// Performs the TLS handshake used between nodes, with this node on both ends.
async fn greet(identity: &Identity) -> io::Result<()> {
    let server = tls::server(identity).map_err(io::Error::other)?;
    let client = tls::client(identity, Some(&identity.spki), tls::ALPN_PEER).map_err(io::Error::other)?;
    let name = ServerName::try_from("elpis").map_err(io::Error::other)?;
    let (near, far) = tokio::io::duplex(64 * 1024);
    let (connected, accepted) =
        tokio::join!(TlsConnector::from(client).connect(name, near), TlsAcceptor::from(server).accept(far));
    connected?;
    accepted.map(|_| ())
}

/// Writes and syncs a block the size of a Raft log entry.
fn write(path: &Path) -> io::Result<()> {
    let mut file = std::fs::OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
    file.write_all(&[0u8; 4096])?;
    file.sync_data()
}

/// Returns this machine's timing measurements.
pub(super) fn margins(agent: &Agent) -> Margins {
    locked(&agent.gauge).margins(monotonic_ms())
}

/// Returns the profile for a new cluster: the configured one, or the one that fits the measurements.
pub(super) async fn choose(agent: &Agent) -> Profile {
    if !agent.config.measured {
        return agent.config.raft.profile;
    }
    loop {
        let margins = margins(agent);
        if i64::from(margins.seconds) * 1000 >= FIRST_MS {
            let profile = margins.first_choice();
            tracing::info!(%profile, ?margins, "selected the timing profile");
            let found = format!(
                "longest stall {} ms, p99 disk sync {} ms, p90 handshake {} ms, each counted double",
                margins.stall_max_ms,
                margins.sync_p99_ms.unwrap_or(0),
                margins.greet_p90_ms.unwrap_or(0)
            );
            agent.note(None, "cluster", &format!("selected profile {profile}: {found}"));
            return profile;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Persists the agreed profile, which must be on disk before it is reported to the master.
pub(super) async fn keep(agent: Arc<Agent>, member: Arc<Member>) {
    let mut states = member.node.state();
    loop {
        let agreed = states.borrow_and_update().profile;
        if let Some(next) = Kept::after(member.kept(), &agreed) {
            let mut identity = agent.identity.lock().await;
            if let Some(mut place) = identity.place.clone() {
                place.profile = Some(next);
                match identity.settle(place) {
                    Ok(()) => member.keeps(next),
                    Err(error) => tracing::error!(%error, "failed to save the timing profile; retrying"),
                }
            }
        }
        tokio::select! {
            () = agent.stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            // Retry in case the profile could not be saved.
            () = tokio::time::sleep(Duration::from_secs(1)) => {}
        }
    }
}

/// Stops the daemon so that it restarts with the saved profile, if that differs from the running one. Called
/// when the master says that it is this node's turn.
pub(super) fn start_anew(agent: &Agent, member: &Member) {
    if let Some(kept) = member.kept().filter(|kept| kept.patience != member.node.patience()) {
        agent.fail(AgentError::OtherProfile(kept.patience));
    }
}

/// Handles an operator's request to change the profile.
pub(super) async fn order(agent: &Agent, member: &Member, order: Order) -> Result<(), No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, why);
    let profile: Profile = order.profile.parse().map_err(No::bad)?;
    let known = status::ask_leader(agent, member, &member.node.raft_view()).await;
    let known = known.ok_or_else(|| no("the cluster has no master; nothing was changed".to_owned()))?;
    let state = member.state();
    let unheard = |id: &NodeId| known.nodes.get(id).is_none_or(|node| node.shown.is_none());
    let old: Vec<&str> =
        state.members().filter(|(id, _)| unheard(id)).map(|(_, node)| node.name.as_str()).collect();
    if state.profile.step == 0 && !old.is_empty() {
        return Err(no(format!(
            "{} has not reported support for timing profiles; start or update it; nothing was changed",
            old.join(", ")
        )));
    }
    // Do not start a change that cannot finish. Halfway through, elections would be slow while leases still
    // expire quickly.
    let away: Vec<&str> =
        state.members().filter(|(_, node)| !node.live()).map(|(_, node)| node.name.as_str()).collect();
    if profile > state.profile.claim && !away.is_empty() {
        return Err(no(format!(
            "{} is offline, and switching to a slower profile requires all members; start, remove or \
             replace it first; nothing was changed",
            away.join(", ")
        )));
    }
    member.node.propose(Command::Profile(Change::Wanted(profile))).await?;
    super::audit::record(member, &format!("profile {profile} requested")).await;
    Ok(())
}

/// Builds the status of the timing profile.
pub(super) fn line(state: &ClusterState, known: Option<&Knowledge>) -> ProfileLine {
    let agreed = &state.profile;
    let name = |id: &NodeId| state.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let shown = |id: &NodeId| known.and_then(|known| known.nodes.get(id)).and_then(|node| node.shown);
    let late: Vec<String> = state
        .members()
        .map(|(id, _)| id)
        .filter(|id| shown(id).is_none_or(|shown| !is_with(agreed, shown)))
        .map(|id| name(&id))
        .collect();
    let waits = match (agreed.step, late.is_empty()) {
        (0, _) => String::new(),
        (_, false) if known.is_none() => String::new(),
        (_, false) => format!("{} to run with profile {}", late.join(", "), agreed.patience),
        (_, true) if !agreed.settled() => "the previous profile's leases to expire".to_owned(),
        (_, true) => String::new(),
    };
    let fits = known
        .and_then(|known| known.nodes.values().filter_map(|node| node.margins).map(|m| m.choice()).max());
    ProfileLine {
        wanted: agreed.wanted.name().to_owned(),
        claim: agreed.claim.name().to_owned(),
        patience: agreed.patience.name().to_owned(),
        settled: agreed.settled() && waits.is_empty(),
        waits,
        fits: fits.map_or_else(String::new, |profile| profile.name().to_owned()),
    }
}

fn is_with(agreed: &Agreed, shown: Shown) -> bool {
    shown.step == agreed.step && shown.patience == agreed.patience
}

/// Builds a node's timing status from its report.
pub(super) fn of_node(shown: Option<Shown>, margins: Option<Margins>) -> Option<MarginsLine> {
    let (shown, margins) = (shown?, margins.unwrap_or_default());
    let fits = margins.choice().name().to_owned();
    Some(MarginsLine { runs: shown.patience.name().to_owned(), fits, margins })
}

/// Returns a warning, with measurements and advice, for each node that is too slow for the profile.
pub(super) fn warnings(state: &ClusterState, known: &Knowledge) -> Vec<String> {
    let wanted = state.profile.wanted;
    let tight = state.members().filter_map(|(id, node)| {
        let margins = known.nodes.get(&id)?.margins.filter(|margins| margins.seconds >= WARN_S)?;
        let why = margins.against(wanted)?;
        let (minutes, fits) = (margins.seconds / 60, margins.choice());
        let advice = match fits > wanted {
            true => format!(
                "allow more time with `elpis cluster profile {fits}`, or find the cause of the delays"
            ),
            false => "no profile allows more time, so find the cause of the delays".to_owned(),
        };
        Some(format!(
            "{} is too slow for profile {wanted}: in the last {minutes} min, {why}; {advice}",
            node.name
        ))
    });
    tight.collect()
}
