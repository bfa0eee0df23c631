//! Tests of the dispatcher with unresponsive and failing receivers.

use crate::fake::{ME, OTHER, query_number, wait_until};
use crate::recorder::{Behavior, Recorder};
use crate::{World, queue_critical_alert, start_worker};
use elpis_monitor::SettingValues;
use elpis_node_api::Role;
use elpis_store::{AddOverride, DeleteOverride, PutChannel, PutRule, SetDelivery, TestChannels};
use elpis_worker::jobs;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

fn settings(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

impl World {
    async fn set_channel(&self, name: &str, list: &[(&str, &str)]) {
        self.execute(&PutChannel { name: name.into(), values: settings(list) }).await.unwrap();
    }

    async fn test_channel(&self, name: &str, now_ms: i64) {
        self.execute(&TestChannels { channel: name.into(), now_ms }).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_smtp_server_is_skipped_and_delays_no_other_channel() {
    let world = start_worker(jobs::all(None)).await;
    let unresponsive = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (second, webhook) = (Recorder::smtp(Behavior::AcceptAll), Recorder::webhook());
    let servers = format!("smtp://{}, smtp://127.0.0.1:{}", unresponsive.local_addr().unwrap(), second.port);
    world.execute(&SetDelivery(settings(&[("relay", &servers)]))).await.unwrap();
    world.set_channel("Email", &[("to", "kim@example.org")]).await;
    world.set_channel("Hook", &[("to", &format!("http://127.0.0.1:{}/hook", webhook.port))]).await;

    let start = Instant::now();
    world.test_channel("Email", 1).await;
    let _connection = timeout(Duration::from_secs(30), unresponsive.accept()).await.unwrap().unwrap();
    world.test_channel("Hook", 2).await;
    wait_until("the webhook is delivered", async || webhook.received().len() == 1).await;
    assert!(second.received().is_empty(), "the webhook did not wait for the SMTP timeout");

    while second.received().is_empty() {
        assert!(start.elapsed() < Duration::from_secs(60), "the second server was not used");
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_whose_rows_cannot_be_written_stops_no_other() {
    let world = start_worker(jobs::all(None)).await;
    let (broken, healthy) = (Recorder::webhook(), Recorder::webhook());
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
    wait_until("the attempt is interrupted", async || query_number(&world.db, interrupted).await == 1).await;
    let started = world.row("alerts").await.started;
    world.test_channel("Healthy", 2).await;
    wait_until("the other channel delivers", async || healthy.received().len() == 1).await;

    // Now the notification is delivered, but that cannot be recorded for a while.
    world.db.execute(&reject("sent")).await.unwrap();
    wait_until("the first channel delivers", async || broken.received().len() == 1).await;
    world.test_channel("Healthy", 3).await;
    wait_until("the other channel delivers again", async || healthy.received().len() == 2).await;
    world.db.execute("DROP TRIGGER reject").await.unwrap();
    let sent = "SELECT COUNT(*) FROM tmessage WHERE state='sent' AND repeated=0";
    wait_until("all are recorded", async || query_number(&world.db, sent).await == 3).await;
    assert_eq!((broken.received().len(), world.row("alerts").await.started), (1, started));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_has_the_cluster_name_and_links_without_any_setting() {
    let world = start_worker(jobs::all(None)).await;
    world.daemon.change(|map, _| {
        map.cluster_name = "north".into();
        map.consoles = [(ME, "192.0.2.5:443".to_owned()), (OTHER, "192.0.2.6:8443".to_owned())].into();
        map.off = [(ME, [Role::Console].into())].into();
    });
    let webhook = Recorder::webhook();
    world.set_channel("Hook", &[("to", &format!("http://127.0.0.1:{}/", webhook.port))]).await;
    wait_until("the job is running", async || world.row("alerts").await.started > 0).await;
    queue_critical_alert(&world, 1).await;
    wait_until("the notification is delivered", async || webhook.received().len() == 1).await;
    let body: serde_json::Value = serde_json::from_str(&webhook.received()[0]).unwrap();
    assert_eq!((&body["cluster"], &body["console"]), (&"north".into(), &"https://192.0.2.6:8443".into()));
    assert!(body["ack_url"].as_str().unwrap().starts_with("https://192.0.2.6:8443/p/"), "{body}");
    assert!(
        !body["id"].as_str().unwrap().contains("north"),
        "the idempotency key does not depend on the name: {body}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn repairing_a_channel_delivers_its_open_problems() {
    let world = start_worker(jobs::all(None)).await;
    world.set_channel("Hook", &[("to", "http://127.0.0.1:1/"), ("disabled", "yes")]).await;
    world.execute(&PutRule { name: "All".into(), values: settings(&[("tell", "Hook")]) }).await.unwrap();
    let count = async |condition: &str| {
        query_number(&world.db, &format!("SELECT COUNT(*) FROM tmessage WHERE {condition}")).await
    };
    queue_critical_alert(&world, 1).await;
    queue_critical_alert(&world, 100).await;
    wait_until("both notifications fail", async || count("state='failed'").await == 2).await;
    let second_is_open = "INSERT INTO talert_template_modules (id_agent_module, id_alert_template, id_agent, internal_counter, begin) \
        SELECT 7, 1, 1, 1, MAX(reference) FROM tmessage";
    world.db.execute(second_is_open).await.unwrap();

    world.set_channel("Hook", &[("disabled", "no")]).await;
    wait_until("the notification is queued for a retry", async || {
        count("state='queued' AND result LIKE '%refused%'").await == 1
    })
    .await;
    world.db.execute("UPDATE tmessage SET due_ms=due_ms+3600000 WHERE state='queued'").await.unwrap();
    let webhook = Recorder::webhook();
    world.set_channel("Hook", &[("to", &format!("http://127.0.0.1:{}/", webhook.port))]).await;
    wait_until("the notification is delivered", async || count("state='sent' AND id=2").await == 1).await;
    assert_eq!((count("state='failed' AND id=1").await, webhook.received().len()), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_override_receives_the_trigger_and_its_resolve() {
    let world = start_worker(jobs::all(None)).await;
    let (member, substitute) = (Recorder::webhook(), Recorder::webhook());
    // The queued alerts go to the first channel.
    world.set_channel("On call", &[("to", "ops@example.org")]).await;
    world.set_channel("Kim", &[("to", &format!("http://127.0.0.1:{}/", member.port))]).await;
    world.set_channel("Alex", &[("to", &format!("http://127.0.0.1:{}/", substitute.port))]).await;
    world.set_channel("On call", &[("to", "weekly: Kim")]).await;
    let now = jiff::Timestamp::now().as_second();
    let (rotation, channel) = ("On call".to_owned(), "Alex".to_owned());
    let add = AddOverride { rotation, channel, start: now - 60, end: now + 3600, user: "kim".into() };
    let id = world.execute(&add).await.unwrap();
    let wait_for_sent = async |count| {
        let sent = "SELECT COUNT(*) FROM tmessage WHERE state='sent'";
        wait_until("the notification is sent", async || query_number(&world.db, sent).await == count).await;
        (member.received().len(), substitute.received().len())
    };
    queue_critical_alert(&world, 1).await;
    assert_eq!(wait_for_sent(1).await, (0, 1));

    world.execute(&DeleteOverride(id)).await.unwrap();
    let resolve = "INSERT INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, \
        times_fired, queued_ms, due_ms, news) SELECT id_agent_module, id_agent, id_alert_template, id_alert_action, 'recovered', \
        reference, times_fired, queued_ms, due_ms, JSON_REMOVE(news, '$.member') FROM tmessage";
    world.db.execute(resolve).await.unwrap();
    assert_eq!(
        wait_for_sent(2).await,
        (0, 2),
        "the resolve follows the trigger, although the override is gone"
    );
    queue_critical_alert(&world, 100).await;
    assert_eq!(wait_for_sent(3).await, (1, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn channel_with_an_unreadable_key_sends_nothing() {
    let (world, webhook) = (start_worker(jobs::all(None)).await, Recorder::webhook());
    let url = format!("http://127.0.0.1:{}/hook", webhook.port);
    world.set_channel("Hook", &[("to", &url), ("service", "json"), ("secret", "key")]).await;
    world.db.execute("UPDATE talert_actions SET secret=target").await.unwrap();
    world.test_channel("Hook", 1).await;
    wait_until("the attempt fails", async || world.message().await.result.contains("cannot be decrypted"))
        .await;
    assert!(webhook.received().is_empty());
}
