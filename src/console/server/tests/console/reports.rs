//! Custom reports in the API, on the pages and on the command line.

use crate::availability::setup;
use crate::downtimes::{input_value, ok};
use crate::news_and_links::{assert_contains, assert_refused};
use crate::support::console_process::{ConsoleProcess, elpis};
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

const DAY: i64 = 86_400;

/// Adds a report for the agents of `fill`.
pub(crate) async fn add_report(world: &World) {
    let items = json!([
        { "type": "sla", "agent": "db-001", "target": 99.9, "limit": 3 },
        { "type": "graph", "agent": "db-001", "module": "CPU load" },
        { "type": "events", "limit": 3 },
        { "type": "top", "module": "Nothing" },
    ]);
    ok(
        world,
        "POST",
        "reports",
        json!({ "name": "Service", "group": "Databases", "period": "24h", "items": items }),
    )
    .await;
}

/// Returns the texts of a table, with `|` between the cells of a row.
fn rows(table: &Value) -> Vec<String> {
    let join = |row: &Value| {
        Vec::from_iter(row.as_array().unwrap().iter().map(|cell| cell["text"].as_str().unwrap())).join("|")
    };
    table["rows"].as_array().unwrap().iter().map(join).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_item_has_the_same_contents_in_every_format() {
    let world = World::start().await;
    let day = setup(&world).await;
    for sql in [
        format!("INSERT INTO tsample_row VALUES (3, {day}, 0, 7)"),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, id_group, utimestamp, event_type, severity, event) VALUES \
             (1, 1, 2, {day}, 'going_up_critical', 4, 'first'), (1, 1, 2, {day}+60, 'going_up_critical', 4, '<i>second'), \
             (2, 3, 8, {day}+90, 'going_up_critical', 4, 'other agent'), (1, 1, 2, {day}+{DAY}, 'going_up_critical', 4, 'late')"
        ),
        format!(
            "INSERT INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, state, \
             queued_ms, due_ms, sent_ms, tries, result, news) VALUES \
             (1, 1, 1, 1, 'fired', 1, 'failed', {day}000, 0, 0, 1, '', '{{\"agent\": \"web-1\", \"status\": \"critical\"}}'), \
             (1, 1, 1, 1, 'fired', 2, 'sent', {day}000-1, 0, 0, 1, '', '{{}}'), (3, 2, 1, 1, 'fired', 3, 'sent', {day}000, 0, 0, 1, '', '{{}}')"
        ),
        "INSERT INTO tagent_inventory VALUES (1, 'Software', 1, 'bash;5\\nvim'), (2, 'Software', 1, 'zsh;6\\nvi;1')".to_owned(),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
    let items = json!([
        { "type": "sla", "agent": "web-1", "target": 99.9 },
        { "type": "statistics", "module": "http", "sum": "all" },
        { "type": "top", "module": "*", "statistic": "max", "limit": 1 },
        { "type": "events", "agent": "web-1", "limit": 1 },
        { "type": "notifications", "agent": "web-1" },
        { "type": "inventory", "group": "Databases" },
        { "type": "inventory", "section": "software", "limit": 3 },
        { "type": "graph", "module": "http" },
        { "type": "sla", "module": "gone", "title": "Old service" },
        { "type": "text", "text": "<script>alert(1)</script> 🙂" },
        { "type": "sla", "agent": "web-1", "module": "http", "max": 5, "hours": "00:00-08:00" },
        { "type": "statistics", "agent": "web-2" },
    ]);
    ok(&world, "POST", "reports", json!({ "name": "@Shop <b>", "group": "Databases", "items": items })).await;
    let period = format!("from={day}&to={}", day + DAY);
    let report = ok(&world, "GET", &format!("reports/1/data?{period}"), Value::Null).await;
    let sections = &report["sections"];
    let table = |section: usize, index: usize| rows(&sections[section]["tables"][index]);
    let metric =
        |section: usize, index: usize| sections[section]["metrics"][index]["value"]["text"].as_str().unwrap();
    assert_eq!([0, 1, 2, 4].map(|index| metric(0, index)), ["90.4%", "87.5%", "Missed", "1"], "{report}");
    assert_eq!(table(0, 0), ["19 h|2 h|2 h|1 h|0 s|0 s"]);
    assert!(table(0, 1)[0].starts_with("web-1|=load<b>|93.7%|100%|1 h 30 min|1|Missed"), "{report}");
    // `http` is 9 for two hours and 5 for 19 hours, and has one sample every five minutes.
    assert_eq!(table(1, 0), ["web-1|http|5|5.38|9|1356|87.5%|", "web-2|http|7|7|7|2016|100%|"]);
    assert_eq!(
        (table(2, 0), &sections[2]["title"]),
        (vec!["1|web-1|http|9|5.38|5|87.5%|".to_owned()], &json!("Highest maximum"))
    );
    assert_eq!(sections[2]["notes"], json!(["Not ranked: 1 module without a value for this period."]));
    assert!(table(3, 0)[0].contains("00:01:00|critical|web-1|http|<i>second|"), "{report}");
    assert_eq!(sections[3]["tables"][0]["note"], "Showing 1 of 2: the latest events.");
    assert_eq!([0, 1, 2].map(|index| metric(4, index)), ["1", "0", "1"]);
    assert!(table(5, 0).len() == 1 && table(5, 0)[0].starts_with("web-2||Databases|"), "{report}");
    assert_eq!(table(6, 0), ["web-1|bash|5", "web-1|vim|", "web-2|zsh|6"]);
    assert_eq!(sections[6]["tables"][0]["truncated"], true);
    assert_eq!(sections[7]["charts"][0]["series"][1]["points"][0]["average"], 7.0);
    assert_eq!(sections[8]["error"], "No module that you can view matches.");
    assert_eq!(metric(10, 0), "75%");
    assert_eq!(table(11, 0), ["web-2|http|7|7|7|100%|"]);
    let budget = &sections[0]["metrics"][3]["value"];
    assert!(budget["number"].as_f64().unwrap() < -7000.0 && metric(0, 3).starts_with("-1 h"), "{budget}");
    let path = format!("reports/1/data?from={}&to={}", day - 9 * DAY, day - 8 * DAY);
    let earlier = &ok(&world, "GET", &path, Value::Null).await["sections"];
    assert!(rows(&earlier[0]["tables"][1])[0].contains("|n/a|n/a|No data"), "{earlier}");
    assert_eq!(earlier[0]["metrics"][3]["value"]["text"], "n/a");
    assert_eq!(earlier[3]["notes"], json!(["Events older than 7 days may have been deleted."]));

    let mut admin = WebClient::signed_in(&world).await;
    for (path, graph) in [("/reports/1", "<elpis-graph"), ("/reports/1/download/html", "<polyline")] {
        let page = admin.get(&format!("{path}?{period}")).await.text;
        assert_contains(
            &page,
            &[
                "90.4%",
                "&lt;i&gt;second",
                "&lt;script&gt;alert(1)&lt;/script&gt; 🙂",
                graph,
                "No module that",
            ],
        );
        // Only the numbers in a graph's legend are bold.
        assert!(!page.replace("</i> <b>", "").contains("<b>") && !page.contains(" style="), "{page}");
    }
    let csv = admin.get(&format!("/reports/1/download/csv?{period}")).await;
    assert_contains(
        &csv.text,
        &[
            "\"'@Shop <b>\"",
            "\"Availability (%)\",90.4761\r\n",
            "\"'=load<b>\",93.75,100,5400,1,",
            "\"Error budget left (s)\",-7",
            "\"Error\",",
        ],
    );
    assert!(csv.header("content-disposition").starts_with("attachment; filename=\"shop-b-20"));
    assert_eq!(
        admin.get("/availability?agent=web-1&download=pdf").await.header("location"),
        "/availability/download/pdf?agent=web-1&measure=modules&period=30d",
    );
    assert_eq!(admin.get("/reports/1?from=tomorrow").await.status, 400);

    let console = ConsoleProcess::start(&world, &[]).await;
    let run = |program: &mut std::process::Command, line: &str| {
        program
            .args(line.split_whitespace())
            .env("ELPIS_DEV_DIR", console.dir.path())
            .current_dir(console.dir.path());
        let output = tokio::task::block_in_place(|| program.output()).unwrap();
        // One item of the first report fails.
        let (is_incomplete, errors) = (line.contains("generate 1 "), String::from_utf8_lossy(&output.stderr));
        assert_eq!(
            (output.status.success(), errors.contains("incomplete: 1 of its items")),
            (!is_incomplete, is_incomplete),
            "{line}: {errors}"
        );
        String::from_utf8(output.stdout).unwrap()
    };
    let period = format!("--from {day} --to {}", day + DAY);
    for (line, expected) in [
        ("add Copy --group Databases --copy-from weekly-summary", "report 2 added"),
        ("item set copy 1 --group= --agent web-1 --combination= --target 90", "target"),
        ("show copy", "target=90"),
        (&format!("generate copy {period} --format csv"), "\"Target 90%\",\"Inconclusive\""),
        (&format!("generate 1 {period} --out all.pdf"), "saved all.pdf"),
        (&format!("generate 1 {period} --format json"), "Old service"),
        (&format!("sla --agent web-1 {period} --format pdf --out sla.pdf"), "saved sla.pdf"),
    ] {
        assert_contains(&run(&mut elpis(), &format!("report {line}")), &[expected]);
    }
    for (file, expected) in
        [("all.pdf", ["90.4%", "Old service", "1356"]), ("sla.pdf", ["90.4%", "=load<b>", "Outages"])]
    {
        assert_contains(&run(&mut std::process::Command::new("pdftotext"), &format!("{file} -")), &expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn builder_edits_reports_within_the_users_groups() {
    let world = World::start().await;
    // On any weekday, web-2 was already monitored in the last week.
    let since = setup(&world).await - 14 * DAY;
    world.db.execute(&format!("INSERT INTO tstatus_change VALUES (3, {since}, 0)")).await.unwrap();
    let mut admin = WebClient::signed_in(&world).await;
    let csrf = input_value(&admin.get("/reports/new?copy=weekly-summary").await.text, "csrf");
    for (path, form, status) in [
        ("new", "copy=weekly-summary&name=Week&group=Databases&period=Last+Week", 303),
        ("new", "name=week&group=Databases&period=7d", 409),
        ("1/items/new", "type=sla&days=someday", 400),
        // A browser also submits the fields of other types.
        (
            "1/items/new",
            "type=sla&title=Secret+name&agent=web-1&target=99.5&min=-0.1&rank=highest&text=",
            303,
        ),
        ("1/items/4", "position=1", 303),
        ("1/items/2/delete", "", 303),
        ("weekly-summary/items/new", "type=events", 409),
    ] {
        let response = admin.post(&format!("/reports/{path}"), &format!("csrf={csrf}&{form}")).await;
        assert_eq!(response.status, status, "{path} {form}: {}", response.text);
    }
    let report = ok(&world, "GET", "reports/week", Value::Null).await;
    let first = json!({ "id": 4, "type": "sla", "title": "Secret name", "agent": "web-1", "target": 99.5, "min": -0.1 });
    assert_eq!(
        (&report["period"], &report["item_count"], &report["items"][0]),
        (&json!("last-week"), &json!(3), &first)
    );
    assert_eq!([1, 2].map(|index| &report["items"][index]["group"]), ["Databases"; 2]);
    assert_contains(&admin.get("/reports/1/items/new").await.text, &["value=\"Databases\" selected"]);
    assert_contains(&admin.get("/reports/schedules").await.text, &["No SMTP server is set"]);
    let export = ok(&world, "GET", "config", Value::Null).await;
    assert_eq!(ok(&world, "POST", "config", export).await["objects"], json!([]));
    assert_refused(&world, "PATCH reports/1", json!({ "period": "9y" }), 400, "period").await;
    assert_refused(&world, "GET reports/1/data?timezone=Mars", Value::Null, 400, "no such time zone").await;
    assert_refused(&world, "GET reports/1/download/docx", Value::Null, 400, "pdf, csv or html").await;
    let day_start = async |zone: &str| {
        let path = format!("reports/monthly-availability/data?period=yesterday&timezone={zone}");
        ok(&world, "GET", &path, Value::Null).await["from"].as_i64().unwrap() % DAY
    };
    assert_eq!((day_start("UTC").await, day_start("Asia/Tokyo").await), (0, 15 * 3600));

    let password = "correct-horse-battery-7";
    ok(
        &world,
        "POST",
        "users",
        json!({ "name": "kim", "password": password, "role": "administrator", "group": "Databases" }),
    )
    .await;
    let mut kim = WebClient::open(&world).await;
    assert_eq!(kim.post("/sign-in", &format!("name=kim&password={password}")).await.status, 303);
    let page = kim.get("/reports/1/edit").await.text;
    assert_contains(&page, &["web-2. A host is down", "Shows only your groups."]);
    assert!(!page.contains("web-1") && !page.contains("Secret name"), "{page}");
    let csrf = input_value(&page, "csrf");
    for (path, form, status) in [
        ("1/items/4", "type=events", 409),
        ("1/items/4/delete", "", 409),
        ("1/delete", "", 409),
        ("new", "copy=1&name=Mine&group=Databases&period=7d", 400),
        ("1/items/4", "position=3", 303),
    ] {
        let response = kim.post(&format!("/reports/{path}"), &format!("csrf={csrf}&{form}")).await;
        assert!(
            response.status == status && !response.text.contains("web-1"),
            "{path}: {} {}",
            response.status,
            response.text
        );
    }
    ok(&world, "DELETE", "reports/Week", Value::Null).await;
    assert_refused(&world, "GET reports/1", Value::Null, 404, "elpis report list").await;
}
