//! Watchdog for this node's services and for Raft.

use super::{Agent, AgentError, locked};
use crate::recovery::GivenUp;
use crate::types::boot_ms;
use std::sync::Arc;
use std::time::Duration;

const PACE: Duration = Duration::from_millis(100);

/// Stops the daemon because the cluster has continued without this node. After a restart, the marker file
/// prevents the node from serving anything. If the marker cannot be written, the cluster rejects the node
/// again.
fn given_up(agent: &Agent, generation: u64, mark: &GivenUp) {
    if let Err(error) = mark.write(&agent.config.raft.data_dir) {
        tracing::warn!(%error, "failed to record that this node was evicted");
    }
    agent.fail(AgentError::GivenUp(mark.words(generation)));
}

/// Runs the watchdog until the daemon stops.
pub(super) async fn run(agent: Arc<Agent>) {
    let mut ticks = super::every(PACE);
    let mut before = boot_ms();
    loop {
        tokio::select! {
            () = agent.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let member = agent.member();
        let moves = member.as_ref().map(|member| member.moves_from_here()).unwrap_or_default();
        // If this process (and possibly the whole machine) stalled, heartbeats are still queued on the
        // socket. Allow time to read them before treating a service as hung.
        let now = boot_ms();
        let stood_still = now - before > 5 * i64::try_from(PACE.as_millis()).unwrap_or(i64::MAX / 8);
        before = now;
        if stood_still {
            locked(&agent.registry).pardon(now);
        }
        let (kill, happened) = locked(&agent.registry).tick(!moves.is_empty(), now);
        for process in kill {
            process.kill();
        }
        for event in happened {
            agent.note(Some(event.role), event.kind, &event.text);
        }
        if let Some(mark) = member.as_ref().and_then(|member| member.node.given_up()) {
            given_up(&agent, member.as_ref().map_or(0, |member| member.generation), &mark);
        }
        if let Some(why) = member.and_then(|member| member.node.raft_view().failed) {
            agent.fail(AgentError::RaftStopped(why));
        }
    }
}
