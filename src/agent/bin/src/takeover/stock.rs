//! Examines a stock agent, and decides whether it can be replaced.

use super::TakeoverOptions;
use super::convert::{Converted, convert};
use super::home::Record;
use crate::config_file::{self, ConfigFile};
use crate::services::{self, StockService};
use crate::{identity, log};
use anyhow::{Context, Result, bail, ensure};
use elpis_agent_config::Severity;
use elpis_agent_system::host;

/// A stock agent that can be taken over.
pub(super) struct StockAgent {
    pub(super) name: String,
    /// Its configuration, converted for this agent.
    pub(super) text: String,
    pub(super) allows_remote: bool,
    pub(super) record: Record,
}

/// Returns the name under which a stock agent reports. It writes a generated name into its file at its first run.
pub(super) fn name(file: &ConfigFile) -> Result<String> {
    let identity = &file.config.identity;
    match (&identity.name, identity.name_command.as_deref()) {
        (Some(name), _) => Ok(name.trim_matches('"').to_owned()),
        (None, None | Some(identity::RANDOM)) => {
            host::name().context("cannot read the host name; pass --name")
        }
        // The command is not run, because this process may have more privileges than the stock agent.
        (None, Some(_)) => bail!("its name comes from agent_name_cmd; pass that name with --name"),
    }
}

impl StockAgent {
    /// Logs what will differ, and fails if monitoring would be lost.
    pub(super) fn examine(file: ConfigFile, name: String, options: &TakeoverOptions) -> Result<StockAgent> {
        ensure!(
            services::is_available(),
            "systemd is not running; follow the manual's steps for other init systems"
        );
        ensure!(
            !file.config.runtime.standby,
            "it has `standby 1`, so no report would be sent; remove that line"
        );
        let service = StockService::find(&file.home)?;
        let account = services::choose_account(options.user.clone(), &file)?;
        let Converted { text, mut losses, mut notes } = convert(&file.text, &name, &file.home);
        let converted = config_file::parse(&text, "", &file.home);
        let allows_remote = converted.runtime.remote_config == Some(true);
        for diagnostic in converted.diagnostics {
            let list = if diagnostic.severity == Severity::Error { &mut losses } else { &mut notes };
            list.push(diagnostic.to_string());
        }
        if let Some(own) = self::name(&file).ok().filter(|own| *own != name) {
            notes.push(format!("the history stays with the agent {own}, because --name sets another name"));
        }
        for note in notes {
            log::warn(format!("{}: {note}", file.label()));
        }
        for loss in &losses {
            log::error(format!("{}: {loss}", file.label()));
        }
        ensure!(
            losses.is_empty() || options.force,
            "the errors above would cost monitoring; fix them, or accept that with --force"
        );
        Ok(StockAgent {
            name,
            text,
            allows_remote,
            record: Record { stock_home: file.home, service, account },
        })
    }
}
