//! Runs the test runs, walks and scans that the cluster requests on one connection. Dropping this stops them.

use elpis_probe::Prober;
use elpis_source_api::poller::{FromPoller, MAX_MESSAGE_BYTES, SiteRequest};
use elpis_source_api::{decode, encode_frame};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

const MAX_RUNNING: usize = 64;

#[derive(Default)]
pub(crate) struct Requests {
    tasks: JoinSet<()>,
    by_number: HashMap<u64, AbortHandle>,
}

impl Requests {
    /// Starts a request, whose responses go to `outgoing`. Fails with the response if it is refused.
    pub(crate) fn start(
        &mut self,
        number: u64,
        payload: &[u8],
        prober: Arc<Prober>,
        outgoing: mpsc::Sender<Vec<u8>>,
    ) -> Result<(), FromPoller> {
        while let Some(ended) = self.tasks.try_join_next() {
            if let Some(error) = ended.err().filter(tokio::task::JoinError::is_panic) {
                tracing::error!(%error, "a test run, walk or scan has failed");
            }
        }
        self.by_number.retain(|_, task| !task.is_finished());
        let refuse = |why: &str| FromPoller::Response(number, Prober::refuse(why));
        if self.by_number.len() >= MAX_RUNNING {
            return Err(refuse("the poller is running too many tests and walks; try again later"));
        }
        let request =
            decode(payload).map_err(|_| refuse("the poller does not know this request; update it"))?;
        let (responses, mut unsent) = mpsc::channel(1);
        let work = async move {
            match request {
                SiteRequest::Scan(scan) => Box::pin(elpis_discovery::serve_scan(&scan, responses)).await,
                SiteRequest::Probe(probe) => {
                    // The receiver outlives this future.
                    let _ =
                        responses.send(Box::pin(prober.respond(&probe, MAX_MESSAGE_BYTES - 64)).await).await;
                }
            }
        };
        let forward = async move {
            while let Some(response) = unsent.recv().await {
                match encode_frame(&FromPoller::Response(number, response)) {
                    // Without the connection, this task is about to be aborted.
                    Ok(frame) => drop(outgoing.send(frame).await),
                    Err(error) => tracing::error!(%error, "cannot encode a response for the cluster"),
                }
            }
        };
        let task = self.tasks.spawn(async move {
            tokio::join!(work, forward);
        });
        self.by_number.insert(number, task);
        Ok(())
    }

    pub(crate) fn stop(&mut self, number: u64) {
        if let Some(task) = self.by_number.remove(&number) {
            task.abort();
        }
    }
}
