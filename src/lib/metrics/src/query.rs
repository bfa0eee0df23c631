//! The subset of PromQL that one response and its predecessor can answer.

mod parser;

pub(crate) use parser::Parser;

use crate::exposition::Labels;
use elpis_regex::Regex;
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub(crate) enum Expr {
    Number(f64),
    /// The time of the scrape, in Unix seconds.
    Time,
    Selector(Selector),
    Aggregate(Aggregation, Grouping, Box<Expr>),
    Binary(Operator, Pairing, Box<[Expr; 2]>),
    /// The series of the first operand that have no partner in the second.
    Unless(Grouping, Box<[Expr; 2]>),
    Quantile(f64, Box<Expr>),
    Relabel(Relabeling, Box<Expr>),
}

/// How an operator pairs the series of its operands.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pairing {
    pub(crate) grouping: Grouping,
    /// With `group_left`, several left series may share a right one. They keep their labels, and get these from it.
    pub(crate) copied: Option<Vec<String>>,
}

/// Sets the label `target` to the first group of a pattern that matches the label `source`.
#[derive(Clone, Debug)]
pub(crate) struct Relabeling {
    pub(crate) target: String,
    pub(crate) source: String,
    pub(crate) pattern: Regex,
}

#[derive(Clone, Debug)]
pub(crate) struct Selector {
    pub(crate) metric: String,
    pub(crate) matchers: Vec<Matcher>,
    /// Whether to use the rate instead of the value; `None` = only for a counter.
    pub(crate) is_rate: Option<bool>,
}

#[derive(Clone, Debug)]
pub(crate) struct Matcher {
    pub(crate) label: String,
    pub(crate) test: Test,
    pub(crate) is_negated: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Test {
    Equals(String),
    Matches(Regex),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aggregation {
    Sum,
    Avg,
    Min,
    Max,
    Count,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operator {
    Arithmetic(fn(f64, f64) -> f64),
    /// Keeps the series for which the comparison holds.
    Filter(fn(f64, f64) -> bool),
}

/// The labels that identify a group of series: only the listed ones, or all others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grouping {
    pub(crate) labels: BTreeSet<String>,
    pub(crate) is_only: bool,
}

impl Grouping {
    pub(crate) fn key<'a>(&self, mut labels: Labels<'a>) -> Labels<'a> {
        labels.retain(|(name, _)| self.labels.contains(*name) == self.is_only);
        labels
    }

    /// Returns whether all series form one group.
    pub(crate) fn is_total(&self) -> bool {
        self.is_only && self.labels.is_empty()
    }
}

impl Expr {
    /// Returns the selectors, from left to right.
    pub(crate) fn selectors(&self) -> Vec<&Selector> {
        match self {
            Expr::Number(_) | Expr::Time => Vec::new(),
            Expr::Selector(selector) => vec![selector],
            Expr::Aggregate(_, _, inner) | Expr::Quantile(_, inner) | Expr::Relabel(_, inner) => {
                inner.selectors()
            }
            Expr::Binary(_, _, operands) | Expr::Unless(_, operands) => {
                operands.iter().flat_map(Expr::selectors).collect()
            }
        }
    }

    /// Returns whether the result is that of a comparison or of `unless`, so that it can lack a series that exists. A
    /// comparison that only guards a calculation, as in `a / (b > 0)`, does not count.
    pub(crate) fn is_condition(&self) -> bool {
        match self {
            Expr::Number(_) | Expr::Time | Expr::Selector(_) => false,
            Expr::Aggregate(_, _, inner) | Expr::Quantile(_, inner) | Expr::Relabel(_, inner) => {
                inner.is_condition()
            }
            Expr::Binary(Operator::Filter(_), ..) | Expr::Unless(..) => true,
            Expr::Binary(_, _, operands) => {
                operands.iter().find(|one| !one.selectors().is_empty()).is_some_and(Expr::is_condition)
            }
        }
    }
}

/// Returns the value of a label; empty if it is absent.
pub(crate) fn label<'a>(labels: &'a Labels<'_>, name: &str) -> &'a str {
    labels.binary_search_by(|(own, _)| (*own).cmp(name)).map_or("", |index| &labels[index].1)
}

impl Matcher {
    pub(crate) fn is_equality(&self) -> bool {
        matches!(self.test, Test::Equals(_)) && !self.is_negated
    }
}

impl Aggregation {
    pub(crate) fn keeps_unit(self) -> bool {
        self != Aggregation::Count
    }
}
