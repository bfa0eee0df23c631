//! The objects that imports have brought, and the command that adds to them.

mod existing;

use crate::DbRole::Console;
use crate::db::bulk::{Binder, Bulk};
use crate::db::command::{Applied, AuditAction, AuditChange, Command};
use crate::db::entity::Entity;
use crate::db::pool::read;
use crate::db::scoped::reads;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::{ApplySteps, Config, ConfigStep, ScopedStore, Store, StoreError, boxed};
use async_trait::async_trait;
use existing::Existing;
use sqlx::mysql::MySqlConnection;

const GROUP: &str = "group";
const AGENT: &str = "agent";
const MODULE: &str = "module";
const MAX_NAME_CHARS: usize = 1000;

statements! {
    PAGE = "SELECT o.kind, o.source_id, o.local_id, o.name, g.name, a.name, m.name, o.detail, o.fingerprint, o.held, \
        o.existed, o.kept, o.imported_at FROM timport_object o \
        LEFT JOIN tgroup g ON o.kind='group' AND g.id_group=o.local_id \
        LEFT JOIN tagent_module m ON o.kind='module' AND m.id_agent_module=o.local_id AND m.delete_pending=0 \
        LEFT JOIN tagent a ON a.id_agent=IF(o.kind='agent', o.local_id, m.id_agent) \
        WHERE o.kind>? OR (o.kind=? AND o.source_id>?) ORDER BY o.kind, o.source_id LIMIT 5000";
    IS_RECORDED = "SELECT imported_at FROM timport_object WHERE kind=? AND source_id=?";
}

const INSERT: Bulk = Bulk {
    head: "INSERT INTO timport_object (kind, source_id, local_id, name, detail, fingerprint, held, existed, kept, \
        imported_at) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?)",
    tail: "",
    idempotent: false,
};

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("timport_object", &[(Console, "SIU")])],
    statements: by_role! { Console: STATEMENTS, INSERT; },
    ..Entity::EMPTY
};

/// An object of the source, and its counterpart.
#[derive(Clone, Debug, Default)]
pub struct ImportedObject {
    /// The kind of object, such as `module`.
    pub kind: String,
    /// Its ID in the source.
    pub source_id: String,
    /// Its ID in Elpis; 0 = it has none.
    pub local_id: u64,
    /// Its name in Elpis. For groups, agents and modules, this follows renames.
    pub name: String,
    /// For a module, the name of its agent.
    pub agent: String,
    /// What the translation has noted for later.
    pub detail: String,
    /// A hash of the translation.
    pub fingerprint: i64,
    /// Whether it waits to be enabled.
    pub is_held: bool,
    /// Whether it is a group, agent or module that Elpis already had.
    pub existed: bool,
    /// The settings of such an object that were not taken from the source, separated by commas.
    pub kept: String,
    /// Whether it is a group, agent or module that was deleted since.
    pub is_deleted: bool,
    /// When it was imported, in Unix seconds.
    pub imported_at: i64,
}

impl Store {
    /// Returns the next imported objects after the one with this kind and source ID; none = that was the last.
    #[boxed]
    pub async fn imported_objects_after(
        &self,
        kind: &str,
        source_id: &str,
    ) -> Result<Vec<ImportedObject>, StoreError> {
        type Name = Option<String>;
        type Row = (String, String, u64, String, Name, Name, Name, String, i64, u8, u8, String, i64);
        let rows: Vec<Row> = read!(self, "reading imported objects", |c| {
            Ok(sqlx::query_as(PAGE).bind(kind).bind(kind).bind(source_id).fetch_all(&mut *c).await?)
        })?;
        let object = |row: Row| {
            let (
                kind,
                source_id,
                local_id,
                name,
                group,
                agent,
                module,
                detail,
                fingerprint,
                held,
                existed,
                kept,
                at,
            ) = row;
            let (current_name, agent) = match kind.as_str() {
                GROUP => (group, None),
                AGENT => (agent, None),
                MODULE => (module.filter(|_| agent.is_some()), agent),
                _ => (Some(name.clone()), None),
            };
            ImportedObject {
                kind,
                source_id,
                local_id,
                is_deleted: current_name.is_none(),
                name: current_name.unwrap_or(name),
                agent: agent.unwrap_or_default(),
                detail,
                fingerprint,
                is_held: held != 0,
                existed: existed != 0,
                kept,
                imported_at: at,
            }
        };
        Ok(rows.into_iter().map(object).collect())
    }
}

impl ScopedStore {
    reads! {
        Store, |store| store;
        imported_objects_after(kind: &str, source_id: &str) -> Result<Vec<ImportedObject>, StoreError>;
    }
}

/// Applies a configuration, and records the objects that it was translated from. Those among them that are existing groups,
/// agents or modules keep their own settings.
#[derive(Debug, Default)]
pub struct ImportObjects {
    /// The groups, credentials, agents and modules.
    pub inventory: Config,
    /// The other sections.
    pub steps: Vec<ConfigStep>,
    /// The objects to record.
    pub objects: Vec<ImportedObject>,
}

#[async_trait]
impl Command for ImportObjects {
    /// The objects as recorded; `None` = an earlier attempt or another console has imported them, and nothing was changed.
    type Output = Option<Vec<ImportedObject>>;
    const DESCRIPTION: &'static str = "importing objects";

    fn check(&self) -> Result<(), StoreError> {
        self.inventory.check()?;
        ApplySteps(&self.steps).check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort> {
        // Callers skip invalid objects, and retry after any other database error.
        Box::pin(self.import(c, now)).await.map_err(|abort| match abort {
            TxAbort::Error(error @ StoreError::Sql(_)) if error.is_permanent() => {
                StoreError::invalid(error.to_string().as_str()).into()
            }
            other => other,
        })
    }
}

impl ImportObjects {
    async fn import(
        &self,
        c: &mut MySqlConnection,
        now: i64,
    ) -> Result<Applied<Option<Vec<ImportedObject>>>, TxAbort> {
        if let Some(first) = self.objects.first()
            && sqlx::query(IS_RECORDED)
                .bind(&first.kind)
                .bind(&first.source_id)
                .fetch_optional(&mut *c)
                .await?
                .is_some()
        {
            return Ok(Applied { output: None, affected: Vec::new() });
        }
        let (mut inventory, mut objects) = (self.inventory.clone(), self.objects.clone());
        Existing::read(c, &objects).await?.protect(c, &mut objects, &mut inventory).await?;
        let mut affected = inventory.apply(c, now).await?.affected;
        affected.extend(ApplySteps(&self.steps).apply(c, now).await?.affected);
        let stored = Existing::read(c, &objects).await?;
        let mut added: Vec<&AuditChange> =
            affected.iter().filter(|change| change.action == AuditAction::Added).collect();
        added.retain(|change| ![GROUP, AGENT, MODULE].contains(&change.kind.as_str()));
        for object in &mut objects {
            let id = match object.kind.as_str() {
                GROUP | AGENT | MODULE => stored
                    .id(object)
                    .ok_or_else(|| StoreError::NotFound(format!("{} {:?}", object.kind, object.name)))?,
                _ => {
                    let is_own = |change: &&AuditChange| {
                        change.name == object.name && object.kind.ends_with(&change.kind)
                    };
                    added.iter().position(is_own).map_or(0, |index| added.remove(index).id)
                }
            };
            (object.local_id, object.imported_at) = (id.into(), now);
        }
        INSERT.run(c, &objects, |object| object.detail.len() + 1000, bind).await?;
        Ok(Applied { output: Some(objects), affected })
    }
}

fn bind(query: &mut Binder, object: &ImportedObject) {
    query.add(&object.kind);
    query.add(&object.source_id);
    query.add(object.local_id);
    query.add(object.name.chars().take(MAX_NAME_CHARS).collect::<String>());
    query.add(&object.detail);
    query.add(object.fingerprint);
    query.add(object.is_held);
    query.add(object.existed);
    query.add(&object.kept);
    query.add(object.imported_at);
}
