//! Tests for using graphs and the time picker in a browser.

use crate::accessibility::{check_page, load_axe};
use crate::downtimes::ok;
use crate::graph_layers::{start_with_outage, take_screenshots};
use crate::share_links::share;
use crate::support::driver::Driver;
use crate::support::node::World;
use serde_json::{Value, json};
use std::time::Duration;

const TOOLTIP: &str = ".graph-tooltip:popover-open";

async fn wait_for(driver: &Driver, condition: &str) {
    let script =
        format!("const all = (css) => [...document.querySelectorAll(css)]; return Boolean({condition})");
    driver.wait_until(condition, Duration::from_secs(30), &script, |is_met| is_met == true).await;
}

/// Waits until the graphs are drawn for a range whose query starts with `range`.
async fn wait_for_range(driver: &Driver, range: &str) {
    wait_for(driver, &format!("all('.time-picker[data-range^=\"{range}\"]')[0] && all('.u-over')[0]")).await;
}

/// Returns the position in the viewport at a share of the first plot's width.
pub(crate) async fn point_in_plot(driver: &Driver, share: f64) -> (i64, i64) {
    wait_for(driver, "all('.u-over')[0]").await;
    let script = format!(
        "const measure = () => {{ const r = document.querySelector('.u-over')?.getBoundingClientRect(); \
         if (r) arguments[0]([r.left + r.width * {share}, r.top + r.height / 2].map(Math.round)); else setTimeout(measure) }}; measure()"
    );
    serde_json::from_value(driver.run_async(&script).await).unwrap()
}

pub(crate) async fn hover(driver: &Driver, share: f64, expected: &str) {
    let (x, y) = point_in_plot(driver, share).await;
    driver.click_at(x, y, 0).await;
    wait_for(driver, &format!("all('{TOOLTIP}')[0]?.textContent.includes('{expected}')")).await;
}

/// Waits until the first graph has, or does not have, pixels in the colour of a legend entry.
async fn wait_for_line(driver: &Driver, index: usize, is_drawn: bool) {
    let condition = format!(
        "all('canvas').slice(0, 1).some((canvas) => {{ \
         const [r, g, b] = getComputedStyle(all('.graph-series line')[{index}]).stroke.match(/\\d+/g); \
         const pixels = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data.buffer; \
         return new Int32Array(pixels).includes(255 << 24 | b << 16 | g << 8 | r) === {is_drawn} }})"
    );
    wait_for(driver, &condition).await;
}

/// Clicks by script, because a live update may replace the element between finding and clicking it.
async fn activate(driver: &Driver, css: &str) {
    driver
        .run(&format!("const element = document.querySelector('{css}'); element.focus(); element.click()"))
        .await;
}

async fn open(driver: &Driver, world: &World, path: &str) {
    driver.set_viewport(1440, 1100).await;
    driver.goto(&format!("https://{}{path}", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    wait_for(driver, "all('.u-over')[0]").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explores_a_module_and_takes_the_range_to_its_agent() {
    let driver = Driver::start("graph-interaction").await;
    let (world, now) = start_with_outage().await;
    open(&driver, &world, "/modules/20?with=21,36").await;
    driver.run("window.isSamePage = true").await;
    hover(&driver, 0.5, "CPU loadno dataMemory usedno data").await;
    hover(&driver, 1.0 - (world.now() - now + 3000) as f64 / 21_600.0, "too high").await;
    driver.screenshot("tooltip").await;

    // The isolated series, the focus and the tooltip outlast a live update.
    wait_for_line(&driver, 0, true).await;
    activate(&driver, "#graph-0-1").await;
    driver.run("window.old = document.querySelector('elpis-graph')").await;
    wait_for(&driver, &format!("!old.isConnected && all('{TOOLTIP} div').length === 1")).await;
    assert_eq!(driver.run("return document.activeElement.ariaPressed").await, "true");
    wait_for_line(&driver, 0, false).await;
    for theme in ["dark", "light"] {
        driver.set_color_scheme(theme).await;
        wait_for_line(&driver, 1, true).await;
    }
    activate(&driver, "#graph-0-1").await;
    wait_for_line(&driver, 0, true).await;

    driver.drag_between(point_in_plot(&driver, 0.7).await, point_in_plot(&driver, 0.95).await).await;
    wait_for_range(&driver, "from=").await;
    let params = driver.run("return Object.fromEntries(new URLSearchParams(location.search))").await;
    let [from, to] = ["from", "to"].map(|name| params[name].as_str().unwrap().parse::<i64>().unwrap());
    assert!((to - from - 5400).abs() < 100 && params["with"] == "21,36", "{params}");
    driver.click("#range-earlier").await;
    wait_for_range(&driver, &format!("from={}&to={from}", 2 * from - to)).await;
    driver.run("history.go(-2)").await;
    wait_for_range(&driver, "span=21600").await;
    activate(&driver, ".time-picker > .spans a:last-child").await;
    driver.wait_in("#range-label", "all day").await;

    driver.click("#range-label").await;
    driver.run("document.querySelector('#f-to').value = '2020-01-01T00:00'").await;
    driver.click(".time-picker [type=submit]").await;
    driver.wait_text("the start must be before the end").await;
    driver.click("#line-patterns").await;
    wait_for(&driver, "all('elpis-graph')[0].chart.series[2].dash.length > 0").await;
    take_screenshots(&driver, "picker").await;
    assert_eq!(check_page(&driver, &load_axe(), 1440, "picker").await, Vec::<String>::new());
    driver.run("history.back()").await;
    driver.wait_in("#range-label", "all day").await;
    assert_eq!(driver.run("return window.isSamePage").await, true);

    driver.click(".crumbs a:last-child").await;
    wait_for(&driver, "location.pathname === '/agents/id:1' && document.readyState === 'complete'").await;
    activate(&driver, ".tabs a[href*=graphs]").await;
    driver.wait_text("20 numeric modules").await;
    driver.wait_in("#range-label", "all day").await;
    assert_eq!(driver.console_errors().await, Vec::<String>::new());

    driver.devtools("Emulation.setScriptExecutionDisabled", json!({ "value": true })).await;
    driver.goto(&format!("https://{}/modules/20?with=21,36", world.listen)).await;
    wait_for(&driver, "all('.graph-area > svg')[0].checkVisibility() && !all('canvas')[0]").await;
    driver.screenshot("without-scripts").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_stays_a_gap_beside_a_running_host() {
    let driver = Driver::start("graph-gap").await;
    let (world, now) = start_with_outage().await;
    for sql in [
        &format!("INSERT INTO tsample_row SELECT 40, {now}-300*seq, 0, 100+seq%7 FROM seq_1_to_288"),
        "UPDATE tagent_module SET unit='requests/s' WHERE id_agent_module IN (20, 40)",
    ] {
        world.db.execute(sql).await.unwrap();
    }
    open(&driver, &world, &format!("/modules/20?with=40&unknown=off&from={}&to={now}", now - 21_600)).await;
    wait_for_line(&driver, 0, true).await;
    let is_drawn = "const { ctx, bbox } = document.querySelector('elpis-graph').chart; \
        const [r, g, b] = getComputedStyle(document.querySelector('.graph-series line')).stroke.match(/\\d+/g); \
        const pixels = (share) => ctx.getImageData(bbox.left + bbox.width * share, bbox.top, bbox.width / 5, bbox.height).data.buffer; \
        return [0.1, 0.4, 0.7].map((share) => new Int32Array(pixels(share)).includes(255 << 24 | b << 16 | g << 8 | r))";
    assert_eq!(driver.run(is_drawn).await, json!([true, false, true]));

    // Long figures leave the names readable on a phone.
    driver.set_viewport(390, 844).await;
    wait_for(
        &driver,
        "all('.is-stacked')[0] && all('.graph-series span').every((name) => name.clientHeight < 24)",
    )
    .await;
    take_screenshots(&driver, "gap").await;

    let items = json!([{ "type": "graph", "module": "CPU load" }]);
    ok(&world, "POST", "reports", json!({ "name": "Load", "group": "Databases", "items": items })).await;
    driver.goto(&format!("https://{}/reports/1?from={}&to={now}", world.listen, now - 21_600)).await;
    hover(&driver, 0.5, "CPU load on db-001no data").await;
    wait_for(
        &driver,
        "all('.graph-stats i').slice(0, 2).map((name) => name.textContent).join() === 'min,max'",
    )
    .await;
    take_screenshots(&driver, "report").await;
    assert_eq!(driver.console_errors().await, Vec::<String>::new());
}

/// Also prints the time that is recorded in `docs/measurements.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twenty_graphs_share_the_crosshair_and_zoom_without_a_page_load() {
    let driver = Driver::start("graph-dashboard").await;
    let (world, _) = start_with_outage().await;
    let mut widgets = vec![json!({ "type": "graph", "agent": "db-001", "module": "*used*", "width": 4 })];
    for id in 21..40 {
        let module = ok(&world, "GET", &format!("modules/{id}"), Value::Null).await;
        widgets.push(json!({ "type": "graph", "agent": "db-001", "module": module["name"], "width": 4 }));
    }
    ok(&world, "POST", "dashboards", json!({ "name": "Load", "group": "Databases", "widgets": widgets }))
        .await;
    let path = "/dashboards/1?span=86400";
    open(&driver, &world, path).await;
    let when_drawn = "const check = () => document.querySelectorAll('.u-over').length === 20 \
        ? arguments[0](Math.round(performance.now())) : requestAnimationFrame(check); check()";
    let mut times_ms = Vec::new();
    for _ in 0..5 {
        driver.goto(&format!("https://{}{path}", world.listen)).await;
        times_ms.push(driver.run_async(when_drawn).await.as_u64().unwrap());
    }
    times_ms.sort_unstable();
    println!("a dashboard of 20 graphs is interactive after {} ms (median of {times_ms:?})", times_ms[2]);

    driver.run("window.isSamePage = true").await;
    hover(&driver, 0.3, "Memory used").await;
    wait_for(
        &driver,
        &format!("all('.u-cursor-x:not(.u-off)').length === 20 && all('{TOOLTIP}').length === 1"),
    )
    .await;
    driver.screenshot("crosshair").await;
    driver.drag_between(point_in_plot(&driver, 0.25).await, point_in_plot(&driver, 0.5).await).await;
    wait_for_range(&driver, "from=").await;
    let zoomed =
        "all('elpis-graph').filter((graph) => location.search.includes(`from=${graph.chart?.scales.x.min}`))";
    wait_for(&driver, &format!("{zoomed}.length === 20 && window.isSamePage")).await;
    driver.set_viewport(390, 844).await;
    wait_for(&driver, "all('.uplot').every((plot) => plot.clientWidth === plot.parentElement.clientWidth)")
        .await;
    driver.run("window.beforeSwipe = location.search").await;
    for (kind, share) in [("touchStart", 0.2), ("touchMove", 0.5), ("touchMove", 0.8), ("touchEnd", 0.8)] {
        let (x, y) = point_in_plot(&driver, share).await;
        driver
            .devtools(
                "Input.dispatchTouchEvent",
                json!({ "type": kind, "touchPoints": [{ "x": x, "y": y }] }),
            )
            .await;
    }
    wait_for(&driver, &format!("location.search !== beforeSwipe && {zoomed}.length === 20")).await;
    take_screenshots(&driver, "zoomed").await;
    driver.devtools("Emulation.setEmulatedMedia", json!({ "media": "print" })).await;
    wait_for(&driver, "all('elpis-graph')[0].chart.series[2].dash.length > 0").await;

    driver.set_color_scheme("light").await;
    driver.devtools("Network.clearBrowserCookies", json!({})).await;
    driver.goto(&format!("https://{}{}", world.listen, share(&world, "dashboard", "admin").await)).await;
    hover(&driver, 0.3, "Memory used").await;
    driver.screenshot("shared").await;
    assert_eq!(driver.console_errors().await, Vec::<String>::new());
}
