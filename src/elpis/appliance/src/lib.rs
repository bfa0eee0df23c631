//! `elpis appliance …`: the commands that the appliance's systemd units run. `elpis_appliance` makes the
//! decisions, and this crate executes them.

mod audit;
mod cli;
mod commands;
mod debian_host;
mod grow_disk;
mod image;
mod install;
mod interfaces;
mod join;
mod login;
mod machine;
mod permissions;
mod poller;
mod rollback;
mod screen;
mod screen_lock;
mod settings;
mod setup;
mod ssh;
mod unlock;
mod update;
mod update_requests;
mod usb_config;
mod util;

pub use cli::Appliance;
pub use interfaces::all as interfaces;
pub use machine::Host;
pub use update_requests::ApplianceMachine;

use crate::interfaces::addresses;
use anyhow::{Context, Result, bail};
use elpis_api::certificates::Certificate;
use elpis_appliance::boot_config::{BootConfig, JoinTarget};
use elpis_appliance::encryption::UnlockMethod;
use elpis_appliance::identity::Identity;
use elpis_appliance::install_target::InstallTarget;
use elpis_appliance::settings::Origin;
use elpis_appliance::view::{Health, MachineInfo, headline, is_persistent};
use elpis_client::locate::ClusterClient;
use elpis_client::response::parse;
use elpis_node_api::Method;
use elpis_node_api::cluster_status::Status;
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// Directory of the persistent state: name, keys, Raft log, spool and database.
pub const STATE_DIR: &str = "/var/lib/elpis";
const IDENTITY_FILE: &str = "/var/lib/elpis/identity.json";
/// Persisted boot configuration, written by the status screen and the installer.
const BOOT_CONFIG_FILE: &str = "/var/lib/elpis/answers";
/// Command-line option that passes the update URL to the console.
const UPDATES_OPTION: &str = "--updates";
/// Environment file for the units, generated at every boot.
const ENVIRONMENT_FILE: &str = "/run/elpis-setup/environment";
/// File in which the log forwarder reports its current error.
const LOG_ERROR_FILE: &str = "/run/elpis-log-forwarder/trouble";
const KERNEL_CMDLINE_FILE: &str = "/proc/cmdline";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Uptime in milliseconds after which startup counts as slow. If an IP address is available, it is assigned
/// long before this.
const SLOW_STARTUP_MS: i64 = 60_000;

pub fn main(command: &Appliance) -> ExitCode {
    let result =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Into::into).and_then(
            |runtime| {
                runtime.block_on(async {
                    match command {
                        Appliance::Owners => permissions::run(),
                        Appliance::Stick => usb_config::read(),
                        Appliance::Setup { answers: Some(file) } => debian_host::setup(file).await,
                        Appliance::Setup { answers: None } => setup::run().await,
                        Appliance::Form => join::ensure_cluster(&load_boot_config()?.0).await,
                        Appliance::HandOver => {
                            elpis_client::handover::request(&Path::new(STATE_DIR).join("run/node.sock")).await
                        }
                        Appliance::Join { address, words, confirm } => {
                            println!("{}", join_cluster(address, words, confirm.as_deref()).await?);
                            Ok(())
                        }
                        Appliance::Install { disk, erase, encrypt, passphrase_file } => {
                            let passphrase = passphrase_file
                                .as_ref()
                                .map(|file| elpis_client::secret_input::read_new(file))
                                .transpose()?;
                            let manual_unlock = passphrase.as_ref().map(|_| UnlockMethod::Passphrase);
                            let encrypt = manual_unlock.or(encrypt.then_some(UnlockMethod::Tpm));
                            let target = InstallTarget { disk: disk.clone(), erase: *erase, encrypt };
                            let message = install::request(
                                &ClusterClient::for_system_node(),
                                &target,
                                passphrase.as_deref(),
                            )
                            .await?;
                            println!("{message}");
                            install::follow_progress().await?;
                            if let Some(key) = unlock::displayed_key() {
                                println!("disk recovery key (write it down): {key}");
                            }
                            Ok(())
                        }
                        Appliance::WriteDisk { choice: target } => install::write_disk(target),
                        Appliance::Preinstall { image, public_key, output } => {
                            install::preinstalled::write(image, public_key, output)
                        }
                        Appliance::GrowDisk => grow_disk::grow(),
                        Appliance::OpenDisk => unlock::unlock_at_boot(),
                        Appliance::Unlock { next_boot: true, .. } => {
                            unlock::unbind_until_next_boot().map(|message| println!("{message}"))
                        }
                        Appliance::Unlock { key_file, .. } => {
                            println!(
                                "{}",
                                unlock::request(&elpis_client::secret_input::read(key_file.as_deref())?)?
                            );
                            Ok(())
                        }
                        Appliance::RecoveryKey => unlock::show_recovery_key(|key| println!("{key}")),
                        Appliance::Update => {
                            println!("{}", update::request()?);
                            install::follow_progress().await
                        }
                        Appliance::Rollback { force } => {
                            rollback::check_stored_data(*force).await?;
                            println!("{}", rollback::request(true)?);
                            install::follow_progress().await
                        }
                        Appliance::TurnSlot => rollback::roll_back().await,
                        Appliance::WriteSlot => update::write_from_medium(),
                        Appliance::Obey { orders } => update_requests::execute_request(orders).await,
                        Appliance::ServeManagement => machine::serve_management().await,
                        Appliance::ServeInspection => machine::serve_inspection().await,
                        Appliance::Verdict => update::boot_check().await,
                        Appliance::Address { address } => {
                            println!("{}", settings::set_address(&address.join(" "), Origin::Local).await?);
                            Ok(())
                        }
                        Appliance::Timezone { zone } => {
                            println!("{}", settings::set_timezone(zone).await?);
                            Ok(())
                        }
                        Appliance::Set { changes } => settings::set(changes).await,
                        Appliance::Confirm => settings::confirm().map(|message| println!("{message}")),
                        Appliance::ApplySettings { part } => settings::apply(part).await,
                        Appliance::Certificate => {
                            let response = ClusterClient::for_system_node()
                                .call_api(Method::GET, "/api/v1/certificate", None)
                                .await?;
                            println!("{}", parse::<Certificate>(&response)?.summary.sha256);
                            Ok(())
                        }
                        Appliance::Audit { json } => audit::run(*json),
                        Appliance::FactoryReset { confirm } => {
                            println!(
                                "{}",
                                join::factory_reset(&ClusterClient::for_system_node(), confirm).await?
                            );
                            Ok(())
                        }
                        Appliance::Reset => join::reset(),
                        Appliance::Screen => screen::run().await,
                        Appliance::Shell => login::exec_shell(),
                        Appliance::Ssh { keys } => {
                            println!("{}", ssh::configure(&keys.join(" "))?);
                            Ok(())
                        }
                        Appliance::SshServer => ssh::exec_server(),
                        Appliance::Health => check_health().await,
                    }
                })
            },
        );
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            elpis_client::output::print_error(&format!("elpis: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn load_boot_config() -> Result<(BootConfig, Vec<String>)> {
    let text = fs::read_to_string(KERNEL_CMDLINE_FILE)
        .with_context(|| format!("cannot read {KERNEL_CMDLINE_FILE}"))?;
    let persisted = read_if_exists(BOOT_CONFIG_FILE)?.unwrap_or_default();
    Ok(BootConfig::parse(&format!("{text}\n{persisted}")))
}

/// Reads a text file. Returns `None` only if it is missing.
fn read_if_exists(file: &str) -> Result<Option<String>> {
    elpis_node_api::atomic_file::if_exists(fs::read_to_string(file))
        .with_context(|| format!("cannot read {file}"))
}

/// Creates the parent directory of a file.
fn create_parent_dir(file: &str) -> Result<()> {
    let folder = Path::new(file).parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))
}

/// Returns a variable from the environment file that the units were started with.
fn unit_env_var(name: &str) -> Option<String> {
    let text = fs::read_to_string(ENVIRONMENT_FILE).ok()?;
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    lines.find_map(|(key, value)| (key == name).then(|| value.to_owned()))
}

/// Returns the IP address that the units were started with, or `None` before setup has finished.
fn startup_address() -> Option<IpAddr> {
    unit_env_var("ELPIS_ADDRESS")?.parse().ok()
}

/// Returns whether systemd units run this machine's node, either on an appliance or from the Debian package.
pub fn is_systemd_managed() -> bool {
    Path::new(ENVIRONMENT_FILE).exists()
}

/// Joins another cluster, abandoning this machine's single-node cluster if it has one.
pub async fn join_cluster(address: &str, words: &[String], confirm: Option<&str>) -> Result<String> {
    let join = JoinTarget { address: address.to_owned(), code: words.join(" ") };
    join::request(&ClusterClient::for_system_node(), &join, confirm).await
}

/// Returns the configured URL for update images.
pub fn update_url() -> Option<String> {
    let option = unit_env_var("ELPIS_UPDATES")?;
    Some(option.strip_prefix(UPDATES_OPTION)?.trim().to_owned())
}

/// Returns the address that the units were started with, or the current one if DHCP has since assigned
/// another.
fn current_address() -> Option<IpAddr> {
    let initial = startup_address()?;
    let assigned = addresses();
    let replacement = assigned.iter().copied().find(|ip| ip.is_ipv4() == initial.is_ipv4());
    Some(replacement.filter(|_| !assigned.contains(&initial)).unwrap_or(initial))
}

async fn check_health() -> Result<()> {
    let node = ClusterClient::for_system_node();
    let (info, status) = (local_info(), fetch_status(&node).await);
    let (health, text) = headline(&info, status.as_ref());
    if matches!(health, Health::Failed | Health::Starting) {
        bail!("{text}");
    }
    let is_witness =
        status.as_ref().and_then(elpis_appliance::view::local_node).is_some_and(|local| local.witness);
    if !is_witness && info.poller.is_none() {
        node.call_api(Method::GET, "/api/v1/agents", None).await.context("cannot query the console")?;
    }
    println!("{text}");
    Ok(())
}

async fn fetch_status(node: &ClusterClient) -> Option<Status> {
    node.status().await.ok()
}

fn local_info() -> MachineInfo {
    let name = Identity::read(Path::new(IDENTITY_FILE)).map(|identity| identity.name);
    let mounts = fs::read_to_string("/proc/mounts").unwrap_or_default();
    let audit = audit::last_result();
    let address = current_address().map(|address| address.to_string());
    let password = fs::read_to_string(Path::new(STATE_DIR).join("console/admin.password")).ok();
    let state = Path::new(STATE_DIR);
    let custom_cert = state.join("certificate").join(elpis_tls::custom_cert::FILE_NAME);
    let certificate = elpis_tls::read_cert_info(&state.join("console/console.crt"), &custom_cert);
    let config = load_boot_config().map(|(config, _)| config).unwrap_or_default();
    MachineInfo {
        version: update::version().unwrap_or_else(|_| env!("CARGO_PKG_VERSION").to_owned()),
        name,
        has_external_database: config.has_external_database && config.join.is_none(),
        is_witness: config.is_witness(),
        poller: poller::link(),
        // Only query systemd if startup is slow.
        failed_unit: if address.is_none() && elpis_node_api::boottime_ms() > SLOW_STARTUP_MS {
            util::failed_unit()
        } else {
            None
        },
        address,
        live: !install::is_installed(),
        // Without the state partition, all earlier data is missing and no service may start.
        state_missing: install::is_installed()
            && !is_persistent(&mounts, Path::new(STATE_DIR))
            && !unlock::is_mounting(),
        locked: unlock::locked(),
        recovery_key: unlock::displayed_key(),
        recovery_unseen: unlock::has_unseen_recovery_key(),
        audit: audit.clone().filter(|(passed, _)| *passed).map(|(_, summary)| summary),
        operation: util::progress().map(|progress| (progress.operation.label(), progress.summary())),
        password: password.map(|text| text.trim().to_owned()),
        certificate: certificate.as_ref().map(|local_info| local_info.sha256.clone()),
        code: None,
        ssh_fingerprint: ssh::fingerprint(),
        problems: load_boot_config()
            .map_or_else(|e| vec![format!("{e:#}")], |(_, errors)| errors)
            .into_iter()
            .chain(usb_config::config_errors())
            .chain(setup::network_problem(&config.network))
            .chain(settings::state().map(|trial| trial.to_string()))
            .chain(poller::problem(&config))
            .chain(join::last_error())
            .chain(update::fallback_message())
            .chain(grow_disk::last_error())
            .chain(
                certificate
                    .as_ref()
                    .and_then(|local_info| local_info.expiry_warning(jiff::Timestamp::now().as_second())),
            )
            .chain(fs::read_to_string(LOG_ERROR_FILE).ok())
            .chain(audit.iter().filter(|(passed, _)| !passed).map(|(_, summary)| format!("audit: {summary}")))
            .collect(),
    }
}
