//! Backup storage on an SFTP server. The OpenSSH client makes the connection, so all key types that it
//! supports work. `russh-sftp` speaks the SFTP protocol over its standard input and output.

use super::destination::is_id;
use super::remote::{ANSWER, Access, No, PAUSES, SHORT, SILENCE, later, never, patiently};
use crate::Error;
use crate::datadir::program;
use bytes::Bytes;
use nix::sys::memfd::{MFdFlags, memfd_create};
use russh_sftp::client::error::Error as Refusal;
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

const PIECE: usize = 256 * 1024;
/// Free space in bytes below which the server's disk is considered full.
const ROOM: u64 = 16 << 20;
/// Maximum number of bytes read from a metadata file.
const LARGEST: u64 = 4 << 20;

/// A backup directory on an SFTP server.
pub struct Ssh {
    user: String,
    host: String,
    port: u16,
    folder: String,
    key: String,
    host_key: String,
    /// The cached connection, reused by consecutive requests.
    line: Mutex<Option<Arc<Line>>>,
}

impl std::fmt::Debug for Ssh {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.shown())
    }
}

/// An SFTP connection.
struct Line {
    sftp: SftpSession,
    /// The `ssh` process, killed on drop.
    _ssh: Child,
}

/// Creates an in-memory file that only this user can read, and returns it with its path. `ssh` requires a
/// path, and keys must not be written to disk.
fn in_memory(text: &str) -> Result<(File, String), No> {
    let made = || -> std::io::Result<File> {
        let mut file = File::from(memfd_create(c"elpis", MFdFlags::MFD_CLOEXEC)?);
        file.set_permissions(std::fs::Permissions::from_mode(0o600))?;
        file.write_all(text.as_bytes())?;
        Ok(file)
    };
    let file = made().map_err(|e| never(format!("cannot pass the key to ssh: {e}")))?;
    let name = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
    Ok((file, name))
}

impl Ssh {
    /// Creates a client for `address`, which has the form `USER@HOST:PORT/FOLDER`.
    pub(super) fn new(address: &str, access: &Access) -> Result<Ssh, Error> {
        let odd =
            || Error::Other(format!("sftp://{address} is not a valid URL; expected sftp://USER@HOST/FOLDER"));
        let (server, folder) = address.split_once('/').ok_or_else(odd)?;
        let (user, server) = server.split_once('@').ok_or_else(odd)?;
        let (host, port) = match server.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| odd())?),
            None => (server, 22),
        };
        let host = host.trim_matches(['[', ']']);
        // `ssh` would interpret a value that starts with a hyphen as an option.
        if user.is_empty() || host.is_empty() || user.starts_with('-') || host.starts_with('-') {
            return Err(odd());
        }
        if access.sftp_key.is_empty() || access.sftp_host_key.is_empty() {
            return Err(Error::Other(format!(
                "sftp://{address} requires a private key and the server's host key: specify \
                 --sftp-key-file and --sftp-host-key, or set them with `elpis settings set` for \
                 scheduled backups; `ssh-keyscan {host}` prints the host key"
            )));
        }
        let is_key = |word: &&str| ["ssh-", "ecdsa-", "sk-"].iter().any(|begin| word.starts_with(begin));
        let words = access.sftp_host_key.split_whitespace().skip_while(|word| !is_key(word));
        let host_key = words.take(2).collect::<Vec<_>>().join(" ");
        // `~/` is relative to the user's login directory.
        let folder = folder.strip_prefix("~/").map_or_else(|| format!("/{folder}"), str::to_owned);
        Ok(Ssh {
            user: user.to_owned(),
            host: host.to_owned(),
            port,
            folder: if folder.is_empty() { ".".to_owned() } else { folder.trim_end_matches('/').to_owned() },
            key: access.sftp_key.clone(),
            host_key,
            line: Mutex::default(),
        })
    }

    pub(super) fn shown(&self) -> String {
        let port = if self.port == 22 { String::new() } else { format!(":{}", self.port) };
        let folder =
            if self.folder.starts_with('/') { self.folder.clone() } else { format!("/~/{}", self.folder) };
        format!("sftp://{}@{}{port}{folder}", self.user, self.host)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    fn failed(&self, doing: &str, no: &No) -> Error {
        Error::Other(format!("cannot {doing} {}: {}", self.shown(), no.text))
    }

    async fn connect(&self) -> Result<Line, No> {
        let (_key, key) = in_memory(&format!("{}\n", self.key.trim_end()))?;
        let (_known, known) = in_memory(&format!("* {}\n", self.host_key))?;
        let ssh = program("ssh").map_err(|_| {
            never("ssh is not installed on this machine; install it (Debian: openssh-client)".to_owned())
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
        let mut ssh = command.spawn().map_err(|e| never(format!("cannot start ssh: {e}")))?;
        let (Some(from), Some(to), Some(mut said)) = (ssh.stdout.take(), ssh.stdin.take(), ssh.stderr.take())
        else {
            return Err(never("cannot capture the output of ssh".to_owned()));
        };
        let config = Config { request_timeout_secs: SILENCE.as_secs(), ..Config::default() };
        let begun = timeout(ANSWER, SftpSession::new_with_config(tokio::io::join(from, to), config)).await;
        match begun {
            Ok(Ok(sftp)) => {
                // Drain stderr so that later output cannot fill the pipe.
                tokio::spawn(async move { tokio::io::copy(&mut said, &mut tokio::io::sink()).await });
                Ok(Line { sftp, _ssh: ssh })
            }
            _ => {
                let _ = ssh.start_kill();
                let mut text = Vec::new();
                let _ = timeout(Duration::from_secs(2), said.take(LARGEST).read_to_end(&mut text)).await;
                Err(judged(&String::from_utf8_lossy(&text)))
            }
        }
    }

    /// Returns the cached connection, connecting first if necessary.
    async fn line(&self) -> Result<Arc<Line>, No> {
        let mut held = self.line.lock().await;
        if let Some(line) = &*held {
            return Ok(line.clone());
        }
        let line = Arc::new(self.connect().await?);
        *held = Some(line.clone());
        Ok(line)
    }

    /// Runs `work`, reconnecting and retrying up to `retries` times after transient failures.
    async fn asked<T>(
        &self,
        pauses: usize,
        work: impl AsyncFn(&SftpSession) -> Result<T, No>,
    ) -> Result<T, No> {
        patiently(&self.shown(), pauses, async || {
            let done = async { work(&self.line().await?.sftp).await }.await;
            if done.as_ref().is_err_and(|no| no.again) {
                *self.line.lock().await = None;
            }
            done
        })
        .await
    }

    /// Lists the names and sizes of the files of all backups whose IDs start with `prefix`.
    pub(super) async fn list(&self, begin: &str) -> Result<Vec<(String, u64)>, Error> {
        let begin = begin.trim_end_matches('/');
        let found =
            self.asked(SHORT, async |sftp| {
                let mut files = Vec::new();
                let base = if self.folder.is_empty() { "/" } else { &self.folder };
                for folder in sftp.read_dir(base).await.map_err(|e| said(&e))? {
                    let id = folder.file_name();
                    if !is_id(&id) || !id.starts_with(begin) {
                        continue;
                    }
                    match sftp.read_dir(self.path(&id)).await.map_err(|e| said(&e)) {
                        Ok(found) => files.extend(found.map(|one| {
                            (format!("{id}/{}", one.file_name()), one.metadata().size.unwrap_or(0))
                        })),
                        Err(no) if no.again => return Err(no),
                        // A directory that cannot be opened is damaged or belongs to another user.
                        Err(_) => files.push((format!("{id}/"), 0)),
                    }
                }
                Ok(files)
            });
        found.await.map_err(|no| self.failed("read", &no))
    }

    /// Reads a small file.
    pub(super) async fn get(&self, name: &str) -> Result<String, Error> {
        let read = self.asked(SHORT, async |sftp| {
            let (mut text, file) = (Vec::new(), sftp.open(self.path(name)).await.map_err(|e| said(&e))?);
            file.take(LARGEST).read_to_end(&mut text).await.map_err(|e| later(e.to_string()))?;
            Ok(String::from_utf8_lossy(&text).into_owned())
        });
        read.await.map_err(|no| self.failed("read", &no))
    }

    pub(super) async fn put(&self, name: &str, body: Vec<u8>, pauses: usize) -> Result<(), Error> {
        let (path, part) = (self.path(name), self.path(&format!("{name}.part")));
        let put = self.asked(pauses, async |sftp| {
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
                Err(error) => Err(self.why(sftp, &error).await),
            }
        });
        put.await.map_err(|no| self.failed("write to", &no))
    }

    /// Deletes a file, and its directory if that is then empty. A missing file is not an error.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        let gone = self.asked(SHORT, async |sftp| {
            match sftp.remove_file(self.path(name)).await {
                Err(Refusal::Status(status)) if status.status_code == StatusCode::NoSuchFile => {}
                done => done.map_err(|e| said(&e))?,
            }
            if let Some((folder, _)) = name.split_once('/') {
                let _ = sftp.remove_dir(self.path(folder)).await;
            }
            Ok(())
        });
        gone.await.map_err(|no| self.failed("delete from", &no))
    }

    /// Uploads a file, resuming after connection failures.
    pub(super) async fn put_file(&self, name: &str, file: &Path, note: &Path) -> Result<(), Error> {
        let odd = |e: std::io::Error| never(format!("cannot access {}: {e}", file.display()));
        std::fs::write(note, format!("{name}\n")).map_err(|e| self.failed("write to", &odd(e)))?;
        let (path, mut pauses, mut reached) = (self.path(name), PAUSES.iter(), 0);
        loop {
            let sent = self.asked(0, async |sftp| {
                if let Some((folder, _)) = name.split_once('/') {
                    // The directory may already exist.
                    let _ = sftp.create_dir(self.path(folder)).await;
                }
                let flags = OpenFlags::CREATE | OpenFlags::WRITE;
                let mut to = match sftp.open_with_flags(path.as_str(), flags).await {
                    Ok(to) => to,
                    Err(error) => return Err(self.why(sftp, &error).await),
                };
                let mut from = File::open(file).map_err(odd)?;
                let size = from.metadata().map_err(odd)?.len();
                let at = to.metadata().await.map_err(|e| said(&e))?.size.unwrap_or(0).min(size);
                from.seek(SeekFrom::Start(at)).map_err(odd)?;
                let write = async {
                    to.seek(SeekFrom::Start(at)).await?;
                    let mut piece = vec![0; PIECE];
                    loop {
                        let count = from.read(&mut piece)?;
                        if count == 0 {
                            to.flush().await?;
                            to.sync_all().await?;
                            return to.shutdown().await;
                        }
                        to.write_all(&piece[..count]).await?;
                    }
                };
                match write.await {
                    Ok(()) => Ok(None),
                    // Report the offset at which this attempt started, so that progress resets the retries.
                    // Diagnosing the error works only if the connection is still up.
                    Err(error) => Ok(Some((at, self.why(sftp, &error.into()).await))),
                }
            });
            let no = match sent.await {
                Ok(None) => return Ok(()),
                Ok(Some((at, no))) => {
                    if at > reached {
                        (reached, pauses) = (at, PAUSES.iter());
                    }
                    *self.line.lock().await = None;
                    no
                }
                Err(no) => no,
            };
            match pauses.next().filter(|_| no.again) {
                Some(pause) => sleep(*pause).await,
                None => return Err(self.failed("write to", &no)),
            }
        }
    }

    /// Returns the ID of the backup whose upload was interrupted by a crash or restart, or an empty string if
    /// there was none.
    pub(super) fn sweep(note: &Path) -> String {
        let note = std::fs::read_to_string(note).unwrap_or_default();
        note.split('/').next().unwrap_or_default().to_owned()
    }

    /// Streams a file to `to`, resuming after connection failures.
    pub(super) async fn read(&self, name: &str, size: u64, to: mpsc::Sender<std::io::Result<Bytes>>) {
        let (path, mut at, mut pauses) = (self.path(name), 0, PAUSES.iter());
        while at < size {
            let begun = at;
            let no = match self.line().await {
                Err(no) => no,
                Ok(line) => {
                    let read = async {
                        let mut from = line.sftp.open(path.as_str()).await?;
                        from.seek(SeekFrom::Start(at)).await?;
                        while at < size {
                            let mut piece = vec![0; PIECE];
                            let count = from.read(&mut piece).await?;
                            if count == 0 {
                                return Err(Refusal::IO("the download ended prematurely".to_owned()));
                            }
                            piece.truncate(count);
                            at += count as u64;
                            if to.send(Ok(piece.into())).await.is_err() {
                                return Ok(());
                            }
                        }
                        Ok(())
                    };
                    match read.await {
                        Ok(()) => return,
                        Err(error) => said(&error),
                    }
                }
            };
            if at > begun {
                pauses = PAUSES.iter();
            }
            *self.line.lock().await = None;
            match pauses.next().filter(|_| no.again) {
                Some(pause) => sleep(*pause).await,
                None => {
                    let error = std::io::Error::new(std::io::ErrorKind::NetworkDown, no.text);
                    let _ = to.send(Err(error)).await;
                    return;
                }
            }
        }
    }

    /// Determines why a write failed. SFTP has a single status code for all disk errors, so this checks the
    /// free space.
    async fn why(&self, sftp: &SftpSession, error: &Refusal) -> No {
        if let Ok(Some(disk)) = sftp.fs_info(self.folder.as_str()).await
            && disk.blocks_avail.saturating_mul(disk.fragment_size) < ROOM
        {
            return never("the server's disk is full; free up space".to_owned());
        }
        said(error)
    }
}

/// Converts an SFTP error into an actionable message and decides whether to retry. Does no I/O.
fn said(error: &Refusal) -> No {
    match error {
        Refusal::Status(status) => match status.status_code {
            StatusCode::NoSuchFile => {
                never("no such file or directory; create the directory first".to_owned())
            }
            StatusCode::PermissionDenied => never("permission denied for this user".to_owned()),
            _ => never(format!("the server reported an error: {}", status.error_message)),
        },
        error => later(format!("the connection was closed: {error}")),
    }
}

/// Classifies the error output of an `ssh` process that failed to connect. Does no I/O.
fn judged(text: &str) -> No {
    let last =
        text.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("the server did not respond").trim();
    let last: String = last.chars().take(200).collect();
    if text.contains("Host key verification failed") || text.contains("HOST IDENTIFICATION HAS CHANGED") {
        return never(
            "the server's host key does not match the configured one; this may be a different server"
                .to_owned(),
        );
    }
    if text.contains("Permission denied")
        || text.contains("invalid format")
        || text.contains("error in libcrypto")
    {
        return never(format!("the server rejected the private key, or the key is invalid ({last})"));
    }
    later(last)
}

#[cfg(test)]
mod tests {
    use super::super::destination::Place;
    use super::super::free_port::free_address;
    use super::super::sshd::Sshd;
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_server_keeps_files_and_a_broken_connection_is_gone_on_with() {
        let Some(mut server) = Sshd::start(free_address()) else { return };
        let access = Access {
            sftp_key: std::fs::read_to_string(server.key_file()).unwrap(),
            sftp_host_key: server.host_key(),
            ..Access::default()
        };
        let address = server.address("backups");
        let of = |access: &Access| match Place::of(Path::new(&address), access).unwrap() {
            Place::Away(away) => away,
            Place::Folder(folder) => panic!("{folder:?}"),
        };
        let other = Sshd::new_key();
        for (access, why) in [
            (Access { sftp_key: other.0, ..access.clone() }, "rejected the private key"),
            (
                Access { sftp_key: "no key".to_owned(), ..access.clone() },
                "rejected the private key, or the key is invalid",
            ),
            (Access { sftp_host_key: other.1, ..access.clone() }, "host key does not match"),
        ] {
            let error = of(&access).list("").await.unwrap_err().to_string();
            assert!(error.contains(why) && error.starts_with("sftp://"), "{error}");
        }
        let away = of(&access);
        let error = away.list("").await.unwrap_err().to_string();
        assert!(error.contains("create the directory first"), "{error}");
        server.make_folder("backups");

        let (size, id) = (24 << 20, "20261223-234501");
        let data: Vec<u8> = (0..size).map(|at: u64| (at % 251) as u8).collect();
        let folder = tempfile::tempdir().unwrap();
        let [file, note] = ["data.age", "note"].map(|name| folder.path().join(name));
        std::fs::write(&file, &data).unwrap();
        let name = format!("{id}/data.age");
        let (put, ()) = tokio::join!(away.put_file(&name, &file, &note), async {
            let begin = std::time::Instant::now();
            while server.size(&format!("backups/{name}")) == 0 {
                assert!(begin.elapsed() < ANSWER, "the upload did not start");
                sleep(Duration::from_millis(1)).await;
            }
            server.stop();
            assert!(
                server.size(&format!("backups/{name}")) < size,
                "the upload finished before the server was stopped"
            );
            server.again();
        });
        put.unwrap();
        assert_eq!(away.list("").await.unwrap(), [(name.clone(), size)]);
        assert_eq!(away.sweep(&note).await, id);
        let ((to, mut from), mut held) = (mpsc::channel(4), Vec::new());
        tokio::join!(away.read(&name, size, to), async {
            while let Some(piece) = from.recv().await {
                held.extend_from_slice(&piece.unwrap());
            }
        });
        assert!(held == data);

        // Data without a manifest is not listed as a backup. Small files are replaced in full, and deleting
        // the last file removes the directory.
        let place = Place::of(Path::new(&address), &access).unwrap();
        assert!(super::super::list(&place).await.unwrap().0.is_empty());
        for text in ["one", "another"] {
            away.put(&format!("{id}/verified.json"), text.into(), SHORT).await.unwrap();
            assert_eq!(away.get(&format!("{id}/verified.json")).await.unwrap(), text);
        }
        place.remove(id).await.unwrap();
        assert_eq!((away.list("").await.unwrap(), server.size(&format!("backups/{id}"))), (vec![], 0));
    }

    #[test]
    fn addresses_and_refusals_are_understood() {
        let access = Access {
            sftp_key: "k".into(),
            sftp_host_key: "h ssh-ed25519 AAAA x".into(),
            ..Access::default()
        };
        let ssh = Ssh::new("me@[2001:db8::1]:2222/~/a/b/", &access).unwrap();
        assert_eq!(
            (&*ssh.host, ssh.port, &*ssh.path("x"), &*ssh.host_key),
            ("2001:db8::1", 2222, "a/b/x", "ssh-ed25519 AAAA")
        );
        assert_eq!(Ssh::new("me@nas/srv", &access).unwrap().shown(), "sftp://me@nas/srv");
        assert_eq!(Ssh::new("me@nas/~/", &access).unwrap().path("x"), "./x");
        for odd in ["nas/srv", "me@nas", "me@-oProxyCommand=x/srv", "-x@nas/srv", "me@nas:x/srv"] {
            assert!(Ssh::new(odd, &access).is_err(), "{odd}");
        }
        assert!(
            Ssh::new("me@nas/srv", &Access::default()).unwrap_err().to_string().contains("ssh-keyscan nas")
        );
        for (text, again) in [
            ("me@nas: Permission denied (publickey).", false),
            ("Host key verification failed.", false),
            ("ssh: connect to host nas port 22: Connection refused", true),
            ("", true),
        ] {
            assert_eq!(judged(text).again, again, "{text}");
        }
    }
}
