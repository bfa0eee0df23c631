//! Reads the objects below an OID, within limits on their number, their size and the time.

use super::batch::Response;
use super::security::Security;
use super::transport::Operation;
use super::{Connection, value};
use crate::{Failure, FailureKind};
use async_snmp::{CommunityVersion, ErrorStatus, Oid, Value, VarBind};
use elpis_monitor::format::ellipsize;
use elpis_snmp::Content;
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout_at};

/// Maximum number of objects in one walk.
pub(super) const MAX_OBJECTS: usize = 10_000;
/// Maximum length of a value, in characters. The standard MIBs allow 255 bytes for a name.
pub(super) const MAX_VALUE_CHARS: usize = 300;
/// Number of objects per request, until the device fails to return that many.
pub(super) const OBJECTS_PER_REQUEST: usize = 25;

/// The values below an OID as text, by the rest of their OIDs. For a table's column, that is the row's index.
pub type SnmpColumn = BTreeMap<Vec<u32>, String>;

/// The reason why a walk is incomplete.
#[derive(Clone, Debug)]
pub(super) enum WalkError {
    /// The device did not respond, for the given reason.
    NoResponse(FailureKind, String),
    Failed(Failure),
}

impl From<Failure> for WalkError {
    fn from(failure: Failure) -> WalkError {
        WalkError::Failed(failure)
    }
}

pub(super) async fn walk(
    connection: &Connection<'_>,
    root: &Oid,
    deadline: Instant,
) -> Result<SnmpColumn, WalkError> {
    Ok(walk_first(connection, root, u32::MAX, deadline).await?.column)
}

/// Like [`walk`], but stops after `limit` objects.
pub(super) async fn walk_first(
    connection: &Connection<'_>,
    root: &Oid,
    limit: u32,
    deadline: Instant,
) -> Result<Listing, WalkError> {
    let too_slow =
        |_| Failure::unanswered(FailureKind::Timeout, format!("the device took too long to list {root}"));
    timeout_at(deadline, read(connection, root, limit as usize)).await.map_err(too_slow)?
}

async fn read(connection: &Connection<'_>, root: &Oid, limit: usize) -> Result<Listing, WalkError> {
    let mut listing = Listing { column: SnmpColumn::new(), malformed: None, last: root.clone() };
    let capacities = &connection.client.bulk_capacities;
    let mut capacity = match connection.security {
        Security::Community(CommunityVersion::V1, _) => 1,
        _ => capacities.lock().get(connection.peer(0), Instant::now()),
    };
    let reduce = |capacity: usize| (capacity / 5).max(1);
    // The first address that responds serves the whole walk. `failures` counts those since the last response.
    let (mut address, mut failures, mut has_responded) = (0, 0, false);
    let (mut is_confirming, mut supports_bulk, mut bulk_ignored_by) = (false, false, None);
    loop {
        let (device, start) = (connection.device(address).await?, Instant::now());
        let describe = |why: &str| format!("cannot list {root} on {}: {why}", device.peer);
        // A count of 1 means GETNEXT, which every device supports.
        let count = if is_confirming || failures > 0 { 1 } else { capacity.min(limit) };
        let operation = Operation::Next(&listing.last, count as u32);
        let progress = match device.request(operation, start + device.timeout).await? {
            Response::Failed(kind, reason) => {
                failures += 1;
                if count > 1 {
                    bulk_ignored_by = Some(device.peer);
                } else if failures >= connection.attempts() {
                    device.ensure_not_ignored(start)?;
                    return Err(WalkError::NoResponse(kind, describe(&reason)));
                }
                address += usize::from(!has_responded);
                continue;
            }
            Response::Values(values) if !values.is_empty() => {
                supports_bulk |= count > 1;
                listing.extend(root, values, count > 1, limit)
            }
            _ if count > 1 => {
                capacity = reduce(capacity);
                Ok(Progress::More)
            }
            Response::Error(ErrorStatus::NoSuchName, _) => Ok(Progress::Complete),
            Response::Error(status, _) => Err(format!("the device returned the error {status}")),
            Response::Values(_) => Err("the response is empty".to_owned()),
            Response::Malformed => {
                Err(format!("the object after {} is malformed; update the device's firmware", listing.last))
            }
        };
        (failures, has_responded) = (0, true);
        // Some devices ignore GETBULK, and some firewalls drop large responses.
        if bulk_ignored_by.take() == Some(device.peer) {
            capacity = reduce(capacity);
            if !supports_bulk {
                capacities.lock().learn(connection.peer(0), capacity, Instant::now());
            }
        }
        is_confirming = match progress.map_err(|why| Failure::failed(describe(&why)))? {
            Progress::Complete => return Ok(listing),
            Progress::More => false,
            Progress::Irregular => true,
        };
    }
}

/// The objects that a walk has read.
pub(super) struct Listing {
    pub(super) column: SnmpColumn,
    /// The first object with a malformed value. Such values are empty in the column.
    pub(super) malformed: Option<Oid>,
    last: Oid,
}

enum Progress {
    More,
    /// The next object must be read with GETNEXT, because many devices have faults only in GETBULK.
    Irregular,
    Complete,
}

impl Listing {
    /// Adds the objects of a response.
    fn extend(
        &mut self,
        root: &Oid,
        values: Vec<VarBind>,
        is_bulk: bool,
        limit: usize,
    ) -> Result<Progress, String> {
        for binding in values {
            let Some(index) = binding.oid.arcs().strip_prefix(root.arcs()) else {
                return Ok(Progress::Complete);
            };
            // Some devices return rows out of order, so only a repetition proves a loop.
            let (is_repeated, is_end) =
                (self.column.contains_key(index), binding.value == Value::EndOfMibView);
            let is_missing = matches!(binding.value, Value::NoSuchObject | Value::NoSuchInstance);
            let text = match value::decode(&binding) {
                // Not every device uses `endOfMibView` for the end.
                Content::Absent if binding.oid == self.last && (is_end || (is_missing && !is_bulk)) => {
                    return Ok(Progress::Complete);
                }
                Content::Absent if is_bulk && (is_end || index.is_empty()) => return Ok(Progress::Irregular),
                Content::Malformed(_) if is_bulk => return Ok(Progress::Irregular),
                _ if is_end => return Ok(Progress::Complete),
                _ if is_repeated && is_bulk => return Ok(Progress::Irregular),
                _ if is_repeated => return Err(format!("the device returned {} twice", binding.oid)),
                Content::Malformed(_) => {
                    self.malformed.get_or_insert_with(|| binding.oid.clone());
                    String::new()
                }
                content => content.into_text(),
            };
            self.column.insert(index.to_vec(), ellipsize(text.trim(), MAX_VALUE_CHARS));
            if self.column.len() > MAX_OBJECTS {
                return Err(format!("it has more than {MAX_OBJECTS} objects"));
            }
            if self.column.len() >= limit {
                return Ok(Progress::Complete);
            }
            self.last = binding.oid;
        }
        Ok(Progress::More)
    }
}
