//! Exchanges the files of remote configuration with a collection point.

use super::pool::Pool;
use crate::agent_files::{EXTENSIONS, UPLOAD_EXTENSION};
use crate::client::{ClientConfig, ClientError, Download};
use crate::protocol::{Verb, file_name};
use std::collections::BTreeSet;

/// Number of connections for many small downloads.
const CONNECTIONS: usize = 2;

/// A session that connects when necessary.
pub struct FileSession<'a>(Pool<'a>);

impl std::fmt::Debug for FileSession<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileSession").finish_non_exhaustive()
    }
}

impl<'a> FileSession<'a> {
    /// Creates a session without connecting.
    pub fn new(config: &'a ClientConfig) -> FileSession<'a> {
        FileSession(Pool::new(config))
    }

    /// Returns the names of the published and uploaded files, wherever the server's filters put them.
    pub async fn list(&mut self) -> Result<BTreeSet<String>, ClientError> {
        let mut names = BTreeSet::new();
        for extension in EXTENSIONS.into_iter().chain([UPLOAD_EXTENSION]) {
            let suffix = format!(".{extension}");
            let example = format!("{:032}{suffix}", 0);
            // A directory that cannot be listed counts as empty. An upload to it then reveals the reason.
            if let Download::Content(listing) =
                self.0.download(Verb::Ls, example.as_bytes(), 0..=u64::MAX).await?
            {
                let all = listing.split(|byte| *byte == b'\n').filter_map(file_name);
                names.extend(all.filter(|name| name.ends_with(&suffix)));
            }
        }
        Ok(names)
    }

    /// Downloads files. `None` = the file is gone, unreadable or larger than `max_bytes`.
    pub async fn fetch(
        &mut self,
        names: &[String],
        max_bytes: u64,
    ) -> Result<Vec<Option<Vec<u8>>>, ClientError> {
        let requests: Vec<_> = names.iter().map(|name| (name.as_bytes(), 0..=max_bytes)).collect();
        let mut contents = Vec::new();
        self.0.set_size(CONNECTIONS);
        while contents.len() < requests.len() {
            let results = self.0.download_many(Verb::Recv, &requests[contents.len()..]).await;
            if let Some(error) = self.0.take_failure() {
                return Err(error);
            }
            for result in results.into_iter().flatten() {
                contents.push(if let Download::Content(content) = result? { Some(content) } else { None });
            }
        }
        Ok(contents)
    }

    /// Deletes a file and returns its content. `None` = as for [`FileSession::fetch`], and the file is not deleted.
    pub async fn take(&mut self, name: &str, max_bytes: u64) -> Result<Option<Vec<u8>>, ClientError> {
        Ok(match self.0.download(Verb::Mv, name.as_bytes(), 0..=max_bytes).await? {
            Download::Content(content) => Some(content),
            Download::Declined(_) | Download::Rejected(_) => None,
        })
    }

    /// Uploads a file. Returns the server's response if it rejects the file.
    pub async fn upload(&mut self, name: &str, content: &[u8]) -> Result<Option<String>, ClientError> {
        self.0.upload(name.as_bytes(), content).await
    }

    /// Ends the session.
    pub async fn close(self) {
        self.0.close().await;
    }
}
