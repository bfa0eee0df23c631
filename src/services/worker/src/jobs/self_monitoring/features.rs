//! Reads the state of the optional features. One that is unused is read again only after a change of the configuration.

use super::job_metrics::{BackupAge, Operations};
use super::report::Report;
use super::status::ClusterStatus;
use super::{
    discovery, export_targets, identity_providers, policies, reachability, remote_gateways, report_schedules,
    sites, sync_remotes, updates,
};
use crate::RunContext;
use elpis_monitor::alert::Condition;
use elpis_store::discovery::Task;
use elpis_store::export::ExportTargetRow;
use elpis_store::identity_providers::ProviderState;
use elpis_store::policies::PolicyHealth;
use elpis_store::report_schedules::planning::ScheduleHealth;
use elpis_store::sites::SiteRow;
use elpis_store::updates::Host;
use elpis_store::{Store, StoreError, SyncRemoteRow};
use elpis_tasks::{Cached, Tasks};
use std::collections::HashMap;

pub(super) struct FeatureMonitor {
    backup: Cached<Option<BackupAge>>,
    is_archiving_enabled: Cached<bool>,
    invalid_rules: Cached<Vec<String>>,
    sites: Cached<Vec<SiteRow>>,
    sync_remotes: Cached<Vec<SyncRemoteRow>>,
    export_targets: Cached<Vec<ExportTargetRow>>,
    discovery_tasks: Cached<Vec<Task>>,
    policies: Cached<Vec<PolicyHealth>>,
    providers: Cached<Vec<ProviderState>>,
    report_schedules: Cached<Vec<ScheduleHealth>>,
    is_remote_enabled: Cached<bool>,
    open_updates: Cached<Vec<Host>>,
}

impl FeatureMonitor {
    pub(super) fn new(tasks: &Tasks) -> FeatureMonitor {
        FeatureMonitor {
            backup: tasks.cached(),
            is_archiving_enabled: tasks.cached(),
            invalid_rules: tasks.cached(),
            sites: tasks.cached(),
            sync_remotes: tasks.cached(),
            export_targets: tasks.cached(),
            discovery_tasks: tasks.cached(),
            policies: tasks.cached(),
            providers: tasks.cached(),
            report_schedules: tasks.cached(),
            is_remote_enabled: tasks.cached(),
            open_updates: tasks.cached(),
        }
    }

    /// Adds the modules of the features that are in use. A read error fails the report, because omitting these modules would
    /// resolve their alerts.
    pub(super) async fn measure(
        &mut self,
        run: &RunContext,
        report: &mut Report<'_>,
        status: &ClusterStatus,
    ) -> Result<(), StoreError> {
        let (store, cluster, now) = (&run.store, run.cluster(), report.now);
        let rows = self.sites.get_while(store.sites(), Vec::is_empty).await?;
        let needs_counts = rows.iter().any(|row| row.pollers.is_empty());
        let agents = if needs_counts { store.site_agent_counts().await? } else { HashMap::new() };
        sites::measure(report, rows, &agents);
        reachability::measure_pollers(report, status, rows);
        updates::measure(report, self.open_updates.get_while(store.open_updates(), Vec::is_empty).await?);
        sync_remotes::measure(
            report,
            self.sync_remotes.get_while(store.sync_remotes(), Vec::is_empty).await?,
        );
        let targets = self.export_targets.get_while(store.export_targets(), Vec::is_empty).await?;
        export_targets::measure(report, targets, cluster);
        let tasks = self.discovery_tasks.get_while(store.discovery_tasks(), Vec::is_empty).await?;
        discovery::measure(report, tasks, cluster, now);
        policies::measure(report, self.policies.get_while(store.policy_health(), Vec::is_empty).await?);
        identity_providers::measure(
            report,
            self.providers.get_while(store.provider_states(), Vec::is_empty).await?,
        );
        let schedules = store.report_schedule_health(cluster, now);
        report_schedules::measure(report, self.report_schedules.get_while(schedules, Vec::is_empty).await?);
        let is_remote_enabled = async { store.remote_settings().await.map(|settings| settings.is_enabled) };
        if *self.is_remote_enabled.get(is_remote_enabled).await? {
            remote_gateways::measure(
                report,
                status,
                run.link.welcome().node,
                &store.remote_gateways().await?,
            );
        }
        Ok(())
    }

    pub(super) async fn read_operations(&mut self, store: &Store, now: i64) -> Operations {
        fn unreadable<T>(result: Result<T, StoreError>) -> Result<T, String> {
            result.map_err(|error| format!("Cannot read this metric: {error}"))
        }
        let is_archiving_enabled = async { store.history_settings().await.map(|history| history.enabled) };
        Operations {
            jobs: unreadable(store.jobs().await),
            backup: unreadable(
                self.backup.get_while(Box::pin(read_backup_age(store)), Option::is_none).await.copied(),
            ),
            is_archiving_enabled: unreadable(
                self.is_archiving_enabled.get(is_archiving_enabled).await.copied(),
            ),
            purge_postponement: unreadable(store.purge_postponement().await),
            undelivered: unreadable(store.undelivered_counts(now).await),
            limit_hits: unreadable(store.limit_hits(now).await),
            pending_agents: unreadable(store.count_undecided_agents().await),
            invalid_rules: unreadable(
                self.invalid_rules.get(Box::pin(read_invalid_rules(store))).await.cloned(),
            ),
        }
    }
}

async fn read_invalid_rules(store: &Store) -> Result<Vec<String>, StoreError> {
    let denied = || {
        StoreError::invalid(
            "the worker's database account may not read the alert rules yet; see `elpis cluster status` \
             for the reason"
                .to_owned(),
        )
    };
    let rules = store.alerting(None).await?.ok_or_else(denied)?.rules.into_iter();
    let invalid =
        rules.filter(|rule| !rule.disabled && matches!(rule.template.condition, Condition::Invalid { .. }));
    Ok(invalid.map(|rule| rule.template.name).collect())
}

async fn read_backup_age(store: &Store) -> Result<Option<BackupAge>, StoreError> {
    let settings = store.backup_settings().await?;
    if settings.destination.is_empty() {
        return Ok(None);
    }
    let (configured, verified) = crate::jobs::backup::progress(store).await?;
    Ok(Some(BackupAge { verified, configured, max_age_s: settings.overdue_after_s() }))
}
