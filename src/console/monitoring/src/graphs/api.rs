//! A module's history as the time series that its graph shows, in JSON or CSV.

use super::service::warnings;
use axum::extract::Path;
use elpis_api::modules::{Series, SeriesQuery};
use elpis_console_core::auth::Caller;
use elpis_console_core::http::csv;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::http::query::Query;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_console_core::lookup;
use elpis_console_core::lookup::parse_module_id;
use elpis_console_core::ui::format_utc;
use elpis_monitor::graph::{Point, Window};
use elpis_reports::graphs::series::first_value_at;
use elpis_store::ModuleHistory;

/// Length of the time range when no start is given, in seconds.
const DEFAULT_RANGE_S: i64 = 86_400;

pub(crate) async fn show(
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<SeriesQuery>,
) -> ApiResult {
    let store = caller.store()?;
    let is_csv = match query.format.as_deref() {
        None | Some("" | "json") => false,
        Some("csv") => true,
        Some(other) => {
            return Err(ApiError::bad_request(format!("unknown format {other:?}; use json or csv")));
        }
    };
    let now = caller.now();
    let (from, to) = ClusterClock::read(&store, now).await?.parse_range(&query.from, &query.to)?;
    let to = to.unwrap_or(now);
    let from = from.unwrap_or_else(|| to.saturating_sub(DEFAULT_RANGE_S));
    let points = match query.points {
        Some(points) => points,
        None => store.graph_points().await?,
    };
    let window = Window::new((from, to), now, points).map_err(ApiError::bad_request)?;
    let row = lookup::find_module(&store, parse_module_id(&id)?).await?;
    let series = store.module_history(&row.module, window).await?;
    if is_csv {
        return Ok(csv::response(&format!("module-{}.csv", row.module.id), &to_csv(&series)));
    }
    let point =
        |&Point { from, to, min, mean, max }: &Point| elpis_api::modules::Point { from, to, min, mean, max };
    let no_earlier_data = first_value_at(&row.module, &series, from).is_some();
    Ok(json_response(&Series {
        no_earlier_data,
        id: row.module.id.0,
        agent: row.agent,
        module_type: row.module.module_type.name().to_owned(),
        name: row.module.name,
        unit: row.module.unit,
        from,
        to,
        points: series.graph.points().iter().map(point).collect(),
        stored: series.graph.samples.is_some(),
        unknown: series.unknown,
        p95: series.graph.p95,
        p95_estimated: series.graph.p95.is_some() && series.is_downsampled,
        last: series.graph.last,
        truncated: series.truncated,
        damaged: series.is_damaged,
        discarded: series.is_discarded,
        history_unreachable: series.history_unavailable,
    }))
}

/// Returns the number of seconds within a point's interval during which the module was unknown.
fn unknown_s(point: &Point, unknown: &[(i64, i64)]) -> i64 {
    unknown.iter().map(|(begin, end)| (point.to.min(*end) - point.from.max(*begin)).max(0)).sum()
}

fn to_csv(series: &ModuleHistory) -> String {
    let time = |at| format_utc(at, "%Y-%m-%dT%H:%M:%SZ");
    let line = |point: &Point| {
        let Point { from, to, min, mean, max } = point;
        format!("{},{},{min},{mean},{max},{}\r\n", time(*from), time(*to), unknown_s(point, &series.unknown))
    };
    let lines = series.graph.points().iter().map(line);
    let warning_lines = warnings(series).map(|text| format!("# {text}\r\n"));
    std::iter::once("from,to,min,mean,max,unknown_s\r\n".to_owned())
        .chain(lines)
        .chain(warning_lines)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::graph::Graph;

    #[test]
    fn csv_rows_include_unknown_duration() {
        let point = |from, mean| Point { from, to: from + 60, min: -1.5, mean, max: 1e20 };
        let graph = Graph { buckets: vec![point(0, 0.25), point(60, 3.0)], ..Graph::default() };
        let series = ModuleHistory { graph, unknown: vec![(50, 70), (80, 500)], ..ModuleHistory::default() };
        let lines = "from,to,min,mean,max,unknown_s\r\n\
            1970-01-01T00:00:00Z,1970-01-01T00:01:00Z,-1.5,0.25,100000000000000000000,10\r\n\
            1970-01-01T00:01:00Z,1970-01-01T00:02:00Z,-1.5,3,100000000000000000000,50\r\n";
        assert_eq!(to_csv(&series), lines);
        let series = ModuleHistory { history_unavailable: true, truncated: true, ..series };
        let more = to_csv(&series).strip_prefix(lines).map(|more| more.lines().count());
        assert_eq!(more, Some(2), "an incomplete export must include warnings");
    }
}
