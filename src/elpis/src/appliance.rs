//! `elpis appliance …`: the commands that the appliance's systemd units run. `elpis_appliance` makes the
//! decisions, and this module executes them.

mod audit;
mod commands;
mod debian_host;
mod image;
mod install;
mod join;
mod login;
pub(crate) mod machine;
mod permissions;
mod rollback;
mod screen;
mod ssh;
mod unlock;
mod update;
mod usb_config;
mod util;

use crate::cli::Appliance;
use crate::commands::secret;
use crate::interfaces::{addresses, first_wired, main_address};
use crate::locate::Cluster;
use anyhow::{Context, Result, bail};
use elpis_appliance::boot_config::{Address, Answers, Join, time_sources};
use elpis_appliance::encryption::Unlock;
use elpis_appliance::identity::Identity;
use elpis_appliance::install_target::Choice;
use elpis_appliance::keybindings::network_of;
use elpis_appliance::view::{Facts, Level, headline, is_kept};
use elpis_cluster::daemon::Status;
use elpis_node_api::Method;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Directory of the persistent state: name, keys, Raft log, spool and database.
pub(crate) const STATE: &str = "/var/lib/elpis";
const IDENTITY: &str = "/var/lib/elpis/identity.json";
/// Persisted boot configuration, written by the status screen and the installer.
const ANSWERS: &str = "/var/lib/elpis/answers";
/// Command-line option that passes the update URL to the console.
const UPDATES: &str = "--updates";
/// Environment file for the units, generated at every boot.
const ENVIRONMENT: &str = "/run/elpis-setup/environment";
/// chrony's sources file, generated at every boot.
const TIME: &str = "/run/elpis-setup/time/elpis.sources";
/// Environment file with the log server for `elpis-log-forwarder`, generated at every boot. The unit does not
/// start without it.
const LOG_SERVER: &str = "/run/elpis-setup/log-server";
/// File in which the log forwarder reports its current error.
const LOG_TROUBLE: &str = "/run/elpis-log-forwarder/trouble";
/// Directory for network configuration that lasts until the next boot.
const NETWORKS: &str = "/run/systemd/network";
const COMMAND_LINE: &str = "/proc/cmdline";
const LOOK: Duration = Duration::from_millis(500);
/// Time within which a removed IP address disappears from its interface.
const GOES: Duration = Duration::from_secs(10);
/// Uptime in milliseconds after which startup counts as slow. If an IP address is available, it is assigned
/// long before this.
const LONG_MS: i64 = 60_000;

pub(crate) fn main(order: &Appliance) -> ExitCode {
    let done = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Into::into)
        .and_then(|runtime| {
            runtime.block_on(async {
                match order {
                    Appliance::Owners => permissions::run(),
                    Appliance::Stick => usb_config::read(),
                    Appliance::Setup { answers: Some(file) } => debian_host::setup(file).await,
                    Appliance::Setup { answers: None } => setup().await,
                    Appliance::Form => join::form(&answers()?.0).await,
                    Appliance::Join { address, words, confirm } => {
                        println!("{}", join_cluster(address, words, confirm.as_deref()).await?);
                        Ok(())
                    }
                    Appliance::Install { disk, erase, encrypt, passphrase_file } => {
                        let passphrase =
                            passphrase_file.as_ref().map(|file| secret::chosen(file)).transpose()?;
                        let by_hand = passphrase.as_ref().map(|_| Unlock::Passphrase);
                        let encrypt = by_hand.or(encrypt.then_some(Unlock::Tpm));
                        let choice = Choice { disk: disk.clone(), erase: *erase, encrypt };
                        let ordered =
                            install::order(&Cluster::of_machine(), &choice, passphrase.as_deref()).await?;
                        println!("{ordered}");
                        install::follow().await?;
                        if let Some(key) = unlock::shown() {
                            println!("disk recovery key (write it down): {key}");
                        }
                        Ok(())
                    }
                    Appliance::WriteDisk { choice } => install::write_disk(choice),
                    Appliance::OpenDisk => unlock::open(),
                    Appliance::Unlock { key_file } => {
                        println!("{}", unlock::order(&secret::read(key_file.as_deref())?)?);
                        Ok(())
                    }
                    Appliance::RecoveryKey => unlock::show_recovery_key(|key| println!("{key}")),
                    Appliance::Update => {
                        println!("{}", update::order()?);
                        install::follow().await
                    }
                    Appliance::Previous => {
                        println!("{}", rollback::order()?);
                        install::follow().await
                    }
                    Appliance::TurnSlot => rollback::turn(),
                    Appliance::WriteSlot => update::write(),
                    Appliance::Obey { orders } => machine::obey(orders).await,
                    Appliance::Verdict => update::verdict().await,
                    Appliance::Address { address } => {
                        let options = network_of(&address.join(" ")).map_err(anyhow::Error::msg)?;
                        println!("{}", join::move_to(&Cluster::of_machine(), &options).await?);
                        Ok(())
                    }
                    Appliance::Timezone { zone } => {
                        println!("{}", join::set_zone(&Cluster::of_machine(), zone).await?);
                        Ok(())
                    }
                    Appliance::Certificate => {
                        let said =
                            Cluster::of_machine().api(Method::GET, "/api/v1/certificate", None).await?;
                        println!("{}", said["sha256"].as_str().unwrap_or_default());
                        Ok(())
                    }
                    Appliance::Audit { json } => audit::run(*json),
                    Appliance::FactoryReset { confirm } => {
                        println!("{}", join::start_anew(&Cluster::of_machine(), confirm).await?);
                        Ok(())
                    }
                    Appliance::Reset => join::reset(),
                    Appliance::Screen => screen::run().await,
                    Appliance::Shell => login::shell(),
                    Appliance::Ssh { keys } => {
                        println!("{}", ssh::order(&keys.join(" "))?);
                        Ok(())
                    }
                    Appliance::SshServer => ssh::serve(),
                    Appliance::Health => health().await,
                }
            })
        });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("elpis: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn answers() -> Result<(Answers, Vec<String>)> {
    let mut text = fs::read_to_string(COMMAND_LINE).with_context(|| format!("cannot read {COMMAND_LINE}"))?;
    match fs::read_to_string(ANSWERS) {
        Ok(later) => text = format!("{text}\n{later}"),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).with_context(|| format!("cannot read {ANSWERS}")),
    }
    Ok(Answers::parse(&text))
}

/// Sets up the node name and then the IP address. All other units need both.
async fn setup() -> Result<()> {
    make_folder(ENVIRONMENT)?;
    usb_config::take();
    let (first, wrong) = answers()?;
    for text in wrong {
        eprintln!("elpis: boot configuration: {text}");
    }
    let before = started_at();
    // Remove the file of an earlier run, so that the screen shows that there is no IP address yet.
    let _ = fs::remove_file(ENVIRONMENT);
    let identity = Identity::read_or_make(Path::new(IDENTITY), first.name.as_deref())?;
    nix::unistd::sethostname(&identity.name).context("cannot set the hostname")?;
    // The install target is not persisted, so read it from the USB drive.
    let install = first.install.or_else(usb_config::install);
    if let Some(choice) = install.filter(|_| !install::is_installed()) {
        return install::answered(&choice).await;
    }
    if let Err(error) = commands::provide() {
        eprintln!("elpis: alert commands are unavailable: {error:#}");
    }
    make_folder(TIME)?;
    fs::write(TIME, time_sources(&first.ntp)).with_context(|| format!("cannot write {TIME}"))?;
    match &first.logs {
        Some(server) => fs::write(LOG_SERVER, format!("ELPIS_LOG_SERVER={server}\n")),
        None => fs::remove_file(LOG_SERVER).or_else(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        }),
    }
    .with_context(|| format!("cannot write {LOG_SERVER}"))?;
    let mut set = None;
    // A removed IP address lingers for a moment.
    let (mut old, mut until) = (None, Instant::now());
    let (address, answers) = loop {
        // Reload on every iteration: the user may enter an address while DHCP provides none.
        let answers = answers()?.0;
        if set != Some(answers.address) {
            if set_address(answers.address.as_ref())? {
                (old, until) = (before, Instant::now() + GOES);
            }
            set = Some(answers.address);
        }
        let wanted = answers.address.map(|wanted| wanted.ip);
        let found = match wanted {
            Some(wanted) => addresses().contains(&wanted).then_some(wanted),
            None => main_address().filter(|ip| Some(*ip) != old || Instant::now() > until),
        };
        match found {
            Some(found) => break (found, answers),
            None => sleep(LOOK).await,
        }
    };
    write_environment(&identity.name, address, answers.address.is_none(), &answers)?;
    println!("{} at {address}", identity.name);
    Ok(())
}

/// Creates the parent directory of a file.
fn make_folder(file: &str) -> Result<()> {
    let folder = Path::new(file).parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))
}

/// Writes the environment file for the units. `follow` means that the address was not set explicitly and may
/// change later.
fn write_environment(name: &str, address: Ipv4Addr, follow: bool, answers: &Answers) -> Result<()> {
    make_folder(ENVIRONMENT)?;
    let option =
        |name: &str, value: Option<&String>| value.map(|value| format!("{name} {value}")).unwrap_or_default();
    let plain = option("--plain-from", answers.plain.as_ref());
    let updates = option(UPDATES, answers.updates.as_ref());
    let follow = if follow { "--follow-address" } else { "" };
    let zone = answers.timezone.as_ref().map(|zone| format!("TZ={zone}\n")).unwrap_or_default();
    let text = format!(
        "ELPIS_NAME={name}\nELPIS_ADDRESS={address}\nELPIS_FOLLOW={follow}\nELPIS_PLAIN={plain}\nELPIS_UPDATES={updates}\n{zone}"
    );
    fs::write(ENVIRONMENT, text).with_context(|| format!("cannot write {ENVIRONMENT}"))
}

/// Configures the network with a static address, or with DHCP if there is none. Returns whether the network
/// configuration was changed.
fn set_address(wanted: Option<&Address>) -> Result<bool> {
    let path = Path::new(NETWORKS).join("40-answered.network");
    match wanted {
        Some(wanted) => {
            let card = first_wired().context("no wired network interface found")?;
            fs::create_dir_all(NETWORKS).with_context(|| format!("cannot create {NETWORKS}"))?;
            fs::write(&path, wanted.network_file(&card))
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        None if path.exists() => {
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        }
        None => return Ok(false),
    }
    join::systemctl(&["restart", "systemd-networkd"])?;
    Ok(true)
}

/// Returns a variable from the environment file that the units were started with.
fn started_with(name: &str) -> Option<String> {
    let text = fs::read_to_string(ENVIRONMENT).ok()?;
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    lines.find_map(|(key, value)| (key == name).then(|| value.to_owned()))
}

/// Returns the IP address that the units were started with, or `None` before setup has finished.
fn started_at() -> Option<Ipv4Addr> {
    started_with("ELPIS_ADDRESS")?.parse().ok()
}

/// Returns whether systemd units run this machine's node, either on an appliance or from the Debian package.
pub(crate) fn runs_here() -> bool {
    Path::new(ENVIRONMENT).exists()
}

/// Joins another cluster, abandoning this machine's single-node cluster if it has one.
pub(crate) async fn join_cluster(address: &str, words: &[String], confirm: Option<&str>) -> Result<String> {
    let join = Join { address: address.to_owned(), words: words.join(" ") };
    join::order(&Cluster::of_machine(), &join, confirm).await
}

/// Returns the configured URL for update images.
pub(crate) fn updates() -> Option<String> {
    let place = started_with("ELPIS_UPDATES")?;
    Some(place.strip_prefix(UPDATES)?.trim().to_owned())
}

/// Returns the address that the units were started with, or the current one if DHCP has since assigned
/// another.
fn own_address() -> Option<Ipv4Addr> {
    let started_at = started_at()?;
    let stays = addresses().contains(&started_at);
    Some(if stays { started_at } else { main_address().unwrap_or(started_at) })
}

async fn health() -> Result<()> {
    let node = Cluster::of_machine();
    let (facts, seen) = (facts(), status(&node).await);
    let (level, text) = headline(&facts, seen.as_ref());
    if matches!(level, Level::Bad | Level::Starting) {
        bail!("{text}");
    }
    node.api(Method::GET, "/api/v1/agents", None).await.context("cannot query the console")?;
    println!("{text}");
    Ok(())
}

async fn status(node: &Cluster) -> Option<Status> {
    let seen = node.node(Method::GET, "/v1/status", None).await.ok()?;
    serde_json::from_value(seen).ok()
}

fn facts() -> Facts {
    let name = Identity::read(Path::new(IDENTITY)).map(|identity| identity.name);
    let mounts = fs::read_to_string("/proc/mounts").unwrap_or_default();
    let audit = audit::last();
    let address = own_address().map(|address| address.to_string());
    let password = fs::read_to_string(Path::new(STATE).join("console/admin.password")).ok();
    let state = Path::new(STATE);
    let given = state.join("certificate").join(elpis_tls::custom_cert::FILE);
    let certificate = elpis_tls::seen(&state.join("console/console.crt"), &given);
    Facts {
        version: update::version().unwrap_or_else(|_| env!("CARGO_PKG_VERSION").to_owned()),
        name,
        // Only query systemd if startup is slow.
        failed: if address.is_none() && elpis_node_api::boottime_ms() > LONG_MS {
            util::failed_unit()
        } else {
            None
        },
        address,
        live: !install::is_installed(),
        // Without the state partition, all earlier data is missing and no service may start.
        state_missing: install::is_installed()
            && !is_kept(&mounts, Path::new(STATE))
            && !unlock::mounts_soon(),
        locked: unlock::locked(),
        recovery_key: unlock::shown(),
        recovery_unseen: unlock::is_unseen(),
        audit: audit.clone().filter(|(passed, _)| *passed).map(|(_, found)| found),
        work: util::progress().map(|progress| (progress.work.label(), progress.line())),
        password: password.map(|text| text.trim().to_owned()),
        certificate: certificate.as_ref().map(|facts| facts.sha256.clone()),
        words: None,
        ssh: ssh::fingerprint(),
        problems: answers()
            .map_or_else(|e| vec![format!("{e:#}")], |(_, wrong)| wrong)
            .into_iter()
            .chain(usb_config::mistakes())
            .chain(join::failed())
            .chain(update::fell_back())
            .chain(certificate.as_ref().and_then(|facts| facts.ends_soon(jiff::Timestamp::now().as_second())))
            .chain(fs::read_to_string(LOG_TROUBLE).ok())
            .chain(audit.iter().filter(|(passed, _)| !passed).map(|(_, found)| format!("audit: {found}")))
            .collect(),
    }
}
