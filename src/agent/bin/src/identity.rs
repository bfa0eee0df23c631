//! Determines the agent's name and alias.

use crate::log;
use anyhow::{Context, Result, anyhow, ensure};
use elpis_agent_config::Identity;
use elpis_agent_system::command::{self, CommandSpec};
use elpis_agent_system::host;
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::time::Duration;

/// The value of `agent_name_cmd` that requests a random name.
pub(crate) const RANDOM: &str = "__rand__";
const NAME_FILE: &str = "agent-name";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_OUTPUT_BYTES: usize = 64 << 10;

/// Returns the agent's name. There is no fallback if its command fails, because another name would create a second
/// agent. A new random name is saved only if `may_write` is set.
pub(crate) fn name(identity: &Identity, state_dir: &Path, may_write: bool) -> Result<String> {
    match (&identity.name, identity.name_command.as_deref()) {
        (Some(name), _) => Ok(name.clone()),
        (None, Some(RANDOM)) => random_name(&state_dir.join(NAME_FILE), may_write),
        (None, Some(command)) => {
            first_line(command).context("agent_name_cmd failed; fix it or set agent_name")
        }
        (None, None) => host::name().context("cannot read the host name; set agent_name"),
    }
}

/// Returns the agent's display name.
pub(crate) fn alias(identity: &Identity) -> Option<String> {
    let from_command = || {
        let result = first_line(identity.alias_command.as_deref()?);
        result
            .inspect_err(|error| log::warn(format!("agent_alias_cmd failed: {error:#}; using the name")))
            .ok()
    };
    identity
        .alias
        .clone()
        .or_else(from_command)
        .or_else(|| identity.name.clone().filter(|name| !is_generated(name)))
        .or_else(|| host::name().ok())
}

/// Whether a name comes from [`RANDOM`]. A Pandora FMS agent may write it over that line, so only its form tells.
fn is_generated(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn first_line(command_line: &str) -> Result<String> {
    let mut spec = CommandSpec::new(command_line, COMMAND_TIMEOUT);
    spec.max_output_bytes = MAX_OUTPUT_BYTES;
    let output = command::run(&spec)?;
    ensure!(output.status == 0, "it exited with status {}", output.status);
    let line = String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().trim().to_owned();
    ensure!(!line.is_empty(), "it printed nothing");
    Ok(line)
}

fn random_name(file: &Path, may_write: bool) -> Result<String> {
    match std::fs::read_to_string(file) {
        Ok(name) if !name.trim().is_empty() => return Ok(name.trim().to_owned()),
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(error)
                .with_context(|| format!("cannot read the agent's name from {}", file.display()));
        }
        _ => {}
    }
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| anyhow!("the random number generator failed"))?;
    let name = hex::encode(bytes);
    if may_write {
        std::fs::File::create(file)
            .and_then(|mut file| writeln!(file, "{name}").and_then(|()| file.sync_all()))
            .with_context(|| format!("cannot save the agent's name in {}", file.display()))?;
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_name_is_not_the_alias() {
        let alias_of = |name: &str| alias(&Identity { name: Some(name.to_owned()), ..Identity::default() });
        assert_eq!(alias_of(&"3e".repeat(32)), host::name().ok());
        assert_eq!(alias_of("web").as_deref(), Some("web"));
    }
}
