//! Finds the references to credentials in a check, and resolves them for the prober. Performs no I/O.
//!
//! Earlier versions know no other fields of a [`Check`], so the result travels in its texts, between NUL characters,
//! which users cannot enter. `elpis-probe` (`credentials.rs`) decodes it:
//!
//! ```text
//! NUL s HEX NUL    a secret, which is sent literally and removed from responses
//! NUL u HEX NUL    a user name, which is sent literally
//! NUL e REASON     the whole community of a check that must not run
//! ```

use super::{Credential, is_valid_name};
use crate::db::encryption::codec::is_unreadable;
use elpis_monitor::Check;
use elpis_monitor::setting::may_contain_secret;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) const PREFIX: &str = "${credential:";
/// Maximum number of references in one text.
const MAX_REFERENCES: usize = 16;
/// The only parameter that may hold a private key, because the prober does not send its text.
const CLIENT_CERTIFICATE: &str = "client_certificate";

/// A piece of a text.
enum Part<'a> {
    Literal(&'a str),
    /// `${credential:NAME}`.
    Secret(&'a str),
    /// `${credential:NAME:user}`.
    User(&'a str),
}

fn parse(text: &str) -> Result<Vec<Part<'_>>, String> {
    // The text may contain a literal password, so errors do not quote it.
    let malformed = || {
        "a reference to a credential is malformed; write ${credential:NAME} or ${credential:NAME:user}"
            .to_owned()
    };
    let mut pieces = text.split(PREFIX);
    let mut parts = vec![Part::Literal(pieces.next().unwrap_or_default())];
    for (count, piece) in (1..).zip(pieces) {
        if count > MAX_REFERENCES {
            return Err(format!("a text can have at most {MAX_REFERENCES} references to credentials"));
        }
        let (reference, rest) = piece.split_once('}').ok_or_else(malformed)?;
        parts.push(match reference.strip_suffix(":user") {
            Some(name) if is_valid_name(name) => Part::User(name),
            None if is_valid_name(reference) => Part::Secret(reference),
            _ => return Err(malformed()),
        });
        parts.push(Part::Literal(rest));
    }
    Ok(parts)
}

/// Returns whether a check refers to a credential, or tries to.
pub(super) fn has_references(check: &Check) -> bool {
    check.credential_texts().any(|text| text.contains(PREFIX))
}

/// Returns whether a text consists of references, and may therefore be shown in place of a secret.
pub fn is_only_references(text: &str) -> bool {
    !text.is_empty() && !may_contain_secret(text)
}

/// Returns the names of the credentials that a check refers to, in lower case. A malformed text has none.
pub fn referenced_names(check: &Check) -> BTreeSet<String> {
    let parts = check.credential_texts().flat_map(|text| parse(text).unwrap_or_default());
    let name = |part: Part<'_>| match part {
        Part::Secret(name) | Part::User(name) => Some(name.to_ascii_lowercase()),
        Part::Literal(_) => None,
    };
    parts.filter_map(name).collect()
}

/// Returns the host that a check contacts, given its agent's address.
pub(super) fn effective_target<'a>(check: &'a Check, address: &'a str) -> &'a str {
    match check.target.trim() {
        "" | "auto" => address.trim(),
        target => target,
    }
}

/// Every host that may receive a check's credentials.
struct Recipients<'a> {
    hosts: Vec<String>,
    /// Their site; `None` = it is not known yet.
    site: Option<&'a str>,
}

fn recipients<'a>(check: &Check, target: &str, site: Option<&'a str>) -> Recipients<'a> {
    Recipients { hosts: std::iter::once(target.to_owned()).chain(check.other_hosts()).collect(), site }
}

fn embed(kind: char, text: &str) -> String {
    format!("\0{kind}{}\0", hex::encode(text))
}

/// The credentials that some checks refer to. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CredentialSet(Arc<BTreeMap<String, Credential>>);

impl CredentialSet {
    pub(super) fn new(credentials: Vec<Credential>) -> CredentialSet {
        CredentialSet(Arc::new(
            credentials.into_iter().map(|one| (one.name.to_ascii_lowercase(), one)).collect(),
        ))
    }

    /// Returns a set with one credential that is not stored, so that it can be tried first.
    pub fn unsaved(credential: Credential) -> CredentialSet {
        CredentialSet::new(vec![credential])
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Credential> {
        self.0.get(&name.to_ascii_lowercase())
    }

    /// Returns the check that the prober has to run. `address` is the address of the check's agent. The result
    /// contains secrets, and must never be stored or shown. If a secret cannot be used, the prober sends nothing
    /// and reports the reason.
    pub fn resolve(&self, check: &Check, address: &str) -> Check {
        self.resolve_in(check, address, "")
    }

    /// Like [`resolve`](Self::resolve), for a check that runs in a site; empty = none.
    pub fn resolve_in(&self, check: &Check, address: &str, site: &str) -> Check {
        if !has_references(check) && !is_unreadable(&check.send) && !is_unreadable(&check.community) {
            return check.clone();
        }
        let target = effective_target(check, address);
        let hosts = recipients(check, target, Some(site));
        let mut resolved = Check { target: target.to_owned(), ..check.clone() };
        match self.substitute_all(&mut resolved, &hosts) {
            Ok(()) => resolved,
            Err(reason) => Check {
                send: String::new(),
                community: format!("\0e{reason}"),
                parameters: BTreeMap::new(),
                ..resolved
            },
        }
    }

    /// Fails with the reason if the check cannot use its credentials. A check that has no target yet may be saved.
    pub(crate) fn verify(&self, check: &Check, address: &str) -> Result<(), String> {
        let mut hosts = recipients(check, effective_target(check, address), None);
        hosts.hosts.retain(|host| !host.is_empty());
        self.substitute_all(&mut check.clone(), &hosts)
    }

    fn substitute_all(&self, check: &mut Check, hosts: &Recipients<'_>) -> Result<(), String> {
        let parameters = check.parameters.iter_mut().map(|(name, text)| (text, name == CLIENT_CERTIFICATE));
        for (text, is_certificate) in
            [(&mut check.send, false), (&mut check.community, false)].into_iter().chain(parameters)
        {
            *text = self.substitute(text, hosts, is_certificate)?;
        }
        Ok(())
    }

    fn substitute(&self, text: &str, hosts: &Recipients<'_>, is_certificate: bool) -> Result<String, String> {
        if is_unreadable(text) {
            return Err(
                "the check's community, text to send or settings cannot be decrypted; see `elpis secret status`, or \
                enter it again"
                    .to_owned(),
            );
        }
        let resolve = |part: Part<'_>| match part {
            Part::Literal(text) => Ok(text.to_owned()),
            Part::Secret(name) => match &self.usable(name, hosts, is_certificate)?.secret {
                Some(secret) => Ok(embed('s', secret.expose())),
                None => Err(format!(
                    "the secret of the credential {name} cannot be decrypted; see `elpis secret status`, or enter it again"
                )),
            },
            Part::User(name) => match self.usable(name, hosts, is_certificate)?.user.as_str() {
                "" => Err(format!("the credential {name} has no user name; set one, or remove :user")),
                user => Ok(embed('u', user)),
            },
        };
        parse(text)?.into_iter().map(resolve).collect()
    }

    fn usable(
        &self,
        name: &str,
        hosts: &Recipients<'_>,
        is_certificate: bool,
    ) -> Result<&Credential, String> {
        let credential = self
            .get(name)
            .ok_or_else(|| format!("there is no credential {name}; `elpis credential list` shows them"))?;
        let unsuitable = match (is_certificate, credential.is_client_certificate()) {
            (true, false) if credential.is_decryptable() => {
                Some("no client certificate; store a certificate and its key in it")
            }
            (false, true) => Some("a client certificate, which only the setting client_certificate can use"),
            (false, false) if credential.is_private_key() => {
                Some("a private key, which only remote sessions can use")
            }
            _ => None,
        };
        if let Some(content) = unsuitable {
            return Err(format!("the credential {name} holds {content}"));
        }
        let refused = hosts.hosts.iter().find(|host| !credential.targets.allows_in(host, hosts.site));
        match refused.map(|host| elpis_monitor::site::qualify(host, hosts.site.unwrap_or_default())) {
            Some(target) => Err(format!(
                "the credential {name} may not be sent to {target:?}; change the target, or add it to the \
                 credential's allowed targets"
            )),
            None => Ok(credential),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Secret;
    use crate::admin::credentials::AllowedTargets;

    fn credentials() -> CredentialSet {
        let targets = AllowedTargets::parse("10.0.0.0/8").unwrap();
        let lost = Credential { name: "lost".into(), targets, ..Credential::default() };
        let db = Credential {
            name: "Db".into(),
            user: "u".into(),
            secret: Some(Secret::new("a|")),
            ..lost.clone()
        };
        CredentialSet::new(vec![db, lost])
    }

    fn sending(text: &str) -> Check {
        Check { target: "auto".into(), send: text.into(), ..Check::default() }
    }

    #[test]
    fn replaces_references_and_fixes_the_target() {
        let check = sending("AUTH ${credential:db:user} ${credential:DB}^M ${other}");
        assert_eq!(referenced_names(&check), BTreeSet::from(["db".to_owned()]));
        let resolved = credentials().resolve(&check, "10.1.1.1");
        assert_eq!(resolved.send, "AUTH \0u75\0 \0s617c\0^M ${other}");
        assert_eq!(resolved.target, "10.1.1.1");
        assert_eq!(credentials().resolve(&sending("PING"), "11.1.1.1"), sending("PING"));
    }

    #[test]
    fn an_unusable_credential_leaves_only_the_reason() {
        for (text, address, reason) in [
            ("${credential:db}", "11.1.1.1", "may not be sent to \"11.1.1.1\""),
            ("${credential:db}", "", "may not be sent"),
            ("${credential:db} ${credential:gone}", "10.1.1.1", "there is no credential gone"),
            ("${credential:lost}", "10.1.1.1", "cannot be decrypted"),
            ("${credential:lost:user}", "10.1.1.1", "has no user name"),
            ("$elpis1$0123456789abcdef$AAAA", "10.1.1.1", "cannot be decrypted"),
            ("${credential:db", "10.1.1.1", "malformed"),
            ("${credential:db:password}", "10.1.1.1", "malformed"),
            (&"${credential:db}".repeat(17), "10.1.1.1", "at most 16"),
        ] {
            let resolved = credentials().resolve(&sending(text), address);
            assert_eq!(resolved.send, "", "{text}");
            assert!(resolved.community.starts_with("\0e") && resolved.community.contains(reason), "{text}");
            assert_eq!(credentials().verify(&sending(text), address).is_ok(), address.is_empty(), "{text}");
        }
    }
}
