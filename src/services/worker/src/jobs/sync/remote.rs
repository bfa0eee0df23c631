//! The task that polls one remote and hands its reports to this node's Tentacle server.

use super::files::FileExchange;
use super::retry::next_delay;
use crate::RunContext;
use elpis_monitor::format::{count_of, ellipsize};
use elpis_panics::{Panicked, inherit, isolate};
use elpis_store::{SyncRemote, SyncRemoteRow, SyncStatus, SyncUpdate};
use elpis_tentacle::client::{ClientConfig, describe_error};
use elpis_tentacle::server::{Replication, intake_socket_path, store_in_spool};
use elpis_tentacle::sync::{FetchedFile, Poller, Progress, ReportSink, StoreOutcome};
use elpis_tentacle::tls::ClientTls;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// Maximum age of a stored status that has not changed, in seconds.
const REFRESH_S: i64 = 10;
/// Maximum number of agent names that wait to be stored. Further agents are recorded with a later report.
const MAX_UNSAVED_AGENTS: usize = 20_000;
const MAX_TEXT_CHARS: usize = 450;
/// Number of poll intervals between two exchanges of files, unless the published files change.
const FILE_EXCHANGE_POLLS: u32 = 6;
/// Number of failed exchanges in a row after which they are a problem.
const MAX_FILE_FAILURES: u32 = 3;
const PANICKED: &str = "an internal error occurred; see the worker's log, and report it as a bug";
const PAUSED: &str = "polling is paused since the restore, so that a restore drill cannot take the original cluster's \
    reports; if this cluster replaces the original, run `elpis backup resume`";

#[derive(Debug, Default)]
struct Observations {
    status: SyncStatus,
    /// Whether polls have failed, and none has finished since. The agents' latest reports come last in a backlog.
    is_failing: bool,
    agents: BTreeSet<String>,
    /// Why configurations do not reach the remote's agents, if they do not.
    file_problem: Option<String>,
}

#[derive(Clone)]
struct Sink {
    run: RunContext,
    observations: Arc<Mutex<Observations>>,
}

/// Polls a remote until it is dropped.
pub(super) struct RemoteTask {
    remote: SyncRemote,
    is_paused: bool,
    sink: Sink,
    saved: Option<SyncUpdate>,
    polling: Option<AbortOnDropHandle<()>>,
}

fn is_paused(row: &SyncRemoteRow, run: &RunContext) -> bool {
    !["", run.cluster()].contains(&row.cluster.as_str())
}

fn client_config(remote: &SyncRemote) -> Result<ClientConfig, String> {
    remote.require_readable()?;
    let tls = || ClientTls::from_pem(&remote.ca, &remote.cert, remote.key.expose(), &remote.server_name);
    Ok(ClientConfig {
        tls: remote.uses_tls().then(tls).transpose()?,
        password: Some(remote.password.expose().to_owned()).filter(|password| !password.is_empty()),
        ..ClientConfig::new(remote.socket_address(), Duration::from_secs(remote.timeout_s.into()))
    })
}

impl RemoteTask {
    /// Starts polling. It continues from the stored status, so that a failover neither raises nor resolves a problem.
    pub(super) fn start(row: &SyncRemoteRow, run: &RunContext) -> RemoteTask {
        let status = SyncStatus { node: run.link.welcome().name.clone(), ..row.status.clone() };
        let observations = Observations { is_failing: row.is_failing, status, ..Observations::default() };
        let sink = Sink { run: run.clone(), observations: Arc::new(Mutex::new(observations)) };
        let (remote, is_paused) = (row.remote.clone(), is_paused(row, run));
        let polling = match if is_paused { Err(PAUSED.to_owned()) } else { client_config(&remote) } {
            Ok(config) => Some(AbortOnDropHandle::new(tokio::spawn(inherit(serve_remote(
                remote.clone(),
                config,
                sink.clone(),
            ))))),
            Err(why) => {
                sink.record_failure(&remote, &why, remote.retries);
                None
            }
        };
        RemoteTask { remote, is_paused, sink, saved: None, polling }
    }

    /// Returns whether the task runs, and with these settings.
    pub(super) fn is_current(&self, row: &SyncRemoteRow, run: &RunContext) -> bool {
        (&self.remote, self.is_paused) == (&row.remote, is_paused(row, run))
            && self.polling.as_ref().is_none_or(|task| !task.is_finished())
    }

    /// Returns what needs to be stored, if anything.
    pub(super) fn pending_update(&self, now: i64) -> Option<SyncUpdate> {
        let observed = self.sink.observations.lock();
        let is_saved = self.saved.as_ref().is_some_and(|saved| {
            let updated_at = saved.status.updated_at;
            (updated_at..updated_at + REFRESH_S).contains(&now)
                && (&saved.status, saved.is_failing)
                    == (&SyncStatus { updated_at, ..observed.status.clone() }, observed.is_failing)
        });
        (!is_saved || !observed.agents.is_empty()).then(|| SyncUpdate {
            remote: self.remote.id,
            cluster: if self.is_paused { String::new() } else { self.sink.run.cluster().to_owned() },
            status: SyncStatus { updated_at: now, ..observed.status.clone() },
            is_failing: observed.is_failing,
            agents: observed.agents.iter().cloned().collect(),
        })
    }

    pub(super) fn mark_saved(&mut self, mut update: SyncUpdate) {
        let mut observed = self.sink.observations.lock();
        for agent in std::mem::take(&mut update.agents) {
            observed.agents.remove(&agent);
        }
        self.saved = Some(update);
    }
}

/// Files are exchanged beside the polls, so that a large collection on a slow link delays no report.
async fn serve_remote(remote: SyncRemote, config: ClientConfig, sink: Sink) {
    tokio::join!(poll_forever(&remote, &config, &sink), exchange_files_forever(&remote, &config, &sink));
}

async fn exchange_files_forever(remote: &SyncRemote, config: &ClientConfig, sink: &Sink) {
    let mut files = FileExchange::new(&sink.run, remote, config);
    let (mut exchanged_revision, mut idle_polls, mut failures) = (None, 0, 0);
    loop {
        tokio::time::sleep(Duration::from_secs(remote.interval_s.max(1).into())).await;
        idle_polls += 1;
        // The polls report an unreachable remote, and the job reports an unavailable database.
        let is_reachable = sink.observations.lock().status.failures == 0;
        let revision = if is_reachable { sink.run.store.agent_files_revision().await.ok() } else { None };
        if revision.is_none() || (revision == exchanged_revision && idle_polls < FILE_EXCHANGE_POLLS) {
            continue;
        }
        let exchanged = isolate(files.exchange()).await.unwrap_or_else(|Panicked| Err(PANICKED.into()));
        let problem = match exchanged {
            Ok(rejection) => {
                (exchanged_revision, idle_polls, failures) = (revision, 0, 0);
                rejection
            }
            Err(error) => {
                tracing::debug!(remote = remote.name, %error, "cannot exchange files with the sync remote");
                failures = MAX_FILE_FAILURES.min(failures + 1);
                if failures < MAX_FILE_FAILURES {
                    continue;
                }
                Some(describe_error(&*error))
            }
        };
        let problem =
            problem.map(|why| ellipsize(&format!("configurations cannot be sent: {why}"), MAX_TEXT_CHARS));
        let previous = std::mem::replace(&mut sink.observations.lock().file_problem, problem.clone());
        if let Some(problem) = problem.filter(|problem| Some(problem) != previous.as_ref()) {
            tracing::warn!(remote = remote.name, "{problem}");
        }
    }
}

async fn poll_forever(remote: &SyncRemote, config: &ClientConfig, sink: &Sink) {
    let mut poller = Poller::new(config.clone());
    loop {
        let polled = isolate(poller.poll(sink)).await;
        match polled {
            Ok(Ok(files)) => {
                tracing::debug!(remote = remote.name, files, "sync poll finished");
                let mut observed = sink.observations.lock();
                if std::mem::take(&mut observed.is_failing) {
                    tracing::info!(remote = remote.name, "the sync remote works again");
                }
                observed.status.failures = 0;
                observed.status.stuck_files = describe_stuck_files(&poller)
                    .or_else(|| observed.file_problem.clone())
                    .unwrap_or_default();
            }
            Ok(Err(error)) => sink.record_failure(remote, &describe_error(&error), 0),
            Err(Panicked) => {
                poller = Poller::new(config.clone());
                sink.record_failure(remote, PANICKED, 0);
            }
        }
        let failures = sink.observations.lock().status.failures;
        tokio::time::sleep(next_delay(remote, failures)).await;
    }
}

fn describe_stuck_files(poller: &Poller) -> Option<String> {
    let (name, why) = poller.stuck_files().next()?;
    let count = count_of(poller.stuck_files().count(), "report");
    let text =
        format!("{count} cannot be collected; inspect or delete such files on the remote. {name}: {why}");
    Some(ellipsize(&text, MAX_TEXT_CHARS))
}

/// Returns whether a report has been written to its end.
pub fn is_complete_report(content: &[u8]) -> bool {
    const END_TAG: &[u8] = b"</agent_data>";
    // Without zero bytes, UTF-16 text looks like ASCII. The range leaves room for a signature after the tag.
    let tail: Vec<u8> =
        content[content.len().saturating_sub(512)..].iter().copied().filter(|byte| *byte != 0).collect();
    tail.windows(END_TAG.len()).any(|window| window == END_TAG)
}

impl Sink {
    fn now(&self) -> i64 {
        self.run.now_ms().div_euclid(1000)
    }

    /// Records a failed attempt, and counts at least `min_failures`.
    fn record_failure(&self, remote: &SyncRemote, error: &str, min_failures: u32) {
        let mut observed = self.observations.lock();
        let (status, error) = (&mut observed.status, ellipsize(error, MAX_TEXT_CHARS));
        status.failures = status.failures.saturating_add(1).max(min_failures);
        if status.failures <= remote.retries.max(1) || status.last_error != error {
            tracing::warn!(
                remote = remote.name,
                attempt = status.failures,
                error,
                "cannot poll the sync remote"
            );
        }
        (status.last_error, status.last_error_at) = (error, self.now());
        // A single failure that the next attempt overcomes must not suppress alerts: it causes no notification.
        observed.is_failing |= observed.status.failures >= remote.retries.min(2);
    }
}

impl ReportSink for Sink {
    fn timestamp(&self, name: &str) -> Option<u128> {
        let digits = name.strip_suffix(".data")?.get(elpis_monitor::data_file_prefix(name)?.len() + 1..)?;
        Some(digits.parse().unwrap_or(u128::MAX))
    }

    fn is_complete(&self, content: &[u8]) -> bool {
        is_complete_report(content)
    }

    async fn store(&self, origin: IpAddr, files: &[FetchedFile]) -> io::Result<Vec<StoreOutcome>> {
        let outcomes =
            store_in_spool(&intake_socket_path(self.run.link.socket()), origin, files, Replication::Required)
                .await;
        let outcomes = outcomes.map_err(|error| {
            io::Error::other(format!("this node's Tentacle server does not respond ({error})"))
        })?;
        let names: Vec<String> =
            files.iter().filter_map(|file| elpis_agentxml::extract_agent_name(&file.content)).collect();
        let agents = &mut self.observations.lock().agents;
        agents.extend(names.into_iter().take(MAX_UNSAVED_AGENTS.saturating_sub(agents.len())));
        Ok(outcomes)
    }

    fn report_progress(&self, progress: Progress<'_>) {
        let (status, now) = (&mut self.observations.lock().status, self.now());
        (status.version, status.waiting) = (ellipsize(&progress.server.version, 60), progress.waiting as u64);
        status.last_contact = now;
        if progress.stored > 0 {
            (status.last_fetch, status.failures) = (now, 0);
        }
    }
}
