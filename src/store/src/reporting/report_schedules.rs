//! Reports that are sent by email (docs/reference/scheduled-reports.md).
//!
//! The worker adds one **run** for each period of a schedule ([`planning`]). A console claims it and stores the generated
//! email ([`generation`]), which the worker sends ([`delivery`]).
//!
//! ```text
//! pending ⇄ generating → queued ⇄ sending → sent | incomplete | failed
//! ```

pub mod calendar;
mod commands;
pub mod delivery;
pub mod generation;
mod language;
mod limit;
pub mod planning;
mod read;
mod report_name;
mod settings;

pub(crate) use commands::resume;
pub use commands::{DeleteSchedule, SaveSchedule, SendNow};
pub(crate) use limit::{is_scheduled, limit_to_editor};
pub use read::{Requester, Run, ScheduleStatus, not_found};
pub use report_name::portable_report_name;

use crate::DbRole::{Console, Worker};
use crate::db::clock::Rewind;
use crate::db::entity::Entity;
use crate::db::statements::by_role;
use calendar::Recurrence;
use jiff::civil::Date;

/// The name of the worker's job.
pub const REPORTS_JOB: &str = "reports";
/// A run that has not ended after this many seconds is overdue.
pub const OVERDUE_AFTER_S: i64 = 1800;
/// The file formats of a report.
pub const FORMATS: [&str; 3] = ["pdf", "csv", "html"];

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("treport_schedule", &[(Worker, "SU"), (Console, "SIUD")]),
        ("treport_run", &[(Worker, "SIUD"), (Console, "SIUD")]),
        ("treport_email", &[(Worker, "SD"), (Console, "SI")]),
    ],
    statements: by_role! {
        Worker: planning::STATEMENTS, delivery::STATEMENTS, language::STATEMENTS;
        Console: read::STATEMENTS, commands::STATEMENTS, generation::STATEMENTS, planning::IS_IN_USE,
            limit::STATEMENTS, language::STATEMENTS;
    },
    expiry: &[("treport_run", planning::DELETE_OLD_RUNS, planning::RUN_RETENTION_DAYS)],
    rewinds: &[
        // Without its key, a premature run does not replace the real one of its period.
        Rewind::Records(
            Worker,
            "UPDATE treport_run SET period_key=NULL, created=?, due=? WHERE created>?+86400",
        ),
        Rewind::Records(
            Worker,
            "UPDATE treport_schedule SET next_run=? \
             WHERE next_run>?+86400*CASE frequency WHEN 'daily' THEN 2 WHEN 'weekly' THEN 8 ELSE 35 END",
        ),
    ],
    ..Entity::EMPTY
};

/// The SQL list of the states of a run that has not ended.
macro_rules! unfinished {
    () => {
        "('pending','generating','queued','sending')"
    };
}
use unfinished;

/// Selects the columns of [`Schedule`] from `treport_schedule s`, followed by the rest of the statement.
macro_rules! select_schedules {
    ($($rest:expr),*) => {
        concat!(
            "SELECT s.id_schedule, s.name, s.id_user, s.registered, s.report, s.format, s.recipients, s.frequency, s.day, \
             s.time_of_day, s.timezone, s.enabled, s.next_period_end, s.next_run, s.skip_until, s.cluster",
            $($rest),*
        )
    };
}
use select_schedules;

/// A report that is sent by email at regular times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The schedule's ID.
    pub id: u32,
    /// The name, which no other schedule of the owner has.
    pub name: String,
    /// The user with whose permissions the report is generated.
    pub owner: String,
    /// When that user was added. A later user of the same name is not the owner.
    owner_registered: i64,
    /// The ID of a saved report, or the key of a built-in one.
    pub report: String,
    /// One of [`FORMATS`].
    pub format: String,
    /// The code of the language of the report and its email; empty = English.
    pub language: String,
    /// The email addresses.
    pub recipients: Vec<String>,
    /// When the report is sent.
    pub recurrence: Recurrence,
    /// Whether it is sent at those times.
    pub is_enabled: bool,
    /// The day after the first period that has no run yet.
    next_period_end: Date,
    /// When that period is due, in Unix seconds.
    pub next_run: i64,
    /// Periods that were due until this time are skipped.
    skip_until: i64,
    /// The UUID of the cluster that sends the report. In a restored copy of that cluster, the schedule is paused.
    pub cluster: String,
}

impl Schedule {
    /// Decodes a row of [`select_schedules`], which lacks the [`language`].
    fn from_row(row: &sqlx::mysql::MySqlRow) -> Result<Schedule, sqlx::Error> {
        use sqlx::Row;
        let frequency = calendar::Frequency::parse(row.try_get("frequency")?);
        let next_period_end = row.try_get::<&str, _>("next_period_end")?.parse::<Date>();
        Ok(Schedule {
            id: row.try_get("id_schedule")?,
            name: row.try_get("name")?,
            owner: row.try_get("id_user")?,
            owner_registered: row.try_get("registered")?,
            report: row.try_get("report")?,
            format: row.try_get("format")?,
            language: String::new(),
            recipients: split_addresses(row.try_get("recipients")?),
            recurrence: Recurrence {
                frequency: frequency.map_err(|why| sqlx::Error::Decode(why.into()))?,
                day: row.try_get("day")?,
                time_of_day: row.try_get("time_of_day")?,
                timezone: row.try_get("timezone")?,
            },
            is_enabled: row.try_get("enabled")?,
            next_period_end: next_period_end.map_err(|error| sqlx::Error::Decode(error.into()))?,
            next_run: row.try_get("next_run")?,
            skip_until: row.try_get("skip_until")?,
            cluster: row.try_get("cluster")?,
        })
    }
}

fn split_addresses(list: &str) -> Vec<String> {
    list.split(',').filter(|address| !address.is_empty()).map(str::to_owned).collect()
}

/// Shortens a text to fit the columns `result` and `warning`.
fn fit_column(text: &str) -> String {
    elpis_monitor::format::ellipsize(text, 990)
}
