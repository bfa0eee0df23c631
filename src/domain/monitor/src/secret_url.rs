//! Masks the secrets in URLs, and restores them when a masked URL is written back.

use crate::channel::{has_http_scheme, strip_prefix};
use crate::check::definition::OMITTED_TEXT;
use crate::plugin;
use crate::setting::may_contain_secret;

/// A parameter whose name contains one of these is treated as a secret.
const SECRET_KEYS: [&str; 7] = ["token", "key", "secret", "pass", "pwd", "sig", "auth"];
/// Common names that contain one of those by chance.
const HARMLESS_KEYS: [&str; 7] = ["assignee", "author", "design", "keyword", "keywords", "passing", "signal"];
/// The name under which the password is handled like a parameter. No parameter has it.
const PASSWORD: &str = "=";
/// InfluxDB's name for the password. Without its `u` for the user, it is more likely a page.
const SHORT_PASSWORD: &str = "p";
/// The error for a masked URL whose secret cannot be restored.
pub(crate) const ENTER_AGAIN: &str =
    "the secret that … stands for is not kept for another address or parameter; enter the whole URL";

/// The parts of a URL that are secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UrlSecrets {
    /// The password, and the parameters with names such as `token`. References to credentials are not secret.
    Parameters,
    /// All but the scheme, host and port, as in a webhook. The URL may be the gateway of an SMS target.
    Path,
    /// The text is not a URL but a plugin's arguments, of which [passwords and communities](plugin::secrets) are secret.
    Arguments(plugin::secrets::Plugin),
}

/// The parts of a URL as they were entered.
pub(crate) struct Parts<'a> {
    pub(crate) scheme: Option<&'a str>,
    pub(crate) login: Option<&'a str>,
    pub(crate) host_port: &'a str,
    /// The path, query and fragment.
    pub(crate) rest: &'a str,
}

pub(crate) fn split(text: &str) -> Parts<'_> {
    let scheme = text.split_once("://").filter(|(scheme, _)| !scheme.contains(['/', '?', '#']));
    let address = scheme.map_or(text, |(_, address)| address);
    let (authority, rest) = address.split_at(address.find(['/', '\\', '?', '#']).unwrap_or(address.len()));
    let login = authority.rsplit_once('@');
    Parts {
        scheme: scheme.map(|(scheme, _)| scheme),
        login: login.map(|(login, _)| login),
        host_port: login.map_or(authority, |(_, host_port)| host_port),
        rest,
    }
}

fn has_secret_word(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    SECRET_KEYS.iter().any(|word| key.contains(word))
}

fn has_short_user(url: &str) -> bool {
    url.contains("?u=") || url.contains("&u=")
}

/// Replaces each secret by what `replace` returns for its name and value.
fn replace_secrets<'a>(url: &'a str, replace: impl FnMut(&'a str, &'a str) -> &'a str) -> String {
    let has_user = has_short_user(url);
    let is_secret = |key: &str, value: &str| {
        if key == SHORT_PASSWORD {
            // A mask stays one if the user is removed.
            has_user || value.contains(OMITTED_TEXT)
        } else {
            has_secret_word(key) && !HARMLESS_KEYS.iter().any(|name| key.eq_ignore_ascii_case(name))
        }
    };
    replace_selected(url, is_secret, replace)
}

/// Replaces the password and each parameter that is named like a secret, even by chance.
pub(crate) fn replace_possible_secrets<'a>(
    url: &'a str,
    replace: impl FnMut(&'a str, &'a str) -> &'a str,
) -> String {
    replace_selected(url, |key, _| has_secret_word(key), replace)
}

/// Replaces the password and each parameter whose name and value `is_secret` accepts.
fn replace_selected<'a>(
    url: &'a str,
    is_secret: impl Fn(&str, &str) -> bool,
    mut replace: impl FnMut(&'a str, &'a str) -> &'a str,
) -> String {
    let Parts { scheme, login, host_port, rest } = split(url);
    let mut result = scheme.map(|scheme| format!("{scheme}://")).unwrap_or_default();
    if let Some(login) = login {
        match login.split_once(':') {
            Some((user, password)) => result.extend([user, ":", replace(PASSWORD, password), "@"]),
            None => result.extend([login, "@"]),
        }
    }
    let (path, parameters) = rest.split_at(rest.find(['?', '#']).map_or(rest.len(), |at| at + 1));
    result.extend([host_port, path]);
    for part in parameters.split_inclusive(['&', '#']) {
        let (pair, separator) = part.split_at(part.trim_end_matches(['&', '#']).len());
        match pair.split_once('=') {
            Some((key, value)) if is_secret(key, value) => {
                result.extend([key, "=", replace(key, value), separator]);
            }
            _ => result.push_str(part),
        }
    }
    result
}

fn secrets(url: &str) -> Vec<(&str, &str)> {
    let mut found = Vec::new();
    replace_secrets(url, |key, value| {
        found.push((key, value));
        value
    });
    found
}

/// Reduces a URL of any scheme to its host and port.
pub(crate) fn only_origin(url: &str) -> String {
    match split(url) {
        Parts { scheme: Some(scheme), login, host_port, rest } if login.is_some() || !rest.is_empty() => {
            format!("{scheme}://{host_port}/{OMITTED_TEXT}")
        }
        _ => url.to_owned(),
    }
}

/// Splits a target before its HTTP URL, which is empty if it has none.
fn split_target(text: &str) -> (&str, &str) {
    let gateway = strip_prefix(text, "sms:").and_then(|rest| rest.split_once(" via "));
    let url = gateway.map_or(text, |(_, url)| url).trim_start();
    text.split_at(text.len() - if has_http_scheme(url) { url.len() } else { 0 })
}

impl UrlSecrets {
    /// Returns the text with `…` in place of its secrets.
    pub fn mask(self, text: &str) -> String {
        match self {
            UrlSecrets::Parameters => {
                replace_secrets(text, |_, value| if may_contain_secret(value) { OMITTED_TEXT } else { value })
            }
            UrlSecrets::Path => {
                let (prefix, url) = split_target(text);
                format!("{prefix}{}", only_origin(url))
            }
            UrlSecrets::Arguments(of) => plugin::secrets::mask(of, text),
        }
    }

    /// Returns whether the text has `…` or `...` in place of a secret.
    pub fn is_masked(self, text: &str) -> bool {
        let text = &self.read_dots_as_mask(text);
        match self {
            UrlSecrets::Parameters => secrets(text).iter().any(|(_, value)| value.contains(OMITTED_TEXT)),
            UrlSecrets::Path => {
                split(split_target(text).1).rest.trim_start_matches('/').starts_with(OMITTED_TEXT)
            }
            UrlSecrets::Arguments(of) => plugin::secrets::is_masked(of, text),
        }
    }

    /// Replaces three dots that were typed for a mask, which would otherwise overwrite the secret unnoticed.
    fn read_dots_as_mask(self, input: &str) -> String {
        match self {
            UrlSecrets::Parameters => {
                replace_secrets(
                    input,
                    |_, value| if value.trim_end() == "..." { OMITTED_TEXT } else { value },
                )
            }
            UrlSecrets::Path if split(split_target(input).1).rest.trim_end() == "/..." => self.mask(input),
            UrlSecrets::Path | UrlSecrets::Arguments(_) => input.to_owned(),
        }
    }

    /// Returns the input with the secrets of `stored` in place of its masks.
    ///
    /// # Errors
    /// If a secret would go to another scheme, host or port, or `stored` has none for a mask.
    pub fn restore(self, input: &str, stored: &str) -> Result<String, String> {
        if input == stored || !self.is_masked(input) {
            return Ok(input.to_owned());
        }
        let input = self.read_dots_as_mask(input);
        let restored = match self {
            UrlSecrets::Parameters => restore_parameters(input.trim(), stored),
            UrlSecrets::Path => {
                let ((prefix, url), (_, stored)) = (split_target(input.trim()), split_target(stored));
                (url == only_origin(stored)).then(|| format!("{prefix}{stored}"))
            }
            // Any argument may name a host.
            UrlSecrets::Arguments(_) if input == self.mask(stored) => Some(stored.to_owned()),
            UrlSecrets::Arguments(_) => return Err(plugin::secrets::ENTER_AGAIN.to_owned()),
        };
        restored.filter(|url| !self.is_masked(url)).ok_or_else(|| ENTER_AGAIN.to_owned())
    }
}

fn restore_parameters(input: &str, stored: &str) -> Option<String> {
    let (new, old, mut kept) = (split(input), split(stored), secrets(stored));
    (new.scheme == old.scheme && new.host_port.eq_ignore_ascii_case(old.host_port)).then(|| {
        replace_secrets(input, |key, value| {
            let secret = kept.iter().position(|(name, _)| *name == key).map(|at| kept.remove(at).1);
            let stays_masked = key != SHORT_PASSWORD || has_short_user(input);
            secret.filter(|_| value == OMITTED_TEXT && stays_masked).unwrap_or(value)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::UrlSecrets::{Parameters, Path};

    #[test]
    fn a_masked_url_restores_to_the_original() {
        for (secrets, url, masked) in [
            (
                Parameters,
                "https://a/p?q=1&API_Key=x&key=y&key=z#token=t",
                "https://a/p?q=1&API_Key=…&key=…&key=…#token=…",
            ),
            (Parameters, "https://kim:p@ss@a:1/", "https://kim:…@a:1/"),
            (Parameters, "https://a/?key=${credential:k}&sig=&", "https://a/?key=${credential:k}&sig=&"),
            (Path, "https://kim:x@a:1/hook?k=1", "https://a:1/…"),
            (Path, "sms: +491 via https://a/?k=1", "sms: +491 via https://a/…"),
            (Parameters, "https://a/?Author=k&authorization=x", "https://a/?Author=k&authorization=…"),
            (Parameters, "https://a/query?p=x&u=kim&q=1", "https://a/query?p=…&u=kim&q=1"),
            (Parameters, "https://a/?menu=1&p=2", "https://a/?menu=1&p=2"),
            (Path, "snmp://kim@a", "snmp://kim@a"),
            (Path, "", ""),
        ] {
            assert_eq!(secrets.mask(url), masked);
            assert_eq!(secrets.restore(masked, url).as_deref(), Ok(url));
            assert_eq!(secrets.restore(&masked.replace('…', "..."), url).as_deref(), Ok(url));
        }
    }

    #[test]
    fn default_check_names_change_only_if_they_showed_a_secret() {
        use crate::check::definition::{parse, released_name};
        for (text, name, released) in [
            ("http https://a/?passing=true&p=2", "https://a/?passing=…&p=2", "https://a/?passing=…&p=2"),
            ("http https://a/?key=k&u=1&p=2", "https://a/?key=…&u=1&p=…", "https://a/?key=…&u=1&p=2"),
            ("metrics a/m?u=1&p=2", "metrics a/m?u=1&p=…", "metrics a/m?u=1&p=2"),
            ("plugin a -p 25", "plugin a -p 25", "plugin a -p 25"),
            ("plugin a --token x", "plugin a --token …", "plugin a --token x"),
        ] {
            assert_eq!(parse(text, None, 0).unwrap().name, name);
            assert_eq!(released_name(text).as_deref(), Some(released));
        }
    }

    #[test]
    fn a_secret_is_kept_only_for_its_origin() {
        let stored = "https://a/p?token=x&u=kim&p=y";
        for (secrets, input, expected) in [
            (Parameters, "https://A/q?n=1&token=…", Some("https://A/q?n=1&token=x")),
            (Parameters, "https://b/p?token=y", Some("https://b/p?token=y")),
            (Parameters, "https://b/p?token=…", None),
            (Parameters, "https://a@b/p?token=…", None),
            (Parameters, "https://a:8/p?token=…", None),
            (Parameters, "http://a/p?token=…", None),
            (Parameters, "https://a/p?key=…", None),
            (Parameters, "https://a/p?token=…y", None),
            (Parameters, "https://a/p?u=lee&p=…", Some("https://a/p?u=lee&p=y")),
            (Parameters, "https://a/p?p=…", None),
            (Path, "https://b/…", None),
            (Path, "https://a/…/more", None),
        ] {
            assert_eq!(secrets.restore(input, stored).ok().as_deref(), expected, "{input}");
        }
    }
}
