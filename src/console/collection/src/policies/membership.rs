//! Gives single agents a template, by adding them to its policy. The first use creates that policy.

use elpis_access::Permission::EditChecks;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::format::{ellipsize, group_label};
use elpis_monitor::setting::Invalid;
use elpis_monitor::{GroupId, normalize_name};
use elpis_store::policies::{Assignment, IfUnchanged, Member, PolicySpec, SavePolicy, Values};
use elpis_store::templates::TemplateRow;
use elpis_store::{Group, ScopedStore};
use std::collections::BTreeMap;

/// Leaves room for a number within the limit for a policy's name.
const MAX_STEM_CHARS: usize = 90;

pub(crate) type Join<'a> = IfUnchanged<'a, SavePolicy, PolicySpec>;

/// The policies that a caller can see.
pub(crate) struct Policies {
    specs: Vec<PolicySpec>,
    /// The groups whose policies the caller may change.
    groups: Vec<Group>,
    may_change_all: bool,
}

fn is_same(a: &str, b: &str) -> bool {
    normalize_name(a) == normalize_name(b)
}

impl Policies {
    pub(crate) async fn load(caller: &Caller, store: &ScopedStore) -> Result<Policies, ApiError> {
        let (rows, mut groups) = (store.policies().await?, store.groups().await?);
        groups.retain(|group| caller.access().has_in(EditChecks, group.id.0));
        let specs = rows.into_iter().map(|row| row.spec).collect();
        Ok(Policies { specs, groups, may_change_all: caller.access().has_everywhere(EditChecks) })
    }

    /// Returns the enabled policies with this template that the caller may change.
    pub(crate) fn using(&self, template: &str) -> Vec<&PolicySpec> {
        let may_change =
            |spec: &PolicySpec| self.may_change_all || self.groups.iter().any(|one| one.name == spec.group);
        let has_template =
            |spec: &PolicySpec| spec.templates.iter().any(|one| is_same(&one.template, template));
        self.specs.iter().filter(|spec| !spec.disabled && has_template(spec) && may_change(spec)).collect()
    }

    /// Returns the widest owner for a policy of agents in `group`, so that it still applies after they are moved.
    fn owner(&self, template: &TemplateRow, group: GroupId) -> String {
        if self.may_change_all {
            return template.group.clone();
        }
        let find = |id: GroupId| self.groups.iter().find(|one| one.id == id);
        let ancestors =
            std::iter::successors(find(group), |one| find(one.parent).filter(|_| one.name != template.group));
        ancestors.take(self.groups.len()).last().map(|one| one.name.clone()).unwrap_or_default()
    }

    /// Returns the policy that is named after the template and has no other, and its stored version if there is one.
    fn own_policy(&self, template: &TemplateRow, group: GroupId) -> (PolicySpec, Option<&PolicySpec>) {
        let (owner, usable) = (self.owner(template, group), self.using(&template.name));
        let suffix = if owner.is_empty() { String::new() } else { format!(" ({})", group_label(&owner)) };
        let stem = ellipsize(&format!("{}{suffix}", template.name), MAX_STEM_CHARS);
        let (mut name, mut number) = (stem.clone(), 1);
        while let Some(stored) = self.specs.iter().find(|spec| is_same(&spec.name, &name)) {
            if stored.group == owner && stored.templates.len() == 1 && usable.contains(&stored) {
                return (stored.clone(), Some(stored));
            }
            number += 1;
            name = format!("{stem} {number}");
        }
        let templates = vec![Assignment { template: template.name.clone(), variables: Values::new() }];
        (PolicySpec { name, group: owner, templates, ..PolicySpec::default() }, None)
    }

    /// Returns the command that adds agents of `group` to `policy` or, if that is empty, to the template's own policy.
    /// An agent that is a member already keeps its exclusions and its other variables.
    pub(crate) fn join(
        &self,
        template: &TemplateRow,
        policy: &str,
        group: GroupId,
        agents: Vec<Member>,
    ) -> Result<Join<'_>, ApiError> {
        let (mut spec, base) =
            match self.using(&template.name).into_iter().find(|spec| is_same(&spec.name, policy)) {
                Some(stored) => (stored.clone(), Some(stored)),
                None if policy.is_empty() => self.own_policy(template, group),
                None => {
                    return Err(Invalid::field(
                        "policy",
                        "choose an enabled policy with this template that you may change",
                    )
                    .into());
                }
            };
        let mut members: BTreeMap<String, Member> =
            spec.members.into_iter().map(|one| (one.agent.clone(), one)).collect();
        for new in agents {
            members
                .entry(new.agent.clone())
                .and_modify(|old| old.variables.extend(new.variables.clone()))
                .or_insert(new);
        }
        spec.members = members.into_values().collect();
        Ok(IfUnchanged { command: SavePolicy { spec, removal: None, create_only: base.is_none() }, base })
    }
}
