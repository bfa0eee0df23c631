//! Enrollment, and signed reports by HTTPS.

use crate::Site;
use crate::cluster::TOKEN;
use elpis_agent_protocol::Pin;
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;

#[test]
fn enrolls_only_with_the_right_pin_and_token() {
    let site = Site::new();
    let (port, pin) = (site.cluster.https_port, Pin::from_spki(b"other"));
    let arguments = format!("enroll --server 127.0.0.1:{port} --pin {pin} --token-file token");
    site.expect(&arguments, false, "does not match the cluster's pin");
    fs::write(site.path("token"), "wrong").unwrap();
    site.enroll(false, "denied");
    assert!(site.cluster.state().identity.is_none() && !site.path("state/enrollment.json").exists());
    site.configure("transfer_mode https");
    site.expect("run --once", false, "requires enrollment");

    fs::write(site.path("token"), TOKEN).unwrap();
    site.enroll(true, "Enrolled as web-1");
    assert_eq!(fs::metadata(site.path("state/enrollment.json")).unwrap().permissions().mode() & 0o777, 0o600);
    site.enroll(true, "Already enrolled as web-1");
    site.expect_report(&["web-1", "local-value"]);
    site.expect("check", true, "the cluster accepts this agent's key");
    site.cluster.state().identity.as_mut().unwrap().2.time_ms -= 600_000;
    site.expect("check", false, "ahead of the server's");
}

#[test]
fn a_revoked_agent_buffers_until_it_enrolls_again() {
    let site = Site::enrolled();
    let old_key = site.cluster.state().identity.take().unwrap().0;
    site.expect("run --once", false, "buffered (1 waiting)");
    site.expect("check", false, "enroll again");
    site.enroll(true, "Enrolled as web-1");
    assert_ne!(site.cluster.state().identity.as_ref().unwrap().0, old_key);
    site.expect_report(&[]);
    assert_eq!(site.cluster.state().reports.len(), 2);
}

#[test]
fn discards_a_report_only_if_no_node_will_accept_it() {
    let site = Site::enrolled();
    for (status, text) in
        [(503, "buffered (1 waiting)"), (429, "buffered (2 waiting)"), (400, "discarded the report")]
    {
        site.cluster.state().error_status = Some(status);
        site.expect("run --once", false, text);
    }
    site.cluster.state().error_status = None;
    site.expect_report(&[]);
    assert_eq!(site.cluster.state().reports.len(), 1);
}

#[test]
fn fails_over_to_a_node_that_a_check_in_listed() {
    let site = Site::enrolled();
    let node = format!("127.0.0.1:{}", site.cluster.https_port);
    site.cluster.state().identity.as_mut().unwrap().2.https_servers = vec![node.clone()];
    site.expect_report(&[]);
    // The enrolled address now accepts connections, but never responds.
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let path = site.path("state/enrollment.json");
    fs::write(
        &path,
        fs::read_to_string(&path).unwrap().replace(&node, &hung.local_addr().unwrap().to_string()),
    )
    .unwrap();
    site.configure("transfer_timeout 2");
    site.expect("run --once", true, &format!("sent to https://{node} (failed:"));
}

#[test]
fn check_tolerates_unreachable_servers_while_one_works() {
    let site = Site::enrolled();
    // The local port of an open connection refuses connections, and no other program can listen on it.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let streams = [(); 2].map(|()| TcpStream::connect(listener.local_addr().unwrap()).unwrap());
    let [closed, other_closed] = streams.each_ref().map(|stream| stream.local_addr().unwrap());
    site.cluster.state().identity.as_mut().unwrap().2.https_servers = vec![closed.to_string()];
    site.expect_report(&[]);
    site.expect("check", true, "warning  cannot connect");
    site.cluster.state().error_status = Some(503);
    site.expect("check", false, "none of these servers");
    site.cluster.state().error_status = None;

    let (console, none_works) =
        (format!("127.0.0.1:{}", site.cluster.https_port), "FAILED   none of these servers");
    for (servers, succeeds, text) in [
        (format!("{closed},{console}"), true, "warning  cannot connect"),
        (format!("{closed},{other_closed}"), false, none_works),
        (closed.to_string(), false, "FAILED   cannot connect"),
    ] {
        site.configure(&format!("transfer_mode https\nserver_ip {servers}"));
        site.expect("check", succeeds, text);
    }
}

#[test]
fn tentacle_mode_tries_the_enrolled_host_before_the_nodes() {
    let site = Site::enrolled();
    let port = site.cluster.tentacle_port;
    // The node's own address never responds.
    let node = TcpListener::bind(("127.0.0.2", port)).unwrap();
    site.cluster.state().identity.as_mut().unwrap().2.tentacle_servers =
        vec![node.local_addr().unwrap().to_string()];
    site.expect_report(&[]);
    site.configure("transfer_mode tentacle\ntransfer_timeout 2");
    site.expect("run --once", true, &format!("sent to 127.0.0.1:{port}"));
    assert_eq!(site.cluster.state().reports.len(), 2);
}
