//! The daemon's side of updates: receives an image from an operator or another node, and performs the steps
//! that the master requests. `crate::update` contains the decision logic, and [`Machine`] abstracts the host.

mod image_store;

pub(super) use image_store::{Shelf, part, receive};

use super::member::Member;
use super::sock::No;
use super::{Agent, locked, master, status};
use crate::state::Command;
use crate::update::{
    Act, Entry, Image, Next, Order, Planner, Refused, Rollout, Seen, Sight, WATCH_MS, against, is_newer,
    seconds, turns,
};
use hyper::StatusCode;
use image_store::{blocking, take};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Host operations for updates. Every call may block briefly, and `verify_image` for several seconds.
pub trait Machine: Send + Sync + Debug {
    /// Verifies that a file is a complete image signed for this machine, and returns its version.
    ///
    /// # Errors
    /// If the image is rejected. The message is shown to operators.
    fn check(&self, image: &Path) -> Result<String, String>;
    /// Returns the machine's current update state.
    fn look(&self) -> Look;
    /// Asks the machine to install the image next to the running version, or to restart. A failure is
    /// reported with `id` in [`MachineState::failed`].
    ///
    /// # Errors
    /// If the request could not be submitted.
    fn order(&self, act: Act, id: i64) -> Result<(), String>;
}

/// The versions and update activity of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Look {
    /// The running version. This field and the next five are copied into the version report sent to the
    /// master.
    pub runs: String,
    pub kept: bool,
    pub written: String,
    pub doing: String,
    pub fell_back: String,
    pub refuses: String,
    /// ID and error message of the last failed request.
    pub failed: Option<(i64, String)>,
}

const PACE: Duration = Duration::from_secs(1);
/// Time after which a request that had no effect is submitted again.
const AGAIN: Duration = Duration::from_secs(120);
/// Maximum observation period for an updated node, in seconds.
const LONGEST_WATCH_S: u32 = 86_400;

/// Polls the machine's state and executes the master's update commands until the daemon stops.
pub(super) async fn run(agent: Arc<Agent>, member: Arc<Member>) {
    let Some(machine) = agent.shelf.machine.clone() else { return };
    let mut ticks = super::every(PACE);
    loop {
        tokio::select! {
            () = agent.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let shown = Arc::clone(&machine);
        let (look, room) = tokio::join!(blocking(move || Ok(shown.look())), async { agent.shelf.room() },);
        let order = {
            let mut inner = locked(&agent.shelf.inner);
            match look {
                Ok(look) => inner.look = look,
                Err(error) => tracing::warn!(error, "cannot read this machine's update state"),
            }
            inner.room_bytes = room;
            inner.order.clone()
        };
        match order {
            Some(order) => agent
                .stop
                .run_until_cancelled(obey(&agent, &member, &machine, &order))
                .await
                .unwrap_or_default(),
            None => purge(&agent, &member).await,
        }
    }
}

async fn obey(agent: &Agent, member: &Member, machine: &Arc<dyn Machine>, order: &Order) {
    let id = order.begun_ms;
    if order.act == Act::Take {
        let (held, failed) = {
            let inner = locked(&agent.shelf.inner);
            (inner.held.clone(), inner.failed.clone())
        };
        if held.as_ref() == Some(&order.image) || failed.is_some_and(|(of, _)| of == id) {
            return;
        }
        let taken = take(&agent.shelf, member, machine, order).await;
        match taken {
            Ok(()) => agent.note(None, "update", &format!("received image {}", order.image.version)),
            Err(why) => {
                agent.note(
                    None,
                    "update",
                    &format!("failed to receive image {}: {why}", order.image.version),
                );
                locked(&agent.shelf.inner).failed = Some((id, why));
            }
        }
        return;
    }
    {
        let mut inner = locked(&agent.shelf.inner);
        if order.act == Act::Write && inner.held.as_ref() != Some(&order.image) {
            inner.failed = Some((id, "the image was replaced during the update; upload it again".to_owned()));
            return;
        }
        // The command may already be fulfilled, because the master learns of a restart only afterwards.
        let (look, version) = (&inner.look, &order.image.version);
        if look.runs == *version || (look.written == *version) != (order.act == Act::Restart) {
            return;
        }
        let recently = |(of, act, at): &(i64, Act, Instant)| {
            *of == id && *act == order.act && (at.elapsed() < AGAIN || !inner.look.doing.is_empty())
        };
        if inner.told.as_ref().is_some_and(recently) {
            return;
        }
        inner.told = Some((id, order.act, Instant::now()));
    }
    let (version, act) = (&order.image.version, order.act);
    let words =
        if act == Act::Write { "is being installed next to the running version" } else { "is being started" };
    agent.note(None, "update", &format!("version {version} {words}"));
    let told = Arc::clone(machine);
    if let Err(why) = blocking(move || told.order(act, id)).await {
        agent.note(None, "update", &format!("failed to submit the update request to the machine: {why}"));
        locked(&agent.shelf.inner).failed = Some((id, why));
    }
}

/// Deletes the image of a completed rollout to free disk space, once this node runs it and no other node
/// needs it.
async fn purge(agent: &Agent, member: &Member) {
    let state = member.state();
    let over = state.rollout.as_ref().filter(|rollout| !rollout.goes_on() && rollout.stopped.is_none());
    let Some(over) = over.map(|rollout| &rollout.image) else { return };
    agent.shelf.purge(over).await;
}

/// Body of `POST /v1/update/start`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Start {
    with_pause: bool,
    /// Observation period for each node, in seconds; defaults to 60.
    watch_s: Option<u32>,
    /// Whether to return the plan without starting the rollout.
    dry: bool,
}

/// The plan of a rollout, which may or may not have been started.
#[derive(Debug, Serialize)]
pub(super) struct Plan {
    version: String,
    /// Node names in update order.
    nodes: Vec<String>,
    /// Estimated duration in seconds.
    seconds: u64,
    /// Reasons why the rollout cannot start.
    against: Vec<String>,
    begun: bool,
}

/// Starts a rollout of the newest image stored on any node, or reports why it cannot start.
pub(super) async fn start(agent: &Agent, member: &Member, order: Start) -> Result<Plan, No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, why);
    if order.watch_s.is_some_and(|seconds| !(1..=LONGEST_WATCH_S).contains(&seconds)) {
        return Err(No::bad(format!(
            "the observation period must be between 1 and {LONGEST_WATCH_S} seconds"
        )));
    }
    let view = member.node.raft_view();
    let Some(known) = status::ask_leader(agent, member, &view).await else {
        return Err(No(StatusCode::SERVICE_UNAVAILABLE, "the cluster has no master".to_owned()));
    };
    let state = member.state();
    if let Some(going) = state.rollout.as_ref().filter(|rollout| rollout.goes_on() && !order.dry) {
        return Err(no(Refused::GoesOn(going.image.version.clone()).to_string()));
    }
    let held = |id: u64| {
        let seen = if id == member.id() { agent.shelf.seen() } else { known.updates.get(&id).cloned() };
        seen.filter(|seen| !seen.holds.is_empty())
            .map(|seen| (id, Image { version: seen.version, sha256: seen.holds, bytes: seen.bytes }))
    };
    // This node may still store the image of a failed update, so choose the newest version. Among equal
    // versions, prefer the local image.
    let own = held(member.id()).into_iter();
    let found = own
        .chain(state.members().filter_map(|(id, _)| held(id)))
        .reduce(|best, next| if is_newer(&next.1.version, &best.1.version) { next } else { best });
    let Some((holder, image)) = found else {
        return Err(no(
            "no node has an update image; upload one first with `elpis update upload FILE`".to_owned()
        ));
    };
    let (can_lose, reason) = status::can_lose(&state, &view, Some(&known));
    let sight = Sight {
        state: &state,
        seen: &known.updates,
        me: known.leader,
        can_lose,
        reason: &reason,
        now_ms: known.cluster_now_ms,
    };
    let name = |id: u64| state.nodes.get(&id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let watch_ms = order.watch_s.map_or(WATCH_MS, |seconds| i64::from(seconds) * 1_000);
    let turns = turns(&sight, &image);
    let mut plan = Plan {
        version: image.version.clone(),
        nodes: turns.iter().map(|turn| name(turn.node)).collect(),
        seconds: seconds(turns.len(), watch_ms),
        against: against(&sight, &image, order.with_pause),
        begun: false,
    };
    if order.dry {
        return Ok(plan);
    }
    if !plan.against.is_empty() {
        return Err(no(plan.against.join("; ")));
    }
    let begin = Entry::Begin {
        image,
        holder,
        turns,
        with_pause: order.with_pause,
        watch_ms,
        at_ms: known.cluster_now_ms,
    };
    member.node.propose(Command::Update(begin)).await?;
    super::audit::record(member, &format!("update to {}", plan.version)).await;
    plan.begun = true;
    Ok(plan)
}

/// Stops the current rollout and undrains the node that was being updated.
pub(super) async fn stop(member: &Member) -> Result<(), No> {
    let state = member.state();
    let turn = state.rollout.as_ref().and_then(Rollout::current);
    let sight = Sight {
        state: &state,
        seen: &BTreeMap::new(),
        me: member.id(),
        can_lose: 0,
        reason: "",
        now_ms: member.cluster_now_ms(),
    };
    let stop = crate::update::stop(&sight, turn, "stopped by an operator".to_owned());
    member.node.propose(stop).await?;
    super::audit::record(member, "update stopped").await;
    Ok(())
}

/// Runs the rollout planner on the master. Returns `None` if there is no rollout in progress or no quorum.
pub(super) fn lead(
    agent: &Agent,
    member: &Member,
    planner: &mut Planner,
    seen: &BTreeMap<u64, Seen>,
) -> Option<Next> {
    let (state, view) = (member.state(), member.node.raft_view());
    state.rollout.as_ref().filter(|rollout| rollout.goes_on())?;
    let known = master::knowledge(agent, member)?;
    let (can_lose, reason) = status::can_lose(&state, &view, Some(&known));
    let sight = Sight {
        state: &state,
        seen,
        me: member.id(),
        can_lose,
        reason: &reason,
        now_ms: known.cluster_now_ms,
    };
    Some(planner.next(&sight))
}
