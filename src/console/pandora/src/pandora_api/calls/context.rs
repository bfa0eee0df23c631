//! What every call works with, and how it finds objects. All reads are limited to the caller's groups.

use super::UNKNOWN_CALL;
use crate::pandora_api::ids::{IdMap, resolve};
use crate::pandora_api::parameters::Parameters;
use axum::http::StatusCode;
use elpis_access::Permission;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::auth::pandora_api::Script;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::Agent;
use elpis_monitor::{AgentId, ModuleId};
use elpis_pandora::Kind;
use elpis_store::Group;
use elpis_store::{ModuleRow, ScopedStore};
use std::sync::Arc;

pub(crate) struct Context {
    pub(crate) app: Arc<App>,
    pub(crate) script: Script,
    pub(crate) caller: Caller,
    pub(crate) store: ScopedStore,
    pub(crate) parameters: Parameters,
}

impl Context {
    /// Returns the error for an object that was not found. It does not reveal whether one exists in another group.
    pub(super) fn missing(&self) -> ApiError {
        match self.caller.access().has_everywhere(Permission::View) {
            true => ApiError::not_found("The Id does not exist in database."),
            false => ApiError::new(
                StatusCode::FORBIDDEN,
                "Permission denied: the object is in another group, or does not exist",
            ),
        }
    }

    /// Counts the use of an option that Elpis lacks.
    pub(super) fn count_unsupported(&self, option: &str) {
        self.script.count_unsupported(&self.app, &format!("{} with {option}", self.parameters.call_name()));
    }

    /// Counts and refuses a call with such an option.
    pub(super) fn unsupported(&self, option: &str) -> ApiError {
        self.count_unsupported(option);
        ApiError::bad_request(UNKNOWN_CALL)
    }

    async fn local_id(&self, kind: Kind, id: &str) -> Result<u32, ApiError> {
        Ok(resolve(&self.store, kind, &[id]).await?.pop().unwrap_or(0))
    }

    pub(super) async fn id_map(&self, kind: Kind, ids: Vec<u32>) -> Result<IdMap, ApiError> {
        IdMap::read(&self.store, kind, ids).await
    }

    /// Returns the name of an imported object that has no ID in Elpis.
    pub(super) async fn imported_name(&self, kind: Kind, id: u64) -> Result<Option<String>, ApiError> {
        Ok(self.store.source_objects_by_id(kind.0, &[id]).await?.pop().map(|object| object.name))
    }

    pub(super) async fn group(&self, id: &str) -> Result<Option<Group>, ApiError> {
        let id = self.local_id(Kind::GROUP, id).await?;
        Ok(self.store.groups().await?.into_iter().find(|group| group.id.0 == id))
    }

    /// Returns the group in a part of `other`, unless that is empty or 0.
    pub(super) async fn given_group(&self, index: usize) -> Result<Option<Group>, ApiError> {
        let Some(id) = self.parameters.given(index) else { return Ok(None) };
        self.group(id).await?.map(Some).ok_or_else(|| self.missing())
    }

    pub(super) async fn local_agent(&self, id: AgentId) -> Result<Option<Agent>, ApiError> {
        Ok(self.store.resolve_agent(&format!("id:{id}"), self.app.now()).await?.map(|row| row.agent))
    }

    pub(super) async fn agent(&self, id: &str) -> Result<Agent, ApiError> {
        let id = AgentId(self.local_id(Kind::AGENT, id).await?);
        self.local_agent(id).await?.ok_or_else(|| self.missing())
    }

    /// Returns the agent with exactly this name, or else the only one that differs in case.
    pub(super) async fn named_agent(&self, name: &str) -> Result<Option<Agent>, ApiError> {
        if let Some(agent) = self.store.agents_with_names(&[name.to_owned()]).await?.pop() {
            return Ok(Some(agent));
        }
        match self.store.agents_called(name, false).await?[..] {
            [id] => self.local_agent(id).await,
            _ => Ok(None),
        }
    }

    pub(super) async fn module(&self, id: &str) -> Result<Option<ModuleRow>, ApiError> {
        let id = ModuleId(self.local_id(Kind::MODULE, id).await?);
        Ok(self.store.module(id).await?)
    }

    pub(super) async fn named_module(
        &self,
        agent: AgentId,
        name: &str,
    ) -> Result<Option<ModuleRow>, ApiError> {
        let ids = self.store.modules_called(name, Some(agent)).await?;
        Ok(self.store.modules_by_id(&ids).await?.into_iter().next())
    }
}
