//! The secrets in the names of checks. A default name repeats the arguments, the URL or the text to send, and earlier releases
//! did not mask them there.

use super::definition::OMITTED_TEXT;
use super::plugin::default_name;
use crate::Check;
use crate::format::ellipsize;
use crate::plugin::arguments;
use crate::plugin::secrets::{self, Plugin};
use crate::secret_url::UrlSecrets;
use crate::setting::may_contain_secret;
use std::ops::Range;

/// Leaves room for a number within the maximum length of a name.
const MAX_CHARS: usize = 580;
/// Follows the name of a web check in the name of the check of its response time.
pub const RESPONSE_TIME_SUFFIX: &str = " response time";

/// Returns the name of one of several checks that differ only in a secret.
pub fn numbered(name: &str, number: u32) -> String {
    if number == 1 { name.to_owned() } else { format!("{name} ({number})") }
}

/// The inverse of [`numbered`].
pub fn split_number(name: &str) -> (&str, u32) {
    let split = name.strip_suffix(')').and_then(|rest| rest.rsplit_once(" ("));
    split.and_then(|(name, number)| Some((name, number.parse().ok()?))).unwrap_or((name, 1))
}

/// Splits what looks like a plugin check's default name into the keyword, the plugin and the arguments.
pub fn split_default(name: &str) -> Option<(&str, &str, &str)> {
    let (keyword, rest) = name.split_once(' ').filter(|(keyword, _)| keyword.starts_with("plugin"))?;
    let (plugin, arguments) = rest.split_once(' ')?;
    Some((keyword, plugin, arguments))
}

/// Splits off the label in the name of a module with performance data, unless it could be further arguments.
fn split_label(name: &str) -> (&str, &str) {
    let is_label =
        |at: &usize| !name[at + 1..].contains(['-', '=', ':']) && arguments::split(&name[..*at]).is_ok();
    name.split_at(name.rfind(": ").filter(is_label).unwrap_or(name.len()))
}

/// Returns whether a name starts with the keyword of a check that can send a text.
fn is_exchange(name: &str) -> bool {
    ["tcp ", "tcp-", "udp ", "udp-"].iter().any(|start| name.starts_with(start))
}

/// Finds the text to send in what looks like the default name of a TCP or UDP check, which has no quotes.
fn sent_text(name: &str) -> Option<Range<usize>> {
    let lower = is_exchange(name).then(|| name.to_ascii_lowercase())?;
    let (target, arguments) = lower.split_once(' ')?.1.split_once(' ')?;
    let (rest, may_expect) = match arguments.strip_prefix("expect ") {
        _ if !target.contains(':') => return None,
        Some(expected) => (expected.split_once(" send ")?.1, false),
        None => (arguments.strip_prefix("send ")?, true),
    };
    let retries = rest.rsplit_once(" retries ").filter(|(_, count)| count.parse::<u8>().is_ok());
    let text = retries.map_or(rest, |(text, _)| text);
    let text = text.rsplit_once(" expect ").filter(|_| may_expect).map_or(text, |(text, _)| text);
    let start = name.len() - rest.len();
    Some(start..start + text.len())
}

fn is_secret_text(text: &str) -> bool {
    may_contain_secret(text) && !secrets::is_harmless_text(text) && !text.starts_with(OMITTED_TEXT)
}

/// Returns a name with `…` in place of the secrets that can be recognized without the check.
pub fn mask(name: &str) -> String {
    if let Some(text) = sent_text(name).filter(|text| is_secret_text(&name[text.clone()])) {
        return format!("{}{OMITTED_TEXT}{}", &name[..text.start], &name[text.end..]);
    }
    let mask_url =
        |word: &str| if word.contains('?') { UrlSecrets::Parameters.mask(word) } else { word.to_owned() };
    let name = name.split(' ').map(mask_url).collect::<Vec<_>>().join(" ");
    let (check, label) = split_label(&name);
    let Some((keyword, plugin_name, arguments)) = split_default(check) else { return name };
    let plugin = Plugin::named(plugin_name);
    if secrets::values(plugin, arguments).iter().all(|value| value.starts_with(OMITTED_TEXT)) {
        return name;
    }
    format!("{keyword} {plugin_name} {}{label}", secrets::mask(plugin, arguments))
}

/// Masks the default names that an event's text has in single quotes.
pub fn mask_quoted(text: &str) -> String {
    let (mut masked, mut rest) = (String::new(), text);
    while let Some(quote) =
        ["'plugin", "'http", "'metrics ", "'tcp", "'udp"].iter().filter_map(|start| rest.find(start)).min()
    {
        let (before, quoted) = rest.split_at(quote + 1);
        // The arguments can have quotes of their own.
        let is_end = |at: &usize| {
            let name = &quoted[..*at];
            if is_exchange(name) {
                return !quoted[at + 1..].starts_with(|c: char| c.is_alphanumeric() || c == '\'');
            }
            name.ends_with(OMITTED_TEXT) || !name.starts_with("plugin") || arguments::split(name).is_ok()
        };
        let mut ends = quoted.match_indices('\'').map(|(at, _)| at).filter(is_end);
        let end = ends.find(|at| !quoted[..*at].ends_with(' ')).unwrap_or(quoted.len());
        masked.extend([before, mask(&quoted[..end]).as_str()]);
        rest = &quoted[end..];
    }
    masked + rest
}

/// Returns whether a search has found an event's text only by what [`mask_quoted`] hides. Such a hit would confirm a guess.
pub fn is_hidden_hit(text: &str, search: &str) -> bool {
    if search.is_empty() {
        return false;
    }
    let masked = mask_quoted(text);
    masked != text && !masked.to_lowercase().contains(&search.to_lowercase())
}

/// Returns whether a name is the default that earlier releases gave this plugin check.
pub fn is_released_default(name: &str, check: &Check) -> bool {
    split_default(name).is_some_and(|(keyword, ..)| {
        name == default_name(keyword, check.parameter("plugin"), check.parameter("plugin_arguments"))
    })
}

/// Returns the name that a check must get instead of `name`, if that shows a secret. A default name becomes the current
/// default. A secret that is a common word stays in a name that a user chose, where a gap would disclose it.
pub fn replacement(name: &str, check: &Check) -> Option<String> {
    let (plugin, arguments) = (Plugin::of(check), check.parameter("plugin_arguments"));
    if let Some((keyword, ..)) = split_default(name) {
        let default = default_name(keyword, check.parameter("plugin"), &secrets::mask(plugin, arguments));
        if split_number(name).0 == default {
            return None;
        }
        if is_released_default(name, check) {
            return Some(default);
        }
    }
    let mut new = name.to_owned();
    // The check knows better than `mask` where its text ends.
    if is_secret_text(&check.send) {
        let sent = format!(" {}", check.send);
        let follows_keyword = |at: &usize| name[..*at].to_ascii_lowercase().ends_with(" send");
        if let Some(start) = name.match_indices(sent.as_str()).map(|(at, _)| at).find(follows_keyword) {
            new.replace_range(start + 1..start + sent.len(), OMITTED_TEXT);
        }
    }
    let only_expects =
        check.send.is_empty() && check.expect.contains(" send ") && name.contains(&check.expect);
    if !only_expects {
        new = mask(&new);
    }
    for secret in secrets::values(plugin, arguments).iter().filter(|secret| !secrets::is_common(secret)) {
        new = new.replace(secret.as_str(), OMITTED_TEXT);
    }
    (new != name).then(|| ellipsize(&new, MAX_CHARS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::definition::{parse, released_name};

    #[test]
    fn a_released_default_name_becomes_the_current_default() {
        let cut = format!("plugin a -H {} -p hush-hush-hush -u kim", "h".repeat(100));
        for line in [
            "plugin check_nt -s hush",
            "plugin-text check_snmp -C 12345",
            "http https://a/?u=kim&p=hush",
            &cut,
        ] {
            let module = parse(line, None, 0).unwrap();
            let (check, released) = (module.check.unwrap(), released_name(line).unwrap());
            assert_eq!(replacement(&released, &check), Some(module.name.clone()), "{line}");
            assert_eq!(replacement(&module.name, &check), None, "{line}");
            assert_eq!(replacement(&numbered(&module.name, 2), &check), None, "{line}");
        }
    }

    #[test]
    fn other_names_lose_only_their_secrets() {
        for (line, name, expected) in [
            (
                "plugin check_nt -s new",
                "plugin check_nt -s old -v UPTIME",
                Some("plugin check_nt -s … -v UPTIME"),
            ),
            ("plugin a --token s3cr3t-1", "Queue (s3cr3t-1)", Some("Queue (…)")),
            ("plugin a --password postgres", "postgres size", None),
            ("plugin check_by_ssh -H a -C uptime", "plugin check_by_ssh -H a -C uptime", None),
            (
                "tcp a:1 send \"AUTH hush^M\" expect OK",
                "tcp a:1 send AUTH hush^M expect OK",
                Some("tcp a:1 send … expect OK"),
            ),
            ("tcp a:1 send PING^M", "tcp a:1 send PING^M", None),
            ("tcp a:1 send new", "tcp a:1 send old", Some("tcp a:1 send …")),
            ("tcp a:1 send \"a expect b\"", "tcp a:1 send a expect b", Some("tcp a:1 send …")),
            ("tcp a:1 expect \"now send it\"", "tcp a:1 expect now send it", None),
            ("ping a", "Is it up?", None),
        ] {
            let check = parse(line, None, 0).unwrap().check.unwrap();
            assert_eq!(replacement(name, &check).as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn masks_names_without_their_checks() {
        for (name, masked) in [
            ("plugin check_nt -s hush -H…", "plugin check_nt -s … -H…"),
            ("plugin check_nt -s hush: uptime", "plugin check_nt -s …: uptime"),
            ("plugin check_mysql -c 5: -p hush", "plugin check_mysql -c 5: -p …"),
            (r#"plugin a -k "Authorization: Bearer hush…"#, r#"plugin a -k "Authorization: Bearer …""#),
            (r#"plugin check_http -P '{"a":"b"}' -a kim:hush"#, "plugin check_http -P … -a kim:…"),
            ("https://a/?u=kim&p=hush", "https://a/?u=kim&p=…"),
            ("plugin check_tcp -s PING: time", "plugin check_tcp -s PING: time"),
            ("plugin a --token=… (2)", "plugin a --token=… (2)"),
            ("tcp a:1 send AUTH it's^M expect OK retries 2", "tcp a:1 send … expect OK retries 2"),
            ("udp a:1 expect send SEND hush", "udp a:1 expect send SEND …"),
            ("tcp-text a:1 send hush", "tcp-text a:1 send …"),
            ("tcp a:1 send … (2)", "tcp a:1 send … (2)"),
            ("tcp a:1 send PING^M", "tcp a:1 send PING^M"),
            ("tcp a:1 send ${credential:a} expect OK", "tcp a:1 send ${credential:a} expect OK"),
            ("tcp socket send queue", "tcp socket send queue"),
        ] {
            assert_eq!(mask(name), masked);
            let event = |name: &str| format!("Module '{name}' of 'web' is critical");
            assert_eq!(mask_quoted(&event(name)), event(masked));
        }
    }
}
