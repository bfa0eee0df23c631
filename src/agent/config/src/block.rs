//! Builds a module from the lines of its block.

use std::time::Duration;

use crate::case_folding;
use crate::diagnostic::Diagnostics;
use crate::lines::Line;
use crate::macros::Macros;
use crate::pattern::MAX_PATTERN_BYTES;
use crate::tokens::{self, Format};
use crate::values::{self, DAY_SECONDS};
use crate::{AbsoluteInterval, EventFilter, Module, Source, windows};

const MAX_BLOCK_LINES: usize = 256;
const MAX_NAME_CHARS: usize = 255;
const MAX_INTERVAL_FACTOR: u32 = 100_000;
const MAX_ABSOLUTE_SECONDS: u64 = 3650 * DAY_SECONDS;
/// These limits apply to all modules together.
const MAX_PATTERNS: usize = 256;
const MAX_EXPANDED_BYTES: usize = 8 * 1024 * 1024;

const REPEATABLE: [&str; 4] =
    ["module_alert_template", "module_condition", "module_intensive_condition", "module_precondition"];

/// The lines between `module_begin` and `module_end`, or a single `module_plugin` line.
pub(crate) struct Block<'a> {
    pub(crate) start: Line<'a>,
    pub(crate) lines: Vec<Line<'a>>,
}

/// A line and its value after macro expansion.
struct Entry<'a> {
    line: Line<'a>,
    value: String,
}

/// Why a module cannot run.
struct Rejection<'a>(Line<'a>, String);

impl<'a> Entry<'a> {
    fn parse<T>(&self, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, Rejection<'a>> {
        parse(&self.value).map_err(|reason| invalid(&self.line, &reason))
    }
}

fn invalid<'a>(line: &Line<'a>, reason: &str) -> Rejection<'a> {
    Rejection(*line, format!("invalid `{}`: {reason}", line.name()))
}

/// Builds modules within limits that they share.
pub(crate) struct ModuleBuilder<'a> {
    macros: Macros<'a>,
    agent_interval: Duration,
    patterns: usize,
    folding_visits: u64,
    macro_steps: usize,
    expanded_bytes: usize,
}

impl<'a> ModuleBuilder<'a> {
    pub(crate) fn new(macros: Macros<'a>, agent_interval: Duration) -> Self {
        Self { macros, agent_interval, patterns: 0, folding_visits: 0, macro_steps: 0, expanded_bytes: 0 }
    }

    /// Returns `None` for a disabled or invalid module. The name of a plugin may be empty.
    pub(crate) fn build(&mut self, block: &Block<'a>, diagnostics: &mut Diagnostics) -> Option<Module> {
        let last_value = |token| block.lines.iter().rfind(|line| line.token == token).map(|line| line.value);
        if last_value("module_disabled").is_some_and(|value| values::flag(value) == Ok(true)) {
            return None;
        }
        match self.entries(block, diagnostics).and_then(|entries| self.module(block, &entries, diagnostics)) {
            Ok(module) => {
                let disabled = module.tags.iter().any(|(tag, value)| *tag == "disabled" && value == "1");
                (!disabled).then_some(module)
            }
            Err(Rejection(line, reason)) => {
                let subject = last_value("module_name")
                    .filter(|name| !name.is_empty())
                    .map_or_else(|| "the module".to_owned(), |name| format!("module \"{name:.80}\""));
                diagnostics.error(&line, format!("{subject} is skipped: {reason}"));
                None
            }
        }
    }

    /// The lines that take effect, with macros expanded.
    fn entries(
        &mut self,
        block: &Block<'a>,
        diagnostics: &mut Diagnostics,
    ) -> Result<Vec<Entry<'a>>, Rejection<'a>> {
        if block.lines.len() > MAX_BLOCK_LINES {
            return Err(Rejection(
                block.start,
                format!("it has more than {MAX_BLOCK_LINES} lines; shorten it"),
            ));
        }
        let mut local = Macros::default();
        let mut kept: Vec<Line<'a>> = Vec::new();
        for line in &block.lines {
            if line.unreadable {
                return Err(Rejection(*line, "this line cannot be read".to_owned()));
            } else if let Some(name) = line.token.strip_prefix("module_macro") {
                local.define(name, *line, diagnostics).map_err(|reason| invalid(line, &reason))?;
            } else if tokens::is_module_token(line.token) {
                if let Some(position) = kept.iter().position(|earlier| overrides(line.token, earlier.token)) {
                    diagnostics.overridden(&kept.remove(position), line);
                }
                kept.push(*line);
            } else if let Some(feature) = tokens::unsupported(line.token) {
                if values::flag(line.value) != Ok(false) {
                    diagnostics.warning(line, feature.message(line));
                }
            } else {
                diagnostics.warning(line, tokens::unknown(line));
            }
        }
        kept.into_iter()
            .map(|line| self.expand(line, &local).map_err(|reason| Rejection(line, reason)))
            .collect()
    }

    fn expand(&mut self, line: Line<'a>, local: &Macros<'a>) -> Result<Entry<'a>, String> {
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            return Err("the modules exceed 8 MiB after macro expansion; shorten the macros".to_owned());
        }
        let steps = &mut self.macro_steps;
        let value = local.expand(line.value, steps).and_then(|value| self.macros.expand(&value, steps));
        self.expanded_bytes += value.as_ref().map_or(crate::lines::MAX_LINE_BYTES, String::len);
        let value = value?.trim().to_owned();
        let expression = match line.token {
            "module_pattern" => Some(value.as_str()),
            "module_intensive_condition" => value.strip_prefix("=~").map(str::trim_start),
            // A command follows the expression.
            token if token.ends_with("condition") => {
                value.strip_prefix("=~").and_then(|rest| rest.split_whitespace().next())
            }
            _ => None,
        };
        if let Some(expression) = expression {
            self.admit_pattern(expression)?;
        }
        Ok(Entry { line, value })
    }

    /// Counts a regular expression towards the shared limits.
    fn admit_pattern(&mut self, expression: &str) -> Result<(), String> {
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(format!("there are more than {MAX_PATTERNS} regular expressions; remove some"));
        }
        // A longer expression is refused without being compiled.
        let visits = if expression.len() > MAX_PATTERN_BYTES { 0 } else { case_folding::visits(expression) };
        if self.folding_visits + visits > case_folding::MAX_VISITS {
            return Err(
                r"too many large classes such as [\s\S] ignore case; remove (?i), or use a dot".to_owned()
            );
        }
        self.folding_visits += visits;
        Ok(())
    }

    fn module(
        &self,
        block: &Block<'a>,
        entries: &[Entry<'a>],
        diagnostics: &mut Diagnostics,
    ) -> Result<Module, Rejection<'a>> {
        let mut module = Module::new("", source(block, entries, diagnostics)?);
        for entry in entries {
            match entry.line.token {
                "module_name" => module.name = entry.parse(name)?,
                "module_type" => {
                    module.module_type = entry.parse(|text| module_type(text, &module.source))?;
                }
                "module_description" => {
                    module.description = Some(entry.value.clone()).filter(|text| !text.is_empty());
                }
                "module_interval" => {
                    module.interval = entry.parse(|text| values::integer(text, 1..=MAX_INTERVAL_FACTOR))?;
                }
                "module_absoluteinterval" => {
                    module.absolute_interval =
                        Some(entry.parse(|text| absolute_interval(text, self.agent_interval))?);
                }
                "module_crontab" => module.crontab = Some(entry.parse(str::parse)?),
                "module_timeout" => {
                    let timeout = entry.parse(|text| values::seconds(text, 0..=DAY_SECONDS))?;
                    module.timeout = Some(timeout).filter(|timeout| !timeout.is_zero());
                }
                "module_save" => module.save = Some(entry.parse(variable_name)?),
                "module_precondition" => module.preconditions.push(entry.parse(str::parse)?),
                "module_condition" => module.conditions.push(entry.parse(str::parse)?),
                "module_intensive_condition" => module.intensive_conditions.push(entry.parse(str::parse)?),
                // Read by `source` or `tags`.
                _ => {}
            }
        }
        if module.name.is_empty() && !matches!(module.source, Source::Plugin(_)) {
            return Err(Rejection(block.start, "it has no name; add `module_name`".to_owned()));
        }
        if module.absolute_interval == Some(AbsoluteInterval::Once) {
            module.module_type = asynchronous(&module.module_type).to_owned();
        }
        module.tags = tags(entries, diagnostics);
        warn_about_ineffective_settings(entries, diagnostics);
        Ok(module)
    }
}

/// Warns about valid settings that do not have the expected effect on the server. They are still sent.
fn warn_about_ineffective_settings(entries: &[Entry<'_>], diagnostics: &mut Diagnostics) {
    let has_type = entries.iter().any(|entry| entry.line.token == "module_type");
    for Entry { line, value } in entries {
        let token = line.token;
        let message = match token {
            "module_alert_template" if !value.is_empty() => {
                format!("`{token}` has no effect in Elpis; use alert rules")
            }
            "module_proc" | "module_service" if !has_type => format!(
                "`{token}` without `module_type` has a normal status when the value is 0 (not running); \
                 set `module_type generic_proc`"
            ),
            _ => continue,
        };
        diagnostics.warning(line, message);
    }
}

fn overrides(later: &str, earlier: &str) -> bool {
    (later == earlier && !REPEATABLE.contains(&later))
        || (tokens::SOURCES.contains(&later) && tokens::SOURCES.contains(&earlier))
}

fn source<'a>(
    block: &Block<'a>,
    entries: &[Entry<'a>],
    diagnostics: &mut Diagnostics,
) -> Result<Source, Rejection<'a>> {
    let find = |token| entries.iter().find(|entry| entry.line.token == token);
    let nothing_to_run =
        || Rejection(block.start, "it has nothing to run; add `module_exec` or a built-in module".to_owned());
    let entry = entries
        .iter()
        .find(|entry| tokens::SOURCES.contains(&entry.line.token))
        .ok_or_else(nothing_to_run)?;
    let token = entry.line.token;
    for &(option, owners) in tokens::OPTIONS {
        if let Some(unused) = find(option).filter(|_| !owners.contains(&token)) {
            let owners = owners.join("` or `");
            diagnostics
                .warning(&unused.line, format!("`{option}` has no effect without `{owners}`; remove it"));
        }
    }
    let argument = || entry.parse(values::required);
    let mut without_argument = |source| {
        if !matches!(entry.value.as_str(), "" | "all") {
            diagnostics
                .warning(&entry.line, format!("`{token}` measures the whole machine; remove its argument"));
        }
        source
    };
    Ok(match token {
        "module_exec" => Source::Exec(argument()?),
        "module_plugin" => Source::Plugin(argument()?),
        "module_nagios" => Source::Nagios(argument()?),
        "module_proc" => Source::Proc(argument()?),
        "module_service" => Source::Service(argument()?),
        "module_cpuproc" => Source::CpuProc(argument()?),
        "module_memproc" => Source::MemProc(argument()?),
        "module_freedisk" => Source::FreeDisk(argument()?),
        "module_freepercentdisk" => Source::FreePercentDisk(argument()?),
        "module_occupiedpercentdisk" => Source::OccupiedPercentDisk(argument()?),
        "module_freememory" => without_argument(Source::FreeMemory),
        "module_freepercentmemory" => without_argument(Source::FreePercentMemory),
        "module_cpuusage" => without_argument(Source::CpuUsage),
        "module_process" => Source::Process(argument()?),
        "module_systemd" => Source::Systemd(argument()?),
        "module_filesize" => Source::FileSize(argument()?),
        "module_fileage" => Source::FileAge(argument()?),
        "module_fileexists" => Source::FileExists(argument()?),
        "module_filecount" => Source::FileCount(argument()?),
        "module_regexp" => Source::Regexp {
            path: argument()?,
            pattern: find("module_pattern").map(|pattern| pattern.parse(str::parse)).transpose()?,
        },
        "module_tcpcheck" => {
            let (host, inline_port) = entry.parse(values::host_and_port)?;
            let port = find("module_port").map(|port| port.parse(values::port)).transpose()?.or(inline_port);
            let port =
                port.ok_or_else(|| Rejection(entry.line, "it has no port; add `module_port`".to_owned()))?;
            Source::TcpCheck { host, port }
        }
        "module_logevent" | "module_logchannel" => Source::EventLog(Box::new(EventFilter {
            log: option(entries, "module_source", windows::name)?
                .ok_or_else(|| Rejection(entry.line, "it names no log; add `module_source`".to_owned()))?,
            types: option(entries, "module_eventtype", windows::event_types)?.unwrap_or_default(),
            codes: option(entries, "module_eventcode", windows::event_codes)?.unwrap_or_default(),
            application: option(entries, "module_application", windows::name)?,
            pattern: option(entries, "module_pattern", windows::event_pattern)?,
        })),
        "module_perfcounter" => Source::PerfCounter {
            path: entry.parse(windows::counter_path)?,
            // For a counter type, the server computes the rate.
            is_cooked: option(entries, "module_cooked", values::flag)?
                .unwrap_or_else(|| !find("module_type").is_some_and(|entry| entry.value.contains("_inc"))),
        },
        "module_wmiquery" => Source::Wmi {
            query: entry.parse(windows::name)?,
            column: option(entries, "module_wmicolumn", windows::name)?.ok_or_else(|| {
                Rejection(entry.line, "it names no column; add `module_wmicolumn`".to_owned())
            })?,
        },
        _ => return Err(nothing_to_run()),
    })
}

/// Parses the value of a token, unless it is absent or empty.
fn option<'a, T>(
    entries: &[Entry<'a>],
    token: &str,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Option<T>, Rejection<'a>> {
    let entry = entries.iter().find(|entry| entry.line.token == token && !entry.value.is_empty());
    entry.map(|entry| entry.parse(parse)).transpose()
}

/// An invalid descriptive token is dropped, but its module still runs.
fn tags(entries: &[Entry<'_>], diagnostics: &mut Diagnostics) -> Vec<(&'static str, String)> {
    let mut tags = Vec::new();
    for (token, tag, format) in tokens::DESCRIPTIVE {
        for Entry { line, value } in
            entries.iter().filter(|entry| entry.line.token == *token && !entry.value.is_empty())
        {
            let value = match format {
                Format::Text => Ok(value.clone()),
                Format::Decimal => values::decimal(value),
                Format::Count => values::integer(value, 0..=i32::MAX).map(|count| count.to_string()),
                Format::Flag => values::flag(value).map(|flag| u8::from(flag).to_string()),
            };
            match value {
                Ok(value) => tags.push((*tag, value)),
                Err(reason) => diagnostics.error(line, format!("`{token}` is ignored: {reason}")),
            }
        }
    }
    tags
}

fn name(text: &str) -> Result<String, String> {
    if text.chars().count() > MAX_NAME_CHARS {
        return Err(format!("expected at most {MAX_NAME_CHARS} characters"));
    }
    Ok(text.to_owned())
}

fn module_type(text: &str, source: &Source) -> Result<String, String> {
    if text == "log" && !matches!(source, Source::Regexp { .. } | Source::EventLog(_)) {
        return Err(
            "the type `log` needs `module_regexp` or an event log; use `async_string` for other text"
                .to_owned(),
        );
    }
    if tokens::MODULE_TYPES.contains(&text) {
        return Ok(text.to_owned());
    }
    Err(match tokens::nearest(text, tokens::MODULE_TYPES.iter().copied()) {
        Some(suggestion) => format!("unknown type; did you mean `{suggestion}`?"),
        None => "expected a type such as `generic_data`, `generic_proc` or `generic_data_string`".to_owned(),
    })
}

/// The equivalent type that does not become unknown when no further data arrives.
fn asynchronous(module_type: &str) -> &str {
    match module_type {
        "generic_data" => "async_data",
        "generic_proc" => "async_proc",
        "generic_data_string" => "async_string",
        other => other,
    }
}

fn absolute_interval(text: &str, agent_interval: Duration) -> Result<AbsoluteInterval, String> {
    if text == "once" {
        return Ok(AbsoluteInterval::Once);
    }
    let interval = agent_interval.as_secs().max(1);
    let (count, unit) = [('s', 1), ('m', 60), ('h', 3600), ('d', DAY_SECONDS)]
        .into_iter()
        .find_map(|(suffix, unit)| Some((text.strip_suffix(suffix)?, unit)))
        .unwrap_or((text, interval));
    let seconds = count
        .trim_end()
        .parse::<u64>()
        .ok()
        .and_then(|count| count.checked_mul(unit))
        .filter(|seconds| (1..=MAX_ABSOLUTE_SECONDS).contains(seconds))
        .ok_or("expected `once`, a number of intervals, or a time from `1s` to `3650d` in s, m, h or d")?;
    Ok(AbsoluteInterval::Every(Duration::from_secs(seconds.next_multiple_of(interval))))
}

fn variable_name(text: &str) -> Result<String, String> {
    let valid = text.starts_with(|c: char| !c.is_ascii_digit())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if valid {
        Ok(text.to_owned())
    } else {
        Err("expected a variable name of letters, digits and `_` that does not start with a digit".to_owned())
    }
}
