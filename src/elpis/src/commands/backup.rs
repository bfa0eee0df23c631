//! `elpis backup`: creates, lists, verifies and restores backups, working directly on the database of a local
//! node.

mod scheduled;

pub(crate) use scheduled::maker;

use super::{edit, recover, secret, time};
use crate::cli::{self, Scope};
use crate::locate::{Cluster, Place};
use crate::output;
use anyhow::{Context, Result, anyhow, bail, ensure};
use elpis_cluster::daemon::Status;
use elpis_cluster::identity::Identity;
use elpis_database::backup::{self, About, Access, Entry, Paused, Place as Shelf, Recipient, Secret, Until};
use elpis_monitor::Settings;
use elpis_monitor::time::{Direction, format_time, parse_time, zone_name};
use elpis_node_api::{LinkError, Method};
use elpis_store::{History, RestorePause, RetentionHold};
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
trait Plain<T> {
    fn plain(self) -> Result<T>;
}

impl<T> Plain<T> for Result<T, elpis_database::Error> {
    fn plain(self) -> Result<T> {
        self.map_err(|error| anyhow!("{error}"))
    }
}

/// Option that specifies the file with the operator's private key.
const KEY: &str = "--key";
const SETTINGS: &str = "/api/v1/settings";
/// Maximum size of a key file in bytes.
const LARGEST: u64 = 16 * 1024;
/// Time allowed for the restored database to become available.
const OPENS: Duration = Duration::from_secs(300);
const LOOK: Duration = Duration::from_millis(500);
/// Time allowed for a newly set backup key to reach this node's replica.
const BEHIND: Duration = Duration::from_secs(3);

pub(super) async fn run(scope: &Scope, order: cli::Backup) -> Result<()> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    // On a signal, dropping the future cancels the operation and removes its partial output.
    tokio::select! {
        done = Box::pin(carry_out(scope, order)) => done,
        _ = terminate.recv() => bail!("interrupted by SIGTERM"),
        _ = interrupt.recv() => bail!("interrupted by SIGINT"),
    }
}

async fn carry_out(scope: &Scope, order: cli::Backup) -> Result<()> {
    match order {
        cli::Backup::Key { out, public, replace } => key(scope, out, public, replace).await,
        cli::Backup::Due { data, to, every, look } => {
            output::line(&serde_json::to_string(&scheduled::due(&data, &to, every, look).await?)?);
            Ok(())
        }
        cli::Backup::Now { to, opens, no_verify } => now(scope, &to, &opens, no_verify).await,
        cli::Backup::List { from, opens } => {
            let from = match from {
                Some(from) => from,
                None => usual(&Cluster::find(scope)?).await?,
            };
            let mut node = None;
            if Shelf::wants_key(&from) && opens.is_empty() {
                let places = places(&Cluster::find(scope)?, scope)?;
                let (_, folder) = places
                    .into_iter()
                    .next()
                    .context("this machine has no node whose credentials could be used")?;
                as_owner(&folder, &[])?;
                node = Some(folder);
            }
            list(scope, &shelf(&from, &opens, node.as_deref()).await?).await
        }
        cli::Backup::Verify { id, from, opens, key } => {
            let (_, folder) = place(&Cluster::find(scope)?, scope)?;
            as_owner(&folder, &[&opens.files()[..], &[(KEY, key.as_deref())]].concat())?;
            let from = shelf(&from, &opens, Some(&folder)).await?;
            let mut entry = backup::named(&from, &id).await.plain()?;
            backup::verify(&mut entry, &secrets(&folder, key.as_deref())?, &folder).await.plain()?;
            said(
                scope,
                &entry,
                &format!("backup {id} verified: a test restore contains the rows that were backed up"),
            );
            Ok(())
        }
        cli::Backup::Resume { notifications } => {
            let body = json!({ "notifications": notifications });
            let response =
                Cluster::find(scope)?.api(Method::POST, "/api/v1/restore/resume", Some(&body)).await?;
            edit::changed(scope, &response, false);
            Ok(())
        }
        cli::Backup::Restore { id, from, opens, key, until, force, yes } => {
            let cluster = Cluster::find(scope)?;
            let (place, folder) = place(&cluster, scope)?;
            as_owner(&folder, &[&opens.files()[..], &[(KEY, key.as_deref())]].concat())?;
            let from = shelf(&from, &opens, Some(&folder)).await?;
            let mut entry = backup::named(&from, &id).await.plain()?;
            let until = restore_point(&until, &time_zone(&folder).await?)?;
            if until != Until::Made
                && let Err(error) = catch_up(&folder, &from, &mut entry).await
            {
                // The binary logs with these changes are deleted together with the old database.
                ensure!(
                    until != Until::Latest,
                    "the most recent changes cannot be archived and would be lost: {error:#}. Fix the \
                     error, or specify the time to restore to: --until \"{}\"",
                    time::show(entry.until())
                );
                eprintln!("elpis: the most recent changes were not archived: {error:#}");
            }
            let cluster = cluster.only(&place.name);
            restore(&cluster, scope, (&place, &folder), &entry, (key.as_deref(), until), (force, yes)).await
        }
    }
}

/// Reads the cluster's time zone from the node's own database, because the node daemon's user cannot access
/// the API.
async fn time_zone(folder: &Path) -> Result<TimeZone> {
    let timezone = backup::time_zone(folder).await.plain()?;
    Ok(elpis_store::zone(&Settings { timezone, ..Settings::default() }))
}

fn restore_point(text: &str, zone: &TimeZone) -> Result<Until> {
    Ok(match text.trim().to_lowercase().as_str() {
        "made" => Until::Made,
        "latest" => Until::Latest,
        _ => {
            let time = parse_time(text, jiff::Timestamp::now().as_second(), zone, Direction::Past);
            Until::Second(
                time.map_err(|why| anyhow!("--until: {why}; use `latest` to restore all archived changes"))?,
            )
        }
    })
}

/// Returns notices about what the restore has paused, with the commands that resume it.
fn pause_notices(paused: Paused) -> Vec<String> {
    let notifications = i64::try_from(paused.notifications).unwrap_or(i64::MAX);
    let hold = RetentionHold { paused: paused.archiving, ..RetentionHold::default() };
    let alerting = RestorePause { heartbeat: paused.heartbeat, notifications }.notice();
    alerting.into_iter().chain(History { hold, ..History::default() }.hold_notice()).collect()
}

/// Archives the most recent changes, which are still in the binary logs if a cluster restores one of its own
/// backups.
async fn catch_up(folder: &Path, from: &Shelf, entry: &mut Entry) -> Result<()> {
    let own = Identity::open(folder)?.place.is_some_and(|place| place.cluster == entry.manifest.uuid);
    if !own || entry.lost || entry.begin().is_none() {
        return Ok(());
    }
    let entries = backup::list(from).await.plain()?.0;
    // Only the newest backup needs this. The archives of older ones are complete.
    let newest =
        entries.iter().find(|one| one.verified.is_some() && one.manifest.uuid == entry.manifest.uuid);
    if newest.is_some_and(|newest| newest.id == entry.id) {
        let (readers, _) = readers(folder).await?;
        match backup::save(folder, entry, &readers, None).await.plain()? {
            backup::Saved::All => {}
            backup::Saved::Behind => {
                bail!("this node's replica has not caught up yet; try again in a moment")
            }
            backup::Saved::Gap(why) => bail!("{why}"),
        }
    }
    Ok(())
}

/// Returns the destination that is configured for scheduled backups.
async fn usual(cluster: &Cluster) -> Result<PathBuf> {
    let settings = cluster.api(Method::GET, SETTINGS, None).await?;
    let folder = settings["backup_folder"].as_str().filter(|folder| !folder.is_empty());
    folder.map(PathBuf::from).context("no backup destination is configured; specify one with --from")
}

/// Opens a backup destination, with the credentials from the options or else those of the node's cluster.
async fn shelf(address: &Path, opens: &cli::Opens, node: Option<&Path>) -> Result<Shelf> {
    let access = match node {
        _ if !Shelf::wants_key(address) => Access::default(),
        Some(node) if opens.is_empty() => backup::access(node).await.plain()?,
        _ => Access {
            endpoint: opens.s3_endpoint.clone().unwrap_or_default(),
            region: opens.s3_region.clone().unwrap_or_default(),
            key: opens.s3_access_key.clone().unwrap_or_default(),
            secret: opens
                .s3_secret_key_file
                .as_deref()
                .map_or(Ok(String::new()), |file| secret::read(Some(file)))?,
            sftp_key: opens.sftp_key_file.as_deref().map_or(Ok(String::new()), text_of)?,
            sftp_host_key: opens.sftp_host_key.clone().unwrap_or_default(),
            outbound: outbound(node).await,
        },
    };
    Shelf::of(address, &access).plain()
}

/// Returns the cluster's certificate authorities and proxy. A restore must also work without a database, so
/// the environment's proxy is used if the cluster has none or cannot be queried.
async fn outbound(node: Option<&Path>) -> OutboundSettings {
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
fn places(cluster: &Cluster, scope: &Scope) -> Result<Vec<(Place, PathBuf)>> {
    let wanted = |place: &Place| scope.on.as_ref().is_none_or(|on| *on == place.name);
    let with_folder = |place: Place| {
        let folder = place.folder.clone().unwrap_or_else(|| PathBuf::from(crate::appliance::STATE));
        (place, folder)
    };
    Ok(cluster.places()?.into_iter().filter(wanted).map(with_folder).collect())
}

/// Returns the selected node, or fails unless exactly one is selected.
fn place(cluster: &Cluster, scope: &Scope) -> Result<(Place, PathBuf)> {
    let mut places = places(cluster, scope)?;
    ensure!(
        places.len() == 1,
        "this cluster has {} nodes on this machine; select one with --on",
        places.len()
    );
    places.pop().context("no node found")
}

/// If run as root, re-executes this command as the owner of the data directory.
///
/// MariaDB's files belong to the node daemon's user, and so must every file created next to them. The key
/// files in `keys` may be readable only by root, so their contents are passed through pipes.
fn as_owner(folder: &Path, keys: &[(&str, Option<&Path>)]) -> Result<()> {
    let owner = fs::metadata(folder).with_context(|| format!("cannot access {}", folder.display()))?;
    if !nix::unistd::geteuid().is_root() || owner.uid() == 0 {
        return Ok(());
    }
    let mut arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let mut held = Vec::new();
    for (option, key) in keys {
        // Standard input is inherited anyway.
        let Some(key) = key.filter(|key| *key != Path::new("-")) else { continue };
        let (from, to) = nix::unistd::pipe()?;
        nix::unistd::fchown(&from, Some(Uid::from_raw(owner.uid())), Some(Gid::from_raw(owner.gid())))?;
        fs::File::from(to).write_all(text_of(key)?.as_bytes())?;
        // Replace the original option with one that refers to the pipe.
        if let Some(at) = arguments.iter().position(|argument| argument == option) {
            arguments.drain(at..at + 2);
        }
        let joined = format!("{option}=");
        arguments.retain(|argument| !argument.as_encoded_bytes().starts_with(joined.as_bytes()));
        arguments.push(format!("{joined}/dev/fd/{}", from.as_fd().as_raw_fd()).into());
        held.push(from);
    }
    let program = std::env::current_exe()?;
    let error = std::process::Command::new(program).args(arguments).uid(owner.uid()).gid(owner.gid()).exec();
    drop(held);
    Err(error).context("cannot switch to the node daemon's user")
}

fn text_of(key: &Path) -> Result<String> {
    let mut text = String::new();
    let file = fs::File::open(key).with_context(|| format!("cannot read the key file {}", key.display()))?;
    file.take(LARGEST)
        .read_to_string(&mut text)
        .with_context(|| format!("{} is not a key file", key.display()))?;
    Ok(text)
}

/// Returns the keys that may decrypt a backup: the operator's key, if given, and the cluster's own.
fn secrets(folder: &Path, key: Option<&Path>) -> Result<Vec<Secret>> {
    let mut secrets = Vec::new();
    if let Some(file) = key {
        let secret = Secret::read(&text_of(file)?);
        secrets.push(secret.with_context(|| {
            format!("{} contains no key: expected a line that starts with AGE-SECRET-KEY-1", file.display())
        })?);
    }
    secrets.extend(Identity::open(folder)?.cluster_key().map(|key| Secret::from_bytes(key.backup())));
    Ok(secrets)
}

async fn key(scope: &Scope, out: Option<PathBuf>, public: Option<String>, replace: bool) -> Result<()> {
    let cluster = Cluster::find(scope)?;
    let settings = cluster.api(Method::GET, SETTINGS, None).await?;
    ensure!(
        replace || settings["backup_key"].as_str().unwrap_or_default().is_empty(),
        "the cluster already has a backup key; use --replace to change it (existing backups will still \
         need the old key)"
    );
    let (recipient, secret) = match public {
        Some(public) => {
            (Recipient::read(&public).context("invalid public key: it must start with age1")?, None)
        }
        None => {
            let secret = Secret::random()?;
            (secret.recipient()?, Some(secret))
        }
    };
    let public = recipient.text();
    // Save the private key first. Whatever fails next, the cluster must never use a public key whose private
    // key is lost.
    if let (Some(secret), Some(file)) = (&secret, &out) {
        let made =
            fs::File::options().create_new(true).write(true).mode(0o600).open(file).and_then(|mut to| {
                writeln!(to, "# Elpis backup decryption key\n# public key: {public}\n{}", secret.text())?;
                to.sync_all()
            });
        made.with_context(|| format!("cannot write the key to {}", file.display()))?;
    }
    let shown = secret.filter(|_| out.is_none()).map(|secret| secret.text());
    if scope.json {
        output::json(&json!({ "public": public, "secret": shown }));
    } else if let Some(secret) = shown {
        output::line(&format!(
            "{secret}\nYou need this key to decrypt the backups if the cluster is lost. It is not \
             stored anywhere: write it down, or save the line above in a file outside the cluster."
        ));
    } else if let Some(file) = &out {
        output::line(&format!(
            "key written to {}; store it separately from the cluster and its backups",
            file.display()
        ));
    }
    let set = cluster.api(Method::PATCH, SETTINGS, Some(&json!({ "backup_key": public }))).await;
    set.context("the key has not been set as the cluster's backup key")?;
    Ok(())
}

async fn now(scope: &Scope, to: &Path, opens: &cli::Opens, no_verify: bool) -> Result<()> {
    let (mut chosen, mut reasons) = (None, Vec::new());
    for (place, folder) in places(&Cluster::find(scope)?, scope)? {
        as_owner(&folder, &opens.files())?;
        match backup::follows(&folder).await {
            // Prefer a replica, to keep load off the primary.
            Ok(follows) if follows || chosen.is_none() => chosen = Some((folder, follows)),
            Ok(_) => {}
            Err(error) => reasons.push(format!("{}: {error}", place.name)),
        }
        if matches!(chosen, Some((_, true))) {
            break;
        }
    }
    let (folder, _) = chosen.with_context(|| reasons.join("; "))?;
    let to = shelf(to, opens, Some(&folder)).await?;
    let entry = back_up(&folder, &to, !no_verify).await?;
    let how = match entry.verified {
        Some(_) => "verified",
        None => "not verified (it does not count as a backup until you run `elpis backup verify`)",
    };
    let text = format!("backup {} of {}, {}, {how}", entry.id, entry.manifest.node, mib(entry.bytes));
    said(scope, &entry, &output::safe(&text));
    Ok(())
}

/// Returns the public keys that backups are encrypted to (the operator's, then the cluster's), and the
/// cluster's private key.
async fn readers(folder: &Path) -> Result<([Recipient; 2], Secret)> {
    let begin = Instant::now();
    let public = loop {
        match backup::recipient(folder).await.plain()? {
            Some(public) => break public,
            None if begin.elapsed() < BEHIND => sleep(LOOK / 5).await,
            None => bail!(
                "there is no key yet to decrypt backups if the cluster is lost; create it once with: \
                 elpis backup key --out FILE"
            ),
        }
    };
    let identity = Identity::open(folder)?;
    let own =
        identity.cluster_key().context("this node is not in a cluster, or its cluster.key is missing")?;
    let own = Secret::from_bytes(own.backup());
    Ok(([public, own.recipient()?], own))
}

/// Backs up the database of the node with the given data directory.
async fn back_up(folder: &Path, to: &Shelf, verify: bool) -> Result<Entry> {
    let (readers, own) = readers(folder).await?;
    let socket = folder.join("run/node.sock");
    let status: Status = elpis_node_api::request(&socket, Method::GET, "/v1/status", None::<&()>).await?;
    let me = status.nodes.iter().find(|node| Some(node.id) == status.node);
    let about = About {
        cluster: status.cluster.clone().unwrap_or_default(),
        uuid: status.uuid.clone().unwrap_or_default(),
        node: me.map_or_else(String::new, |node| node.name.clone()),
        program: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let mut entry = backup::make(folder, to, &about, &readers).await.plain()?;
    if verify {
        let verified = backup::verify(&mut entry, &[own], folder).await.plain();
        verified.with_context(|| {
            format!(
                "backup {} was created, but verification failed, so it does not count as a backup",
                entry.id
            )
        })?;
    }
    Ok(entry)
}

fn mib(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

fn row(entry: &Entry) -> Value {
    json!({
        "id": entry.id,
        "at": entry.manifest.at,
        "bytes": entry.bytes,
        "verified": entry.verified.is_some(),
        "verified_at": entry.verified,
        "until": entry.until(),
        "gap": entry.gap(),
        "cluster": entry.manifest.cluster,
        "node": entry.manifest.node,
    })
}

fn said(scope: &Scope, entry: &Entry, text: &str) {
    if scope.json { output::json(&row(entry)) } else { output::line(text) }
}

async fn list(scope: &Scope, from: &Shelf) -> Result<()> {
    let (entries, damaged) = backup::list(from).await.plain()?;
    damaged.iter().for_each(|text| eprintln!("elpis: {}", output::safe(text)));
    if scope.json {
        output::json(&entries.iter().map(row).collect());
        return Ok(());
    }
    let cells = |entry: &Entry| {
        let verified = entry.verified.map_or_else(|| "no (does not count)".to_owned(), time::show);
        let [cluster, node] = [&entry.manifest.cluster, &entry.manifest.node].map(|text| output::safe(text));
        let gap = if entry.gap() { ", then a gap" } else { "" };
        let until = format!("{}{gap}", time::show(entry.until()));
        vec![
            entry.id.clone(),
            time::show(entry.manifest.at),
            until,
            mib(entry.bytes),
            cluster,
            node,
            verified,
        ]
    };
    let rows: Vec<_> = entries.iter().map(cells).collect();
    output::print(&output::table(
        &["id", "made", "until", "size", "cluster", "node", "verified"],
        &rows,
        "no backups",
    ));
    Ok(())
}

async fn restore(
    cluster: &Cluster,
    scope: &Scope,
    (place, folder): (&Place, &Path),
    entry: &Entry,
    (key, until): (Option<&Path>, Until),
    (force, yes): (bool, bool),
) -> Result<()> {
    let (reached, zone) = (entry.reached(until).plain()?, time_zone(folder).await?);
    let local = match zone_name(&zone) {
        "UTC" => String::new(),
        name => format!("{} in {name}; ", format_time(reached, reached, &zone)),
    };
    let reached = time::show(reached);
    // Read the keys before prompting: a key may come from a pipe, and an invalid one should be reported
    // early.
    let secrets = secrets(folder, key)?;
    let status: Status = serde_json::from_value(cluster.node(Method::GET, "/v1/status", None).await?)?;
    let name = output::safe(status.cluster.as_deref().unwrap_or_default());
    ensure!(
        status.nodes.len() == 1,
        "{name} has more than one node, but a backup can only be restored on a single node; remove the \
         others with `elpis node remove`, and let them join again afterwards"
    );
    let now = backup::present(folder).await.plain()?;
    let some = |count: u64, what: &str| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
    let held = [(now.agents, "agent"), (now.users, "user"), (now.events, "event")];
    let held = held.map(|(count, what)| some(count, what)).join(", ");
    ensure!(
        force || now.is_empty(),
        "{name} has {held}, which would be lost; restore on a new cluster, or add --force"
    );
    let made = time::show(entry.manifest.at);
    let verified = if entry.verified.is_some() { "verified" } else { "never verified" };
    let source = match until {
        Until::Made => format!("{}, {verified}", entry.id),
        _ => format!("{} from {made}, {verified}, plus the changes archived after it", entry.id),
    };
    let text = format!(
        "{name} has {held}, all of which will be lost.\nIts database will be replaced with that of {} \
         as of {reached} ({local}{source}). Later changes will be lost.\nUsers will need the passwords \
         that they had at that time.",
        output::safe(&entry.manifest.cluster),
    );
    if !scope.json {
        output::line(&text);
    }
    ensure!(yes || recover::typed("type yes to continue: ", "--yes")? == "yes", "nothing was changed");
    let paused = backup::restore(entry, &secrets, folder, &now, until).await.plain()?;
    let of = match until {
        Until::Made => format!("{} of {}, created {made}", entry.id, entry.manifest.cluster),
        _ => format!("{} of {}, created {made}, as of {reached}", entry.id, entry.manifest.cluster),
    };
    let ordered = cluster.node(Method::POST, "/v1/database/restore", Some(&json!({ "backup": of }))).await;
    if ordered.is_err() {
        backup::put_down(folder).plain()?;
    }
    let ordered = ordered?;
    recover::leads(cluster, ordered["generation"].as_u64().unwrap_or(0)).await?;
    let begin = Instant::now();
    while !is_open(cluster, place, folder).await {
        ensure!(
            begin.elapsed() < OPENS,
            "the restored database did not become available within {} s; see `elpis cluster status` \
             and the node daemon's log",
            OPENS.as_secs()
        );
        sleep(LOOK).await;
    }
    let notices = pause_notices(paused);
    if scope.json {
        let mut response = row(entry);
        response["notices"] = notices.into();
        output::json(&response);
    } else {
        output::line("backup restored; add other nodes with: elpis cluster add-node");
        notices.iter().for_each(|notice| output::line(notice));
    }
    Ok(())
}

/// Returns whether the database is the primary, the services' accounts exist, and the console has connected
/// with its account.
async fn is_open(cluster: &Cluster, place: &Place, folder: &Path) -> bool {
    let status = cluster.node(Method::GET, "/v1/status", None).await.ok();
    let status = status.and_then(|status| serde_json::from_value::<Status>(status).ok());
    let made = status.and_then(|status| status.database).is_some_and(|database| {
        database.ready && database.accounts.wanted > 0 && database.accounts.made == database.accounts.wanted
    });
    if !made || !matches!(backup::follows(folder).await, Ok(false)) {
        return false;
    }
    let settings = elpis_node_api::request::<Value>(&place.api_socket, Method::GET, SETTINGS, None::<&()>);
    match tokio::time::timeout(OPENS, settings).await {
        // The node daemon's user cannot access the console's socket, so this check is skipped.
        Ok(Err(LinkError::Connect { source, .. })) => source.kind() == ErrorKind::PermissionDenied,
        answer => answer.is_ok_and(|answer| answer.is_ok()),
    }
}
