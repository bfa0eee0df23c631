//! Custom reports: ordered lists of items with a default period. An item is a [`Widget`] whose size has no meaning. The
//! store checks its [source](crate::reporting::widgets); the console defines and validates its other options.

mod command;
mod inventory;
pub(super) mod items;
mod status_page;

pub use crate::monitoring::notifications::period::PeriodNotifications;
pub use command::{DeleteReport, PruneReport, SaveReport};
pub use inventory::InventoryLines;

use crate::DbRole::Console;
use crate::admin::history::query_history;
use crate::db::entity::{Entity, names_in_group};
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope, scoped_reads, ungrouped_reads};
use crate::db::statements::{by_role, statements};
use crate::reporting::dashboards::Widget;
use crate::reporting::widgets::SourceResolver;
use crate::{Scope, ScopedStore, Store, StoreError, boxed};
use elpis_monitor::{AgentId, GroupId};
use sqlx::mysql::MySqlConnection;

/// The period of a report that is saved without one.
pub const DEFAULT_PERIOD: &str = "30d";
/// The width and height of every item.
pub const ITEM_SIZE: (u32, u32) = (12, 2);
/// Runs in the history database.
const ARCHIVED_EVENT_RETENTION: &str = "SELECT value FROM tconfig WHERE token='event_purge'";

statements! {
    SUMMARIES = concat!("SELECT r.id_report, r.name, r.description, r.id_group, g.name, r.`period`, \
        (SELECT COUNT(*) FROM treport_content i WHERE i.id_report=r.id_report) \
        FROM treport r LEFT JOIN tgroup g ON g.id_group=r.id_group WHERE (? IS NULL OR r.id_report=?) AND ",
        in_scope!("r.id_group"), " ORDER BY r.name, g.name");
    NAMES_IN_GROUP = "SELECT CONCAT('report ', name) FROM treport WHERE id_group=? LIMIT 20";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("treport", &[(Console, "SIUD")]),
        ("treport_content", &[(Console, "SID")]),
        ("treport_content_sla_combined", &[(Console, "SID")]),
    ],
    statements: by_role! {
        Console: STATEMENTS, command::STATEMENTS, inventory::STATEMENTS, items::STATEMENTS, status_page::STATEMENTS,
            crate::monitoring::notifications::period::STATEMENTS;
    },
    group_references: Some(|c, group| names_in_group(c, NAMES_IN_GROUP, group)),
    ..Entity::EMPTY
};

/// A report without its items.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportSummary {
    /// The report's ID.
    pub id: u32,
    /// The name, which no other report in the group has.
    pub name: String,
    /// The text below the title.
    pub description: String,
    /// The group that the report belongs to.
    pub group_id: GroupId,
    /// The group's name, or `id:ID` if an older version has deleted the group.
    pub group: String,
    /// The default period, such as `7d` or `last-month`.
    pub period: String,
    /// The number of items.
    pub item_count: usize,
}

/// A report, as read for one caller.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// Its name and settings.
    pub summary: ReportSummary,
    /// The items, in order.
    pub items: Vec<Widget>,
}

/// Returns the error for an ID or name that no visible report has.
pub fn not_found(key: &str) -> StoreError {
    StoreError::NotFound(format!("report {key}; `elpis report list` lists all reports"))
}

/// Returns the error for an ID that no item of a report has.
pub fn item_not_found(id: &str) -> StoreError {
    StoreError::NotFound(format!("item {id} in this report; `elpis report show` lists its items"))
}

pub(crate) async fn read_summaries(
    c: &mut MySqlConnection,
    scope: &Scope,
    id: Option<u32>,
) -> Result<Vec<ReportSummary>, sqlx::Error> {
    type Row = (u32, String, String, u32, Option<String>, String, i64);
    let rows: Vec<Row> = sqlx::query_as(SUMMARIES).bind(id).bind(id).bind_scope(scope).fetch_all(c).await?;
    let summary = |(id, name, description, group_id, group, period, count): Row| ReportSummary {
        id,
        name,
        description,
        group_id: GroupId(group_id),
        group: group.unwrap_or_else(|| format!("id:{group_id}")),
        period,
        item_count: usize::try_from(count).unwrap_or(0),
    };
    Ok(rows.into_iter().map(summary).collect())
}

/// Reads all reports in `scope`, or only the one with this ID, without the names of their sources.
pub(super) async fn read_stored(
    c: &mut MySqlConnection,
    scope: &Scope,
    id: Option<u32>,
) -> Result<Vec<Report>, sqlx::Error> {
    let summaries = read_summaries(c, scope, id).await?;
    let mut items = items::read(c, scope, id).await?;
    let report =
        |summary: ReportSummary| Report { items: items.remove(&summary.id).unwrap_or_default(), summary };
    let mut reports: Vec<Report> = summaries.into_iter().map(report).collect();
    status_page::mark_orphans(c, &mut reports).await?;
    Ok(reports)
}

/// Like [`read_stored`], with the names of the sources and their resolver.
async fn read(
    c: &mut MySqlConnection,
    scope: &Scope,
    id: Option<u32>,
) -> Result<(Vec<Report>, SourceResolver), sqlx::Error> {
    let mut reports = read_stored(c, scope, id).await?;
    let resolver = SourceResolver::read(c, scope).await?;
    for item in reports.iter_mut().flat_map(|report| &mut report.items) {
        item.names = resolver.describe(&item.source);
    }
    Ok((reports, resolver))
}

impl Store {
    /// Lists the custom reports by name. The list is empty until their table exists.
    #[boxed]
    pub async fn report_summaries(&self) -> Result<Vec<ReportSummary>, StoreError> {
        read!(self, "listing the custom reports", |c| Ok(read_summaries(c, self.scope(), None).await?))
    }

    /// Returns all custom reports with their items, or only the one with this ID.
    #[boxed]
    pub async fn custom_reports(&self, id: Option<u32>) -> Result<Vec<Report>, StoreError> {
        read!(self, "reading custom reports", |c| Ok(read(c, self.scope(), id).await?.0))
    }

    /// Returns the number of days for which events are retained; 0 = forever. While events are archived, that is the history
    /// database's retention or, if it is unreachable, the age at which they are archived.
    #[boxed]
    pub async fn event_retention_days(&self) -> Result<u32, StoreError> {
        let history = self.history_settings().await?;
        if !history.is_configured() || !history.enabled || history.event_days == 0 {
            return Ok(self.retention().await?.events);
        }
        let boundary = self.event_boundary().await?;
        let stored = query_history!(self, &boundary, |c| {
            Ok(sqlx::query_scalar::<_, String>(ARCHIVED_EVENT_RETENTION).fetch_optional(&mut *c).await?)
        });
        // As for the archiver, a missing or invalid value means forever.
        Ok(stored
            .map_or(history.event_days, |days| days.and_then(|days| days.trim().parse().ok()).unwrap_or(0)))
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        custom_reports(id: Option<u32>) -> Result<Vec<Report>, StoreError>;
        inventory_lines(agents: &[AgentId], section: &str, limit: usize) -> Result<InventoryLines, StoreError>;
        period_notifications(agents: Option<&[AgentId]>, span: (i64, i64), limit: u32) -> Result<PeriodNotifications, StoreError>;
        report_summaries() -> Result<Vec<ReportSummary>, StoreError>;
    }

    ungrouped_reads! {
        Store, |store| store;
        event_retention_days() -> Result<u32, StoreError>;
    }
}
