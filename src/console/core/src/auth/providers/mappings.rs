//! The mappings of external groups to roles: their text form, and which of them apply to a user. Performs no I/O.

use super::{Provider, ProviderType};
use elpis_identity::ldap::normalize_dn;
use elpis_identity::oidc;
use elpis_store::access::NamedGrant;
use elpis_store::identity_providers::{Mapping, NamedMapping};
use std::collections::HashSet;

/// The external group to which every user of a provider belongs.
const EVERYBODY: &str = "*";

/// Returns the form in which groups are compared. A directory's group is identified by its whole DN, because anybody
/// who can create groups could reuse a short name in another part of the directory.
fn comparable(provider_type: ProviderType, group: &str) -> Option<String> {
    if provider_type == ProviderType::Ldap { normalize_dn(group) } else { Some(group.to_owned()) }
}

/// Returns the mappings that apply to a member of these external groups.
pub fn matching(provider: &Provider, groups: &[String]) -> Vec<Mapping> {
    let groups: HashSet<String> =
        groups.iter().filter_map(|group| comparable(provider.provider_type, group)).collect();
    let applies = |mapping: &&Mapping| {
        mapping.external_group == EVERYBODY
            || comparable(provider.provider_type, &mapping.external_group)
                .is_some_and(|group| groups.contains(&group))
    };
    provider.mappings.iter().filter(applies).cloned().collect()
}

/// Returns a warning if the mappings may admit people from outside the organization.
pub fn warning(provider: &Provider) -> Option<&'static str> {
    if provider.provider_type != ProviderType::Oidc || matching(provider, &[]).is_empty() {
        return None;
    }
    oidc::Config::from_settings(&provider.settings, "").ok()?.public_issuer_warning()
}

/// Formats a mapping as it is entered.
pub fn format(external_group: &str, grant: &NamedGrant) -> String {
    let role = if grant.role.contains(' ') { format!("\"{}\"", grant.role) } else { grant.role.clone() };
    match &grant.group {
        Some(group) => format!("{external_group} => {role} in {group}"),
        None => format!("{external_group} => {role}"),
    }
}

/// Parses one mapping: `EXTERNAL_GROUP => ROLE`, optionally followed by `in GROUP`. The role may be in double quotes.
pub fn parse(provider_type: ProviderType, line: &str) -> Result<NamedMapping, String> {
    let invalid = || format!("{line:?} is not EXTERNAL_GROUP => ROLE or EXTERNAL_GROUP => ROLE in GROUP");
    let (external_group, grant) = line.split_once("=>").ok_or_else(invalid)?;
    let (external_group, grant) = (external_group.trim(), grant.trim());
    let (role, group) = match grant.strip_prefix('"').and_then(|quoted| quoted.split_once('"')) {
        Some((role, "")) => (role, None),
        Some((role, rest)) => (role, Some(rest.trim_start().strip_prefix("in ").ok_or_else(invalid)?.trim())),
        None => {
            grant.split_once(" in ").map_or((grant, None), |(role, group)| (role.trim(), Some(group.trim())))
        }
    };
    if external_group.is_empty() || role.is_empty() {
        return Err(invalid());
    }
    if external_group != EVERYBODY && comparable(provider_type, external_group).is_none() {
        return Err(format!(
            "{external_group:?} is not a group's full DN, such as cn=noc,ou=groups,dc=example,dc=org"
        ));
    }
    let grant = NamedGrant { role: role.to_owned(), group: group.map(str::to_owned) };
    Ok(NamedMapping { external_group: external_group.to_owned(), grant })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_form_is_reversible() {
        for line in ["cn=ops in berlin,dc=a => operator in Web in Berlin", "* => viewer"] {
            let mapping = parse(ProviderType::Ldap, line).unwrap();
            assert_eq!(format(&mapping.external_group, &mapping.grant), line);
        }
        for line in ["ops => viewer", "cn=ops", "=> viewer", "cn=ops =>"] {
            assert!(parse(ProviderType::Ldap, line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_quoted_role_may_contain_the_word_in() {
        for (line, group) in
            [(r#"* => "lead in training" in Web"#, Some("Web")), (r#"* => "lead in training""#, None)]
        {
            let grant = parse(ProviderType::Ldap, line).unwrap().grant;
            assert_eq!((grant.role.as_str(), grant.group.as_deref()), ("lead in training", group));
            assert_eq!(format("*", &grant), line);
        }
        assert!(parse(ProviderType::Ldap, r#"* => "lead" Web"#).is_err());
    }

    #[test]
    fn only_a_directorys_groups_ignore_case() {
        let matches = |provider_type, group: &str| {
            let mapping =
                Mapping { external_group: "CN=Ops, DC=a".to_owned(), role: "viewer".to_owned(), group: None };
            let provider = Provider { mappings: vec![mapping], ..Provider::new("corp", provider_type) };
            !matching(&provider, &[group.to_owned()]).is_empty()
        };
        assert!(
            matches(ProviderType::Ldap, "cn=ops,dc=a")
                && !matches(ProviderType::Ldap, "cn=ops,ou=other,dc=a")
        );
        assert!(matches(ProviderType::Oidc, "CN=Ops, DC=a") && !matches(ProviderType::Oidc, "cn=ops, dc=a"));
    }
}
