//! The authentication and privacy protocols of SNMPv3's user-based security model (USM), and their names.

/// Minimum length of a password, in bytes (RFC 3414, section 11.2).
pub const MIN_PASSWORD_BYTES: usize = 8;
/// Maximum length of a user name or context name, in bytes.
pub const MAX_NAME_BYTES: usize = 32;

/// An authentication protocol, ordered by the length of its digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[allow(missing_docs)] // algorithm names
pub enum AuthProtocol {
    Md5,
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

/// A privacy (encryption) protocol. The AES variants of one key length differ only in how they extend a digest that is
/// shorter than the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum PrivProtocol {
    /// DES in CBC mode.
    Des,
    /// Triple DES in CBC mode.
    Des3,
    /// AES-128.
    Aes128,
    /// AES-192 with Blumenthal's key extension, as in Net-SNMP.
    Aes192,
    /// AES-256 with Blumenthal's key extension, as in Net-SNMP.
    Aes256,
    /// AES-192 with Reeder's key extension, as in Cisco devices.
    Aes192Cisco,
    /// AES-256 with Reeder's key extension, as in Cisco devices.
    Aes256Cisco,
}

impl AuthProtocol {
    /// The canonical names, in the order of the variants.
    pub const NAMES: &[&str] = &["md5", "sha", "sha224", "sha256", "sha384", "sha512"];

    /// Returns the canonical name, which the `FromStr` of `async_snmp::AuthProtocol` also accepts.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// Parses a name, ignoring case and hyphens.
    ///
    /// # Errors
    /// If the protocol is unknown.
    pub fn parse(input: &str) -> Result<AuthProtocol, String> {
        match normalize(input).as_str() {
            "md5" => Ok(Self::Md5),
            "sha" | "sha1" => Ok(Self::Sha1),
            "sha224" => Ok(Self::Sha224),
            "sha256" => Ok(Self::Sha256),
            "sha384" => Ok(Self::Sha384),
            "sha512" => Ok(Self::Sha512),
            // The input is not repeated, because it may be a misplaced password.
            _ => Err(format!("unknown authentication protocol; use one of {}", Self::NAMES.join(", "))),
        }
    }
}

impl PrivProtocol {
    /// The canonical names, in the order of the variants.
    pub const NAMES: &[&str] = &["des", "3des", "aes128", "aes192", "aes256", "aes192c", "aes256c"];

    /// Returns the canonical name.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// Returns the name that states the key extension, which the `FromStr` of `async_snmp::PrivProtocol` accepts.
    pub fn long_name(self) -> &'static str {
        match self {
            Self::Des | Self::Des3 | Self::Aes128 => self.name(),
            Self::Aes192 => "aes192-blumenthal",
            Self::Aes256 => "aes256-blumenthal",
            Self::Aes192Cisco => "aes192-reeder",
            Self::Aes256Cisco => "aes256-reeder",
        }
    }

    /// Parses a name, ignoring case and hyphens.
    ///
    /// # Errors
    /// If the protocol is unknown.
    pub fn parse(input: &str) -> Result<PrivProtocol, String> {
        match normalize(input).as_str() {
            "des" => Ok(Self::Des),
            "3des" | "des3" | "3desede" => Ok(Self::Des3),
            "aes" | "aes128" => Ok(Self::Aes128),
            "aes192" | "aes192blumenthal" => Ok(Self::Aes192),
            "aes256" | "aes256blumenthal" => Ok(Self::Aes256),
            "aes192c" | "aes192cisco" | "aes192reeder" => Ok(Self::Aes192Cisco),
            "aes256c" | "aes256cisco" | "aes256reeder" => Ok(Self::Aes256Cisco),
            _ => Err(format!("unknown privacy protocol; use one of {}", Self::NAMES.join(", "))),
        }
    }
}

fn normalize(name: &str) -> String {
    name.trim().replace('-', "").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_the_spelling_of_net_snmp_is_accepted() {
        for name in AuthProtocol::NAMES {
            assert_eq!(AuthProtocol::parse(name).unwrap().name(), *name);
        }
        for name in PrivProtocol::NAMES {
            let protocol = PrivProtocol::parse(name).unwrap();
            assert_eq!((protocol.name(), PrivProtocol::parse(protocol.long_name())), (*name, Ok(protocol)));
        }
        assert_eq!(AuthProtocol::parse("SHA-256"), Ok(AuthProtocol::Sha256));
        assert_eq!(PrivProtocol::parse("AES-256-C"), Ok(PrivProtocol::Aes256Cisco));
        assert!(!AuthProtocol::parse("hush-hush").unwrap_err().contains("hush"));
    }
}
