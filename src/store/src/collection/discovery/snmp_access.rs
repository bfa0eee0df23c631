//! How a task uses a named credential for SNMP. Performs no I/O.

use elpis_monitor::format::ellipsize;
use elpis_monitor::usm::{AuthProtocol, PrivProtocol};
use elpis_monitor::{Check, SettingValues};
use serde::{Deserialize, Serialize};
use std::fmt;

const MAX_ENTRIES: usize = 8;

/// One entry of a task's SNMP credentials: `NAME` for a community, or `NAME:AUTH[:PRIV[:PRIV_NAME]]` for version 3.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnmpAccess {
    /// The credential with the community, or with the user and the authentication password.
    pub credential: String,
    /// The authentication protocol; empty = the credential is a community.
    auth_protocol: String,
    /// The privacy protocol; empty = no encryption.
    priv_protocol: String,
    /// The credential with the privacy password; empty = it equals the authentication password.
    priv_credential: String,
}

impl SnmpAccess {
    /// Parses entries that are separated by commas or spaces.
    pub(super) fn parse_list(input: &str) -> Result<Vec<SnmpAccess>, String> {
        let entries = input.split(|c: char| c == ',' || c.is_whitespace()).filter(|entry| !entry.is_empty());
        let list = entries.take(MAX_ENTRIES + 1).map(SnmpAccess::parse).collect::<Result<Vec<_>, _>>()?;
        match list.len() {
            0..=MAX_ENTRIES => Ok(list),
            _ => Err(format!("a task can try at most {MAX_ENTRIES} credentials; add another task")),
        }
    }

    /// Parses one entry.
    ///
    /// # Errors
    /// If a name or a protocol is invalid.
    pub fn parse(entry: &str) -> Result<SnmpAccess, String> {
        let parts: Vec<&str> = entry.split(':').collect();
        if parts.len() > 4 || parts.iter().any(|part| !crate::admin::credentials::is_valid_name(part)) {
            return Err(format!(
                "{:?} is not valid; enter a credential's name, or NAME:sha256:aes128 for SNMPv3",
                ellipsize(entry, 80)
            ));
        }
        let auth = parts.get(1).map(|name| AuthProtocol::parse(name)).transpose()?;
        let privacy = parts.get(2).map(|name| PrivProtocol::parse(name)).transpose()?;
        let text = |index: usize| parts.get(index).copied().unwrap_or_default().to_owned();
        Ok(SnmpAccess {
            credential: text(0),
            auth_protocol: auth.map(|protocol| protocol.name().to_owned()).unwrap_or_default(),
            priv_protocol: privacy.map(|protocol| protocol.name().to_owned()).unwrap_or_default(),
            priv_credential: text(3),
        })
    }

    /// Returns whether the entry is for SNMP version 3.
    pub(super) fn is_v3(&self) -> bool {
        !self.auth_protocol.is_empty()
    }

    /// Returns the names of the credentials that the entry uses.
    pub fn credentials(&self) -> impl Iterator<Item = &String> {
        [&self.credential, &self.priv_credential].into_iter().filter(|name| !name.is_empty())
    }

    /// Returns, for each SNMP version to try, a check's unresolved access settings and the equivalent template variables.
    pub fn attempts(&self, port: u16) -> Vec<(Check, SettingValues)> {
        let reference = |name: &str| format!("${{credential:{name}}}");
        let mut check = Check { port, ..Check::default() };
        let mut variables = SettingValues::from([("snmp_port".to_owned(), port.to_string())]);
        if self.is_v3() {
            let user = reference(&format!("{}:user", self.credential));
            check.parameters.insert("snmp_user".to_owned(), user);
        } else {
            check.community = reference(&self.credential);
            variables.insert("snmp_community".to_owned(), self.credential.clone());
        }
        let priv_credential = self.credentials().last().unwrap_or(&self.credential);
        let secured =
            [("auth", &self.auth_protocol, &self.credential), ("priv", &self.priv_protocol, priv_credential)];
        for (prefix, protocol, credential) in
            secured.into_iter().filter(|(_, protocol, _)| !protocol.is_empty())
        {
            check.parameters.insert(format!("{prefix}_protocol"), protocol.clone());
            check.parameters.insert(format!("{prefix}_password"), reference(credential));
            variables.insert(format!("snmp_{prefix}_protocol"), protocol.clone());
            variables.insert(format!("snmp_{prefix}_password"), credential.clone());
        }
        let attempt = |version: &&str| {
            let mut variables = variables.clone();
            variables.insert("snmp_version".to_owned(), (*version).to_owned());
            (Check { send: (*version).to_owned(), ..check.clone() }, variables)
        };
        let versions: &[&str] = if self.is_v3() { &["3"] } else { &["2c", "1"] };
        versions.iter().map(attempt).collect()
    }
}

impl fmt::Display for SnmpAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [&self.credential, &self.auth_protocol, &self.priv_protocol, &self.priv_credential];
        f.write_str(parts.map(String::as_str).join(":").trim_end_matches(':'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_communities_and_v3_users() {
        let list = SnmpAccess::parse_list("lab, core:SHA256:aes128:core-priv\nups:md5").unwrap();
        let texts: Vec<String> = list.iter().map(ToString::to_string).collect();
        assert_eq!(texts, ["lab", "core:sha256:aes128:core-priv", "ups:md5"]);
        let versions: Vec<_> = list[0].attempts(161).into_iter().map(|(check, _)| check.send).collect();
        assert_eq!(versions, ["2c", "1"]);
        let (check, variables) = &list[1].attempts(1161)[0];
        assert_eq!((check.port, check.community.as_str()), (1161, ""));
        assert_eq!(check.parameter("snmp_user"), "${credential:core:user}");
        assert_eq!(check.parameter("priv_password"), "${credential:core-priv}");
        assert_eq!((&*variables["snmp_version"], &*variables["snmp_auth_password"]), ("3", "core"));
        assert!(!list[2].attempts(161)[0].1.contains_key("snmp_priv_protocol"));
        for invalid in ["a:rot13", "a::aes128", "a}b", "a:md5:des:b:c", &"a ".repeat(9)] {
            assert!(SnmpAccess::parse_list(invalid).is_err(), "{invalid}");
        }
    }
}
