//! Converts SNMP values to module values. Performs no I/O.

use super::GetResult;
use crate::credentials::Secrets;
use crate::{Failure, ProbeValue, pattern};
use async_snmp::{Oid, Value};
use elpis_monitor::{ValueKind, parse_number};

/// OID prefix of `ifPhysAddress`. These values are always shown as hex, because all six bytes of a MAC
/// address may happen to be printable.
const IF_PHYS_ADDRESS_PREFIX: &str = "1.3.6.1.2.1.2.2.1.6.";

/// Formats an octet string as text if it is printable, and as hex otherwise.
fn format_octets(bytes: &[u8], oid: &Oid) -> String {
    let hex = || bytes.iter().map(|b| format!("{b:02X}")).collect::<Vec<_>>().join(" ");
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
    if end == 0 && !bytes.is_empty() || oid.to_string().starts_with(IF_PHYS_ADDRESS_PREFIX) {
        return hex();
    }
    // C programs pad strings with NUL bytes, and may leave some between two strings.
    let text = pattern::text(&bytes[..end]).replace('\0', " ");
    let readable = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
    if text.chars().all(readable) && bytes[..end].iter().filter(|byte| **byte == 0).count() <= end / 4 {
        text
    } else {
        hex()
    }
}

/// Decodes a float in an Opaque value: `9F 78 04` followed by four bytes, or `9F 79 08` followed by eight.
fn decode_opaque_float(bytes: &[u8]) -> Option<String> {
    match bytes {
        [0x9f, 0x78, 4, rest @ ..] => rest.try_into().ok().map(|rest| f32::from_be_bytes(rest).to_string()),
        [0x9f, 0x79, 8, rest @ ..] => rest.try_into().ok().map(|rest| f64::from_be_bytes(rest).to_string()),
        _ => None,
    }
}

/// Formats a value without its type and without surrounding quotes. Returns `None` if the value means that
/// the OID does not exist.
pub(super) fn format_value(value: &Value, oid: &Oid) -> Option<String> {
    let text = match value {
        Value::Integer(n) => n.to_string(),
        Value::Counter32(n) | Value::Gauge32(n) | Value::UInteger32(n) | Value::TimeTicks(n) => n.to_string(),
        Value::Counter64(n) => n.to_string(),
        Value::Opaque(bytes) => decode_opaque_float(bytes).unwrap_or_else(|| format_octets(bytes, oid)),
        Value::OctetString(bytes) | Value::Nsap(bytes) => format_octets(bytes, oid),
        Value::ObjectIdentifier(oid) => oid.to_string(),
        Value::IpAddress(b) => std::net::Ipv4Addr::from(*b).to_string(),
        _ => return None,
    };
    let quoted = text.strip_prefix('"').and_then(|t| t.strip_suffix('"'));
    Some(quoted.unwrap_or(&text).to_owned())
}

/// Converts the result of a GET to a value of the module's type.
pub(crate) fn to_module_value(
    result: Result<GetResult, Failure>,
    kind: ValueKind,
    dead_is_zero: bool,
) -> Result<ProbeValue, Failure> {
    match (result?, kind) {
        (GetResult::Value(text), ValueKind::Boolean) if text.trim() == "1" => Ok("1".to_owned().into()),
        (GetResult::Value(text), ValueKind::Boolean) => {
            Ok(ProbeValue::down(format!("the value is {text:?}, expected 1")))
        }
        (GetResult::NoResponse(why) | GetResult::Missing(why), ValueKind::Boolean) if dead_is_zero => {
            Ok(ProbeValue::down(why))
        }
        (GetResult::NoResponse(why) | GetResult::Missing(why), _) => Err(Failure::Failed(why)),
        (GetResult::Value(text), ValueKind::Text) => Ok(text.into()),
        (GetResult::Value(text), _) => match parse_number(&text) {
            Some(_) => Ok(text.trim().to_owned().into()),
            _ => Err(Failure::failed(format!(
                "the SNMP value is not numeric: {:?}",
                text.chars().take(60).collect::<String>()
            ))),
        },
    }
}

/// Removes the secrets of named credentials from a value. A number may contain a numeric community by chance, and is
/// left as it is for a numeric module.
pub(crate) fn redact(
    result: Result<GetResult, Failure>,
    kind: ValueKind,
    secrets: &Secrets,
) -> Result<GetResult, Failure> {
    match result? {
        GetResult::Value(text) if kind == ValueKind::Text || parse_number(&text).is_none() => {
            Ok(GetResult::Value(secrets.redact_text(text)))
        }
        other => Ok(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::str::FromStr;

    #[test]
    fn no_response_is_zero_or_error_depending_on_setting() {
        let no_response = || Ok(GetResult::NoResponse("silent".into()));
        assert_eq!(
            to_module_value(no_response(), ValueKind::Boolean, true).unwrap(),
            ProbeValue::down("silent")
        );
        assert!(to_module_value(no_response(), ValueKind::Boolean, false).is_err());
        assert!(to_module_value(no_response(), ValueKind::Numeric, true).is_err());
    }

    #[test]
    fn converts_values_to_module_type() {
        let oid = Oid::from_str("1.3.6.1").unwrap();
        let value = |v: &Value, kind| {
            to_module_value(Ok(GetResult::Value(format_value(v, &oid).unwrap())), kind, true).map(|f| f.value)
        };
        assert_eq!(value(&Value::TimeTicks(4711), ValueKind::Numeric).unwrap(), "4711");
        assert_eq!(value(&Value::Integer(2), ValueKind::Boolean).unwrap(), "0");
        assert_eq!(value(&Value::Integer(1), ValueKind::Boolean).unwrap(), "1");
        let text = |bytes: &[u8]| Value::OctetString(bytes.to_vec().into());
        assert_eq!(value(&text(b"\"up\""), ValueKind::Text).unwrap(), "up");
        assert!(value(&text(b"\"up\""), ValueKind::Numeric).is_err());
        assert_eq!(value(&text(b"23,5"), ValueKind::Numeric).unwrap(), "23,5");
        assert_eq!(format_value(&Value::NoSuchObject, &oid), None);
        let float = Value::Opaque(vec![0x9f, 0x78, 4, 0x41, 0xbc, 0, 0].into());
        assert_eq!(value(&float, ValueKind::Numeric).unwrap(), "23.5");
    }

    #[test]
    fn formats_octets_as_text_or_hex() {
        let oid = Oid::from_str("1.3.6.1").unwrap();
        for (bytes, text) in [
            (&b"eth0"[..], "eth0"),
            (b"K\xfcche", "Küche"),
            ("Küche".as_bytes(), "Küche"),
            (b"eth0\0\0\0", "eth0"),
            (b"Laser\0Jet", "Laser Jet"),
            (b"\0\x1a\x2b\x3c\x4d\x5e", "00 1A 2B 3C 4D 5E"),
            (b"\0\0", "00 00"),
            (b"", ""),
        ] {
            assert_eq!(format_octets(bytes, &oid), text);
        }
        let interface = Oid::from_str("1.3.6.1.2.1.2.2.1.6.1").unwrap();
        assert_eq!(format_octets(b"ABCDEF", &interface), "41 42 43 44 45 46");
    }
}
