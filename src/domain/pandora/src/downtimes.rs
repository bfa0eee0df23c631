//! Translates scheduled downtimes.

mod members;
mod schedule;

pub use members::{Members, scopes, scopes_by_name};
pub use schedule::{Period, Schedule, schedule};

use crate::{Context, Item, Kind, Row, Stage};
use elpis_monitor::alert::Scope;
use elpis_monitor::format::{count_of, ellipsize};
use members::module_lists;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

pub(crate) const TABLES: &[&str] =
    &["tagente", "tplanned_downtime", "tplanned_downtime_agents", "tplanned_downtime_modules"];
pub(crate) const STAGES: &[Stage] = &[Stage::Tables(translate)];

/// Past downtimes count in availability reports. Elpis refuses those that ended much longer ago than this.
const MAX_AGE_S: i64 = 366 * 86_400;
/// The most downtimes that one from the past may become. Every node keeps them all in memory.
const MAX_PAST_SCOPES: usize = 20;
const MAX_REASON_CHARS: usize = 400;

struct Translator<'a> {
    context: Context<'a>,
    /// The members, by downtime.
    agents: HashMap<i64, Vec<&'a Row>>,
    modules: HashMap<i64, Vec<&'a Row>>,
    /// The aliases that differ from the name of their agent.
    aliases: HashSet<String>,
}

fn translate(context: Context<'_>) -> Vec<Item> {
    let table = |name: &str| context.source.table(name);
    let alias = |row: &Row| Some(row.text("alias")).filter(|alias| *alias != row.text("nombre"));
    let translator = Translator {
        context,
        agents: table("tplanned_downtime_agents").grouped("id_downtime"),
        modules: table("tplanned_downtime_modules").grouped("id_downtime"),
        aliases: table("tagente").rows().filter_map(alias).collect(),
    };
    table("tplanned_downtime").rows().map(|row| translator.downtime(row)).collect()
}

impl Translator<'_> {
    fn downtime(&self, row: &Row) -> Item {
        let Context { source_zone, zone, now, .. } = self.context;
        let mut item = Item::new(Kind::DOWNTIME, row.int("id"), row.text("name"));
        let Schedule { periods, notes } = match schedule(row, source_zone, zone, now) {
            Ok(schedule) => schedule,
            Err(why) => return item.skipped(format!("{why} Schedule it under Downtimes if it is needed.")),
        };
        let has_ended =
            |at: i64| periods.iter().all(|one| one.cron.is_empty() && one.from <= at - one.duration_s);
        if has_ended(now - MAX_AGE_S) {
            return item.skipped("It ended more than a year ago. Nothing needs to be done.");
        }
        let mut members = self.members(row, &mut item);
        // An agent has room for few tags, so none is spent on the past.
        let tagged = if has_ended(now) { Vec::new() } else { tag_many_agents(&mut members, &mut item) };
        let (ambiguous, members): (Members, Members) =
            members.into_iter().partition(|(name, _)| self.aliases.contains(name));
        let scopes = [tagged, scopes(&members), scopes_by_name(&ambiguous)].concat();
        if scopes.is_empty() {
            return item.skipped(
                "It covers no imported agent or module. Schedule it under Downtimes if it is needed.",
            );
        }
        if has_ended(now) && scopes.len() > MAX_PAST_SCOPES {
            return item.skipped(
                "It has ended, and has too many members to list. To exclude its period from availability reports, \
                 schedule it for a group or a tag under Downtimes.",
            );
        }
        let reason = reason(row);
        item.detail.clone_from(&reason);
        for scope in &scopes {
            for Period { from, duration_s, cron } in &periods {
                let entry = json!({
                    "reason": reason, "agents": scope.agents, "modules": scope.modules,
                    "from": from, "duration_s": duration_s, "cron": cron,
                });
                item.add("added_downtimes", entry);
            }
        }
        for note in notes {
            item.differs(note);
        }
        if let count @ 2.. = scopes.len() * periods.len() {
            item.differs(format!(
                "It becomes {count} downtimes with the same reason, because one cannot express its members or times."
            ));
        }
        if matches!(row.raw("type_downtime"), "disable_agents" | "disable_agent_modules") && !has_ended(now) {
            item.differs(
                "It suppresses notifications, but disables nothing: checks run, and samples are stored.",
            );
        }
        item
    }

    fn members(&self, row: &Row, item: &mut Item) -> Members {
        let is_for_agents = matches!(row.raw("type_downtime"), "disable_agents" | "disable_agents_alerts");
        let (id, mut members, mut partial, mut missing) = (row.int("id"), Members::new(), HashSet::new(), 0);
        for member in self.agents.get(&id).into_iter().flatten() {
            match item.refer(self.context, Kind::AGENT, member.int("id_agent")) {
                Some(agent) if is_for_agents || member.flag("all_modules") => {
                    members.insert(agent.name.clone(), None);
                }
                Some(_) => {
                    partial.insert(member.int("id_agent"));
                }
                None => missing += 1,
            }
        }
        // The source also lists the modules of whole agents, and of agents that are no longer members.
        let modules = self.modules.get(&id).into_iter().flatten();
        for member in modules.filter(|member| partial.contains(&member.int("id_agent"))) {
            let Some(module) = item.refer(self.context, Kind::MODULE, member.int("id_agent_module")) else {
                missing += 1;
                continue;
            };
            if let Some(names) = members.entry(module.agent.clone()).or_insert_with(|| Some(BTreeSet::new()))
            {
                names.insert(module.name.clone());
            }
        }
        if missing > 0 {
            item.differs(format!("It leaves out {} that Elpis does not have.", count_of(missing, "member")));
        }
        members
    }
}

/// If the largest set of agents with the same modules would need many downtimes, gives them a tag instead. Returns the
/// scopes that replace them.
fn tag_many_agents(members: &mut Members, item: &mut Item) -> Vec<Scope> {
    const MAX_LISTS: usize = 3;
    let mut alike: BTreeMap<_, Members> = BTreeMap::new();
    for (name, modules) in &*members {
        alike.entry(modules.clone()).or_default().insert(name.clone(), None);
    }
    let largest = alike.into_iter().max_by_key(|(_, agents)| agents.len());
    let Some((modules, agents)) = largest.filter(|(_, agents)| scopes(agents).len() > MAX_LISTS) else {
        return Vec::new();
    };
    let tag = format!("downtime:{}", item.key.1);
    for name in agents.keys() {
        members.remove(name);
        item.add("agents", json!({ "name": name, "tags": format!("+{tag}") }));
    }
    item.differs(format!("Its agents are too many to list, so they get the tag {tag}, which it selects."));
    let scope = |modules| Scope { agents: format!("tag:{tag}"), modules, ..Scope::default() };
    module_lists(modules.as_ref()).into_iter().map(scope).collect()
}

/// Returns the name and the description on one line.
fn reason(row: &Row) -> String {
    let line = |column: &str| {
        row.text(column).replace(char::is_control, " ").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let parts: Vec<String> =
        ["name", "description"].map(line).into_iter().filter(|part| !part.is_empty()).collect();
    ellipsize(&parts.join(": "), MAX_REASON_CHARS)
}
