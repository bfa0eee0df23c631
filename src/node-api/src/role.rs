//! Service roles and their properties. A new role is added as a line in the `roles!` table.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// The properties of a role that the node daemon needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Duty {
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
            pub fn duty(self) -> Duty {
                match self {
                    $(Role::$role => Duty {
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
    pub const SWITCHED: [Role; 3] = [Role::DataServer, Role::NetworkServer, Role::Console];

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
pub struct Chosen {
    /// The enabled roles, a subset of [`Role::SWITCHABLE`].
    pub roles: BTreeSet<Role>,
    /// Whether the node runs a replica of the managed database; `None` leaves this unchanged.
    pub copy: Option<bool>,
}

const COPY: &str = "database";
const NO_COPY: &str = "no-database";

impl Chosen {
    /// Returns whether everything is enabled, which is the default for a node.
    #[must_use]
    pub fn is_all(&self) -> bool {
        self.copy != Some(false) && self.roles.len() == Role::SWITCHED.len()
    }
}

impl FromStr for Chosen {
    type Err = String;

    fn from_str(text: &str) -> Result<Chosen, String> {
        let role = |name: &&str| {
            let known = Role::SWITCHED.into_iter().find(|role| role.as_str() == *name);
            known.ok_or_else(|| {
                let name: String = name.chars().take(64).collect();
                let names = Role::SWITCHED.map(Role::as_str).join(", ");
                format!(
                    "{name:?} is not a selectable role; choose from {names}, all, none, {COPY} and \
                 {NO_COPY}"
                )
            })
        };
        let (copies, names): (Vec<&str>, Vec<&str>) =
            text.split(',').map(str::trim).partition(|name| [COPY, NO_COPY].contains(name));
        let copy = match copies[..] {
            [] if names == ["all"] => Some(true),
            [] => None,
            [one] => Some(one == COPY),
            _ => return Err(format!("specify only one of {COPY} and {NO_COPY}")),
        };
        let roles = match names[..] {
            [] | ["all"] => Role::SWITCHED.into(),
            ["none"] => BTreeSet::new(),
            _ => names.iter().map(role).collect::<Result<_, _>>()?,
        };
        Ok(Chosen { roles, copy })
    }
}

impl fmt::Display for Chosen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.roles.len() {
            0 => f.write_str("none")?,
            all if all == Role::SWITCHED.len() => f.write_str("all")?,
            _ => f.write_str(&self.roles.iter().map(|role| role.as_str()).collect::<Vec<_>>().join(","))?,
        }
        match self.copy {
            Some(false) => write!(f, ",{NO_COPY}"),
            Some(true) if self.roles.len() < Role::SWITCHED.len() => write!(f, ",{COPY}"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_wire() {
        for role in Role::ALL {
            assert_eq!(serde_json::to_value(role).unwrap(), role.as_str());
        }
        assert_eq!(Role::with_account().count(), 4);
    }

    #[test]
    fn people_choose_roles_by_name() {
        for (text, roles, copy, said) in [
            ("console, data-server", &[Role::DataServer, Role::Console][..], None, "data-server,console"),
            ("all", &Role::SWITCHED, Some(true), "all"),
            ("none", &[], None, "none"),
            ("no-database", &Role::SWITCHED, Some(false), "all,no-database"),
            ("console , no-database", &[Role::Console], Some(false), "console,no-database"),
            ("none,database", &[], Some(true), "none,database"),
        ] {
            let chosen: Chosen = text.parse().unwrap();
            assert_eq!(chosen, Chosen { roles: roles.iter().copied().collect(), copy }, "{text}");
            assert_eq!(chosen.to_string(), said);
            assert_eq!(said.parse(), Ok(chosen), "{said}");
        }
        for text in ["", "db-gate", "console,", "all,console"] {
            let why = text.parse::<Chosen>().unwrap_err();
            assert!(why.contains("choose from data-server, network-server, console"), "{text}");
        }
    }
}
