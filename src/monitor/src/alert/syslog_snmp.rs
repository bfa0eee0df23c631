//! Parses syslog and SNMP trap targets: `syslog://log.example.org`, `snmp://nms.example.org:162`,
//! `snmp://elpis@nms.example.org?auth=sha256&priv=aes128`.

use super::smtp_relay::host_and_port;

/// A syslog server or an SNMP trap receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receiver {
    /// The protocol and transport.
    pub form: Form,
    /// Host name or IP address.
    pub host: String,
    /// Port number.
    pub port: u16,
    /// The SNMPv3 user; `None` = SNMPv2c, which uses only a community.
    pub user: Option<TrapUser>,
}

/// An SNMPv3 user, without its passwords.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrapUser {
    /// The user name.
    pub name: String,
    /// The authentication protocol.
    pub hash: Hash,
    /// The privacy (encryption) protocol; `None` = no encryption.
    pub cipher: Option<Cipher>,
}

/// An SNMPv3 authentication protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
#[allow(missing_docs)] // algorithm names
pub enum Hash {
    Md5,
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

/// An SNMPv3 privacy (encryption) protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // algorithm names
pub enum Cipher {
    Aes128,
    Aes192,
    Aes256,
}

/// The protocol and transport of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// `syslog://`: syslog over UDP, one datagram per message.
    Datagrams,
    /// `syslog+tcp://`: syslog over TCP.
    Connection,
    /// `syslog+tls://`: syslog over TLS.
    Encrypted,
    /// `snmp://`: SNMPv2c traps, or SNMPv3 traps if a user is given.
    Traps,
}

const FORMS: [(&str, Form, u16); 4] = [
    ("syslog", Form::Datagrams, 514),
    ("syslog+tcp", Form::Connection, 514),
    ("syslog+tls", Form::Encrypted, 6514),
    ("snmp", Form::Traps, 162),
];

/// Protocol names in lower case and without hyphens. Input is normalised to match, because net-snmp writes
/// `SHA-256` and `AES`.
const HASHES: [(&str, Hash); 6] = [
    ("md5", Hash::Md5),
    ("sha", Hash::Sha1),
    ("sha224", Hash::Sha224),
    ("sha256", Hash::Sha256),
    ("sha384", Hash::Sha384),
    ("sha512", Hash::Sha512),
];
/// Ciphers, each with the shortest hash that yields a key of its length. A shorter hash would require key
/// extension, on which implementations disagree.
const CIPHERS: [(&str, Cipher, Hash); 4] = [
    ("aes", Cipher::Aes128, Hash::Md5),
    ("aes128", Cipher::Aes128, Hash::Md5),
    ("aes192", Cipher::Aes192, Hash::Sha224),
    ("aes256", Cipher::Aes256, Hash::Sha256),
];
/// Minimum password length (RFC 3414, section 11.2).
const PASSWORD: usize = 8;

impl TrapUser {
    /// Parses a user name and the URL's query string.
    fn typed(name: &str, options: &str) -> Result<TrapUser, String> {
        if name.contains(':') {
            return Err(
                "the URL must not contain a password; set the password as the channel's key".to_owned()
            );
        }
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if name.is_empty() || name.len() > 32 || !name.chars().all(is_plain) {
            return Err(format!(
                "{name:?} is not a valid SNMP user name; use 1 to 32 letters, digits, - . or _"
            ));
        }
        let (mut hash, mut cipher) = (Some(Hash::Sha256), Some((Cipher::Aes128, Hash::Md5)));
        for option in options.split('&').filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let plain = value.replace('-', "").to_lowercase();
            match key {
                "auth" => hash = HASHES.iter().find(|(name, _)| *name == plain).map(|(_, hash)| *hash),
                "priv" if plain == "none" => cipher = None,
                "priv" => {
                    let found = CIPHERS.iter().find(|(name, ..)| *name == plain);
                    let (_, which, least) = found.ok_or_else(|| {
                        format!("priv={value} is not supported; use aes128, aes192, aes256 or none")
                    })?;
                    cipher = Some((*which, *least));
                }
                _ => return Err(format!("unknown option {key:?}; use ?auth=sha256&priv=aes128")),
            }
        }
        let hash = hash.ok_or("auth must be one of md5, sha, sha224, sha256, sha384 or sha512")?;
        if cipher.is_some_and(|(_, least)| hash < least) {
            return Err(
                "aes192 requires auth=sha224 or stronger, and aes256 requires auth=sha256 or stronger"
                    .to_owned(),
            );
        }
        Ok(TrapUser { name: name.to_owned(), hash, cipher: cipher.map(|(cipher, _)| cipher) })
    }

    /// Splits a channel's key into the authentication and privacy passwords. A single password is used for
    /// both.
    ///
    /// # Errors
    /// If a password is too short, or there are more than two.
    pub fn passwords<'a>(&self, key: &'a str) -> Result<(&'a str, &'a str), String> {
        let key = key.trim();
        let (signs, encrypts) = key.split_once(' ').unwrap_or((key, key));
        let encrypts = encrypts.trim_start();
        if signs.len() < PASSWORD || encrypts.len() < PASSWORD || encrypts.contains(' ') {
            return Err(format!(
                "the SNMP user {} needs a password of at least {PASSWORD} characters; set it as the \
                 channel's key. To use separate passwords, enter the authentication password, a space \
                 and the privacy password",
                self.name
            ));
        }
        Ok((signs, encrypts))
    }
}

impl Receiver {
    /// Parses a syslog or SNMP target. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If the host, the port, the user or an option is invalid.
    pub fn typed(to: &str) -> Option<Result<Receiver, String>> {
        let (scheme, whole) = to.split_once("://")?;
        let (_, form, usual) = FORMS.into_iter().find(|(name, ..)| name.eq_ignore_ascii_case(scheme))?;
        let (user, place, options) = match whole.rsplit_once('@').filter(|_| form == Form::Traps) {
            Some((user, rest)) => {
                let (place, options) = rest.split_once('?').unwrap_or((rest, ""));
                (Some(user), place, options)
            }
            None => (None, whole, ""),
        };
        let Some((host, port)) = host_and_port(place, usual) else {
            let user = if form == Form::Traps { "[USER@]" } else { "" };
            return Some(Err(format!("the host or port is invalid; write {scheme}://{user}HOST:PORT")));
        };
        let user = user.map(|name| TrapUser::typed(name, options)).transpose();
        Some(user.map(|user| Receiver { form, host, port, user }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receivers_are_read_as_typed() {
        for (to, form, host, port) in [
            ("syslog://log.example.org", Form::Datagrams, "log.example.org", 514),
            ("syslog+tls://[2001:db8::1]", Form::Encrypted, "2001:db8::1", 6514),
            ("snmp://10.0.0.9:1162/", Form::Traps, "10.0.0.9", 1162),
        ] {
            let receiver = Receiver { form, host: host.to_owned(), port, user: None };
            assert_eq!(Receiver::typed(to), Some(Ok(receiver)), "{to}");
        }
        assert_eq!(Receiver::typed("https://example.org"), None);
        for odd in [
            "syslog://",
            "snmp://a b",
            "syslog+tcp://a:x",
            "syslog://kim@10.0.0.9",
            "snmp://10.0.0.9?auth=sha",
        ] {
            assert!(Receiver::typed(odd).unwrap().unwrap_err().contains("HOST:PORT"), "{odd}");
        }
    }

    #[test]
    fn users_of_traps_are_read_with_their_protocols() {
        for (to, hash, cipher) in [
            ("snmp://elpis@nms", Hash::Sha256, Some(Cipher::Aes128)),
            ("snmp://elpis@nms:1162?auth=SHA-512&priv=AES-256", Hash::Sha512, Some(Cipher::Aes256)),
            ("snmp://elpis@[::1]:162/?priv=none&auth=md5", Hash::Md5, None),
        ] {
            let user = TrapUser { name: "elpis".to_owned(), hash, cipher };
            assert_eq!(Receiver::typed(to).unwrap().unwrap().user, Some(user), "{to}");
        }
        for (to, part) in [
            ("snmp://elpis:secret-1@nms", "the channel's key"),
            ("snmp://@nms", "not a valid SNMP user name"),
            ("snmp://elpis@nms?auth=none", "auth must be one of"),
            ("snmp://elpis@nms?priv=des", "use aes128"),
            ("snmp://elpis@nms?auth=sha&priv=aes256", "aes256 requires auth=sha256"),
            ("snmp://elpis@nms?level=authPriv", "?auth=sha256&priv=aes128"),
            ("snmp://elpis@", "[USER@]HOST:PORT"),
        ] {
            let why = Receiver::typed(to).unwrap().unwrap_err();
            assert!(why.contains(part), "{to}: {why}");
        }
        let to = "snmp://elpis@nms";
        let user = Receiver::typed(to).unwrap().unwrap().user.unwrap();
        assert_eq!(user.passwords("secret-1"), Ok(("secret-1", "secret-1")));
        assert_eq!(user.passwords("secret-1 secret-2"), Ok(("secret-1", "secret-2")));
        for odd in ["", "secret", "secret-1 short", "secret-1 secret-2 secret-3"] {
            assert!(user.passwords(odd).unwrap_err().contains("elpis needs a password"), "{odd}");
        }
    }
}
