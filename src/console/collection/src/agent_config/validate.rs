//! Validation of configuration texts.

use elpis_agent_config::Severity;
use elpis_agent_protocol::remote_config::MAX_TEXT_BYTES;

const MAX_MESSAGES: usize = 20;

/// What is known about a text before an agent tries it.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The reasons why it must not be saved.
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The collections that it names.
    pub(super) collections: Vec<String>,
}

/// A Pandora FMS agent for which a text is meant.
pub(super) struct StockAgent<'a> {
    pub(super) name: &'a str,
    /// Whether its current or uploaded file sets its name.
    pub(super) is_named_by_file: bool,
}

/// Returns an uploaded file as UTF-8. Only comments are converted: the agent gets the text back, and would run other
/// commands and report other names.
pub(super) fn upload_text(content: &[u8]) -> Result<String, String> {
    let is_unconvertible =
        |line: &[u8]| str::from_utf8(line).is_err() && !line.trim_ascii_start().starts_with(b"#");
    match content.split(|byte| *byte == b'\n').position(is_unconvertible) {
        None => Ok(elpis_text::decode(content).into_owned()),
        Some(index) => Err(format!(
            "line {} of the uploaded file is not UTF-8; convert the file, set `encoding UTF-8` in it, and save it with \
             `elpis agent config set`",
            index + 1
        )),
    }
}

/// Returns the agent name that a text sets.
pub(super) fn agent_name(text: &str) -> Option<&str> {
    token_value(text, "agent_name").map(|name| name.trim_matches('"'))
}

/// Returns the value of the last line with this token.
fn token_value<'a>(text: &'a str, token: &str) -> Option<&'a str> {
    text.lines().rev().find_map(|line| {
        let (first, value) = line.trim().split_once(char::is_whitespace)?;
        (first == token).then(|| value.trim())
    })
}

/// Checks a file that replaces the whole configuration of a Pandora FMS agent, which validates nothing itself.
fn check_stock(text: &str, agent: &StockAgent<'_>, findings: &mut Findings) {
    // Under another name the agent fetches another file, so the change could not be undone from here.
    let remedy = format!("so the agent could report under another name; use `agent_name {}`", agent.name);
    match agent_name(text) {
        Some(name) if name == agent.name => {}
        Some(_) => findings.errors.push(format!("`agent_name` is not this agent's, {remedy}")),
        None if agent.is_named_by_file => findings.errors.push(format!("`agent_name` is missing, {remedy}")),
        None => findings.warnings.push(format!("`agent_name` is missing, {remedy}")),
    }
    if token_value(text, "debug") == Some("1") {
        findings.warnings.push("with `debug 1`, the agent will fetch no further version".to_owned());
    }
    if token_value(text, "server_ip").is_none() && token_value(text, "transfer_mode") != Some("local") {
        findings.errors.push(
            "`server_ip` is missing. This agent is not enrolled, so the text replaces its whole file and it would stop \
             reporting; add `server_ip`, or enroll the agent first"
                .to_owned(),
        );
    }
    if token_value(text, "remote_config") != Some("1") {
        let warning = "`remote_config 1` is missing, so the agent will fetch no further version";
        findings.warnings.push(warning.to_owned());
    }
}

fn truncate(messages: &mut Vec<String>) {
    if messages.len() > MAX_MESSAGES {
        let omitted = messages.split_off(MAX_MESSAGES).len();
        messages.push(format!("{omitted} more are not shown"));
    }
}

/// Checks a text for an enrolled agent or, with `stock`, for a Pandora FMS agent.
pub(super) fn check(text: &str, stock: Option<&StockAgent<'_>>) -> Findings {
    let mut findings = Findings::default();
    if text.len() > MAX_TEXT_BYTES {
        findings.errors.push(format!("the text is larger than {} KiB; shorten it", MAX_TEXT_BYTES >> 10));
        return findings;
    }
    let config = if let Some(agent) = stock {
        check_stock(text, agent, &mut findings);
        // Included files are on the agent's machine, so they count as empty here.
        elpis_agent_config::parse(text, &mut |path| Ok(vec![(path.to_owned(), String::new())]))
    } else {
        elpis_agent_config::parse_remote(text)
    };
    for diagnostic in &config.diagnostics {
        match (diagnostic.severity, stock.is_some()) {
            (Severity::Error, false) => findings.errors.push(diagnostic.to_string()),
            (Severity::Warning, false) => findings.warnings.push(diagnostic.to_string()),
            // A Pandora FMS agent supports tokens that elpis-agent does not.
            (Severity::Error, true) => findings.warnings.push(format!(
                "line {} would be an error for elpis-agent: {}",
                diagnostic.line, diagnostic.message
            )),
            (Severity::Warning, true) => {}
        }
    }
    truncate(&mut findings.errors);
    truncate(&mut findings.warnings);
    Findings { collections: config.runtime.collections, ..findings }
}
