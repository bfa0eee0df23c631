//! SSH: there is none until somebody's public key is given, by an answer before the first start or by root. OpenSSH serves
//! it, `/etc/ssh/sshd_config` says how, `elpis-ssh.service` opens its port for as long as it is on.
//!
//! What lets in lies where root alone writes: who takes a service over gets no further by it.

use super::join::{OWN_MACHINE, hand_over, systemctl};
use super::tools::run;
use anyhow::{Context, Result, ensure};
use elpis_appliance::answers::{SshKey, authorized_keys};
use elpis_node_api::durable::{remove, write_whole};
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) const FOLDER: &str = "/var/lib/elpis-data/ssh";
/// Who may log in; without it, `elpis-ssh.service` does not start.
const KEYS: &str = "/var/lib/elpis-data/ssh/authorized_keys";
/// The machine's own.
const HOST: &str = "/var/lib/elpis-data/ssh/host.key";
/// The service's, gone when it ends: a new key of the machine, until it is kept; and the fingerprint of the one that is used.
const NEW: &str = "/run/elpis-ssh/new";
const FINGERPRINT: &str = "/run/elpis-ssh/fingerprint";
const UNIT: &str = "elpis-ssh";

/// Somebody may log in.
pub(super) fn is_on() -> bool {
    Path::new(KEYS).exists()
}

/// Of the machine's key, while the server runs.
pub(super) fn fingerprint() -> Option<String> {
    fs::read_to_string(FINGERPRINT).ok()
}

/// These and no others may log in.
pub(super) fn lets_in(keys: &[SshKey]) -> bool {
    fs::read_to_string(KEYS).is_ok_and(|now| now == authorized_keys(keys))
}

/// Tells the server who may log in: it looks at each login.
pub(super) fn let_in(keys: &[SshKey]) -> Result<()> {
    if keys.is_empty() {
        return remove(Path::new(KEYS)).with_context(|| format!("cannot remove {KEYS}"));
    }
    make_folder(Path::new(FOLDER))?;
    hand_over(Path::new(KEYS), authorized_keys(keys).as_bytes())
}

fn make_folder(folder: &Path) -> Result<()> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(folder);
    made.with_context(|| format!("cannot make {}", folder.display()))
}

/// Who may log in may so on the disk that is installed on, too; `data`: its part for data.
pub(super) fn take_along(data: &Path) -> Result<()> {
    let Ok(keys) = fs::read(KEYS) else { return Ok(()) };
    make_folder(&data.join("ssh"))?;
    hand_over(&data.join("ssh/authorized_keys"), &keys)
}

/// As on the first day: nobody may log in, and the machine gets another key.
pub(super) fn forget() -> Result<()> {
    // It was never on.
    if !Path::new(FOLDER).exists() {
        return Ok(());
    }
    systemctl(&["stop", UNIT])?;
    fs::remove_dir_all(FOLDER).with_context(|| format!("cannot remove {FOLDER}"))
}

/// Root's order: only who holds one of these keys may log in from now on. Nothing changes when `text` is empty.
pub(super) fn order(text: &str) -> Result<String> {
    ensure!(!Path::new(OWN_MACHINE).exists(), "this machine is its owner's, and so are the ways into it");
    ensure!(nix::unistd::geteuid().is_root(), "who may log in is root's to know and to say");
    if text.is_empty() {
        return told();
    }
    let keys = SshKey::list(text).map_err(anyhow::Error::msg)?;
    let_in(&keys)?;
    // Who orders it may have come by it.
    systemctl(&[if keys.is_empty() { "stop" } else { "start" }, "--no-block", UNIT])?;
    Ok(match keys.len() {
        0 => "SSH goes off, and its sessions end".to_owned(),
        1 => "SSH is on for root, with one key".to_owned(),
        some => format!("SSH is on for root, with {some} keys"),
    })
}

fn told() -> Result<String> {
    if !is_on() {
        return Ok("SSH is off: elpis appliance ssh 'ssh-ed25519 AAAA…' turns it on".to_owned());
    }
    let keys = run("ssh-keygen", &["-l", "-f", KEYS])?;
    let own = fingerprint().unwrap_or_else(|| "not there yet: journalctl -u elpis-ssh".to_owned());
    Ok(format!("SSH is on for root; this machine's key: {own}\nwho may log in:\n{}", keys.trim_end()))
}

/// Becomes the server; comes back only when it cannot.
pub(super) fn serve() -> Result<()> {
    let print = match print_of(HOST) {
        Ok(print) => print,
        Err(why) => {
            println!("this machine gets a key for SSH: {why:#}");
            make()?;
            print_of(HOST)?
        }
    };
    hand_over(Path::new(FINGERPRINT), print.as_bytes())?;
    let failed = Command::new("/usr/sbin/sshd").arg("-D").exec();
    Err(failed).context("the SSH server does not start")
}

/// `SHA256:…`, as clients show it.
fn print_of(key: &str) -> Result<String> {
    let said = run("ssh-keygen", &["-l", "-f", key])?;
    let print = said.split_whitespace().find(|word| word.starts_with("SHA256:"));
    print.map(str::to_owned).context("ssh-keygen names no fingerprint")
}

fn make() -> Result<()> {
    for path in [PathBuf::from(NEW), Path::new(NEW).with_extension("pub")] {
        let _ = fs::remove_file(path);
    }
    run("ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-C", "", "-f", NEW])?;
    let key = fs::read(NEW).with_context(|| format!("cannot read {NEW}"))?;
    write_whole(Path::new(HOST), &key, 0o600).with_context(|| format!("cannot write {HOST}"))
}
