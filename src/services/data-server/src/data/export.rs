//! Adds the accepted samples of selected modules to the export queues, in the transaction of their batch.

use crate::agent_cache::AgentCache;
use crate::context::ServerContext;
use elpis_monitor::alert::Scope;
use elpis_monitor::export::Sample;
use elpis_store::export::{ExportRows, MAX_EXPORT_TARGETS};
use elpis_store::{CommitError, Writer};
use elpis_tasks::Next;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_millis(1500);
/// The interval while there are no targets. The change feed announces a new one, unless an earlier version added it.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Each target's ID and modules.
pub(crate) type Targets = Vec<(u32, Scope)>;

/// The targets that select a module. Matching names for every sample would be too slow.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SelectingTargets {
    /// The [`Exporter::generation`] for which `bits` is valid.
    generation: u32,
    /// One bit for each index in [`Exporter::targets`].
    bits: u16,
}

const _: () = assert!(MAX_EXPORT_TARGETS <= u16::BITS as usize);

/// A lane's view of the export targets.
#[derive(Debug)]
pub(super) struct Exporter {
    updates: watch::Receiver<Targets>,
    targets: Targets,
    /// Incremented whenever the targets change. It starts at 1, so that a newly cached module is matched.
    generation: u32,
}

impl Exporter {
    pub(super) fn new(mut updates: watch::Receiver<Targets>) -> Exporter {
        let targets = updates.borrow_and_update().clone();
        Exporter { updates, targets, generation: 1 }
    }

    /// Applies changes of the targets, and makes the open batch collect samples if there are any targets.
    pub(super) fn prepare(&mut self, samples: &mut Option<Vec<Sample>>) {
        if self.updates.has_changed().unwrap_or(false) {
            self.targets = self.updates.borrow_and_update().clone();
            self.generation += 1;
        }
        if !self.targets.is_empty() {
            samples.get_or_insert_default();
        }
    }

    /// Returns the queue rows for a batch's samples.
    pub(super) fn pack(&self, samples: Vec<Sample>, cache: &mut AgentCache, now: i64) -> ExportRows {
        let mut rows = ExportRows::new(now);
        for sample in samples {
            // A module that is no longer cached has been deleted.
            let Some(agent) = cache.agent_of(sample.module).and_then(|id| cache.get_mut(id)) else {
                continue;
            };
            let Some(cached) =
                agent.module_index(sample.module).and_then(|index| agent.modules.get_mut(index))
            else {
                continue;
            };
            let targets = || self.targets.iter().zip(0..u16::BITS);
            if cached.export_targets.generation != self.generation {
                let selecting =
                    targets().filter(|((_, scope), _)| scope.covers(&agent.agent, cached.settings.to_ref()));
                let bits = selecting.map(|(_, index)| 1_u16 << index).sum();
                cached.export_targets = SelectingTargets { generation: self.generation, bits };
            }
            let bits = cached.export_targets.bits;
            rows.push(
                sample,
                targets().filter(|(_, index)| bits & (1 << index) != 0).map(|((id, _), _)| *id),
            );
        }
        rows
    }
}

/// Publishes changes of the targets to the lanes, and keeps the queues within their limits while the job does not.
pub(super) async fn follow_targets(
    server: Arc<ServerContext>,
    writer: Writer,
    lanes: watch::Sender<Targets>,
) {
    let mut task = server.tasks.start("follow the export targets", POLL_INTERVAL);
    // The session has just read the targets.
    let mut result = Ok(Next::Interval);
    loop {
        tokio::select! {
            () = task.finish_step(result) => {}
            () = server.export_target_added.notified() => {}
        }
        result = refresh_targets(&server, &writer, &lanes).await;
    }
}

async fn refresh_targets(
    server: &ServerContext,
    writer: &Writer,
    lanes: &watch::Sender<Targets>,
) -> Result<Next, CommitError> {
    let selection = server.store.export_selection().await.map_err(CommitError::NotCommitted)?;
    if *lanes.borrow() != selection.targets {
        lanes.send_replace(selection.targets.clone());
    }
    let now = server.link.cluster_now_ms().div_euclid(1000);
    server.store.maintain_overdue_export_queues(writer, &selection, now).await?;
    Ok(if selection.targets.is_empty() { Next::After(IDLE_POLL_INTERVAL) } else { Next::Interval })
}
