//! Runs backups for the worker, which has neither the database's system user nor the cluster key. This module
//! contains no file or process handling; a [`BackupRunner`] supplies it.

use super::callback::Outside;
use super::sock::No;
use super::{Agent, locked};
use elpis_node_api::{BackupOrder, BackupState};
use hyper::StatusCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Creates a backup if one is due.
pub type Maker = Outside<BackupOrder, BackupState>;

/// Run number and progress of the most recent backup request.
pub(super) type Last = Mutex<Option<(i64, watch::Receiver<BackupState>)>>;

/// Timeout for testing the backup destination. A user is waiting for the result, and the client times out
/// after 30 s.
const LOOK: Duration = Duration::from_secs(28);

fn no(why: &str) -> No {
    No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned())
}

fn maker(agent: &Agent) -> Result<Maker, No> {
    agent.config.backups.clone().ok_or_else(|| no("this node has no database to back up"))
}

/// Tests the backup destination without interrupting a running backup.
pub(super) async fn look(agent: &Arc<Agent>, order: BackupOrder) -> Result<BackupState, No> {
    let looked = timeout(LOOK, maker(agent)?.run(order)).await;
    looked.map_err(|_| no("the backup destination is not responding; its disk or server may be unavailable"))
}

/// Starts a backup run, or returns its progress if the run number is already known.
pub(super) fn order(agent: &Arc<Agent>, order: BackupOrder) -> Result<BackupState, No> {
    let maker = maker(agent)?;
    let mut last = locked(&agent.backup);
    if let Some((number, state)) = &*last {
        let state = state.borrow().clone();
        if *number == order.number {
            return Ok(state);
        }
        if state.running {
            return Err(no("another backup is in progress on this node"));
        }
    }
    let running = BackupState { running: true, ..BackupState::default() };
    let (tell, state) = watch::channel(running.clone());
    *last = Some((order.number, state));
    let stop = agent.stop.clone();
    agent.tasks.spawn(async move {
        if let Some(done) = stop.run_until_cancelled(maker.run(order)).await {
            tell.send_replace(done);
        }
    });
    Ok(running)
}
