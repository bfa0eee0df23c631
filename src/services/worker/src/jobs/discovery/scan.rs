//! Runs one scan, and stores its results or its failure.

use super::results::{self, Context};
use super::{MAX_DATABASE_OUTAGE, POLL_INTERVAL, is_fenced, now};
use crate::RunContext;
use crate::job::JobError;
use elpis_discovery::{
    KnownAgent, Ports, PreviousResult, Progress, ReverseDns, ScanError, ScanOptions, ScanResult,
    SnmpCredential, Targets,
};
use elpis_source_api::SiteClient;
use elpis_store::credentials::CredentialSet;
use elpis_store::discovery::{Host, HostState, MAX_HOSTS, ScanProgress, Task};
use elpis_store::{CommitError, StoreError};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The warning of a scan in which no host accepted an SNMP credential.
const NO_SNMP_RESPONSE: &str = "No host could be read by SNMP. Check the community or credentials, the SNMP port, and that the \
    devices accept requests from this cluster's nodes; then scan again before you accept the hosts.";
const SCAN_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const CREDENTIAL_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// A scan that has been interrupted this often fails, because it may be the cause.
const MAX_ATTEMPTS: u32 = 5;

/// Everything that a scan needs from the database.
struct Setup {
    options: ScanOptions,
    /// The credentials with which `options` resolves checks.
    credentials: watch::Sender<CredentialSet>,
    /// The names of the templates that belong to the task's group.
    group_templates: HashSet<String>,
    warnings: Vec<String>,
}

/// Runs the task's current scan. If the result cannot be recorded, the scan stays active and is started again.
pub(super) async fn run(run: RunContext, task: Task, progress: watch::Sender<ScanProgress>) {
    let Err(error) = Box::pin(scan_and_store(&run, &task, &progress)).await else { return };
    if is_fenced(&error) || matches!(error.downcast_ref(), Some(ScanError::LeaseLost)) {
        return;
    }
    let (name, reason) = (&task.settings.name, error.to_string());
    tracing::warn!(task = name, reason, "a discovery scan failed");
    let record =
        || async { Ok(Box::pin(run.store.fail_scan(&run.writer, &task, &reason, now(&run))).await?) };
    if let Err(error) = retry_while_unavailable(record).await {
        tracing::warn!(task = name, %error, "the failure of a discovery scan was not recorded");
    }
}

/// Repeats an idempotent step while the database is unavailable.
async fn retry_while_unavailable<T, F: Future<Output = Result<T, JobError>>>(
    step: impl Fn() -> F,
) -> Result<T, JobError> {
    let may_pass = |error: &StoreError| {
        !error.is_permanent()
            && !matches!(
                error,
                StoreError::NotFound(_)
                    | StoreError::Conflict(_)
                    | StoreError::Taken(_)
                    | StoreError::Forbidden(_)
            )
    };
    let is_transient = |error: &JobError| match error.downcast_ref() {
        Some(CommitError::NotCommitted(error)) => may_pass(error),
        Some(CommitError::Fenced) => false,
        Some(CommitError::NoLease | CommitError::Unknown(_)) => true,
        None => error.downcast_ref().is_some_and(may_pass),
    };
    let deadline = Instant::now() + MAX_DATABASE_OUTAGE;
    loop {
        match step().await {
            Err(error) if is_transient(&error) && Instant::now() < deadline => {
                tracing::debug!(%error, "retrying a step of a discovery scan");
            }
            result => return result,
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn scan_and_store(
    run: &RunContext,
    task: &Task,
    progress: &watch::Sender<ScanProgress>,
) -> Result<(), JobError> {
    if task.attempts >= MAX_ATTEMPTS {
        return Err(format!(
            "it was interrupted {MAX_ATTEMPTS} times; check the worker's log, then scan again"
        )
        .into());
    }
    let Some(setup) = retry_while_unavailable(|| Box::pin(start(run, task))).await? else { return Ok(()) };
    let report = |Progress { percent, scanned, found, .. }| {
        // The results are not stored yet.
        progress.send_replace(ScanProgress { percent: percent.min(99), scanned, found });
    };
    let scan = async {
        match task.settings.scanned_site() {
            "" => elpis_discovery::scan(&setup.options, &report).await,
            site => {
                elpis_discovery::scan_in_site(&SiteClient::new(&run.link, site), &setup.options, &report)
                    .await
            }
        }
    };
    let result = tokio::select! {
        result = Box::pin(scan) => result?,
        error = follow_credentials(run, task, &setup.credentials) => return Err(error.into()),
        () = sleep(SCAN_TIMEOUT) => {
            return Err("it did not finish within 24 hours; raise the rate limit, or scan fewer addresses or ports".into());
        }
    };
    if result.devices.len() > MAX_HOSTS {
        return Err(format!(
            "{} hosts responded, but a task can have at most {MAX_HOSTS}; split the task, or exclude ranges in which a firewall \
             responds for every address",
            result.devices.len()
        )
        .into());
    }
    retry_while_unavailable(|| Box::pin(store(run, task, &setup, &result))).await
}

/// Applies changes of the credentials, such as fewer allowed targets, to a running scan. Returns if one becomes unusable,
/// or has changed while a poller has a copy.
async fn follow_credentials(
    run: &RunContext,
    task: &Task,
    credentials: &watch::Sender<CredentialSet>,
) -> StoreError {
    loop {
        sleep(CREDENTIAL_REFRESH_INTERVAL).await;
        match run.store.scan_credentials(task).await {
            Ok(current) if !task.settings.scanned_site().is_empty() && current != *credentials.borrow() => {
                return StoreError::invalid("a credential was changed during the scan; scan again");
            }
            Ok(current) => drop(credentials.send_replace(current)),
            Err(error) if error.is_permanent() => return error,
            Err(error) => tracing::debug!(%error, "retrying to read the credentials of a scan"),
        }
    }
}

async fn known_agents(run: &RunContext, task: &Task) -> Result<Vec<KnownAgent>, StoreError> {
    let agents = run.store.known_agents(task.settings.scanned_site()).await?.into_iter();
    let monitored = agents.filter(|agent| !elpis_monitor::self_monitoring::is_built_in(&agent.name));
    Ok(monitored
        .map(|agent| KnownAgent { id: agent.id.0.into(), name: agent.name, addresses: agent.addresses })
        .collect())
}

async fn previous_results(run: &RunContext, hosts: &[Host]) -> Result<Vec<PreviousResult>, JobError> {
    let references: Vec<&Host> = hosts.iter().collect();
    Ok(results::decode_previous(hosts, &run.store.discovered_devices(&references).await?)?)
}

/// Records the start of the scan and prepares it; `None` = it is no longer wanted.
async fn start(run: &RunContext, task: &Task) -> Result<Option<Setup>, JobError> {
    if !run.store.start_scan(&run.writer, task, now(run)).await? {
        return Ok(None);
    }
    let settings = &task.settings;
    let mut options = ScanOptions::new(Targets::parse(&settings.network, &settings.exclude)?);
    options.ports = Ports::parse(&settings.ports)?;
    options.rate = settings.rate;
    options.known_agents = known_agents(run, task).await?;
    let mut hosts = run.store.discovered_hosts(task).await?;
    // The addresses of a device that is gone may belong to several others by now.
    hosts.retain(|host| !host.is_gone);
    options.previous_devices =
        previous_results(run, &hosts).await?.into_iter().map(|one| one.device).collect();
    let link = run.link.clone();
    options.lease = Arc::new(move || link.lease_guard().session_if_valid().is_some());
    if !settings.resolve_names {
        options.reverse_dns = ReverseDns::Off;
    }

    let (credentials, resolver) = watch::channel(run.store.scan_credentials(task).await?);
    let site = settings.scanned_site().to_owned();
    options.resolve_credentials =
        Arc::new(move |check, address| resolver.borrow().resolve_in(check, address, &site));
    for access in &settings.snmp {
        let credential = |(check, variables)| SnmpCredential { name: access.to_string(), check, variables };
        options.snmp.extend(access.attempts(settings.snmp_port).into_iter().map(credential));
    }

    let (mut group_templates, mut warnings) = (HashSet::new(), Vec::new());
    for row in run
        .store
        .templates()
        .await?
        .into_iter()
        .filter(|row| row.group.is_empty() || row.group == settings.group)
    {
        match row.template {
            Ok(template) => options.templates.push(template),
            Err(why) => warnings.push(format!("The template {} was skipped: {why}", row.name)),
        }
        group_templates.extend((!row.group.is_empty()).then_some(row.name));
    }
    Ok(Some(Setup { options, credentials, group_templates, warnings }))
}

/// Stores the hosts, accepts those that the task's rule selects, and completes the scan.
async fn store(run: &RunContext, task: &Task, setup: &Setup, result: &ScanResult) -> Result<(), JobError> {
    let store = &run.store;
    let stored = store.discovered_hosts(task).await?;
    let previous = previous_results(run, &stored).await?;
    let context = Context { task, options: &setup.options, group_templates: &setup.group_templates };
    let (found, mut completion) =
        results::compare(&context, result, &stored, &previous, &known_agents(run, task).await?)?;
    if !store.save_found_hosts(&run.writer, task, &found, now(run)).await? {
        return Ok(());
    }
    let mut hosts = store.discovered_hosts(task).await?;
    // A rule does not recreate an agent that a user has deleted.
    hosts.retain(|host| {
        host.state == HostState::New && host.scans.1 == task.scan && host.created_agent.is_none()
    });
    // The next scan may find the templates and checks whose replies this one has lost.
    let incomplete: HashSet<_> =
        result.devices.iter().filter(|one| one.is_incomplete).map(|one| one.address).collect();
    hosts.retain(|host| {
        host.scans.0 != task.scan
            || host.summary.addresses.first().is_none_or(|one| !incomplete.contains(one))
    });
    let accepted: Vec<u32> =
        hosts.iter().filter(|host| task.settings.accepts(&host.summary)).map(|host| host.id).collect();
    store.accept_by_rule(&run.writer, task, &accepted, now(run)).await?;
    completion.warnings = [setup.warnings.as_slice(), &result.warnings].concat();
    completion.warnings.extend(result.lacks_snmp.then(|| NO_SNMP_RESPONSE.to_owned()));
    Ok(store.complete_scan(&run.writer, task, &completion, now(run)).await?)
}
