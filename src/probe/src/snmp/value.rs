//! Converts SNMP values to module values. Performs no I/O.

use super::Got;
use crate::{Failure, Found, pattern};
use async_snmp::{Oid, Value};
use elpis_monitor::{Kind, parse_number};

/// OID prefix of `ifPhysAddress`. These values are always shown as hex, because all six bytes of a MAC
/// address may happen to be printable.
const ADDRESSES: &str = "1.3.6.1.2.1.2.2.1.6.";

/// Formats an octet string as text if it is printable, and as hex otherwise.
fn octets(bytes: &[u8], oid: &Oid) -> String {
    let hex = || bytes.iter().map(|b| format!("{b:02X}")).collect::<Vec<_>>().join(" ");
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
    if end == 0 && !bytes.is_empty() || oid.to_string().starts_with(ADDRESSES) {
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
fn packed(bytes: &[u8]) -> Option<String> {
    match bytes {
        [0x9f, 0x78, 4, rest @ ..] => rest.try_into().ok().map(|rest| f32::from_be_bytes(rest).to_string()),
        [0x9f, 0x79, 8, rest @ ..] => rest.try_into().ok().map(|rest| f64::from_be_bytes(rest).to_string()),
        _ => None,
    }
}

/// Formats a value without its type and without surrounding quotes. Returns `None` if the value means that
/// the OID does not exist.
pub(super) fn plain(value: &Value, oid: &Oid) -> Option<String> {
    let text = match value {
        Value::Integer(n) => n.to_string(),
        Value::Counter32(n) | Value::Gauge32(n) | Value::UInteger32(n) | Value::TimeTicks(n) => n.to_string(),
        Value::Counter64(n) => n.to_string(),
        Value::Opaque(bytes) => packed(bytes).unwrap_or_else(|| octets(bytes, oid)),
        Value::OctetString(bytes) | Value::Nsap(bytes) => octets(bytes, oid),
        Value::ObjectIdentifier(oid) => oid.to_string(),
        Value::IpAddress(b) => std::net::Ipv4Addr::from(*b).to_string(),
        _ => return None,
    };
    let quoted = text.strip_prefix('"').and_then(|t| t.strip_suffix('"'));
    Some(quoted.unwrap_or(&text).to_owned())
}

/// Converts the result of a GET to a value of the module's type.
pub(crate) fn judge(got: Result<Got, Failure>, kind: Kind, dead_is_zero: bool) -> Result<Found, Failure> {
    match (got?, kind) {
        (Got::Value(text), Kind::Boolean) if text.trim() == "1" => Ok("1".to_owned().into()),
        (Got::Value(text), Kind::Boolean) => Ok(Found::down(format!("the value is {text:?}, expected 1"))),
        (Got::Nothing(why) | Got::Missing(why), Kind::Boolean) if dead_is_zero => Ok(Found::down(why)),
        (Got::Nothing(why) | Got::Missing(why), _) => Err(Failure::Failed(why)),
        (Got::Value(text), Kind::Text) => Ok(text.into()),
        (Got::Value(text), _) => match parse_number(&text) {
            Some(_) => Ok(text.trim().to_owned().into()),
            _ => Err(Failure::failed(format!(
                "the SNMP value is not numeric: {:?}",
                text.chars().take(60).collect::<String>()
            ))),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::str::FromStr;

    #[test]
    fn a_silent_target_is_zero_or_an_error_by_setting() {
        let silent = || Ok(Got::Nothing("silent".into()));
        assert_eq!(judge(silent(), Kind::Boolean, true).unwrap(), Found::down("silent"));
        assert!(judge(silent(), Kind::Boolean, false).is_err());
        assert!(judge(silent(), Kind::Numeric, true).is_err());
    }

    #[test]
    fn values_become_what_the_type_wants() {
        let oid = Oid::from_str("1.3.6.1").unwrap();
        let value =
            |v: &Value, kind| judge(Ok(Got::Value(plain(v, &oid).unwrap())), kind, true).map(|f| f.value);
        assert_eq!(value(&Value::TimeTicks(4711), Kind::Numeric).unwrap(), "4711");
        assert_eq!(value(&Value::Integer(2), Kind::Boolean).unwrap(), "0");
        assert_eq!(value(&Value::Integer(1), Kind::Boolean).unwrap(), "1");
        let text = |bytes: &[u8]| Value::OctetString(bytes.to_vec().into());
        assert_eq!(value(&text(b"\"up\""), Kind::Text).unwrap(), "up");
        assert!(value(&text(b"\"up\""), Kind::Numeric).is_err());
        assert_eq!(value(&text(b"23,5"), Kind::Numeric).unwrap(), "23,5");
        assert_eq!(plain(&Value::NoSuchObject, &oid), None);
        let float = Value::Opaque(vec![0x9f, 0x78, 4, 0x41, 0xbc, 0, 0].into());
        assert_eq!(value(&float, Kind::Numeric).unwrap(), "23.5");
    }

    #[test]
    fn octets_are_text_or_hexadecimal_digits() {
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
            assert_eq!(octets(bytes, &oid), text);
        }
        let interface = Oid::from_str("1.3.6.1.2.1.2.2.1.6.1").unwrap();
        assert_eq!(octets(b"ABCDEF", &interface), "41 42 43 44 45 46");
    }
}
