//! Dashboards and their widgets.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A dashboard in a list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DashboardSummary {
    /// The dashboard's ID.
    pub id: u32,
    /// The name, which no other dashboard in the group has.
    pub name: String,
    /// The group whose users can open the dashboard.
    pub group: String,
    /// Length of the default time range, in seconds.
    pub range_s: u32,
    /// The number of widgets.
    pub widget_count: usize,
}

/// A named grid of widgets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Dashboard {
    /// The dashboard's ID.
    pub id: u32,
    /// The name, which no other dashboard in the group has.
    pub name: String,
    /// The group whose users can open the dashboard.
    pub group: String,
    /// Length of the default time range, in seconds.
    pub range_s: u32,
    /// The widgets, in reading order.
    pub widgets: Vec<Widget>,
}

/// A widget. When one widget is changed, omitted fields keep their values, and an empty text clears a field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Widget {
    /// The ID within the dashboard. Omit it for a new widget.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    /// `graph`, `value`, `gauge`, `status_grid`, `status_summary`, `problems`, `top`, `uptime`, `sla`, `services`, `map` or `text`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The heading. The default describes what the widget shows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The width, from 2 to 12 of the dashboard's 12 columns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub width: Option<u32>,
    /// The height, from 2 to 12 rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub height: Option<u32>,
    /// The place in reading order, from 1. Only for adding or changing one widget.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<u32>,
    /// Names or aliases of agents, separated by commas. `*` matches any text, and `tag:env:prod` selects by tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// Names of modules, separated by commas. `*` matches any text, and `tag:env:prod` selects by tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// Only agents in this group and its subgroups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// For `graph`: the name of a saved graph, or `id:ID`, instead of agent, module and group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub graph: Option<String>,
    /// For `map`: the name of a custom map, or `id:ID`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub map: Option<String>,
    /// `agent` or `group`: of its matches, the widget shows only the one that the viewer chooses above the dashboard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variable: Option<String>,
    /// For `gauge`: the start of the scale. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    /// For `gauge`: the end of the scale. The default is 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// For `status_grid`: `agents` (the default), `groups` or `modules`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiles: Option<String>,
    /// For `problems` and `top`: the number of rows, from 1 to 50. The default is 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// For `top`: `highest` (the default) or `lowest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rank: Option<String>,
    /// For `uptime` and `sla`: the availability target, in percent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
    /// For `text`: plain text of up to 2,000 characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Whether the settings are withheld, because they name objects that the caller may not see, or need a newer
    /// version. Such a widget can be moved and resized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restricted: Option<bool>,
}

/// A request to add or change a dashboard. When a dashboard is changed, omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SaveDashboardRequest {
    /// The name, of up to 100 characters. A new dashboard needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The group whose users can open the dashboard. A new dashboard needs one, unless the caller's role is limited to
    /// one group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Length of the default time range, up to `31d`. A new dashboard defaults to 24 hours.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub range: Option<TimeInput>,
    /// For a new dashboard: the name or ID of one whose group, range and widgets are the defaults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_of: Option<String>,
    /// Up to 40 widgets in reading order, which replace the current ones. An item with an `id` but no `type` keeps that
    /// widget's settings. Widgets that name objects that the caller may not see always stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub widgets: Option<Vec<Widget>>,
}
