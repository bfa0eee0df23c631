//! SNMP checks: `snmp HOST[:PORT] OID [COMMUNITY] [v1|v2c] [retries N]`.

use super::common::{PORT, TARGET, TIMEOUT, TRIES, get_check, has_setting, set_check};
use super::definition::{Definition, invalid, parse_attempts, parse_host_port, plain_target};
use super::{CheckType, Variant};
use crate::setting::{FieldType, Setting, parse_line};
use crate::{Check, Module};

pub(super) static TYPE: CheckType = CheckType {
    name: "snmp",
    variants: &[
        Variant::new("snmp", 15, "remote_snmp", "SNMP numeric"),
        Variant::new("snmp-rate", 16, "remote_snmp_inc", "SNMP rate of a counter"),
        Variant::new("snmp-text", 17, "remote_snmp_string", "SNMP text"),
        Variant::new("snmp-bool", 18, "remote_snmp_proc", "SNMP boolean"),
    ],
    settings: &[&TARGET, &PORT, &VERSION, &OID, &COMMUNITY, &TIMEOUT, &TRIES],
    parse,
    examples: &[(
        "snmp 10.0.0.1 1.3.6.1.2.1.1.3.0 public",
        "a numeric value; snmp-rate: its increase per second; snmp-text: a text value",
    )],
    ..CheckType::DEFAULTS
};

static VERSION: Setting<Module> = Setting {
    name: "snmp_version",
    label: "SNMP version",
    help: "SNMP version that the device supports",
    field_type: FieldType::Choice(&["1", "2c"]),
    applies_to: |m| has_setting(m, "snmp_version"),
    get: |m| {
        if get_check(m, |check| check.send.clone()).trim().starts_with('2') { "2c" } else { "1" }.to_owned()
    },
    set: |m, input| {
        let version = match input.trim() {
            "1" => "1",
            "2" | "2c" => "2c",
            _ => return Err(format!("{input:?} is not a supported SNMP version; use 1 or 2c")),
        };
        set_check(m, |check| check.send = version.to_owned());
        Ok(())
    },
};

static OID: Setting<Module> = Setting {
    name: "oid",
    label: "OID",
    help: "Numeric OID, such as 1.3.6.1.2.1.1.3.0",
    field_type: FieldType::Text,
    applies_to: |m| has_setting(m, "oid"),
    get: |m| get_check(m, |check| check.oid.clone()),
    set: |m, input| {
        let oid = input.trim().trim_start_matches('.');
        let number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        if !oid.contains('.') || !oid.split('.').all(number) || oid.len() > 255 {
            return Err(format!("{input:?} is not a numeric OID such as 1.3.6.1.2.1.1.3.0"));
        }
        let oid = oid.to_owned();
        set_check(m, |check| check.oid = oid);
        Ok(())
    },
};

static COMMUNITY: Setting<Module> = Setting {
    name: "community",
    label: "Community",
    help: "SNMP community",
    field_type: FieldType::Secret,
    applies_to: |m| has_setting(m, "community"),
    get: |m| get_check(m, |check| check.community.clone()),
    set: |m, input| {
        let text = parse_line(input, 255)?;
        set_check(m, |check| check.community = text);
        Ok(())
    },
};

fn parse(definition: &Definition<'_>) -> Result<Module, String> {
    let (keyword, mut arguments) = (definition.keyword, definition.arguments.to_vec());
    let target = plain_target(keyword, definition.target)?;
    let retries = parse_attempts(&mut arguments, false)?;
    let check = Check { retries, ..parse_request(&target, &arguments)? };
    // The community is a credential, so it is not part of the name.
    Ok(definition.module(&format!("{keyword} {target} {}", check.oid), check))
}

fn parse_request(target: &str, rest: &[&str]) -> Result<Check, String> {
    let (target, port) = parse_host_port(target)?;
    let Some((oid, rest)) = rest.split_first() else {
        return invalid(format!("snmp needs an OID; write snmp {target} 1.3.6.1…"));
    };
    let digits = oid.trim_start_matches('.');
    let number = |part: &str| !part.is_empty() && part.parse::<u32>().is_ok();
    if digits.split('.').count() < 2 || digits.len() > 250 || !digits.split('.').all(number) {
        return invalid(format!("{oid:?} is not a numeric OID; write it as 1.3.6.1…"));
    }
    let mut check = Check {
        target,
        port: port.unwrap_or(0),
        oid: digits.to_owned(),
        send: "2c".to_owned(),
        community: "public".to_owned(),
        ..Check::default()
    };
    let mut has_community = false;
    for word in rest {
        match word.to_lowercase().as_str() {
            "v1" | "1" => "1".clone_into(&mut check.send),
            "v2c" | "2c" => "2c".clone_into(&mut check.send),
            "v3" | "3" => return invalid("SNMP version 3 is not supported yet; write v1 or v2c"),
            _ if !has_community && word.len() <= 255 => {
                has_community = true;
                (*word).clone_into(&mut check.community);
            }
            _ => {
                return invalid(format!(
                    "unexpected argument {word:?}; write snmp HOST OID [COMMUNITY] [v1|v2c]"
                ));
            }
        }
    }
    Ok(check)
}
