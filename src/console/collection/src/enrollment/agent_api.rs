//! The agents' HTTPS API: enrollment, check-in and reports.

use super::{installer, packages};
use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use elpis_agent_protocol::messages::{
    CHECK_IN_PATH, CheckInRequest, ClusterKeys, ENROLL_PATH, EnrollRequest, Enrollment, REPORT_STATUS_PATH,
    REPORTS_PREFIX, WITHDRAW_PATH,
};
use elpis_agent_protocol::report;
use elpis_console_core::app::App;
use elpis_console_core::auth::enrollment::{self, agent_authorities};
use elpis_console_core::auth::{EnrolledAgent, MAX_MESSAGE_BYTES, SignedRequest, agent_authority};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::http::routing::{get, post, put};
use elpis_node_api::Role;
use elpis_store::Secret;
use elpis_store::enrollment::{Authority, EnrollAgent, Identity};
use elpis_tentacle::server::{Replication, intake_socket_path, store_in_spool};
use elpis_tentacle::sync::{FetchedFile, StoreOutcome};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// Maximum size of a report, in bytes. It is the same as over Tentacle.
const MAX_REPORT_BYTES: usize = 2_000_000;
/// The port on which appliances and the Debian package receive reports.
const TENTACLE_PORT: u16 = 41_121;

pub(super) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route(ENROLL_PATH, post(enroll))
        .route(CHECK_IN_PATH, post(check_in))
        .route(&format!("{REPORTS_PREFIX}{{name}}"), put(receive_report))
        .route(REPORT_STATUS_PATH, post(report_status))
        .route(WITHDRAW_PATH, post(withdraw))
        .route(installer::SCRIPT_PATH, get(installer::script))
        .route(installer::WINDOWS_SCRIPT_PATH, get(installer::script))
        .route(&format!("{}{{name}}", packages::PREFIX), get(packages::download))
}

/// Returns the Tentacle address of the node with this console. Development clusters listen on loopback, on Tentacle
/// ports that the console does not know.
fn tentacle_address(console: &str) -> Option<String> {
    let is_loopback = console.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    console.rsplit_once(':').filter(|_| !is_loopback).map(|(host, _)| format!("{host}:{TENTACLE_PORT}"))
}

/// Returns the addresses of the cluster's consoles and Tentacle servers.
pub(crate) fn servers(app: &App) -> (Vec<String>, Vec<String>) {
    let watch = app.link.map();
    let map = watch.borrow();
    let consoles =
        map.consoles.iter().filter(|(id, address)| !address.is_empty() && map.has_role(**id, Role::Console));
    let tentacle = map
        .consoles
        .iter()
        .filter(|(id, _)| map.has_role(**id, Role::TentacleServer))
        .filter_map(|(_, address)| tentacle_address(address));
    (consoles.map(|(_, address)| address.clone()).collect(), tentacle.collect())
}

fn public_keys(authority: &Authority) -> Result<ClusterKeys, ApiError> {
    let damaged =
        |error| ApiError::internal(format!("the cluster's keys for enrolled agents are damaged: {error}"));
    Ok(ClusterKeys {
        pin: authority.pin.parse().map_err(damaged)?,
        authority_key: authority.signing_key.public_key(),
    })
}

async fn enrollment_of(app: &App, identity: &Identity) -> Result<Enrollment, ApiError> {
    let (authority, next) = agent_authorities(app).await?;
    let validity = agent_authority::validity(identity.enrolled_at, app.now());
    let (https_servers, tentacle_servers) = servers(app);
    Ok(Enrollment {
        name: identity.name.clone(),
        // The certificate must stay valid when the current keys are deleted.
        certificate: agent_authority::issue(next.as_ref().unwrap_or(&authority), identity, &validity)?,
        certificate_expires: validity.end,
        authority_key: authority.signing_key.public_key(),
        trusted_keys: std::iter::once(&authority).chain(&next).map(public_keys).collect::<Result<_, _>>()?,
        https_servers,
        tentacle_servers,
        time_ms: app.now_ms(),
    })
}

async fn enroll(State(app): State<Arc<App>>, request: Request) -> ApiResult {
    let request = SignedRequest::read(request, MAX_MESSAGE_BYTES).await?;
    let EnrollRequest { token, name, encryption_key, info } = request.json()?;
    let (now, token, public_key) = (app.now(), Secret::new(token), request.key);
    let certificate_expires = agent_authority::validity(now, now).end;
    let command = EnrollAgent { token, name, public_key, encryption_key, info, certificate_expires };
    let identity = enrollment::enroll(&app, &request, &command).await?;
    Ok(json_response(&enrollment_of(&app, &identity).await?))
}

async fn check_in(State(app): State<Arc<App>>, agent: EnrolledAgent) -> ApiResult {
    let request: &CheckInRequest = &agent.request.json()?;
    let enrollment = enrollment_of(&app, &agent.identity).await?;
    let (key, expires, now) = (&agent.identity.public_key, enrollment.certificate_expires, app.now());
    agent
        .write(&app, |store, writer| async move {
            store.record_check_in(&writer, key, request, expires, now).await
        })
        .await?;
    Ok(json_response(&enrollment))
}

async fn report_status(State(app): State<Arc<App>>, agent: EnrolledAgent) -> ApiResult {
    Ok(json_response(&agent.store().report_status(&agent.identity.name, app.now()).await?))
}

async fn withdraw(State(app): State<Arc<App>>, agent: EnrolledAgent) -> ApiResult {
    enrollment::withdraw(&app, &agent).await?;
    Ok(json_response(&serde_json::json!({})))
}

/// Fails unless the report is this agent's own. Otherwise an enrolled agent could report for agents that are not
/// enrolled, without the Tentacle password or a certificate.
fn check_report(identity: &Identity, file: &[u8]) -> Result<(), ApiError> {
    let (xml, signer) = report::verify(file);
    if signer != Some(Ok(identity.public_key)) {
        return Err(ApiError::bad_request("the report is not signed with this agent's key"));
    }
    let invalid = |error| ApiError::bad_request(format!("the report is invalid: {error}"));
    let report = elpis_agentxml::read(xml, &elpis_agentxml::Limits::default()).map_err(invalid)?;
    match report.agent_name().map_err(invalid)?.trim_end() {
        name if name == identity.name => Ok(()),
        name => Err(ApiError::bad_request(format!(
            "the report is for agent {name:?}, but this key is enrolled as {:?}",
            identity.name
        ))),
    }
}

async fn receive_report(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    request: Request,
) -> Result<StatusCode, ApiError> {
    let EnrolledAgent { identity, request: SignedRequest { address, body, .. }, .. } =
        EnrolledAgent::authenticate(&app, request, MAX_REPORT_BYTES).await?;
    if !elpis_tentacle::protocol::is_valid_name(&name) || elpis_monitor::data_file_prefix(&name).is_none() {
        return Err(ApiError::bad_request(format!(
            "{name:?} is not a report's file name; use NAME.DIGITS.data"
        )));
    }
    let checked = tokio::task::spawn_blocking(move || check_report(&identity, &body).map(|()| body)).await;
    let body = checked.map_err(|error| ApiError::internal(format!("cannot check the report: {error}")))??;
    let (socket, origin) =
        (intake_socket_path(&app.node.socket), address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()));
    let outcome =
        store_in_spool(&socket, origin, &[FetchedFile { name, content: body }], Replication::BestEffort)
            .await;
    let why = match outcome.map(|mut outcomes| outcomes.pop()) {
        Ok(Some(StoreOutcome::Stored)) => return Ok(StatusCode::NO_CONTENT),
        Ok(Some(StoreOutcome::Failed(why))) => why,
        Ok(_) => "another report with this file name has not been processed yet".to_owned(),
        Err(error) => format!("this node's Tentacle server is unavailable ({error})"),
    };
    Err(ApiError::unavailable(format!(
        "cannot store the report: {why}; try another node, or try again later"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_tentacle_addresses_except_on_loopback() {
        assert_eq!(tentacle_address("[fd00::1]:443").as_deref(), Some("[fd00::1]:41121"));
        assert_eq!(["127.0.0.1:8443", ""].map(tentacle_address), [None, None]);
    }
}
