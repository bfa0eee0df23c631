//! Checks that all commands use the same verbs and options.
#![allow(clippy::unwrap_used)] // a test

use super::help::{DAEMONS, VERBS};
use super::{compat, tree};
use clap::Command;

/// The objects that lack some of the usual verbs, each with those verbs and the reason.
const MISSING_VERBS: &[(&str, &str, &str)] = &[
    ("agent collection", "show add set", "files are uploaded and downloaded"),
    ("agent identity", "add set", "an agent gets one by enrolling"),
    ("agent token", "set delete", "a token is fixed, and stays listed when it is revoked"),
    ("agent update", "show add set delete", "updates are started and cancelled"),
    ("alert notification", "show add set delete", "a log"),
    ("audit", "add set delete", "a log"),
    ("backup", "show add set delete", "backups are made, verified and restored, and they expire"),
    ("certificate", "add delete", "a node always has exactly one"),
    ("coverage", "show add set delete", "gaps are computed"),
    ("event", "show add set delete", "a log"),
    ("incident source", "show set", "a source is only a name"),
    ("job", "add set delete", "jobs are built in"),
    ("mib", "set", "adding a file replaces the previous one"),
    ("module", "add", "agents, checks and derived modules create them"),
    ("on-call", "add set delete", "a rotation is a channel"),
    ("on-call override", "set", "the API cannot change one"),
    ("problem", "add set delete", "problems are computed"),
    ("remote session", "show add set delete", "a log"),
    ("remote target", "show add", "a target has no name: it is a setting of an agent"),
    ("session", "add set", "signing in creates one"),
    ("share", "set", "a link is fixed"),
    ("status-page update", "show set", "a published update can only be retracted"),
    ("token", "set", "a token is fixed"),
    ("trap", "add set", "a log"),
];

/// Other words for the usual verbs.
const SYNONYMS: [&str; 8] = ["create", "open", "new", "define", "edit", "remove", "revoke", "end"];

/// The commands that keep one of those words, or a verb in a compound name, because they do something else.
const OTHER_VERBS: &[(&str, &str)] = &[
    ("agent identity revoke", "the identity stays, so that it is refused"),
    ("agent token revoke", "the token stays listed"),
    ("cluster add-node", "it only prints a code with which a node joins"),
    ("custom-field define", "it changes a definition, whereas `set` changes an agent's value"),
    ("database sql-access new-password", "it replaces a secret"),
    ("node remove", "the machine leaves the cluster"),
    ("remote session end", "its record stays"),
    ("site revoke", "it ends the access of a poller, and the site stays"),
    ("user revoke", "it is the opposite of `grant`"),
];

/// Returns the visible commands with their paths.
fn visible<'a>(parent: &'a Command, path: &str) -> Vec<(String, &'a Command)> {
    let below = |command: &'a Command| {
        let path = format!("{path} {}", command.get_name()).trim_start().to_owned();
        std::iter::once((path.clone(), command)).chain(visible(command, &path))
    };
    parent.get_subcommands().filter(|command| !command.is_hide_set()).flat_map(below).collect()
}

fn accepts(command: &Command, name: &str) -> bool {
    command.get_arguments().filter(|option| option.get_action().takes_values() || name == "csv").any(
        |option| {
            option.get_long() == Some(name) || option.get_all_aliases().is_some_and(|all| all.contains(&name))
        },
    )
}

#[test]
fn every_listed_object_has_the_usual_verbs() {
    let root = super::command();
    let mut missing = Vec::new();
    for (path, object) in
        visible(&root, "").into_iter().filter(|(_, one)| one.find_subcommand("list").is_some())
    {
        let lacks = |verb: &&str| object.find_subcommand(verb).is_none_or(Command::is_hide_set);
        let verbs = VERBS.into_iter().filter(lacks).collect::<Vec<_>>().join(" ");
        missing.extend((!verbs.is_empty()).then(|| format!("{path}: {verbs}")));
    }
    missing.sort();
    let mut expected =
        Vec::from_iter(MISSING_VERBS.iter().map(|(path, verbs, _)| format!("{path}: {verbs}")));
    expected.sort();
    assert_eq!(missing, expected);
}

#[test]
fn no_command_uses_another_word_for_a_verb() {
    let root = super::command();
    let is_unusual = |name: &str| {
        let first = name.split('-').next().unwrap();
        SYNONYMS.contains(&first) || (first != name && VERBS.contains(&first))
    };
    let unusual = visible(&root, "").into_iter().filter(|(_, command)| is_unusual(command.get_name()));
    let mut paths: Vec<String> = unusual.map(|(path, _)| path).collect();
    paths.sort();
    assert_eq!(paths, Vec::from_iter(OTHER_VERBS.iter().map(|(path, _)| *path)));
}

#[test]
fn every_list_filters_sorts_and_prints_csv() {
    let root = super::command();
    for (path, command) in visible(&root, "") {
        if command.get_name() == "list" || accepts(command, "offset") {
            for option in ["filter", "search", "sort", "csv", "limit", "offset"] {
                assert!(accepts(command, option), "{path} lacks --{option}");
            }
        }
    }
    assert!(super::try_parse("elpis --json agent list --csv".split(' ')).is_err());
}

#[test]
fn selectors_and_time_ranges_have_the_same_names_everywhere() {
    let root = super::command();
    for (path, command) in visible(&root, "") {
        assert_eq!(accepts(command, "agent"), accepts(command, "agents"), "{path}");
        // For rules, --period is the released name of --repeat-interval.
        let has_period = accepts(command, "period") && !accepts(command, "repeat-interval");
        assert_eq!(has_period, accepts(command, "range"), "{path}");
        // Overrides are scheduled with --for, and the ends of a map's line are no times.
        if accepts(command, "from")
            && accepts(command, "to")
            && !accepts(command, "for")
            && !path.starts_with("map ")
        {
            assert!(has_period, "{path} lacks --period");
        }
    }
}

#[test]
fn renamed_commands_exist_and_daemons_are_hidden() {
    let mut root = super::command();
    for (_, current) in compat::DEFINED_AS_RELEASED {
        assert!(tree::find(&root, current).is_some_and(|one| one.get_about().is_some()), "{current}");
    }
    for (path, command) in visible(&root, "") {
        assert!(command.get_about().is_some(), "{path} has no help");
    }
    let help = root.render_help().to_string();
    assert!(DAEMONS.iter().all(|name| !help.contains(&format!("  {name} "))), "{help}");
}

#[test]
fn the_help_is_written_for_the_command_line() {
    let mut root = super::command();
    root.build();
    for (path, command) in visible(&root, "").into_iter().filter(|(path, _)| !path.contains("help")) {
        for argument in command.get_arguments().filter(|one| !one.is_hide_set()) {
            let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
            if path.ends_with(" set") || argument.is_positional() {
                assert!(!help.contains("needs one") && !help.contains("new one needs"), "{path}: {help}");
            }
            assert!(!help.is_empty(), "{path}: {} has no help", argument.get_id());
        }
    }
    let usage = |path: &str| tree::find(&root, path).unwrap().clone().render_usage().to_string();
    assert!(usage("group show").ends_with("<NAME>") && !usage("event note").contains("<NOTE>"));
}

#[test]
fn hints_name_the_commands_that_the_help_shows() {
    for (hint, expected) in [
        (
            "`elpis token create NAME` or `elpis map add-item`",
            "`elpis token add NAME` or `elpis map item add`",
        ),
        ("`elpis settings set` or `elpis event note add`", "`elpis settings set` or `elpis event note add`"),
    ] {
        assert_eq!(compat::with_current_names(hint), expected);
    }
}
