//! Interprets a plugin's exit code and output, including Nagios performance data.

use super::OutputFormat;
use super::protocol::PluginExit;
use crate::check::plugin::RESULT_ID;
use crate::format::ellipsize;
use crate::{ModuleType, Status, ValueKind};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;

/// Maximum number of performance values of one check that become modules.
pub const MAX_METRICS: usize = 32;
const MAX_LABEL_CHARS: usize = 100;
const MAX_UNIT_BYTES: usize = 16;
/// Maximum number of characters of a plugin's message in a reason.
const MAX_MESSAGE_CHARS: usize = 300;
/// The exit codes of `timeout`, with which scripts limit their own commands.
const TIMEOUT_CODES: [i32; 2] = [124, 137];

/// One value of performance data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metric {
    /// The name that the plugin gives the value.
    pub label: String,
    /// The number as text.
    pub value: String,
    /// The unit; empty = none.
    pub unit: String,
    /// Whether the value is a counter that only increases.
    pub is_counter: bool,
}

/// What a check reports besides its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckDetails {
    /// The status that the plugin determined. It applies to a module without thresholds.
    pub status: Option<Status>,
    /// The values for further modules.
    pub metrics: Vec<Metric>,
}

/// A module's value from a plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PluginValue {
    /// The value as text.
    pub value: String,
    /// The plugin's message if it reports a problem, and any remarks about the run.
    pub note: String,
    /// The status and performance data.
    pub details: CheckDetails,
}

/// Returns the value for a module of this type.
///
/// # Errors
/// If the plugin has no value. The text contains the plugin's own message.
pub fn interpret(exit: &PluginExit, module_type: ModuleType) -> Result<PluginValue, String> {
    let mut value = match exit.format {
        OutputFormat::Nagios => interpret_nagios(exit, module_type)?,
        OutputFormat::Value if TIMEOUT_CODES.contains(&exit.code) => {
            return Err(describe_failure("the plugin timed out", exit));
        }
        OutputFormat::Value => plain_value(exit.stdout.trim(), exit)?,
    };
    if exit.left_processes {
        add_note(&mut value, "the plugin left processes running, which were stopped");
    }
    Ok(value)
}

fn plain_value(text: &str, exit: &PluginExit) -> Result<PluginValue, String> {
    match text {
        "" => Err(describe_failure("the plugin printed no value", exit)),
        text => Ok(PluginValue { value: text.to_owned(), ..PluginValue::default() }),
    }
}

fn add_note(value: &mut PluginValue, text: &str) {
    value.note = if value.note.is_empty() { text.to_owned() } else { format!("{}; {text}", value.note) };
}

fn interpret_nagios(exit: &PluginExit, module_type: ModuleType) -> Result<PluginValue, String> {
    let (text, performance_data) = split_output(&exit.stdout);
    let is_result = module_type.id() == RESULT_ID;
    if !is_result && module_type.kind() != ValueKind::Boolean {
        return plain_value(text.trim(), exit);
    }
    let (status, number, boolean) = match exit.code {
        0 => (Status::Normal, "0", "1"),
        // Pandora FMS's boolean modules treat 4 as OK. It is not a Nagios code, and `wget` uses it for a network failure.
        4 if !is_result => (Status::Normal, "0", "1"),
        1 => (Status::Warning, "1", "-1"),
        2 => (Status::Critical, "2", "0"),
        3 => {
            return Err(
                message(exit).unwrap_or_else(|| "the plugin reports UNKNOWN without a message".to_owned())
            );
        }
        _ => return Err(describe_failure("the plugin failed", exit)),
    };
    let mut value =
        PluginValue { value: if is_result { number } else { boolean }.to_owned(), ..PluginValue::default() };
    if status != Status::Normal {
        value.note = message(exit).unwrap_or_else(|| format!("the plugin exited with code {}", exit.code));
    }
    if is_result {
        let mut metrics = parse_performance_data(&performance_data);
        if metrics.len() > MAX_METRICS {
            metrics.truncate(MAX_METRICS);
            add_note(&mut value, &format!("only the first {MAX_METRICS} performance values are stored"));
        }
        value.details = CheckDetails { status: Some(status), metrics };
    }
    Ok(value)
}

/// Returns the first line of text that the plugin printed, preferring standard output.
fn message(exit: &PluginExit) -> Option<String> {
    let text =
        if exit.format == OutputFormat::Nagios { split_output(&exit.stdout).0 } else { exit.stdout.clone() };
    let line = text.lines().chain(exit.stderr.lines()).map(str::trim).find(|line| !line.is_empty())?;
    Some(ellipsize(&line.replace(char::is_control, " "), MAX_MESSAGE_CHARS))
}

/// Appends the exit code and the plugin's message to a description.
pub(super) fn describe_failure(description: &str, exit: &PluginExit) -> String {
    let message = message(exit).map(|text| format!(": {text}")).unwrap_or_default();
    format!("{description} (exit code {}){message}", exit.code)
}

/// Separates text from performance data, which follows a `|` in the first line, and a `|` in any later line.
fn split_output(output: &str) -> (String, String) {
    let output = output.trim();
    let (first, rest) = output.split_once('\n').unwrap_or((output, ""));
    let [(first, first_data), (rest, rest_data)] =
        [first, rest].map(|part| part.split_once('|').unwrap_or((part, "")));
    (format!("{}\n{rest}", first.trim_end()), format!("{first_data} {rest_data}"))
}

/// Parses `LABEL=VALUE[UNIT];WARNING;CRITICAL;MIN;MAX ...`. Omits entries without a number, such as the undetermined
/// value `U`, and repeated labels. Stops after one more than [`MAX_METRICS`].
fn parse_performance_data(text: &str) -> Vec<Metric> {
    let (mut metrics, mut rest) = (Vec::<Metric>::new(), text.trim_start());
    let mut labels = HashSet::new();
    while metrics.len() <= MAX_METRICS {
        let entry =
            rest.strip_prefix('\'').map_or_else(|| rest.split_once('='), |quoted| quoted.split_once("'="));
        let Some((label, after)) = entry else { break };
        let (fields, next) = after.split_at(fields_len(after));
        rest = next.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
        let label: String =
            label.replace("''", "'").replace(char::is_control, " ").chars().take(MAX_LABEL_CHARS).collect();
        metrics.extend(
            parse_metric(label.trim(), fields).filter(|metric| labels.insert(metric.label.to_lowercase())),
        );
    }
    metrics
}

/// Returns the length of an entry's fields. Many plugins separate entries with commas, so a comma also ends the fields,
/// unless it is a decimal comma.
fn fields_len(text: &str) -> usize {
    let is_end = |&(at, c): &(usize, char)| {
        c.is_whitespace() || (c == ',' && !text[at + 1..].starts_with(|next: char| next.is_ascii_digit()))
    };
    text.char_indices().find(is_end).map_or(text.len(), |(at, _)| at)
}

fn parse_metric(label: &str, fields: &str) -> Option<Metric> {
    // Plugins that follow the locale print a decimal comma.
    let text = fields.split(';').next()?.replace(',', ".");
    let longest = text.find(|c: char| !c.is_ascii_digit() && !"+-.eE".contains(c)).unwrap_or(text.len());
    let is_number = |end: &usize| text[..*end].parse::<f64>().is_ok_and(f64::is_finite);
    // The unit may start with an E, as in EB.
    let (value, unit) = text.split_at([longest, longest.saturating_sub(1)].into_iter().find(is_number)?);
    let is_valid = !label.is_empty() && unit.len() <= MAX_UNIT_BYTES && !unit.contains(char::is_control);
    is_valid.then(|| Metric {
        label: label.to_owned(),
        value: value.to_owned(),
        unit: if unit == "c" { "/s" } else { unit }.to_owned(),
        is_counter: unit == "c",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nagios(code: i32, stdout: &str) -> Result<PluginValue, String> {
        let exit =
            PluginExit { format: OutputFormat::Nagios, code, stdout: stdout.into(), ..PluginExit::default() };
        interpret(&exit, ModuleType::from_id(RESULT_ID).unwrap())
    }

    #[test]
    fn the_exit_code_is_the_status_and_the_first_line_the_reason() {
        for (code, status, note) in
            [(0, Status::Normal, ""), (1, Status::Warning, "a"), (2, Status::Critical, "a")]
        {
            let value = nagios(code, "a | x=1\nb").unwrap();
            assert_eq!(
                (value.value, value.details.status, &*value.note),
                (code.to_string(), Some(status), note)
            );
        }
        assert_eq!(nagios(3, "no route|x=1").unwrap_err(), "no route");
        assert_eq!(nagios(127, "oops").unwrap_err(), "the plugin failed (exit code 127): oops");
        assert_eq!(nagios(4, "no network").unwrap_err(), "the plugin failed (exit code 4): no network");
    }

    #[test]
    fn parses_performance_data_of_all_lines() {
        let output =
            "OK|time=0,5s;;;0; 'it''s = C:'=-1e3MB;1;2 u=U Time=2\nmore\nlast | in=7c\n/a b=3EB e= x";
        let metrics = nagios(0, output).unwrap().details.metrics;
        let found: Vec<_> = metrics.iter().map(|m| (&*m.label, &*m.value, &*m.unit, m.is_counter)).collect();
        assert_eq!(
            found,
            [
                ("time", "0.5", "s", false),
                ("it's = C:", "-1e3", "MB", false),
                ("in", "7", "/s", true),
                ("/a b", "3", "EB", false)
            ]
        );
    }

    #[test]
    fn commas_may_separate_performance_values() {
        let metrics = nagios(0, "OK|a=14kB, b=1,é=2,5s;1,5;3,'d e'=4 , f=5,").unwrap().details.metrics;
        let found: Vec<_> = metrics.iter().map(|m| format!("{}={} {}", m.label, m.value, m.unit)).collect();
        assert_eq!(found, ["a=14 kB", "b=1 ", "é=2.5 s", "d e=4 ", "f=5 "]);
    }

    #[test]
    fn limits_the_number_of_metrics() {
        let data: Vec<String> = (0..100).map(|number| format!("m{number}=1")).collect();
        let value = nagios(0, &format!("OK|{}", data.join(" "))).unwrap();
        assert_eq!(value.details.metrics.len(), MAX_METRICS);
        assert!(value.note.contains("first 32"));
    }

    #[test]
    fn a_plugin_without_output_shows_its_error() {
        let exit = PluginExit { code: 1, stderr: "\nno such host\n".into(), ..PluginExit::default() };
        let error = interpret(&exit, ModuleType::GENERIC_DATA).unwrap_err();
        assert_eq!(error, "the plugin printed no value (exit code 1): no such host");
    }
}
