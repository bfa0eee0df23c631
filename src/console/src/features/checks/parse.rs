//! Parses a check definition into a network module. Performs no I/O.
//!
//! ```text
//! ping HOST                                        reachability
//! latency HOST                                     round-trip time in ms
//! tcp HOST:PORT [send TEXT] [expect REGEX]         connects (and responds)
//! tcp-number, tcp-text HOST:PORT …                 the response is the value
//! udp HOST:PORT send TEXT [expect REGEX]           responds
//! udp-number, udp-text HOST:PORT …
//! snmp HOST[:PORT] OID [COMMUNITY] [v1|v2c]        numeric value
//! snmp-rate, snmp-text, snmp-bool HOST OID …
//! ```
//! `ping` and `latency` accept a trailing `packets N`, the others `retries N`. Keywords are case-insensitive.
//! Text with spaces must be quoted; `\"` is a literal quote, `^M` ends a line, and `|` separates exchanges
//! when several texts are sent.

use elpis_monitor::setting::may_contain_secret;
use elpis_monitor::{AgentId, Check, Module, ModuleType};
use std::net::{IpAddr, Ipv6Addr};

/// Maximum length of a check definition, in bytes.
pub const MAX_CHECK_BYTES: usize = 2_000;
/// Maximum interval, in seconds: one week.
pub(crate) const MAX_INTERVAL_S: u32 = 7 * 86_400;

/// Replaces the text to send in a default name.
pub(super) const OMITTED_TEXT: &str = "…";

/// Default ports of the URL schemes that users commonly paste.
const DEFAULT_PORTS: [(&str, u16); 5] =
    [("http", 80), ("https", 443), ("ssh", 22), ("smtp", 25), ("ftp", 21)];

/// An invalid check definition. The message says what to write instead.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CheckError(String);

fn invalid<T>(text: impl Into<String>) -> Result<T, CheckError> {
    Err(CheckError(text.into()))
}

/// Parses a check definition into a module. An `interval_s` of 0 means the agent's interval. The name
/// defaults to the definition, with whitespace normalized and without the SNMP community or the text to send.
///
/// # Errors
/// If the definition, the name or the interval is invalid.
pub fn parse(text: &str, name: Option<&str>, interval_s: u32) -> Result<Module, CheckError> {
    if text.len() > MAX_CHECK_BYTES {
        return invalid(format!("the check is longer than {MAX_CHECK_BYTES} bytes"));
    }
    if interval_s > MAX_INTERVAL_S {
        return invalid(format!("the interval {interval_s} is longer than a week; specify it in seconds"));
    }
    let mut words = split_words(text)?;
    normalize(&mut words)?;
    let mut rest = words.iter().map(String::as_str);
    let kind = rest.next().unwrap_or("");
    let (family, flavour) = kind.split_once('-').unwrap_or((kind, ""));
    let type_name = match (family, flavour) {
        ("ping", "") => "remote_icmp_proc",
        ("latency", "") => "remote_icmp",
        ("tcp", "") => "remote_tcp_proc",
        ("tcp", "number") => "remote_tcp",
        ("tcp", "text") => "remote_tcp_string",
        ("tcp", "rate") => "remote_tcp_inc",
        ("udp", "") => "remote_udp_proc",
        ("udp", "number") => "remote_udp",
        ("udp", "text") => "remote_udp_string",
        ("snmp", "") => "remote_snmp",
        ("snmp", "rate") => "remote_snmp_inc",
        ("snmp", "text") => "remote_snmp_string",
        ("snmp", "bool") => "remote_snmp_proc",
        _ => {
            return invalid(format!(
                "unknown check type {kind:?}; write ping HOST, latency HOST, tcp HOST:PORT, udp \
                 HOST:PORT send TEXT or snmp HOST OID"
            ));
        }
    };
    let Some(target) = rest.next() else {
        return invalid(format!("{kind} needs a target; write {kind} HOST…"));
    };
    let mut rest: Vec<&str> = rest.collect();
    let is_icmp = matches!(family, "ping" | "latency");
    let attempts = parse_attempts(&mut rest, is_icmp)?;
    let mut check = match family {
        "ping" | "latency" => parse_icmp(kind, target, &rest)?,
        "snmp" => parse_snmp(target, &rest)?,
        _ => parse_tcp_udp(family, kind, target, &rest)?,
    };
    check.retries = attempts;
    let default_name = match family {
        // The community is a credential, so keep it out of the name.
        "snmp" => format!("{kind} {target} {}", check.oid),
        _ => without_send_text(&words).join(" "),
    };
    let name = name.map_or(default_name.as_str(), str::trim);
    check_name(name)?;
    let module_type = ModuleType::from_name(type_name).unwrap_or(ModuleType::GENERIC_DATA);
    let mut module = Module::with_defaults(AgentId(0), name, module_type);
    module.interval_s = interval_s;
    if type_name == "remote_icmp" {
        module.unit = "ms".to_owned();
    }
    module.check = Some(check);
    Ok(module)
}

/// Returns the words of a valid definition without the text to send, which may contain a password.
fn without_send_text(words: &[String]) -> Vec<&str> {
    let mut words: Vec<&str> = words.iter().map(String::as_str).collect();
    // The type and the target are followed by pairs of a keyword and its value.
    for pair in words.chunks_mut(2).skip(1) {
        if let [keyword, text] = pair
            && keyword.eq_ignore_ascii_case("send")
            && may_contain_secret(text)
        {
            *text = OMITTED_TEXT;
        }
    }
    words
}

pub(super) fn check_name(name: &str) -> Result<(), CheckError> {
    if name.is_empty() || name.chars().count() > 600 || name.chars().any(char::is_control) {
        return invalid("a check name must have 1 to 600 characters and no line breaks");
    }
    Ok(())
}

/// Converts the type to lower case, and a target that was pasted as a URL to `HOST` or `HOST:PORT`.
fn normalize(words: &mut [String]) -> Result<(), CheckError> {
    let [kind, rest @ ..] = words else { return Ok(()) };
    if kind.contains("://") {
        return invalid(
            "a check starts with its type, and cannot request a URL; to test that the server accepts connections, write \
             tcp HOST:PORT, such as tcp example.org:443",
        );
    }
    kind.make_ascii_lowercase();
    let Some(target) = rest.first_mut() else { return Ok(()) };
    let Some((scheme, address)) = target.split_once("://") else { return Ok(()) };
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
        _ if matches!(kind.as_str(), "ping" | "latency") => host,
        Some(port) if host.contains(':') => format!("[{host}]:{port}"),
        Some(port) => format!("{host}:{port}"),
        None => host,
    };
    if !matches!(path, "" | "/") {
        return invalid(format!(
            "a {kind} check does not request a page, so it would not check the URL's path; write {kind} {plain}"
        ));
    }
    *target = plain;
    Ok(())
}

/// Removes a trailing `packets N` or `retries N` and returns the total number of attempts; 0 means the
/// default.
fn parse_attempts(rest: &mut Vec<&str>, is_icmp: bool) -> Result<u32, CheckError> {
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

fn parse_icmp(kind: &str, target: &str, rest: &[&str]) -> Result<Check, CheckError> {
    if let Some(extra) = rest.first() {
        return invalid(format!("unexpected argument {extra:?}; {kind} takes only a host"));
    }
    Ok(Check {
        target: parse_host(target.trim_start_matches('[').trim_end_matches(']'))?,
        ..Check::default()
    })
}

fn parse_tcp_udp(family: &str, kind: &str, target: &str, rest: &[&str]) -> Result<Check, CheckError> {
    let (target, port) = parse_host_port(target)?;
    let Some(port) = port else { return invalid(format!("{kind} needs a port: {kind} {target}:PORT")) };
    let mut check = Check { target, port, ..Check::default() };
    let mut rest = rest.iter();
    while let Some(word) = rest.next() {
        let field = match word.to_lowercase().as_str() {
            "send" => &mut check.send,
            "expect" => &mut check.expect,
            other => return invalid(format!("unknown keyword {other:?}; write send TEXT or expect REGEX")),
        };
        let Some(text) = rest.next() else {
            return invalid(format!("{word} needs a value; write {word} \"TEXT\""));
        };
        if !field.is_empty() {
            return invalid(format!("{word} appears twice; separate exchanges with | inside one text"));
        }
        (*text).clone_into(field);
    }
    if family == "udp" && check.send.is_empty() {
        return invalid(format!(
            "{kind} needs something to send in order to get a response: {kind} {}:{port} send TEXT",
            check.target
        ));
    }
    Ok(check)
}

fn parse_snmp(target: &str, rest: &[&str]) -> Result<Check, CheckError> {
    let (target, port) = parse_host_port(target)?;
    let Some((oid, rest)) = rest.split_first() else {
        return invalid(format!("snmp needs an OID; write snmp {target} 1.3.6.1…"));
    };
    let digits = oid.trim_start_matches('.');
    let number = |part: &str| !part.is_empty() && part.parse::<u32>().is_ok();
    if digits.split('.').count() < 2 || digits.len() > 250 || !digits.split('.').all(number) {
        return invalid(format!("{oid:?} is not a numeric OID; write it as 1.3.6.1…"));
    }
    let mut check = Check {
        target,
        port: port.unwrap_or(0),
        oid: digits.to_owned(),
        send: "2c".to_owned(),
        community: "public".to_owned(),
        ..Check::default()
    };
    let mut has_community = false;
    for word in rest {
        match word.to_lowercase().as_str() {
            "v1" | "1" => "1".clone_into(&mut check.send),
            "v2c" | "2c" => "2c".clone_into(&mut check.send),
            "v3" | "3" => return invalid("SNMP version 3 is not supported yet; write v1 or v2c"),
            _ if !has_community && word.len() <= 255 => {
                has_community = true;
                (*word).clone_into(&mut check.community);
            }
            _ => {
                return invalid(format!(
                    "unexpected argument {word:?}; write snmp HOST OID [COMMUNITY] [v1|v2c]"
                ));
            }
        }
    }
    Ok(check)
}

/// Validates a host name or an IP address.
fn parse_host(text: &str) -> Result<String, CheckError> {
    let name = text.len() <= 253
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
        && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
    if name || text.parse::<IpAddr>().is_ok() {
        return Ok(text.to_owned());
    }
    invalid(format!("{text:?} is not a valid host name or IP address"))
}

/// Parses `host`, `host:port`, `[IPv6]:port` or a bare IPv6 address.
pub(crate) fn parse_host_port(text: &str) -> Result<(String, Option<u16>), CheckError> {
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
fn split_words(text: &str) -> Result<Vec<String>, CheckError> {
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
            ("ping a b", "takes only a host"),
            ("ping a;b", "not a valid host name"),
            ("tcp mail", "needs a port"),
            ("tcp https://example.org/health", "write tcp example.org:443"),
            ("tcp https://kim:secret@example.org/", "without user and password"),
            ("https://example.org/", "write tcp HOST:PORT, such as"),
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
            ("ping a\nping b", "takes only a host"),
        ] {
            let actual = describe(text);
            assert!(actual.starts_with("error: ") && actual.contains(part), "{text:?}: {actual}");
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
