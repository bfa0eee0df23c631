//! The status history. The source has none, so it follows from the samples, today's thresholds and the events.

use super::timeout_s;
use elpis_monitor::{Module, Status, UNCHANGED_STORE_INTERVAL_S, Value, evaluate_thresholds};

/// Something that can change a module's status.
#[derive(Clone, Copy, Debug)]
pub enum Happening<'a> {
    /// A value was stored.
    Sample(&'a Value),
    /// No value has arrived in time.
    Timeout,
    /// The source raised an event of this type.
    Event(&'a str),
}

/// Follows the status of one module through consecutive periods.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    status: Option<Status>,
    /// The time and status of the last sample.
    last: Option<(i64, Status)>,
    /// The last number, if a threshold is a percentage of it.
    previous: String,
    changes: Vec<(i64, Status)>,
}

impl Replay {
    /// Returns the status changes of the next period, which lasts until `end`.
    pub fn advance(
        &mut self,
        module: &Module,
        interval_s: u32,
        mut happenings: Vec<(i64, Happening<'_>)>,
        end: i64,
    ) -> Vec<(i64, Status)> {
        let can_expire = module.is_synchronous() && !module.ignore_unknown;
        // Events are kept for days and samples for years, but even an unchanged value is stored once a day.
        let validity_s = (can_expire && module.cron.is_empty() && module.history_data)
            .then(|| UNCHANGED_STORE_INTERVAL_S + timeout_s(interval_s));
        happenings.sort_by_key(|(at, happening)| (*at, matches!(happening, Happening::Sample(_))));
        for (at, happening) in happenings {
            self.expire(validity_s, at);
            match (happening, self.last) {
                (Happening::Sample(value), _) => {
                    let status = self.evaluate(module, value);
                    self.last = Some((at, status));
                    self.set(at, status);
                }
                (Happening::Timeout, _) if !can_expire => {}
                (Happening::Timeout | Happening::Event("going_unknown"), _) => self.set(at, Status::Unknown),
                (Happening::Event(kind), _) if module.module_type.is_async() && kind.ends_with("normal") => {
                    self.set(at, Status::Normal);
                }
                // The value that ended the gap was unchanged, and therefore not stored.
                (Happening::Event(_), Some((_, status))) => {
                    self.last = Some((at, status));
                    self.set(at, status);
                }
                (Happening::Event(_), None) => {}
            }
        }
        self.expire(validity_s, end);
        std::mem::take(&mut self.changes)
    }

    fn evaluate(&mut self, module: &Module, value: &Value) -> Status {
        let (text, number) = match value {
            Value::Number(number) => ("", Some(*number)),
            Value::Text(text) => (text.as_str(), None),
        };
        let status = evaluate_thresholds(module, text, number, None, &self.previous);
        if let Some(number) = number.filter(|_| module.warning.percentage || module.critical.percentage) {
            self.previous = number.to_string();
        }
        status.unwrap_or(Status::Unknown)
    }

    fn expire(&mut self, validity_s: Option<i64>, before: i64) {
        if let (Some((at, _)), Some(validity_s)) = (self.last, validity_s)
            && at + validity_s < before
        {
            self.set(at + validity_s, Status::Unknown);
        }
    }

    fn set(&mut self, at: i64, status: Status) {
        if self.status.replace(status) != Some(status) {
            self.changes.pop_if(|change| change.0 == at);
            self.changes.push((at, status));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Happening::{Event, Sample};
    use super::*;
    use elpis_monitor::Status::{Critical, Normal, Unknown};
    use elpis_monitor::{AgentId, ModuleType, Threshold};

    #[test]
    fn events_and_missing_daily_samples_make_a_module_unknown_across_periods() {
        let mut module = Module::with_defaults(AgentId(1), "load", ModuleType::GENERIC_DATA);
        module.critical = Threshold::parse("90..", "", false).unwrap();
        let (mut replay, low, high) = (Replay::default(), Value::Number(1.0), Value::Number(95.0));
        let first = vec![(30, Event("going_unknown")), (10, Sample(&low)), (20, Sample(&high))];
        assert_eq!(replay.advance(&module, 300, first, 35), [(10, Normal), (20, Critical), (30, Unknown)]);
        let second = vec![(40, Event("going_up_critical")), (50, Sample(&high))];
        assert_eq!(replay.advance(&module, 300, second, 100_000), [(40, Critical), (87_050, Unknown)]);
    }
}
