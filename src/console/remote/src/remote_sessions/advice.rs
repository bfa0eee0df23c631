//! What to try after a failed connection, and which connection method fits a test result. Pure code.

use elpis_api::remote_sessions::RemoteAttempt;
use elpis_i18n::mark;
use elpis_remote_protocol::{Destination, Failure, FailureKind, Protocol};
use std::time::Duration;

/// Returns the name of a failure's category in the API.
pub(super) fn kind_name(kind: FailureKind) -> String {
    serde_json::json!(kind).as_str().unwrap_or_default().to_owned()
}

/// Returns `host:port`, with brackets around an IPv6 address.
fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Describes the address of a destination, including its repeater.
pub(super) fn describe(destination: &Destination) -> String {
    let device = host_and_port(&destination.host, destination.port);
    let Some(repeater) = &destination.repeater else { return device };
    let device = repeater.id.map_or(device, |id| format!("ID {id}"));
    format!("{device} through the repeater {}", host_and_port(&repeater.host, repeater.port))
}

pub(super) fn failed_attempt(
    node: &str,
    destination: &Destination,
    failure: &Failure,
    elapsed: Duration,
) -> RemoteAttempt {
    RemoteAttempt {
        node: node.to_owned(),
        address: describe(destination),
        elapsed_ms: u32::try_from(elapsed.as_millis()).unwrap_or(u32::MAX),
        kind: kind_name(failure.kind),
        message: failure.message.clone(),
        advice: advice(failure.kind, destination),
        ..RemoteAttempt::default()
    }
}

/// Returns the next step after a failure.
pub(super) fn advice(kind: FailureKind, destination: &Destination) -> String {
    let protocol = destination.protocol.label();
    let port = destination.repeater.as_ref().map_or(destination.port, |repeater| repeater.port);
    let alternative = match (destination.protocol, &destination.repeater) {
        (Protocol::Vnc, None) => "a repeater or a broker",
        _ => "a broker",
    };
    let is_mode_one = destination.repeater.as_ref().is_some_and(|repeater| repeater.id.is_none());
    match kind {
        FailureKind::Forbidden if is_mode_one => "Check the addresses of the repeater and the device. The device \
             needs a host name or IPv4 address and a port of 200 or higher; otherwise use a repeater ID. The cluster's \
             services and cloud metadata services are never allowed, and loopback and link-local addresses need \
             `elpis settings set --remote-allow-local yes`."
            .to_owned(),
        FailureKind::Forbidden => "Enter the device's own address and port. The cluster's services and cloud \
             metadata services are never allowed, and loopback and link-local addresses need \
             `elpis settings set --remote-allow-local yes`."
            .to_owned(),
        FailureKind::NameNotFound => format!(
            "Check the host name and the node's DNS servers, or enter an IP address. If the device has no fixed \
             address, use {alternative}."
        ),
        FailureKind::Refused if destination.repeater.is_some() => {
            format!("Check that the repeater is running, and that {port} is its port for viewers.")
        }
        FailureKind::Refused => format!(
            "Check that the {protocol} server is running and listens on port {port}. If policy forbids {protocol} on \
             this device, use another protocol or a broker."
        ),
        FailureKind::Timeout => format!(
            "Check that the device is on, and that firewalls allow TCP port {port} from this node. If the device is \
             behind NAT, forward the port or use {alternative}."
        ),
        FailureKind::Unreachable => format!(
            "Check the address and this node's routes. If the device is in a network that no node can reach, use \
             {alternative}."
        ),
        FailureKind::WrongProtocol => format!(
            "Check that port {port} belongs to the {protocol} service. The standard port is {}.",
            destination.protocol.default_port()
        ),
        FailureKind::Unsupported if destination.protocol == Protocol::Vnc => {
            "Enable password or TLS authentication on the VNC server, and turn off encryption plugins.".to_owned()
        }
        FailureKind::Unsupported => "Enable current algorithms on the device, or update its software. If it offers only \
             diffie-hellman-group1-sha1, allow legacy algorithms in the target."
            .to_owned(),
        FailureKind::Repeater => "Check the repeater's log. In mode I, the repeater must be allowed to reach the \
             server. In mode II, the server must be connected to the repeater with the same ID."
            .to_owned(),
        FailureKind::Authentication => "Check the user name and the password or key. If the target uses a stored \
             credential, ask an administrator to update it."
            .to_owned(),
        FailureKind::HostKeyChanged if destination.protocol == Protocol::Vnc => "Someone may be intercepting the \
             connection, so no credentials were sent. If the VNC server has a new certificate or TLS was turned off, \
             verify that on the device, and then reset the pinned key on the agent's Connect tab."
            .to_owned(),
        FailureKind::HostKeyChanged => "Someone may be intercepting the connection, so no credentials were sent. If \
             the device was reinstalled or replaced, verify its key on the device, and then reset the pinned key on \
             the agent's Connect tab."
            .to_owned(),
        FailureKind::ConnectionLost => "Reconnect. If it happens again, check the device's log.".to_owned(),
        FailureKind::Busy => "Close sessions that are no longer needed, or try again later.".to_owned(),
        FailureKind::GatewayUnavailable => "Reconnect to use another node. If it happens again, check the Cluster \
             page, and that the service elpis-remote-gateway runs on this node."
            .to_owned(),
        FailureKind::SiteUnavailable => "Check that the site is connected, and that each of its pollers has \
             REMOTE_SESSIONS=yes in poller.conf, or the option --remote-sessions."
            .to_owned(),
        FailureKind::Other => "Check the log of this node's remote gateway.".to_owned(),
    }
}

/// Returns the connection method that fits a test, and the reason. `outcomes` has one entry per node, `None` for
/// success.
pub(super) fn suggest_method(
    destination: &Destination,
    outcomes: &[Option<FailureKind>],
) -> (&'static str, &'static str) {
    use FailureKind::{
        ConnectionLost, NameNotFound, Refused, Repeater, Timeout, Unreachable, Unsupported, WrongProtocol,
    };
    let has_repeater = destination.repeater.is_some();
    let current = if has_repeater { mark("repeater") } else { mark("direct") };
    let any = |kinds: &[FailureKind]| outcomes.iter().flatten().any(|kind| kinds.contains(kind));
    if outcomes.contains(&None) {
        return match has_repeater {
            true => (current, "The cluster reaches the repeater. Connect through it."),
            false => (current, "The cluster reaches the device. Connect directly."),
        };
    }
    if any(&[Refused, WrongProtocol, Unsupported, ConnectionLost, Repeater]) {
        return match has_repeater {
            true => (current, "The repeater's host responds. Correct the repeater's setup, and test again."),
            false => (
                current,
                "The device responds, but not on this port or protocol. Correct that, and test again.",
            ),
        };
    }
    match (any(&[Timeout, Unreachable, NameNotFound]), destination.protocol, has_repeater) {
        (false, ..) => {
            (current, "No node could try the connection, so the test says nothing about the device.")
        }
        (true, Protocol::Vnc, false) => (
            "repeater",
            "No node reaches the device. Use a repeater that both can reach; in mode II it also works behind NAT.",
        ),
        (true, ..) => (
            mark("broker"),
            "No node reaches this address. A broker such as TeamViewer needs only internet access at both ends.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use FailureKind::{Forbidden, GatewayUnavailable, NameNotFound, Refused, Timeout};
    use elpis_remote_protocol::Repeater;

    fn destination(protocol: Protocol, has_repeater: bool) -> Destination {
        let repeater = has_repeater.then(|| Repeater { host: "proxy".into(), port: 5901, id: Some(7) });
        Destination { protocol, host: "2001:db8::1".into(), port: 99, repeater }
    }

    #[test]
    fn suggests_the_method_that_fits_the_result() {
        for (protocol, has_repeater, outcomes, expected) in [
            (Protocol::Ssh, false, &[Some(Timeout), None][..], "direct"),
            (Protocol::Vnc, true, &[None], "repeater"),
            (Protocol::Vnc, false, &[Some(Timeout), Some(Refused)], "direct"),
            (Protocol::Vnc, false, &[Some(Timeout), Some(GatewayUnavailable)], "repeater"),
            (Protocol::Vnc, true, &[Some(Timeout)], "broker"),
            (Protocol::Ssh, false, &[Some(NameNotFound)], "broker"),
            (Protocol::Ssh, false, &[Some(GatewayUnavailable), Some(Forbidden)], "direct"),
        ] {
            assert_eq!(
                suggest_method(&destination(protocol, has_repeater), outcomes).0,
                expected,
                "{outcomes:?}"
            );
        }
    }

    #[test]
    fn each_limit_of_a_direct_connection_has_its_own_next_step() {
        let direct = destination(Protocol::Vnc, false);
        for (kind, expected) in
            [(NameNotFound, "no fixed address"), (Timeout, "NAT"), (Refused, "forbids VNC")]
        {
            assert!(advice(kind, &direct).contains(expected), "{kind:?}");
        }
        assert_eq!(describe(&direct), "[2001:db8::1]:99");
        assert_eq!(describe(&destination(Protocol::Vnc, true)), "ID 7 through the repeater proxy:5901");
        assert_eq!(kind_name(GatewayUnavailable), "gateway_unavailable");
    }
}
