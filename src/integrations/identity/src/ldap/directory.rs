//! Sign-ins and membership checks, with failover between a directory's servers.

use super::config::{Config, Server};
use super::connection::Connection;
use super::message::Entry;
use super::result_code::{SIZE_LIMIT_EXCEEDED, SUCCESS};
use super::{account, groups};
use crate::{ExternalIdentity, IdentityError};
use elpis_tls::Trust;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::time::Duration;

/// How long a server has to find a user before the next one is asked too.
const FAILOVER_DELAY: Duration = Duration::from_secs(1);
/// After this many failed searches for groups, a client looks up only the state of accounts, so that timeouts cannot
/// use up the time of a re-check.
const MAX_FAILED_GROUP_SEARCHES: usize = 30;

/// The result of a sign-in that the directory answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SignIn {
    /// The password is correct.
    Accepted(ExternalIdentity),
    /// The directory has no user with this name.
    UnknownUser,
    /// The directory refused the sign-in, for this reason. Only administrators may see it.
    Refused(String),
}

/// The current state of a user who has signed in before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The user is active, and is in these groups.
    Active(Vec<String>),
    /// The user is active, but the search for their groups failed for this reason.
    GroupsUnknown(String),
    /// The account exists but may not be used, for this reason.
    Inactive(&'static str),
    /// The user was removed, or no longer matches the user filter.
    Missing,
}

/// Why a server could not be used.
pub(super) struct ServerFailure {
    pub(super) reason: String,
    /// Whether the service account was refused. Trying further servers would only get it locked out sooner.
    is_final: bool,
}

impl From<String> for ServerFailure {
    fn from(reason: String) -> ServerFailure {
        ServerFailure { reason, is_final: false }
    }
}

pub(super) async fn bind_service(connection: &mut Connection, config: &Config) -> Result<(), ServerFailure> {
    let outcome = connection.bind(&config.bind_dn, &config.bind_password).await?;
    let account = if config.bind_dn.is_empty() { "anonymous access" } else { "the service account" };
    match outcome.code {
        SUCCESS => Ok(()),
        _ => Err(ServerFailure {
            reason: format!("{account} was refused: {}", outcome.explain()),
            is_final: outcome.is_account_refusal(),
        }),
    }
}

/// Returns at most two of the entries that match, which is enough to detect an ambiguous name.
pub(super) async fn search_users(
    connection: &mut Connection,
    config: &Config,
    filter: &str,
) -> Result<Vec<Entry>, String> {
    let (entries, outcome) =
        connection.search(&config.base_dn, filter, &account::attributes(config), 2).await?;
    match outcome.code {
        SUCCESS => Ok(entries),
        SIZE_LIMIT_EXCEEDED if entries.len() > 1 => Ok(entries),
        _ => Err(format!("the search for users in {} failed: {}", config.base_dn, outcome.explain())),
    }
}

pub(super) fn describe_ambiguity(entries: &[Entry]) -> String {
    let names: Vec<&str> = entries.iter().take(2).map(|entry| entry.dn.as_str()).collect();
    format!("several entries match ({}); use a narrower base DN or a user filter", names.join(" and "))
}

/// A client of one directory.
pub struct Directory<'a> {
    config: &'a Config,
    trust: &'a Trust,
    /// A connection that is bound as the service account.
    idle: Option<Connection>,
    skipped_servers: Option<String>,
    unreadable_state: Option<String>,
    failed_group_searches: usize,
}

impl std::fmt::Debug for Directory<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Directory").field(self.config).finish()
    }
}

impl<'a> Directory<'a> {
    /// Creates a client, which connects when it is first used.
    pub fn new(config: &'a Config, trust: &'a Trust) -> Directory<'a> {
        Directory {
            config,
            trust,
            idle: None,
            skipped_servers: None,
            unreadable_state: None,
            failed_group_searches: 0,
        }
    }

    /// Describes the servers that failed although a later one answered.
    pub fn skipped_servers(&self) -> Option<&str> {
        self.skipped_servers.as_deref()
    }

    /// Describes an account that [`membership`](Self::membership) took as active although its state is unreadable.
    pub fn unreadable_state(&self) -> Option<&str> {
        self.unreadable_state.as_deref()
    }

    /// Verifies a user's password. It is sent to one server only, so that a wrong one counts once towards the
    /// directory's lock-out. `now` is in Unix seconds.
    pub async fn sign_in(&mut self, name: &str, password: &str, now: i64) -> Result<SignIn, IdentityError> {
        let config = self.config;
        let candidates = account::name_candidates(config, name);
        // Servers treat a bind with an empty password as anonymous, and report success. Some stop reading at a NUL.
        if candidates.is_empty() || password.is_empty() || password.contains('\0') {
            return Ok(SignIn::UnknownUser);
        }
        let (mut connection, entries) = self.search(&account::name_filter(config, &candidates)).await?;
        let entry = match entries.as_slice() {
            [entry] if account::has_name(entry, &candidates) => entry,
            [] | [_] => return Ok(SignIn::UnknownUser),
            _ => return Ok(SignIn::Refused(describe_ambiguity(&entries))),
        };
        let unverified = |why| IdentityError::unavailable(format!("a password could not be verified: {why}"));
        let outcome = connection.bind(&entry.dn, password).await.map_err(unverified)?;
        match (outcome.code, account::deactivation(entry, now)) {
            (SUCCESS, None) => {}
            (SUCCESS, Some(reason)) => return Ok(SignIn::Refused(reason.to_owned())),
            _ if outcome.is_account_refusal() => return Ok(SignIn::Refused(outcome.explain())),
            _ => return Err(unverified(outcome.explain())),
        }
        let identity = account::identity(config, entry).map_err(IdentityError::unavailable)?;
        bind_service(&mut connection, config)
            .await
            .map_err(|failure| IdentityError::unavailable(failure.reason))?;
        let groups = groups::find(&mut connection, config, entry).await?;
        Ok(SignIn::Accepted(ExternalIdentity { groups, ..identity }))
    }

    /// Looks up the user with this [subject](ExternalIdentity::subject). Consecutive calls share one connection.
    pub async fn membership(&mut self, subject: &str, now: i64) -> Result<Membership, IdentityError> {
        let config = self.config;
        let (connection, entries) = self.search(&account::subject_filter(config, subject)).await?;
        let membership = match entries.as_slice() {
            [] => Membership::Missing,
            [entry] => match account::deactivation(entry, now) {
                Some(reason) => Membership::Inactive(reason),
                None => return Ok(self.active_membership(connection, entry).await),
            },
            _ => Membership::Inactive("several entries have the account's ID"),
        };
        self.idle = Some(connection);
        Ok(membership)
    }

    async fn active_membership(&mut self, mut connection: Connection, entry: &Entry) -> Membership {
        if let Err(why) = account::check_state_is_readable(self.config, entry) {
            self.unreadable_state = Some(why);
        }
        if self.failed_group_searches >= MAX_FAILED_GROUP_SEARCHES {
            self.idle = Some(connection);
            return Membership::GroupsUnknown("too many searches for groups have failed".to_owned());
        }
        match groups::find(&mut connection, self.config, entry).await {
            Ok(groups) => {
                self.idle = Some(connection);
                Membership::Active(groups)
            }
            // The connection is closed, because the response may still arrive on it.
            Err(error) => {
                self.failed_group_searches += usize::from(error.is_provider_fault);
                Membership::GroupsUnknown(error.detail)
            }
        }
    }

    /// Searches for users on the idle connection, or else on the first server that answers.
    async fn search(&mut self, filter: &str) -> Result<(Connection, Vec<Entry>), IdentityError> {
        let (config, trust) = (self.config, self.trust);
        if let Some(mut connection) = self.idle.take() {
            match search_users(&mut connection, config, filter).await {
                Ok(entries) => return Ok((connection, entries)),
                Err(why) => tracing::debug!(why, "the directory connection failed; reconnecting"),
            }
        }
        let mut failures: Vec<Option<String>> = Vec::new();
        let mut attempts = FuturesUnordered::new();
        // Each round starts one more server, and ends with a result or after the delay.
        loop {
            if let Some(server) = config.servers.get(failures.len()) {
                attempts.push(Box::pin(attempt(failures.len(), server, config, trust, filter)));
                failures.push(None);
            }
            match tokio::time::timeout(FAILOVER_DELAY, attempts.next()).await {
                Ok(Some((index, Ok(found)))) => {
                    self.skipped_servers = (index > 0).then(|| {
                        let skipped = describe_failures(config, &failures[..index]);
                        format!("{skipped}. {} is used instead", config.servers[index])
                    });
                    return Ok(found);
                }
                Ok(Some((index, Err(ServerFailure { reason, is_final })))) => {
                    failures[index] = Some(reason);
                    if is_final {
                        break;
                    }
                }
                Ok(None) => break,
                Err(_elapsed) => {}
            }
        }
        Err(IdentityError::unavailable(describe_failures(config, &failures)))
    }
}

async fn attempt(
    index: usize,
    server: &Server,
    config: &Config,
    trust: &Trust,
    filter: &str,
) -> (usize, Result<(Connection, Vec<Entry>), ServerFailure>) {
    let search = async {
        let mut connection = Connection::open(server, trust).await?;
        bind_service(&mut connection, config).await?;
        let entries = search_users(&mut connection, config, filter).await?;
        Ok((connection, entries))
    };
    (index, search.await)
}

/// Lists why each server failed; `None` = it has not answered yet.
fn describe_failures(config: &Config, failures: &[Option<String>]) -> String {
    let describe = |(server, failure): (&Server, &Option<String>)| {
        format!("{server}: {}", failure.as_deref().unwrap_or("no response in time"))
    };
    config.servers.iter().zip(failures).map(describe).collect::<Vec<_>>().join(". ")
}
