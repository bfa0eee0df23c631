//! The data directory of release 0.3.0 (f762465) opens with every row, and the API's responses keep their fields.

use super::{
    TIMEOUT, assert_checksums, assert_fields_remain, check_conversion, checksum_query, restore_backup,
    run_sql,
};
use crate::support::dev::DevCluster;
use serde_json::{Deserializer, Value};

/// Table, columns, condition, and the count and checksum in the release's data. The conditions exclude rows that are
/// added after a start, the built-in agent, and samples that archiving may delete from the main database.
const TABLE_CHECKSUMS: &[(&str, &str, &str, &str)] = &[
    (
        "tagent",
        "id_agent, name, alias, address, id_group, `interval`, id_parent, cascade_protection",
        "id_agent <= 22 AND id_agent > 1",
        "21 48609695611",
    ),
    (
        "tagent_module",
        "id_agent_module, id_agent, id_type_module, name, min_warning, min_critical, ip_target",
        "id_agent_module <= 145 AND id_agent > 1",
        "106 240729551503",
    ),
    (
        "tagent_data",
        "id_agent_module, utimestamp, data",
        "utimestamp BETWEEN 1796022240 AND 1798614253",
        "2466 5318905525782",
    ),
    ("tagent_data_string", "id_agent_module, utimestamp, data", "utimestamp <= 1798614253", "20 37185706889"),
    (
        "tevent",
        "id_event, id_agent, id_agent_module, utimestamp, event_type, event",
        "id_event <= 31",
        "31 75918389199",
    ),
    ("tuser", "id_user, password, is_admin, disabled", "1", "4 9659964807"),
    ("tgroup", "id_group, name, parent, password", "1", "10 21602659829"),
    ("talert_actions", "id, name, target, service, secret, otherwise, disabled", "1", "3 2490475777"),
    ("talert_templates", "id, name, modules, type, time_threshold, tells, gather", "1", "1 672152637"),
    (
        "talert_compound_elements",
        "id_alert_compound, position, operation, id_agent_module",
        "1",
        "2 2901294662",
    ),
    ("tplanned_downtime", "id, name, agents, date_from, date_to, cron, length", "1", "1 2557159591"),
    ("tproblem", "id_agent_module, utimestamp, until, id_user, note", "1", "1 3391915691"),
    ("tmessage", "id, id_agent_module, id_alert_action, kind, reference, news", "id <= 6", "6 11018670091"),
    ("taudit", "id_audit, utimestamp, id_user, operation, summary", "id_audit <= 32", "32 68436055836"),
    ("tcredential", "id, name, secret, targets, id_group", "1", "1 2177379719"),
    ("tprofile", "name, permissions, requires_second_factor", "1", "1 2354126918"),
    ("tuser_profile", "id_user, role, id_group", "1", "1 477753226"),
    ("tapi_token", "id, token_hash, id_user, name, role_name, expires", "1", "1 1707657129"),
    ("tmib_file", "name, sha256, content", "1", "1 2897447258"),
    ("tplugin", "name, output, parameters, timeout, sha256", "1", "1 727769236"),
    ("tplugin_file", "sha256, content", "1", "1 3539468830"),
    ("tpolicy_template", "id, name, id_group, source", "1", "1 1762192360"),
    ("tpolicy", "id, name, id_group, definition, rules", "1", "1 4292768433"),
    ("tremote_target", "id, id_agent, protocol, host, port", "1", "1 3223556525"),
    ("tderived_module", "id_agent_module, definition", "1", "2 4336562557"),
    ("tgraph", "id_graph, name, id_group, period", "1", "1 502877806"),
    ("tgraph_source", "id_graph, position, id_agent_module", "1", "2 3452499669"),
    ("tdashboard", "id_dashboard, name, period, widgets", "1", "1 2425109855"),
    ("tlayout", "id_layout, name, width, height", "1", "1 3932645081"),
    ("tlayout_data", "id_layout, id_item, type, id_object, pos_x, pos_y", "1", "1 3879686949"),
    ("treport", "id_report, name, id_group, period", "1", "1 3730800158"),
    ("treport_content", "id_report, id_rc, type, options, source", "1", "1 2370748552"),
    ("tincidence", "id_incidence, title, priority, status, opened", "1", "1 3235322822"),
    ("tnote", "id_note, id_incidence, id_user, note", "1", "1 3625981924"),
    ("tattachment", "id_attachment, filename, sha256, content", "1", "1 1291220177"),
    ("ttrap", "id_trap, source, oid, variables", "1", "1 106528294"),
];

fn assert_archived_samples(dev: &DevCluster) {
    let archived = checksum_query("history", "tagent_data", TABLE_CHECKSUMS[2].1, "utimestamp < 1796022240");
    assert_eq!(run_sql(dev, "history/gate", &archived), "2420 5232217104502");
}

/// Asserts that both databases have the release's rows, and that the current version accepts its audit log.
pub(super) fn assert_is_whole(dev: &DevCluster) {
    assert_checksums(dev, TABLE_CHECKSUMS);
    dev.wait_for_json("the history database is reachable", TIMEOUT * 2, &["history", "status"], |status| {
        status["reachable"] == true
    });
    assert_archived_samples(dev);
    dev.wait_until("the audit log is verified", TIMEOUT * 3, || {
        let (is_verified, output) = dev.try_run(&["audit", "verify", "--json"]);
        // An error message may follow the result.
        let result = Deserializer::from_str(&output).into_iter::<Value>().find_map(Result::ok);
        assert!(is_verified || result.is_some_and(|result| result["state"] == "pending"), "{output}");
        is_verified
    });
}

#[test]
fn released_backup_restores() {
    assert_is_whole(&restore_backup("f762465"));
}

#[test]
fn released_data_opens_and_responses_keep_their_fields() {
    let dev = DevCluster::from_release("f762465");
    dev.run(&["dev", "up", "--detach"]);
    // The purge that starts a minute later would delete the trap once it is 30 days old.
    dev.wait_until("the retention of traps is extended", TIMEOUT, || {
        dev.try_run(&["trap", "settings", "set", "--retention-days", "3650"]).0
    });
    assert_is_whole(&dev);
    assert_fields_remain(&dev, "releases/fields-f762465.txt");
    // The server has this version's settings, with room for a full statement cache on every connection.
    assert_eq!(run_sql(&dev, "gate", "SELECT @@max_prepared_stmt_count > 200 * @@max_connections"), "1");

    // The current version can read what the release has encrypted.
    dev.run(&["secret", "decrypt", "--yes"]);
    dev.wait_until("the credential is decrypted", TIMEOUT, || {
        run_sql(&dev, "gate", "SELECT secret FROM elpis.tcredential") == "fixture-community"
    });

    check_conversion(&dev, TABLE_CHECKSUMS[2]);
    dev.run(&["job", "run", "history"]);
    dev.wait_until("the history database is converted", TIMEOUT * 2, || {
        let sql = |query| run_sql(&dev, "history/gate", query);
        sql("SELECT value FROM history.tconfig WHERE token='sample_layout'") == "packed"
            && sql("SELECT COUNT(*) FROM history.tsample_row") == "0"
    });
    assert_archived_samples(&dev);
}
