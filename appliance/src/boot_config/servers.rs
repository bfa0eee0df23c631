//! External servers in the boot configuration: NTP servers, the log server and the update URL.

use std::fmt::{self, Display, Formatter};
use std::net::Ipv6Addr;
use std::str::FromStr;

/// An NTP server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeServer {
    /// Host name or IP address.
    pub host: String,
    /// Whether responses are authenticated with Network Time Security (RFC 8915).
    pub nts: bool,
}

impl TimeServer {
    /// Maximum number of NTP servers.
    pub(super) const MAX_COUNT: usize = 8;

    pub(super) fn parse_list(text: &str) -> Option<Vec<TimeServer>> {
        let parse_one = |part: &str| {
            let (host, nts) = part.strip_prefix("nts:").map_or((part, false), |host| (host, true));
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | ':');
            let valid =
                (1..=253).contains(&host.len()) && host.chars().all(is_allowed) && !host.starts_with('-');
            valid.then(|| TimeServer { host: host.to_owned(), nts })
        };
        let servers: Vec<TimeServer> = text.split(',').map(parse_one).collect::<Option<_>>()?;
        (servers.len() <= TimeServer::MAX_COUNT).then_some(servers)
    }

    pub(super) fn to_option(&self) -> String {
        format!("{}{}", if self.nts { "nts:" } else { "" }, self.host)
    }
}

/// Returns the contents of chrony's sources file. The servers that DHCP has `announced`, separated by spaces, are used
/// only if none are configured.
#[must_use]
pub fn chrony_sources(servers: &[TimeServer], announced: &str) -> String {
    let line = |server: &TimeServer| {
        format!("server {} iburst{}\n", server.host, if server.nts { " nts" } else { "" })
    };
    if servers.is_empty() {
        let announced = announced.split_whitespace().filter_map(TimeServer::parse_list).flatten();
        let lines: String = announced.take(TimeServer::MAX_COUNT).map(|server| line(&server)).collect();
        return lines + "pool 2.debian.pool.ntp.org iburst\n";
    }
    servers.iter().map(line).collect()
}

/// A server that receives the journal as syslog over TLS. The text form is `HOST:PORT` or `HOST:PORT,SHA256`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogServer {
    /// Host name or IP address, without brackets.
    pub host: String,
    pub port: u16,
    /// SHA-256 fingerprint of the server certificate, as 64 lowercase hex digits. If `None`, the certificate
    /// must be signed by a CA that Debian trusts.
    pub sha256: Option<String>,
}

/// Parses `HOST:PORT`, and returns an IPv6 address without its brackets.
pub(super) fn parse_host_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port > 0)?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    let is_name = (1..=253).contains(&host.len()) && host.chars().all(is_allowed) && !host.starts_with('-');
    let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')?.parse::<Ipv6Addr>().ok());
    Some((ipv6.map(|ip| ip.to_string()).or_else(|| is_name.then(|| host.to_owned()))?, port))
}

impl FromStr for LogServer {
    type Err = String;

    fn from_str(text: &str) -> Result<LogServer, String> {
        let (address, sha256) =
            text.split_once(',').map_or((text, None), |(address, sum)| (address, Some(sum)));
        let sha256 = sha256.map(|sum| sum.trim().replace(':', "").to_ascii_lowercase());
        let sum = |sum: &String| sum.len() == 64 && sum.bytes().all(|digit| digit.is_ascii_hexdigit());
        match parse_host_port(address).filter(|_| sha256.iter().all(sum)) {
            Some((host, port)) => Ok(LogServer { host, port, sha256 }),
            None => Err("expected HOST:PORT of a log server, followed by a comma and the SHA-256 of its \
                certificate unless a trusted CA signed it"
                .to_owned()),
        }
    }
}

impl Display for LogServer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port)?,
            false => write!(f, "{}:{}", self.host, self.port)?,
        }
        self.sha256.iter().try_for_each(|sum| write!(f, ",{sum}"))
    }
}

/// Returns whether `text` is a valid HTTP(S) URL for downloading update images.
pub(super) fn is_update_url(text: &str) -> bool {
    let rest =
        ["https://", "http://"].iter().find_map(|scheme| text.strip_prefix(scheme)).unwrap_or_default();
    let host = rest.split('/').next().unwrap_or_default();
    // The characters that RFC 3986 allows, except quotes, because the URL is passed on the command line of a
    // systemd unit.
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~:/?#[]@!&()*+,;=%".contains(c);
    text.len() <= 2048 && !host.is_empty() && !host.contains('@') && rest.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use crate::boot_config::{BootConfig, RawOption, parse_file};

    #[test]
    fn parses_log_server_with_optional_fingerprint() {
        let sum =
            "63:C7:8A:81:10:D3:A5:BE:00:11:22:33:44:55:66:77:88:99:AA:BB:CC:DD:EE:FF:F3:36:AF:31:6D:F0:F4:3B";
        let normalized = sum.replace(':', "").to_lowercase();
        let (config, errors) = BootConfig::from_options(
            &parse_file("elpis.txt", format!("logs = 10.0.0.9:6514, {sum}").as_bytes()).unwrap(),
        );
        assert!(errors.is_empty(), "{errors:?}");
        let server = config.logs.clone().unwrap();
        assert_eq!(server.to_string(), format!("10.0.0.9:6514,{normalized}"));
        assert_eq!(BootConfig::parse(&config.to_options()), (config.clone(), Vec::new()));
        let unpinned = BootConfig::parse("elpis.logs=log.example.org:6514").0.logs.unwrap();
        assert_eq!((unpinned.host.as_str(), unpinned.port, unpinned.sha256), ("log.example.org", 6514, None));
        let (none, errors) = BootConfig::parse(&format!("{}elpis.logs=none", config.to_options()));
        assert!(none.logs.is_none() && errors.is_empty());
        for bad in ["log", "log:0", ":6514", "-to:1", "a b:1", "log:6514,", "log:6514,ab12", "log:6514;x"] {
            let options =
                [RawOption { location: String::new(), key: "elpis.logs".into(), value: bad.into() }];
            let (config, errors) = BootConfig::from_options(&options);
            assert!(config.logs.is_none() && errors.len() == 1, "{bad}: {errors:?}");
        }
    }

    #[test]
    fn update_url_must_be_a_valid_http_url() {
        let line = "elpis.updates=https://files.example.org:8443/elpis.iso?channel=stable";
        let (config, errors) = BootConfig::parse(line);
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(config.updates.as_deref(), line.split_once('=').map(|(_, url)| url));
        assert_eq!(BootConfig::parse(&config.to_options()), (config.clone(), Vec::new()));
        let (none, errors) = BootConfig::parse(&format!("{}elpis.updates=none", config.to_options()));
        assert!(none.updates.is_none() && errors.is_empty());
        for bad in [
            "",
            "https://",
            "ftp://a/b",
            "https://me:secret@a/b",
            "https:///b",
            "https://a/'",
            "https://a/$(b)",
        ] {
            let options =
                [RawOption { location: String::new(), key: "elpis.updates".into(), value: bad.into() }];
            let (config, errors) = BootConfig::from_options(&options);
            assert!(config.updates.is_none() && errors.len() == 1, "{bad}: {errors:?}");
        }
    }
}
