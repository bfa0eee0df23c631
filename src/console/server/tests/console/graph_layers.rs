//! Tests for the axes, overlays and time zones of graphs, an agent's Graphs tab, and the threshold form.

use crate::news_and_links::assert_contains;
use crate::support::driver::Driver;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

/// Starts a console whose agent 1 sent nothing from four to two hours ago. Its modules 20 to 39 have a sample every five
/// minutes for the rest of the last day. Also returns the current time.
pub(crate) async fn start_with_outage() -> (World, i64) {
    let world = World::start().await;
    fill(&world, 2).await;
    let now = world.now();
    for sql in [
        "DELETE FROM tsample_row".to_owned(),
        "DELETE FROM tevent".to_owned(),
        format!(
            "INSERT INTO tsample_row SELECT m.seq, {now}-300*t.seq, 0, IF(m.seq=36, 9, 1)*ROUND(50+49*SIN(t.seq/9+m.seq)) \
             FROM seq_20_to_39 m, seq_1_to_288 t WHERE t.seq NOT BETWEEN 25 AND 49"
        ),
        "UPDATE tagent_module SET id_type_module=2, min_warning=0, max_warning=0, max_critical=0, \
         min_critical=(id_agent_module=35) WHERE id_agent_module IN (34, 35)"
            .to_owned(),
        "UPDATE tsample_row SET data=(data>3) WHERE id_agent_module IN (34, 35)".to_owned(),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, utimestamp, event_type, severity, event) VALUES \
             (1, 0, {now}-14400, 'going_unknown', 5, 'no data'), (1, 0, {now}-7200, 'going_down_normal', 2, 'back'), \
             (1, 20, {now}-3000, 'going_up_critical', 4, 'too high'), (1, 20, {now}-2000, 'alert_fired', 4, 'paged')"
        ),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
    (world, now)
}

pub(crate) async fn take_screenshots(driver: &Driver, name: &str) {
    for (width, height, theme) in [(390, 1300, "dark"), (1440, 1100, "light")] {
        driver.set_viewport(width, height).await;
        driver.set_color_scheme(theme).await;
        let overflow_px = driver.run("return document.documentElement.scrollWidth - innerWidth").await;
        driver.screenshot(&format!("{width}-{name}")).await;
        assert!(overflow_px.as_i64().unwrap() <= 0, "{name} is {overflow_px} px wider than {width} px");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shows_agent_outages_and_missing_earlier_data() {
    let (world, now) = start_with_outage().await;
    let mut web = WebClient::signed_in(&world).await;
    for (module, unknown) in [(20, json!([[now - 14_400, now - 7200]])), (40, json!([]))] {
        let series = web.get(&format!("/api/v1/modules/{module}/data")).await.text;
        assert_eq!(serde_json::from_str::<Value>(&series).unwrap()["unknown"], unknown, "{series}");
    }
    let page = web.get("/modules/20").await.text;
    assert!(
        page.contains(">unknown</text>") && page.matches("<polyline class=\"curve").count() == 2,
        "{page}"
    );
    assert!(
        page.contains(">100\u{a0}%<") && !page.contains("no earlier data") && !page.contains("78.50000"),
        "{page}"
    );
    assert!(web.get("/modules/20?span=7d").await.text.contains(">no earlier data</text>"));
    assert!(page.contains("p95=on") && !web.get("/modules/34").await.text.contains("p95=on"));

    for (switch, part) in [
        ("thresholds", "class=\"limit\""),
        ("unknown", "class=\"gap\""),
        ("events", "<title>too high"),
        ("alerts", "<title>paged"),
        ("live", "data-refresh=\"5\""),
    ] {
        assert!(
            page.contains(part) && page.contains(&format!("?span=21600&amp;{switch}=off\"")),
            "{switch}: {page}"
        );
        let without = web.get(&format!("/modules/20?{switch}=off")).await.text;
        assert!(
            !without.contains(part) && without.contains(&format!("?span=3600&amp;{switch}=off")),
            "{switch}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adds_modules_on_two_axes() {
    let (world, now) = start_with_outage().await;
    let mut web = WebClient::signed_in(&world).await;
    for (query, status, expected) in [
        ("add=36", 200, " (right axis)"),
        ("add=app-002+memory", 200, "Remove Memory used on app-002"),
        ("add=memory", 200, "Several modules match"),
        ("add=nothing", 200, "No module matches"),
        ("with=36&add=30", 200, "was not added. It needs a third axis (Mbit/s)"),
        ("with=36,30", 200, "is not shown. It needs a third axis"),
        ("from=2026-01-02T00:00&to=2026-01-01T00:00", 200, "id=\"e-to\">Invalid time range"),
        (format!("from={}", now * 1000).as_str(), 400, "looks like milliseconds"),
    ] {
        let page = web.get(&format!("/modules/20?{query}")).await;
        assert!(page.status == status && page.text.contains(expected), "{query}: {}", page.text);
    }
    // The hour from 02:00 occurs twice on this day.
    web.cookie.push_str("; elpis-zone=Europe/Berlin");
    let page = web.get("/modules/20?from=2025-10-26T02:10&to=2025-10-26T02:50").await.text;
    assert!(
        page.contains("?from=1761437400&amp;to=1761443400") && page.contains("value=\"2025-10-26T02:50\""),
        "{page}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_tab_pages_small_graphs() {
    let (world, now) = start_with_outage().await;
    let mut web = WebClient::signed_in(&world).await;
    let response = web.get("/agents/id:1/graphs").await;
    println!("20 graphs: {}, {} bytes", response.header("server-timing"), response.text.len());
    let page = response.text;
    assert_eq!(
        [page.matches("<elpis-graph").count(), page.matches("class=\"gap\"").count()],
        [20, 20],
        "{page}"
    );
    assert!(!page.contains("no earlier data"), "{page}");
    // Module 35 is critical while it is up, which a green bar would hide.
    for (id, has_state_bar) in [(34, true), (35, false)] {
        assert_eq!(
            web.get(&format!("/modules/{id}")).await.text.contains("class=\"state normal\""),
            has_state_bar,
            "{id}"
        );
    }
    let day = web.get("/agents/id:1/graphs?span=86400&q=cpu").await.text;
    assert_eq!(day.matches("<elpis-graph").count(), 1, "{day}");
    assert_contains(
        &day,
        &["min</i> <b>1\u{a0}%", "max</i> <b>99\u{a0}%", "graph-now", "?span=3600&amp;q=cpu"],
    );
    // A past range has its own statistics, here of the samples 71 and 66, and no current value or state.
    let sql =
        format!("UPDATE tsample_row SET data=IF(utimestamp={now}-600, 71, 66) WHERE utimestamp>={now}-600");
    world.db.execute(&sql).await.unwrap();
    let past = web.get(&format!("/agents/id:1/graphs?from={}&to={}&q=cpu", now - 600, now - 100)).await.text;
    assert_contains(&past, &["min</i> <b>66\u{a0}%", "avg</i> <b>69\u{a0}%", "max</i> <b>71\u{a0}%"]);
    assert!(!past.contains("graph-now"), "{past}");
    for sql in [
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, id_type_module, id_module, name) \
         SELECT 1000+seq, 1, 100+seq, IF(seq=41, 3, 1), 1, CONCAT('zone ', seq) FROM seq_1_to_41",
        "INSERT INTO tmodule_state (id_agent_module, id_agent) SELECT 1000+seq, 1 FROM seq_1_to_41",
    ] {
        world.db.execute(sql).await.unwrap();
    }
    let second = web.get("/agents/id:1/graphs?page=1").await.text;
    assert!(second.contains("51–60 of 60 numeric modules") && second.contains(">zone 31<"), "{second}");
    assert_contains(&web.get("/agents/id:1/graphs?span=90d").await.text, &["Last 31 d", "at most 31 d"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn threshold_form_previews_saves_and_passes_its_values_on() {
    let (world, _) = start_with_outage().await;
    let mut web = WebClient::signed_in(&world).await;
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap();
    let stored = web.get("/api/v1/modules/20").await.text;
    let page = web.get("/modules/20").await.text;
    let original = page.split("name=\"was.critical\" value=\"").nth(1).unwrap().split('"').next().unwrap();
    let form = format!("csrf={csrf}&critical=97..&was.critical={original}");
    let preview = web.post("/modules/20", &format!("{form}&order=preview")).await.text;
    assert!(
        preview.contains("would have triggered") && preview.contains("2 modules have this name"),
        "{preview}"
    );
    let invalid = web.post("/modules/20", &format!("csrf={csrf}&warning=x&critical=y")).await;
    assert_eq!((invalid.status, invalid.text.matches("aria-invalid").count()), (400, 2), "{}", invalid.text);
    let bulk = web.post("/modules/20", &format!("{form}&order=bulk")).await;
    assert_eq!(bulk.header("location"), "/modules/change?name=CPU%20load&critical=97..");
    let bulk_page = web.get(bulk.header("location")).await.text;
    assert!(bulk_page.contains("value=\"97..\"") && bulk_page.contains("2 modules"), "{bulk_page}");
    assert_eq!(web.get("/api/v1/modules/20").await.text, stored);
    let saved = web.post("/modules/20?span=3600", &form).await;
    assert!(saved.header("location").starts_with("/modules/20?span=3600&done="), "{}", saved.text);
    assert!(web.get("/modules/20").await.text.contains("value=\"97..\""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn picks_and_removes_a_module_in_the_browser() {
    let driver = Driver::start("graph-layers").await;
    let (world, _) = start_with_outage().await;
    let base = format!("https://{}", world.listen);
    driver.goto(&format!("{base}/agents/id:1/graphs")).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("20 numeric modules").await;
    take_screenshots(&driver, "agent").await;
    driver.goto(&format!("{base}/modules/20?span=129600&p95=on")).await;
    driver.fill("#f-add", "db-001 response").await;
    let options =
        "return [...document.querySelectorAll('#suggestions li')].map((li) => li.dataset.value).join()";
    driver.wait_until("one suggestion", std::time::Duration::from_secs(9), options, |ids| ids == "36").await;
    driver.click("#suggestions li").await;
    driver.wait_text("right axis").await;
    driver.run("scrollTo(0, 0)").await;
    take_screenshots(&driver, "module").await;
    driver.click(".compare a.button").await;
    let axes =
        "return document.querySelector('elpis-graph')?.chart?.axes.filter((axis) => axis.side === 1).length";
    driver
        .wait_until("the right axis is gone", std::time::Duration::from_secs(9), axes, |count| count == 0)
        .await;
    let show_file = "const image = new Image(); image.src = '/modules/20/graph.svg?with=21,36&p95=on'; \
        document.body.prepend(image); image.decode().then(() => arguments[0](image.naturalWidth))";
    assert_eq!(driver.run_async(show_file).await, 1040);
    driver.screenshot("file").await;
    assert_eq!(driver.console_errors().await, Vec::<String>::new());
}
