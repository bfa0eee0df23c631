//! The roles of server processes, and what a node has to know of each. A new one is a line here.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// What a node has to know of a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Duty {
    /// Name as on the command line, in fence rows and in status. Its user and its unit are `elpis-` and this.
    pub name: &'static str,
    /// Without it the node should own no shards.
    pub bears_shards: bool,
    /// It works on shards, and has to release them before another node gets them.
    pub releases_shards: bool,
    /// Without it the node can run no checks.
    pub probes: bool,
    /// End of the name of its database account; `None` = it has none.
    pub account: Option<&'static str>,
}

macro_rules! roles {
    ($($(#[$doc:meta])* $role:ident = $name:literal, bears: $bears:literal, releases: $releases:literal, probes: $probes:literal, account: $account:expr;)*) => {
        /// What a server process is.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Role { $($(#[$doc])* $role,)* }

        impl Role {
            /// What a node has to know of it.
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
    /// Takes agents' files, keeps the spool, and is the way to other nodes' judges.
    TentacleServer = "tentacle-server", bears: true, releases: false, probes: true, account: None;
    /// Judges what comes in of agents and modules, and stores it.
    DataServer = "data-server", bears: true, releases: true, probes: false, account: Some("data");
    /// Runs network checks, of any shard: two nodes that run the same ones for a moment do no harm, so it releases none.
    NetworkServer = "network-server", bears: false, releases: false, probes: true, account: Some("network");
    /// Web pages and the API.
    Console = "console", bears: false, releases: false, probes: false, account: Some("console");
    /// The way of all others to the database's primary.
    DbGate = "db-gate", bears: true, releases: false, probes: false, account: None;
    /// Holds virtual addresses.
    AddressKeeper = "address-keeper", bears: false, releases: false, probes: false, account: None;
    /// Runs what runs once in the cluster.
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

    /// Those that a node can be told to do without while it runs.
    pub const SWITCHED: [Role; 3] = [Role::DataServer, Role::NetworkServer, Role::Console];

    /// Its name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.duty().name
    }

    /// Those with a database account.
    pub fn with_account() -> impl Iterator<Item = Role> {
        Role::ALL.into_iter().filter(|role| role.duty().account.is_some())
    }
}

/// What a person wants a node to do, as a list of words with commas between them: `all`, `none` or names of
/// [`Role::SWITCHED`], and `database` or `no-database`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chosen {
    /// What it has of [`Role::SWITCHED`].
    pub roles: BTreeSet<Role>,
    /// Whether it keeps a copy of the database, where the nodes run one; `None` = as before.
    pub copy: Option<bool>,
}

const COPY: &str = "database";
const NO_COPY: &str = "no-database";

impl Chosen {
    /// It does all that a node can do, as every node does of itself.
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
                format!("{name:?} is no role to choose: there are {names}, all, none, {COPY} and {NO_COPY}")
            })
        };
        let (copies, names): (Vec<&str>, Vec<&str>) =
            text.split(',').map(str::trim).partition(|name| [COPY, NO_COPY].contains(name));
        let copy = match copies[..] {
            [] if names == ["all"] => Some(true),
            [] => None,
            [one] => Some(one == COPY),
            _ => return Err(format!("{COPY} or {NO_COPY}: only one of them")),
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
            assert!(why.contains("there are data-server, network-server, console"), "{text}");
        }
    }
}
