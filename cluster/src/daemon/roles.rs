//! Enables and disables a node's roles at runtime, and reports them in the status.

use super::member::Member;
use super::messages::Knowledge;
use super::sock::No;
use super::{Agent, admin, audit, status};
use crate::bootstrap;
use crate::state::{ClusterState, Command, roles::Change};
use elpis_node_api::{Chosen, NodeId, Role};
use hyper::StatusCode;
use serde::Deserialize;

/// Body of `POST /v1/cluster/roles`.
#[derive(Debug, Deserialize)]
pub(super) struct Order {
    /// Name or ID of the node.
    node: String,
    /// The roles to enable, in the syntax of [`RoleSelection`]. All others are disabled.
    roles: String,
}

/// Sets the roles of a node.
pub(super) async fn order(agent: &Agent, member: &Member, order: Order) -> Result<(), No> {
    let has: Chosen = order.roles.parse().map_err(No::bad)?;
    let state = member.state();
    let Some(node) = bootstrap::find(&state, &order.node) else { return Err(admin::unknown(&order.node)) };
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, format!("{why}; nothing was changed"));
    let known = status::ask_leader(agent, member, &member.node.raft_view()).await;
    let known = known.ok_or_else(|| no("the cluster has no master".to_owned()))?;
    if let Some(why) = against(&state, &known, node, &has) {
        return Err(no(why));
    }
    // Roles that the node was started without do not need to be disabled.
    let off = |role: &Role| !has.roles.contains(role) && started_with(&known, node, *role);
    let roles = Role::SWITCHED.into_iter().filter(off).collect();
    let was_bare = state.roles.bare.contains(&node);
    // With an external database, no node has a replica to disable.
    let bare = state.group.is_some() && has.copy.map_or(was_bare, |copy| !copy);
    let command = Command::Roles(Change::Off { node, roles, bare });
    let what = command.to_string();
    member.node.propose(command).await?;
    audit::record(member, &what).await;
    Ok(())
}

/// Returns whether the node was started with this role. A node that has not reported yet is assumed to have
/// all roles.
fn started_with(known: &Knowledge, node: NodeId, role: Role) -> bool {
    let services = known.nodes.get(&node).map(|node| &node.services).filter(|services| !services.is_empty());
    services.is_none_or(|services| services.contains_key(role.as_str()))
}

/// Returns the reason why the node cannot have exactly these roles, if any.
fn against(state: &ClusterState, known: &Knowledge, node: NodeId, has: &Chosen) -> Option<String> {
    let name = |id: NodeId| state.nodes.get(&id).map_or_else(|| id.to_string(), |node| node.name.clone());
    // An offline node may come back with a different version.
    let silent =
        |id: &NodeId| !state.live(*id) || known.nodes.get(id).is_none_or(|node| node.duties.is_none());
    let old: Vec<String> = state.members().map(|(id, _)| id).filter(silent).map(name).collect();
    if state.roles.step == 0 && !old.is_empty() {
        let old = old.join(", ");
        return Some(format!("{old} has not reported support for role changes; start or update it"));
    }
    let updates = state.rollout.as_ref().is_some_and(|rollout| rollout.ended_ms.is_none());
    if updates && (state.roles.step == 0 || has.copy == Some(false)) {
        return Some(
            "an update is in progress; wait for it to finish, or stop it with `elpis update stop`".to_owned(),
        );
    }
    let has = &has.roles;
    if let Some(role) = has.iter().find(|role| !started_with(known, node, **role)) {
        let (name, role) = (name(node), role.as_str());
        return Some(format!(
            "{name} was started without a {role}; add it to the --roles option of its node daemon first"
        ));
    }
    let lost = Role::SWITCHED.into_iter().filter(|role| !has.contains(role) && state.has_role(node, *role));
    let others = |role: Role| {
        let works = |id: NodeId| state.live(id) && state.has_role(id, role) && started_with(known, id, role);
        state.members().any(|(id, _)| id != node && works(id))
    };
    let last = lost.into_iter().find(|role| started_with(known, node, *role) && !others(*role))?;
    let work = match last {
        Role::DataServer => "agent reports would not be processed",
        Role::NetworkServer => "no checks would run",
        _ => "no console would be available",
    };
    Some(format!("{work}: no other online node has the role {}", last.as_str()))
}

/// Returns a node's enabled and disabled switchable roles. The disabled ones include `database` if its
/// replica is disabled.
pub(super) fn of_node(
    state: &ClusterState,
    known: Option<&Knowledge>,
    node: NodeId,
) -> (Vec<String>, Vec<String>) {
    let names = |off: bool| -> Vec<String> {
        let roles = Role::SWITCHED.into_iter().filter(move |role| state.has_role(node, *role) != off);
        let runs = roles.filter(|role| off || known.is_none_or(|known| started_with(known, node, *role)));
        runs.map(|role| role.as_str().to_owned()).collect()
    };
    let bare = state.roles.bare.contains(&node).then(|| "database".to_owned());
    (names(false), names(true).into_iter().chain(bare).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capabilities::Duties;
    use crate::daemon::messages::NodeKnowledge;
    use crate::state::testing::live;

    fn heard(services: &[Role]) -> NodeKnowledge {
        let services = services.iter().map(|role| (role.as_str().to_owned(), "up".to_owned())).collect();
        NodeKnowledge { services, duties: Some(Duties::default()), ..NodeKnowledge::default() }
    }

    fn world() -> (ClusterState, Knowledge) {
        let nodes = (2..5).map(|id| (id, heard(&Role::ALL))).collect();
        (live(3), Knowledge { nodes, ..Knowledge::default() })
    }

    fn off(state: &mut ClusterState, node: NodeId, roles: &[Role]) {
        let roles = roles.iter().copied().collect();
        state.apply(state.revision + 1, &Command::Roles(Change::Off { node, roles, bare: false })).unwrap();
    }

    const DATA: Role = Role::DataServer;
    const NETWORK: Role = Role::NetworkServer;
    const CONSOLE: Role = Role::Console;

    #[test]
    fn the_last_of_a_kind_is_not_switched_off() {
        let (mut state, mut known) = world();
        let ask = |state: &ClusterState, known: &Knowledge, node, has: &[Role]| {
            against(state, known, node, &Chosen { roles: has.iter().copied().collect(), copy: None })
        };
        assert_eq!(ask(&state, &known, 2, &[]), None);
        off(&mut state, 2, &[DATA]);
        // Node 3 was started without a data server, so node 4 has the last one.
        known.nodes.insert(3, heard(&[NETWORK, CONSOLE]));
        assert_eq!(ask(&state, &known, 3, &[CONSOLE]), None);
        let why = ask(&state, &known, 4, &[NETWORK, CONSOLE]).unwrap();
        assert_eq!(
            why,
            "agent reports would not be processed: no other online node has the role data-server"
        );
        assert_eq!(ask(&state, &known, 4, &[DATA]), None);
        let why = ask(&state, &known, 3, &[DATA, CONSOLE]).unwrap();
        assert!(why.contains("n3 was started without a data-server"), "{why}");
        assert_eq!(
            of_node(&state, Some(&known), 2),
            (vec!["network-server".into(), "console".into()], vec!["data-server".into()])
        );
        assert_eq!(
            of_node(&state, Some(&known), 3),
            (vec!["network-server".into(), "console".into()], vec![])
        );
        // Offline nodes do not count.
        for node in [2, 3] {
            let over = Command::LeaseOver { node, session: 1, at_ms: 0, reason: String::new() };
            state.apply(state.revision + 1, &over).unwrap();
        }
        assert!(
            ask(&state, &known, 4, &[DATA, NETWORK]).unwrap().starts_with("no console would be available")
        );
        assert!(ask(&state, &known, 4, &[DATA, CONSOLE]).unwrap().starts_with("no checks would run"));
    }

    #[test]
    fn no_member_gets_an_order_that_it_cannot_read() {
        let (mut state, mut known) = world();
        known.nodes.get_mut(&4).unwrap().duties = None;
        let has = Chosen { roles: [DATA].into(), copy: None };
        let ask = |state: &ClusterState, known: &Knowledge| against(state, known, 2, &has);
        assert!(ask(&state, &known).unwrap().starts_with("n4 has not reported support"));
        known.nodes.insert(4, heard(&Role::ALL));
        assert_eq!(ask(&state, &known), None);
        let over = Command::LeaseOver { node: 4, session: 1, at_ms: 0, reason: String::new() };
        state.apply(300, &over).unwrap();
        assert!(ask(&state, &known).is_some(), "an offline node may return with an older version");
        off(&mut state, 3, &[DATA]);
        assert_eq!(ask(&state, &known), None, "all members supported the first role change");
    }
}
