//! Parses and formats the location of the history database: a URL, or the keyword `here` if it runs on the
//! nodes.

use super::HistorySettings;
use crate::Endpoint;
use elpis_monitor::setting::parse_line;
use std::path::{Path, PathBuf};

/// The options allowed in the URL's query string.
const OPTIONS: [&str; 3] = ["ssl-mode", "ssl-ca", "socket"];

/// Keyword that replaces the URL and the host name when the history database runs on the cluster's nodes.
const HERE: &str = "here";

/// The socket of this node's database proxy. It does not identify the history database, so all values compare
/// equal.
#[derive(Clone, Debug, Default)]
pub struct ProxySocket(Option<PathBuf>);

impl ProxySocket {
    /// Returns the history socket, which is in the same directory as the proxy's socket for the main
    /// database.
    pub(super) fn next_to(main: Option<PathBuf>) -> ProxySocket {
        ProxySocket(main.map(|socket| socket.with_file_name("history.sock")))
    }
}

impl PartialEq for ProxySocket {
    fn eq(&self, _: &ProxySocket) -> bool {
        true
    }
}

impl Eq for ProxySocket {}

impl HistorySettings {
    /// Returns whether the history database runs on the cluster's nodes.
    pub fn runs_on_nodes(&self) -> bool {
        self.host == HERE
    }

    /// Returns the URL in input syntax, without the password.
    pub fn url(&self) -> String {
        if !self.is_configured() || self.runs_on_nodes() {
            return self.host.clone();
        }
        let options = if self.options.is_empty() { String::new() } else { format!("?{}", self.options) };
        format!("mysql://{}@{}:{}/{}{options}", self.user, self.host, self.port, self.name)
    }

    /// Parses a URL into these settings. Performs no I/O.
    ///
    /// # Errors
    /// If the URL is malformed, contains a password or has an unknown option.
    pub(super) fn set_url(&mut self, input: &str) -> Result<(), String> {
        let text = parse_line(input, 500)?;
        if text == HERE {
            let HistorySettings { port, .. } = HistorySettings::default();
            (self.host, self.port, self.name) = (HERE.to_owned(), port, "history".to_owned());
            // The cluster provides the user and password.
            (self.user, self.options) = (String::new(), String::new());
            return Ok(());
        }
        let hint = "use mysql://USER@HOST:3306/NAME";
        let rest = text.strip_prefix("mysql://").or_else(|| text.strip_prefix("mariadb://"));
        let rest = rest.ok_or_else(|| format!("this is not a database URL; {hint}"))?;
        let (location, options) = rest.split_once('?').unwrap_or((rest, ""));
        let (server, name) = location.split_once('/').unwrap_or((location, ""));
        let (user, server) = server.rsplit_once('@').unwrap_or(("", server));
        if user.contains(':') {
            return Err(
                "the URL must not contain the password, because others can see it there; provide the \
                 password in a file"
                    .into(),
            );
        }
        let is_valid = |text: &str, extra_chars: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || extra_chars.contains(c))
        };
        if !is_valid(user, "-_.") || user.len() > 80 {
            return Err(format!(
                "the user is missing or invalid (allowed: letters, digits, -, _ and .); {hint}"
            ));
        }
        if !is_valid(name, "-_") || name.len() > 64 {
            return Err(format!(
                "the database name is missing or invalid (allowed: letters, digits, - and _); {hint}"
            ));
        }
        let (host, port) = match server.rsplit_once(':') {
            // An IPv6 address is enclosed in brackets.
            Some((host, port)) if !port.ends_with(']') => {
                (host, port.parse().map_err(|_| format!("{port:?} is not a valid port; {hint}"))?)
            }
            _ => (server, 3306),
        };
        if host == HERE {
            return Err("this host name is reserved; to run the history database on the nodes, enter only \
                 \"here\""
                .into());
        }
        if !is_valid(host, "-_.:[]") {
            return Err(format!("the host is missing or invalid; {hint}"));
        }
        for option in options.split('&').filter(|option| !option.is_empty()) {
            let known = option
                .split_once('=')
                .filter(|(name, value)| OPTIONS.contains(name) && is_valid(value, "-_./"));
            if known.is_none() {
                return Err(format!(
                    "{option:?} is not a valid URL option; the options are {}",
                    OPTIONS.join(", ")
                ));
            }
        }
        (self.user, self.host, self.port) = (user.to_owned(), host.to_owned(), port);
        (self.name, self.options) = (name.to_owned(), options.to_owned());
        Ok(())
    }

    /// Returns the endpoint to connect to.
    pub(crate) fn endpoint(&self) -> Endpoint {
        let options = match &self.proxy_socket.0 {
            Some(socket) if self.runs_on_nodes() => format!("?socket={}", percent_encode(socket)),
            _ if self.options.is_empty() => String::new(),
            _ => format!("?{}", self.options),
        };
        Endpoint {
            epoch: 1,
            url: format!("mysql://{}:{}/{}{options}", self.host, self.port, self.name),
            user: self.user.clone(),
            password: self.password.clone(),
        }
    }
}

/// Percent-encodes a path for use in a URL. Performs no I/O.
fn percent_encode(path: &Path) -> String {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte);
    let encode =
        |byte: &u8| if is_unreserved(*byte) { char::from(*byte).to_string() } else { format!("%{byte:02X}") };
    path.as_os_str().as_encoded_bytes().iter().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::SettingValues;

    fn url_setting(url: &str) -> SettingValues {
        [("url".to_owned(), url.to_owned())].into()
    }

    #[test]
    fn url_round_trips() {
        for (input, formatted) in [
            ("mysql://me@db.example/old", "mysql://me@db.example:3306/old"),
            ("mariadb://me@[fd00::7]/old", "mysql://me@[fd00::7]:3306/old"),
            ("mysql://me@[fd00::7]:3307/old", "mysql://me@[fd00::7]:3307/old"),
            ("mysql://me@h:1/old?ssl-mode=disabled", "mysql://me@h:1/old?ssl-mode=disabled"),
            ("here", "here"),
        ] {
            let history = HistorySettings::default().with_values(&url_setting(input)).unwrap();
            assert_eq!(history.url(), formatted);
            assert_eq!(history.with_values(&url_setting(formatted)).unwrap(), history);
            assert_eq!(
                HistorySettings::from_rows(
                    history.to_rows().map(|(t, v)| (t.to_owned(), v)).into(),
                    String::new()
                ),
                history
            );
        }
    }

    #[test]
    fn database_on_nodes_is_reached_through_proxy_socket() {
        let mut history = HistorySettings::default().with_values(&url_setting("here")).unwrap();
        let other = history.clone();
        history.proxy_socket = ProxySocket(Some("/a b/run/gate/history.sock".into()));
        assert_eq!(history.endpoint().url, "mysql://here:3306/history?socket=/a%20b/run/gate/history.sock");
        assert!(history.runs_on_nodes() && history == other, "the settings are equal on every node");
    }

    #[test]
    fn rejects_invalid_url_with_reason() {
        for (input, part) in [
            ("db.example", "not a database URL"),
            ("mysql://me:secret@h/old", "must not contain the password"),
            ("mysql://h/old", "user is missing or invalid"),
            ("mysql://me@h", "database name is missing or invalid"),
            ("mysql://me@h/a`b", "database name is missing or invalid"),
            ("mysql://me@/old", "host is missing or invalid"),
            ("mysql://me@here/old", "host name is reserved"),
            ("mysql://me@h:port/old", "is not a valid port"),
            ("mysql://me@h/old?charset=x", "is not a valid URL option"),
        ] {
            let why = HistorySettings::default().with_values(&url_setting(input)).unwrap_err().to_string();
            assert!(why.starts_with("url: ") && why.contains(part), "{why}");
            assert!(!why.contains("secret"), "{why}");
        }
    }
}
