//! The tags of modules. They are two lines of the extended info, where reports have always stored theirs.

use super::Tags;
use crate::Module;

const REPORTED_PREFIX: &str = "tags: ";
const ASSIGNED_PREFIX: &str = "assigned tags: ";

/// Returns whether a line of the extended info holds assigned tags. A report must never supply one.
pub fn is_assigned_line(line: &str) -> bool {
    line.starts_with(ASSIGNED_PREFIX)
}

/// Returns whether a line of the extended info holds tags.
pub fn is_tag_line(line: &str) -> bool {
    is_assigned_line(line) || line.starts_with(REPORTED_PREFIX)
}

/// The tags of a module, without those of its agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ModuleTags {
    /// The tags from operators and templates.
    pub assigned: Tags,
    /// The tags from the agent's reports.
    pub reported: Tags,
}

impl ModuleTags {
    /// Returns these tags and those of the module's agent.
    pub fn with_agent(&self, agent: &Tags) -> Tags {
        self.assigned.union(&self.reported).union(agent)
    }
}

/// What a selector needs to know about a module. The default is selected only where every module is.
#[derive(Clone, Copy, Debug, Default)]
pub struct ModuleRef<'a> {
    /// The module's name.
    pub name: &'a str,
    /// The extended info, or at least its [tag lines](is_tag_line).
    pub extended_info: &'a str,
}

impl<'a> ModuleRef<'a> {
    /// Returns a module that has no tags of its own.
    pub fn untagged(name: &'a str) -> ModuleRef<'a> {
        ModuleRef { name, extended_info: "" }
    }

    /// Returns the module's tags.
    pub fn tags(self) -> ModuleTags {
        let line = |prefix| self.extended_info.lines().find_map(|line| line.strip_prefix(prefix));
        ModuleTags {
            assigned: Tags::from_stored(line(ASSIGNED_PREFIX).unwrap_or_default().to_owned()),
            reported: line(REPORTED_PREFIX).map(Tags::from_report).unwrap_or_default(),
        }
    }
}

impl Module {
    /// Returns what a selector needs to know about the module.
    pub fn to_ref(&self) -> ModuleRef<'_> {
        ModuleRef { name: &self.name, extended_info: &self.extended_info }
    }

    /// Returns the module's tags.
    pub fn tags(&self) -> ModuleTags {
        self.to_ref().tags()
    }

    /// Replaces the assigned tags.
    pub fn assign_tags(&mut self, tags: &Tags) {
        self.set_info_line(ASSIGNED_PREFIX, tags.as_str());
    }

    /// Removes the reported tags.
    pub fn clear_reported_tags(&mut self) {
        self.set_info_line(REPORTED_PREFIX, "");
    }
}
