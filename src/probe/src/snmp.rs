//! SNMP v1 and v2c GET requests for the OIDs of one device, with several OIDs per request if the device
//! supports that. Only this module and its submodules use the SNMP library.

mod batch;
mod capacity;
mod transport;
mod value;

pub(crate) use async_snmp::CommunityVersion as Version;
pub(crate) use capacity::MOST;
pub(crate) use value::judge;

use crate::{Ask, Failure};
use async_snmp::{Community, Oid};
use batch::Group;
use capacity::Capacities;
use elpis_monitor::Check;
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::str::FromStr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::{Device, Sockets};

/// If a multi-OID request is still unanswered after the timeout divided by this number, its OIDs are also
/// requested individually.
const PATIENCE: u32 = 4;

/// The result of fetching one OID.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Got {
    /// The value as plain text.
    Value(String),
    /// The target did not respond, for the given reason.
    Nothing(String),
    /// The target responded without a value, for the given reason.
    Missing(String),
}

/// Checks of one device that differ only in their OID.
pub(crate) struct Job<'a> {
    pub(crate) checks: &'a [&'a Check],
    pub(crate) addresses: &'a [IpAddr],
    /// Timeout for each attempt.
    pub(crate) timeout: Duration,
    pub(crate) tries: u32,
}

/// Fetches OIDs, and remembers how many each device accepts per request.
#[derive(Default)]
pub(crate) struct Snmp {
    sockets: Sockets,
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

impl Snmp {
    /// Fetches the OIDs of all checks, and calls `on_result` for each check as soon as its result is known.
    pub(crate) async fn get(
        &self,
        job: &Job<'_>,
        ask: &Ask,
        give: &mut (impl FnMut(usize, Result<Got, Failure>) + Send),
    ) {
        let mut group = Group::default();
        for (number, check) in job.checks.iter().enumerate() {
            match object(check) {
                Ok(oid) => group.add(number, oid),
                Err(failure) => give(number, Err(failure)),
            }
        }
        let Some((first, version)) = job.checks.first().and_then(|first| Some((first, version(first)?)))
        else {
            return;
        };
        let community = Community::from(first.community.as_str());
        let tries = job.addresses.len().max(job.tries as usize);
        for (turn, address) in job.addresses.iter().cycle().take(tries).enumerate() {
            if group.is_done() {
                return;
            }
            let device = Device {
                peer: SocketAddr::new(*address, port(first)),
                version,
                community: community.clone(),
                timeout: job.timeout,
            };
            // When retrying an address, request one OID at a time, which every device supports.
            let capacity = if turn < job.addresses.len() {
                self.capacities().of(device.peer, Instant::now())
            } else {
                1
            };
            if let Err(failure) = self.visit(&device, &mut group, capacity, ask, give).await {
                group.rest().for_each(|(number, _)| give(number, Err(failure.clone())));
                return;
            }
        }
        group.rest().for_each(|(number, why)| give(number, Ok(Got::Nothing(why))));
    }

    /// Makes one attempt to fetch all pending OIDs of a batch.
    async fn visit(
        &self,
        device: &Device,
        group: &mut Group,
        capacity: usize,
        ask: &Ask,
        give: &mut (impl FnMut(usize, Result<Got, Failure>) + Send),
    ) -> Result<(), Failure> {
        let socket =
            self.sockets.open(device.peer.ip()).await.map_err(|error| {
                Failure::failed(format!("cannot open an SNMP socket on this node: {error}"))
            })?;
        let deadline = Instant::now() + device.timeout;
        let mut asked = FuturesUnordered::new();
        let mut requests = group.begin(capacity);
        let mut may_doubt = requests.iter().any(|request| request.len() > 1);
        let mut doubt = pin!(sleep(device.timeout / PATIENCE));
        loop {
            for request in requests.drain(..) {
                ask.may_send()?;
                let oids = group.oids(&request);
                asked.push(async move { (request, transport::get(socket, device, &oids, deadline).await) });
            }
            requests = tokio::select! {
                answered = asked.next() => {
                    let Some((request, answer)) = answered else { return Ok(()) };
                    let next = group.answered(device.peer, &request, answer);
                    if let Some(objects) = next.capacity
                        && self.capacities().learn(device.peer, objects, Instant::now())
                    {
                        tracing::debug!(device = %device.peer, objects, "reduced the number of OIDs per request for an SNMP device");
                    }
                    next.got.into_iter().for_each(|(number, got)| give(number, Ok(got)));
                    if group.is_done() {
                        return Ok(());
                    }
                    next.requests
                }
                () = &mut doubt, if may_doubt => {
                    may_doubt = false;
                    group.hurry()
                }
            };
        }
    }

    fn capacities(&self) -> std::sync::MutexGuard<'_, Capacities> {
        self.capacities.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn object(check: &Check) -> Result<Oid, Failure> {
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
