//! The data directory of release 0.4.0 (4289058) opens with every row, the API's responses keep their fields, and
//! the commands their piped output.
//! That release made it from the directory of 0.3.0, by converting the samples to blocks and adding its new objects.

use super::{
    TIMEOUT, api_get, assert_checksums, assert_fields_remain, format_3, piped_output, restore_backup,
    run_sql, wait_for_window,
};
use crate::support::dev::DevCluster;
use serde_json::json;

/// Table, columns, condition, and the count and checksum of what the release added. The conditions exclude rows that are
/// added after a start.
const TABLE_CHECKSUMS: &[(&str, &str, &str, &str)] = &[
    (
        "tagent_data",
        "id_agent_module, utimestamp, data",
        "id_agent_module IN (113, 139) AND utimestamp BETWEEN 1799052692 AND 1799052731",
        "7 15220273814",
    ),
    ("tstatus_change", "id_agent_module, utimestamp, status", "utimestamp <= 1799052731", "242 520837819709"),
    ("tuser", "id_user, language", "1", "4 9760152436"),
    ("taudit", "id_audit, utimestamp, id_user, operation, summary", "id_audit <= 51", "48 106679701092"),
    (
        "tproblem_record",
        "id_agent_module, began, status, data, owner, note",
        "began <= 1799052731",
        "4 9590803596",
    ),
    ("tproblem_update", "id, id_agent_module, began, kind, author, note", "id = 1", "1 1281725068"),
    ("tstatus_page", "id_page, name, title, components, language", "1", "1 1952875568"),
    ("tstatus_page_update", "id_page, title, state, text, utimestamp", "1", "1 1714409835"),
    ("tshare_link", "id, token_hash, object_type, id_object, label, id_user", "1", "1 1826029819"),
    ("tpush_url", "id_agent_module, token_hash, token", "1", "1 4063707776"),
    ("tenrollment_token", "id, token_hash, id_group, max_uses, expires_at, tags", "1", "1 3589598662"),
    ("tagent_authority", "endpoint_bundle, pin, signing_key, ca_certificate", "1", "1 1447632496"),
    ("treport_schedule", "name, id_user, report, recipients, frequency, language", "1", "1 3691018382"),
    ("texport_target", "id, name, protocol, address, secret, paused", "1", "1 2832172627"),
];

fn assert_is_whole(dev: &DevCluster) {
    format_3::assert_is_whole(dev);
    assert_checksums(dev, TABLE_CHECKSUMS);
}

#[test]
fn released_backup_restores() {
    assert_is_whole(&restore_backup("4289058"));
}

#[test]
fn released_data_opens_and_responses_keep_their_fields() {
    let dev = DevCluster::from_release("4289058");
    dev.run(&["dev", "up", "--detach"]);
    assert_is_whole(&dev);
    assert_fields_remain(&dev, "releases/fields-4289058.txt");

    // The API combines both databases, and does not use the views that the checksums read.
    let samples = api_get(&dev, "/api/v1/modules/113/history?limit=10000&to=1799052731");
    assert_eq!(samples.as_array().unwrap().len(), 243);
    assert_eq!(samples[0], json!({"timestamp": 1799052730, "value": 3.25}));
    assert_eq!(samples[242], json!({"timestamp": 1793430239, "value": 45.0}));

    piped_output::assert_unchanged(&dev, "4289058");

    let layout = || run_sql(&dev, "gate", "SELECT value FROM elpis.tconfig WHERE token='sample_layout'");
    wait_for_window(&dev, "open");
    assert_eq!(layout(), "blocks", "the release can still use the samples");
    dev.run(&["update", "finish", "--yes"]);
    assert_eq!(layout(), "packed");
    assert_checksums(&dev, &TABLE_CHECKSUMS[..1]);

    dev.run(&["secret", "decrypt", "--yes"]);
    dev.wait_until("the export target's token is decrypted", TIMEOUT, || {
        run_sql(&dev, "gate", "SELECT secret FROM elpis.texport_target") == "fixture-export-token"
    });
}
