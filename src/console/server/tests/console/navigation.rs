//! The sidebar, the search for actions and manual pages, and the pages that search all agents.

use crate::accessibility::{check_page, load_axe};
use crate::roles::{Client, PASSWORD, add_user};
use crate::support::driver::Driver;
use crate::support::fixtures;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_console_core::ui::navigation::{ACTIONS, locate, places};
use std::collections::BTreeSet;

/// Returns the targets of the links between two markers; empty if the page lacks the first.
fn links(page: &str, start: &str, end: &str) -> Vec<String> {
    let part = page.split_once(start).map_or("", |(_, rest)| rest.split_once(end).unwrap().0);
    part.split("href=\"").skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
}

#[test]
fn every_link_has_a_page_and_every_page_has_a_place() {
    const OUTSIDE: [&str; 7] = ["account", "add", "keys", "live", "search", "selection", "suggestions"];
    let pages: Vec<&str> =
        elpis_console::routes().into_iter().filter(|route| route.0 == "GET").map(|route| route.1).collect();
    let paths = places().map(|place| place.link).chain(ACTIONS).map(|link| link.path);
    let dead: Vec<_> = paths.filter(|path| !pages.contains(path)).collect();
    let is_outside = |path: &str| path == "/settings" || OUTSIDE.contains(&path.split('/').nth(1).unwrap());
    let unplaced: Vec<_> = pages.iter().filter(|path| !is_outside(path) && locate(path).is_none()).collect();
    assert!(
        dead.is_empty() && unplaced.is_empty(),
        "without a page: {dead:?}; without a place: {unplaced:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_is_offered_only_pages_that_it_can_open() {
    let world = crate::roles::start().await;
    let mut refused = Vec::new();
    for (name, role, group) in [("vera", "viewer", None), ("gina", "admin", Some("Databases"))] {
        add_user(&world, name, role, group).await;
        let mut web = Client::sign_in(&world, name, PASSWORD).await.web;
        let mut pending = links(&web.get("/").await.text, "id=\"sidebar\"", "</nav>");
        pending.push(web.get("/settings").await.header("location").to_owned());
        let mut seen = BTreeSet::new();
        while let Some(path) = pending.pop() {
            if seen.insert(path.clone()) {
                let response = web.get(&path).await;
                refused
                    .extend((response.status != 200).then(|| format!("{name} {path}: {}", response.status)));
                pending.extend(links(&response.text, "page-tabs", "</nav>"));
            }
        }
        assert!(seen.contains("/predictions") && !seen.contains("/settings/delivery"), "{name}: {seen:?}");
    }
    assert_eq!(refused, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_finds_actions_pages_manual_inventory_and_logs() {
    let world = World::start().await;
    fixtures::fill(&world, 3).await;
    crate::admission::add_pending_and_inventory(&world).await;
    let mut web = WebClient::signed_in(&world).await;
    for (text, target, manual) in [
        ("slack", "/settings/channel", "notifications"),
        ("How+do+I+add+a+host%3F", "/add", "checks"),
        ("sla", "/availability", "availability"),
        ("Purge", "/settings/retention", "retention"),
    ] {
        let page = web.get(&format!("/search?q={text}")).await.text;
        assert_eq!(links(&page, "<h2>Actions and pages", "</section>")[0], target, "{text}");
        let passages = links(&page, "<h2>Manual", "</section>");
        assert!(
            passages.iter().any(|url| url.starts_with(&format!("/manual/how-to/{manual}#"))),
            "{text}: {passages:?}"
        );
        for (path, anchor) in passages.iter().map(|url| url.split_once('#').unwrap()) {
            assert!(web.get(path).await.text.contains(&format!("id=\"{anchor}\"")), "{path}#{anchor}");
        }
    }
    assert_eq!(web.get("/settings?q=Purge").await.header("location"), "/search?q=Purge");
    assert!(web.get("/messages").await.text.contains("aria-current=\"true\">Delivery log"));
    let missing = web.get("/agents/nil").await.text;
    assert!(missing.contains("renamed or deleted") && !missing.contains("`elpis"), "{missing}");

    add_user(&world, "nina", "viewer", Some("Firewalls")).await;
    let mut outsider = Client::sign_in(&world, "nina", PASSWORD).await.web;
    for (path, found, omitted) in [
        ("/inventory?q=CURL", ">&lt;i&gt;curl;8.5<", "Xeon"),
        ("/logs?q=100%25", "line 60 &lt;i&gt;", "line 100"),
    ] {
        let page = web.get(path).await.text;
        assert!(page.contains(found) && !page.contains(omitted), "{page}");
        let page = outsider.get(path).await;
        assert!(page.status == 200 && !page.text.contains(found), "{}", page.text);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sidebar_keeps_its_arrangement_and_commands_can_be_copied() {
    let (driver, world) = (Driver::start("navigation").await, World::start().await);
    let base = format!("https://{}", world.listen);
    driver.goto(&base).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_in("#sidebar", "Setup").await;
    let is_shown = async |path: &str| {
        driver
            .run(&format!("return document.querySelector('#sidebar a[href=\"{path}\"]').checkVisibility()"))
            .await
            == true
    };
    assert!(is_shown("/maps").await && !is_shown("/discovery").await);
    driver.click("[data-section=Views] summary").await;
    driver.click("[data-section=Setup] summary").await;
    driver.click("#sidebar a[href='/agents/install']").await;
    driver.wait_in(".page-tabs", "Enrollment tokens").await;
    assert!(!is_shown("/maps").await);
    driver.screenshot("docked").await;

    driver.click("#sidebar-toggle").await;
    driver.fill("#f-server", &world.listen.to_string()).await;
    driver.click("main button.main").await;
    driver.wait_in(".copyable", "Copy").await;
    assert!(!is_shown("/").await);
    driver.allow_clipboard().await;
    driver.click("#install-command + button").await;
    let copied = driver.run_async("navigator.clipboard.readText().then(arguments[0])").await;
    assert_eq!(copied, driver.run("return document.getElementById('install-command').textContent").await);

    driver.set_viewport(390, 844).await;
    driver.click("#sidebar-toggle").await;
    assert!(is_shown("/").await);
    driver.screenshot("drawer").await;
    assert_eq!(check_page(&driver, &load_axe(), 390, "drawer").await, Vec::<String>::new());
}
