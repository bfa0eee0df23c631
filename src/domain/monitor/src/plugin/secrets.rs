//! Recognizes passwords and communities in a plugin's arguments. They do not belong there, but users and earlier imports
//! have put them there. The options of the Monitoring Plugins are [known](Plugin). Any other plugin's short option is judged
//! by its value and the other options. That can miss a secret, so its values are [concealed](conceal) from all but editors.

mod known;

pub use known::{Options, Plugin};

use super::arguments::{is_macro, join, split};
use crate::check::definition::OMITTED_TEXT;
use known::Content;
use std::net::IpAddr;
use std::ops::Range;

/// The error for arguments that were changed but still contain a mask.
pub(crate) const ENTER_AGAIN: &str =
    "the secret that … stands for is not kept for other arguments; enter all of them, with the secret";

/// The ends of the names of options that take a secret.
const SECRET_OPTIONS: [&str; 11] = [
    "apikey",
    "authkey",
    "community",
    "pass",
    "passphrase",
    "passwd",
    "password",
    "privkey",
    "pwd",
    "secret",
    "token",
];
/// The starts of names that only look like those.
const HARMLESS_OPTIONS: [&str; 3] = ["askpass", "bypass", "nopass"];
/// The values of `check_nt -v`.
const NT_VARIABLES: [&str; 9] = [
    "CLIENTVERSION",
    "COUNTER",
    "CPULOAD",
    "INSTANCES",
    "MEMUSE",
    "PROCSTATE",
    "SERVICESTATE",
    "UPTIME",
    "USEDDISKSPACE",
];
const NT_PORTS: [&str; 2] = ["1248", "12489"];
/// The values of `check_smtp -A`.
const SMTP_MECHANISMS: [&str; 3] = ["CRAM-MD5", "LOGIN", "PLAIN"];
/// The values of `-P` in SNMP plugins: a version or a cipher.
const SNMP_PROTOCOLS: [&str; 5] = ["1", "2c", "3", "AES", "DES"];
/// The starts of lines that need no login, in the protocols that checks commonly speak.
const HARMLESS_COMMANDS: [&str; 27] = [
    "BYE",
    "CAPA",
    "CAPABILITY",
    "connection:",
    "EHLO",
    "EXIT",
    "FEAT",
    "GET",
    "HEAD",
    "HELO",
    "HELP",
    "host:",
    "INFO",
    "LHLO",
    "LOGOUT",
    "MAIL",
    "NOOP",
    "OPTIONS",
    "PING",
    "QUIT",
    "RCPT",
    "RSET",
    "RUOK",
    "STATS",
    "STATUS",
    "SYST",
    "VERSION",
];
/// The commands with which they log in.
const LOGIN_COMMANDS: [&str; 5] = ["AUTH", "AUTHENTICATE", "AUTHINFO", "LOGIN", "PASS"];
/// A longer number after `-C` is a community rather than the days of a certificate.
const MAX_DAYS_DIGITS: usize = 3;
const MIN_DISTINCTIVE_CHARS: usize = 6;
/// The length of `elasticsearch`. A product's name is often its default password.
const MAX_WORD_CHARS: usize = 13;

fn is_mask(value: &str) -> bool {
    [OMITTED_TEXT, "..."].contains(&value)
}

fn is_threshold(value: &str) -> bool {
    !is_mask(value) && value.chars().all(|c| "0123456789.,:%@~-".contains(c))
}

fn is_one_of(value: &str, names: &[&str]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(value))
}

/// Returns whether an option, a parameter or an HTTP header with this name has a secret.
fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(['-', '_'], "");
    SECRET_OPTIONS.iter().any(|end| name.ends_with(end))
        && !HARMLESS_OPTIONS.iter().any(|start| name.starts_with(start))
}

/// Returns the words of each line of a text that a check sends.
fn lines(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = text.split("\\r").flat_map(|part| part.split("\\n")).flat_map(|part| part.split("^M"));
    lines.flat_map(|part| part.split('|')).map(|line| line.split_whitespace().collect())
}

/// Returns whether a text that a check sends consists of well-known commands that need no secret.
pub(crate) fn is_harmless_text(text: &str) -> bool {
    let is_harmless = |words: Vec<&str>| match words[..] {
        [] => true,
        // IMAP starts a line with a tag.
        [tag, command] if tag.len() == 1 || tag.ends_with(|c: char| c.is_ascii_digit()) => {
            is_one_of(command, &HARMLESS_COMMANDS)
        }
        [command, ..] => is_one_of(command, &HARMLESS_COMMANDS),
    };
    !text.contains('=') && lines(text).all(is_harmless)
}

/// Returns whether a text has a command that logs in, or a secret in JSON.
fn has_login_text(text: &str) -> bool {
    let logs_in = |words: Vec<&str>| {
        words
            .split_last()
            .is_some_and(|(_, first)| first.iter().take(2).any(|word| LOGIN_COMMANDS.contains(word)))
    };
    lines(text).any(logs_in)
        || text.match_indices("\":").any(|(end, _)| is_secret_name(last_name(&text[..end])))
}

/// Returns the value of the first option that has one of these names, and a value.
fn value_of<'a>(words: &'a [String], names: &[&str]) -> Option<&'a str> {
    words.iter().enumerate().find_map(|(at, word)| {
        names.iter().find_map(|name| match word.strip_prefix(*name)? {
            "" => words.get(at + 1).map(String::as_str).filter(|next| !is_option(next)),
            rest if name.starts_with("--") => rest.strip_prefix('='),
            rest => Some(rest),
        })
    })
}

/// Returns whether an option's whole value is a secret. `words` are all arguments.
fn is_secret(plugin: Plugin, option: &str, value: &str, words: &[String]) -> bool {
    let has = |options: &[&str]| options.iter().all(|option| words.iter().any(|word| word == option));
    let has_any = |names: &[&str]| value_of(words, names).is_some();
    let has_value =
        |names: &[&str], values: &[&str]| value_of(words, names).is_some_and(|one| is_one_of(one, values));
    let has_login = || has_any(&["-U", "--authuser", "--secname"]);
    match option {
        _ if matches!(plugin, Plugin::Known(_)) => is_secret_name(option),
        "-C" if plugin == Plugin::Snmp => true,
        // After a user, this is a password, unless it looks like a port or a path. For Pandora FMS's MySQL plugin, it always is.
        "-p" => {
            let is_port_or_path = value.parse::<u16>().is_ok() || value.starts_with('/');
            has(&["-u", "-s", "-q"])
                || (!is_port_or_path && (has(&["-u"]) || has_any(&["-u", "-l", "--username", "--logname"])))
        }
        // The community of Pandora FMS's SNMP plugin, as opposed to a critical threshold.
        "-c" => has(&["-H", "-m"]) && !has(&["-w"]) && !is_threshold(value),
        // A community, as opposed to a certificate's days, a file, a command, or the name of a local process.
        "-C" => {
            let has_oid = value_of(words, &["-o", "--oid"]).is_some_and(|oid| !oid.contains('='));
            let is_long_number = value.len() > MAX_DAYS_DIGITS && value.chars().all(|c| c.is_ascii_digit());
            let is_critical = is_threshold(value) && (!is_long_number || has_any(&["-W"]));
            let is_harmless = is_critical || value.starts_with('/') || value.contains(' ');
            has_any(&["-H", "--hostname"]) && (has_oid || !is_harmless)
        }
        // The password of check_smtp or check_ldap, as opposed to a port or the body of a request.
        "-P" => {
            has_value(&["-A", "--authtype"], &SMTP_MECHANISMS)
                || (has_login() && !is_one_of(value, &SNMP_PROTOCOLS))
                || (has_any(&["-D", "--bind"]) && has_any(&["-b", "--base"]))
        }
        // The passwords of SNMPv3.
        "-A" | "-X" => has_login() && !is_one_of(value, &SMTP_MECHANISMS),
        // The password of check_nt, as opposed to a text to send or expect.
        "-s" => has_value(&["-v", "--variable"], &NT_VARIABLES) || has_value(&["-p", "--port"], &NT_PORTS),
        _ => is_secret_name(option),
    }
}

/// Returns where the password starts in `USER:PASSWORD`, as opposed to IPv6 addresses or a process's arguments.
fn start_in_login(value: &str) -> Option<usize> {
    if is_mask(value) {
        return Some(0);
    }
    let is_address = |one: &str| one.split('/').next().is_some_and(|ip| ip.trim().parse::<IpAddr>().is_ok());
    // The user may be a reference to a credential, which has colons of its own.
    let rest = value.strip_prefix("${").and_then(|rest| rest.split_once('}')).map_or(value, |(_, rest)| rest);
    let (user, password) = rest.split_once(':')?;
    if user.contains(['/', '='])
        || password.starts_with(' ')
        || password.starts_with("//")
        || value.split(',').all(is_address)
    {
        return None;
    }
    // Without a password, the user is a token.
    Some(if password.is_empty() { 0 } else { value.len() - password.len() })
}

/// Returns the name at the end of a text.
fn last_name(text: &str) -> &str {
    text.rsplit(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)).next().unwrap_or(text)
}

/// Returns where the first secret starts in HTTP headers.
fn start_in_headers(headers: &str) -> Option<usize> {
    let (colon, _) = headers.match_indices(':').find(|(at, _)| {
        let name = last_name(&headers[..*at]);
        is_secret_name(name) || is_one_of(name, &["Authorization", "Cookie", "Proxy-Authorization"])
    })?;
    let value = headers[colon + 1..].trim_start();
    let token = value.split_once(' ').filter(|(scheme, _)| is_one_of(scheme, &["Basic", "Bearer"]));
    Some(headers.len() - token.map_or(value, |(_, token)| token).len())
}

/// Returns where the secret starts in an option's value.
fn start_in_value(plugin: Plugin, option: &str, value: &str, words: &[String]) -> Option<usize> {
    // A long option can be abbreviated.
    let is = |long: &str| option.len() > "--h".len() && long.starts_with(option);
    let start = if ["-a", "-b"].contains(&option) || is("--authorization") || is("--proxy-authorization") {
        start_in_login(value)
    } else if option == "-k" || is("--header") {
        start_in_headers(value)
    } else {
        is_secret(plugin, option, value, words).then_some(0)
    };
    start.filter(|start| *start < value.len())
}

/// Returns where the secret starts that reaches to the end of the word at an index.
fn start_in_word(plugin: Plugin, words: &[String], at: usize) -> Option<usize> {
    let word = words[at].as_str();
    let from = |option: &str, offset: usize| {
        start_in_value(plugin, option, &word[offset..], words).map(|start| offset + start)
    };
    let previous = words[..at].last().filter(|option| is_option(option) && !option.contains('='));
    let separate = previous.filter(|_| !is_option(word)).and_then(|option| from(option, 0));
    let assigned = word.match_indices('=').find_map(|(sign, _)| from(last_name(&word[..sign]), sign + 1));
    // A word of letters can also be a long option with one dash.
    let is_long = match word.split_once('=') {
        Some((name, _)) => is_option(name),
        None => {
            is_option(word)
                && (is_secret_name(word) || words.get(at + 1).is_some_and(|next| !next.starts_with('-')))
        }
    };
    let attached =
        word.get(..2).filter(|option| !is_long && is_option(option)).and_then(|option| from(option, 2));
    let start = word.find('=').filter(|_| word.starts_with("--")).map_or(0, |sign| sign + 1);
    let text = (!matches!(plugin, Plugin::Known(_)) && has_login_text(&word[start..])).then_some(start);
    [separate, assigned, attached, text].into_iter().flatten().min()
}

/// Whether a text counts that may contain a secret, although none is recognized in it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    IsSecret,
    IsHarmless,
}

/// Returns where the value of a known plugin's secret option starts in the word at an index.
fn start_in_known(options: &Options, doubt: Doubt, words: &[String], at: usize) -> Option<usize> {
    let (content, start) = options.value_in(words, at)?;
    let value = &words[at][start..];
    let is_secret = match content {
        Content::Password => true,
        Content::Lines | Content::Body if doubt == Doubt::IsHarmless => has_login_text(value),
        Content::Lines => !is_harmless_text(value),
        Content::Body => true,
        Content::Command => {
            let mut files = value.split_whitespace().filter_map(|path| path.rsplit('/').next());
            let plugin = files.find(|file| file.starts_with("check_")).filter(|file| *file != "check_by_ssh");
            value == OMITTED_TEXT
                || has_secrets(&find(plugin.map_or(Plugin::Other, Plugin::named), doubt, value))
        }
    };
    (is_secret && !value.is_empty()).then_some(start)
}

/// Returns the position of the password in the URL whose `://` ends at an offset.
fn password_in_url(word: &str, offset: usize) -> Option<Range<usize>> {
    let rest = &word[offset..];
    let authority = rest.split(['/', '?', '#', ' ', ',']).next()?;
    let colon = authority.find(':').filter(|_| !authority.starts_with('['))?;
    // What is not a port is a password, even if it has a delimiter that should be escaped.
    let is_port = authority[colon + 1..].chars().all(|c| c.is_ascii_digit());
    let end = authority.rfind('@').or_else(|| rest.find('@').filter(|_| !is_port))?;
    (colon + 1 < end).then(|| offset + colon + 1..offset + end)
}

fn is_option(word: &str) -> bool {
    word.starts_with("--")
        || word.strip_prefix('-').is_some_and(|name| name.chars().all(|c| c.is_ascii_alphabetic()))
}

/// Returns the words, each with the positions of its secrets, in order.
fn find(plugin: Plugin, doubt: Doubt, text: &str) -> Vec<(String, Vec<Range<usize>>)> {
    // A check's default name can end within a quoted argument.
    let close = |quote: &char| split(&format!("{text}{quote}")).ok().filter(|_| text.ends_with(OMITTED_TEXT));
    let words = split(text)
        .ok()
        .or_else(|| ['"', '\''].iter().find_map(close))
        .unwrap_or_else(|| text.split_whitespace().map(str::to_owned).collect());
    let secrets = |at: usize, word: &str| {
        let urls =
            word.match_indices("://").filter_map(|(start, mark)| password_in_url(word, start + mark.len()));
        let known = plugin.options().iter().filter_map(|options| start_in_known(options, doubt, &words, at));
        let starts = known.chain(start_in_word(plugin, &words, at));
        let mut all: Vec<Range<usize>> = urls.chain(starts.map(|start| start..word.len())).collect();
        all.sort_by_key(|range| range.start);
        all.dedup_by(|next, kept| {
            let overlaps = next.start <= kept.end;
            if overlaps {
                kept.end = kept.end.max(next.end);
            }
            overlaps
        });
        all
    };
    words.iter().enumerate().map(|(at, word)| (word.clone(), secrets(at, word))).collect()
}

fn has_secrets(found: &[(String, Vec<Range<usize>>)]) -> bool {
    found.iter().any(|(_, secrets)| !secrets.is_empty())
}

/// Returns whether the arguments contain something that is masked, or its mask.
pub fn contains_secret(plugin: Plugin, text: &str) -> bool {
    has_secrets(&find(plugin, Doubt::IsSecret, text))
}

/// Like [`contains_secret`], but a text that the plugin sends counts only if a login is recognized in it.
pub fn contains_password(plugin: Plugin, text: &str) -> bool {
    has_secrets(&find(plugin, Doubt::IsHarmless, text))
}

/// Returns the secrets in the arguments.
pub fn values(plugin: Plugin, text: &str) -> Vec<String> {
    let mut values = Vec::new();
    for (word, secrets) in find(plugin, Doubt::IsSecret, text) {
        values.extend(secrets.into_iter().map(|range| word[range].to_owned()));
    }
    values
}

/// Returns whether a secret may occur in a plugin's output by chance: it is very short, or like a word or a number.
pub fn is_common(secret: &str) -> bool {
    let is_word = secret.chars().enumerate().all(|(at, c)| c.is_lowercase() || (at == 0 && c.is_uppercase()));
    let is_number = secret.chars().all(|c| c.is_ascii_digit() || c == '.');
    let length = secret.chars().count();
    length < MIN_DISTINCTIVE_CHARS || (length <= MAX_WORD_CHARS && (is_word || is_number))
}

/// Returns whether a text has a secret where only a secret appears: in a login, or after an option that takes one.
pub fn is_shown_as_secret(secret: &str, text: &str) -> bool {
    text.contains(&format!(":{secret}@"))
        || text
            .split(['?', '&', ';'])
            .flat_map(|part| values(Plugin::Other, part))
            .any(|value| value == secret)
}

/// Returns the arguments with `…` in place of their secrets.
pub fn mask(plugin: Plugin, text: &str) -> String {
    if !contains_secret(plugin, text) {
        return text.to_owned();
    }
    let masked = |(mut word, secrets): (String, Vec<Range<usize>>)| {
        for range in secrets.into_iter().rev() {
            word.replace_range(range, OMITTED_TEXT);
        }
        word
    };
    let words: Vec<String> = find(plugin, Doubt::IsSecret, text).into_iter().map(masked).collect();
    join(&Vec::from_iter(words.iter().map(String::as_str)))
}

/// Returns the arguments for a reader who may not edit the check. Any value may be a secret of a plugin whose options are not
/// known, so only the names of options, macros and a template's placeholders remain.
pub fn conceal(plugin: Plugin, text: &str) -> String {
    let masked = mask(plugin, text);
    if matches!(plugin, Plugin::Known(_)) {
        return masked;
    }
    let Ok(words) = split(&masked) else { return OMITTED_TEXT.to_owned() };
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let is_shown = |value: &str| {
        let placeholder = value.strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}"));
        value.is_empty() || is_macro(value) || placeholder.is_some_and(is_name)
    };
    let concealed = |word: &String| {
        let name = word.split_inclusive('=').next().unwrap_or_default();
        let is_long = name.starts_with("--") && is_name(name.trim_end_matches('='));
        // What follows a short option's letter may be its value.
        let short = word.get(..2).filter(|start| *start != "--" && is_option(start));
        let (option, value) = word.split_at(if is_long { name.len() } else { short.map_or(0, str::len) });
        format!("{option}{}", if is_shown(value) { value } else { OMITTED_TEXT })
    };
    let words: Vec<String> = words.iter().map(concealed).collect();
    join(&Vec::from_iter(words.iter().map(String::as_str)))
}

/// Returns whether the arguments have `…` or `...` in place of a secret. An edit can change which options are recognized,
/// so any argument or value that is only `…` counts.
pub(crate) fn is_masked(plugin: Plugin, text: &str) -> bool {
    let is_letters = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric());
    find(plugin, Doubt::IsSecret, text).into_iter().any(|(word, secrets)| {
        word.rsplit(['=', ':']).next() == Some(OMITTED_TEXT)
            || word.strip_prefix('-').and_then(|rest| rest.strip_suffix(OMITTED_TEXT)).is_some_and(is_letters)
            || secrets.into_iter().any(|range| is_mask(&word[range]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::definition::parse;
    use crate::setting::{SettingValues, apply_changes, module_settings};

    fn mask(text: &str) -> String {
        super::mask(Plugin::Other, text)
    }

    fn is_masked(text: &str) -> bool {
        super::is_masked(Plugin::Other, text)
    }

    fn values(text: &str) -> Vec<String> {
        super::values(Plugin::Other, text)
    }

    #[test]
    fn masks_passwords_and_communities() {
        for (text, masked) in [
            ("-s db -u kim -p 1234 -q Connections", "-s db -u kim -p … -q Connections"),
            ("-h mx -u kim -p 'a b'", "-h mx -u kim -p …"),
            ("-H sw -c hush -m memuse", "-H sw -c … -m memuse"),
            ("-community '' -authKey a -privKey -b1", "-community \"\" -authKey … -privKey …"),
            ("--db-password=a=b API_TOKEN=c d", "--db-password=… API_TOKEN=… d"),
        ] {
            assert_eq!(mask(text), masked);
            assert_eq!(mask(masked), masked);
            assert!(
                is_masked(masked) && is_masked(&masked.replace('…', "...")) && !is_masked(text),
                "{text}"
            );
        }
        assert_eq!(values("-u kim -p 'a b' --token=c d"), ["a b", "c"]);
    }

    #[test]
    fn masks_the_secrets_of_monitoring_plugins() {
        for text in [
            "-a bob:hush",
            "-H a -abob:hush -b kim:hush",
            "--authorization=bob:hush --proxy-auth kim:hush",
            "-a ${credential:shop:user}:hush",
            r#"-k "Authorization: Bearer hush" "--header=X-Api-Key: hush""#,
            "-H a -P user=bob&password=hush",
            "-A LOGIN -U bob -P hush",
            "--authuser=bob -Phush",
            "-H a -s hush -v UPTIME",
            "mysql://bob:hush@127.0.0.1/db --to=a://b:hush@c,d://e:hush@f",
            "-H 127.0.0.1 -C hush",
            "-H a -P 3 -U bob -a SHA -A hush -x AES -X hush",
            "-H a -b dc=a -D cn=bob -P hush",
            "-l bob -p hush -P 5432",
        ] {
            let masked = text.replace("hush", OMITTED_TEXT);
            assert_eq!(mask(text), masked);
            assert_eq!(mask(&masked), masked);
            assert!(values(text).iter().all(|value| value == "hush"), "{text}");
            assert!(
                is_masked(&masked) && is_masked(&text.replace("hush", "...")) && !is_masked(text),
                "{text}"
            );
        }
        assert_eq!(values("-a token: a://b:c/d@e a://b:c@d@e/f"), ["token:", "c/d", "c@d"]);
    }

    #[test]
    fn masks_by_the_name_of_the_plugin() {
        for (name, text, masked) in [
            ("check_nt", "-s hush", "-s …"),
            ("check_nt", "-s -hush -H a", "-s … -H a"),
            ("check_nt", "-ushush -p 99", "-us… -p 99"),
            ("check_nt", "--sec hush --se=hush", "--sec … --se=…"),
            ("check_snmp", "-C 12345", "-C …"),
            ("check_snmp", "-H a -C12 -A 1 -X /2", "-H a -C… -A … -X …"),
            ("check_hpjd", "-H a -C 1", "-H a -C …"),
            ("cisco_snmp.pl", "-C 1", "-C …"),
            ("check_switch", "-H a -C 12345", "-H a -C …"),
            ("check_mysql", "-p 1234 -P 3306", "-p … -P 3306"),
            ("check_ldap", "-P 1234 -p 389", "-P … -p 389"),
            ("check_oracle", "--cache db kim hush 90 95", "--cache db kim … 90 95"),
            ("check_pop", r"-Es 'USER kim\r\nPASS hush' -q QUIT", "-Es … -q QUIT"),
            ("check_imap", "--send='a1 login kim hush'", "--send=…"),
            ("check_tcp", r"-s 'PING\nhush' -q hush -e PONG", "-s … -q … -e PONG"),
            ("check_smtp", "-C 'AUTH PLAIN aHVzaA' -P 25", "-C … -P …"),
            ("check_http", "-P '<pin>1234</pin>' -s Welcome", "-P … -s Welcome"),
            ("check_by_ssh", "-H a -C 'sudo /lib/check_mysql -p 1234'", "-H a -C …"),
            ("check_by_ssh", "-H a -C 'mysql -u kim -phush'", "-H a -C …"),
            ("mail", r"--text='USER kim\r\nPASS hush' 'a1 LOGIN kim hush'", "--text=… …"),
            ("api", r#"-d '{"user":"kim","password":"hush"}'"#, "-d …"),
        ] {
            let plugin = Plugin::named(name);
            assert_eq!(super::mask(plugin, text), masked, "{name}");
            assert_eq!(super::mask(plugin, masked), masked, "{name}");
            assert!(is_masked(masked) && !super::is_masked(plugin, text), "{name} {text}");
            let unnamed = super::values(Plugin::Unnamed, text);
            assert!(super::values(plugin, text).iter().all(|one| unnamed.contains(one)), "{name} {text}");
        }
    }

    #[test]
    fn leaves_the_other_options_of_known_plugins() {
        for (name, text) in [
            ("check_by_ssh", "-H a -C uptime"),
            ("check_by_ssh", "-H a -l kim -o Port=22 -C '/lib/check_procs -C sshd'"),
            ("check_http", "-H a -u /login -p 8080 -C 3650 -s 'LOGIN here'"),
            ("check_imap", "-H a -s 'a1 CAPABILITY' -q 'a2 LOGOUT'"),
            ("check_tcp", r"-E -s 'GET / HTTP/1.1\r\nHost: a\r\n\r\n' --ssl"),
            ("check_smtp", "-H a -C NOOP -C 'MAIL FROM:<a@b>'"),
            ("check_pgsql", "-H a -l kim -P 5432 -C 10000"),
            ("check_queue", "-H a -W 5000 -C 10000"),
        ] {
            assert!(!super::contains_secret(Plugin::named(name), text), "{name} {text}");
        }
    }

    #[test]
    fn conceals_every_value_of_an_unknown_plugin() {
        for (name, text, concealed) in [
            ("my_check", "db1 kim hush", "… … …"),
            ("my_check", "-H _address_ -zhush -k 'a b' -5 -ñ ''", "-H _address_ -z… -k … … … \"\""),
            ("my_check", "--login=hush --to=_agent_ --ssl --a:hush", "--login=… --to=_agent_ --ssl …"),
            ("my_check", "_hush_ _agent_:hush {{site}} PIN=1", "… … {{site}} …"),
            ("my_check", "--verbose --token -x", "--verbose --token -x"),
            ("my_snmp", "'hush", "…"),
            ("check_nt", "-H a -s hush", "-H a -s …"),
        ] {
            let plugin = Plugin::named(name);
            assert_eq!(conceal(plugin, text), concealed);
            assert_eq!(conceal(plugin, concealed), concealed);
            assert_eq!(is_masked(concealed), text != concealed, "{text}");
        }
        for plugin in crate::plugin::builtin_plugins() {
            assert!(matches!(Plugin::named(&plugin.name), Plugin::Known(_)), "{}", plugin.name);
        }
    }

    #[test]
    fn a_text_to_send_is_a_password_only_with_a_login() {
        let tcp = Plugin::named("check_tcp");
        assert!(super::contains_secret(tcp, "-s hello") && !contains_password(tcp, "-s hello"));
        assert!(contains_password(tcp, "-s 'AUTH hush'"));
    }

    #[test]
    fn changes_are_masked_for_the_plugin_before_and_after() {
        let mut module = parse("plugin check_nt -s hush", None, 0).unwrap();
        assert_eq!(module.name, "plugin check_nt -s …");
        let values = [("plugin", "check_http"), ("plugin_arguments", "-s Welcome")];
        let values = values.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let changed = apply_changes(module_settings(), &mut module, &values).unwrap();
        assert_eq!(changed[1].values, ("-s …".to_owned(), "-s Welcome".to_owned()));
    }

    #[test]
    fn leaves_ports_paths_and_thresholds() {
        for text in [
            "-H a -u /login -p 8080 -s password",
            "-u GB -p /var",
            "-H a -C 30,14 -s text -A agent -P a=b -k 'Accept: text/html'",
            "-H a -l bob -P 5432",
            "-C nginx -a 'nginx: master'",
            "-H a -a 192.0.2.1,2001:db8::/32",
            "-H a -C '/bin/check_load -w 1'",
            "http://a:8080/b@c ssh://bob@a:22 http://[::1]/a@b",
            "-H a -p 25 -s HELO -q QUIT",
            "-H a -m load -c 5:",
            "-s db -u kim -p -q Connections",
            "--no-password a --password-file b --bypass c --token",
        ] {
            assert!(!contains_secret(Plugin::Other, text), "{text}");
        }
    }

    #[test]
    fn a_mask_keeps_the_secret_only_for_the_same_arguments() {
        let mut module = parse("plugin a -h db --password hush", None, 0).unwrap();
        let mut set = |text: &str| {
            let values = SettingValues::from([("plugin_arguments".to_owned(), text.to_owned())]);
            apply_changes(module_settings(), &mut module, &values).map_err(|why| why.to_string())
        };
        assert_eq!(set("-h db --password …"), Ok(Vec::new()));
        assert!(set("-h other --password …").unwrap_err().contains("not kept"));
        assert!(set("-h db --login=…").unwrap_err().contains("not kept"));
        assert_eq!(set("-h other --password new").unwrap()[0].values.1, "-h other --password …");
        assert_eq!(module.check.unwrap().other_hosts(), ["any host in the plugin's arguments"]);
        assert!(parse("plugin a --password …", None, 0).unwrap_err().to_string().contains("not kept"));
    }
}
