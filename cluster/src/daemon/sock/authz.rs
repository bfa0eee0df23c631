//! Authorizes requests on `node.sock` by the peer's user ID. Performs no I/O.

use super::response::No;
use elpis_node_api::Role;
use hyper::{Method, StatusCode};
use std::collections::BTreeMap;

/// Paths that every service may use.
const SERVERS: [&str; 7] =
    ["/v1/backup", "/v1/hello", "/v1/watch", "/v1/heartbeat", "/v1/released", "/v1/traffic", "/v1/event"];
/// Additional paths that the console may use on behalf of signed-in users.
const CONSOLE: [&str; 17] = [
    "/metrics",
    "/v1/audit",
    "/v1/status",
    "/v1/cluster/accept",
    "/v1/cluster/add-node",
    "/v1/cluster/address",
    "/v1/cluster/roles",
    "/v1/database/switchover",
    "/v1/history/begin",
    "/v1/history/rest",
    "/v1/node/drain",
    "/v1/node/undrain",
    "/v1/node/remove",
    "/v1/node/replace",
    "/v1/update/image",
    "/v1/update/start",
    "/v1/update/stop",
];

/// Additional paths that the worker needs for self-monitoring.
const WORKER: [&str; 2] = ["/v1/status", "/v1/worker-state"];

/// Trust level of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// Root or the daemon's own user. If the services have no dedicated users, any peer that can open the
    /// socket.
    All,
    /// The dedicated user of a service.
    Server(Role),
    Stranger,
}

impl Standing {
    /// Returns the trust level of `uid`. `users` maps the services' user IDs to their roles, and is empty if
    /// they have no dedicated users.
    pub(super) fn of(uid: u32, own: u32, users: &BTreeMap<u32, Role>) -> Standing {
        if uid == 0 || uid == own || users.is_empty() {
            return Standing::All;
        }
        users.get(&uid).map_or(Standing::Stranger, |role| Standing::Server(*role))
    }

    /// Fails unless the peer may make this request.
    pub(super) fn may(self, method: &Method, path: &str) -> Result<(), No> {
        let may = match self {
            Standing::All => true,
            Standing::Server(role) => {
                SERVERS.contains(&path)
                    || (role == Role::Console && CONSOLE.contains(&path))
                    || (role == Role::Worker && WORKER.contains(&path))
            }
            Standing::Stranger => false,
        };
        let who = match self {
            Standing::Server(role) => format!("the {} user", role.as_str()),
            _ => "this user".to_owned(),
        };
        let short: String = path.chars().take(64).collect();
        may.then_some(())
            .ok_or_else(|| No(StatusCode::FORBIDDEN, format!("{who} is not allowed to {method} {short}")))
    }

    /// Fails unless the peer may act as this role.
    pub(super) fn speaks_for(self, role: Role) -> Result<(), No> {
        match self {
            Standing::All => Ok(()),
            Standing::Server(own) if own == role => Ok(()),
            _ => {
                let why = format!("this user is not allowed to act as the {}", role.as_str());
                Err(No(StatusCode::FORBIDDEN, why))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_speaks_for_itself_and_only_the_console_orders() {
        let users = [(701, Role::TentacleServer), (705, Role::Console), (708, Role::Worker)].into();
        let of = |uid| Standing::of(uid, 700, &users);
        assert_eq!((of(0), of(700)), (Standing::All, Standing::All));
        assert_eq!(of(999), Standing::Stranger);
        assert_eq!(Standing::of(999, 700, &BTreeMap::new()), Standing::All);
        assert!(of(700).may(&Method::POST, "/v1/cluster/init").is_ok());
        for (uid, path, may) in [
            (701, "/v1/hello", true),
            (701, "/v1/watch", true),
            (701, "/v1/status", false),
            (701, "/v1/cluster/add-node", false),
            (705, "/v1/cluster/add-node", true),
            (705, "/metrics", true),
            (701, "/metrics", false),
            (705, "/v1/cluster/accept", true),
            (705, "/v1/cluster/words", false),
            (705, "/v1/cluster/recover", false),
            (705, "/v1/cluster/join", false),
            (708, "/v1/status", true),
            (708, "/v1/worker-state", true),
            (708, "/v1/node/drain", false),
            (705, "/v1/worker-state", false),
            (701, "/v1/worker-state", false),
            (999, "/v1/hello", false),
        ] {
            assert_eq!(of(uid).may(&Method::POST, path).is_ok(), may, "{uid} {path}");
        }
        assert!(of(701).speaks_for(Role::TentacleServer).is_ok());
        assert!(of(705).speaks_for(Role::DataServer).is_err());
        assert!(of(999).speaks_for(Role::Console).is_err());
    }
}
