//! Additional information from an agent's reports, and remarks on the parts of them that could not be used.

use crate::ModuleId;
use elpis_i18n::mark;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};

/// Maximum remarks per agent. That is enough to diagnose a report with an error in every module.
const MAX_REMARKS: usize = 200;
/// Days for which an unsupported section is shown after its last report. Some arrive only occasionally.
const UNSUPPORTED_DAYS: i64 = 7;
const MAX_UNSUPPORTED: usize = 16;

/// Information from an agent's reports. Stored as JSON (`tagent_info.info`): fields may be added but never
/// changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentInfo {
    /// Addresses other than the main one.
    pub addresses: Vec<String>,
    /// The first address of the latest report that had one, even if the agent did not adopt it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reported_address: String,
    /// Custom fields, as (name, value).
    pub fields: Vec<(String, String)>,
    /// Modules that have a parent module, as (module, parent).
    pub parents: Vec<(ModuleId, ModuleId)>,
    /// Seconds by which the agent's clock is behind; negative = ahead; 0 = too little to matter.
    pub clock_behind_s: i64,
    /// Remarks on unusable or questionable parts of the agent's reports.
    pub remarks: Vec<Remark>,
    /// Unsupported report sections: the element name, and the day (since 1970) on which it was last received.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unsupported: BTreeMap<String, i64>,
}

/// A warning about an agent's reports, for the agent's administrator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remark {
    /// The module's name; empty = the agent itself.
    pub module: String,
    /// A short key for the subject. Remarks with the same module and key are duplicates.
    pub about: String,
    /// The message.
    pub text: String,
}

impl AgentInfo {
    /// Records the unsupported sections of a report, and returns a remark for each section that was received
    /// recently.
    pub fn record_unsupported(&mut self, sections: &[String], now: i64) -> Vec<Remark> {
        let today = now.div_euclid(86_400);
        // Earlier versions recorded logs and inventory as unsupported.
        let is_supported = |name: &str| matches!(name, "log_module" | "inventory");
        self.unsupported.retain(|name, day| today - *day <= UNSUPPORTED_DAYS && !is_supported(name));
        for section in sections {
            let name: String = section.chars().take(60).collect();
            if self.unsupported.len() < MAX_UNSUPPORTED || self.unsupported.contains_key(&name) {
                self.unsupported.insert(name, today);
            }
        }
        let remark = |name: &String| {
            let content = match name.as_str() {
                "events" => mark("events"),
                "cmd_report" => "command results",
                _ => mark("data"),
            };
            let text = format!(
                "<{name}> is not supported: the {content} in it are not stored. The rest of the report is used"
            );
            Remark { module: String::new(), about: format!("<{name}>"), text }
        };
        self.unsupported.keys().map(remark).collect()
    }

    /// Updates the modules' parents from a report. Parent 0 removes the parent.
    pub fn set_parents(&mut self, reported: &[(ModuleId, ModuleId)]) {
        if reported.is_empty() {
            return;
        }
        let children: HashSet<ModuleId> = reported.iter().map(|(child, _)| *child).collect();
        self.parents.retain(|(module, _)| !children.contains(module));
        self.parents.extend(reported.iter().filter(|(_, parent)| parent.0 > 0));
        self.parents.sort_unstable();
        self.parents.dedup();
    }

    /// Replaces the remarks that `was_rechecked` selects with those found in a report. Returns the remarks
    /// that are new.
    pub fn update_remarks(
        &mut self,
        was_rechecked: impl Fn(&Remark) -> bool,
        mut found: Vec<Remark>,
    ) -> Vec<Remark> {
        found.truncate(MAX_REMARKS);
        let same = |a: &Remark, b: &Remark| a.module == b.module && a.about == b.about;
        self.remarks.retain(|old| found.iter().any(|new| same(old, new)) || !was_rechecked(old));
        let mut new: Vec<Remark> = Vec::new();
        for remark in found {
            if !self.remarks.iter().chain(&new).any(|old| same(old, &remark)) {
                new.push(remark);
            }
        }
        // Remarks over the limit are not returned either, because they would be new with every report.
        new.truncate(MAX_REMARKS.saturating_sub(self.remarks.len()));
        self.remarks.extend(new.iter().cloned());
        new
    }
}

/// Normalises a name for comparison: trimmed and in lower case.
pub fn normalize_name(name: &str) -> String {
    name.trim().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remark(module: &str, about: &str) -> Remark {
        Remark { module: module.into(), about: about.into(), text: String::new() }
    }

    #[test]
    fn shows_unsupported_section_for_a_week() {
        let mut info = AgentInfo::default();
        assert!(info.record_unsupported(&["cmd_report".to_owned()], 0)[0].text.contains("command results"));
        assert_eq!(info.record_unsupported(&[], 7 * 86_400).len(), 1);
        assert_eq!(info.record_unsupported(&[], 8 * 86_400), []);
    }

    #[test]
    fn reports_remark_once_and_clears_it_when_fixed() {
        let mut info = AgentInfo::default();
        let (invalid, late) = (remark("disk", "odd"), remark("", "no time"));
        assert_eq!(
            info.update_remarks(|_| true, vec![invalid.clone(), late.clone()]),
            [invalid.clone(), late.clone()]
        );
        assert_eq!(info.update_remarks(|_| true, vec![invalid.clone(), late]), []);
        // The next report omits the disk; the one after it includes the disk and is valid.
        assert_eq!(info.update_remarks(|old| old.module != "disk", Vec::new()), []);
        assert_eq!(info.remarks, [invalid]);
        info.update_remarks(|_| true, Vec::new());
        assert_eq!(info, AgentInfo::default());
        let many: Vec<Remark> = (0..300).map(|n| remark(&n.to_string(), "odd")).collect();
        assert_eq!(info.update_remarks(|_| true, many.clone()).len(), MAX_REMARKS);
        assert_eq!(info.update_remarks(|_| true, many), []);
    }
}
