//! Tests whether the nodes can reach a device, without logging in.

use super::gateway::{self, GatewayNode};
use super::tickets::{audit_error, parse_protocol};
use super::{advice, node_selection, policy};
use axum::http::StatusCode;
use bytes::Bytes;
use elpis_access::{Access, Permission};
use elpis_api::remote_sessions::{RemoteAttempt, RemoteTestRequest, RemoteTestResult};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::auth::remote_sessions::{MAX_CONNECTION_TESTS, audit_in_advance};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_monitor::Agent;
use elpis_remote_protocol::{Destination, FailureKind, GatewayMessage, Protocol, Request};
use elpis_store::remote::{RemoteTarget, TicketRefusal};
use futures_util::future::join_all;
use tokio::time::Instant;

pub(super) async fn api(caller: Caller, body: Bytes) -> ApiResult {
    Ok(json_response(&run(&caller, &parse_body(&body)?).await?))
}

/// Runs the test from every node. A device that cannot be reached is a result, not an error.
pub(crate) async fn run(caller: &Caller, request: &RemoteTestRequest) -> Result<RemoteTestResult, ApiError> {
    let protocol = parse_protocol(&request.protocol)?;
    let result = Box::pin(test(caller, request, protocol)).await;
    if let Err(error) = &result {
        audit_error(caller, &request.agent, protocol, error).await;
    }
    result
}

async fn test(
    caller: &Caller,
    request: &RemoteTestRequest,
    protocol: Protocol,
) -> Result<RemoteTestResult, ApiError> {
    let app = caller.app();
    let store = caller.store()?;
    let settings = store.remote_settings().await?;
    if !settings.is_enabled {
        return Err(ApiError::new(StatusCode::CONFLICT, TicketRefusal::RemoteAccessOff.to_string()));
    }
    let missing = || {
        ApiError::not_found(format!("agent {} not found; `elpis agent list` shows all agents", request.agent))
    };
    let agent = store.resolve_agent(&request.agent, app.now()).await?.ok_or_else(missing)?.agent;
    let configured =
        store.remote_targets(agent.id).await?.into_iter().find(|target| target.protocol == protocol);
    let is_configured =
        configured.as_ref().is_some_and(|target| request.port.is_none_or(|port| port == target.port));
    authorize(caller.access(), &agent, is_configured)?;
    let site = store.agent_site(agent.id).await?;
    let target = target_to_test(&agent, protocol, configured, request.port)?;
    let _permit = app.remote.test_permits.try_acquire().map_err(|_| {
        let text = format!(
            "{MAX_CONNECTION_TESTS} connection tests are already running; try again in a few seconds"
        );
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, text)
    })?;
    let description =
        format!("tested {} to {} of {}", protocol.label(), target.describe_destination(), agent.name);
    audit_in_advance(caller, &description).await?;

    let destination = target.destination();
    let nodes =
        node_selection::candidates(&app.link.map().borrow(), GatewayNode::local(app), &target.node, "");
    let route = policy::route(app, nodes, (&destination, &site), settings.allows_local).await;
    let route = route.map_err(|failure| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, failure.message))?;
    let test = Request::Test { destination: destination.clone(), policy: route.policy.clone() };
    let results = join_all(route.nodes.iter().map(|node| attempt(app, node, &test, &destination))).await;
    let (attempts, outcomes): (Vec<_>, Vec<_>) = results.into_iter().unzip();
    let (method, suggestion) = advice::suggest_method(&destination, &outcomes);
    Ok(RemoteTestResult {
        agent: agent.name,
        protocol: protocol.name().to_owned(),
        is_reachable: outcomes.contains(&None),
        is_configured,
        attempts,
        suggested_method: method.to_owned(),
        suggestion: suggestion.to_owned(),
    })
}

/// Only a user who could configure an address or port may test it. Otherwise the test would be a port scanner.
fn authorize(access: &Access, agent: &Agent, is_configured: bool) -> Result<(), ApiError> {
    let (permission, what) = match is_configured {
        true => (Permission::OpenRemoteSessions, "its remote target"),
        false => (Permission::ManageRemoteAccess, "an address or port that is not configured"),
    };
    if access.has_in(permission, agent.group.0) {
        return Ok(());
    }
    let text = format!(
        "Permission denied for the agent {}: testing {what} needs the permission {} in its group. Ask an administrator",
        agent.name,
        permission.name()
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, text))
}

/// Returns the configured target, or else one for the agent's own address, with the requested port.
fn target_to_test(
    agent: &Agent,
    protocol: Protocol,
    configured: Option<RemoteTarget>,
    port: Option<u16>,
) -> Result<RemoteTarget, ApiError> {
    const ADVICE: &str = "add a target with its host name or IP address on the agent's Connect tab. If the device has \
        no fixed address, use a repeater or a broker";
    let target = match configured {
        _ if port == Some(0) => return Err(ApiError::field("port", "enter a number from 1 to 65535")),
        Some(target) if target.repeater_id.is_some() && port.is_some_and(|port| port != target.port) => {
            return Err(ApiError::field(
                "port",
                "this target is reached by its repeater ID, so omit the port",
            ));
        }
        Some(target) => target,
        None => {
            let values = [("host".to_owned(), agent.address.clone())].into();
            let unusable = |_| {
                ApiError::bad_request(format!("the agent {} has no usable address; {ADVICE}", agent.name))
            };
            let host = RemoteTarget::new(protocol).with_values(&values).map_err(unusable)?.0.host;
            RemoteTarget { host, ..RemoteTarget::new(protocol) }
        }
    };
    Ok(RemoteTarget { port: port.unwrap_or(target.port), ..target })
}

async fn attempt(
    app: &App,
    node: &GatewayNode,
    test: &Request,
    destination: &Destination,
) -> (RemoteAttempt, Option<FailureKind>) {
    let started = Instant::now();
    let failure = match gateway::request(app, node, test).await {
        Ok((_, GatewayMessage::Greeting { address, text: greeting, elapsed_ms })) => {
            let node = node.name.clone();
            let success =
                RemoteAttempt { node, address, is_success: true, greeting, elapsed_ms, ..Default::default() };
            return (success, None);
        }
        Ok(_) => gateway::unexpected_message(&node.name),
        Err(failure) => failure,
    };
    (advice::failed_attempt(&node.name, destination, &failure, started.elapsed()), Some(failure.kind))
}
