//! Command and option names of earlier releases. They keep working, but do not appear in the help.
//!
//! Options that are generated from settings get their released names from
//! [`elpis_monitor::setting::compat`].

use super::{
    Alert, AlertChannel, AlertCompound, AlertNotification, AlertRule, NotificationFilter, PageOptions,
};
use clap::{Command, Subcommand};

/// Renamed commands: the path of the current command, and its released name.
const COMMANDS: &[(&[&str], &str)] = &[
    (&["alert", "channel"], "way"),
    (&["alert", "notification"], "message"),
    (&["alert", "recipients"], "who"),
    (&["appliance", "rollback"], "previous"),
    (&["certificate", "list"], "kept"),
    (&["certificate", "reset"], "own"),
    (&["database", "retention"], "keep"),
    (&["housekeeping"], "maintenance"),
    (&["problem", "unack"], "release"),
    (&["run-history"], "ledger"),
    (&["update", "upload"], "take"),
];

/// Renamed options: the path of the command, the argument's ID, and the released option name.
const OPTIONS: &[(&[&str], &str, &str)] =
    &[(&["certificate", "set"], "stored", "kept"), (&["history", "set"], "start_fresh", "anew")];

/// Adds the released names to the command-line definition as hidden aliases.
pub(super) fn add_aliases(mut root: Command) -> Command {
    for (path, released) in COMMANDS {
        root = modify(root, path, &|command| command.alias(released));
    }
    for (path, id, released) in OPTIONS {
        root = modify(root, path, &|command| command.mut_arg(id, |option| option.alias(released)));
    }
    root
}

pub(super) fn modify(command: Command, path: &[&str], change: &dyn Fn(Command) -> Command) -> Command {
    match path.split_first() {
        Some((name, rest)) => command.mut_subcommand(name, |subcommand| modify(subcommand, rest, change)),
        None => change(command),
    }
}

/// The released commands that `elpis alert … list` replaces.
#[derive(Debug, Subcommand)]
pub(crate) enum ReleasedAlertList {
    /// Same as `elpis alert rule list`
    #[command(hide = true)]
    Rules,
    /// Same as `elpis alert compound list`
    #[command(hide = true)]
    Compounds,
    /// Same as `elpis alert channel list`
    #[command(hide = true)]
    Ways,
    /// Same as `elpis alert notification list`
    #[command(hide = true)]
    Messages(NotificationFilter),
}

impl From<ReleasedAlertList> for Alert {
    fn from(released: ReleasedAlertList) -> Alert {
        match released {
            ReleasedAlertList::Rules => Alert::Rule(AlertRule::List(PageOptions::default())),
            ReleasedAlertList::Compounds => Alert::Compound(AlertCompound::List(PageOptions::default())),
            ReleasedAlertList::Ways => Alert::Channel(AlertChannel::List(PageOptions::default())),
            ReleasedAlertList::Messages(filter) => Alert::Notification(AlertNotification::List(filter)),
        }
    }
}

/// The parser of `--role`. It accepts any name, because roles can be added, and suggests the presets. `reader` and
/// `admin` are the released names of two of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoleParser;

impl clap::builder::TypedValueParser for RoleParser {
    type Value = String;

    fn parse_ref(
        &self,
        command: &clap::Command,
        argument: Option<&clap::Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<String, clap::Error> {
        clap::builder::NonEmptyStringValueParser::new().parse_ref(command, argument, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = clap::builder::PossibleValue> + '_>> {
        use clap::builder::PossibleValue;
        let current = ["viewer", "operator", "administrator", "none"].map(PossibleValue::new);
        let released = ["reader", "admin"].map(|name| PossibleValue::new(name).hide(true));
        Some(Box::new(current.into_iter().chain(released)))
    }
}
