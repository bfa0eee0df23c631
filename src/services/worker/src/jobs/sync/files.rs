//! Remote configuration behind a sync remote: sends the published files of its agents there, and fetches the
//! configurations that they have uploaded.
//!
//! A collection point that was started with `--cluster` stores an upload as `HASH.upload`. Any other stores it as
//! `HASH.conf`, in place of the published file, which is then sent again.

mod plan;

use crate::RunContext;
use crate::job::JobError;
use elpis_store::SyncRemote;
use elpis_store::agent_files::{
    MAX_FILE_BYTES, MAX_UPLOADS_PER_BATCH, NewUpload, PublishedFile, RemoteFiles, UploadOutcome, batches,
    sha256_hex,
};
use elpis_tentacle::agent_files::{MAX_UPLOAD_BYTES, UPLOAD_EXTENSION};
use elpis_tentacle::client::ClientConfig;
use elpis_tentacle::sync::FileSession;
use std::collections::{BTreeSet, HashMap};

/// Maximum size of a checksum file, in bytes.
const MAX_CHECKSUM_BYTES: u64 = 64;

/// Exchanges files with one remote.
pub(super) struct FileExchange<'a> {
    run: &'a RunContext,
    remote: &'a SyncRemote,
    config: &'a ClientConfig,
    /// The content of `HASH.md5` when `HASH.conf` was last stored as an upload, by hash.
    stored_checksums: HashMap<String, Vec<u8>>,
}

impl<'a> FileExchange<'a> {
    pub(super) fn new(
        run: &'a RunContext,
        remote: &'a SyncRemote,
        config: &'a ClientConfig,
    ) -> FileExchange<'a> {
        FileExchange { run, remote, config, stored_checksums: HashMap::new() }
    }

    /// Brings the remote up to date. Returns a description of the first file that it has rejected or kept, if any.
    pub(super) async fn exchange(&mut self) -> Result<Option<String>, JobError> {
        let files = self.run.store.sync_remote_files(self.remote.id).await?;
        if files.agent_hashes.is_empty() && files.sent.is_empty() {
            return Ok(None);
        }
        let mut session = FileSession::new(self.config);
        let listed = session.list().await?;
        self.fetch_separate_uploads(&mut session, &files, &listed).await?;
        let overwritten = self.fetch_uploads_in_place(&mut session, &files, &listed).await?;
        let plan = plan::plan(&files, &listed, &overwritten);
        let rejection = self.send(&mut session, &plan.send).await?;
        // After a rejection, an enrolled agent may still get a configuration that needs the old files.
        let is_deletable = |name: &&str| rejection.is_none() || !name.ends_with(".efile");
        let names: Vec<_> = plan.delete.into_iter().filter(is_deletable).collect();
        let undeleted = self.delete(&mut session, &names, listed).await?;
        session.close().await;
        Ok(rejection.or(undeleted))
    }

    /// Deletes files in order. Returns a description of the first one that remains.
    async fn delete(
        &self,
        session: &mut FileSession<'_>,
        names: &[&str],
        mut listed: BTreeSet<String>,
    ) -> Result<Option<String>, JobError> {
        let present: Vec<_> = names.iter().filter(|name| listed.contains(**name)).collect();
        for name in &present {
            session.take(name, MAX_FILE_BYTES as u64).await?;
        }
        // `MV` does not say whether the deletion has succeeded.
        if !present.is_empty() {
            listed = session.list().await?;
        }
        let (remaining, deleted): (Vec<&str>, Vec<&str>) =
            names.iter().copied().partition(|name| listed.contains(*name));
        self.record(&Vec::from_iter(deleted.into_iter().map(|name| (name.to_owned(), String::new()))))
            .await?;
        Ok(remaining.first().map(|name| {
            format!("the remote does not delete the withdrawn file {name}; delete it there, and check its directory's permissions")
        }))
    }

    async fn record(&self, files: &[(String, String)]) -> Result<(), JobError> {
        if !files.is_empty() {
            self.run.store.save_sent_files(&self.run.writer, self.remote.id, files).await?;
        }
        Ok(())
    }

    /// Fetches the files `HASH.extension` and stores them as uploads. Returns the hashes of those that are stored.
    async fn store_uploads(
        &self,
        session: &mut FileSession<'_>,
        hashes: &[&String],
        extension: &str,
    ) -> Result<Vec<String>, JobError> {
        let mut stored = Vec::new();
        for hashes in hashes.chunks(MAX_UPLOADS_PER_BATCH) {
            let names: Vec<_> = hashes.iter().map(|hash| format!("{hash}.{extension}")).collect();
            let mut uploads = Vec::new();
            for (hash, content) in hashes.iter().zip(session.fetch(&names, MAX_UPLOAD_BYTES).await?) {
                let (name_hash, source) = ((*hash).clone(), format!("sync remote {}", self.remote.name));
                uploads.extend(content.map(|content| NewUpload { name_hash, content, source }));
            }
            let now = self.run.now_ms().div_euclid(1000);
            let outcomes = self.run.store.save_agent_uploads(&self.run.writer, &uploads, now).await?;
            if outcomes.contains(&UploadOutcome::OverLimit) {
                tracing::warn!(
                    remote = self.remote.name,
                    "uploaded configurations stay on the remote, because the stored ones have reached their size limit"
                );
            }
            let is_stored = |(_, outcome): &(NewUpload, UploadOutcome)| *outcome == UploadOutcome::Stored;
            stored.extend(
                uploads.into_iter().zip(outcomes).filter(is_stored).map(|(upload, _)| upload.name_hash),
            );
        }
        Ok(stored)
    }

    async fn fetch_separate_uploads(
        &self,
        session: &mut FileSession<'_>,
        files: &RemoteFiles,
        listed: &BTreeSet<String>,
    ) -> Result<(), JobError> {
        let name = |hash: &str| format!("{hash}.{UPLOAD_EXTENSION}");
        let hashes: Vec<_> = files.agent_hashes.iter().filter(|hash| listed.contains(&name(hash))).collect();
        for hash in self.store_uploads(session, &hashes, UPLOAD_EXTENSION).await? {
            session.take(&name(&hash), MAX_UPLOAD_BYTES).await?;
        }
        Ok(())
    }

    /// Stores each `HASH.conf` whose checksum file the cluster has not sent. Returns the names of both files of each.
    async fn fetch_uploads_in_place(
        &mut self,
        session: &mut FileSession<'_>,
        files: &RemoteFiles,
        listed: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, JobError> {
        let with_name = |hash| (hash, format!("{hash}.md5"));
        let (hashes, names): (Vec<_>, Vec<_>) =
            files.agent_hashes.iter().map(with_name).filter(|(_, name)| listed.contains(name)).unzip();
        let checksums = session.fetch(&names, MAX_CHECKSUM_BYTES).await?;
        let (mut foreign, mut overwritten) = (HashMap::new(), BTreeSet::new());
        for ((hash, name), checksum) in hashes.into_iter().zip(names).zip(checksums) {
            let checksum = checksum.unwrap_or_default();
            if files.sent.get(&name) != Some(&sha256_hex(&checksum)) {
                overwritten.extend([name, format!("{hash}.conf")]);
                foreign.insert(hash, checksum);
            }
        }
        self.stored_checksums.retain(|hash, checksum| foreign.get(hash) == Some(checksum));
        let new: Vec<_> =
            foreign.keys().copied().filter(|hash| !self.stored_checksums.contains_key(*hash)).collect();
        for hash in self.store_uploads(session, &new, "conf").await? {
            let checksum = foreign.remove(&hash).unwrap_or_default();
            self.stored_checksums.insert(hash, checksum);
        }
        Ok(overwritten)
    }

    /// Sends files in order. Returns a description of the first rejection.
    async fn send(
        &self,
        session: &mut FileSession<'_>,
        files: &[&PublishedFile],
    ) -> Result<Option<String>, JobError> {
        let (mut failed, mut rejection) = (BTreeSet::new(), None);
        for batch in batches(files, |file| file.size as usize) {
            let names: Vec<_> = batch.iter().map(|file| file.name.as_str()).collect();
            let contents: HashMap<_, _> =
                self.run.store.published_contents(&names).await?.into_iter().collect();
            let (mut sent, mut interruption) = (Vec::new(), None);
            for file in batch {
                // A file that has changed in the meantime is left to the next exchange, which the change triggers.
                let content = contents.get(&file.name).filter(|content| sha256_hex(content) == file.sha256);
                let Some(content) = content.filter(|_| !plan::is_blocked(file, &failed)) else {
                    failed.insert(file.name.clone());
                    continue;
                };
                match session.upload(&file.name, content).await {
                    Ok(None) => sent.push((file.name.clone(), file.sha256.clone())),
                    Ok(Some(response)) => {
                        failed.insert(file.name.clone());
                        rejection.get_or_insert(format!(
                            "the remote rejects {}; start it with -o and -m {MAX_FILE_BYTES}, and check its --quota. \
                             It responded {response}",
                            file.name
                        ));
                    }
                    Err(error) => {
                        interruption = Some(error);
                        break;
                    }
                }
            }
            self.record(&sent).await?;
            interruption.map_or(Ok(()), Err)?;
        }
        Ok(rejection)
    }
}
