//! The connections to one collection point during a poll.

use crate::client::{ClientConfig, ClientError, Connection, Download};
use crate::protocol::Verb;
use futures_util::future::join_all;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Once this many bytes are downloaded, a batch starts no further downloads.
const BATCH_BYTES: usize = 8 << 20;
/// A further connection costs about as many round trips as this number of files.
const MIN_FILES_PER_CONNECTION: usize = 2;

/// A file's name and the sizes to accept.
type Request<'a> = (&'a [u8], RangeInclusive<u64>);
/// The outcome for one file. An error means that the server accepts connections, but failed on this file twice.
type FileResult = Result<Download, ClientError>;

pub(super) struct Pool<'a> {
    config: &'a ClientConfig,
    slots: Vec<Option<Connection>>,
    server_address: IpAddr,
    /// The error that has interrupted a download of a batch.
    failure: Option<ClientError>,
}

/// Downloads one file. Retries once on a new connection, because servers close idle ones after a few seconds. The outer
/// error means that the server is unreachable or has stopped responding.
async fn download(
    config: &ClientConfig,
    slot: &mut Option<Connection>,
    verb: Verb,
    (name, sizes): &Request<'_>,
) -> Result<FileResult, ClientError> {
    let mut is_retry = false;
    loop {
        let mut connection = match slot.take().filter(Connection::is_reusable) {
            Some(connection) => connection,
            None => Connection::open(config).await?,
        };
        match connection.download(verb, name, |size| sizes.contains(&size)).await {
            Ok(download) => {
                *slot = Some(connection);
                return Ok(Ok(download));
            }
            Err(ClientError::Closed(_)) if !is_retry => is_retry = true,
            Err(error @ ClientError::Closed(_)) => return Ok(Err(error)),
            Err(error) => return Err(error),
        }
    }
}

impl<'a> Pool<'a> {
    pub(super) fn new(config: &'a ClientConfig) -> Pool<'a> {
        Pool { config, slots: Vec::new(), server_address: Ipv4Addr::UNSPECIFIED.into(), failure: None }
    }

    /// Returns the address that [`Pool::download`] has connected to.
    pub(super) fn server_address(&self) -> IpAddr {
        self.server_address
    }

    /// Sets the maximum number of connections.
    pub(super) fn set_size(&mut self, connections: usize) {
        self.slots.resize_with(connections, || None);
    }

    /// Performs one download, on the only connection.
    pub(super) async fn download(
        &mut self,
        verb: Verb,
        name: &[u8],
        sizes: RangeInclusive<u64>,
    ) -> FileResult {
        let mut slot = self.slots.pop().flatten();
        let result = download(self.config, &mut slot, verb, &(name, sizes)).await;
        self.server_address = slot.as_ref().map_or(self.server_address, Connection::peer_address);
        self.slots.push(slot);
        result?
    }

    /// Uploads a file, and returns the server's response if it rejects it. Retries like [`download`].
    pub(super) async fn upload(
        &mut self,
        name: &[u8],
        content: &[u8],
    ) -> Result<Option<String>, ClientError> {
        let mut reused = self.slots.pop().flatten().filter(Connection::is_reusable);
        loop {
            let is_reused = reused.is_some();
            let mut connection = match reused.take() {
                Some(connection) => connection,
                None => Connection::open(self.config).await?,
            };
            match connection.upload(name, content, false).await {
                Err(ClientError::Closed(_)) if is_reused => {}
                result => {
                    self.slots.push(result.is_ok().then_some(connection));
                    return result;
                }
            }
        }
    }

    /// Performs the first requests concurrently: all, unless the files are large. Returns their results in order.
    /// `None` = the server has become unreachable; see [`Pool::take_failure`].
    pub(super) async fn download_many(
        &mut self,
        verb: Verb,
        requests: &[Request<'_>],
    ) -> Vec<Option<FileResult>> {
        let (config, next, bytes) = (self.config, &AtomicUsize::new(0), &AtomicUsize::new(0));
        let slots = self.slots.iter_mut().take(requests.len().div_ceil(MIN_FILES_PER_CONNECTION));
        let workers = slots.map(|slot| async move {
            let mut results = Vec::new();
            while bytes.load(Relaxed) < BATCH_BYTES
                && let index = next.fetch_add(1, Relaxed)
                && let Some(request) = requests.get(index)
            {
                let result = download(config, slot, verb, request).await;
                let size = match &result {
                    Ok(Ok(Download::Content(content))) => content.len(),
                    Ok(_) => 0,
                    // Stops the other connections too.
                    Err(_) => BATCH_BYTES,
                };
                bytes.fetch_add(size, Relaxed);
                results.push((index, result));
            }
            results
        });
        let mut results: Vec<_> = join_all(workers.collect::<Vec<_>>()).await.into_iter().flatten().collect();
        results.sort_unstable_by_key(|(index, _)| *index);
        results
            .into_iter()
            .map(|(_, result)| result.map_err(|error| self.failure = Some(error)).ok())
            .collect()
    }

    /// Returns the error that has interrupted a download of a batch, if any.
    pub(super) fn take_failure(&mut self) -> Option<ClientError> {
        self.failure.take()
    }

    pub(super) async fn close(self) {
        join_all(self.slots.into_iter().flatten().map(Connection::quit).collect::<Vec<_>>()).await;
    }
}
