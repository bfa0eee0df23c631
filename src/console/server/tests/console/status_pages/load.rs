//! Status pages with many visitors, many components and unreadable history.

use super::{HEALTHY, SHOP, post, start};
use crate::downtimes::ok;
use crate::support::console_process::wait_until;
use crate::support::web::WebClient;
use serde_json::json;
use std::time::Instant;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_visitors_leave_connections_for_users() {
    let world = start().await;
    WebClient::open(&world).await.wait_for(SHOP, HEALTHY).await;
    let mut visitors = Vec::new();
    for _ in 0..600 {
        let mut visitor = WebClient::open(&world).await;
        let response = visitor.get(SHOP).await;
        assert_eq!(response.status, 200);
        assert!(visitors.len() > 100 || response.header("connection").is_empty());
        visitors.push(visitor);
    }
    let response = WebClient::open(&world).await.get("/sign-in").await;
    assert_eq!((response.status, response.header("connection")), (200, ""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_most_pages_stay_current_without_rewriting_their_file() {
    let world = start().await;
    let (now, file) = (world.now(), world.dir.path().join("status-states.json"));
    wait_until("the states are saved", async || file.exists()).await;
    for sql in [
        "INSERT INTO tagent (id_agent, name, alias, shard, id_group, `interval`) SELECT seq, seq, seq, 0, 2, 300 FROM seq_50_to_4999".to_owned(),
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name, id_type_module, id_module) \
         SELECT seq, seq, 0, 'http', 1, 1 FROM seq_50_to_4999".to_owned(),
        format!("INSERT INTO tmodule_state (id_agent_module, id_agent, status, utimestamp, sample_utimestamp) \
                 SELECT seq, seq, 0, {now}, {now} FROM seq_50_to_4999"),
        format!("INSERT INTO tstatus_change SELECT m.seq, {now}-t.seq*800000, 1-t.seq%2 FROM seq_50_to_4999 m, seq_1_to_10 t"),
        "INSERT INTO tstatus_page (name, title, description, id_group, show_downtimes, on_listener, components) \
         SELECT MIN(seq) DIV 50, 'Page', '', 0, 1, 0, JSON_ARRAYAGG(JSON_OBJECT('name', CONCAT('c', seq), 'agent', seq, \
         'module', IF(seq%2, seq, NULL))) FROM seq_50_to_4999 GROUP BY seq DIV 50".to_owned(),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
    let mut visitor = WebClient::open(&world).await;
    for title in ["First", "Second", "Third"] {
        let started = Instant::now();
        post(&world, title, "resolved", "").await;
        visitor.wait_for(SHOP, title).await;
        println!("published in {:?}", started.elapsed());
    }
    assert_eq!(visitor.wait_for("/status/99", HEALTHY).await.matches("<article>").count(), 50);
    assert!(!std::fs::read_to_string(file).unwrap().contains("module 4999"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_history_is_reported_while_the_states_stay_current() {
    let world = start().await;
    // The store cannot decode this status, and reads it only for the past days.
    let at = world.now() - 10 * 86_400;
    let damage = format!(
        "ALTER TABLE tstatus_late MODIFY status SMALLINT UNSIGNED NOT NULL; \
         INSERT INTO tstatus_late VALUES (2, {at}, {at}+60, 1000)"
    );
    world.db.execute(&damage).await.unwrap();
    ok(&world, "POST", "status-pages", json!({ "name": "load", "components": ["web-1/=load<b>"] })).await;
    wait_until("the failure is reported", async || {
        world.task_error().contains("the past days are out of date")
    })
    .await;
    WebClient::open(&world).await.wait_for("/status/load", HEALTHY).await;
    world.db.reconfigure("TRUNCATE tstatus_late").await.unwrap();
    wait_until("the task has recovered", async || !world.task_error().contains("status pages")).await;
}
