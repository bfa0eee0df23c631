//! Distinguishes the planned restarts of a node's processes from the unplanned ones.

use crate::http::request_with_timeout;
use crate::{EventReport, Method, Role, VERSION};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The kind of the event with which a service announces that it was asked to stop.
pub const STOPPING_EVENT: &str = "stopping";
/// The name of the node daemon among a node's processes. The others have the names of their roles.
pub const NODE_DAEMON: &str = "node daemon";
/// The longest time by which the announcement delays the stop.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The socket, role and incarnation with which this process has registered.
static REGISTRATION: Mutex<Option<(PathBuf, Role, u64)>> = Mutex::new(None);

/// The latest start of one of a node's processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessStart {
    /// Distinguishes this start from the others of the same process.
    pub id: i64,
    /// Seconds since the start.
    pub age_s: i64,
    /// Whether the previous process crashed, hung or lost power.
    pub unplanned: bool,
}

impl ProcessStart {
    /// Seconds for which the cluster status lists a start.
    pub const MAX_AGE_S: i64 = 900;
}

pub(crate) fn set_registration(socket: &Path, role: Role, incarnation: u64) {
    *REGISTRATION.lock() = Some((socket.to_owned(), role, incarnation));
}

/// Informs the node daemon that this process was asked to stop. Does nothing unless it has registered as a service.
pub async fn announce_stop() {
    let Some((socket, role, incarnation)) = REGISTRATION.lock().clone() else { return };
    let text = format!("process {} was asked to stop", std::process::id());
    let report = EventReport { version: VERSION, role, incarnation, kind: STOPPING_EVENT.to_owned(), text };
    let sent = request_with_timeout::<Value>(&socket, Method::POST, "/v1/event", Some(&report), TIMEOUT);
    if let Err(error) = sent.await {
        tracing::info!(%error, "cannot announce the stop to the node daemon");
    }
}
