//! `backup restore`: this node starts a new generation with a database restored from a backup.

use super::Agent;
use super::member::Member;
use super::recover::commit;
use super::sock::No;
use crate::recovery::{RESTORED, Recovery};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Body of `POST /v1/database/restore`.
#[derive(Debug, Deserialize)]
pub(super) struct Ask {
    /// Name of the backup, for the audit log.
    backup: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Done {
    generation: u64,
}

/// Persists the restore request and stops the daemon. The restored database must already be in the data
/// directory.
pub(super) async fn order(agent: &Arc<Agent>, member: &Member, ask: Ask) -> Result<Done, No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, why);
    let state = member.state();
    let others = state.members().filter(|(id, _)| *id != member.id());
    let others: Vec<&str> = others.map(|(_, node)| node.name.as_str()).collect();
    if !others.is_empty() {
        return Err(no(format!(
            "a backup can only be restored on a single-node cluster, which other nodes join \
             afterwards; first remove these nodes with `elpis node remove`: {}",
            others.join(", ")
        )));
    }
    if state.group.is_none() {
        return Err(no(
            "this cluster has no managed database; restore the backup on the external database server"
                .to_owned(),
        ));
    }
    if !agent.config.raft.data_dir.join(RESTORED).is_dir() {
        return Err(no("no restored database has been prepared; run `elpis backup restore`".to_owned()));
    }
    let place = agent.identity.lock().await.place.clone().ok_or_else(No::no_cluster)?;
    let backup: String = ask.backup.chars().take(200).collect();
    let what = format!("database restored from backup {backup}");
    let mut order = Recovery::of(&place, member.cluster_now_ms(), format!("node {}", place.node), what);
    order.restores = true;
    commit(agent, &order)?;
    Ok(Done { generation: order.generation })
}
