//! A module's history as the time series that its graph shows, in JSON or CSV.

use super::time_input::{ClusterClock, TimeInput};
use super::{Answer, json_text, module_id, modules};
use crate::access::Caller;
use crate::app::App;
use crate::csv;
use crate::error::Refused;
use crate::pages::time_as;
use crate::query::Query;
use axum::extract::{Path, State};
use elpis_monitor::graph::{Point, Window};
use elpis_store::Past;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

/// Length of the time range when no start is given, in seconds.
const DAY_S: i64 = 86_400;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Part {
    from: TimeInput,
    to: TimeInput,
    points: Option<u32>,
    format: Option<String>,
}

pub(crate) async fn show(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(part): Query<Part>,
) -> Answer {
    let store = caller.store(&app)?;
    let is_csv = match part.format.as_deref() {
        None | Some("" | "json") => false,
        Some("csv") => true,
        Some(other) => {
            return Err(Refused::bad(format!("unknown format {other:?}; use json or csv")));
        }
    };
    let now = app.now();
    let (from, to) = ClusterClock::read(&store, now).await?.parse_range(&part.from, &part.to)?;
    let to = to.unwrap_or(now);
    let from = from.unwrap_or_else(|| to.saturating_sub(DAY_S));
    let points = match part.points {
        Some(points) => points,
        None => store.graph_points().await?,
    };
    let window = Window::new((from, to), now, points).map_err(Refused::bad)?;
    let row = modules::by_id(&store, module_id(&id)?).await?;
    let past = store.past().past(&row.module, window).await?;
    if is_csv {
        return Ok(csv::response(&format!("module-{}.csv", row.module.id), &csv(&past)));
    }
    Ok(json_text(&json!({
        "id": row.module.id.0, "agent": row.agent, "name": row.module.name, "type": row.module.module_type.name(),
        "unit": row.module.unit, "from": from, "to": to, "points": past.graph.points(),
        "stored": past.graph.samples.is_some(), "unknown": past.unknown, "p95": past.graph.p95,
        "last": past.graph.last, "cut": past.cut, "history_away": past.away,
    })))
}

/// Returns the number of seconds within a point's interval during which the module was unknown.
fn unknown_s(point: &Point, unknown: &[(i64, i64)]) -> i64 {
    unknown.iter().map(|(begin, end)| (point.to.min(*end) - point.from.max(*begin)).max(0)).sum()
}

/// Returns the warnings that an export must include if the time series is incomplete.
pub(crate) fn missing(past: &Past) -> impl Iterator<Item = &'static str> {
    let away = past.away.then_some("older values are missing: the history database is unreachable");
    let cut =
        past.cut.then_some("too many values: the end of the time range is missing; choose a shorter range");
    away.into_iter().chain(cut)
}

fn csv(past: &Past) -> String {
    let time = |at| time_as(at, "%Y-%m-%dT%H:%M:%SZ");
    let line = |point: &Point| {
        let Point { from, to, min, mean, max } = point;
        format!("{},{},{min},{mean},{max},{}\r\n", time(*from), time(*to), unknown_s(point, &past.unknown))
    };
    let lines = past.graph.points().iter().map(line);
    let missing = missing(past).map(|text| format!("# {text}\r\n"));
    std::iter::once("from,to,min,mean,max,unknown_s\r\n".to_owned()).chain(lines).chain(missing).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::graph::Graph;

    #[test]
    fn a_line_says_how_long_its_module_was_unknown() {
        let point = |from, mean| Point { from, to: from + 60, min: -1.5, mean, max: 1e20 };
        let graph = Graph { parts: vec![point(0, 0.25), point(60, 3.0)], ..Graph::default() };
        let past = Past { graph, unknown: vec![(50, 70), (80, 500)], ..Past::default() };
        let lines = "from,to,min,mean,max,unknown_s\r\n\
            1970-01-01T00:00:00Z,1970-01-01T00:01:00Z,-1.5,0.25,100000000000000000000,10\r\n\
            1970-01-01T00:01:00Z,1970-01-01T00:02:00Z,-1.5,3,100000000000000000000,50\r\n";
        assert_eq!(csv(&past), lines);
        let past = Past { away: true, cut: true, ..past };
        let more = csv(&past).strip_prefix(lines).map(|more| more.lines().count());
        assert_eq!(more, Some(2), "an incomplete export must include warnings");
    }
}
