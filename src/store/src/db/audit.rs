//! The audit log. Its table was added in schema 4. During a rolling update, a newer version may run against a
//! database without the table; changes are then recorded only in the process log.

pub(crate) mod arguments;
pub(crate) mod erase;
pub(crate) mod values;

use crate::db::bulk::truncate;
use crate::db::columns::Reader;
use crate::db::command::{AuditAction, AuditChange};
use crate::db::error::{DUPLICATE, number};
use crate::db::like::contains_pattern;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{CommitError, Scope, Store, StoreError, Writer, boxed};
use arguments::quoting;
use elpis_monitor::setting::compat::current_name;
use sqlx::mysql::{MySql, MySqlArguments, MySqlConnection, MySqlRow};
use sqlx::query::Query;

/// Maximum size of an entry's detail, in bytes.
const MAX_DETAIL_BYTES: usize = 4 << 20;
/// Maximum number of rows that one query returns.
const MAX_ROWS: u32 = 10_000;

/// The conditions of an [`AuditFilter`]. Entries from the cluster's log have the user as `NAME (INTERFACE from ADDRESS)`,
/// and those of an API token as `NAME (token TOKEN)`.
macro_rules! matching {
    () => {
        "FROM taudit WHERE id_audit<? AND (?='' OR id_user=? OR (means IN ('cluster', 'api-token') AND SUBSTRING_INDEX(id_user, ' (', 1)=?)) \
         AND (?='' OR operation=?) AND (?='' OR summary LIKE ? OR operation LIKE ? OR address=?) AND refused>=? \
         AND utimestamp BETWEEN ? AND ? AND (?='' OR detail LIKE ? OR detail LIKE ?) AND FIND_IN_SET(id_audit, ?)=0"
    };
}

statements! {
    INSERT = "INSERT INTO taudit (order_key, utimestamp, id_user, means, address, node, operation, refused, objects, \
        summary, detail) VALUES (?,?,?,?,?,?,?,?,?,?,?)";
    LIST = concat!("SELECT id_audit, utimestamp, id_user, means, address, node, operation, refused, objects, summary ",
        matching!(), " ORDER BY id_audit DESC LIMIT ? OFFSET ?");
    LIST_QUOTING = concat!("SELECT id_audit, utimestamp, id_user, means, address, node, operation, refused, objects, summary ",
        matching!(), " AND ", quoting!(), " ORDER BY id_audit DESC LIMIT ?");
    COUNT = concat!("SELECT COUNT(*) ", matching!());
    DETAILS = "SELECT detail FROM taudit WHERE id_audit=?";
    ID_BY_KEY = "SELECT id_audit FROM taudit WHERE order_key=?";
}

/// The origin of a command: the user, the interface and the client address.
#[derive(Clone, Debug)]
pub struct AuditContext {
    /// The name of the user.
    pub user: String,
    /// The interface that was used: `page`, `api` or `command`.
    pub source: &'static str,
    /// The client address; empty = this machine.
    pub address: String,
    /// The name of the operation, such as `module set`.
    pub operation: String,
    /// A random idempotency key. A retry of the same command has the same key.
    pub key: [u8; 16],
}

/// An audit log entry.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct AuditRow {
    /// The entry's id.
    pub id: u64,
    /// The time of the operation, in Unix seconds.
    pub timestamp: i64,
    /// The name of the user.
    pub user: String,
    /// The interface that was used: `page`, `api`, `command` or `cluster`.
    #[serde(rename = "means")]
    pub source: String,
    /// The client address; empty = the node itself.
    pub address: String,
    /// The node whose console handled the request.
    pub node: String,
    /// The name of the operation.
    pub operation: String,
    /// Whether the operation was rejected.
    pub refused: bool,
    /// The number of affected objects.
    pub objects: u32,
    /// A human-readable summary of the result.
    pub summary: String,
}

/// A filter for audit log entries.
#[derive(Clone, Debug, Default)]
pub struct AuditFilter {
    /// Only entries of this user; empty = all users.
    pub user: String,
    /// Only entries of this operation; empty = all operations.
    pub operation: String,
    /// Only entries older than the one with this id.
    pub before: Option<u64>,
    /// The maximum number of entries.
    pub limit: u32,
    /// The number of entries to skip.
    pub offset: u32,
    /// A substring of the operation or the summary, or the whole client address; empty = any.
    pub search: String,
    /// Only entries of rejected requests.
    pub only_rejected: bool,
    /// Only entries that affected the object with this name, or an object of the agent with this name; empty = any.
    pub object: String,
    /// Only entries at or after this time, in Unix seconds.
    pub from: Option<i64>,
    /// Only entries at or before this time, in Unix seconds.
    pub to: Option<i64>,
}

impl AuditFilter {
    /// Returns the IDs of the entries that the search finds only by a masked secret, separated by commas. Listing or counting
    /// them would confirm a guess of the secret.
    async fn found_by_secret(&self, c: &mut MySqlConnection, editable: &Scope) -> Result<String, StoreError> {
        if self.search.is_empty() {
            return Ok(String::new());
        }
        let rows = self.bind(LIST_QUOTING, String::new()).bind(MAX_ROWS).fetch_all(&mut *c).await?;
        let rows = rows.iter().map(parse_row).collect::<Result<Vec<_>, _>>()?;
        let (masked, search) =
            (arguments::masked_summaries(c, &rows, editable).await?, self.search.to_lowercase());
        let is_shown = |row: &AuditRow, summary: &str| {
            summary.to_lowercase().contains(&search)
                || row.operation.contains(&search)
                || row.address == search
        };
        let hidden = rows.iter().filter(|row| masked.get(&row.id).is_some_and(|text| !is_shown(row, text)));
        Ok(hidden.map(|row| row.id.to_string()).collect::<Vec<_>>().join(","))
    }

    /// Binds the parameters of `matching!`. `excluded` lists the IDs of entries to leave out.
    fn bind(&self, sql: &'static str, excluded: String) -> Query<'_, MySql, MySqlArguments> {
        let like = contains_pattern(&self.search);
        let query = sqlx::query(sql).bind(self.before.unwrap_or(u64::MAX));
        let query = query.bind(&self.user).bind(&self.user).bind(&self.user);
        let query = query
            .bind(&self.operation)
            .bind(&self.operation)
            .bind(&self.search)
            .bind(like.clone())
            .bind(like)
            .bind(&self.search)
            .bind(self.only_rejected);
        let query = query.bind(self.from.unwrap_or(i64::MIN)).bind(self.to.unwrap_or(i64::MAX));
        // Quotes within a JSON string are escaped, so no value can imitate these members.
        let member = |key: &str| {
            contains_pattern(&format!("\"{key}\":{}", serde_json::Value::from(self.object.as_str())))
        };
        query.bind(&self.object).bind(member("name")).bind(member("of")).bind(excluded)
    }
}

fn parse_row(row: &MySqlRow) -> Result<AuditRow, StoreError> {
    let mut r = Reader::new(row);
    Ok(AuditRow {
        id: r.take()?,
        timestamp: r.take()?,
        user: r.take()?,
        source: r.take()?,
        address: r.take()?,
        node: r.take()?,
        operation: r.take()?,
        refused: r.flag()?,
        objects: r.take()?,
        summary: r.take()?,
    })
}

/// Returns the term for a stored object kind.
fn kind_label(kind: &str) -> &str {
    if kind == "way" { "channel" } else { kind }
}

/// Summarizes the affected objects, for example `module disk / of web-1 changed: critical "none" → "90.."` or
/// `24 modules changed: interval`.
pub(crate) fn summary(affected: &[AuditChange]) -> String {
    let verb = |affected: &AuditChange| match affected.action {
        AuditAction::Added => "added",
        AuditAction::Changed => "changed",
        AuditAction::Deleted => "deleted",
        AuditAction::Run => "triggered",
    };
    match affected {
        [] => String::new(),
        [one] => {
            let agent_suffix =
                if one.agent_name.is_empty() { String::new() } else { format!(" of {}", one.agent_name) };
            let change = |(name, before, after): &(String, String, String)| match (&**before, &**after) {
                ("", "") => current_name(name).to_owned(),
                _ => format!("{} {:?} → {:?}", current_name(name), truncate(before, 80), truncate(after, 80)),
            };
            let changes: Vec<String> = one.changes.iter().map(change).collect();
            let changes =
                if changes.is_empty() { String::new() } else { format!(": {}", changes.join(", ")) };
            format!("{} {}{agent_suffix} {}{changes}", kind_label(&one.kind), one.name, verb(one))
        }
        [first, ..] => {
            let same = affected.iter().all(|one| one.kind == first.kind);
            let kind = if same { kind_label(&first.kind) } else { "object" };
            let mut names: Vec<&str> =
                affected.iter().flat_map(|one| &one.changes).map(|change| current_name(&change.0)).collect();
            names.sort_unstable();
            names.dedup();
            let names = if names.is_empty() { String::new() } else { format!(": {}", names.join(", ")) };
            format!("{} {kind}s {}{names}", affected.len(), verb(first))
        }
    }
}

/// Inserts the entry for a command that is being executed and returns its id.
pub(crate) async fn record(
    c: &mut MySqlConnection,
    w: &Writer,
    context: &AuditContext,
    affected: &[AuditChange],
    now: i64,
) -> Result<u64, TxAbort> {
    let mut affected = affected.to_vec();
    values::add_to_created(c, &mut affected).await?;
    let (count, summary) = (affected.len(), summary(&affected));
    let (detail, omission) = encode_detail(affected);
    Ok(write(c, w, context, (count, &(summary + omission), &detail), false, now).await?)
}

/// Encodes the affected objects within the size limit. Also returns a remark for the summary if something is omitted.
fn encode_detail(mut affected: Vec<AuditChange>) -> (String, &'static str) {
    let encode = |affected: &[AuditChange]| {
        serde_json::to_string(affected).ok().filter(|detail| detail.len() <= MAX_DETAIL_BYTES)
    };
    if let Some(detail) = encode(&affected) {
        return (detail, "");
    }
    affected.iter_mut().for_each(|change| change.values.clear());
    match encode(&affected) {
        Some(detail) => (detail, " (too many to record the settings of each)"),
        None => (String::new(), " (too many to record individually)"),
    }
}

/// Returns whether a command with this idempotency key is already committed.
pub(crate) async fn is_recorded(
    c: &mut MySqlConnection,
    context: &AuditContext,
) -> Result<bool, sqlx::Error> {
    let found: Option<u64> =
        sqlx::query_scalar(ID_BY_KEY).bind(context.key.as_slice()).fetch_optional(&mut *c).await?;
    Ok(found.is_some())
}

async fn write(
    c: &mut MySqlConnection,
    w: &Writer,
    context: &AuditContext,
    (objects, summary, detail): (usize, &str, &str),
    refused: bool,
    now: i64,
) -> Result<u64, sqlx::Error> {
    let query = sqlx::query(INSERT)
        .bind(context.key.as_slice())
        .bind(now)
        .bind(truncate(&context.user, 150))
        .bind(context.source);
    let query = query
        .bind(truncate(&context.address, 64))
        .bind(truncate(w.node(), 100))
        .bind(truncate(&context.operation, 100));
    let query = query.bind(u8::from(refused)).bind(u32::try_from(objects).unwrap_or(u32::MAX));
    match query.bind(truncate(summary, 16_000)).bind(detail).execute(&mut *c).await {
        Ok(written) => Ok(written.last_insert_id()),
        // An earlier attempt was committed. `ON DUPLICATE KEY` would need the privilege to update the log.
        Err(error) if number(&error) == Some(DUPLICATE) => {
            sqlx::query_scalar(ID_BY_KEY).bind(context.key.as_slice()).fetch_one(c).await
        }
        Err(error) => Err(error),
    }
}

impl Store {
    /// Records a command that was rejected.
    #[boxed]
    pub async fn record_rejection(
        &self,
        w: &Writer,
        context: &AuditContext,
        why: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(crate::db::transaction::fenced!(self, w, "recording a rejected operation", |c| {
            write(c, w, context, (0, why, ""), true, now).await?;
            Ok(())
        })?)
    }

    /// Records an operation that was executed outside the database, such as a cluster action.
    #[boxed]
    pub async fn record_operation(
        &self,
        w: &Writer,
        context: &AuditContext,
        description: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(crate::db::transaction::fenced!(self, w, "recording an operation", |c| {
            write(c, w, context, (1, description, ""), false, now).await?;
            Ok(())
        })?)
    }

    /// Returns audit log entries, newest first.
    #[boxed]
    pub async fn audit(&self, f: &AuditFilter) -> Result<Vec<AuditRow>, StoreError> {
        read!(self, "reading the audit log", |c| {
            let excluded = Box::pin(f.found_by_secret(c, self.editable())).await?;
            let query = f.bind(LIST, excluded).bind(f.limit.clamp(1, MAX_ROWS)).bind(f.offset);
            let rows = query.fetch_all(&mut *c).await?;
            let mut rows = rows.iter().map(parse_row).collect::<Result<Vec<_>, _>>()?;
            let mut masked = arguments::masked_summaries(c, &rows, self.editable()).await?;
            for row in &mut rows {
                if let Some(summary) = masked.remove(&row.id) {
                    row.summary = summary;
                }
            }
            Ok(rows)
        })
    }

    /// Returns the number of audit log entries that match, regardless of the limit and the offset.
    #[boxed]
    pub async fn audit_count(&self, f: &AuditFilter) -> Result<u64, StoreError> {
        read!(self, "counting audit log entries", |c| {
            let excluded = Box::pin(f.found_by_secret(c, self.editable())).await?;
            let row = f.bind(COUNT, excluded).fetch_one(&mut *c).await?;
            let count = Reader::new(&row).take::<i64>()?;
            Ok(count.unsigned_abs())
        })
    }

    /// Returns the objects that the command of this entry affected, with their changes.
    #[boxed]
    pub async fn audit_detail(&self, id: u64) -> Result<Vec<AuditChange>, StoreError> {
        read!(self, "reading the audit log", |c| {
            let mut affected = detail(c, id, self.editable()).await?;
            arguments::mask_names(&mut affected);
            Ok(affected)
        })
    }
}

pub(crate) async fn detail(
    c: &mut MySqlConnection,
    id: u64,
    editable: &Scope,
) -> Result<Vec<AuditChange>, StoreError> {
    let detail: Option<String> = sqlx::query_scalar(DETAILS).bind(id).fetch_optional(&mut *c).await?;
    let detail = detail.ok_or_else(|| StoreError::NotFound(format!("audit log entry {id}")))?;
    let mut affected: Vec<AuditChange> = crate::db::json::parse_or_log(&detail, "taudit.detail", id);
    let objects: Vec<&AuditChange> = affected.iter().collect();
    let plugins = arguments::Plugins::read(c, &objects).await?;
    arguments::mask_settings(&mut affected, &plugins, editable);
    Ok(affected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_detail_loses_the_settings_first_and_says_so() {
        let large = "x".repeat(MAX_DETAIL_BYTES);
        let added = |name: &str| AuditChange::new(AuditAction::Added, "module", 1, name);
        let (detail, remark) =
            encode_detail(vec![added("cpu").with_values(vec![("description".into(), large.clone())])]);
        assert!(detail.contains("cpu") && remark.contains("settings"), "{remark}");
        assert_eq!(encode_detail(vec![added(&large)]), (String::new(), " (too many to record individually)"));
    }

    #[test]
    fn summary_names_single_object_and_counts_multiple() {
        let change = |name: &str, before: &str, after: &str| (name.into(), before.into(), after.into());
        let one = AuditChange {
            kind: "module".into(),
            id: 5,
            name: "disk /".into(),
            agent_name: "web-1".into(),
            action: AuditAction::Changed,
            changes: vec![change("critical", "none", "90.."), change("community", "", "")],
            overrides: Vec::new(),
            values: Vec::new(),
            summary: String::new(),
        };
        assert_eq!(
            summary(std::slice::from_ref(&one)),
            "module disk / of web-1 changed: critical \"none\" → \"90..\", community"
        );
        assert_eq!(summary(&[one.clone(), one]), "2 modules changed: community, critical");
    }
}
