//! Finds the groups of a user, including nested ones. An incomplete result is an error, because it would revoke roles.

use super::account::{escape_bytes, primary_group_sid};
use super::config::Config;
use super::connection::Connection;
use super::dn::is_domain;
use super::message::Entry;
use super::result_code::{SIZE_LIMIT_EXCEEDED, SUCCESS};
use crate::IdentityError;
use ldap3::ldap_escape;
use std::collections::{BTreeSet, VecDeque};

const MAX_GROUPS: u16 = 1_000;
/// Maximum number of searches for one user, which also limits the depth of nesting.
const MAX_SEARCHES: usize = 50;
const MEMBERS_PER_SEARCH: usize = 50;
/// Active Directory's matching rule that follows nested groups.
const IN_CHAIN: &str = "1.2.840.113556.1.4.1941";
const GLOBAL_CATALOG_PORTS: [u16; 2] = [3268, 3269];
/// Requests no attributes.
const ONLY_DN: &[&str] = &["1.1"];

fn too_many() -> IdentityError {
    IdentityError::refused(
        "Your account is in too many groups. Contact your administrator.",
        format!(
            "the user is in more groups than the server returns, in more than {MAX_GROUPS}, or in too deeply nested \
             ones; use a narrower group base DN"
        ),
    )
}

async fn search(
    connection: &mut Connection,
    config: &Config,
    filter: &str,
) -> Result<Vec<String>, IdentityError> {
    let base = &config.group_base_dn;
    let failed = |why| IdentityError::unavailable(format!("the search for groups in {base} failed: {why}"));
    let (entries, outcome) = connection.search(base, filter, ONLY_DN, MAX_GROUPS).await.map_err(failed)?;
    match outcome.code {
        SUCCESS => Ok(entries.into_iter().map(|entry| entry.dn).collect()),
        SIZE_LIMIT_EXCEEDED => Err(too_many()),
        _ => Err(failed(outcome.explain())),
    }
}

/// Returns the sorted DNs of a user's groups.
pub(super) async fn find(
    connection: &mut Connection,
    config: &Config,
    user: &Entry,
) -> Result<Vec<String>, IdentityError> {
    let mut groups = BTreeSet::new();
    if let Some(sid) = primary_group_sid(user).filter(|_| config.is_active_directory) {
        groups.extend(search(connection, config, &format!("(objectSid={})", escape_bytes(&sid))).await?);
    }
    let groups = match needs_in_chain(config) {
        true => find_in_chain(connection, config, user, groups).await?,
        false => find_breadth_first(connection, config, user, groups).await?,
    };
    Ok(groups.into_iter().collect())
}

/// Returns whether nesting can lead through groups outside the group base DN, which only Active Directory's in-chain
/// search follows. That search is avoided otherwise, because it examines every group and times out in a large domain.
fn needs_in_chain(config: &Config) -> bool {
    let spans_domains = config.servers.iter().any(|server| GLOBAL_CATALOG_PORTS.contains(&server.port));
    config.is_active_directory && (spans_domains || !is_domain(&config.group_base_dn))
}

async fn find_in_chain(
    connection: &mut Connection,
    config: &Config,
    user: &Entry,
    mut groups: BTreeSet<String>,
) -> Result<BTreeSet<String>, IdentityError> {
    let terms = groups.iter().chain([&user.dn]).map(|dn| format!("(member:{IN_CHAIN}:={})", ldap_escape(dn)));
    let filter = format!("(&(objectClass=group)(|{}))", terms.collect::<String>());
    let with_advice = |mut error: IdentityError| {
        if error.is_provider_fault {
            error.detail +=
                ". In a large directory, narrow the group base DN, or clear it and use no global catalog";
        }
        error
    };
    groups.extend(search(connection, config, &filter).await.map_err(with_advice)?);
    Ok(groups)
}

async fn find_breadth_first(
    connection: &mut Connection,
    config: &Config,
    user: &Entry,
    mut groups: BTreeSet<String>,
) -> Result<BTreeSet<String>, IdentityError> {
    // Active Directory has an index only for `member`.
    let member_terms = |dn: &str| match config.is_active_directory {
        true => format!("(&(member={})(objectClass=group))", ldap_escape(dn)),
        false => format!("(member={0})(uniqueMember={0})", ldap_escape(dn)),
    };
    let posix_name = user.text(&config.user_attribute).filter(|_| !config.is_active_directory);
    let posix_term = posix_name.map(|name| format!("(memberUid={})", ldap_escape(name)));
    let mut pending = VecDeque::from([member_terms(&user.dn) + &posix_term.unwrap_or_default()]);
    pending.extend(groups.iter().map(|dn| member_terms(dn)));
    for _ in 0..MAX_SEARCHES {
        let terms: String = pending.drain(..pending.len().min(MEMBERS_PER_SEARCH)).collect();
        for dn in search(connection, config, &format!("(|{terms})")).await? {
            // Groups can contain each other.
            if !groups.contains(&dn) {
                pending.push_back(member_terms(&dn));
                groups.insert(dn);
            }
        }
        if groups.len() > MAX_GROUPS.into() {
            break;
        }
        if pending.is_empty() {
            return Ok(groups);
        }
    }
    Err(too_many())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ldap::config::tests::config;

    #[test]
    fn a_whole_domain_is_searched_level_by_level() {
        for (setting, expected) in [
            (("group_base_dn", ""), false),
            (("group_base_dn", "DC=example, DC=org"), false),
            (("group_base_dn", "ou=groups,dc=example,dc=org"), true),
            (("servers", "ldaps://dc1:3269"), true),
        ] {
            assert_eq!(needs_in_chain(&config(&[("active_directory", "yes"), setting]).unwrap()), expected);
            assert!(!needs_in_chain(&config(&[setting]).unwrap()));
        }
    }
}
