//! Runs network checks, producing one result per probe. SNMP checks of one device that are due at the same
//! time share a request.
//!
//! [`Prober`] supports TCP, UDP, SNMP and ICMP, and runs thousands of probes concurrently on one core. Each
//! probe has its own timeout, and the number of concurrent probes per target is limited. The lease is checked
//! before each packet, so a node without a lease sends nothing.
//!
//! Invariant: this crate knows nothing about SQL, shards or thresholds. A result is either a value as text or
//! the reason why there is none.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod batching;
mod concurrency;
mod credentials;
mod icmp;
mod pattern;
mod resolve;
mod snmp;
mod tcp;
mod udp;

use elpis_monitor::{Check, ModuleType};
use std::{fmt, net::IpAddr, sync::Arc, time::Duration};
use tokio::sync::Semaphore;

pub use batching::{ProbeRequest, batch_requests};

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
            icmp_timeout: Duration::from_secs(5),
            icmp_checks: 1,
            icmp_packets: 2,
            tcp_timeout: Duration::from_secs(20),
            tcp_checks: 2,
            snmp_timeout: Duration::from_secs(8),
            snmp_checks: 2,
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
    /// The reason why a boolean check is 0. Empty in all other cases.
    pub note: String,
    /// Time from the first packet to the outcome, excluding the wait for a concurrency permit.
    pub elapsed: Duration,
}

/// A probe's value, with the reason if a boolean check is 0.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProbeValue {
    pub(crate) value: String,
    pub(crate) note: String,
}

impl ProbeValue {
    /// Returns the value 0, with `note` as the reason.
    pub(crate) fn down(note: impl Into<String>) -> ProbeValue {
        ProbeValue { value: "0".to_owned(), note: note.into() }
    }
}

impl From<String> for ProbeValue {
    fn from(value: String) -> ProbeValue {
        ProbeValue { value, note: String::new() }
    }
}

/// The reason why a probe has no value.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{0}")]
    Failed(String),
    #[error("the lease expired while the probe was running")]
    Cancelled,
}

impl Failure {
    pub(crate) fn failed(text: impl Into<String>) -> Failure {
        Failure::Failed(text.into())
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
            guard: LeaseGuard(lease_check),
            limits,
        }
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
        let Some(ProbeRequest { check, target, .. }) = batch.first() else { return };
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
        let resolve_timeout = self.effective_timeout(check, self.limits.tcp_timeout);
        let addresses = match self.resolver.resolve(target, resolve_timeout).await {
            Ok(addresses) => addresses,
            Err(failure) => return fail(failure),
        };
        let mut target_permit = match addresses.first() {
            Some(address) => self.target_limiter.acquire(*address, batch.len()).await,
            None => return fail(Failure::failed("the target has no address")),
        };
        let start = tokio::time::Instant::now();
        if !batching::is_snmp(batch[0].kind) {
            for (index, request) in batch.iter().enumerate() {
                let value = self.probe(request, &addresses).await;
                on_result(index, make_result(value, start.elapsed()));
            }
            return;
        }
        let job = snmp::Job {
            checks: &batch.iter().map(|request| request.check).collect::<Vec<_>>(),
            addresses: &addresses,
            timeout: self.effective_timeout(check, self.limits.snmp_timeout),
            attempts: attempts(check, self.limits.snmp_checks),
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

    /// Runs a check that cannot be batched: ICMP, TCP or UDP.
    async fn probe(&self, request: &ProbeRequest<'_>, addresses: &[IpAddr]) -> Result<ProbeValue, Failure> {
        let ProbeRequest { check, kind, .. } = *request;
        match kind.id() {
            6 | 7 => {
                let packets = self.limits.icmp_packets.saturating_mul(self.limits.icmp_checks);
                let job = icmp::Job {
                    addresses,
                    timeout: self.effective_timeout(check, self.limits.icmp_timeout),
                    packets: attempts(check, packets),
                };
                if kind.id() == 6 {
                    self.icmp.reachable(&job, &self.guard).await
                } else {
                    self.icmp.round_trip(&job, &self.guard).await.map(ProbeValue::from)
                }
            }
            8..=14 => {
                let timeout = self.effective_timeout(check, self.limits.tcp_timeout);
                let attempt_count = attempts(check, self.limits.tcp_checks);
                if kind.id() < 12 {
                    tcp::run(check, kind.kind(), addresses, timeout, attempt_count, &self.guard).await
                } else {
                    udp::run(check, kind.kind(), addresses, timeout, attempt_count, &self.guard).await
                }
            }
            id => Err(Failure::failed(format!(
                "module type {} ({id}) is not a network check; change the module to one of the types 6 \
                 to 18",
                kind.name()
            ))),
        }
    }

    fn effective_timeout(&self, check: &Check, default: Duration) -> Duration {
        // Cap the timeout at an hour, so that a malicious or mistyped value cannot hold a permit forever.
        if check.timeout_s > 0 { Duration::from_secs(u64::from(check.timeout_s.min(3600))) } else { default }
    }
}

fn attempts(check: &Check, default: u32) -> u32 {
    (if check.retries > 0 { check.retries } else { default }).clamp(1, 100)
}

fn make_result(probed: Result<ProbeValue, Failure>, elapsed: Duration) -> ProbeResult {
    let (outcome, note) = match probed {
        Ok(ProbeValue { value, note }) => (Outcome::Data(value), note),
        Err(Failure::Failed(text)) => (Outcome::Error(text), String::new()),
        Err(Failure::Cancelled) => (Outcome::Cancelled, String::new()),
    };
    ProbeResult { outcome, note, elapsed }
}
