//! Backup storage on an SFTP server. The OpenSSH client makes the connection, so all key types that it
//! supports work. `russh-sftp` speaks the SFTP protocol over its standard input and output.

use super::destination::is_backup_id;
use super::remote::{
    IDLE_TIMEOUT, INTERACTIVE_RETRIES, REQUEST_TIMEOUT, RETRY_DELAYS, RemoteConfig, RemoteError, permanent,
    transient, with_retries,
};
use crate::Error;
use crate::datadir::find_program;
use bytes::Bytes;
use nix::sys::memfd::{MFdFlags, memfd_create};
use russh_sftp::client::error::Error as Rejection;
use russh_sftp::client::{Config, SftpSession};
use russh_sftp::protocol::{OpenFlags, StatusCode};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{sleep, timeout};

const CHUNK_SIZE: usize = 256 * 1024;
/// Free space in bytes below which the server's disk is considered full.
const MIN_FREE_BYTES: u64 = 16 << 20;
/// Maximum number of bytes read from a metadata file.
const MAX_METADATA_BYTES: u64 = 4 << 20;

/// A backup directory on an SFTP server.
pub struct Sftp {
    user: String,
    host: String,
    port: u16,
    folder: String,
    key: String,
    /// The accepted host keys, in the format of a `known_hosts` file.
    known_hosts: String,
    /// The cached connection, reused by consecutive requests.
    connection: Mutex<Option<Arc<Connection>>>,
}

impl std::fmt::Debug for Sftp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.display_name())
    }
}

/// An SFTP connection.
struct Connection {
    sftp: SftpSession,
    /// The `ssh` process, killed on drop.
    _ssh: Child,
}

/// Creates an in-memory file that only this user can read, and returns it with its path. `ssh` requires a
/// path, and keys must not be written to disk.
fn memory_file(text: &str) -> Result<(File, String), RemoteError> {
    let create = || -> std::io::Result<File> {
        let mut file = File::from(memfd_create(c"elpis", MFdFlags::MFD_CLOEXEC)?);
        file.set_permissions(std::fs::Permissions::from_mode(0o600))?;
        file.write_all(text.as_bytes())?;
        Ok(file)
    };
    let file = create().map_err(|e| permanent(format!("cannot pass the key to ssh: {e}")))?;
    let name = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
    Ok((file, name))
}

/// Converts public keys, with or without host names and comments around them, to `known_hosts` lines for any host.
fn to_known_hosts(text: &str) -> Result<String, String> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words: Vec<&str> = lines.flat_map(str::split_whitespace).collect();
    if let Some(marker) = words.iter().find(|word| ["@revoked", "@cert-authority"].contains(word)) {
        return Err(format!("the SFTP host key is marked {marker}; specify the server's own public key"));
    }
    // A host name can look like a key type, but only the type is followed by the key.
    let is_key = |pair: &&[&str]| {
        ["ssh-", "ecdsa-", "sk-"].iter().any(|prefix| pair[0].starts_with(prefix))
            && pair[1].starts_with("AAAA")
    };
    let keys: Vec<String> =
        words.windows(2).filter(is_key).map(|pair| format!("* {}\n", pair.join(" "))).collect();
    match keys.is_empty() {
        true => Err("the SFTP host key is not of the form ssh-ed25519 AAAA…; `ssh-keyscan HOST` prints the server's keys".to_owned()),
        false => Ok(keys.concat()),
    }
}

impl Sftp {
    /// Creates a client for `address`, which has the form `USER@HOST:PORT/FOLDER`.
    pub(super) fn new(address: &str, access: &RemoteConfig) -> Result<Sftp, Error> {
        let invalid =
            || Error::Other(format!("sftp://{address} is not a valid URL; expected sftp://USER@HOST/FOLDER"));
        let (server, folder) = address.split_once('/').ok_or_else(invalid)?;
        let (user, server) = server.split_once('@').ok_or_else(invalid)?;
        let (host, port) = match server.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| invalid())?),
            None => (server, 22),
        };
        let host = host.trim_matches(['[', ']']);
        // `ssh` would interpret a value that starts with a hyphen as an option.
        if user.is_empty() || host.is_empty() || user.starts_with('-') || host.starts_with('-') {
            return Err(invalid());
        }
        if access.sftp_key.is_empty() || access.sftp_host_key.is_empty() {
            return Err(Error::Other(format!(
                "sftp://{address} requires a private key and the server's host key: specify \
                 --sftp-key-file and --sftp-host-key, or set them with `elpis settings set` for \
                 scheduled backups; `ssh-keyscan {host}` prints the host key"
            )));
        }
        let known_hosts = to_known_hosts(&access.sftp_host_key).map_err(Error::Other)?;
        // `~/` is relative to the user's login directory.
        let folder = folder.strip_prefix("~/").map_or_else(|| format!("/{folder}"), str::to_owned);
        Ok(Sftp {
            user: user.to_owned(),
            host: host.to_owned(),
            port,
            folder: if folder.is_empty() { ".".to_owned() } else { folder.trim_end_matches('/').to_owned() },
            key: access.sftp_key.clone(),
            known_hosts,
            connection: Mutex::default(),
        })
    }

    pub(super) fn display_name(&self) -> String {
        let port = if self.port == 22 { String::new() } else { format!(":{}", self.port) };
        let folder =
            if self.folder.starts_with('/') { self.folder.clone() } else { format!("/~/{}", self.folder) };
        format!("sftp://{}@{}{port}{folder}", self.user, self.host)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    fn read_error(&self, failure: &RemoteError) -> Error {
        Error::Other(format!("cannot read {}: {}", self.display_name(), failure.message))
    }

    fn write_error(&self, failure: &RemoteError) -> Error {
        Error::Other(format!("cannot write to {}: {}", self.display_name(), failure.message))
    }

    fn delete_error(&self, failure: &RemoteError) -> Error {
        Error::Other(format!("cannot delete from {}: {}", self.display_name(), failure.message))
    }

    async fn connect(&self) -> Result<Connection, RemoteError> {
        let (_key, key) = memory_file(&format!("{}\n", self.key.trim_end()))?;
        let (_known, known) = memory_file(&self.known_hosts)?;
        let ssh = find_program("ssh").map_err(|_| {
            permanent("ssh is not installed on this machine; install it (Debian: openssh-client)".to_owned())
        })?;
        let mut command = tokio::process::Command::new(ssh);
        command.args(["-F", "none", "-T", "-p", &self.port.to_string(), "-l", &self.user]);
        for option in [
            "BatchMode=yes",
            "IdentitiesOnly=yes",
            "IdentityAgent=none",
            &format!("IdentityFile={key}"),
            "StrictHostKeyChecking=yes",
            "UpdateHostKeys=no",
            "GlobalKnownHostsFile=none",
            &format!("UserKnownHostsFile={known}"),
            "ConnectTimeout=10",
            "ServerAliveInterval=15",
            "ServerAliveCountMax=3",
        ] {
            command.args(["-o", option]);
        }
        command.args(["-s", "--", &self.host, "sftp"]).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut ssh = command.spawn().map_err(|e| permanent(format!("cannot start ssh: {e}")))?;
        let (Some(from), Some(to), Some(mut stderr)) =
            (ssh.stdout.take(), ssh.stdin.take(), ssh.stderr.take())
        else {
            return Err(permanent("cannot capture the output of ssh".to_owned()));
        };
        let config = Config { request_timeout_secs: IDLE_TIMEOUT.as_secs(), ..Config::default() };
        let session =
            timeout(REQUEST_TIMEOUT, SftpSession::new_with_config(tokio::io::join(from, to), config)).await;
        match session {
            Ok(Ok(sftp)) => {
                // Drain stderr so that later output cannot fill the pipe.
                tokio::spawn(async move { tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await });
                Ok(Connection { sftp, _ssh: ssh })
            }
            _ => {
                let _ = ssh.start_kill();
                let mut text = Vec::new();
                let _ =
                    timeout(Duration::from_secs(2), stderr.take(MAX_METADATA_BYTES).read_to_end(&mut text))
                        .await;
                Err(classify_ssh_error(&String::from_utf8_lossy(&text)))
            }
        }
    }

    /// Returns the cached connection, connecting first if necessary.
    async fn connection(&self) -> Result<Arc<Connection>, RemoteError> {
        let mut cached = self.connection.lock().await;
        if let Some(connection) = &*cached {
            return Ok(connection.clone());
        }
        let connection = Arc::new(self.connect().await?);
        *cached = Some(connection.clone());
        Ok(connection)
    }

    /// Runs `work`, reconnecting and retrying up to `retries` times after transient failures.
    async fn run_with_retries<T>(
        &self,
        retries: usize,
        work: impl AsyncFn(&SftpSession) -> Result<T, RemoteError>,
    ) -> Result<T, RemoteError> {
        with_retries(&self.display_name(), retries, async || {
            let done = async { work(&self.connection().await?.sftp).await }.await;
            if done.as_ref().is_err_and(|failure| failure.retryable) {
                *self.connection.lock().await = None;
            }
            done
        })
        .await
    }

    /// Lists the names and sizes of the files of all backups whose IDs start with `prefix`.
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, Error> {
        let prefix = prefix.trim_end_matches('/');
        let found =
            self.run_with_retries(INTERACTIVE_RETRIES, async |sftp| {
                let mut files = Vec::new();
                let base = if self.folder.is_empty() { "/" } else { &self.folder };
                for folder in sftp.read_dir(base).await.map_err(|e| classify_sftp_error(&e))? {
                    let id = folder.file_name();
                    if id != prefix && !(is_backup_id(&id) && id.starts_with(prefix)) {
                        continue;
                    }
                    match sftp.read_dir(self.path(&id)).await.map_err(|e| classify_sftp_error(&e)) {
                        Ok(found) => files.extend(found.map(|one| {
                            (format!("{id}/{}", one.file_name()), one.metadata().size.unwrap_or(0))
                        })),
                        Err(failure) if failure.retryable => return Err(failure),
                        // A directory that cannot be opened is damaged or belongs to another user.
                        Err(_) => files.push((format!("{id}/"), 0)),
                    }
                }
                Ok(files)
            });
        found.await.map_err(|failure| self.read_error(&failure))
    }

    /// Reads a small file.
    pub(super) async fn get(&self, name: &str) -> Result<String, Error> {
        let read = self.run_with_retries(INTERACTIVE_RETRIES, async |sftp| {
            let (mut text, file) =
                (Vec::new(), sftp.open(self.path(name)).await.map_err(|e| classify_sftp_error(&e))?);
            file.take(MAX_METADATA_BYTES)
                .read_to_end(&mut text)
                .await
                .map_err(|e| transient(e.to_string()))?;
            Ok(String::from_utf8_lossy(&text).into_owned())
        });
        read.await.map_err(|failure| self.read_error(&failure))
    }

    pub(super) async fn put(&self, name: &str, body: Vec<u8>, retries: usize) -> Result<(), Error> {
        let (path, part) = (self.path(name), self.path(&format!("{name}.part")));
        let put = self.run_with_retries(retries, async |sftp| {
            // The directory of a backup must not reappear after it was deleted. Any other may be new.
            if let Some((folder, _)) = name.split_once('/').filter(|(folder, _)| !is_backup_id(folder)) {
                let _ = sftp.create_dir(self.path(folder)).await;
            }
            let write = async {
                let mut file = sftp.create(part.as_str()).await?;
                file.write_all(&body).await?;
                file.sync_all().await?;
                file.close().await?;
                // An SFTP rename fails if the target exists.
                let _ = sftp.remove_file(path.as_str()).await;
                sftp.rename(part.as_str(), path.as_str()).await
            };
            match write.await {
                Ok(()) => Ok(()),
                Err(error) => Err(self.diagnose_write_error(sftp, &error).await),
            }
        });
        put.await.map_err(|failure| self.write_error(&failure))
    }

    /// Deletes a file, and its directory if that is then empty. A missing file is not an error.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        let result = self.run_with_retries(INTERACTIVE_RETRIES, async |sftp| {
            match sftp.remove_file(self.path(name)).await {
                Err(Rejection::Status(status)) if status.status_code == StatusCode::NoSuchFile => {}
                done => done.map_err(|e| classify_sftp_error(&e))?,
            }
            if let Some((folder, _)) = name.split_once('/') {
                let _ = sftp.remove_dir(self.path(folder)).await;
            }
            Ok(())
        });
        result.await.map_err(|failure| self.delete_error(&failure))
    }

    /// Uploads a file, resuming after connection failures.
    pub(super) async fn upload(&self, name: &str, file: &Path, marker: &Path) -> Result<(), Error> {
        let io_error = |e: std::io::Error| permanent(format!("cannot access {}: {e}", file.display()));
        std::fs::write(marker, format!("{name}\n")).map_err(|e| self.write_error(&io_error(e)))?;
        let (path, mut delays, mut reached) = (self.path(name), RETRY_DELAYS.iter(), 0);
        loop {
            let sent = self.run_with_retries(0, async |sftp| {
                if let Some((folder, _)) = name.split_once('/') {
                    // The directory may already exist.
                    let _ = sftp.create_dir(self.path(folder)).await;
                }
                let flags = OpenFlags::CREATE | OpenFlags::WRITE;
                let mut to = match sftp.open_with_flags(path.as_str(), flags).await {
                    Ok(to) => to,
                    Err(error) => return Err(self.diagnose_write_error(sftp, &error).await),
                };
                let mut from = File::open(file).map_err(io_error)?;
                let size = from.metadata().map_err(io_error)?.len();
                let offset =
                    to.metadata().await.map_err(|e| classify_sftp_error(&e))?.size.unwrap_or(0).min(size);
                from.seek(SeekFrom::Start(offset)).map_err(io_error)?;
                let write = async {
                    to.seek(SeekFrom::Start(offset)).await?;
                    let mut chunk = vec![0; CHUNK_SIZE];
                    loop {
                        let count = from.read(&mut chunk)?;
                        if count == 0 {
                            to.flush().await?;
                            to.sync_all().await?;
                            return to.shutdown().await;
                        }
                        to.write_all(&chunk[..count]).await?;
                    }
                };
                match write.await {
                    Ok(()) => Ok(None),
                    // Report the offset at which this attempt started, so that progress resets the retries.
                    // Diagnosing the error works only if the connection is still up.
                    Err(error) => Ok(Some((offset, self.diagnose_write_error(sftp, &error.into()).await))),
                }
            });
            let failure = match sent.await {
                Ok(None) => return Ok(()),
                Ok(Some((offset, failure))) => {
                    if offset > reached {
                        (reached, delays) = (offset, RETRY_DELAYS.iter());
                    }
                    *self.connection.lock().await = None;
                    failure
                }
                Err(failure) => failure,
            };
            match delays.next().filter(|_| failure.retryable) {
                Some(delay) => sleep(*delay).await,
                None => return Err(self.write_error(&failure)),
            }
        }
    }

    /// Returns the ID of the backup whose upload was interrupted by a crash or restart, or an empty string if
    /// there was none.
    pub(super) fn interrupted_backup_id(marker: &Path) -> String {
        let marker = std::fs::read_to_string(marker).unwrap_or_default();
        marker.split('/').next().unwrap_or_default().to_owned()
    }

    /// Streams a file to `to`, resuming after connection failures.
    pub(super) async fn download(&self, name: &str, size: u64, to: mpsc::Sender<std::io::Result<Bytes>>) {
        let (path, mut offset, mut delays) = (self.path(name), 0, RETRY_DELAYS.iter());
        while offset < size {
            let start_offset = offset;
            let failure = match self.connection().await {
                Err(failure) => failure,
                Ok(connection) => {
                    let read = async {
                        let mut from = connection.sftp.open(path.as_str()).await?;
                        from.seek(SeekFrom::Start(offset)).await?;
                        while offset < size {
                            let mut chunk = vec![0; CHUNK_SIZE];
                            let count = from.read(&mut chunk).await?;
                            if count == 0 {
                                return Err(Rejection::IO("the download ended prematurely".to_owned()));
                            }
                            chunk.truncate(count);
                            offset += count as u64;
                            if to.send(Ok(chunk.into())).await.is_err() {
                                return Ok(());
                            }
                        }
                        Ok(())
                    };
                    match read.await {
                        Ok(()) => return,
                        Err(error) => classify_sftp_error(&error),
                    }
                }
            };
            if offset > start_offset {
                delays = RETRY_DELAYS.iter();
            }
            *self.connection.lock().await = None;
            match delays.next().filter(|_| failure.retryable) {
                Some(delay) => sleep(*delay).await,
                None => {
                    let error = std::io::Error::new(std::io::ErrorKind::NetworkDown, failure.message);
                    let _ = to.send(Err(error)).await;
                    return;
                }
            }
        }
    }

    /// Determines why a write failed. SFTP has a single status code for all disk errors, so this checks the
    /// free space.
    async fn diagnose_write_error(&self, sftp: &SftpSession, error: &Rejection) -> RemoteError {
        if let Ok(Some(disk)) = sftp.fs_info(self.folder.as_str()).await
            && disk.blocks_avail.saturating_mul(disk.fragment_size) < MIN_FREE_BYTES
        {
            return permanent("the server's disk is full; free up space".to_owned());
        }
        classify_sftp_error(error)
    }
}

/// Converts an SFTP error into an actionable message and decides whether to retry. Does no I/O.
fn classify_sftp_error(error: &Rejection) -> RemoteError {
    match error {
        Rejection::Status(status) => match status.status_code {
            StatusCode::NoSuchFile => {
                permanent("no such file or directory; create the directory first".to_owned())
            }
            StatusCode::PermissionDenied => permanent("permission denied for this user".to_owned()),
            _ => permanent(format!("the server reported an error: {}", status.error_message)),
        },
        error => transient(format!("the connection was closed: {error}")),
    }
}

/// Classifies the error output of an `ssh` process that failed to connect. Does no I/O.
fn classify_ssh_error(text: &str) -> RemoteError {
    let last =
        text.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("the server did not respond").trim();
    let last: String = last.chars().take(200).collect();
    if text.contains("Host key verification failed") || text.contains("HOST IDENTIFICATION HAS CHANGED") {
        return permanent(
            "the server's host key does not match the configured one; this may be a different server"
                .to_owned(),
        );
    }
    if text.contains("Permission denied")
        || text.contains("invalid format")
        || text.contains("error in libcrypto")
    {
        return permanent(format!("the server rejected the private key, or the key is invalid ({last})"));
    }
    transient(last)
}

#[cfg(test)]
mod tests {
    use super::super::destination::Destination;
    use super::super::sshd::Sshd;
    use super::*;
    use elpis_test_devices::free_address;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn stores_files_and_resumes_interrupted_upload() {
        let mut server = Sshd::start(free_address());
        let access = RemoteConfig {
            sftp_key: std::fs::read_to_string(server.key_file()).unwrap(),
            sftp_host_key: format!(
                "# ssh-backup.example.org:22 SSH-2.0-OpenSSH\nssh-backup.example.org {}\nssh-backup.example.org {}",
                Sshd::new_key().1,
                server.host_key()
            ),
            ..RemoteConfig::default()
        };
        let address = server.address("backups");
        let of = |access: &RemoteConfig| match Destination::parse(Path::new(&address), access).unwrap() {
            Destination::Remote(remote) => remote,
            Destination::Local(folder) => panic!("{folder:?}"),
        };
        let other = Sshd::new_key();
        for (access, why) in [
            (RemoteConfig { sftp_key: other.0, ..access.clone() }, "rejected the private key"),
            (
                RemoteConfig { sftp_key: "no key".to_owned(), ..access.clone() },
                "rejected the private key, or the key is invalid",
            ),
            (RemoteConfig { sftp_host_key: other.1, ..access.clone() }, "host key does not match"),
        ] {
            let error = of(&access).list("").await.unwrap_err().to_string();
            assert!(error.contains(why) && error.starts_with("cannot read sftp://"), "{error}");
        }
        let remote = of(&access);
        let error = remote.list("").await.unwrap_err().to_string();
        assert!(error.contains("create the directory first"), "{error}");
        server.create_dir("backups");

        let (size, id) = (24 << 20, "20261223-234501");
        let data: Vec<u8> = (0..size).map(|at: u64| (at % 251) as u8).collect();
        let folder = tempfile::tempdir().unwrap();
        let [file, marker] = ["data.age", "note"].map(|name| folder.path().join(name));
        std::fs::write(&file, &data).unwrap();
        let name = format!("{id}/data.age");
        let (put, ()) = tokio::join!(remote.upload(&name, &file, &marker), async {
            let begin = std::time::Instant::now();
            while server.size(&format!("backups/{name}")) == 0 {
                assert!(begin.elapsed() < REQUEST_TIMEOUT, "the upload did not start");
                sleep(Duration::from_millis(1)).await;
            }
            server.stop();
            assert!(
                server.size(&format!("backups/{name}")) < size,
                "the upload finished before the server was stopped"
            );
            server.restart();
        });
        put.unwrap();
        assert_eq!(remote.list("").await.unwrap(), [(name.clone(), size)]);
        assert_eq!(remote.clean_up_upload(&marker).await, id);
        let ((to, mut from), mut downloaded) = (mpsc::channel(4), Vec::new());
        tokio::join!(remote.download(&name, size, to), async {
            while let Some(chunk) = from.recv().await {
                downloaded.extend_from_slice(&chunk.unwrap());
            }
        });
        assert!(downloaded == data);

        // Data without a manifest is not listed as a backup. Small files are replaced in full, and deleting
        // the last file removes the directory.
        let destination = Destination::parse(Path::new(&address), &access).unwrap();
        assert!(super::super::list(&destination).await.unwrap().0.is_empty());
        for text in ["one", "another"] {
            remote.put(&format!("{id}/verified.json"), text.into(), INTERACTIVE_RETRIES).await.unwrap();
            assert_eq!(remote.get(&format!("{id}/verified.json")).await.unwrap(), text);
        }
        destination.remove(id).await.unwrap();
        assert_eq!((remote.list("").await.unwrap(), server.size(&format!("backups/{id}"))), (vec![], 0));
    }

    #[test]
    fn parses_urls_and_classifies_ssh_errors() {
        let access = RemoteConfig {
            sftp_key: "k".into(),
            sftp_host_key: "h ssh-ed25519 AAAA x".into(),
            ..RemoteConfig::default()
        };
        let ssh = Sftp::new("me@[2001:db8::1]:2222/~/a/b/", &access).unwrap();
        assert_eq!(
            (&*ssh.host, ssh.port, &*ssh.path("x"), &*ssh.known_hosts),
            ("2001:db8::1", 2222, "a/b/x", "* ssh-ed25519 AAAA\n")
        );
        assert_eq!(
            to_known_hosts("[sk-nas]:2222 ssh-rsa AAAAB ecdsa-1.example.org ecdsa-sha2-nistp256 AAAAE")
                .unwrap(),
            "* ssh-rsa AAAAB\n* ecdsa-sha2-nistp256 AAAAE\n"
        );
        for invalid in ["AAAAC3", "SHA256:abc", "# nas ssh-ed25519 AAAAC3", "@revoked nas ssh-ed25519 AAAAC3"]
        {
            assert!(to_known_hosts(invalid).is_err(), "{invalid}");
        }
        assert_eq!(Sftp::new("me@nas/srv", &access).unwrap().display_name(), "sftp://me@nas/srv");
        assert_eq!(Sftp::new("me@nas/~/", &access).unwrap().path("x"), "./x");
        for invalid in ["nas/srv", "me@nas", "me@-oProxyCommand=x/srv", "-x@nas/srv", "me@nas:x/srv"] {
            assert!(Sftp::new(invalid, &access).is_err(), "{invalid}");
        }
        assert!(
            Sftp::new("me@nas/srv", &RemoteConfig::default())
                .unwrap_err()
                .to_string()
                .contains("ssh-keyscan nas")
        );
        for (text, retryable) in [
            ("me@nas: Permission denied (publickey).", false),
            ("Host key verification failed.", false),
            ("ssh: connect to host nas port 22: Connection refused", true),
            ("", true),
        ] {
            assert_eq!(classify_ssh_error(text).retryable, retryable, "{text}");
        }
    }
}
