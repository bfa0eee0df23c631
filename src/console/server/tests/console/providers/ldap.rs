//! Sign-in with OpenLDAP.

use super::{
    PAGE, create_token, first_provider, roles, session_user, token_status, wait_until, with_password,
};
use crate::downtimes::ok;
use crate::support::directory::{Slapd, new_authority};
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const PASSWORD: &str = "directory-pass";
const KIM: &str = r"cn=Lee\, Kim (Ops),ou=people,dc=elpis,dc=test";

async fn start() -> (World, Slapd) {
    let (world, slapd) = (World::start().await, Slapd::start().await);
    let provider = json!({
        "name": "corp", "type": "ldap", "servers": slapd.ldaps_url, "ca_certificates": slapd.ca,
        "base_dn": "ou=people,dc=elpis,dc=test", "bind_dn": "cn=service,dc=elpis,dc=test", "secret": "hush-service",
        "mappings": ["CN=Operators, OU=groups,dc=elpis,dc=test => operator in Web", "cn=staff,ou=groups,dc=elpis,dc=test => viewer"],
    });
    ok(&world, "POST", "identity-providers", provider).await;
    (world, slapd)
}

async fn change(world: &World, mut settings: Value) {
    settings.as_object_mut().unwrap().entry("secret").or_insert("hush-service".into());
    ok(world, "PATCH", "identity-providers/corp", settings).await;
}

async fn signed_in_as(world: &World, name: &str, password: &str) -> Option<String> {
    session_user(&mut with_password(world, name, password).await.0).await
}

/// Advances the clock to the next re-check.
pub(super) fn make_recheck_due(world: &World) {
    *world.clock_shift_ms.lock().unwrap() += 301_000;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_forms_of_a_name_give_one_account_with_its_nested_groups() {
    let (world, slapd) = start().await;
    for name in ["kim", "KIM", "kim@Elpis.test", "ELPIS\\Kim"] {
        assert_eq!(signed_in_as(&world, name, PASSWORD).await.as_deref(), Some("kim"), "{name}");
    }
    assert_eq!(roles(&world, "kim").await, ["operator in Web", "viewer in all"]);
    change(&world, json!({ "servers": slapd.ldap_url })).await;
    slapd.modify(&format!("dn: {KIM}\nchangetype: modify\nreplace: uid\nuid: klee\n"));
    assert_eq!(
        signed_in_as(&world, "klee", PASSWORD).await.as_deref(),
        Some("kim"),
        "renamed, with StartTLS"
    );

    // Somebody else gets the old name.
    slapd.modify("dn: cn=pat,ou=people,dc=elpis,dc=test\nchangetype: modify\nreplace: uid\nuid: Kim\n");
    assert_eq!(with_password(&world, "kim", PASSWORD).await.1.status, 403);
    assert_eq!(first_provider(&world).await["users"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doubtful_sign_ins_are_refused() {
    let (world, slapd) = start().await;
    world.password().await;
    for (name, password, status) in [
        ("kim", "", 401),
        ("kim", "wrong", 401),
        ("k*", PASSWORD, 401),
        ("OTHER\\kim", PASSWORD, 401),
        ("\u{ff4b}im", PASSWORD, 401),
        ("twin", PASSWORD, 401),
        ("guest", PASSWORD, 403),
        ("ELPIS\\admin", PASSWORD, 403),
    ] {
        let (mut web, response) = with_password(&world, name, password).await;
        assert_eq!((response.status, session_user(&mut web).await), (status, None), "{name}");
    }
    assert_eq!((slapd.binds("cn=Lee"), slapd.binds("cn=twin")), (1, 0));
    let provider = first_provider(&world).await;
    assert_eq!((&provider["users"], &provider["state"]), (&json!(0), &json!("enabled")));
    assert_eq!(roles(&world, "admin").await, ["administrator in all"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_server_is_skipped_and_a_wrong_password_is_sent_once() {
    let (world, slapd) = start().await;
    // The kernel accepts its connections, and nothing ever answers.
    let hanging = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = hanging.local_addr().unwrap();
    change(
        &world,
        json!({ "servers": format!("ldaps://{address}, {}, {}", slapd.ldaps_url, slapd.ldap_url) }),
    )
    .await;
    let start = Instant::now();
    let (mut web, _) = with_password(&world, "pat", PASSWORD).await;
    assert!(start.elapsed() < Duration::from_secs(3), "{:?}", start.elapsed());
    assert_eq!(session_user(&mut web).await.as_deref(), Some("pat"));
    assert!(
        first_provider(&world).await["last_error"].to_string().contains(&format!("{address}: no response"))
    );
    assert_eq!(with_password(&world, "kim", "wrong").await.1.status, 401);
    assert_eq!(slapd.binds("cn=Lee"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failures_are_explained_and_local_users_still_sign_in() {
    let (world, slapd) = start().await;
    let test = async |request: Value| ok(&world, "POST", "identity-providers/corp/test", request).await;
    let passed = test(json!({ "user": "kim", "password": PASSWORD })).await;
    assert_eq!(passed["ok"], true, "{passed}");
    assert_eq!(passed["roles"], json!(["operator in Web", "viewer in all groups"]));
    for (user, reason) in
        [("twin", "several entries"), ("nobody", "no entry in"), ("guest", "no mapping matches")]
    {
        let failed = test(json!({ "user": user })).await;
        assert!(failed["ok"] == false && failed.to_string().contains(reason), "{failed}");
    }

    let broken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let broken_url = format!("ldap://{}", broken.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = broken.accept().await {
            // A response to StartTLS that lacks its result.
            client.write_all(b"\x30\x05\x02\x01\x01\x78\x00").await.ok();
            client.read_to_end(&mut Vec::new()).await.ok();
        }
    });
    for (settings, reason) in [
        (json!({ "secret": "outdated" }), "the service account was refused"),
        (json!({ "base_dn": "ou=gone,dc=elpis,dc=test" }), "check the DN"),
        (json!({ "ca_certificates": new_authority().pem() }), "certificate is not trusted"),
        (json!({ "servers": broken_url }), "not valid LDAP"),
    ] {
        change(&world, settings).await;
        assert!(test(json!({})).await.to_string().contains(reason), "{reason}");
        let response = with_password(&world, "pat", PASSWORD).await.1;
        assert!(response.status == 503 && !response.text.contains(reason), "{reason}: {}", response.status);
        assert!(first_provider(&world).await["last_error"].to_string().contains(reason), "{reason}");
    }
    assert!(WebClient::signed_in(&world).await.get(PAGE).await.text.contains("not valid LDAP"));
    let events = ok(&world, "GET", "events", Value::Null).await.to_string();
    assert_eq!(events.matches(r#""event":"Sign-in provider corp is failing"#).count(), 1, "{events}");

    let base_dn = "dc=elpis,dc=test";
    change(&world, json!({ "servers": slapd.ldap_url, "clear_text": true, "base_dn": base_dn })).await;
    assert_eq!(signed_in_as(&world, "pat", PASSWORD).await.as_deref(), Some("pat"));
    assert_eq!(first_provider(&world).await["state"], "enabled");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recheck_revokes_access_only_on_a_definite_answer() {
    let (world, slapd) = start().await;
    let (mut kim, mut pat) =
        (with_password(&world, "kim", PASSWORD).await.0, with_password(&world, "pat", PASSWORD).await.0);
    ok(&world, "POST", "users/pat/grant", json!({ "role": "operator" })).await;
    let token = create_token(&world, "pat").await;
    slapd.modify(&format!(
        "dn: cn=night shift,ou=groups,dc=elpis,dc=test\nchangetype: modify\ndelete: member\nmember: {KIM}\n\n\
         dn: cn=pat,ou=people,dc=elpis,dc=test\nchangetype: delete\n"
    ));
    make_recheck_due(&world);
    wait_until("the removed user is signed out", async || session_user(&mut pat).await.is_none()).await;
    wait_until("the token has stopped", async || token_status(&world, &token).await == 401).await;
    assert_eq!(roles(&world, "pat").await, [""; 0]);
    assert_eq!(roles(&world, "kim").await, ["viewer in all"]);

    drop(slapd);
    make_recheck_due(&world);
    wait_until("the provider fails", async || first_provider(&world).await["state"] == "failing").await;
    assert_eq!(roles(&world, "kim").await, ["viewer in all"]);
    assert!(session_user(&mut kim).await.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_that_hides_everybody_revokes_nothing() {
    let (world, slapd) = start().await;
    change(&world, json!({ "mappings": "* => viewer" })).await;
    slapd.modify("dn: cn=twin2,ou=people,dc=elpis,dc=test\nchangetype: modify\nreplace: uid\nuid: other\n");
    for name in ["kim", "pat", "guest", "twin", "other"] {
        assert_eq!(signed_in_as(&world, name, PASSWORD).await.as_deref(), Some(name));
    }
    change(&world, json!({ "user_filter": "sn=Nobody" })).await;
    let is_reported =
        async || first_provider(&world).await["last_error"].to_string().contains("none of 5 users");
    wait_until("the loss is reported", is_reported).await;
    assert_eq!(roles(&world, "guest").await, ["viewer in all"]);
}

async fn wait_for_error(world: &World, text: &str) {
    wait_until(text, async || first_provider(world).await["last_error"].to_string().contains(text)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_group_search_does_not_stop_the_recheck() {
    let (world, slapd) = start().await;
    for name in ["kim", "pat"] {
        assert_eq!(signed_in_as(&world, name, PASSWORD).await.as_deref(), Some(name));
    }
    change(&world, json!({ "group_base_dn": "ou=gone,dc=elpis,dc=test" })).await;
    wait_for_error(&world, "kim: the search for groups").await;
    slapd.modify("dn: cn=pat,ou=people,dc=elpis,dc=test\nchangetype: delete\n");
    make_recheck_due(&world);
    wait_until("the removed user has no role", async || roles(&world, "pat").await.is_empty()).await;
    assert_eq!(roles(&world, "kim").await, ["operator in Web", "viewer in all"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_account_state_is_reported() {
    let (world, slapd) = start().await;
    slapd.modify(&format!("dn: {KIM}\nchangetype: modify\nadd: objectClass\nobjectClass: user\n"));
    let settings = json!({
        "active_directory": true, "user_attribute": "uid", "id_attribute": "entryUUID", "mappings": "* => viewer",
    });
    change(&world, settings).await;
    let reason = "no readable userAccountControl";
    let tested = ok(&world, "POST", "identity-providers/corp/test", json!({})).await;
    assert!(tested["ok"] == false && tested.to_string().contains(reason), "{tested}");
    assert_eq!(signed_in_as(&world, "kim", PASSWORD).await.as_deref(), Some("kim"));
    make_recheck_due(&world);
    wait_for_error(&world, reason).await;
    assert_eq!(signed_in_as(&world, "kim", PASSWORD).await.as_deref(), Some("kim"));
    assert_eq!(first_provider(&world).await["state"], "failing", "a sign-in does not clear the error");
}
