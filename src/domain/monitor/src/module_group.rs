//! Module groups, which organize the modules of an agent. A module's group is one line of its extended info, where
//! reports have always stored their `module_group` tag.

use crate::Module;

const LINE_PREFIX: &str = "module_group: ";

impl Module {
    /// Returns the name of the module's group; empty = none.
    pub fn group_name(&self) -> &str {
        self.extended_info.lines().find_map(|line| line.strip_prefix(LINE_PREFIX)).unwrap_or_default()
    }

    /// Sets the name of the module's group, which must be a single line; empty = none.
    pub fn set_group_name(&mut self, name: &str) {
        self.set_info_line(LINE_PREFIX, name);
    }

    /// Replaces the line of the extended info that starts with `prefix`; an empty `value` removes it.
    pub(crate) fn set_info_line(&mut self, prefix: &str, value: &str) {
        if value == self.extended_info.lines().find_map(|line| line.strip_prefix(prefix)).unwrap_or_default()
        {
            return;
        }
        // The line comes first, so that it survives if the text is truncated.
        let line = (!value.is_empty()).then(|| format!("{prefix}{value}"));
        let others = self.extended_info.lines().filter(|line| !line.starts_with(prefix));
        self.extended_info = line.as_deref().into_iter().chain(others).collect::<Vec<_>>().join("\n");
    }
}

#[cfg(test)]
mod tests {
    use crate::{AgentId, Module, ModuleType};

    #[test]
    fn changing_the_group_preserves_other_attributes() {
        let mut module = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
        module.extended_info = "rack: B7\nmodule_group: System".to_owned();
        assert_eq!(module.group_name(), "System");
        module.set_group_name("Storage");
        assert_eq!(module.extended_info, "module_group: Storage\nrack: B7");
        module.set_group_name("");
        assert_eq!((module.group_name(), module.extended_info.as_str()), ("", "rack: B7"));
    }
}
