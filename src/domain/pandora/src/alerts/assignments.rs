//! Translates the assignments of templates to modules, for one page of modules at a time.

use super::actions::{self, Actions};
use super::{ASSIGNMENTS_SECTION, or_else, rules};
use crate::{Context, Item, Kind, Row};
use serde_json::json;
use std::collections::{HashMap, HashSet};

/// The rows that the assignments of a page refer to.
struct Page<'a> {
    context: Context<'a>,
    actions: Actions<'a>,
    templates: HashMap<i64, &'a Row>,
    agents: HashMap<i64, &'a Row>,
    groups: HashMap<i64, &'a Row>,
    /// The attached actions, by assignment.
    attached: HashMap<i64, Vec<&'a Row>>,
    /// The agents whose alerts a running downtime has disabled.
    in_downtime: HashSet<i64>,
}

/// A foreign key of the source ensures that every assignment has a module, and so belongs to a page.
pub(super) fn translate(context: Context<'_>, modules: &[Row]) -> Vec<Item> {
    let table = |name| context.source.table(name);
    let modules: HashMap<i64, &Row> = modules.iter().map(|row| (row.int("id_agente_modulo"), row)).collect();
    let rows = table("talert_template_modules").rows();
    let rows: Vec<(&Row, &Row)> =
        rows.filter_map(|row| Some((row, *modules.get(&row.int("id_agent_module"))?))).collect();
    let mut attached: HashMap<i64, Vec<&Row>> =
        rows.iter().map(|(row, _)| (row.int("id"), Vec::new())).collect();
    for row in table("talert_template_module_actions").rows() {
        if let Some(list) = attached.get_mut(&row.int("id_alert_template_module")) {
            list.push(row);
        }
    }
    let mut running = table("tplanned_downtime").by_id("id");
    running.retain(|_, row| row.flag("executed") && row.raw("type_downtime") == "disable_agents_alerts");
    let members =
        table("tplanned_downtime_agents").rows().filter(|row| running.contains_key(&row.int("id_downtime")));
    let page = Page {
        context,
        actions: Actions::new(context),
        templates: table("talert_templates").by_id("id"),
        agents: table("tagente").by_id("id_agente"),
        groups: table("tgrupo").by_id("id_grupo"),
        attached,
        in_downtime: members.map(|row| row.int("id_agent")).collect(),
    };
    rows.into_iter().map(|(row, module)| page.assignment(row, module)).collect()
}

impl Page<'_> {
    fn assignment(&self, row: &Row, module: &Row) -> Item {
        let (context, id) = (self.context, row.int("id"));
        let template = self.templates.get(&row.int("id_alert_template")).copied();
        let mut item = Item::new(Kind::ALERT, id, template.map(actions::name).unwrap_or_default());
        let agent = self.agents.get(&module.int("id_agente"));
        let alias = agent.map(|agent| or_else(agent.text("alias"), agent.text("nombre"))).unwrap_or_default();
        item.label = format!("{alias} / {}: {}", module.text("nombre"), item.name);
        let (Some(template), Some(agent), false) = (template, agent, module.flag("delete_pending")) else {
            return item
                .skipped("Its template, agent or module was deleted in the source. No action is needed.");
        };
        let Some(target) = item.refer(context, Kind::MODULE, row.int("id_agent_module")) else {
            return item
                .skipped("Its module does not exist in Elpis. If you replace the module, add it to a rule.");
        };
        let attached = self.attached.get(&id);
        let steps = rules::steps(&self.actions, attached);
        item.detail = rules::rule_id(template.int("id"), &steps);
        if let Some(earlier) =
            context.catalog.record(Kind::ALERT, id).filter(|earlier| earlier.detail != item.detail)
        {
            item.differs(format!(
                "Its actions have changed in the source. It still belongs to the rule {:?}.",
                earlier.name
            ));
            item.detail.clone_from(&earlier.detail);
        }
        let rule_id = item.detail.clone();
        let Some(rule) = item.refer(context, Kind::RULE, rule_id) else {
            return item.skipped(
                "NOBODY IS NOTIFIED, because its template or rule was skipped. Add the module to a rule.",
            );
        };
        item.name.clone_from(&rule.name);
        let mode = self.mode(row, agent, &mut item);
        if mode == "enabled"
            && let Some(warning) = rules::recipients(context, &self.actions, template, &steps).silence()
        {
            item.differs(warning);
        }
        if attached.into_iter().flatten().any(|action| action.flag("module_action_threshold")) {
            item.differs("The threshold of its action is not imported. The minimum interval of the channel applies instead.");
        }
        let entry = json!({ "agent": target.agent, "module": target.name, "rule": rule.name, "tag": rule.detail, "mode": mode });
        item.add(ASSIGNMENTS_SECTION, entry);
        item
    }

    /// Returns the mode of the rule for the module. A flag that a downtime has set must not outlast it.
    fn mode(&self, row: &Row, agent: &Row, item: &mut Item) -> &'static str {
        let may_be_temporary =
            !row.has("disabled_by_downtime") && self.in_downtime.contains(&agent.int("id_agente"));
        if row.flag("disabled") && !row.flag("disabled_by_downtime") && !may_be_temporary {
            return "disabled";
        }
        if let Some(group) = self.groups.get(&agent.int("id_grupo")).filter(|group| group.flag("disabled")) {
            item.differs(format!(
                "The rule is disabled for this module, because alerts are off for the group {:?}. You can enable it on the module's page.",
                group.text("nombre")
            ));
            return "disabled";
        }
        if row.flag("disabled") && may_be_temporary {
            item.differs("It is enabled, because a running downtime seems to have disabled it. If you did, disable it on the module's page.");
        }
        if row.flag("standby") { "standby" } else { "enabled" }
    }
}
