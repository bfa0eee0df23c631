//! Imported roles and grants.

use super::super::support::{Pandora, api, config, named};
use super::{MD5, grants_of};
use crate::roles::start;
use crate::support::web::WebClient;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_grant_widens_access() {
    let world = start().await;
    api(&world, "POST", "/groups", json!({ "name": "Payroll", "parent": "Servers" })).await;
    let source = Pandora::new(&world).await;
    let groups = [
        (1, "North", 0, 1),
        (2, "Oslo", 1, 0),
        (3, "South", 0, 0),
        (4, "Rome", 3, 0),
        (5, "Servers", 0, 1),
        (6, "Web", 5, 0),
    ];
    let groups = groups.map(|(id, name, parent, propagate)| json!({ "id_grupo": id, "nombre": name, "parent": parent, "propagate": propagate }));
    source.insert("tgrupo", json!(groups)).await;
    let profiles = json!([
        { "id_perfil": 1, "name": "See", "agent_view": 1, "event_view": 1 },
        { "id_perfil": 2, "name": "Edit", "agent_view": 1, "event_view": 1, "agent_edit": 1 },
        { "id_perfil": 3, "name": "Events", "event_view": 1, "event_edit": 1 },
    ]);
    source.insert("tperfil", profiles).await;
    // Each user's profiles with their groups, the resulting grants, and the note.
    let cases = [
        ("everywhere", vec![(1, 0)], "see in all", ""),
        ("inherits", vec![(2, 1)], "edit in North", ""),
        ("flat", vec![(2, 1)], "", "the group Oslo"),
        ("parent", vec![(1, 3)], "", "the group Rome"),
        ("both", vec![(1, 3), (2, 4)], "edit in Rome, see in South", ""),
        ("weaker", vec![(2, 3), (1, 4)], "see in Rome", "the group Rome"),
        ("local", vec![(1, 5)], "see in Web", "the group Payroll"),
        ("tagged", vec![(1, 0), (1, 1)], "", "tagged modules"),
        ("blind", vec![(3, 2)], "", "also show agents"),
        ("dangling", vec![(1, 99), (99, 0)], "", "was not imported"),
        ("nothing", vec![], "", ""),
    ];
    source
        .insert("tusuario", cases.iter().map(|case| json!({ "id_user": case.0, "password": MD5 })).collect())
        .await;
    let grants = cases.iter().flat_map(|(user, grants, ..)| {
        let (is_flat, tags) = (*user == "flat", if *user == "tagged" { "1,2" } else { "" });
        grants.iter().map(move |(profile, group)| {
            json!({ "id_usuario": user, "id_perfil": profile, "id_grupo": group, "no_hierarchy": is_flat, "tags": tags })
        })
    });
    source.insert("tusuario_perfil", grants.collect()).await;
    let reports = [source.dry_run(&world).await, source.import(&world).await, source.import(&world).await];
    for (user, _, grants, note) in cases {
        assert_eq!(grants_of(&world, user).await, grants, "{user}");
        for report in &reports {
            report.assert("user", user, if note.is_empty() { "imported" } else { "different" }, note);
        }
    }
    source.db.execute("DELETE FROM tusuario_perfil WHERE id_usuario='inherits'").await.unwrap();
    source.insert("tgrupo", json!([{ "id_grupo": 7, "nombre": "Ostia", "parent": 4 }])).await;
    let report = source.import(&world).await;
    for user in ["inherits", "both"] {
        report.assert("user", user, "different", "may now allow too much");
    }
    report.assert("user", "everywhere", "imported", "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_profile_keeps_its_name_but_never_becomes_an_existing_role() {
    let world = start().await;
    api(&world, "POST", "/roles", json!({ "name": "support", "permissions": ["manage-users"] })).await;
    let source = Pandora::new(&world).await;
    let names = (1..).zip(["T&eacute;cnico&#x20;&#40;24/7&#41;", "Admin", "Support"]);
    let profiles = names.map(|(id, name)| json!({ "id_perfil": id, "name": name, "agent_view": 1, "event_view": 1, "event_edit": 1 }));
    source.insert("tperfil", profiles.collect()).await;
    source.import(&world).await.assert("role", 1, "imported", "");
    let roles = config(&world).await["roles"].take();
    for name in ["técnico (24/7)", "admin (imported)", "support-2"] {
        assert_eq!(named(&roles, name)["permissions"], json!(["view", "acknowledge"]));
    }
    assert_eq!(named(&roles, "support")["permissions"], json!(["view", "manage-users"]));

    let (mut web, path) = (WebClient::signed_in(&world).await, "/roles/t%C3%A9cnico%20%2824%2F7%29");
    assert!(web.get("/settings/roles").await.text.contains(path));
    assert!(web.get(&format!("/settings{path}")).await.text.contains("<h1>técnico (24/7)"));
    api(&world, "DELETE", path, Value::Null).await;
}
