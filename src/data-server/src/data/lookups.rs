//! Database requests that a lane needs in order to process a report. They run in background tasks, so the
//! lane's loop continues while the reports wait.

use super::auto_create::{Lack, Outcome};
use super::convert::Facts;
use super::intake_sync::Intake;
use super::lane::Lane;
use super::limits::admit_agents;
use crate::context::Base;
use crate::session::within;
use elpis_monitor::{Agent, AgentId, GroupId, ModuleId, plain_name};
use elpis_store::{CommitError, Group, New, StoreError, StoredRows, Writer};
use elpis_tentacle::spool::Entry;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::sleep;

const AGAIN: Duration = Duration::from_millis(100);
/// The `tgroup` row for agents whose report specifies no existing group.
const UNKNOWN_GROUP: GroupId = GroupId(10);

/// The result of a background request that reports are waiting for.
#[derive(Debug)]
pub(super) enum Answer {
    /// The keys of already committed reports, with their receive times.
    Known(HashMap<[u8; 32], i64>),
    /// The missing agents and modules were created, or already existed.
    Made(Result<Vec<Outcome>, CommitError>),
    /// An agent, and the agent that has the parent name from its report, if any.
    Parent(AgentId, Option<AgentId>),
    /// An agent, the requested modules with their start times, and their stored samples.
    Curves(AgentId, Vec<(ModuleId, i64)>, HashMap<ModuleId, StoredRows>),
    /// A report was forwarded to the shard that it belongs to. `false` if forwarding failed.
    HandedOn(Entry, bool),
}

/// Retries a database query until it succeeds, and records each result in the health tracker.
pub(super) async fn asked<T>(
    base: &Base,
    part: &'static str,
    mut ask: impl AsyncFnMut() -> Result<T, StoreError>,
) -> T {
    loop {
        base.health.begin(part);
        match ask().await {
            Ok(answer) => {
                base.health.ok(part);
                return answer;
            }
            Err(error) => base.health.failed(part, &error),
        }
        sleep(AGAIN).await;
    }
}

/// Creates agents and modules, retrying until each one exists or has failed permanently.
async fn create(
    (base, writer, intake): (&Base, &Writer, &Intake),
    lacking: Vec<Lack>,
    agents_per_hour: u32,
    now: i64,
) -> Result<Vec<Outcome>, CommitError> {
    let (lacking, rejected) = admit_agents((base, writer, intake), lacking, agents_per_hour, now).await?;
    let names_group = |lack: &Lack| lack.stands.is_none() && !lack.facts.group.is_empty();
    let groups = match lacking.iter().any(names_group) {
        true => asked(base, "groups", async || base.store.groups().await).await,
        false => Vec::new(),
    };
    let (mut reports, mut new) = (Vec::new(), Vec::new());
    for Lack { report, stands, facts, modules } in lacking {
        reports.push((report, stands));
        new.push(match stands {
            Some(agent) => New::Modules(agent, modules),
            None => {
                let group = group_of(&groups, &facts);
                // `last_remote_contact` is only stored with the first report. Otherwise the data server that
                // evaluates that report would compare the report's clock with itself.
                let agent = Agent { group, last_contact: now, ..facts.agent };
                New::Agent(Box::new(agent), modules)
            }
        });
    }
    let has_crashed = reports.iter().any(|(report, _)| intake.crashes.count(report) > 0);
    let (mut made, mut at_once) = (Vec::new(), if has_crashed { 1 } else { new.len() });
    while made.len() < new.len() {
        let part = made.len()..new.len().min(made.len() + at_once);
        let keys = reports[part.clone()].iter().map(|(report, _)| *report).collect();
        match intake.crashes.track_batch(keys, base.store.create(writer, &new[part], now)).await {
            Ok(done) => {
                base.health.ok("create");
                made.extend(done);
                continue;
            }
            Err(CommitError::Fenced) => return Err(CommitError::Fenced),
            Err(CommitError::NoLease) => {}
            Err(CommitError::Unknown(why) | CommitError::NotDone(why)) => {
                base.health.failed("create", &why);
                // The transaction may have timed out, so retry with smaller chunks.
                at_once = at_once.div_ceil(2);
            }
        }
        sleep(AGAIN).await;
    }
    let made = reports.into_iter().zip(made).map(|((report, agent), made)| (report, agent, made));
    let rejected =
        rejected.into_iter().map(|(lack, reason)| (lack.report, None, Err(StoreError::Invalid(reason))));
    Ok(made.chain(rejected).collect())
}

impl Lane {
    /// Runs a request in a background task. No further report is processed until the result arrives.
    pub(super) fn ask(&mut self, question: impl Future<Output = Answer> + 'static) {
        self.is_asking = true;
        self.ask_beside(question);
    }

    fn ask_beside(&self, question: impl Future<Output = Answer> + 'static) {
        let answers = self.answers_in.clone();
        tokio::task::spawn_local(within(self.session.clone(), async move {
            // Sending fails only after the session has ended.
            let _ = answers.send(question.await).await;
        }));
    }

    pub(super) fn ask_known(&mut self, keys: Vec<[u8; 32]>) {
        let base = self.base.clone();
        self.ask(async move {
            Answer::Known(asked(&base, "reports", async || base.store.reports_known_since(&keys).await).await)
        });
    }

    /// Starts creating agents and modules. Other reports are processed in the meantime.
    pub(super) fn ask_lacking(&self, lacking: Vec<Lack>) {
        let (base, writer) = (self.base.clone(), self.writer.clone());
        let now = base.link.cluster_now_ms().div_euclid(1000);
        let (intake, limit) = (self.intake.clone(), self.settings.max_new_agents_per_hour);
        self.ask_beside(
            async move { Answer::Made(create((&base, &writer, &intake), lacking, limit, now).await) },
        );
    }

    pub(super) fn ask_parent(&mut self, agent: AgentId, name: String) {
        let base = self.base.clone();
        self.ask(async move { Answer::Parent(agent, base.store.agent_named(&name).await.ok().flatten()) });
    }

    /// Starts loading stored samples. Reports of other agents are processed in the meantime.
    pub(super) fn ask_curves(&self, agent: AgentId, wanted: [Vec<(ModuleId, i64)>; 2]) {
        let base = self.base.clone();
        self.ask_beside(async move {
            let mut found = HashMap::new();
            for (text, modules) in [false, true].into_iter().zip(&wanted) {
                found.extend(curves(&base, modules, text).await);
            }
            Answer::Curves(agent, wanted.concat(), found)
        });
    }
}

/// Returns the report's group if it exists and the report has its password, and the default group otherwise.
fn group_of(groups: &[Group], facts: &Facts) -> GroupId {
    let open = |password: &str| password.is_empty() || password == facts.group_password;
    let named = |plain: bool| {
        let is = |name: &str| {
            if plain { plain_name(name) == plain_name(&facts.group) } else { name == facts.group }
        };
        groups.iter().find(|group| is(&group.name))
    };
    let found = named(false).or_else(|| named(true)).filter(|group| open(group.password.expose()));
    found.map_or(UNKNOWN_GROUP, |group| group.id)
}

async fn curves(base: &Base, modules: &[(ModuleId, i64)], text: bool) -> HashMap<ModuleId, StoredRows> {
    let mut slow = 0;
    loop {
        match base.store.stored_since(modules, text).await {
            Ok(stored) => {
                base.health.ok("late samples");
                return stored;
            }
            // There is too much to read. Give up, so that the late samples are rejected and other reports can
            // proceed.
            Err(StoreError::Timeout { .. }) if slow == 2 => {
                base.health.ok("late samples");
                return HashMap::new();
            }
            Err(error) => {
                slow += u32::from(matches!(error, StoreError::Timeout { .. }));
                base.health.failed("late samples", &error);
            }
        }
        sleep(AGAIN).await;
    }
}
