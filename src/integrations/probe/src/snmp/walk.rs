//! Reads the objects below an OID, within limits on their number, their size and the time.

use super::batch::Response;
use super::transport::Operation;
use super::{Connection, value};
use crate::Failure;
use async_snmp::{ErrorStatus, Oid, Value};
use elpis_monitor::format::ellipsize;
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout_at};

/// Maximum number of objects in one walk.
const MAX_OBJECTS: usize = 10_000;
/// Maximum length of a value, in characters. The standard MIBs allow 255 bytes for a name.
const MAX_VALUE_CHARS: usize = 300;
/// Number of objects per request, until the device fails to return that many.
const OBJECTS_PER_REQUEST: u32 = 25;

/// The values below an OID as text, by the rest of their OIDs. For a table's column, that is the row's index.
pub type SnmpColumn = BTreeMap<Vec<u32>, String>;

/// The reason why a walk is incomplete.
#[derive(Clone, Debug)]
pub(super) enum WalkError {
    /// The device did not respond, for the given reason.
    NoResponse(String),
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
    walk_first(connection, root, u32::MAX, deadline).await
}

/// Like [`walk`], but stops after `limit` objects.
pub(super) async fn walk_first(
    connection: &Connection<'_>,
    root: &Oid,
    limit: u32,
    deadline: Instant,
) -> Result<SnmpColumn, WalkError> {
    let too_slow = |_| Failure::failed(format!("the device took too long to list {root}"));
    timeout_at(deadline, read(connection, root, limit)).await.map_err(too_slow)?
}

async fn read(connection: &Connection<'_>, root: &Oid, limit: u32) -> Result<SnmpColumn, WalkError> {
    let (mut column, mut last, mut count) = (SnmpColumn::new(), root.clone(), OBJECTS_PER_REQUEST.min(limit));
    // The number of failed requests, which selects the address, and of those since the last response.
    let (mut failures, mut recent_failures) = (0, 0);
    loop {
        let (device, start) = (connection.device(failures).await?, Instant::now());
        let peer = device.peer;
        let failed =
            |text: String| Err(Failure::failed(format!("cannot list {root} on {peer}: {text}")).into());
        let values = match device.request(Operation::Next(&last, count), start + device.timeout).await? {
            Response::Values(values) if !values.is_empty() => values,
            Response::Error(ErrorStatus::NoSuchName, _) => return Ok(column),
            Response::Values(_) | Response::Error(..) if count > 1 => {
                count /= 5;
                continue;
            }
            Response::Values(_) => return failed("the response is empty".to_owned()),
            Response::Error(status, _) => return failed(format!("the device returned the error {status}")),
            Response::Failed(reason) => {
                (failures, recent_failures) = (failures + 1, recent_failures + 1);
                if recent_failures >= connection.attempts() {
                    device.ensure_not_ignored(start)?;
                    return Err(WalkError::NoResponse(format!("cannot list {root} on {peer}: {reason}")));
                }
                // Some devices and firewalls drop large responses.
                count = (count / 5).max(1);
                continue;
            }
        };
        recent_failures = 0;
        for binding in values {
            let index = binding.oid.arcs().strip_prefix(root.arcs());
            let Some(index) = index.filter(|_| !matches!(binding.value, Value::EndOfMibView)) else {
                return Ok(column);
            };
            let text = value::format_value(&binding.value, &binding.oid).unwrap_or_default();
            // Some devices return rows out of order, so only a repetition proves a loop.
            if column.insert(index.to_vec(), ellipsize(text.trim(), MAX_VALUE_CHARS)).is_some() {
                return failed(format!("the device returned {} twice", binding.oid));
            }
            if column.len() > MAX_OBJECTS {
                return failed(format!("it has more than {MAX_OBJECTS} objects"));
            }
            if column.len() >= limit as usize {
                return Ok(column);
            }
            last = binding.oid;
        }
    }
}
