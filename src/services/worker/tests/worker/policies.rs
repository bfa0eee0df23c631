//! Tests the `policies` job against Net-SNMP's agent.

use super::snmpd::Snmpd;
use super::{start_worker, wait_until};
use elpis_store::credentials::SaveCredential;
use elpis_store::policies::{Assignment, PolicySpec, RefreshPolicy, SavePolicy, Values};
use elpis_store::templates::SaveTemplate;
use elpis_store::{AddAgent, SaveMode};
use elpis_worker::jobs;

const TABLE: &str = "1.3.6.1.4.1.8072.9999.1";

fn values(list: &[(&str, &str)]) -> Values {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn device(names: &[&str]) -> String {
    let rows =
        (1..).zip(names).map(|(index, name)| format!("override .{TABLE}.1.{index} octet_str {name}\n"));
    format!("rocommunity hush 127.0.0.1\n{}", rows.collect::<String>())
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_follow_the_rows_of_a_device() {
    let snmpd = Snmpd::start(&device(&["a", "b"]));
    let jobs = jobs::all(None).into_iter().filter(|job| ["events", "policies"].contains(&job.name()));
    let world = start_worker(jobs.collect()).await;
    let credential = values(&[("secret", "hush"), ("targets", "127.0.0.1")]);
    world.execute(&SaveCredential::new("lab", credential, SaveMode::Add)).await.unwrap();
    let checks = "[{name: '{{row}}', check: 'snmp {{address}} 1.3.6.2'}]";
    let source = format!("name: Device\ntables: [{{name: Ports, name_column: {TABLE}.1, checks: {checks}}}]");
    world.execute(&SaveTemplate { source, ..SaveTemplate::default() }).await.unwrap();
    let variables = values(&[("snmp_community", "lab"), ("snmp_port", &snmpd.port.to_string())]);
    let templates = vec![Assignment { template: "Device".into(), variables }];
    let spec =
        PolicySpec { name: "All".into(), agent_patterns: "*".into(), templates, ..PolicySpec::default() };
    world.execute(&SavePolicy { spec, ..SavePolicy::default() }).await.unwrap();
    world
        .execute(&AddAgent { name: "switch".into(), values: values(&[("address", "127.0.0.1")]) })
        .await
        .unwrap();
    let modules = async || {
        world.db.rows("SELECT name, disabled FROM tagent_module ORDER BY id_agent_module").await.unwrap()
    };
    wait_until("the rows are added", async || modules().await == ["a|0", "b|0"]).await;

    let snmpd = snmpd.replace(&device(&["c", "a"]));
    world.execute(&RefreshPolicy("All".into())).await.unwrap();
    wait_until("one row is added and one retired", async || modules().await == ["a|0", "b|1", "c|0"]).await;

    // The credential no longer allows the device, so the walk fails and the missing row goes unnoticed.
    let _snmpd = snmpd.replace(&device(&["c"]));
    let narrowed =
        SaveCredential::new("lab", values(&[("secret", "hush"), ("targets", "127.0.0.2")]), SaveMode::Change);
    world.execute(&narrowed).await.unwrap();
    world.execute(&RefreshPolicy("All".into())).await.unwrap();
    let error = async || world.store.policy("All").await.unwrap().error;
    wait_until("the failed walk is shown", async || error().await.contains("Ports: cannot read the table"))
        .await;
    assert_eq!(modules().await, ["a|0", "b|1", "c|0"]);
    assert_eq!(world.db.columns_containing("hush").await.unwrap(), [""; 0]);
}
