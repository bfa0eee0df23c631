//! Tests of the alerting pages and of configuration files for users with limited roles.

use super::fixture::{self, GROUP, MARKER, User, admin_api, summary};
use serde_json::{Value, json};

async fn assert_status(user: &mut User, (method, path, body): (&str, &str, &str), status: u16) {
    let response = user.send(method, path, body).await;
    assert_eq!(response.status, status, "{method} {path}: {}", summary(&response));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_offer_only_the_channels_and_rules_that_the_user_can_change() {
    let world = fixture::start().await;
    let mut team = User::new(&world, "team", &[("administrator", Some(GROUP))]).await;
    let mut mixed = User::new(&world, "mixed", &[("administrator", Some(GROUP)), ("viewer", None)]).await;
    let channels = team.read("/settings/channels").await;
    assert!(channels.contains("own@site.example") && channels.contains("channel?name=own-channel"));
    for hidden in [MARKER, "kim@site.example", "slack.com", "name=Mail", "/settings/delivery", "Commands"] {
        assert!(!channels.contains(hidden), "{hidden}");
    }
    assert!(!team.read("/settings/channel").await.contains("type=command"));
    let settings = team.read("/search?q=file").await;
    assert!(!settings.contains("/collections") && !settings.contains("/settings/config"));
    let rules = mixed.read("/settings/alerts").await;
    assert!(
        rules.contains("rule?name=own-rule")
            && rules.contains("zqx-rule")
            && !rules.contains("name=zqx-rule")
    );
    assert!(!mixed.read("/api/v1/alerts/channels").await.contains("services/x"));
    for path in
        ["/settings/channel?name=Web", "/settings/rule?name=Critical", "/credentials/zqx-credential/edit"]
    {
        assert_status(&mut mixed, ("GET", path, ""), 403).await;
    }

    let form = "create=yes&name=Team&type=email&addresses=team%40site.example&group=&enabled=yes&per_minute=0&min_interval=0";
    assert_status(&mut team, ("POST", "/settings/channel", form), 303).await;
    assert!(team.read("/settings/channel?name=Team").await.contains(&format!("value=\"{GROUP}\"")));
    assert_status(&mut team, ("PUT", "/api/v1/alerts/rules/Team", r#"{"notify": "Team, Mail"}"#), 200).await;
    let preview = team.read("/settings/rule?name=Team").await;
    assert!(preview.contains("Mail") && !preview.contains("Not sent"));
    let recipients = team.read("/api/v1/modules/20/recipients").await;
    assert!(recipients.contains("Critical") && recipients.contains("own-channel"), "{recipients}");

    admin_api(&world, "PUT", "/alerts/rules/zqx-rule", r#"{"notify": "Team"}"#).await;
    assert!(!team.read("/settings/channels").await.contains("team@site.example"));
    assert_status(&mut team, ("GET", "/settings/channel?name=Team", ""), 403).await;
    assert_status(&mut team, ("PUT", "/api/v1/alerts/channels/Team", r#"{"to": "a@site.example"}"#), 403)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_and_the_alert_setup_do_not_bypass_permissions() {
    let world = fixture::start().await;
    let roles = "INSERT INTO tprofile (name, permissions) VALUES ('cluster', 'manage-cluster'), ('alerts', 'edit-alerts')";
    world.db.execute(roles).await.unwrap();
    let mut cluster = User::new(&world, "cluster", &[("cluster", None)]).await;
    let users = json!({ "version": 1, "users": [{ "name": "cluster", "role": "admin" }] }).to_string();
    let channels =
        json!({ "version": 1, "channels": [{ "name": "Mail", "to": "a@site.example" }] }).to_string();
    let delivery = json!({ "version": 1, "delivery": { "sender": "elpis@site.example" } }).to_string();
    for (document, status) in [(&users, 403), (&channels, 403), (&delivery, 200)] {
        assert_status(&mut cluster, ("POST", "/api/v1/config", document.as_str()), status).await;
    }

    let mut alerts = User::new(&world, "alerts", &[("alerts", None)]).await;
    let export: Value = serde_json::from_str(&alerts.read("/api/v1/config").await).unwrap();
    assert!(export["users"].is_null() && export["omitted"].to_string().contains("section users"), "{export}");
    assert!(export["channels"].as_array().unwrap().iter().any(|channel| channel["group"] == GROUP));
    assert_status(&mut alerts, ("GET", "/api/v1/config?section=users", ""), 403).await;
    let setup = r#"{"mail": "a@site.example", "relay": "smtp://other.invalid:25"}"#;
    assert_status(&mut alerts, ("POST", "/api/v1/alerts/setup", setup), 403).await;
    assert_status(&mut alerts, ("POST", "/api/v1/alerts/setup", r#"{"mail": "a@site.example"}"#), 200).await;

    let mut team = User::new(&world, "team", &[("administrator", Some(GROUP))]).await;
    assert_status(&mut team, ("GET", "/api/v1/config", ""), 403).await;

    let owned = json!({ "version": 1, "groups": [{ "name": "New" }],
        "credentials": [{ "name": "new", "secret": "hush", "targets": "*", "group": "New" }] });
    admin_api(&world, "POST", "/config", &owned.to_string()).await;
    assert_eq!(admin_api(&world, "GET", "/credentials", "").await[0]["group"], "New");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_problem_does_not_name_another_groups_channel_or_its_result() {
    let world = fixture::start().await;
    let problem = "SET @now=UNIX_TIMESTAMP();
        UPDATE tmodule_state SET status=1, known_status=1, last_status_change=@now-60 WHERE id_agent_module=21;
        UPDATE tagent_count SET critical_count=critical_count+1 WHERE id_agent=1;
        INSERT INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, state,
        queued_ms, due_ms, sent_ms, tries, result, news) SELECT 21, 1, 1, id, 'fired', id, 'failed', @now*1000, @now*1000,
        0, 1, CONCAT(name, ' refused it'), '{}' FROM talert_actions WHERE name IN ('own-channel', 'zqx-channel')";
    world.db.execute(problem).await.unwrap();
    let everything = admin_api(&world, "GET", "/problems", "").await.to_string();
    assert!(everything.contains("zqx-channel refused it"), "{everything}");

    let mut team = User::new(&world, "team", &[("viewer", Some(GROUP))]).await;
    for path in ["/api/v1/problems", "/"] {
        let text = team.read(path).await;
        assert!(text.contains("own-channel") && text.contains("Another group"), "{text}");
        assert!(!text.contains(MARKER), "{text}");
    }
}
