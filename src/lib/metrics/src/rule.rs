//! A rule: an expression, followed by the name and the settings of the modules for its series.

use crate::exposition::Labels;
use crate::query::{Expr, Parser, label};
use crate::work::{Failure, Work};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const MAX_RULES: usize = 100;
const MAX_NAME_CHARS: usize = 150;
const USUAL_NAME_BYTES: usize = 64;
/// The part of a label's value that replaces a placeholder.
const MAX_LABEL_CHARS: usize = 500;
const MAX_UNIT_CHARS: usize = 20;
const MAX_DESCRIPTION_CHARS: usize = 200;
/// The work of building and looking up a name, and the further work for each of its bytes before it is shortened.
const NAME_UNITS: usize = 1_500;
const NAME_BYTE_UNITS: usize = 16;

/// The settings with which the module of a series is created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModuleDefaults {
    /// The unit; empty = none.
    pub unit: String,
    /// The warning threshold as a user writes it; empty = none.
    pub warning: String,
    /// The critical threshold.
    pub critical: String,
    /// The number of consecutive samples that a change of status requires; 0 = one.
    pub consecutive_samples: u8,
}

/// One line of the setting `select`, or of an exporter's template.
#[derive(Clone, Debug)]
pub struct Rule {
    pub(crate) expression: Expr,
    /// The expression as it was written.
    pub text: String,
    /// The modules' name, in which `{LABEL}` stands for a label's value; empty = the expression and its labels.
    pub name: String,
    /// The modules' settings.
    pub defaults: ModuleDefaults,
    /// The modules' description, with placeholders as in the name.
    description: String,
    /// Whether the rule may match nothing.
    pub(crate) is_optional: bool,
    /// Whether its series come and go, as those of containers do.
    pub(crate) is_short_lived: bool,
    /// Whether its aggregates may recover with fewer series.
    pub(crate) is_changing: bool,
    /// Whether its value 0 means that the service behind the exporter is down, which explains all missing series.
    pub(crate) is_gate: bool,
    /// The exporter's collector that provides its metrics; empty = not stated.
    pub(crate) collector: String,
    /// What to remark instead of warning if it matches nothing; empty = none.
    pub(crate) hint: String,
    /// Why its series are only remarked as not monitored; empty = they are stored.
    pub(crate) unmonitored: String,
    /// A label of which each value gets only one module; empty = none.
    pub(crate) distinct: String,
    /// The labels whose values the expression fixes.
    fixed_labels: BTreeSet<String>,
}

/// Returns the rules in a text, which has one per line. Lines that start with `#` are comments.
pub fn split_rules(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Parses a text of rules.
///
/// # Errors
/// If one is invalid. The message has its number if there are several.
pub fn parse_rules(text: &str) -> Result<Vec<Rule>, String> {
    let lines: Vec<&str> = split_rules(text).collect();
    if lines.len() > MAX_RULES {
        return Err(format!("a check can have at most {MAX_RULES} rules; add another check"));
    }
    let parse = |(number, line): (usize, &&str)| {
        Rule::parse(line).map_err(|why| if lines.len() > 1 { format!("rule {number}: {why}") } else { why })
    };
    (1..).zip(&lines).map(parse).collect()
}

impl Rule {
    /// Returns whether a problem may end because series vanish.
    pub fn expects_ending_series(&self) -> bool {
        self.is_short_lived || self.is_changing
    }

    fn parse(line: &str) -> Result<Rule, String> {
        const KEYWORDS: &str = "an operator, as, unit, warning, critical, samples, optional or short-lived";
        let mut parser = Parser::new(line);
        let expression = parser.expression()?;
        if expression.selectors().is_empty() {
            return Err("the expression needs a metric's name".to_owned());
        }
        let text = line[..line.len() - parser.rest.len()].trim().to_owned();
        let matchers = expression.selectors().into_iter().flat_map(|selector| &selector.matchers);
        let fixed_labels = matchers.filter(|one| one.is_equality()).map(|one| one.label.clone()).collect();
        let mut rule = Rule {
            expression,
            text,
            name: String::new(),
            defaults: ModuleDefaults::default(),
            description: String::new(),
            is_optional: false,
            is_short_lived: false,
            is_changing: false,
            is_gate: false,
            collector: String::new(),
            hint: String::new(),
            unmonitored: String::new(),
            distinct: String::new(),
            fixed_labels,
        };
        let mut samples = String::new();
        while !parser.rest.trim().is_empty() {
            let mut rest = parser.rest;
            let flag = match take_word(&mut rest) {
                "optional" => Some(&mut rule.is_optional),
                "short-lived" => Some(&mut rule.is_short_lived),
                "changing" => Some(&mut rule.is_changing),
                "gate" => Some(&mut rule.is_gate),
                _ => None,
            };
            if let Some(flag) = flag {
                (*flag, parser.rest) = (true, rest);
                continue;
            }
            let unexpected = parser.error(KEYWORDS);
            let (keyword, field) = match parser.name() {
                Some(word @ "as") => (word, &mut rule.name),
                Some(word @ "unit") => (word, &mut rule.defaults.unit),
                Some(word @ "warning") => (word, &mut rule.defaults.warning),
                Some(word @ "critical") => (word, &mut rule.defaults.critical),
                Some(word @ "samples") => (word, &mut samples),
                Some(word @ "description") => (word, &mut rule.description),
                Some(word @ "collector") => (word, &mut rule.collector),
                Some(word @ "hint") => (word, &mut rule.hint),
                Some(word @ "unmonitored") => (word, &mut rule.unmonitored),
                Some(word @ "distinct") => (word, &mut rule.distinct),
                _ => return Err(unexpected),
            };
            if !field.is_empty() {
                return Err(format!("{keyword} appears twice"));
            }
            *field = parser.quoted()?.unwrap_or_else(|| take_word(&mut parser.rest).to_owned());
            if field.is_empty() {
                return Err(format!("{keyword} needs a value"));
            }
        }
        if !samples.is_empty() {
            rule.defaults.consecutive_samples =
                samples.parse().map_err(|_| "samples must be a number up to 255".to_owned())?;
        }
        if rule.name.chars().count() > MAX_NAME_CHARS || rule.defaults.unit.chars().count() > MAX_UNIT_CHARS {
            return Err(format!(
                "a name has at most {MAX_NAME_CHARS} characters, and a unit {MAX_UNIT_CHARS}"
            ));
        }
        if [&rule.description, &rule.hint, &rule.unmonitored]
            .iter()
            .any(|text| text.chars().count() > MAX_DESCRIPTION_CHARS)
        {
            return Err(format!("a description or a hint has at most {MAX_DESCRIPTION_CHARS} characters"));
        }
        Ok(rule)
    }

    /// Returns the names of the metrics that the rule reads, from left to right. There is at least one.
    pub fn metrics(&self) -> impl Iterator<Item = &str> {
        self.expression.selectors().into_iter().map(|selector| selector.metric.as_str())
    }

    /// Returns the description of the series with these labels.
    pub(crate) fn description_for(&self, labels: &Labels<'_>) -> String {
        let (text, _) = fill(String::new(), &self.description, labels);
        text.replace(char::is_control, " ").chars().take(MAX_DESCRIPTION_CHARS).collect()
    }

    /// Returns the name of the series with these labels.
    pub(crate) fn name_for(&self, labels: &Labels<'_>, work: &mut Work<'_>) -> Result<String, Failure> {
        let (mut name, has_placeholder) = fill(String::with_capacity(USUAL_NAME_BYTES), &self.name, labels);
        if self.name.is_empty() {
            name.push_str(match &self.expression {
                Expr::Selector(selector) => &selector.metric,
                _ => &self.text,
            });
        }
        // Without a placeholder, several series would have one name.
        if !has_placeholder && !labels.is_empty() && (self.name.is_empty() || !self.has_one_series(labels)) {
            for (index, (key, value)) in labels.iter().enumerate() {
                name.extend([if index == 0 { "{" } else { "," }, key, "=\"", value, "\""]);
            }
            name.push('}');
        }
        work.charge(NAME_UNITS + NAME_BYTE_UNITS * (self.name.len() + name.len()))?;
        let is_clean =
            name.len() <= MAX_NAME_CHARS && name.trim() == name && !name.contains(char::is_control);
        Ok(if is_clean { name } else { shorten(name.replace(char::is_control, " ").trim()) })
    }

    /// Returns whether the expression fixes the value of each of these labels.
    fn has_one_series(&self, labels: &Labels<'_>) -> bool {
        labels.iter().all(|(name, _)| self.fixed_labels.contains(*name))
    }

    /// Returns the unit that the metric's name implies. `is_rate` says whether its values became rates.
    pub(crate) fn implied_unit(&self, is_rate: bool) -> String {
        let (mut expression, mut is_rate) = (&self.expression, is_rate);
        let metric = loop {
            match expression {
                Expr::Selector(selector) => break selector.metric.as_str(),
                Expr::Aggregate(aggregation, _, inner) if aggregation.keeps_unit() => expression = inner,
                Expr::Unless(_, operands) => expression = &operands[0],
                Expr::Quantile(_, inner) => (expression, is_rate) = (inner, false),
                _ => return String::new(),
            }
        };
        let base = ["_total", "_sum", "_bucket"].iter().find_map(|suffix| metric.strip_suffix(suffix));
        let unit = match base.unwrap_or(metric).rsplit('_').next().unwrap_or_default() {
            "seconds" => "s",
            "milliseconds" => "ms",
            "bytes" => "B",
            "celsius" => "°C",
            "volts" => "V",
            "amperes" => "A",
            "watts" => "W",
            "joules" => "J",
            "hertz" => "Hz",
            "percent" => "%",
            _ => "",
        };
        if is_rate { format!("{unit}/s") } else { unit.to_owned() }
    }
}

/// Appends a pattern to the text, with each `{LABEL}` replaced by that label's value. Also returns whether there was one.
fn fill(mut text: String, pattern: &str, labels: &Labels<'_>) -> (String, bool) {
    let mut rest = pattern;
    while let Some((before, (key, after))) =
        rest.split_once('{').and_then(|(before, inner)| Some((before, inner.split_once('}')?)))
    {
        text.push_str(before);
        text.extend(label(labels, key).chars().take(MAX_LABEL_CHARS));
        rest = after;
    }
    (text + rest, rest.len() != pattern.len())
}

fn take_word<'a>(text: &mut &'a str) -> &'a str {
    let trimmed = text.trim_start();
    let (word, rest) = trimmed.split_once(char::is_whitespace).unwrap_or((trimmed, ""));
    *text = rest;
    word
}

/// Cuts a long name, and appends a checksum of all of it. Modules are found by name, so the checksum must never change.
fn shorten(name: &str) -> String {
    let Some((end, _)) = name.char_indices().nth(MAX_NAME_CHARS) else { return name.to_owned() };
    let fnv_1a =
        name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    format!("{}… {fnv_1a:08x}", &name[..end])
}
