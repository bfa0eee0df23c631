//! Scheduled reports, from the form to a real SMTP server, with the real `reports` job.

#[allow(dead_code)] // the transports' tests use more of these modules
#[path = "../../../../integrations/notify/tests/notify/support"]
pub(crate) mod mail {
    pub(crate) mod smtp;
    pub(crate) mod tls;
}

use crate::api_tokens::{create_token, with_token};
use crate::downtimes::{call, input_value, ok};
use crate::group_separation::Editor;
use crate::news_and_links::{assert_contains, assert_refused};
use crate::support::console_process::wait_until;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_store::Writer;
use elpis_store::report_schedules::REPORTS_JOB;
use elpis_store::report_schedules::generation::{CLAIM_DURATION_S, ReportEmail};
use mail::smtp::SmtpServer;
use serde_json::{Value, json};
use tokio_util::sync::{CancellationToken, DropGuard};

const PASSWORD: &str = "violet-anchor-Mango-71";
const DAY_S: i64 = 86_400;

pub(crate) async fn add_schedule(world: &World) {
    let schedule = json!({
        "name": "Daily <b>", "owner": "admin", "report": "Monthly availability", "frequency": "daily", "time": "00:00",
        "timezone": "UTC", "recipients": ["kim@example.org", "ops@example.org"],
    });
    world.password().await;
    ok(world, "POST", "report-schedules", schedule).await;
}

/// Assigns the job to n1 in this epoch. A higher one restarts it, as a takeover does.
pub(crate) fn assign_job(world: &World, epoch: u64) {
    let mut map = world.map.lock().unwrap();
    map.jobs.insert("events".to_owned(), elpis_node_api::Job { node: 1, epoch });
    map.revision += 1;
}

/// Starts a worker that runs only these jobs, which share the assignment `events`.
pub(crate) fn start_jobs(world: &World, names: &[&str]) -> DropGuard {
    assign_job(world, 1);
    let mut jobs = elpis_worker::jobs::all(None);
    jobs.retain(|job| names.contains(&job.name()));
    let (socket, stop) = (world.dir.path().join("node.sock"), CancellationToken::new());
    let guard = stop.clone().drop_guard();
    tokio::spawn(async move { elpis_worker::run(&socket, jobs, stop).await.unwrap() });
    guard
}

pub(crate) async fn set_smtp_server(world: &World, port: u16) {
    let delivery = json!({ "version": 1, "delivery": { "smtp_server": format!("smtp://127.0.0.1:{port}") } });
    ok(world, "POST", "config", delivery).await;
}

/// Waits until the query returns these rows, separated by spaces.
pub(crate) async fn wait_for_rows(world: &World, sql: &str, expected: &str) {
    wait_until(&format!("{sql} returns {expected}"), async || {
        world.db.rows(sql).await.unwrap().join(" ") == expected
    })
    .await;
}

async fn wait_for_states(world: &World, expected: &str) {
    wait_for_rows(world, "SELECT state FROM treport_run ORDER BY id_run", expected).await;
}

fn noon_after(world: &World, days: i64) -> i64 {
    (world.now() / DAY_S + days) * DAY_S + DAY_S / 2
}

async fn advance_to(world: &World, at: i64) {
    *world.clock_shift_ms.lock().unwrap() = (at - world.now()) * 1000;
    let now = async || ok(world, "GET", "time", Value::Null).await["now"].as_i64().unwrap();
    wait_until("the clock has changed", async || now().await >= at).await;
}

async fn problem(world: &World, now: i64) -> Option<&'static str> {
    world.db.store().await.unwrap().report_schedule_health("test", now).await.unwrap()[0].problem
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_period_is_sent_once_across_outages_takeovers_and_a_restore() {
    let world = World::start().await;
    let smtp =
        SmtpServer::start(None, json!({ "replies": { "full@example.org": "452 4.2.2 Mailbox full" } }));
    fill(&world, 1).await;
    let _second = world.start_second_node().await;
    let store = world.db.store().await.unwrap();
    set_smtp_server(&world, smtp.port).await;
    let days = [1, 4, 5, 6, 7, 8, 9, 10].map(|days| noon_after(&world, days));
    advance_to(&world, days[0]).await;
    add_schedule(&world).await;

    // After three days without a worker, both consoles compete for the latest period.
    assert_eq!((problem(&world, days[0]).await, problem(&world, days[1]).await), (None, Some("is overdue")));
    advance_to(&world, days[1]).await;
    let _worker = start_jobs(&world, &[REPORTS_JOB]);
    wait_for_states(&world, "skipped skipped sent").await;
    let email = &smtp.emails()[0];
    let date = jiff::Timestamp::from_second(days[1] - DAY_S).unwrap();
    assert_eq!(email["headers"]["Subject"], format!("Monthly availability: {}", date.strftime("%-d %b %Y")));
    assert_eq!(email["recipients"], json!(["kim@example.org", "ops@example.org"]));
    let attachment = email["attachments"].as_object().unwrap().values().next().unwrap();
    assert!(attachment.as_str().unwrap().starts_with("%PDF-"));
    assert_eq!(problem(&world, days[1]).await, None);

    // A console claims the next run and stops. Its late result is ignored.
    let (planner, dead) =
        (Writer::for_job("planner", 1), Writer { name: "n3/console".into(), session: 1, incarnation: 1 });
    store.register(&planner).await.unwrap();
    store.register(&dead).await.unwrap();
    store.plan_report_runs(&planner, "test", days[2]).await.unwrap();
    let free = store.next_report_run("test", days[2]).await.unwrap().unwrap();
    let (a, b) = tokio::join!(
        store.claim_report_run(&dead, free, days[2]),
        store.claim_report_run(&dead, free, days[2])
    );
    let claims: Vec<_> = a.unwrap().into_iter().chain(b.unwrap()).collect();
    assert_eq!(
        (claims.len(), store.next_report_run("test", days[2] + CLAIM_DURATION_S - 1).await.unwrap()),
        (1, None)
    );
    advance_to(&world, days[2] + CLAIM_DURATION_S).await;
    wait_for_states(&world, "skipped skipped sent sent").await;
    let text = || "late".to_owned();
    let (recipients, content) = (vec![text()], vec![1]);
    let late = ReportEmail {
        message_id: text(),
        recipients,
        subject: text(),
        body: text(),
        file_name: text(),
        content_type: text(),
        content,
    };
    store.queue_report_email(&dead, claims[0].claim, &late, "", days[2]).await.unwrap();
    wait_for_states(&world, "skipped skipped sent sent").await;

    // The job moves while it waits for a server that does not respond.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    set_smtp_server(&world, silent.local_addr().unwrap().port()).await;
    advance_to(&world, days[3]).await;
    wait_for_states(&world, "skipped skipped sent sent sending").await;
    set_smtp_server(&world, smtp.port).await;
    assign_job(&world, 2);
    wait_for_states(&world, "skipped skipped sent sent sent").await;
    let headers = &smtp.emails()[2]["headers"];
    let date = jiff::Timestamp::from_second(days[2]).unwrap().strftime("%F");
    assert_eq!(headers["Message-ID"], format!("<elpis-test-report-1-daily-{date}@example.org>"));
    assert_eq!(headers["X-Elpis-Repeat"], "possible");

    // A restored copy skips what was due before it was resumed.
    world.db.execute("UPDATE treport_schedule SET cluster='original'").await.unwrap();
    store.plan_report_runs(&planner, "test", days[4]).await.unwrap();
    assert!(problem(&world, days[4]).await.unwrap().contains("paused"));
    advance_to(&world, days[4]).await;
    assert_eq!(ok(&world, "GET", "report-schedules", Value::Null).await[0]["status"], "paused");
    ok(&world, "POST", "restore/resume", Value::Null).await;
    wait_for_states(&world, "skipped skipped sent sent sent skipped").await;
    advance_to(&world, days[5]).await;
    wait_for_states(&world, "skipped skipped sent sent sent skipped sent").await;
    wait_for_rows(&world, "SELECT COUNT(*) FROM treport_email", "0").await;
    wait_for_rows(
        &world,
        "SELECT COUNT(*) FROM tevent WHERE event LIKE 'Report schedule 1 has skipped%'",
        "2",
    )
    .await;
    assert_eq!(smtp.emails().len(), 4);

    // Disabling cancels an unsent run, even a second time. The run restarts when its period is due again.
    let set = async |settings: Value| ok(&world, "PATCH", "report-schedules/1", settings).await;
    let latest = "SELECT state FROM treport_run ORDER BY id_run DESC LIMIT 1";
    let unsend =
        format!("UPDATE treport_run SET state='pending', due={} ORDER BY id_run DESC LIMIT 1", days[7]);
    for _ in 0..2 {
        world.db.execute(&unsend).await.unwrap();
        set(json!({ "enabled": false })).await;
        assert_eq!(world.db.rows(latest).await.unwrap(), ["cancelled"]);
    }
    set(json!({ "enabled": true, "time": "13:00" })).await;
    advance_to(&world, days[5] + 3600).await;
    wait_for_states(&world, "skipped skipped sent sent sent skipped sent").await;
    assert_eq!(smtp.emails().len(), 5);

    // Of two partly delivered runs, one is superseded, and the other ends when its last recipient is removed.
    set(json!({ "time": "00:00", "recipients": ["kim@example.org", "full@example.org"] })).await;
    let partial = "SELECT state FROM treport_run WHERE pending_recipients='full@example.org' ORDER BY id_run";
    for (day, states) in [(days[6], "queued"), (days[7], "incomplete queued")] {
        advance_to(&world, day).await;
        wait_for_rows(&world, partial, states).await;
    }
    set(json!({ "recipients": ["kim@example.org"] })).await;
    advance_to(&world, days[7] + 3600).await;
    wait_for_rows(&world, partial, "incomplete sent").await;
    let runs = ok(&world, "GET", "report-schedules/1", Value::Null).await["runs"].to_string();
    assert_contains(&runs, &["Not delivered to full@example.org", "were removed from the schedule"]);
    assert_eq!(smtp.emails().len(), 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_has_the_current_permissions_of_its_owner() {
    let world = World::start().await;
    let smtp =
        SmtpServer::start(None, json!({ "replies": { "gone@example.org": "550 5.1.1 No such user" } }));
    fill(&world, 2).await;
    // No scheduled run becomes due in the afternoon.
    advance_to(&world, noon_after(&world, 1)).await;
    let _worker = start_jobs(&world, &[REPORTS_JOB]);
    world
        .db
        .execute(
            "UPDATE tagent SET id_group=IF(id_agent=1, 8, 12), alias=IF(id_agent=1, 'inside', 'outside')",
        )
        .await
        .unwrap();
    set_smtp_server(&world, smtp.port).await;
    add_schedule(&world).await;
    let kim = json!({ "name": "kim", "password": PASSWORD, "role": "administrator", "group": "Databases" });
    ok(&world, "POST", "users", kim.clone()).await;
    let mut web = WebClient::open(&world).await;
    assert_eq!(web.post("/sign-in", &format!("name=kim&password={PASSWORD}")).await.status, 303);
    let csrf = format!("csrf={}", input_value(&web.get("/reports/schedules/new").await.text, "csrf"));
    let form = format!(
        "{csrf}&name=%3Cb%3ESLA&report=monthly-availability&format=csv&recipients=kim@example.org&frequency=daily&weekday=Monday&day=1"
    );
    assert_eq!(web.post("/reports/schedules/new", &format!("{form}&owner=admin")).await.status, 403);
    assert_eq!(
        web.post("/reports/schedules/new", &form).await.header("location"),
        "/reports/schedules/2?done=saved"
    );
    for action in ["edit", "send", "delete"] {
        assert_eq!(web.post(&format!("/reports/schedules/1/{action}"), &form).await.status, 404, "{action}");
    }
    let page = web.get("/reports/schedules").await.text;
    assert!(page.contains("&lt;b&gt;SLA") && !page.contains("ops@example.org"), "{page}");
    let token = create_token(&world, json!({ "name": "ci", "user": "admin", "groups": ["Databases"] })).await;
    let mut api = WebClient::open(&world).await;
    let body = r#"{"name": "All", "report": "weekly-summary", "frequency": "daily", "recipients": ["x@example.org"]}"#;
    for (method, path) in [("POST", ""), ("PATCH", "/1")] {
        assert_eq!(
            with_token(&mut api, &token, method, &format!("/api/v1/report-schedules{path}"), body)
                .await
                .status,
            403
        );
    }

    assert_eq!(web.post("/reports/schedules/2/send", &csrf).await.status, 303);
    wait_for_states(&world, "sent").await;
    let csv = smtp.emails()[0]["attachments"].to_string();
    assert!(csv.contains("inside") && !csv.contains("outside"), "{csv}");
    let mut states = "sent".to_owned();
    let mut assert_run = async |state: &str, reason: &str| {
        ok(&world, "POST", "report-schedules/2/send", Value::Null).await;
        states = format!("{states} {state}");
        wait_for_states(&world, &states).await;
        // Failures that the worker finds together share one event.
        let events = "SELECT COUNT(*) FROM tevent WHERE event LIKE 'Report schedule 2 has failed%'";
        wait_for_rows(&world, events, &states.matches("failed").count().to_string()).await;
        assert_contains(
            &ok(&world, "GET", "report-schedules/2", Value::Null).await["runs"][0].to_string(),
            &[reason],
        );
    };
    let set = async |settings: Value| call(&world, "PATCH", "report-schedules/2", settings).await.0;
    assert_eq!(set(json!({ "recipients": ["kim@example.org", "gone@example.org"] })).await, 200);
    assert_run("incomplete", "Not delivered to gone@example.org").await;

    ok(&world, "POST", "reports", json!({ "name": "Theirs", "group": "Web" })).await;
    assert_refused(
        &world,
        "PATCH report-schedules/2",
        json!({ "report": "Theirs" }),
        400,
        "that the owner may view",
    )
    .await;
    let file = json!({
        "version": 1, "reports": [{ "name": "Own", "group": "Databases" }],
        "report_schedules": [{ "name": "<b>sla", "owner": "kim", "report": "Own", "recipients": ["kim@example.org"] }],
    });
    ok(&world, "POST", "config", file).await;
    let export = ok(&world, "GET", "config", Value::Null).await;
    assert_eq!(export["report_schedules"][1]["report"], "Own");
    assert_eq!(ok(&world, "POST", "config", export).await["objects"], json!([]));
    ok(&world, "DELETE", "reports/2", Value::Null).await;
    assert_run("failed", "The report was deleted").await;
    ok(&world, "POST", "users/kim/grant", json!({ "role": "viewer" })).await;
    ok(&world, "POST", "users/kim/revoke", json!({ "role": "administrator", "group": "Databases" })).await;
    assert_run("failed", "no longer has the permission edit-alerts").await;
    ok(&world, "DELETE", "users/kim", Value::Null).await;
    let deleted_at = world.now();
    wait_until("the next second begins", async || world.now() > deleted_at).await;
    ok(&world, "POST", "users", kim).await;
    assert_run("failed", "The owner kim was deleted").await;

    assert_eq!(smtp.emails().len(), 2);
    let health = world.db.store().await.unwrap().report_schedule_health("test", world.now()).await.unwrap();
    assert_eq!(health[1].problem, Some("has failed"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_limits_a_schedule_to_the_editors_groups() {
    let world = World::start().await;
    let smtp = SmtpServer::start(None, json!({}));
    advance_to(&world, noon_after(&world, 1)).await;
    let mut kim = Editor::add(&world).await;
    let _worker = start_jobs(&world, &[REPORTS_JOB]);
    set_smtp_server(&world, smtp.port).await;
    let item = json!({ "type": "inventory", "group": "Databases" });
    ok(&world, "POST", "reports", json!({ "name": "Customer", "group": "Databases", "items": [item] })).await;
    for owner in ["admin", "kim"] {
        let schedule = json!({
            "name": "Daily", "owner": owner, "report": "Customer", "frequency": "daily", "timezone": "UTC",
            "format": "csv", "recipients": ["customer@example.org"],
        });
        ok(&world, "POST", "report-schedules", schedule).await;
    }
    let limited = async || {
        let list = ok(&world, "GET", "report-schedules", Value::Null).await;
        [0, 1].map(|index| list[index]["limited"] == true)
    };
    let send = async |states: &str| {
        ok(&world, "POST", "report-schedules/1/send", Value::Null).await;
        wait_for_states(&world, states).await;
        smtp.emails().last().unwrap().to_string()
    };
    kim.call("PATCH reports/1", json!({ "description": "Reads no more than before" }), 200).await;
    assert_eq!(limited().await, [false, false]);

    let everything = json!({ "type": "inventory" });
    assert_contains(
        &kim.call("POST reports/1/items", everything.clone(), 200).await,
        &["only the editor's groups"],
    );
    ok(&world, "POST", "reports/1/items", everything).await;
    ok(&world, "PATCH", "report-schedules/1", json!({ "report": "Customer", "name": "Renamed" })).await;
    kim.call("PATCH report-schedules/1", json!({ "lift_limit": true }), 404).await;
    assert_eq!(limited().await, [true, false]);
    let events = "SELECT id_group, LEFT(event, 17) FROM tevent WHERE event LIKE '%lift the limit'";
    assert_eq!(world.db.rows(events).await.unwrap(), ["8|Report schedule 1"]);
    let email = send("sent").await;
    assert_contains(&email, &["inside", "covers only the groups"]);
    assert!(!email.contains("outside"), "{email}");

    let mut admin = WebClient::signed_in(&world).await;
    let page = admin.get("/reports/schedules/1").await.text;
    assert_contains(&page, &["Lift the limit"]);
    let csrf = format!("csrf={}", input_value(&page, "csrf"));
    let lifted = admin.post("/reports/schedules/1/lift-limit", &csrf).await;
    let page = admin.get(lifted.header("location")).await.text;
    assert_contains(&page, &["Saved.", "Warning: the schedule", "Databases gets other groups"]);
    assert_contains(&send("sent sent").await, &["outside"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_built_in_report_is_sent_with_the_chosen_measure() {
    let world = World::start().await;
    let smtp = SmtpServer::start(None, json!({}));
    fill(&world, 1).await;
    set_smtp_server(&world, smtp.port).await;
    add_schedule(&world).await;
    let _worker = start_jobs(&world, &[REPORTS_JOB]);
    let mut web = WebClient::signed_in(&world).await;
    for (suffix, states, text, query) in
        [("", "sent", "of every module", "?measure=modules"), (":uptime", "sent sent", "of every host", "")]
    {
        let settings = json!({ "report": format!("monthly-availability{suffix}"), "format": "html" });
        ok(&world, "PATCH", "report-schedules/1", settings).await;
        ok(&world, "POST", "report-schedules/1/send", Value::Null).await;
        wait_for_states(&world, states).await;
        assert_contains(&smtp.emails().last().unwrap()["attachments"].to_string(), &[text]);
        let link = format!("href=\"/reports/monthly-availability{query}\"");
        assert_contains(&web.get("/reports/schedules").await.text, &[link.as_str()]);
        let export = ok(&world, "GET", "config", Value::Null).await;
        assert_eq!(ok(&world, "POST", "config", export).await["objects"], json!([]));
    }
}
