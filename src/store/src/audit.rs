//! The audit log. Its table was added in schema 4. During a rolling update, a newer version may run against a
//! database without the table; changes are then recorded only in the process log.

use crate::agent_info::is_older;
use crate::bulk::cut;
use crate::columns::Reader;
use crate::command::{Act, Touched};
use crate::pool::run;
use crate::statements::statements;
use crate::{CommitError, Store, StoreError, Writer};
use sqlx::mysql::MySqlConnection;

/// Maximum size of an entry's detail, in bytes. A larger detail is omitted.
const DETAIL: usize = 4 << 20;
/// Maximum number of rows that one query returns.
const MOST: u32 = 1_000;

statements! {
    INSERT = "INSERT INTO taudit (order_key, utimestamp, id_user, means, address, node, operation, refused, objects, \
        summary, detail) VALUES (?,?,?,?,?,?,?,?,?,?,?) ON DUPLICATE KEY UPDATE id_audit=LAST_INSERT_ID(id_audit)";
    LIST = "SELECT id_audit, utimestamp, id_user, means, address, node, operation, refused, objects, summary \
        FROM taudit WHERE id_audit<? AND (?='' OR id_user=?) AND (?='' OR operation=?) ORDER BY id_audit DESC LIMIT ?";
    DETAILS = "SELECT detail FROM taudit WHERE id_audit=?";
    IS_THERE = "SELECT 1 FROM taudit WHERE order_key=?";
}

/// The origin of a command: the user, the interface and the client address.
#[derive(Clone, Debug)]
pub struct By {
    /// The name of the user.
    pub user: String,
    /// The interface that was used: `page`, `api` or `command`.
    pub means: &'static str,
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
    pub means: String,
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
}

/// Summarizes the affected objects, for example `module disk / of web-1 changed: critical "none" → "90.."` or
/// `24 modules changed: interval`.
pub(crate) fn summary(touched: &[Touched]) -> String {
    let act = |touched: &Touched| match touched.act {
        Act::Added => "added",
        Act::Changed => "changed",
        Act::Deleted => "deleted",
        Act::Run => "triggered",
    };
    match touched {
        [] => String::new(),
        [one] => {
            let of = if one.of.is_empty() { String::new() } else { format!(" of {}", one.of) };
            let change = |(name, before, after): &(String, String, String)| match (&**before, &**after) {
                ("", "") => name.clone(),
                _ => format!("{name} {:?} → {:?}", cut(before, 80), cut(after, 80)),
            };
            let changes: Vec<String> = one.changes.iter().map(change).collect();
            let changes =
                if changes.is_empty() { String::new() } else { format!(": {}", changes.join(", ")) };
            format!("{} {}{of} {}{changes}", one.kind, one.name, act(one))
        }
        [first, ..] => {
            let same = touched.iter().all(|one| one.kind == first.kind);
            let kind = if same { first.kind.as_str() } else { "object" };
            let mut names: Vec<&str> =
                touched.iter().flat_map(|one| &one.changes).map(|change| change.0.as_str()).collect();
            names.sort_unstable();
            names.dedup();
            let names = if names.is_empty() { String::new() } else { format!(": {}", names.join(", ")) };
            format!("{} {kind}s {}{names}", touched.len(), act(first))
        }
    }
}

/// Inserts the entry for a command that is being executed and returns its id, or `None` if the table does not
/// exist yet.
pub(crate) async fn done(
    c: &mut MySqlConnection,
    w: &Writer,
    by: &By,
    touched: &[Touched],
    now: i64,
) -> Result<Option<u64>, sqlx::Error> {
    let detail = serde_json::to_string(touched).ok().filter(|detail| detail.len() <= DETAIL);
    write(c, w, by, (touched.len(), &summary(touched), &detail.unwrap_or_default()), false, now).await
}

/// Returns whether a command with this idempotency key is already committed.
pub(crate) async fn is_there(c: &mut MySqlConnection, by: &By) -> Result<bool, sqlx::Error> {
    let found: Result<Option<i32>, _> =
        sqlx::query_scalar(IS_THERE).bind(by.key.as_slice()).fetch_optional(&mut *c).await;
    match found {
        Err(error) if is_older(&error) => Ok(false),
        found => Ok(found?.is_some()),
    }
}

async fn write(
    c: &mut MySqlConnection,
    w: &Writer,
    by: &By,
    (objects, summary, detail): (usize, &str, &str),
    refused: bool,
    now: i64,
) -> Result<Option<u64>, sqlx::Error> {
    let query = sqlx::query(INSERT).bind(by.key.as_slice()).bind(now).bind(cut(&by.user, 150)).bind(by.means);
    let query = query.bind(cut(&by.address, 64)).bind(cut(w.node(), 100)).bind(cut(&by.operation, 100));
    let query = query.bind(u8::from(refused)).bind(u32::try_from(objects).unwrap_or(u32::MAX));
    match query.bind(cut(summary, 16_000)).bind(detail).execute(&mut *c).await {
        Ok(written) => Ok(Some(written.last_insert_id())),
        Err(error) if is_older(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

impl Store {
    /// Records a command that was rejected.
    pub async fn refuse(&self, w: &Writer, by: &By, why: &str, now: i64) -> Result<(), CommitError> {
        Ok(crate::batch::fenced!(self, w, "recording a rejected operation", |c| {
            write(c, w, by, (0, why, ""), true, now).await?;
            Ok(())
        })?)
    }

    /// Records an operation that was executed outside the database, such as a cluster action.
    pub async fn note_order(&self, w: &Writer, by: &By, what: &str, now: i64) -> Result<(), CommitError> {
        Ok(crate::batch::fenced!(self, w, "recording an operation", |c| {
            write(c, w, by, (1, what, ""), false, now).await?;
            Ok(())
        })?)
    }

    /// Returns audit log entries, newest first.
    pub async fn audit(&self, f: &AuditFilter) -> Result<Vec<AuditRow>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading the audit log", |c| {
            let query = sqlx::query(LIST).bind(f.before.unwrap_or(u64::MAX)).bind(&f.user).bind(&f.user);
            let query = query.bind(&f.operation).bind(&f.operation).bind(f.limit.clamp(1, MOST));
            let rows = match query.fetch_all(&mut *c).await {
                Err(error) if is_older(&error) => Vec::new(),
                rows => rows?,
            };
            let row = |row: &sqlx::mysql::MySqlRow| {
                let mut r = Reader::new(row);
                Ok(AuditRow {
                    id: r.take()?,
                    timestamp: r.take()?,
                    user: r.take()?,
                    means: r.take()?,
                    address: r.take()?,
                    node: r.take()?,
                    operation: r.take()?,
                    refused: r.flag()?,
                    objects: r.take()?,
                    summary: r.take()?,
                })
            };
            rows.iter().map(row).collect()
        })
    }

    /// Returns the objects that the command of this entry affected, with their changes.
    pub async fn audit_detail(&self, id: u64) -> Result<Vec<Touched>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading the audit log", |c| detail(c, id).await)
    }
}

pub(crate) async fn detail(c: &mut MySqlConnection, id: u64) -> Result<Vec<Touched>, StoreError> {
    let detail: Option<String> = sqlx::query_scalar(DETAILS).bind(id).fetch_optional(&mut *c).await?;
    let detail = detail.ok_or_else(|| StoreError::NotFound(format!("audit log entry {id}")))?;
    Ok(serde_json::from_str(&detail).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_names_one_and_counts_many() {
        let change = |name: &str, before: &str, after: &str| (name.into(), before.into(), after.into());
        let one = Touched {
            kind: "module".into(),
            id: 5,
            name: "disk /".into(),
            of: "web-1".into(),
            act: Act::Changed,
            changes: vec![change("critical", "none", "90.."), change("community", "", "")],
            kept: Vec::new(),
            summary: String::new(),
        };
        assert_eq!(
            summary(std::slice::from_ref(&one)),
            "module disk / of web-1 changed: critical \"none\" → \"90..\", community"
        );
        assert_eq!(summary(&[one.clone(), one]), "2 modules changed: community, critical");
    }
}
