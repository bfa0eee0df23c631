//! Applies templates to the modules that software agents report.

use super::{lasting_state, read_recording};
use elpis_monitor::alert::matches_wildcard;
use elpis_monitor::setting::{apply_changes, module_settings};
use elpis_monitor::{AgentId, Module, ModuleType};
use elpis_templates::Template;
use std::collections::BTreeSet;

/// Verifies each line `NAME | VALUE | STATUS` of a file, and that the lines cover all of the template's modules.
pub(super) fn verify(template: &Template, file: &str) {
    let mut unused: BTreeSet<&String> = template.modules.iter().map(|item| &item.name).collect();
    for line in read_recording(file).lines().filter(|line| !line.starts_with('#')) {
        let [name, value, status] = line.split(" | ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        let item = template.modules.iter().find(|item| matches_wildcard(&item.name, name)).expect(line);
        let mut module = Module::with_defaults(AgentId(1), name, ModuleType::GENERIC_DATA);
        apply_changes(module_settings(), &mut module, &item.settings).unwrap();
        assert_eq!(lasting_state(&module, value).status.as_str(), status, "{file}: {line}");
        unused.remove(&item.name);
    }
    assert!(unused.is_empty(), "{file} lacks {unused:?}");
}
