//! `elpis backup`: creates, lists, verifies and restores backups, working directly on the database of a local
//! node.

mod runner;

pub(crate) use runner::backup_runner;

use super::{edit, recover, secret, time};
use crate::cli::{self, GlobalOptions};
use crate::locate::{ClusterClient, LocalNode};
use crate::output;
use anyhow::{Context, Result, anyhow, bail, ensure};
use elpis_api::restore::ResumeRequest;
use elpis_cluster::daemon::Status;
use elpis_cluster::identity::Identity;
use elpis_database::backup::{
    self, BackupEntry, Destination, PausedJobs, Recipient, RecoveryTarget, RemoteConfig, SecretKey,
};
use elpis_monitor::GlobalSettings;
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_monitor::time::{Direction, format_time, parse_time, zone_name};
use elpis_node_api::{DatabaseKind, HistoryCoverage, Method, NodeApiError};
use elpis_store::{HistorySettings, RestorePause, RetentionHold};
use elpis_tls::outbound::OutboundSettings;
use jiff::tz::TimeZone;
use nix::unistd::{Gid, Uid};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

/// Converts a database error to its message without the source chain, because the message already includes
/// the cause.
trait FlattenError<T> {
    fn flatten_error(self) -> Result<T>;
}

impl<T> FlattenError<T> for Result<T, elpis_database::Error> {
    fn flatten_error(self) -> Result<T> {
        self.map_err(|error| anyhow!("{error}"))
    }
}

/// Converts the error of a verification or restore. If a key is missing, the remedy depends on whether a key
/// file was given.
fn explain_key_error(error: &elpis_database::Error, key_file: Option<&Path>) -> anyhow::Error {
    match (error, key_file) {
        (elpis_database::Error::MissingKey(_), None) => anyhow!("{error}; specify its file with --key"),
        (elpis_database::Error::MissingKey(_), Some(_)) => anyhow!(
            "{error}; the key file does not contain that key. If the backup key was replaced, put the old and \
             the new key into one file"
        ),
        _ => anyhow!("{error}"),
    }
}

/// Option that specifies the file with the operator's private key.
const KEY_OPTION: &str = "--key";
const SETTINGS_PATH: &str = "/api/v1/settings";
/// Maximum size of a key file in bytes.
const MAX_KEY_FILE_BYTES: u64 = 16 * 1024;
/// Time allowed for the restored database to become available.
const RESTORE_READY_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(scope: &GlobalOptions, command: cli::Backup) -> Result<()> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    // On a signal, dropping the future cancels the operation and removes its partial output.
    tokio::select! {
        result = Box::pin(execute(scope, command)) => result,
        _ = terminate.recv() => bail!("interrupted by SIGTERM"),
        _ = interrupt.recv() => bail!("interrupted by SIGINT"),
    }
}

async fn execute(scope: &GlobalOptions, command: cli::Backup) -> Result<()> {
    match command {
        cli::Backup::Key { out, public, replace } => set_key(scope, out, public, replace).await,
        cli::Backup::Due { data, to, every, look: test_only } => {
            let destination = open_destination(&to, &cli::RemoteCredentials::default(), Some(&data)).await?;
            let state =
                backup::run_scheduled(&data, &destination, &to, every, test_only).await.flatten_error()?;
            output::print_line(&serde_json::to_string(&state)?);
            Ok(())
        }
        cli::Backup::Now { to, credentials, no_verify } => {
            backup_now(scope, &to, &credentials, no_verify).await
        }
        cli::Backup::List { from, credentials, page } => {
            let from = match from {
                Some(from) => from,
                None => configured_destination(&ClusterClient::locate(scope)?).await?,
            };
            let mut node = None;
            if Destination::is_remote(&from) && credentials.is_empty() {
                let nodes = selected_nodes(&ClusterClient::locate(scope)?, scope)?;
                let (_, data_dir) = nodes
                    .into_iter()
                    .next()
                    .context("this machine has no node whose credentials could be used")?;
                reexec_as_owner(&data_dir, &[])?;
                node = Some(data_dir);
            }
            list(scope, &open_destination(&from, &credentials, node.as_deref()).await?, page).await
        }
        cli::Backup::Verify { id, from, credentials, key } => {
            let (_, data_dir) = selected_node(&ClusterClient::locate(scope)?, scope)?;
            reexec_as_owner(
                &data_dir,
                &[&credentials.files()[..], &[(KEY_OPTION, key.as_deref())]].concat(),
            )?;
            let from = open_destination(&from, &credentials, Some(&data_dir)).await?;
            let mut entry = backup::find(&from, &id).await.flatten_error()?;
            let keys = decryption_keys(&data_dir, key.as_deref())?;
            let verified = backup::verify(&mut entry, &keys, &data_dir).await;
            if let Some(warning) = verified.map_err(|error| explain_key_error(&error, key.as_deref()))? {
                eprintln!("warning: {warning}");
            }
            backup::verify_history(&mut entry, &keys).await.flatten_error().with_context(|| {
                format!("the main database of backup {id} is verified, but its archived data is not")
            })?;
            let text = format!("backup {id} verified: a test restore contains the rows that were backed up");
            print_entry(scope, &entry, &format!("{text}{}", history_remark(entry.history)));
            Ok(())
        }
        cli::Backup::Resume { notifications } => {
            let body = json!(ResumeRequest { notifications: serde_json::from_value(notifications.into())? });
            let response = ClusterClient::locate(scope)?
                .call_api(Method::POST, "/api/v1/restore/resume", Some(&body))
                .await?;
            edit::print_changes(scope, &response, false)?;
            Ok(())
        }
        cli::Backup::Restore { id, from, credentials, key, until, force, yes } => {
            let cluster = ClusterClient::locate(scope)?;
            let (local_node, data_dir) = selected_node(&cluster, scope)?;
            reexec_as_owner(
                &data_dir,
                &[&credentials.files()[..], &[(KEY_OPTION, key.as_deref())]].concat(),
            )?;
            let from = open_destination(&from, &credentials, Some(&data_dir)).await?;
            let mut entry = backup::find(&from, &id).await.flatten_error()?;
            let until = restore_point(&until, &time_zone(&data_dir).await?)?;
            if until != RecoveryTarget::Snapshot
                && let Err(error) = archive_recent_changes(&data_dir, &from, &mut entry).await
            {
                // The binary logs with these changes are deleted together with the old database.
                ensure!(
                    until != RecoveryTarget::Latest,
                    "the most recent changes cannot be archived and would be lost: {error:#}. Fix the \
                     error, or specify the time to restore to: --until \"{}\"",
                    time::format_utc(entry.restorable_until())
                );
                eprintln!("elpis: the most recent changes were not archived: {error:#}");
            }
            let cluster = cluster.with_node(&local_node.name);
            restore(&cluster, scope, (&local_node, &data_dir), &entry, (key.as_deref(), until), (force, yes))
                .await
        }
    }
}

/// Reads the cluster's time zone from the node's own database, because the node daemon's user cannot access
/// the API.
async fn time_zone(data_dir: &Path) -> Result<TimeZone> {
    let timezone = backup::time_zone(data_dir).await.flatten_error()?;
    Ok(elpis_store::zone(&GlobalSettings { timezone, ..GlobalSettings::default() }))
}

fn restore_point(text: &str, zone: &TimeZone) -> Result<RecoveryTarget> {
    Ok(match text.trim().to_lowercase().as_str() {
        "made" => RecoveryTarget::Snapshot,
        "latest" => RecoveryTarget::Latest,
        _ => {
            let time = parse_time(text, jiff::Timestamp::now().as_second(), zone, Direction::Past);
            RecoveryTarget::Time(
                time.map_err(|why| anyhow!("--until: {why}; use `latest` to restore all archived changes"))?,
            )
        }
    })
}

/// Returns notices about what the restore has paused, with the commands that resume it.
fn pause_notices(paused: PausedJobs) -> Vec<String> {
    let notifications = i64::try_from(paused.notifications).unwrap_or(i64::MAX);
    let hold = RetentionHold { paused: paused.archiving, ..RetentionHold::default() };
    let alerting = RestorePause { heartbeat: paused.heartbeat, notifications }.notice();
    alerting.into_iter().chain(HistorySettings { hold, ..HistorySettings::default() }.hold_notice()).collect()
}

/// Archives the most recent changes, which are still in the binary logs if a cluster restores one of its own
/// backups.
async fn archive_recent_changes(data_dir: &Path, from: &Destination, entry: &mut BackupEntry) -> Result<()> {
    let is_own_backup = Identity::open(data_dir)?
        .enrollment
        .is_some_and(|membership| membership.cluster == entry.manifest.uuid);
    if !is_own_backup || entry.binlogs_lost || entry.last_gtid().is_none() {
        return Ok(());
    }
    let entries = backup::list(from).await.flatten_error()?.0;
    // Only the newest backup needs this. The archives of older ones are complete.
    let newest = entries
        .iter()
        .find(|candidate| candidate.verified_at.is_some() && candidate.manifest.uuid == entry.manifest.uuid);
    if newest.is_some_and(|newest| newest.id == entry.id) {
        let public_keys = backup::recipients(data_dir).await.flatten_error()?;
        match backup::archive_binlogs(data_dir, entry, &public_keys, None).await.flatten_error()? {
            backup::ArchiveStatus::Current => {}
            backup::ArchiveStatus::Behind => {
                bail!("this node's replica has not caught up yet; try again in a moment")
            }
            backup::ArchiveStatus::Gap(why) => bail!("{why}"),
        }
    }
    Ok(())
}

/// Returns the destination that is configured for scheduled backups.
async fn configured_destination(cluster: &ClusterClient) -> Result<PathBuf> {
    let settings = cluster.call_api(Method::GET, SETTINGS_PATH, None).await?;
    let destination = settings["backup_folder"].as_str().filter(|destination| !destination.is_empty());
    destination.map(PathBuf::from).context("no backup destination is configured; specify one with --from")
}

/// Opens a backup destination, with the credentials from the options or else those of the node's cluster.
async fn open_destination(
    location: &Path,
    credentials: &cli::RemoteCredentials,
    node: Option<&Path>,
) -> Result<Destination> {
    let access = match node {
        _ if !Destination::is_remote(location) => RemoteConfig::default(),
        Some(node) if credentials.is_empty() => {
            backup::remote_config(node, location).await.flatten_error()?
        }
        _ => RemoteConfig {
            endpoint: credentials.s3_endpoint.clone().unwrap_or_default(),
            region: credentials.s3_region.clone().unwrap_or_default(),
            addressing: credentials.s3_addressing.clone().unwrap_or_default(),
            access_key: credentials.s3_access_key.clone().unwrap_or_default(),
            secret_key: credentials
                .s3_secret_key_file
                .as_deref()
                .map_or(Ok(String::new()), |file| secret::read(Some(file)))?,
            sftp_key: credentials.sftp_key_file.as_deref().map_or(Ok(String::new()), read_key_file)?,
            sftp_host_key: credentials.sftp_host_key.clone().unwrap_or_default(),
            outbound: outbound_settings(node).await,
        },
    };
    Destination::parse(location, &access).flatten_error()
}

/// Returns the cluster's certificate authorities and proxy. A restore must also work without a database, so
/// the environment's proxy is used if the cluster has none or cannot be queried.
async fn outbound_settings(node: Option<&Path>) -> OutboundSettings {
    let environment = OutboundSettings::from_environment();
    let Some(node) = node else { return environment };
    match backup::outbound(node).await {
        Ok(cluster) if cluster.proxy.is_empty() => {
            OutboundSettings { ca_certificates: cluster.ca_certificates, ..environment }
        }
        Ok(cluster) => cluster,
        Err(error) => {
            eprintln!("elpis: continuing without the cluster's CA certificates and proxy: {error}");
            environment
        }
    }
}

/// Returns the local nodes that `--on` selects (all by default), with their data directories.
fn selected_nodes(cluster: &ClusterClient, scope: &GlobalOptions) -> Result<Vec<(LocalNode, PathBuf)>> {
    let is_selected = |node: &LocalNode| scope.on.as_ref().is_none_or(|on| *on == node.name);
    let with_data_dir = |node: LocalNode| {
        let data_dir = node.data_dir.clone().unwrap_or_else(|| PathBuf::from(crate::appliance::STATE_DIR));
        (node, data_dir)
    };
    Ok(cluster.local_nodes()?.into_iter().filter(is_selected).map(with_data_dir).collect())
}

/// Returns the selected node, or fails unless exactly one is selected.
fn selected_node(cluster: &ClusterClient, scope: &GlobalOptions) -> Result<(LocalNode, PathBuf)> {
    let mut nodes = selected_nodes(cluster, scope)?;
    ensure!(nodes.len() == 1, "this cluster has {} nodes on this machine; select one with --on", nodes.len());
    nodes.pop().context("no node found")
}

/// If run as root, re-executes this command as the owner of the data directory.
///
/// MariaDB's files belong to the node daemon's user, and so must every file created next to them. The key
/// files in `keys` may be readable only by root, so their contents are passed through pipes.
fn reexec_as_owner(data_dir: &Path, keys: &[(&str, Option<&Path>)]) -> Result<()> {
    let owner = fs::metadata(data_dir).with_context(|| format!("cannot access {}", data_dir.display()))?;
    if !nix::unistd::geteuid().is_root() || owner.uid() == 0 {
        return Ok(());
    }
    let mut arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let mut pipes = Vec::new();
    for (option, key) in keys {
        // Standard input is inherited anyway.
        let Some(key) = key.filter(|key| *key != Path::new("-")) else { continue };
        let (from, to) = nix::unistd::pipe()?;
        nix::unistd::fchown(&from, Some(Uid::from_raw(owner.uid())), Some(Gid::from_raw(owner.gid())))?;
        fs::File::from(to).write_all(read_key_file(key)?.as_bytes())?;
        // Replace the original option with one that refers to the pipe.
        if let Some(at) = arguments.iter().position(|argument| argument == option) {
            arguments.drain(at..at + 2);
        }
        let joined = format!("{option}=");
        arguments.retain(|argument| !argument.as_encoded_bytes().starts_with(joined.as_bytes()));
        arguments.push(format!("{joined}/dev/fd/{}", from.as_fd().as_raw_fd()).into());
        pipes.push(from);
    }
    let program = std::env::current_exe()?;
    // Like the node daemon, join the group that may connect to the database proxy. `Command::uid` would drop it.
    let proxy = fs::metadata(data_dir.join(DatabaseKind::History.socket()));
    let groups: Vec<Gid> = proxy.iter().map(|socket| Gid::from_raw(socket.gid())).collect();
    nix::unistd::setgroups(&groups)
        .and_then(|()| nix::unistd::setgid(Gid::from_raw(owner.gid())))
        .and_then(|()| nix::unistd::setuid(Uid::from_raw(owner.uid())))
        .context("cannot switch to the node daemon's user")?;
    let error = std::process::Command::new(program).args(arguments).exec();
    drop(pipes);
    Err(error).context("cannot run the command as the node daemon's user")
}

fn read_key_file(key: &Path) -> Result<String> {
    let mut text = String::new();
    let file = fs::File::open(key).with_context(|| format!("cannot read the key file {}", key.display()))?;
    file.take(MAX_KEY_FILE_BYTES)
        .read_to_string(&mut text)
        .with_context(|| format!("{} is not a key file", key.display()))?;
    Ok(text)
}

/// Returns the keys that may decrypt a backup: all of the operator's keys in the file, if given, and
/// the cluster's own. A restore across a replacement of the backup key needs both the old and the new key.
fn decryption_keys(data_dir: &Path, key: Option<&Path>) -> Result<Vec<SecretKey>> {
    let mut keys = Vec::new();
    if let Some(file) = key {
        keys.extend(read_key_file(file)?.lines().filter_map(SecretKey::parse));
        ensure!(
            !keys.is_empty(),
            "{} contains no key: expected a line that starts with AGE-SECRET-KEY-1",
            file.display()
        );
    }
    keys.extend(Identity::open(data_dir)?.cluster_key().map(|key| SecretKey::from_bytes(key.backup_key())));
    Ok(keys)
}

async fn set_key(
    scope: &GlobalOptions,
    out: Option<PathBuf>,
    public: Option<String>,
    replace: bool,
) -> Result<()> {
    let cluster = ClusterClient::locate(scope)?;
    let settings = cluster.call_api(Method::GET, SETTINGS_PATH, None).await?;
    ensure!(
        replace || settings["backup_key"].as_str().unwrap_or_default().is_empty(),
        "the cluster already has a backup key; use --replace to change it (existing backups will still \
         need the old key)"
    );
    let (recipient, secret) = match public {
        Some(public) => {
            (Recipient::parse(&public).context("invalid public key: it must start with age1")?, None)
        }
        None => {
            let secret = SecretKey::random()?;
            (secret.recipient()?, Some(secret))
        }
    };
    let public = recipient.encode();
    // Save the private key first. Whatever fails next, the cluster must never use a public key whose private
    // key is lost.
    if let (Some(secret), Some(file)) = (&secret, &out) {
        let written =
            fs::File::options().create_new(true).write(true).mode(0o600).open(file).and_then(|mut to| {
                writeln!(to, "# Elpis backup decryption key\n# public key: {public}\n{}", secret.encode())?;
                to.sync_all()
            });
        written.with_context(|| format!("cannot write the key to {}", file.display()))?;
    }
    let printed_key = secret.filter(|_| out.is_none()).map(|secret| secret.encode());
    if scope.json {
        output::print_json(&json!({ "public": public, "secret": printed_key }));
    } else if let Some(secret) = printed_key {
        output::print_line(&format!(
            "{secret}\nYou need this key to decrypt the backups if the cluster is lost. It is not \
             stored anywhere: write it down, or save the line above in a file outside the cluster."
        ));
    } else if let Some(file) = &out {
        output::print_line(&format!(
            "key written to {}; store it separately from the cluster and its backups",
            file.display()
        ));
    }
    let set = cluster.call_api(Method::PATCH, SETTINGS_PATH, Some(&json!({ "backup_key": public }))).await;
    set.context("the key has not been set as the cluster's backup key")?;
    Ok(())
}

async fn backup_now(
    scope: &GlobalOptions,
    to: &Path,
    credentials: &cli::RemoteCredentials,
    no_verify: bool,
) -> Result<()> {
    // A backup must also work while the node daemon is not responding.
    let status = ClusterClient::locate(scope)?.call_node(Method::GET, "/v1/status", None).await;
    ensure!(
        !status.is_ok_and(|status| status["database"]["mode"] == "endpoint"),
        "Elpis does not back up an external database; back it up with your database server's tools"
    );
    let (mut chosen, mut reasons) = (None, Vec::new());
    for (node, data_dir) in selected_nodes(&ClusterClient::locate(scope)?, scope)? {
        reexec_as_owner(&data_dir, &credentials.files())?;
        match backup::check_is_replica(&data_dir).await {
            // Prefer a replica, to keep load off the primary.
            Ok(is_replica) if is_replica || chosen.is_none() => chosen = Some((data_dir, is_replica)),
            Ok(_) => {}
            Err(error) => reasons.push(format!("{}: {error}", node.name)),
        }
        if matches!(chosen, Some((_, true))) {
            break;
        }
    }
    let (data_dir, _) = chosen.with_context(|| reasons.join("; "))?;
    let to = open_destination(to, credentials, Some(&data_dir)).await?;
    let entry = back_up(&data_dir, &to, !no_verify).await?;
    let upload = Box::pin(backup::back_up_history(&data_dir, &entry, Duration::MAX)).await.flatten_error();
    let upload = upload.with_context(|| {
        format!(
            "backup {} of the main database was created, but the history database was not backed up",
            entry.id
        )
    })?;
    let entry = if upload.is_some() { backup::find(&to, &entry.id).await.flatten_error()? } else { entry };
    let verification = match entry.verified_at {
        Some(_) => "verified",
        None => "not verified (it does not count as a backup until you run `elpis backup verify`)",
    };
    let text = format!(
        "backup {} of {}, {}, {verification}{}",
        entry.id,
        entry.manifest.node,
        format_mib(entry.bytes),
        upload.map_or_else(|| history_remark(entry.history).to_owned(), |upload| format!("; {upload}"))
    );
    print_entry(scope, &entry, &output::sanitize(&text));
    Ok(())
}

/// Backs up the database of the node with the given data directory.
async fn back_up(data_dir: &Path, to: &Destination, verify: bool) -> Result<BackupEntry> {
    let mut entry = backup::back_up(data_dir, to).await.flatten_error()?;
    if verify {
        let cluster_key = backup::cluster_key(data_dir).flatten_error()?;
        let verified = backup::verify(&mut entry, &[cluster_key], data_dir).await.flatten_error();
        let warning = verified.with_context(|| {
            format!(
                "backup {} was created, but verification failed, so it does not count as a backup",
                entry.id
            )
        })?;
        if let Some(warning) = warning {
            eprintln!("warning: {warning}");
        }
    }
    Ok(entry)
}

fn format_mib(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

/// Returns the end of a sentence about a backup, which states whether it includes archived data.
fn history_remark(history: HistoryCoverage) -> &'static str {
    match history {
        HistoryCoverage::Unused | HistoryCoverage::Unknown => "",
        HistoryCoverage::Included => "; it includes the history database",
        HistoryCoverage::External => {
            "; it does not include the external history database, which you must back up yourself"
        }
        HistoryCoverage::Missing => "; its history database is missing",
        HistoryCoverage::Damaged => "; its history database is damaged",
    }
}

fn entry_json(entry: &BackupEntry) -> Value {
    json!({
        "id": entry.id,
        "at": entry.manifest.at,
        "bytes": entry.bytes,
        "verified": entry.verified_at.is_some(),
        "verified_at": entry.verified_at,
        "until": entry.restorable_until(),
        "gap": entry.has_gap(),
        "cluster": entry.manifest.cluster,
        "node": entry.manifest.node,
        "history": entry.history,
        "history_bytes": entry.history_bytes,
    })
}

fn print_entry(scope: &GlobalOptions, entry: &BackupEntry, text: &str) {
    if scope.json { output::print_json(&entry_json(entry)) } else { output::print_line(text) }
}

async fn list(scope: &GlobalOptions, from: &Destination, page: cli::PageOptions) -> Result<()> {
    let (mut entries, damaged) = backup::list(from).await.flatten_error()?;
    page.select(&mut entries);
    damaged.iter().for_each(|text| eprintln!("elpis: {}", output::sanitize(text)));
    if scope.json {
        output::print_json(&entries.iter().map(entry_json).collect());
        return Ok(());
    }
    let cells = |entry: &BackupEntry| {
        let verified = entry.verified_at.map_or_else(|| "no (does not count)".to_owned(), time::format_utc);
        let [cluster, node] =
            [&entry.manifest.cluster, &entry.manifest.node].map(|text| output::sanitize(text));
        let gap = if entry.has_gap() { ", then a gap" } else { "" };
        let until = format!("{}{gap}", time::format_utc(entry.restorable_until()));
        let history = match entry.history_bytes {
            0 => entry.history.label().to_owned(),
            bytes => format!("{}, {}", entry.history.label(), format_mib(bytes)),
        };
        vec![
            entry.id.clone(),
            time::format_utc(entry.manifest.at),
            until,
            format_mib(entry.bytes),
            history,
            cluster,
            node,
            verified,
        ]
    };
    let rows: Vec<_> = entries.iter().map(cells).collect();
    output::print(&output::table(
        &["id", "created", "until", "size", "archived data", "cluster", "node", "verified"],
        &rows,
        page.empty_message("no backups"),
    ));
    Ok(())
}

async fn restore(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    (node, data_dir): (&LocalNode, &Path),
    entry: &BackupEntry,
    (key, until): (Option<&Path>, RecoveryTarget),
    (force, yes): (bool, bool),
) -> Result<()> {
    let (reached, zone) = (entry.restore_time(until).flatten_error()?, time_zone(data_dir).await?);
    let local = match zone_name(&zone) {
        "UTC" => String::new(),
        name => format!("{} in {name}; ", format_time(reached, reached, &zone)),
    };
    let reached = time::format_utc(reached);
    // Read the keys before prompting: a key may come from a pipe, and an invalid one should be reported
    // early.
    let keys = decryption_keys(data_dir, key)?;
    let status: Status = serde_json::from_value(cluster.call_node(Method::GET, "/v1/status", None).await?)?;
    let name = output::sanitize(status.cluster.as_deref().unwrap_or_default());
    ensure!(
        status.nodes.len() == 1,
        "{name} has more than one node, but a backup can only be restored on a single node; remove the \
         others with `elpis node remove`, and let them join again afterwards"
    );
    let existing = backup::summarize(data_dir, AGENT_NAME).await.flatten_error()?;
    let format_count =
        |count: u64, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let contents = [(existing.agents, "agent"), (existing.users, "user"), (existing.events, "event")];
    let contents = contents.map(|(count, noun)| format_count(count, noun)).join(", ");
    ensure!(
        force || existing.is_empty(),
        "{name} has {contents}, which would be lost; restore on a new cluster, or add --force"
    );
    let created_at = time::format_utc(entry.manifest.at);
    let verified = if entry.verified_at.is_some() { "verified" } else { "never verified" };
    let source = match until {
        RecoveryTarget::Snapshot => format!("{}, {verified}", entry.id),
        _ => format!("{} from {created_at}, {verified}, plus the changes archived after it", entry.id),
    };
    let history = match entry.history {
        HistoryCoverage::Unused | HistoryCoverage::Unknown => "",
        HistoryCoverage::Included => "\nThe history database will be replaced too.",
        HistoryCoverage::External => "\nThe external history database is not part of the backup.",
        HistoryCoverage::Missing => {
            "\nThe backup lacks the history database; an earlier copy is used if there is one."
        }
        HistoryCoverage::Damaged => {
            "\nThe history database will be replaced too, but some of its files are damaged."
        }
    };
    let text = format!(
        "{name} has {contents}, all of which will be lost.\nIts database will be replaced with that of {} \
         as of {reached} ({local}{source}). Later changes will be lost.\nUsers will need the passwords \
         that they had at that time.{history}",
        output::sanitize(&entry.manifest.cluster),
    );
    if !scope.json {
        output::print_line(&text);
    }
    ensure!(yes || recover::prompt_line("type yes to continue: ", "--yes")? == "yes", "nothing was changed");
    let outcome = Box::pin(backup::restore(entry, &keys, data_dir, &existing, until)).await;
    let mut outcome = outcome.map_err(|error| explain_key_error(&error, key))?;
    let description = match until {
        RecoveryTarget::Snapshot => {
            format!("{} of {}, created {created_at}", entry.id, entry.manifest.cluster)
        }
        _ => format!("{} of {}, created {created_at}, as of {reached}", entry.id, entry.manifest.cluster),
    };
    let response = cluster
        .call_node(Method::POST, "/v1/database/restore", Some(&json!({ "backup": description })))
        .await;
    if response.is_err() {
        backup::discard_staged(data_dir).flatten_error()?;
    }
    let response = response?;
    recover::wait_for_master(cluster, response["generation"].as_u64().unwrap_or(0)).await?;
    let started = Instant::now();
    while !is_database_ready(cluster, node, data_dir).await {
        ensure!(
            started.elapsed() < RESTORE_READY_TIMEOUT,
            "the restored database did not become available within {} s; see `elpis cluster status` \
             and the node daemon's log",
            RESTORE_READY_TIMEOUT.as_secs()
        );
        sleep(POLL_INTERVAL).await;
    }
    let (mut notices, mut history_error) = (outcome.key_notices, None);
    if let Some(history) = outcome.history {
        if !scope.json {
            output::print_line("main database restored; restoring the history database");
        }
        match Box::pin(history.run(data_dir, &keys)).await {
            Ok(notice) => notices.push(output::sanitize(&notice)),
            Err(error) => history_error = Some(error),
        }
        // The result describes the state of archiving.
        outcome.paused.archiving = false;
    }
    notices.extend(pause_notices(outcome.paused));
    if outcome.api_tokens > 0 {
        notices.push(format!(
            "API tokens restored: {}. Any that were revoked after the backup work again; review them with \
             `elpis token list`",
            outcome.api_tokens
        ));
    }
    if let Some(error) = history_error {
        notices.iter().for_each(|notice| eprintln!("{notice}"));
        bail!(
            "the main database was restored, but not the history database: {error}. Fix the error and repeat the \
             restore with --force, or continue without the archived data: `elpis history set --here --start-fresh`"
        );
    }
    if scope.json {
        let mut response = entry_json(entry);
        response["notices"] = notices.into();
        output::print_json(&response);
    } else {
        output::print_line("backup restored; add other nodes with: elpis cluster add-node");
        notices.iter().for_each(|notice| output::print_line(notice));
    }
    Ok(())
}

/// Returns whether the database is the primary, the services' accounts exist, and the console has connected
/// with its account.
async fn is_database_ready(cluster: &ClusterClient, node: &LocalNode, data_dir: &Path) -> bool {
    let status = cluster.call_node(Method::GET, "/v1/status", None).await.ok();
    let status = status.and_then(|status| serde_json::from_value::<Status>(status).ok());
    let accounts_ready = status.and_then(|status| status.database).is_some_and(|database| {
        database.ready && database.accounts.wanted > 0 && database.accounts.made == database.accounts.wanted
    });
    if !accounts_ready || !matches!(backup::check_is_replica(data_dir).await, Ok(false)) {
        return false;
    }
    let settings =
        elpis_node_api::request::<Value>(&node.api_socket, Method::GET, SETTINGS_PATH, None::<&()>);
    match tokio::time::timeout(RESTORE_READY_TIMEOUT, settings).await {
        // The node daemon's user cannot access the console's socket, so this check is skipped.
        Ok(Err(NodeApiError::Connect { source, .. })) => source.kind() == ErrorKind::PermissionDenied,
        response => response.is_ok_and(|response| response.is_ok()),
    }
}
