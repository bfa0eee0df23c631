//! Stores an entered SNMP community as a named credential.

use elpis_console_core::http::error::ApiError;
use elpis_monitor::SettingValues;
use elpis_monitor::format::ellipsize;
use elpis_monitor::setting::{Invalid, apply_changes, may_contain_secret};
use elpis_store::credentials::{
    AllowedTargets, CREDENTIAL_SETTINGS, Credential, SaveCredential, find_credential,
};
use elpis_store::{NewCheck, SaveMode, ScopedStore};

/// The name of an entered community until it is stored.
pub(crate) const UNSAVED: &str = "community";
const CREDENTIAL_PREFIX: &str = "snmp-";

/// Returns an entered community as a credential that may be sent only to `host`.
pub(crate) fn parse_community(secret: &str, host: &str) -> Result<(Credential, SettingValues), ApiError> {
    let description = ellipsize(&format!("SNMP community of {host}"), 250);
    let values = [("secret", secret), ("targets", host), ("description", description.as_str())];
    let values: SettingValues = values.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut credential = Credential::default();
    UNSAVED.clone_into(&mut credential.name);
    apply_changes(CREDENTIAL_SETTINGS, &mut credential, &values)
        .map_err(|why| Invalid::field("community", why))?;
    Ok((credential, values))
}

/// Returns the name of the credential for a community, and the command that stores it unless the group has it already.
pub(crate) async fn store_community(
    store: &ScopedStore,
    (entered, values): &(Credential, SettingValues),
    (agent, group): (&str, &str),
) -> Result<(String, Option<SaveCredential>), ApiError> {
    let stored = store.credentials().await?;
    let same = stored.iter().map(|row| &row.credential).find(|one| {
        one.name.starts_with(CREDENTIAL_PREFIX)
            && one.owner.name == group
            && one.targets.covers(&entered.targets)
            && one.has_secret_of(entered)
    });
    if let Some(credential) = same {
        return Ok((credential.name.clone(), None));
    }
    let stem: String =
        agent.chars().take(50).map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' }).collect();
    let mut names = (1..=stored.len() + 1).map(|number| match number {
        1 => format!("{CREDENTIAL_PREFIX}{stem}"),
        _ => format!("{CREDENTIAL_PREFIX}{stem}-{number}"),
    });
    let name = names.find(|name| find_credential(&stored, name).is_err()).unwrap_or_default();
    let command = SaveCredential::new(&name, values.clone(), SaveMode::Add);
    Ok((name, Some(command)))
}

/// Replaces the community of an agent's new checks of one device with a reference. Returns the command that stores it.
pub(super) async fn extract(
    store: &ScopedStore,
    checks: &mut [NewCheck],
    (agent, address, group): (&str, &str, &str),
) -> Result<Option<SaveCredential>, ApiError> {
    let first = checks.first().and_then(|new| new.module.check.clone());
    let Some(first) =
        first.filter(|check| may_contain_secret(&check.community) && check.community != "public")
    else {
        return Ok(None);
    };
    // Adding one of the agent's checks again must yield the same check.
    let stored = store.checks_of_agents(&[agent.to_owned()]).await?;
    if stored
        .iter()
        .filter_map(|(_, module)| module.check.as_ref())
        .any(|check| check.community == first.community)
    {
        return Ok(None);
    }
    let host = if first.target == "auto" { address } else { first.target.as_str() };
    // A credential cannot be limited to every host, such as one named 3com. The community then stays in the checks.
    if !AllowedTargets::parse(host).is_ok_and(|targets| targets.allows(host)) {
        return Ok(None);
    }
    let entered = parse_community(&first.community, host)?;
    let (name, command) = store_community(store, &entered, (agent, group)).await?;
    for check in checks.iter_mut().filter_map(|new| new.module.check.as_mut()) {
        check.community = format!("${{credential:{name}}}");
    }
    Ok(command)
}
