//! Between nodes: one request, one reply, each a length, a line of JSON and content, over TLS with pinned keys.

use crate::spool::{EntryId, Header, Intake, LARGE, SpoolError, Stored};
use crate::tls::NodeKey;
use elpis_node_api::{Node, NodeId};
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Version of the messages.
const VERSION: u32 = 1;
/// Largest message.
const MESSAGE_BYTES: usize = 32 << 20;
/// Its length comes first.
const SIZE_BYTES: usize = 4;
/// So much of its content is written together with its line.
const PIECE: usize = 16 << 10;
/// Most ids in a list's reply.
const LIST_MAX: usize = 20_000;
/// Connections to a node, each for one request at a time. They are kept: a new one costs more than a file. All nodes
/// together must stay below what one takes (`PEER_CONNECTIONS`).
const CONNECTIONS: usize = 32;

/// What a node asks of another.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    /// Keep this; the content follows.
    Put(Header),
    /// Keep these; so many bytes of each follow, in their order. Not known to version 0.1.0.
    PutAll(Vec<(Header, usize)>),
    /// These are committed.
    Delete(Vec<(u16, EntryId)>),
    /// What is there of these shards, after that place?
    List { shards: Vec<u16>, after: Option<(u16, EntryId)> },
    /// Give me this.
    Fetch(u16, EntryId),
    /// From now on this connection is your judge's: a source delivers to him.
    Judge,
}

/// What it gets.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    /// It stands here; false: it had been committed here already.
    Kept(bool),
    /// For each copy of a group, in its order.
    Each(Vec<Reply>),
    Deleted,
    /// Sorted; true: there is more.
    Listed(Vec<(u16, EntryId)>, bool),
    /// The content follows.
    Content(Header),
    Gone,
    /// He listens.
    Judge,
    Refused(String),
}

#[derive(Serialize, Deserialize)]
struct Message<T> {
    version: u32,
    body: T,
}

/// Answers a request that brings nothing; blocks on the disk.
pub(crate) fn serve(intake: &Intake, request: Request) -> (Reply, Vec<u8>) {
    let spool = intake.spool();
    let done = match request {
        Request::Delete(items) => {
            let entries: Vec<_> = items.into_iter().map(|(shard, id)| spool.entry(shard, id)).collect();
            intake.delete_all(&entries).map(|()| (Reply::Deleted, Vec::new()))
        }
        Request::List { shards, after } => list(intake, shards, after),
        Request::Fetch(shard, id) => intake.read(shard, id).map(|stored| match stored {
            Some(Stored { header, content }) => (Reply::Content(header), content),
            None => (Reply::Gone, Vec::new()),
        }),
        Request::Put(_) | Request::PutAll(_) | Request::Judge => {
            Ok((Reply::Refused("this is answered elsewhere".to_owned()), Vec::new()))
        }
    };
    done.unwrap_or_else(|error| (Reply::Refused(error.to_string()), Vec::new()))
}

fn list(
    intake: &Intake,
    mut shards: Vec<u16>,
    after: Option<(u16, EntryId)>,
) -> Result<(Reply, Vec<u8>), SpoolError> {
    shards.sort_unstable();
    let mut ids = Vec::new();
    for shard in shards {
        let entries = intake.entries(shard)?.into_iter().map(|entry| (shard, entry.id));
        ids.extend(entries.filter(|item| after.is_none_or(|after| *item > after)));
        if ids.len() > LIST_MAX {
            ids.truncate(LIST_MAX);
            return Ok((Reply::Listed(ids, true), Vec::new()));
        }
    }
    Ok((Reply::Listed(ids, false), Vec::new()))
}

/// In one piece, but for the rest of large content: each write costs a TLS record, and a packet.
pub(crate) async fn write<T: Serialize>(
    stream: &mut (impl AsyncWrite + Unpin),
    body: T,
    content: &[u8],
) -> io::Result<()> {
    let mut message = vec![0_u8; SIZE_BYTES];
    serde_json::to_writer(&mut message, &Message { version: VERSION, body })?;
    message.push(b'\n');
    let size = message.len() - SIZE_BYTES + content.len();
    let size = u32::try_from(size).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    message[..SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
    let (begin, rest) = content.split_at(content.len().min(PIECE));
    message.extend_from_slice(begin);
    stream.write_all(&message).await?;
    stream.write_all(rest).await?;
    stream.flush().await
}

pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<(T, Vec<u8>)> {
    let size = stream.read_u32().await? as usize;
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
    if size > MESSAGE_BYTES {
        return Err(invalid("a message from another node is too large"));
    }
    let mut bytes = Vec::with_capacity(size.min(LARGE));
    stream.take(size as u64).read_to_end(&mut bytes).await?;
    if bytes.len() < size {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let end =
        bytes.iter().position(|&byte| byte == b'\n').ok_or_else(|| invalid("a message without its line"))?;
    let message: Message<T> = serde_json::from_slice(&bytes[..end])?;
    if message.version != VERSION {
        return Err(invalid("a message of another version; update the older node"));
    }
    Ok((message.body, bytes.split_off(end + 1)))
}

/// Connections to one node.
#[derive(Debug)]
struct Way {
    idle: Vec<TlsStream<TcpStream>>,
    turns: Arc<Semaphore>,
}

impl Default for Way {
    fn default() -> Way {
        Way { idle: Vec::new(), turns: Arc::new(Semaphore::new(CONNECTIONS)) }
    }
}

/// Connections to the other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    key: NodeKey,
    /// By node, its address and its pin.
    ways: Mutex<HashMap<(NodeId, String), Way>>,
}

impl Peers {
    pub(crate) fn new(key: NodeKey) -> Peers {
        Peers { key, ways: Mutex::default() }
    }

    /// One request within a time.
    pub(crate) async fn ask(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
        within: Duration,
    ) -> io::Result<(Reply, Vec<u8>)> {
        let asked = timeout(within, self.ask_once(id, node, request, content)).await;
        match asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))? {
            (Reply::Refused(why), _) => Err(io::Error::other(why)),
            reply => Ok(reply),
        }
    }

    async fn ask_once(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
    ) -> io::Result<(Reply, Vec<u8>)> {
        let place = (id, format!("{} {}", node.spool_address, node.spki));
        let turns = self.ways().entry(place.clone()).or_default().turns.clone();
        let _turn = turns.acquire().await.map_err(io::Error::other)?;
        let kept = self.ways().get_mut(&place).and_then(|way| way.idle.pop());
        if let Some(mut stream) = kept {
            // Closed meanwhile by the other side? Every request is safe to repeat.
            if let Ok(reply) = exchange(&mut stream, request, content).await {
                self.keep(&place, stream);
                return Ok(reply);
            }
        }
        let mut stream = self.connect(node).await?;
        let reply = exchange(&mut stream, request, content).await?;
        self.keep(&place, stream);
        Ok(reply)
    }

    /// A new connection to the node's spool port.
    pub(crate) async fn connect(&self, node: &Node) -> io::Result<TlsStream<TcpStream>> {
        let tcp = TcpStream::connect(&node.spool_address).await?;
        tcp.set_nodelay(true)?;
        let config = self.key.towards(&node.spki).map_err(io::Error::other)?;
        let name = ServerName::try_from("elpis").map_err(io::Error::other)?;
        TlsConnector::from(config).connect(name, tcp).await
    }

    fn keep(&self, place: &(NodeId, String), stream: TlsStream<TcpStream>) {
        if let Some(way) = self.ways().get_mut(place) {
            way.idle.push(stream);
        }
    }

    fn ways(&self) -> MutexGuard<'_, HashMap<(NodeId, String), Way>> {
        self.ways.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn exchange(
    stream: &mut TlsStream<TcpStream>,
    request: &Request,
    content: &[u8],
) -> io::Result<(Reply, Vec<u8>)> {
    write(stream, request, content).await?;
    read(stream).await
}
