//! Chooses the series of a graph that matches more modules than it can show.
//!
//! The current values select a shortlist, whose history then decides. All such graphs of a dashboard share the limits.

use elpis_monitor::{ModuleId, Status, ValueKind};
use elpis_store::saved_graphs::MAX_MODULES as MAX_SERIES;
use elpis_store::{ModuleHistory, ModuleRow};
use std::collections::HashMap;

/// Maximum numbers of current values and of histories that are read in addition to those that are shown.
const EXTRA_VALUES: usize = 10_000;
const EXTRA_HISTORIES: usize = 100;

/// The number of modules that one graph may compare.
#[derive(Clone, Copy)]
pub struct Budget {
    pub values: usize,
    histories: usize,
}

impl Budget {
    /// Divides the limits among graphs that match these numbers of modules.
    pub fn new(matches: impl Iterator<Item = usize>) -> Budget {
        let graphs = matches.filter(|count| *count > MAX_SERIES).count().max(1);
        Budget {
            values: MAX_SERIES + EXTRA_VALUES / graphs,
            histories: MAX_SERIES + EXTRA_HISTORIES / graphs,
        }
    }

    /// Keeps the modules whose history is worth reading.
    pub fn shortlist(self, modules: &mut Vec<ModuleId>, rows: &HashMap<ModuleId, ModuleRow>) {
        keep_highest(modules, self.histories, |id| match rows.get(id).filter(|row| !row.module.is_text()) {
            Some(row) => rank(row, row.state.data.parse::<f64>().into_iter()),
            None => (false, f64::NEG_INFINITY),
        });
    }
}

/// Ranks problems first, and then the highest value. For a module that is up or down, that is being down.
fn rank(row: &ModuleRow, values: impl Iterator<Item = f64>) -> (bool, f64) {
    let sign = if row.module.module_type.kind() == ValueKind::Boolean { -1.0 } else { 1.0 };
    let peak = values.map(|value| value * sign).fold(f64::MIN, f64::max);
    (matches!(row.state.status, Status::Critical | Status::Warning), peak)
}

/// Keeps the `count` items that rank highest, in their order.
fn keep_highest<T>(items: &mut Vec<T>, count: usize, rank: impl Fn(&T) -> (bool, f64)) {
    let mut ranked: Vec<_> =
        items.drain(..).enumerate().map(|(index, item)| (rank(&item), index, item)).collect();
    ranked.sort_by(|(a, ..), (b, ..)| b.0.cmp(&a.0).then(b.1.total_cmp(&a.1)));
    ranked.truncate(count);
    ranked.sort_by_key(|(_, index, _)| *index);
    items.extend(ranked.into_iter().map(|(.., item)| item));
}

/// Keeps the series to draw, and returns a note if there were more. `matched` also counts modules without a history.
pub(super) fn keep_peaks(series: &mut Vec<(ModuleRow, ModuleHistory)>, matched: usize) -> Option<String> {
    let compared = series.len();
    if compared <= MAX_SERIES {
        return None;
    }
    keep_highest(series, MAX_SERIES, |(row, history)| {
        rank(row, history.graph.points().iter().flat_map(|point| [point.min, point.max]))
    });
    Some(match compared < matched {
        true => format!(
            "Showing {MAX_SERIES} of {matched} modules: problems, then the highest peaks among the {compared} highest now."
        ),
        false => format!("Showing {MAX_SERIES} of {matched} modules: problems, then the highest peaks."),
    })
}
