//! What the session page shows when a connection fails or a node is lost.

use super::Viewer;
use crate::support::console_process::wait_until;
use crate::support::remote::{AGENT, Gateway};
use elpis_test_devices::{Telnetd, free_port};
use serde_json::json;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

/// Forwards connections to `console`. Once `freeze` is cancelled, they stay open but carry nothing, as if the node had
/// lost power.
async fn start_proxy(console: SocketAddr, freeze: CancellationToken) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut browser, _)) = listener.accept().await {
            let freeze = freeze.clone();
            tokio::spawn(async move {
                let mut node = TcpStream::connect(console).await.unwrap();
                let forward = tokio::io::copy_bidirectional(&mut browser, &mut node);
                if freeze.run_until_cancelled(forward).await.is_none() {
                    std::future::pending::<()>().await;
                }
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_names_the_node_the_cause_and_the_next_step() {
    let viewer = Viewer::start("failure").await;
    let (driver, port) = (&viewer.driver, free_port());
    viewer.open("ssh").await;
    driver.wait_in("#ending-title", "Cannot connect").await;
    driver.wait_in("#ending-message", "target").await;
    assert_eq!(driver.console_errors().await.len(), 1, "the browser logs the refused request");

    viewer.site.set_target("ssh", port, json!({})).await;
    driver.click("#reconnect").await;
    driver.wait_in("#attempts", &format!("Node n1 to 127.0.0.1:{port}")).await;
    driver.wait_in("#attempts", "refused").await;
    driver.wait_in("#ending", "Check that the SSH server is running").await;
    viewer.check_appearance("failure").await;
    viewer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_continues_through_another_node_after_one_is_lost() {
    let mut viewer = Viewer::start("lost-node").await;
    let telnetd = Telnetd::start();
    viewer.site.set_target("telnet", telnetd.port(), json!({})).await;
    let second = viewer.site.world.start_second_node().await;
    let _second_gateway = Gateway::start(second.dir.path());
    let test = json!({ "agent": AGENT, "protocol": "telnet" });
    wait_until("n2 reaches the device", async || {
        viewer.site.api("POST", "/remote/test", test.clone()).await["attempts"][1]["is_success"] == true
    })
    .await;
    let freeze = CancellationToken::new();
    viewer.open_at(start_proxy(viewer.site.world.listen, freeze.clone()).await, "telnet").await;
    viewer.driver.wait_in("#status", "through node n1").await;
    viewer.wait_for_output(Telnetd::PROMPT.trim()).await;

    // The gateway fails, and the console reconnects through the other node's.
    viewer.site.gateway = None;
    let driver = &viewer.driver;
    driver.wait_in("#ending-title", "Connection lost").await;
    driver.wait_in("#reconnect", "Reconnect through another node").await;
    driver.click("#reconnect").await;
    viewer.wait_for("/^Connected .* node n2$/.test(document.getElementById('status').textContent)").await;
    viewer.assert_shell_responds(1).await;

    // The console falls silent, and the page links to the other node's.
    freeze.cancel();
    driver.wait_in("#ending", "The console of node n1 is not responding").await;
    viewer.check_appearance("lost-node").await;
    driver.click("#other-consoles a").await;
    let second_console = second.map.lock().unwrap().consoles[&2].clone();
    viewer.wait_for(&format!("location.href == 'https://{second_console}/remote/connect/1/telnet'")).await;
    viewer.wait_for_output(Telnetd::PROMPT.trim()).await;
    viewer.assert_shell_responds(2).await;
    viewer.finish().await;
}
