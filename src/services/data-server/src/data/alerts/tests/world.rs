//! A lane's alerting with a simulated database and clock.

use crate::agent_cache::AgentCache;
use crate::batch::BatchBuilder;
use crate::data::alerts::Alerts;
use crate::unknown_detection::{Coverage, UnknownDetector};
use elpis_monitor::alert::*;
use elpis_monitor::missing_data::dismissal::Dismissal;
use elpis_monitor::*;
use elpis_store::{LoadedAgent, NewNotification, Writer};
use std::collections::{BTreeMap, BTreeSet, HashMap};

pub(super) const AGENTS: usize = 2;
pub(super) const MODULES: usize = 6;
/// The channel that has a minimum interval, and that interval in seconds.
pub(super) const MIN_INTERVAL: (u32, u32) = (3, 20);
/// Start time of the simulation: noon, so that no rule's active hours cross midnight by accident.
const START: i64 = 20_000 * 86_400 + 43_200;

/// The committed state.
#[derive(Default)]
pub(super) struct Database {
    pub(super) agents: Vec<Agent>,
    pub(super) overrides: AgentOverrides,
    pub(super) modules: Vec<(Module, ModuleState)>,
    pub(super) alerting: AlertingConfig,
    pub(super) cascade: HashMap<AgentId, CascadeNode>,
    pub(super) alerts: BTreeMap<AlertKey, AlertState>,
    pub(super) acknowledged: BTreeMap<ModuleId, Acknowledgement>,
    pub(super) dismissed: BTreeMap<ModuleId, Dismissal>,
    pub(super) outbox: Vec<NewNotification>,
    pub(super) events: Vec<Event>,
    /// Agents whose changes the data server has not read yet.
    pub(super) changed: BTreeSet<AgentId>,
}

impl Database {
    /// Removes the module's acknowledgement and returns whether there was one.
    pub(super) fn unacknowledge(&mut self, module: ModuleId) -> bool {
        let was_acknowledged = self.acknowledged.remove(&module).is_some();
        for (_, state) in
            self.alerts.iter_mut().filter(|((module_id, _), _)| was_acknowledged && *module_id == module)
        {
            state.counters.fired = 0;
        }
        was_acknowledged
    }

    fn load(&self, id: AgentId) -> LoadedAgent {
        let modules: Vec<_> = self.modules.iter().filter(|(module, _)| module.agent == id).cloned().collect();
        let belongs_to_agent = |id: &ModuleId| modules.iter().any(|(module, _)| module.id == *id);
        let states = self.alerts.iter().filter(|((module, _), _)| belongs_to_agent(module));
        let acknowledged = self.acknowledged.iter().filter(|(module, _)| belongs_to_agent(module));
        let alerts = StoredAlerts {
            states: states.map(|(key, state)| (*key, state.clone())).collect(),
            acknowledged: acknowledged.map(|(module, one)| (*module, *one)).collect(),
            dismissed: self
                .dismissed
                .clone()
                .into_iter()
                .filter(|(module, _)| belongs_to_agent(module))
                .collect(),
        };
        let (agent, (seen, info)) = (self.agents[id.0 as usize - 1].clone(), Default::default());
        LoadedAgent {
            agent,
            modules,
            last_samples: seen,
            next_position: MODULES as u16,
            info,
            overrides: self.overrides.clone(),
            alerts,
            credentials: Default::default(),
            pinned_nodes: Vec::new(),
            has_pin_fallback: false,
            site: String::new(),
        }
    }
}

pub(super) struct World {
    pub(super) now: i64,
    pub(super) db: Database,
    pub(super) cache: AgentCache,
    settings: GlobalSettings,
    alerts: Alerts,
    /// The revision of the rules in `alerts`.
    revision: u64,
    detector: UnknownDetector,
    pub(super) builder: BatchBuilder,
    /// The samples in the open batch.
    samples: Vec<(ModuleId, ModuleState)>,
}

fn context(now: i64, settings: &GlobalSettings) -> Context<'_> {
    Context { now, local_offset_s: 0, mute: false, settings }
}

impl World {
    /// Creates two agents with three modules each, one of them asynchronous, and three rules. The third rule
    /// has recovery disabled.
    pub(super) fn new() -> World {
        let agent = |id: u32| {
            let (name, group) = (format!("a{id}"), GroupId(id));
            Agent { id: AgentId(id), alias: name.clone(), name, group, interval_s: 10, ..Agent::default() }
        };
        let module = |index: u32| {
            let module_type =
                ModuleType::from_name(if index < 4 { "generic_data" } else { "async_data" }).unwrap();
            let module = Module {
                id: ModuleId(index + 1),
                position: index as u16,
                critical: Threshold { min: 90.0, ..Threshold::default() },
                ..Module::with_defaults(AgentId(index % AGENTS as u32 + 1), &format!("m{index}"), module_type)
            };
            (module.clone(), ModuleState::new(&module))
        };
        let rule = |(id, condition): (u32, &str)| {
            let mut rule = Rule {
                id,
                channels: vec![RuleChannel { channel: 1, ..RuleChannel::default() }],
                notifies_recovery: id < 3,
                ..Rule::default()
            };
            (rule.template.name, rule.template.condition) =
                (condition.to_owned(), Condition::parse(condition).unwrap());
            rule
        };
        let rules = (1..).zip(["critical", "unknown", "above 50"]).map(rule).collect();
        let db = Database {
            agents: (1..=AGENTS as u32).map(agent).collect(),
            modules: (0..MODULES as u32).map(module).collect(),
            alerting: AlertingConfig {
                rules,
                min_intervals: [MIN_INTERVAL].into(),
                ..AlertingConfig::default()
            },
            ..Database::default()
        };
        let settings = GlobalSettings { timezone: "UTC".to_owned(), ..GlobalSettings::default() };
        let alerts = Alerts::new(Default::default(), &context(START, &settings));
        let (cache, detector, builder, samples) = Default::default();
        let mut world =
            World { now: START, db, cache, settings, alerts, revision: 0, detector, builder, samples };
        world.fail_over();
        world
    }

    /// Simulates a takeover by another data server. Uncommitted state is lost.
    pub(super) fn fail_over(&mut self) {
        let ctx = context(self.now, &self.settings);
        (self.cache, self.detector, self.builder, self.samples) = Default::default();
        self.revision = self.db.alerting.revision;
        self.alerts = Alerts::new((self.db.alerting.clone(), self.db.cascade.clone()), &ctx);
        for agent in &self.db.agents {
            self.alerts.load_agent(
                &mut self.cache,
                self.db.load(agent.id),
                (&ctx, self.now * 1000),
                &mut self.builder,
            );
        }
        self.db.changed.clear();
    }

    pub(super) fn sample(&mut self, index: usize, value: u32) {
        let ctx = context(self.now, &self.settings);
        let (id, agent) = (self.db.modules[index].0.id, self.db.modules[index].0.agent);
        let agent = self.cache.get_mut(agent).unwrap();
        let position = agent.module_index(id).unwrap();
        let module = agent.modules[position].to_module();
        if agent.agent.disabled || module.disabled || agent.safe_mode_trigger().is_some_and(|safe| safe != id)
        {
            return;
        }
        (agent.agent.last_contact, agent.last_report) = (self.now, self.now);
        let reading = Reading { time: self.now, raw: value.to_string(), given_status: None };
        let outcome = process(&agent.agent, &module, &agent.modules[position].state, &reading, &ctx);
        self.samples.push((id, outcome.state.clone()));
        self.alerts.apply_outcome(
            agent,
            (position, &module),
            outcome,
            (&ctx, self.now * 1000),
            &mut self.builder,
        );
    }

    /// Applies an observation with a remark, as the sources of series and derived modules do.
    pub(super) fn observe(&mut self, index: usize, observation: self_monitoring::Observation, remark: &str) {
        let (ctx, module) = (context(self.now, &self.settings), &self.db.modules[index].0);
        let agent = self.cache.get_mut(module.agent).unwrap();
        let position = agent.module_index(module.id).unwrap();
        let subject = (&agent.agent, module, &agent.modules[position].state);
        let outcome = observation.apply(remark, subject, self.now, &ctx);
        self.alerts.apply_outcome(
            agent,
            (position, module),
            outcome,
            (&ctx, self.now * 1000),
            &mut self.builder,
        );
    }

    /// Records a run of a check that produced no value.
    pub(super) fn fail_check(&mut self, index: usize) {
        let (id, agent) = (self.db.modules[index].0.id, self.db.modules[index].0.agent);
        let agent = self.cache.get_mut(agent).unwrap();
        let position = agent.module_index(id).unwrap();
        agent.modules[position].state.last_slot = self.now;
    }

    /// Records the run of a check for a slot: its value, if it has one, and its error.
    pub(super) fn run_check(&mut self, index: usize, slot: i64, value: Option<i64>, error: &str) {
        let (ctx, module) = (context(self.now, &self.settings), &self.db.modules[index].0);
        let agent = self.cache.get_mut(module.agent).unwrap();
        let position = agent.module_index(module.id).unwrap();
        let state = &agent.modules[position].state;
        let mut outcome = match value {
            Some(value) => {
                let reading = Reading { time: slot, raw: value.to_string(), given_status: None };
                process(&agent.agent, module, state, &reading, &ctx)
            }
            None => process_error(&agent.agent, module, state, slot, error, &ctx),
        };
        if !error.is_empty() {
            outcome.state.last_error = error.to_owned();
        }
        self.alerts.apply_outcome(
            agent,
            (position, module),
            outcome,
            (&ctx, self.now * 1000),
            &mut self.builder,
        );
    }

    /// Runs the work that a lane does every second, apart from processing samples.
    pub(super) fn run_second(&mut self, reads_changes: bool) {
        let World { db, cache, alerts, builder, .. } = self;
        let ctx = context(self.now, &self.settings);
        let eval = (&ctx, self.now * 1000);
        if reads_changes {
            if db.alerting.revision != self.revision {
                self.revision = db.alerting.revision;
                alerts.configure(db.alerting.clone(), cache, &ctx);
            }
            alerts.set_cascade(db.cascade.clone(), self.now);
            for agent in std::mem::take(&mut db.changed) {
                let mut loaded = db.load(agent);
                loaded.agent.last_contact = cache.get(agent).unwrap().agent.last_contact;
                alerts.load_agent(cache, loaded, eval, builder);
            }
        }
        alerts.tick(&ctx);
        let write = |agent: &Agent, module: &Module, outcome| builder.add_outcome(agent, module, outcome);
        let coverage = |_, _: crate::agent_cache::NodePin<'_>, _: &Module| Some(Coverage::Monitored(0));
        self.detector.has_older_nodes = alerts.has_older_nodes();
        let findings = self.detector.scan_next(cache, |_, _| Some(ctx.now), coverage, &ctx, write);
        alerts.apply_findings(cache, findings, eval, builder);
        for step in 0.. {
            if !alerts.has_work(self.now) {
                break;
            }
            assert!(step < 100, "a timer keeps firing");
            alerts.evaluate_next(cache, |_| true, eval, builder);
        }
    }

    /// Commits the open batch. Returns the states after its samples.
    pub(super) fn commit(&mut self) -> Vec<(ModuleId, ModuleState)> {
        let writer = Writer { name: String::new(), session: 1, incarnation: 1 };
        let batch = std::mem::take(&mut self.builder).seal(writer, 1, self.now, |_| None).batch;
        let db = &mut self.db;
        for (module, state) in &mut db.modules {
            let agent = self.cache.get(module.agent).unwrap();
            *state = agent.modules[agent.module_index(module.id).unwrap()].state.clone();
            db.agents[module.agent.0 as usize - 1].last_contact = agent.agent.last_contact;
        }
        for update in batch.agents {
            let agent = &mut db.agents[update.agent.0 as usize - 1];
            agent.disabled = update.disabled.unwrap_or(agent.disabled);
        }
        for (key, (_, state)) in batch.alerts.states {
            let stored = db.alerts.entry(key).or_default();
            *stored = AlertState { disabled: stored.disabled, standby: stored.standby, ..state };
        }
        db.acknowledged.retain(|module, one| batch.alerts.ended_acks.get(module) != Some(&one.at));
        db.dismissed.retain(|module, one| batch.alerts.ended_acks.get(module) != Some(&one.at));
        for message in batch.alerts.notifications {
            let key = |m: &NewNotification| (m.module, m.rule, m.channel, m.kind, m.reference, m.firings);
            assert!(
                db.outbox.iter().all(|other| key(other) != key(&message)),
                "the outbox would drop {message:?}"
            );
            db.outbox.push(message);
        }
        db.events.extend(batch.events);
        std::mem::take(&mut self.samples)
    }

    /// Advances the clock without samples.
    pub(super) fn wait(&mut self, seconds: i64) {
        for _ in 0..seconds {
            self.run_second(true);
            self.commit();
            self.now += 1;
        }
    }
}
