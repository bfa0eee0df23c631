//! Reports that are sent by email.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A report that is sent by email at regular times.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportSchedule {
    /// The schedule's ID.
    pub id: u32,
    /// The name, which no other schedule of the owner has.
    pub name: String,
    /// The user with whose permissions the report is generated.
    pub owner: String,
    /// Whether that user has been deleted.
    pub owner_deleted: bool,
    /// Whether it sends fewer groups than the owner may view, because a user who may not view them has changed the report.
    pub limited: bool,
    /// The ID of a saved report, or the key of a built-in one.
    pub report: String,
    /// The report's name; `null` = it was deleted or is hidden.
    pub report_name: Option<String>,
    /// `pdf`, `csv` or `html`.
    pub format: String,
    /// The code of the language of the report and its email, such as `es`; empty = English.
    pub language: String,
    /// The email addresses.
    pub recipients: Vec<String>,
    /// `daily`, `weekly` or `monthly`.
    pub frequency: String,
    /// The day on which a weekly report is sent.
    pub weekday: Option<String>,
    /// The day on which a monthly report is sent. A shorter month uses its last day.
    pub day: Option<i8>,
    /// The local time at which the report is sent.
    pub time: String,
    /// The time zone of that time and of the periods.
    pub timezone: String,
    /// The frequency, day, time and zone in words.
    pub when: String,
    /// Whether the report is sent at those times.
    pub enabled: bool,
    /// `disabled`, `paused` (after a restore), `overdue`, `scheduled` (before the first run), or the state of the last run.
    pub status: String,
    /// When the next report is due, in Unix seconds; `null` = the schedule is disabled or paused.
    pub next_run_at: Option<i64>,
    /// The groups of the report or of its recipients that get other groups' data, separated by commas; otherwise `null`.
    pub exposed_to: Option<String>,
}

/// A schedule with its history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportScheduleDetail {
    /// The schedule.
    pub schedule: ReportSchedule,
    /// The latest 100 runs, newest first.
    pub runs: Vec<ReportRun>,
}

/// The report of one period. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReportRun {
    /// The run's ID.
    pub id: u64,
    /// Whether a user requested it.
    pub manual: bool,
    /// The period in words.
    pub period: String,
    /// The start of the period.
    pub from: i64,
    /// The end of the period.
    pub to: i64,
    /// `pending`, `generating`, `queued`, `sending`, `sent`, `incomplete`, `failed`, `skipped` or `cancelled`.
    pub state: String,
    /// When the run started.
    pub started_at: i64,
    /// When the next attempt starts; `null` = none is waiting.
    pub next_attempt_at: Option<i64>,
    /// Whether recipients may have received the email twice.
    pub possible_repeat: bool,
    /// The error, or the SMTP server's response.
    pub result: String,
}

/// A request to add or change a schedule. When one is changed, omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SaveReportScheduleRequest {
    /// The name, of up to 100 characters. A new schedule needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The report: its name, its ID, `monthly-availability` or `weekly-summary`. Append `:uptime` to these two for hosts,
    /// URLs and services instead of the average of all modules. A new schedule needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<String>,
    /// Up to 50 email addresses. A new schedule needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipients: Option<Vec<String>>,
    /// `daily`, `weekly` or `monthly`. Each report covers the previous full day, week or month. A new schedule needs this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub frequency: Option<String>,
    /// The day on which a weekly report is sent; Monday by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weekday: Option<String>,
    /// The day on which a monthly report is sent, from 1 (the default) to 31. A shorter month uses its last day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub day: Option<u32>,
    /// The local time at which the report is sent; 08:00 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The time zone, such as `Europe/Madrid`; the cluster's by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// `pdf` (the default), `csv` or `html`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// The language of the email and of a PDF or HTML report, such as `es`; English by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
    /// The user with whose permissions the report is generated; the caller by default. Required on the local socket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Whether the report is sent; true by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Lets a limited schedule send all of its owner's groups again. Review the report's items first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lift_limit: Option<bool>,
}
