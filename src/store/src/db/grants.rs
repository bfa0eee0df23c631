//! Table privileges for each role: exactly those that its statements need. `tests/access.rs` runs each role's
//! statements under such an account, and revokes each privilege in turn to check that a statement then fails.

use crate::admin::database::accounts::DbRole;

/// Each table with the privileges of the data server, network server, worker and console, in that order: S =
/// select, I = insert, U = update, D = delete, P = manage partitions.
pub(crate) type TablePrivileges = &'static [(&'static str, [&'static str; 4])];

/// The privileges of all tables. Entities with their own module declare theirs beside their statements.
const ALL_PRIVILEGES: &[TablePrivileges] = &[
    TABLE_PRIVILEGES,
    crate::admin::access::PRIVILEGES,
    crate::collection::admission::PRIVILEGES,
    crate::collection::agent_config::PRIVILEGES,
    crate::monitoring::agent_contacts::PRIVILEGES,
    crate::collection::agent_files::PRIVILEGES,
    crate::admin::api_tokens::PRIVILEGES,
    crate::admin::audit_integrity::PRIVILEGES,
    crate::monitoring::availability::PRIVILEGES,
    crate::admin::credentials::PRIVILEGES,
    crate::collection::discovery::PRIVILEGES,
    crate::collection::enrollment::PRIVILEGES,
    crate::collection::export::PRIVILEGES,
    crate::admin::identity_providers::PRIVILEGES,
    crate::monitoring::incidents::PRIVILEGES,
    crate::admin::pinning::PRIVILEGES,
    crate::collection::mibs::PRIVILEGES,
    crate::monitoring::custom_fields::PRIVILEGES,
    crate::reporting::maps::PRIVILEGES,
    crate::admin::menu_links::PRIVILEGES,
    crate::admin::news::PRIVILEGES,
    crate::monitoring::saved_graphs::PRIVILEGES,
    crate::reporting::dashboards::PRIVILEGES,
    crate::monitoring::derived::PRIVILEGES,
    crate::reporting::reports::PRIVILEGES,
    crate::admin::plugins::PRIVILEGES,
    crate::collection::policies::PRIVILEGES,
    crate::remote::PRIVILEGES,
    crate::reporting::report_schedules::PRIVILEGES,
    crate::admin::storage::sample_counts::PRIVILEGES,
    crate::admin::secrets::PRIVILEGES,
    crate::reporting::share_links::PRIVILEGES,
    crate::admin::sign_in::PRIVILEGES,
    crate::admin::identity_providers::sso_requests::PRIVILEGES,
    crate::monitoring::traps::PRIVILEGES,
];

const TABLE_PRIVILEGES: TablePrivileges = &[
    ("_sqlx_migrations", ["", "", "", "S"]),
    ("cluster_fence", ["SIU", "SIU", "SIU", "SIU"]),
    ("tagent", ["SIU", "SU", "SIU", "SIUD"]),
    ("tagent_contact", ["SIU", "SIU", "SD", "SD"]),
    ("tagent_count", ["SIU", "SIU", "SUD", "SIUD"]),
    ("tagent_creation", ["SIUD", "", "", ""]),
    ("tagent_data", ["SIUD", "SIU", "SIDP", "S"]),
    ("tagent_data_inc", ["SIU", "SIU", "SD", "S"]),
    ("tagent_data_string", ["SIUD", "SIU", "SD", "S"]),
    ("tagent_info", ["SIU", "", "SD", "S"]),
    ("tagent_own", ["S", "", "SD", "SIU"]),
    ("tagent_module", ["SIU", "SU", "SD", "SIU"]),
    ("talert_action_intervals", ["S", "", "S", "SID"]),
    ("talert_action_limits", ["", "", "S", "SIUD"]),
    ("talert_actions", ["", "", "S", "SIUD"]),
    ("talert_compound", ["S", "", "", "SID"]),
    ("talert_compound_elements", ["S", "", "", "SID"]),
    ("talert_state", ["SIU", "", "SD", ""]),
    ("talert_template_fields", ["S", "", "S", "SID"]),
    ("talert_template_modules", ["SIU", "", "SD", "SIUD"]),
    ("talert_templates", ["S", "", "S", "SIUD"]),
    ("taudit", ["", "", "SID", "SIU"]),
    ("tchange", ["SI", "S", "SD", "SI"]),
    ("tconfig", ["S", "S", "S", "SIU"]),
    ("tconfig_os", ["", "", "", "S"]),
    ("tdelivery", ["", "", "S", "SIU"]),
    ("tevent", ["SIU", "SIU", "SID", "SIU"]),
    ("tevent_note", ["", "", "SD", "SI"]),
    ("tgroup", ["S", "", "S", "SIUD"]),
    ("tjob", ["", "", "SIU", "SU"]),
    ("tjob_memory", ["", "", "SIU", "S"]),
    ("tlimit_hit", ["SIUD", "", "S", ""]),
    ("tmessage", ["I", "", "SIUD", "SIU"]),
    ("tmodule_state", ["SIU", "SIU", "SD", "SIUD"]),
    ("ton_call_override", ["", "", "S", "SID"]),
    ("tplanned_downtime", ["S", "", "S", "SID"]),
    ("tproblem", ["SD", "", "SD", "SIUD"]),
    ("treport_crash", ["SID", "", "", ""]),
    ("treport_done", ["SID", "", "SD", ""]),
    ("trun_ledger", ["SI", "I", "SD", "S"]),
    ("trun_schedule", ["I", "", "SD", "SI"]),
    ("tserver", ["", "", "SIUD", "S"]),
    ("tserver_state", ["", "", "SIUD", "S"]),
    ("tsession", ["", "", "", "SIUD"]),
    ("tsync_agent", ["S", "", "SIUD", "S"]),
    ("tsync_remote", ["S", "", "S", "SIUD"]),
    ("tsync_state", ["S", "", "SIUD", "SU"]),
    ("tuser", ["", "", "", "SIU"]),
];

fn letters(role: DbRole) -> impl Iterator<Item = (&'static str, &'static str)> {
    let column = DbRole::ALL.into_iter().position(|one| one == role);
    ALL_PRIVILEGES
        .iter()
        .flat_map(|tables| tables.iter())
        .map(move |(table, letters)| {
            (*table, column.and_then(|index| letters.get(index)).copied().unwrap_or_default())
        })
        .filter(|(_, letters)| !letters.is_empty())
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
