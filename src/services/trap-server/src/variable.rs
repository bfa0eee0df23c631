//! Converts variable bindings to text, with the type names of Net-SNMP.

use async_snmp::{Value, VarBind};
use elpis_monitor::trap::TrapVariable;
use std::net::Ipv4Addr;

/// Maximum size of a trap's variables in memory. Thousands of traps are read at once, and the variables of one datagram
/// could otherwise take more than a megabyte.
const MAX_TOTAL_BYTES: usize = 32 << 10;
/// Estimated memory of a variable without its texts.
const OVERHEAD_BYTES: usize = 100;
/// `snmpTrapCommunity.0`, in which a relay passes on the sender's community (RFC 3584).
const FORWARDED_COMMUNITY_OID: &str = "1.3.6.1.6.3.18.1.4.0";

/// Returns the estimated memory of a variable.
pub(crate) fn size(variable: &TrapVariable) -> usize {
    OVERHEAD_BYTES + variable.oid.len() + variable.value.len()
}

/// Shortens the variables to the maximum size, and appends a variable that says so.
pub(crate) fn limit_size(variables: &mut Vec<TrapVariable>) {
    let mut total = 0;
    let exceeds = |variable: &TrapVariable| {
        total += size(variable);
        total > MAX_TOTAL_BYTES
    };
    let Some(last) = variables.iter().position(exceeds) else { return };
    let omitted = variables.len() - last - 1;
    variables.truncate(last + 1);
    let text = &mut variables[last].value;
    let length = text.len().saturating_sub(total - MAX_TOTAL_BYTES);
    text.truncate((0..=length).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0));
    let value =
        format!("The trap is too large: the previous value is cut off, and {omitted} variables are omitted");
    variables.push(TrapVariable { oid: "0.0".to_owned(), value_type: "STRING".to_owned(), value });
}

/// Converts a binding. A forwarded community is a credential, so it is masked before it can reach alerts and reports.
pub(crate) fn convert(binding: &VarBind) -> TrapVariable {
    let oid = binding.oid.to_string();
    let (value_type, value) = match &binding.value {
        _ if oid == FORWARDED_COMMUNITY_OID => ("STRING", "(hidden)".to_owned()),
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
    TrapVariable { oid, value_type: value_type.to_owned(), value }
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
