//! The groups, agents and modules of real databases.

use super::{Pandora, Report, World, config, import, load, module, named, setting};
use crate::pandora::support::expected;
use elpis_store::LoadedAgent;
use serde_json::{Value, json};

/// Asserts that the report has every row, and that Elpis has refused none.
async fn assert_accounted(source: &Pandora, report: &Report) {
    for (kind, table) in [
        ("group", "tgrupo"),
        ("tag", "ttag"),
        ("module group", "tmodule_group"),
        ("operating system", "tconfig_os"),
        ("custom field", "tagent_custom_fields"),
        ("plugin", "tplugin"),
        ("agent", "tagente"),
        ("module", "tagente_modulo"),
    ] {
        let rows = source.db.rows(&format!("SELECT 1 FROM {table}")).await.unwrap();
        assert_eq!(report.of_kind(kind).count(), rows.len(), "{kind}");
        for row in report.of_kind(kind).map(Value::to_string) {
            assert!(!row.contains("Elpis refuse") && !row.contains("The setting"), "{row}");
        }
    }
}

fn skipped_modules(report: &Report) -> usize {
    let skipped = report.of_kind("module").filter(|row| row["outcome"] == "skipped");
    skipped.filter(|row| !row["notes"].to_string().contains("It was deleted")).count()
}

fn assert_agent(config: &Value, loaded: &LoadedAgent, key: &str, expected: &Value) {
    let (agent, exported) = (&loaded.agent, named(&config["agents"], &loaded.agent.name));
    let actual = match key {
        "alias" | "parent" | "mode" | "description" => exported[key].clone(),
        "cascade_protection" => json!(agent.cascade_protection),
        "disabled" => json!(agent.disabled),
        "fields" => loaded.overrides.fields.iter().cloned().collect(),
        "addresses" => [&agent.address].into_iter().chain(&loaded.info.addresses).cloned().collect(),
        "modules" => {
            let names: std::collections::BTreeSet<_> =
                loaded.modules.iter().map(|(module, _)| &module.name).collect();
            json!(names)
        }
        "group_path" => {
            let (mut path, mut group) = (Vec::new(), &exported["group"]);
            while let Some(name) = group.as_str().filter(|name| !name.is_empty()) {
                path.insert(0, name);
                group = &named(&config["groups"], name)["parent"];
            }
            json!(path)
        }
        "secondary_groups" => {
            let letters = |text: &str| text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
            let tags = loaded.overrides.tags.as_str().replace("group:", "");
            return assert_eq!(letters(&tags), letters(&expected.to_string()));
        }
        // The tests of downtimes check this.
        "in_downtime" => return,
        _ => panic!("unknown fact {key}"),
    };
    assert_eq!(&actual, expected, "{key} of {}", agent.name);
}

fn as_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(list) => list.iter().map(as_text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

fn assert_module(agent: &LoadedAgent, name: &str, key: &str, expected: &Value) {
    let (module, mut expected) = (module(agent, name), as_text(expected));
    let get = |key: &str| setting(module, key);
    let actual = match key {
        // The tests of the history check these.
        "status" | "samples" | "first_sample" | "last_sample" | "last_value" => return,
        "type" => module.module_type.name().replace("remote_plugin", "generic"),
        "consecutive_samples" => get("values_in_a_row"),
        // Imported rules select their modules with further tags.
        "tags" => {
            get("tags").split(", ").filter(|tag| !tag.starts_with("alert:")).collect::<Vec<_>>().join(",")
        }
        "interval_s" => elpis_monitor::effective_interval(&agent.agent, module).to_string(),
        "user" => get("snmp_user"),
        "oid" => format!(".{}", get("oid")),
        "auth" | "priv" => {
            let protocol = get(&format!("{key}_protocol")).replace("128", "").to_uppercase();
            format!("{protocol},{}", get(&format!("{key}_password")))
        }
        "proxy" => ["proxy", "proxy_user", "proxy_password"].map(get).join(","),
        "command_line" => {
            expected = expected.rsplit('/').next().unwrap().to_owned();
            ["plugin", "plugin_arguments"].map(get).join(" ")
        }
        "script" => {
            expected = expected.replace("_address_", &agent.agent.address);
            get("script").split("\nagent ").next().unwrap().to_owned()
        }
        _ => get(key),
    };
    assert_eq!(actual, expected, "{key} of {name}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_776() {
    let world = World::start().await;
    let (source, expected) = (Pandora::dump(&world, "776").await, expected());
    let report = import(&world, &source).await;
    assert_accounted(&source, &report).await;
    // A remote command, and a plugin with a password in its arguments.
    assert_eq!(skipped_modules(&report), 2);
    for (count, table, skipped) in
        [("groups", "tgroup", 0), ("agents", "tagent", 0), ("modules", "tagent_module", 2)]
    {
        let rows = world.db.rows(&format!("SELECT 1 FROM {table}")).await.unwrap();
        assert_eq!(expected["counts"][count], rows.len() + skipped, "{count}");
    }
    let config = config(&world).await;
    for fact in expected["facts"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|fact| fact["kind"] == "agent" || fact["kind"] == "module")
    {
        let agent = load(&world, fact["agent"].as_str().unwrap()).await;
        for (key, value) in fact["expect"].as_object().unwrap() {
            match fact["module"].as_str() {
                Some(name) => assert_module(&agent, name, key, value),
                None => assert_agent(&config, &agent, key, value),
            }
        }
    }
    assert_eq!(world.db.rows("SELECT name FROM tagent_module WHERE quiet=1").await.unwrap(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_6() {
    let world = World::start().await;
    let source = Pandora::dump(&world, "6.0").await;
    let report = import(&world, &source).await;
    assert_accounted(&source, &report).await;
    assert_eq!(skipped_modules(&report), 0);
    let silenced = "SELECT nombre FROM tagente WHERE (disabled OR quiet) AND id_agente NOT IN \
        (SELECT id_agent FROM tplanned_downtime_agents a JOIN tplanned_downtime d ON d.id=a.id_downtime WHERE d.executed)";
    let imported = world.db.rows("SELECT name FROM tagent WHERE disabled OR quiet").await.unwrap();
    assert_eq!(imported, source.db.rows(silenced).await.unwrap());
}
