//! Exchanges files with the node's Tentacle server, which has no database access: mirrors the published files into a
//! directory that it serves, and stores the configurations that agents have uploaded to it.

use super::blocking;
use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use elpis_node_api::atomic_file::{remove, write_atomic};
use elpis_store::Store;
use elpis_store::agent_files::{
    MAX_UPLOADS_PER_BATCH, NewUpload, PublishedFile, UploadOutcome, batches, sha256_hex,
};
use elpis_tasks::Next;
use elpis_tentacle::agent_files::{DIRECTORY, classify, md5_hex};
use elpis_tentacle::server::{take_uploads, uploads_socket_path};
use elpis_tls::custom_cert::FILE_MODE;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};

const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between two events about the same kind of failure.
const EVENT_INTERVAL: Duration = Duration::from_secs(3600);
/// Maximum number of batches of uploads in each interval, which limits the load that senders can put on the database.
const MAX_UPLOAD_BATCHES: usize = 4;

/// Logs a failure and raises a cluster event, unless that has been done recently.
async fn report(app: &App, reported_at: &mut Option<Instant>, text: &str) {
    if reported_at.is_none_or(|at| at.elapsed() >= EVENT_INTERVAL) {
        tracing::warn!("{text}");
        *reported_at =
            app.link.report_event("remote configuration failed", text).await.ok().map(|()| Instant::now());
    }
}

/// The SHA-256 of each file in the directory, by name.
type Hashes = BTreeMap<String, String>;

fn hash_directory(dir: &Path) -> io::Result<Hashes> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Hashes::new()),
        entries => entries?,
    };
    let hash = |entry: io::Result<std::fs::DirEntry>| {
        let entry = entry?;
        Ok((entry.file_name().to_string_lossy().into_owned(), sha256_hex(&std::fs::read(entry.path())?)))
    };
    entries.map(hash).collect()
}

/// Returns the files to write and the names to delete, each in an order in which no file refers to a missing one.
fn changes<'a>(published: &'a [PublishedFile], present: &Hashes) -> (Vec<&'a PublishedFile>, Vec<String>) {
    let kind = |name: &str| classify(name).map(|(kind, _)| kind);
    let mut write: Vec<_> =
        published.iter().filter(|file| present.get(&file.name) != Some(&file.sha256)).collect();
    write.sort_by_key(|file| kind(&file.name));
    let names: BTreeSet<_> = published.iter().map(|file| &file.name).collect();
    let mut delete: Vec<_> = present.keys().filter(|name| !names.contains(name)).cloned().collect();
    delete.sort_by_key(|name| std::cmp::Reverse(kind(name)));
    (write, delete)
}

/// The state of the directory.
struct Mirror {
    revision: String,
    hashes: Hashes,
}

/// Brings the directory up to date. `revision` must have been read before this call.
async fn update(store: &Store, dir: &Path, revision: String, mirror: Option<Mirror>) -> io::Result<Mirror> {
    let mut hashes = match (mirror, dir.to_owned()) {
        (Some(mirror), _) if mirror.revision == revision => return Ok(mirror),
        (Some(mirror), _) => mirror.hashes,
        (None, dir) => blocking(move || hash_directory(&dir)).await?,
    };
    let mut published = store.published_files().await.map_err(io::Error::other)?;
    published.retain(|file| {
        let is_valid = classify(&file.name).is_some();
        if !is_valid {
            tracing::error!(name = file.name, "a published file is not served, because its name is invalid");
        }
        is_valid
    });
    let (write, delete) = changes(&published, &hashes);
    // Deleting first withdraws a configuration even if the disk is too full for the new files.
    for name in &delete {
        hashes.remove(name);
    }
    let paths: Vec<_> = delete.iter().map(|name| dir.join(name)).collect();
    blocking(move || paths.iter().try_for_each(|path| remove(path))).await?;
    for batch in batches(&write, |file| file.size as usize) {
        let names: Vec<_> = batch.iter().map(|file| file.name.as_str()).collect();
        let mut contents = store.published_contents(&names).await.map_err(io::Error::other)?;
        contents.sort_by_key(|(name, _)| classify(name).map(|(kind, _)| kind));
        let dir = dir.to_owned();
        let write_batch = move || {
            std::fs::create_dir_all(&dir)?;
            let write = |(name, content): (String, Vec<u8>)| {
                write_atomic(&dir.join(&name), &content, FILE_MODE).map(|()| (name, sha256_hex(&content)))
            };
            contents.into_iter().map(write).collect::<io::Result<Vec<_>>>()
        };
        hashes.extend(blocking(write_batch).await?);
    }
    Ok(Mirror { revision, hashes })
}

pub(super) async fn mirror_files(app: &App, store: &Store, shared_dir: &Path) {
    let mut task =
        app.essential_tasks.start("mirror the agent files", INTERVAL).with_max_backoff(MAX_RETRY_DELAY);
    let (dir, mut mirror, mut reported_at) = (shared_dir.join(DIRECTORY), None, None);
    let explain = |error: &dyn std::fmt::Display| {
        format!(
            "this node's Tentacle server may offer outdated configurations, because {} cannot be updated: {error}; \
             check the free disk space and `elpis cluster status`",
            dir.display()
        )
    };
    loop {
        let step = async {
            // Every database failover causes this error briefly, so it raises no event.
            let revision = store.agent_files_revision().await.map_err(|error| explain(&error))?;
            let updated = update(store, &dir, revision, mirror.take()).await.map_err(|error| explain(&error));
            if let Err(text) = &updated {
                report(app, &mut reported_at, text).await;
            }
            mirror = Some(updated?);
            Ok::<_, String>(Next::OnChange)
        };
        task.finish_step(step.await).await;
    }
}

/// An upload that is not confirmed to the Tentacle server is not lost: the agent repeats it in its next cycle.
pub(super) async fn store_uploads(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("store uploaded configurations", INTERVAL);
    let (mut stored, mut reported_at) = (Vec::new(), None);
    loop {
        task.finish_step(store_batches(app, db, &mut stored, &mut reported_at).await).await;
    }
}

/// `stored` holds the name and content hashes of the uploads that the next request confirms.
async fn store_batches(
    app: &App,
    db: &SystemDb,
    stored: &mut Vec<(String, String)>,
    reported_at: &mut Option<Instant>,
) -> Result<Next, ApiError> {
    let socket = uploads_socket_path(app.link.socket());
    for _ in (0..MAX_UPLOAD_BATCHES).take_while(|_| app.db.can_write()) {
        let uploads = match take_uploads(&socket, std::mem::take(stored), MAX_UPLOADS_PER_BATCH).await {
            Ok(uploads) if uploads.is_empty() => break,
            Ok(uploads) => uploads,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                let text = format!(
                    "cannot receive uploaded configurations; check the permissions of {}",
                    socket.display()
                );
                report(app, reported_at, &text).await;
                break;
            }
            // The node daemon reports a Tentacle server that is not running.
            Err(error) => {
                tracing::debug!(%error, "cannot ask the Tentacle server for uploaded configurations");
                break;
            }
        };
        let uploads: &[NewUpload] = &Vec::from_iter(uploads.into_iter().map(|upload| NewUpload {
            name_hash: upload.name_hash,
            content: upload.content,
            source: upload.source.to_string(),
        }));
        let now = app.now();
        let write = db.write(|store, w| async move { store.save_agent_uploads(&w, uploads, now).await });
        // The next step may find no uploads, so a lasting error would not count as a failing task.
        let outcomes = write
            .await
            .inspect_err(|error| tracing::warn!(%error, "cannot store uploaded configurations"))?;
        let saved = uploads.iter().zip(&outcomes).filter(|(_, outcome)| **outcome == UploadOutcome::Stored);
        *stored = saved.map(|(upload, _)| (upload.name_hash.clone(), md5_hex(&upload.content))).collect();
        if outcomes.contains(&UploadOutcome::OverLimit) {
            let text = "uploaded configurations are discarded, because the stored ones have reached their size limit; \
                delete agents that no longer exist";
            report(app, reported_at, text).await;
        }
    }
    Ok(Next::Interval)
}
