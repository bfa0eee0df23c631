//! Keeps the editors of a report from sending other groups' data through a schedule that somebody else owns.

use crate::Scope;
use crate::admin::access::access_of_users;
use crate::db::command::{CommandScope, json_ids};
use crate::db::events;
use crate::db::group_limit::{GroupLimit, group_tree, narrow_rows, set_limits};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::reporting::reports::ReportSummary;
use elpis_access::Permission;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

statements! {
    LOCK_OF_REPORT = "SELECT id_schedule FROM treport_schedule WHERE report=? ORDER BY id_schedule FOR UPDATE";
    LIMITS_OF_REPORT = "SELECT id_schedule, group_limit FROM treport_schedule WHERE report=?";
    LIMITS = "SELECT id_schedule, id_user, group_limit FROM treport_schedule WHERE group_limit IS NOT NULL";
    SET_LIMITS = set_limits!("treport_schedule", "id_schedule");
    LIFT = "UPDATE treport_schedule SET group_limit=NULL WHERE id_schedule=? AND group_limit IS NOT NULL";
    /// A console that has read the previous limit may yet read the changed report.
    RESTART_RUNS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN treport_run r \
        ON r.id_schedule=v.id SET r.state='pending', r.due=? WHERE r.state IN ('pending','generating')";
}

/// The groups of each schedule that has a limit, by its ID.
#[derive(Default)]
pub(super) struct Limits(HashMap<u32, Groups>);

struct Groups {
    allowed: Scope,
    is_narrower_than_owner: bool,
}

impl Limits {
    pub(super) async fn read(c: &mut MySqlConnection) -> Result<Limits, sqlx::Error> {
        let rows: Vec<(u32, String, String)> = sqlx::query_as(LIMITS).fetch_all(&mut *c).await?;
        if rows.is_empty() {
            return Ok(Limits::default());
        }
        let names: Vec<&str> = rows.iter().map(|(_, owner, _)| owner.as_str()).collect();
        let (owners, tree) = (access_of_users(c, &names).await?, group_tree(c).await?);
        let groups = |(id, owner, limit): &(u32, String, String)| {
            let view = owners.get(owner).map_or_else(|| Scope::of([]), |one| one.scope(Permission::View));
            let allowed = GroupLimit::parse(Some(limit)).apply(&view, &tree);
            (*id, Groups { is_narrower_than_owner: allowed != view, allowed })
        };
        Ok(Limits(rows.iter().map(groups).collect()))
    }

    /// Returns the groups outside which a schedule sends nothing.
    pub(super) fn scope(&self, schedule: u32) -> Scope {
        self.0.get(&schedule).map_or(Scope::All, |groups| groups.allowed.clone())
    }

    /// Returns whether a schedule sends fewer groups than its owner may view.
    pub(super) fn is_limited(&self, schedule: u32) -> bool {
        self.0.get(&schedule).is_some_and(|groups| groups.is_narrower_than_owner)
    }
}

/// Returns whether any user's schedule sends a report.
pub(crate) async fn is_scheduled(c: &mut MySqlConnection, report: u32) -> Result<bool, sqlx::Error> {
    Ok(!sqlx::query(LOCK_OF_REPORT).bind(report.to_string()).fetch_all(c).await?.is_empty())
}

/// Limits the schedules of a report to the groups that the caller may view. Returns whether any of them has lost groups
/// of its owner, which an event then reports.
pub(crate) async fn limit_to_editor(
    c: &mut MySqlConnection,
    report: &ReportSummary,
    now: i64,
) -> Result<bool, TxAbort> {
    let key = report.id.to_string();
    if CommandScope::current().view.is_all()
        || sqlx::query(LOCK_OF_REPORT).bind(&key).fetch_all(&mut *c).await?.is_empty()
    {
        return Ok(false);
    }
    let rows = sqlx::query_as(LIMITS_OF_REPORT).bind(&key).fetch_all(&mut *c).await?;
    let narrowed = narrow_rows(c, SET_LIMITS, &rows).await?;
    if narrowed.is_empty() {
        return Ok(false);
    }
    sqlx::query(RESTART_RUNS).bind(json_ids(narrowed.iter().copied())).bind(now).execute(&mut *c).await?;
    let limits = Limits::read(c).await?;
    let event = |id: u32| {
        let text = format!(
            "Report schedule {id} now sends only the groups of a user who changed the report {}. Its owner can review \
             the report and lift the limit",
            report.name
        );
        events::warning(report.group_id, text, now)
    };
    let warnings: Vec<_> = narrowed.into_iter().filter(|id| limits.is_limited(*id)).map(event).collect();
    events::insert(c, &warnings).await?;
    Ok(!warnings.is_empty())
}

/// Removes the limit of a schedule, and returns whether it had one.
pub(super) async fn lift(c: &mut MySqlConnection, schedule: u32) -> Result<bool, sqlx::Error> {
    Ok(sqlx::query(LIFT).bind(schedule).execute(c).await?.rows_affected() > 0)
}
