//! Database requests that a lane needs in order to process a report. They run in background tasks, so the
//! lane's loop continues while the reports wait.

use super::auto_create::{CreateResult, PendingCreate};
use super::environment::Environment;
use super::incoming::IncomingReport;
use super::intake_sync::IntakeSync;
use super::limits::admit_agents;
use super::report_keys::KeyForm;
use crate::context::ServerContext;
use crate::session::run_in_session;
use elpis_monitor::{Agent, AgentId, ModuleId, StoredSeries};
use elpis_store::admission::AdmissionFacts;
use elpis_store::{CommitError, CreateRequest, StoreError, Writer};
use elpis_tentacle::spool::Entry;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The result of a background request that reports are waiting for.
#[derive(Debug)]
pub(super) enum LookupResult {
    /// The keys of already committed reports, with their receive times, and the facts for admitting the others.
    CommittedKeys(HashMap<[u8; 32], i64>, Box<AdmissionFacts>),
    /// Held reports that no longer need approval.
    Released(Vec<IncomingReport>),
    /// The missing agents and modules were created, or already existed.
    Created(CreateResult),
    /// An agent, and the agent that has the parent name from its report, if any.
    Parent(AgentId, Option<AgentId>),
    /// An agent, the requested modules with their start times, and their stored samples.
    StoredSeries(AgentId, Vec<(ModuleId, i64)>, HashMap<ModuleId, StoredSeries>),
    /// A report was forwarded to the shard that it belongs to. `false` if forwarding failed.
    Forwarded(Entry, bool),
}

/// Retries a database query until it succeeds, and records each result in the health tracker.
pub(super) async fn query_with_retry<T>(
    server: &ServerContext,
    operation: &'static str,
    mut query: impl AsyncFnMut() -> Result<T, StoreError>,
) -> T {
    loop {
        server.health.begin(operation);
        match query().await {
            Ok(value) => {
                server.health.succeeded(operation);
                return value;
            }
            Err(error) => server.health.failed_under_load(operation, &error),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Creates agents and modules, retrying until each one exists or has failed permanently.
async fn create_with_retry(
    (server, writer, intake): (&ServerContext, &Writer, &IntakeSync),
    requests: Vec<PendingCreate>,
    agents_per_hour: u32,
    now: i64,
) -> CreateResult {
    let (requests, rejected) = admit_agents((server, writer, intake), requests, agents_per_hour, now).await?;
    let replaced: Vec<ModuleId> = requests.iter().flat_map(|request| &request.replaced).copied().collect();
    match server.store.replace_ended_series(writer, &replaced, now).await {
        Ok(()) => {}
        Err(CommitError::Fenced) => return Err(CommitError::Fenced),
        // The check exceeds its limit until its next new series, or until housekeeping deletes them.
        Err(error) => tracing::warn!(%error, "cannot delete ended series to make room for new ones"),
    }
    let (mut reports, mut new) = (Vec::new(), Vec::new());
    for PendingCreate { report, existing_agent: existing, header, modules, site, .. } in requests {
        reports.push((report, existing));
        new.push(match existing {
            Some(agent) => CreateRequest::Modules(agent, modules),
            None => {
                // `last_remote_contact` is only stored with the first report. Otherwise the data server that
                // evaluates that report would compare the report's clock with itself.
                let agent = Box::new(Agent { last_contact: now, ..header.agent });
                if site.is_empty() {
                    CreateRequest::Agent(agent, modules)
                } else {
                    CreateRequest::SiteAgent(site, agent, modules)
                }
            }
        });
    }
    let has_crashed = reports.iter().any(|(report, _)| intake.crashes.count(report) > 0);
    let (mut created, mut chunk_size) = (Vec::new(), if has_crashed { 1 } else { new.len() });
    while created.len() < new.len() {
        let chunk = created.len()..new.len().min(created.len() + chunk_size);
        let keys = reports[chunk.clone()].iter().map(|(report, _)| *report).collect();
        match intake.crashes.track_batch(keys, server.store.create(writer, &new[chunk], now)).await {
            Ok(done) => {
                server.health.succeeded("create");
                created.extend(done);
                continue;
            }
            Err(CommitError::Fenced) => return Err(CommitError::Fenced),
            Err(CommitError::NoLease) => {}
            Err(CommitError::Unknown(why) | CommitError::NotCommitted(why)) => {
                server.health.failed_under_load("create", &why);
                // The transaction may have timed out, so retry with smaller chunks.
                chunk_size = chunk_size.div_ceil(2);
            }
        }
        sleep(RETRY_DELAY).await;
    }
    let created = reports.into_iter().zip(created).map(|((report, agent), created)| (report, agent, created));
    let rejected = rejected
        .into_iter()
        .map(|(request, reason)| (request.report, None, Err(StoreError::invalid(reason))));
    Ok(created.chain(rejected).collect())
}

/// A lane's background requests, all of which end with the session.
pub(super) struct Lookups {
    sender: mpsc::Sender<LookupResult>,
    pub(super) results: mpsc::Receiver<LookupResult>,
    /// Whether all reports wait for a request.
    pub(super) is_blocking: bool,
}

impl Lookups {
    pub(super) fn new() -> Lookups {
        let (sender, results) = mpsc::channel(1);
        Lookups { sender, results, is_blocking: false }
    }

    /// Runs a request in a background task. No further report is processed until the result arrives.
    fn spawn_exclusive(&mut self, env: &Environment, lookup: impl Future<Output = LookupResult> + 'static) {
        self.is_blocking = true;
        self.spawn(env, lookup);
    }

    pub(super) fn spawn(&self, env: &Environment, lookup: impl Future<Output = LookupResult> + 'static) {
        let results = self.sender.clone();
        tokio::task::spawn_local(run_in_session(env.session.clone(), async move {
            // Sending fails only after the session has ended.
            let _ = results.send(lookup.await).await;
        }));
    }

    pub(super) fn look_up_committed_keys(
        &mut self,
        env: &Environment,
        forms: Vec<KeyForm>,
        (names, has_new): (BTreeSet<String>, bool),
    ) {
        let keys: Vec<[u8; 32]> = forms.iter().map(|(_, stored)| *stored).collect();
        let server = env.server.clone();
        self.spawn_exclusive(env, async move {
            let look_up = async || server.store.look_up_reports(&keys, &names, has_new).await;
            let (found, facts) = query_with_retry(&server, "reports", look_up).await;
            let mut committed = HashMap::new();
            for (key, stored) in forms {
                if let Some(&at) = found.get(&stored) {
                    let latest = committed.entry(key).or_insert(at);
                    *latest = at.max(*latest);
                }
            }
            LookupResult::CommittedKeys(committed, Box::new(facts))
        });
    }

    /// Starts creating agents and modules. Other reports are processed in the meantime.
    pub(super) fn spawn_creates(&self, env: &Environment, requests: Vec<PendingCreate>) {
        let (server, writer, now) = (env.server.clone(), env.writer.clone(), env.now());
        let (intake, limit) = (env.intake.clone(), env.settings.max_new_agents_per_hour);
        self.spawn(env, async move {
            LookupResult::Created(create_with_retry((&server, &writer, &intake), requests, limit, now).await)
        });
    }

    pub(super) fn look_up_parent(&mut self, env: &Environment, agent: AgentId, name: String) {
        let server = env.server.clone();
        self.spawn_exclusive(env, async move {
            // After a failure, the agent keeps its parent, and a later report repeats the lookup.
            LookupResult::Parent(agent, server.store.agent_id_by_name(&name).await.ok().flatten())
        });
    }

    pub(super) fn forward(&mut self, env: &Environment, entry: Entry, shard: u16) {
        let (spool, file) = (env.spool.clone(), entry.clone());
        self.spawn_exclusive(env, async move {
            let forwarded = tokio::task::spawn_blocking(move || spool.forward(&file, shard)).await;
            if let Ok(Err(error)) = &forwarded {
                tracing::warn!(entry = %entry.id, %error, "cannot forward a report to its shard; retrying");
            }
            LookupResult::Forwarded(entry, matches!(forwarded, Ok(Ok(()))))
        });
    }

    /// Starts loading stored samples. Reports of other agents are processed in the meantime.
    pub(super) fn spawn_series_load(
        &self,
        env: &Environment,
        agent: AgentId,
        needed: [Vec<(ModuleId, i64)>; 2],
    ) {
        let server = env.server.clone();
        self.spawn(env, async move {
            let mut found = HashMap::new();
            for (text, modules) in [false, true].into_iter().zip(&needed) {
                found.extend(load_series(&server, modules, text).await);
            }
            LookupResult::StoredSeries(agent, needed.concat(), found)
        });
    }
}

async fn load_series(
    server: &ServerContext,
    modules: &[(ModuleId, i64)],
    text: bool,
) -> HashMap<ModuleId, StoredSeries> {
    let mut timeouts = 0;
    loop {
        match server.store.stored_since(modules, text).await {
            Ok(stored) => {
                server.health.succeeded("late samples");
                return stored;
            }
            // There is too much to read, or it is damaged. Give up, so that the late samples are stored unmerged and other
            // reports can proceed.
            Err(error)
                if error.is_damaged_samples()
                    || (timeouts == 2 && matches!(error, StoreError::Timeout { .. })) =>
            {
                tracing::warn!(%error, "late samples are stored without being merged");
                server.health.succeeded("late samples");
                return HashMap::new();
            }
            Err(error) => {
                timeouts += u32::from(matches!(error, StoreError::Timeout { .. }));
                server.health.failed("late samples", &error);
            }
        }
        sleep(RETRY_DELAY).await;
    }
}
