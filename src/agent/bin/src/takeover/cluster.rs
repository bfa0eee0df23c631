//! The requests with which a takeover or an update learns that it works.

use crate::control::try_each;
use crate::delivery::endpoint::{Endpoint, Session};
use crate::delivery::https::{Client, status_of};
use crate::enrollment::{Enrolled, EnrollmentFile};
use crate::{Paths, services};
use anyhow::{Context, Result, bail};
use elpis_agent_config::Server;
use elpis_agent_protocol::messages::{ReportStatus, WITHDRAW_PATH};
use serde::{Deserialize, Serialize};
use std::thread::sleep;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time in which the cluster stores a report that it has already admitted.
const SETTLING_TIME: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct Empty {}

/// Calls the first console that works.
fn call<T>(paths: &Paths, action: impl Fn(&mut Client<'_>) -> Result<T>) -> Result<T> {
    let enrolled = Enrolled::load(&paths.state_dir)?.context("the agent is not enrolled")?;
    let consoles = Endpoint::all(&Server::default(), &paths.state_dir, Some(&enrolled))?;
    let (_, value) = try_each(&consoles, |session| match session {
        Session::Https(client) => action(client),
        _ => bail!("this is not a console"),
    })?;
    Ok(value)
}

pub(super) fn status(paths: &Paths) -> Result<ReportStatus> {
    call(paths, |client| client.report_status())
}

/// Returns a status whose time separates earlier reports from those that are sent afterwards.
pub(crate) fn settled_status(status: impl Fn() -> Result<ReportStatus>) -> Result<ReportStatus> {
    sleep(SETTLING_TIME);
    let status = status()?;
    // The times are whole seconds, and the nodes' clocks differ slightly.
    sleep(Duration::from_millis(1500));
    Ok(status)
}

/// Waits until the database has a report from after the cluster time `since`.
pub(crate) fn wait_for_report(
    status: impl Fn() -> Result<ReportStatus>,
    since: i64,
    timeout: Duration,
) -> Result<()> {
    let deadline = Instant::now() + timeout;
    loop {
        sleep(POLL_INTERVAL);
        match status() {
            Ok(status) if status.last_stored > Some(since) => return Ok(()),
            _ if Instant::now() < deadline => {}
            Ok(_) => bail!(
                "no report was stored within {} s; see {}, and look for rejected reports on the console's Events page",
                timeout.as_secs(),
                services::LOG
            ),
            Err(error) => return Err(error),
        }
    }
}

/// Has the cluster delete this agent's identity, unless there is none.
pub(super) fn withdraw(paths: &Paths) -> Result<()> {
    if EnrollmentFile::read(&paths.state_dir)?.is_none() {
        return Ok(());
    }
    call(paths, |client| match client.post::<Empty>(WITHDRAW_PATH, &Empty {}) {
        Err(error) if status_of(&error) != Some(401) => Err(error),
        _ => Ok(()),
    })
}
