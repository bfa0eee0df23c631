//! Web, certificate and DNS checks on a cluster.

use crate::support::dev::{DevCluster, all_shards_owned};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Enough agents that every node has some.
const AGENT_COUNT: usize = 24;

/// Starts a web server that responds with `welcome` to the password `hush`, and with 401 otherwise.
fn start_web_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let status = if head.iter().any(|line| line.ends_with("Basic a2ltOmh1c2g=")) { 200 } else { 401 };
            // A killed node does not read its response.
            write!(client, "HTTP/1.1 {status} X\r\nContent-Length: 7\r\n\r\nwelcome").ok();
        }
    });
    address
}

/// Starts a name server that answers every query for `a.test` with 192.0.2.7.
fn start_name_server() -> SocketAddr {
    const HEADER_AND_QUESTION_BYTES: usize = 24;
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((_, client)) = socket.recv_from(&mut query) {
            let header = [query[0], query[1], 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
            let answer = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 7];
            let response = [&header[..], &query[12..HEADER_AND_QUESTION_BYTES], &answer].concat();
            socket.send_to(&response, client).unwrap();
        }
    });
    address
}

/// Adds checks of each type to many agents. The certificate checks connect to `console`.
pub(crate) fn add_checks(dev: &DevCluster, console: &str) {
    let secret = dev.dir().join("secret");
    std::fs::write(&secret, "hush").unwrap();
    let secret = secret.display().to_string();
    dev.run(&["credential", "add", "shop", "--secret-file", &secret, "--targets", "127.0.0.1"]);
    let checks = dev.dir().join("checks.txt");
    let definitions = [
        format!("http http://{}/ expect welcome user kim password ${{credential:shop}}", start_web_server()),
        format!("certificate {console} verify_tls no"),
        format!("dns a.test server {} expect 192.0.2.7", start_name_server()),
    ];
    std::fs::write(&checks, definitions.join("\n")).unwrap();
    for number in 0..AGENT_COUNT {
        let (file, agent) = (checks.display().to_string(), format!("site-{number}"));
        dev.run(&["check", "add", "--from", &file, "--agent", &agent, "--interval", "2"]);
    }
}

/// Waits until all checks of [`add_checks`] are normal, and exactly these nodes ran them last.
pub(crate) fn wait_for_runners(dev: &DevCluster, nodes: &[&str]) {
    let nodes_with_normal_checks = |modules: &Value| {
        let is_site = |one: &&Value| one["agent"].as_str().is_some_and(|agent| agent.starts_with("site-"));
        let modules: Vec<&Value> = modules.as_array().unwrap().iter().filter(is_site).collect();
        let are_normal =
            modules.len() == 3 * AGENT_COUNT && modules.iter().all(|one| one["status"] == "normal");
        let nodes = modules.iter().filter_map(|one| Some(one["running_by"].as_str()?.to_owned()));
        nodes.filter(|_| are_normal).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>()
    };
    dev.wait_for_json(&format!("the checks run on {nodes:?}"), TIMEOUT, &["module", "list"], |all| {
        nodes_with_normal_checks(all) == nodes
    });
}

#[test]
fn a_failing_https_url_is_one_problem_and_one_notification() {
    // The server closes each connection before the TLS handshake.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}/", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let dev = DevCluster::up(&["--nodes", "1"]);
    dev.wait_for_json("all shards have owners", TIMEOUT, &["cluster", "status"], all_shards_owned);
    dev.run(&["alert", "setup", "--webhook", &format!("http://{}/", start_web_server())]);
    dev.run(&["check", "add", &url, "--agent", "shop", "--interval", "2"]);
    dev.wait_for_json("all three checks fail", TIMEOUT, &["module", "list", "--agent", "shop"], |all| {
        let count =
            |status: &str| all.as_array().unwrap().iter().filter(|one| one["status"] == status).count();
        (count("critical"), count("unknown")) == (1, 2)
    });
    let modules_of_shop = |list: &Value| {
        let own = list.as_array().unwrap().iter().filter(|one| one["agent"] == "shop");
        own.map(|one| one["module"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let notifications = ["alert", "notification", "list"];
    dev.wait_for_json("a notification", TIMEOUT, &notifications, |all| !modules_of_shop(all).is_empty());
    assert_eq!(modules_of_shop(&dev.json(&notifications)), [url.as_str()]);
    assert_eq!(modules_of_shop(&dev.json(&["problem", "list"])), [url.as_str()]);
}
