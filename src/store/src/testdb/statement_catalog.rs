//! Lists every SQL statement by the database role that runs it, so that tests can prepare each one against a
//! migrated database with that role's privileges.

use crate::DbRole;
use crate::admin::database::diagnostics;
use crate::admin::retention::{self, downsample, purge};
use crate::admin::{history, jobs, storage, users};
use crate::collection::run_history;
use crate::db::{agent_overrides, audit, changes, command, fence, revision};
use crate::ingest::batch::write;
use crate::ingest::{downgrade, intake, load};
use crate::monitoring::agents::create;
use crate::monitoring::graphs::{module_events, samples};
use crate::monitoring::{alerts, self_monitoring};

/// Returns the name and SQL text of every statement in the crate.
pub(crate) fn all() -> Vec<(String, String)> {
    let mut all: Vec<_> = DbRole::ALL.into_iter().flat_map(for_role).collect();
    all.sort();
    all.dedup();
    all
}

/// Returns the statements that a role executes.
pub(crate) fn for_role(role: DbRole) -> Vec<(String, String)> {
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
                &[("GROUPS", crate::monitoring::queries::GROUPS), ("RECORDED", run_history::FLUSH_EXISTS)],
                alerts::cascade::STATEMENTS,
                alerts::compound::STATEMENTS,
                alerts::rules::STATEMENTS,
            ],
            vec![
                alerts::state::for_results(),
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
                    ("DELIVERY", crate::monitoring::alerts::delivery::READ_DELIVERY),
                    ("HEARTBEATS", crate::recovery::restore::HEARTBEATS),
                    ("COUNT_RESTORED", crate::recovery::restore::COUNT_RESTORED),
                    ("NOTIFICATION_ORIGINS", crate::recovery::restore::NOTIFICATION_ORIGINS),
                    ("HISTORY_SETTINGS", crate::admin::history::settings::READ_HISTORY_SETTINGS),
                    ("HISTORY_PASSWORD", crate::admin::history::settings::READ_HISTORY_PASSWORD),
                ],
                alerts::outbox::STATEMENTS,
                &[("CHANNEL_OWNERS", crate::db::owner::CHANNEL_OWNERS)],
                crate::monitoring::on_call::overrides::STATEMENTS,
                alerts::resolves::STATEMENTS,
                alerts::rules::STATEMENTS,
                self_monitoring::STATEMENTS,
                &[("READ_SUMMARY", crate::admin::secrets::report::READ_SUMMARY)],
                crate::collection::sync::STATEMENTS,
                &[("LIMIT_HITS", intake::LIMIT_HITS)],
                crate::admin::servers::STATEMENTS,
            ],
            vec![
                write::job_statements(),
                history::test_statements(),
                downsample::sql_texts(),
                purge::sql_texts(),
                vec![alerts::sparklines::samples_sql()],
                crate::admin::servers::sql_texts(),
            ],
        ),
        DbRole::Console => (
            [
                &[
                    command::agent_scope::STATEMENTS,
                    crate::monitoring::agents::commands::STATEMENTS,
                    crate::db::owner::STATEMENTS,
                    crate::admin::audit_integrity::stream_settings::STATEMENTS,
                    crate::collection::checks::STATEMENTS,
                    crate::monitoring::alerts::compound::commands::STATEMENTS,
                    crate::config::STATEMENTS,
                    crate::config::by_name::STATEMENTS,
                    crate::config::read::STATEMENTS,
                    crate::monitoring::alerts::delivery::STATEMENTS,
                    crate::monitoring::downtimes::STATEMENTS,
                    crate::monitoring::downtimes::EDIT_STATEMENTS,
                    crate::monitoring::on_call::commands::STATEMENTS,
                    crate::monitoring::events::commands::STATEMENTS,
                    crate::collection::export::commands::STATEMENTS,
                    crate::admin::settings::STATEMENTS,
                    crate::collection::sync::commands::STATEMENTS,
                    crate::admin::groups::STATEMENTS,
                    crate::admin::history::settings::STATEMENTS,
                    crate::admin::jobs::commands::STATEMENTS,
                    crate::monitoring::problems::ack_link::STATEMENTS,
                    crate::monitoring::notifications::commands::STATEMENTS,
                    crate::monitoring::module_alerts::commands::STATEMENTS,
                    crate::monitoring::modules::commands::STATEMENTS,
                    command::lookup::STATEMENTS,
                    crate::monitoring::problems::commands::STATEMENTS,
                    crate::monitoring::agents::delete::STATEMENTS,
                    crate::recovery::restore::STATEMENTS,
                    crate::monitoring::alerts::rules::commands::STATEMENTS,
                    crate::monitoring::undo::STATEMENTS,
                    crate::admin::users::commands::STATEMENTS,
                    crate::monitoring::alerts::channels::STATEMENTS,
                ][..],
                &[
                    users::STATEMENTS,
                    crate::monitoring::on_call::overrides::STATEMENTS,
                    crate::monitoring::notifications::STATEMENTS,
                    alerts::rules::STATEMENTS,
                    alerts::compound::STATEMENTS,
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
                    crate::admin::certificate::STATEMENTS,
                    &[("RESCHEDULE", write::RESCHEDULE)],
                    create::STATEMENTS,
                    diagnostics::STATEMENTS,
                    crate::admin::secrets::report::STATEMENTS,
                    fence::STATEMENTS,
                    module_events::STATEMENTS,
                    crate::monitoring::graphs::agent_graphs::STATEMENTS,
                    crate::monitoring::graphs::unknown_periods::STATEMENTS,
                    history::READ_STATEMENTS,
                    crate::monitoring::agents::info::STATEMENTS,
                    &[("JOBS", jobs::ALL_JOBS)],
                    retention::STATEMENTS,
                    revision::STATEMENTS,
                    run_history::STATEMENTS,
                    agent_overrides::STATEMENTS,
                    purge::manual::STATEMENTS,
                    samples::STATEMENTS,
                    crate::monitoring::events::STATEMENTS,
                    crate::monitoring::module_alerts::STATEMENTS,
                    crate::monitoring::problems::STATEMENTS,
                    crate::monitoring::problems::collect::STATEMENTS,
                    crate::monitoring::problems::deliveries::STATEMENTS,
                    crate::monitoring::checklist::STATEMENTS,
                    crate::monitoring::queries::STATEMENTS,
                    crate::monitoring::agents::list::STATEMENTS,
                    crate::monitoring::modules::list::STATEMENTS,
                    crate::monitoring::modules::names::STATEMENTS,
                    changes::STATEMENTS,
                    crate::monitoring::suggestions::STATEMENTS,
                    crate::monitoring::scoped::STATEMENTS,
                    &[
                        ("SERVERS", crate::admin::servers::SERVERS),
                        ("SERVER_STATES", crate::admin::servers::SERVER_STATES),
                        ("OTHER_MODULES", self_monitoring::OTHER_MODULES),
                    ],
                    storage::STATEMENTS,
                    &[("SYNC_REMOTES", crate::collection::sync::REMOTES)],
                    alerts::cascade::STATEMENTS,
                    crate::monitoring::notifications::log::STATEMENTS,
                    alerts::scope_coverage::STATEMENTS,
                ],
            ]
            .concat(),
            vec![
                create::sql_texts(),
                crate::monitoring::events::sql_texts(),
                write::operator_statements(),
                alerts::state::for_operators(),
                vec![
                    crate::monitoring::modules::commands::UPDATE.sql(2),
                    crate::monitoring::alerts::compound::commands::INSERT_ELEMENTS.sql(2),
                ],
                agent_overrides::operator_statements(),
            ],
        ),
    };
    let fixed = fixed.into_iter().flatten().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned()));
    let built = built.into_iter().flatten().map(|sql| (sql.chars().take(60).collect(), sql));
    let entities = [
        crate::admin::access::statements_for,
        crate::collection::admission::statements_for,
        crate::collection::agent_config::statements_for,
        crate::monitoring::agent_contacts::statements_for,
        crate::collection::agent_files::statements_for,
        crate::collection::agent_review::statements_for,
        crate::admin::api_tokens::statements_for,
        crate::admin::audit_integrity::statements_for,
        crate::monitoring::availability::statements_for,
        crate::admin::credentials::statements_for,
        crate::monitoring::custom_fields::statements_for,
        crate::collection::discovery::statements_for,
        crate::collection::enrollment::statements_for,
        crate::collection::export::statements_for,
        crate::admin::identity_providers::statements_for,
        crate::monitoring::incidents::statements_for,
        crate::admin::pinning::statements_for,
        crate::collection::mibs::statements_for,
        crate::reporting::maps::statements_for,
        crate::admin::menu_links::statements_for,
        crate::admin::news::statements_for,
        crate::admin::storage::sample_counts::statements_for,
        crate::monitoring::saved_graphs::statements_for,
        crate::reporting::dashboards::statements_for,
        crate::monitoring::derived::statements_for,
        crate::admin::sql::statements_for,
        crate::reporting::reports::statements_for,
        crate::admin::plugins::statements_for,
        crate::collection::policies::statements_for,
        crate::remote::statements_for,
        crate::reporting::report_schedules::statements_for,
        crate::admin::secrets::statements_for,
        crate::reporting::share_links::statements_for,
        crate::admin::sign_in::statements_for,
        crate::admin::identity_providers::sso_requests::statements_for,
        crate::monitoring::traps::statements_for,
    ];
    fixed.chain(built).chain(entities.into_iter().flat_map(|statements_for| statements_for(role))).collect()
}
