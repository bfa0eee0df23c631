//! Lines that show a module. If that belongs to an interface, they also show the interface's other modules.

use super::drawing::caption;
use elpis_i18n::tr;
use elpis_monitor::format::natural_cmp;
use elpis_monitor::{AgentId, ModuleId};
use elpis_store::ModuleRow;
use elpis_store::maps::interface::{self, Measure};
use elpis_store::maps::{Item, ItemKind, Map};
use elpis_store::widgets::ModuleNames;
use std::collections::HashMap;

/// Maximum number of choices that each end of a line offers.
const MAX_CHOICES: usize = 1000;

/// The modules of an interface. The first stands for all.
pub(super) type Interface = Vec<(Measure, ModuleId)>;

/// Returns the interfaces of an agent by name. A status module without traffic, such as a fan's, is none.
fn interfaces(names: &ModuleNames, agent: AgentId) -> HashMap<&str, Interface> {
    let mut found: HashMap<&str, Interface> = HashMap::new();
    for (id, name) in names.of_agent(agent) {
        if let Some((name, measure)) = interface::of_module(name) {
            found.entry(name).or_default().push((measure, id));
        }
    }
    found.retain(|_, modules| {
        modules.sort_unstable();
        modules.iter().any(|(measure, _)| *measure != Measure::Status)
    });
    found
}

/// Returns the interface of each module that belongs to one, by the module's ID.
pub(super) fn interfaces_of(names: &ModuleNames, rows: &[&ModuleRow]) -> HashMap<u32, Interface> {
    let (mut by_agent, mut found) = (HashMap::new(), HashMap::new());
    for ModuleRow { module, .. } in rows.iter().copied() {
        let all = by_agent.entry(module.agent).or_insert_with(|| interfaces(names, module.agent));
        let modules = interface::of_module(&module.name).and_then(|(name, _)| all.get(name));
        found.extend(modules.map(|modules| (module.id.0, modules.clone())));
    }
    found
}

/// Returns the module ID and the label of what a line can show: the interfaces of the agents at its ends, and then their
/// other modules.
pub(super) fn choices(map: &Map, line: &Item, names: &ModuleNames) -> Vec<(String, String)> {
    let ends = [line.position, line.end].into_iter().filter_map(|point| map.icon_at(point));
    let mut all: Vec<(bool, ModuleId, String)> = Vec::new();
    for icon in ends.filter(|icon| icon.kind == ItemKind::Agent) {
        let (interfaces, agent) = (interfaces(names, AgentId(icon.object)), caption(icon));
        let mut choices = Vec::new();
        for (id, name) in names.of_agent(AgentId(icon.object)) {
            match interface::of_module(name).and_then(|(name, _)| interfaces.get_key_value(name)) {
                Some((name, modules)) if modules[0].1 == id => {
                    choices.push((false, id, tr!("{agent}: interface {name}")));
                }
                Some(_) => {}
                None => choices.push((true, id, format!("{agent}: {name}"))),
            }
        }
        choices.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| natural_cmp(&a.2, &b.2)));
        all.extend(choices.into_iter().take(MAX_CHOICES));
    }
    all.sort_by_key(|(is_module, ..)| *is_module);
    all.into_iter().map(|(_, id, label)| (id.to_string(), label)).collect()
}
