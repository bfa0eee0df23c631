//! Renews this node's lease and publishes it to the services.

use super::member::Member;
use super::messages::{RENEW, Renew, Renewed};
use super::{Agent, locked, timing};
use crate::lease::{Renewal, VERSION};
use crate::profile::headroom::What;
use crate::raft_node::RaftView;
use crate::state::MAX_NODES;
use crate::types::{boot_ms, monotonic_ms, unix_ms};
use elpis_node_api::{Role, status};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

const PACE: Duration = Duration::from_millis(200);
/// Timeout of a renewal. A later response is of little use, and a hung master must not block subsequent
/// renewals.
const PATIENCE: Duration = Duration::from_millis(400);
const IN_FLIGHT: usize = 3;
const PUBLISH: Duration = Duration::from_millis(100);

/// Renews the lease until the daemon stops.
pub(super) async fn run(agent: Arc<Agent>, member: Arc<Member>) {
    let places = Arc::new(Semaphore::new(IN_FLIGHT));
    let mut ticks = super::every(PACE);
    loop {
        tokio::select! {
            () = agent.stop.cancelled() => return,
            _ = ticks.tick() => {}
            () = member.renew_now.notified() => {}
        }
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else { continue };
        let (agent, member) = (Arc::clone(&agent), Arc::clone(&member));
        agent.tasks.clone().spawn(async move {
            once(&agent, &member).await;
            drop(place);
        });
    }
}

async fn once(agent: &Agent, member: &Member) {
    let view = member.node.raft_view();
    let Some(leader) = view.leader else { return };
    let renew = say(agent, member, &view);
    let Ok(body) = serde_json::to_vec(&renew) else { return };
    let sent = boot_ms();
    let Ok(called) = tokio::time::timeout(PATIENCE, member.node.call(leader, RENEW, body)).await else {
        tracing::debug!(leader, "lease renewal timed out");
        return;
    };
    match called.map(|body| serde_json::from_slice::<Renewed>(&body)) {
        Ok(Ok(answer)) if answer.grant.version == VERSION => {
            if answer.grant.term == view.term {
                locked(&agent.registry).loads_heard(&renew.renewal.loads);
            }
            if !answer.grant.refused.is_empty() {
                tracing::debug!(leader, why = answer.grant.refused, "lease denied");
            }
            if answer.grant.refused.is_empty() {
                answer.positions.iter().take(MAX_NODES).for_each(|(node, seen)| member.seen(*node, *seen));
            }
            if leader != member.id() {
                let now = monotonic_ms();
                locked(&agent.gauge).add(now, What::Trip, boot_ms() - sent);
            }
            member.answered(sent, &answer.grant, answer.applied_index);
            if answer.anew {
                timing::start_anew(agent, member);
            }
            for (desk, order) in
                [(&member.desk.main, answer.database), (&member.desk.history, answer.history)]
            {
                if let Some(order) = order {
                    desk.obey(answer.grant.term, &order);
                }
            }
            if answer.grant.refused.is_empty() {
                agent.shelf.obey(answer.update);
            }
        }
        Ok(Ok(answer)) => {
            tracing::warn!(
                leader,
                version = answer.grant.version,
                "the lease grant has a different protocol version; update the older node"
            );
        }
        Ok(Err(error)) => tracing::warn!(leader, %error, "cannot parse the lease renewal response"),
        Err(error) => tracing::debug!(leader, %error, "lease renewal failed"),
    }
}

/// Builds the renewal request with this node's current status.
fn say(agent: &Agent, member: &Member, view: &RaftView) -> Renew {
    let moves = member.moves_from_here();
    let session = member.state().nodes.get(&member.id()).map_or(0, |node| node.session);
    let mut registry = locked(&agent.registry);
    if member.is_new_term(view.term) {
        registry.all_loads_unheard();
    }
    let now = boot_ms();
    let (stored_ms, stored_revision) = registry.stored();
    let duties = super::accounts::duties(registry.duties(now), member);
    Renew {
        renewal: Renewal {
            version: VERSION,
            session,
            applied_index: view.applied_index,
            unix_ms: unix_ms(),
            unfit: duties.unfit(),
            released: registry.acknowledged(&moves),
            loads: registry.loads(),
            stored_ms,
            stored_revision,
            keeps_addresses: registry.works(Role::AddressKeeper, now),
            lacks_worker: !registry.works(Role::Worker, now),
            shown: Some(member.shown()),
            duties: Some(duties),
        },
        services: registry.services(now),
        service_health: registry.health(now),
        database: member.desk.main.report(view.term),
        history: member.desk.history.report(view.term),
        update: agent.shelf.seen(),
        margins: Some(timing::margins(agent)),
    }
}

/// Returns the daemon's status text. `master` holds whether this node is the master, and the master's name.
fn doing(master: Option<(bool, &str)>, leased: bool) -> String {
    let who = match master {
        None => return "waiting: no contact with a master".to_owned(),
        Some((true, _)) => "master".to_owned(),
        Some((false, name)) => format!("following master {name}"),
    };
    match leased {
        true => format!("running, {who}"),
        false => format!("no lease, {who}"),
    }
}

/// Publishes the lease to the watch streams and the status text to systemd, until the daemon stops.
pub(super) async fn publish(agent: Arc<Agent>, member: Arc<Member>) {
    let mut states = member.node.state();
    let mut ticks = super::every(PUBLISH);
    loop {
        let lease = member.publish();
        let state = member.state();
        let name = |node| state.nodes.get(&node).map_or("(unknown)", |node| node.name.as_str());
        let master = lease.master.map(|master| (master == member.id(), name(master)));
        status::say(doing(master, boot_ms() < lease.until_boot_ms));
        tokio::select! {
            () = agent.stop.cancelled() => return,
            _ = ticks.tick() => {}
            () = member.republish.notified() => {}
            changed = states.changed() => if changed.is_err() { return },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::doing;

    #[test]
    fn a_node_says_whom_it_follows() {
        assert_eq!(doing(Some((true, "north")), true), "running, master");
        assert_eq!(doing(Some((false, "north")), true), "running, following master north");
        assert_eq!(doing(Some((false, "north")), false), "no lease, following master north");
        assert_eq!(doing(None, true), "waiting: no contact with a master");
    }
}
