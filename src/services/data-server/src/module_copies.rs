//! Reuses the copies of module settings that many agents share, so that evaluating a value does not clone them. No I/O.

use crate::agent_cache::CachedModule;
use elpis_monitor::Module;
use foldhash::HashMap;
use std::sync::Arc;

/// Maximum number of copies. At the limit, all are discarded.
const MAX_COPIES: usize = 512;
/// Settings with fewer references than this are rarely needed again before their copy is discarded.
const MIN_REFERENCES: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct ModuleCopies {
    /// The settings and their copy, by the settings' address. Holding the settings prevents the reuse of that address.
    shared: HashMap<usize, (Arc<Module>, Module)>,
    unshared: Option<Module>,
}

impl ModuleCopies {
    /// Returns the same module as [`CachedModule::to_module`].
    pub(crate) fn get(&mut self, cached: &CachedModule) -> &Module {
        if Arc::strong_count(&cached.settings) < MIN_REFERENCES {
            return self.unshared.insert(cached.to_module());
        }
        if self.shared.len() >= MAX_COPIES {
            self.shared.clear();
        }
        let entry = self.shared.entry(Arc::as_ptr(&cached.settings).addr());
        let (_, copy) = entry.or_insert_with(|| (cached.settings.clone(), cached.to_module()));
        (copy.id, copy.agent, copy.position) = (cached.id, cached.agent, cached.position);
        copy
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interner::Interner;
    use elpis_monitor::{AgentId, ModuleId, ModuleState, ModuleType};

    #[test]
    fn copies_have_each_modules_identity_and_are_bounded() {
        let (mut interner, mut copies) = (Interner::default(), ModuleCopies::default());
        for name in 0..2 * MAX_COPIES as u32 {
            let cache = |agent: u32| {
                let module =
                    Module::with_defaults(AgentId(agent), &name.to_string(), ModuleType::GENERIC_DATA);
                let module = Module { id: ModuleId(name * 10 + agent), position: agent as u16, ..module };
                let state = ModuleState::new(&module);
                CachedModule::new(module, state, &mut interner)
            };
            let modules: Vec<_> = (1..=1 + name % 5).map(cache).collect();
            for cached in &modules {
                assert_eq!(*copies.get(cached), cached.to_module());
            }
            assert!(copies.shared.len() <= MAX_COPIES);
        }
        assert!(!copies.shared.is_empty() && copies.unshared.is_some());
    }
}
