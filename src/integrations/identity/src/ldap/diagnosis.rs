//! The test of a directory's settings, step by step.

use super::config::{Config, Encryption, Server};
use super::connection::Connection;
use super::directory::{bind_service, describe_ambiguity, search_users};
use super::result_code::SUCCESS;
use super::{account, groups};
use crate::{ExternalIdentity, TestStep};
use elpis_tls::Trust;
use futures_util::future::join_all;

/// Adds a step, and returns its value if it succeeded.
fn record<T>(steps: &mut Vec<TestStep>, name: &str, result: Result<(T, String), String>) -> Option<T> {
    match result {
        Ok((value, detail)) => {
            steps.push(TestStep::passed(name, detail));
            Some(value)
        }
        Err(detail) => {
            steps.push(TestStep::failed(name, detail));
            None
        }
    }
}

async fn connect(server: &Server, trust: &Trust) -> Result<(Connection, String), String> {
    let detail = match server.encryption {
        Encryption::Tls => "connected with LDAPS; the certificate is trusted",
        Encryption::StartTls => "connected with StartTLS; the certificate is trusted",
        Encryption::None => "connected without encryption; passwords are readable on the network",
    };
    Ok((Connection::open(server, trust).await?, detail.to_owned()))
}

async fn test_service_account(connection: &mut Connection, config: &Config) -> Result<((), String), String> {
    bind_service(connection, config).await.map_err(|failure| failure.reason)?;
    let (attribute, base) = (&config.user_attribute, &config.base_dn);
    let entries = search_users(connection, config, &account::all_users_filter(config)).await?;
    let entry = entries.first().ok_or_else(|| {
        format!(
            "no entry in {base} has the attribute {attribute} and matches the user filter; check these settings and \
             the service account's permissions"
        )
    })?;
    account::identity(config, entry)?;
    account::check_state_is_readable(config, entry)?;
    Ok(((), format!("users in {base} are readable")))
}

async fn test_user(
    steps: &mut Vec<TestStep>,
    connection: &mut Connection,
    config: &Config,
    (name, password): (&str, &str),
    now: i64,
) -> Option<ExternalIdentity> {
    let find = async {
        let candidates = account::name_candidates(config, name);
        if candidates.is_empty() {
            return Err(format!("the domain is not among the domain names ({})", config.domains.join(", ")));
        }
        let filter = account::name_filter(config, &candidates);
        match search_users(connection, config, &filter).await?.as_slice() {
            [entry] if account::has_name(entry, &candidates) => {
                Ok(((entry.clone(), account::identity(config, entry)?), entry.dn.clone()))
            }
            [] | [_] => Err(format!("no entry in {} matches {filter}", config.base_dn)),
            entries => Err(describe_ambiguity(entries)),
        }
    };
    let (entry, identity) = record(steps, "Find the user", find.await)?;
    let groups = groups::find(connection, config, &entry).await.map_err(|error| error.detail).map(|groups| {
        let detail = format!("{} found in {}, including nested ones", groups.len(), config.group_base_dn);
        (groups, detail)
    });
    let groups = record(steps, "Find the user's groups", groups)?;
    if !password.is_empty() {
        let verified = connection.bind(&entry.dn, password).await.and_then(|outcome| match outcome.code {
            SUCCESS => Ok(((), "the password is correct".to_owned())),
            _ => Err(outcome.explain()),
        });
        record(steps, "Verify the password", verified)?;
    }
    let state = match account::deactivation(&entry, now) {
        Some(reason) => Err(reason.to_owned()),
        None => account::check_state_is_readable(config, &entry)
            .map(|()| ((), "the account is active".to_owned())),
    };
    record(steps, "Check the account", state)?;
    Some(ExternalIdentity { groups, ..identity })
}

/// Tests every server and the service account. If `user` is not empty, also looks up that user, and verifies
/// `password` unless it is empty. Returns the steps, and the user's identity if the user could sign in.
pub async fn diagnose(
    config: &Config,
    trust: &Trust,
    user: &str,
    password: &str,
    now: i64,
) -> (Vec<TestStep>, Option<ExternalIdentity>) {
    let connections = join_all(config.servers.iter().map(|server| connect(server, trust))).await;
    let (mut steps, mut first_working, mut has_failed) = (Vec::new(), None, false);
    for (server, connection) in config.servers.iter().zip(connections) {
        let Some(mut connection) = record(&mut steps, &format!("Connect to {server}"), connection) else {
            continue;
        };
        // Repeating a wrong password on every server could lock out the service account.
        if has_failed {
            continue;
        }
        let result = test_service_account(&mut connection, config).await;
        match record(&mut steps, &format!("Bind and search on {server}"), result) {
            Some(()) => first_working = first_working.or(Some(connection)),
            None => has_failed = true,
        }
    }
    let identity = match first_working.filter(|_| !user.is_empty()) {
        Some(mut connection) => test_user(&mut steps, &mut connection, config, (user, password), now).await,
        None => None,
    };
    (steps, identity)
}
