//! Runs network checks, producing one result per probe. SNMP checks of one device that are due at the same
//! time share a request.
//!
//! [`Prober`] runs the check types in [`check_types`], thousands of them concurrently on one core. Each
//! probe has its own timeout, and the number of concurrent probes per target is limited. The lease is checked
//! before each packet, so a node without a lease sends nothing.
//!
//! Invariant: this crate knows nothing about SQL, shards or thresholds. A result is either a value as text or
//! the reason why there is none, which has a [`FailureKind`] so that no caller depends on its wording.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod batching;
mod certificate;
mod concurrency;
mod credentials;
mod dns;
mod http;
mod icmp;
mod metrics;
mod pattern;
mod plugin;
mod resolve;
mod snmp;
mod tcp;
mod tls;
mod udp;
mod vantage;

use concurrency::TargetPermit;
use elpis_monitor::check::confirmation::NetworkFailure;
use elpis_monitor::check::defaults;
use elpis_monitor::plugin::output::CheckDetails;
use elpis_monitor::{Check, ModuleType};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, net::IpAddr, pin::Pin, sync::Arc, time::Duration};
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use batching::{ProbeRequest, batch_requests};
pub use credentials::{refusal as credential_refusal, refuse as refuse_credentials};
pub use elpis_monitor::check::failure::FailureKind;
pub use snmp::{SnmpColumn, SnmpWalk};
pub use vantage::{TestRun, TestValue, Vantage};

/// A running probe. Boxing keeps a waiting check as small as its own protocol needs.
pub(crate) type ProbeFuture<'a> = Pin<Box<dyn Future<Output = Result<ProbeValue, Failure>> + Send + 'a>>;
type Probe = for<'a> fn(&'a ProbeJob<'a>) -> ProbeFuture<'a>;

/// The probe of each check type, by its name. SNMP is not listed, because its checks run in batches.
const PROBES: &[(&str, Probe)] = &[
    ("icmp", icmp::run),
    ("tcp", tcp::run),
    ("udp", udp::run),
    ("http", http::run),
    ("certificate", certificate::run),
    ("dns", dns::run),
    ("plugin", plugin::run),
    ("wmi", plugin::run_wmi),
    ("metrics", metrics::run),
];

/// Returns the names of the check types that a [`Prober`] can run.
pub fn check_types() -> impl Iterator<Item = &'static str> {
    PROBES.iter().map(|(name, _)| *name).chain([snmp::TYPE_NAME])
}

/// One run of a check, with the prober's shared resources.
pub(crate) struct ProbeJob<'a> {
    pub(crate) prober: &'a Prober,
    pub(crate) check: &'a Check,
    pub(crate) kind: ModuleType,
    pub(crate) target: &'a str,
    /// The time spent in [`ProbeJob::resolve`], which is not part of the probe's duration.
    waited_ms: AtomicU64,
}

impl<'a> ProbeJob<'a> {
    fn new(prober: &'a Prober, ProbeRequest { check, kind, target }: ProbeRequest<'a>) -> ProbeJob<'a> {
        ProbeJob { prober, check, kind, target, waited_ms: AtomicU64::new(0) }
    }

    /// Returns the timeout for each attempt.
    pub(crate) fn timeout(&self, default: Duration) -> Duration {
        self.check.timeout(default)
    }

    /// Returns the total number of attempts.
    pub(crate) fn attempts(&self, default: u32) -> u32 {
        self.check.attempts(default)
    }

    /// Resolves the target, and waits for permission to probe it.
    pub(crate) async fn resolve(&self) -> Result<(Vec<IpAddr>, TargetPermit), Failure> {
        self.resolve_for(1).await
    }

    async fn resolve_for(&self, probes: usize) -> Result<(Vec<IpAddr>, TargetPermit), Failure> {
        let (start, timeout) = (Instant::now(), self.timeout(self.prober.limits.tcp_timeout));
        let addresses = self.prober.resolver.resolve(self.target, timeout).await?;
        let address = addresses.first().ok_or_else(|| Failure::failed("the target has no address"))?;
        let permit = self.prober.target_limiter.acquire(*address, probes).await;
        self.waited_ms.fetch_add(u64::try_from(start.elapsed().as_millis()).unwrap_or(0), Ordering::Relaxed);
        Ok((addresses, permit))
    }

    /// Runs the probe of the check's type.
    async fn run(&self) -> ProbeResult {
        let type_name = self.kind.check_type().map(|check_type| check_type.name);
        let Some((_, probe)) = PROBES.iter().find(|(name, _)| Some(*name) == type_name) else {
            let (name, id) = (self.kind.name(), self.kind.id());
            let why = format!(
                "module type {name} ({id}) is not a network check; delete the module and add a check"
            );
            return make_result(Err(Failure::failed(why)), Duration::ZERO);
        };
        let start = Instant::now();
        let value = probe(self).await;
        let waited = Duration::from_millis(self.waited_ms.load(Ordering::Relaxed));
        make_result(value, start.elapsed().saturating_sub(waited))
    }
}

/// Callback that is invoked immediately before each packet is sent. If it returns `false`, the packet must
/// not be sent.
pub type LeaseCheck = Arc<dyn Fn() -> bool + Send + Sync>;

/// Concurrency limits, and the default timeouts and attempt counts for modules that do not set their own. The
/// names in the field docs are those of `pandora_server.conf`.
#[derive(Clone, Debug, PartialEq)]
pub struct Limits {
    /// `network_timeout`: timeout for an echo reply.
    pub icmp_timeout: Duration,
    /// `icmp_checks`: number of times that the packets are sent.
    pub icmp_checks: u32,
    /// `icmp_packets`: number of echo requests per check. The check fails if all are lost.
    pub icmp_packets: u32,
    /// `tcp_timeout`: timeout for TCP and UDP checks.
    pub tcp_timeout: Duration,
    /// `tcp_checks`: total number of attempts for TCP and UDP checks. Only failed connections and unanswered
    /// requests are retried.
    pub tcp_checks: u32,
    /// `snmp_timeout`: timeout for each SNMP attempt.
    pub snmp_timeout: Duration,
    /// `snmp_checks`: total number of attempts for SNMP checks.
    pub snmp_checks: u32,
    /// `snmp_proc_deadresponse`: whether a boolean SNMP module that gets no response is 0 instead of an
    /// error.
    pub snmp_dead_is_zero: bool,
    /// Maximum number of concurrent probes per address.
    pub per_target: usize,
    /// Maximum total number of concurrent probes.
    pub in_flight: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            icmp_timeout: defaults::ICMP_TIMEOUT,
            icmp_checks: 1,
            icmp_packets: defaults::ATTEMPTS,
            tcp_timeout: defaults::TCP_TIMEOUT,
            tcp_checks: defaults::ATTEMPTS,
            snmp_timeout: defaults::SNMP_TIMEOUT,
            snmp_checks: defaults::ATTEMPTS,
            snmp_dead_is_zero: true,
            per_target: 32,
            in_flight: 4096,
        }
    }
}

/// The outcome of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The value as text.
    Data(String),
    /// There is no value. The text says what happened and why.
    Error(String),
    /// The lease expired before the probe finished, so there is no result to record.
    Cancelled,
}

/// The outcome and duration of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeResult {
    /// The value or error.
    pub outcome: Outcome,
    /// The reason why a boolean check is 0, or a plugin's message about a problem. Empty in all other cases.
    pub note: String,
    /// A Nagios plugin's status and performance data, or an exporter's series.
    pub details: Option<Box<CheckDetails>>,
    /// The kind of the error, or of the failure that the value 0 stands for.
    pub failure: Option<FailureKind>,
    /// Set if the error, or the value that means "down", may be due to this node or its path to the target.
    pub network_failure: Option<NetworkFailure>,
    /// Time from the first packet to the outcome, excluding the wait for a concurrency permit.
    pub elapsed: Duration,
}

/// The reason why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct ProbeError {
    /// What kind of failure it was.
    pub kind: FailureKind,
    /// What happened and why.
    pub text: String,
}

impl From<Failure> for ProbeError {
    fn from(failure: Failure) -> ProbeError {
        ProbeError { kind: failure.kind(), text: failure.to_string() }
    }
}

/// A probe's value, with the reason if a boolean check is 0.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProbeValue {
    pub(crate) value: String,
    pub(crate) note: String,
    pub(crate) details: Option<Box<CheckDetails>>,
    pub(crate) failure: Option<FailureKind>,
    pub(crate) network_failure: Option<NetworkFailure>,
}

impl ProbeValue {
    /// Returns the value 0, with `note` as the reason.
    pub(crate) fn down(note: impl Into<String>) -> ProbeValue {
        Failure::failed(note).into_down()
    }
}

impl From<String> for ProbeValue {
    fn from(value: String) -> ProbeValue {
        ProbeValue { value, note: String::new(), details: None, failure: None, network_failure: None }
    }
}

/// The reason why a probe has no value.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{0}")]
    Failed(String),
    /// The target has no such object or name.
    #[error("{0}")]
    Absent(String),
    /// Another node may not have this failure.
    #[error("{0}")]
    Network(String, FailureKind, NetworkFailure),
    #[error("the lease expired while the probe was running")]
    Cancelled,
}

impl Failure {
    pub(crate) fn failed(text: impl Into<String>) -> Failure {
        Failure::Failed(text.into())
    }

    pub(crate) fn not_sent(kind: FailureKind, text: impl Into<String>) -> Failure {
        Failure::Network(text.into(), kind, NetworkFailure::NotSent)
    }

    pub(crate) fn unanswered(kind: FailureKind, text: impl Into<String>) -> Failure {
        Failure::Network(text.into(), kind, NetworkFailure::MaybeReceived)
    }

    /// Returns a failure of this kind if the network has failed, and otherwise one of the target.
    pub(crate) fn new(kind: FailureKind, text: String, network_failure: Option<NetworkFailure>) -> Failure {
        match network_failure {
            Some(network_failure) => Failure::Network(text, kind, network_failure),
            None => Failure::Failed(text),
        }
    }

    pub(crate) fn kind(&self) -> FailureKind {
        match self {
            Failure::Network(_, kind, _) => *kind,
            Failure::Absent(_) => FailureKind::Absent,
            Failure::Failed(_) => FailureKind::Other,
            Failure::Cancelled => FailureKind::Local,
        }
    }

    fn network_failure(&self) -> Option<NetworkFailure> {
        match self {
            Failure::Network(.., network_failure) => Some(*network_failure),
            Failure::Failed(_) | Failure::Absent(_) | Failure::Cancelled => None,
        }
    }

    pub(crate) fn map_text(mut self, change: impl FnOnce(String) -> String) -> Failure {
        if let Failure::Failed(text) | Failure::Network(text, ..) | Failure::Absent(text) = &mut self {
            *text = change(std::mem::take(text));
        }
        self
    }

    /// Returns the value 0, with this failure as the reason.
    pub(crate) fn into_down(self) -> ProbeValue {
        let (failure, network_failure) = (Some(self.kind()), self.network_failure());
        ProbeValue { value: "0".to_owned(), note: self.to_string(), details: None, failure, network_failure }
    }
}

/// Wraps the [`LeaseCheck`] for the protocol modules, turning a failed check into an error.
#[derive(Clone)]
pub(crate) struct LeaseGuard(LeaseCheck);

impl LeaseGuard {
    pub(crate) fn ensure_valid(&self) -> Result<(), Failure> {
        if (self.0)() { Ok(()) } else { Err(Failure::Cancelled) }
    }
}

/// Runs network checks. Cheap to share; all methods take `&self`.
pub struct Prober {
    limits: Limits,
    guard: LeaseGuard,
    permits: Arc<Semaphore>,
    target_limiter: concurrency::TargetLimiter,
    resolver: resolve::Resolver,
    icmp: icmp::Pinger,
    snmp: snmp::SnmpClient,
    plugins: plugin::PluginClient,
    scrapes: metrics::Scrapes,
}

impl fmt::Debug for Prober {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Prober").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl Prober {
    /// Creates a prober that calls `lease_check` before sending each packet. Sockets are opened on first use.
    pub fn new(limits: Limits, lease_check: LeaseCheck) -> Prober {
        Prober {
            permits: Arc::new(Semaphore::new(limits.in_flight.max(1))),
            target_limiter: concurrency::TargetLimiter::new(limits.per_target.max(1)),
            resolver: resolve::Resolver::default(),
            icmp: icmp::Pinger::default(),
            snmp: snmp::SnmpClient::default(),
            plugins: plugin::PluginClient::default(),
            scrapes: metrics::Scrapes::default(),
            guard: LeaseGuard(lease_check),
            limits,
        }
    }

    /// Sets the socket of the plugin server, without which plugin and WMI checks fail.
    #[must_use]
    pub fn with_plugin_socket(mut self, socket: std::path::PathBuf) -> Prober {
        self.plugins.socket = Some(socket);
        self
    }

    /// Verifies that the plugin server responds, without running a plugin.
    ///
    /// # Errors
    /// If it cannot be reached, or does not respond within `limit`.
    pub async fn ping_plugin_server(&self, limit: Duration) -> std::io::Result<()> {
        plugin::ping(&self.plugins, limit).await
    }

    /// Returns the limits that the prober was created with.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Runs one check of a module of type `kind` against `target`, a host name or IP address. The caller must
    /// already have replaced `auto`.
    pub async fn run(&self, check: &Check, kind: ModuleType, target: &str) -> ProbeResult {
        let mut probe_result = make_result(Err(Failure::Cancelled), Duration::ZERO);
        self.run_batch(&[ProbeRequest { check, kind, target }], |_, result| probe_result = result).await;
        probe_result
    }

    /// Runs a batch of checks created by [`batch_requests`]. Calls `on_result` exactly once per check, with
    /// its index in the batch, as soon as its result is available.
    pub async fn run_batch(
        &self,
        batch: &[ProbeRequest<'_>],
        mut on_result: impl FnMut(usize, ProbeResult) + Send,
    ) {
        let Some(first) = batch.first() else { return };
        let (check, probe_job) = (first.check, ProbeJob::new(self, *first));
        let mut fail = |failure: Failure| {
            (0..batch.len())
                .for_each(|index| on_result(index, make_result(Err(failure.clone()), Duration::ZERO)));
        };
        // The checks of a batch have the same community, which holds the refusal.
        if let Some(reason) = credentials::refusal(check) {
            return fail(Failure::failed(reason));
        }
        // Take one permit per check, because the batch may be split into individual requests.
        let permits = concurrency::permit_count(batch.len(), self.limits.in_flight.max(1));
        let Ok(mut permits) = self.permits.clone().acquire_many_owned(permits).await else {
            return fail(Failure::Cancelled);
        };
        if !batching::is_snmp(first.kind) {
            for (index, request) in batch.iter().enumerate() {
                on_result(index, ProbeJob::new(self, *request).run().await);
            }
            return;
        }
        let (addresses, mut target_permit) = match probe_job.resolve_for(batch.len()).await {
            Ok(resolved) => resolved,
            Err(failure) => return fail(failure),
        };
        let start = Instant::now();
        let job = snmp::Job {
            checks: &batch.iter().map(|request| request.check).collect::<Vec<_>>(),
            addresses: &addresses,
            timeout: probe_job.timeout(self.limits.snmp_timeout),
            attempts: probe_job.attempts(self.limits.snmp_checks),
        };
        let (mut remaining, secrets) = (batch.len(), credentials::Secrets::of(check));
        let mut on_snmp_result = |index: usize, fetched| {
            // Release permits as results arrive, so that one slow OID does not hold the permits of the whole
            // batch.
            remaining -= 1;
            concurrency::shrink_to(&mut permits, remaining);
            target_permit.shrink_to(remaining);
            let kind = batch[index].kind.kind();
            let fetched = snmp::redact(fetched, kind, &secrets);
            let value = snmp::to_module_value(fetched, kind, self.limits.snmp_dead_is_zero);
            on_result(index, make_result(value, start.elapsed()));
        };
        // This future is large and comparatively rare. Box it so that it does not increase the size of every
        // waiting TCP probe.
        Box::pin(self.snmp.get(&job, &self.guard, &mut on_snmp_result)).await;
    }
}

fn make_result(probed: Result<ProbeValue, Failure>, elapsed: Duration) -> ProbeResult {
    let network_failure =
        probed.as_ref().map_or_else(Failure::network_failure, |value| value.network_failure);
    let failure = probed.as_ref().map_or_else(|failure| Some(failure.kind()), |value| value.failure);
    let (outcome, note, details) = match probed {
        Ok(ProbeValue { value, note, details, .. }) => (Outcome::Data(value), note, details),
        Err(Failure::Cancelled) => (Outcome::Cancelled, String::new(), None),
        Err(failure) => (Outcome::Error(failure.to_string()), String::new(), None),
    };
    ProbeResult { outcome, note, details, failure, network_failure, elapsed }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn every_check_type_but_push_has_a_probe() {
        let defined: BTreeSet<&str> = elpis_monitor::check::CHECK_TYPES.iter().map(|one| one.name).collect();
        assert_eq!(super::check_types().chain(["push"]).collect::<BTreeSet<_>>(), defined);
    }
}
