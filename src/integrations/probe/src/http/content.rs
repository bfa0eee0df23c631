//! Evaluates the assertions of a step and extracts its variables and value.

use super::Measurement;
use super::body::{Body, Cut};
use super::error::Error;
use super::text::{Text, contains_ignoring_case};
use crate::credentials::Secrets;
use crate::pattern::{self, Exchange};
use elpis_monitor::check::http::{Assertion, Extraction, Transaction};
use elpis_regex::{Budget, Regex};
use serde_json::Value;
use serde_json_path::JsonPath;
use std::cell::{Cell, OnceCell};
use std::sync::Arc;

/// Limit on a module's value and on a variable.
const MAX_VALUE_BYTES: usize = 64 * 1024;

/// The work to do on the final response of a step.
pub(super) struct Evaluation {
    pub(super) transaction: Arc<Transaction>,
    pub(super) step: usize,
    pub(super) body: Body,
    /// Set if this step provides the module's value.
    pub(super) measurement: Option<Measurement>,
    pub(super) secrets: Secrets,
    /// What the request contained. It is removed from excerpts, because the server may repeat it.
    pub(super) sent: Exchange,
}

#[derive(Default)]
pub(super) struct Extracted {
    pub(super) variables: Vec<(String, String)>,
    pub(super) value: Option<String>,
}

impl Evaluation {
    /// Large bodies, JSON paths and expensive patterns are evaluated on a blocking thread.
    pub(super) async fn run(self) -> Result<Extracted, Error> {
        if self.body.is_small()
            && let (result, false) = self.run_with(Budget::EMPTY)
        {
            return result;
        }
        pattern::run_expensive(move || self.run_with(Budget::default()).0).await?
    }

    /// Also returns whether the evaluation stopped because it needs a larger budget.
    fn run_with(&self, mut budget: Budget) -> (Result<Extracted, Error>, bool) {
        let (is_inline, needs_budget) = (budget == Budget::EMPTY, Cell::new(false));
        let result = self.body.decode().and_then(|(text, cut)| {
            let json = OnceCell::new();
            let content =
                Content { evaluation: self, text, cut, json, is_inline, needs_budget: &needs_budget };
            budget.run(|| content.evaluate())
        });
        (result, needs_budget.get())
    }
}

struct Content<'a> {
    evaluation: &'a Evaluation,
    text: Text,
    cut: Option<Cut>,
    json: OnceCell<Option<Value>>,
    is_inline: bool,
    needs_budget: &'a Cell<bool>,
}

impl Content<'_> {
    fn evaluate(&self) -> Result<Extracted, Error> {
        let step = &self.evaluation.transaction.steps[self.evaluation.step];
        step.assertions.iter().try_for_each(|assertion| self.verify(assertion))?;
        let mut extracted = Extracted::default();
        for (name, extraction) in &step.variables {
            let value = self.extract(extraction)?;
            if value.len() > MAX_VALUE_BYTES {
                return Err(Error::target(
                    "content",
                    format!("the value of the variable {name} exceeds 64 KiB"),
                ));
            }
            extracted.variables.push((name.clone(), value));
        }
        if let Some(measurement) = self.evaluation.measurement {
            extracted.value = Some(self.value(step.value.as_ref(), measurement)?);
        }
        Ok(extracted)
    }

    fn verify(&self, assertion: &Assertion) -> Result<(), Error> {
        let contains = |text: &str| self.text.contains(text);
        let matches =
            |pattern: &str| self.find(pattern, Regex::new(pattern, true)).map(|found| found.is_some());
        match assertion {
            Assertion::Contains(text) => self.require(contains(text), &format!("the text \"{text}\"")),
            Assertion::Lacks(text) => self.forbid(contains(text), &format!("the text \"{text}\"")),
            Assertion::Matches(pattern) => self.require(matches(pattern)?, &describe_pattern(pattern)),
            Assertion::DoesNotMatch(pattern) => self.forbid(matches(pattern)?, &describe_pattern(pattern)),
            Assertion::JsonExists(path) => self.node(path).map(drop),
            Assertion::JsonLacks(path, text) => {
                let is_found = self.nodes(path)?.into_iter().any(|node| node_contains(node, text));
                self.forbid(is_found, &format!("the text \"{text}\" at {path}"))
            }
            Assertion::JsonEquals(path, expected) => {
                let Some(node) = self.nodes(path)?.into_iter().find(|node| !node_equals(node, expected))
                else {
                    return Ok(());
                };
                let actual = self.evaluation.secrets.redact_text(node_text(node));
                let actual = pattern::excerpt(actual.as_bytes(), std::slice::from_ref(&self.evaluation.sent));
                Err(Error::target("content", format!("{path} is {actual}, expected \"{expected}\"")))
            }
        }
    }

    fn require(&self, is_found: bool, subject: &str) -> Result<(), Error> {
        if is_found { Ok(()) } else { Err(self.missing(subject)) }
    }

    fn forbid(&self, is_found: bool, subject: &str) -> Result<(), Error> {
        let reason = match (is_found, self.cut) {
            (true, _) => format!("the response contains {subject}"),
            (false, Some(cut)) => format!("cannot rule out {subject}, because {}", describe_cut(cut)),
            (false, None) => return Ok(()),
        };
        Err(Error::target("content", reason))
    }

    fn missing(&self, subject: &str) -> Error {
        let reason = match self.cut {
            Some(Cut::Size) => {
                format!("the response does not contain {subject} in its first 2 MiB; the rest is not read")
            }
            Some(Cut::Stream) => format!("the response does not contain {subject} before the timeout"),
            None => format!("the response does not contain {subject}"),
        };
        Error::target("content", reason)
    }

    fn find(&self, pattern: &str, regex: Result<Regex, elpis_regex::Error>) -> Result<Option<&str>, Error> {
        let found = regex.and_then(|regex| match regex.find(&self.text.source)? {
            None => self.text.unescaped().map_or(Ok(None), |text| regex.find(text)),
            found => Ok(found),
        });
        found.map_err(|why| {
            self.needs_budget.set(why == elpis_regex::Error::BudgetExhausted);
            Error::local(format!("cannot use the pattern \"{pattern}\": {why}"))
        })
    }

    /// Returns the first node that a JSON path selects.
    fn node(&self, path: &str) -> Result<&Value, Error> {
        Ok(self.nodes(path)?[0])
    }

    /// Returns the nodes that a JSON path selects; at least one.
    fn nodes(&self, path: &str) -> Result<Vec<&Value>, Error> {
        let unusable = |why: String| Error::local(format!("cannot use the JSON path {path}: {why}"));
        let query = JsonPath::parse(path).map_err(|why| unusable(why.to_string()))?;
        // Each descendant segment multiplies the selected nodes by up to the depth of the document.
        let descendant_segments = path.matches("..").count();
        if descendant_segments > 1 {
            return Err(unusable("it may contain `..` only once; make it more specific".to_owned()));
        }
        if self.is_inline && (descendant_segments > 0 || path.contains('?')) {
            self.needs_budget.set(true);
            return Err(unusable("it takes too many steps".to_owned()));
        }
        if let Some(cut) = self.cut {
            return Err(Error::target(
                "content",
                format!("cannot parse the response as JSON, because {}", describe_cut(cut)),
            ));
        }
        let json = self.json.get_or_init(|| serde_json::from_str(&self.text.source).ok());
        let json = json.as_ref().ok_or_else(|| Error::target("content", "the response is not valid JSON"))?;
        Some(query.query(json).all())
            .filter(|nodes| !nodes.is_empty())
            .ok_or_else(|| self.missing(&format!("a value at {path}")))
    }

    fn extract(&self, extraction: &Extraction) -> Result<String, Error> {
        let (pattern, regex) = match extraction {
            Extraction::Json(path) => return self.node(path).map(node_text),
            Extraction::Match(pattern) => (pattern, Regex::new(pattern, false)),
            Extraction::Group(pattern) => (pattern, Regex::for_first_group(pattern)),
        };
        self.find(pattern, regex)?.map(str::to_owned).ok_or_else(|| self.missing(&describe_pattern(pattern)))
    }

    fn value(&self, extraction: Option<&Extraction>, measurement: Measurement) -> Result<String, Error> {
        let text = match extraction {
            Some(Extraction::Json(path)) if measurement == Measurement::Number => match self.node(path)? {
                Value::Bool(value) => u8::from(*value).to_string(),
                node => node_text(node),
            },
            Some(extraction) => self.extract(extraction)?,
            None => self.text.source.trim().to_owned(),
        };
        let text = to_stored_text(text, &self.evaluation.secrets);
        if measurement != Measurement::Number {
            return Ok(text);
        }
        pattern::number(text.as_bytes(), std::slice::from_ref(&self.evaluation.sent))
            .map_err(|why| Error::target("content", why))
    }
}

/// Removes the secrets from a value, and then limits its length.
pub(super) fn to_stored_text(text: String, secrets: &Secrets) -> String {
    let mut text = secrets.redact_text(text);
    text.truncate(text.floor_char_boundary(MAX_VALUE_BYTES));
    text.shrink_to_fit();
    text
}

fn describe_pattern(pattern: &str) -> String {
    format!("a match for the pattern \"{pattern}\"")
}

fn describe_cut(cut: Cut) -> &'static str {
    match cut {
        Cut::Size => "only the first 2 MiB of the response are read",
        Cut::Stream => "the stream did not end before the timeout",
    }
}

/// Numbers are compared by value, and anything else as text, ignoring case.
fn node_equals(node: &Value, expected: &str) -> bool {
    match (node, expected.parse::<serde_json::Number>()) {
        (Value::Number(number), Ok(expected)) if number.is_f64() || expected.is_f64() => {
            number.as_f64() == expected.as_f64()
        }
        _ => node_text(node).to_lowercase() == expected.to_lowercase(),
    }
}

/// A number contains only itself, so that 10 passes where 0 is rejected.
fn node_contains(node: &Value, text: &str) -> bool {
    if node.is_number() { node_equals(node, text) } else { contains_ignoring_case(&node_text(node), text) }
}

fn node_text(node: &Value) -> String {
    node.as_str().map_or_else(|| node.to_string(), str::to_owned)
}
