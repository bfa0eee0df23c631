//! The bulk statements of a batch.

use crate::db::bulk::Bulk;
#[cfg(feature = "testdb")]
use crate::db::events::EVENTS;
#[cfg(feature = "testdb")]
use crate::db::states::write::{COUNTS, STATES};

pub(super) const REPORTS: Bulk = Bulk {
    head: "INSERT INTO treport_done (report_key, utimestamp) VALUES ",
    row: "(?,?)",
    tail: "",
    idempotent: false,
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
pub(super) const CONTACTS: Bulk = Bulk {
    head: "INSERT INTO tagent_contact (id_agent, server_type, utimestamp, running_by, seen) VALUES ",
    row: "(?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE utimestamp=IF(VALUES(utimestamp)=0, utimestamp, VALUES(utimestamp)), \
        running_by=VALUES(running_by), seen=VALUES(seen)",
    idempotent: true,
};
pub(super) const CLEAR_FORCED: Bulk = Bulk {
    head: "UPDATE tagent_module SET flag=0 WHERE id_agent_module IN (",
    row: "?",
    tail: ")",
    idempotent: true,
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
    [TEXTS, BASES, STATES, CONTACTS, COUNTS, CLEAR_FORCED, EVENTS].iter().map(|b| b.sql(2)).collect()
}
