//! Parses recordings in the `.snmprec` format.

use super::ber::{self, INTEGER, NULL, OBJECT_IDENTIFIER, OCTET_STRING, Oid};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::Bound;

const IP_ADDRESS: u8 = 64;
const COUNTER_32: u8 = 65;
const TIME_TICKS: u8 = 67;
const COUNTER_64: u8 = 70;

/// The objects of a device, with their encoded values.
#[derive(Clone, Debug)]
pub struct Recording(BTreeMap<Oid, Vec<u8>>);

impl Recording {
    /// Parses lines of the form `OID|TAG|VALUE`, in any order. Of two lines with the same OID, the later one counts. Empty
    /// lines and lines that start with `#` are ignored.
    ///
    /// The tags are 2 (integer), 4 (text), 5 (null), 6 (OID), 64 (IP address), 65 (32-bit counter), 66 (gauge), 67 (time
    /// ticks) and 70 (64-bit counter). After a tag that ends with `x`, such as `4x`, the value is hexadecimal.
    pub fn parse(text: &str) -> Recording {
        let lines =
            text.lines().map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with('#'));
        Recording(
            lines.map(|line| parse_line(line).unwrap_or_else(|| panic!("invalid record {line:?}"))).collect(),
        )
    }

    pub(super) fn get(&self, oid: &Oid, is_v1: bool) -> Option<&[u8]> {
        self.0.get(oid).map(Vec::as_slice).filter(|value| is_visible(value, is_v1))
    }

    /// Returns the first object after an OID.
    pub(super) fn next(&self, oid: &Oid, is_v1: bool) -> Option<(&Oid, &[u8])> {
        let later = self.0.range::<Oid, _>((Bound::Excluded(oid), Bound::Unbounded));
        later.map(|(oid, value)| (oid, value.as_slice())).find(|(_, value)| is_visible(value, is_v1))
    }
}

/// SNMPv1 has no 64-bit counters.
fn is_visible(value: &[u8], is_v1: bool) -> bool {
    !is_v1 || value[0] != COUNTER_64
}

fn parse_line(line: &str) -> Option<(Oid, Vec<u8>)> {
    let (oid, rest) = line.split_once('|')?;
    let (tag, value) = rest.split_once('|')?;
    if let Some(tag) = tag.strip_suffix('x') {
        let byte = |at: usize| u8::from_str_radix(value.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..value.len()).step_by(2).map(byte).collect::<Option<_>>()?;
        return Some((parse_oid(oid)?, ber::encode(tag.parse().ok()?, &[&bytes])));
    }
    let value = match tag.parse().ok()? {
        tag @ (OCTET_STRING | NULL) => ber::encode(tag, &[value.as_bytes()]),
        OBJECT_IDENTIFIER => ber::encode_oid(&parse_oid(value)?),
        IP_ADDRESS => ber::encode(IP_ADDRESS, &[&value.parse::<Ipv4Addr>().ok()?.octets()]),
        tag @ (INTEGER | COUNTER_32..=TIME_TICKS | COUNTER_64) => {
            ber::encode_integer(tag, value.parse().ok()?)
        }
        _ => return None,
    };
    Some((parse_oid(oid)?, value))
}

fn parse_oid(text: &str) -> Option<Oid> {
    text.trim_start_matches('.').split('.').map(|arc| arc.parse().ok()).collect()
}
