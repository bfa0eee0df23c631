//! Batches the replicas that are sent to another node. Replicas that arrive while the node syncs one batch
//! form the next, and share one request, one write and one reply.

use super::Cluster;
use crate::peer::{Peers, Reply, Request};
use crate::spool::Header;
use elpis_node_api::{Node, NodeId};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Time that a node has to store a replica before the next node is tried.
const PUT: Duration = Duration::from_secs(1);
/// Time after which a replica leaves its batch and is sent individually, so that one stalled connection does
/// not leave all files unreplicated.
const IN_GROUP: Duration = Duration::from_millis(250);
/// Size in bytes from which a file is sent individually, because it would delay the rest of a batch.
const ALONE: usize = 32 << 10;
/// Maximum number of files in a batch, and in the queue for the next one.
const FILES: usize = 256;
/// Size in bytes at which a batch is full.
const BYTES: usize = 1 << 20;
/// How long replicas are sent individually to a node that closed the connection on a batch, as version 0.1.0
/// does.
const SINGLY: Duration = Duration::from_secs(30);

/// A replica queued for a batch. If it is dropped without a reply, the caller sends it individually.
struct Waiting {
    header: Header,
    content: Arc<Vec<u8>>,
    answer: oneshot::Sender<Reply>,
}

pub(super) struct Groups {
    cluster: Cluster,
    peers: Arc<Peers>,
    queues: Mutex<HashMap<NodeId, mpsc::Sender<Waiting>>>,
}

impl Groups {
    pub(super) fn new(cluster: Cluster, peers: Arc<Peers>) -> Groups {
        Groups { cluster, peers, queues: Mutex::default() }
    }

    /// Stores a replica on the given node. On success, the replica is on that node's disk.
    pub(super) async fn put(
        &self,
        id: NodeId,
        node: &Node,
        header: &Header,
        content: &Arc<Vec<u8>>,
    ) -> io::Result<()> {
        let reply = match timeout(IN_GROUP, self.in_group(id, header, content)).await {
            Ok(Some(reply)) => reply,
            _ => self.peers.ask(id, node, &Request::Put(header.clone()), content, PUT).await?.0,
        };
        match reply {
            Reply::Kept(_) => Ok(()),
            Reply::Refused(why) => Err(io::Error::other(why)),
            odd => Err(io::Error::other(format!("unexpected reply {odd:?}"))),
        }
    }

    /// Sends a replica as part of a batch. Returns `None` if it must be sent individually instead.
    async fn in_group(&self, id: NodeId, header: &Header, content: &Arc<Vec<u8>>) -> Option<Reply> {
        if content.len() >= ALONE {
            return None;
        }
        let (answer, answered) = oneshot::channel();
        self.queue(id)
            .send(Waiting { header: header.clone(), content: content.clone(), answer })
            .await
            .ok()?;
        answered.await.ok()
    }

    fn queue(&self, id: NodeId) -> mpsc::Sender<Waiting> {
        let open = || {
            let (queue, waiting) = mpsc::channel(FILES);
            tokio::spawn(send(self.cluster.clone(), self.peers.clone(), id, waiting));
            queue
        };
        self.queues.lock().unwrap_or_else(PoisonError::into_inner).entry(id).or_insert_with(open).clone()
    }
}

/// Sends batches to one node until the queue is closed.
async fn send(cluster: Cluster, peers: Arc<Peers>, id: NodeId, mut queue: mpsc::Receiver<Waiting>) {
    let mut singly_until = Instant::now();
    while let Some(first) = queue.recv().await {
        let map = cluster.map();
        let Some(node) = map.nodes.get(&id).filter(|_| Instant::now() >= singly_until) else { continue };
        let (mut files, mut contents, mut answers) = (Vec::new(), Vec::new(), Vec::new());
        let waiting = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok()));
        // Skip replicas whose caller has timed out: they have been sent individually.
        for Waiting { header, content, answer } in waiting.filter(|one| !one.answer.is_closed()) {
            files.push((header, content.len()));
            contents.extend_from_slice(&content);
            answers.push(answer);
            if files.len() >= FILES || contents.len() >= BYTES {
                break;
            }
        }
        if files.is_empty() {
            continue;
        }
        match peers.ask(id, node, &Request::PutAll(files), &contents, PUT).await {
            Ok((Reply::Each(replies), _)) if replies.len() == answers.len() => {
                answers.into_iter().zip(replies).for_each(|(answer, reply)| drop(answer.send(reply)));
            }
            Ok((reply, _)) => tracing::warn!(node = id, ?reply, "unexpected reply to a batch of replicas"),
            Err(error) => {
                tracing::info!(node = id, %error, "batch of replicas failed; sending them individually");
                if error.kind() == io::ErrorKind::UnexpectedEof {
                    singly_until = Instant::now() + SINGLY;
                }
            }
        }
    }
}
