//! Tests of the password policy.

use crate::downtimes::{call, ok};
use crate::roles::{Client, PASSWORD, add_user, expect, start};
use serde_json::{Value, json};

async fn change(client: &mut Client, current: &str, new: &str) -> (u16, Value) {
    client.call("POST", "password", json!({ "current": current, "new": new })).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rules_apply_wherever_a_password_is_chosen() {
    let world = start().await;
    add_user(&world, "kim", "admin", None).await;
    let mut kim = Client::sign_in(&world, "kim", PASSWORD).await;
    let form = "min_length=13&was.min_length=12&character_classes=2&was.character_classes=1";
    assert_eq!(kim.submit("/settings/password-policy", form).await.status, 303);
    for (password, why) in [
        ("tin-heron-42", "at least 13"),
        ("tinheronmeadow", "at least 2 of"),
        ("aaaaaaaaaaaa7", "repetition"),
        ("Password12345", "common password"),
    ] {
        let file = json!({ "version": 1, "users": [{ "name": "robin", "initial_password": password }] });
        expect(call(&world, "POST", "config", file).await, 400, why);
        expect(
            call(&world, "POST", "users", json!({ "name": "robin", "password": password })).await,
            400,
            why,
        );
        expect(call(&world, "POST", "users/kim/password", json!({ "password": password })).await, 400, why);
        expect(change(&mut kim, PASSWORD, password).await, 400, why);
    }
    expect(call(&world, "PATCH", "password-policy", json!({ "min_length": 7 })).await, 400, "from 8 to 128");
    ok(&world, "PATCH", "password-policy", json!({ "reject_common": false })).await;
    expect(change(&mut kim, PASSWORD, "Password12345").await, 200, "kim");
    assert_eq!(
        ok(&world, "GET", "password-policy", Value::Null).await,
        json!({ "min_length": 13, "character_classes": 2, "max_age_days": 0, "history": 0, "reject_common": false })
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recent_passwords_cannot_be_used_again() {
    let world = start().await;
    add_user(&world, "kim", "viewer", Some("Web")).await;
    ok(&world, "PATCH", "password-policy", json!({ "history": 3 })).await;
    let stored = async || world.db.rows("SELECT COUNT(*) FROM tuser_password").await.unwrap();
    let mut kim = Client::sign_in(&world, "kim", PASSWORD).await;
    expect(change(&mut kim, PASSWORD, "second-heron-2").await, 200, "kim");
    expect(change(&mut kim, "second-heron-2", "third-heron-33").await, 200, "kim");
    expect(change(&mut kim, "third-heron-33", PASSWORD).await, 400, "used recently");
    // Without the current password, the response says nothing about earlier ones.
    expect(change(&mut kim, "not-the-password", PASSWORD).await, 403, "incorrect");
    expect(
        call(&world, "POST", "users/kim/password", json!({ "password": "third-heron-33" })).await,
        400,
        "recently",
    );
    expect(change(&mut kim, "third-heron-33", "fourth-heron-4").await, 200, "kim");
    expect(change(&mut kim, "fourth-heron-4", PASSWORD).await, 200, "kim");
    assert_eq!(stored().await, ["2"]);
    ok(&world, "DELETE", "users/kim", Value::Null).await;
    assert_eq!(stored().await, ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_password_must_be_changed() {
    let world = start().await;
    add_user(&world, "kim", "viewer", None).await;
    world.db.execute("UPDATE tuser SET registered=registered-31*86400 WHERE id_user='kim'").await.unwrap();
    let store = world.db.store().await.unwrap();
    for (days, is_expired) in [(0, false), (32, false), (30, true)] {
        ok(&world, "PATCH", "password-policy", json!({ "max_age_days": days })).await;
        assert_eq!(store.is_password_expired("kim", world.now()).await.unwrap(), is_expired, "{days}");
    }
    let mut kim = Client::sign_in(&world, "kim", PASSWORD).await;
    expect(kim.call("GET", "agents", Value::Null).await, 403, "expired");
    expect(change(&mut kim, PASSWORD, "second-heron-2").await, 200, "kim");
    assert_eq!(kim.call("GET", "agents", Value::Null).await.0, 200);
}
