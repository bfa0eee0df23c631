//! Applies rules to a response.

use crate::collectors::{self, Collectors};
use crate::counters::Counters;
use crate::evaluate::{Evaluator, Point, State, Trace, Vector};
use crate::exposition::{self, Labels, Parsed, Skipped};
use crate::filter::Filter;
use crate::gaps::{self, Absences, Extent, Found, Gap};
use crate::query::{Expr, label};
use crate::rule::{ModuleDefaults, Rule};
use crate::template::Template;
use crate::work::{Failure, Work};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::sync::atomic::AtomicBool;

/// Maximum number of values of one scrape.
pub const MAX_VALUES: usize = 500;
/// Maximum number of groups for which a count is always 0 while nothing matches. More would displace other values.
const MAX_COUNTED_GROUPS: usize = 100;
/// Significant digits of a calculated value. Further ones are noise, which would not compress.
const SIGNIFICANT_DIGITS: usize = 6;

/// What a check asks of an exporter.
#[derive(Clone, Copy, Debug)]
pub struct Selection<'a> {
    /// The check's own rules, which precede those of the template.
    pub rules: &'a [Rule],
    /// The exporter's template.
    pub template: Option<&'a Template>,
    /// Which of the template's series to keep.
    pub filter: &'a Filter,
}

/// What a rule says about a series besides the settings that all versions know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeriesTraits {
    /// Whether the series is expected to vanish.
    pub is_short_lived: bool,
    /// The description for a new module.
    pub description: String,
    /// How many series an aggregate combines, if its value can improve because one of them vanishes. Otherwise 0.
    pub members: u32,
    /// Whether members may stay away in health, because a restarted application omits the counters that it has not used yet.
    pub has_lazy_members: bool,
    /// Whether the series has no value only because it does not meet its rule's condition. See [`Scrape::unmet`].
    pub is_unmet: bool,
}

/// The value for one module.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Series {
    /// The name, which is unique within the scrape.
    pub name: String,
    /// `None` for a rate that needs a second scrape. NaN or infinite if the value is undefined, as a ratio to zero is.
    pub value: Option<f64>,
    /// The settings for a new module.
    pub defaults: ModuleDefaults,
    /// The released encoding has no place for these, so they are sent beside the series.
    #[serde(skip)]
    pub traits: SeriesTraits,
}

/// Compares the values by their bits, so that a series with NaN equals itself.
impl PartialEq for Series {
    fn eq(&self, other: &Series) -> bool {
        (&self.name, self.value.map(f64::to_bits), &self.defaults, &self.traits)
            == (&other.name, other.value.map(f64::to_bits), &other.defaults, &other.traits)
    }
}

impl Eq for Series {}

/// The result of applying rules to a response.
#[derive(Debug, Default)]
pub struct Scrape {
    /// The values, in the order of the rules.
    pub series: Vec<Series>,
    /// Up to [`MAX_VALUES`] series that exist, but do not meet their rule's condition. If one has a module, it has recovered.
    pub unmet: Vec<Series>,
    /// The input for the next scrape's rates.
    pub counters: Counters,
    /// Why values are missing that were asked for, in the order of [`Gap`].
    pub gaps: Vec<(Gap, String)>,
    /// What else is not monitored, although that is no fault.
    pub hints: Vec<String>,
    /// What it means if a series is not among the values.
    pub extent: Extent,
}

/// Applies a selection to a response that was received at `unix_time`. `previous` has the counters of the last scrape, and
/// the seconds since then. A rule that fails does not affect the others, unless it uses up the scrape's work.
///
/// # Errors
/// If the response is not in the format or exceeds a limit, or if another thread sets `stop`.
pub fn scrape(
    response: &str,
    selection: Selection<'_>,
    previous: Option<(&Counters, f64)>,
    unix_time: f64,
    stop: &AtomicBool,
) -> Result<Scrape, String> {
    let shipped = selection.template.into_iter().flat_map(Template::rules);
    let rules: Vec<(&Rule, Option<&Filter>)> = selection
        .rules
        .iter()
        .map(|rule| (rule, None))
        .chain(shipped.map(|rule| (rule, Some(selection.filter))))
        .collect();
    let wanted: HashSet<&str> = rules.iter().flat_map(|(rule, _)| rule.metrics()).collect();
    let has_collectors = rules.iter().any(|(rule, _)| !rule.collector.is_empty());
    let is_wanted =
        |name: &str| wanted.contains(name) || (has_collectors && collectors::is_status_metric(name));
    let Parsed { samples, skipped_wanted, skipped_other } = exposition::parse(response, is_wanted)?;
    let mut evaluator = Evaluator::new(samples, previous, unix_time, Work::new(stop));
    let (mut result, mut absences) = (Scrape::default(), Absences::new(selection));
    result.gaps.extend(skipped_wanted.map(|Skipped { count, line, why }| {
        let text = format!(
            "invalid lines of selected metrics are skipped: {count}, first line {line} ({why}); correct the exporter"
        );
        (Gap::Discarded, text)
    }));
    result.hints.extend(skipped_other.map(|Skipped { count, line, why }| {
        format!("invalid lines that no rule selects are skipped: {count}, first line {line} ({why})")
    }));
    // This fails only if the scrape is stopped, which is noticed below.
    let collectors = Collectors::read(&mut evaluator).unwrap_or_default();
    // Each name in lower case, with the position of the last rule that had it.
    let (mut names, mut duplicates, mut omitted) = (HashMap::new(), HashSet::new(), 0);
    for (position, (rule, filter)) in rules.into_iter().enumerate() {
        let (found, named, unmet) = match apply_rule(&mut evaluator, (position, rule), filter) {
            Ok(applied) => applied,
            Err(Failure::Invalid(why)) => {
                result.gaps.push((Gap::Discarded, format!("{}: {why}", rule.text)));
                continue;
            }
            Err(Failure::OutOfWork) => {
                let title = if rule.name.is_empty() { &rule.text } else { &rule.name };
                let title = gaps::list(vec![title.clone()]).unwrap_or_default();
                let text = format!(
                    "the rules take too much work, so those from {title} on are not evaluated; select fewer series, or move rules to another check"
                );
                result.gaps.push((Gap::Limit, text));
                absences.is_incomplete = true;
                break;
            }
        };
        let Trace { has_rate, has_rate_sum: has_lazy_members, duplicate, .. } = evaluator.trace;
        absences.add_rule(rule, filter.is_some(), found);
        if let Some(metric) = duplicate.filter(|metric| duplicates.insert(*metric)) {
            let text = format!(
                "{metric} has several series with the same labels, and only the last is used; correct the exporter"
            );
            result.gaps.push((Gap::Discarded, text));
        }
        let mut defaults = rule.defaults.clone();
        if defaults.unit.is_empty() {
            defaults.unit = rule.implied_unit(has_rate);
        }
        let is_exact = matches!(rule.expression, Expr::Selector(_)) && !has_rate;
        if !rule.unmonitored.is_empty() {
            let names = gaps::list(named.into_iter().map(|(name, ..)| name).collect());
            let hint = &rule.unmonitored;
            result.hints.extend(names.map(|title| format!("not monitored: {title}, because {hint}")));
            continue;
        }
        let traits_of = |Point { members, state, .. }| SeriesTraits {
            is_short_lived: rule.is_short_lived,
            description: String::new(),
            members: if rule.is_short_lived || rule.is_changing { 0 } else { members },
            has_lazy_members,
            is_unmet: state == State::Unmet,
        };
        let room = MAX_VALUES - result.unmet.len();
        result.unmet.extend(unmet.into_iter().take(room).map(|(name, _, point)| Series {
            name,
            value: Some(f64::NAN),
            defaults: ModuleDefaults::default(),
            traits: traits_of(point),
        }));
        let (mut repeated, expected) = (None, named.len().min(MAX_VALUES - result.series.len()));
        names.reserve(expected);
        result.series.reserve(expected);
        for (name, labels, point @ Point { value, .. }) in named {
            absences.add_series((rule, filter.is_some()), &name, value);
            // The names of modules ignore case. Of two rules with one name, the later is a fallback.
            let key = name.to_lowercase();
            if result.series.len() == MAX_VALUES {
                omitted += usize::from(!names.contains_key(&key));
            } else if let Some(earlier) = names.insert(key, position) {
                if earlier == position {
                    repeated = Some(name);
                }
            } else {
                let value = value.map(|value| if is_exact { value } else { round(value) });
                let traits = SeriesTraits { description: rule.description_for(&labels), ..traits_of(point) };
                result.series.push(Series { name, value, defaults: defaults.clone(), traits });
            }
        }
        result.gaps.extend(repeated.map(|name| {
            let text = format!("several series are named {name:?}, and only the first is stored; put their labels into the name");
            (Gap::Discarded, text)
        }));
    }
    if evaluator.work.is_stopped() {
        return Err("the evaluation was stopped".to_owned());
    }
    // Another series or a later rule may have a value for the module, even one that the limit has omitted.
    result.unmet.retain(|one| omitted == 0 && names.insert(one.name.to_lowercase(), 0).is_none());
    if omitted > 0 {
        let advice =
            if selection.template.is_some() { "set template_filter" } else { "select fewer, or sum them" };
        let text =
            format!("{omitted} series are not stored, because a check has at most {MAX_VALUES}; {advice}");
        result.gaps.push((Gap::Limit, text));
    }
    absences.report(&collectors, &mut result);
    Ok(Scrape { counters: evaluator.counters, ..result })
}

/// A series with the name of its module.
type Named<'a> = (String, Labels<'a>, Point);

/// Divides the result of a rule into the series with a value and the unmet ones, and omits those that need no report.
fn divide<'a>(
    evaluator: &mut Evaluator<'a>,
    (position, rule): (usize, &Rule),
    vector: Vector<'a>,
) -> (Vector<'a>, Vector<'a>) {
    if !rule.expression.is_condition() {
        return (vector, Vector::new());
    }
    let Evaluator { counters, trace, .. } = evaluator;
    let keeps_empty = vector.len() <= MAX_COUNTED_GROUPS && !rule.is_short_lived;
    let reported = vector.into_iter().filter(|(labels, point)| {
        let is_met = point.state == State::Met;
        if !rule.unmonitored.is_empty() {
            return is_met;
        }
        let is_recent = counters.record_match(position, labels, is_met && point.value.is_some());
        match point.state {
            State::Met => true,
            State::Empty => keeps_empty || is_recent,
            State::Unmet => point.is_measured(trace.has_rate) && (is_recent || counters.take_turn()),
        }
    });
    reported.partition(|(_, point)| point.state != State::Unmet)
}

/// Evaluates the rule at a position. Returns what the response has for it, and the series with a value and the unmet ones
/// that the filter and the rule keep.
fn apply_rule<'a>(
    evaluator: &mut Evaluator<'a>,
    (position, rule): (usize, &'a Rule),
    filter: Option<&Filter>,
) -> Result<(Found, Vec<Named<'a>>, Vec<Named<'a>>), Failure> {
    evaluator.trace = Trace::default();
    let vector = evaluator.evaluate(&rule.expression)?.into_vector();
    let (vector, unmet) = divide(evaluator, (position, rule), vector);
    let Evaluator { trace, work, .. } = evaluator;
    let is_undefined = |point: &Point| point.value.is_some_and(|value| !value.is_finite());
    let found = match vector.is_empty() {
        // A comparison that no series meets has still had its data.
        true if !trace.has_dropped || trace.lacks_input => Found::Nothing,
        false if vector.values().all(is_undefined) && !trace.may_be_idle() => Found::Undefined,
        _ => Found::Data,
    };
    let mut name = |vector: Vector<'a>| -> Result<Vec<Named<'a>>, Failure> {
        work.charge(vector.len() * filter.map_or(0, Filter::units))?;
        let mut named = Vec::new();
        for (labels, point) in vector {
            let name = rule.name_for(&labels, work)?;
            if filter.is_none_or(|filter| filter.accepts(&name)) {
                named.push((name, labels, point));
            }
        }
        Ok(named)
    };
    let (mut named, unmet) = (name(vector)?, name(unmet)?);
    if !rule.distinct.is_empty() {
        keep_distinct(&mut named, &rule.distinct);
    }
    Ok((found, named, unmet))
}

/// Keeps one series for each name and for each value of the label `key`: the one with the shortest name.
fn keep_distinct(series: &mut Vec<Named<'_>>, key: &str) {
    series.sort_by(|(a, ..), (b, ..)| (a.len(), a).cmp(&(b.len(), b)));
    let (mut names, mut values) = (HashSet::new(), HashSet::new());
    series.retain(|(name, labels, _)| {
        let value = label(labels, key);
        !names.contains(name)
            && (value.is_empty() || values.insert(value.to_owned()))
            && names.insert(name.clone())
    });
}

/// Rounds to [`SIGNIFICANT_DIGITS`], but keeps all digits before the decimal point.
fn round(value: f64) -> f64 {
    match value.abs() < 1e5 {
        true => format!("{value:.*e}", SIGNIFICANT_DIGITS - 1).parse().unwrap_or(value),
        false => value.round(),
    }
}

#[cfg(test)]
mod tests;
