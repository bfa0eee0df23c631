//! The loaded contents of widgets, independent of the output format. A `state` is the name of a status, `disabled` or
//! `delayed`.

use crate::calc::availability::summary::AvailabilitySummary;
use elpis_monitor::{ModuleId, StatusCounts};
use elpis_store::{ModuleHistory, ModuleRow};

/// The state of a module that is disabled, or whose agent is.
pub(crate) const DISABLED: &str = "disabled";
/// The state of a normal module whose status may be out of date because Elpis has fallen behind.
pub(crate) const DELAYED: &str = "delayed";

/// A widget that is ready to be rendered.
pub(crate) struct LoadedWidget {
    /// A heading that describes the data. It names only what the viewer may see.
    pub(crate) subject: String,
    /// The data, or the reason why there is none.
    pub(crate) content: Result<Content, String>,
    /// Sentences about data that is omitted or incomplete.
    pub(crate) notes: Vec<String>,
}

pub(crate) enum Content {
    Graph {
        series: Vec<(ModuleRow, ModuleHistory)>,
        span: (i64, i64),
    },
    Value(Reading),
    Gauge {
        reading: Reading,
        min: f64,
        max: f64,
    },
    /// Tiles, most severe first.
    Grid(Vec<Tile>),
    /// The number of modules in each status.
    Summary(StatusCounts),
    Problems(Vec<ProblemRow>),
    Top(Vec<Reading>),
    Sla {
        summary: AvailabilitySummary,
        target: Option<f64>,
        range_s: i64,
    },
    Text(String),
}

/// The last value of a module.
pub(crate) struct Reading {
    pub(crate) module: ModuleId,
    pub(crate) module_name: String,
    pub(crate) agent_alias: String,
    pub(crate) state: &'static str,
    /// The value with its unit.
    pub(crate) text: String,
    /// The value, if it is numeric and current.
    pub(crate) number: Option<f64>,
    /// Whether the module is enabled and reports data.
    pub(crate) is_current: bool,
    /// The time of the value, in Unix seconds; 0 = there is none.
    pub(crate) at: i64,
}

/// The status of one agent, group or module.
pub(crate) struct Tile {
    pub(crate) label: String,
    pub(crate) detail: String,
    pub(crate) state: &'static str,
    /// The path of the object's page.
    pub(crate) path: String,
}

pub(crate) struct ProblemRow {
    pub(crate) state: &'static str,
    pub(crate) label: String,
    pub(crate) path: String,
    pub(crate) value: String,
    /// When the problem began, in Unix seconds.
    pub(crate) since: i64,
    pub(crate) is_acknowledged: bool,
}
