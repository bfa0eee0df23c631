//! Public keys of the users who may log in over SSH.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::fmt::{self, Display, Formatter};

/// A public key in base64. The encoded data starts with the key type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshKey(String);

/// Key types that the SSH server accepts.
const KEY_TYPES: [&str; 7] = [
    "ssh-ed25519",
    "ssh-rsa",
    "ecdsa-sha2-nistp256",
    "ecdsa-sha2-nistp384",
    "ecdsa-sha2-nistp521",
    "sk-ssh-ed25519@openssh.com",
    "sk-ecdsa-sha2-nistp256@openssh.com",
];
/// Maximum key length, in characters. An 8,192-bit RSA key has 1,400.
const MAX_KEY_LEN: usize = 2_000;
/// Maximum number of keys.
const MAX_KEYS: usize = 8;

impl SshKey {
    /// Parses a comma-separated list of keys. Each key is either a line from a `.pub` file or only its base64
    /// part. `none` gives an empty list.
    ///
    /// # Errors
    /// If a key is invalid or there are too many. The message does not echo the input, which could be a
    /// private key entered by mistake.
    pub fn parse_list(text: &str) -> Result<Vec<SshKey>, String> {
        if text.trim() == "none" {
            return Ok(Vec::new());
        }
        let keys: Option<Vec<SshKey>> = text.split(',').map(SshKey::parse).collect();
        keys.filter(|keys| keys.len() <= MAX_KEYS).ok_or_else(|| {
            format!(
                "expected up to {MAX_KEYS} comma-separated public keys in .pub file format (ssh-ed25519 \
                 AAAA…), or none"
            )
        })
    }

    fn parse(text: &str) -> Option<SshKey> {
        let mut words = text.split_whitespace();
        let first = words.next()?;
        // Any text after the key is a comment.
        let key = if KEY_TYPES.contains(&first) { words.next()? } else { first };
        (key.len() <= MAX_KEY_LEN && key_type(key).is_some()).then(|| SshKey(key.to_owned()))
    }
}

/// Returns the type of a complete key. A key consists of length-prefixed fields, the first of which is the
/// type (RFC 4253, section 6.6). A truncated key is rejected because it could never be used to log in.
fn key_type(key: &str) -> Option<&'static str> {
    let bytes = STANDARD.decode(key).ok()?;
    let mut rest = bytes.as_slice();
    let mut fields = Vec::new();
    while let Some((length, more)) = rest.split_first_chunk::<4>() {
        let (field, more) = more.split_at_checked(u32::from_be_bytes(*length).try_into().ok()?)?;
        fields.push(field);
        rest = more;
    }
    let key_type = KEY_TYPES.into_iter().find(|key_type| fields.first() == Some(&key_type.as_bytes()))?;
    (rest.is_empty() && fields.len() > 1).then_some(key_type)
}

impl Display for SshKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns the contents of the `authorized_keys` file.
#[must_use]
pub fn authorized_keys(keys: &[SshKey]) -> String {
    keys.iter().map(|key| format!("{} {key}\n", key_type(&key.0).unwrap_or_default())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boot_config::{BootConfig, parse_file};

    const KEY: &str = "AAAAC3NzaC1lZDI1NTE5AAAAIJ0wFUyHdTHdZNnDwo5xKBZ0uoSPBUlV4JzcTE1ij3mN";

    #[test]
    fn accepts_pub_file_format() {
        let file = format!("ssh = ssh-ed25519 {KEY} anna@desk, {KEY}\n");
        let (config, errors) = BootConfig::from_options(&parse_file("elpis.txt", file.as_bytes()).unwrap());
        assert!(errors.is_empty(), "{errors:?}");
        let line = format!("ssh-ed25519 {KEY}\n");
        assert_eq!(authorized_keys(&config.ssh), line.repeat(2));
        assert_eq!(config.to_options(), "", "SSH keys are stored separately by root");
        let (none, errors) = BootConfig::parse(&format!("elpis.ssh={KEY} elpis.ssh=none"));
        assert!(none.ssh.is_empty() && errors.is_empty());
    }

    #[test]
    fn rejects_invalid_keys() {
        for bad in [
            "",
            "yes",
            "ssh-ed25519",
            "-----BEGIN OPENSSH PRIVATE KEY-----",
            &format!("command=\"id\" ssh-ed25519 {KEY}"),
            &format!("{KEY},"),
            &format!("{KEY}\"x"),
            &KEY[..40],
            &KEY[..64],
            &KEY[..20],
            &KEY.replace("lZDI", "lZDJ"),
            &[KEY; MAX_KEYS + 1].join(","),
        ] {
            let why = SshKey::parse_list(bad).unwrap_err();
            assert!(why.contains(".pub") && !why.contains("PRIVATE"), "{bad}: {why}");
        }
    }
}
