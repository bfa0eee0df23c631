//! Reads the tokens of the report header.

use crate::globals::{Globals, custom_field};
use crate::{Address, Identity, values};

const MAX_CUSTOM_FIELDS: usize = 100;

pub(crate) fn read(globals: &mut Globals<'_, '_>) -> Identity {
    let is_utf8 = |name: &str| ["", "utf-8", "utf8"].iter().any(|utf8| name.eq_ignore_ascii_case(utf8));
    if let Some(line) = globals.line("encoding").filter(|line| !is_utf8(line.value)) {
        let message =
            "`encoding` has no effect: reports are always UTF-8; convert other command output with `iconv`";
        globals.diagnostics.warning(&line, message);
    }
    warn_of_time_tokens(globals);
    for (token, remedy) in
        [("group_id", "name the group with `group`"), ("secondary_groups", "tag the agent in the console")]
    {
        if let Some(line) = globals.line(token).filter(|line| !line.value.is_empty()) {
            globals.diagnostics.warning(&line, format!("`{token}` has no effect in Elpis; {remedy}"));
        }
    }
    Identity {
        name: globals.text("agent_name"),
        name_command: globals.text("agent_name_cmd"),
        alias: globals.text("agent_alias"),
        alias_command: globals.text("agent_alias_cmd"),
        description: globals.text("description"),
        group: globals.text("group"),
        group_id: globals.text("group_id"),
        group_password: globals.text("group_password"),
        secondary_groups: globals.text("secondary_groups"),
        custom_id: globals.text("custom_id"),
        url_address: globals.text("url_address"),
        parent_agent_name: globals.text("parent_agent_name"),
        agent_mode: globals.get("agent_mode", agent_mode),
        address: globals
            .text("address")
            .map(|address| if address == "auto" { Address::Auto } else { Address::Literal(address) }),
        latitude: globals.get("latitude", values::decimal),
        longitude: globals.get("longitude", values::decimal),
        altitude: globals.get("altitude", values::decimal),
        position_description: globals.text("position_description"),
        custom_fields: custom_fields(globals),
    }
}

fn warn_of_time_tokens(globals: &mut Globals<'_, '_>) {
    let is_off =
        |value: &str| value.is_empty() || values::flag(value) == Ok(false) || value.parse() == Ok(0_i32);
    for (token, remedy) in
        [("autotime", "remove it, and keep this host's clock synchronized"), ("timezone_offset", "remove it")]
    {
        if let Some(line) = globals.line(token).filter(|line| !is_off(line.value)) {
            let message =
                format!("`{token}` has no effect: every report carries its time with a UTC offset; {remedy}");
            globals.diagnostics.warning(&line, message);
        }
    }
}

fn agent_mode(text: &str) -> Result<u8, String> {
    let letters: String = text.chars().filter(char::is_ascii_alphabetic).collect();
    match letters.to_ascii_lowercase() {
        mode if mode.contains("nolearn") => Ok(0),
        mode if mode.contains("autodisable") => Ok(2),
        mode if mode.contains("learn") => Ok(1),
        _ => Err("expected `learning`, `no-learn` or `autodisable`".to_owned()),
    }
}

fn custom_fields(globals: &mut Globals<'_, '_>) -> Vec<(String, String)> {
    let mut lines: Vec<_> =
        globals.lines().filter_map(|line| Some((custom_field(line.token)?, *line))).collect();
    lines.sort_by_key(|((number, _), _)| (number.len(), *number));
    let mut fields = Vec::new();
    for ((number, part), line) in lines {
        let name = globals.text(&format!("custom_field{number}_name"));
        let value = globals.line(&format!("custom_field{number}_value"));
        match (name, value) {
            (Some(_), Some(_)) if part == "value" => {}
            (Some(name), Some(value)) if fields.len() < MAX_CUSTOM_FIELDS => {
                fields.push((name, value.value.to_owned()));
            }
            (Some(_), Some(_)) => {
                let message =
                    format!("only the first {MAX_CUSTOM_FIELDS} custom fields are sent; remove this one");
                globals.diagnostics.error(&line, message);
            }
            _ => {
                let field = format!("custom_field{number}");
                let message =
                    format!("the custom field is ignored; set both `{field}_name` and `{field}_value`");
                globals.diagnostics.warning(&line, message);
            }
        }
    }
    fields
}
