//! Tests for a module's history: the time series API and the graph page.

use crate::graph_interaction::{hover, point_in_plot};
use crate::graph_layers::take_screenshots;
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_store::{COMPACTION_JOB, DiscardDamagedBlocks, Writer};
use serde_json::Value;
use std::time::Duration;

const DAY: i64 = 86_400;

/// Starts a console in which module 20 has one sample per hour for the last 40 days, with values that cycle
/// from 0 to 23. Also returns the current time.
async fn start_with_history() -> (World, i64) {
    let world = World::start().await;
    crate::support::fixtures::fill(&world, 1).await;
    let now = world.now();
    world.db.execute("DELETE FROM tsample_row").await.unwrap();
    let hours =
        format!("INSERT INTO tsample_row SELECT 20, {now}-3600*seq, 0, seq MOD 24 FROM seq_1_to_{}", 40 * 24);
    world.db.execute(&hours).await.unwrap();
    (world, now)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_returns_history_as_a_time_series() {
    let (world, now) = start_with_history().await;
    let mut web = WebClient::signed_in(&world).await;
    let path = |query: String| format!("/api/v1/modules/20/data?{query}");

    // 960 samples exceed the 150 points, so each point aggregates several samples.
    let month = web.get(&path(format!("from={}&to={now}", now - 40 * DAY))).await;
    let month: Value = serde_json::from_str(&month.text).unwrap();
    let points = month["points"].as_array().unwrap();
    assert_eq!(
        (points.len(), &month["stored"], &month["unit"]),
        (150, &Value::from(false), &Value::from("%"))
    );
    assert_eq!((&month["from"], &month["to"]), (&Value::from(now - 40 * DAY), &Value::from(now)));
    assert_eq!(month["p95"], 22.0);
    assert!(
        points
            .iter()
            .all(|p| p["min"].as_f64() < p["mean"].as_f64() && p["mean"].as_f64() < p["max"].as_f64())
    );
    // The `graph_res` setting determines the number of points.
    world.db.execute("INSERT INTO tconfig (token, value) VALUES ('graph_res', '1')").await.unwrap();
    let month = web.get(&path(format!("from={}&to={now}", now - 40 * DAY))).await.text;
    assert_eq!(month.matches("\"mean\"").count(), 50);

    // A short range returns the stored samples, here as CSV. The last value before the range is carried
    // forward into it.
    let csv = web.get(&path(format!("from={}&to={now}&format=csv", now - 7000))).await;
    assert_eq!(csv.header("content-type"), "text/csv; charset=utf-8");
    assert_eq!(csv.header("content-disposition"), "attachment; filename=\"module-20.csv\"");
    let lines: Vec<&str> = csv.text.lines().collect();
    assert_eq!((lines.len(), lines[0]), (3, "\u{feff}from,to,min,mean,max,unknown_s"));
    assert!(lines[1].ends_with("Z,2,2,2,0") && lines[2].ends_with("Z,1,1,1,0"), "{lines:?}");

    for (query, status, expected) in [
        ("points=5001", 400, "1 to 5000"),
        ("points=0", 400, "1 to 5000"),
        ("from=10&to=10", 400, "must be before the end"),
        ("from=1", 400, "longer than five years"),
        ("from=soon", 400, "is not a time"),
        ("from=1798318800000", 400, "looks like milliseconds"),
        ("format=xls", 400, "use json or csv"),
    ] {
        let response = web.get(&path(query.to_owned())).await;
        assert!(
            response.status == status && response.text.contains(expected),
            "{query}: {} {}",
            response.status,
            response.text
        );
    }
    let missing = web.get("/api/v1/modules/77777/data").await;
    assert!(missing.status == 404 && missing.text.contains("module 77777 not found"), "{}", missing.text);
    assert_eq!(WebClient::open(&world).await.get("/api/v1/modules/20/data").await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gap_of_discarded_samples_has_its_reason() {
    const REASON: &str = "their stored samples were damaged and discarded";
    let driver = Driver::start("discarded-samples").await;
    let (world, now) = start_with_history().await;
    let (store, job) = (world.db.store().await.unwrap(), Writer::for_job(COMPACTION_JOB, 1));
    let (day, time_limit) = ((now / DAY - 3) * DAY, Duration::from_secs(30));
    store.acquire_job(&job, "Compacts samples", "n1").await.unwrap();
    while store.compact_samples(&job, now, time_limit).await.unwrap().has_more {}
    world.db.execute(&format!("UPDATE tsample_block SET number_base=7 WHERE day={day}")).await.unwrap();
    assert_eq!(store.verify_blocks(&job, now, time_limit, true).await.unwrap(), 1);
    store.run_command(&job, &DiscardDamagedBlocks, now).await.unwrap();
    assert_eq!(store.verify_blocks(&job, now, time_limit, true).await.unwrap(), 0);

    let mut web = WebClient::signed_in(&world).await;
    let data = format!("/api/v1/modules/20/data?from={}", now - 7 * DAY);
    let series: Value = serde_json::from_str(&web.get(&data).await.text).unwrap();
    assert_eq!((&series["damaged"], &series["discarded"]), (&Value::from(false), &Value::from(true)));
    let csv = format!("{data}&format=csv");
    for path in [csv.as_str(), "/modules/20/graph.svg?span=7d", "/agents/id:1/graphs?span=7d"] {
        assert!(web.get(path).await.text.contains("discarded"), "{path}");
    }
    assert!(!web.get("/modules/20?span=86400").await.text.contains(REASON));
    for (limit, header) in [(200, "true"), (20, "")] {
        let list = web.get(&format!("/api/v1/modules/20/history?limit={limit}")).await;
        assert_eq!(list.header("x-samples-discarded"), header);
    }

    driver.goto(&format!("https://{}/modules/20?span=7d", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text(REASON).await;
    take_screenshots(&driver, "module").await;
}

/// Prints the server-side response times that are recorded in `docs/measurements.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_year_of_samples_loads_quickly() {
    let (world, now) = start_with_history().await;
    let rows = format!(
        "INSERT INTO tsample_row SELECT 21, {now}-300*seq, 0, seq MOD 100 FROM seq_1_to_{}",
        365 * 288
    );
    world.db.execute(&rows).await.unwrap();
    let (store, job) = (world.db.store().await.unwrap(), Writer::for_job(COMPACTION_JOB, 1));
    store.acquire_job(&job, "Compacts samples", "n1").await.unwrap();
    while store.compact_samples(&job, now, Duration::from_secs(30)).await.unwrap().has_more {}
    let mut web = WebClient::signed_in(&world).await;
    let data = format!("/api/v1/modules/21/data?from={}", now - 365 * DAY);
    for path in ["/modules/21?span=31536000", &data] {
        let mut durations_ms = Vec::new();
        for _ in 0..15 {
            let response = web.get(path).await;
            assert_eq!(response.status, 200);
            durations_ms
                .push(response.header("server-timing").split('=').nth(1).unwrap().parse::<f64>().unwrap());
        }
        durations_ms.sort_by(f64::total_cmp);
        println!(
            "a year of 105,120 samples: {path}: p50 {} ms, p95 {} ms",
            durations_ms[7], durations_ms[13]
        );
        // The limit is generous because test machines stall. The printed number is the actual measurement.
        assert!(durations_ms[7] <= 5000.0, "{path}: {durations_ms:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn graph_page_shows_all_selected_layers() {
    let (world, now) = start_with_history().await;
    let hours = format!("INSERT INTO tsample_row SELECT 21, {now}-3600*seq, 0, 5 FROM seq_1_to_{}", 40 * 24);
    world.db.execute(&hours).await.unwrap();
    let events = format!(
        "INSERT INTO tevent (id_agent, id_agent_module, utimestamp, event_type, severity, event) VALUES \
         (1, 20, {0}-7200, 'going_up_critical', 4, 'it is <b>full</b>'), (1, 20, {0}-7100, 'alert_fired', 4, 'kim was told')",
        now
    );
    world.db.execute(&events).await.unwrap();
    let mut web = WebClient::signed_in(&world).await;

    let plain = web.get("/modules/20?span=86400").await.text;
    for part in [
        "it is &lt;b&gt;full",
        "Alert: kim was told",
        "class=\"curve \"",
        "Data table",
        "href=\"?span=157680000\"",
    ] {
        assert!(plain.contains(part), "{part} not found in {plain}");
    }
    assert!(
        !plain.contains("class=\"p95\"") && !plain.contains("curve before") && !plain.contains(" style=")
    );

    assert!(web.get("/modules/20?span=30d").await.text.contains("class=\"band\""));

    // All options at once. Every link preserves all of them.
    let all_layers = "p95=on&before=on&with=21";
    let page = web.get(&format!("/modules/20?span=86400&marks=off&{all_layers}")).await.text;
    for part in [
        "class=\"p95\"",
        "curve before",
        "curve with-1",
        "1 week earlier",
        "Memory used on",
        "95th percentile: 22",
    ] {
        assert!(page.contains(part), "{part} not found in {page}");
    }
    assert!(!page.contains("id=\"happened\""));
    for link in [
        "?span=3600&amp;events=off&amp;alerts=off&amp;",
        "graph.svg?span=86400&amp;events=off&amp;alerts=off&amp;",
    ] {
        assert!(
            page.contains(&format!("{link}{}", all_layers.replace('&', "&amp;"))),
            "{link} not found in {page}"
        );
    }
    // The progress of an interrupted downsampling pass, as every release stores it.
    let progress = format!(r#"{{"done":0,"pass":{{"cut":{},"module":20,"at":0}}}}"#, world.now() - 30 * DAY);
    world.db.execute(&format!("INSERT INTO tjob_memory VALUES ('compaction', '{progress}')")).await.unwrap();
    for (days, is_estimate) in [(29, false), (35, true)] {
        for path in ["/modules/20", "/modules/20/graph.svg"] {
            let text = web.get(&format!("{path}?span={}&p95=on", days * DAY)).await.text;
            assert!(text.contains("95th percentile: "), "{text}");
            for label in [" (estimate)", " (estimate from downsampled data"] {
                assert_eq!(text.contains(label), is_estimate, "{path}, {days} days: {label}");
            }
        }
        let series =
            web.get(&format!("/api/v1/modules/20/data?from={}", world.now() - days * DAY)).await.text;
        assert_eq!(serde_json::from_str::<Value>(&series).unwrap()["p95_estimated"], is_estimate);
    }
    // A time range in the format of a browser's date-time input, with an additional module.
    let day = web.get("/modules/20?from=2026-01-01T00%3A00&to=2026-01-02T00%3A00&with=&add=21").await;
    assert!(day.status == 200 && day.text.contains("?from=1767225600&amp;to=1767312000"), "{}", day.text);

    let file = web.get(&format!("/modules/20/graph.svg?span=86400&{all_layers}")).await;
    assert_eq!(file.header("content-type"), "image/svg+xml");
    assert!(file.text.starts_with("<svg xmlns=") && file.text.contains("with-1"), "{}", file.text);
    world.db.execute("UPDATE tagent_module SET id_type_module=3 WHERE id_agent_module=22").await.unwrap();
    for (path, status, expected) in [
        ("/modules/20?with=22", 400, "Swap used is a text module"),
        ("/modules/20?with=77777", 404, "module 77777 not found"),
        ("/modules/20?with=1,2,3,4,5,6,7,8,9", 400, "too many for one graph"),
        ("/modules/20/graph.svg?span=x", 400, "Invalid time range"),
        ("/modules/77777/graph.svg", 404, "module 77777 not found"),
    ] {
        let page = web.get(path).await;
        assert!(
            page.status == status && page.text.contains(expected),
            "{path}: {} {}",
            page.status,
            page.text
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dragging_zooms_the_graph_and_keeps_its_layers() {
    let driver = Driver::start("past").await;
    let (world, now) = start_with_history().await;
    let events = format!(
        "INSERT INTO tevent (id_agent, id_agent_module, utimestamp, event_type, severity, event) VALUES \
         (1, 20, {0}-172800, 'going_unknown', 5, 'gone'), (1, 20, {0}-158000, 'going_up_critical', 4, 'it is full'), \
         (1, 20, {0}-155000, 'alert_fired', 4, 'kim was told'), (1, 20, {0}-90000, 'going_down_normal', 2, 'all is well')",
        now
    );
    world.db.execute(&events).await.unwrap();
    let base = format!("https://{}", world.listen);
    driver.goto(&base).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Fault tolerance").await;
    for (width, height) in [(1440, 1000), (390, 844)] {
        driver.set_viewport(width, height).await;
        for theme in ["light", "dark"] {
            driver.set_color_scheme(theme).await;
            for (name, query) in [
                ("plain", "span=604800"),
                ("years", "span=157680000"),
                ("all", "span=604800&p95=on&before=on&with=21,22,23"),
            ] {
                driver.goto(&format!("{base}/modules/20?{query}")).await;
                driver.wait_text("Times are in").await;
                let overflow_px =
                    driver.run("return document.documentElement.scrollWidth - innerWidth").await;
                assert!(
                    overflow_px.as_i64().unwrap() <= 0,
                    "{name} {width}: {overflow_px} px wider than the window"
                );
                driver.screenshot(&format!("{width}-{theme}-{name}")).await;
            }
        }
    }
    driver.set_viewport(1440, 1000).await;
    driver.goto(&format!("{base}/modules/20?span=604800&p95=on")).await;
    driver.wait_text("Times are in").await;
    // Returns the type, width and color count of the saved image. A blank image has one color, and an
    // unstyled one has two or three.
    let save = "const done = arguments[arguments.length - 1], make = URL.createObjectURL; URL.createObjectURL = (file) => { \
        createImageBitmap(file).then((picture) => { const canvas = document.createElement('canvas'); canvas.width = picture.width; \
        canvas.height = picture.height; const to = canvas.getContext('2d'); to.drawImage(picture, 0, 0); const colours = new Set(new \
        Uint32Array(to.getImageData(0, 0, picture.width, picture.height).data.buffer)); done([file.type, picture.width, colours.size]) }); \
        return make.call(URL, file) }; [...document.querySelectorAll('a')].find(a => a.textContent === 'Save as PNG').click()";
    let saved = driver.run_async(save).await;
    assert_eq!((&saved[0], &saved[1]), (&"image/png".into(), &2080.into()), "{saved}");
    assert!(saved[2].as_u64().unwrap() > 20, "{saved}");
    hover(&driver, 0.5, "%").await;
    driver.drag_between(point_in_plot(&driver, 0.25).await, point_in_plot(&driver, 0.5).await).await;
    driver
        .wait_until(
            "the graph zooms to a shorter time range",
            std::time::Duration::from_secs(9),
            "return location.search",
            |search| {
                search
                    .as_str()
                    .is_some_and(|s| s.contains("p95=on") && s.contains("from=") && !s.contains("span="))
            },
        )
        .await;
    driver.wait_text("Times are in").await;
    assert_eq!(
        driver.console_errors().await,
        Vec::<String>::new(),
        "the browser logged errors (check the content security policy)"
    );
}
