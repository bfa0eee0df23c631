//! Custom reports, and their generated contents. Times are Unix seconds.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response header of a generated report with the number of items that show an error instead of their data.
pub const FAILED_ITEMS_HEADER: &str = "elpis-failed-items";

/// A number, or the same as text. An empty text clears the setting.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum NumberInput {
    /// A JSON number.
    Number(serde_json::Number),
    /// A number as text.
    Text(String),
}

/// A report in a list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportSummary {
    /// The ID: a number, or `monthly-availability` or `weekly-summary` for a built-in report.
    pub id: String,
    /// The name, which no other report in the group has.
    pub name: String,
    /// The text below the title.
    pub description: String,
    /// The group whose users can open the report; empty for a built-in report.
    pub group: String,
    /// The default period, such as `7d` or `last-month`.
    pub period: String,
    /// The number of items.
    pub item_count: usize,
    /// Whether the report is built in. Such a report can be copied, but not changed.
    pub built_in: bool,
}

/// A report with its items.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Report {
    /// The name and settings.
    #[serde(flatten)]
    pub summary: ReportSummary,
    /// The items, in order.
    pub items: Vec<ReportItem>,
}

/// An item of a report. When one item is changed, omitted fields keep their values, and an empty text clears a field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReportItem {
    /// The ID within the report. Omit it for a new item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    /// `uptime`, `sla`, `graph`, `statistics`, `top`, `events`, `notifications`, `inventory` or `text`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The heading. The default describes what the item shows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The position in the report, from 1. Only for adding or changing one item.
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
    /// For `uptime`: the name of a status page whose components are the rows, instead of agent, module and group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status_page: Option<String>,
    /// The maximum number of rows in each table, up to 5,000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<NumberInput>,
    /// For `uptime` and `sla`: the availability target, in percent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<NumberInput>,
    /// For `sla`: `all`, `any` or `average`. The default is `all` for one agent, and otherwise `average`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub combination: Option<String>,
    /// For `uptime` and `sla`: the statuses that count as down besides critical, separated by commas: `warning`, `unknown`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down: Option<String>,
    /// For `uptime` and `sla`: business days, such as `mon-fri`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub days: Option<String>,
    /// For `uptime` and `sla`: business hours in the cluster's time zone, such as `08:00-18:00`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hours: Option<String>,
    /// For `uptime` and `sla`: the lowest value that counts as up. With min or max, the values decide instead of the status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<NumberInput>,
    /// For `uptime` and `sla`: the highest value that counts as up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<NumberInput>,
    /// For `top`: `highest` (the default) or `lowest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rank: Option<String>,
    /// For `top`: rank by `average` (the default), `min`, `max` or `sum`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub statistic: Option<String>,
    /// For `statistics`: show a sum for `counters` (the default) or for `all` modules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sum: Option<String>,
    /// For `events`: only `critical`, `warning`, `minor`, `normal` or `notice`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<String>,
    /// For `events`: only `states`, `alerts`, `cluster` or `agents`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// For `inventory`: list the items of this inventory section, such as `Software`, instead of the agents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub section: Option<String>,
    /// For `text`: plain text of up to 2,000 characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Whether the settings are withheld, because they name objects that the caller may not see, or need a newer
    /// version. Such an item can be moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restricted: Option<bool>,
}

/// A request to add or change a report. When a report is changed, omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SaveReportRequest {
    /// The name, of up to 100 characters. A new report needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The text below the title, of up to 500 characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The group whose users can open the report. A new report needs one, unless the caller's role is limited to one
    /// group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The default period: a duration that ends now (`30d` for a new report), or a name such as `last-month`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<String>,
    /// For a new report: the ID or name of a report that supplies the items, description and period, unless they are
    /// given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_from: Option<String>,
    /// Up to 40 items, which replace the current ones. An item with an `id` but no `type` keeps its settings. Items
    /// that name objects that the caller may not see always stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Vec<ReportItem>>,
}

/// The period of a generated report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReportQuery {
    /// A duration that ends now, a month such as 2026-11, or a name such as yesterday or last-month. The default is the
    /// report's own period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<String>,
    /// Start time instead of a period, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<TimeInput>,
    /// End time, in the same format as the start time; now by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<TimeInput>,
    /// The time zone of calendar periods and of all times, such as Europe/Madrid. The default is the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// For a built-in report: uptime lists hosts, URLs and services, and modules (the default) averages all modules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub measure: Option<String>,
}

/// The contents of a report for one period.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GeneratedReport {
    /// The title.
    pub name: String,
    /// The text below the title.
    pub description: String,
    /// Start of the period.
    pub from: i64,
    /// End of the period, or the time of generation if that is earlier.
    pub to: i64,
    /// The time zone of the times that appear as text.
    pub timezone: String,
    /// The time of generation.
    pub generated_at: i64,
    /// One section for each item.
    pub sections: Vec<ReportSection>,
}

/// The contents of one item.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportSection {
    /// The item's ID.
    pub id: u32,
    /// The item's type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The heading.
    pub title: String,
    /// What the section covers, or the text of a text item.
    pub text: String,
    /// Why the section has no data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Remarks about data that is omitted or incomplete.
    pub notes: Vec<String>,
    /// The key results.
    pub metrics: Vec<ReportMetric>,
    /// The availability over time.
    pub timeline: Vec<ReportInterval>,
    /// One chart for each unit.
    pub charts: Vec<ReportChart>,
    /// The tables.
    pub tables: Vec<ReportTable>,
}

/// A table cell, or the value of a metric.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportValue {
    /// The formatted value.
    pub text: String,
    /// The unformatted number, if the value is one. For a time, Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<f64>,
    /// `normal`, `warning`, `critical`, `unknown` or `held`, if the value is a status or a verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
}

/// A key result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportMetric {
    /// The name.
    pub label: String,
    /// The unit of the number, which may be empty; absent if the value is not a quantity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The result.
    pub value: ReportValue,
    /// A remark below the value.
    pub detail: String,
}

/// A part of a timeline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportInterval {
    /// The start.
    pub from: i64,
    /// The end.
    pub to: i64,
    /// `critical` (contains an outage), `normal` (up), `unknown` (mostly without data) or `held` (excluded).
    pub status: String,
}

/// The values of modules that have the same unit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportChart {
    /// The unit; may be empty.
    pub unit: String,
    /// Whether the values are 1 for up and 0 for down.
    pub boolean: bool,
    /// One series for each module.
    pub series: Vec<ReportSeries>,
}

/// The values of one module.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportSeries {
    /// Alias of the agent.
    pub agent: String,
    /// Module name.
    pub module: String,
    /// The intervals that have data, in ascending order.
    pub points: Vec<ReportPoint>,
}

/// The values of a module in an interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportPoint {
    /// The start.
    pub from: i64,
    /// The end.
    pub to: i64,
    /// The minimum.
    pub min: f64,
    /// The average.
    pub average: f64,
    /// The maximum.
    pub max: f64,
}

/// A table of a report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportTable {
    /// The heading; may be empty.
    pub title: String,
    /// The columns.
    pub columns: Vec<ReportColumn>,
    /// The rows, with one value for each column.
    pub rows: Vec<Vec<ReportValue>>,
    /// Whether rows are omitted.
    pub truncated: bool,
    /// Which rows are omitted, or why there are none.
    pub note: String,
}

/// A column of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportColumn {
    /// The heading.
    pub name: String,
    /// The unit of the numbers, which may be empty; absent if the values are not quantities.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Whether HTML and PDF omit the column.
    pub export_only: bool,
}
