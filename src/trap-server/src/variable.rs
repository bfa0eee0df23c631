//! Converts variable bindings to text, with the type names of Net-SNMP.

use async_snmp::{Value, VarBind};
use elpis_monitor::trap::TrapVariable;
use std::net::Ipv4Addr;

pub(crate) fn convert(binding: &VarBind) -> TrapVariable {
    let (value_type, value) = match &binding.value {
        Value::Integer(number) => ("INTEGER", number.to_string()),
        Value::OctetString(bytes) => match printable(bytes) {
            Some(text) => ("STRING", text.to_owned()),
            None => ("Hex-STRING", hex(bytes)),
        },
        Value::ObjectIdentifier(oid) => ("OID", oid.to_string()),
        Value::IpAddress(octets) => ("IpAddress", Ipv4Addr::from(*octets).to_string()),
        Value::Counter32(number) => ("Counter32", number.to_string()),
        Value::Gauge32(number) => ("Gauge32", number.to_string()),
        Value::UInteger32(number) => ("UInteger32", number.to_string()),
        Value::TimeTicks(ticks) => ("Timeticks", ticks.to_string()),
        Value::Counter64(number) => ("Counter64", number.to_string()),
        Value::Opaque(bytes) => ("Opaque", hex(bytes)),
        Value::Nsap(data) | Value::Unknown { data, .. } => ("Hex-STRING", hex(data)),
        _ => ("NULL", String::new()),
    };
    TrapVariable { oid: binding.oid.to_string(), value_type: value_type.to_owned(), value }
}

/// Returns the bytes as text, unless they are binary. Some devices end their texts with a NUL.
fn printable(bytes: &[u8]) -> Option<&str> {
    let bytes = bytes.strip_suffix(b"\0").filter(|text| !text.is_empty()).unwrap_or(bytes);
    let text = std::str::from_utf8(bytes).ok()?;
    text.chars().all(|c| !c.is_control() || matches!(c, '\t' | '\r' | '\n')).then_some(text)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(" ")
}
