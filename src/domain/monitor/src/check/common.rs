//! Settings that several check types share, and the macro that defines a setting stored as a parameter.

use super::http::first_host;
use crate::setting::{FieldType, Setting, check_length, format_bool, parse_bool, parse_line, parse_u32};
use crate::time::{Unit, parse_duration_in};
use crate::{Check, Module};

/// Defines a setting that is stored in [`Check::parameters`]. `$parse` validates and normalizes a non-empty input. An empty
/// input, or one that equals `$default`, removes the parameter.
macro_rules! parameter {
    ($name:literal, $label:literal, $help:expr, $field_type:expr, $parse:expr) => {
        $crate::check::common::parameter!($name, $label, $help, $field_type, $parse, "")
    };
    ($name:literal, $label:literal, $help:expr, $field_type:expr, $parse:expr, $default:expr) => {
        $crate::setting::Setting {
            name: $name,
            label: $label,
            help: $help,
            field_type: $field_type,
            applies_to: |m| $crate::check::common::has_setting(m, $name),
            get: |m| $crate::check::common::get_parameter(m, $name, &$default),
            set: |m, input| $crate::check::common::set_parameter(m, $name, input, $parse, &$default),
        }
    };
}
pub(super) use parameter;

pub(super) fn has_setting(module: &Module, name: &str) -> bool {
    module.check_type().is_some_and(|check_type| check_type.has_setting(name))
}

pub(super) fn get_parameter(module: &Module, name: &str, default: &str) -> String {
    module
        .check
        .as_ref()
        .and_then(|check| check.parameters.get(name))
        .map_or(default, |value| value)
        .to_owned()
}

pub(super) fn set_parameter(
    module: &mut Module,
    name: &str,
    input: &str,
    parse: fn(&str) -> Result<String, String>,
    default: &str,
) -> Result<(), String> {
    let value = if input.trim().is_empty() { String::new() } else { parse(input)? };
    set_check(module, |check| {
        check.set_parameter(name, if value == default { String::new() } else { value });
    });
    Ok(())
}

/// Returns a text from the module's check; empty if it has none.
pub(super) fn get_check(module: &Module, get: impl FnOnce(&Check) -> String) -> String {
    module.check.as_ref().map(get).unwrap_or_default()
}

pub(super) fn set_check(module: &mut Module, set: impl FnOnce(&mut Check)) {
    if let Some(check) = &mut module.check {
        set(check);
    }
}

/// Trims a text of several lines, and converts its line endings to LF.
pub(super) fn parse_lines(input: &str) -> Result<String, String> {
    let text = input.trim_start_matches('\u{feff}').trim().replace("\r\n", "\n");
    if text.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\t')) {
        return Err("the value must not contain control characters".to_owned());
    }
    check_length(&text, super::MAX_PARAMETER_BYTES)
}

/// Returns the one of `choices` that the input names, ignoring case.
pub(super) fn parse_choice(input: &str, choices: &[&str]) -> Result<String, String> {
    let found = choices.iter().find(|choice| choice.eq_ignore_ascii_case(input.trim()));
    found
        .map(|choice| (*choice).to_owned())
        .ok_or_else(|| format!("{input:?} is not one of {}", choices.join(", ")))
}

pub(super) static TARGET: Setting<Module> = Setting {
    name: "target",
    label: "Target",
    help: "Host name or IP address to connect to; auto = the agent's address. For web checks, empty = the URL's host",
    field_type: FieldType::Text,
    applies_to: |m| has_setting(m, "target"),
    // An unchanged form or file must not turn the host of a previous URL into an override.
    get: |m| {
        get_check(m, |check| {
            Some(check.target.clone()).filter(|target| *target != first_host(check)).unwrap_or_default()
        })
    },
    set: |m, input| {
        let target = parse_line(input, 255)?;
        let invalid = |c: char| !(c.is_alphanumeric() || ".-_:%".contains(c));
        if let Some(invalid) = target.chars().find(|c| invalid(*c)) {
            return Err(format!("{input:?} is not a host name or IP address: it contains {invalid:?}"));
        }
        set_check(m, |check| check.target = if target.is_empty() { first_host(check) } else { target });
        Ok(())
    },
};

pub(super) static PORT: Setting<Module> = Setting {
    name: "port",
    label: "Port",
    help: "Port on the target; except for TCP and UDP checks, 0 = the default port",
    field_type: FieldType::Number,
    applies_to: |m| has_setting(m, "port"),
    get: |m| get_check(m, |check| check.port.to_string()),
    set: |m, input| {
        let port = parse_u32(input, u32::from(has_setting(m, "send")), 65_535)?;
        set_check(m, |check| check.port = u16::try_from(port).unwrap_or(0));
        Ok(())
    },
};

pub(super) static EXPECT: Setting<Module> = Setting {
    name: "expect",
    label: "Expect",
    help: "Text that the response must contain, ignoring case; for TCP and UDP checks, a regular expression. \
        Empty = any response",
    field_type: FieldType::Text,
    applies_to: |m| has_setting(m, "expect"),
    get: |m| get_check(m, |check| check.expect.clone()),
    set: |m, input| {
        let text = parse_line(input, 16_000)?;
        if let Some(why) =
            crate::Pattern::from(text.clone()).compile_error().filter(|_| has_setting(m, "send"))
        {
            return Err(why.to_owned());
        }
        set_check(m, |check| check.expect = text);
        Ok(())
    },
};

pub(super) static TIMEOUT: Setting<Module> = Setting {
    name: "timeout",
    label: "Timeout",
    help: "Timeout for each attempt, in seconds or as a duration such as 2m; 0 = the default",
    field_type: FieldType::Duration,
    applies_to: |m| has_setting(m, "timeout"),
    get: |m| get_check(m, |check| check.timeout_s.to_string()),
    set: |m, input| {
        let seconds = parse_duration_in(input, Unit::Seconds, 0..=600)?;
        set_check(m, |check| check.timeout_s = seconds);
        Ok(())
    },
};

pub(super) static TRIES: Setting<Module> = Setting {
    name: "tries",
    label: "Attempts",
    help: "Total number of attempts, including retries, before the check fails; 0 = the default",
    field_type: FieldType::Number,
    applies_to: |m| has_setting(m, "tries"),
    get: |m| get_check(m, |check| check.retries.to_string()),
    set: |m, input| {
        let tries = parse_u32(input, 0, 11)?;
        set_check(m, |check| check.retries = tries);
        Ok(())
    },
};

pub(super) static VERIFY_TLS: Setting<Module> = parameter!(
    "verify_tls",
    "Verify the certificate",
    "Fail unless the server's certificate is trusted and valid for its name",
    FieldType::Boolean,
    |input| parse_bool(input).map(format_bool),
    "yes"
);

pub(super) static CA: Setting<Module> = parameter!(
    "ca",
    "Certificate authorities",
    "PEM certificates to trust in addition to the system's: a private authority, or a self-signed certificate",
    FieldType::Multiline,
    |input| match parse_lines(input)? {
        text if text.contains("PRIVATE KEY-----") =>
            Err("this contains a private key; enter only certificates".to_owned()),
        text if text.contains("-----BEGIN CERTIFICATE-----") => Ok(text),
        _ => Err("this is not a PEM certificate, which starts with -----BEGIN CERTIFICATE-----".to_owned()),
    }
);

pub(super) static CLIENT_CERTIFICATE: Setting<Module> = parameter!(
    "client_certificate",
    "Client certificate",
    "The credential that holds the certificate and private key to present, as NAME or ${credential:NAME}; empty = none",
    FieldType::Text,
    parse_credential
);

/// Returns the reference to one credential. Errors do not quote the input, which may be a key.
fn parse_credential(input: &str) -> Result<String, String> {
    let input = input.trim();
    let name = input.strip_prefix("${credential:").and_then(|rest| rest.strip_suffix('}')).unwrap_or(input);
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
        return Err(
            "store the certificate and its key as a credential, and enter that credential's name".to_owned()
        );
    }
    Ok(format!("${{credential:{name}}}"))
}
