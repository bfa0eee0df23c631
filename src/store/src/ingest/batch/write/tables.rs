//! The bulk statements of a batch.

use crate::db::bulk::Bulk;

pub(super) const REPORTS: Bulk = Bulk {
    head: "INSERT INTO treport_done (report_key, utimestamp) VALUES ",
    row: "(?,?)",
    tail: "",
    idempotent: false,
};
pub(super) const NUMBERS: Bulk = Bulk {
    head: "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE data=VALUES(data)",
    idempotent: true,
};
/// For samples that all have ordinal 0. Omits that column, because each placeholder costs server time.
pub(super) const NUMBERS_WITHOUT_ORDINAL: Bulk = Bulk {
    head: "INSERT INTO tagent_data (id_agent_module, utimestamp, data) VALUES ",
    row: "(?,?,?)",
    ..NUMBERS
};
pub(super) const TEXTS: Bulk = Bulk {
    head: "INSERT INTO tagent_data_string (id_agent_module, utimestamp, n, data) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE data=VALUES(data)",
    idempotent: true,
};
pub(super) const BASES: Bulk = Bulk {
    head: "INSERT INTO tagent_data_inc (id_agent_module, value, utimestamp) VALUES ",
    row: "(?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE value=VALUES(value), utimestamp=VALUES(utimestamp)",
    idempotent: true,
};
pub(super) const STATES: Bulk = Bulk {
    head: "INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, last_status, \
        last_known_status, status_changes, utimestamp, sample_utimestamp, last_execution_try, last_try, \
        current_interval, ff_start_utimestamp, ff_normal, ff_warning, ff_critical, last_status_change, \
        last_unknown_update, warning_count, last_error, last_slot) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE data=VALUES(data), status=VALUES(status), known_status=VALUES(known_status), \
        last_status=VALUES(last_status), last_known_status=VALUES(last_known_status), \
        status_changes=VALUES(status_changes), utimestamp=VALUES(utimestamp), \
        sample_utimestamp=VALUES(sample_utimestamp), last_execution_try=VALUES(last_execution_try), \
        last_try=VALUES(last_try), current_interval=VALUES(current_interval), \
        ff_start_utimestamp=VALUES(ff_start_utimestamp), ff_normal=VALUES(ff_normal), ff_warning=VALUES(ff_warning), \
        ff_critical=VALUES(ff_critical), last_status_change=VALUES(last_status_change), \
        last_unknown_update=VALUES(last_unknown_update), warning_count=VALUES(warning_count), \
        last_error=VALUES(last_error), last_slot=VALUES(last_slot)",
    idempotent: true,
};
pub(super) const CONTACTS: Bulk = Bulk {
    head: "INSERT INTO tagent_contact (id_agent, server_type, utimestamp, running_by, seen) VALUES ",
    row: "(?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE utimestamp=IF(VALUES(utimestamp)=0, utimestamp, VALUES(utimestamp)), \
        running_by=VALUES(running_by), seen=VALUES(seen)",
    idempotent: true,
};
pub(super) const COUNTS: Bulk = Bulk {
    head: "INSERT INTO tagent_count (id_agent, normal_count, critical_count, warning_count, unknown_count, \
        notinit_count, fired_count) VALUES ",
    row: "(?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE normal_count=normal_count+VALUES(normal_count), \
        critical_count=critical_count+VALUES(critical_count), warning_count=warning_count+VALUES(warning_count), \
        unknown_count=unknown_count+VALUES(unknown_count), notinit_count=notinit_count+VALUES(notinit_count), \
        fired_count=fired_count+VALUES(fired_count)",
    idempotent: false,
};
pub(super) const CLEAR_FORCED: Bulk = Bulk {
    head: "UPDATE tagent_module SET flag=0 WHERE id_agent_module IN (",
    row: "?",
    tail: ")",
    idempotent: true,
};
pub(super) const EVENTS: Bulk = Bulk {
    head: "INSERT INTO tevent (id_agent, id_agent_module, id_group, status, utimestamp, ack_utimestamp, event_type, \
        severity, event, data, module_status) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?)",
    tail: "",
    idempotent: false,
};

/// Returns one SQL text for each bulk statement, for the tests that prepare them all.
#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    let mut sql_texts = result_statements();
    sql_texts.push(REPORTS.sql(2));
    sql_texts
}

/// Returns the bulk statements that write check results.
#[cfg(feature = "testdb")]
pub(crate) fn result_statements() -> Vec<String> {
    [NUMBERS, NUMBERS_WITHOUT_ORDINAL, TEXTS, BASES, STATES, CONTACTS, COUNTS, CLEAR_FORCED, EVENTS]
        .iter()
        .map(|b| b.sql(2))
        .collect()
}

/// Returns the bulk statements that jobs use.
#[cfg(feature = "testdb")]
pub(crate) fn job_statements() -> Vec<String> {
    vec![EVENTS.sql(2)]
}

/// Returns the bulk statements that operator commands use.
#[cfg(feature = "testdb")]
pub(crate) fn operator_statements() -> Vec<String> {
    [STATES, COUNTS, EVENTS].iter().map(|b| b.sql(2)).collect()
}
