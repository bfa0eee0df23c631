//! Parses transaction scripts in the `task_begin` syntax of Pandora FMS (docs/reference/web-checks.md).
//! Errors name the line but never quote it, because it may contain a secret.

use super::address::{self, Address};
use super::{Assertion, Auth, Extraction, Proxy, StatusSet, Step, header};
use crate::check::definition::invalid;
use crate::setting::may_contain_secret;

/// Maximum number of tasks in a script.
const MAX_STEPS: usize = 20;
/// Maximum number of attempts, as for the `tries` setting.
const MAX_ATTEMPTS: u32 = 11;
/// The tokens that name a task's method and URL.
const METHODS: [&str; 6] = ["get", "head", "post", "put", "patch", "delete"];
/// Tokens that are accepted and have no effect.
const IGNORED: [&str; 11] = [
    "con_delay",
    "debug",
    "get_string",
    "http_auth_realm",
    "http_auth_serverport",
    "log_file",
    "log_http",
    "log_output",
    "max_depth",
    "resource",
    "ses_delay",
];
/// Tokens whose values are not secret, besides the ignored ones.
const HARMLESS: [&str; 14] = [
    "agent",
    "check_not_string",
    "check_string",
    "cookie",
    "expect_status",
    "extract",
    "extract_json",
    "get_content",
    "get_content_advanced",
    "http_auth_user",
    "retries",
    "task_begin",
    "task_end",
    "variable_name",
];

/// A parsed script.
#[derive(Default)]
pub(super) struct Script {
    pub(super) steps: Vec<Step>,
    pub(super) user_agent: String,
    pub(super) proxy: Option<Proxy>,
    /// Total number of attempts; 0 = the default.
    pub(super) attempts: u32,
}

/// A task whose `task_end` has not been read yet.
#[derive(Default)]
struct Task {
    first_line: usize,
    step: Step,
    status: Option<StatusSet>,
    names: Vec<String>,
    values: Vec<String>,
    user: String,
    password: String,
}

/// Parses a script with at least one task. Regular expressions and JSON paths are not compiled.
pub(super) fn parse(text: &str) -> Result<Script, String> {
    let (mut script, mut task) = (Script::default(), None);
    for (number, line) in (1..).zip(text.lines()) {
        script.read_line(&mut task, number, line.trim()).map_err(|why| format!("line {number}: {why}"))?;
    }
    match task {
        Some(task) => invalid(format!("line {}: this task has no task_end; add one", task.first_line)),
        None if script.steps.is_empty() => {
            invalid("there is no task; write task_begin, get URL and task_end")
        }
        None => Ok(script),
    }
}

/// Splits a text into its first word and the rest.
fn split_word(text: &str) -> (&str, &str) {
    text.trim()
        .split_once(char::is_whitespace)
        .map_or((text.trim(), ""), |(word, rest)| (word, rest.trim_start()))
}

impl Script {
    fn read_line(&mut self, task: &mut Option<Task>, number: usize, line: &str) -> Result<(), String> {
        if line.starts_with("${") {
            return invalid("a line cannot start with a credential or variable; write a token before it");
        }
        if !line.starts_with(char::is_alphabetic) {
            return Ok(());
        }
        let (token, value) = split_word(line);
        match token.to_ascii_lowercase().as_str() {
            "task_begin" if task.is_some() => return invalid("the previous task has no task_end; add one"),
            "task_begin" if self.steps.len() == MAX_STEPS => {
                return invalid(format!(
                    "a script has at most {MAX_STEPS} tasks; split it into several checks"
                ));
            }
            "task_begin" => *task = Some(Task { first_line: number, ..Task::default() }),
            "task_end" => {
                let mut step = task.take().ok_or("task_end has no task_begin; add one")?.finish()?;
                step.use_cookies |= self.steps.last().is_some_and(|previous| previous.use_cookies);
                self.steps.push(step);
            }
            "agent" => value.clone_into(&mut self.user_agent),
            "proxy" => self.proxy = (!value.is_empty()).then(|| address::parse_proxy(value)).transpose()?,
            "retries" => {
                let attempts: u32 = value.parse().map_err(|_| "retries needs a whole number")?;
                self.attempts = attempts.clamp(1, MAX_ATTEMPTS);
            }
            token if IGNORED.contains(&token) => {}
            token => {
                let outside = "this token is unknown, or belongs between task_begin and task_end";
                task.as_mut().ok_or(outside)?.read_token(token, value)?;
            }
        }
        Ok(())
    }
}

impl Task {
    fn read_token(&mut self, token: &str, value: &str) -> Result<(), String> {
        let required = || match value {
            "" => Err(format!("{token} needs a value")),
            _ => Ok(value.to_owned()),
        };
        let step = &mut self.step;
        match token {
            _ if METHODS.contains(&token) => self.read_request(token, value)?,
            "variable_name" => self.names.push(required()?),
            "variable_value" => self.values.push(value.to_owned()),
            "raw_content" if step.body.is_empty() => step.body = required()?,
            "raw_content" => step.body.extend(["\n", value]),
            "cookie" if matches!(value, "0" | "1") => step.use_cookies = value == "1",
            "cookie" => return invalid("write cookie 1 or cookie 0"),
            "header" => {
                let (name, value) = split_header(value);
                if !header::is_computed(name) {
                    step.headers.push(header::parse(name, value)?);
                }
            }
            "http_auth_user" => value.clone_into(&mut self.user),
            "http_auth_pass" => value.clone_into(&mut self.password),
            "expect_status" => self.status = Some(StatusSet::parse(value)?),
            "check_string" => step.assertions.push(Assertion::Matches(required()?)),
            "check_not_string" => step.assertions.push(Assertion::DoesNotMatch(required()?)),
            "get_content" => step.value = Some(Extraction::Match(required()?)),
            "get_content_advanced" => step.value = Some(Extraction::Group(required()?)),
            "extract" => step.variables.push(parse_variable(value, Extraction::Group)?),
            "extract_json" => step.variables.push(parse_variable(value, Extraction::Json)?),
            _ => return invalid("this token is unknown; correct it, or start the line with # to ignore it"),
        }
        Ok(())
    }

    fn read_request(&mut self, method: &str, url: &str) -> Result<(), String> {
        if !self.step.url.is_empty() {
            return invalid("a task makes one request; start another task for this one");
        }
        // Pandora FMS requests a URL without a scheme over plain HTTP.
        let address = Address::parse_with_default(url, "http")?;
        if let Some((user, password)) = address.login {
            // A credential is inserted unescaped, so it could change the URL's host.
            if user.contains("${") || password.contains("${") {
                return invalid(
                    "write the credential after http_auth_user and http_auth_pass, not in the URL",
                );
            }
            (self.user, self.password) = (user, password);
        }
        (self.step.method, self.step.url) = (method.to_ascii_uppercase(), address.url);
        Ok(())
    }

    fn finish(self) -> Result<Step, String> {
        let Task { step, status, names, values, user, password, .. } = self;
        if step.url.is_empty() {
            return invalid("the task has no request; add get URL or post URL");
        }
        if names.len() != values.len() {
            return invalid("the task needs one variable_value for each variable_name");
        }
        if !names.is_empty() && !step.body.is_empty() && !matches!(step.method.as_str(), "GET" | "HEAD") {
            return invalid("the task has two bodies; use either raw_content or variable_name");
        }
        if user.is_empty() && !password.is_empty() {
            return invalid("the task has a password but no user; add http_auth_user");
        }
        // Without a text to look for, only the status distinguishes an error page from the expected one.
        let has_check_string = step.assertions.iter().any(|one| matches!(one, Assertion::Matches(_)));
        Ok(Step {
            status: status.unwrap_or_else(if has_check_string { StatusSet::any } else { StatusSet::default }),
            form: names.into_iter().zip(values).collect(),
            auth: (!user.is_empty()).then_some(Auth::Password { user, password }),
            ..step
        })
    }
}

/// Splits `NAME VALUE` or `NAME: VALUE`.
fn split_header(text: &str) -> (&str, &str) {
    let (name, value) = text.split_once([' ', '\t', ':']).unwrap_or((text, ""));
    (name, value.trim_start())
}

/// Parses `NAME EXPRESSION`.
fn parse_variable(text: &str, extraction: fn(String) -> Extraction) -> Result<(String, Extraction), String> {
    let (name, expression) = split_word(text);
    if expression.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return invalid("write a name of letters, digits and underscores, followed by what to extract");
    }
    Ok((name.to_owned(), extraction(expression.to_owned())))
}

/// Returns whether a line is anything other than a known token with a value that is safe to display.
pub(super) fn line_may_contain_secret(line: &str) -> bool {
    let (token, value) = split_word(line);
    match token.to_ascii_lowercase().as_str() {
        token if HARMLESS.contains(&token) || IGNORED.contains(&token) => false,
        token if token == "proxy" || METHODS.contains(&token) => address::url_may_contain_secret(value),
        "variable_value" | "http_auth_pass" | "raw_content" => may_contain_secret(value),
        "header" => {
            let (name, value) = split_header(value);
            header::value_may_be_secret(name, value)
        }
        _ => true,
    }
}

/// Replaces the host `old` by `new` in the URLs of a script's requests.
pub(super) fn replace_host(text: &str, old: &str, new: &str) -> String {
    let lines = text.lines().map(|line| {
        let (token, url) = split_word(line);
        let is_request = METHODS.iter().any(|method| method.eq_ignore_ascii_case(token));
        match address::replace_host(url, old, new).filter(|_| is_request) {
            Some(replaced) => format!("{}{replaced}", line.trim_end().strip_suffix(url).unwrap_or_default()),
            None => line.to_owned(),
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}
