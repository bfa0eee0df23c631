//! Delivers queued traps to the worker, and acknowledges informs once they are committed.
//!
//! While delivery fails, traps go to the spool, which is delivered first so that each source's traps stay in order. A
//! spooled inform is not acknowledged; a retransmission of it is, and has the same key.

use crate::protocol::{Request, Response, WorkerClient};
use crate::spool::Spool;
use crate::state::{PendingTrap, SharedState};
use elpis_monitor::trap::Trap;
use std::path::Path;
use std::time::Duration;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Size of a batch, which holds about a thousand typical traps.
const BATCH_BYTES: usize = 1 << 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Time in which more traps can join the first one in a batch, which limits the number of commits.
const BATCH_DELAY: Duration = Duration::from_millis(20);

struct Delivery<'a> {
    worker: WorkerClient,
    state: &'a SharedState,
    spool: Spool,
    stop: &'a CancellationToken,
    is_spool_failing: bool,
}

/// Runs until `stop` is cancelled, and then spools what is left.
pub(crate) async fn run(worker_socket: &Path, state: &SharedState, spool: Spool, stop: &CancellationToken) {
    let worker = WorkerClient::new(worker_socket);
    let mut delivery = Delivery { worker, state, spool, stop, is_spool_failing: false };
    let mut is_failing = false;
    while !stop.is_cancelled() {
        state.counters().statistics.spooled = delivery.spool.trap_count();
        let is_idle = delivery.spool.is_empty() && state.queue().is_empty();
        if is_idle {
            stop.run_until_cancelled(state.arrival.notified()).await;
            sleep(BATCH_DELAY).await;
            continue;
        }
        let result = match delivery.spool.is_empty() {
            true => delivery.deliver_queue().await,
            false => delivery.deliver_spool().await,
        };
        match &result {
            Err(error) if !is_failing => tracing::warn!(%error, "cannot store traps; spooling them"),
            Ok(()) if is_failing => tracing::info!("traps are being stored again"),
            _ => {}
        }
        is_failing = result.is_err();
        state.counters().record_delivery(&result, state.now_ms());
        let is_behind = !delivery.spool.is_empty() && state.queue().is_half_full();
        if is_failing || is_behind {
            delivery.spool_queue();
        }
        if is_failing {
            stop.run_until_cancelled(sleep(RETRY_INTERVAL)).await;
        }
    }
    delivery.spool_queue();
    let count = state.queue().pop_batch(usize::MAX).len();
    if count > 0 {
        tracing::error!(count, "discarding traps that do not fit into the spool");
    }
}

impl Delivery<'_> {
    async fn deliver_queue(&mut self) -> Result<(), String> {
        let batch = self.state.queue().pop_batch(BATCH_BYTES);
        let (traps, acknowledgements): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|PendingTrap { trap, acknowledgement }| (trap, acknowledgement)).unzip();
        let request = Request::Store(traps);
        let result = self.store(&request).await;
        if result.is_ok() {
            for reply in acknowledgements.into_iter().flatten() {
                reply.socket.reply(&reply.route, &reply.data);
            }
        } else if let Request::Store(traps) = &request {
            self.write(traps);
        }
        result
    }

    async fn deliver_spool(&mut self) -> Result<(), String> {
        let mut batch = block_in_place(|| self.spool.read_oldest(BATCH_BYTES as u64));
        self.store(&Request::Store(std::mem::take(&mut batch.traps))).await?;
        block_in_place(|| self.spool.remove(&batch));
        if batch.unreadable > 0 {
            tracing::error!(count = batch.unreadable, "lost traps whose spool files cannot be read");
            self.state.counters().statistics.lost += batch.unreadable;
        }
        Ok(())
    }

    async fn store(&mut self, request: &Request) -> Result<(), String> {
        let response = self.stop.run_until_cancelled(self.worker.call(request)).await;
        let Response::Stored { filtered } = response.ok_or("the trap server is stopping")?? else {
            return Err("the worker sent an unexpected response".to_owned());
        };
        self.state.counters().statistics.filtered += filtered;
        Ok(())
    }

    /// Moves the queue to the spool. If that is full, the rest stays in the queue, which drops traps fairly.
    fn spool_queue(&mut self) {
        let mut is_empty = self.state.queue().is_empty();
        while !is_empty && !self.spool.is_full() {
            let mut queue = self.state.queue();
            let traps: Vec<Trap> = queue.pop_batch(BATCH_BYTES).into_iter().map(|one| one.trap).collect();
            is_empty = queue.is_empty();
            drop(queue);
            self.write(&traps);
        }
    }

    fn write(&mut self, traps: &[Trap]) {
        let result = block_in_place(|| self.spool.append(traps));
        if let Err(error) = &result {
            if !self.is_spool_failing {
                tracing::error!(%error, "cannot write to the spool, so traps are lost; check the disk");
            }
            self.state.counters().statistics.lost += traps.len() as u64;
        }
        self.is_spool_failing = result.is_err();
    }
}
