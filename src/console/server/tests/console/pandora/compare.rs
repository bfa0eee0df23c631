//! Running beside Pandora FMS: the comparison and its page.

mod downtimes;
mod enable;
mod recorded;

use super::support::{Pandora, api};
use crate::accessibility::{check_page, load_axe};
use crate::downtimes::call;
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

async fn get(world: &World, path: &str) -> Value {
    api(world, "GET", path, Value::Null).await
}

/// Returns the values at some JSON pointers of each item, separated by `|`.
fn lines(list: &Value, pointers: &[&str]) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let line =
        |item: &Value| Vec::from_iter(pointers.iter().map(|at| text(item.pointer(at).unwrap()))).join("|");
    list.as_array().unwrap().iter().map(line).collect()
}

/// Returns a source whose agents have these names, and IDs from 1.
async fn source(world: &World, agents: &[&str]) -> Pandora {
    api(world, "PATCH", "/settings", json!({ "timezone": "UTC" })).await;
    let source = Pandora::new(world).await;
    source.insert("tgrupo", json!([{ "id_grupo": 20, "nombre": "Plant" }])).await;
    let agent = |(id, name): (u32, &&str)| json!({ "id_agente": id, "nombre": name, "alias": name, "id_grupo": 20, "direccion": "127.0.0.1", "disabled": 0 });
    source.insert("tagente", (1..).zip(agents).map(agent).collect()).await;
    source
        .db
        .execute("ALTER TABLE tagente_estado ADD IF NOT EXISTS current_interval INT DEFAULT 300")
        .await
        .unwrap();
    source
}

fn ping(id: u32, name: &str) -> Value {
    json!({ "id_agente_modulo": id, "id_agente": 1, "nombre": name, "id_modulo": 2, "id_tipo_modulo": 6 })
}

/// Assigns each module its own template, which sends mail. The alert and the template get the module's ID.
async fn add_alerts(source: &Pandora, alerts: &[(u32, &str)]) {
    source.insert("talert_commands", json!([{ "id": 1, "name": "eMail", "internal": 1 }])).await;
    let action = json!([{ "id": 1, "name": "Desk", "id_alert_command": 1, "field1": "desk@example.org" }]);
    source.insert("talert_actions", action).await;
    let template = |(id, name): &(u32, &str)| {
        json!({
            "id": id, "name": name, "type": "critical", "time_threshold": 3600, "max_alerts": 1, "priority": 4, "monday": 1,
            "id_alert_action": 1,
        })
    };
    source.insert("talert_templates", alerts.iter().map(template).collect()).await;
    let alert = |(id, _): &(u32, &str)| json!({ "id": id, "id_agent_module": id, "id_alert_template": id });
    source.insert("talert_template_modules", alerts.iter().map(alert).collect()).await;
}

/// Imports a source, and lets both systems run for three hours with every kind of result.
async fn run_side_by_side(world: &World) -> Pandora {
    let (source, now) = (source(world, &["orders-db", "kiosk-7"]).await, world.now());
    // The name, the unit, and the status, value and age in Pandora FMS and in Elpis.
    let modules = [
        ("CPU load", "%", (0, "41.00", 20), Some((0, "43.00000", 80))),
        ("Disk /var used", "%", (1, "91.00", 20), Some((2, "91.00000", 20))),
        ("Free memory", "MB", (0, "2048.00", 20), Some((0, "2.00000", 20))),
        ("Replication lag", "s", (0, "1.00", 20), None),
        ("=Sessions <b>", "", (0, "7.00", 5000), Some((0, "7.00000", 20))),
        ("Old backup", "", (0, "1.00", 5000), Some((0, "1.00000", 5000))),
        ("Removed", "", (0, "1.00", 20), Some((0, "1.00000", 20))),
        ("Paper", "", (0, "1.00", 20), None),
    ];
    let (mut rows, mut states) = (vec![ping(9, "Ping")], Vec::new());
    for (id, (name, unit, (status, value, age), _)) in (1..).zip(modules) {
        rows.push(json!({ "id_agente_modulo": id, "id_agente": 1 + id / 8, "nombre": name, "unit": unit }));
        states.push(
            json!({ "id_agente_modulo": id, "estado": status, "datos": value, "utimestamp": now - age }),
        );
    }
    source.insert("tagente_modulo", json!(rows)).await;
    source.insert("tagente_estado", json!(states)).await;
    add_alerts(&source, &[(1, "Busy"), (2, "Disk full"), (3, "Low memory"), (9, "Down")]).await;
    let event = |(id, age): (u32, i64)| {
        json!({
            "id_agente": 1, "id_agentmodule": id, "id_alert_am": id, "event_type": "alert_fired", "utimestamp": now - age,
            "evento": "Alert fired (Disk full) assigned to (Disk /var used)",
        })
    };
    source.insert("tevento", json!([(1, 4000), (2, 5000), (2, 1400), (9, 900)].map(event))).await;
    source.import(world).await;
    let copied = get(world, "/import/comparison").await;
    assert_eq!(
        (&copied["result"], &copied["module_counts"]["same"]),
        (&json!("incomplete"), &json!(0)),
        "{copied}"
    );

    let mut sql = format!(
        "UPDATE timport_object SET imported_at=imported_at-3*3600; \
         REPLACE INTO tagent_contact (id_agent, server_type, utimestamp, running_by, seen) \
         SELECT id_agent, 1, {now}, 'node-1', '' FROM tagent WHERE name='orders-db';"
    );
    for (name, (status, value, age)) in modules.iter().filter_map(|one| Some((one.0, one.3?))) {
        sql += &format!(
            "UPDATE tmodule_state s JOIN tagent_module m USING (id_agent_module) \
             SET s.status={status}, s.data='{value}', s.utimestamp={now}-{age}, s.last_error='' WHERE m.name='{name}';"
        );
    }
    for (module, rule, why, age) in [
        ("CPU load", "Busy", "the rule is on standby", 3900),
        ("Free memory", "Low memory", "the rule is on standby", 700),
        ("Disk /var used", "Disk full", "downtime", 1400),
    ] {
        sql += &format!(
            "INSERT INTO tevent (id_agent, id_agent_module, utimestamp, event_type, event) SELECT id_agent, id_agent_module, \
             {now}-{age}, 'alert_held', 'Alert ({rule}) of ({module}) was suppressed: {why}' FROM tagent_module WHERE name='{module}';"
        );
    }
    world.db.execute(&sql).await.unwrap();
    source.db.execute("DELETE FROM tagente_modulo WHERE nombre='Removed'").await.unwrap();
    source.insert("tagente_modulo", json!([ping(10, "Newer")])).await;
    source.insert("tevento", json!([event((10, 2000))])).await;
    source
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_differences_and_never_takes_copied_or_stale_data_for_agreement() {
    let world = World::start().await;
    assert_eq!(call(&world, "GET", "import/comparison", Value::Null).await.0, 404);
    let source = run_side_by_side(&world).await;
    let result = get(&world, "/import/comparison").await;
    assert_eq!(result["result"], "different");
    assert_eq!(
        lines(&result["modules"], &["/module", "/difference", "/pandora/status", "/elpis/status"]),
        [
            "Disk /var used|status|critical|warning",
            "Replication lag|only_pandora|normal|not_init",
            "Free memory|value|normal|normal",
            "=Sessions <b>|only_elpis|stale|normal",
        ]
    );
    assert_eq!(
        lines(&result["not_compared"], &["/reason", "/modules"]),
        ["paused|1", "not_reporting|1", "no_data|1", "not_imported|1", "deleted|1"]
    );
    assert_eq!(result["module_counts"], json!({ "same": 1, "different": 4, "not_compared": 5 }));
    assert_eq!(
        lines(&result["alerts"], &["/module", "/difference", "/pandora", "/elpis"]),
        ["Free memory|only_elpis|0|1", "Disk /var used|only_pandora|2|0", "Newer|only_pandora|1|0"]
    );
    assert_eq!(result["alert_counts"], json!({ "same": 1, "different": 3, "not_compared": 1 }));

    // Firings from before and after a rule was renamed belong to it.
    for rename in [
        "UPDATE talert_templates SET name='Loaded' WHERE name='Busy'",
        "UPDATE tevent SET event=REPLACE(event, '(Busy)', '(Loaded)')",
    ] {
        world.db.execute(rename).await.unwrap();
        assert_eq!(get(&world, "/import/comparison").await["alert_counts"], result["alert_counts"]);
    }

    let strict = get(&world, "/import/comparison?tolerance=1&from=-20m").await;
    assert_eq!(strict["module_counts"]["different"], 5);
    assert_eq!(lines(&strict["alerts"], &["/alert"]), ["Low memory"]);
    for query in ["tolerance=101", "from=-1h&to=-2h", "from=soon", "to=-2d"] {
        assert_eq!(
            call(&world, "GET", &format!("import/comparison?{query}"), Value::Null).await.0,
            400,
            "{query}"
        );
    }

    let set_error = async |error: &str| {
        world
            .db
            .execute(&format!("UPDATE tmodule_state SET last_error='{error}' WHERE data='43.00000'"))
            .await
            .unwrap();
    };
    set_error("out of range").await;
    let rejected =
        lines(&get(&world, "/import/comparison").await["modules"], &["/module", "/difference", "/error"]);
    assert_eq!(rejected[1], "CPU load|only_pandora|out of range");
    set_error("").await;

    let mut web = WebClient::signed_in(&world).await;
    assert!(!web.get("/import/compare").await.text.contains("CPU load"), "an earlier result is shown");
    let csv = web.get("/import/compare?format=csv").await.text;
    assert!(
        csv.lines().count() == 5 && csv.contains("\"'=Sessions <b>\"") && csv.contains(",2048.00,"),
        "{csv}"
    );
    // Sorting needs no source. Without one, the page still offers to enable what waits.
    source.db.execute("DROP USER reader@localhost").await.unwrap();
    assert!(web.get("/import/compare?sort=module").await.text.contains("=Sessions &lt;b&gt;"));
    let page = web.get("/import/compare").await.text;
    assert!(page.contains("The systems could not be compared") && page.contains("Enable rules"), "{page}");
    assert_eq!(call(&world, "GET", "import/comparison", Value::Null).await.0, 502);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_browser_is_led_from_the_start_page_to_enabling_everything() {
    let (driver, world, axe) = (Driver::start("import-comparison").await, World::start().await, load_axe());
    let _source = run_side_by_side(&world).await;
    let password = world.password().await;
    driver.goto(&format!("https://{}/", world.listen)).await;
    driver.sign_in(&password).await;
    driver.wait_text("Imported rules are on standby").await;
    for (name, link, text) in [
        ("modules", ".import-waiting a", "Replication lag"),
        ("alerts", "a[href$='show=alerts']", "2 firings"),
        ("gaps", "a[href$='show=gaps']", "kiosk-7"),
        ("enable", "a[href='/import/enable/checks']", "Enable 1 check"),
    ] {
        driver.click(link).await;
        driver.wait_text(text).await;
        for (width, height, theme) in [(390, 1900, "dark"), (1440, 1000, "light")] {
            driver.set_viewport(width, height).await;
            driver.set_color_scheme(theme).await;
            driver.screenshot(&format!("{width}-{name}")).await;
            assert_eq!(check_page(&driver, &axe, width, name).await, [""; 0]);
        }
    }
    driver.click("dialog button.main").await;
    driver.wait_text("Enabled 1 check. Still on standby, notifying nobody: 4 rules.").await;
    driver.click("a[href='/import/enable/rules']").await;
    driver.wait_in("dialog", "Enable 4 rules").await;
    driver.wait_in("dialog", "no report from 1 imported agent;").await;
    driver.click("dialog button.main").await;
    driver.wait_text("Enabled 4 rules. No email is sent until").await;
    driver.goto(&format!("https://{}/", world.listen)).await;
    driver.wait_in("h1", "problem").await;
    assert_eq!(driver.run("return document.querySelectorAll('.import-waiting').length").await, 0);
}
