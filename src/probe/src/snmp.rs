//! SNMP v1 and v2c GET requests for the OIDs of one device, with several OIDs per request if the device
//! supports that. Only this module and its submodules use the SNMP library.

mod batch;
mod capacity;
mod transport;
mod value;

pub(crate) use async_snmp::CommunityVersion as Version;
pub(crate) use capacity::MAX_OIDS_PER_REQUEST;
pub(crate) use value::{redact, to_module_value};

use crate::{Failure, LeaseGuard, credentials};
use async_snmp::{Community, Oid};
use batch::Batch;
use capacity::Capacities;
use elpis_monitor::Check;
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::str::FromStr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::{Device, SocketPool};

pub(crate) const TYPE_NAME: &str = "snmp";

/// If a multi-OID request is still unanswered after the timeout divided by this number, its OIDs are also
/// requested individually.
const FALLBACK_TIMEOUT_DIVISOR: u32 = 4;

/// The result of fetching one OID.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GetResult {
    /// The value as plain text.
    Value(String),
    /// The target did not respond, for the given reason.
    NoResponse(String),
    /// The target responded without a value, for the given reason.
    Missing(String),
}

/// Checks of one device that differ only in their OID.
pub(crate) struct Job<'a> {
    pub(crate) checks: &'a [&'a Check],
    pub(crate) addresses: &'a [IpAddr],
    /// Timeout for each attempt.
    pub(crate) timeout: Duration,
    pub(crate) attempts: u32,
}

/// Fetches OIDs, and remembers how many each device accepts per request.
#[derive(Default)]
pub(crate) struct SnmpClient {
    sockets: SocketPool,
    capacities: Mutex<Capacities>,
}

/// Returns the port to query, which defaults to 161.
pub(crate) fn port(check: &Check) -> u16 {
    if check.port == 0 { 161 } else { check.port }
}

/// Returns the check's SNMP version, or `None` if it is not supported.
pub(crate) fn version(check: &Check) -> Option<Version> {
    match check.send.trim() {
        "2" | "2c" => Some(Version::V2c),
        "3" => None,
        _ => Some(Version::V1),
    }
}

impl SnmpClient {
    /// Fetches the OIDs of all checks, and calls `on_result` for each check as soon as its result is known.
    pub(crate) async fn get(
        &self,
        job: &Job<'_>,
        guard: &LeaseGuard,
        on_result: &mut (impl FnMut(usize, Result<GetResult, Failure>) + Send),
    ) {
        let mut batch = Batch::default();
        for (index, check) in job.checks.iter().enumerate() {
            match parse_oid(check) {
                Ok(oid) => batch.add(index, oid),
                Err(failure) => on_result(index, Err(failure)),
            }
        }
        let Some((first, version)) = job.checks.first().and_then(|first| Some((first, version(first)?)))
        else {
            return;
        };
        let community = Community::from(credentials::decode(&first.community).as_str());
        let attempts = job.addresses.len().max(job.attempts as usize);
        for (attempt, address) in job.addresses.iter().cycle().take(attempts).enumerate() {
            if batch.is_done() {
                return;
            }
            let device = Device {
                peer: SocketAddr::new(*address, port(first)),
                version,
                community: community.clone(),
                timeout: job.timeout,
            };
            // When retrying an address, request one OID at a time, which every device supports.
            let capacity = if attempt < job.addresses.len() {
                self.capacities().get(device.peer, Instant::now())
            } else {
                1
            };
            if let Err(failure) = self.run_attempt(&device, &mut batch, capacity, guard, on_result).await {
                batch.into_unresolved().for_each(|(index, _)| on_result(index, Err(failure.clone())));
                return;
            }
        }
        batch.into_unresolved().for_each(|(index, why)| on_result(index, Ok(GetResult::NoResponse(why))));
    }

    /// Makes one attempt to fetch all pending OIDs of a batch.
    async fn run_attempt(
        &self,
        device: &Device,
        batch: &mut Batch,
        capacity: usize,
        guard: &LeaseGuard,
        on_result: &mut (impl FnMut(usize, Result<GetResult, Failure>) + Send),
    ) -> Result<(), Failure> {
        let socket =
            self.sockets.get_or_open(device.peer.ip()).await.map_err(|error| {
                Failure::failed(format!("cannot open an SNMP socket on this node: {error}"))
            })?;
        let deadline = Instant::now() + device.timeout;
        let mut in_flight = FuturesUnordered::new();
        let mut requests = batch.start_attempt(capacity);
        let mut can_fall_back = requests.iter().any(|request| request.len() > 1);
        let mut fallback_timer = pin!(sleep(device.timeout / FALLBACK_TIMEOUT_DIVISOR));
        loop {
            for request in requests.drain(..) {
                guard.ensure_valid()?;
                let oids = batch.oids(&request);
                in_flight
                    .push(async move { (request, transport::get(socket, device, &oids, deadline).await) });
            }
            requests = tokio::select! {
                completed = in_flight.next() => {
                    let Some((request, response)) = completed else { return Ok(()) };
                    let step = batch.handle_response(device.peer, &request, response);
                    if let Some(objects) = step.capacity
                        && self.capacities().learn(device.peer, objects, Instant::now())
                    {
                        tracing::debug!(device = %device.peer, objects, "reduced the number of OIDs per request for an SNMP device");
                    }
                    step.results.into_iter().for_each(|(index, result)| on_result(index, Ok(result)));
                    if batch.is_done() {
                        return Ok(());
                    }
                    step.requests
                }
                () = &mut fallback_timer, if can_fall_back => {
                    can_fall_back = false;
                    batch.fall_back()
                }
            };
        }
    }

    fn capacities(&self) -> std::sync::MutexGuard<'_, Capacities> {
        self.capacities.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse_oid(check: &Check) -> Result<Oid, Failure> {
    if version(check).is_none() {
        return Err(Failure::failed("SNMP version 3 is not supported yet; use version 1 or 2c"));
    }
    Oid::from_str(check.oid.trim().trim_start_matches('.')).map_err(|error| {
        Failure::failed(format!(
            "{:?} is not a numeric SNMP OID: {error}; use the format 1.3.6.1…",
            check.oid
        ))
    })
}
