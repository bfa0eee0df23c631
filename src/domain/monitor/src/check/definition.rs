//! Parses a check definition, such as `tcp mail:25 expect ^220`, into a module.
//!
//! A definition is a keyword, a target, and arguments that the [check type](super::CheckType) interprets. A URL alone
//! stands for `http URL`, and `HOST:PORT` for `tcp HOST:PORT`. Keywords are case-insensitive.
//! Text with spaces must be quoted, and `\"` is a literal quote.

use super::{CHECK_TYPES, CheckType, http};
use crate::plugin::secrets::{Plugin, contains_secret};
use crate::setting::{Invalid, apply_changes, module_settings};
use crate::{AgentId, Check, Module, ModuleType, SettingValues};
use std::net::{IpAddr, Ipv6Addr};

/// Maximum length of a check definition, in bytes.
pub const MAX_CHECK_BYTES: usize = 2_000;
/// Maximum interval, in seconds: one week.
pub const MAX_INTERVAL_S: u32 = 7 * 86_400;
/// Replaces a text that may be a secret in a default name.
pub const OMITTED_TEXT: &str = "…";

/// Default ports of the URL schemes that users commonly paste.
const DEFAULT_PORTS: [(&str, u16); 5] =
    [("http", 80), ("https", 443), ("ssh", 22), ("smtp", 25), ("ftp", 21)];

/// The words of a definition.
#[derive(Debug)]
pub struct Definition<'a> {
    /// The first word, in lower case.
    pub keyword: &'a str,
    /// The module type that the keyword selects.
    pub module_type: ModuleType,
    /// The second word.
    pub target: &'a str,
    /// The remaining words.
    pub arguments: &'a [&'a str],
    /// Whether the default name is the one that [`released_name`] returns.
    pub has_released_name: bool,
}

impl Definition<'_> {
    /// Returns a module with this definition's type.
    pub(super) fn module(&self, name: &str, check: Check) -> Module {
        Module { check: Some(check), ..Module::with_defaults(AgentId(0), name, self.module_type) }
    }

    /// Splits the arguments, pair by pair, into those that start with one of `keywords` and the other settings.
    pub(super) fn split_arguments(&self, keywords: &[&str]) -> (Vec<&str>, Vec<&str>) {
        let is_listed = |pair: &&[&str]| keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(pair[0]));
        let (listed, settings): (Vec<_>, Vec<_>) = self.arguments.chunks(2).partition(is_listed);
        (listed.concat(), settings.concat())
    }

    /// Parses `HOST[:PORT]`, followed by pairs of a setting's name and its value.
    pub(super) fn parse_settings(&self) -> Result<Module, Invalid> {
        let plain = plain_target(self.keyword, self.target)?;
        let (target, port) = parse_host_port(&plain)?;
        let check = Check { target, port: port.unwrap_or(0), ..Check::default() };
        let mut module = self.module(&format!("{} {plain}", self.keyword), check);
        apply_arguments(&mut module, self.arguments)?;
        Ok(module)
    }
}

/// Applies pairs of a setting's name and its value. `retries N` sets the attempts, and `header LINE` and `select RULE` may be repeated.
pub(super) fn apply_arguments(module: &mut Module, arguments: &[&str]) -> Result<(), Invalid> {
    let own = module.check_type().map_or(&[][..], |check_type| check_type.settings);
    let names =
        || own.iter().map(|setting| setting.name).chain(["warning", "critical", "unit", "multiply_by"]);
    let mut values = SettingValues::new();
    for (number, pair) in (1..).zip(arguments.chunks(2)) {
        let word = pair[0].to_lowercase().replace('-', "_");
        let name = match word.as_str() {
            "retries" => "tries",
            "header" => "headers",
            name => name,
        };
        if names().all(|known| known != name) {
            // After a missing quote, the word may be part of a password.
            let subject = if number == 1 {
                format!("unknown keyword {word:?}")
            } else {
                format!("keyword {number} is unknown")
            };
            let known = names().collect::<Vec<_>>().join(", ");
            return invalid(format!("{subject}; quote text that contains spaces, and use one of {known}"));
        }
        let [_, value] = pair else { return invalid(format!("{word} needs a value; write {word} \"TEXT\"")) };
        let value = match (word.as_str(), values.get(name)) {
            ("header" | "select" | "template_filter", Some(earlier)) => format!("{earlier}\n{value}"),
            (_, Some(_)) => return invalid(format!("{word} appears twice")),
            ("retries", None) => parse_attempts(&mut pair.to_vec(), false)?.to_string(),
            _ => (*value).to_owned(),
        };
        values.insert(name.to_owned(), value);
    }
    apply_changes(module_settings(), module, &values).map(drop)
}

pub(super) fn invalid<T, E: From<String>>(text: impl Into<String>) -> Result<T, E> {
    Err(E::from(text.into()))
}

/// Parses a check definition into a module. An `interval_s` of 0 means the agent's interval. The default name describes
/// the definition without its secrets. The module's settings may still be incomplete: see [`Module::validate_check`].
///
/// # Errors
/// If the definition, the name or the interval is invalid. The message says what to write instead.
pub fn parse(text: &str, name: Option<&str>, interval_s: u32) -> Result<Module, Invalid> {
    parse_with_naming(text, name, interval_s, false)
}

/// Returns the default name that versions before 0.5.0 gave a valid definition. It may contain the secrets of
/// [`formerly_displayed`], so it serves only to find an existing check.
pub fn released_name(text: &str) -> Option<String> {
    parse_with_naming(text, None, 0, true).ok().map(|module| module.name)
}

/// Returns a check's arguments or URL as versions before 0.5.0 displayed them, if that included a secret.
pub fn formerly_displayed(check: &Check) -> Option<String> {
    let arguments = check.parameter("plugin_arguments");
    if contains_secret(Plugin::of(check), arguments) {
        return Some(arguments.to_owned());
    }
    let url = http::url_in_name(check, true);
    (url != http::url_in_name(check, false)).then_some(url)
}

fn parse_with_naming(
    text: &str,
    name: Option<&str>,
    interval_s: u32,
    has_released_name: bool,
) -> Result<Module, Invalid> {
    if text.len() > MAX_CHECK_BYTES {
        return invalid(format!("the check is longer than {MAX_CHECK_BYTES} bytes"));
    }
    if interval_s > MAX_INTERVAL_S {
        return invalid(format!("the interval {interval_s} is longer than a week; specify it in seconds"));
    }
    let words = split_words(text)?;
    let mut words: Vec<&str> = words.iter().map(String::as_str).collect();
    if is_url(text) {
        words.insert(0, "http");
    } else if words.first().is_some_and(|word| matches!(parse_host_port(word), Ok((_, Some(_))))) {
        words.insert(0, "tcp");
    }
    let keyword = words.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
    let (check_type, module_type) = find_keyword(&keyword)?;
    if module_type == ModuleType::PUSH {
        // The job calls Elpis, so there is no target.
        words.insert(1, "");
    }
    let [_, target, arguments @ ..] = &words[..] else {
        let example = check_type.examples.iter().find(|(text, _)| !is_url(text)).map_or("", |(text, _)| text);
        return invalid(format!("{keyword} needs a target, as in {example}"));
    };
    let definition = Definition { keyword: &keyword, module_type, target, arguments, has_released_name };
    let mut module = (check_type.parse)(&definition)?;
    if let Some(name) = name {
        name.trim().clone_into(&mut module.name);
    }
    check_name(&module.name)?;
    Ok(Module { interval_s, ..module })
}

/// Returns the further modules that a definition stands for, given the one that [`parse`] returned for it. Only a URL without a
/// keyword has any: its response time, and the expiry of its certificate.
pub fn companions(text: &str, module: &Module) -> Vec<Module> {
    if is_url(text) { http::companions(module) } else { Vec::new() }
}

/// Returns whether a definition starts with a web address instead of a keyword.
fn is_url(text: &str) -> bool {
    let scheme = text.trim_start().trim_start_matches(['"', '\'', '“', '‘']).split_once("://");
    scheme.is_some_and(|(scheme, _)| ["http", "https"].iter().any(|web| web.eq_ignore_ascii_case(scheme)))
}

fn find_keyword(keyword: &str) -> Result<(&'static CheckType, ModuleType), String> {
    let found = CHECK_TYPES.iter().find_map(|check_type| {
        let variant = check_type.variants.iter().find(|variant| variant.keyword == keyword)?;
        Some((*check_type, ModuleType::from_id(variant.id)?))
    });
    found.ok_or_else(|| match keyword.contains("://") {
        true => "only http and https URLs can be requested; for another service, write tcp HOST:PORT".to_owned(),
        false => {
            let known = CHECK_TYPES.iter().filter_map(|one| Some(one.variants.first()?.keyword));
            let known = known.collect::<Vec<_>>().join(", ");
            format!("unknown check type {keyword:?}; write a URL that starts with https://, or start with one of {known}")
        }
    })
}

/// Verifies the name of a check.
///
/// # Errors
/// If it is empty, too long or has several lines.
pub fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() || name.chars().count() > 600 || name.chars().any(char::is_control) {
        return invalid("a check name must have 1 to 600 characters and no line breaks");
    }
    Ok(())
}

/// Converts a target that was pasted as a URL to `HOST` or `HOST:PORT`.
pub(super) fn plain_target(kind: &str, target: &str) -> Result<String, String> {
    let Some((scheme, address)) = target.split_once("://") else { return Ok(target.to_owned()) };
    let (authority, path) = address.split_at(address.find(['/', '?', '#']).unwrap_or(address.len()));
    if authority.contains('@') {
        return invalid(format!(
            "a check does not sign in; write {kind} HOST:PORT without user and password"
        ));
    }
    let (host, port) = parse_host_port(authority)?;
    let default_port =
        DEFAULT_PORTS.iter().find(|(name, _)| name.eq_ignore_ascii_case(scheme)).map(|(_, port)| *port);
    let plain = match port
        .or(default_port)
        .filter(|_| kind.starts_with("tcp") || !scheme.to_lowercase().starts_with("http"))
    {
        _ if matches!(kind, "ping" | "latency") => host,
        Some(port) if host.contains(':') => format!("[{host}]:{port}"),
        Some(port) => format!("{host}:{port}"),
        None => host,
    };
    if !matches!(path, "" | "/") {
        return invalid(format!(
            "a {kind} check does not request a page, so it would not check the URL's path; write {kind} {plain}"
        ));
    }
    Ok(plain)
}

/// Removes a trailing `packets N` or `retries N` and returns the total number of attempts; 0 means the
/// default.
pub(super) fn parse_attempts(rest: &mut Vec<&str>, is_icmp: bool) -> Result<u32, String> {
    let word = if is_icmp { "packets" } else { "retries" };
    let [.., name, number] = rest[..] else { return Ok(0) };
    if !name.eq_ignore_ascii_case(word) {
        return Ok(0);
    }
    let valid_range = if is_icmp { 1..=20 } else { 0..=10 };
    let Some(number) = number.parse::<u32>().ok().filter(|number| valid_range.contains(number)) else {
        return invalid(format!(
            "invalid value in {word} {number}; write a number from {} to {}",
            valid_range.start(),
            valid_range.end()
        ));
    };
    rest.truncate(rest.len() - 2);
    Ok(if is_icmp { number } else { number + 1 })
}

/// Validates a host name or an IP address.
pub(super) fn parse_host(text: &str) -> Result<String, String> {
    let name = text.len() <= 253
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
        && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
    if name || text.parse::<IpAddr>().is_ok() {
        return Ok(text.to_owned());
    }
    invalid(format!("{text:?} is not a valid host name or IP address"))
}

/// Parses `host`, `host:port`, `[IPv6]:port` or a bare IPv6 address.
///
/// # Errors
/// If the host or the port is invalid.
pub fn parse_host_port(text: &str) -> Result<(String, Option<u16>), String> {
    if text.parse::<Ipv6Addr>().is_ok() {
        return Ok((text.to_owned(), None));
    }
    let (name, port) = match text.strip_prefix('[').and_then(|t| t.split_once(']')) {
        Some((address, "")) => (address, None),
        Some((address, after)) if after.starts_with(':') => (address, after.strip_prefix(':')),
        Some(_) => return invalid(format!("{text:?} is not a valid address; write [ADDRESS]:PORT")),
        None => text.split_once(':').map_or((text, None), |(name, port)| (name, Some(port))),
    };
    let port = match port {
        None => None,
        Some(port) => match port.parse::<u16>() {
            Ok(number) if number > 0 => Some(number),
            _ => return invalid(format!("{port:?} is not a valid port; use 1 to 65535")),
        },
    };
    Ok((parse_host(name)?, port))
}

/// If `text` starts with a word in single or typographic quotes, returns that word and the remaining text.
fn quoted_word(text: &str) -> Option<(&str, &str)> {
    let (inner, closing) = match text.strip_prefix(['\'', '‘', '‚']) {
        Some(inner) => (inner, ['\'', '’', '‘']),
        None => (text.strip_prefix(['“', '„', '”'])?, ['”', '“', '"']),
    };
    let mut ends = inner.match_indices(closing).map(|(at, quote)| (&inner[..at], &inner[at + quote.len()..]));
    // An apostrophe inside a word does not end the text.
    ends.find(|(word, rest)| {
        rest.chars().next().is_none_or(char::is_whitespace) && !word.contains(char::is_control)
    })
}

/// Splits a check definition into words. Quoted text, including its spaces, is one word.
pub(super) fn split_words(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quoted = false;
    let mut chars = text.chars();
    loop {
        if let Some((inner, rest)) = word.is_none().then(|| quoted_word(chars.as_str())).flatten() {
            (word, chars) = (Some(inner.to_owned()), rest.chars());
        }
        let Some(c) = chars.next() else { break };
        match c {
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            '\\' if quoted => match chars.next() {
                Some('"') => word.get_or_insert_default().push('"'),
                Some(other) => word.get_or_insert_default().extend(['\\', other]),
                None => word.get_or_insert_default().push('\\'),
            },
            c if c.is_whitespace() && !quoted => words.extend(word.take()),
            c if c.is_control() => {
                return invalid("a check must be a single line; write ^M for a line ending");
            }
            c => word.get_or_insert_default().push(c),
        }
    }
    if quoted {
        return invalid("a quote is not closed");
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(text: &str) -> String {
        match parse(text, None, 0) {
            Ok(m) => {
                let c = m.check.clone().unwrap();
                let port = c.port;
                format!(
                    "{} {} {port} {:?} {:?} {} {}",
                    m.module_type.name(),
                    c.target,
                    c.send,
                    c.expect,
                    c.oid,
                    c.community
                )
            }
            Err(e) => format!("error: {e}"),
        }
    }

    #[test]
    fn parses_valid_checks() {
        for (text, expected) in [
            ("ping 10.0.0.1", r#"remote_icmp_proc 10.0.0.1 0 "" ""  "#),
            ("  ping   ::1 ", r#"remote_icmp_proc ::1 0 "" ""  "#),
            ("latency host-1.example.org", r#"remote_icmp host-1.example.org 0 "" ""  "#),
            ("tcp mail:25", r#"remote_tcp_proc mail 25 "" ""  "#),
            ("tcp [::1]:25", r#"remote_tcp_proc ::1 25 "" ""  "#),
            (
                r#"tcp mail:25 send "HELO me^M" expect "^250 \"ok\" \d""#,
                r#"remote_tcp_proc mail 25 "HELO me^M" "^250 \"ok\" \\d"  "#,
            ),
            (r"TCP mail:25 Send 'it's me' EXPECT “2 \d”", r#"remote_tcp_proc mail 25 "it's me" "2 \\d"  "#),
            (r#"tcp a:1 send it's expect "'x'""#, r#"remote_tcp_proc a 1 "it's" "'x'"  "#),
            ("tcp HTTPS://example.org/", r#"remote_tcp_proc example.org 443 "" ""  "#),
            ("tcp http://[::1]:8080", r#"remote_tcp_proc ::1 8080 "" ""  "#),
            ("Ping https://example.org:8443/", r#"remote_icmp_proc example.org 0 "" ""  "#),
            ("SNMP sw 1.3.6 'S3cret' V1", r#"remote_snmp sw 0 "1" "" 1.3.6 S3cret"#),
            ("tcp-number db:9000 send q", r#"remote_tcp db 9000 "q" ""  "#),
            ("udp dns:53 send x expect y", r#"remote_udp_proc dns 53 "x" "y"  "#),
            (
                "snmp 10.0.0.9 .1.3.6.1.2.1.1.3.0",
                r#"remote_snmp 10.0.0.9 0 "2c" "" 1.3.6.1.2.1.1.3.0 public"#,
            ),
            ("snmp-text sw:1161 1.3.6 s3cret v1", r#"remote_snmp_string sw 1161 "1" "" 1.3.6 s3cret"#),
        ] {
            assert_eq!(describe(text), expected, "{text}");
        }
    }

    #[test]
    fn rejects_invalid_checks_with_advice() {
        for (text, part) in [
            ("", "unknown check type"),
            ("pong a", "unknown check type"),
            ("ping", "needs a target"),
            ("ping a b", "unknown keyword"),
            ("ping a;b", "not a valid host name"),
            ("tcp mail", "needs a port"),
            ("tcp https://example.org/health", "write tcp example.org:443"),
            ("tcp https://kim:secret@example.org/", "without user and password"),
            ("ssh://example.org/", "write tcp HOST:PORT"),
            ("tcp mail:0", "not a valid port"),
            ("tcp mail:99999", "not a valid port"),
            ("tcp mail:25 say hello", "unknown keyword"),
            ("tcp mail:25 send", "send needs a value"),
            ("tcp mail:25 send a send b", "appears twice"),
            ("tcp mail:25 send \"a", "not closed"),
            ("udp dns:53", "something to send"),
            ("snmp sw", "needs an OID"),
            ("snmp sw sysUpTime", "not a numeric OID"),
            ("snmp sw 1.3.6 public v3", "version 3"),
            ("ping a packets 0", "from 1 to 20"),
            ("tcp a:1 retries many", "from 0 to 10"),
            ("ping a\nping b", "unknown keyword"),
        ] {
            let actual = describe(text);
            assert!(actual.starts_with("error: ") && actual.contains(part), "{text:?}: {actual}");
        }
    }

    #[test]
    fn ping_tcp_and_udp_accept_settings_that_stay_out_of_the_name() {
        for (text, name, attempts) in [
            ("ping a confirm off timeout 7", "ping a", 0),
            ("latency a timeout 7 packets 3 confirm off", "latency a packets 3", 3),
            ("tcp a:1 Confirm off expect confirm retries 1 timeout 7", "tcp a:1 expect confirm retries 1", 2),
            ("udp a:1 send x timeout 7 confirm off", "udp a:1 send x", 0),
        ] {
            let module = parse(text, None, 0).unwrap();
            let check = module.check.unwrap();
            assert_eq!(module.name, parse(name, None, 0).unwrap().name);
            assert_eq!((check.parameter("confirm"), check.timeout_s, check.retries), ("off", 7, attempts));
        }
    }

    #[test]
    fn default_name_is_normalized_and_omits_community() {
        assert_eq!(parse(" tcp  mail:25", None, 60).unwrap().name, "tcp mail:25");
        assert_eq!(parse("snmp sw 1.3.6 s3cret", None, 0).unwrap().name, "snmp sw 1.3.6");
        assert_eq!(parse("ping a", Some("Alive"), 10).unwrap().name, "Alive");
        let attempts = |text| parse(text, None, 0).unwrap().check.unwrap().retries;
        assert_eq!(
            (
                attempts("ping a packets 5"),
                attempts("tcp a:1 send x retries 0"),
                attempts("snmp a 1.3 retries 3")
            ),
            (5, 1, 4)
        );
        assert_eq!(attempts("tcp a:1 expect retries"), 0);
        assert!(parse("ping a", Some(" "), 10).is_err());
        assert!(parse("ping a", None, u32::MAX).is_err());
    }
}
