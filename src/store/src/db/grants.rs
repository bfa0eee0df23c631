//! Table privileges for each role: exactly those that its statements need. A test runs each role's
//! statements under such an account, and revokes each privilege in turn to check that a statement then fails.

use crate::DbRole::{Console, Data, Network, Worker};

/// The purpose of an account. Its privileges are those that the role's SQL statements need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DbRole {
    /// Data server.
    Data,
    /// Network server of version 0.1.0. Later versions do not use the database.
    Network,
    /// Worker, which runs cluster-wide jobs such as the purge.
    Worker,
    /// Console.
    Console,
}

impl DbRole {
    /// All roles.
    pub const ALL: [DbRole; 4] = [DbRole::Data, DbRole::Network, DbRole::Worker, DbRole::Console];
}

/// Tables, each with the privileges of the roles that use it: S = select, I = insert, U = update, D = delete, P = manage
/// partitions.
pub(crate) type Grants = &'static [(&'static str, &'static [(DbRole, &'static str)])];

/// The tables that no single entity owns.
pub(crate) const CORE_TABLES: Grants = &[
    ("_sqlx_migrations", &[(Console, "S")]),
    ("cluster_fence", &[(Data, "SIU"), (Network, "SIU"), (Worker, "SIU"), (Console, "SIU")]),
    ("tagent", &[(Data, "SIU"), (Network, "SU"), (Worker, "SIU"), (Console, "SIUD")]),
    ("tagent_contact", &[(Data, "SIU"), (Network, "SIU"), (Worker, "SD"), (Console, "SD")]),
    ("tagent_count", &[(Data, "SIU"), (Network, "SIU"), (Worker, "SUD"), (Console, "SIUD")]),
    ("tagent_creation", &[(Data, "SIUD")]),
    ("tagent_data", &[(Data, "SIUD"), (Network, "SIU"), (Worker, "SIUDP"), (Console, "S")]),
    ("tagent_data_inc", &[(Data, "SIU"), (Network, "SIU"), (Worker, "SD"), (Console, "S")]),
    ("tagent_data_string", &[(Data, "SIUD"), (Network, "SIU"), (Worker, "SD"), (Console, "S")]),
    ("tagent_info", &[(Data, "SIU"), (Worker, "SD"), (Console, "SI")]),
    ("tagent_own", &[(Data, "SI"), (Worker, "SD"), (Console, "SIU")]),
    ("tagent_module", &[(Data, "SIU"), (Network, "SU"), (Worker, "SD"), (Console, "SIU")]),
    ("talert_action_intervals", &[(Data, "S"), (Worker, "S"), (Console, "SID")]),
    ("talert_action_limits", &[(Worker, "S"), (Console, "SIUD")]),
    ("talert_actions", &[(Worker, "S"), (Console, "SIUD")]),
    ("talert_compound", &[(Data, "S"), (Console, "SID")]),
    ("talert_compound_elements", &[(Data, "S"), (Console, "SID")]),
    ("talert_state", &[(Data, "SIU"), (Worker, "SD")]),
    ("talert_template_fields", &[(Data, "S"), (Worker, "S"), (Console, "SID")]),
    ("talert_template_modules", &[(Data, "SIU"), (Worker, "SD"), (Console, "SIUD")]),
    ("talert_templates", &[(Data, "S"), (Worker, "S"), (Console, "SIUD")]),
    ("taudit", &[(Worker, "SID"), (Console, "SIU")]),
    ("tchange", &[(Data, "SI"), (Network, "S"), (Worker, "SD"), (Console, "SI")]),
    ("tconfig", &[(Data, "S"), (Network, "S"), (Worker, "S"), (Console, "SIU")]),
    ("tconfig_os", &[(Console, "S")]),
    ("tdelivery", &[(Worker, "S"), (Console, "SIU")]),
    ("tevent", &[(Data, "SIU"), (Network, "SIU"), (Worker, "SID"), (Console, "SIU")]),
    ("tevent_note", &[(Worker, "SD"), (Console, "SI")]),
    ("tgroup", &[(Data, "S"), (Worker, "S"), (Console, "SIUD")]),
    ("tjob", &[(Worker, "SIU"), (Console, "SU")]),
    ("tjob_memory", &[(Data, "S"), (Worker, "SIU"), (Console, "S")]),
    ("tlimit_hit", &[(Data, "SIUD"), (Worker, "S"), (Console, "S")]),
    ("tmessage", &[(Data, "I"), (Worker, "SIUD"), (Console, "SIU")]),
    ("tmodule_state", &[(Data, "SIU"), (Network, "SIU"), (Worker, "SD"), (Console, "SIUD")]),
    ("ton_call_override", &[(Worker, "S"), (Console, "SID")]),
    ("tplanned_downtime", &[(Data, "S"), (Worker, "SD"), (Console, "SIUD")]),
    ("tproblem", &[(Data, "SD"), (Worker, "SD"), (Console, "SIUD")]),
    ("treport_crash", &[(Data, "SID")]),
    ("treport_done", &[(Data, "SID"), (Worker, "SD")]),
    ("trun_ledger", &[(Data, "SI"), (Network, "I"), (Worker, "SD"), (Console, "S")]),
    ("trun_schedule", &[(Data, "I"), (Worker, "SD"), (Console, "SI")]),
    ("tsample_block", &[(Data, "SIUD"), (Network, "SIUD"), (Worker, "SIUDP"), (Console, "S")]),
    ("tsample_lock", &[(Data, "SIU"), (Network, "SIU"), (Worker, "SIU")]),
    ("tsample_log", &[(Data, "SIUD"), (Network, "SIUD"), (Worker, "SIUD"), (Console, "S")]),
    ("tsample_row", &[(Data, "SD"), (Network, "SD"), (Worker, "SIDP"), (Console, "S")]),
    ("tserver", &[(Worker, "SIUD"), (Console, "S")]),
    ("tserver_state", &[(Worker, "SIUD"), (Console, "S")]),
    ("tsession", &[(Console, "SIUD")]),
    ("tsync_agent", &[(Data, "S"), (Worker, "SIUD"), (Console, "S")]),
    ("tsync_remote", &[(Data, "S"), (Worker, "S"), (Console, "SIUD")]),
    ("tsync_state", &[(Data, "S"), (Worker, "SIUD"), (Console, "SU")]),
    ("tuser", &[(Console, "SIU")]),
];

fn letters(role: DbRole) -> impl Iterator<Item = (&'static str, &'static str)> {
    let tables = crate::registry::entities().flat_map(|entity| entity.grants);
    tables.filter_map(move |(table, roles)| Some((*table, roles.iter().find(|(one, _)| *one == role)?.1)))
}

fn sql_privileges(letter: char) -> &'static [&'static str] {
    match letter {
        'S' => &["SELECT"],
        'I' => &["INSERT"],
        'U' => &["UPDATE"],
        'D' => &["DELETE"],
        'P' => &["ALTER", "CREATE", "DROP"],
        _ => &[],
    }
}

/// Returns each table that the role uses, with its privileges as a comma-separated SQL list.
pub(crate) fn for_role(role: DbRole) -> impl Iterator<Item = (&'static str, String)> {
    letters(role).map(|(table, letters)| {
        let all: Vec<&str> = letters.chars().flat_map(sql_privileges).copied().collect();
        (table, all.join(", "))
    })
}

/// Returns the role's privileges as individual (table, privilege) pairs.
#[cfg(feature = "testdb")]
pub(crate) fn privileges(role: DbRole) -> Vec<(&'static str, &'static str)> {
    letters(role)
        .flat_map(|(table, letters)| {
            letters.chars().flat_map(sql_privileges).map(move |privilege| (table, *privilege))
        })
        .collect()
}
