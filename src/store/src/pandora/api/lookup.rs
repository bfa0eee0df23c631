//! Finds objects as scripts refer to them: by their IDs in Pandora FMS, and by names in any case.

use crate::db::pool::read;
use crate::db::scoped::{BindScope, Result, in_scope};
use crate::db::statements::statements;
use crate::{ScopedStore, boxed};
use elpis_monitor::{AgentId, ModuleId};

statements! {
    OF_KIND = "SELECT source_id, local_id, name, detail FROM timport_object WHERE kind=?";
    BY_LOCAL_ID = "SELECT o.source_id, o.local_id, o.name, o.detail FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id BIGINT UNSIGNED PATH '$')) v STRAIGHT_JOIN timport_object o FORCE INDEX (local_id) ON o.kind=? AND o.local_id=v.id";
    BY_SOURCE_ID = "SELECT o.source_id, o.local_id, o.name, o.detail FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id VARCHAR(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$')) v \
        STRAIGHT_JOIN timport_object o ON o.kind=? AND o.source_id=v.id";
    AGENTS = concat!("SELECT id_agent FROM tagent WHERE IF(?, alias=?, LOWER(name)=LOWER(?)) AND ", in_scope!("id_group"),
        " ORDER BY disabled, id_agent");
    MODULES = concat!("SELECT m.id_agent_module FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE (? IS NULL OR m.id_agent=?) AND m.delete_pending=0 AND LOWER(m.name)=LOWER(?) AND ", in_scope!("a.id_group"),
        " ORDER BY m.name=? DESC, m.id_agent_module");
    ALL_MODULES = concat!("SELECT m.id_agent_module FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE m.delete_pending=0 AND ", in_scope!("a.id_group"));
}

/// An imported object. It may have been deleted since, or be outside the scope, so read it by its `local_id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceObject {
    /// Its ID in Pandora FMS.
    pub source_id: u64,
    /// Its ID in Elpis; 0 = it has none.
    pub local_id: u64,
    /// The name that it got in Elpis.
    pub name: String,
    /// What the import has noted.
    pub detail: String,
}

impl ScopedStore {
    /// Returns the imported objects of a kind, in the order of their IDs in the source.
    #[boxed]
    pub async fn source_objects(&self, kind: &str) -> Result<Vec<SourceObject>> {
        self.read_source_objects(OF_KIND, kind, None).await
    }

    /// Returns those that have these IDs in Elpis.
    #[boxed]
    pub async fn source_objects_by_local_id(&self, kind: &str, ids: &[u32]) -> Result<Vec<SourceObject>> {
        self.read_source_objects(BY_LOCAL_ID, kind, Some(serde_json::json!(ids).to_string())).await
    }

    /// Returns those that have these IDs in the source.
    #[boxed]
    pub async fn source_objects_by_id(&self, kind: &str, ids: &[u64]) -> Result<Vec<SourceObject>> {
        self.read_source_objects(BY_SOURCE_ID, kind, Some(serde_json::json!(ids).to_string())).await
    }

    async fn read_source_objects(
        &self,
        sql: &'static str,
        kind: &str,
        ids: Option<String>,
    ) -> Result<Vec<SourceObject>> {
        let rows: Vec<(String, u64, String, String)> = read!(self.store, "reading imported IDs", |c| {
            let query = match &ids {
                Some(ids) => sqlx::query_as(sql).bind(ids),
                None => sqlx::query_as(sql),
            };
            Ok(query.bind(kind).fetch_all(&mut *c).await?)
        })?;
        let mut objects: Vec<SourceObject> = rows
            .into_iter()
            .filter_map(|(id, local_id, name, detail)| {
                Some(SourceObject { source_id: id.parse().ok()?, local_id, name, detail })
            })
            .collect();
        objects.sort_by_key(|object| object.source_id);
        Ok(objects)
    }

    /// Returns the agents that have a name or an alias in any case, enabled ones first.
    #[boxed]
    pub async fn agents_called(&self, name: &str, is_alias: bool) -> Result<Vec<AgentId>> {
        let ids: Vec<u32> = read!(self.store, "looking up an agent", |c| {
            let query = sqlx::query_scalar(AGENTS).bind(is_alias).bind(name).bind(name);
            Ok(query.bind_scope(&self.scope).fetch_all(&mut *c).await?)
        })?;
        Ok(ids.into_iter().map(AgentId).collect())
    }

    /// Returns the IDs of all modules in the scope.
    #[boxed]
    pub async fn visible_module_ids(&self) -> Result<Vec<ModuleId>> {
        let ids: Vec<u32> = read!(self.store, "listing modules", |c| {
            Ok(sqlx::query_scalar(ALL_MODULES).bind_scope(&self.scope).fetch_all(&mut *c).await?)
        })?;
        Ok(ids.into_iter().map(ModuleId).collect())
    }

    /// Returns the modules of one or all agents that have a name in any case, exact matches first.
    #[boxed]
    pub async fn modules_called(&self, name: &str, agent: Option<AgentId>) -> Result<Vec<ModuleId>> {
        let agent = agent.map(|id| id.0);
        let ids: Vec<u32> = read!(self.store, "looking up a module", |c| {
            let query = sqlx::query_scalar(MODULES).bind(agent).bind(agent).bind(name);
            Ok(query.bind_scope(&self.scope).bind(name).fetch_all(&mut *c).await?)
        })?;
        Ok(ids.into_iter().map(ModuleId).collect())
    }
}
