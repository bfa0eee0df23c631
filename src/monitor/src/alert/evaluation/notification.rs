//! Builds the notifications and events for a transition.

use super::transition::{Change, Inputs, Transition};
use super::{Cause, SilenceRole, Subject};
use crate::alert::{News, Rule, Tell};
use crate::{AgentId, Event, EventType, ModuleId, ModuleState, Severity};

/// A trigger or a resolve for one channel.
#[derive(Clone, Debug, PartialEq)]
pub struct Notification {
    /// The module's agent.
    pub agent: AgentId,
    /// The module.
    pub module: ModuleId,
    /// The rule's id.
    pub rule: u32,
    /// The channel's id.
    pub channel: u32,
    /// Whether this is a resolve rather than a trigger.
    pub is_resolve: bool,
    /// Identifies the problem: [`AlertState::begin`](super::AlertState::begin).
    pub begin: i64,
    /// Number of firings since `begin`. Distinguishes repeated notifications.
    pub firings: u32,
    /// Group wait: seconds to wait for other notifications to the same channel.
    pub group_wait_s: u32,
    /// For an escalation: seconds after which it is sent if the problem is still open and unacknowledged. Otherwise 0.
    pub delay_s: u32,
    /// The notification's content.
    pub news: News,
}

fn notification(rule: &Rule, subject: &Subject<'_>, tell: Tell, news: News) -> Notification {
    Notification {
        agent: subject.agent.id,
        module: subject.id,
        rule: rule.id,
        channel: tell.way,
        is_resolve: false,
        begin: 0,
        firings: 0,
        group_wait_s: rule.gather_s,
        delay_s: tell.after_s,
        news,
    }
}

/// Returns the notifications for a transition.
pub(super) fn notifications(next: &Transition, inputs: &Inputs<'_>) -> Vec<Notification> {
    if next.triggers.is_empty() && next.resolves.is_empty() {
        return Vec::new();
    }
    let Inputs { rule, subject, cause, .. } = *inputs;
    let previous = if let Cause::Sample { previous } = cause { previous } else { None };
    let is_resolve = next.triggers.is_empty();
    let news = News {
        began: next.detail.began,
        resolution: next.resolution.unwrap_or_default().to_owned(),
        agent_silent: next.detail.silence != SilenceRole::None,
        ..News::of(rule, subject, previous, next.times_fired, is_resolve)
    };
    let resolves = next.resolves.iter().map(|channel| Tell { way: *channel, ..Tell::default() });
    let one = |tell| Notification {
        is_resolve,
        begin: next.state.begin,
        firings: next.state.firings,
        ..notification(rule, subject, tell, news.clone())
    };
    next.triggers.iter().copied().chain(resolves).map(one).collect()
}

/// Returns the event for a transition, if it has one.
pub(super) fn event(next: &Transition, inputs: &Inputs<'_>, now: i64) -> Option<Event> {
    let Inputs { rule, subject, .. } = *inputs;
    let change = next.change.filter(|_| next.detail.silence != SilenceRole::Member)?;
    let name = &rule.template.name;
    let (module, about) = match next.detail.silence {
        SilenceRole::Representative => (ModuleId(0), format!("all modules of {}", subject.agent.alias)),
        _ => (subject.id, subject.module.name.clone()),
    };
    let text = |verb: &str| format!("Alert {verb} ({name}) assigned to ({about})");
    let (event_type, severity, text) = match (change, next.resolution) {
        (Change::Fired, _) => (EventType::AlertFired, rule.template.priority, text("fired")),
        (Change::Ceased, _) => (EventType::AlertCeased, rule.template.priority, text("ceased")),
        (Change::Resolved, None) => (EventType::AlertRecovered, Severity::Normal, text("recovered")),
        (Change::Resolved, Some(reason)) => {
            (EventType::AlertCeased, Severity::Informational, format!("{}: {reason}", text("ceased")))
        }
        (Change::Suppressed, _) => {
            let text = format!("Alert ({name}) of ({about}) was suppressed: {}", inputs.suppression?);
            (EventType::AlertHeld, Severity::Informational, text)
        }
    };
    Some(Event { module, ..alert_event(rule, subject, (event_type, severity, text), now)? })
}

fn alert_event(
    rule: &Rule,
    subject: &Subject<'_>,
    (event_type, severity, text): (EventType, Severity, String),
    now: i64,
) -> Option<Event> {
    let Subject { agent, id, module, state } = *subject;
    (!rule.template.disable_event && !agent.quiet && !module.quiet).then(|| Event {
        agent: agent.id,
        module: id,
        group: agent.group,
        event_type,
        severity,
        text,
        utimestamp: now,
        validated: false,
        validates_earlier: false,
        data: state.data.clone(),
        status: state.status,
    })
}

/// Fires a rule for a module at an operator's request, regardless of its condition, active hours and
/// counters. Every channel of the rule is immediately sent a trigger with the value `N/A`, followed by its
/// resolve so that no incident stays open. Nothing is sent on standby. `times_fired` is the alert's current
/// count; `now_ms` (Unix milliseconds) identifies the firing.
pub fn force(
    rule: &Rule,
    subject: &Subject<'_>,
    (is_standby, times_fired): (bool, u32),
    now_ms: i64,
) -> (Vec<Notification>, Option<Event>) {
    let channels = if is_standby { Vec::new() } else { rule.all_channels() };
    let now = now_ms.div_euclid(1000);
    let state = ModuleState { data: "N/A".to_owned(), ..subject.state.clone() };
    let subject = &Subject { state: &state, ..*subject };
    let one = |tell: &Tell, is_resolve| {
        let mut news =
            News { began: now, forced: true, ..News::of(rule, subject, None, times_fired, is_resolve) };
        if is_resolve && times_fired > 0 {
            "only the forced alert has ended; the real problem is still open"
                .clone_into(&mut news.resolution);
        }
        let (begin, firings, group_wait_s, delay_s) = (now_ms, 1, 0, 0);
        Notification {
            is_resolve,
            begin,
            firings,
            group_wait_s,
            delay_s,
            ..notification(rule, subject, *tell, news)
        }
    };
    let resolves = channels.iter().filter(|_| rule.tells_end).map(|tell| one(tell, true));
    let notifications = channels.iter().map(|tell| one(tell, false)).chain(resolves).collect();
    let text = format!("Alert fired ({}) assigned to ({})", rule.template.name, subject.module.name);
    let event = alert_event(rule, subject, (EventType::AlertFired, rule.template.priority, text), now);
    (notifications, event.filter(|_| !channels.is_empty()))
}
