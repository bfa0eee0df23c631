//! Storage of plain files in a directory, within a quota. Files appear atomically and durably, and symbolic links are
//! never followed.

mod filters;

pub use filters::{FilterError, Filters};

use crate::agent_files::UploadChecksums;
use crate::connection::{Peer, Storage};
use crate::protocol::{ActionResult, file_name};
use nix::fcntl::OFlag;
use parking_lot::Mutex;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The name under which a collection point describes itself to a sync server. Other servers report it as missing.
pub(crate) const SERVER_INFO_FILE: &str = ".elpis-server";
/// Prefix of the names that clients can neither write nor list.
const RESERVED_PREFIX: &str = ".elpis-";
const TEMP_SUFFIX: &str = ".tmp";
/// Age at which a temporary file is certainly left over from a crash.
const TEMP_MAX_AGE: Duration = Duration::from_secs(3600);
/// The quota counts every file in whole blocks of this size, which also limits the number of files.
const BLOCK_BYTES: u64 = 4096;
/// Minimum time between two scans of the disk usage.
const RESCAN_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum size of a directory listing.
pub(crate) const MAX_LISTING_BYTES: usize = 64 << 20;

/// Settings of a [`FileStore`].
#[derive(Clone, Debug)]
pub struct FileSettings {
    /// The storage directory, which contains the filters' directories.
    pub directory: PathBuf,
    /// Rules that assign files to subdirectories.
    pub filters: Filters,
    /// Whether an upload may replace a file.
    pub overwrite: bool,
    /// Maximum total size of the files, in bytes.
    pub quota: u64,
    /// Maximum size of a file that is served, in bytes.
    pub max_download_size: u64,
}

/// Identifies the content that a path had when it was read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileVersion {
    path: PathBuf,
    /// Inode, size and modification time.
    stamp: (u64, u64, i64, i64),
}

impl FileVersion {
    fn new(path: PathBuf, file: &Metadata) -> FileVersion {
        FileVersion { path, stamp: (file.ino(), file.len(), file.mtime(), file.mtime_nsec()) }
    }
}

/// The result of reading a file up to a size.
#[derive(Debug)]
pub(crate) enum FileContent {
    Complete(Vec<u8>, FileVersion),
    /// The file has this size, and was not read.
    Larger(u64),
}

#[derive(Debug)]
struct Usage {
    bytes: u64,
    scanned_at: Instant,
    is_full: bool,
}

#[derive(Debug)]
struct Inner {
    settings: FileSettings,
    /// The content of [`SERVER_INFO_FILE`], if it is served.
    server_info: Option<String>,
    /// Also held while a file is replaced or deleted, so that a deletion cannot hit a newer upload.
    usage: Mutex<Usage>,
    temp_counter: AtomicU64,
}

/// A storage directory.
#[derive(Clone, Debug)]
pub(crate) struct FileStore(Arc<Inner>);

fn blocks(bytes: u64) -> u64 {
    bytes.max(1).div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES)
}

/// Returns the disk usage of all files, and deletes stale temporary ones.
fn scan(settings: &FileSettings) -> io::Result<u64> {
    let mut bytes = 0;
    for directory in settings.filters.directories(&settings.directory) {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            // Another process may have deleted the file in the meantime.
            let Some(file) = entry.metadata().ok().filter(Metadata::is_file) else { continue };
            let name = entry.file_name();
            if !name.as_bytes().starts_with(RESERVED_PREFIX.as_bytes()) {
                bytes += blocks(file.len());
            } else if name.as_bytes().ends_with(TEMP_SUFFIX.as_bytes())
                && file.modified()?.elapsed().is_ok_and(|age| age > TEMP_MAX_AGE)
            {
                fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(bytes)
}

impl Inner {
    fn path(&self, name: &str) -> PathBuf {
        self.settings.filters.directory(&self.settings.directory, name).join(name)
    }

    /// Fails unless `bytes` more fit into the quota.
    fn check_quota(&self, usage: &mut Usage, bytes: u64) -> io::Result<()> {
        let fits = |usage: &Usage| usage.bytes.saturating_add(blocks(bytes)) <= self.settings.quota;
        // Other processes may have deleted files.
        if !fits(usage) && usage.scanned_at.elapsed() >= RESCAN_INTERVAL {
            (usage.bytes, usage.scanned_at) = (scan(&self.settings)?, Instant::now());
        }
        let is_full = !fits(usage);
        if is_full && !usage.is_full {
            tracing::error!(
                quota = self.settings.quota,
                "the storage directory has reached its quota, so new files are rejected; check that its files are being \
                 fetched, or raise --quota"
            );
        }
        usage.is_full = is_full;
        if is_full { Err(ErrorKind::QuotaExceeded.into()) } else { Ok(()) }
    }

    fn check_offer(&self, name: &str, size: u64) -> io::Result<()> {
        match fs::symlink_metadata(self.path(name)) {
            _ if name.starts_with(RESERVED_PREFIX) => Err(ErrorKind::InvalidFilename.into()),
            Ok(existing) if existing.is_dir() => Err(ErrorKind::InvalidFilename.into()),
            Ok(_) if !self.settings.overwrite => Err(ErrorKind::AlreadyExists.into()),
            _ => self.check_quota(&mut self.usage.lock(), size),
        }
    }

    fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let path = self.path(name);
        let directory = path.parent().ok_or(ErrorKind::InvalidInput)?;
        let number = self.temp_counter.fetch_add(1, Ordering::Relaxed);
        let temp = directory.join(format!("{RESERVED_PREFIX}{}-{number}{TEMP_SUFFIX}", std::process::id()));
        let mut file = File::options().write(true).create_new(true).mode(0o660).open(&temp)?;
        let written = file.write_all(content).and_then(|()| file.sync_all());
        let published = written.and_then(|()| self.publish(&temp, &path, content.len() as u64));
        if published.is_err() || !self.settings.overwrite {
            // If this fails, a later scan deletes the file.
            let _ = fs::remove_file(&temp);
        }
        published?;
        File::open(directory)?.sync_all()
    }

    /// Gives a complete temporary file its final name.
    fn publish(&self, temp: &Path, path: &Path, size: u64) -> io::Result<()> {
        let mut usage = self.usage.lock();
        self.check_quota(&mut usage, size)?;
        let replaced = fs::symlink_metadata(path).map_or(0, |file| blocks(file.len()));
        match self.settings.overwrite {
            true => fs::rename(temp, path)?,
            // Linking fails if the target exists, even if another process has just created it.
            false => fs::hard_link(temp, path)?,
        }
        usage.bytes = (usage.bytes + blocks(size)).saturating_sub(replaced);
        Ok(())
    }

    fn read(&self, name: &str, max_bytes: u64) -> io::Result<FileContent> {
        let mut path = self.path(name);
        // Other programs may have stored the name in Latin-1, which is how the session has decoded it.
        let latin1: Option<Vec<u8>> = name.chars().map(|c| u8::try_from(c).ok()).collect();
        if let Some(bytes) = latin1.filter(|_| !name.is_ascii() && !path.exists()) {
            path.set_file_name(OsStr::from_bytes(&bytes));
        }
        if name.starts_with(RESERVED_PREFIX) {
            let info =
                self.server_info.clone().filter(|_| name == SERVER_INFO_FILE).ok_or(ErrorKind::NotFound)?;
            return Ok(FileContent::Complete(info.into_bytes(), FileVersion { path, stamp: (0, 0, 0, 0) }));
        }
        let file = File::options()
            .read(true)
            .custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits())
            .open(&path)?;
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(ErrorKind::NotFound.into());
        }
        if metadata.len() > self.settings.max_download_size {
            return Err(ErrorKind::FileTooLarge.into());
        }
        if metadata.len() > max_bytes {
            return Ok(FileContent::Larger(metadata.len()));
        }
        let mut content = Vec::with_capacity(usize::try_from(metadata.len()).unwrap_or(0));
        file.take(metadata.len()).read_to_end(&mut content)?;
        Ok(FileContent::Complete(content, FileVersion::new(path, &metadata)))
    }

    fn list(&self, name: &str) -> io::Result<Vec<u8>> {
        // Pandora FMS's clients cannot receive an empty listing.
        let mut listing = b".\n..\n".to_vec();
        for entry in fs::read_dir(self.settings.filters.directory(&self.settings.directory, name))? {
            let name = entry?.file_name();
            if listing.len() + name.len() >= MAX_LISTING_BYTES {
                break;
            }
            if file_name(name.as_bytes()).is_some_and(|name| !name.starts_with(RESERVED_PREFIX)) {
                listing.extend(name.as_bytes().iter().chain(b"\n"));
            }
        }
        Ok(listing)
    }

    /// Deletes a file unless it has changed. The deletion is not synced: after a crash, the file is only fetched again.
    fn remove(&self, version: &FileVersion) -> io::Result<bool> {
        let mut usage = self.usage.lock();
        let file = fs::symlink_metadata(&version.path)?;
        let is_unchanged = FileVersion::new(version.path.clone(), &file) == *version;
        if is_unchanged {
            fs::remove_file(&version.path)?;
            usage.bytes = usage.bytes.saturating_sub(blocks(file.len()));
        }
        Ok(is_unchanged)
    }
}

impl FileStore {
    /// Opens the directory, and creates the filters' subdirectories. `server_info` is served as [`SERVER_INFO_FILE`].
    pub(crate) fn open(settings: FileSettings, server_info: Option<String>) -> io::Result<FileStore> {
        settings.filters.directories(&settings.directory).iter().try_for_each(fs::create_dir_all)?;
        let usage = Mutex::new(Usage { bytes: scan(&settings)?, scanned_at: Instant::now(), is_full: false });
        // Process IDs repeat after a restart, so the counter must not start where the last process did.
        let temp_counter = AtomicU64::new(jiff::Timestamp::now().as_microsecond().unsigned_abs());
        Ok(FileStore(Arc::new(Inner { settings, server_info, usage, temp_counter })))
    }

    /// Serves a directory that another process maintains, and that may not exist yet.
    pub(crate) fn read_only(directory: PathBuf, max_download_size: u64) -> FileStore {
        let settings = FileSettings {
            directory,
            filters: Filters::default(),
            overwrite: false,
            quota: 0,
            max_download_size,
        };
        let usage = Mutex::new(Usage { bytes: 0, scanned_at: Instant::now(), is_full: true });
        FileStore(Arc::new(Inner { settings, server_info: None, usage, temp_counter: AtomicU64::new(0) }))
    }

    /// Runs blocking work, and logs the errors that are not the client's.
    async fn run<T: Send + 'static>(
        &self,
        operation: &'static str,
        work: impl FnOnce(&Inner) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        use ErrorKind::{AlreadyExists, InvalidFilename, NotFound, QuotaExceeded};
        let inner = self.0.clone();
        tokio::task::spawn_blocking(move || work(&inner)).await?.inspect_err(|error| {
            let is_missing_file = error.kind() == NotFound && operation != "store";
            if !is_missing_file && !matches!(error.kind(), AlreadyExists | InvalidFilename | QuotaExceeded) {
                tracing::warn!(%error, directory = %self.0.settings.directory.display(), "cannot {operation} a file");
            }
        })
    }

    pub(crate) async fn read(&self, name: String, max_bytes: u64) -> io::Result<FileContent> {
        self.run("read", move |inner| inner.read(&name, max_bytes)).await
    }

    pub(crate) async fn list(&self, name: String) -> Option<Vec<u8>> {
        self.run("list", move |inner| inner.list(&name)).await.ok()
    }

    pub(crate) async fn remove(&self, version: FileVersion) -> ActionResult {
        match self.run("delete", move |inner| inner.remove(&version)).await {
            Ok(true) => ActionResult::Accepted,
            Ok(false) => ActionResult::Rejected("sent, but not deleted because it has changed"),
            Err(_) => ActionResult::Rejected("sent, but could not be deleted"),
        }
    }
}

fn upload_result(result: io::Result<()>) -> ActionResult {
    match result.map_err(|error| error.kind()) {
        Ok(()) => ActionResult::Accepted,
        Err(ErrorKind::AlreadyExists) => ActionResult::Rejected("file already exists"),
        Err(ErrorKind::InvalidFilename) => ActionResult::Rejected("invalid file name"),
        Err(ErrorKind::QuotaExceeded) => ActionResult::Rejected("disk quota exceeded on the server"),
        Err(ErrorKind::StorageFull) => ActionResult::Rejected("no room on the server"),
        Err(_) => ActionResult::Rejected("file could not be written"),
    }
}

impl Storage for FileStore {
    async fn offer(&self, name: String, size: u64) -> ActionResult {
        upload_result(self.run("store", move |inner| inner.check_offer(&name, size)).await)
    }

    async fn store(&self, name: String, content: Vec<u8>, _: &Peer) -> ActionResult {
        upload_result(self.run("store", move |inner| inner.write(&name, &content)).await)
    }

    fn files(&self) -> Option<&FileStore> {
        Some(self)
    }

    fn agent_checksums(&self) -> Option<&UploadChecksums> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(dir: &Path, quota: u64) -> FileStore {
        let (directory, filters) = (dir.to_owned(), Filters::default());
        FileStore::open(
            FileSettings { directory, filters, overwrite: true, quota, max_download_size: 100 },
            None,
        )
        .unwrap()
    }

    fn read_version(store: &Inner, name: &str) -> FileVersion {
        let FileContent::Complete(_, version) = store.read(name, 9).unwrap() else {
            panic!("{name} is too large")
        };
        version
    }

    #[test]
    fn serves_a_file_whose_name_is_not_utf8() {
        let dir = elpis_test_devices::disk_tempdir();
        fs::write(dir.path().join(OsStr::from_bytes(b"caf\xe9")), "x").unwrap();
        let store = open(dir.path(), 1 << 20).0;
        assert_eq!(store.list("").unwrap(), b".\n..\ncaf\xe9\n");
        assert!(store.remove(&read_version(&store, "café")).unwrap());
    }

    #[test]
    fn deletes_only_the_version_that_was_read() {
        let dir = elpis_test_devices::disk_tempdir();
        let store = open(dir.path(), 1 << 20).0;
        store.write("a", b"old").unwrap();
        let version = read_version(&store, "a");
        store.write("a", b"new").unwrap();
        assert!(!store.remove(&version).unwrap());
        assert!(store.remove(&read_version(&store, "a")).unwrap());
        assert_eq!((store.list("").unwrap(), store.usage.lock().bytes), (b".\n..\n".to_vec(), 0));
    }

    #[test]
    fn quota_counts_existing_files_and_notices_external_deletions() {
        let dir = elpis_test_devices::disk_tempdir();
        fs::write(dir.path().join("existing"), "x").unwrap();
        let store = open(dir.path(), 2 * BLOCK_BYTES).0;
        store.write("a", b"x").unwrap();
        assert_eq!(store.write("b", b"x").unwrap_err().kind(), ErrorKind::QuotaExceeded);
        fs::remove_file(dir.path().join("a")).unwrap();
        store.usage.lock().scanned_at -= RESCAN_INTERVAL;
        store.check_offer("b", 1).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "no temporary file remains");
    }

    #[test]
    fn never_follows_symbolic_links() {
        let (dir, outside) = (elpis_test_devices::disk_tempdir(), tempfile::NamedTempFile::new().unwrap());
        std::os::unix::fs::symlink(outside.path(), dir.path().join("link")).unwrap();
        let store = open(dir.path(), 1 << 20).0;
        assert!(store.read("link", 9).is_err());
        store.write("link", b"x").unwrap();
        assert_eq!(fs::read(outside.path()).unwrap(), b"");
    }
}
