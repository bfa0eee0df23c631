//! SSH access. SSH is disabled until a public key is configured, either in the boot configuration before the
//! first boot or by root. OpenSSH provides the service as configured in `/etc/ssh/sshd_config`, and
//! `elpis-ssh.service` opens the port while it is enabled.
//!
//! The keys are stored where only root can write, so a compromised service cannot use SSH to escalate its
//! privileges.

use super::join::{OWN_MACHINE, hand_over, systemctl};
use super::util::run;
use anyhow::{Context, Result, ensure};
use elpis_appliance::boot_config::{SshKey, authorized_keys};
use elpis_node_api::atomic_file::{remove, write_whole};
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) const FOLDER: &str = "/var/lib/elpis-data/ssh";
/// The authorized keys. `elpis-ssh.service` does not start without this file.
const KEYS: &str = "/var/lib/elpis-data/ssh/authorized_keys";
/// The machine's host key.
const HOST: &str = "/var/lib/elpis-data/ssh/host.key";
/// Runtime files of the service, removed when it stops: a new host key until it is stored, and the
/// fingerprint of the host key in use.
const NEW: &str = "/run/elpis-ssh/new";
const FINGERPRINT: &str = "/run/elpis-ssh/fingerprint";
const UNIT: &str = "elpis-ssh";

/// Returns whether any key is authorized.
pub(super) fn is_on() -> bool {
    Path::new(KEYS).exists()
}

/// Returns the fingerprint of the host key, while the server is running.
pub(super) fn fingerprint() -> Option<String> {
    fs::read_to_string(FINGERPRINT).ok()
}

/// Returns whether exactly these keys are authorized.
pub(super) fn lets_in(keys: &[SshKey]) -> bool {
    fs::read_to_string(KEYS).is_ok_and(|now| now == authorized_keys(keys))
}

/// Replaces the authorized keys. The server reads them at every login.
pub(super) fn let_in(keys: &[SshKey]) -> Result<()> {
    if keys.is_empty() {
        return remove(Path::new(KEYS)).with_context(|| format!("cannot remove {KEYS}"));
    }
    make_folder(Path::new(FOLDER))?;
    hand_over(Path::new(KEYS), authorized_keys(keys).as_bytes())
}

fn make_folder(folder: &Path) -> Result<()> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(folder);
    made.with_context(|| format!("cannot create {}", folder.display()))
}

/// Copies the authorized keys to the disk being installed. `data` is the mount point of its data partition.
pub(super) fn take_along(data: &Path) -> Result<()> {
    let Ok(keys) = fs::read(KEYS) else { return Ok(()) };
    make_folder(&data.join("ssh"))?;
    hand_over(&data.join("ssh/authorized_keys"), &keys)
}

/// Removes the authorized keys and the host key, for a factory reset.
pub(super) fn forget() -> Result<()> {
    // SSH was never enabled.
    if !Path::new(FOLDER).exists() {
        return Ok(());
    }
    systemctl(&["stop", UNIT])?;
    fs::remove_dir_all(FOLDER).with_context(|| format!("cannot remove {FOLDER}"))
}

/// Replaces the authorized keys at root's request. If `text` is empty, only reports the current state.
pub(super) fn order(text: &str) -> Result<String> {
    ensure!(!Path::new(OWN_MACHINE).exists(), "Elpis does not manage SSH access to this machine");
    ensure!(nix::unistd::geteuid().is_root(), "only root can view or change the SSH keys");
    if text.is_empty() {
        return told();
    }
    let keys = SshKey::list(text).map_err(anyhow::Error::msg)?;
    let_in(&keys)?;
    // Do not block: the caller may be connected over SSH.
    systemctl(&[if keys.is_empty() { "stop" } else { "start" }, "--no-block", UNIT])?;
    Ok(match keys.len() {
        0 => "disabling SSH and closing its sessions".to_owned(),
        1 => "SSH is enabled for root, with one key".to_owned(),
        some => format!("SSH is enabled for root, with {some} keys"),
    })
}

fn told() -> Result<String> {
    if !is_on() {
        return Ok("SSH is disabled; to enable it, run: elpis appliance ssh 'ssh-ed25519 AAAA…'".to_owned());
    }
    let keys = run("ssh-keygen", &["-l", "-f", KEYS])?;
    let own = fingerprint().unwrap_or_else(|| "not available yet, see journalctl -u elpis-ssh".to_owned());
    Ok(format!("SSH is enabled for root; host key: {own}\nauthorized keys:\n{}", keys.trim_end()))
}

/// Replaces this process with the SSH server. Returns only on failure.
pub(super) fn serve() -> Result<()> {
    let print = match print_of(HOST) {
        Ok(print) => print,
        Err(why) => {
            println!("generating an SSH host key: {why:#}");
            make()?;
            print_of(HOST)?
        }
    };
    hand_over(Path::new(FINGERPRINT), print.as_bytes())?;
    let failed = Command::new("/usr/sbin/sshd").arg("-D").exec();
    Err(failed).context("cannot start the SSH server")
}

/// Returns the fingerprint of a key as clients show it: `SHA256:…`.
fn print_of(key: &str) -> Result<String> {
    let said = run("ssh-keygen", &["-l", "-f", key])?;
    let print = said.split_whitespace().find(|word| word.starts_with("SHA256:"));
    print.map(str::to_owned).context("ssh-keygen printed no fingerprint")
}

fn make() -> Result<()> {
    for path in [PathBuf::from(NEW), Path::new(NEW).with_extension("pub")] {
        let _ = fs::remove_file(path);
    }
    run("ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-C", "", "-f", NEW])?;
    let key = fs::read(NEW).with_context(|| format!("cannot read {NEW}"))?;
    write_whole(Path::new(HOST), &key, 0o600).with_context(|| format!("cannot write {HOST}"))
}
