//! Requests for a site's pollers. A poller may be connected to any node, and every data server knows them all, so one
//! passes the request on.

use crate::{FrameReader, Route, ToDataServer, ToSource, VERSION, WireError, encode_frame};
use elpis_node_api::NodeClient;
use std::borrow::Cow;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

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

    /// Returns the name of the poller that has processed the request, and its response.
    ///
    /// # Errors
    /// If no poller is connected, or none has responded within `limit`. The text says so.
    pub async fn call(&self, payload: Vec<u8>, limit: Duration) -> Result<(String, Vec<u8>), String> {
        let site = &self.site;
        match tokio::time::timeout(limit, self.exchange(payload)).await {
            Ok(Ok(Some(response))) => response,
            Ok(Ok(None)) => Err(format!("the request for the site {site} was interrupted; try again")),
            Ok(Err(error)) => Err(format!("cannot reach the site {site}: {error}; try again")),
            Err(_) => Err(format!("the site {site} did not respond within {} s", limit.as_secs())),
        }
    }

    async fn exchange(
        &self,
        payload: Vec<u8>,
    ) -> Result<Option<Result<(String, Vec<u8>), String>>, WireError> {
        let mut stream = self.route.connect().await?;
        let (source, node) = (Cow::Borrowed("site request"), Cow::Borrowed(self.node.as_str()));
        let hello = ToDataServer::Hello { version: VERSION, source, node, run: [0; 16] };
        for message in [hello, ToDataServer::SiteRequest { site: self.site.clone(), payload }] {
            stream.write_all(&encode_frame(&message)?).await?;
        }
        let mut frames = FrameReader::new(stream);
        while let Some(message) = frames.next().await? {
            if let ToSource::SiteResponse(response) = message {
                return Ok(Some(response));
            }
        }
        Ok(None)
    }
}
