//! The versions of agents and pollers, and the requests to update them. A request is part of its host's row.

use crate::admin::sites::{self, PollerStatus, find_site};
use crate::db::command::{CommandScope, GroupTargets, writable_group};
use crate::db::entity::Entity;
use crate::db::pool::read;
use crate::db::schema_state::{require_migrated, until_migrated};
use crate::db::scoped::scoped_reads;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::monitoring::alerts::rules::subtree;
use crate::{Applied, AuditAction, AuditChange, Command, ScopedStore, Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_agent_protocol::messages::ConfigStatus;
use elpis_agent_protocol::update::{UpdateStatus, is_newer};
use elpis_monitor::GroupId;
use elpis_monitor::state::UpdateState;
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;

/// A poller that has been away for this many seconds no longer holds up the updates of its site's other pollers.
const POLLER_RESTART_S: i64 = 120;

macro_rules! enrolled_agents {
    () => {
        "SELECT i.agent_name, COALESCE(a.id_group, i.id_group), COALESCE(g.name, ''), i.version, COALESCE(c.status, ''), \
         i.update_version, i.update_requested_at FROM tagent_identity i LEFT JOIN tagent a ON a.name=i.agent_name \
         LEFT JOIN tgroup g ON g.id_group=COALESCE(a.id_group, i.id_group) \
         LEFT JOIN tagent_config c ON c.agent_name=i.agent_name WHERE i.revoked=0"
    };
}

macro_rules! pollers {
    () => {
        "SELECT p.id, p.name, s.name, s.id_group, COALESCE(g.name, ''), p.last_seen, p.status, p.update_version, \
         p.update_requested_at FROM tpoller p JOIN tsite s ON s.id=p.id_site LEFT JOIN tgroup g ON g.id_group=s.id_group"
    };
}

statements! {
    AGENTS = enrolled_agents!();
    REQUESTED_AGENTS = concat!(enrolled_agents!(), " AND i.update_version NOT IN ('', i.version)");
    POLLERS = pollers!();
    REQUESTED_POLLERS = concat!(pollers!(), " WHERE p.update_version<>''");
    UNENROLLED_AGENTS = "SELECT a.name, a.id_group, COALESCE(g.name, ''), a.agent_version FROM tagent a \
        LEFT JOIN tgroup g ON g.id_group=a.id_group LEFT JOIN tagent_identity i ON i.agent_name=a.name \
        WHERE a.agent_version<>'' AND i.agent_name IS NULL";
    AGENT_REQUEST = "SELECT update_requested_at FROM tagent_identity WHERE agent_name=? AND update_version=?";
    /// The time identifies a request to its host, so it must differ from the last one.
    REQUEST_FOR_AGENTS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$')) v \
        STRAIGHT_JOIN tagent_identity i ON i.agent_name=v.name \
        SET i.update_version=?, i.update_requested_at=GREATEST(i.update_requested_at+1, ?)";
    REQUEST_FOR_POLLERS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tpoller p ON p.id=v.id \
        SET p.update_version=?, p.update_requested_at=GREATEST(p.update_requested_at+1, ?)";
}

pub(crate) const ENTITY: Entity = Entity {
    statements: by_role! {
        Worker: REQUESTED_AGENTS, REQUESTED_POLLERS;
        Console: STATEMENTS;
    },
    ..Entity::EMPTY
};

/// What runs on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Program {
    /// An enrolled `elpis-agent`.
    #[default]
    Agent,
    /// Any agent without an identity, such as Pandora FMS's.
    UnenrolledAgent,
    /// A poller.
    Poller {
        /// Its ID.
        id: u32,
        /// The name of its site.
        site: String,
        /// When it was last connected, in Unix seconds.
        last_seen: i64,
    },
}

/// An agent or a poller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// What it is.
    pub program: Program,
    /// Its name.
    pub name: String,
    /// Its group, or that of its site; 0 = none.
    pub group: GroupId,
    /// That group's name.
    pub group_name: String,
    /// The version that it runs.
    pub version: String,
    /// `None` = it does not update itself.
    pub status: Option<UpdateStatus>,
    /// The version of its last request; empty = there is none, or it was cancelled.
    pub requested_version: String,
    /// The time of that request, which identifies it.
    pub requested_at: i64,
}

impl Host {
    fn has_open_request(&self) -> bool {
        self.status.is_some() && is_newer(&self.requested_version, &self.version)
    }

    /// Returns whether its update has failed, and has been neither cancelled nor requested again.
    pub fn has_failed(&self) -> bool {
        let is_failure =
            |status: &UpdateStatus| status.request == self.requested_at && status.failure.is_some();
        self.has_open_request() && self.status.as_ref().is_some_and(is_failure)
    }

    /// Returns its state while the cluster has packages of the version `latest`.
    pub fn state(&self, latest: &str) -> UpdateState {
        match &self.status {
            _ if self.program == Program::UnenrolledAgent => UpdateState::Manual,
            _ if self.has_failed() => UpdateState::Failed,
            _ if !is_newer(latest, &self.version) => UpdateState::Current,
            None => UpdateState::Manual,
            Some(_) if self.requested_version == latest => UpdateState::Pending,
            Some(_) => UpdateState::Outdated,
        }
    }

    /// Returns the name of a poller's site.
    pub fn site(&self) -> Option<&str> {
        if let Program::Poller { site, .. } = &self.program { Some(site) } else { None }
    }
}

/// Returns the ID and the request of each poller that should update to `latest` now. In a site, one does at a time, so that the
/// others cover for it.
pub fn due_pollers(hosts: &[Host], latest: &str, now: i64) -> Vec<(u32, i64)> {
    let mut due = Vec::from_iter(hosts.iter().filter_map(|host| match &host.program {
        Program::Poller { id, site, last_seen }
            if host.state(latest) == UpdateState::Pending && (now - last_seen).abs() <= POLLER_RESTART_S =>
        {
            let has_started = host.status.as_ref().is_some_and(|status| status.request == host.requested_at);
            Some((site, !has_started, *id, host.requested_at))
        }
        _ => None,
    }));
    due.sort_unstable();
    due.dedup_by_key(|(site, ..)| *site);
    due.into_iter().map(|(.., id, request)| (id, request)).collect()
}

async fn read_agents(c: &mut MySqlConnection, statement: &'static str) -> Result<Vec<Host>, sqlx::Error> {
    let rows: Vec<(String, u32, String, String, String, String, i64)> =
        sqlx::query_as(statement).fetch_all(c).await?;
    let host = |(name, group, group_name, version, status, requested_version, requested_at): (
        _,
        _,
        _,
        _,
        String,
        _,
        _,
    )| {
        // It is empty until the agent's first poll.
        let status = serde_json::from_str::<ConfigStatus>(&status).unwrap_or_default().updates;
        let (program, group) = (Program::Agent, GroupId(group));
        Host { program, name, group, group_name, version, status, requested_version, requested_at }
    };
    Ok(rows.into_iter().map(host).collect())
}

async fn read_pollers(c: &mut MySqlConnection, statement: &'static str) -> Result<Vec<Host>, sqlx::Error> {
    type Row = (u32, String, String, u32, String, i64, String, String, i64);
    let host =
        |(id, name, site, group, group_name, last_seen, status, requested_version, requested_at): Row| {
            // It is empty until the first connection.
            let PollerStatus { version, updates: status, .. } =
                serde_json::from_str(&status).unwrap_or_default();
            let (program, group) = (Program::Poller { id, site, last_seen }, GroupId(group));
            Host { program, name, group, group_name, version, status, requested_version, requested_at }
        };
    Ok(sqlx::query_as(statement).fetch_all(c).await?.into_iter().map(host).collect())
}

async fn read_enrolled(c: &mut MySqlConnection) -> Result<Vec<Host>, StoreError> {
    let mut hosts = require_migrated::<76, _>(read_agents(c, AGENTS).await)?;
    hosts.extend(require_migrated::<76, _>(read_pollers(c, POLLERS).await)?);
    Ok(hosts)
}

impl Store {
    /// Returns the agents and pollers in the scope that have reported a version, in no order.
    #[boxed]
    pub async fn host_versions(&self) -> Result<Vec<Host>, StoreError> {
        let mut hosts: Vec<Host> = read!(self, "reading the versions of agents and pollers", |c| {
            let mut hosts = read_enrolled(c).await?;
            let others: Vec<(String, u32, String, String)> =
                sqlx::query_as(UNENROLLED_AGENTS).fetch_all(c).await?;
            hosts.extend(others.into_iter().map(|(name, group, group_name, version)| {
                let (program, group) = (Program::UnenrolledAgent, GroupId(group));
                Host { program, name, group, group_name, version, ..Host::default() }
            }));
            Ok(hosts)
        })?;
        hosts.retain(|host| !host.version.is_empty() && self.scope().contains(host.group.0));
        Ok(hosts)
    }

    /// Returns the pollers for which an update was requested.
    #[boxed]
    pub async fn poller_update_requests(&self) -> Result<Vec<Host>, StoreError> {
        read!(self, "reading the pollers' updates", |c| {
            Ok(until_migrated::<76, _>(read_pollers(c, REQUESTED_POLLERS).await)?)
        })
    }

    /// Returns the hosts that do not run the version that was requested for them.
    #[boxed]
    pub async fn open_updates(&self) -> Result<Vec<Host>, StoreError> {
        let mut hosts: Vec<Host> = read!(self, "reading the agents' updates", |c| {
            Ok(until_migrated::<76, _>(read_agents(c, REQUESTED_AGENTS).await)?)
        })?;
        hosts.extend(self.poller_update_requests().await?);
        hosts.retain(Host::has_open_request);
        Ok(hosts)
    }

    /// Returns the request to update an agent to this version, if there is one.
    #[boxed]
    pub async fn agent_update_request(&self, agent: &str, version: &str) -> Result<Option<i64>, StoreError> {
        read!(self, "reading an agent's update", |c| {
            let query = sqlx::query_scalar(AGENT_REQUEST).bind(agent).bind(version);
            Ok(until_migrated::<76, _>(query.fetch_optional(c).await)?)
        })
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        host_versions() -> Result<Vec<Host>, StoreError>;
        agent_update_request(agent: &str, version: &str) -> Result<Option<i64>, StoreError>;
    }
}

/// The hosts that a request is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateTarget {
    /// All that the caller may change.
    All,
    /// The agents of a group and its subgroups.
    Group(String),
    /// The pollers of a site.
    Site(String),
}

/// Requests updates, or cancels them. A failed update that is requested again is repeated.
#[derive(Clone, Debug)]
pub struct RequestUpdates {
    /// The hosts.
    pub target: UpdateTarget,
    /// The version of the cluster's packages; `None` cancels.
    pub version: Option<String>,
}

#[async_trait]
impl Command for RequestUpdates {
    /// The number of hosts whose request has changed, and of older ones that do not update themselves.
    type Output = (usize, usize);
    const DESCRIPTION: &'static str = "requesting updates";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<(usize, usize)>, TxAbort> {
        let (scope, mut hosts) = (CommandScope::current(), read_enrolled(c).await?);
        let target = match &self.target {
            UpdateTarget::All => "all hosts".to_owned(),
            UpdateTarget::Group(name) => {
                let group = writable_group(c, name).await?;
                let groups = subtree(c, group.0).await?;
                hosts.retain(|host| host.site().is_none() && groups.contains(&host.group));
                format!("group {name}")
            }
            UpdateTarget::Site(name) => {
                let mut rows = sites::read_all(c).await?;
                rows.retain(|row| scope.view.contains(row.group.0));
                let row = find_site(&rows, name)?;
                scope.require_write(row.group.0)?;
                hosts.retain(|host| host.site() == Some(&row.site.name));
                format!("site {}", row.site.name)
            }
        };
        hosts.retain(|host| scope.write.contains(host.group.0));
        let version = self.version.as_deref().unwrap_or_default();
        let manual = hosts.iter().filter(|host| host.state(version) == UpdateState::Manual).count();
        hosts.retain(|host| match &self.version {
            None => host.has_open_request(),
            Some(_) => matches!(host.state(version), UpdateState::Outdated | UpdateState::Failed),
        });
        if hosts.is_empty() {
            return Ok(Applied { output: (0, manual), affected: Vec::new() });
        }
        let (mut agents, mut pollers) = (Vec::new(), Vec::new());
        for host in &hosts {
            match host.program {
                Program::Poller { id, .. } => pollers.push(json!(id)),
                _ => agents.push(json!(host.name)),
            }
        }
        for (statement, keys) in [(REQUEST_FOR_AGENTS, agents), (REQUEST_FOR_POLLERS, pollers)] {
            sqlx::query(statement)
                .bind(Value::from(keys).to_string())
                .bind(version)
                .bind(now)
                .execute(&mut *c)
                .await?;
        }
        let action = if self.version.is_some() { AuditAction::Added } else { AuditAction::Deleted };
        let changes = [("version", version.to_owned()), ("hosts", hosts.len().to_string())];
        let changes = changes.map(|(field, value)| (field.to_owned(), String::new(), value)).into();
        Ok(Applied::single(
            (hosts.len(), manual),
            AuditChange { changes, ..AuditChange::new(action, "update", 0, &target) },
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(status_request: i64, failure: Option<&str>) -> Host {
        let status = Some(UpdateStatus { request: status_request, failure: failure.map(str::to_owned) });
        Host {
            version: "0.5.0".into(),
            status,
            requested_version: "0.6.0".into(),
            requested_at: 7,
            ..Host::default()
        }
    }

    #[test]
    fn a_failure_counts_until_it_is_requested_again_cancelled_or_overtaken() {
        let failed = requested(7, Some("crashed"));
        for (host, latest, state) in [
            (failed.clone(), "0.6.0", UpdateState::Failed),
            (failed.clone(), "0.7.0", UpdateState::Failed),
            (Host { requested_at: 8, ..failed.clone() }, "0.6.0", UpdateState::Pending),
            (Host { requested_version: String::new(), ..failed.clone() }, "0.6.0", UpdateState::Outdated),
            (Host { version: "0.6.0".into(), ..failed.clone() }, "0.6.0", UpdateState::Current),
            (Host { status: None, ..failed }, "0.6.0", UpdateState::Manual),
            (requested(0, None), "0.7.0", UpdateState::Outdated),
        ] {
            assert_eq!(host.state(latest), state, "{host:?}");
        }
    }

    #[test]
    fn one_poller_of_a_site_updates_at_a_time() {
        let poller = |id, site: &str, last_seen, host| Host {
            program: Program::Poller { id, site: site.into(), last_seen },
            ..host
        };
        let hosts = [
            poller(1, "a", 0, requested(0, None)),
            poller(2, "a", 1_000, requested(7, Some("crashed"))),
            poller(3, "a", 1_000, requested(0, None)),
            poller(4, "a", 1_000, requested(0, None)),
            poller(5, "b", 1_000, requested(0, None)),
            poller(6, "b", 970, requested(7, None)),
        ];
        assert_eq!(due_pollers(&hosts, "0.6.0", 1_000), [(3, 7), (6, 7)]);
    }
}
