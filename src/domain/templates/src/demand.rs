//! Collects what an agent's policies want it to have.

use crate::expand::{expand_check, expand_rows, snmp_access};
use crate::merge::explicit_values;
use crate::variables::Bindings;
use crate::{AgentState, AssignedTemplate, ExpandedCheck, Host, Item, ItemKind, ItemState, Membership};
use crate::{Policy, Table, TableRow, Template, Values};
use elpis_monitor::alert::matches_wildcard;
use elpis_monitor::{Module, normalize_name};
use std::cmp::Reverse;
use std::collections::HashSet;

/// Maximum number of checks that policies give one agent.
const MAX_CHECKS: usize = 5000;
const LOST_ROWS: &str =
    "the device no longer returns any rows; it may be starting, or its SNMP view was restricted";

/// The stored result of walking a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Walk {
    /// The rows of the last complete walk; `None` = there was none.
    pub rows: Option<Vec<TableRow>>,
    /// Why the last walk failed; empty = it succeeded.
    pub error: String,
}

impl Walk {
    /// Returns the record after another walk. A failure preserves the rows, so that it retires nothing. So does an empty
    /// table, which is what a device returns while it starts, or after its SNMP view was restricted.
    #[must_use]
    pub fn followed_by(&self, result: Result<Vec<TableRow>, String>) -> Walk {
        let had_rows = self.rows.as_ref().is_some_and(|rows| !rows.is_empty());
        match result {
            Ok(rows) if !rows.is_empty() || !had_rows => Walk { rows: Some(rows), error: String::new() },
            Ok(_) => Walk { rows: self.rows.clone(), error: LOST_ROWS.to_owned() },
            Err(error) => Walk { rows: self.rows.clone(), error },
        }
    }
}

/// A table that has to be walked regularly.
#[derive(Clone, Debug, PartialEq)]
pub struct WalkRequest {
    /// Identifies the walk within its agent. It changes with the address, the credentials and the columns.
    pub key: u64,
    /// The table.
    pub table: Table,
    /// An SNMP check with the address and credentials to use.
    pub access: Module,
}

/// Returns the FNV-1a hash of a walk's parameters. Keys are stored, so the standard library's hashers are unsuitable.
fn walk_key(table: &Table, access: &Module) -> u64 {
    let text = serde_json::json!([table.signature(), explicit_values(access)]).to_string();
    text.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

/// A template within a policy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) template: &'a str,
}

impl Origin<'_> {
    pub(crate) fn item(self, kind: ItemKind, source: &str, name: &str) -> Item {
        let (template, source, name) = (self.template.to_owned(), source.to_owned(), name.to_owned());
        Item { policy: self.policy.id, template, source, name, kind, ..Item::default() }
    }

    pub(crate) fn notice(self, name: &str, state: ItemState, detail: String) -> Item {
        Item { state, detail, ..self.item(ItemKind::Notice, name, name) }
    }

    pub(crate) fn owns(self, item: &Item) -> bool {
        item.policy == self.policy.id && item.template == self.template
    }
}

/// Settings for the reported modules that match a pattern.
#[derive(Debug)]
struct ModulePattern<'a> {
    source: &'a str,
    pattern: String,
    settings: Values,
}

/// The settings that one template wants for a reported module.
#[derive(Debug)]
pub(crate) struct WantedSettings<'a> {
    pub(crate) origin: Origin<'a>,
    pub(crate) source: &'a str,
    pub(crate) settings: Values,
}

/// What an agent's policies want, in order of precedence.
#[derive(Debug, Default)]
pub(crate) struct Demand<'a> {
    pub(crate) policies: Vec<u32>,
    pub(crate) checks: Vec<(Origin<'a>, ExpandedCheck)>,
    modules: Vec<(Origin<'a>, Vec<ModulePattern<'a>>)>,
    /// The items for which it is unknown what is wanted; `None` = all items of the template.
    undecided: Vec<(Origin<'a>, Option<&'a str>)>,
    /// The items that repeat for the rows of a table.
    row_items: Vec<(Origin<'a>, &'a str)>,
    pub(crate) notices: Vec<Item>,
    pub(crate) walks: Vec<WalkRequest>,
    pub(crate) pending_tables: u32,
}

impl<'a> Demand<'a> {
    pub(crate) fn collect(policies: &'a [Policy], state: &AgentState) -> Demand<'a> {
        let mut selected: Vec<&Policy> =
            policies.iter().filter(|policy| policy.selects(&state.agent)).collect();
        selected.sort_by_key(|policy| (Reverse(policy.priority), policy.id));
        let mut demand =
            Demand { policies: selected.iter().map(|policy| policy.id).collect(), ..Demand::default() };
        let unlisted = Membership::default();
        for policy in selected.into_iter().filter(|policy| !policy.is_paused) {
            let membership = policy.members.get(&state.agent.id).unwrap_or(&unlisted);
            for assigned in &policy.templates {
                let origin = Origin { policy, template: &assigned.name };
                if let Err(why) = demand.add_template(origin, assigned, membership, state) {
                    demand.notices.push(origin.notice(&assigned.name, ItemState::Failed, why));
                    demand.undecided.push((origin, None));
                }
            }
        }
        demand
    }

    /// Returns whether an error or a missing walk leaves open if an item is still wanted.
    pub(crate) fn is_undecided(&self, item: &Item) -> bool {
        self.undecided
            .iter()
            .any(|(origin, source)| origin.owns(item) && source.is_none_or(|name| name == item.source))
    }

    /// Returns whether an unwanted item is still part of a table, so that only its row can be missing.
    pub(crate) fn has_vanished(&self, item: &Item) -> bool {
        self.row_items.iter().any(|(origin, source)| origin.owns(item) && *source == item.source)
    }

    /// Returns the settings that each template wants for a reported module.
    pub(crate) fn settings_for(&self, module: &Module) -> Vec<WantedSettings<'a>> {
        let of_template = |(origin, patterns): &(Origin<'a>, Vec<ModulePattern<'a>>)| {
            let matching: Vec<_> =
                patterns.iter().filter(|one| matches_wildcard(&one.pattern, &module.name)).collect();
            let settings = matching.iter().rev().flat_map(|one| one.settings.clone()).collect();
            Some(WantedSettings { origin: *origin, source: matching.first()?.source, settings })
        };
        self.modules.iter().filter_map(of_template).collect()
    }

    fn fail(&mut self, origin: Origin<'a>, source: &'a str, why: String) {
        self.notices.push(origin.notice(source, ItemState::Failed, why));
        self.undecided.push((origin, Some(source)));
    }

    fn add_template(
        &mut self,
        origin: Origin<'a>,
        assigned: &'a AssignedTemplate,
        membership: &Membership,
        state: &AgentState,
    ) -> Result<(), String> {
        let template: &Template = assigned.template.as_ref().map_err(String::clone)?;
        let host = Host { name: &state.agent.name, address: &state.agent.address };
        let bindings = template.bind(Some(host), &assigned.values_with(&membership.variables))?;
        let is_included = |name: &str| !membership.excluded.iter().any(|one| one.eq_ignore_ascii_case(name));
        for item in template.checks.iter().filter(|item| is_included(&item.name)) {
            match expand_check(item, &bindings, None) {
                Ok(check) => self.checks.push((origin, check)),
                Err(why) => self.fail(origin, &item.name, why),
            }
        }
        let mut patterns = Vec::new();
        for item in template.modules.iter().filter(|item| is_included(&item.name)) {
            match (bindings.substitute(&item.name), bindings.substitute_all(&item.settings)) {
                (Ok(pattern), Ok(settings)) => {
                    patterns.push(ModulePattern { source: &item.name, pattern, settings });
                }
                (Err(why), _) | (_, Err(why)) => self.fail(origin, &item.name, why),
            }
        }
        self.modules.push((origin, patterns));
        for table in template.tables.iter().filter(|table| is_included(&table.name)) {
            let sources = table.checks.iter().map(|item| item.name.as_str()).filter(|name| is_included(name));
            self.row_items.extend(sources.map(|source| (origin, source)));
            let result = self.add_table(origin, table, &bindings, state, &is_included);
            if result != Ok(true) {
                self.undecided.extend(table.checks.iter().map(|item| (origin, Some(item.name.as_str()))));
            }
            self.notices.extend(result.err().map(|why| origin.notice(&table.name, ItemState::Failed, why)));
        }
        Ok(())
    }

    /// Adds the checks of a table's known rows. Returns `false` if the table has not been walked yet.
    fn add_table(
        &mut self,
        origin: Origin<'a>,
        table: &Table,
        bindings: &Bindings,
        state: &AgentState,
        is_included: &dyn Fn(&str) -> bool,
    ) -> Result<bool, String> {
        let access = snmp_access(bindings)?;
        let key = walk_key(table, &access);
        if self.walks.iter().all(|walk| walk.key != key) {
            self.walks.push(WalkRequest { key, table: table.clone(), access });
        }
        let Some(walk) = state.walks.get(&key) else {
            self.pending_tables += 1;
            return Ok(false);
        };
        if !table.is_optional && walk.error.is_empty() && walk.rows.as_ref().is_some_and(Vec::is_empty) {
            return Err(table.describe_emptiness());
        }
        let monitored = state
            .items
            .iter()
            .filter(|item| item.kind == ItemKind::Check && item.state != ItemState::Retired);
        let monitored: HashSet<String> = monitored.map(|item| normalize_name(&item.name)).collect();
        let is_monitored = |check: &ExpandedCheck| monitored.contains(&normalize_name(&check.module.name));
        let mut error = (!walk.error.is_empty()).then(|| format!("cannot read the table: {}", walk.error));
        for row in expand_rows(table, walk.rows.as_deref().unwrap_or_default(), bindings)? {
            match row {
                Ok(row) if !row.may_be_added && !row.checks.iter().any(is_monitored) => {}
                Ok(row) if self.checks.len() + row.checks.len() > MAX_CHECKS => {
                    return Err(format!(
                        "the agent would get more than {MAX_CHECKS} checks; filter the table's rows"
                    ));
                }
                Ok(row) => {
                    let included = row.checks.into_iter().filter(|check| is_included(&check.item));
                    self.checks.extend(included.map(|check| (origin, check)));
                }
                Err(why) => error = error.or(Some(why)),
            }
        }
        error.map_or(Ok(true), Err)
    }
}
