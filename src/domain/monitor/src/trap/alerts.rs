//! Evaluates trap rules. Each alert is an asynchronous module, whose status the alert rules then evaluate.

use super::rule::single_line;
use super::{OidNames, Trap, TrapRule, TrapSeverity};
use crate::{AgentId, Status, normalize_name};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Maximum number of modules of one rule on one agent. Further instances share one module.
pub(super) const MAX_INSTANCES: usize = 500;
/// The number of alerts in the cluster from which all new instances share one module per rule and agent.
const MAX_ALERTS: usize = 100_000;
const SHARED_INSTANCE: &str = "other";
/// The device of a shared alert that more than one has raised. No trap clears it.
const SEVERAL_DEVICES: &str = "several";
const MAX_INSTANCE_CHARS: usize = 100;
/// Seconds by which the receive times of different nodes may disagree.
const CLOCK_TOLERANCE_S: i64 = 2;

/// The counters with which a rule limits the firings of an alert. Stored as JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrapCounters {
    /// Matching traps in the window (`internal_counter`).
    pub matches: u32,
    /// Firings in the window (`times_fired`).
    pub fired: u32,
    /// Start of the window, in Unix seconds (`last_fired`).
    pub since: i64,
}

impl TrapCounters {
    /// Counts a matching trap, and returns whether the rule fires.
    fn count(&mut self, rule: &TrapRule, time: i64) -> bool {
        if time >= self.since + i64::from(rule.window_s) {
            (self.matches, self.fired) = (0, 0);
        }
        self.matches = self.matches.saturating_add(1);
        let fires = self.matches >= rule.min_traps && self.fired < rule.max_firings;
        self.fired += u32::from(fires);
        if fires || self.matches < rule.min_traps {
            self.since = time;
        }
        fires
    }
}

/// Identifies an alert.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AlertKey {
    /// The agent of the trap's source; 0 = the catch-all agent.
    pub agent: AgentId,
    /// The module's [normalized](normalize_name) name.
    pub module: String,
}

/// The state of a rule for one agent and instance. Stored as JSON: fields may be added, but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrapAlert {
    /// The rule's ID.
    pub rule: u32,
    /// The module's name.
    pub module: String,
    /// Whether the alert has fired and is not cleared.
    pub is_open: bool,
    /// Time of the last matching trap, in Unix seconds.
    pub last_trap: i64,
    /// The rule's counters.
    pub counters: TrapCounters,
    /// Which of the devices whose traps go to the agent has raised it; empty = the agent's own, `None` = unknown.
    pub device: Option<String>,
}

impl TrapAlert {
    fn belongs_to(&self, device: &str) -> bool {
        self.device.as_deref().is_none_or(|own| own == device)
    }
}

/// A new status and text for an alert's module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertUpdate {
    /// The module's agent; 0 = the catch-all agent.
    pub agent: AgentId,
    /// The module's name.
    pub module: String,
    /// The new status.
    pub status: Status,
    /// The new value.
    pub text: String,
}

/// The results of evaluations, which must be stored in one transaction.
#[derive(Debug, Default)]
pub struct AlertChanges {
    /// The alerts whose state has changed.
    pub alerts: BTreeMap<AlertKey, TrapAlert>,
    /// The updates of modules, in order.
    pub updates: Vec<AlertUpdate>,
}

/// A trap, with the agent of its source.
#[derive(Clone, Copy, Debug)]
pub struct TrapOrigin<'a> {
    /// The trap.
    pub trap: &'a Trap,
    /// The source's agent; 0 = it has none.
    pub agent: AgentId,
    /// The site in which it was received; empty = none.
    pub site: &'a str,
}

impl TrapOrigin<'_> {
    /// Returns what tells the source from the others of the catch-all agent; `None` = it has its own agent.
    fn unassigned_source(self) -> Option<String> {
        (self.agent.0 == 0).then(|| crate::site::qualify(&self.trap.source, self.site))
    }

    /// Returns the value for [`TrapAlert::device`]. The catch-all agent and an untrusted relay have several devices.
    fn device(self) -> String {
        let named = self.trap.named_devices().take(2).map(|address| address.to_string());
        let mut addresses: Vec<String> = self.unassigned_source().into_iter().chain(named).collect();
        addresses.dedup();
        addresses.join(" ")
    }
}

/// The enabled rules and the states of all their alerts.
#[derive(Debug, Default)]
pub struct TrapAlerts {
    /// Sorted by position.
    rules: Vec<TrapRule>,
    alerts: BTreeMap<AlertKey, TrapAlert>,
    open: BTreeSet<AlertKey>,
    /// The number of alerts of each rule and agent.
    counts: HashMap<(u32, AgentId), usize>,
}

impl TrapAlerts {
    /// Continues from stored alerts.
    pub fn new(rules: Vec<TrapRule>, stored: impl IntoIterator<Item = (AlertKey, TrapAlert)>) -> TrapAlerts {
        let mut all = TrapAlerts { alerts: stored.into_iter().collect(), ..TrapAlerts::default() };
        for (key, alert) in &all.alerts {
            *all.counts.entry((alert.rule, key.agent)).or_default() += 1;
            all.open.extend(alert.is_open.then(|| key.clone()));
        }
        all.set_rules(rules);
        all
    }

    /// Replaces the rules. [`TrapAlerts::expire`] clears the alerts of those that are missing or disabled.
    pub fn set_rules(&mut self, mut rules: Vec<TrapRule>) {
        rules.retain(|rule| !rule.disabled);
        rules.sort_by_key(|rule| (rule.position, rule.id));
        self.rules = rules;
    }

    /// Returns whether any alert is open.
    pub fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Evaluates all rules for a trap. Returns the most severe rule whose alert the trap has raised or kept open.
    pub fn evaluate(
        &mut self,
        origin: TrapOrigin<'_>,
        names: &dyn OidNames,
        changes: &mut AlertChanges,
    ) -> Option<(u32, TrapSeverity)> {
        let (trap, rules) = (origin.trap, std::mem::take(&mut self.rules));
        let name = names.name_of(&trap.oid).unwrap_or_default();
        let (mut position, mut alerted) = (None, None::<(u32, TrapSeverity)>);
        for rule in &rules {
            if rule.is_cleared_by(trap, &name, names) {
                let text = single_line(&format!("Cleared by {}", trap.describe(names)), 1000);
                // A trap that waited in a node's spool must not clear an alert that a later trap has raised.
                let latest = trap.received_ms.div_euclid(1000) + CLOCK_TOLERANCE_S;
                // The alert may have been raised before its source had an agent.
                for origin in [origin, TrapOrigin { agent: AgentId(0), ..origin }] {
                    let (key, _) = self.locate(rule, origin, names);
                    let is_cleared =
                        |alert: &TrapAlert| alert.last_trap <= latest && alert.belongs_to(&origin.device());
                    if self.alerts.get(&key).is_some_and(is_cleared) {
                        self.clear(&key, text.clone(), changes);
                    }
                }
            } else if position.is_none_or(|first| first == rule.position)
                && rule.is_raised_by(trap, &name, names)
            {
                position = Some(rule.position);
                let is_open = self.raise(rule, origin, names, changes);
                if is_open && alerted.is_none_or(|(_, severity)| severity < rule.severity) {
                    alerted = Some((rule.id, rule.severity));
                }
            }
        }
        self.rules = rules;
        alerted
    }

    /// Clears the alerts whose time has passed at `now`, and those whose rule was disabled or deleted.
    pub fn expire(&mut self, now: i64, changes: &mut AlertChanges) {
        for key in &self.open {
            if let Some(alert) = self.alerts.get_mut(key) {
                crate::clock::rewind(&mut alert.last_trap, now);
                crate::clock::rewind(&mut alert.counters.since, now);
            }
        }
        let lifetimes: HashMap<u32, Option<u32>> =
            self.rules.iter().map(|rule| (rule.id, rule.lifetime_s())).collect();
        let reason = |alert: &TrapAlert| match lifetimes.get(&alert.rule) {
            None => Some("Cleared because the trap rule was disabled or deleted".to_owned()),
            Some(lifetime) => {
                lifetime.filter(|seconds| alert.last_trap + i64::from(*seconds) <= now).map(|seconds| {
                    format!("Cleared after {} without a matching trap", crate::time::format_duration(seconds))
                })
            }
        };
        let expired: Vec<(AlertKey, String)> = self
            .open
            .iter()
            .filter_map(|key| reason(self.alerts.get(key)?).map(|text| (key.clone(), text)))
            .collect();
        for (key, text) in expired {
            self.clear(&key, text, changes);
        }
    }

    /// Clears an alert at a user's request. Its module becomes normal even if the alert is closed already, because the
    /// module misses updates while it is disabled.
    pub fn clear_manually(&mut self, request: AlertUpdate, changes: &mut AlertChanges) {
        let key = AlertKey { agent: request.agent, module: normalize_name(&request.module) };
        if self.open.contains(&key) {
            self.clear(&key, request.text, changes);
        } else {
            changes.updates.push(request);
        }
    }

    /// Returns the key and the module name of the alert to which a trap belongs.
    fn locate(&self, rule: &TrapRule, origin: TrapOrigin<'_>, names: &dyn OidNames) -> (AlertKey, String) {
        let TrapOrigin { trap, agent, .. } = origin;
        let value = rule.instance.as_ref().and_then(|selector| selector.instance(trap, names));
        let value = single_line(value.unwrap_or_default(), MAX_INSTANCE_CHARS);
        let source = origin.unassigned_source().unwrap_or_default();
        let locate = |instance: &str| {
            let module = match instance {
                "" => rule.module_name(),
                _ => format!("{} [{instance}]", rule.module_name()),
            };
            (AlertKey { agent, module: normalize_name(&module) }, module)
        };
        // The first device gets the plain name, because most senders that name another address are one device behind NAT.
        let device = origin.device();
        let plain = locate(format!("{source} {value}").trim());
        let label = if device == source { format!("{source} direct") } else { device.clone() };
        let labelled = locate(format!("{label} {value}").trim());
        let in_use = self.alerts.get(&plain.0).filter(|alert| alert.is_open || alert.counters.matches > 0);
        let is_taken = in_use.is_some_and(|alert| !alert.belongs_to(&device));
        let own = if is_taken || self.alerts.contains_key(&labelled.0) { labelled } else { plain };
        let is_full = self.alerts.len() >= MAX_ALERTS
            || self.counts.get(&(rule.id, agent)).is_some_and(|count| *count >= MAX_INSTANCES);
        if is_full && !self.alerts.contains_key(&own.0) { locate(SHARED_INSTANCE) } else { own }
    }

    /// Counts a matching trap. Returns whether its alert is open afterwards.
    fn raise(
        &mut self,
        rule: &TrapRule,
        origin: TrapOrigin<'_>,
        names: &dyn OidNames,
        changes: &mut AlertChanges,
    ) -> bool {
        let (key, module) = self.locate(rule, origin, names);
        let time = origin.trap.received_ms.div_euclid(1000);
        let alert = self.alerts.entry(key.clone()).or_insert_with(|| {
            *self.counts.entry((rule.id, key.agent)).or_default() += 1;
            TrapAlert { module, ..TrapAlert::default() }
        });
        (alert.rule, alert.last_trap) = (rule.id, alert.last_trap.max(time));
        let device = origin.device();
        let is_shared = alert.is_open && !alert.belongs_to(&device);
        alert.device = Some(if is_shared { SEVERAL_DEVICES.to_owned() } else { device });
        if alert.counters.count(rule, time) {
            alert.is_open = true;
            self.open.insert(key.clone());
            let (module, text) = (alert.module.clone(), rule.alert_text(origin.trap, names));
            changes.updates.push(AlertUpdate {
                agent: key.agent,
                module,
                status: rule.severity.status(),
                text,
            });
        }
        changes.alerts.insert(key, alert.clone());
        alert.is_open
    }

    /// Closes an alert and resets its counters, so that the next occurrence fires again.
    fn clear(&mut self, key: &AlertKey, text: String, changes: &mut AlertChanges) {
        let Some(alert) = self.alerts.get_mut(key).filter(|alert| alert.is_open) else { return };
        (alert.is_open, alert.counters) = (false, TrapCounters::default());
        self.open.remove(key);
        let module = alert.module.clone();
        changes.updates.push(AlertUpdate { agent: key.agent, module, status: Status::Normal, text });
        changes.alerts.insert(key.clone(), alert.clone());
    }
}
