//! The settings that the forms propose for a rule or a filter that is created from a trap.

use elpis_api::traps::Trap;
use elpis_monitor::SettingValues;

const LINK_DOWN: &str = "1.3.6.1.6.3.1.1.5.3";
/// The prefix of the instances of `ifIndex`.
const IF_INDEX: &str = "1.3.6.1.2.1.2.2.1.1.";

/// Proposes a rule for this trap from any source. A `linkDown` alert is cleared by `linkUp` of the same interface.
pub(super) fn rule(trap: &Trap) -> SettingValues {
    // A name with an index belongs to an ancestor, and would change when the trap's own MIB file is uploaded.
    let oid = if trap.name.is_empty() || trap.name.contains('.') { &trap.oid } else { &trap.name };
    let mut values = vec![("name", trap.short_name().to_owned()), ("oid", format!("{oid}$"))];
    if trap.oid == LINK_DOWN {
        values.push(("clear_oid", "IF-MIB::linkUp$".to_owned()));
        if trap.variables.iter().any(|variable| variable.oid.starts_with(IF_INDEX)) {
            values.push(("instance", "ifIndex".to_owned()));
        }
    }
    values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Proposes a filter for traps with the same source and OID.
pub(super) fn filter(trap: &Trap) -> SettingValues {
    let [source, oid] = [&trap.source, &trap.oid].map(|text| text.replace('.', r"\."));
    [
        ("name".to_owned(), format!("{} from {}", trap.short_name(), trap.source)),
        ("pattern".to_owned(), format!(r"^{source}\t\.{oid}(\t|$)")),
    ]
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::setting::apply_changes;
    use elpis_monitor::trap::{self, TRAP_FILTER_SETTINGS, TrapFilter, TrapVariable, is_filtered};

    #[test]
    fn a_proposed_filter_discards_only_the_same_trap_from_the_same_source() {
        let mut values =
            filter(&Trap { source: "10.0.0.5".into(), oid: "1.3.6.1.4.1.9.1".into(), ..Trap::default() });
        values.remove("name");
        let mut proposed = [TrapFilter::default()];
        apply_changes(TRAP_FILTER_SETTINGS, &mut proposed[0], &values).unwrap();
        for (source, oid, variables, expected) in [
            ("10.0.0.5", "1.3.6.1.4.1.9.1", 0, true),
            ("10.0.0.5", "1.3.6.1.4.1.9.1", 2, true),
            ("10.0.0.5", "1.3.6.1.4.1.9.10", 0, false),
            ("10.0.0.5", "1.3.6.1.4.1.9.1.1", 0, false),
            ("10.0.0.50", "1.3.6.1.4.1.9.1", 0, false),
            ("110.0.0.5", "1.3.6.1.4.1.9.1", 0, false),
        ] {
            let variables = vec![TrapVariable::default(); variables];
            let trap =
                trap::Trap { source: source.into(), oid: oid.into(), variables, ..trap::Trap::default() };
            assert_eq!(is_filtered(&proposed, &trap), expected, "{trap:?}");
        }
    }

    #[test]
    fn a_proposed_rule_uses_the_number_of_a_trap_without_its_own_name() {
        let trap = Trap {
            name: "SNMPv2-SMI::enterprises.9.1".into(),
            oid: "1.3.6.1.4.1.9.1".into(),
            ..Trap::default()
        };
        assert_eq!(rule(&trap)["oid"], "1.3.6.1.4.1.9.1$");
    }
}
