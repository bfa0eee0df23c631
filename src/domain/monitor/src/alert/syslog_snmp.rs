//! Parses syslog and SNMP trap targets: `syslog://log.example.org`, `snmp://nms.example.org:162`,
//! `snmp://elpis@nms.example.org?auth=sha256&priv=aes128`.

use super::smtp_relay::parse_host_and_port;

/// A syslog server or an SNMP trap receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyslogSnmpTarget {
    /// The protocol and transport.
    pub protocol: SyslogSnmpProtocol,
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
    pub hash: SnmpAuthProtocol,
    /// The privacy (encryption) protocol; `None` = no encryption.
    pub cipher: Option<SnmpPrivProtocol>,
}

/// An SNMPv3 authentication protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
#[allow(missing_docs)] // algorithm names
pub enum SnmpAuthProtocol {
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
pub enum SnmpPrivProtocol {
    Aes128,
    Aes192,
    Aes256,
}

/// The protocol and transport of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyslogSnmpProtocol {
    /// `syslog://`: syslog over UDP, one datagram per message.
    SyslogUdp,
    /// `syslog+tcp://`: syslog over TCP.
    SyslogTcp,
    /// `syslog+tls://`: syslog over TLS.
    SyslogTls,
    /// `snmp://`: SNMPv2c traps, or SNMPv3 traps if a user is given.
    SnmpTrap,
}

const SCHEMES: [(&str, SyslogSnmpProtocol, u16); 4] = [
    ("syslog", SyslogSnmpProtocol::SyslogUdp, 514),
    ("syslog+tcp", SyslogSnmpProtocol::SyslogTcp, 514),
    ("syslog+tls", SyslogSnmpProtocol::SyslogTls, 6514),
    ("snmp", SyslogSnmpProtocol::SnmpTrap, 162),
];

/// Protocol names in lower case and without hyphens. Input is normalised to match, because net-snmp writes
/// `SHA-256` and `AES`.
const HASHES: [(&str, SnmpAuthProtocol); 6] = [
    ("md5", SnmpAuthProtocol::Md5),
    ("sha", SnmpAuthProtocol::Sha1),
    ("sha224", SnmpAuthProtocol::Sha224),
    ("sha256", SnmpAuthProtocol::Sha256),
    ("sha384", SnmpAuthProtocol::Sha384),
    ("sha512", SnmpAuthProtocol::Sha512),
];
/// Ciphers, each with the shortest hash that yields a key of its length. A shorter hash would require key
/// extension, on which implementations disagree.
const CIPHERS: [(&str, SnmpPrivProtocol, SnmpAuthProtocol); 4] = [
    ("aes", SnmpPrivProtocol::Aes128, SnmpAuthProtocol::Md5),
    ("aes128", SnmpPrivProtocol::Aes128, SnmpAuthProtocol::Md5),
    ("aes192", SnmpPrivProtocol::Aes192, SnmpAuthProtocol::Sha224),
    ("aes256", SnmpPrivProtocol::Aes256, SnmpAuthProtocol::Sha256),
];
/// Minimum password length (RFC 3414, section 11.2).
const MIN_PASSWORD_LEN: usize = 8;

impl TrapUser {
    /// Parses a user name and the URL's query string.
    fn parse(name: &str, options: &str) -> Result<TrapUser, String> {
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
        let (mut hash, mut cipher) =
            (Some(SnmpAuthProtocol::Sha256), Some((SnmpPrivProtocol::Aes128, SnmpAuthProtocol::Md5)));
        for option in options.split('&').filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let normalized = value.replace('-', "").to_lowercase();
            match key {
                "auth" => hash = HASHES.iter().find(|(name, _)| *name == normalized).map(|(_, hash)| *hash),
                "priv" if normalized == "none" => cipher = None,
                "priv" => {
                    let found = CIPHERS.iter().find(|(name, ..)| *name == normalized);
                    let (_, selected, min_hash) = found.ok_or_else(|| {
                        format!("priv={value} is not supported; use aes128, aes192, aes256 or none")
                    })?;
                    cipher = Some((*selected, *min_hash));
                }
                _ => return Err(format!("unknown option {key:?}; use ?auth=sha256&priv=aes128")),
            }
        }
        let hash = hash.ok_or("auth must be one of md5, sha, sha224, sha256, sha384 or sha512")?;
        if cipher.is_some_and(|(_, min_hash)| hash < min_hash) {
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
        let (auth_password, priv_password) = key.split_once(' ').unwrap_or((key, key));
        let priv_password = priv_password.trim_start();
        if auth_password.len() < MIN_PASSWORD_LEN
            || priv_password.len() < MIN_PASSWORD_LEN
            || priv_password.contains(' ')
        {
            return Err(format!(
                "the SNMP user {} needs a password of at least {MIN_PASSWORD_LEN} characters; set it as the \
                 channel's key. To use separate passwords, enter the authentication password, a space \
                 and the privacy password",
                self.name
            ));
        }
        Ok((auth_password, priv_password))
    }
}

impl SyslogSnmpTarget {
    /// Parses a syslog or SNMP target. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If the host, the port, the user or an option is invalid.
    pub fn parse(to: &str) -> Option<Result<SyslogSnmpTarget, String>> {
        let (scheme, after_scheme) = to.split_once("://")?;
        let (_, protocol, default_port) =
            SCHEMES.into_iter().find(|(name, ..)| name.eq_ignore_ascii_case(scheme))?;
        let (user, authority, options) =
            match after_scheme.rsplit_once('@').filter(|_| protocol == SyslogSnmpProtocol::SnmpTrap) {
                Some((user, rest)) => {
                    let (authority, options) = rest.split_once('?').unwrap_or((rest, ""));
                    (Some(user), authority, options)
                }
                None => (None, after_scheme, ""),
            };
        let Some((host, port)) = parse_host_and_port(authority, default_port) else {
            let user = if protocol == SyslogSnmpProtocol::SnmpTrap { "[USER@]" } else { "" };
            return Some(Err(format!("the host or port is invalid; write {scheme}://{user}HOST:PORT")));
        };
        let user = user.map(|name| TrapUser::parse(name, options)).transpose();
        Some(user.map(|user| SyslogSnmpTarget { protocol, host, port, user }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_syslog_and_snmp_targets() {
        for (to, protocol, host, port) in [
            ("syslog://log.example.org", SyslogSnmpProtocol::SyslogUdp, "log.example.org", 514),
            ("syslog+tls://[2001:db8::1]", SyslogSnmpProtocol::SyslogTls, "2001:db8::1", 6514),
            ("snmp://10.0.0.9:1162/", SyslogSnmpProtocol::SnmpTrap, "10.0.0.9", 1162),
        ] {
            let receiver = SyslogSnmpTarget { protocol, host: host.to_owned(), port, user: None };
            assert_eq!(SyslogSnmpTarget::parse(to), Some(Ok(receiver)), "{to}");
        }
        assert_eq!(SyslogSnmpTarget::parse("https://example.org"), None);
        for invalid in [
            "syslog://",
            "snmp://a b",
            "syslog+tcp://a:x",
            "syslog://kim@10.0.0.9",
            "snmp://10.0.0.9?auth=sha",
        ] {
            assert!(
                SyslogSnmpTarget::parse(invalid).unwrap().unwrap_err().contains("HOST:PORT"),
                "{invalid}"
            );
        }
    }

    #[test]
    fn parses_snmpv3_users_and_protocols() {
        for (to, hash, cipher) in [
            ("snmp://elpis@nms", SnmpAuthProtocol::Sha256, Some(SnmpPrivProtocol::Aes128)),
            (
                "snmp://elpis@nms:1162?auth=SHA-512&priv=AES-256",
                SnmpAuthProtocol::Sha512,
                Some(SnmpPrivProtocol::Aes256),
            ),
            ("snmp://elpis@[::1]:162/?priv=none&auth=md5", SnmpAuthProtocol::Md5, None),
        ] {
            let user = TrapUser { name: "elpis".to_owned(), hash, cipher };
            assert_eq!(SyslogSnmpTarget::parse(to).unwrap().unwrap().user, Some(user), "{to}");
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
            let why = SyslogSnmpTarget::parse(to).unwrap().unwrap_err();
            assert!(why.contains(part), "{to}: {why}");
        }
        let to = "snmp://elpis@nms";
        let user = SyslogSnmpTarget::parse(to).unwrap().unwrap().user.unwrap();
        assert_eq!(user.passwords("secret-1"), Ok(("secret-1", "secret-1")));
        assert_eq!(user.passwords("secret-1 secret-2"), Ok(("secret-1", "secret-2")));
        for invalid in ["", "secret", "secret-1 short", "secret-1 secret-2 secret-3"] {
            assert!(user.passwords(invalid).unwrap_err().contains("elpis needs a password"), "{invalid}");
        }
    }
}
