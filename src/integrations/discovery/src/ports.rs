//! Parses the TCP ports of a scan. Performs no I/O.

use crate::targets::{InputError, split_list};
use elpis_monitor::format::ellipsize;
use std::collections::BTreeSet;
use std::fmt;

/// Maximum number of ports in one scan.
pub const MAX_PORTS: usize = 128;
/// Remote login, mail, DNS, web, Windows and printing.
const DEFAULT_PORTS: [u16; 14] = [22, 23, 25, 53, 80, 135, 143, 443, 445, 587, 993, 3389, 8080, 9100];

/// The TCP ports that a scan tries on each address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ports(Vec<u16>);

impl Default for Ports {
    fn default() -> Ports {
        Ports(DEFAULT_PORTS.to_vec())
    }
}

impl Ports {
    /// Parses a list such as `22, 80, 8000-8010`. An empty text selects the default ports, and `none` no port.
    ///
    /// # Errors
    /// If an entry is invalid, or there are more than [`MAX_PORTS`] ports.
    pub fn parse(text: &str) -> Result<Ports, InputError> {
        if text.trim().eq_ignore_ascii_case("none") {
            return Ok(Ports(Vec::new()));
        }
        let mut ports = BTreeSet::new();
        for entry in split_list(text)? {
            let (first, last) = entry.split_once('-').unwrap_or((&entry, &entry));
            match (first.parse::<u16>(), last.parse::<u16>()) {
                (Ok(first @ 1..), Ok(last)) if first <= last => ports.extend(first..=last),
                _ => {
                    return Err(InputError(format!(
                        "{:?} is not a port from 1 to 65535 or a range of ports; write them like 22, 80, 8000-8010",
                        ellipsize(&entry, 100)
                    )));
                }
            }
            if ports.len() > MAX_PORTS {
                return Err(InputError(format!(
                    "there are more than {MAX_PORTS} ports, which is the limit; list only those that you want to monitor"
                )));
            }
        }
        Ok(if ports.is_empty() { Ports::default() } else { Ports(ports.into_iter().collect()) })
    }

    /// Returns the ports in ascending order.
    pub fn as_slice(&self) -> &[u16] {
        &self.0
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format_run = |run: &[u16]| match run {
            [first, _, .., last] => vec![format!("{first}-{last}")],
            _ => run.iter().map(u16::to_string).collect(),
        };
        let entries: Vec<String> = self.0.chunk_by(|a, b| b - a == 1).flat_map(format_run).collect();
        f.write_str(&if entries.is_empty() { "none".to_owned() } else { entries.join(",") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_formats_and_limits() {
        for (text, expected) in
            [("443 80,81;\n8000 - 8010, 80", "80,81,443,8000-8010"), ("None", "none"), ("1-128", "1-128")]
        {
            let ports = Ports::parse(text).unwrap();
            assert_eq!(ports.to_string(), expected);
            assert_eq!(Ports::parse(expected), Ok(ports));
        }
        assert_eq!(Ports::parse(" "), Ports::parse(&Ports::default().to_string()));
        for (text, reason) in
            [("0", "not a port"), ("65536", "not a port"), ("9-5", "not a port"), ("1-65535", "128")]
        {
            assert!(Ports::parse(text).unwrap_err().to_string().contains(reason), "{text}");
        }
    }
}
