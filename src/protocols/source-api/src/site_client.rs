//! Requests for a site's pollers. A poller may be connected to any node, and every data server knows them all, so one
//! passes the request on.

use crate::poller::SiteRequest;
use crate::{FrameReader, Route, ToDataServer, ToSource, VERSION, WireError, encode, encode_frame, tunnel};
use elpis_node_api::NodeClient;
use std::borrow::Cow;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc;
use tokio::time::timeout;

const SEND_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends requests to one site.
#[derive(Clone, Debug)]
pub struct SiteClient {
    route: Route,
    node: String,
    site: String,
}

impl SiteClient {
    /// Creates a client for a process with this link to its node.
    pub fn new(link: &NodeClient, site: &str) -> SiteClient {
        let me = link.welcome();
        // Pollers are connected to the data servers that own shards.
        let owner = link.map().borrow().shards.first().map_or(me.node, |shard| shard.node);
        let route = Route::between(me.node, owner, link.socket());
        SiteClient { route, node: me.name.clone(), site: site.to_owned() }
    }

    /// Sends a request to one of the site's pollers.
    ///
    /// # Errors
    /// If no data server can be reached. The text says so.
    pub async fn send(&self, request: &SiteRequest) -> Result<SiteResponses, String> {
        let site = self.site.clone();
        match timeout(SEND_TIMEOUT, self.write(request)).await {
            Ok(Ok(stream)) => {
                let (reader, writer) = stream.into_split();
                Ok(SiteResponses { site, frames: FrameReader::new(reader), writer })
            }
            Ok(Err(error)) => Err(format!("cannot reach the site {site}: {error}; try again")),
            Err(_) => Err(format!("the request for the site {site} was interrupted; try again")),
        }
    }

    async fn write(&self, request: &SiteRequest) -> Result<UnixStream, WireError> {
        let mut stream = self.route.connect().await?;
        let (source, node) = (Cow::Borrowed("site request"), Cow::Borrowed(self.node.as_str()));
        let hello = ToDataServer::Hello { version: VERSION, source, node, run: [0; 16] };
        for message in
            [hello, ToDataServer::SiteRequest { site: self.site.clone(), payload: encode(request)? }]
        {
            stream.write_all(&encode_frame(&message)?).await?;
        }
        Ok(stream)
    }
}

/// The responses to a request. Dropping this stops the poller's work on it.
#[derive(Debug)]
pub struct SiteResponses {
    site: String,
    frames: FrameReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
}

impl SiteResponses {
    /// Returns the name of the poller that is processing the request, and its next response.
    ///
    /// # Errors
    /// If no poller is connected, or it has not responded within `limit`. The text says so.
    pub async fn receive(&mut self, limit: Duration) -> Result<(String, Vec<u8>), String> {
        let read = async {
            while let Some(message) = self.frames.next().await? {
                if let ToSource::SiteResponse(response) = message {
                    return Ok(Some(response));
                }
            }
            Ok::<_, WireError>(None)
        };
        let (result, site) = (timeout(limit, read).await, &self.site);
        match result {
            Ok(Ok(Some(response))) => response,
            Ok(Ok(None)) => Err(format!("the request for the site {site} was interrupted; try again")),
            Ok(Err(error)) => Err(format!("cannot reach the site {site}: {error}; try again")),
            Err(_) => Err(format!("the site {site} did not respond within {} s", limit.as_secs())),
        }
    }

    /// Joins a connection to the [tunnel](SiteRequest::Tunnel) that the poller has opened, until either ends.
    ///
    /// # Errors
    /// If the tunnel or the poller's connection fails.
    pub async fn carry(mut self, stream: TcpStream) -> std::io::Result<()> {
        let ((received, input), (output, mut unsent)) = (mpsc::channel(1), mpsc::channel(1));
        // The tunnel fails when either of these drops its end of a channel.
        let receive = async {
            while let Ok(Some(message)) = self.frames.next().await {
                match message {
                    ToSource::SiteResponse(Ok((_, payload))) => drop(received.send(payload).await),
                    ToSource::SiteResponse(Err(_)) => break,
                    _ => {}
                }
            }
            drop(received);
            std::future::pending().await
        };
        let writer = &mut self.writer;
        let send = async move {
            while let Some(payload) = unsent.recv().await {
                writer.write_all(&encode_frame(&ToDataServer::SiteInput(payload))?).await?;
            }
            Ok::<_, WireError>(())
        };
        let transfer = async {
            let (carried, sent) = tokio::join!(tunnel::carry(stream, input, output), send);
            sent.map_err(std::io::Error::other).and(carried)
        };
        tokio::select! { result = transfer => result, result = receive => result }
    }
}
