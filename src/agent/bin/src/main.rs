//! `elpis-agent`: runs the modules of its configuration and sends the reports to the cluster over HTTPS or Tentacle.
//!
//! It uses threads and blocking I/O instead of an async runtime, to stay small, and it listens on no port.
#![forbid(unsafe_code)]

mod check;
mod clock_check;
mod config_file;
mod control;
mod delivery;
mod enroll;
mod enrollment;
#[cfg(unix)]
mod files;
mod identity;
mod log;
#[cfg(unix)]
mod process;
mod remote;
mod run;
#[cfg(unix)]
mod services;
mod state_file;
mod takeover;
mod update;
#[cfg(windows)]
mod windows;

use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;
#[cfg(windows)]
use windows::{files, process, services};

/// Monitors this machine and reports to an Elpis cluster.
#[derive(Debug, Parser)]
#[command(name = "elpis-agent", version, after_help = "Exit codes: 0 success; 1 failure; 2 usage error.")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the modules and send their reports until stopped. On Linux, SIGHUP reloads the configuration
    Run {
        #[command(flatten)]
        paths: Paths,
        /// Run one cycle and exit. Exits with 1 if the report could not be delivered
        #[arg(long)]
        once: bool,
        /// Print the reports instead of sending them, and leave the state directory unchanged
        #[arg(long)]
        print: bool,
    },
    /// Explain the configuration, and test name resolution, connection, certificate and clock. Sends no report
    Check {
        #[command(flatten)]
        paths: Paths,
        /// Port of the console, whose clock is compared with this machine's [default: 443 for a remote server on the
        /// standard Tentacle port]
        #[arg(long, value_name = "PORT")]
        console_port: Option<u16>,
    },
    /// Register this machine with a cluster, using the values from the console's page Setup > Agent deployment
    Enroll {
        #[command(flatten)]
        options: enroll::Options,
        #[command(flatten)]
        paths: Paths,
    },
    /// Enroll this machine and start the service. Takes over a Pandora FMS agent, and stops it once the first report is stored
    Setup {
        #[command(flatten)]
        enrollment: enroll::Options,
        #[command(flatten)]
        options: takeover::TakeoverOptions,
        #[command(flatten)]
        paths: Paths,
    },
    /// Undo a takeover: stop this agent, withdraw its enrollment, and start the Pandora FMS agent again
    HandBack {
        #[command(flatten)]
        paths: Paths,
    },
    /// Install, control or remove the Windows service
    #[cfg(windows)]
    #[command(subcommand)]
    Service(windows::ServiceCommand),
}

#[derive(Args, Debug)]
struct Paths {
    /// Configuration file [default: /etc/elpis-agent/agent.conf, or else /etc/pandora/pandora_agent.conf]
    #[arg(long, value_name = "FILE")]
    #[cfg_attr(windows, arg(help = r"Configuration file [default: %ProgramData%\Elpis Agent\agent.conf]"))]
    config: Option<PathBuf>,
    /// Directory for the enrollment, the remote configuration, buffered reports and positions in log files
    #[arg(long, value_name = "DIR", env = "STATE_DIRECTORY", default_value_os_t = files::default_state_dir())]
    state_dir: PathBuf,
}

fn main() -> ExitCode {
    elpis_panics::install_hook();
    let result = match Cli::parse().command {
        Command::Run { paths, once, print } => run::run(&paths, once, print),
        Command::Check { paths, console_port } => check::check(&paths, console_port),
        Command::Enroll { options, paths } => enroll::run(&options, &paths),
        Command::Setup { enrollment, options, paths } => {
            takeover::setup(enrollment, &options, &paths).map(|()| ExitCode::SUCCESS)
        }
        Command::HandBack { paths } => takeover::hand_back(&paths).map(|()| ExitCode::SUCCESS),
        #[cfg(windows)]
        Command::Service(command) => windows::service_command(command),
    };
    result.unwrap_or_else(|error| {
        log::error(format!("{error:#}"));
        ExitCode::FAILURE
    })
}
