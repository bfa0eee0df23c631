//! The registry of SQL statements. Every statement is named and listed, so that a test can prepare them all
//! against a migrated database.

#[cfg(feature = "testdb")]
use crate::AccessRole;

/// Defines SQL constants, and a `STATEMENTS` list of all those in the file.
macro_rules! statements {
    ($($(#[$doc:meta])* $name:ident = $sql:expr;)*) => {
        $($(#[$doc])* pub(crate) const $name: &str = $sql;)*
        #[cfg(feature = "testdb")]
        pub(crate) const STATEMENTS: &[(&str, &str)] = &[$((stringify!($name), $sql)),*];
    };
}
pub(crate) use statements;

/// Returns the name and SQL text of every statement in the crate.
#[cfg(feature = "testdb")]
pub(crate) fn all() -> Vec<(String, String)> {
    let mut all: Vec<_> = AccessRole::ALL.into_iter().flat_map(of_role).collect();
    all.sort();
    all.dedup();
    all
}

/// Returns the statements that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn of_role(role: AccessRole) -> Vec<(String, String)> {
    use crate::{
        agent_info, agent_overrides, alerts, audit, batch::write, certificates, changes, command, compact,
        create, diagnostics, downgrade, fence, history, intake, jobs, load, module_events, purge, read,
        retention, run_history, samples, self_monitoring, server, storage, users,
    };
    // Network servers of version 0.1.0, which still run during an update, write check results. They need none
    // of the statements that only reports require.
    let from_files = |name: &str| matches!(name, "RESCHEDULE" | "RECORD_CHANGES" | "MODULES");
    let results: Vec<_> = write::STATEMENTS.iter().copied().filter(|(name, _)| !from_files(name)).collect();
    type Texts<'a> = Vec<&'a [(&'a str, &'a str)]>;
    let (fixed, built): (Texts<'_>, Vec<Vec<String>>) = match role {
        AccessRole::Data => (
            vec![
                write::STATEMENTS,
                changes::STATEMENTS,
                create::STATEMENTS,
                fence::STATEMENTS,
                intake::STATEMENTS,
                downgrade::STATEMENTS,
                &[("GROUPS", read::GROUPS), ("RECORDED", run_history::RECORDED)],
                alerts::texts::CASCADE,
                alerts::texts::COMPOUND,
                alerts::texts::RULES,
            ],
            vec![
                alerts::texts::of_results(),
                write::texts(),
                load::texts(),
                load::texts_of_files(),
                intake::texts(),
                create::texts(),
            ],
        ),
        AccessRole::Network => (
            vec![&results, changes::STATEMENTS, fence::STATEMENTS],
            vec![write::texts_of_results(), load::texts()],
        ),
        AccessRole::Worker => (
            vec![
                fence::STATEMENTS,
                jobs::STATEMENTS,
                purge::STATEMENTS,
                purge::manual::job::STATEMENTS,
                compact::STATEMENTS,
                &[
                    ("CHOSEN", compact::CHOSEN),
                    ("MONTHS", purge::MONTHS),
                    ("LIMITS", retention::LIMITS),
                    ("DELIVERY", command::READ_DELIVERY),
                    ("HEARTBEAT_IS_PAUSED", command::HEARTBEAT_IS_PAUSED),
                    ("COUNT_RESTORED", command::COUNT_RESTORED),
                    ("NOTIFICATION_ORIGINS", command::NOTIFICATION_ORIGINS),
                    ("HISTORY_SETTINGS", command::HISTORY_SETTINGS),
                    ("HISTORY_PASSWORD", command::HISTORY_PASSWORD),
                ],
                alerts::texts::OUTBOX,
                alerts::texts::RESOLVES,
                alerts::texts::RULES,
                self_monitoring::STATEMENTS,
                &[("LIMIT_HITS", intake::LIMIT_HITS)],
                server::STATEMENTS,
            ],
            vec![
                write::texts_of_jobs(),
                history::texts(),
                compact::texts(),
                alerts::texts::of_letters(),
                server::texts(),
            ],
        ),
        AccessRole::Console => (
            [
                command::STATEMENTS,
                &[
                    users::STATEMENTS,
                    alerts::texts::MESSAGES,
                    alerts::texts::RULES,
                    alerts::texts::COMPOUND,
                    &[("CHOSEN", compact::CHOSEN)],
                    compact::OF_SETTINGS,
                    &[("RAISE", alerts::RAISE), ("WAYS", alerts::WAYS), ("LIMITS", alerts::LIMITS)],
                    audit::STATEMENTS,
                    certificates::STATEMENTS,
                    &[("RESCHEDULE", write::RESCHEDULE)],
                    create::STATEMENTS,
                    diagnostics::STATEMENTS,
                    fence::STATEMENTS,
                    module_events::STATEMENTS,
                    history::OF_READERS,
                    agent_info::STATEMENTS,
                    &[("JOBS", jobs::ALL)],
                    retention::STATEMENTS,
                    run_history::STATEMENTS,
                    agent_overrides::STATEMENTS,
                    purge::manual::STATEMENTS,
                    samples::STATEMENTS,
                    read::OF_EVENTS,
                    read::OF_MODULE_ALERTS,
                    read::OF_PROBLEMS,
                    read::STATEMENTS,
                    &[
                        ("SERVERS", server::SERVERS),
                        ("SERVER_STATES", server::SERVER_STATES),
                        ("OTHER_MODULES", self_monitoring::OTHER_MODULES),
                    ],
                    storage::STATEMENTS,
                ],
            ]
            .concat(),
            vec![
                create::texts(),
                read::texts(),
                write::texts_of_operators(),
                alerts::texts::of_operators(),
                command::texts(),
                agent_overrides::texts_of_operators(),
            ],
        ),
    };
    let fixed = fixed.into_iter().flatten().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned()));
    fixed.chain(built.into_iter().flatten().map(|sql| (sql.chars().take(60).collect(), sql))).collect()
}
