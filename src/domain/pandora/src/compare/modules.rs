//! Compares the states of one module. Two states agree only if both are current.

use elpis_monitor::{ModuleType, Status, ValueKind};

/// How long a sample may be overdue after two intervals.
const GRACE_S: i64 = 60;
/// Older versions round to two decimals.
const ROUNDING: f64 = 0.005_001;
/// Response times and polled rates vary between runs. A wrong unit or multiplier differs by more than this factor.
const VOLATILE_FACTOR: f64 = 5.0;
/// The part of a text that is read from the source.
const COMPARED_CHARS: usize = 1000;

/// A module's state in one system.
#[derive(Clone, Copy, Debug)]
pub struct State<'a> {
    /// The stored status.
    pub status: Status,
    /// The last value that this system has received itself.
    pub value: &'a str,
    /// When it arrived, in Unix seconds; 0 = never.
    pub time: i64,
    /// When the next value is due after that; `None` = the module reports only changes.
    pub interval_s: Option<i64>,
    /// Whether the module or its agent is disabled.
    pub is_disabled: bool,
}

impl State<'_> {
    fn has_value(&self) -> bool {
        self.time > 0 && !matches!(self.status, Status::Unknown | Status::NotInit)
    }

    fn is_current(&self, now: i64) -> bool {
        let is_on_time = |interval_s: i64| (now.saturating_sub(self.time) - GRACE_S) / 2 <= interval_s;
        !self.is_disabled && self.has_value() && self.interval_s.is_none_or(is_on_time)
    }

    /// Returns the name of the status, or `disabled` or `stale`. A stopped server leaves its statuses as they were.
    pub fn label(&self, now: i64) -> &'static str {
        match self.status {
            _ if self.is_disabled => "disabled",
            _ if self.has_value() && !self.is_current(now) => "stale",
            Status::Normal | Status::Warning | Status::Critical if self.time <= 0 => Status::NotInit.as_str(),
            status => status.as_str(),
        }
    }
}

/// How a module differs, in the order of urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// The statuses differ.
    Status,
    /// Only Pandora FMS has current data.
    OnlyPandora,
    /// The statuses are the same, but the values are not.
    Value,
    /// Only Elpis has current data.
    OnlyElpis,
}

/// Why a module cannot be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The check waits to be enabled.
    Paused,
    /// The agent has never reported to Elpis.
    NotReporting,
    /// Neither system has current data.
    NoData,
    /// It is disabled only in Pandora FMS.
    DisabledInPandora,
    /// The import skipped it, or it is newer.
    NotImported,
    /// One of the systems has deleted it.
    Deleted,
}

/// The result for a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Both systems have current data, which agrees.
    Same,
    /// Neither system is meant to monitor it.
    Disabled,
    /// The systems disagree.
    Different(Difference),
    /// It is not known whether they agree.
    NotCompared(Obstacle),
}

/// A module that both systems have.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'a> {
    /// Its type in Elpis.
    pub module_type: ModuleType,
    /// Its state in Pandora FMS.
    pub pandora: State<'a>,
    /// Its state in Elpis.
    pub elpis: State<'a>,
    /// Why Elpis gets no data for it yet.
    pub obstacle: Option<Obstacle>,
    /// Since when Elpis has monitored it, in Unix seconds.
    pub monitored_since: i64,
}

/// Returns whether a type of module gets a value only when something changes.
pub fn reports_only_changes(module_type: ModuleType) -> bool {
    module_type.is_async() || module_type == ModuleType::KEEP_ALIVE
}

impl Pair<'_> {
    /// Compares the states. Numbers may differ by `tolerance` percent of the larger one.
    pub fn verdict(&self, tolerance: u32, now: i64) -> Verdict {
        let Pair { pandora, elpis, .. } = self;
        match self.obstacle {
            Some(Obstacle::Paused) => return Verdict::NotCompared(Obstacle::Paused),
            _ if pandora.is_disabled && elpis.is_disabled => return Verdict::Disabled,
            Some(obstacle) => return Verdict::NotCompared(obstacle),
            None if pandora.is_disabled => return Verdict::NotCompared(Obstacle::DisabledInPandora),
            None => {}
        }
        match (pandora.is_current(now), elpis.is_current(now)) {
            (false, false) => Verdict::NotCompared(Obstacle::NoData),
            (true, false) if self.awaits_first_value(now) => Verdict::NotCompared(Obstacle::NoData),
            (true, false) => Verdict::Different(Difference::OnlyPandora),
            (false, true) => Verdict::Different(Difference::OnlyElpis),
            _ if pandora.status != elpis.status => Verdict::Different(Difference::Status),
            _ if !self.values_agree(tolerance) => Verdict::Different(Difference::Value),
            _ => Verdict::Same,
        }
    }

    /// Returns whether Elpis may not have had the chance to get a value. A rate needs two samples.
    fn awaits_first_value(&self, now: i64) -> bool {
        let is_early = match self.elpis.interval_s {
            Some(interval_s) => now <= self.monitored_since + 2 * interval_s,
            None => self.pandora.time <= self.monitored_since,
        };
        is_early && self.elpis.time == 0 && !self.elpis.is_disabled
    }

    fn values_agree(&self, tolerance: u32) -> bool {
        let (module_type, values) = (self.module_type, [self.pandora.value, self.elpis.value]);
        let numbers =
            values.map(|value| value.trim().parse::<f64>().ok().filter(|number| number.is_finite()));
        let ([Some(a), Some(b)], false) = (numbers, module_type.kind() == ValueKind::Text) else {
            let [a, b] = values.map(|value| value.chars().take(COMPARED_CHARS).collect::<String>());
            return a.trim() == b.trim();
        };
        let is_volatile = matches!(module_type.name(), "remote_icmp" | "web_data")
            || (module_type.is_network() && module_type.kind() == ValueKind::Rate);
        let share =
            (f64::from(tolerance) / 100.0).max(if is_volatile { 1.0 - 1.0 / VOLATILE_FACTOR } else { 0.0 });
        (a - b).abs() <= ROUNDING.max(share * a.abs().max(b.abs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 100_000;
    const FRESH: State<'static> = State {
        status: Status::Normal,
        value: "1",
        time: NOW - 600,
        interval_s: Some(300),
        is_disabled: false,
    };

    fn verdict(module_type: &str, pandora: State<'_>, elpis: State<'_>) -> Verdict {
        let module_type = ModuleType::from_name(module_type).unwrap();
        Pair { module_type, pandora, elpis, obstacle: None, monitored_since: NOW - 5000 }.verdict(10, NOW)
    }

    #[test]
    fn equal_states_agree_only_if_both_are_current() {
        for other in [
            State { time: NOW - 700, ..FRESH },
            State { time: 0, ..FRESH },
            State { status: Status::Unknown, ..FRESH },
        ] {
            assert_eq!(verdict("generic_data", FRESH, other), Verdict::Different(Difference::OnlyPandora));
            assert_eq!(verdict("generic_data", other, FRESH), Verdict::Different(Difference::OnlyElpis));
            assert_eq!(verdict("generic_data", other, other), Verdict::NotCompared(Obstacle::NoData));
            assert_ne!(other.label(NOW), "normal");
        }
    }

    #[test]
    fn an_asynchronous_value_from_before_the_import_is_not_missing() {
        let at = |time| State { time, interval_s: None, ..FRESH };
        assert_eq!(verdict("async_data", at(1), at(0)), Verdict::NotCompared(Obstacle::NoData));
        assert_eq!(verdict("async_data", at(NOW), at(0)), Verdict::Different(Difference::OnlyPandora));
    }

    #[test]
    fn the_tolerance_depends_on_the_type() {
        for (module_type, a, b, agree) in [
            ("generic_data", "100", "91.00000", true),
            ("generic_data", "100", "89", false),
            ("generic_data", "0.00", "0.00400", true),
            ("generic_data", "5", "-5", false),
            ("generic_data_string", "7.1", "7.10", false),
            ("remote_icmp", "0.4", "1.1", true),
            ("remote_snmp_inc", "1000", "3000", true),
            ("remote_snmp_inc", "1000", "8000", false),
        ] {
            let found = verdict(module_type, State { value: a, ..FRESH }, State { value: b, ..FRESH });
            assert_eq!(found == Verdict::Same, agree, "{module_type} {a} {b}");
        }
    }
}
