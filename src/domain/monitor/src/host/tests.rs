use super::Reachability::{Down, Unwatched, Up};
use super::*;
use crate::ModuleType;
use crate::Status::{Critical, Normal, NotInit, Unknown};

fn outline(id: u32, module_type: &str, status: Status) -> ModuleOutline {
    let module_type = ModuleType::from_name(module_type).unwrap();
    ModuleOutline {
        id: ModuleId(id),
        module_type,
        origin: if module_type.is_network() { Origin::Check(String::new()) } else { Origin::Report },
        interval_s: 0,
        is_regular: true,
        is_disabled: false,
        status,
        since: 700,
        is_explained: false,
        is_cut_off: false,
        sampled_at: 100,
    }
}

#[test]
fn one_sign_of_life_is_enough_and_an_unwatched_host_is_never_up() {
    let (ping, report, snmp) = ("remote_icmp_proc", "generic_data", "remote_snmp");
    let agent = Agent { interval_s: 300, ..Agent::default() };
    for (modules, expected) in [
        (&[][..], Unwatched),
        (&[("async_data", Normal), ("remote_icmp", Normal)], Unwatched),
        (&[(report, Critical), (report, Unknown)], Up),
        (&[(report, Unknown), ("async_data", Normal)], Down),
        (&[(report, Unknown), (ping, Normal)], Up),
        (&[(report, Normal), (ping, Critical)], Up),
        (&[(report, Normal), ("async_push_proc", Critical)], Up),
        (&[(report, Unknown), (ping, Critical)], Down),
        (&[(snmp, Normal), (ping, Critical)], Down),
        (&[(snmp, Unknown)], Down),
        (&[("remote_tcp_proc", Critical), ("remote_tcp_proc", Normal)], Up),
        (&[(ping, Unknown)], Reachability::Unknown),
        (&[(ping, NotInit)], Reachability::Unknown),
    ] {
        let outlines =
            Vec::from_iter(modules.iter().zip(1..).map(|((name, status), id)| outline(id, name, *status)));
        assert_eq!(Host::of(&agent, &outlines).reachability, expected, "{modules:?}");
        assert_eq!(is_watched(&agent, &outlines), expected != Unwatched, "{modules:?}");
    }
    let explained = ModuleOutline { is_explained: true, ..outline(1, report, Unknown) };
    assert_eq!(Host::of(&agent, &[explained]).reachability, Reachability::Unknown);
    let disabled = ModuleOutline { is_disabled: true, ..outline(1, ping, Normal) };
    assert!(!is_watched(&agent, std::slice::from_ref(&disabled)));
    assert_eq!(Host::of(&agent, &[disabled, outline(2, snmp, Unknown)]).reachability, Down);
}

#[test]
fn a_host_is_unreachable_only_behind_a_parent_that_is_down() {
    // Each host with its parent. 6 and 7 form a cycle.
    let hosts =
        [(1, 0, Down), (2, 1, Unwatched), (3, 2, Down), (4, 1, Up), (5, 4, Down), (6, 7, Down), (7, 6, Down)];
    let hosts: HashMap<_, _> = hosts
        .map(|(id, parent, reachability)| {
            (AgentId(id), Host { parent: AgentId(parent), reachability, ..Host::default() })
        })
        .into();
    assert_eq!(
        [1, 2, 3, 4, 5, 6, 7].map(|id| HostState::of(AgentId(id), &hosts).as_str()),
        ["down", "unknown", "unreachable", "up", "down", "down", "down"]
    );
}
