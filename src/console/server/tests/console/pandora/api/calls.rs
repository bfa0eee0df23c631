//! The calls, on a small imported source.

use super::{DENIED, EVENT_OFFSET, PASSWORD, Script, start};
use crate::pandora::support::{Pandora, api, config, named};
use crate::push::start_data_server;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_source_api::{PushedContent, Reading};
use serde_json::{Value, json};

const MISSING: &str = "The Id does not exist in database.";
const UNAVAILABLE: &str = r#"name: "till" is not available; choose another name"#;
const ADDED: &str = "Successfully created items   ";
const WEEKENDS: &str = "set planned_downtimes_created&id=Weekend&other=Patching|||0|0|0|0|0|0|1|1|02:00:00|03:00:00|1|31|quiet|periodically|weekly";

/// Returns the console, an administrator's script, and the time of the last sample.
async fn imported() -> (World, Script, i64) {
    let world = start().await;
    let (source, now) = (Pandora::new(&world).await, world.now());
    let tables = json!({
        "tgrupo": [{ "id_grupo": 40, "nombre": "North" }, { "id_grupo": 41, "nombre": "South", "parent": 40 }],
        "tconfig_os": [{ "id_os": 1, "name": "Linux" }, { "id_os": 77, "name": "Till" }],
        "ttag": [{ "id_tag": 3, "name": "Night&#x20;shift" }],
        "tmodule_group": [{ "id_mg": 5, "name": "Uplinks" }],
        "tagente": [
            { "id_agente": 70, "nombre": "till", "alias": "Caf&eacute;&#x20;1/2", "id_grupo": 40, "id_os": 77, "comentarios": "a;b" },
            { "id_agente": 71, "nombre": "gate", "alias": "gate", "id_grupo": 41, "id_os": 1 },
        ],
        "tagente_modulo": [{ "id_agente_modulo": 500, "id_agente": 70, "nombre": "Open&#x20;orders" }],
        "tagente_estado": [{ "id_agente_modulo": 500, "datos": "7.5", "estado": 0, "utimestamp": now }],
        "tagente_datos": [
            { "id_agente_modulo": 500, "datos": 4, "utimestamp": now - 900 },
            { "id_agente_modulo": 500, "datos": 7.5, "utimestamp": now - 400 },
        ],
        "tevento": [{ "id_evento": 900, "id_agente": 70, "id_grupo": 40, "evento": "Drawer&#x20;open", "event_type": "system",
            "criticity": 4, "id_extra": "drawer", "utimestamp": now - 60 }],
        "tplanned_downtime": [{ "id": 6, "name": "Move", "type_execution": "once", "type_downtime": "quiet",
            "date_from": now + 600, "date_to": now + 1200 }],
        "tplanned_downtime_agents": [{ "id_downtime": 6, "id_agent": 70, "all_modules": 1 }],
    });
    for (table, rows) in tables.as_object().unwrap() {
        source.insert(table, rows.clone()).await;
    }
    source.import(&world).await;
    let script = Script::new(WebClient::open(&world).await, "kim");
    (world, script, now)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_have_the_imported_ids_and_formats() {
    let (world, mut script, now) = imported().await;
    script.expect(&[
        ("get all_agents&return_type=csv&other=|40||||,|1", "70,Café 1/2,,a b,Till,,till,0\n71,gate,,,Linux,,gate,5\n"),
        ("get all_agents&other=|40", "70;Caf&eacute;&#x20;1/2;;a;b;Till;;till;0"),
        ("get all_agents&other=77&return_type=json", r#"{"type":"array","data":[{"id_agente":"70","alias":"Caf\u00e9 1\/2","direccion":"","comentarios":"a;b","name":"Till","url_address":null,"nombre":"till","status":0}]}"#),
        ("get all_agents&other=||critical", "No agents retrieved."),
        ("get all_agents&other=|||||-----------------", "A separator has at most 16 bytes."),
        ("get all_agents&other=||no_modules", "This operation does not exist."),
        ("get tags&return_type=csv", "3;Night shift\n"),
        ("get module_groups", "5;Uplinks\n"),
        ("get agent_modules&other=70", "70;500;Open orders\n"),
        ("get agent_modules&other=1", MISSING),
        ("get module_id&id=70&other=open%20orders", "500\n"),
        ("get module_last_value&id=500&return_type=json", r#"{"type":"string","data":"7.50000"}"#),
        ("get module_last_value&id=18446744073709551615", MISSING),
        ("get module_last_value&id=x&other=error_value|none", "none"),
        ("get agent_module_name_last_value&id=TILL&id2=Open orders", "7.50000"),
        ("get agent_module_name_last_value_alias&id=Café 1/2&id2=Open orders", "7.50000"),
        ("get module_value_all_agents&id=Open orders", "70;Café 1/2;7.50000;till\n"),
        (&format!("get module_data&id=500&other=,|600||{now}"), &format!("{},4\n{},7.5\n{},7.5\n", now - 600, now - 400, now - 300)),
        ("get module_data&id=500&other=,|99000000", "The period has too many values. Request a shorter one."),
        ("get events&other=;|4|Café 1/2||||||3|drawer|||total|40||system", "1"),
        ("get events&other=;|4|gate||||||||||total", "0"),
    ]).await;
    let tree =
        script.call("get tree_agents&other=;||type_row,group_id,agent_id,module_data&return_type=csv").await;
    assert!(tree.starts_with("group;40;;\nagent;;70;\nmodule;;;7.50000\ngroup;41;;\nagent;;71;\n"), "{tree}");

    let fire = "UPDATE tagent SET last_contact=4000000000 WHERE name='till'; \
        INSERT INTO talert_templates (id, name, tells) VALUES (90, 'Orders', ''); \
        INSERT INTO talert_template_modules (id_agent, id_agent_module, id_alert_template, internal_counter, times_fired) \
        SELECT id_agent, id_agent_module, 90, 1, 1 FROM tagent_module WHERE name='Open orders'";
    world.db.execute(fire).await.unwrap();
    let fired = script.call("get all_agents&other=||alert_fired&return_type=csv").await;
    assert_eq!(fired, "70;Café 1/2;;a b;Till;;till;300\n");
    let tree = script
        .call(
            "get tree_agents&other=,||agent_comentary,agent_last_contant,module_plugin_pass&return_type=csv",
        )
        .await;
    assert!(tree.starts_with(",,\na;b,2096-10-02 07:06:40,\n,,\n"), "{tree}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_agents_checks_and_samples() {
    let (world, mut script, now) = imported().await;
    let group = script.create("set create_group&id=East&other=icon|40|New shops").await;
    let agent = script
        .create(&format!("set new_agent&other=kiosk|127.0.0.9|71|{group}|0|0|60|1|old|K1|0|0|Lobby|1"))
        .await;
    script.create("set new_agent&other=six|127.0.0.8|0|41|0|120|1|old||1|0|From 6.0").await;
    let check = script.create("set create_network_module&id=kiosk&other=Uptime|0|15|5|10|20||20|0||1|1||1161|private|.1.3.6.1.2.1.1.3.0|120|0.01").await;
    script
        .create("set create_network_module&id=kiosk&other=Ping|0|6|0|0|0||0|0||0|1|127.0.0.9|80|public")
        .await;
    script
        .expect(&[
            ("set new_agent&other=KIOSK||0|40|0|0|60|1|||1|0||1", "The agent name already exists in DB."),
            ("set create_network_module&id=kiosk&other=ping|0|6", "Could not be created the network module."),
            (&format!("get module_id&id={agent}&other=Uptime"), &format!("{check}\n")),
            ("set disable_module&id=kiosk&id2=Uptime", "Module disabled successfully."),
            ("set disable_module&id=kiosk&id2=Ping", "Module disabled successfully."),
            ("set enable_module&id=kiosk&id2=Ping", "Module enabled successfully."),
            (&format!("set enable_disable_agent&id={agent}&other=0"), "Disabled agent."),
        ])
        .await;
    let stored = config(&world).await;
    let kiosk = named(&stored["agents"], "kiosk");
    for (object, expected) in [
        (named(&stored["groups"], "East"), json!({ "parent": "North", "description": "New shops" })),
        (
            kiosk,
            json!({ "group": "East", "parent": "gate", "interval": 60, "os": "Linux", "mode": "fixed", "disabled": true }),
        ),
        (named(&stored["agents"], "six"), json!({ "interval": 120, "description": "From 6.0" })),
        (named(&kiosk["modules"], "Ping"), json!({ "disabled": null, "target": "127.0.0.9" })),
        (
            named(&kiosk["modules"], "Uptime"),
            json!({ "warning": "10..20", "critical": "20..", "values_in_a_row": "2", "port": 1161, "module_group": "Uplinks", "multiply_by": "0.01", "disabled": true }),
        ),
    ] {
        for (key, value) in expected.as_object().unwrap() {
            assert_eq!(object[key], *value, "{key} of {object}");
        }
    }

    let received = start_data_server(&world);
    let text = script.call(&format!("set module_data&id=500&other=12|{now}")).await;
    assert!(text.starts_with("XML file was generated successfully"), "{text}");
    let Reading::Pushed(pushed) = received.lock().unwrap().remove(0) else { panic!("no sample") };
    let PushedContent::Values(values) = &pushed.content else { panic!("no values") };
    assert_eq!(
        [&pushed.agent, &values[0].value.module, &values[0].value.value],
        ["till", "Open orders", "12"]
    );
    assert_eq!(values[0].time, Some(now));
    script
        .expect(&[
            ("set delete_agent&id=Café 1/2", MISSING),
            ("set delete_agent&id=till", "The agent was successfully deleted"),
            ("get module_last_value&id=500", MISSING),
        ])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_events_and_downtimes() {
    let (world, mut script, _) = imported().await;
    let text = script.call("set create_event&other=Drawer %7C shut|0|70|0|pos|going_unknown|2|500|||||First||cron||eyJhIjoxfQ==||drawer").await;
    let event: u64 = text.strip_prefix("Validated event.").expect(&text).parse().unwrap();
    script
        .expect(&[
            ("set validate_event_by_id&id=900", "Event already validated."),
            ("set validate_event_by_id&id=0", "Event does not exist."),
            (&format!("set add_event_comment&id={event}&other=Second"), "1"),
            (&format!("set validate_event_by_id&id={event}"), "Validated event."),
        ])
        .await;
    let text =
        script.call("get events&return_type=json&other=|||Open orders||pos|||1|||||||going_unknown").await;
    let listed = &serde_json::from_str::<Value>(&text).unwrap()["data"][0];
    assert_eq!(
        ["evento", "id_grupo", "source", "custom_data"].map(|key| &listed[key]),
        ["Drawer | shut", "40", "cron", r#"{"a":1}"#]
    );
    let notes = format!(
        "SELECT event_type, id_user, note FROM tevent JOIN tevent_note USING (id_event) WHERE id_event={} ORDER BY id_note",
        event - EVENT_OFFSET
    );
    assert_eq!(world.db.rows(&notes).await.unwrap(), ["system|kim|First", "system|kim|Second"]);
    script.create("set create_event&other=Hello|41||||||||||||||||||newcomer|1").await;
    assert_eq!(api(&world, "GET", "/agents/newcomer", Value::Null).await["group"], "South");

    let weekends = script.create(WEEKENDS).await;
    let once = script.create("set planned_downtimes_created&id=Once&other=|2070/01/01|2070/01/02|0||||||||23:00:00|01:00:00|||quiet|once").await;
    let downtimes =
        "SELECT name, agents, modules, cron, length FROM tplanned_downtime ORDER BY id LIMIT 9 OFFSET 1";
    assert!(world.db.rows(downtimes).await.unwrap().is_empty(), "a schedule alone suppresses nothing");
    let add = format!("set planned_downtimes_additem&id={weekends}&other=70|Open orders");
    script
        .expect(&[
            (WEEKENDS, "Each scheduled downtime must have a different name"),
            (&add, ADDED),
            (&add, ADDED),
            (
                &format!("set planned_downtimes_additem&id={once}&other=71;99"),
                &format!("{ADDED}These agents do not exist: 99"),
            ),
            ("set planned_downtimes_additem&id=6&other=71", ADDED),
        ])
        .await;
    assert_eq!(
        world.db.rows(downtimes).await.unwrap(),
        [
            r#"Weekend: Patching|exact:"till"|exact:"Open orders"|0 2 * * 0,6|3600"#,
            r#"Once|exact:"gate"|||7200"#,
            r#"Move|exact:"gate"|||600"#,
        ]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_stay_within_the_users_permissions_and_groups() {
    let (world, mut admin, _) = imported().await;
    api(
        &world,
        "POST",
        "/users",
        json!({ "name": "sam", "role": "admin", "group": "South", "password": PASSWORD }),
    )
    .await;
    let (mut script, foreign) =
        (Script::new(WebClient::open(&world).await, "sam"), admin.create(WEEKENDS).await);
    let own = script.create(WEEKENDS).await;
    script.create("set create_event&other=Mine|41|71||||||||||||||||drawer").await;
    script
        .expect(&[
            ("get groups&return_type=json", r#"{"type":"array","data":[[0,"All"],[41,"South"]]}"#),
            ("get tags", ""),
            ("get all_agents", "71;gate;;;Linux;;gate;5"),
            (
                "get tree_agents&return_type=csv_head&other=||type_row,group_parent,module_name",
                "type_row;group_parent;module_name\ngroup;0;\nagent;;\n",
            ),
            ("get events&other=|||||||||Drawer", ""),
            ("get events&other=|||||||||Drawer|||total", "0"),
            ("get events&other=|||||||||||||40", DENIED),
            ("get all_agents&other=|40|||||1", DENIED),
            ("get test", "OK,v7.0NG.776,PC240328"),
            ("get module_groups", "5;Uplinks\n"),
            ("get module_id&id=70&other=Open orders", DENIED),
            ("get agent_module_name_last_value&id=till&id2=Open orders", DENIED),
            ("get agent_module_name_last_value&id=TILL&id2=Open orders", DENIED),
            ("set add_event_comment&id=900&other=Text", "Event does not exist."),
            ("set create_event&other=Text|41||||||||||||||||||till|1", UNAVAILABLE),
            ("set create_event&other=Text|41|71|||||500", DENIED),
            ("set new_agent&other=child||70|41", DENIED),
            ("set new_agent&other=till||0|41|0|0|60|1|||1|0||1", UNAVAILABLE),
            ("set delete_agent&id=till", DENIED),
            ("set enable_disable_agent&id=70&other=0", DENIED),
            ("set enable_module&id=till&id2=Open orders", "The module could not be enabled."),
            ("set create_network_module&id=till&other=Ping|0|6", DENIED),
            ("set module_data&id=500&other=1|now", DENIED),
            (&WEEKENDS.replace("|||0|", "|||40|"), DENIED),
            ("get agent_modules&other=70", DENIED),
            ("get module_last_value&id=500", DENIED),
            ("get module_last_value&id=501", DENIED),
            ("get module_data&id=500&other=|60", DENIED),
            ("get agent_module_name_last_value_alias&id=Café 1/2&id2=Open orders", DENIED),
            (
                "get module_value_all_agents&id=Open orders",
                "Could not get the module value from all agents. Module name does not exist.",
            ),
            ("set validate_event_by_id&id=900", "Event does not exist."),
            ("set planned_downtimes_additem&id=6&other=71", DENIED),
            (&format!("set planned_downtimes_additem&id={foreign}&other=71"), DENIED),
            (
                &format!("set planned_downtimes_additem&id={own}&other=70"),
                "No agents to create scheduled downtime items",
            ),
            (&format!("set planned_downtimes_additem&id={own}&other=71"), ADDED),
        ])
        .await;

    let group = script.create("set create_group&id=Annex&other=icon|0").await;
    assert_eq!(named(&config(&world).await["groups"], "Annex")["parent"], "South");
    let agent =
        script.create(&format!("set new_agent&other=door|127.0.0.9|71|{group}|0|0|60|1|||1|0||1")).await;
    script.create("set create_network_module&id=door&other=Ping|0|6").await;
    script
        .expect(&[
            ("set disable_module&id=door&id2=Ping", "Module disabled successfully."),
            (&format!("set enable_disable_agent&id={agent}&other=0"), "Disabled agent."),
            ("set delete_agent&id=door", "The agent was successfully deleted"),
        ])
        .await;

    api(&world, "POST", "/users/sam/grant", json!({ "role": "viewer", "group": "North" })).await;
    let changes = [
        "set create_event&other=Text|40|0",
        "set create_event&other=Text|41|70",
        "set create_event&other=Text|0|0",
        "set validate_event_by_id&id=900",
        "set add_event_comment&id=900&other=Text",
        "set new_agent&other=new||0|40",
        "set delete_agent&id=till",
        "set enable_disable_agent&id=70&other=0",
        "set disable_module&id=till&id2=Open orders",
        "set create_group&id=West&other=icon|40",
        "set create_network_module&id=till&other=Ping|0|6",
        "set module_data&id=500&other=1|now",
        &format!("set planned_downtimes_additem&id={own}&other=70"),
    ];
    script.expect(&changes.map(|call| (call, DENIED))).await;
    let audit = api(&world, "GET", "/audit?user=sam", Value::Null).await;
    assert!((0..changes.len()).all(|index| audit[index]["refused"] == true), "{audit}");
}
