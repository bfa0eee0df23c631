//! Importing checks.

use super::{Pandora, World, assert_settings, import, load};
use serde_json::{Value, json};

/// Creates a source with one agent. Each check has its server, its type and its columns, and is named by its position.
async fn source_with(world: &World, checks: Vec<(u8, u8, Value)>) -> Pandora {
    let source = Pandora::new(world).await;
    source.insert("tagente", json!([{ "id_agente": 1, "nombre": "host", "direccion": "192.0.2.1" }])).await;
    source
        .insert("tagent_custom_fields", json!([{ "id_field": 1, "name": "Key", "is_password_type": 1 }]))
        .await;
    source
        .insert("tagent_custom_data", json!([{ "id_field": 1, "id_agent": 1, "description": "planted" }]))
        .await;
    let rows = (1..).zip(checks).map(|(id, (server, module_type, mut row)): (u8, _)| {
        for (column, value) in [
            ("id_agente_modulo", id),
            ("id_agente", 1),
            ("id_modulo", server),
            ("id_tipo_modulo", module_type),
        ] {
            row[column] = json!(value);
        }
        row["nombre"] = json!(id.to_string());
        row
    });
    source.insert("tagente_modulo", rows.collect()).await;
    source
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checks_start_paused_with_the_columns_that_their_type_uses() {
    let world = World::start().await;
    let v3 = |level: &str| {
        json!({
            "tcp_send": "3", "snmp_oid": ".1.3.6.1.2.1.1.3.0", "snmp_community": "leftover", "plugin_user": "watch", "plugin_parameter": "SHA",
            "plugin_pass": "planted&amp;#x20;1", "custom_string_1": "AES", "custom_string_2": "planted 2", "custom_string_3": level,
        })
    };
    let checks = vec![
        (2, 6, json!({ "max_retries": 3, "snmp_community": "leftover", "disabled": 1 })),
        // The macro _peer_ is mx.example.
        (
            2,
            9,
            json!({ "ip_target": "_peer_", "module_macros": "eyJfcGVlcl8iOiJteC5leGFtcGxlIn0=", "tcp_port": 25,
            "tcp_send": "NOOP^M", "tcp_rcv": "^250", "max_timeout": 9999, "cron_interval": "* 9-17 * * *" }),
        ),
        (
            2,
            17,
            json!({ "tcp_send": "2", "snmp_oid": "sysName.0", "snmp_community": "_agentcustomfield_1_", "plugin_parameter": "MD5" }),
        ),
        (2, 15, v3("authPriv")),
        (2, 15, v3("noAuthNoPriv")),
        (
            7,
            31,
            json!({ "plugin_parameter": "task_begin&#x0d;&#x0a;get https://_address_/\ntask_end", "plugin_user": "Probe",
            "snmp_oid": "proxy.example:8080", "tcp_send": "kim", "tcp_rcv": "planted" }),
        ),
        (
            6,
            2,
            json!({ "snmp_oid": "SELECT Name, State FROM Win32_Service", "tcp_port": 1, "snmp_community": "Running",
            "plugin_user": "CORP&#92;kim", "plugin_pass": "planted" }),
        ),
        (2, 34, json!({ "tcp_send": "uptime" })),
        (2, 6, json!({ "ip_target": "_agentcustomfield_1_" })),
        (2, 6, json!({ "ip_target": "_agentcustomfield_2_" })),
        (2, 9, json!({ "tcp_port": 25, "tcp_send": "${credential:mail}" })),
        (7, 31, json!({ "plugin_parameter": "task_begin" })),
        (
            7,
            31,
            json!({ "plugin_parameter": "task_begin\nget ftp://kim:_agentcustomfield_1_@a.example/\ntask_end" }),
        ),
        (
            7,
            31,
            json!({ "plugin_parameter": "task_begin\nget http://a.example/\ncheck_string (_agentcustomfield_1_\ntask_end" }),
        ),
    ];
    let report = import(&world, &source_with(&world, checks).await).await;
    for (id, outcome, note) in [
        (1, "imported", ""),
        (2, "different", "timeout is not imported"),
        (2, "different", "runs at all times"),
        (3, "imported", ""),
        (4, "different", "auth_password was encoded several times"),
        (5, "imported", ""),
        (6, "different", "certificate"),
        (7, "different", "no WMI client"),
        (8, "skipped", "runs a command"),
        (9, "skipped", "hidden value"),
        (10, "skipped", "custom field that is empty"),
        (11, "skipped", "Elpis's credentials"),
        (12, "skipped", "no task_end"),
        (13, "skipped", "refuses its settings"),
        (14, "skipped", "hidden value"),
    ] {
        report.assert("module", id, outcome, note);
    }
    let host = load(&world, "host").await;
    for (name, expected) in [
        ("1", json!({ "target": "auto", "packets": "3", "community": "" })),
        (
            "2",
            json!({ "target": "mx.example", "port": "25", "send": "NOOP^M", "expect": "^250", "timeout": "0" }),
        ),
        ("3", json!({ "snmp_version": "2c", "oid": "1.3.6.1.2.1.1.5.0", "community": "planted" })),
        (
            "4",
            json!({ "auth_protocol": "sha", "auth_password": "planted 1", "priv_protocol": "aes128", "priv_password": "planted 2" }),
        ),
        ("5", json!({ "snmp_user": "watch", "auth_password": "", "priv_password": "", "community": "" })),
        (
            "6",
            json!({ "script": "task_begin\nget https://192.0.2.1/\ntask_end\nagent Probe", "proxy_user": "kim", "proxy_password": "planted" }),
        ),
        (
            "7",
            json!({ "wmi_column": "1", "wmi_filter": "Running", "plugin_user": "CORP/kim", "plugin_password": "planted" }),
        ),
    ] {
        assert_settings(&host, name, &expected);
    }
    assert!(host.modules.iter().all(|(module, _)| module.disabled && module.is_check()));
    let held = world.db.rows("SELECT source_id FROM timport_object WHERE held=1 ORDER BY 1").await.unwrap();
    assert_eq!(held, ["2", "3", "4", "5", "6", "7"]);
    assert_eq!(world.db.columns_containing("planted").await.unwrap(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_line_only_selects_a_plugin_that_elpis_has() {
    let world = World::start().await;
    let check = |plugin: u8, value: &str, hide: &str| {
        let macros = json!([{ "macro": "_field1_", "value": value, "hide": hide }]).to_string();
        (4, 2, json!({ "id_plugin": plugin, "macros": macros }))
    };
    let checks = vec![
        check(1, "-H _address_ -s &#039;a | b&#039;", ""),
        check(1, "-H x | head", ""),
        check(1, "planted", "1"),
        check(1, "-a kim:planted", ""),
        check(2, "7", ""),
        check(3, "/bin/true", ""),
        check(1, "--extra-opts=@options.ini", ""),
        check(1, "-H _address_2_", ""),
        check(4, "planted", ""),
        check(1, "-community planted", ""),
        check(5, "uptime", ""),
    ];
    let source = source_with(&world, checks).await;
    source.insert("tplugin", json!([
        { "id": 1, "name": "Web", "execute": "/opt/nagios/check_http", "parameters": "_field1_", "plugin_type": 1, "max_timeout": 9 },
        { "id": 2, "name": "Jobs", "execute": "bash&#x20;/opt/jobs.sh", "parameters": "-n _field1_" },
        { "id": 3, "name": "Wrapper", "execute": "/usr/lib/nagios/plugins/negate", "parameters": "_field1_" },
        { "id": 4, "name": "Login", "execute": "check_tcp", "parameters": "-s _field1_", "macros": r#"[{"macro":"_field1_","desc":"Password"}]"# },
        { "id": 5, "name": "Remote", "execute": "check_by_ssh", "parameters": "-H a -C _field1_" },
    ])).await;
    let report = source.import(&world).await;
    for (id, note) in [
        (2, "needs a shell"),
        (3, "contain a password"),
        (4, "option -a"),
        (5, "elpis plugin add jobs.sh"),
        (6, "negate is not built in"),
        (7, "must not read"),
        (9, "contain a password"),
        (10, "contain a password"),
    ] {
        report.assert("module", id, "skipped", note);
    }
    report.assert("module", 1, "imported", "");
    report.assert("module", 8, "different", "_address_2_, which is not translated");
    let scripts =
        ["jobs.sh", "check_by_ssh"].map(|name| json!({ "name": name, "script": "#!/bin/sh\necho 1\n" }));
    let plugins = json!({ "version": 1, "plugins": scripts });
    super::api(&world, "POST", "/config", plugins).await;
    source.import(&world).await.assert("plugin", 2, "imported", "");
    let host = load(&world, "host").await;
    assert_settings(
        &host,
        "1",
        &json!({ "plugin": "check_http", "plugin_arguments": "-H _address_ -s \"a | b\"", "timeout": "9" }),
    );
    assert_settings(
        &host,
        "5",
        &json!({ "plugin": "jobs.sh", "plugin_arguments": "-n 7", "disabled": "yes" }),
    );
    assert_settings(&host, "11", &json!({ "plugin_arguments": "-H a -C uptime" }));
    assert_eq!(world.db.columns_containing("planted").await.unwrap(), [""; 0]);
}
