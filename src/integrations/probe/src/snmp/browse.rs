//! Reads several tables of a device, so that a user can choose what to monitor.

use super::query::parse_oid;
use super::walk::{Listing, MAX_OBJECTS, MAX_VALUE_CHARS, SnmpColumn, WalkError, walk_first};
use super::{Connection, Job};
use crate::credentials::{self, Secrets};
use crate::{Failure, ProbeError, ProbeJob, ProbeRequest, Prober};
use elpis_monitor::parse_number;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Number of concurrent walks of one device.
const CONCURRENT_WALKS: usize = 3;
/// Maximum length of an OID (RFC 2578).
const MAX_ARCS: usize = 128;

/// The result of walking a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SnmpWalk {
    /// The objects below each OID that was read completely.
    pub columns: BTreeMap<String, SnmpColumn>,
    /// Why the other OIDs are missing.
    pub errors: Vec<String>,
    /// Which of the columns have malformed values. These are empty.
    pub warnings: Vec<String>,
}

impl SnmpWalk {
    /// Returns whether a walk could have had this result. A poller's may not be genuine.
    pub(crate) fn is_within_limits(&self) -> bool {
        let is_object = |(index, value): (&Vec<u32>, &String)| {
            index.len() <= MAX_ARCS && value.len() <= 8 * MAX_VALUE_CHARS
        };
        let is_column = |column: &SnmpColumn| column.len() <= MAX_OBJECTS && column.iter().all(is_object);
        self.columns.values().all(is_column)
    }

    fn add(&mut self, root: &str, listing: Listing) {
        self.columns.insert(root.to_owned(), listing.column);
        self.warnings
            .extend(listing.malformed.map(|oid| format!("the device sent a malformed value for {oid}")));
    }
}

impl Prober {
    /// Reads the objects below each of `roots` with the address and credentials of an SNMP check, within `time_limit`.
    /// Once the device has responded, a root whose replies are lost is read a second time.
    ///
    /// # Errors
    /// If the first root cannot be read. The others are then not requested.
    pub async fn walk_snmp(
        &self,
        request: ProbeRequest<'_>,
        roots: &[String],
        time_limit: Duration,
    ) -> Result<SnmpWalk, ProbeError> {
        self.walk_snmp_first(request, roots, u32::MAX, time_limit).await
    }

    /// Like [`Prober::walk_snmp`], but reads only the first `limit` objects below each root.
    ///
    /// # Errors
    /// If the first root cannot be read.
    pub async fn walk_snmp_first(
        &self,
        request: ProbeRequest<'_>,
        roots: &[String],
        limit: u32,
        time_limit: Duration,
    ) -> Result<SnmpWalk, ProbeError> {
        if let Some(reason) = credentials::refusal(request.check) {
            return Err(Failure::failed(reason).into());
        }
        let (deadline, probe_job) = (Instant::now() + time_limit, ProbeJob::new(self, request));
        let (addresses, _permit) = probe_job.resolve_for(CONCURRENT_WALKS).await?;
        let job = Job {
            checks: &[request.check],
            addresses: &addresses,
            timeout: probe_job.timeout(self.limits.snmp_timeout),
            attempts: probe_job.attempts(self.limits.snmp_checks),
        };
        let connection = Connection::new(&self.snmp, &job, request.check, &self.guard)?;
        let secrets = Secrets::of(request.check);
        let mut result = SnmpWalk::default();
        let Some((first, others)) = roots.split_first() else { return Ok(result) };
        let column = read_column(&connection, first, limit, &secrets, deadline).await?;
        result.add(first, column);
        let walks: Vec<_> =
            others.iter().map(|root| read_column(&connection, root, limit, &secrets, deadline)).collect();
        let columns: Vec<_> = stream::iter(walks).buffered(CONCURRENT_WALKS).collect().await;
        for (root, column) in others.iter().zip(columns) {
            let column = match column {
                // The device may have been too busy for concurrent walks. After one more loss, it is not asked again.
                Err(why) if why.kind.is_unanswered() && result.errors.is_empty() => {
                    Box::pin(read_column(&connection, root, limit, &secrets, deadline)).await.map_err(|_| why)
                }
                column => column,
            };
            match column {
                Ok(column) => result.add(root, column),
                Err(why) => result.errors.push(why.text),
            }
        }
        Ok(result)
    }
}

async fn read_column(
    connection: &Connection<'_>,
    root: &str,
    limit: u32,
    secrets: &Secrets,
    deadline: Instant,
) -> Result<Listing, ProbeError> {
    let root = parse_oid(root)?;
    let mut listing = walk_first(connection, &root, limit, deadline).await.map_err(|error| match error {
        WalkError::NoResponse(kind, why) => {
            ProbeError { kind, text: format!("{why}; check the address, the SNMP version and the community") }
        }
        WalkError::Failed(failure) => failure.into(),
    })?;
    for value in listing.column.values_mut().filter(|value| parse_number(value).is_none()) {
        *value = secrets.redact_whole(std::mem::take(value));
    }
    Ok(listing)
}
