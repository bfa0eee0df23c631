//! Lists every SQL statement by the database role that runs it, so that tests can prepare each one against a
//! migrated database with that role's privileges.

use crate::DbRole;

/// Returns the name and SQL text of every statement in the crate.
pub(crate) fn all() -> Vec<(String, String)> {
    let mut all: Vec<_> = DbRole::ALL.into_iter().flat_map(for_role).collect();
    all.sort();
    all.dedup();
    all
}

/// Returns the statements that a role executes.
pub(crate) fn for_role(role: DbRole) -> Vec<(String, String)> {
    use crate::{
        agent_info, agent_overrides, alerts, audit, batch::write, certificates, changes, command, create,
        diagnostics, downgrade, downsample, fence, history, intake, jobs, load, module_events, purge, read,
        retention, revision, run_history, samples, self_monitoring, server_list, storage, users,
    };
    // Network servers of version 0.1.0, which still run during an update, write check results. They need none
    // of the statements that only reports require.
    let is_report_only = |name: &str| matches!(name, "RESCHEDULE" | "RECORD_CHANGES" | "MODULES");
    let results: Vec<_> =
        write::STATEMENTS.iter().copied().filter(|(name, _)| !is_report_only(name)).collect();
    type Texts<'a> = Vec<&'a [(&'a str, &'a str)]>;
    let (fixed, built): (Texts<'_>, Vec<Vec<String>>) = match role {
        DbRole::Data => (
            vec![
                write::STATEMENTS,
                changes::STATEMENTS,
                create::STATEMENTS,
                fence::STATEMENTS,
                intake::STATEMENTS,
                downgrade::STATEMENTS,
                &[("GROUPS", read::GROUPS), ("RECORDED", run_history::FLUSH_EXISTS)],
                alerts::test_sql::CASCADE,
                alerts::test_sql::COMPOUND,
                alerts::test_sql::RULES,
            ],
            vec![
                alerts::test_sql::for_results(),
                write::sql_texts(),
                load::sql_texts(),
                load::report_statements(),
                intake::sql_texts(),
                create::sql_texts(),
            ],
        ),
        DbRole::Network => (
            vec![&results, changes::STATEMENTS, fence::STATEMENTS],
            vec![write::result_statements(), load::sql_texts()],
        ),
        DbRole::Worker => (
            vec![
                fence::STATEMENTS,
                jobs::STATEMENTS,
                revision::STATEMENTS,
                purge::STATEMENTS,
                purge::module_ranges::STATEMENTS,
                purge::deleted_modules::STATEMENTS,
                purge::manual::job::STATEMENTS,
                downsample::STATEMENTS,
                &[
                    ("CHOSEN", downsample::READ_SETTINGS),
                    ("MONTHS", purge::MONTHS),
                    ("LIMITS", retention::READ_RETENTION),
                    ("DELIVERY", command::READ_DELIVERY),
                    ("HEARTBEATS", command::HEARTBEATS),
                    ("COUNT_RESTORED", command::COUNT_RESTORED),
                    ("NOTIFICATION_ORIGINS", command::NOTIFICATION_ORIGINS),
                    ("HISTORY_SETTINGS", command::READ_HISTORY_SETTINGS),
                    ("HISTORY_PASSWORD", command::READ_HISTORY_PASSWORD),
                ],
                alerts::test_sql::OUTBOX,
                &[("CHANNEL_OWNERS", crate::owner::CHANNEL_OWNERS)],
                alerts::overrides::STATEMENTS,
                alerts::test_sql::RESOLVES,
                alerts::test_sql::RULES,
                self_monitoring::STATEMENTS,
                &[("READ_SUMMARY", crate::encryption_report::READ_SUMMARY)],
                crate::sync::STATEMENTS,
                &[("LIMIT_HITS", intake::LIMIT_HITS)],
                server_list::STATEMENTS,
            ],
            vec![
                write::job_statements(),
                history::test_statements(),
                downsample::sql_texts(),
                purge::sql_texts(),
                alerts::test_sql::for_notifications(),
                server_list::sql_texts(),
            ],
        ),
        DbRole::Console => (
            [
                command::STATEMENTS,
                &[
                    users::STATEMENTS,
                    alerts::overrides::STATEMENTS,
                    alerts::test_sql::MESSAGES,
                    alerts::test_sql::RULES,
                    alerts::test_sql::COMPOUND,
                    &[("CHOSEN", downsample::READ_SETTINGS)],
                    downsample::SETTINGS_STATEMENTS,
                    &[("READ_PROGRESS", downsample::READ_PROGRESS)],
                    &[
                        ("SELECTED_MODULES", purge::manual::job::SELECTED_MODULES),
                        ("SELECTED_AGENTS", purge::manual::job::SELECTED_AGENTS),
                    ],
                    &[
                        ("RAISE", alerts::BUMP_REVISION),
                        ("WAYS", alerts::CHANNELS),
                        ("LIMITS", alerts::CHANNEL_LIMITS),
                    ],
                    audit::STATEMENTS,
                    audit::erase::STATEMENTS,
                    audit::values::STATEMENTS,
                    certificates::STATEMENTS,
                    &[("RESCHEDULE", write::RESCHEDULE)],
                    create::STATEMENTS,
                    diagnostics::STATEMENTS,
                    crate::encryption_report::STATEMENTS,
                    fence::STATEMENTS,
                    module_events::STATEMENTS,
                    crate::agent_graphs::STATEMENTS,
                    crate::unknown_periods::STATEMENTS,
                    history::READ_STATEMENTS,
                    agent_info::STATEMENTS,
                    &[("JOBS", jobs::ALL_JOBS)],
                    retention::STATEMENTS,
                    revision::STATEMENTS,
                    run_history::STATEMENTS,
                    agent_overrides::STATEMENTS,
                    purge::manual::STATEMENTS,
                    samples::STATEMENTS,
                    read::EVENT_STATEMENTS,
                    read::MODULE_ALERT_STATEMENTS,
                    read::PROBLEM_STATEMENTS,
                    read::problems::collect::STATEMENTS,
                    read::problems::deliveries::STATEMENTS,
                    read::setup::STATEMENTS,
                    read::STATEMENTS,
                    read::agent_list::STATEMENTS,
                    read::module_list::STATEMENTS,
                    read::module_names::STATEMENTS,
                    changes::STATEMENTS,
                    read::suggestions::STATEMENTS,
                    crate::scoped::monitoring::STATEMENTS,
                    &[
                        ("SERVERS", server_list::SERVERS),
                        ("SERVER_STATES", server_list::SERVER_STATES),
                        ("OTHER_MODULES", self_monitoring::OTHER_MODULES),
                    ],
                    storage::STATEMENTS,
                    &[("SYNC_REMOTES", crate::sync::REMOTES)],
                    alerts::test_sql::CASCADE,
                    alerts::test_sql::NOTIFICATION_LOG,
                    alerts::scope_coverage::STATEMENTS,
                ],
            ]
            .concat(),
            vec![
                create::sql_texts(),
                read::sql_texts(),
                write::operator_statements(),
                alerts::test_sql::for_operators(),
                command::test_statements(),
                agent_overrides::operator_statements(),
            ],
        ),
    };
    let fixed = fixed.into_iter().flatten().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned()));
    let built = built.into_iter().flatten().map(|sql| (sql.chars().take(60).collect(), sql));
    let entities = [
        crate::access::statements_for,
        crate::admission::statements_for,
        crate::agent_config::statements_for,
        crate::agent_contacts::statements_for,
        crate::agent_files::statements_for,
        crate::agent_review::statements_for,
        crate::api_tokens::statements_for,
        crate::audit::chain::statements_for,
        crate::availability::statements_for,
        crate::credentials::statements_for,
        crate::custom_fields::statements_for,
        crate::discovery::statements_for,
        crate::enrollment::statements_for,
        crate::export::statements_for,
        crate::identity_providers::statements_for,
        crate::incidents::statements_for,
        crate::pinning::statements_for,
        crate::mibs::statements_for,
        crate::maps::statements_for,
        crate::menu_links::statements_for,
        crate::news::statements_for,
        crate::sample_counts::statements_for,
        crate::saved_graphs::statements_for,
        crate::dashboards::statements_for,
        crate::derived::statements_for,
        crate::reporting::statements_for,
        crate::reports::statements_for,
        crate::plugins::statements_for,
        crate::policies::statements_for,
        crate::remote::statements_for,
        crate::report_schedules::statements_for,
        crate::secrets::statements_for,
        crate::share_links::statements_for,
        crate::sign_in::statements_for,
        crate::sso_requests::statements_for,
        crate::traps::statements_for,
    ];
    fixed.chain(built).chain(entities.into_iter().flat_map(|statements_for| statements_for(role))).collect()
}
