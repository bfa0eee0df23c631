//! Finds all gaps of an inventory.

use super::rules::{ModuleReach, Reach, RuleMatch, match_rules};
use super::{Cause, Gap, GapAgent, Host, Inventory, Limit, Mark, ModuleFacts, Object, ObjectType};
use crate::alert::{Condition, Rule, Scope};
use crate::check::plugin::name_shows_argument;
use crate::format::natural_cmp;
use crate::host::is_watched;
use crate::self_monitoring::{AGENT_NAME, is_built_in};
use crate::{AgentId, GroupId};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// An active downtime is a gap at once if it ends later than this.
const ENDLESS_S: i64 = 90 * 86_400;

/// The result of a survey.
#[derive(Debug, Default)]
pub struct Survey {
    /// The gaps, sorted by kind, agent and name.
    pub gaps: Vec<Gap>,
    /// The marks that apply now. The caller records when each first did, for later surveys.
    pub marks: Vec<(Object, Mark)>,
}

/// An object that may have gaps.
#[derive(Clone, Copy)]
struct Subject<'a> {
    object: Object,
    name: &'a str,
    group: GroupId,
    agent: Option<&'a Arc<GapAgent>>,
}

impl<'a> Subject<'a> {
    fn new(object: Object, name: &'a str, group: GroupId) -> Subject<'a> {
        Subject { object, name, group, agent: None }
    }
}

fn owner(scope: &Scope) -> GroupId {
    scope.groups.first().copied().unwrap_or_default()
}

struct Surveyor<'a> {
    inventory: &'a Inventory<'a>,
    found: Survey,
}

impl Surveyor<'_> {
    fn report(&mut self, subject: Subject<'_>, cause: Cause) {
        self.report_with(subject, cause, "", 0);
    }

    fn report_with(&mut self, subject: Subject<'_>, cause: Cause, detail: &str, since: i64) {
        let Subject { object, name, group, agent } = subject;
        let (name, agent, detail) = (name.into(), agent.cloned(), detail.into());
        self.found.gaps.push(Gap { cause, object, name, group, agent, detail, since, is_plugin: false });
    }

    /// Notes that a mark applies, and returns since when it has, if that is long ago.
    fn mark(&mut self, object: Object, mark: Mark) -> Option<i64> {
        self.found.marks.push((object, mark));
        self.inventory.marks.get(&(object, mark)).copied().filter(|since| *since <= self.inventory.long_ago)
    }

    fn check_switches(&mut self, subject: Subject<'_>, is_disabled: bool, is_muted: bool) {
        let (mark, cause) = match (is_disabled, is_muted) {
            (true, _) => (Mark::Disabled, Cause::Disabled),
            (false, true) => (Mark::Muted, Cause::Muted),
            (false, false) => return,
        };
        if let Some(since) = self.mark(subject.object, mark) {
            self.report_with(subject, cause, "", since);
        }
    }

    fn check_limits(&mut self, subject: Subject<'_>, limits: &[&Limit]) {
        if let Some(value) = limits.iter().map(|limit| limit.value).max() {
            let lines: Vec<&str> = limits.iter().map(|limit| limit.text.as_str()).collect();
            self.report_with(subject, Cause::Limit(value), &lines.join("\n"), 0);
        }
    }

    fn check_groups(&mut self) {
        let inventory = self.inventory;
        for group in &inventory.alerting.muted_groups {
            let name = inventory.groups.get(group).map_or("", String::as_str);
            self.check_switches(Subject::new((ObjectType::Group, group.0), name, *group), false, true);
        }
    }

    fn check_rule(&mut self, rule: &Rule, found: &RuleMatch) {
        let Rule { scope, template, .. } = rule;
        let subject = Subject::new((ObjectType::Rule, rule.id), &template.name, owner(scope));
        self.check_switches(subject, rule.disabled, rule.standby);
        if rule.disabled {
            return;
        }
        // A rule for everything is right even before there is anything.
        let is_general =
            scope.modules.is_empty() && scope.groups.is_empty() && ["", AGENT_NAME].contains(&&*scope.agents);
        if let Condition::Invalid { reason, .. } = &template.condition {
            self.report_with(subject, Cause::InvalidCondition, reason, 0);
        } else if !found.unmatched.is_empty() {
            let entries: Vec<String> = found.unmatched.iter().map(|entry| format!("“{entry}”")).collect();
            self.report_with(subject, Cause::UnmatchedEntries, &entries.join(", "), 0);
        } else if !found.has_module && !is_general {
            self.report(subject, Cause::NoMatch);
        }
    }

    fn check_channels(&mut self) {
        let Inventory { channels, alerting, marks, .. } = self.inventory;
        let by_id: HashMap<u32, _> = channels.iter().map(|one| (one.id, one)).collect();
        let mut pending: Vec<u32> =
            alerting.rules.iter().flat_map(|rule| &rule.channels).map(|one| one.channel).collect();
        let mut used = HashSet::new();
        while let Some(id) = pending.pop() {
            if let Some(channel) = by_id.get(&id).filter(|_| used.insert(id)) {
                pending.extend(channel.members.iter().flatten().chain([&channel.fallback]));
            }
        }
        for channel in channels {
            let subject = Subject::new((ObjectType::Channel, channel.id), &channel.name, channel.owner);
            self.check_switches(subject, channel.is_disabled, false);
            if channel.has_delivered || marks.contains_key(&(subject.object, Mark::Delivered)) {
                self.mark(subject.object, Mark::Delivered);
            } else if !channel.is_disabled && channel.members.is_none() {
                self.report(subject, Cause::NeverDelivered);
            }
            if !channel.is_disabled && !used.contains(&channel.id) {
                self.report(subject, Cause::Unused);
            }
        }
    }

    fn check_downtimes(&mut self) {
        let Inventory { alerting, now, zone, long_ago, .. } = self.inventory;
        for downtime in &alerting.downtimes {
            let Some(end) = downtime.active_until(*now, zone) else { continue };
            let object = (ObjectType::Downtime, downtime.id);
            // A series can start again before it ends, which only its mark shows.
            let began = if downtime.cron.is_empty() { downtime.from } else { end - downtime.length_s };
            let is_long = began <= *long_ago || end == 0 || end - now > ENDLESS_S;
            if let Some(since) =
                self.mark(object, Mark::Muted).into_iter().chain(is_long.then_some(began)).min()
            {
                let subject = Subject::new(object, &downtime.name, owner(&downtime.scope));
                self.report_with(subject, Cause::Muted, "", since);
            }
        }
    }

    /// Viewers also see the names of what is disabled.
    fn check_names(&mut self, agent: Subject<'_>, modules: &[ModuleFacts<'_>]) {
        let first = self.found.gaps.len();
        for ModuleFacts { id, names, .. } in modules.iter().filter(|module| shows_argument(module, modules)) {
            let subject = Subject { object: (ObjectType::Module, id.0), name: names.name, ..agent };
            self.report(subject, Cause::ArgumentInName);
        }
        self.found.gaps[first..].sort_by(|a, b| natural_cmp(&a.name, &b.name));
    }

    fn check_host(&mut self, host: &Host<'_>, reaches: &[ModuleReach], limits: &[&Limit]) {
        let Host { agent, modules } = host;
        let alias = if agent.alias.is_empty() { &agent.name } else { &agent.alias };
        let label = Arc::new(GapAgent { id: agent.id, name: agent.name.clone(), alias: alias.clone() });
        let subject = Subject {
            object: (ObjectType::Agent, agent.id.0),
            name: alias,
            group: agent.group,
            agent: Some(&label),
        };
        self.check_switches(subject, agent.disabled, agent.quiet);
        self.check_names(subject, modules);
        if agent.disabled {
            return;
        }
        self.check_limits(subject, limits);
        // Whatever is muted is reported as that, once it has been for long.
        let is_muted = agent.quiet || self.inventory.alerting.muted_groups.contains(&agent.group);
        // The built-in modules have no value where there is nothing to measure.
        let is_built_in = is_built_in(&agent.name);
        let (first, mut when_silent, mut times_out) = (self.found.gaps.len(), None::<Reach>, false);
        for (module, reach) in modules.iter().zip(reaches) {
            let subject =
                Subject { object: (ObjectType::Module, module.id.0), name: module.names.name, ..subject };
            self.check_switches(subject, module.is_disabled, module.is_muted);
            if module.is_disabled {
                continue;
            }
            if let Some(change) = self.inventory.changes.get(&module.id).copied() {
                self.report(subject, Cause::Changed(change));
            }
            if let Some(reason) = module.lasting_gap().filter(|_| !is_built_in) {
                self.report_with(subject, Cause::Missing(reason), module.remark, module.since);
                if let Some(gap) = self.found.gaps.last_mut() {
                    gap.is_plugin = module.module_type.runs_plugin();
                }
            }
            if is_muted || module.is_muted {
                continue;
            }
            if let Reach::Nobody(why) = reach.when_critical
                && module.can_turn_critical()
            {
                self.report(subject, Cause::Critical(why));
            }
            if module.times_out() && !agent.ignore_unknown {
                (when_silent, times_out) = (when_silent.max(Some(reach.when_unknown)), true);
            } else if module.fails_when_silent() && reach.when_critical == Reach::Notified {
                when_silent = Some(Reach::Notified);
            }
        }
        self.found.gaps[first..].sort_by(|a, b| natural_cmp(&a.name, &b.name));
        if is_built_in {
            return;
        }
        if lacks_availability_check(host) {
            self.report(subject, Cause::NoAvailabilityCheck);
        } else if let Some(Reach::Nobody(why)) = when_silent.filter(|_| times_out) {
            self.report(subject, Cause::Silence(why));
        }
    }
}

/// Performance data is renamed with its check, so it counts only once that has been deleted.
fn shows_argument(module: &ModuleFacts<'_>, siblings: &[ModuleFacts<'_>]) -> bool {
    let name = module.names.name;
    if !module.is_fed {
        return module.module_type.runs_plugin() && name_shows_argument(name);
    }
    let feeds_it = |check: &ModuleFacts<'_>| {
        check.is_check && name.strip_prefix(check.names.name).is_some_and(|label| label.starts_with(": "))
    };
    name.rsplit_once(": ").is_some_and(|(check, _)| name_shows_argument(check))
        && !siblings.iter().any(feeds_it)
}

fn lacks_availability_check(Host { agent, modules }: &Host<'_>) -> bool {
    // Such an agent only holds services and other calculations.
    let is_host = modules.is_empty() || modules.iter().any(|module| !module.is_derived);
    is_host && !is_watched(agent, &Vec::from_iter(modules.iter().filter_map(ModuleFacts::outline)))
}

/// A check that notifies nobody of its failure either is reported as that.
fn ignores_missing_data(Host { agent, modules }: &Host<'_>, reaches: &[ModuleReach]) -> bool {
    let ignores = |(module, reach): (&ModuleFacts<'_>, &ModuleReach)| {
        (module.is_check && !module.is_disabled && !module.is_muted)
            && (reach.when_critical == Reach::Notified && reach.when_partial != Reach::Notified)
    };
    !agent.disabled && !agent.quiet && modules.iter().zip(reaches).any(ignores)
}

/// Finds all gaps. It takes time in proportion to the rules times the modules.
pub fn survey(inventory: &Inventory<'_>) -> Survey {
    let matches = match_rules(inventory);
    let mut surveyor = Surveyor { inventory, found: Survey::default() };
    let mut limits = HashMap::<AgentId, Vec<&Limit>>::new();
    for limit in &inventory.limits {
        limits.entry(limit.agent).or_default().push(limit);
    }
    let cluster = Subject::new((ObjectType::Cluster, 0), "", GroupId(0));
    surveyor.check_limits(cluster, &limits.remove(&AgentId(0)).unwrap_or_default());
    if !inventory.open_providers.is_empty() {
        surveyor.report_with(cluster, Cause::OpenMapping, &inventory.open_providers.join(", "), 0);
    }
    surveyor.check_groups();
    for (rule, found) in inventory.alerting.rules.iter().zip(&matches.rules) {
        surveyor.check_rule(rule, found);
    }
    surveyor.check_channels();
    surveyor.check_downtimes();
    let mut hosts: Vec<_> = inventory.hosts.iter().zip(&matches.modules).collect();
    if hosts.iter().any(|(host, reaches)| ignores_missing_data(host, reaches)) {
        surveyor.report(cluster, Cause::MissingDataRule);
    }
    hosts.sort_by(|(a, _), (b, _)| {
        natural_cmp(&a.agent.alias, &b.agent.alias).then(a.agent.id.cmp(&b.agent.id))
    });
    for (host, reaches) in hosts {
        surveyor.check_host(host, reaches, &limits.remove(&host.agent.id).unwrap_or_default());
    }
    let mut found = surveyor.found;
    // A disabled module keeps its mark, because it may be enabled again.
    found.marks.extend(inventory.changes.keys().map(|id| ((ObjectType::Module, id.0), Mark::PredatesUpdate)));
    found.gaps.sort_by_key(|gap| gap.cause.kind());
    found
}
