//! Converts a stock agent's configuration. Every line keeps its number, so that messages apply to both files.

use elpis_agent_system::paths::from_config;
use std::path::Path;

/// Tokens that the enrollment, the service or this agent's own directories replace.
const REPLACED: [&str; 11] = [
    "agent_name",
    "agent_name_cmd",
    "group_password",
    "logfile",
    "pandora_exec",
    "pandora_user",
    "remote_config",
    "secondary_mode",
    "temporal",
    "transfer_mode",
    "transfer_mode_user",
];
/// Tokens on which other monitoring depends, and what happens without them.
const LOST: [(&str, &str); 3] = [
    ("broker_agent", "this broker agent would stop reporting; run a separate agent for it"),
    ("proxy_mode", "the agents that report through this machine would be cut off; run a Tentacle relay"),
    ("cron_mode", "cron would keep running the Pandora FMS agent; remove its entry, and set `interval`"),
];

pub(super) struct Converted {
    pub(super) text: String,
    /// What would stop working.
    pub(super) losses: Vec<String>,
    pub(super) notes: Vec<String>,
}

pub(super) fn convert(stock: &str, name: &str, stock_home: &Path) -> Converted {
    let (mut lines, mut losses, mut dependent) = (Vec::new(), Vec::new(), Vec::new());
    let (home, mut is_remote) = (stock_home.display().to_string().to_lowercase(), false);
    for (number, line) in (1_u32..).zip(stock.trim_start_matches('\u{feff}').lines()) {
        let (token, value) = line.trim().split_once(char::is_whitespace).unwrap_or((line.trim(), ""));
        let (base, value) = (token.strip_prefix("secondary_").unwrap_or(token), value.trim());
        let lost = LOST.iter().find(|(lost, _)| *lost == token);
        losses.extend(
            lost.filter(|_| !matches!(value, "" | "0")).map(|(_, loss)| format!("line {number}: {loss}")),
        );
        if token == "remote_config" {
            is_remote = value == "1";
        }
        let line = if lost.is_some()
            || base.starts_with("server_")
            || REPLACED.contains(&token)
            || REPLACED.contains(&base)
        {
            format!("# Not taken over: {token}")
        } else if token == "include" && !value.is_empty() {
            format!("include {}", stock_home.join(from_config(value)).display())
        } else {
            line.to_owned()
        };
        let lower = line.trim().to_lowercase();
        if !lower.starts_with('#')
            && [home.as_str(), "pandora_agent/", "pandora_agent\\"].iter().any(|dir| lower.contains(dir))
        {
            dependent.push(number.to_string());
        }
        lines.push(line);
    }
    lines.extend([
        String::new(),
        format!("# Taken over from the Pandora FMS agent in {}.", stock_home.display()),
        format!("agent_name {name}"),
        // Unlike this agent, the stock agent runs a server's commands only if it is told to.
        format!("remote_config {}", u8::from(is_remote)),
        String::new(),
    ]);
    let note = format!(
        "these lines use the Pandora FMS agent's files, so change them before you uninstall it: {}",
        dependent.join(", ")
    );
    let text = lines.join(if cfg!(windows) { "\r\n" } else { "\n" });
    Converted { text, losses, notes: Vec::from_iter((!dependent.is_empty()).then_some(note)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_agent_config::{Config, parse};

    fn converted(stock: &str) -> (Converted, Config) {
        let converted = convert(stock, "web", Path::new("/opt/stock"));
        let config = parse(&converted.text, &mut |_| Ok(Vec::new()));
        (converted, config)
    }

    #[test]
    fn keeps_modules_and_drops_servers_with_their_passwords() {
        let (result, config) = converted(
            "\u{feff}server_ip old\nserver_pwd hush\ntransfer_mode ftp\nsecondary_mode always\nsecondary_server_ip b\n\
             temporal /tmp\nproxy_mode 0\nagent_name_cmd __rand__\ninterval 30\nmodule_plugin df",
        );
        assert_eq!(config.delivery, Config::default().delivery);
        assert_eq!((config.modules.len(), config.runtime.interval.as_secs()), (1, 30));
        assert_eq!(config.identity.name.as_deref(), Some("web"));
        assert!(config.diagnostics.is_empty() && result.losses.is_empty() && !result.text.contains("hush"));
    }

    #[test]
    fn allows_remote_configuration_only_if_the_stock_agent_did() {
        let allows = |text| converted(text).1.runtime.remote_config;
        assert_eq!(["", "remote_config yes", "remote_config 1"].map(allows), [false, false, true].map(Some));
    }

    #[test]
    fn names_what_is_lost_and_what_needs_the_stock_files() {
        let (result, _) = converted(
            "# /opt/stock\nbroker_agent db\nproxy_mode 1\ninclude d/*.conf\nmodule_plugin /opt/stock/a",
        );
        assert!(result.losses.len() == 2 && result.losses[0].starts_with("line 2: "));
        assert!(result.notes[0].ends_with(": 4, 5") && result.text.contains("include /opt/stock/d/*.conf"));
    }
}
