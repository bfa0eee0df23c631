//! Notifications and acknowledgements on a cluster of real processes, with an SMTP server and a webhook
//! receiver that record their input.

use crate::support::dev::Dev;
use crate::support::recorder::{Manner, Recorder};
use serde_json::Value;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);
const PROBLEMS: [&str; 2] = ["problem", "list"];

/// Sends a report with one sample.
fn send(dev: &Dev, agent: &str, module: &str, value: &str) {
    let limit = if module == "log" {
        "<str_critical>panic</str_critical>"
    } else {
        "<min_critical>90</min_critical>"
    };
    let kind = if module == "log" { "generic_data_string" } else { "generic_data" };
    let module = format!(
        "<module><name>{module}</name><type>{kind}</type><data><![CDATA[{value}]]></data>{limit}</module>"
    );
    send_file(dev, agent, &module);
}

/// Sends a report with the same value for `modules` modules.
fn send_all(dev: &Dev, agent: &str, modules: u32, value: &str) {
    let module = |number| {
        format!(
            "<module><name>port {number}</name><type>generic_data</type><data>{value}</data><min_critical>90</min_critical></module>"
        )
    };
    send_file(dev, agent, &(1..=modules).map(module).collect::<String>());
}

fn send_file(dev: &Dev, agent: &str, modules: &str) {
    static NUMBER: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(1);
    let number = NUMBER.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    let file = dev.dir().join(format!("{agent}.{number}.data"));
    std::fs::write(&file, format!("<agent_data agent_name='{agent}' interval='300'>{modules}</agent_data>"))
        .unwrap();
    let server = dev.env("ELPIS_TENTACLE_1");
    dev.run(&["tentacle-client", "send", "--server", &server, &file.display().to_string()]);
}

/// Waits until all data servers have loaded all rule changes. Adds a downtime as a marker; `downtimes` is the
/// expected number including it.
fn judges_know(dev: &Dev, downtimes: usize) {
    dev.run(&["downtime", "add", "--agent", "nobody", "--for", "1h"]);
    let known = format!("downtimes={downtimes}");
    let knows = |node: &str| {
        let log = std::fs::read_to_string(dev.dir().join(node).join("log/data-server.log")).unwrap();
        log.lines()
            .rfind(|line| line.contains("alert rules loaded"))
            .is_some_and(|line| line.ends_with(&known))
    };
    dev.wait("the data servers have loaded the rules", SOON, || ["n1", "n2", "n3"].into_iter().all(knows));
}

/// Returns the value of an email header.
fn head(mail: &str, name: &str) -> String {
    let line = mail.lines().find_map(|line| line.strip_prefix(&format!("{name}: ")));
    line.unwrap_or_else(|| panic!("no {name} header in {mail}")).to_owned()
}

#[test]
fn a_problem_is_mailed_once_acknowledged_and_its_end_is_mailed_too() {
    let dev = Dev::up(&[]);
    let (relay, web) = (Recorder::mail(Manner::Kind), Recorder::web());
    let (done, said) = dev.command(&["alert", "test"]);
    assert!(!done && said.contains("elpis alert setup --mail"), "{said}");
    let address = format!("smtp://127.0.0.1:{}", relay.port);
    dev.run(&["alert", "setup", "--mail", "kim@example.org", "--relay", &address]);
    dev.run(&["alert", "test"]);
    assert!(head(&relay.kept()[0], "Subject").contains("Test message"), "{:?}", relay.kept());
    dev.run(&["alert", "setup", "--webhook", &format!("http://127.0.0.1:{}/told", web.port)]);

    dev.run(&["downtime", "add", "--agent", "db-3", "--for", "1h", "--reason", "new disks"]);
    // Two consecutive samples, and no group wait.
    dev.run(&["alert", "rule", "set", "Critical", "--gather", "0"]);
    judges_know(&dev, 2);
    send(&dev, "db-2", "disk /", "95");
    dev.until("the module is critical", SOON, &PROBLEMS, |problems| problems[0]["status"] == "critical");
    assert_eq!(
        dev.json(&PROBLEMS)[0]["told"],
        serde_json::json!([]),
        "one sample must not trigger a notification"
    );
    dev.until("both channels are notified", SOON, &PROBLEMS, |problems| {
        send(&dev, "db-2", "disk /", "96");
        let told = problems[0]["told"].as_array();
        told.is_some_and(|told| told.len() == 2 && told.iter().all(|one| one["result"] == "sent"))
    });
    let problem = dev.json(&PROBLEMS)[0].clone();
    assert_eq!((&problem["agent"], &problem["module"]), (&Value::from("db-2"), &Value::from("disk /")));
    assert!(
        problem["told"].as_array().unwrap().iter().any(|told| told["who"] == "kim@example.org"),
        "{problem}"
    );
    let fired = relay.kept().pop().unwrap();
    assert!(head(&fired, "Subject").contains("critical: disk / on db-2 (96, critical from 90)"), "{fired}");
    let told: Value = serde_json::from_str(&web.kept()[0]).unwrap();
    assert_eq!(
        (&told["problems"][0]["value"], &told["possible_repeat"]),
        (&"96.00000".into(), &false.into())
    );

    // Acknowledge the problem.
    let id = problem["id"].to_string();
    dev.run(&["problem", "ack", &id, "--note", "replacing it"]);
    let owned = dev.json(&PROBLEMS)[0].clone();
    assert_eq!((&owned["acknowledged_by"].is_string(), &owned["note"]), (&true, &"replacing it".into()));

    // Resolve the problem. The email belongs to the same thread.
    send(&dev, "db-2", "disk /", "40");
    dev.wait("the recovery is notified", SOON, || relay.kept().len() == 3 && web.kept().len() == 2);
    let over = relay.kept().pop().unwrap();
    assert!(head(&over, "Subject").contains("normal: disk / on db-2"), "{over}");
    assert_eq!(head(&over, "References"), head(&fired, "References"));
    assert_eq!(dev.json(&PROBLEMS), serde_json::json!([]));

    // A module value cannot inject headers or SMTP commands.
    send(&dev, "db-2", "log", "panic\r\nBcc: all@example.org\r\n\r\n.\r\nMAIL FROM:<x@example.org>");
    send(&dev, "db-2", "log", "panic\r\nBcc: all@example.org\r\n\r\n.\r\nQUIT");
    dev.wait("the notification is sent", SOON, || relay.kept().len() == 4);
    let (top, _) =
        relay.kept()[3].split_once("\r\n\r\n").map(|(top, rest)| (top.to_owned(), rest.to_owned())).unwrap();
    assert!(!top.lines().any(|line| line.to_lowercase().starts_with("bcc")), "{top}");

    // A problem is suppressed during a downtime and notified after it.
    send(&dev, "db-3", "disk /", "95");
    send(&dev, "db-3", "disk /", "96");
    dev.until("the problem is suppressed", SOON, &PROBLEMS, |problems| {
        problems
            .as_array()
            .unwrap()
            .iter()
            .any(|one| one["agent"] == "db-3" && one["held_back_by"] == "new disks")
    });
    let events = ["event", "list", "--agent", "db-3"];
    dev.until("an event records the suppression", SOON, &events, |events| events[0]["type"] == "alert_held");
    assert_eq!(relay.kept().len(), 4);
    dev.run(&["downtime", "end", "1"]);
    dev.wait("the notification is sent after the downtime", SOON, || {
        send(&dev, "db-3", "disk /", "97");
        relay.kept().len() == 5
    });

    // A failed switch with 200 modules causes a single notification.
    dev.run(&["alert", "rule", "set", "Critical", "--gather", "10s", "--tell", "Mail"]);
    judges_know(&dev, 2);
    for value in ["95", "96"] {
        send_all(&dev, "switch-1", 200, value);
    }
    dev.wait("the grouped notification is sent", SOON, || relay.kept().len() == 6);
    let told = relay.kept().pop().unwrap();
    assert!(head(&told, "Subject").starts_with("200 critical: port "), "{told}");
    dev.until(
        "all 200 notifications are marked as sent",
        SOON,
        &["alert", "messages", "--limit", "300"],
        |messages| {
            let of_switch = |one: &&Value| one["agent"] == "switch-1" && one["state"] == "sent";
            messages.as_array().is_some_and(|all| all.iter().filter(of_switch).count() == 200)
        },
    );
    assert_eq!(relay.kept().len(), 6);
}

/// Returns an agent's notifications, as listed by `elpis alert notification list`.
fn messages(dev: &Dev, agent: &str) -> Vec<Value> {
    let all = dev.json(&["alert", "messages"]);
    all.as_array().unwrap().iter().filter(|one| one["agent"] == agent).cloned().collect()
}

#[test]
fn what_a_relay_does_wrong_loses_nothing_and_is_said() {
    let dev = Dev::up(&[]);
    let relay = Recorder::mail(Manner::Mute);
    let web = Recorder::web();
    // The first SMTP server is unreachable. The second accepts an email and disconnects without confirming
    // it.
    let relays = format!("smtp://127.0.0.1:1, smtp://127.0.0.1:{}", relay.port);
    dev.run(&["alert", "setup", "--mail", "gone@example.org, kim@example.org", "--relay", &relays]);
    dev.run(&["alert", "way", "set", "Chat", "--to", &format!("http://127.0.0.1:{}/told", web.port)]);
    dev.run(&["alert", "way", "set", "Nobody", "--to", "gone@example.org", "--otherwise", "Chat"]);
    dev.run(&[
        "alert",
        "rule",
        "set",
        "Critical",
        "--gather",
        "0",
        "--values-in-a-row",
        "1",
        "--tell",
        "Mail, Nobody",
    ]);
    // Under the original rule, the notification would be delayed by the group wait.
    judges_know(&dev, 1);
    dev.until("a delivery attempt is unconfirmed", SOON, &["alert", "messages"], |_| {
        send(&dev, "db-1", "disk /", "95");
        messages(&dev, "db-1").iter().any(|one| one["way"] == "Mail" && one["tries"].as_u64() > Some(0))
    });
    relay.behave(Manner::Picky);
    dev.wait("all notifications are sent or failed", SOON, || {
        let all = messages(&dev, "db-1");
        all.len() == 3 && all.iter().all(|one| one["state"] == "sent" || one["state"] == "failed")
    });
    let by = |way: &str| messages(&dev, "db-1").into_iter().find(|one| one["way"] == way).unwrap();
    // One rejected recipient does not prevent delivery to the others.
    let mail = by("Mail");
    assert!(mail["state"] == "sent" && mail["possible_repeat"] == true, "{mail}");
    assert!(mail["result"].as_str().unwrap().contains("refused gone@example.org: "), "{mail}");
    assert!(head(&relay.kept().pop().unwrap(), "Subject").starts_with("[possible repeat]"));
    // A notification that all recipients reject goes to the fallback channel, and is a problem of its own.
    assert_eq!((&by("Nobody")["state"], &by("Chat")["state"]), (&"failed".into(), &"sent".into()));
    assert!(web.kept()[0].contains("db-1"));
}

/// Installs a command that appends its arguments and input to a file, one line per run. Returns the path of
/// that file.
fn keeps_what_it_is_given(dev: &Dev, name: &str) -> std::path::PathBuf {
    use std::os::unix::fs::PermissionsExt;
    let (folder, kept) = (dev.dir().join("commands"), dev.dir().join(format!("{name}.kept")));
    std::fs::create_dir_all(&folder).unwrap();
    let script = format!("#!/bin/sh\n{{ printf '%s|' \"$@\"; cat; echo; }} >> {}\n", kept.display());
    std::fs::write(folder.join(name), script).unwrap();
    for (path, mode) in [(&folder, 0o755), (&folder.join(name), 0o755)] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    }
    kept
}

#[test]
fn a_command_is_run_for_each_problem_and_its_end() {
    let dev = Dev::up(&[]);
    dev.run(&[
        "alert",
        "way",
        "set",
        "Pager",
        "--to",
        "command: page --for _agent_ _module_ _data_ \"_dataunit_\"",
    ]);
    let (done, said) = dev.command(&["alert", "test", "Pager"]);
    assert!(!done && said.contains("there is no folder ") && said.contains("/commands; make it"), "{said}");
    let listed = || {
        let commands = dev.json(&["alert", "commands"]);
        let row =
            |one: &Value| format!("{} {} {}", one["name"], one["status"], one["channels"]).replace('"', "");
        commands.as_array().unwrap().iter().map(row).collect::<Vec<_>>()
    };
    assert_eq!(listed(), ["page missing [Pager]"]);
    let kept = keeps_what_it_is_given(&dev, "page");
    std::fs::write(dev.dir().join("commands/draft"), "not executable").unwrap();
    assert_eq!(listed(), ["draft unusable []", "page ready [Pager]"]);
    // The test notification is retried.
    dev.wait("the command has run", SOON, || kept.exists());
    dev.run(&[
        "alert",
        "rule",
        "set",
        "All",
        "--when",
        "critical",
        "--values-in-a-row",
        "1",
        "--tell",
        "Pager",
    ]);
    judges_know(&dev, 1);
    let runs = || -> Vec<String> {
        let all = std::fs::read_to_string(&kept).unwrap();
        // The command writes a line in several parts, so the last one may be incomplete.
        all.split_inclusive('\n')
            .filter_map(|line| line.strip_suffix('\n'))
            .skip(1)
            .map(str::to_owned)
            .collect()
    };
    dev.wait("the command has run for the problem", SOON, || {
        send(&dev, "db-2", "--all; $(id)", "95");
        !runs().is_empty()
    });
    send(&dev, "db-2", "--all; $(id)", "-5");
    dev.wait("the command has run for the recovery", SOON, || runs().len() == 2);
    for (run, begin, state) in
        [(0, "--for|db-2| --all; $(id)|95||", "critical"), (1, "--for|db-2| --all; $(id)| -5||", "normal")]
    {
        let run = &runs()[run];
        let message: Value =
            serde_json::from_str(run.strip_prefix(begin).unwrap_or_else(|| panic!("{run}"))).unwrap();
        assert_eq!(
            (&message["problems"][0]["state"], &message["possible_repeat"]),
            (&state.into(), &false.into())
        );
    }

    // An SMS is short, and is also sent through a command.
    dev.run(&["alert", "way", "set", "Phone", "--to", "sms: +49 170 1234567 via page"]);
    dev.run(&["alert", "test", "Phone"]);
    let text = "test: Messages arrive, This is a test: alerts go this way.";
    assert_eq!(runs()[2], format!("+491701234567|{text}|{text}"));
}
