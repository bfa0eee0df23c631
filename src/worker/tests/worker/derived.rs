//! Tests of the `derived` job with a real data server: from reported values to statuses and notifications.

use crate::fake::{query_number, wait_until};
use crate::trap_rules::values;
use crate::{World, start_worker};
use elpis_derived::Kind;
use elpis_monitor::ModuleId;
use elpis_source_api::{DataServerClient, NamedValue, Route, data_server_socket_path};
use elpis_store::derived::SaveDerived;
use elpis_store::{DeleteModule, ModuleRow, PutChannel, PutRule};
use elpis_worker::jobs;
use std::time::Instant;

impl World {
    async fn send_values(&self, agent: &str, modules: &[(&str, &str, &str)]) {
        let route = Route::Local(data_server_socket_path(&self.daemon.socket));
        let mut client = DataServerClient::open(route, "test", "n5");
        let value = |&(module, module_type, value): &(&str, &str, &str)| NamedValue {
            module: module.into(),
            module_type: module_type.into(),
            value: value.into(),
        };
        client.report(agent, jiff::Timestamp::now().as_second(), modules.iter().map(value).collect());
        client.send();
        while client.backlog() > 0 {
            client.next_event().await;
        }
    }

    async fn derive(&self, kind: Kind, settings: &[(&str, &str)]) -> ModuleId {
        self.execute(&SaveDerived { kind, id: None, values: values(settings), expected_version: None })
            .await
            .unwrap()
    }

    /// Waits until a module's status, value and status text, separated by spaces, start with `expected`.
    async fn wait_for(&self, id: ModuleId, expected: &str) {
        wait_until(&format!("module {id} is {expected}"), async || {
            let ModuleRow { state, .. } = self.store.module(id).await.unwrap().unwrap();
            format!("{} {} {}", state.status.as_str(), state.data, state.last_error).starts_with(expected)
        })
        .await;
    }

    async fn module_id(&self, agent: &str, name: &str) -> ModuleId {
        let sql = format!(
            "SELECT m.id_agent_module+0 FROM tagent_module m JOIN tagent a USING (id_agent) WHERE a.name='{agent}' AND m.name='{name}'"
        );
        ModuleId(self.db.rows(&sql).await.unwrap()[0].parse().unwrap())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn derived_modules_follow_their_inputs_and_turn_unknown_without_the_job() {
    let jobs = jobs::all(None).into_iter().filter(|job| ["events", "derived"].contains(&job.name()));
    let world = start_worker(jobs.collect()).await;
    let _server = world.start_data_server();
    world
        .execute(&PutChannel { name: "Hook".into(), values: values(&[("to", "http://127.0.0.1:9/")]) })
        .await
        .unwrap();
    let rule = values(&[("modules", "Shop"), ("when", "critical"), ("tell", "Hook")]);
    world.execute(&PutRule { name: "Shop".into(), values: rule }).await.unwrap();
    world
        .send_values("web-1", &[("HTTP", "generic_proc", "1"), ("Requests", "", "30"), ("Disk", "", "70")])
        .await;
    world.send_values("web-2", &[("HTTP", "generic_proc", "1"), ("Requests", "", "10")]).await;
    let disk = world.module_id("web-1", "Disk").await;
    let history = format!(
        "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) \
         SELECT {disk}, UNIX_TIMESTAMP()-seq*300, 0, 70-seq*10/288 FROM seq_1_to_600"
    );
    world.db.execute(&history).await.unwrap();

    let members = ("members", "web-1/HTTP\nweb-2/http");
    let web = world.derive(Kind::Service, &[("name", "Web"), members, ("rule", "at least 1")]).await;
    let shop = world.derive(Kind::Service, &[("name", "Shop"), ("members", "Web"), ("interval", "3")]).await;
    let hosts = world.derive(Kind::Service, &[("name", "Hosts"), ("members", "web-2")]).await;
    let expression = ("expression", "100 * {web-1/Requests} / sum({WEB-*/requests})");
    let share = world.derive(Kind::Synthetic, &[("name", "Share"), expression, ("critical", "90..")]).await;
    let full =
        world.derive(Kind::Prediction, &[("name", "Full"), ("source", "web-1/Disk"), ("limit", "120")]).await;
    let new = world
        .derive(Kind::Prediction, &[("name", "New"), ("source", "web-1/Requests"), ("ahead", "1d")])
        .await;
    world.wait_for(shop, "normal 1.0").await;
    world.wait_for(hosts, "normal 1.0").await;
    world.wait_for(share, "normal 75.0").await;
    world.wait_for(full, "warning ").await;
    assert_eq!(world.store.module(full).await.unwrap().unwrap().state.last_error, "Reaches 120 in 5 days");
    world.wait_for(new, "unknown  Cannot be calculated: too little data").await;

    world.send_values("web-1", &[("HTTP", "generic_proc", "0"), ("Share", "", "1")]).await;
    assert_eq!(
        world.store.module(share).await.unwrap().unwrap().state.data,
        "75.00000",
        "a report has no effect"
    );
    world.wait_for(shop, "warning 1.00000 Root cause: HTTP on web-1 is critical").await;
    world.send_values("web-2", &[("HTTP", "generic_proc", "0"), ("Requests", "", "0")]).await;
    let started = Instant::now();
    world
        .wait_for(shop, "critical 0.00000 Root cause: HTTP on web-1 is critical; HTTP on web-2 is critical")
        .await;
    println!("a nested service followed its member after {:?}", started.elapsed());
    world.wait_for(hosts, "critical 0.00000 Root cause: web-2 is critical").await;
    world.wait_for(share, "critical 100.0").await;
    let notified =
        "SELECT COUNT(*) FROM tmessage WHERE kind='fired' AND news LIKE '%Root cause: HTTP on web-1%'";
    wait_until("the notification has the root cause", async || query_number(&world.db, notified).await == 1)
        .await;
    let contact = "SELECT last_contact FROM tagent WHERE name='services-unknown'";
    assert_eq!(query_number(&world.db, contact).await, 0, "a derived value is no report of the agent");

    world.execute(&DeleteModule(world.module_id("web-2", "HTTP").await)).await.unwrap();
    world.wait_for(web, "unknown 0.00000 Root cause: web-2/HTTP was deleted").await;
    world.send_values("web-1", &[("HTTP", "generic_proc", "1")]).await;
    world.wait_for(shop, "warning").await;
    world.daemon.change(|map, _| map.jobs.clear());
    world.wait_for(shop, "unknown 1.00000 No new value was calculated").await;
}
