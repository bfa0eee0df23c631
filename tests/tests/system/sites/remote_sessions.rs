//! Remote sessions through a poller.

use super::*;
use crate::support::terminal::SignedInClient;
use crate::support::trust;
use elpis_test_devices::{Sshd, Telnetd, free_port};

#[test]
fn a_session_passes_through_a_poller_that_allows_it() {
    let (dev, link, sshd) = (DevCluster::up(&["--nodes", "1"]), Link::start(), Sshd::start());
    let (token, port) = (add_site(&dev, "branch"), sshd.port().to_string());
    dev.run(&["settings", "set", "--remote-access", "yes", "--remote-allow-local", "no"]);
    dev.run(&["agent", "add", "device", "--site", "branch", "--address", "127.0.0.1"]);
    let test = |port: &str, expected: &str| {
        let (_, output) = dev.try_run(&["remote", "test", "device", "--protocol", "ssh", "--port", port]);
        assert!(output.contains(expected), "{output}");
    };
    let start = |name: &str, options: &[&str]| {
        let mut command = Poller::command(&dev, &link);
        command.args(options);
        let poller = Poller::spawn(&dev, command, &token, name);
        let check = ["check", "test", "tcp 127.0.0.1:1", "--site", "branch"];
        dev.wait_until("it connects", TIMEOUT, || dev.try_run(&check).1.contains(&format!("{name}@branch")));
        poller
    };
    test(&port, "no poller of the site branch is connected");
    let closed = start("closed", &[]);
    test(&port, "does not allow remote sessions; reported by the poller closed@branch");
    drop(closed);
    let _poller = start("open", &["--remote-sessions"]);
    test(&port, "is a loopback address");
    dev.run(&["settings", "set", "--remote-allow-local", "yes"]);
    test(&free_port().to_string(), "refused the connection");
    test(&port, "SSH-2.0-OpenSSH");
    let telnetd = Telnetd::start();
    let result = dev.json(&[
        "remote",
        "test",
        "device",
        "--protocol",
        "telnet",
        "--port",
        &telnetd.port().to_string(),
    ]);
    assert_eq!(result["is_reachable"], true, "{result}");

    let (key, target) = (
        dev.dir().join("key"),
        ["remote", "target", "set", "device", "--protocol", "ssh", "--host", "127.0.0.1", "--port", &port],
    );
    std::fs::write(&key, sshd.private_key()).unwrap();
    let with_credential = |name: &str, targets: &str| {
        dev.run(&[
            "credential",
            "add",
            name,
            "--user",
            Sshd::USER,
            "--targets",
            targets,
            "--secret-file",
            key.to_str().unwrap(),
        ]);
        dev.try_run(&[&target[..], &["--credential", name]].concat())
    };
    let (_, output) = with_credential("central", "127.0.0.1");
    assert!(output.contains(r#"may not be sent to "127.0.0.1@branch""#), "{output}");
    let (success, output) = with_credential("local", "127.0.0.1@branch");
    assert!(success, "{output}");

    let session = async {
        let connector = trust::connector(&dev.dir().join("n1/console.crt"));
        let client =
            SignedInClient::sign_in(&dev.address("CONSOLE", "n1"), connector, &dev.read("admin.password"))
                .await?;
        for (answer, outcome) in [("no", "closed"), (" Yes", "connected")] {
            let mut terminal = client.start_ssh("device", "", "").await?;
            let prompt = terminal.wait_for_message("prompt").await?.to_string();
            assert!(
                prompt.contains(&sshd.host_key_fingerprint()) && !sshd.log().contains("Accepted"),
                "{prompt}"
            );
            terminal.send(&serde_json::json!({ "type": "answer", "responses": [answer] }))?;
            terminal.wait_for_message(outcome).await?;
        }
        let mut terminal = client.open_ssh("device", "", "").await?;
        terminal.type_text("seq 100000 | tee numbers; echo lines-$(wc -l <numbers); exit\n")?;
        terminal.wait_for_output("100000\r\nlines-100000").await?;
        terminal.wait_for_message("closed").await?;

        let mut terminal = client.open_ssh("device", "", "").await?;
        link.cut();
        terminal.wait_for_message("failed").await
    };
    let failure = tokio::runtime::Runtime::new().unwrap().block_on(session).unwrap();
    assert_eq!(failure["kind"], "connection_lost", "{failure}");
}
