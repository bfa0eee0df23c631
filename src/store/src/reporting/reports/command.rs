//! Commands that save and delete custom reports.

use super::{DEFAULT_PERIOD, Report, item_not_found, items, not_found, read, status_page};
use crate::db::command::{CommandScope, GroupTargets, top_group, writable_group};
use crate::db::group_limit::audit_entry;
use crate::db::named_object::{Audited, explain_duplicate, invalid, parse_name};
use crate::db::quota::Quota;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::reporting::dashboards::{Container, Editor, Widget, WidgetChange, has_new_content};
use crate::reporting::report_schedules::{is_scheduled, limit_to_editor};
use crate::reporting::widgets::SourceResolver;
use crate::reporting::widgets::audit::{HasWidgets, audit_change, audit_with_widgets};
use crate::{Applied, AuditAction, Command, StoreError};
use async_trait::async_trait;
use elpis_i18n::mark;
use elpis_monitor::setting::parse_line;
use sqlx::mysql::MySqlConnection;

const QUOTA: Quota = Quota::new(500, mark("reports"));
const MAX_NAME_CHARS: usize = 100;
const MAX_DESCRIPTION_CHARS: usize = 500;
const MAX_PERIOD_CHARS: usize = 40;

const REPORT: Container = Container {
    name: mark("report"),
    item: mark("item"),
    rearrange: mark("move"),
    not_found: item_not_found,
};

statements! {
    USAGE = "SELECT id_group, COUNT(*) FROM treport GROUP BY id_group";
    LOCK = "SELECT last_item FROM treport WHERE id_report=? FOR UPDATE";
    INSERT = "INSERT INTO treport (name, description, id_group, `period`, last_item) VALUES (?,'',?,?,0)";
    UPDATE = "UPDATE treport SET name=?, description=?, id_group=?, `period`=?, last_item=? WHERE id_report=?";
    DELETE = "DELETE FROM treport WHERE id_report=?";
}

impl Audited for Report {
    const KIND: &'static str = "report";

    fn identity(&self) -> (u32, &str) {
        (self.summary.id, &self.summary.name)
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        let order: Vec<String> = self.items.iter().map(|item| item.id.to_string()).collect();
        vec![
            ("name", self.summary.name.clone()),
            ("description", self.summary.description.clone()),
            ("group", self.summary.group.clone()),
            ("default period", self.summary.period.clone()),
            ("items", order.join(", ")),
        ]
    }
}

impl HasWidgets for Report {
    const ITEM: &'static str = REPORT.item;

    fn widgets(&self) -> &[Widget] {
        &self.items
    }
}

async fn read_one(c: &mut MySqlConnection, id: u32) -> Result<(Report, SourceResolver), TxAbort> {
    let (mut found, resolver) = Box::pin(read(c, &CommandScope::current().view, Some(id))).await?;
    Ok((found.pop().ok_or_else(|| not_found(&id.to_string()))?, resolver))
}

/// Locks a report that the caller may change. Also returns the ID of its newest item.
async fn lock(c: &mut MySqlConnection, id: u32) -> Result<(Report, SourceResolver, u32), TxAbort> {
    let last_item: Option<u32> = sqlx::query_scalar(LOCK).bind(id).fetch_optional(&mut *c).await?;
    let last_item = last_item.ok_or_else(|| not_found(&id.to_string()))?;
    let (report, resolver) = read_one(c, id).await?;
    CommandScope::current().require_write(report.summary.group_id.0)?;
    Ok((report, resolver, last_item))
}

/// Adds or changes a report, and returns its ID. A setting that is `None` keeps its value.
#[derive(Clone, Debug, Default)]
pub struct SaveReport {
    /// The report to change; `None` = add one.
    pub id: Option<u32>,
    /// The name, which a new report needs.
    pub name: Option<String>,
    /// The text below the title.
    pub description: Option<String>,
    /// The group's name. A new report defaults to the topmost group in which the caller may add one.
    pub group: Option<String>,
    /// The default period, which the caller has validated.
    pub period: Option<String>,
    /// The change to the items.
    pub items: Option<WidgetChange>,
}

impl SaveReport {
    fn group_name(&self) -> Option<&str> {
        self.group.as_deref().map(str::trim).filter(|name| !name.is_empty())
    }

    /// Inserts the report without items.
    async fn insert(&self, c: &mut MySqlConnection) -> Result<u32, TxAbort> {
        let name = parse_name("name", self.name.as_deref().unwrap_or_default(), MAX_NAME_CHARS)?;
        QUOTA.require_stored(c, USAGE, 1).await?;
        let group = match self.group_name() {
            Some(name) => writable_group(c, name).await?,
            None if CommandScope::current().is_limited() => top_group(c).await?.0,
            None => return Err(invalid("group", "choose the group whose users can open the report").into()),
        };
        let query = sqlx::query(INSERT).bind(&name).bind(group.0).bind(DEFAULT_PERIOD);
        let inserted =
            query.execute(&mut *c).await.map_err(|error| explain_duplicate(error, "name", &name))?;
        Ok(u32::try_from(inserted.last_insert_id()).unwrap_or(0))
    }

    /// Returns the report before and after the change.
    async fn update(&self, c: &mut MySqlConnection, id: u32) -> Result<(Report, Report), TxAbort> {
        let (before, resolver, last_id) = lock(c, id).await?;
        let old = &before.summary;
        let name = parse_name("name", self.name.as_ref().unwrap_or(&old.name), MAX_NAME_CHARS)?;
        let description =
            parse_line(self.description.as_ref().unwrap_or(&old.description), MAX_DESCRIPTION_CHARS)
                .map_err(|why| invalid("description", &why))?;
        let period = parse_line(self.period.as_ref().unwrap_or(&old.period), MAX_PERIOD_CHARS)
            .map_err(|why| invalid("period", &why))?;
        let group = match self.group_name().filter(|group| *group != old.group) {
            Some(group) => writable_group(c, group).await?,
            None => old.group_id,
        };
        let mut editor = Editor::new(&REPORT, &before.items, &resolver, last_id);
        if let Some(change) = &self.items {
            let mut changed = Box::pin(editor.apply_and_match(c, change)).await?;
            status_page::bind(c, &before.items, &mut changed).await?;
            items::replace(c, id, &changed).await?;
        }
        let query = sqlx::query(UPDATE).bind(&name).bind(description).bind(group.0).bind(period);
        let query = query.bind(editor.last_id).bind(id);
        query.execute(&mut *c).await.map_err(|error| explain_duplicate(error, "name", &name))?;
        let (after, _) = read_one(c, id).await?;
        Ok((before, after))
    }
}

#[async_trait]
impl Command for SaveReport {
    type Output = u32;
    const DESCRIPTION: &'static str = "saving a custom report";

    fn check(&self) -> Result<(), StoreError> {
        self.items.as_ref().map_or(Ok(()), |change| REPORT.check_length(change))
    }

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u32>, TxAbort> {
        let id = match self.id {
            Some(id) => id,
            None => Box::pin(self.insert(c)).await?,
        };
        let (before, after) = Box::pin(self.update(c, id)).await?;
        let mut record = match self.id {
            Some(_) => audit_change(&before, &after),
            None => Some(audit_with_widgets(&after, AuditAction::Added)),
        };
        if has_new_content(&before.items, &after.items)
            && Box::pin(limit_to_editor(c, &after.summary, now)).await?
            && let Some(record) = &mut record
        {
            record.changes.push(audit_entry("schedules"));
            record.summary = "the schedules of this report now send only the editor's groups, until their owners lift that limit".to_owned();
        }
        Ok(Applied { output: id, affected: record.into_iter().collect() })
    }
}

/// Deletes the report with this ID, unless it has items that are restricted for the caller.
#[derive(Clone, Copy, Debug)]
pub struct DeleteReport(pub u32);

#[async_trait]
impl Command for DeleteReport {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a custom report";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let (report, ..) = Box::pin(lock(c, self.0)).await?;
        if report.items.iter().any(|item| item.names.is_none()) {
            let text = "the report has items for groups that you cannot view; ask an administrator of those groups to delete it";
            return Err(StoreError::Conflict(text.to_owned()).into());
        }
        items::replace(c, self.0, &[]).await?;
        sqlx::query(DELETE).bind(self.0).execute(&mut *c).await?;
        Ok(Applied::single((), audit_with_widgets(&report, AuditAction::Deleted)))
    }
}

/// Deletes a report that a configuration file no longer declares, unless a schedule still sends it.
#[derive(Clone, Copy, Debug)]
pub struct PruneReport(pub u32);

#[async_trait]
impl Command for PruneReport {
    type Output = ();
    const DESCRIPTION: &'static str = DeleteReport::DESCRIPTION;

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let (report, ..) = Box::pin(lock(c, self.0)).await?;
        if is_scheduled(c, self.0).await? {
            let name = &report.summary.name;
            let text = format!("a schedule still sends the report {name:?}; delete that schedule first");
            return Err(StoreError::Conflict(text).into());
        }
        DeleteReport(self.0).apply(c, now).await
    }
}
