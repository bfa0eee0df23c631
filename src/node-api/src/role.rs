//! Service roles and their properties. A new role is added as a line in the `roles!` table.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// The properties of a role that the node daemon needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleSpec {
    /// Name used on the command line, in fence rows and in the status. The service's user and systemd unit
    /// are named `elpis-<name>`.
    pub name: &'static str,
    /// Whether the node needs this service to own shards.
    pub bears_shards: bool,
    /// Whether the service processes shards and must release them before they move to another node.
    pub releases_shards: bool,
    /// Whether the node needs this service to run checks.
    pub probes: bool,
    /// Suffix of the role's database account name; `None` if it has no account.
    pub account: Option<&'static str>,
}

macro_rules! roles {
    ($($(#[$doc:meta])* $role:ident = $name:literal, bears: $bears:literal, releases: $releases:literal, probes: $probes:literal, account: $account:expr;)*) => {
        /// The role of a service process.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Role { $($(#[$doc])* $role,)* }

        impl Role {
            /// Returns the role's properties.
            #[must_use]
            pub fn duty(self) -> RoleSpec {
                match self {
                    $(Role::$role => RoleSpec {
                        name: $name,
                        bears_shards: $bears,
                        releases_shards: $releases,
                        probes: $probes,
                        account: $account,
                    },)*
                }
            }
        }
    };
}

roles! {
    /// Receives agent reports, maintains the spool, and relays connections to other nodes' data servers.
    TentacleServer = "tentacle-server", bears: true, releases: false, probes: true, account: None;
    /// Evaluates and stores the data of agents and modules.
    DataServer = "data-server", bears: true, releases: true, probes: false, account: Some("data");
    /// Runs network checks for any shard. It releases no shards, because two nodes may safely run the same
    /// check for a moment.
    NetworkServer = "network-server", bears: false, releases: false, probes: true, account: Some("network");
    /// Serves the web pages and the API.
    Console = "console", bears: false, releases: false, probes: false, account: Some("console");
    /// The database proxy, through which the other services reach the primary.
    DbGate = "db-gate", bears: true, releases: false, probes: false, account: None;
    /// The VIP manager, which holds virtual IPs.
    AddressKeeper = "address-keeper", bears: false, releases: false, probes: false, account: None;
    /// Runs the cluster's singleton jobs.
    Worker = "worker", bears: false, releases: false, probes: false, account: Some("worker");
}

impl Role {
    /// All roles, in start order.
    pub const ALL: [Role; 7] = [
        Role::DbGate,
        Role::TentacleServer,
        Role::DataServer,
        Role::NetworkServer,
        Role::Worker,
        Role::Console,
        Role::AddressKeeper,
    ];

    /// The roles that can be disabled on a running node.
    pub const SWITCHABLE: [Role; 3] = [Role::DataServer, Role::NetworkServer, Role::Console];

    /// Returns the role's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.duty().name
    }

    /// Returns the roles that have a database account.
    pub fn with_account() -> impl Iterator<Item = Role> {
        Role::ALL.into_iter().filter(|role| role.duty().account.is_some())
    }
}

/// The roles that an operator selects for a node, written as a comma-separated list: `all`, `none` or names
/// from [`Role::SWITCHABLE`], plus `database` or `no-database`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleSelection {
    /// The enabled roles, a subset of [`Role::SWITCHABLE`].
    pub roles: BTreeSet<Role>,
    /// Whether the node runs a replica of the managed database; `None` leaves this unchanged.
    pub replica: Option<bool>,
}

const WITH_DATABASE: &str = "database";
const WITHOUT_DATABASE: &str = "no-database";

impl RoleSelection {
    /// Returns whether everything is enabled, which is the default for a node.
    #[must_use]
    pub fn is_all(&self) -> bool {
        self.replica != Some(false) && self.roles.len() == Role::SWITCHABLE.len()
    }
}

impl FromStr for RoleSelection {
    type Err = String;

    fn from_str(text: &str) -> Result<RoleSelection, String> {
        let role = |name: &&str| {
            let known = Role::SWITCHABLE.into_iter().find(|role| role.as_str() == *name);
            known.ok_or_else(|| {
                let name: String = name.chars().take(64).collect();
                let names = Role::SWITCHABLE.map(Role::as_str).join(", ");
                format!(
                    "{name:?} is not a selectable role; choose from {names}, all, none, {WITH_DATABASE} and \
                     {WITHOUT_DATABASE}"
                )
            })
        };
        let (database_words, names): (Vec<&str>, Vec<&str>) =
            text.split(',').map(str::trim).partition(|name| [WITH_DATABASE, WITHOUT_DATABASE].contains(name));
        let replica = match database_words[..] {
            [] if names == ["all"] => Some(true),
            [] => None,
            [one] => Some(one == WITH_DATABASE),
            _ => return Err(format!("specify only one of {WITH_DATABASE} and {WITHOUT_DATABASE}")),
        };
        let roles = match names[..] {
            [] | ["all"] => Role::SWITCHABLE.into(),
            ["none"] => BTreeSet::new(),
            _ => names.iter().map(role).collect::<Result<_, _>>()?,
        };
        Ok(RoleSelection { roles, replica })
    }
}

impl fmt::Display for RoleSelection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.roles.len() {
            0 => f.write_str("none")?,
            all if all == Role::SWITCHABLE.len() => f.write_str("all")?,
            _ => f.write_str(&self.roles.iter().map(|role| role.as_str()).collect::<Vec<_>>().join(","))?,
        }
        match self.replica {
            Some(false) => write!(f, ",{WITHOUT_DATABASE}"),
            Some(true) if self.roles.len() < Role::SWITCHABLE.len() => write!(f, ",{WITH_DATABASE}"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_serialized_names() {
        for role in Role::ALL {
            assert_eq!(serde_json::to_value(role).unwrap(), role.as_str());
        }
        assert_eq!(Role::with_account().count(), 4);
    }

    #[test]
    fn parses_and_formats_role_selections() {
        for (text, roles, replica, formatted) in [
            ("console, data-server", &[Role::DataServer, Role::Console][..], None, "data-server,console"),
            ("all", &Role::SWITCHABLE, Some(true), "all"),
            ("none", &[], None, "none"),
            ("no-database", &Role::SWITCHABLE, Some(false), "all,no-database"),
            ("console , no-database", &[Role::Console], Some(false), "console,no-database"),
            ("none,database", &[], Some(true), "none,database"),
        ] {
            let selection: RoleSelection = text.parse().unwrap();
            assert_eq!(
                selection,
                RoleSelection { roles: roles.iter().copied().collect(), replica },
                "{text}"
            );
            assert_eq!(selection.to_string(), formatted);
            assert_eq!(formatted.parse(), Ok(selection), "{formatted}");
        }
        for text in ["", "db-gate", "console,", "all,console"] {
            let why = text.parse::<RoleSelection>().unwrap_err();
            assert!(why.contains("choose from data-server, network-server, console"), "{text}");
        }
    }
}
