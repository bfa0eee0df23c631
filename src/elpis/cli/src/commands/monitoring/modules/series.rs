//! `elpis module data`: a time series as a table.

use crate::commands::generated::{Call, Spec};
use crate::commands::io::api::{parse, with_query};
use crate::commands::io::table::{display_value, print_table, printed_number};
use crate::commands::io::time;
use crate::commands::node::history;
use crate::locate::ClusterClient;
use anyhow::Result;
use elpis_api::availability::format_percent;
use elpis_api::modules::{Point, Series, SeriesQuery};
use elpis_monitor::format::format_number;
use elpis_monitor::{ModuleType, ValueKind};
use elpis_node_api::Method;
use serde_json::Value;

/// The lengths of round intervals, in seconds.
const STEPS_S: [i64; 19] = [
    1, 5, 10, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14_400, 21_600, 43_200, 86_400, 172_800, 604_800,
    1_209_600,
];
/// A longer range is not widened, because it could then exceed what the API accepts.
const MAX_ROUNDED_S: i64 = 4 * 365 * 86_400;

pub(super) fn spec() -> Spec {
    super::of_module("module data")
        .option("points", |points| {
            points.default_value("50").value_parser(clap::value_parser!(u32).range(1..=5000))
        })
        .before(time::resolve_call_range)
        .amend(use_round_intervals)
        .prints(|_, series: Series| {
            let rows: Vec<Vec<String>> = series.points.iter().map(|point| row(&series, point)).collect();
            print_table(&["from", "to", "min", "mean", "max"], &rows, "no samples in this time range");
            Ok(())
        })
        .after(warn_if_incomplete)
}

/// Reads an aggregated series again, with intervals that are easier to read in a table.
async fn use_round_intervals(cluster: &ClusterClient, call: &Call, response: &mut Value) -> Result<()> {
    let series: Series = parse(response)?;
    let rounded = round_range(series.from, series.to, call.text("points").parse()?);
    if let Some((from, to, points)) = rounded.filter(|_| !series.stored && !call.scope.json) {
        let query = SeriesQuery {
            from: Some(from).into(),
            to: Some(to).into(),
            points: Some(points),
            ..SeriesQuery::default()
        };
        let path = with_query(&format!("/api/v1/modules/{}/data", call.text("id")), &query);
        *response = cluster.call_api(Method::GET, &path, None).await?;
    }
    Ok(())
}

async fn warn_if_incomplete(_: &ClusterClient, _: &Call, response: &mut Value) -> Result<()> {
    let series: Series = parse(response)?;
    super::warn_if_lost(series.damaged, series.discarded);
    if series.history_unreachable {
        history::warn_unreachable("values");
    }
    Ok(())
}

/// Widens a range to round intervals, and also returns their number; `None` = that would add more than a quarter.
fn round_range(from: i64, to: i64, max_points: u32) -> Option<(i64, i64, u32)> {
    let max_length = ((to - from) / 4 * 5).min(MAX_ROUNDED_S);
    STEPS_S.into_iter().find_map(|step| {
        let (first, end) = (from / step, (to + step - 1) / step);
        let points = u32::try_from(end - first).ok()?;
        (points <= max_points && (end - first) * step <= max_length).then_some((
            first * step,
            end * step,
            points,
        ))
    })
}

fn row(series: &Series, point: &Point) -> Vec<String> {
    let kind = ModuleType::from_name(&series.module_type).map(ModuleType::kind);
    let display = |number: f64| match kind {
        // The series of a text module counts its changes.
        Some(ValueKind::Text) => format_number(number),
        Some(ValueKind::Boolean) if number > 0.0 && number < 1.0 => {
            format!("{} up", format_percent(Some(number * 100.0)))
        }
        _ => display_value(&series.module_type, &series.unit, &number.to_string()),
    };
    let value = |number: f64| printed_number(number, display);
    vec![
        time::format_utc(point.from),
        time::format_utc(point.to),
        value(point.min),
        value(point.mean),
        value(point.max),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_has_half_hours_unless_few_points_are_requested() {
        assert_eq!(round_range(2000, 88_400, 50), Some((1800, 90_000, 49)));
        assert_eq!(round_range(0, 86_400, 24), Some((0, 86_400, 24)));
        assert_eq!(round_range(2000, 88_400, 1), None);
    }
}
