//! How a user's entry is found and interpreted. Performs no I/O.

use super::config::Config;
use super::message::Entry;
use crate::ExternalIdentity;
use ldap3::ldap_escape;

const PRINCIPAL_NAME: &str = "userPrincipalName";
/// The bit of `userAccountControl` that disables an account.
const ACCOUNT_DISABLED: u32 = 2;
/// Active Directory counts time in units of 100 ns from the year 1601.
const TICKS_PER_SECOND: i64 = 10_000_000;
const SECONDS_FROM_1601_TO_1970: i64 = 11_644_473_600;
/// The value of `pwdAccountLockedTime` with which an administrator locks an account. Any other value is a lock-out
/// after wrong passwords, which anybody can cause and which therefore revokes nothing.
const PERMANENT_LOCK: &str = "000001010000Z";
/// Marks a subject that is a binary ID, written in hexadecimal.
const BINARY_PREFIX: &str = "hex:";

/// Returns the attributes to read from a user's entry.
pub(super) fn attributes(config: &Config) -> Vec<&str> {
    let mut names = vec![config.user_attribute.as_str(), config.id_attribute.as_str(), "displayName", "cn"];
    match config.is_active_directory {
        true => names.extend([
            PRINCIPAL_NAME,
            "userAccountControl",
            "accountExpires",
            "objectSid",
            "primaryGroupID",
        ]),
        false => names.extend(["pwdAccountLockedTime", "nsAccountLock"]),
    }
    names
}

/// Returns the attributes and values by which an entered name may identify a user.
pub(super) fn name_candidates<'a>(config: &'a Config, entered: &str) -> Vec<(&'a str, String)> {
    let (entered, attribute) = (entered.trim().to_lowercase(), config.user_attribute.as_str());
    let in_domain = |domain: &str, name: &str| {
        config.domains.iter().any(|known| known == domain).then(|| (attribute, name.to_owned()))
    };
    let candidates = match (entered.split_once('\\'), entered.rsplit_once('@')) {
        (Some((domain, name)), _) => vec![in_domain(domain, name)],
        (None, Some((name, domain))) => vec![
            Some((attribute, entered.clone())),
            in_domain(domain, name),
            config.is_active_directory.then(|| (PRINCIPAL_NAME, entered.clone())),
        ],
        (None, None) => vec![Some((attribute, entered.clone()))],
    };
    candidates.into_iter().flatten().filter(|(_, value)| !value.is_empty()).collect()
}

/// Returns whether an entry has one of the names, apart from case. Servers also ignore spaces and some Unicode
/// characters, which would give one user unlimited spellings, each with its own count of failed sign-ins.
pub(super) fn has_name(entry: &Entry, candidates: &[(&str, String)]) -> bool {
    candidates.iter().any(|(attribute, name)| {
        entry.values(attribute).iter().any(|value| String::from_utf8_lossy(value).to_lowercase() == *name)
    })
}

fn user_filter(config: &Config, condition: &str) -> String {
    let class = if config.is_active_directory { "(objectClass=user)(!(objectClass=computer))" } else { "" };
    format!("(&{condition}{class}{})", config.user_filter)
}

/// Returns a filter that matches every user. In Active Directory, groups and computers have account names too.
pub(super) fn all_users_filter(config: &Config) -> String {
    user_filter(config, &format!("({}=*)", config.user_attribute))
}

pub(super) fn name_filter(config: &Config, candidates: &[(&str, String)]) -> String {
    let terms = candidates.iter().map(|(attribute, name)| format!("({attribute}={})", ldap_escape(name)));
    user_filter(config, &format!("(|{})", terms.collect::<String>()))
}

pub(super) fn subject_filter(config: &Config, subject: &str) -> String {
    let value = match subject.strip_prefix(BINARY_PREFIX).and_then(|digits| hex::decode(digits).ok()) {
        Some(bytes) => escape_bytes(&bytes),
        None => ldap_escape(subject).into_owned(),
    };
    user_filter(config, &format!("({}={value})", config.id_attribute))
}

/// Escapes a binary value for a filter.
pub(super) fn escape_bytes(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("\\{byte:02x}")).collect()
}

/// Returns an entry's identity, without its groups.
pub(super) fn identity(config: &Config, entry: &Entry) -> Result<ExternalIdentity, String> {
    let missing = |attribute: &str| {
        format!(
            "{} has no readable {attribute}; check the attribute settings and the service account",
            entry.dn
        )
    };
    let id = entry.values(&config.id_attribute).first().filter(|id| !id.is_empty());
    let id = id.ok_or_else(|| missing(&config.id_attribute))?;
    let subject = match id.iter().all(u8::is_ascii_graphic) && !id.starts_with(BINARY_PREFIX.as_bytes()) {
        true => String::from_utf8_lossy(id).into_owned(),
        false => format!("{BINARY_PREFIX}{}", escape_bytes(id).replace('\\', "")),
    };
    let name = entry.text(&config.user_attribute).ok_or_else(|| missing(&config.user_attribute))?;
    let full_name = entry.text("displayName").or_else(|| entry.text("cn")).unwrap_or_default();
    Ok(ExternalIdentity {
        subject,
        name: name.to_owned(),
        full_name: full_name.to_owned(),
        ..ExternalIdentity::default()
    })
}

/// Returns why an account may not be used at `now` (Unix seconds), if that is the case.
pub(super) fn deactivation(entry: &Entry, now: i64) -> Option<&'static str> {
    let number = |name: &str| entry.text(name).and_then(|text| text.parse::<i64>().ok()).unwrap_or(0);
    let is_disabled = number("userAccountControl") & i64::from(ACCOUNT_DISABLED) != 0
        || entry.text("pwdAccountLockedTime") == Some(PERMANENT_LOCK)
        || entry.text("nsAccountLock").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    match number("accountExpires") {
        _ if is_disabled => Some("the account is disabled"),
        ticks if ticks > 0 && ticks / TICKS_PER_SECOND - SECONDS_FROM_1601_TO_1970 <= now => {
            Some("the account has expired")
        }
        _ => None,
    }
}

/// Fails if Active Directory withholds an attribute that [`deactivation`] needs. Every account has both.
pub(super) fn check_state_is_readable(config: &Config, entry: &Entry) -> Result<(), String> {
    let missing =
        ["userAccountControl", "accountExpires"].into_iter().find(|name| entry.text(name).is_none());
    match missing.filter(|_| config.is_active_directory) {
        Some(name) => Err(format!(
            "{} has no readable {name}, so a disabled or expired account looks active; let the service account read \
             it and, if the server is a global catalog, replicate it there",
            entry.dn
        )),
        None => Ok(()),
    }
}

/// Returns the security identifier of a user's primary group in Active Directory, which does not list its members.
pub(super) fn primary_group_sid(entry: &Entry) -> Option<Vec<u8>> {
    let (domain, _user) = entry.values("objectSid").first()?.split_last_chunk::<4>()?;
    let group: u32 = entry.text("primaryGroupID")?.parse().ok()?;
    Some([domain, &group.to_le_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::super::config::tests::config;
    use super::*;

    fn entry(attributes: &[(&str, &[u8])]) -> Entry {
        let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), vec![value.to_vec()]));
        Entry { dn: "cn=kim".to_owned(), attributes: attributes.collect() }
    }

    #[test]
    fn names_are_escaped_and_limited_to_the_directorys_domain() {
        let config = config(&[]).unwrap();
        let filter = |name| name_filter(&config, &name_candidates(&config, name));
        assert_eq!(filter("EXAMPLE\\Kim"), "(&(|(uid=kim)))");
        assert_eq!(filter("kim@example.org"), "(&(|(uid=kim@example.org)(uid=kim)))");
        assert_eq!(filter("kim@other.org"), "(&(|(uid=kim@other.org)))");
        assert_eq!(filter("*)(a=\0"), r"(&(|(uid=\2a\29\28a=\00)))");
        assert!(name_candidates(&config, "OTHER\\kim").is_empty());
    }

    #[test]
    fn a_binary_id_finds_its_entry_again() {
        let config = config(&[]).unwrap();
        let subject =
            identity(&config, &entry(&[("uid", b"kim"), ("entryUUID", b"\x00*\xff")])).unwrap().subject;
        assert_eq!(subject_filter(&config, &subject), r"(&(entryUUID=\00\2a\ff))");
    }

    #[test]
    fn only_disabled_and_expired_accounts_are_inactive() {
        for (name, value, is_inactive) in [
            ("userAccountControl", "514", true),
            ("userAccountControl", "512", false),
            ("accountExpires", "132000000000000000", true),
            ("accountExpires", "9223372036854775807", false),
            ("accountExpires", "0", false),
            ("pwdAccountLockedTime", PERMANENT_LOCK, true),
            ("pwdAccountLockedTime", "20260101000000Z", false),
            ("nsAccountLock", "TRUE", true),
        ] {
            let reason = deactivation(&entry(&[(name, value.as_bytes())]), 1_800_000_000);
            assert_eq!(reason.is_some(), is_inactive, "{name}: {value}");
        }
    }
}
