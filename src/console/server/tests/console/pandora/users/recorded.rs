//! The users, graphs and reports of the recorded databases.

use super::super::support::{Pandora, Report, config, expected, named};
use super::reports::generate;
use super::{grants_of, sign_in};
use crate::roles::start;
use crate::support::node::World;
use serde_json::{Value, json};

/// Imports a dump, and checks that each object is in the report, and that each report can be generated.
async fn import(world: &World, version: &str) -> (Pandora, Report) {
    let source = Pandora::dump(world, version).await;
    let report = source.import(world).await;
    for (kind, table, is_skipped) in [
        ("role", "tperfil", "FALSE"),
        ("user", "tusuario", "disabled OR id_user='admin'"),
        ("graph", "tgraph", "private"),
        ("report", "treport", "private"),
        ("report item", "treport_content", "type='sql'"),
        ("sla", "treport_content_sla_combined", "FALSE"),
    ] {
        let rows: Vec<&Value> = report.of_kind(kind).collect();
        let skipped = rows.iter().filter(|row| row["outcome"] == "skipped").count();
        let counts = source
            .db
            .rows(&format!("SELECT COUNT(*), COUNT(IF({is_skipped}, 1, NULL)) FROM {table}"))
            .await
            .unwrap();
        assert_eq!(counts, [format!("{}|{skipped}", rows.len())], "{}", json!(rows));
    }
    for one in config(world).await["reports"].as_array().unwrap() {
        assert_eq!(generate(world, text(&one["name"])).await, list(&one["items"]).len());
    }
    (source, report)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_776() {
    let (world, expected) = (start().await, expected());
    let (source, report) = import(&world, "776").await;
    for kind in ["user", "graph", "report"] {
        assert_eq!(expected["counts"][format!("{kind}s")], report.of_kind(kind).count());
    }
    let api_only = source.db.rows("SELECT id_user FROM tusuario WHERE not_login").await.unwrap();
    for (name, user) in expected["users"].as_object().unwrap() {
        let status = match report.row("user", name)["outcome"] == "skipped" {
            true => 401,
            false if api_only.contains(name) => 403,
            false => 303,
        };
        assert_eq!(sign_in(&world, name, text(&user["password"])).await, status, "{name}");
    }
    for name in source.db.rows("SELECT id_usuario FROM tusuario_perfil WHERE tags<>''").await.unwrap() {
        assert_eq!(grants_of(&world, &name).await, "");
    }
    let config = config(&world).await;
    for fact in list(&expected["facts"]) {
        let (name, expect) = (fact["name"].as_str().unwrap_or_default(), &fact["expect"]);
        match text(&fact["kind"]) {
            "user" => check_grants(&grants_of(&world, name).await, &config, &report, fact),
            "graph" => {
                let graph = named(&config["saved_graphs"], name);
                let modules: Value =
                    list(&graph["modules"]).iter().map(|one| json!([one["agent"], one["module"]])).collect();
                assert_eq!(modules, expect["modules"]);
                assert_eq!(graph["range"], format!("{} d", expect["range_s"].as_u64().unwrap() / 86_400));
            }
            "report" => check_slas(&named(&config["reports"], name)["items"], expect),
            _ => {}
        }
    }
}

fn check_grants(granted: &str, config: &Value, report: &Report, fact: &Value) {
    for grant in list(&fact["expect"]["grants"]) {
        let described = format!("{} in {}", text(&grant["profile"]).to_lowercase(), text(&grant["group"]));
        let widens = grant["subgroups"] == false
            && list(&config["groups"]).iter().any(|one| one["parent"] == grant["group"]);
        assert_eq!(granted.contains(&described), !widens, "{described}: {granted}");
        if widens {
            report.assert("user", text(&fact["name"]), "different", &format!("{described} is withheld"));
        }
    }
}

fn check_slas(items: &Value, expect: &Value) {
    for (index, sla) in list(&expect["sla"]).iter().enumerate() {
        let item = &items[index];
        assert!(text(&item["module"]).contains(text(&sla["module"])), "{item}");
        assert_eq!(item["hours"], expect["hours"]);
        assert_eq!(Value::from_iter(text(&item["days"]).split(',')), expect["days"]);
        let numbers = [&sla["target"], &sla["range"][0], &sla["range"][1]].map(Value::as_f64);
        assert_eq!(["target", "min", "max"].map(|key| item[key].as_f64()), numbers);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_6() {
    let world = start().await;
    let (source, report) = import(&world, "6.0").await;
    let widening = "SELECT id_usuario FROM tusuario_perfil JOIN tgrupo g USING (id_grupo) \
        WHERE NOT g.propagate AND g.id_grupo IN (SELECT parent FROM tgrupo)";
    let indirect = "SELECT id_usuario FROM tusuario_perfil p JOIN tgrupo g ON g.parent=p.id_grupo \
        WHERE p.id_grupo AND NOT g.propagate AND g.id_grupo IN (SELECT parent FROM tgrupo)";
    for query in [widening, indirect] {
        let name = source.db.rows(query).await.unwrap().remove(0);
        report.assert("user", &name, "different", "withheld");
        report.assert("user", &name, "different", "sees nothing");
        assert_eq!(grants_of(&world, &name).await, "");
    }
}
