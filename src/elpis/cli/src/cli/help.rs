//! The top-level help, which groups the commands by task.

use clap::Command;
use std::fmt::Write;

/// The headings of `elpis --help`, each with its commands.
pub(super) const GROUPS: &[(&str, &[&str])] = &[
    (
        "Daily operation",
        &["status", "problem", "coverage", "event", "incident", "trap", "downtime", "on-call", "remote"],
    ),
    (
        "Monitoring configuration",
        &[
            "agent",
            "module",
            "check",
            "template",
            "policy",
            "discovery",
            "snmp",
            "credential",
            "plugin",
            "mib",
            "custom-field",
            "service",
            "synthetic",
            "prediction",
            "graph",
            "dashboard",
            "map",
            "share",
            "status-page",
            "group",
            "site",
            "sync",
            "alert",
            "settings",
            "news",
            "menu-link",
            "config",
        ],
    ),
    ("Data", &["report", "database", "history", "export", "backup", "housekeeping", "run-history"]),
    ("Cluster", &["cluster", "join", "node", "job", "clock", "update", "appliance"]),
    (
        "Access",
        &[
            "user",
            "role",
            "token",
            "session",
            "sign-in",
            "audit",
            "certificate",
            "identity-provider",
            "secret",
        ],
    ),
    ("Moving from Pandora FMS", &["import", "pandora-api"]),
    ("Tools", &["support-bundle", "tentacle-client", "poller", "dev", "completion"]),
];

/// The commands that systemd starts. The help omits them.
pub(super) const DAEMONS: [&str; 11] = [
    "tentacle-server",
    "data-server",
    "network-server",
    "plugin-server",
    "trap-server",
    "remote-gateway",
    "worker",
    "console",
    "db-gate",
    "address-keeper",
    "log-forwarder",
];

/// The usual verbs, which come first and in the same order everywhere.
pub(super) const VERBS: [&str; 5] = ["list", "show", "add", "set", "delete"];

/// Orders the commands, describes their node arguments, hides the daemons, and replaces clap's flat list of top-level commands with [`GROUPS`].
pub(super) fn arrange(root: Command) -> Command {
    let root = super::tree::change_all(root, &|command| {
        let position = VERBS.iter().position(|name| *name == command.get_name());
        let order = position.unwrap_or(VERBS.len() + command.get_display_order());
        command.display_order(order).mut_args(|argument| match argument.get_help() {
            None if argument.get_id() == "node" => argument.help("Node name"),
            _ => argument,
        })
    });
    let root = DAEMONS.iter().fold(root, |root, name| root.mut_subcommand(name, |daemon| daemon.hide(true)));
    let styles = root.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {literal}{:width$}{literal:#}  {about}", command.get_name());
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_is_in_one_group() {
        let root = crate::cli::command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
