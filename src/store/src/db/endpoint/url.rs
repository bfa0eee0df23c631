//! Validates a database URL that an operator has entered. The driver ignores parameters that it does not know, so a typing
//! error could otherwise turn off the verification of the server's certificate unnoticed. What is unsafe or has no effect
//! causes a warning instead of an error, because released versions accepted it.

use crate::{Endpoint, Secret, StoreError};
use elpis_monitor::check::http::percent_decode;
use std::collections::BTreeMap;

const MAX_URL_BYTES: usize = 1024;
const FILE_PARAMETERS: [&str; 4] = ["socket", "ssl-ca", "ssl-cert", "ssl-key"];
const SSL_MODES: [&str; 5] = ["disabled", "preferred", "required", "verify_ca", "verify_identity"];

/// A valid database URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NormalizedUrl {
    /// The URL in its canonical form, without credentials.
    pub url: String,
    /// The user name, if the URL contained one.
    pub user: Option<String>,
    /// The password that the URL contained; empty = none.
    pub password: Secret,
    /// What is unsafe in the URL, or is ignored.
    pub warnings: Vec<String>,
}

/// Validates a URL and converts its usual variations to one form. Errors and warnings do not repeat the URL, which may
/// contain a password.
pub fn normalize_url(text: &str) -> Result<NormalizedUrl, StoreError> {
    let normalized = normalize(text.trim()).map_err(StoreError::Endpoint)?;
    let endpoint =
        Endpoint { epoch: 0, url: normalized.url.clone(), user: String::new(), password: Secret::default() };
    endpoint.server_options()?;
    Ok(normalized)
}

fn normalize(text: &str) -> Result<NormalizedUrl, String> {
    if text.len() > MAX_URL_BYTES {
        return Err(format!("it is longer than {MAX_URL_BYTES} bytes"));
    }
    let (scheme, rest) = text.split_once("://").unwrap_or(("mysql", text));
    if !matches!(scheme.to_lowercase().trim_start_matches("jdbc:"), "mysql" | "mariadb") {
        return Err("it must begin with mysql://".to_owned());
    }
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (login, address) = address.rsplit_once('@').unwrap_or(("", address));
    // A password may contain a question mark, which makes its remainder look like a parameter name.
    if query.split('=').next().is_some_and(|name| name.contains('@')) {
        return Err("it contains a password; remove it and use --password-file".to_owned());
    }
    let (host, name) = address.trim_end_matches('/').split_once('/').unwrap_or((address, ""));
    if host.contains(',') {
        return Err("it lists several servers; specify one endpoint that leads to the primary".to_owned());
    }
    if name.is_empty() {
        return Err("it names no database; expected a URL such as mysql://host:3306/elpis".to_owned());
    }
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let mut warnings = Vec::new();
    if !password.is_empty() {
        warnings.push(
            "other users of this machine can see the password; remove it and use --password-file".to_owned(),
        );
    }
    let parameters = parameters(query, &mut warnings)?;
    let host = match (host, parameters.contains_key("socket")) {
        ("", true) => "localhost",
        ("", false) => return Err("it names no host".to_owned()),
        (host, _) => host,
    };
    let query: Vec<String> = parameters.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let separator = if query.is_empty() { "" } else { "?" };
    Ok(NormalizedUrl {
        url: format!("mysql://{host}/{name}{separator}{}", query.join("&")),
        user: (!user.is_empty()).then(|| percent_decode(user)),
        password: Secret::new(percent_decode(password)),
        warnings,
    })
}

fn parameters(query: &str, warnings: &mut Vec<String>) -> Result<BTreeMap<&'static str, String>, String> {
    let mut parameters = BTreeMap::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let compact = |name: &str| name.to_lowercase().replace(['-', '_'], "");
        let others = ["ssl-mode", "charset", "collation", "timezone", "statement-cache-capacity"];
        let known = FILE_PARAMETERS.into_iter().chain(others);
        let Some(key) = known.clone().find(|name| compact(name) == compact(key)) else {
            let valid = Vec::from_iter(known).join(", ");
            warnings.push(format!("the unknown parameter {key:?} is ignored; valid: {valid}"));
            continue;
        };
        let value = match key {
            "ssl-mode" => {
                let mode = SSL_MODES.into_iter().find(|mode| compact(mode) == compact(value));
                mode.ok_or_else(|| format!("ssl-mode must be one of {}", SSL_MODES.join(", ")))?
            }
            "charset" if value.eq_ignore_ascii_case("utf8mb4") => continue,
            "collation" if value.to_lowercase().starts_with("utf8mb4_") => value,
            "charset" | "collation" => {
                warnings.push(format!("{key} is ignored, because connections always use utf8mb4"));
                continue;
            }
            "timezone" | "statement-cache-capacity" => value,
            _ if value.starts_with('/') || value.to_lowercase().starts_with("%2f") => value,
            _ => {
                warnings.push(format!(
                    "{key} depends on each process's working directory; use an absolute path that exists on every node"
                ));
                value
            }
        };
        if parameters.insert(key, value.to_owned()).is_some() {
            warnings.push(format!("{key} is specified twice; the last value applies"));
        }
    }
    if parameters.contains_key("ssl-ca") {
        let mode = parameters.entry("ssl-mode").or_insert_with(|| "verify_identity".to_owned());
        if !mode.starts_with("verify") {
            warnings.push(format!(
                "ssl-ca has no effect with ssl-mode={mode}, so the server is not verified; use ssl-mode=verify_identity"
            ));
        }
    }
    Ok(parameters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_usual_variations() {
        for (text, url, user) in [
            (" MySQL://db:3307/elpis/ \n", "mysql://db:3307/elpis", None),
            ("db/elpis?charset=utf8mb4", "mysql://db/elpis", None),
            (
                "jdbc:mariadb://kim@[::1]:3306/e?sslMode=VERIFY-CA",
                "mysql://[::1]:3306/e?ssl-mode=verify_ca",
                Some("kim"),
            ),
            ("mysql:///e?socket=/run/a@b", "mysql://localhost/e?socket=/run/a@b", None),
            ("mysql://db/e?ssl_ca=/ca.pem", "mysql://db/e?ssl-ca=/ca.pem&ssl-mode=verify_identity", None),
        ] {
            let normalized = normalize_url(text).unwrap();
            assert_eq!((normalized.url.as_str(), normalized.user.as_deref()), (url, user));
            assert!(normalized.warnings.is_empty(), "{normalized:?}");
        }
    }

    #[test]
    fn accepts_released_urls_with_a_warning_and_separates_the_password() {
        for (text, query, warning) in [
            ("mysql://kim:hunter2@db/e", "", "--password-file"),
            ("mysql://db/e?password=hunter2", "", "unknown parameter"),
            ("mysql://db/e?charset=utf8", "", "charset is ignored"),
            ("mysql://db/e?collation=utf8_general_ci", "", "collation is ignored"),
            ("mysql://db/e?socket=run/s", "?socket=run/s", "absolute"),
            ("mysql://db/e?sslmode=required&ssl-mode=disabled", "?ssl-mode=disabled", "twice"),
            ("mysql://db/e?ssl-mode=REQUIRED&ssl-ca=/ca", "?ssl-ca=/ca&ssl-mode=required", "no effect"),
        ] {
            let normalized = normalize_url(text).unwrap();
            assert_eq!(normalized.url, format!("mysql://db/e{query}"));
            assert!(matches!(&normalized.warnings[..], [one] if one.contains(warning)), "{normalized:?}");
            assert!(!format!("{normalized:?}").contains("hunter2"));
        }
        let normalized = normalize_url("mysql://kim:a%2Fb+:@c@db/e").unwrap();
        assert_eq!((normalized.user.as_deref(), normalized.password.expose()), (Some("kim"), "a/b+:@c"));
    }

    #[test]
    fn rejects_mistakes_without_repeating_a_password() {
        for (text, reason) in [
            ("postgres://db/e", "mysql://"),
            ("mysql://kim:hunter2?/@db/e", "--password-file"),
            ("mysql://kim:hunter2@db:3306/", "no database"),
            ("mysql://db:port/e", "expected a URL"),
            ("mysql://a,b/e", "several servers"),
            ("mysql://db/a`b", "invalid database name"),
            ("mysql://db/e?ssl-mode=on", "one of"),
        ] {
            let error = normalize_url(text).unwrap_err().to_string();
            assert!(error.contains(reason) && !error.contains("hunter2"), "{text}: {error}");
        }
    }
}
