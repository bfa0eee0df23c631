//! Authentication of pollers: by their site's token when they enroll, and from then on by their key.

use super::Caller;
use super::enrolled_agent::SignedRequest;
use super::enrollment::{limit_failures, signer};
use crate::app::App;
use crate::http::error::ApiError;
use crate::http::operation::Operation;
use axum::http::StatusCode;
use elpis_access::Permission::ManageCluster;
use elpis_monitor::site::{qualify, site_of};
use elpis_store::Secret;
use elpis_store::sites::EnrollPoller;
use std::net::IpAddr;
use std::sync::Arc;

static ENROLL: Operation = Operation::without_api("poller enroll", ManageCluster);
static REPORT: Operation = Operation::without_api("poller report", ManageCluster);

/// Returns the response at which a poller gives up and deletes its checks. No other part of any version has this status.
fn refused(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::GONE, message)
}

/// A poller that has proved its key. It has no other access to the database.
pub struct EnrolledPoller {
    pub id: u32,
    /// `POLLER@SITE`.
    pub name: String,
    /// The number of pollers that its site has.
    pub site_pollers: usize,
    caller: Caller,
}

impl EnrolledPoller {
    pub async fn authenticate(app: &Arc<App>, request: &SignedRequest) -> Result<EnrolledPoller, ApiError> {
        let Some((id, name, site, site_pollers)) = app.db.store()?.poller_by_key(&request.key).await? else {
            return Err(refused(
                "it has been revoked, or a restored backup lacks it; enroll it with a new token from `elpis site token SITE`",
            ));
        };
        let name = qualify(&name, &site);
        let caller = signer(app, format!("poller {name}"), request, &REPORT);
        Ok(EnrolledPoller { id, name, site_pollers: usize::try_from(site_pollers).unwrap_or(0), caller })
    }

    /// Returns those of these names that agents in its site have.
    pub async fn own_agents(&self, names: &[&str]) -> Result<Vec<String>, ApiError> {
        Ok(self.caller.app().db.store()?.agent_names_in_site(names, site_of(&self.name)).await?)
    }

    /// Writes an audit log entry for something that the poller was not allowed to do.
    pub async fn audit_rejection(&self, summary: &str) {
        self.caller.audit_rejection(summary).await;
    }
}

/// Returns the name of the site that has a token with this secret. Unknown secrets are rate-limited per address.
pub async fn site_of_token(app: &App, secret: &Secret, address: Option<IpAddr>) -> Result<String, ApiError> {
    let lookup = async { Ok(app.db.store()?.site_of_token(secret, app.now()).await?) };
    limit_failures(app, address, lookup).await?.ok_or_else(|| {
        refused("its token has expired or been replaced; create one with `elpis site token SITE`")
    })
}

/// Enrolls the poller that sent `request`. Returns the name of its site, and its own.
pub async fn enroll(
    app: &Arc<App>,
    request: &SignedRequest,
    command: &EnrollPoller,
) -> Result<(String, String), ApiError> {
    let site = site_of_token(app, &command.secret, request.address).await?;
    let caller = signer(app, format!("token of site {site}"), request, &ENROLL);
    caller.execute(command).await?.output.map_err(refused)
}
