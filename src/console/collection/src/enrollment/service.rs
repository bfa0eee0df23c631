//! Logic for tokens and identities that the API and the pages share.

use super::{installer, packages};
use elpis_api::enrollment::{AgentIdentity, CreatedEnrollmentToken, EnrollmentToken, NewEnrollmentToken};
use elpis_console_core::app::App;
use elpis_console_core::auth::enrollment::install_endpoint_certificate;
use elpis_console_core::auth::{Caller, agent_authority, secrets};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::time_input::ParseDuration;
use elpis_monitor::check::definition::parse_host_port;
use elpis_monitor::setting::Invalid;
use elpis_monitor::tags::Tags;
use elpis_monitor::time::Unit;
use elpis_node_api::{ClusterMap, NodeId, Role};
use elpis_store::Secret;
use elpis_store::enrollment::{CreateToken, IdentityFilter, IdentityRow, Token};
use std::collections::HashMap;

pub(super) const DEFAULT_LIFETIME_S: u32 = 86_400;
const HTTPS_PORT: u16 = 443;

/// Parses a host with an optional port into `host:port`. The result is safe inside shell quotes.
pub(crate) fn parse_server(input: &str) -> Result<String, ApiError> {
    let (host, port) = parse_host_port(input.trim()).map_err(|_| {
        ApiError::field("server", "enter the host name or IP address at which agents reach the console, optionally followed by :PORT")
    })?;
    let port = port.unwrap_or(HTTPS_PORT);
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// Returns a virtual IP whose node runs a console, or else a node's console address; empty if none is known.
fn console_address(mut map: ClusterMap, preferred: NodeId) -> String {
    // Virtual IPs are assigned as jobs, also to nodes without the console role.
    let mut jobs = std::mem::take(&mut map.jobs);
    jobs.retain(|_, job| {
        map.nodes.get(&job.node).is_some_and(|node| node.live) && map.has_role(job.node, Role::Console)
    });
    let url = ClusterMap { jobs, ..map }.console_url(preferred);
    url.unwrap_or_default().trim_start_matches("https://").to_owned()
}

/// Returns the address that an install command contains unless the user enters another.
pub(crate) fn default_server(app: &App) -> String {
    let map = ClusterMap::clone(&app.link.map().borrow());
    console_address(map, app.link.welcome().node)
}

pub(super) async fn create_token(
    caller: &Caller,
    request: NewEnrollmentToken,
) -> Result<CreatedEnrollmentToken, ApiError> {
    let app = caller.app();
    let server = match request.server.trim() {
        "" => parse_server(&default_server(app))?,
        server => parse_server(server)?,
    };
    let token = secrets::random_hex().map_err(|error| ApiError::internal(error.to_string()))?;
    let token = format!("elpis_enroll_{token}");
    let command = CreateToken {
        secret: Secret::new(token.clone()),
        description: request.description,
        group: request.group,
        take_over: request.take_over,
        name_pattern: request.names,
        tags: Tags::parse(&request.tags).map_err(|why| Invalid::field("tags", why))?,
        max_uses: request.uses.unwrap_or(1),
        lifetime_s: request
            .expires
            .duration("expires", Unit::Seconds, 1..=u32::MAX)?
            .unwrap_or(DEFAULT_LIFETIME_S),
        created_by: caller.name().to_owned(),
        new_authority: agent_authority::generate_authority()?,
    };
    let (stored, authority) = caller.execute(&command).await?.output;
    install_endpoint_certificate(app, &authority).await?;
    let (packages, missing_packages) = packages::list(app).await;
    Ok(CreatedEnrollmentToken {
        id: stored.id,
        command: installer::install_command(&server, &authority.pin, &token),
        enroll_command: installer::enroll_command(&server, &authority.pin, &token),
        expires_at: stored.expires_at,
        windows_command: installer::windows_command(&server, &authority.pin, &token),
        packages,
        missing_packages,
        pin: authority.pin,
        token,
        server,
    })
}

fn describe_token(token: Token, now: i64) -> EnrollmentToken {
    let state = token.state(now);
    EnrollmentToken {
        id: token.id,
        description: token.description,
        state,
        group: token.group_name.unwrap_or_default(),
        take_over: token.takeover_group.map(|(_, name)| name).unwrap_or_default(),
        names: token.name_pattern,
        tags: token.tags.to_vec(),
        uses: token.max_uses,
        used: token.uses,
        created_by: token.created_by,
        created_at: token.created_at,
        expires_at: token.expires_at,
    }
}

pub(super) async fn tokens(caller: &Caller) -> Result<Vec<EnrollmentToken>, ApiError> {
    let tokens = caller.store()?.enrollment_tokens().await?;
    Ok(tokens.into_iter().map(|token| describe_token(token, caller.now())).collect())
}

/// Returns the names of the groups in which the caller may enroll agents.
pub(super) async fn enrollable_groups(caller: &Caller) -> Result<Vec<String>, ApiError> {
    let scope = caller.access().scope(super::CREATE_TOKEN.permission);
    let groups = caller.store()?.groups().await?.into_iter();
    Ok(groups.filter(|group| scope.contains(group.id.0)).map(|group| group.name).collect())
}

/// Returns whether the caller may change a token or an identity of the group with this name, which may have been deleted.
pub(super) fn may_manage(caller: &Caller, enrollable: &[String], group: &str) -> bool {
    caller.may_in_all_groups(&super::CREATE_TOKEN) || enrollable.iter().any(|name| name == group)
}

/// Returns whether something that happens every `interval_s` seconds has been missed twice since `last`.
pub(crate) fn is_overdue(last: i64, interval_s: u32, now: i64) -> bool {
    last + 2 * i64::from(interval_s) < now
}

/// `interval_s` is the agent's interval, if the agent exists.
fn describe_identity(row: IdentityRow, interval_s: Option<u32>, now: i64) -> AgentIdentity {
    let IdentityRow { identity, agent, group, last_report } = row;
    AgentIdentity {
        name: identity.name,
        state: if identity.is_revoked { "revoked" } else { "active" }.to_owned(),
        agent_id: agent.map(|id| id.0),
        group,
        public_key: identity.public_key.to_string(),
        token: identity.token,
        enrolled_at: identity.enrolled_at,
        certificate_expires: identity.certificate_expires,
        version: identity.version,
        platform: identity.platform,
        last_check_in: identity.last_check_in,
        last_report,
        reporting: last_report
            .zip(interval_s)
            .is_some_and(|(at, interval_s)| !is_overdue(at, interval_s, now)),
    }
}

/// Returns a page of identities, and the number of all that match.
pub(super) async fn identities(
    caller: &Caller,
    filter: &IdentityFilter,
) -> Result<(Vec<AgentIdentity>, u64), ApiError> {
    let (store, now) = (caller.store()?, caller.now());
    let (rows, total) = store.identity_list(filter).await?;
    let ids: Vec<_> = rows.iter().filter_map(|row| row.agent).collect();
    let agents = store.agent_summaries(Some(&ids), now).await?;
    let intervals: HashMap<_, _> = agents.iter().map(|row| (row.agent.id, row.agent.interval_s)).collect();
    let describe = |row: IdentityRow| {
        let interval_s = row.agent.and_then(|id| intervals.get(&id).copied());
        describe_identity(row, interval_s, now)
    };
    Ok((rows.into_iter().map(describe).collect(), total))
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_node_api::{Job, Node, VIP_JOB_PREFIX};

    #[test]
    fn the_default_server_is_a_virtual_ip_only_if_its_node_runs_a_console() {
        let node = Node {
            name: String::new(),
            session: 1,
            live: true,
            spool_address: String::new(),
            spki: String::new(),
            gate_address: String::new(),
        };
        let mut map = ClusterMap {
            nodes: [(1, node.clone()), (2, node)].into(),
            consoles: [(1, "10.0.0.1:443".to_owned()), (2, "10.0.0.2:443".to_owned())].into(),
            jobs: [(format!("{VIP_JOB_PREFIX}10.0.0.50"), Job { node: 2, epoch: 1 })].into(),
            ..ClusterMap::default()
        };
        assert_eq!(console_address(map.clone(), 1), "10.0.0.50");
        map.off.insert(2, [Role::Console].into());
        assert_eq!(console_address(map.clone(), 1), "10.0.0.1");
        map.jobs.insert(format!("{VIP_JOB_PREFIX}10.0.0.51"), Job { node: 1, epoch: 1 });
        assert_eq!(console_address(map, 1), "10.0.0.51");
    }

    #[test]
    fn accepts_only_addresses_as_the_server() {
        for (input, expected) in [
            (" elpis.example.org ", "elpis.example.org:443"),
            ("10.0.0.1:8443", "10.0.0.1:8443"),
            ("fd00::1", "[fd00::1]:443"),
            ("[fd00::1]", "[fd00::1]:443"),
            ("[fd00::1]:9", "[fd00::1]:9"),
        ] {
            assert_eq!(parse_server(input).unwrap(), expected);
        }
        for input in ["", "a:0", "a:70000", "a b", "https://a", "a'b", "$a", "-a", "a\nb", "[fd00::1]9"] {
            assert!(parse_server(input).is_err(), "{input}");
        }
    }
}
