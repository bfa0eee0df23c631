//! Tests in a real browser: signing in, live updates and a node failure. Screenshots are saved in
//! `target/artefacts`.

use crate::support::driver;
use crate::support::fixtures;
use crate::support::node;
use driver::Driver;
use node::World;
use serde_json::json;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_sign_in_forces_a_password_change() {
    let driver = Driver::start("first-password").await;
    let world = World::start_first_boot().await;
    let password = world.password().await;
    let base = format!("https://{}", world.listen);
    driver.goto(&format!("{base}/cluster")).await;
    driver.sign_in(&password).await;
    driver.wait_text("Change your password.").await;
    driver.screenshot("1-must-change").await;
    // Neither a URL nor a keyboard shortcut bypasses the password change.
    driver.goto(&format!("{base}/agents")).await;
    driver.wait_text("Change your password.").await;
    driver.send_keys("go").await;
    driver.wait_text("Change your password.").await;
    driver.fill("input[name=current]", &password).await;
    driver.fill("input[name=new]", "correct-horse").await;
    driver.fill("input[name=again]", "correct-horse").await;
    driver.click("button.main").await;
    driver.wait_text("have been signed out").await;
    driver.screenshot("2-changed").await;
    driver.send_keys("gc").await;
    driver.wait_text("Failovers").await;
    assert_eq!(
        driver.console_errors().await,
        Vec::<String>::new(),
        "the browser logged errors (check the content security policy)"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_in_user_sees_a_node_failure_live() {
    let driver = Driver::start("console").await;
    let world = World::start().await;
    fixtures::fill(&world, 60).await;
    let password = world.password().await;
    let base = format!("https://{}", world.listen);
    driver.goto(&format!("{base}/cluster")).await;
    driver.wait_text("Sign in to this cluster").await;
    driver.screenshot("1-sign-in").await;
    driver.sign_in(&password).await;
    driver.wait_text("Failovers").await;
    driver.screenshot("2-cluster").await;

    // Node n3 fails, and the page updates automatically.
    {
        let mut status = world.status.lock().unwrap();
        status["nodes"][2]["state"] = json!("down");
        status["nodes"][2]["lease_ms_left"] = json!(0);
        status["nodes"][2]["shards"] = json!(0);
        status["nodes"][2]["services"] = json!({});
        status["can_lose"] = json!(0);
        status["reason"] = json!("2 of 3 voters online, 2 required");
        let older = status["failovers"][0].clone();
        status["failovers"] = json!([
            {"node": "n3", "at": world.now() * 1000 - 4000, "detected_ms": 1012, "reassigned_ms": 1071,
             "first_result_ms": 1390, "moved": 1365, "missed": null, "recorded_twice": null, "reason": "silent"},
            older
        ]);
    }
    driver.wait_text("1390 ms").await;
    driver.wait_text("2 of 3 voters online").await;
    driver.wait_in("#pill", "tolerates 0 node failures").await;
    driver.screenshot("3-cluster-node-lost").await;

    driver.goto(&base).await;
    driver.wait_text("Fault tolerance").await;
    driver.screenshot("4-problems").await;
    // Values update without a reload.
    world.db.execute("UPDATE tmodule_state SET data='91.70000', status=1, last_status_change=utimestamp WHERE id_agent_module=20").await.unwrap();
    world.db.execute("UPDATE tagent_count SET critical_count=critical_count+1, warning_count=warning_count-1 WHERE id_agent=1").await.unwrap();
    driver.wait_text("91.7\u{a0}%").await;
    // The first click on the theme switch takes effect, regardless of the system's color scheme.
    driver.set_color_scheme("dark").await;
    let background_script = "return getComputedStyle(document.documentElement).backgroundColor";
    let dark = driver.run(background_script).await;
    driver.click(".side .menu summary").await;
    driver.click("button[name=to][value=light]").await;
    driver
        .wait_until("the light theme is applied", Duration::from_secs(9), background_script, |current| {
            *current != dark
        })
        .await;
    driver.click(".side .menu summary").await;
    driver.click("button[name=to][value=dark]").await;
    driver
        .wait_until("the dark theme is applied", Duration::from_secs(9), background_script, |current| {
            *current == dark
        })
        .await;
    for (name, path) in [
        ("5-problems-dark", "/"),
        ("6-cluster-dark", "/cluster"),
        ("7-agents-dark", "/agents"),
        ("8-agent-dark", "/agents/1"),
        ("9-module-dark", "/modules/20?span=86400"),
        ("10-events-dark", "/events"),
    ] {
        driver.goto(&format!("{base}{path}")).await;
        driver.wait_text("Times are in").await;
        driver.screenshot(name).await;
    }
    driver.click(".side .menu summary").await;
    driver.click("button[name=to][value=light]").await;
    for (name, path) in [
        ("11-module", "/modules/20"),
        ("12-agents", "/agents"),
        ("13-agent", "/agents/1"),
        ("14-events", "/events"),
    ] {
        driver.goto(&format!("{base}{path}")).await;
        driver.wait_text("Times are in").await;
        driver.screenshot(name).await;
    }
    // Keyboard shortcuts navigate between pages.
    driver.send_keys("c").await;
    driver.wait_text("Severity").await;
    driver.send_keys("gp").await;
    driver.wait_text("Fault tolerance").await;
    assert_eq!(
        driver.console_errors().await,
        Vec::<String>::new(),
        "the browser logged errors (check the content security policy)"
    );
}
