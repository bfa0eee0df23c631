//! Conditions on the columns of a table row.

use crate::Values;
use crate::variables::Bindings;
use elpis_monitor::parse_number;
use elpis_regex::Regex;

#[derive(Debug)]
enum Test {
    Present,
    OneOf(Vec<String>),
    Matches(Regex),
    Above(f64),
}

#[derive(Debug)]
struct Condition {
    column: String,
    test: Test,
    is_negated: bool,
}

/// Conditions that must all hold.
#[derive(Debug)]
pub(crate) struct Filter(Vec<Condition>);

fn parse_condition(column: &str, text: &str) -> Result<Condition, String> {
    let invalid = |why: String| format!("condition on {column}: {why}");
    let (is_negated, text) = match text {
        "absent" => (true, "present"),
        _ => text.strip_prefix("not ").map_or((false, text), |rest| (true, rest.trim_start())),
    };
    let test = match text.split_once(' ') {
        _ if text == "present" => Test::Present,
        // An empty pattern matches nothing, so that an empty variable excludes no rows.
        _ if text.trim_end() == "matches" => Test::OneOf(Vec::new()),
        Some(("matches", pattern)) => {
            Test::Matches(Regex::new(pattern.trim(), false).map_err(|error| invalid(error.to_string()))?)
        }
        Some(("above", limit)) => Test::Above(
            parse_number(limit.trim()).ok_or_else(|| invalid(format!("{limit:?} is not a number")))?,
        ),
        _ => Test::OneOf(text.split(',').map(|one| one.trim().trim_start_matches('.').to_owned()).collect()),
    };
    Ok(Condition { column: column.to_owned(), test, is_negated })
}

impl Filter {
    pub(crate) fn parse(conditions: &Values, bindings: &Bindings) -> Result<Filter, String> {
        let parse = |(column, text): (&String, &String)| parse_condition(column, &bindings.substitute(text)?);
        conditions.iter().map(parse).collect::<Result<_, _>>().map(Filter)
    }

    /// Returns whether a row meets the conditions. A column that it lacks counts as empty.
    pub(crate) fn accepts(&self, row: &Bindings) -> Result<bool, String> {
        for Condition { column, test, is_negated } in &self.0 {
            let value = row.values.get(column).map_or("", String::as_str);
            let holds = match test {
                Test::Present => !value.is_empty(),
                Test::OneOf(values) => values.iter().any(|one| one == value.trim_start_matches('.')),
                Test::Matches(regex) => {
                    regex.is_match(value).map_err(|error| format!("condition on {column}: {error}"))?
                }
                Test::Above(limit) => parse_number(value).is_some_and(|number| number > *limit),
            };
            if holds == *is_negated {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
