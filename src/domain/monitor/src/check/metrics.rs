//! Metrics checks: `metrics URL [SETTING VALUE]...` scrapes a Prometheus exporter. The check's own value says whether that
//! succeeded, and each selected series feeds a further module.

mod series;

use super::common::{
    CA, CLIENT_CERTIFICATE, TARGET, TIMEOUT, TRIES, VERIFY_TLS, parameter, parse_choice, parse_lines,
};
use super::confirmation::CONFIRM;
use super::definition::{Definition, apply_arguments, invalid};
use super::http::{self, settings};
use super::{CheckType, Variant};
use crate::plugin::metric_module_name;
use crate::setting::{FieldType, Invalid, Setting};
use crate::{Check, FlipFlop, GroupId, MissingData, Module, ModuleId, ModuleType, Status, Threshold};
use elpis_metrics::template::{CHOICES, Template};
pub use elpis_metrics::{Extent, MAX_VALUES, Series, SeriesTraits};
use elpis_metrics::{Filter, Gap, ModuleDefaults, Scrape, parse_rules, split_rules};
pub use series::{
    Absence, ENDED, Presence, RETIRED_DAYS, record_series, record_unmet_series, time_out_series,
};

const MAX_REMARK_CHARS: usize = 1_000;
/// The parameter in which the data server passes a check's ID and interval to its probe.
const RUN_PARAMETER: &str = "run";
/// The same for its agent's group. The probes of 0.4.0 accept no further word in [`RUN_PARAMETER`].
const GROUP_PARAMETER: &str = "run_group";

pub(super) static TYPE: CheckType = CheckType {
    name: "metrics",
    variants: &[Variant::new("metrics", 81, "remote_metrics_proc", "Prometheus exporter")],
    settings: &[
        &settings::URL,
        &EXPORTER,
        &SELECT,
        &TEMPLATE_FILTER,
        &TARGET,
        &settings::HEADERS,
        &settings::USER,
        &settings::PASSWORD,
        &settings::AUTH_SCHEME,
        &settings::TOKEN,
        &settings::REDIRECTS,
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
    validate: |check, module_type| match check.parameter("url") {
        "" => invalid("a metrics check needs the exporter's URL, such as http://web-1:9100/metrics"),
        _ => http::validate(check, module_type),
    },
    // The web checks' `other_hosts` covers these parameters too.
    examples: &[
        (
            "metrics http://web-1:9100/metrics",
            "the main values of a well-known Prometheus exporter, with thresholds",
        ),
        (
            "metrics http://app:8080/metrics select 'queue_depth{state=\"ready\"}'",
            "chosen series of any exporter",
        ),
    ],
    ..CheckType::DEFAULTS
};

static EXPORTER: Setting<Module> = parameter!(
    "exporter",
    "Exporter",
    "The template that selects an exporter's series. auto = recognise the exporter, unless series are selected",
    FieldType::Choice(CHOICES),
    |input| parse_choice(input, CHOICES),
    "auto"
);

static SELECT: Setting<Module> = parameter!(
    "select",
    "Series",
    "The series to store, one PromQL expression per line, optionally followed by as NAME, unit, warning, critical and optional",
    FieldType::Multiline,
    parse_selection
);

static TEMPLATE_FILTER: Setting<Module> = parameter!(
    "template_filter",
    "Template filter",
    "The template's series to store, one name per line. * stands for any text, and a leading ! drops the series instead",
    FieldType::Multiline,
    parse_filter
);

fn parse_filter(input: &str) -> Result<String, String> {
    let text = parse_lines(input)?;
    Filter::parse(&text).map(|_| text)
}

fn parse_selection(input: &str) -> Result<String, String> {
    // Word processors and chat programs replace the quotes.
    let text = parse_lines(input)?.replace(['“', '”', '„'], "\"").replace(['‘', '’'], "'");
    parse_rules(&text)?.iter().try_for_each(|rule| thresholds(&rule.defaults).map(drop))?;
    Ok(text)
}

fn thresholds(defaults: &ModuleDefaults) -> Result<(Threshold, Threshold), String> {
    let parse = |name: &str, text: &str| {
        Threshold::parse(text, &defaults.unit, false).map_err(|why| format!("{name}: {why}"))
    };
    Ok((parse("warning", &defaults.warning)?, parse("critical", &defaults.critical)?))
}

fn parse(definition: &Definition<'_>) -> Result<Module, Invalid> {
    let mut module = definition.module("", Check::default());
    let target = definition.target;
    let (scheme, address) = target
        .split_once("://")
        .filter(|(scheme, _)| !scheme.contains(['/', '?']))
        .unwrap_or(("http", target));
    let path = if address.contains(['/', '?']) { "" } else { "/metrics" };
    (settings::URL.set)(&mut module, &format!("{scheme}://{address}{path}"))?;
    // These describe the selected series, because the check's own value is only up or down.
    let (of_series, own) = definition.split_arguments(&["as", "unit", "warning", "critical"]);
    apply_arguments(&mut module, &own)?;
    let selection = (SELECT.get)(&module);
    if let Some(keyword) = of_series.first() {
        if selection.is_empty() {
            return invalid(format!("{keyword} applies to selected series; add select 'METRIC'"));
        }
        let setting = |pair: &[&str]| {
            let value = pair.get(1).unwrap_or(&"").replace('\\', "\\\\").replace('"', "\\\"");
            format!(" {} \"{value}\"", pair[0].to_lowercase())
        };
        let suffix: String = of_series.chunks(2).map(setting).collect();
        let rules: Vec<String> = split_rules(&selection).map(|rule| format!("{rule}{suffix}")).collect();
        (SELECT.set)(&mut module, &rules.join("\n"))?;
    }
    let url =
        module.check.as_ref().map(|check| http::short_url_in_name(definition, check)).unwrap_or_default();
    let address = url.split_once("://").map_or(url.as_str(), |(_, address)| address);
    module.name = format!("metrics {}", address.strip_suffix("/metrics").unwrap_or(address));
    let has_template =
        module.check.as_ref().is_some_and(|check| Template::named(check.parameter("exporter")).is_some());
    if !has_template
        && let Some(metric) = parse_rules(&selection)?.first().and_then(|rule| rule.metrics().next())
    {
        module.name = format!("{} {}", module.name, crate::format::ellipsize(metric, 80));
    }
    Ok(module)
}

/// Returns whether a module is a metrics check.
pub fn is_scrape(module: &Module) -> bool {
    module.check_type().is_some_and(|one| one.name == TYPE.name)
}

/// Adds what the probe needs to find the previous scrape to the copy of a metrics check that is sent to it.
pub fn add_run(check: &mut Check, id: ModuleId, interval_s: u32) {
    check.set_parameter(RUN_PARAMETER, format!("{id} {interval_s}"));
}

/// Returns the ID and the interval from [`add_run`]; `None` in a test run.
pub fn run_of(check: &Check) -> Option<(ModuleId, u32)> {
    let (id, interval_s) = check.parameter(RUN_PARAMETER).split_once(' ')?;
    Some((ModuleId(id.parse().ok()?), interval_s.parse().ok()?))
}

/// Adds the group with which a metrics check takes turns to the copy that is sent to its probe.
pub fn add_group(check: &mut Check, group: GroupId) {
    check.set_parameter(GROUP_PARAMETER, group.to_string());
}

/// Returns the group from [`add_group`]; 0 if there is none.
pub fn group_of(check: &Check) -> GroupId {
    GroupId(check.parameter(GROUP_PARAMETER).parse().unwrap_or(0))
}

/// Returns the module to create for a series of a check.
pub fn series_module(check: &Module, series: &Series) -> Module {
    // The setting and the templates have been validated.
    let (warning, critical) = thresholds(&series.defaults).unwrap_or_default();
    let limit = u32::from(series.defaults.consecutive_samples.saturating_sub(1));
    Module {
        description: series.traits.description.clone(),
        unit: series.defaults.unit.clone(),
        warning,
        critical,
        flip_flop: FlipFlop { limit, ..FlipFlop::default() },
        ..Module::with_defaults(
            check.agent,
            &metric_module_name(&check.name, &series.name),
            ModuleType::SERIES,
        )
    }
}

/// Returns the status and the remark of a check after a successful scrape.
pub fn describe_scrape(scrape: &Scrape) -> (Option<Status>, String) {
    let texts: Vec<&str> =
        scrape.gaps.iter().map(|(_, text)| text).chain(&scrape.hints).map(String::as_str).collect();
    let text = crate::format::ellipsize(&texts.join("; "), MAX_REMARK_CHARS);
    let reason = match scrape.gaps.first() {
        None => return (None, text),
        Some((Gap::NoSeries, _)) => MissingData::NoSeries,
        Some((Gap::Limit, _)) => MissingData::LimitReached,
        Some((Gap::Discarded, _)) => MissingData::Discarded,
    };
    (reason.problem_status(), reason.remark(&text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::definition;
    use elpis_metrics::template::TEMPLATES;

    fn describe(text: &str) -> String {
        let describe = |module: Module| {
            let check = module.check.unwrap();
            format!("{} | {} | {}", module.name, check.parameter("url"), check.parameter("select"))
        };
        definition::parse(text, None, 0).map_or_else(String::from, describe)
    }

    #[test]
    fn parses_definitions() {
        for (text, expected) in [
            ("metrics web-1:9100", "metrics web-1:9100 | http://web-1:9100/metrics | "),
            ("metrics a:1/probe?target=https://b", "| http://a:1/probe?target=https://b |"),
            ("metrics https://a:1", "| https://a:1/metrics |"),
            ("metrics http://a:1/", "| http://a:1/ |"),
            ("metrics a:1 exporter node select b", "metrics a:1 |"),
            ("metrics https://kim:pw@a/pve?target=b", "metrics a/pve"),
            (
                "metrics a:1 select 'b{c=\"d\"}' select e",
                "metrics a:1 b | http://a:1/metrics | b{c=\"d\"}\ne",
            ),
            ("metrics a:1 Warning 5.. select b as 'B \"'", "| b warning \"5..\" as \"B \\\"\""),
            ("metrics a:1 select 'b optional' critical 5..", "| b optional critical \"5..\""),
            ("metrics a:1 warning 5..", "add select"),
            ("metrics a:1 select 'b critical high'", "select: critical: "),
            ("metrics a:1 exporter oracle", "auto, node, mysql"),
        ] {
            assert!(describe(text).contains(expected), "{text}: {}", describe(text));
        }
    }

    #[test]
    fn the_thresholds_of_all_templates_are_valid() {
        for template in &TEMPLATES {
            for rule in split_rules(template.source) {
                assert_eq!(parse_selection(rule).err(), None, "{rule}");
            }
        }
    }
}
