//! The versions of agents and pollers, and their updates from this cluster's packages.

pub(crate) mod offers;
mod page;

use axum::http::StatusCode;
use bytes::Bytes;
use elpis_access::Permission::{EnrollAgents, View};
use elpis_api::common::PageQuery;
use elpis_api::updates::{HostVersion, RequestedUpdates, UpdateSelection};
use elpis_console_core::auth::Caller;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_console_core::http::routing::{get, post};
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::state::UpdateState;
use elpis_store::updates::{Host, Program, RequestUpdates, UpdateTarget};
use offers::Release;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/agents/versions", &LIST, get(page::show))],
    forms: &[
        page!("/agents/versions/start", &START, post(page::start)),
        page!("/agents/versions/cancel", &CANCEL, post(page::cancel)),
    ],
    manual: "how-to/update-agents",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("agent update list", GET "/api/v1/agent-updates", View, list, NO_PARAMS,
        "List the agents and pollers with their versions, and the state of their updates")
        .query::<PageQuery>().response::<Vec<HostVersion>>();
    START = op!("agent update start", POST "/api/v1/agent-updates/start", EnrollAgents, start_by_api, NO_PARAMS,
        "Have agents or pollers update themselves to the cluster's version, or repeat their failed updates")
        .body::<UpdateSelection>().response::<RequestedUpdates>();
    CANCEL = op!("agent update cancel", POST "/api/v1/agent-updates/cancel", EnrollAgents, cancel_by_api, NO_PARAMS,
        "Cancel pending and failed updates. A host that has begun its download continues")
        .body::<UpdateSelection>().response::<RequestedUpdates>();
}

const NO_RELEASE: &str = elpis_i18n::mark(
    "This node has no signed packages, so no host can update itself. The appliance image and the Debian package have them.",
);

/// Returns the version with which hosts are compared.
fn latest(release: Option<&Release>) -> &str {
    release.map_or(env!("CARGO_PKG_VERSION"), |release| &release.version)
}

/// Returns the hosts that the caller may see, each with its state. Those that need attention come first.
async fn hosts(caller: &Caller, latest: &str) -> Result<Vec<(UpdateState, Host)>, ApiError> {
    let mut hosts = Vec::from_iter(
        caller.store()?.host_versions().await?.into_iter().map(|host| (host.state(latest), host)),
    );
    hosts.retain(|(_, host)| host.site().is_some() || !is_built_in(&host.name));
    hosts.sort_unstable_by(|(a_state, a), (b_state, b)| {
        (a_state, a.site(), &a.name).cmp(&(b_state, b.site(), &b.name))
    });
    Ok(hosts)
}

fn describe((state, host): (UpdateState, Host)) -> HostVersion {
    let (program, group, site) = match host.program {
        Program::Agent => ("agent", host.group_name, String::new()),
        Program::UnenrolledAgent => ("unenrolled", host.group_name, String::new()),
        Program::Poller { site, .. } => ("poller", String::new(), site),
    };
    let problem = host
        .status
        .and_then(|status| status.failure)
        .filter(|_| matches!(state, UpdateState::Failed | UpdateState::Outdated));
    let (program, state, problem) =
        (program.to_owned(), state.as_str().to_owned(), problem.unwrap_or_default());
    HostVersion { name: host.name, program, group, site, version: host.version, state, problem }
}

async fn request(
    caller: &Caller,
    selection: UpdateSelection,
    version: Option<String>,
) -> Result<RequestedUpdates, ApiError> {
    let target = match (selection.group.trim(), selection.site.trim(), selection.all) {
        ("", "", true) => UpdateTarget::All,
        (group, "", false) if !group.is_empty() => UpdateTarget::Group(group.to_owned()),
        ("", site, false) if !site.is_empty() => UpdateTarget::Site(site.to_owned()),
        _ => return Err(ApiError::bad_request("select the hosts with exactly one of group, site and all")),
    };
    let command = RequestUpdates { target, version };
    let (hosts, manual) = caller.execute(&command).await?.output;
    Ok(RequestedUpdates { version: command.version.unwrap_or_default(), hosts, manual })
}

async fn start(caller: &Caller, selection: UpdateSelection) -> Result<RequestedUpdates, ApiError> {
    let release = offers::release(caller.app())
        .await?
        .ok_or_else(|| ApiError::new(StatusCode::CONFLICT, NO_RELEASE))?;
    request(caller, selection, Some(release.version)).await
}

async fn list(caller: Caller, Query(page): Query<PageQuery>) -> ApiResult {
    let release = offers::release(caller.app()).await?;
    let hosts = hosts(&caller, latest(release.as_ref())).await?;
    Ok(page_response(&Vec::from_iter(hosts.into_iter().map(describe)), page))
}

async fn start_by_api(caller: Caller, body: Bytes) -> ApiResult {
    Ok(json_response(&start(&caller, parse_body(&body)?).await?))
}

async fn cancel_by_api(caller: Caller, body: Bytes) -> ApiResult {
    Ok(json_response(&request(&caller, parse_body(&body)?, None).await?))
}
