//! Second copies on their way to another node. All that come while it syncs one group make the next: one request, one write
//! and one answer for them.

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

/// Time a node has to take a copy before another one is asked.
const PUT: Duration = Duration::from_secs(1);
/// After so long a copy leaves its group and goes by itself: one stalled connection must not cost all files their second disk.
const IN_GROUP: Duration = Duration::from_millis(250);
/// A file of so many bytes would only hold others up.
const ALONE: usize = 32 << 10;
/// Files of a group, and of those that wait for one.
const FILES: usize = 256;
/// A group is full with so many bytes.
const BYTES: usize = 1 << 20;
/// Version 0.1.0 hangs up on a group. Whoever does gets single copies for so long.
const SINGLY: Duration = Duration::from_secs(30);

/// A copy that waits for its group. Dropped without an answer, it goes by itself.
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

    /// When this succeeds, the copy is on that node's disk.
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
            odd => Err(io::Error::other(format!("it answered {odd:?}"))),
        }
    }

    /// `None` = it has to go by itself.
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

/// Group after group, as long as there is the queue.
async fn send(cluster: Cluster, peers: Arc<Peers>, id: NodeId, mut queue: mpsc::Receiver<Waiting>) {
    let mut singly_until = Instant::now();
    while let Some(first) = queue.recv().await {
        let map = cluster.map();
        let Some(node) = map.nodes.get(&id).filter(|_| Instant::now() >= singly_until) else { continue };
        let (mut files, mut contents, mut answers) = (Vec::new(), Vec::new(), Vec::new());
        let waiting = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok()));
        // Whoever has given up has gone by itself.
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
            Ok((reply, _)) => tracing::warn!(node = id, ?reply, "odd answer to a group of copies"),
            Err(error) => {
                tracing::info!(node = id, %error, "a group of copies was not taken; they go one by one");
                if error.kind() == io::ErrorKind::UnexpectedEof {
                    singly_until = Instant::now() + SINGLY;
                }
            }
        }
    }
}
