//! Keeps the editors of a dashboard or map from reading other groups through a link that somebody else created.

use super::SharedObject;
use crate::Scope;
use crate::db::command::{CommandScope, json_ids};
use crate::db::schema_state::or_default_before_migration;
use crate::db::statements::statements;
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;

statements! {
    REVISION = concat!("SELECT CAST(", object_revision!(), " AS CHAR) FROM ", links_with_objects!(),
        " WHERE l.object_type=? AND l.id_object=? LIMIT 1");
    UPDATE_REVISION = concat!("UPDATE ", links_with_objects!(), " SET l.object_revision=", object_revision!(),
        " WHERE l.object_type=? AND l.id_object=? AND l.object_revision=?");
    LOCK_LIMITS = "SELECT id, group_limit FROM tshare_link WHERE object_type=? \
        AND JSON_CONTAINS(?, CAST(id_object AS CHAR)) ORDER BY id FOR UPDATE";
    SET_LIMITS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', group_limit MEDIUMTEXT PATH '$[1]')) v \
        STRAIGHT_JOIN tshare_link l ON l.id=v.id SET l.group_limit=v.group_limit";
    GROUP_TREE = "SELECT id_group, parent FROM tgroup ORDER BY id_group";
}

/// Returns the ID and the parent of every group.
pub(super) async fn group_tree(c: &mut MySqlConnection) -> Result<Vec<(u32, u32)>, sqlx::Error> {
    sqlx::query_as(GROUP_TREE).fetch_all(c).await
}

/// Converts a stored limit, which lists groups without their subgroups. `None` = no limit.
pub(super) fn parse_limit(limit: Option<&str>, tree: &[(u32, u32)]) -> Scope {
    limit.map_or(Scope::All, |list| {
        Scope::with_subgroups(&list.split(',').filter_map(|id| id.parse().ok()).collect(), tree)
    })
}

/// Returns the limit that allows only what both `limit` and `view` allow; `None` = `limit` is that narrow already.
fn narrow_limit(limit: Option<&str>, view: &Scope, tree: &[(u32, u32)]) -> Option<String> {
    let current = parse_limit(limit, tree);
    let narrowed = current.intersection(view);
    let topmost = tree.iter().filter(|(id, parent)| narrowed.contains(*id) && !narrowed.contains(*parent));
    (narrowed != current).then(|| topmost.map(|(id, _)| id.to_string()).collect::<Vec<_>>().join(","))
}

/// Replaces the revision `previous` in the links of an object with the current one.
pub(super) async fn update_revision(
    c: &mut MySqlConnection,
    object: SharedObject,
    previous: &str,
) -> Result<(), sqlx::Error> {
    sqlx::query(UPDATE_REVISION)
        .bind(object.kind())
        .bind(object.id())
        .bind(previous)
        .execute(c)
        .await
        .map(drop)
}

/// A change to a dashboard or map that is in progress. Its links stop working unless the change is finished.
#[must_use]
pub(crate) struct ObjectEdit {
    object: SharedObject,
    /// The revision before the change; `None` = the object has no links.
    revision: Option<String>,
}

impl ObjectEdit {
    /// Begins the change. The transaction must have locked the object.
    pub(crate) async fn begin(
        c: &mut MySqlConnection,
        object: SharedObject,
    ) -> Result<ObjectEdit, sqlx::Error> {
        let query = sqlx::query_scalar(REVISION).bind(object.kind()).bind(object.id());
        Ok(ObjectEdit { object, revision: or_default_before_migration(query.fetch_optional(c).await)? })
    }

    /// Lets the links show the changed object.
    pub(crate) async fn finish(self, c: &mut MySqlConnection) -> Result<(), sqlx::Error> {
        match &self.revision {
            Some(previous) => update_revision(c, self.object, previous).await,
            None => Ok(()),
        }
    }
}

/// Permanently limits the links of objects, which must be of one type, to the groups that the caller may view. Returns
/// the entry for the audit record if that narrows any link.
pub(crate) async fn limit_to_editor(
    c: &mut MySqlConnection,
    objects: &[SharedObject],
) -> Result<Option<(String, String, String)>, sqlx::Error> {
    let view = CommandScope::current().view;
    let Some(first) = objects.first().filter(|_| !view.is_all()) else { return Ok(None) };
    let query =
        sqlx::query_as(LOCK_LIMITS).bind(first.kind()).bind(json_ids(objects.iter().map(|one| one.id())));
    let links: Vec<(u32, Option<String>)> = or_default_before_migration(query.fetch_all(&mut *c).await)?;
    if links.is_empty() {
        return Ok(None);
    }
    let tree = group_tree(c).await?;
    let narrow = |(id, limit): &(u32, Option<String>)| {
        Some(json!([id, narrow_limit(limit.as_deref(), &view, &tree)?]))
    };
    let rows: Vec<Value> = links.iter().filter_map(narrow).collect();
    if rows.is_empty() {
        return Ok(None);
    }
    sqlx::query(SET_LIMITS).bind(Value::from(rows).to_string()).execute(c).await?;
    Ok(Some(("share links".to_owned(), String::new(), "limited to the editor's groups".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_only_narrows_and_includes_later_subgroups() {
        let tree = [(1, 0), (2, 1), (3, 0)];
        for (limit, view, expected) in [
            (None, Scope::of([1, 2, 3]), Some("1,3")),
            (Some("1,3"), Scope::of([2]), Some("2")),
            (Some("2"), Scope::of([1, 2]), None),
            (Some("2"), Scope::of([3]), Some("")),
            (Some(""), Scope::of([3]), None),
        ] {
            assert_eq!(narrow_limit(limit, &view, &tree).as_deref(), expected, "{limit:?} {view:?}");
        }
        assert_eq!(parse_limit(Some("1,9"), &[(1, 0), (4, 1)]), Scope::of([1, 4]));
    }
}
