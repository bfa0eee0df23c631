//! Runs the test runs, walks, scans and tunnels that the cluster requests on one connection. Dropping this stops them.

use elpis_probe::Prober;
use elpis_remote_protocol::policy::Policy;
use elpis_source_api::poller::{FromPoller, MAX_MESSAGE_BYTES, SiteRequest};
use elpis_source_api::{decode, encode, encode_frame, tunnel};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

const MAX_RUNNING: usize = 64;
/// Together, the windows of these delay the results by at most a second.
const MAX_TUNNELS: usize = 16;

struct Running {
    task: AbortHandle,
    /// Only a tunnel has further input.
    input: Option<mpsc::Sender<Vec<u8>>>,
}

pub(crate) struct Requests {
    allows_tunnels: bool,
    tasks: JoinSet<()>,
    by_number: HashMap<u64, Running>,
}

async fn serve_tunnel(
    (host, port, allows_local): (String, u16, bool),
    input: mpsc::Receiver<Vec<u8>>,
    responses: mpsc::Sender<Vec<u8>>,
) -> std::io::Result<()> {
    let dialed = elpis_remote_gateway::dial(&host, port, &Policy { allows_local, ..Policy::default() }).await;
    let outcome = serde_json::to_string(&dialed.as_ref().map(|(_, address)| address))?;
    let response = encode(&Ok::<_, String>(outcome)).map_err(std::io::Error::other)?;
    responses.send(response).await.map_err(std::io::Error::other)?;
    let Ok((stream, address)) = dialed else { return Ok(()) };
    tracing::info!(%address, "relaying a remote session");
    tunnel::carry(stream, input, responses).await
}

impl Requests {
    pub(crate) fn new(allows_tunnels: bool) -> Requests {
        Requests { allows_tunnels, tasks: JoinSet::new(), by_number: HashMap::new() }
    }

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
                tracing::error!(%error, "a request of the cluster has failed");
            }
        }
        self.by_number.retain(|_, one| !one.task.is_finished());
        let refuse = |why: &str| FromPoller::Response(number, Prober::refuse(why));
        if self.by_number.len() >= MAX_RUNNING {
            return Err(refuse("the poller is running too many tests and walks; try again later"));
        }
        let request =
            decode(payload).map_err(|_| refuse("the poller does not know this request; update it"))?;
        let is_tunnel = matches!(request, SiteRequest::Tunnel { .. });
        if is_tunnel && !self.allows_tunnels {
            return Err(refuse("the poller does not allow remote sessions"));
        }
        if is_tunnel && self.by_number.values().filter(|one| one.input.is_some()).count() >= MAX_TUNNELS {
            return Err(refuse(&format!(
                "the poller has reached its limit of {MAX_TUNNELS} remote sessions"
            )));
        }
        let ((responses, mut unsent), (input, unread)) =
            (mpsc::channel(1), mpsc::channel(tunnel::QUEUE_CAPACITY));
        let work = async move {
            match request {
                SiteRequest::Scan(scan) => Box::pin(elpis_discovery::serve_scan(&scan, responses)).await,
                SiteRequest::Tunnel { host, port, allows_local } => {
                    if let Err(error) =
                        Box::pin(serve_tunnel((host, port, allows_local), unread, responses)).await
                    {
                        tracing::info!(%error, "a remote session was interrupted");
                    }
                }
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
        self.by_number.insert(number, Running { task, input: is_tunnel.then_some(input) });
        Ok(())
    }

    /// Passes input to a tunnel, which fails if that exceeds its window.
    pub(crate) fn pass_input(&mut self, number: u64, input: Vec<u8>) {
        if let Some(running) = self.by_number.get_mut(&number) {
            running.input.take_if(|queue| queue.try_send(input).is_err());
        }
    }

    pub(crate) fn stop(&mut self, number: u64) {
        if let Some(running) = self.by_number.remove(&number) {
            running.task.abort();
        }
    }
}
