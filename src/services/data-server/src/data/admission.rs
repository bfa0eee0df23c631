//! Decides whether a report is accepted, held for approval or refused. No I/O.

use super::convert::ReportHeader;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use elpis_agent_protocol::PublicKey;
use elpis_monitor::{GroupId, NewAgentPolicy, normalize_name};
use elpis_store::admission::{AdmissionFacts, Approval, GroupAccess, SenderIdentity};
use std::fmt;

/// The `tgroup` row for agents whose report specifies no existing group.
const UNKNOWN_GROUP: GroupId = GroupId(10);

/// What a report proves about its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sender {
    /// One of the cluster's own services.
    Cluster,
    /// Nothing: the report has no signature.
    Anonymous,
    /// The holder of this key.
    Signed(PublicKey),
    /// The report has a signature that does not match its content.
    BadSignature,
}

/// A report to decide on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) header: &'a ReportHeader,
    pub(super) sender: Sender,
    /// The group of the agent, or `None` if the agent does not exist.
    pub(super) agent_group: Option<GroupId>,
    /// Whether the report was held and has now been released.
    pub(super) is_released: bool,
    /// Whether earlier reports of the agent are held.
    pub(super) has_held_reports: bool,
}

/// Where a new agent is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Placement {
    pub(super) group: GroupId,
    /// The reason why the agent does not join the group that it reports.
    pub(super) notice: Option<String>,
}

impl Placement {
    fn new(group: GroupId) -> Placement {
        Placement { group, notice: None }
    }

    fn fallback(notice: String) -> Placement {
        Placement { group: UNKNOWN_GROUP, notice: Some(notice) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Accept(Placement),
    Hold,
    Refuse(Refusal),
    /// The facts lack those for new agents, and must be read again.
    Undecided,
}

/// The reason why a report is refused.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Refusal {
    BadSignature,
    Unsigned,
    WrongKey,
    Revoked,
    /// The report lacks the password of the group with this name.
    GroupPassword(String),
    /// A poller of this site has forwarded it, but the agent is elsewhere.
    OtherSite(String),
    Policy,
    Rejected,
    /// The agent has as many held reports as allowed.
    AgentHoldFull,
    /// The cluster has as many held reports or pending agents as allowed.
    ClusterHoldFull,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Refusal::BadSignature => {
                "its signature does not match its content, so it was changed after signing. Check the systems that \
                 relay it"
            }
            Refusal::Unsigned => {
                "the agent is enrolled, but the report is not signed. Another machine or a script may be using the \
                 agent's name; give it a different name"
            }
            Refusal::WrongKey => {
                "it is not signed with the enrolled agent's key. Another machine may be using the agent's name; \
                 enroll it under a different name"
            }
            Refusal::Revoked => {
                "the agent's identity is revoked. Enroll the agent again, or delete the identity to accept unsigned \
                 reports"
            }
            Refusal::GroupPassword(group) => {
                return write!(
                    f,
                    "group '{group}' requires its password in every report, but the password is missing or wrong. \
                     Set group_password in the agent's configuration"
                );
            }
            Refusal::OtherSite(site) => {
                return write!(
                    f,
                    "a poller of the site {site} has forwarded it, but the agent is not in that site. Give the agent \
                     that site, or give the sender a different name"
                );
            }
            Refusal::Policy => {
                "the agent does not exist, and the setting new-agents is refuse. Enroll the agent, or create it first"
            }
            Refusal::Rejected => "an operator rejected this agent. To accept it, approve it under Setup > Agent deployment > Pending agents",
            Refusal::AgentHoldFull => {
                "the agent is waiting for approval and has reached its limit of held reports. Approve or reject it \
                 under Setup > Agent deployment > Pending agents"
            }
            Refusal::ClusterHoldFull => {
                "too many agents or reports are waiting for approval. Approve or reject some under Setup > Agent deployment > Pending agents"
            }
        })
    }
}

pub(super) fn decide(report: &Candidate<'_>, facts: &AdmissionFacts) -> Decision {
    let name = &report.header.name;
    match report.sender {
        Sender::Cluster => Decision::Accept(Placement::new(UNKNOWN_GROUP)),
        Sender::BadSignature => Decision::Refuse(Refusal::BadSignature),
        _ if report.agent_group.is_none() && facts.policy.is_none() => Decision::Undecided,
        // A signature proves nothing unless the name has an identity.
        sender => match facts.identities.get(name) {
            Some(identity) => decide_enrolled(sender, identity, &facts.groups),
            None => decide_unenrolled(report, facts),
        },
    }
}

fn decide_enrolled(sender: Sender, identity: &SenderIdentity, groups: &[GroupAccess]) -> Decision {
    match sender {
        _ if identity.is_revoked => Decision::Refuse(Refusal::Revoked),
        Sender::Signed(key) if identity.public_key == key.0 => {
            Decision::Accept(match groups.iter().any(|group| group.id == identity.group) {
                true => Placement::new(identity.group),
                false => Placement::fallback("the group of its enrollment token has been deleted".to_owned()),
            })
        }
        Sender::Signed(_) => Decision::Refuse(Refusal::WrongKey),
        _ => Decision::Refuse(Refusal::Unsigned),
    }
}

fn decide_unenrolled(report: &Candidate<'_>, facts: &AdmissionFacts) -> Decision {
    let (header, groups) = (report.header, &facts.groups);
    let approval = facts.pending.get(&header.name).map_or(Approval::Pending, |(approval, _)| *approval);
    let is_approved = matches!(approval, Approval::Approved(_));
    let (placement, requested) = match (report.agent_group, approval) {
        (Some(group), _) => (Placement::new(group), None),
        (None, Approval::Rejected) => return Decision::Refuse(Refusal::Rejected),
        (None, Approval::Approved(Some(id))) => match groups.iter().any(|group| group.id == id) {
            true => (Placement::new(id), None),
            false => (Placement::fallback("the group chosen on approval has been deleted".to_owned()), None),
        },
        (None, _) => place_as_reported(header, groups),
    };
    // An approval covers the reports that were held, which may predate the choice of the group.
    if !(report.is_released && is_approved) {
        let applies = |group: &&GroupAccess| group.id == placement.group || Some(group.id) == requested;
        let mut required = groups.iter().filter(|group| group.is_password_required).filter(applies);
        if let Some(group) = required.find(|group| !has_password(header, group)) {
            return Decision::Refuse(Refusal::GroupPassword(group.name.clone()));
        }
    }
    let policy = facts.policy.filter(|_| report.agent_group.is_none() && !is_approved).unwrap_or_default();
    match policy {
        _ if report.is_released => Decision::Accept(placement),
        NewAgentPolicy::Refuse => Decision::Refuse(Refusal::Policy),
        NewAgentPolicy::Hold => Decision::Hold,
        // The report must not overtake the held ones, which are about to be released.
        NewAgentPolicy::Accept if report.has_held_reports && approval != Approval::Rejected => Decision::Hold,
        NewAgentPolicy::Accept => Decision::Accept(placement),
    }
}

fn has_password(header: &ReportHeader, group: &GroupAccess) -> bool {
    let password = group.password.expose();
    password.is_empty()
        || verify_slices_are_equal(password.as_bytes(), header.group_password.as_bytes()).is_ok()
}

/// Returns the placement of a new agent according to its report, and the group that the report names if it exists.
fn place_as_reported(header: &ReportHeader, groups: &[GroupAccess]) -> (Placement, Option<GroupId>) {
    if header.group.is_empty() {
        return (Placement::new(UNKNOWN_GROUP), None);
    }
    let normalized = normalize_name(&header.group);
    let exact = groups.iter().find(|group| group.name == header.group);
    let found = exact.or_else(|| groups.iter().find(|group| normalize_name(&group.name) == normalized));
    let placement = match found {
        Some(group) if has_password(header, group) => Placement::new(group.id),
        Some(group) => {
            Placement::fallback(format!("its password for group '{}' is missing or wrong", group.name))
        }
        None => {
            let name: String = header.group.chars().take(100).collect();
            Placement::fallback(format!("its group '{name}' does not exist"))
        }
    };
    (placement, found.map(|group| group.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_store::Secret;
    use elpis_store::admission::HeldUsage;

    const KEY: PublicKey = PublicKey([1; 32]);

    fn facts(policy: NewAgentPolicy) -> AdmissionFacts {
        let group = |id, name: &str, password: &str, is_password_required| GroupAccess {
            id: GroupId(id),
            name: name.to_owned(),
            password: Secret::new(password),
            is_password_required,
        };
        let groups =
            vec![group(2, "Open", "", false), group(3, "Once", "pw", false), group(4, "Always", "pw", true)];
        AdmissionFacts { groups, policy: Some(policy), ..AdmissionFacts::default() }
    }

    fn header(group: &str, password: &str) -> ReportHeader {
        ReportHeader {
            name: "a".into(),
            group: group.into(),
            group_password: password.into(),
            ..Default::default()
        }
    }

    fn new_agent(header: &ReportHeader) -> Candidate<'_> {
        Candidate {
            header,
            sender: Sender::Anonymous,
            agent_group: None,
            is_released: false,
            has_held_reports: false,
        }
    }

    fn accept(group: u32) -> Decision {
        Decision::Accept(Placement::new(GroupId(group)))
    }

    #[test]
    fn only_the_enrolled_key_is_accepted_under_any_policy() {
        let header = header("Open", "");
        for policy in NewAgentPolicy::ALL {
            let mut facts = facts(policy);
            let identity = SenderIdentity { public_key: KEY.0.into(), is_revoked: false, group: GroupId(4) };
            facts.identities.insert("a".into(), identity.clone());
            let from = |sender, facts: &_| decide(&Candidate { sender, ..new_agent(&header) }, facts);
            assert_eq!(from(Sender::Signed(KEY), &facts), accept(4));
            assert_eq!(from(Sender::Signed(PublicKey([2; 32])), &facts), Decision::Refuse(Refusal::WrongKey));
            assert_eq!(from(Sender::Anonymous, &facts), Decision::Refuse(Refusal::Unsigned));
            assert_eq!(from(Sender::BadSignature, &facts), Decision::Refuse(Refusal::BadSignature));
            facts.identities.insert("a".into(), SenderIdentity { is_revoked: true, ..identity });
            assert_eq!(from(Sender::Signed(KEY), &facts), Decision::Refuse(Refusal::Revoked));
        }
    }

    #[test]
    fn policy_applies_only_to_new_agents_outside_the_cluster() {
        let header = header("open", "");
        let outcomes = [accept(2), Decision::Hold, Decision::Refuse(Refusal::Policy)];
        for (policy, outcome) in NewAgentPolicy::ALL.into_iter().zip(outcomes) {
            let (facts, new) = (facts(policy), new_agent(&header));
            assert_eq!(decide(&new, &facts), outcome);
            assert_eq!(decide(&Candidate { sender: Sender::Signed(KEY), ..new }, &facts), outcome);
            assert_eq!(decide(&Candidate { agent_group: Some(GroupId(3)), ..new }, &facts), accept(3));
            assert_eq!(decide(&Candidate { sender: Sender::Cluster, ..new }, &facts), accept(10));
        }
        assert_eq!(decide(&new_agent(&header), &AdmissionFacts::default()), Decision::Undecided);
    }

    #[test]
    fn checks_group_passwords() {
        let facts = facts(NewAgentPolicy::Accept);
        let new = |group, password| decide(&new_agent(&header(group, password)), &facts);
        let refused = Decision::Refuse(Refusal::GroupPassword("Always".into()));
        assert_eq!(
            (new("Once", "pw"), new("Always", "pw"), new("Always", "x")),
            (accept(3), accept(4), refused.clone())
        );
        for group in ["Once", "Missing"] {
            assert!(matches!(
                new(group, "x"),
                Decision::Accept(Placement { group: UNKNOWN_GROUP, notice: Some(_) })
            ));
        }
        // An existing agent cannot avoid the password by naming another group.
        let other = header("Open", "");
        assert_eq!(
            decide(&Candidate { agent_group: Some(GroupId(4)), ..new_agent(&other) }, &facts),
            refused
        );
    }

    #[test]
    fn approval_releases_held_reports_before_new_ones() {
        let (header, mut facts) = (header("Always", "pw"), facts(NewAgentPolicy::Refuse));
        facts.pending.insert("a".into(), (Approval::Approved(Some(GroupId(2))), HeldUsage::default()));
        let behind = Candidate { has_held_reports: true, ..new_agent(&header) };
        assert_eq!(decide(&behind, &facts), Decision::Hold);
        assert_eq!(decide(&Candidate { is_released: true, ..behind }, &facts), accept(2));
        assert_eq!(decide(&new_agent(&header), &facts), accept(2));
        facts.pending.insert("a".into(), (Approval::Rejected, HeldUsage::default()));
        assert_eq!(decide(&behind, &facts), Decision::Refuse(Refusal::Rejected));
    }
}
