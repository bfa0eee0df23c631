//! A channel's language, from the form and the API to a real SMTP server.

use crate::downtimes::{call, input_value, ok};
use crate::news_and_links::assert_contains;
use crate::report_schedules::mail::smtp::SmtpServer;
use crate::report_schedules::{set_smtp_server, start_jobs, wait_for_rows};
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_notifies_in_its_own_language() {
    let (world, server) = (World::start().await, SmtpServer::start(None, json!({})));
    set_smtp_server(&world, server.port).await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/settings/channel?type=email").await.text, "csrf");
    let form =
        "create=yes&name=Ana&type=email&addresses=ana%40example.org&enabled=yes&per_minute=0&min_interval=0";
    assert_eq!(web.post("/settings/channel", &format!("csrf={csrf}&{form}&language=es")).await.status, 303);
    assert_contains(&web.get("/settings/channel?name=Ana").await.text, &[r#"value="es" selected"#]);
    let (status, error) = call(&world, "PUT", "alerts/channels/Ana", json!({ "language": "xx" })).await;
    assert!(status == 400 && error.to_string().contains("not an available language"), "{error}");
    assert_eq!(ok(&world, "GET", "config", Value::Null).await["channels"][0]["language"], "es");
    ok(&world, "PUT", "alerts/channels/Duty", json!({ "to": "weekly: Ana" })).await;

    world.map.lock().unwrap().jobs.insert("alerts".to_owned(), elpis_node_api::Job { node: 1, epoch: 1 });
    let _worker = start_jobs(&world, &["alerts"]);
    let subject = async |channel: &str, count: &str| {
        ok(&world, "POST", "alerts/test", json!({ "channel": channel })).await;
        wait_for_rows(&world, "SELECT CONCAT(COUNT(*)) FROM tmessage WHERE state='sent'", count).await;
        server.emails().pop().unwrap()["headers"]["Subject"].to_string()
    };
    assert_contains(&subject("Duty", "1").await, &["Mensaje de prueba del clúster"]);
    ok(&world, "POST", "config", json!({ "version": 1, "channels": [{ "name": "Ana", "language": "" }] }))
        .await;
    assert_contains(&subject("Ana", "2").await, &["Test message of the cluster"]);
}
