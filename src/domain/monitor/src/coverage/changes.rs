//! The modules whose settings have another effect since an update (docs/reference/upgrade-notes.md).

use crate::Module;
use elpis_metrics::{Rule, parse_rules};

/// The warning threshold that the template `Linux host (agent)` has for `CPU Load` since 0.4.0.
const CPU_LOAD_WARNING: f64 = 70.0;

/// What an update has changed for a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// A web check's `reject` searches only what its JSON path selects.
    RejectWithinPath,
    /// A web check's `expect` tests every node that its JSON path selects.
    ExpectEveryNode,
    /// The template `Linux host (agent)` has lower thresholds for `CPU Load`.
    CpuLoadThresholds,
    /// The problem of a metrics check's own rule stays open when its series vanish.
    VanishedSeries,
}

impl Change {
    /// Returns the change that affects a module with the mark [`PredatesUpdate`](super::Mark::PredatesUpdate).
    pub fn of(module: &Module) -> Option<Change> {
        if let Some(select) = module.check.as_ref().map(|check| check.parameter("select"))
            && !select.is_empty()
        {
            // The keywords came with the change, so one of them shows that the rules were reviewed.
            let is_reviewed =
                parse_rules(select).is_ok_and(|rules| rules.iter().any(Rule::expects_ending_series));
            return (!is_reviewed).then_some(Change::VanishedSeries);
        }
        let Some(check) = module.check.as_ref().filter(|check| !check.parameter("json_path").is_empty())
        else {
            let has_new_threshold = module.warning.min.total_cmp(&CPU_LOAD_WARNING).is_eq();
            return (module.name.eq_ignore_ascii_case("CPU Load") && has_new_threshold)
                .then_some(Change::CpuLoadThresholds);
        };
        if !check.parameter("reject").is_empty() {
            return Some(Change::RejectWithinPath);
        }
        // Wildcards, descendants, filters, slices and lists select several nodes (RFC 9535).
        let path = check.parameter("json_path");
        let selects_several = path.contains(['*', '?', ':', ',']) || path.contains("..");
        (selects_several && !check.expect.is_empty()).then_some(Change::ExpectEveryNode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, Check, ModuleType};

    #[test]
    fn only_settings_with_another_effect_are_changes() {
        let module = |name: &str| Module::with_defaults(AgentId(1), name, ModuleType::GENERIC_DATA);
        for (path, expect, reject, change) in [
            ("$.status", "up", "error", Some(Change::RejectWithinPath)),
            ("$.n[*].s", "up", "", Some(Change::ExpectEveryNode)),
            ("$..s", "up", "", Some(Change::ExpectEveryNode)),
            ("$.n[0].s", "up", "", None),
            ("$.n[*].s", "", "", None),
            ("", "up", "error", None),
        ] {
            let mut check = Check { expect: expect.to_owned(), ..Check::default() };
            check.set_parameter("json_path", path.to_owned());
            check.set_parameter("reject", reject.to_owned());
            assert_eq!(Change::of(&Module { check: Some(check), ..module("Shop") }), change, "{path}");
        }
        for (arguments, change) in [
            ("select 'restarts > 0 critical 1..'", Some(Change::VanishedSeries)),
            ("select up select 'restarts > 0 short-lived'", None),
            ("select 'sum(restarts > 0) changing'", None),
            ("", None),
        ] {
            let check =
                crate::check::definition::parse(&format!("metrics a:1 {arguments}"), None, 0).unwrap();
            assert_eq!(Change::of(&check), change, "{arguments}");
        }
        for (warning, change) in [(70.0, Some(Change::CpuLoadThresholds)), (90.0, None)] {
            let mut load = module("CPU Load");
            load.warning.min = warning;
            assert_eq!(Change::of(&load), change);
        }
    }
}
