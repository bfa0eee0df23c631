//! Assigns agents to shards.

use md5::{Digest, Md5};

/// Number of shards.
pub const SHARDS: u16 = 4096;

/// One of the 4,096 partitions of agents: the first 12 bits of MD5(agent name).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct Shard(u16);

impl Shard {
    /// Returns the shard with this number, or `None` if the number is out of range.
    pub fn new(number: u16) -> Option<Shard> {
        (number < SHARDS).then_some(Shard(number))
    }

    /// Returns the shard of an agent name. The bytes are hashed as they are, so case matters.
    pub fn of_agent(name: &str) -> Shard {
        let digest = Md5::digest(name.as_bytes());
        Shard(u16::from(digest[0]) << 4 | u16::from(digest[1]) >> 4)
    }

    /// Returns the shard of a report from its file name. The prefix before the final `[._]digits.data` is
    /// either the MD5 of the agent name in 32 hex digits or the name itself. Returns `None` if this is not
    /// the file name of a report.
    pub fn of_file(file_name: &str) -> Option<Shard> {
        let prefix = data_file_prefix(file_name)?;
        let hex = prefix.len() == 32 && prefix.bytes().all(|b| b.is_ascii_hexdigit());
        match hex {
            true => u16::from_str_radix(&prefix[..3], 16).ok().map(Shard),
            false => Some(Shard::of_agent(prefix)),
        }
    }

    /// Returns the shard's number, 0 to 4,095.
    pub fn number(self) -> u16 {
        self.0
    }
}

/// Returns the part of a report's file name that identifies the agent: everything before the final
/// `[._]digits.data`.
pub fn data_file_prefix(file_name: &str) -> Option<&str> {
    let stem = file_name.strip_suffix(".data")?;
    let separator = stem.rfind(['.', '_'])?;
    let digits = &stem[separator + 1..];
    (!digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit())).then_some(&stem[..separator])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashed_and_plain_file_names_map_to_same_shard() {
        // md5("testagent") = 857d089a3c60b127c0ae73d27cde535b
        let by_name = Shard::of_agent("testagent");
        assert_eq!(by_name.number(), 0x857);
        assert_eq!(Shard::of_file("857d089a3c60b127c0ae73d27cde535b.1795224001.data"), Some(by_name));
        assert_eq!(Shard::of_file("testagent_1795224001.data"), Some(by_name));
        assert_eq!(Shard::of_file("testagent.1795224001.data"), Some(by_name));
    }

    #[test]
    fn preserves_dots_in_names_and_rejects_other_files() {
        assert_eq!(data_file_prefix("web.example.org.17.data"), Some("web.example.org"));
        for name in ["x.self1700.data", "a.conf", "a..data", ".data", "a.12.data.part"] {
            assert_eq!(Shard::of_file(name), None, "{name}");
        }
    }
}
