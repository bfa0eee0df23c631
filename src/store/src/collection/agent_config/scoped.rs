//! The remote configurations that a caller may read: those of the agents in the scope.

use super::{AgentConfigRow, ConfigVersion};
use crate::collection::agent_files::Upload;
use crate::db::command::agent_scope::group_of_name;
use crate::db::pool::read;
use crate::{ScopedStore, StoreError};

/// Declares reads whose first argument is an agent's name.
macro_rules! agent_reads {
    ($($name:ident($($arg:ident: $arg_type:ty),*) -> $output:ty;)+) => {$(
        #[doc = concat!("Calls [`Store::", stringify!($name), "`](crate::Store::", stringify!($name), ") for an agent in the scope.")]
        #[$crate::boxed]
        pub async fn $name(&self, agent: &str, $($arg: $arg_type),*) -> Result<$output, StoreError> {
            self.require_agent_name(agent).await?;
            self.store.$name(agent, $($arg),*).await
        }
    )+};
}

impl ScopedStore {
    agent_reads! {
        agent_config() -> AgentConfigRow;
        agent_config_text(version: u32) -> Option<String>;
        agent_config_versions() -> Vec<ConfigVersion>;
        agent_upload() -> Option<Upload>;
    }

    async fn require_agent_name(&self, name: &str) -> Result<(), StoreError> {
        if self.scope.is_all() {
            return Ok(());
        }
        let group: u32 =
            read!(self.store, "reading an agent's group", |c| Ok(group_of_name(c, name).await?))?;
        if self.scope.contains(group) { Ok(()) } else { Err(StoreError::NotFound(format!("agent {name}"))) }
    }
}
