//! Connects the node daemon, which decides which database accounts exist, to the store, which has the SQL to
//! manage them.

use elpis_cluster::daemon::accounts::{self, Admin, Maker, Order};
use elpis_node_api::Role;
use elpis_store::{AccessRole, Account, Endpoint, Secret, complete_access, provide_access};

/// Returns the callback with which the node daemon migrates the schema and creates, updates and drops
/// database accounts.
pub(crate) fn maker() -> Maker {
    Maker::new(|order| async move {
        let Order { url, user, password, migrate, make, drop, standing } = order;
        let admin = Endpoint { epoch: 0, url, user, password: Secret::new(password.0) };
        if migrate {
            let done = elpis_store::migrate(&admin).await.map_err(|error| error.to_string())?;
            if done.from != Some(done.to) {
                tracing::info!(from = done.from, to = done.to, "migrated the database schema");
            }
        }
        if !standing.is_empty() {
            complete_access(&admin, &accounts(standing)).await.map_err(|error| error.to_string())?;
        }
        provide_access(&admin, &accounts(make), &drop).await.map_err(|error| error.to_string())
    })
}

fn accounts(named: Vec<accounts::Account>) -> Vec<Account> {
    let account = |one: accounts::Account| {
        let (user, password) = (one.user, Secret::new(one.password.0));
        role(one.role).map(|role| Account { user, role, password })
    };
    named.into_iter().filter_map(account).collect()
}

/// Returns the number of agents in the database that `admin` administers.
pub(crate) async fn agents(admin: Admin) -> Result<u64, String> {
    let Admin { url, user, password } = admin;
    let admin = Endpoint { epoch: 0, url, user, password: Secret::new(password.0) };
    elpis_store::count_agents(&admin).await.map_err(|error| error.to_string())
}

fn role(role: Role) -> Option<AccessRole> {
    match role {
        Role::DataServer => Some(AccessRole::Data),
        Role::NetworkServer => Some(AccessRole::Network),
        Role::Worker => Some(AccessRole::Worker),
        Role::Console => Some(AccessRole::Console),
        Role::TentacleServer | Role::DbGate | Role::AddressKeeper => None,
    }
}

#[cfg(test)]
mod tests {
    use elpis_node_api::Role;

    #[test]
    fn every_role_that_uses_the_database_has_its_privileges() {
        let all: Vec<_> = Role::with_account().filter_map(super::role).collect();
        assert_eq!(all, elpis_store::AccessRole::ALL);
    }
}
