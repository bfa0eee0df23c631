//! `elpis-agent setup` and `hand-back`: starts the service, in the place of a Pandora FMS ("stock") agent if there is one.
//!
//! The stock agent's files are never changed, and it runs until the cluster has stored a report from the service. The
//! cluster refuses its reports from the enrollment on, so a failed takeover withdraws the enrollment.

mod cluster;
mod convert;
mod home;
mod stock;

pub(crate) use cluster::{settled_status, wait_for_report};
pub(crate) use home::{interruption, is_pending};

use crate::config_file::ConfigFile;
use crate::enroll::{self, SERVICE_USER};
use crate::enrollment::{CHECK_IN_FILE, EnrollmentFile};
use crate::{Paths, files, log, remote, services, state_file};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use home::{Home, Record};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;
use stock::StockAgent;

const MAX_WAIT_S: u64 = 600;
const STILL_ENROLLED: &str = "the cluster refuses the Pandora FMS agent's reports until you run `elpis agent identity delete` for its name";

#[derive(Args, Debug)]
pub(crate) struct TakeoverOptions {
    /// The Pandora FMS agent's pandora_agent.conf, if it is not in the usual place or this agent is already enrolled
    #[arg(long, value_name = "FILE")]
    pandora_config: Option<PathBuf>,
    /// Leave a Pandora FMS agent alone, and run beside it
    #[arg(long, conflicts_with_all = ["pandora_config", "user", "force"])]
    no_takeover: bool,
    /// The service's account after a takeover; elpis-agent has no privileges [default: that of the Pandora FMS agent]
    #[arg(long)]
    user: Option<String>,
    /// Take over even if some of the Pandora FMS agent's modules or functions are lost
    #[arg(long)]
    force: bool,
    /// How long a takeover waits for the first report to be stored
    #[arg(long, value_name = "SECONDS", default_value_t = 180, value_parser = clap::value_parser!(u64).range(1..=MAX_WAIT_S))]
    wait: u64,
}

fn say(text: &str) {
    // A closed terminal must not interrupt a takeover.
    let _ = writeln!(io::stdout(), "{}", log::single_line(text));
}

fn own_config(paths: &Paths) -> PathBuf {
    paths.config.clone().unwrap_or_else(|| files::default_config_files().swap_remove(0))
}

/// Whether this agent has a configuration or a name of its own, which a takeover would destroy.
fn is_in_use(paths: &Paths, name: Option<&str>) -> Result<bool> {
    let config = ConfigFile::load(Some(&own_config(paths)))?.config;
    let enrolled_as = EnrollmentFile::read(&paths.state_dir)?.map(|file| file.registration.name);
    Ok(!config.modules.is_empty()
        || !config.delivery.primary.has_default_hosts
        || config.identity.name_command.is_some()
        || enrolled_as.or(config.identity.name).is_some_and(|own| Some(own.as_str()) != name))
}

/// Returns the name of this machine's stock agent, if the service has none of its own.
pub(crate) fn name_to_continue(paths: &Paths) -> Option<String> {
    let path = services::stock_config().filter(|_| paths.config.is_none() && own_config(paths).exists())?;
    let find = || -> Result<Option<String>> {
        let name = stock::name(&ConfigFile::load(Some(&path))?)?;
        Ok((!is_in_use(paths, Some(&name))?).then_some(name))
    };
    find()
        .inspect_err(|error| log::warn(format!("the Pandora FMS agent's name is unknown: {error:#}")))
        .ok()
        .flatten()
}

/// Returns the stock agent to take over, or fails if it cannot be replaced. Changes nothing.
fn find_stock(name: Option<String>, options: &TakeoverOptions, paths: &Paths) -> Result<Option<StockAgent>> {
    let Some(path) = options.pandora_config.clone().or_else(services::stock_config) else { return Ok(None) };
    let file = ConfigFile::load(Some(&path))?;
    let name = name.map_or_else(|| stock::name(&file), Ok);
    if is_in_use(paths, name.as_deref().ok())? {
        say(
            "The Pandora FMS agent is left alone, because this agent already has its own name or configuration.",
        );
        return Ok(None);
    }
    StockAgent::examine(file, name?, options).map(Some)
}

pub(crate) fn setup(mut enrollment: enroll::Options, options: &TakeoverOptions, paths: &Paths) -> Result<()> {
    let home = Home::of(&own_config(paths))?;
    let mut record = home.record()?;
    let mut keeps_enrollment = EnrollmentFile::read(&paths.state_dir)?.is_some();
    if let Some(interrupted) = record.take_if(|_| is_pending(&home.dir)) {
        say("Undoing a takeover that was interrupted.");
        restore(&home, &interrupted)?;
        unenroll(paths).unwrap_or_else(|error| log::warn(format!("{error:#}")));
        keeps_enrollment = false;
    }
    let mut may_take_over = record.is_none() && !options.no_takeover;
    // Running the installer again updates an agent, and must not give it other modules or more privileges.
    if may_take_over && keeps_enrollment && options.pandora_config.is_none() && !home.has_undone_takeover() {
        may_take_over = false;
        if let Some(path) = services::stock_config() {
            say(&format!(
                "The Pandora FMS agent is left alone, because this agent is already enrolled. To take it over, add: \
                 --pandora-config \"{}\"",
                path.display()
            ));
        }
    }
    if may_take_over
        && let Some(stock) = find_stock(enrollment.name.clone(), options, paths).context(
            "the Pandora FMS agent is not taken over, and stays as it is (--no-takeover installs beside it)",
        )?
    {
        enrollment.name = Some(stock.name.clone());
        home.begin(&stock.record)?;
        return take_over(&stock, &home, &enrollment, Duration::from_secs(options.wait), paths).or_else(|error| {
            log::error(format!("{error:#}"));
            roll_back(&home, &stock.record, keeps_enrollment, paths)?;
            bail!("the takeover was undone, and the Pandora FMS agent is as it was; fix the error above, and try again")
        });
    }
    enroll::enroll(&enrollment, paths)?;
    if services::is_available() {
        services::restart()?;
        say("The agent is running. Its data will appear in the console within seconds.");
    } else {
        say(
            "systemd is not running. Have your init system start this as the user elpis-agent: elpis-agent run",
        );
    }
    Ok(())
}

fn take_over(
    stock: &StockAgent,
    home: &Home,
    enrollment: &enroll::Options,
    wait: Duration,
    paths: &Paths,
) -> Result<()> {
    let Record { stock_home, service, account } = &stock.record;
    say(&format!("Taking over the Pandora FMS agent {} in {}.", stock.name, stock_home.display()));
    services::stop()?;
    // The service's former account could have written these, and thereby choose the commands of the new one.
    remote::discard(&paths.state_dir)
        .and_then(|()| state_file::remove(&paths.state_dir.join(CHECK_IN_FILE)))
        .with_context(|| format!("cannot clean up {}", paths.state_dir.display()))?;
    home.write_config(&stock.text)?;
    home.copy_plugins(&stock.record)?;
    services::set_account(&home.dir, account)?;
    enroll::enroll(enrollment, paths)?;
    let before = settled_status(|| cluster::status(paths))?;
    ensure!(!before.is_disabled, "the agent is disabled in Elpis, so no report would be stored; enable it");
    say(&match &before.group {
        Some(group) => format!("The agent and its history continue in the group {group}."),
        None => "The cluster has no agent of this name yet, and creates it in the token's group.".to_owned(),
    });
    services::enable()?;
    services::restart()?;
    say("Waiting for the first report to be stored.");
    wait_for_report(|| cluster::status(paths), before.time, wait)?;
    service.disable(stock_home).context("cannot stop the Pandora FMS agent")?;
    services::stop()?;
    // A plugin may keep its position in a file beside itself.
    home.copy_plugins(&stock.record)?;
    home.finish()?;
    services::restart()?;
    say(
        "The first report is stored. The Pandora FMS agent is stopped and disabled, and reports to no server any more.",
    );
    if account == SERVICE_USER {
        say(
            "The service has no privileges. Give it the plugins' position files, and check the modules' values.",
        );
    } else {
        say(&format!(
            "The service now runs as {account} and without a sandbox. \"Replace a Pandora FMS agent\" in the manual \
             explains how to restrict it."
        ));
        if stock.allows_remote {
            say(&format!(
                "Because of `remote_config 1`, whoever may configure this agent in the console can run commands as {account}."
            ));
        }
    }
    say("The module \"Agent errors\" lists any module that fails. To go back, run: elpis-agent hand-back");
    Ok(())
}

/// Returns the machine to its state before the takeover, apart from the enrollment.
fn restore(home: &Home, record: &Record) -> Result<()> {
    // Monitoring must resume even if this agent does not stop.
    let stopped = services::stop();
    record.service.restore(&record.stock_home).context("cannot start the Pandora FMS agent")?;
    stopped?;
    if record.account != SERVICE_USER {
        services::reset_account(&home.dir)?;
    }
    home.restore()
}

fn roll_back(home: &Home, record: &Record, keeps_enrollment: bool, paths: &Paths) -> Result<()> {
    let restored = restore(home, record).context("cannot undo the takeover; run `elpis-agent hand-back`");
    if keeps_enrollment {
        return restored.and_then(|()| services::restart());
    }
    restored.and(unenroll(paths))
}

/// If this fails, the keys remain, so that the next attempt can use the same identity.
fn unenroll(paths: &Paths) -> Result<()> {
    cluster::withdraw(paths).context(STILL_ENROLLED)?;
    EnrollmentFile::remove(&paths.state_dir)
}

pub(crate) fn hand_back(paths: &Paths) -> Result<()> {
    let home = Home::of(&own_config(paths))?;
    let record = home
        .record()?
        .context("this agent has not taken over a Pandora FMS agent, so there is nothing to undo")?;
    ensure!(
        record.stock_home.exists(),
        "{} no longer exists; install the Pandora FMS agent again first",
        record.stock_home.display()
    );
    restore(&home, &record)?;
    // The way back must not depend on the cluster.
    let withdrawn = cluster::withdraw(paths).context(STILL_ENROLLED);
    EnrollmentFile::remove(&paths.state_dir)?;
    say("This agent is stopped, and the Pandora FMS agent is as it was before the takeover.");
    withdrawn
}
