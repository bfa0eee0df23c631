//! Imported users, roles and passwords.

mod grants;
mod recorded;
mod reports;

use super::support::{Pandora, api};
use crate::roles::{self, Client, add_user, start};
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

const PASSWORD: &str = "señal (7)";
const MD5: &str = "8871150d722217768c0800be1e2ab58f";
/// The hashes of the password as typed, and with entities.
const HASHES: [(&str, &str); 4] = [
    ("md5", MD5),
    ("md5-encoded", "EF773E0B884B59326BA30F2023475F12"),
    ("bcrypt", "$2y$04$abcdefghijklmnopqrstuu3HU.pKXRQWo14l/r8tqTCTUG2s5Nani"),
    ("bcrypt-encoded", "$2y$04$abcdefghijklmnopqrstuuwhJASK05PpjbsWmfVkdkWHILyNHOjgW"),
];
const TOKEN: &str = "0123456789abcdef-script";

fn encoded(text: &str) -> String {
    Vec::from_iter(text.bytes().map(|byte| format!("%{byte:02X}"))).concat()
}

async fn sign_in(world: &World, name: &str, password: &str) -> u16 {
    let form = format!("name={}&password={}", encoded(name), encoded(password));
    WebClient::open(world).await.post("/sign-in", &form).await.status
}

async fn stored_hash(world: &World, name: &str) -> String {
    world.db.rows(&format!("SELECT password FROM tuser WHERE id_user='{name}'")).await.unwrap().remove(0)
}

/// Returns a user's grants as `ROLE in GROUP`, sorted and joined.
async fn grants_of(world: &World, name: &str) -> String {
    let user = api(world, "GET", &format!("/users/{name}"), Value::Null).await;
    let describe = |grant: &Value| {
        format!("{} in {}", grant["role"].as_str().unwrap(), grant["group"].as_str().unwrap_or("all"))
    };
    let mut grants: Vec<String> = user["grants"].as_array().unwrap().iter().map(describe).collect();
    grants.sort();
    grants.join(", ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_keep_working_and_are_rehashed() {
    let world = start().await;
    let source = Pandora::new(&world).await;
    source
        .insert("tusuario", json!(HASHES.map(|(name, hash)| json!({ "id_user": name, "password": hash }))))
        .await;
    source.dry_run(&world).await.assert("user", "md5", "imported", "");
    assert_eq!(sign_in(&world, "md5", PASSWORD).await, 401);
    source.import(&world).await;
    assert!(stored_hash(&world, "md5").await.starts_with("md5:$argon2id$"));
    for (name, hash) in HASHES {
        assert_eq!(sign_in(&world, name, hash).await, 401, "{name}");
        assert_eq!(sign_in(&world, name, PASSWORD).await, 303, "{name}");
        assert!(stored_hash(&world, name).await.starts_with("$argon2id$"), "{name}");
        assert_eq!(sign_in(&world, name, PASSWORD).await, 303, "{name}");
    }
    let rehashed = stored_hash(&world, "md5").await;
    source.import(&world).await.assert("user", "md5", "imported", "");
    assert_eq!(stored_hash(&world, "md5").await, rehashed);

    // With its spaces encoded, this passphrase is longer than what bcrypt reads.
    let hash = "$2y$04$abcdefghijklmnopqrstuuz4DIZivpvd.SOGtnPGUHcl8D5pO7Fvm";
    source.insert("tusuario", json!([{ "id_user": "long", "password": hash }])).await;
    source.import(&world).await;
    for end in ["typo", "end"] {
        assert_eq!(sign_in(&world, "long", &("a ".repeat(11) + end)).await, 303, "{end}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_opens_no_more_than_in_the_source() {
    let world = start().await;
    add_user(&world, "kim", "viewer", Some("Web")).await;
    world
        .db
        .execute("INSERT INTO tuser (id_user, password, provider, disabled) VALUES ('robin', '', 'corp', 2)")
        .await
        .unwrap();
    let source = Pandora::new(&world).await;
    let cases = [
        ("kim", json!({ "api_token": TOKEN }), "skipped", "already has a user"),
        ("robin", json!({ "api_token": "1".repeat(32) }), "skipped", "already exists"),
        ("left", json!({ "disabled": 1 }), "skipped", "disabled"),
        ("directory", json!({ "local_user": 0 }), "skipped", "directory"),
        (
            "office",
            json!({ "allowed_ip_active": 1, "api_token": "2".repeat(32) }),
            "different",
            "some addresses",
        ),
        ("locked", json!({ "login_blocked": 1 }), "different", "locked out"),
        ("careful", json!({ "api_token": "short" }), "different", "second factor is not imported"),
        (
            "costly",
            json!({ "password": HASHES[2].1.replace("$04$", "$31$") }),
            "different",
            "cost of up to 13",
        ),
    ];
    let row = |name: &str, columns: &Value| {
        let mut row = json!({ "id_user": name, "password": MD5, "is_admin": 1, "local_user": 1 });
        row.as_object_mut().unwrap().extend(columns.as_object().unwrap().clone());
        row
    };
    let newcomer =
        row("new&#x20;hire", &json!({ "force_change_pass": 1, "timezone": "Asia/Tokyo", "language": "es" }));
    source
        .insert("tusuario", cases.iter().map(|case| row(case.0, &case.1)).chain([newcomer]).collect())
        .await;
    source.insert("tuser_double_auth", json!([{ "id_user": "Careful" }])).await;
    source.insert("tconfig", json!([{ "token": "auth", "value": "ldap" }])).await;
    let report = source.import(&world).await;
    for (name, _, outcome, note) in cases {
        report.assert("user", name, outcome, note);
        assert_eq!(sign_in(&world, name, PASSWORD).await, 401, "{name}");
    }
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tapi_token").await.unwrap(), ["0"]);
    assert_eq!(sign_in(&world, "kim", roles::PASSWORD).await, 303);
    assert_eq!(grants_of(&world, "kim").await, "viewer in Web");
    assert_eq!(grants_of(&world, "robin").await, "");
    let languages = world.db.rows("SELECT id_user, language FROM tuser WHERE language<>''").await.unwrap();
    assert_eq!(languages, ["new_hire|es"]);
    assert_eq!(grants_of(&world, "careful").await, "administrator in all, second-factor in all");

    // The duty to change the password outlasts the rehash.
    for _ in 0..2 {
        let mut client = Client::sign_in(&world, "new_hire", &encoded(PASSWORD)).await;
        roles::expect(client.call("GET", "agents", Value::Null).await, 403, "must be changed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_api_only_user_runs_scripts_but_cannot_sign_in() {
    const PATH: &str = "/pandora_console/include/api.php?op=get&op2=test";
    let world = start().await;
    let source = Pandora::new(&world).await;
    source.insert("tusuario", json!([{ "id_user": "sync", "password": MD5, "not_login": 1, "is_admin": 1, "api_token": TOKEN }])).await;
    source.insert("tconfig", json!([{ "token": "api_password", "value": "a&amp;b" }, { "token": "list_ACL_IPs_for_API", "value": "127.0.0.1" }])).await;
    source.import(&world).await.assert("setting", "api_password", "imported", "");
    let call = async |password: &str| {
        let path = format!("{PATH}&apipass=a%26b&user=sync&pass={}", encoded(password));
        WebClient::open(&world).await.get(&path).await.text.starts_with("OK,")
    };
    assert!(!call(PASSWORD).await, "an import does not enable api.php");
    api(&world, "PATCH", "/pandora-api", json!({ "enabled": true })).await;
    assert_eq!(sign_in(&world, "sync", PASSWORD).await, 403);
    let parallel = futures_util::future::join_all((0..12).map(|_| call(PASSWORD))).await;
    assert_eq!(parallel, [true; 12]);
    assert!(stored_hash(&world, "sync").await.starts_with("scripts-only:$argon2id$"));
    assert_eq!(sign_in(&world, "sync", PASSWORD).await, 403);

    let (mut web, bearer) = (WebClient::open(&world).await, format!("Bearer {TOKEN}"));
    let headers = [("authorization", bearer.as_str())];
    assert!(web.send("GET", PATH, "", &headers).await.text.starts_with("OK,"));
    assert_eq!(web.send("GET", "/api/v1/agents", "", &headers).await.status, 401);

    // Having been verified recently helps neither a replaced password nor a user who is locked out.
    api(&world, "POST", "/users/sync/password", json!({ "password": roles::PASSWORD })).await;
    assert!(call(roles::PASSWORD).await);
    assert!(!call(PASSWORD).await);
    for guess in 0..10 {
        assert!(!call(&guess.to_string()).await);
    }
    assert!(!call(roles::PASSWORD).await);
}
