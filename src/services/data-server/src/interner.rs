//! Stores identical module settings only once across agents, because settings make up two thirds of a
//! module's size. No I/O.

use elpis_monitor::{AgentId, Module, ModuleId};
use foldhash::HashMap;
use std::hash::BuildHasher as _;
use std::sync::Arc;

/// Minimum growth, in entries, before unused entries are swept.
const SWEEP_SLACK: usize = 1_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Interner {
    /// Settings by a hash of the fields that differ most often. On a collision, only the newest settings
    /// continue to be shared.
    entries: HashMap<u64, Arc<Module>>,
    /// Number of entries in use at the last sweep.
    in_use: usize,
}

impl Interner {
    /// Returns the shared settings of a module: the module without its id, agent and position.
    pub(crate) fn intern(&mut self, module: Module) -> Arc<Module> {
        let settings = Module { id: ModuleId(0), agent: AgentId(0), position: 0, ..module };
        let Module { name, description, interval_s, warning, critical, check, .. } = &settings;
        let thresholds = [warning.min, warning.max, critical.min, critical.max].map(f64::to_bits);
        let hash = self.entries.hasher().hash_one((name, description, interval_s, thresholds, check));
        if let Some(existing) = self.entries.get(&hash).filter(|existing| ***existing == settings) {
            return existing.clone();
        }
        if self.entries.len() >= 2 * self.in_use + SWEEP_SLACK {
            self.entries.retain(|_, existing| Arc::strong_count(existing) > 1);
            self.in_use = self.entries.len();
        }
        let settings = Arc::new(settings);
        self.entries.insert(hash, settings.clone());
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::ModuleType;

    fn module(number: u32, name: &str) -> Module {
        let module = Module::with_defaults(AgentId(number), name, ModuleType::GENERIC_DATA);
        Module { id: ModuleId(number), position: 3, ..module }
    }

    #[test]
    fn only_equal_settings_are_shared() {
        let mut interner = Interner::default();
        let first = interner.intern(module(1, "load"));
        assert!(Arc::ptr_eq(&first, &interner.intern(module(2, "load"))));
        assert_eq!(interner.intern(module(3, "Load")).name, "Load");
        // `quiet` is not part of the hash.
        let quiet = interner.intern(Module { quiet: true, ..module(4, "load") });
        assert!(quiet.quiet && !first.quiet && !interner.intern(module(5, "load")).quiet);
    }

    #[test]
    fn sweeps_unused_settings() {
        let mut interner = Interner::default();
        let retained = interner.intern(module(1, "load"));
        for number in 0..10_000 {
            interner.intern(module(2, &format!("job {number}")));
        }
        assert!(interner.entries.len() <= SWEEP_SLACK + 2, "{}", interner.entries.len());
        assert!(Arc::ptr_eq(&retained, &interner.intern(module(3, "load"))));
    }
}
