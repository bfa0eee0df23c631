//! Identity providers: finds them, turns the identities that they authenticate into users, and records their failures.

mod client_certificates;
mod directory;
pub mod mappings;
mod recheck;
pub mod routes;
pub mod types;

pub(crate) use client_certificates::{ClientCertificates, request_client_certificates};
pub(crate) use directory::verify_password;
pub use elpis_store::identity_providers::{Provider, ProviderType};
pub(crate) use recheck::recheck_directories;

use super::random_audit_key;
use super::security_log::{self, SecurityEvent};
use super::sign_in::Authenticated;
use crate::app::App;
use crate::http::error::ApiError;
use axum::http::StatusCode;
use elpis_identity::{ExternalIdentity, IdentityError};
use elpis_monitor::format::ellipsize;
use elpis_store::identity_providers::{ProviderRow, ProvisionUser};
use elpis_store::{AuditContext, Command, DeliverySettings};
use elpis_tls::outbound::{Outbound, OutboundSettings};
use std::time::Duration;

/// How long the sign-in page waits for the list of providers.
const LINKS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a sign-in waits for a provider's state to be stored.
const STATE_TIMEOUT: Duration = Duration::from_secs(1);
const PROVISION_OPERATION: &str = "user provision";

/// A button on the sign-in page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SignInLink {
    pub(crate) label: String,
    pub(crate) href: String,
}

/// Returns the enabled providers, by name.
async fn enabled(app: &App) -> Result<Vec<ProviderRow>, ApiError> {
    let mut rows = app.db.store()?.identity_providers().await?;
    rows.retain(|row| row.provider.is_enabled);
    Ok(rows)
}

/// Returns the provider with this name, if it is enabled.
pub(crate) async fn find(app: &App, name: &str) -> Result<Option<Provider>, ApiError> {
    Ok(enabled(app).await?.into_iter().map(|row| row.provider).find(|provider| provider.name == name))
}

/// Returns the path at which a sign-in through a provider begins; `None` for a directory, which uses the password form.
pub fn sign_in_path(provider: &Provider) -> Option<String> {
    let endpoint = match provider.provider_type {
        ProviderType::Ldap => return None,
        ProviderType::Saml | ProviderType::Oidc => "start",
        ProviderType::Proxy => "proxy",
        ProviderType::Certificate => "certificate",
    };
    Some(format!("/sso/{}/{endpoint}", provider.name))
}

/// Returns the buttons for the sign-in page. There are none without the database, which a sign-in needs anyway.
pub(crate) async fn sign_in_links(app: &App) -> Vec<SignInLink> {
    let link = |ProviderRow { provider, .. }: ProviderRow| {
        sign_in_path(&provider).map(|href| SignInLink { label: provider.label, href })
    };
    let why = match tokio::time::timeout(LINKS_TIMEOUT, enabled(app)).await {
        Ok(Ok(rows)) => return rows.into_iter().filter_map(link).collect(),
        Ok(Err(error)) => error.message,
        Err(_) => "the database did not respond".to_owned(),
    };
    tracing::debug!(why, "cannot list the sign-in providers");
    Vec::new()
}

/// Returns a provider's secret, or the reason why it cannot be used.
pub(crate) fn secret(provider: &Provider) -> Result<&str, String> {
    match provider.secret.expose() {
        secret if elpis_store::secrets::is_unreadable(secret) => {
            Err("the provider's secret cannot be decrypted; enter it again, or see `elpis secret status`"
                .to_owned())
        }
        secret => Ok(secret),
    }
}

/// Returns the client for reaching a provider, with the cluster's proxy and authorities and the provider's own.
pub(crate) async fn outbound(app: &App, provider: &Provider) -> Result<Outbound, ApiError> {
    secret(provider).map_err(ApiError::unavailable)?;
    let DeliverySettings { mut ca_certificates, proxy, proxy_user, proxy_password, no_proxy, .. } =
        app.db.store()?.delivery_settings().await?;
    ca_certificates.extend(provider.settings.get(types::CA_CERTIFICATES).map(|own| format!("\n{own}")));
    let proxy_password = proxy_password.expose().to_owned();
    let settings = OutboundSettings { ca_certificates, proxy, proxy_user, proxy_password, no_proxy };
    // This reads and parses the system's certificate authorities.
    let outbound = tokio::task::spawn_blocking(move || Outbound::new(&settings)).await;
    outbound.map_err(|error| ApiError::internal(error.to_string()))?.map_err(ApiError::unavailable)
}

/// Executes a command that no signed-in user has requested.
async fn execute<C: Command>(app: &App, audit: &AuditContext, command: &C) -> Result<C::Output, ApiError> {
    let now = app.now();
    let write =
        app.db.write(|store, writer| async move { store.execute(&writer, audit, command, now).await });
    Ok(Box::pin(write).await?.output)
}

/// Creates or updates the user whom a provider has authenticated, and grants the mapped roles. Fails if the user has
/// no role, or if the name belongs to another account.
pub(crate) async fn provision(
    app: &App,
    provider: &Provider,
    identity: &ExternalIdentity,
    address: &str,
) -> Result<Authenticated, ApiError> {
    // A directory can answer although one of its servers is failing, so it records its state itself.
    if provider.provider_type != ProviderType::Ldap {
        record_state(app, provider, None).await;
    }
    let ExternalIdentity { subject, name, full_name, groups, has_second_factor } = identity;
    let command =
        ProvisionUser { provider, subject, name, full_name, mappings: mappings::matching(provider, groups) };
    let audit = AuditContext {
        user: format!("provider {}", provider.name),
        source: "page",
        address: address.to_owned(),
        operation: PROVISION_OPERATION.to_owned(),
        key: random_audit_key()?,
    };
    let (error, reason) = match execute(app, &audit, &command).await {
        Ok(Some(user)) => {
            let has_second_factor = *has_second_factor && provider.trusts_second_factor;
            return Ok(Authenticated { user, method: provider.name.clone(), has_second_factor });
        }
        Ok(None) => (
            ApiError::new(
                StatusCode::FORBIDDEN,
                "Your account has no role here. Ask your administrator for access.",
            ),
            format!("no mapping grants a role to the groups [{}]", ellipsize(&groups.join("; "), 600)),
        ),
        Err(error) if error.status.is_server_error() => return Err(error),
        Err(error) => (ApiError::new(StatusCode::FORBIDDEN, error.message.clone()), error.message),
    };
    record_refusal(app, provider, address, &format!("{:?} was refused: {reason}", ellipsize(name, 150)))
        .await;
    Err(error)
}

/// Tells administrators, in the audit log, why somebody could not sign in.
async fn record_refusal(app: &App, provider: &Provider, address: &str, summary: &str) {
    let (user, operation) = (&format!("provider {}", provider.name), PROVISION_OPERATION);
    security_log::record(
        app,
        SecurityEvent { user, source: "page", address, operation, is_refused: true, summary },
    )
    .await;
}

/// Logs a failed sign-in. If the provider is at fault, also shows the error on its page and raises an event.
pub(crate) async fn report_failure(app: &App, provider: &Provider, error: &IdentityError) {
    match error.is_provider_fault {
        true => record_state(app, provider, Some(&error.detail)).await,
        false => tracing::info!(provider = provider.name, why = error.detail, "a provider refused a sign-in"),
    }
}

/// Stores a provider's current error; `None` = it works.
async fn record_state(app: &App, provider: &Provider, error: Option<&str>) {
    if let Some(why) = error {
        tracing::warn!(provider = provider.name, why, "a sign-in provider is failing");
    }
    let now = app.now();
    let write = app.db.write(|store, writer| async move {
        match error {
            Some(error) => store.record_provider_failure(&writer, provider, error, now).await,
            None => store.record_provider_success(&writer, provider).await,
        }
    });
    let why = match tokio::time::timeout(STATE_TIMEOUT, Box::pin(write)).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.message,
        Err(_) => "the database did not respond".to_owned(),
    };
    tracing::warn!(provider = provider.name, why, "cannot store the state of a sign-in provider");
}
