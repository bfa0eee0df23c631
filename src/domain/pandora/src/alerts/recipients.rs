//! Translates the actions of an alert to the channels and texts of a rule.

use super::actions::{self, Actions, Effect, Owner, PLACEHOLDER};
use super::line;
use crate::{Context, Item, Row};
use elpis_monitor::alert::{RuleChannel, expand, format_rule_channels};
use serde_json::Value;

/// The macros that mean the same in both products.
const MACROS: &str = "_agent_ _agentname_ _agentalias_ _agentcustomid_ _agentdescription_ _address_ _module_ _modulecustomid_ \
    _moduledescription_ _moduletags_ _modulestatus_ _data_ _dataunit_ _prevdata_ _interval_ _target_ip_ _target_port_ _alert_name_ \
    _alert_description_ _alert_priority_ _alert_text_severity_ _alert_threshold_ _alert_times_fired_ _critical_threshold_min_ \
    _critical_threshold_max_ _warning_threshold_min_ _warning_threshold_max_";
const ENDLESS: u32 = u32::MAX;

/// An action, and the firings at which it runs, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Step {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) action: i64,
}

impl Step {
    pub(crate) fn always(action: i64) -> Step {
        Step { from: 1, to: ENDLESS, action }
    }

    /// Reads a row of `talert_template_module_actions`.
    pub(super) fn attached(row: &Row) -> Step {
        let number = |column| u32::try_from(row.int(column)).unwrap_or(0);
        let (from, to) = (number("fires_min").max(1), number("fires_max"));
        Step { from, to: if to < from { ENDLESS } else { to }, action: row.int("id_alert_action") }
    }

    /// The source counts to `max_firings` and starts again, whereas Elpis keeps counting. So a later step must never run, and
    /// the last one must not end.
    pub(super) fn within(self, max_firings: i64) -> Option<Step> {
        let to = if i64::from(self.to) >= max_firings { ENDLESS } else { self.to };
        (i64::from(self.from) <= max_firings).then_some(Step { to, ..self })
    }

    fn to_channel(self) -> RuleChannel {
        let (from, to) = match (self.from, self.to) {
            (1, ENDLESS) => (0, 0),
            (from, ENDLESS) => (from, 0),
            range => range,
        };
        RuleChannel { from, to, ..RuleChannel::default() }
    }
}

/// Adds a template's default action for the firings that none of the sorted steps covers.
pub(super) fn with_default(attached: &[Step], action: i64) -> Vec<Step> {
    let (mut steps, mut covered) = (Vec::new(), 0);
    for step in attached {
        if step.from - 1 > covered {
            steps.push(Step { from: covered + 1, to: step.from - 1, action });
        }
        steps.push(*step);
        covered = covered.max(step.to);
    }
    steps.extend(covered.checked_add(1).map(|from| Step { from, to: ENDLESS, action }));
    steps
}

/// Whom a rule notifies.
#[derive(Default)]
pub(crate) struct Recipients<'a> {
    channels: Vec<(String, RuleChannel)>,
    requires: Vec<crate::Key>,
    /// The email actions.
    emails: Vec<(&'a Row, Owner<'a>)>,
    /// The quoted names of the actions that notify in the source, but not in Elpis.
    broken: Vec<String>,
    reaches_somebody: bool,
}

impl<'a> Recipients<'a> {
    pub(crate) fn add(&mut self, context: Context<'_>, actions: &Actions<'a>, step: Step, owner: Owner<'a>) {
        let key = actions.channel(step.action, owner);
        let (Some(key), Some((action, effect))) = (key, actions.get(step.action)) else { return };
        let (channel, name) = (context.catalog.get(key.0, &key.1), format!("{:?}", actions::name(action)));
        if channel.is_some_and(|channel| channel.detail != PLACEHOLDER) {
            self.reaches_somebody = true;
        } else if !self.broken.contains(&name) {
            self.broken.push(name);
        }
        let entry = channel.map(|channel| (channel.name.clone(), step.to_channel()));
        if let Some(entry) = entry.filter(|entry| !self.channels.contains(entry)) {
            self.channels.push(entry);
            self.requires.push(key);
        }
        self.emails.extend((effect == Effect::Email).then_some((action, owner)));
    }

    /// Returns a warning if the source notifies somebody, but Elpis nobody.
    pub(crate) fn silence(&self) -> Option<String> {
        (!self.reaches_somebody && !self.broken.is_empty()).then(|| {
            format!(
                "NOBODY IS NOTIFIED until you set up and enable a channel for {}.",
                self.broken.join(" or ")
            )
        })
    }

    /// Completes a rule, and adds it to its item.
    pub(crate) fn add_rule(&self, mut rule: Value, item: &mut Item) {
        if let Some(warning) = self.silence() {
            item.differs(warning);
            item.notes.rotate_right(1);
        } else if !self.broken.is_empty() {
            item.differs(format!(
                "Some notifications are not sent until you set up and enable a channel for {}.",
                self.broken.join(" and ")
            ));
        } else if self.channels.is_empty() {
            item.differs("It notifies nobody, as in the source, so it stays on standby. Its alerts appear as problems and events.");
        }
        if self.channels.iter().any(|(_, channel)| channel.from > 0) {
            item.differs("Its escalation does not start again after each repeat interval, so repeats reach only the channels of the last firing, if it has any.");
        }
        rule["name"] = item.name.as_str().into();
        rule["notify"] = format_rule_channels(&self.channels).into();
        rule["text"] = self.subject("field2", item).into();
        if rule["recovery"] == true {
            rule["recovery_text"] = self.subject("field2_recovery", item).into();
        }
        item.is_held = !self.channels.is_empty() && rule["disabled"] != true;
        item.requires.extend(self.requires.iter().cloned());
        item.add("rules", rule);
    }

    /// Returns the subject of the emails; empty = the default.
    fn subject(&self, field: &str, item: &mut Item) -> String {
        let subjects = self.emails.iter().map(|(action, owner)| line(&owner.field(action, field), 500));
        let mut subjects = subjects.filter(|subject| !subject.is_empty());
        let first = subjects.next().unwrap_or_default();
        if let Some(name) = unknown_macro(&first) {
            item.differs(format!("It uses Elpis's own subject, because the macro {name} has no equivalent."));
            return String::new();
        }
        if subjects.any(|other| other != first) {
            item.differs("All its channels get the subject of its first email action.");
        }
        first
    }
}

fn unknown_macro(text: &str) -> Option<String> {
    let rest =
        expand(text, &MACROS.split_whitespace().map(|name| (name.to_owned(), " ".to_owned())).collect());
    let mut words = rest.split(|c: char| c != '_' && !c.is_alphanumeric());
    let is_macro = |word: &&str| word.starts_with('_') && word.trim_start_matches('_').contains('_');
    words.find(is_macro).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_action_fills_the_gaps() {
        for (attached, expected) in [
            (&[][..], &[(1, ENDLESS)][..]),
            (&[(1, ENDLESS), (3, 4)], &[]),
            (&[(2, 3)], &[(1, 1), (4, ENDLESS)]),
            (&[(1, 5), (2, 3), (7, ENDLESS)], &[(6, 6)]),
        ] {
            let steps: Vec<Step> = attached.iter().map(|&(from, to)| Step { from, to, action: 1 }).collect();
            let added = with_default(&steps, 2).into_iter().filter(|step| step.action == 2);
            assert_eq!(added.map(|step| (step.from, step.to)).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn finds_macros_without_an_equivalent() {
        assert_eq!(unknown_macro("[_modulestatus_] my_own_app ___ _agent_/_data__dataunit_"), None);
        assert_eq!(unknown_macro("_agent_ (_agentcustomfield_3_)").unwrap(), "_agentcustomfield_3_");
    }
}
