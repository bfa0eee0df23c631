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

/// Leaves room for a number within the maximum length of a name.
const MAX_CHARS: usize = 580;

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

/// Returns a name with `…` in place of the secrets that can be recognized without the check.
pub fn mask(name: &str) -> String {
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
        ["'plugin", "'http", "'metrics "].iter().filter_map(|start| rest.find(start)).min()
    {
        let (before, quoted) = rest.split_at(quote + 1);
        // The arguments can have quotes of their own.
        let is_end = |at: &usize| {
            let name = &quoted[..*at];
            name.ends_with(OMITTED_TEXT) || !name.starts_with("plugin") || arguments::split(name).is_ok()
        };
        let mut ends = quoted.match_indices('\'').map(|(at, _)| at).filter(is_end);
        let end = ends.find(|at| !quoted[..*at].ends_with(' ')).unwrap_or(quoted.len());
        masked.extend([before, mask(&quoted[..end]).as_str()]);
        rest = &quoted[end..];
    }
    masked + rest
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
    let mut new = mask(name);
    for secret in secrets::values(plugin, arguments).iter().filter(|secret| !secrets::is_common(secret)) {
        new = new.replace(secret.as_str(), OMITTED_TEXT);
    }
    if may_contain_secret(&check.send) && !secrets::is_harmless_text(&check.send) {
        let sent = format!(" {}", check.send);
        let follows_keyword = |at: &usize| new[..*at].to_ascii_lowercase().ends_with(" send");
        let start = new.match_indices(sent.as_str()).map(|(at, _)| at).find(follows_keyword);
        if let Some(start) = start {
            new.replace_range(start + 1..start + sent.len(), OMITTED_TEXT);
        }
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
        ] {
            assert_eq!(mask(name), masked);
            let event = |name: &str| format!("Module '{name}' of 'web' is critical");
            assert_eq!(mask_quoted(&event(name)), event(masked));
        }
    }
}
