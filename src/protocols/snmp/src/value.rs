//! Converts the value of a variable binding to text.

use crate::message::{MALFORMED, WIDE_GAUGE, WIDE_INTEGER};
use crate::octets::{to_hex, to_text};
use async_snmp::{Value, VarBind};
use std::net::Ipv4Addr;
use std::ops::Range;

/// Objects that are binary even if all their bytes happen to be printable.
const BINARY_OBJECTS: [&[u32]; 7] = [
    &[1, 3, 6, 1, 2, 1, 2, 2, 1, 6],     // ifPhysAddress
    &[1, 3, 6, 1, 2, 1, 3, 1, 1, 2],     // atPhysAddress
    &[1, 3, 6, 1, 2, 1, 4, 22, 1, 2],    // ipNetToMediaPhysAddress
    &[1, 3, 6, 1, 2, 1, 4, 35, 1, 4],    // ipNetToPhysicalPhysAddress
    &[1, 3, 6, 1, 2, 1, 17, 1, 1],       // dot1dBaseBridgeAddress
    &[1, 3, 6, 1, 2, 1, 17, 4, 3, 1, 1], // dot1dTpFdbAddress
    &[1, 3, 6, 1, 2, 1, 25, 3, 5, 1, 2], // hrPrinterDetectedErrorState
];
/// A longer value of these objects may be an address that the device has spelled out.
const MAX_BINARY_OBJECT_BYTES: usize = 8;

/// Sensors whose type is unsigned, so that their negative readings wrap around.
const SIGNED_GAUGES: [&[u32]; 4] = [
    &[1, 3, 6, 1, 4, 1, 2021, 13, 16, 2, 1, 3], // lmTempSensorsValue
    &[1, 3, 6, 1, 4, 1, 2021, 13, 16, 4, 1, 3], // lmVoltSensorsValue
    &[1, 3, 6, 1, 4, 1, 2021, 13, 16, 5, 1, 3], // lmMiscSensorsValue
    &[1, 3, 6, 1, 4, 1, 9, 9, 13, 1, 3, 1, 3],  // ciscoEnvMonTemperatureStatusValue
];
/// What becomes of a small negative INTEGER, such as a signal level, if a 64-bit agent does not extend its sign.
const WRAPPED_INTEGERS: Range<i64> = (1 << 32) - 1_000_000..1 << 32;

/// What a variable binding holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A text, a number, an OID or an IP address.
    Text(String),
    /// Bytes that are not text, in hexadecimal: `00 1A 2B`.
    Binary(String),
    /// Bytes that are invalid for their type, in hexadecimal.
    Malformed(String),
    /// NULL, or an exception such as `noSuchObject`.
    Absent,
}

impl Content {
    /// Returns the text or the hexadecimal bytes.
    pub fn into_text(self) -> String {
        match self {
            Content::Text(text) | Content::Binary(text) | Content::Malformed(text) => text,
            Content::Absent => String::new(),
        }
    }
}

/// Decodes the value of a binding.
pub fn decode_value(binding: &VarBind) -> Content {
    let is_in = |objects: &[&[u32]]| objects.iter().any(|object| binding.oid.arcs().starts_with(object));
    let gauge = |n: u32| if is_in(&SIGNED_GAUGES) { n.cast_signed().to_string() } else { n.to_string() };
    let octets = |bytes: &[u8]| {
        let is_binary = (1..=MAX_BINARY_OBJECT_BYTES).contains(&bytes.len()) && is_in(&BINARY_OBJECTS);
        to_text(bytes).filter(|_| !is_binary).map_or_else(|| Content::Binary(to_hex(bytes)), Content::Text)
    };
    Content::Text(match &binding.value {
        Value::Integer(n) => n.to_string(),
        Value::Gauge32(n) => gauge(*n),
        Value::Counter32(n) | Value::UInteger32(n) | Value::TimeTicks(n) => n.to_string(),
        Value::Counter64(n) => n.to_string(),
        Value::ObjectIdentifier(oid) if oid.arcs().is_empty() => "0.0".to_owned(),
        Value::ObjectIdentifier(oid) => oid.to_string(),
        Value::IpAddress(address) => Ipv4Addr::from(*address).to_string(),
        Value::OctetString(bytes) => return octets(bytes),
        Value::Opaque(bytes) => return opaque_number(bytes).map_or_else(|| octets(bytes), Content::Text),
        Value::Unknown { tag: WIDE_INTEGER, data } => match signed(data) {
            n if WRAPPED_INTEGERS.contains(&n) => (n as i32).to_string(),
            n => n.to_string(),
        },
        Value::Unknown { tag: WIDE_GAUGE, data } => match unsigned(data) {
            // The agent has extended the highest of 32 bits as if it were a sign.
            n if n.leading_ones() > 32 => gauge(n as u32),
            n => n.to_string(),
        },
        Value::Unknown { tag: MALFORMED, data } => return Content::Malformed(to_hex(data)),
        Value::Nsap(data) | Value::Unknown { data, .. } => return Content::Binary(to_hex(data)),
        _ => return Content::Absent,
    })
}

/// Returns the name that Net-SNMP prints for the type of a value with this content, or `Malformed`.
pub fn type_name(value: &Value, content: &Content) -> &'static str {
    match (value, content) {
        (Value::Integer(_) | Value::Unknown { tag: WIDE_INTEGER, .. }, _) => "INTEGER",
        (Value::Gauge32(_) | Value::Unknown { tag: WIDE_GAUGE, .. }, _) => "Gauge32",
        (Value::Counter32(_), _) => "Counter32",
        (Value::Counter64(_), _) => "Counter64",
        (Value::UInteger32(_), _) => "UInteger32",
        (Value::TimeTicks(_), _) => "Timeticks",
        (Value::ObjectIdentifier(_), _) => "OID",
        (Value::IpAddress(_), _) => "IpAddress",
        (Value::Opaque(_), _) => "Opaque",
        (_, Content::Text(_)) => "STRING",
        (_, Content::Binary(_)) => "Hex-STRING",
        (_, Content::Malformed(_)) => "Malformed",
        (_, Content::Absent) => "NULL",
    }
}

/// Decodes a number inside an Opaque value (draft-perkins-opaque-01).
fn opaque_number(bytes: &[u8]) -> Option<String> {
    const COUNTER_64: u8 = 0x76;
    const FLOAT: u8 = 0x78;
    const DOUBLE: u8 = 0x79;
    const INTEGER_64: u8 = 0x7a;
    const UNSIGNED_64: u8 = 0x7b;
    let [0x9f, tag, length, number @ ..] = bytes else { return None };
    Some(match (*tag, *length, number) {
        _ if usize::from(*length) != number.len() => return None,
        (FLOAT, ..) => f32::from_be_bytes(number.try_into().ok()?).to_string(),
        (DOUBLE, ..) => f64::from_be_bytes(number.try_into().ok()?).to_string(),
        (INTEGER_64, 1..=8, _) => signed(number).to_string(),
        (COUNTER_64 | UNSIGNED_64, 1..=8, _) | (COUNTER_64 | UNSIGNED_64, 9, [0, ..]) => {
            unsigned(number).to_string()
        }
        _ => return None,
    })
}

fn unsigned(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

fn signed(bytes: &[u8]) -> i64 {
    let sign = if matches!(bytes, [0x80..=0xff, ..]) { -1 } else { 0 };
    bytes.iter().fold(sign, |number, byte| (number << 8) | i64::from(*byte))
}
