//! Translates templates: one rule for each set of actions with which a template is assigned.

use super::actions::{self, Actions, Owner};
use super::recipients::{Recipients, Step, with_default};
use super::{MAX_NAME_CHARS, template, variant_id};
use crate::{Context, Item, Kind, Row};
use elpis_monitor::tags::{ALERT_PREFIX, TagCondition};
use std::collections::{BTreeMap, BTreeSet, HashSet};

const TEMPLATE: Kind = Kind("alert template");
/// Leaves room for the prefix and a number in a tag's 64 characters.
const MAX_SLUG_CHARS: usize = 50;

/// Returns the sorted steps of an assignment's rows in `talert_template_module_actions`.
pub(super) fn steps(actions: &Actions<'_>, attached: Option<&Vec<&Row>>) -> Vec<Step> {
    let steps: BTreeSet<Step> = attached.into_iter().flatten().copied().map(Step::attached).collect();
    steps.into_iter().filter(|step| actions.get(step.action).is_some()).collect()
}

/// Returns the ID under which a rule is recorded.
pub(super) fn rule_id(template: i64, steps: &[Step]) -> String {
    let steps: Vec<String> =
        steps.iter().map(|step| format!("{} {} {}", step.action, step.from, step.to)).collect();
    variant_id(template, &steps.join(","))
}

pub(super) fn recipients<'a>(
    context: Context<'_>,
    actions: &Actions<'a>,
    template: &'a Row,
    steps: &[Step],
) -> Recipients<'a> {
    let mut recipients = Recipients::default();
    let steps = with_default(steps, template.int("id_alert_action"));
    for step in steps.into_iter().filter_map(|step| step.within(template.int("max_alerts").max(1))) {
        recipients.add(context, actions, step, Owner::Template(template));
    }
    recipients
}

/// Returns the sets of steps that need a rule, by template.
fn variants(context: Context<'_>, actions: &Actions<'_>) -> BTreeMap<i64, BTreeSet<Vec<Step>>> {
    let attached = context.source.table("talert_template_module_actions").grouped("id_alert_template_module");
    let (catalog, mut variants) = (context.catalog, BTreeMap::<i64, BTreeSet<Vec<Step>>>::new());
    for row in context.source.table("talert_template_modules").rows() {
        let (template, steps) = (row.int("id_alert_template"), steps(actions, attached.get(&row.int("id"))));
        // An alert of an earlier import stays with its rule, even if its actions have changed.
        let is_new = catalog.record(Kind::ALERT, row.int("id")).is_none()
            && catalog.get(Kind::MODULE, row.int("id_agent_module")).is_some();
        if is_new || catalog.record(Kind::RULE, rule_id(template, &steps)).is_some() {
            variants.entry(template).or_default().insert(steps);
        }
    }
    variants
}

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let (catalog, actions) = (context.catalog, Actions::new(context));
    let variants = variants(context, &actions);
    let mut namer = catalog.namer(Kind::RULE, "rules", MAX_NAME_CHARS);
    let selected = catalog
        .existing_items("rules")
        .iter()
        .filter_map(|rule| rule["modules"].as_str()?.strip_prefix("tag:"));
    let mut tags: HashSet<String> = catalog
        .all(Kind::RULE)
        .map(|(_, rule)| rule.detail.as_str())
        .chain(catalog.all(Kind::TAG).map(|(_, tag)| tag.name.as_str()))
        .chain(selected)
        .map(str::to_owned)
        .collect();
    let mut items = Vec::new();
    for row in context.source.table("talert_templates").rows() {
        let mut template = Item::new(TEMPLATE, row.int("id"), actions::name(row));
        match (variants.get(&row.int("id")), template::condition(row)) {
            (None, _) => {
                template.skip("It is assigned to no imported module. Create a rule when you need it.");
            }
            (_, Err(why)) => {
                template.skip(format!("Its condition cannot be used: {why}. Create a rule for its modules."));
            }
            (Some(variants), Ok(condition)) => {
                for steps in variants {
                    let id = rule_id(row.int("id"), steps);
                    let name =
                        rule_name(&template.name, &actions, if variants.len() > 1 { steps } else { &[] });
                    let mut item = Item::new(Kind::RULE, &id, namer(&id, &name));
                    item.detail = match catalog.record(Kind::RULE, &id) {
                        Some(earlier) => earlier.detail.clone(),
                        None => new_tag(&item.name, &mut tags),
                    };
                    let mut rule = template::settings(context, row, &condition, &mut item);
                    rule["modules"] = TagCondition::entry_for(&item.detail).into();
                    recipients(context, &actions, row, steps).add_rule(rule, &mut item);
                    items.push(item);
                }
            }
        }
        if (3..=20).any(|number| !row.raw(&format!("field{number}")).is_empty()) {
            template.differs("Its email body and further fields are not imported. Put instructions in the description of its rules.");
        }
        items.push(template);
    }
    items
}

fn rule_name(template: &str, actions: &Actions<'_>, steps: &[Step]) -> String {
    let names: Vec<String> =
        steps.iter().filter_map(|step| Some(actions::name(actions.get(step.action)?.0))).collect();
    if names.is_empty() { template.to_owned() } else { format!("{template} ({})", names.join(" + ")) }
}

/// Returns an unused tag that resembles the name of a rule.
fn new_tag(rule: &str, taken: &mut HashSet<String>) -> String {
    let name = rule.to_lowercase();
    let words: Vec<&str> =
        name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let slug: String = words.join("-").chars().take(MAX_SLUG_CHARS).collect();
    let base = format!("{ALERT_PREFIX}{}", if slug.is_empty() { "rule" } else { slug.trim_end_matches('-') });
    let (mut tag, mut number) = (base.clone(), 1);
    while !taken.insert(tag.clone()) {
        number += 1;
        tag = format!("{base}-{number}");
    }
    tag
}
