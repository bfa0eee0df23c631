//! Backups, made beside the node agent: it has the database's user and the cluster's key, and the worker has neither. The
//! work comes from outside ([`Maker`]): nothing here knows files or programs.

use super::outside::Outside;
use super::sock::No;
use super::{Agent, locked};
use elpis_node_api::{BackupOrder, BackupState};
use hyper::StatusCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Makes a backup when one is due.
pub type Maker = Outside<BackupOrder, BackupState>;

/// The last order, and how far it is.
pub(super) type Last = Mutex<Option<(i64, watch::Receiver<BackupState>)>>;

/// Longest look at the folder: a person waits for it, and who asks for him gives up after 30 s.
const LOOK: Duration = Duration::from_secs(28);

fn no(why: &str) -> No {
    No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned())
}

fn maker(agent: &Agent) -> Result<Maker, No> {
    agent.config.backups.clone().ok_or_else(|| no("this node runs no database to back up"))
}

/// Tries the folder out. A backup that is being made there goes on.
pub(super) async fn look(agent: &Arc<Agent>, order: BackupOrder) -> Result<BackupState, No> {
    let looked = timeout(LOOK, maker(agent)?.run(order)).await;
    looked.map_err(|_| no("the folder for backups does not answer: its disk or server may be gone"))
}

/// Begins, or says how far it is.
pub(super) fn order(agent: &Arc<Agent>, order: BackupOrder) -> Result<BackupState, No> {
    let maker = maker(agent)?;
    let mut last = locked(&agent.backup);
    if let Some((number, state)) = &*last {
        let state = state.borrow().clone();
        if *number == order.number {
            return Ok(state);
        }
        if state.running {
            return Err(no("another backup is being made on this node"));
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
