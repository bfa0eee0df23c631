//! Defines and parses the commands that are generated from API operations.

use super::{GlobalOptions, PageOptions, Settings, settings, tree};
use crate::commands::generated::{Call, Parameter, SPECS, Spec};
use clap::builder::{BoolishValueParser, ValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use elpis_api::time::TimeInput;
use elpis_console::operations::{Field, ParamLocation};
use elpis_monitor::setting::FieldType;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;

/// The parents of commands that their operations declare.
const PARENTS: &[(&str, &str)] = &[
    ("clock", "Review and confirm jumps of cluster time"),
    ("custom-field", "Define custom fields, such as links and TeamViewer IDs, and set them on agents"),
    ("job", "List and run cluster-wide background jobs"),
    ("menu-link", "Add links to the console's menu"),
    ("news", "Post news on the start page of the console"),
    ("pandora-api", "Serve the api.php of Pandora FMS to existing scripts"),
    ("site", "Monitor remote networks through pollers"),
];

/// The path parameters that are numbers.
const NUMBERS: [&str; 6] = ["id", "attachment", "item", "link", "note", "widget"];

/// Returns whether a schema allows values of a JSON type.
fn has_type(schema: &Value, name: &str) -> bool {
    schema.get("type").is_some_and(|types| {
        types == name || types.as_array().is_some_and(|all| all.iter().any(|one| one == name))
    })
}

/// Returns the parser for a schema of numbers.
fn number_parser(schema: &Value) -> Option<ValueParser> {
    match schema.get("format").and_then(Value::as_str) {
        _ if has_type(schema, "number") => Some(value_parser!(f64).into()),
        Some("uint16") => Some(value_parser!(u32).range(..=65_535).into()),
        Some("uint64") => Some(value_parser!(u64).into()),
        Some(format) if format.starts_with("uint") => Some(value_parser!(u32).into()),
        Some(format) if format.starts_with("int") => Some(value_parser!(i64).into()),
        _ => None,
    }
}

/// Makes an option or argument take the values of a schema.
fn with_type(argument: Arg, schema: &Value) -> Arg {
    let flag =
        |argument: Arg| Arg::new(argument.get_id()).long(long_name(&argument)).action(ArgAction::SetTrue);
    let help = argument.get_help().cloned();
    match (schema.get("items").map(number_parser), number_parser(schema)) {
        (Some(Some(parser)), _) => argument
            .action(ArgAction::Append)
            .allow_hyphen_values(false)
            .value_delimiter(',')
            .value_name("NUMBERS")
            .value_parser(parser),
        (Some(None), _) => argument.action(ArgAction::Append),
        (None, Some(parser)) => {
            argument.value_name("NUMBER").allow_negative_numbers(true).value_parser(parser)
        }
        _ if !has_type(schema, "boolean") => argument,
        _ if has_type(schema, "null") => {
            argument.value_parser(BoolishValueParser::new()).hide_possible_values(true)
        }
        _ => flag(argument).help(clap::builder::Resettable::from(help)),
    }
}

fn long_name(argument: &Arg) -> &'static str {
    // Leaking is harmless: it happens once per option in a short-lived process.
    argument.get_long().unwrap_or(argument.get_id().as_str()).to_owned().leak()
}

/// Returns the option or argument for a field. `schema` is absent for path parameters and settings, which are text.
fn argument(spec: &Spec, Parameter { id, field, is_argument, .. }: Parameter, schema: Option<&Value>) -> Arg {
    let option = || settings::option(&spec.name, &field).id(id).required(field.required);
    if is_argument {
        let value_name: &'static str = field.name.to_uppercase().leak();
        let argument = Arg::new(id).required(true).help(field.help.trim_end_matches('.'));
        let argument = match schema {
            Some(schema) => with_type(argument, schema),
            None if field.location == ParamLocation::Path && NUMBERS.contains(&id) => {
                argument.value_parser(value_parser!(u64))
            }
            None => argument,
        };
        return argument.value_name(value_name);
    }
    match schema.filter(|_| !settings::is_read_from_file(&field)) {
        // Unlike a setting, such a field has only one name.
        Some(schema) => {
            let name: &'static str = field.name.replace('_', "-").leak();
            let option = option().long(name).alias(None::<&str>).help_heading(None::<&str>);
            let value_name: &'static str = field.name.to_uppercase().leak();
            let is_text =
                matches!(field.field_type, FieldType::Text | FieldType::Choice(_)) && name != "search";
            with_type(if is_text { option.value_name(value_name) } else { option }, schema)
        }
        None => option(),
    }
}

/// The API describes a field once for adding and changing. Its closing note on what a new object needs says nothing
/// about a required argument, or in a command that only changes.
fn without_creation_note(help: &'static str, is_irrelevant: bool) -> &'static str {
    let note = [". A new ", ", which a new one needs"].iter().find_map(|start| help.split_once(start));
    note.filter(|(_, rest)| {
        is_irrelevant && (rest.is_empty() || *rest == "." || rest.contains(" needs ")) && !rest.contains(". ")
    })
    .map_or(help, |(help, _)| help)
}

/// Returns the arguments and options of a command, without those of lists.
fn arguments(spec: &Spec) -> Vec<Arg> {
    let body = spec.operation.and_then(|operation| operation.types.body).map(|schema| schema().schema);
    let define = |parameter: Parameter| {
        let help =
            without_creation_note(parameter.field.help, spec.name.ends_with(" set") || parameter.is_argument);
        let parameter = Parameter { field: Field { help, ..parameter.field }, ..parameter };
        let field = parameter.field;
        let of_query = match field.field_type {
            FieldType::Boolean => serde_json::json!({ "type": "boolean" }),
            FieldType::Number => serde_json::json!({ "format": "uint64" }),
            _ => Value::Null,
        };
        let schema = match (field.location, &body) {
            (ParamLocation::Query, _) => Some(&of_query),
            (ParamLocation::Body, Some(body)) => body.pointer(&format!("/properties/{}", field.name)),
            _ => None,
        };
        let changes = spec.changes.iter().filter(|(id, _)| *id == parameter.id);
        changes.fold(argument(spec, parameter, schema), |argument, (_, change)| change(argument))
    };
    spec.parameters()
        .into_iter()
        .filter(|one| !one.is_omitted)
        .map(define)
        .chain(spec.extras.clone())
        .collect()
}

/// Returns the options that only the alternative of a command has.
fn alternative_options(spec: &Spec, own: &[Arg]) -> Vec<Arg> {
    let Some(alternative) = &spec.alternative else { return Vec::new() };
    let is_new = |option: &Arg| own.iter().all(|one| one.get_id() != option.get_id());
    arguments(alternative)
        .into_iter()
        .filter(is_new)
        .map(|option| option.hide(alternative.is_hidden))
        .collect()
}

/// Defines a command, which may also be the parent of others.
fn define(command: Command, spec: &Spec) -> Command {
    let mut all = arguments(spec);
    all.extend(alternative_options(spec, &all));
    let command = command
        .subcommand_required(false)
        .arg_required_else_help(false)
        .args_conflicts_with_subcommands(!all.is_empty())
        .args(all)
        .visible_aliases(spec.alias)
        .hide(spec.is_hidden);
    let command = if spec.is_list() { PageOptions::augment_args(command) } else { command };
    let command = command.about(&spec.about).mut_args(|option| match spec.max_limit() {
        Some(max) if option.get_id() == "limit" => {
            option.value_parser(value_parser!(u32).range(1..=i64::from(max)))
        }
        _ => option,
    });
    match spec.example {
        "" => command,
        example => command.long_about(format!("{}\n\nExample: `elpis {} {example}`", spec.about, spec.name)),
    }
}

pub(super) fn add_commands(mut root: Command) -> Command {
    for (path, about) in PARENTS {
        root = tree::change(root, path, |parent| parent.about(*about));
    }
    for spec in LazyLock::force(&SPECS) {
        root = tree::change(root, &spec.name, |command| define(command, spec));
        if let Some(((parent, _), about)) = spec.name.rsplit_once(' ').zip(spec.parent) {
            root = tree::change(root, parent, |parent| parent.about(about));
        }
    }
    root
}

/// Returns the values of an option or argument as JSON; `None` = it was not given.
fn given(matches: &ArgMatches, argument: &Arg) -> Option<Value> {
    fn all<T: Clone + Into<Value> + Send + Sync + 'static>(
        matches: &ArgMatches,
        id: &str,
    ) -> Option<Vec<Value>> {
        // An error means that the values have another type.
        Some(matches.try_get_many::<T>(id).ok()??.cloned().map(T::into).collect())
    }
    let id = argument.get_id().as_str();
    let typed = [all::<String>, all::<u64>, all::<u32>, all::<i64>, all::<f64>, all::<bool>];
    let as_text = || Some(matches.get_raw(id)?.map(|value| Value::from(value.to_string_lossy())).collect());
    // JSON has no infinite numbers. They are sent as text, which the API rejects.
    let values = typed.iter().find_map(|read| read(matches, id)).filter(|all| !all.contains(&Value::Null));
    let mut values: Vec<Value> = values.or_else(as_text)?;
    match argument.get_action() {
        ArgAction::SetTrue => values.pop().filter(|value| *value == true),
        ArgAction::Append => Some(values.into()),
        _ if argument.get_num_args().is_some_and(|count| count.max_values() > 1) => Some(values.into()),
        _ => values.pop(),
    }
}

/// Returns `None` if the command is not a generated one.
pub(super) fn parse(root: &ArgMatches) -> Result<Option<Call>, clap::Error> {
    let (name, matches) = tree::selected(root);
    let Some(spec) = LazyLock::force(&SPECS).iter().find(|spec| spec.name == name) else { return Ok(None) };
    let is_given =
        |option: &Arg| matches.value_source(option.get_id().as_str()) == Some(ValueSource::CommandLine);
    let is_alternative = alternative_options(spec, &arguments(spec)).iter().any(is_given);
    let page = if spec.is_list() { PageOptions::from_arg_matches(matches)? } else { PageOptions::default() };
    let spec = spec.alternative.as_deref().filter(|_| is_alternative).unwrap_or(spec);
    let parameters = spec.parameters();
    let in_files = parameters.iter().filter(|one| !one.is_omitted && !one.is_argument).map(|one| one.field);
    let in_files: Vec<_> = in_files.filter(settings::is_read_from_file).collect();
    let mut call = Call {
        spec,
        scope: GlobalOptions::from_arg_matches(root)?,
        page,
        values: spec.fixed.iter().map(|(id, value)| ((*id).to_owned(), value.clone())).collect(),
        paths: BTreeMap::new(),
        files: Settings::read(in_files.clone(), matches)?,
        columns: spec.columns,
        if_empty: "",
        conditions: Vec::new(),
        response: None,
    };
    for argument in arguments(spec) {
        let id = argument.get_id().as_str();
        let is_time = |one: &Parameter| one.id == id && one.field.field_type == FieldType::Time;
        match given(matches, &argument) {
            _ if in_files.iter().any(|field| field.name == id) => {}
            Some(Value::String(text)) if parameters.iter().any(is_time) => call.set(id, TimeInput(text)),
            Some(value) => call.set(id, value),
            None => {}
        }
        if let Ok(Some(path)) = matches.try_get_one::<PathBuf>(id) {
            call.paths.insert(id.to_owned(), path.clone());
        }
    }
    Ok(Some(call))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_generated_command_has_an_operation_and_the_fields_that_it_names() {
        assert!(SPECS.len() > 150, "{}", SPECS.len());
        for spec in SPECS.iter().chain(SPECS.iter().filter_map(|spec| spec.alternative.as_deref())) {
            let (name, parameters) = (&spec.name, spec.parameters());
            let path = spec.operation.unwrap_or_else(|| panic!("{name} has no operation")).path;
            let in_path = parameters.iter().filter(|one| one.field.location == ParamLocation::Path);
            assert_eq!(in_path.count(), path.matches('{').count(), "{name}");
            for id in spec.changes.iter().map(|(id, _)| id).chain(spec.fixed.iter().map(|(id, _)| id)) {
                assert!(parameters.iter().any(|one| one.id == *id), "{name} has no field {id}");
            }
        }
        let names: std::collections::BTreeSet<&String> = SPECS.iter().map(|spec| &spec.name).collect();
        assert_eq!(names.len(), SPECS.len(), "two commands have the same name");
    }

    #[test]
    fn values_have_the_types_of_their_fields() {
        let values =
            |line: &str| match crate::cli::try_parse(format!("elpis {line}").split(' ')).unwrap().command {
                crate::cli::Command::Generated(call) => Value::Object(call.values),
                other => panic!("{other:?}"),
            };
        for (line, expected) in [
            ("graph set 7 --modules 3,4 --range 60", json!({ "id": 7, "modules": [3, 4], "range": 60 })),
            ("downtime set 7 --for 2h --dry-run", json!({ "id": 7, "for": "2h", "dry_run": true })),
            (
                "prediction set P --limit -1.5 --period 7d",
                json!({ "id": "P", "limit": -1.5, "period": "7d" }),
            ),
            (
                "service set S --member a,b --name-all-members no",
                json!({ "id": "S", "members": ["a,b"], "name_all_members": false }),
            ),
            ("alert rule add R --notify Mail", json!({ "name": "R", "tell": "Mail", "create_only": true })),
            ("dashboard widget set 7 1 --min nan", json!({ "id": 7, "widget": 1, "min": "nan" })),
            ("plugin approval off", json!({ "required": false })),
            (
                "role add r --permissions a,b --requires-second-factor no",
                json!({ "name": "r", "permissions": ["a", "b"], "requires_second_factor": false }),
            ),
            ("remote target delete web --protocol SSH", json!({ "agent": "web", "protocol": "ssh" })),
            ("session end --user kim", json!({ "name": "kim" })),
            ("trap ack 1 2", json!({ "id": [1, 2] })),
            ("downtime delete 7 --occurrence", json!({ "id": 7, "occurrence": true })),
        ] {
            assert_eq!(values(line), expected, "{line}");
        }
    }
}
