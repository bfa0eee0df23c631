//! Web checks: `http URL [SETTING VALUE]...` for one request, and `http script` for a transaction of several steps.

mod address;
mod header;
pub mod outage;
mod script;
pub(super) mod settings;
mod status;
#[cfg(test)]
mod tests;
mod transaction;

pub use address::percent_decode;
pub use status::StatusSet;
pub use transaction::{Assertion, Auth, Extraction, Phase, Proxy, Step, Transaction};

use super::common::{CA, CLIENT_CERTIFICATE, EXPECT, TARGET, TIMEOUT, TRIES, VERIFY_TLS, set_check};
use super::confirmation::CONFIRM;
use super::definition::{Definition, apply_arguments, invalid};
use super::{CheckType, Variant, certificate};
use crate::format::ellipsize;
use crate::secret_url::UrlSecrets;
use crate::setting::{Invalid, may_contain_secret};
use crate::{AgentId, Check, Module, ModuleType, Threshold};
use address::Address;

/// The ID of the module type that measures availability.
const AVAILABILITY_ID: u16 = 31;
/// The ID of the module type that measures the response time.
const RESPONSE_TIME_ID: u16 = 30;
/// Maximum length of a generated name before its suffix, in characters. A name may have 600.
const MAX_NAME_CHARS: usize = 580;

pub(super) static TYPE: CheckType = CheckType {
    name: "http",
    variants: &[
        Variant::new("http", AVAILABILITY_ID, "web_proc", "Web boolean"),
        Variant::new("http-time", RESPONSE_TIME_ID, "web_data", "Web response time (s)").timed(),
        Variant::new("http-number", 32, "web_content_data", "Web content, numeric"),
        Variant::new("http-text", 33, "web_content_string", "Web content, text"),
        Variant::new("http-status", 38, "web_server_status_code_string", "Web status line"),
    ],
    settings: &[
        &settings::URL,
        &settings::SCRIPT,
        &TARGET,
        &settings::METHOD,
        &settings::HEADERS,
        &settings::BODY,
        &settings::USER,
        &settings::PASSWORD,
        &settings::AUTH_SCHEME,
        &settings::TOKEN,
        &settings::REDIRECTS,
        &settings::EXPECT_STATUS,
        &EXPECT,
        &settings::REJECT,
        &settings::REGEX,
        &settings::JSON_PATH,
        &settings::PHASE,
        &settings::PROXY,
        &settings::PROXY_USER,
        &settings::PROXY_PASSWORD,
        &VERIFY_TLS,
        &CA,
        &CLIENT_CERTIFICATE,
        &TIMEOUT,
        &TRIES,
        &CONFIRM,
    ],
    parse,
    validate,
    other_hosts,
    has_side_effects: |check| !Transaction::from_check(check).is_ok_and(|one| one.is_read_only()),
    examples: &[
        (
            "https://shop.example/ expect \"Add to cart\"",
            "availability, response time and certificate expiry",
        ),
        ("http https://shop.example/admin expect_status 401", "only whether the response is as expected"),
        ("http-number https://shop.example/health json_path $.queue.length", "a number in a JSON response"),
    ],
};

fn parse(definition: &Definition<'_>) -> Result<Module, Invalid> {
    let mut module = definition.module(&format!("{} script", definition.keyword), Check::default());
    if definition.module_type.id() == RESPONSE_TIME_ID {
        module = with_time_defaults(module);
    }
    if !definition.target.eq_ignore_ascii_case("script") {
        (settings::URL.set)(&mut module, definition.target)?;
    }
    apply_arguments(&mut module, definition.arguments)?;
    if let Some(check) = module.check.as_ref().filter(|check| !check.parameter("url").is_empty()) {
        module.name = default_name(definition, check);
    }
    Ok(module)
}

/// Returns the check's URL for a default name. Versions before 0.5.0 did not mask InfluxDB's password.
pub(super) fn url_in_name(check: &Check, is_released_name: bool) -> String {
    let url = address::without_secrets(check.parameter("url"));
    if is_released_name { url } else { UrlSecrets::Parameters.mask(&url) }
}

/// Returns the check's URL for a default name that has further parts.
pub(super) fn short_url_in_name(definition: &Definition<'_>, check: &Check) -> String {
    ellipsize(&url_in_name(check, definition.has_released_name), MAX_NAME_CHARS / 2)
}

fn with_time_defaults(module: Module) -> Module {
    let at_least = |min| Threshold { min, ..Threshold::default() };
    Module { unit: "s".to_owned(), warning: at_least(2.0), critical: at_least(10.0), ..module }
}

fn default_name(definition: &Definition<'_>, check: &Check) -> String {
    let mut words = Vec::from_iter((definition.keyword != "http").then_some(definition.keyword));
    let url = url_in_name(check, definition.has_released_name);
    words.extend([url.as_str(), check.parameter("json_path")]);
    if !check.expect.is_empty() {
        words.extend(["expect", check.expect.as_str()]);
    }
    words.retain(|word| !word.is_empty());
    ellipsize(&words.join(" "), MAX_NAME_CHARS)
}

pub(super) fn validate(check: &Check, _: ModuleType) -> Result<(), Invalid> {
    let has = |name| !check.parameter(name).is_empty();
    match (has("url"), has("script")) {
        (false, false) => return invalid("a web check needs a URL or a script; set one of them"),
        (true, true) => return invalid("a web check has either a URL or a script; clear one of them"),
        (false, true) if has("method") || has("body") => {
            return invalid("a script has its own methods and bodies; clear the method and body settings");
        }
        _ => {}
    }
    if has("bearer_token") && has("user") {
        return invalid("a web check signs in with either a user or a token; clear one of them");
    }
    if has("password") && !has("user") {
        return invalid("the password needs a user; set the user, or clear the password");
    }
    let has_content_test = !check.expect.is_empty() || ["reject", "regex", "json_path"].into_iter().any(has);
    if check.parameter("method") == "HEAD" && has_content_test {
        return invalid("the response to HEAD has no content to test; use the method GET");
    }
    Transaction::from_check(check).map(drop)
}

/// Returns the addresses that the check requests, in order. The settings accept only valid URLs and scripts.
fn addresses(check: &Check) -> Vec<Address> {
    let steps = script::parse(check.parameter("script")).map(|script| script.steps).unwrap_or_default();
    let urls = [check.parameter("url")].into_iter().chain(steps.iter().map(|step| step.url.as_str()));
    urls.filter_map(|url| Address::parse(url).ok()).collect()
}

/// Returns the host of the check's first URL; empty if it has none.
pub(super) fn first_host(check: &Check) -> String {
    addresses(check).into_iter().next().map(|address| address.host).unwrap_or_default()
}

fn other_hosts(check: &Check) -> Vec<String> {
    let script_proxy = script::parse(check.parameter("script")).ok().and_then(|script| script.proxy);
    let proxies = address::parse_proxy(check.parameter("proxy")).ok().into_iter().chain(script_proxy);
    let mut hosts: Vec<String> = addresses(check).into_iter().map(|address| address.host).collect();
    hosts.extend(proxies.map(|proxy| proxy.host));
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Sets the `url` or `script` parameter. The port follows the first URL, and so does the target unless it was overridden.
fn set_requests(check: &mut Check, name: &str, value: String) {
    let is_old_host = |old: &Address| old.host.eq_ignore_ascii_case(&check.target);
    let follows_url = check.target.is_empty() || addresses(check).first().is_some_and(is_old_host);
    check.set_parameter(name, value);
    let first = addresses(check).into_iter().next();
    let (host, port) = first.map(|address| (address.host, address.port)).unwrap_or_default();
    check.port = port;
    if follows_url {
        check.target = host;
    }
}

/// Returns the modules that accompany the availability of a URL: its response time, and the expiry of its certificate.
pub(super) fn companions(availability: &Module) -> Vec<Module> {
    let Some(check) = &availability.check else { return Vec::new() };
    let mut modules = Vec::new();
    // Any other method may change data, and must not be sent twice as often as the user asked.
    let is_read_only = matches!(check.parameter("method"), "" | "HEAD");
    if let Some(module_type) = ModuleType::from_id(RESPONSE_TIME_ID).filter(|_| is_read_only) {
        let name = ellipsize(&availability.name, MAX_NAME_CHARS) + super::secret_names::RESPONSE_TIME_SUFFIX;
        let module = with_time_defaults(Module::with_defaults(AgentId(0), &name, module_type));
        modules.push(Module { check: Some(check.clone()), interval_s: availability.interval_s, ..module });
    }
    // A certificate check connects directly, which a network that needs a proxy does not allow.
    let is_direct = check.parameter("proxy").is_empty();
    if let Some(address) = addresses(check).first().filter(|address| address.is_https && is_direct) {
        let (ca, verify_tls) = (check.parameter("ca"), check.parameter("verify_tls") != "no");
        let mut expiry =
            certificate::for_endpoint(&check.target, address.port, &address.host, ca, verify_tls);
        set_check(&mut expiry, |own| {
            own.set_parameter(CONFIRM.name, check.parameter(CONFIRM.name).to_owned());
        });
        modules.push(expiry);
    }
    modules
}

/// Returns whether a line of headers, a body or a script may contain a secret, and must therefore not be displayed.
pub fn line_may_contain_secret(line: &str) -> bool {
    let line = line.trim().trim_start_matches('#').trim_start();
    match header::parse_line(line) {
        Ok((name, value)) => header::value_may_be_secret(&name, &value),
        Err(_) => may_contain_secret(line) && script::line_may_contain_secret(line),
    }
}

/// Returns whether a changed check sends a secret in its URL to another target or proxy than before.
pub fn redirects_url_secret(before: &Check, after: &Check) -> bool {
    let url = after.parameter("url");
    (&before.target, before.parameter("proxy")) != (&after.target, after.parameter("proxy"))
        && UrlSecrets::Parameters.mask(url) != url
}

/// Replaces the host `old` by `new` in the check's URL and in the URLs of its script.
pub fn replace_host(check: &mut Check, old: &str, new: &str) {
    if let Some(url) = address::replace_host(check.parameter("url"), old, new) {
        set_requests(check, "url", url);
    }
    if !check.parameter("script").is_empty() {
        let script = script::replace_host(check.parameter("script"), old, new);
        set_requests(check, "script", script);
    }
}
