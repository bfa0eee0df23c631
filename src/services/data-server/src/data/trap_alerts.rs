//! Updates of the modules that represent trap alerts. They are deduplicated and committed like reports, but they are
//! no contact from the agent, change none of its settings, and create their module in any agent mode.

use super::auto_create::PendingCreate;
use super::convert::ReportHeader;
use super::evaluation::Evaluation;
use super::incoming::{IncomingReport, Rejection};
use super::limits;
use super::reports::{ReportOutcome, Reports};
use super::resolve::ResolvedReport;
use crate::agent_cache::CachedModule;
use elpis_monitor::trap::CATCH_ALL_AGENT;
use elpis_monitor::{Agent, AgentId, GroupId, Module, ModuleType, Reading, Severity, Status, normalize_name};
use elpis_source_api::TrapAlertUpdate;
use elpis_store::{AgentUpdate, LimitKind};

fn new_module(name: &str) -> Module {
    Module {
        description: "Set by a trap rule".to_owned(),
        // Only the trap rule clears the alert, however long no trap arrives.
        ignore_unknown: true,
        ..Module::with_defaults(AgentId(0), name, ModuleType::ASYNC_STRING)
    }
}

fn catch_all_agent(header: &ReportHeader, group: GroupId) -> ReportHeader {
    let (alias, comments) = ("Traps".to_owned(), "Trap alerts of sources that belong to no agent".to_owned());
    ReportHeader {
        agent: Agent { alias, comments, group, ignore_unknown: true, ..header.agent.clone() },
        ..header.clone()
    }
}

impl Reports {
    /// Applies an update, after creating its module if necessary. `group` is the group of a new catch-all agent.
    pub(super) fn process_trap_alert(
        &mut self,
        eval: &mut Evaluation,
        parsed: IncomingReport,
        update: &TrapAlertUpdate,
        (header, group): (&ReportHeader, GroupId),
    ) -> ReportOutcome {
        let now = eval.env.now();
        let cached = eval.agent_named(&header.name);
        let name = normalize_name(&update.module);
        let is_named = |one: &&CachedModule| normalize_name(&one.settings.name) == name;
        let module = cached.and_then(|cached| cached.modules.iter().find(is_named));
        let rejection = |reason| Rejection::new(reason, Some(header.name.clone()));
        let is_clear = update.status == Status::Normal;
        let (existing_agent, header) = match (cached, module) {
            // A disabled agent gets no new alert, but an old one must not return when it is enabled.
            (Some(cached), _) if cached.agent.disabled && !is_clear => {
                return self.acknowledge(eval, parsed.origin);
            }
            (_, Some(module)) if module.settings.disabled => return self.acknowledge(eval, parsed.origin),
            (_, Some(module)) if module.settings.is_check() || !module.settings.is_text() => {
                let why = format!(
                    "another type of module is named {:?}; rename it or the trap rule",
                    update.module
                );
                return self.reject_with_event(eval, parsed, rejection(why), Some(Severity::Critical));
            }
            (Some(cached), Some(module)) => {
                // The update must count as the newest sample, even within the same second.
                let after = if eval.env.settings.lifo { module.state.utimestamp + 1 } else { 0 };
                let time = now.max(module.state.timestamp).max(after);
                let reading = Reading { time, raw: update.text.clone(), given_status: Some(update.status) };
                let agent = cached.agent.id;
                let resolved = ResolvedReport {
                    agent,
                    time,
                    values: vec![(module.id, reading)],
                    update: AgentUpdate { agent, ..AgentUpdate::default() },
                    attachments: Default::default(),
                    over_limit: None,
                };
                self.evaluate(eval, parsed, resolved);
                return ReportOutcome::Done;
            }
            _ if is_clear => return self.acknowledge(eval, parsed.origin),
            (Some(cached), None)
                if limits::modules_allowed(&eval.env.settings, header, cached.modules.len()) == 0 =>
            {
                let limit = eval.env.settings.max_modules_per_agent;
                let hit = limits::hit(LimitKind::Modules, limit, &cached.agent, now);
                let why = hit.to_string();
                eval.env.intake.record_hit(hit);
                return self.reject_with_event(eval, parsed, rejection(why), Some(Severity::Critical));
            }
            (Some(cached), None) => (Some(cached.agent.id), header.clone()),
            (None, _) if header.name == CATCH_ALL_AGENT => (None, catch_all_agent(header, group)),
            // The agent was deleted after it sent the trap.
            (None, _) => return self.acknowledge(eval, parsed.origin),
        };
        let (report, modules) = (parsed.key.unique, vec![new_module(&update.module)]);
        self.creates.add(PendingCreate {
            report,
            existing_agent,
            header,
            modules,
            replaced: Vec::new(),
            is_approved: true,
            site: String::new(),
        });
        self.creates.park(parsed);
        ReportOutcome::Waiting
    }
}
