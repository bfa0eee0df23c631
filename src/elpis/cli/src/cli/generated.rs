//! The commands that are generated from API operations.

use super::compat::modify;
use super::{PageOptions, Settings, settings};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use elpis_console::operations::{Cli, CliOutput, Field, OPERATIONS, Operation, ParamLocation, by_name};

/// The commands all of whose subcommands are generated.
const PARENTS: &[(&str, &str)] = &[
    ("clock", "Review and confirm jumps of cluster time"),
    ("custom-field", "Define custom fields, such as links and TeamViewer IDs, and set them on agents"),
    ("job", "List and run cluster-wide background jobs"),
    ("menu-link", "Add links to the console's menu"),
    ("news", "Post news on the start page of the console"),
    ("pandora-api", "Serve the api.php of Pandora FMS to existing scripts"),
];

/// A parsed command.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) operation: &'static Operation,
    pub(crate) output: CliOutput,
    pub(crate) arguments: Vec<(Field, String)>,
    pub(crate) options: Settings<()>,
    pub(crate) page: PageOptions,
}

/// The parameters of an operation, by their form on the command line.
struct Parameters {
    arguments: Vec<Field>,
    options: Vec<Field>,
    is_paged: bool,
}

impl Parameters {
    fn of(operation: &Operation, cli: Cli) -> Parameters {
        let fields = operation.fields();
        let at = |location| fields.iter().copied().filter(move |field| field.location == location);
        let in_body =
            cli.arguments.iter().filter_map(|name| at(ParamLocation::Body).find(|one| one.name == *name));
        let options = match operation.method {
            "GET" => {
                at(ParamLocation::Query).filter(|field| !["limit", "offset"].contains(&field.name)).collect()
            }
            _ => at(ParamLocation::Body).filter(|field| !cli.arguments.contains(&field.name)).collect(),
        };
        Parameters {
            arguments: at(ParamLocation::Path).chain(in_body).collect(),
            options,
            is_paged: at(ParamLocation::Query).any(|field| field.name == "limit"),
        }
    }
}

fn argument(field: &Field) -> Arg {
    let value_name: &str = field.name.to_uppercase().leak();
    let argument =
        Arg::new(field.name).value_name(value_name).required(true).help(field.help.trim_end_matches('.'));
    match field.name {
        "id" => argument.value_parser(|text: &str| text.parse::<u64>().map(|id| id.to_string())),
        _ => argument,
    }
}

fn define(name: &'static str, operation: &Operation, cli: Cli) -> Command {
    let Parameters { arguments, options, is_paged } = Parameters::of(operation, cli);
    let option = |field: &Field| settings::option(operation.name, field).required(field.required);
    let command = Command::new(name).args(arguments.iter().map(argument)).args(options.iter().map(option));
    let command = if is_paged { PageOptions::augment_args(command) } else { command }.about(operation.help);
    match cli.example {
        "" => command,
        example => {
            command.long_about(format!("{}\n\nExample: `elpis {} {example}`", operation.help, operation.name))
        }
    }
}

/// Lists the usual commands in the same order everywhere, whether or not they are generated.
fn sort_subcommands(parent: Command) -> Command {
    const FIRST: [&str; 5] = ["list", "show", "add", "create", "set"];
    parent.mut_subcommands(|command| {
        let position = FIRST.iter().position(|name| *name == command.get_name());
        let order = position.unwrap_or(FIRST.len() + command.get_display_order());
        sort_subcommands(command.display_order(order))
    })
}

pub(super) fn add_commands(root: Command) -> Command {
    let parent = |&(name, about)| {
        Command::new(name).about(about).subcommand_required(true).arg_required_else_help(true)
    };
    let root = OPERATIONS.iter().fold(root.subcommands(PARENTS.iter().map(parent)), |root, operation| {
        let words: Vec<&str> = operation.name.split(' ').collect();
        let Some((cli, (name, parents))) = operation.cli.zip(words.split_last()) else { return root };
        modify(root, parents, &|parent| parent.subcommand(define(name, operation, cli)))
    });
    sort_subcommands(root)
}

/// Returns `None` if the command is not a generated one.
pub(super) fn parse(mut matches: &ArgMatches) -> Result<Option<Call>, clap::Error> {
    let mut words = Vec::new();
    while let Some((word, rest)) = matches.subcommand() {
        words.push(word);
        matches = rest;
    }
    let Some((operation, Some(cli))) = by_name(&words.join(" ")).map(|one| (one, one.cli)) else {
        return Ok(None);
    };
    let Parameters { arguments, options, is_paged } = Parameters::of(operation, cli);
    let value = |field: Field| Some((field, matches.get_one::<String>(field.name)?.clone()));
    Ok(Some(Call {
        operation,
        output: cli.output,
        arguments: arguments.into_iter().filter_map(value).collect(),
        options: Settings::read(options, matches)?,
        page: if is_paged { PageOptions::from_arg_matches(matches)? } else { PageOptions::default() },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_generated_command_parses_and_fills_its_message() {
        let generated: Vec<_> = OPERATIONS.iter().filter_map(|one| Some((one, one.cli?))).collect();
        assert!(generated.len() > 50, "{}", generated.len());
        let mut root = crate::cli::command();
        for (operation, cli) in generated {
            let Parameters { arguments, options, .. } = Parameters::of(operation, cli);
            assert_eq!(arguments.len(), operation.path.matches('{').count() + cli.arguments.len());
            let required: String =
                options.iter().filter(|one| one.required).map(|one| format!(" --{} x", one.name)).collect();
            let line = format!("elpis {}{}{required}", operation.name, " 7".repeat(arguments.len()));
            let call = parse(&root.try_get_matches_from_mut(line.split(' ')).unwrap()).unwrap().unwrap();
            assert_eq!(call.arguments.len(), arguments.len(), "{line}");
            if let CliOutput::Message(text) = cli.output {
                for name in text.split(['{', '}']).skip(1).step_by(2) {
                    let is_new_id = name == "id" && operation.name.ends_with(" add");
                    assert!(is_new_id || arguments.iter().any(|one| one.name == name), "{line}: {name}");
                }
            }
        }
    }
}
