//! Enabling the imported checks and rules.

use super::{add_alerts, get, ping, source};
use crate::pandora::support::api;
use crate::support::node::World;
use serde_json::{Value, json};

async fn enable(world: &World, what: &str) -> Value {
    api(world, "POST", &format!("/import/enable/{what}"), Value::Null).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaves_alone_what_was_off_in_the_source_or_was_turned_off_here() {
    let world = World::start().await;
    let source = source(&world, &["gate"]).await;
    // More than one transaction enables, and one page compares.
    source.insert("tagente_modulo", (1..=1100).map(|id| ping(id, &format!("p{id}"))).collect()).await;
    source.db.execute("UPDATE tagente_modulo SET disabled=1 WHERE nombre='p1'").await.unwrap();
    add_alerts(&source, &[(4, "Waits"), (5, "Tried"), (6, "Unwanted")]).await;
    source.import(&world).await;
    assert_eq!(get(&world, "/import/waiting").await, json!({ "checks": 1099, "rules": 3 }));
    assert_eq!(get(&world, "/import/comparison").await["not_compared"][0]["agents"][0]["modules"], 1099);

    for is_off in [false, true] {
        let agents = json!([{ "name": "gate", "modules": [{ "name": "p2", "disabled": is_off }] }]);
        let rules = json!([{ "name": "Tried", "standby": is_off }, { "name": "Unwanted", "disabled": true }]);
        let channels = json!([{ "name": "Desk", "disabled": true }]);
        api(
            &world,
            "POST",
            "/config",
            json!({ "version": 1, "agents": agents, "rules": rules, "channels": channels }),
        )
        .await;
    }
    let checks = enable(&world, "checks").await;
    assert_eq!(checks["summary"], "Enabled 1098 checks. Still on standby, notifying nobody: 1 rule.");
    let off = world.db.rows("SELECT name FROM tagent_module WHERE disabled=1 ORDER BY name").await.unwrap();
    assert_eq!(off, ["p1", "p2"]);

    let rules = enable(&world, "rules").await;
    assert!(
        rules["summary"].as_str().unwrap().starts_with("Enabled 1 rule. All channels of 1 rule are disabled"),
        "{rules}"
    );
    let modes = "SELECT name, disabled FROM talert_templates WHERE disabled<>0 ORDER BY name";
    assert_eq!(world.db.rows(modes).await.unwrap(), ["Tried|2", "Unwanted|3"]);
    let audit = get(&world, "/audit").await.to_string();
    assert!(audit.contains("import enable checks") && audit.contains("import enable rules"), "{audit}");

    source.insert("tagente_modulo", json!([ping(2000, "later")])).await;
    source.import(&world).await;
    assert_eq!(
        enable(&world, "rules").await["summary"],
        "No imported rule was waiting. Still paused: 1 check."
    );
}
