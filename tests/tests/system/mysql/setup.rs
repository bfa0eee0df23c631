//! The life cycle of a cluster on one external server, with the mistakes that an operator can make.

use super::reports::{Agents, TIMEOUT};
use crate::support::debian::run_checked;
use crate::support::dev::DevCluster;
use crate::support::mysql::{ADMIN_PASSWORD, MysqlServer};
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_test_devices::free_address;
use std::path::Path;
use std::process::Command;

/// Creates `ca.pem`, an unrelated `other.pem`, and a server certificate that is valid only for 127.0.0.1.
fn create_certificates(dir: &Path) {
    let script = "new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
        $new -subj /CN=ca -keyout ca.key -out ca.pem && $new -subj /CN=other -keyout other.key -out other.pem &&
        $new -subj /CN=db -keyout db.key -out db.pem -CA ca.pem -CAkey ca.key \
            -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
    run_checked(Command::new("sh").args(["-c", script]).current_dir(dir));
}

#[test]
#[ignore = "a MySQL server and two clusters: make test-mysql"]
fn explains_mistakes_restarts_and_is_taken_over() {
    let dev = DevCluster::empty();
    let files = tempfile::tempdir().unwrap();
    let file = |name: &str| files.path().join(name).display().to_string();
    create_certificates(files.path());
    std::fs::write(file("right"), format!("{ADMIN_PASSWORD}\n")).unwrap();
    std::fs::write(file("wrong"), "wrong").unwrap();
    let server = MysqlServer::start(&[
        &format!("--ssl-cert={}", file("db.pem")),
        &format!("--ssl-key={}", file("db.key")),
        "--require-secure-transport=ON",
    ]);
    server.create_admin();
    let url = server.url();
    let refuses = |dev: &DevCluster, url: &str, password: &str, options: &[&str], reason: &str| {
        let command = ["dev", "up", "--detach", "--database-url", url, "--password-file", &file(password)];
        let (success, output) = dev.try_run(&[&command, options].concat());
        assert!(!success && output.contains(reason), "{url}: {output}");
        assert_eq!(std::fs::read_dir(dev.dir()).unwrap().count(), 0, "{url}");
    };
    let verified = format!("{url}?ssl-ca={}", file("ca.pem"));
    refuses(&dev, &url, "wrong", &[], "password is wrong");
    for (url, reason) in [
        (format!("mysql://{}/elpis", free_address()), "cannot be reached"),
        (format!("{url}?ssl-mode=disabled"), "remove ssl-mode=disabled"),
        (format!("{url}?ssl-ca={}", file("other.pem")), "cannot be used over TLS"),
        (format!("{url}?ssl-ca={}", file("missing.pem")), "certificate files"),
        (verified.replace("127.0.0.1", "localhost"), "not valid for name"),
        (format!("{url}2"), "grant the account the privileges"),
    ] {
        refuses(&dev, &url, "right", &[], reason);
    }
    server.sql("SET GLOBAL read_only=ON");
    refuses(&dev, &url, "right", &[], "is read-only");
    server.sql("SET GLOBAL read_only=OFF; REVOKE CREATE USER ON *.* FROM elpis");
    refuses(&dev, &url, "right", &[], "GRANT CREATE USER ON *.* TO 'elpis'@'%'");
    server.sql("GRANT CREATE USER ON *.* TO elpis");

    let dev = dev.start_external(&verified, &["--nodes", "1"]);
    let agents = Agents::new(&dev);
    agents.report();
    agents.wait_until_stored(&dev, &server, 1);
    for command in [&["backup", "now", "--to", &file("backups")][..], &["database", "switchover", "n1"]] {
        let (success, output) = dev.try_run(command);
        assert!(!success && output.contains("your database server's tools"), "{output}");
    }
    let second = DevCluster::empty();
    refuses(&second, &url, "right", &[], "belongs to another cluster");
    refuses(&second, &url, "right", &["--take-over"], "still writing");

    // This is what a failover to an asynchronous replica looks like that has missed the writers' registrations.
    server.sql(
        "SET GLOBAL server_id=2, GLOBAL innodb_flush_log_at_trx_commit=2; DELETE FROM elpis.cluster_fence",
    );
    agents.report();
    agents.wait_until_stored(&dev, &server, 2);
    dev.run(&["check", "add", &format!("tcp {}", dev.env("ELPIS_SINK"))]);
    dev.wait_for_json(
        "the setting is reported",
        TIMEOUT,
        &["module", "list", "--agent", AGENT_NAME],
        |modules| {
            let mut modules = modules.as_array().unwrap().iter();
            modules
                .any(|module| module["name"] == "Unsafe database settings" && module["status"] == "warning")
        },
    );

    // A restart needs no options, and accepts a new password.
    dev.run(&["dev", "down"]);
    let output = dev.run(&["dev", "up", "--detach"]);
    assert!(output.contains("innodb_flush_log_at_trx_commit is 2"), "{output}");
    dev.run(&["dev", "down"]);
    server.sql("ALTER USER elpis IDENTIFIED BY 'wrong'");
    dev.run(&["dev", "up", "--detach", "--database-url", &url, "--password-file", &file("wrong")]);
    agents.report();
    agents.wait_until_stored(&dev, &server, 3);
    assert!(dev.run(&["dev", "remove"]).contains("remain on their server"));

    let options = ["--database-url", &url, "--password-file", &file("wrong"), "--nodes", "1", "--take-over"];
    second.run(&[&["dev", "up", "--detach"][..], &options].concat());
    let stored_runs = "SELECT COUNT(*) > 0 FROM elpis.trun_ledger WHERE executions > 0";
    second.run(&["check", "add", &format!("tcp {}", second.env("ELPIS_SINK")), "--interval", "1"]);
    second.wait_until("the new cluster stores results", TIMEOUT, || server.sql(stored_runs) == ["1"]);
    assert!(second.run(&["agent", "list"]).contains("web-1"));
}
