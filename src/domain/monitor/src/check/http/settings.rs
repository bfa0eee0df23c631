//! The settings of web checks.

use super::address::{Address, parse_proxy};
use super::transaction::{DEFAULT_REDIRECTS, MAX_REDIRECTS};
use super::{Assertion, Extraction, RESPONSE_TIME_ID, StatusSet, Step, header, script, set_requests};
use crate::check::common::{get_parameter, has_setting, parameter, parse_choice, parse_lines, set_check};
use crate::secret_url::{ENTER_AGAIN, UrlSecrets};
use crate::setting::{FieldType, Setting, parse_line, parse_u32};
use crate::{Module, Pattern};
use elpis_i18n::mark;
use serde_json_path::JsonPath;

const METHODS: &[&str] = &["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
const AUTH_SCHEMES: &[&str] = &["auto", "digest"];
const PHASES: &[&str] = &[mark("total"), "dns", mark("connect"), "tls", mark("wait"), mark("transfer")];
/// Maximum length of a single-line setting, in characters.
const MAX_LINE_CHARS: usize = 4_000;

pub(in crate::check) static URL: Setting<Module> = Setting {
    name: "url",
    label: "URL",
    help: "The http or https address to request. Parameters such as token and key are masked; write any other secret as ${credential:NAME}",
    field_type: FieldType::Url(UrlSecrets::Parameters),
    applies_to: |m| has_setting(m, "url"),
    get: |m| get_parameter(m, "url", ""),
    set: set_url,
};

pub(super) static SCRIPT: Setting<Module> = Setting {
    name: "script",
    label: "Script",
    help: "Several requests instead of one URL, each between task_begin and task_end",
    field_type: FieldType::SensitiveMultiline,
    applies_to: |m| has_setting(m, "script"),
    get: |m| get_parameter(m, "script", ""),
    set: set_script,
};

pub(super) static METHOD: Setting<Module> = parameter!(
    "method",
    "Method",
    "The request's HTTP method",
    FieldType::Choice(METHODS),
    |input| parse_choice(input, METHODS),
    "GET"
);

pub(in crate::check) static HEADERS: Setting<Module> = parameter!(
    "headers",
    "Headers",
    "Further request headers, one per line, as Name: value",
    FieldType::SensitiveMultiline,
    |input| parse_lines(input).and_then(|text| header::parse_all(&text).map(|_| text))
);

pub(super) static BODY: Setting<Module> = parameter!(
    "body",
    "Body",
    "The request's body; name its format in a Content-Type header",
    FieldType::SensitiveMultiline,
    parse_lines
);

pub(in crate::check) static USER: Setting<Module> = parameter!(
    "user",
    "User",
    "User name for HTTP Basic or Digest authentication",
    FieldType::Text,
    parse_text
);

pub(in crate::check) static PASSWORD: Setting<Module> = parameter!(
    "password",
    "Password",
    "Password for HTTP Basic or Digest authentication",
    FieldType::Secret,
    parse_text
);

pub(in crate::check) static AUTH_SCHEME: Setting<Module> = parameter!(
    "auth_scheme",
    "Authentication scheme",
    "auto = Basic, then Digest if the server asks for it; digest = never send the password itself",
    FieldType::Choice(AUTH_SCHEMES),
    |input| parse_choice(input, AUTH_SCHEMES),
    "auto"
);

pub(in crate::check) static TOKEN: Setting<Module> = parameter!(
    "bearer_token",
    "Bearer token",
    "Token for HTTP Bearer authentication",
    FieldType::Secret,
    parse_text
);

pub(in crate::check) static REDIRECTS: Setting<Module> = parameter!(
    "redirects",
    "Redirects",
    "Maximum number of redirects to follow, up to 20; 0 = test the first response",
    FieldType::Number,
    |input| parse_u32(input, 0, MAX_REDIRECTS).map(|count| count.to_string()),
    DEFAULT_REDIRECTS
);

pub(super) static EXPECT_STATUS: Setting<Module> = parameter!(
    "expect_status",
    "Expected status",
    "Accepted HTTP status codes, such as 200, 2xx or 200-299,401. Empty = 200-399",
    FieldType::Text,
    |input| StatusSet::parse(input).map(|set| set.to_string())
);

pub(super) static REJECT: Setting<Module> = parameter!(
    "reject",
    "Reject",
    "Text that the response, or what the JSON path selects, must not contain, ignoring case",
    FieldType::Text,
    parse_text
);

pub(super) static REGEX: Setting<Module> = parameter!(
    "regex",
    "Regular expression",
    "Regular expression that the response must match, ignoring case. For http-number and http-text, its first \
        group or else the match is the value",
    FieldType::Text,
    |input| parse_text(input).and_then(|text| validate_regex(&text).map(|()| text))
);

pub(super) static JSON_PATH: Setting<Module> = parameter!(
    "json_path",
    "JSON path",
    "JSON path that must exist in the response, such as $.status. Each of its nodes must equal the expected text, if \
        any. The first is the value of http-number and http-text",
    FieldType::Text,
    |input| parse_text(input).and_then(|text| validate_json_path(&text).map(|()| text))
);

pub(super) static PHASE: Setting<Module> = Setting {
    applies_to: |m| has_setting(m, "phase") && m.module_type.id() == RESPONSE_TIME_ID,
    ..parameter!(
        "phase",
        "Phase",
        "The part of the response time to measure",
        FieldType::Choice(PHASES),
        |input| parse_choice(input, PHASES),
        "total"
    )
};

pub(in crate::check) static PROXY: Setting<Module> =
    parameter!("proxy", "Proxy", "HTTP proxy, as http://HOST:PORT. Empty = none", FieldType::Text, |input| {
        parse_text(input).and_then(|text| parse_proxy(&text).map(|_| text))
    });

pub(in crate::check) static PROXY_USER: Setting<Module> =
    parameter!("proxy_user", "Proxy user", "User name for the proxy", FieldType::Text, parse_text);

pub(in crate::check) static PROXY_PASSWORD: Setting<Module> =
    parameter!("proxy_password", "Proxy password", "Password for the proxy", FieldType::Secret, parse_text);

fn parse_text(input: &str) -> Result<String, String> {
    parse_line(input, MAX_LINE_CHARS)
}

/// Sets the URL, and moves a user and password in it to their own settings.
fn set_url(module: &mut Module, input: &str) -> Result<(), String> {
    let text = parse_text(input)?;
    if UrlSecrets::Parameters.is_masked(&text) {
        return Err(ENTER_AGAIN.to_owned());
    }
    let address = (!text.is_empty()).then(|| Address::parse(&text)).transpose()?;
    let (url, login) = address.map(|address| (address.url, address.login)).unwrap_or_default();
    if let Some((user, password)) = login {
        (USER.set)(module, &user)?;
        (PASSWORD.set)(module, &password)?;
    }
    set_check(module, |check| set_requests(check, "url", url));
    Ok(())
}

fn set_script(module: &mut Module, input: &str) -> Result<(), String> {
    let text = parse_lines(input)?;
    if !text.is_empty() {
        // The untrimmed input has the line numbers that the user sees.
        for (number, step) in (1..).zip(script::parse(input.trim_start_matches('\u{feff}'))?.steps) {
            validate_expressions(&step).map_err(|why| format!("task {number}: {why}"))?;
        }
    }
    set_check(module, |check| set_requests(check, "script", text));
    Ok(())
}

fn validate_expressions(step: &Step) -> Result<(), String> {
    for assertion in &step.assertions {
        if let Assertion::Matches(regex) | Assertion::DoesNotMatch(regex) = assertion {
            validate_regex(regex)?;
        }
    }
    let mut extractions = step.variables.iter().map(|(_, extraction)| extraction).chain(&step.value);
    extractions.try_for_each(|extraction| match extraction {
        Extraction::Match(regex) | Extraction::Group(regex) => validate_regex(regex),
        Extraction::Json(path) => validate_json_path(path),
    })
}

fn validate_regex(text: &str) -> Result<(), String> {
    Pattern::case_insensitive(text.to_owned()).compile_error().map_or(Ok(()), |why| Err(why.to_owned()))
}

fn validate_json_path(text: &str) -> Result<(), String> {
    // The parser is recursive, and backtracks at each level of nesting.
    const MAX_DEPTH: usize = 6;
    let mut depth = 0_usize;
    for c in text.chars() {
        depth = (depth + usize::from("([".contains(c))).saturating_sub(usize::from(")]".contains(c)));
        if depth > MAX_DEPTH {
            return Err(format!("the JSON path has more than {MAX_DEPTH} levels of brackets; simplify it"));
        }
    }
    if text.matches("..").count() > 1 {
        return Err("the JSON path may contain `..` only once; make it more specific".to_owned());
    }
    let advice = "write a path such as $.items[0].name";
    JsonPath::parse(text).map(drop).map_err(|why| format!("the JSON path is not valid ({why}); {advice}"))
}
