//! Finds the modules that `AGENT/MODULE` can mean.

use super::{Candidates, splits};
use crate::db::pool::read;
use crate::db::scoped::scoped_reads;
use crate::{ScopedStore, Store, StoreError, boxed};
use elpis_monitor::{ModuleId, normalize_name};

impl Candidates {
    fn all_modules(&self, text: &str) -> Vec<(ModuleId, String)> {
        let mut found = Vec::new();
        for (key, module) in splits(text) {
            let is_name = self.agents.iter().any(|agent| agent.1 == key);
            let agents = self.agents.iter().filter(|agent| match is_name {
                true => agent.1 == key,
                false => normalize_name(&agent.2) == normalize_name(key),
            });
            for (agent, agent_name, ..) in agents {
                let modules = self.modules.get(agent).into_iter().flatten();
                let named = modules.filter(|(_, name)| normalize_name(name) == normalize_name(module));
                found.extend(named.map(|(id, name)| (ModuleId(*id), format!("{agent_name}/{name}"))));
            }
        }
        found
    }
}

impl Store {
    /// Returns every module that `AGENT/MODULE` can mean, with its own spelling of that. The agent may be an alias.
    #[boxed]
    pub async fn modules_by_path(&self, text: &str) -> Result<Vec<(ModuleId, String)>, StoreError> {
        read!(self, "finding a module by name", |c| {
            Ok(Candidates::read_within(c, self.scope().clone(), &[text]).await?.all_modules(text))
        })
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        modules_by_path(text: &str) -> Result<Vec<(ModuleId, String)>, StoreError>;
    }
}
