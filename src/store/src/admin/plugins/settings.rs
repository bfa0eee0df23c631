//! The settings of uploaded programs.

use super::{ProgramInfo, parse_output};
use elpis_monitor::plugin::{MAX_ARGUMENT_BYTES, MAX_TIMEOUT_S, validate_parameters};
use elpis_monitor::setting::{FieldType, Setting, parse_line};
use elpis_monitor::time::{Unit, parse_duration_in};

const fn description(help: &'static str) -> Setting<ProgramInfo> {
    Setting {
        name: "description",
        label: "Description",
        help,
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |program| program.description.clone(),
        set: |program, input| parse_line(input, 255).map(|text| program.description = text),
    }
}

pub(super) static ALERT_COMMAND: &[Setting<ProgramInfo>] =
    &[description("What the command does, and which arguments it takes")];

pub(super) static PLUGIN: &[Setting<ProgramInfo>] = &[
    description("What the plugin measures"),
    Setting {
        name: "output",
        label: "Output format",
        help: "value = the plugin prints its value; nagios = its exit code is the status, and it prints performance data",
        field_type: FieldType::Choice(&["value", "nagios"]),
        applies_to: |_| true,
        get: |plugin| plugin.output_name().to_owned(),
        set: |plugin, input| parse_output(input).map(|output| plugin.output = output),
    },
    Setting {
        name: "parameters",
        label: "Argument template",
        help: "Arguments for every run, with macros such as _address_ and _field1_. Do not enter secrets here",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |plugin| plugin.parameters.clone(),
        set: |plugin, input| {
            plugin.parameters = parse_line(input, MAX_ARGUMENT_BYTES)?;
            validate_parameters(&plugin.parameters)
        },
    },
    Setting {
        name: "timeout",
        label: "Timeout",
        help: "Maximum run time in seconds; 0 = the check's timeout, or else 15",
        field_type: FieldType::Duration,
        applies_to: |_| true,
        get: |plugin| plugin.timeout_s.to_string(),
        set: |plugin, input| {
            parse_duration_in(input, Unit::Seconds, 0..=MAX_TIMEOUT_S)
                .map(|seconds| plugin.timeout_s = seconds)
        },
    },
];
