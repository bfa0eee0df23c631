//! Database fixtures: a site with many agents and modules, a few of which are failing.

use super::node::World;
use elpis_monitor::ModuleId;
use elpis_store::{Acknowledge, AddDowntime, PutCompound, SetUpAlerts, Writer};
use std::fmt::Write;
use std::ops::RangeInclusive;

/// Number of agents inserted per statement.
const AGENTS_PER_INSERT: usize = 500;

const MODULE_NAMES_AND_UNITS: [(&str, &str); 20] = [
    ("CPU load", "%"),
    ("Memory used", "%"),
    ("Swap used", "%"),
    ("Disk / used", "%"),
    ("Disk /var used", "%"),
    ("Load average 5 min", ""),
    ("Processes", ""),
    ("Open files", ""),
    ("Uptime", "d"),
    ("Users signed in", ""),
    ("eth0 in", "Mbit/s"),
    ("eth0 out", "Mbit/s"),
    ("eth0 errors", "/s"),
    ("TCP connections", ""),
    ("SSH answers", ""),
    ("HTTP answers", ""),
    ("HTTP response time", "ms"),
    ("Mail queue", ""),
    ("Time offset", "ms"),
    ("Package updates", ""),
];

/// Fills the database of `world` with agents that have 20 modules each. The first module of the first agent
/// gets a day of samples.
pub(crate) async fn fill(world: &World, agents: u32) {
    for first in (1..=agents).step_by(AGENTS_PER_INSERT) {
        fill_agents(world, first..=agents.min(first + AGENTS_PER_INSERT as u32 - 1)).await;
    }
    fill_values(world).await;
}

/// Stores a custom console certificate for `node` in the database and returns its PEM, including the key.
pub(crate) async fn add_certificate(world: &World, node: &str) -> String {
    let generated = rcgen::generate_simple_self_signed(["elpis.example.org".to_owned()]).unwrap();
    let pem = format!("{}{}", generated.cert.pem(), generated.signing_key.serialize_pem());
    let row = format!("INSERT INTO tdelivery (token, value) VALUES ('certificate:{node}', '{pem}')");
    world.db.execute(&row).await.unwrap();
    pem
}

/// Adds channels, rules, an acknowledgement of the first problem, a downtime, and notifications in several
/// delivery states.
pub(crate) async fn add_alerts(world: &World) {
    let (store, now) = (world.db.store().await.unwrap(), world.now());
    let writer = Writer { name: "test/console".into(), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    let delivery = [("relay".to_owned(), "smtp://mail.site.example:587".to_owned())].into();
    let (email, webhook) = ("kim@site.example".to_owned(), "https://hooks.slack.com/services/x".to_owned());
    store.run_command(&writer, &SetUpAlerts { email, webhook_url: webhook, delivery }, now).await.unwrap();
    let acknowledge = Acknowledge {
        modules: vec![ModuleId(20)],
        user: "kim".into(),
        note: "more memory is ordered".into(),
        until: 0,
    };
    store.run_command(&writer, &acknowledge, now).await.unwrap();
    let agent = store.agent("id:1", 0).await.unwrap().unwrap().agent.name;
    let when = "CPU load and Memory used or not \"SSH answers\"";
    let settings = [("agent".to_owned(), agent), ("when".to_owned(), when.to_owned())].into();
    let compound = PutCompound { name: "Everybody is slow".into(), values: settings };
    store.run_command(&writer, &compound, now).await.unwrap();
    let downtime = AddDowntime {
        agents: "edge-*".into(),
        duration_s: 7200,
        reason: "new switch".into(),
        user: "kim".into(),
        ..AddDowntime::default()
    };
    store.run_command(&writer, &downtime, now).await.unwrap();
    let payload = r#"{"agent": "web-010", "module": "CPU load", "status": "critical", "value": "97.3 %"}"#;
    let rows = [
        ("fired", "sent", 2, "250 taken"),
        ("fired", "queued", 3, "connection refused"),
        ("recovered", "failed", 1, "550 no such mailbox"),
    ];
    for (number, (kind, state, tries, result)) in rows.into_iter().enumerate() {
        let sql = format!(
            "INSERT INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, state, queued_ms, \
             due_ms, sent_ms, tries, result, news) VALUES (20, 1, 1, 1, '{kind}', {number}, '{state}', {0}, {0}, {0}, {tries}, '{result}', '{payload}')",
            (now - 600) * 1000
        );
        world.db.execute(&sql).await.unwrap();
    }
    let alert_state = "INSERT INTO talert_template_modules (id_agent_module, id_alert_template, id_agent, internal_counter, times_fired) \
                 VALUES (20, 1, 1, 2, 1)";
    world.db.execute(alert_state).await.unwrap();
    world.db.execute("UPDATE tmessage SET letter=id").await.unwrap();
}

async fn fill_agents(world: &World, agents: RangeInclusive<u32>) {
    let now = world.now();
    let (mut a, mut counts, mut m, mut s) = (String::new(), String::new(), String::new(), String::new());
    for agent in agents {
        let name =
            format!("{}-{agent:03}.site.example", ["web", "db", "app", "edge", "store"][agent as usize % 5]);
        let group = [2, 8, 12, 9, 2][agent as usize % 5];
        let ip = format!("10.{}.{}.{}", agent / 250, agent % 250, 10 + agent % 200);
        let sep = if a.is_empty() { "" } else { "," };
        let _ = write!(
            a,
            "{sep}({agent},'{name}','{}','{ip}',{group},{},300,{})",
            &name[..name.find('.').unwrap()],
            now - i64::from(agent % 290),
            agent % 4096
        );
        let mut n = [0; 4];
        for (i, (module, unit)) in MODULE_NAMES_AND_UNITS.iter().enumerate() {
            let id = agent * 20 + u32::try_from(i).unwrap();
            let status = match id {
                20 => 2,
                _ if id % 1709 == 0 => 1,
                _ if id % 641 == 0 => 2,
                _ if id % 997 == 0 => 3,
                _ => 0,
            };
            n[status] += 1;
            let value = match status {
                1 => 97.31250,
                2 => 78.5,
                _ => f64::from(id * 37 % 6100) / 100.0,
            };
            let sep = if m.is_empty() { "" } else { "," };
            let _ = write!(m, "{sep}({id},{agent},{i},1,1,'{module}','{unit}',70,85,85,0)");
            let ago = i64::from(id % 280);
            let _ = write!(
                s,
                "{sep}({id},{agent},'{value:.5}',{status},{status},{},{},{},300,{})",
                now - ago,
                now - ago,
                now - ago,
                now - 60 - i64::from(id * 7919 % 90_000)
            );
        }
        let _ = write!(
            counts,
            "{}({agent},{},{},{},{})",
            if counts.is_empty() { "" } else { "," },
            n[0],
            n[1],
            n[2],
            n[3]
        );
    }
    for sql in [
        format!(
            "INSERT INTO tagent (id_agent, name, alias, address, id_group, last_contact, `interval`, shard) VALUES {a}"
        ),
        format!(
            "INSERT INTO tagent_count (id_agent, normal_count, critical_count, warning_count, unknown_count) VALUES {counts}"
        ),
        format!(
            "INSERT INTO tagent_module (id_agent_module, id_agent, position, id_type_module, id_module, name, unit, min_warning, max_warning, min_critical, max_critical) VALUES {m}"
        ),
        format!(
            "INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, utimestamp, sample_utimestamp, last_try, current_interval, last_status_change) VALUES {s}"
        ),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
}

async fn fill_values(world: &World) {
    let now = world.now();
    let mut samples = String::new();
    for i in 0..1440_i32 {
        let at = now - 86_400 + i64::from(i) * 60;
        let x = f64::from(i);
        let value = 46.0
            + 18.0 * (x / 210.0).sin()
            + 7.0 * (x / 17.0).sin()
            + f64::from(i * 7919 % 100) / 12.0
            + if i > 1395 { f64::from(i - 1395) * 0.55 } else { 0.0 };
        let _ = write!(samples, "{}(20,{at},0,{value:.5})", if i == 0 { "" } else { "," });
    }
    let mut events = String::new();
    for i in 0..130 {
        let (kind, severity, status_name) = [
            ("going_up_critical", 4, "CRITICAL"),
            ("going_down_normal", 2, "NORMAL"),
            ("going_up_warning", 3, "WARNING"),
            ("going_unknown", 5, "UNKNOWN"),
        ][i % 4];
        let (agent, module) = (1 + i % 9, MODULE_NAMES_AND_UNITS[i % 20].0);
        let _ = write!(
            events,
            "{}({agent},{},{},'{kind}',{severity},'Module \\'{module}\\' is going to {status_name} (97.3)')",
            if i == 0 { "" } else { "," },
            agent * 20 + i % 20,
            now - 90_000 + i64::try_from(i).unwrap() * 690
        );
    }
    for sql in [
        format!("INSERT INTO tsample_row (id_agent_module, utimestamp, n, data) VALUES {samples}"),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, utimestamp, event_type, severity, event) VALUES {events}"
        ),
        format!(
            "INSERT INTO tjob (name, description, node, state, started, took_ms, result, next_run) VALUES \
             ('backup', 'Copies the database', 'n2', 'failed', {0}-400, 61000, 'there is no room on the disk', {0}+200), \
             ('purge', 'Deletes data that is older than the days it is kept', 'n1', 'done', {0}-60, 340, '1203 rows deleted', {0}+3540)",
            now
        ),
        format!(
            "INSERT INTO tjob_memory (name, value) VALUES ('backup', '{{\"verified\": 1, \"backups\": [\
             {{\"id\": \"20251231-230000\", \"at\": {0}, \"bytes\": 78000000, \"verified\": null, \"node\": \"n2\"}}, \
             {{\"id\": \"20251230-230000\", \"at\": {1}, \"bytes\": 77000000, \"verified\": {1}, \"node\": \"n1\"}}]}}')",
            now - 400,
            now - 80_000
        ),
        "INSERT INTO tconfig (token, value) VALUES ('backup_folder', 's3://site/elpis'), ('backup_key', 'age1x') \
         ON DUPLICATE KEY UPDATE value=VALUES(value)"
            .to_owned(),
        "ANALYZE TABLE tagent, tagent_module, tmodule_state, tagent_count".to_owned(),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
}

/// Gives module 20, and the modules outside the scope tests' group, a resolved problem.
pub(crate) async fn add_problem_records(world: &World) {
    let sql = "INSERT INTO tproblem_record (id_agent, id_agent_module, began, ended, opened_at, closed_at, cause_at, status, error) \
        SELECT id_agent, id_agent_module, t, t+300, t, t+300, t, 1, name FROM tagent_module, (SELECT UNIX_TIMESTAMP()-900 AS t) v \
        WHERE id_agent_module=20 OR id_agent_module>700000";
    world.db.execute(sql).await.unwrap();
}
