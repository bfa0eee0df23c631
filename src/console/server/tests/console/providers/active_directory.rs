//! Sign-in with Samba's Active Directory.

use super::ldap::make_recheck_due;
use super::{roles, session_user, wait_until, with_password};
use crate::downtimes::ok;
use crate::support::directory::Samba;
use crate::support::node::World;
use serde_json::json;

const PASSWORD: &str = "Test-pass-2";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Samba and root; run make test-identity"]
async fn identity_active_directory_with_samba() {
    let samba = Samba::start().await;
    for arguments in [
        &["user", "create", "service", PASSWORD][..],
        &["user", "create", "Kim", PASSWORD, "--given-name=Kim", "--surname=Lee (Ops)"],
        &["group", "add", "Night shift", "--groupou=CN=Computers"],
        &["group", "add", "Operators"],
        &["group", "addmembers", "Night shift", "Kim"],
        &["group", "addmembers", "Operators", "Night shift"],
    ] {
        samba.run_tool(arguments);
    }
    let (world, tls, plain) = (World::start().await, samba.forward(636).await, samba.forward(389).await);
    let provider = json!({
        "name": "corp", "type": "ldap", "active_directory": true, "servers": format!("ldaps://{tls}, ldap://{plain}"),
        "ca_certificates": samba.ca, "base_dn": "DC=elpis,DC=test", "bind_dn": "service@elpis.test", "secret": PASSWORD,
        "mappings": ["CN=Operators,CN=Users,DC=elpis,DC=test => operator", "CN=Domain Users,CN=Users,DC=elpis,DC=test => viewer"],
    });
    ok(&world, "POST", "identity-providers", provider).await;
    let test = async |password: &str| {
        ok(&world, "POST", "identity-providers/corp/test", json!({ "user": "kim", "password": password }))
            .await
    };
    let passed = test(PASSWORD).await;
    assert_eq!(passed["ok"], true, "{passed}");
    assert!(test("wrong").await.to_string().contains("Active Directory code 52e"));
    for name in ["KIM", "kim@elpis.test", "ELPIS\\kim"] {
        assert_eq!(
            session_user(&mut with_password(&world, name, PASSWORD).await.0).await.as_deref(),
            Some("kim"),
            "{name}"
        );
    }
    assert_eq!(with_password(&world, "kim", "").await.1.status, 401);
    assert_eq!(roles(&world, "kim").await, ["operator in all", "viewer in all"], "nested and primary groups");

    // The nesting leads through a group outside this base.
    let narrow = json!({ "group_base_dn": "CN=Users,DC=elpis,DC=test", "secret": PASSWORD });
    ok(&world, "PATCH", "identity-providers/corp", narrow).await;
    assert_eq!(test(PASSWORD).await["roles"], passed["roles"]);

    let (mut kim, _) = with_password(&world, "kim", PASSWORD).await;
    samba.run_tool(&["group", "removemembers", "Operators", "Night shift"]);
    make_recheck_due(&world);
    wait_until("the role is revoked", async || roles(&world, "kim").await == ["viewer in all"]).await;
    samba.run_tool(&["user", "disable", "Kim"]);
    make_recheck_due(&world);
    wait_until("the disabled user is signed out", async || session_user(&mut kim).await.is_none()).await;
    assert!(test(PASSWORD).await.to_string().contains("the account is disabled (Active Directory code 533)"));

    let only_a_group = json!({ "user_filter": "(cn=Operators)", "secret": PASSWORD });
    ok(&world, "PATCH", "identity-providers/corp", only_a_group).await;
    let result = test("").await.to_string();
    assert!(result.contains("has the attribute sAMAccountName"), "a group counts as a user: {result}");

    let clear_text = json!({ "servers": format!("ldap://{plain}"), "clear_text": true, "secret": PASSWORD });
    ok(&world, "PATCH", "identity-providers/corp", clear_text).await;
    assert!(test("").await.to_string().contains("requires encryption"));
}
