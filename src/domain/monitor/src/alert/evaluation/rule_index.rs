//! Narrows down the rules that may apply to a module, so that many rules with a tag each stay cheap.

use crate::Agent;
use crate::alert::Rule;
use crate::tags::{ModuleRef, Tags};
use std::collections::HashMap;

const PREFIX: &str = "tag:";

/// Positions in the list of rules.
#[derive(Debug, Default)]
pub struct RuleIndex {
    /// The rules whose list of modules is one tag.
    by_tag: HashMap<String, Vec<u32>>,
    others: Vec<u32>,
}

impl RuleIndex {
    /// Indexes a list of rules.
    pub fn new(rules: &[Rule]) -> RuleIndex {
        let mut index = RuleIndex::default();
        for (position, rule) in (0..).zip(rules) {
            let is_one_tag = |tag: &&str| Tags::parse(tag).is_ok_and(|tags| tags.iter().eq([*tag]));
            match rule.scope.modules.strip_prefix(PREFIX).filter(is_one_tag) {
                Some(tag) => index.by_tag.entry(tag.to_owned()).or_default().push(position),
                None => index.others.push(position),
            }
        }
        index
    }

    /// Returns the rules whose scope has to be tested, in order.
    pub fn candidates(&self, agent: &Agent, module: ModuleRef<'_>) -> Vec<u32> {
        let mut positions = self.others.clone();
        if !self.by_tag.is_empty() {
            // A condition on tags also matches as a name.
            let (tags, name) = (module.tags().with_agent(&agent.tags), module.name.to_lowercase());
            let found = tags.iter().chain(name.strip_prefix(PREFIX)).filter_map(|tag| self.by_tag.get(tag));
            positions.extend(found.flatten());
            positions.sort_unstable();
            positions.dedup();
        }
        positions
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alert::Scope;

    #[test]
    fn omits_only_the_rules_of_other_tags() {
        let rules =
            ["tag:a", "tag:other", "tag:b", "tag:c", "tag:d", "tag:x, y", "tag:*", "tag:A", ""].map(|list| {
                Rule { scope: Scope { modules: list.into(), ..Scope::default() }, ..Rule::default() }
            });
        let agent = Agent { tags: Tags::parse("c").unwrap(), ..Agent::default() };
        let module = ModuleRef { name: "Tag:D", extended_info: "assigned tags: a\ntags: B" };
        assert_eq!(RuleIndex::new(&rules).candidates(&agent, module), [0, 2, 3, 4, 5, 6, 7, 8]);
    }
}
