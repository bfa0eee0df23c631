//! Lets everything that selects agents or modules by name follow a rename, and reports what cannot.
//!
//! A selector is rewritten only if the caller may change all groups that it reaches. It then selects what it did before,
//! so the permission for the rename is sufficient.

use super::command::{AuditChange, CommandScope};
use super::entity::Cascade;
use super::keep_alive::KeepAlive;
use super::statements::statements;
use super::transaction::TxAbort;
use elpis_monitor::alert::{Rename, RewriteLimits, Scope, follow_renames};
use elpis_monitor::{Agent, AgentId, GroupId};
use parking_lot::Mutex;
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeSet, HashMap};

statements! {
    AGENTS = "SELECT id_agent, name, alias, id_group FROM tagent";
}

/// The statement for [`Renames::follow_rows`], for a table with the columns `id`, `modules` and `agents`.
macro_rules! set_lists {
    ($table:literal) => {
        concat!(
            "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$[0]', modules TEXT CHARACTER SET utf8mb4 PATH '$[1]', \
             agents TEXT CHARACTER SET utf8mb4 PATH '$[2]')) v STRAIGHT_JOIN ",
            $table,
            " t ON t.id=v.id SET t.modules=v.modules, t.agents=v.agents"
        )
    };
}
pub(crate) use set_lists;

/// Something that selects agents or modules by name.
pub(crate) struct Selector {
    /// Its type and name, for the audit log.
    pub(crate) label: String,
    /// The label for the caller; `None` = they must not learn of it.
    pub(crate) visible_label: Option<String>,
    /// The group that owns it; 0 = none.
    pub(crate) owner: u32,
    pub(crate) scope: Scope,
}

impl Selector {
    pub(crate) fn new(label: String, is_visible: bool, owner: u32, scope: Scope) -> Selector {
        Selector { visible_label: is_visible.then(|| label.clone()), label, owner, scope }
    }

    /// Returns whether its owner and all agents that it can select are in these groups.
    pub(crate) fn is_within(&self, groups: &crate::Scope) -> bool {
        groups.contains(self.owner)
            && (groups.is_all() || !self.scope.groups.is_empty())
            && self.scope.groups.iter().all(|group| groups.contains(group.0))
    }
}

/// Returns whether the lists of a scope have at most these numbers of characters.
pub(crate) fn fits(scope: &Scope, max_modules: usize, max_agents: usize) -> bool {
    scope.modules.chars().count() <= max_modules && scope.agents.chars().count() <= max_agents
}

/// What happened to the selectors of one renamed object.
#[derive(Debug, Default)]
struct Outcome {
    followed: BTreeSet<String>,
    lost: BTreeSet<String>,
    /// Those that match a name only without its secret. A user chose any other name.
    gained: BTreeSet<String>,
    /// For the audit log, including the selectors that the caller cannot see.
    details: BTreeSet<(String, String)>,
}

impl Outcome {
    fn summary(&self) -> String {
        let list = |labels: &BTreeSet<String>| Vec::from_iter(labels.iter().map(String::as_str)).join(", ");
        let mut sentences = Vec::new();
        if !self.lost.is_empty() {
            sentences.push(format!(
                "Warning: no longer selected by {}. Add the new name there, or change the name back.",
                list(&self.lost)
            ));
        }
        if !self.gained.is_empty() {
            sentences.push(format!(
                "Warning: now also selected by {}. Change the pattern there, or choose another name.",
                list(&self.gained)
            ));
        }
        if !self.followed.is_empty() {
            sentences.push(format!("Updated for the new name: {}.", list(&self.followed)));
        }
        sentences.join(" ")
    }
}

/// The renames of one command, which are all of modules or all of aliases.
#[derive(Debug)]
pub(crate) struct Renames {
    pub(crate) all: Vec<Rename>,
    /// For each rename, the ID of the object in whose audit record it is reported.
    subjects: Vec<u32>,
    agents: Vec<Agent>,
    outcomes: Mutex<HashMap<u32, Outcome>>,
}

impl Renames {
    /// Announces stored renames, each with the ID of an object in `affected`, and adds the outcome to that object.
    pub(crate) async fn announce(
        c: &mut MySqlConnection,
        renames: Vec<(u32, Rename)>,
        affected: &mut [AuditChange],
    ) -> Result<(), TxAbort> {
        if renames.is_empty() {
            return Ok(());
        }
        let rows: Vec<(u32, String, String, u32)> = sqlx::query_as(AGENTS).fetch_all(&mut *c).await?;
        let agent = |(id, name, alias, group)| Agent {
            id: AgentId(id),
            name,
            alias,
            group: GroupId(group),
            ..Agent::default()
        };
        let (subjects, mut all): (_, Vec<Rename>) = renames.into_iter().unzip();
        let mut agents: Vec<Agent> = rows.into_iter().map(agent).collect();
        let renamed = all.iter_mut().map(|rename| &mut rename.agent);
        super::tags::add_to_agents(c, agents.iter_mut().chain(renamed).collect()).await?;
        let renames = Renames { all, subjects, agents, outcomes: Mutex::default() };
        Cascade::Renamed(&renames).run(c).await?;
        let mut outcomes = renames.outcomes.into_inner();
        // A response shows only the first objects.
        let is_harmless = |outcome: &Outcome| outcome.lost.is_empty() && outcome.gained.is_empty();
        affected.sort_by_key(|change| outcomes.get(&change.id).is_none_or(is_harmless));
        for change in affected {
            if let Some(outcome) = outcomes.remove(&change.id) {
                change.summary = outcome.summary();
                change.values.extend(outcome.details);
            }
        }
        Ok(())
    }

    /// Returns the new scope of each selector that has to be changed, with its key. The caller must store them.
    pub(crate) async fn follow<K>(
        &self,
        c: &mut MySqlConnection,
        selectors: Vec<(K, Selector)>,
        limits: RewriteLimits,
    ) -> Result<Vec<(K, Scope)>, sqlx::Error> {
        let (mut changed, mut keep_alive) = (Vec::new(), KeepAlive::start());
        for (key, selector) in selectors {
            changed.extend(self.rewrite(&selector, limits).map(|scope| (key, scope)));
            keep_alive.tick(c).await?;
        }
        Ok(changed)
    }

    /// Like [`Renames::follow`], but stores the scopes with a `set_lists!` statement. Returns whether any changed.
    pub(crate) async fn follow_rows(
        &self,
        c: &mut MySqlConnection,
        update: &'static str,
        selectors: Vec<(u64, Selector)>,
        limits: RewriteLimits,
    ) -> Result<bool, TxAbort> {
        let changed = self.follow(c, selectors, limits).await?;
        if !changed.is_empty() {
            let rows: Vec<_> =
                changed.iter().map(|(id, scope)| json!([id, scope.modules, scope.agents])).collect();
            sqlx::query(update).bind(json!(rows).to_string()).execute(c).await?;
        }
        Ok(!changed.is_empty())
    }

    fn rewrite(&self, selector: &Selector, limits: RewriteLimits) -> Option<Scope> {
        let before = &selector.scope;
        for (one, subject) in self.all.iter().zip(&self.subjects) {
            if one.hides_secret && one.is_in(before) && !one.was_in(before) {
                self.outcomes
                    .lock()
                    .entry(*subject)
                    .or_default()
                    .gained
                    .extend(selector.visible_label.clone());
            }
        }
        let selected: Vec<_> =
            self.all.iter().zip(&self.subjects).filter(|(one, _)| one.was_in(before)).collect();
        let is_module = selected.first()?.0.is_module;
        let list = |scope: &Scope| if is_module { scope.modules.clone() } else { scope.agents.clone() };
        if list(before).is_empty() {
            return None;
        }
        let may_change = selector.is_within(&CommandScope::current().write);
        let after =
            if may_change { follow_renames(before, &self.all, &self.agents, limits) } else { before.clone() };
        let has_changed = list(&after) != list(before);
        let reason = match (may_change, limits.may_add) {
            (false, _) => "it applies to groups that you cannot change",
            (true, true) => "its list of names is full, or the name is ambiguous",
            (true, false) => "its pattern is not specific to this object, or cannot hold the name",
        };
        let mut outcomes = self.outcomes.lock();
        for (rename, subject) in selected {
            let outcome = outcomes.entry(*subject).or_default();
            let detail = if !rename.is_in(&after) {
                outcome.lost.extend(selector.visible_label.iter().map(|label| format!("{label} ({reason})")));
                format!("no longer selects {}", rename.to)
            } else if has_changed {
                outcome.followed.extend(selector.visible_label.clone());
                format!("{} → {}", list(before), list(&after))
            } else {
                continue;
            };
            outcome.details.insert((selector.label.clone(), detail));
        }
        has_changed.then_some(after)
    }
}
