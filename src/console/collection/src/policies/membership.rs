//! Gives single agents a template, by adding them to a policy that has it. The first use creates one.

use elpis_access::Permission::EditChecks;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_i18n::Language;
use elpis_monitor::alert::Scope;
use elpis_monitor::format::{ellipsize, group_label};
use elpis_monitor::setting::Invalid;
use elpis_monitor::{Agent, GroupId, normalize_name};
use elpis_store::policies::{Assignment, IfUnchanged, Member, PolicySpec, SavePolicies, SavePolicy, Values};
use elpis_store::templates::TemplateRow;
use elpis_store::{Group, ScopedStore};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Leaves room for a number within the limit for a policy's name.
const MAX_STEM_CHARS: usize = 90;
/// Starts the names of the variables for SNMP access, which mean the same in all templates.
const SNMP_PREFIX: &str = "snmp_";

/// A template for an agent.
pub(crate) struct Grant<'a> {
    pub(crate) template: &'a TemplateRow,
    /// Its ID is 0 if it is about to be created.
    pub(crate) agent: &'a Agent,
    pub(crate) variables: Values,
    /// Whether the variables replace all of the agent's earlier ones for SNMP access.
    pub(crate) replaces_snmp: bool,
    /// The checks to leave out, unless the agent has the template already.
    pub(crate) excluded: Vec<String>,
}

/// The policies that a caller can see.
pub(crate) struct Policies {
    /// In order of precedence.
    specs: Vec<PolicySpec>,
    /// The groups whose policies the caller may change.
    groups: Vec<Group>,
    may_change_all: bool,
}

fn is_same(a: &str, b: &str) -> bool {
    normalize_name(a) == normalize_name(b)
}

/// Finds an agent among the members of a stored policy, which are sorted by name.
fn member<'a>(spec: &'a PolicySpec, agent: &str) -> Option<&'a Member> {
    spec.members.get(spec.members.binary_search_by(|one| one.agent.as_str().cmp(agent)).ok()?)
}

impl Policies {
    pub(crate) async fn load(caller: &Caller, store: &ScopedStore) -> Result<Policies, ApiError> {
        let (mut rows, mut groups) = (store.policies().await?, store.groups().await?);
        groups.retain(|group| caller.access().has_in(EditChecks, group.id.0));
        rows.sort_by_key(|row| (Reverse(row.spec.priority), row.id));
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

    /// Returns the value that a policy sets for this agent alone.
    pub(crate) fn own_value(&self, agent: &str, variable: &str) -> Option<&String> {
        self.specs.iter().find_map(|spec| member(spec, agent)?.variables.get(variable))
    }

    /// Returns the names of a group and its ancestors, as far as the caller may change their policies.
    fn ancestors(&self, group: GroupId) -> Vec<&String> {
        let find = |id: GroupId| self.groups.iter().find(|one| one.id == id);
        let ancestors = std::iter::successors(find(group), |one| find(one.parent));
        ancestors.take(self.groups.len()).map(|one| &one.name).collect()
    }

    fn selects(&self, spec: &PolicySpec, agent: &Agent) -> bool {
        let is_matched = || {
            let groups = self.ancestors(agent.group);
            (spec.group.is_empty() || groups.contains(&&spec.group))
                && (spec.groups.is_empty() || spec.groups.iter().any(|name| groups.contains(&name)))
                && Scope { agents: spec.agent_patterns.clone(), ..Scope::default() }.covers_agent(agent)
        };
        let has_selector = !(spec.groups.is_empty() && spec.agent_patterns.is_empty());
        member(spec, &agent.name).is_some() || (has_selector && is_matched())
    }

    /// Returns the widest owner for a policy of agents in `group`, so that it still applies after they are moved.
    fn owner(&self, template: &TemplateRow, group: GroupId) -> String {
        let groups = self.ancestors(group);
        let is_possible = self.may_change_all || groups.contains(&&template.group);
        groups.last().copied().filter(|_| !is_possible).unwrap_or(&template.group).clone()
    }

    /// Returns the name of the owner's policy that has only this template and is named after it, and that policy if it
    /// is stored.
    fn own_policy<'a>(
        &self,
        usable: &[&'a PolicySpec],
        template: &str,
        owner: &str,
    ) -> (String, Option<&'a PolicySpec>) {
        // The name is stored, so it must not depend on the user's language.
        let suffix = if owner.is_empty() {
            String::new()
        } else {
            format!(" ({})", Language::ENGLISH.with(|| group_label(owner)))
        };
        let stem = ellipsize(&format!("{template}{suffix}"), MAX_STEM_CHARS);
        let (mut name, mut number) = (stem.clone(), 1);
        loop {
            let stored = usable.iter().copied().find(|spec| is_same(&spec.name, &name));
            let stored = stored.filter(|spec| spec.group == owner && spec.templates.len() == 1);
            if stored.is_some() || !self.specs.iter().any(|spec| is_same(&spec.name, &name)) {
                return (stored.map_or(name, |spec| spec.name.clone()), stored);
            }
            number += 1;
            name = format!("{stem} {number}");
        }
    }

    /// Returns the policy with this name or, without a name, the one that gives the agent the template already. That one
    /// would take precedence over a new policy, whose values would then have no effect.
    fn find<'a>(
        &self,
        usable: &[&'a PolicySpec],
        name: &str,
        grant: &Grant<'_>,
    ) -> Result<Option<&'a PolicySpec>, Invalid> {
        if !name.is_empty() {
            let named = usable.iter().copied().find(|spec| is_same(&spec.name, name));
            return named.map(Some).ok_or_else(|| {
                Invalid::field("policy", "choose an enabled policy with this template that you may change")
            });
        }
        match usable.iter().copied().find(|spec| self.selects(spec, grant.agent)) {
            Some(spec)
                if spec.templates.len() > 1
                    && grant.variables.keys().any(|name| !name.starts_with(SNMP_PREFIX)) =>
            {
                let why = format!(
                    "{} gets this template from the policy {}, whose other templates would get these values too; \
                     to accept that, choose this policy",
                    grant.agent.name, spec.name
                );
                Err(Invalid::field("policy", why))
            }
            found => Ok(found),
        }
    }

    /// Returns the command that adds each agent to `policy`. If that is empty, an agent joins the policy that gives it
    /// the template already, or else the template's own.
    pub(crate) fn join(&self, grants: &[Grant<'_>], policy: &str) -> Result<SavePolicies<'_>, ApiError> {
        let (mut usable, mut own, mut changed) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for grant in grants {
            let (template, agent) = (&grant.template.name, grant.agent);
            let usable = usable.entry(template).or_insert_with(|| self.using(template));
            let owner = self.owner(grant.template, agent.group);
            let (name, base) = match self.find(usable, policy, grant)? {
                Some(stored) => (stored.name.clone(), Some(stored)),
                None => own
                    .entry((template, owner.clone()))
                    .or_insert_with(|| self.own_policy(usable, template, &owner))
                    .clone(),
            };
            let (_, _, members) = changed.entry(name.clone()).or_insert_with(|| {
                let templates = vec![Assignment { template: template.clone(), variables: Values::new() }];
                // The agent may have the same checks already, for example because the template was made from it.
                let new = PolicySpec { name, group: owner, templates, adopt: true, ..PolicySpec::default() };
                let mut spec = base.cloned().unwrap_or(new);
                let members: BTreeMap<String, Member> =
                    spec.members.drain(..).map(|one| (one.agent.clone(), one)).collect();
                (spec, base, members)
            });
            let member = members.entry(agent.name.clone()).or_default();
            member.agent.clone_from(&agent.name);
            member.variables.retain(|name, _| !(grant.replaces_snmp && name.starts_with(SNMP_PREFIX)));
            member.variables.extend(grant.variables.clone());
            // An existing check that fails at present must not be retired.
            if agent.id.0 == 0 || !base.is_some_and(|stored| self.selects(stored, agent)) {
                member.excluded.extend_from_slice(&grant.excluded);
            }
        }
        let commands = changed.into_values().map(|(spec, base, members)| {
            let spec = PolicySpec { members: members.into_values().collect(), ..spec };
            IfUnchanged { command: SavePolicy { spec, removal: None, create_only: base.is_none() }, base }
        });
        Ok(SavePolicies(commands.collect()))
    }
}
