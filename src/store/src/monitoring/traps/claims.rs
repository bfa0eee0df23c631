//! Decides which of the agents that have an address gets its traps. Performs no I/O.

use crate::Scope;

/// How an agent has an address, from the strongest way to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    Main,
    /// A user has entered it as another address.
    Entered,
    /// The agent has reported it as another address. Many hosts report the same private ones.
    Reported,
}

/// An agent that has an address.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) agent: u32,
    pub(super) name: String,
    pub(super) group: u32,
    pub(super) is_disabled: bool,
    pub(super) origin: Origin,
    /// Whether the running command has given it the address.
    pub(super) is_new: bool,
}

/// The agent that gets the traps from an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) agent: u32,
    pub(super) group: u32,
    /// The agent of another group whose claim an event has reported; 0 = none.
    pub(super) reported_rival: u32,
}

/// Returns the claim that gets the traps. They stay in the group that had the address first. Only if that group's agents
/// have merely reported it can an editor of the group, one of `editable`, enter it elsewhere.
pub(super) fn choose<'a>(
    claims: &'a [Claim],
    previous: Option<Holder>,
    editable: &Scope,
) -> Option<&'a Claim> {
    let kept = previous.and_then(|holder| {
        let same_agent = claims.iter().find(|one| one.agent == holder.agent);
        same_agent.or_else(|| claims.iter().find(|one| one.group == holder.group))
    });
    let first = || {
        claims
            .iter()
            .min_by_key(|one| (one.is_new, one.origin == Origin::Reported, one.is_disabled, one.agent))
    };
    let group = kept.or_else(first)?.group;
    let in_group = || claims.iter().filter(|one| one.group == group);
    let may_yield = editable.contains(group) && in_group().all(|one| one.origin == Origin::Reported);
    let successor = claims.iter().find(|one| may_yield && one.is_new);
    successor.or_else(|| in_group().min_by_key(|one| (one.is_disabled, one.origin, one.agent)))
}

/// Returns the enabled agent of another group to report as sharing the address, if there is one.
pub(super) fn rival<'a>(claims: &'a [Claim], chosen: &Claim, reported: u32) -> Option<&'a Claim> {
    let others = claims.iter().filter(|one| one.group != chosen.group && !one.is_disabled);
    others.min_by_key(|one| (!one.is_new, one.agent != reported, one.origin, one.agent))
}
