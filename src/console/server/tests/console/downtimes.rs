//! Tests of downtimes: the API, the forms, and the whole workflow in a real browser.

use crate::support::driver::Driver;
use crate::support::fixtures;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use serde_json::{Value, json};

/// Calls the API, and returns the status and the JSON response.
pub(crate) async fn call(world: &World, method: &str, path: &str, body: Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, text) = socket_request(&world.api_socket(), method, &format!("/api/v1/{path}"), &body).await;
    (status, serde_json::from_str(&text).unwrap())
}

/// Calls the API, and asserts that the request succeeds.
pub(crate) async fn ok(world: &World, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = call(world, method, path, body).await;
    assert!((200..300).contains(&status), "{method} {path}: {status} {response}");
    response
}

/// Returns the value of a page's first input with this name.
pub(crate) fn input_value(page: &str, name: &str) -> String {
    page.split(&format!("name=\"{name}\" value=\"")).nth(1).unwrap().split('"').next().unwrap().to_owned()
}

/// Sets an input as a date picker does, because the keys that it accepts depend on the locale.
pub(crate) async fn pick(driver: &Driver, css: &str, value: &str) {
    let script = format!(
        "const input = document.querySelector({css:?}); input.value = {value:?}; \
         for (const type of ['input', 'change']) input.dispatchEvent(new Event(type, {{ bubbles: true }})); return input.value"
    );
    assert_eq!(driver.run(&script).await, value, "{css}");
}

/// Saves screenshots at desktop and phone size, and asserts that neither scrolls horizontally.
pub(crate) async fn screenshots(driver: &Driver, name: &str) {
    for (width, theme) in [(390, "dark"), (1440, "light")] {
        driver.set_viewport(width, 1100).await;
        driver.set_color_scheme(theme).await;
        driver.screenshot(&format!("{name}-{width}")).await;
        let overflow = "return Math.max(...[...document.querySelectorAll('html, dialog, .scroll')].map(e => e.scrollWidth - e.clientWidth))";
        assert_eq!(driver.run(overflow).await, 0, "{name} at {width} px");
    }
}

async fn audited_operations(world: &World) -> String {
    ok(world, "GET", "audit", Value::Null).await.to_string()
}

/// Adds a daily downtime whose current occurrence began ten minutes ago and lasts an hour. Returns its ID and that end.
async fn add_active_series(world: &World) -> (i64, i64) {
    ok(world, "PATCH", "settings", json!({ "timezone": "UTC" })).await;
    let start = (world.now() - 600) / 60 * 60;
    let every = format!("daily {:02}:{:02}", start % 86_400 / 3600, start % 3600 / 60);
    let request = json!({ "agent": "db-*", "every": every, "for": "1h", "from": start - 86_400, "reason": "Nightly backup" });
    (ok(world, "POST", "downtimes", request).await["id"].as_i64().unwrap(), start + 3600)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_exact_matches_before_saving() {
    let world = World::start().await;
    fixtures::fill(&world, 10).await;
    world.db.execute("UPDATE tagent_module SET delete_pending=1 WHERE id_agent_module=23").await.unwrap();
    for (agent, module, expected) in [
        ("db-*", "", "; 2 agents and 39 modules"),
        ("DB-001", "disk*", "; 1 agent and 1 module"),
        ("", "disk / used", "; 9 agents and 9 modules"),
        ("db-001, wbe-005", "", "; 1 agent and 19 modules (warning: nothing matches \"wbe-005\")"),
        ("db-*", "disc*", "; 0 agents and 0 modules (warning: nothing matches \"disc*\")"),
    ] {
        let added = ok(
            &world,
            "POST",
            "downtimes",
            json!({ "agent": agent, "module": module, "for": "1h", "dry_run": true }),
        )
        .await;
        assert!(added["summary"].as_str().unwrap().ends_with(expected), "{added}");
    }
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/downtimes/new").await.text, "csrf");
    let typo = format!("csrf={csrf}&agent=wbe-005&start=now&for=2&for.unit=h");
    let rejected = web.post("/downtimes/new", &typo).await;
    assert!(rejected.status == 400 && rejected.text.contains("0 agents and 0 modules"), "{}", rejected.text);
    let invalid = web.post("/downtimes/new", &format!("csrf={csrf}&start=at&for=x&every=weekly")).await.text;
    assert!(
        ["agent", "from", "for", "every"].iter().all(|name| invalid.contains(&format!("id=\"e-{name}\""))),
        "{invalid}"
    );
    assert_eq!(ok(&world, "GET", "downtimes", Value::Null).await, json!([]));
    assert_eq!(web.post("/downtimes/new", &format!("{typo}&unmatched=yes")).await.status, 303);
    let repeated = web.post("/downtimes/new", &format!("{typo}&unmatched=yes")).await;
    assert!(repeated.status == 400 && repeated.text.contains("already scheduled"), "{}", repeated.text);
    let released = format!("csrf={csrf}&agent=new-*&from=%2B2h&for=2+h&every=daily+02:00");
    assert_eq!(web.post("/downtimes/new", &released).await.status, 303);
    let page = web.get("/api/v1/downtimes?limit=1&offset=1").await;
    assert!(page.header("x-total-count") == "2" && page.text.contains("0 2 * * *"), "{}", page.text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_and_extends_a_one_time_downtime() {
    let world = World::start().await;
    fixtures::fill(&world, 5).await;
    let from = world.now() - 61;
    ok(&world, "POST", "downtimes", json!({ "agent": "db-*", "module": "CPU*", "for": "1h", "from": from }))
        .await;
    let stored = async || ok(&world, "GET", "downtimes", Value::Null).await[0].clone();
    let changes = ok(&world, "PATCH", "downtimes/1", json!({ "reason": "New disks", "for": "2h" })).await;
    assert_eq!(changes["objects"][0]["changes"], json!([["for", "1 h", "2 h"], ["reason", "", "New disks"]]));
    assert_eq!(call(&world, "PATCH", "downtimes/1", json!({ "for": "1 min" })).await.0, 400);
    assert_eq!(call(&world, "PATCH", "downtimes/9", json!({ "for": "1h" })).await.0, 404);
    assert_eq!(ok(&world, "POST", "downtimes/1/extend", json!({ "by": "30m" })).await["end"], from + 9000);

    let mut web = WebClient::signed_in(&world).await;
    // Agent 1 is db-001. Its module 20 is "CPU load", and 21 is not.
    for (path, is_shown) in
        [("/agents/1", true), ("/agents/2", false), ("/modules/20", true), ("/modules/21", false)]
    {
        let page = web.get(path).await;
        assert_eq!((page.status, page.text.contains("downtime until <time")), (200, is_shown), "{path}");
    }
    let form = web.get("/downtimes/1/edit").await.text;
    let [csrf, start, version] = ["csrf", "from", "version"].map(|name| input_value(&form, name));
    let edit = format!(
        "csrf={csrf}&version={version}&agent=db-001&module=CPU*&start=at&from={start}&for=150&for.unit=min"
    );
    assert_eq!(web.post("/downtimes/1/edit", &edit).await.status, 303);
    assert_eq!((&stored().await["agent"], &stored().await["from"]), (&json!("db-001"), &json!(from)));
    // A double click counts once, and a form that was opened earlier does not undo it.
    for _ in 0..2 {
        assert_eq!(
            web.post("/downtimes/1/extend", &format!("csrf={csrf}&end={}&by=1800", from + 9000)).await.status,
            303
        );
    }
    assert!(web.post("/downtimes/1/edit", &edit).await.text.contains("in the meantime"));
    assert_eq!(
        (&stored().await["end"], &stored().await["status"]),
        (&json!(from + 10_800), &json!("active"))
    );
    let audit = audited_operations(&world).await;
    assert!(audit.contains("downtime set") && audit.contains("downtime extend"), "{audit}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_occurrence_is_extended_or_ended_without_changing_the_next() {
    let world = World::start().await;
    let ((first, end), (second, second_end)) =
        (add_active_series(&world).await, add_active_series(&world).await);
    let extended = ok(&world, "POST", &format!("downtimes/{first}/extend"), json!({ "by": "2h" })).await;
    assert_eq!((&extended["id"], &extended["end"]), (&json!(3), &json!(end + 7200)));
    ok(&world, "DELETE", &format!("downtimes/{second}/occurrence"), Value::Null).await;
    assert_eq!(call(&world, "DELETE", &format!("downtimes/{second}/occurrence"), Value::Null).await.0, 409);
    ok(&world, "PATCH", &format!("downtimes/{second}"), json!({ "reason": "Renamed" })).await;
    let list = ok(&world, "GET", "downtimes", Value::Null).await;
    let rows: Vec<Value> =
        list.as_array().unwrap().iter().map(|row| json!([row["on"], row["end"], row["for"]])).collect();
    assert_eq!(
        json!(rows),
        json!([[false, end + 86_400, 3600], [false, second_end + 86_400, 3600], [true, end + 7200, 10_800]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedules_extends_and_ends_downtimes_in_a_browser() {
    let driver = Driver::start("downtimes").await;
    let world = World::start().await;
    fixtures::fill(&world, 40).await;
    let (series, end) = add_active_series(&world).await;
    let password = world.password().await;
    world.db.execute("UPDATE tuser SET timezone='Asia/Kolkata'").await.unwrap();
    driver.goto(&format!("https://{}/downtimes", world.listen)).await;
    driver.sign_in(&password).await;
    driver.wait_text("1 active, 0 scheduled").await;

    driver.click("a[href='/downtimes/new']").await;
    driver.wait_in("dialog", "Choose agents").await;
    driver.fill("#f-agent", "web-01").await;
    driver.wait_in("dialog", "Applies to 0 agents and 0 modules").await;
    driver.wait_in("#suggestion-0", "web-010").await;
    driver.click("#suggestion-0").await;
    driver.click("#f-start option[value=at]").await;
    pick(&driver, "#f-from", "2040-01-07T22:00").await;
    driver.wait_in("dialog", "Sat 7 Jan 2040 22:00 to Sun 8 Jan 2040 00:00").await;
    driver.wait_in("dialog", "Applies to 1 agent and 20 modules").await;
    screenshots(&driver, "one-time").await;
    driver.click("dialog button.main").await;
    driver.wait_text("1 active, 1 scheduled").await;

    driver.click("a[href='/downtimes/new']").await;
    driver.wait_in("dialog", "Choose agents").await;
    driver.click("#f-group option[value=Servers]").await;
    driver.click("#f-every option[value=weekly]").await;
    driver.click("[name='every.sat']").await;
    driver.wait_in("dialog", "Repeats every Sat at 02:00, UTC").await;
    driver.wait_in("dialog", "07:30 to Sat").await;
    screenshots(&driver, "recurring").await;
    driver.click("dialog button.main").await;
    driver.wait_text("Downtime scheduled for 16 agents and 320 modules").await;
    screenshots(&driver, "list").await;
    let list = ok(&world, "GET", "downtimes", Value::Null).await;
    let start = "2040-01-07T16:30:00Z".parse::<jiff::Timestamp>().unwrap().as_second();
    assert_eq!(
        json!([list[1]["agent"], list[1]["start"], list[2]["every"]]),
        json!(["web-010", start, "0 2 * * 6"])
    );

    driver.click(&format!("a[href='/downtimes/{series}/end']")).await;
    driver.wait_in("dialog", "End this occurrence or the series?").await;
    screenshots(&driver, "end").await;
    driver.click("dialog [data-close]").await;
    driver.click(&format!("form[action='/downtimes/{series}/extend'] [value='1800']")).await;
    driver.wait_text("This occurrence was extended until").await;
    assert_eq!(ok(&world, "GET", "downtimes", Value::Null).await[3]["until"], end + 1800);
    driver.click("a[href='/downtimes/4/end']").await;
    driver.wait_in("dialog", "8 agents and 160 modules").await;
    driver.click("dialog button.danger").await;
    driver.wait_text("Downtime ended.").await;
    assert_eq!(ok(&world, "GET", "downtimes", Value::Null).await.as_array().unwrap().len(), 3);
}
