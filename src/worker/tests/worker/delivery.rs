//! Tests of the dispatcher with unresponsive and failing receivers.

use crate::fake::{ME, OTHER, number, until};
use crate::recorder::{Manner, Recorder};
use crate::{World, fires, world};
use elpis_monitor::Wanted;
use elpis_node_api::Role;
use elpis_store::{PutRule, PutWay, SetDelivery, TestWays};
use elpis_worker::jobs;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

fn settings(list: &[(&str, &str)]) -> Wanted {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

impl World {
    async fn set_channel(&self, name: &str, list: &[(&str, &str)]) {
        self.order(&PutWay { name: name.into(), wanted: settings(list) }).await.unwrap();
    }

    async fn test_channel(&self, name: &str, now_ms: i64) {
        self.order(&TestWays { way: name.into(), now_ms }).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_smtp_server_is_skipped_and_delays_no_other_channel() {
    let world = world(jobs::all(None)).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (second, webhook) = (Recorder::mail(Manner::Kind), Recorder::web());
    let servers = format!("smtp://{}, smtp://127.0.0.1:{}", silent.local_addr().unwrap(), second.port);
    world.order(&SetDelivery(settings(&[("relay", &servers)]))).await.unwrap();
    world.set_channel("Email", &[("to", "kim@example.org")]).await;
    world.set_channel("Hook", &[("to", &format!("http://127.0.0.1:{}/hook", webhook.port))]).await;

    let start = Instant::now();
    world.test_channel("Email", 1).await;
    let _connection = timeout(Duration::from_secs(30), silent.accept()).await.unwrap().unwrap();
    world.test_channel("Hook", 2).await;
    until("the webhook is delivered", async || webhook.kept().len() == 1).await;
    assert!(second.kept().is_empty(), "the webhook did not wait for the SMTP timeout");

    while second.kept().is_empty() {
        assert!(start.elapsed() < Duration::from_secs(60), "the second server was not used");
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_whose_rows_cannot_be_written_stops_no_other() {
    let world = world(jobs::all(None)).await;
    let (broken, healthy) = (Recorder::web(), Recorder::web());
    world.set_channel("Broken", &[("to", &format!("http://127.0.0.1:{}/", broken.port))]).await;
    world.set_channel("Healthy", &[("to", &format!("http://127.0.0.1:{}/", healthy.port))]).await;
    let reject = |state: &str| {
        format!(
            "CREATE OR REPLACE TRIGGER reject BEFORE UPDATE ON tmessage FOR EACH ROW \
             IF NEW.id_alert_action=1 AND NEW.state='{state}' THEN SIGNAL SQLSTATE '45000'; END IF"
        )
    };
    world.db.execute(&reject("handing")).await.unwrap();
    world.test_channel("Broken", 1).await;
    let interrupted = "SELECT COUNT(*) FROM tmessage WHERE result LIKE '%interrupted%' AND repeated=0";
    until("the attempt is interrupted", async || number(&world.db, interrupted).await == 1).await;
    let started = world.row("alerts").await.started;
    world.test_channel("Healthy", 2).await;
    until("the other channel delivers", async || healthy.kept().len() == 1).await;

    // Now the notification is delivered, but that cannot be recorded for a while.
    world.db.execute(&reject("sent")).await.unwrap();
    until("the first channel delivers", async || broken.kept().len() == 1).await;
    world.test_channel("Healthy", 3).await;
    until("the other channel delivers again", async || healthy.kept().len() == 2).await;
    world.db.execute("DROP TRIGGER reject").await.unwrap();
    let sent = "SELECT COUNT(*) FROM tmessage WHERE state='sent' AND repeated=0";
    until("all are recorded", async || number(&world.db, sent).await == 3).await;
    assert_eq!((broken.kept().len(), world.row("alerts").await.started), (1, started));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_has_the_cluster_name_and_links_without_any_setting() {
    let world = world(jobs::all(None)).await;
    world.agent.change(|map, _| {
        map.cluster_name = "north".into();
        map.consoles = [(ME, "192.0.2.5:443".to_owned()), (OTHER, "192.0.2.6:8443".to_owned())].into();
        map.off = [(ME, [Role::Console].into())].into();
    });
    let webhook = Recorder::web();
    world.set_channel("Hook", &[("to", &format!("http://127.0.0.1:{}/", webhook.port))]).await;
    until("the job is running", async || world.row("alerts").await.started > 0).await;
    fires(&world, 1).await;
    until("the notification is delivered", async || webhook.kept().len() == 1).await;
    let body: serde_json::Value = serde_json::from_str(&webhook.kept()[0]).unwrap();
    assert_eq!((&body["cluster"], &body["console"]), (&"north".into(), &"https://192.0.2.6:8443".into()));
    assert!(body["ack_url"].as_str().unwrap().starts_with("https://192.0.2.6:8443/p/"), "{body}");
    assert!(
        !body["id"].as_str().unwrap().contains("north"),
        "the idempotency key does not depend on the name: {body}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn repairing_a_channel_delivers_its_open_problems() {
    let world = world(jobs::all(None)).await;
    world.set_channel("Hook", &[("to", "http://127.0.0.1:1/"), ("disabled", "yes")]).await;
    world.order(&PutRule { name: "All".into(), wanted: settings(&[("tell", "Hook")]) }).await.unwrap();
    let count = async |condition: &str| {
        number(&world.db, &format!("SELECT COUNT(*) FROM tmessage WHERE {condition}")).await
    };
    fires(&world, 1).await;
    fires(&world, 100).await;
    until("both notifications fail", async || count("state='failed'").await == 2).await;
    let second_is_open = "INSERT INTO talert_template_modules (id_agent_module, id_alert_template, id_agent, internal_counter, begin) \
        SELECT 7, 1, 1, 1, MAX(reference) FROM tmessage";
    world.db.execute(second_is_open).await.unwrap();

    world.set_channel("Hook", &[("disabled", "no")]).await;
    until("the notification is queued for a retry", async || {
        count("state='queued' AND result LIKE '%refused%'").await == 1
    })
    .await;
    world.db.execute("UPDATE tmessage SET due_ms=due_ms+3600000 WHERE state='queued'").await.unwrap();
    let webhook = Recorder::web();
    world.set_channel("Hook", &[("to", &format!("http://127.0.0.1:{}/", webhook.port))]).await;
    until("the notification is delivered", async || count("state='sent' AND id=2").await == 1).await;
    assert_eq!((count("state='failed' AND id=1").await, webhook.kept().len()), (1, 1));
}
