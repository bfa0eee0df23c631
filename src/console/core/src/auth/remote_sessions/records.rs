//! The database operations of a session, for which its ticket is the authorization.

use super::address_of;
use crate::app::App;
use crate::auth::{SessionUser, random_audit_key};
use crate::http::error::ApiError;
use crate::http::serve::Peer;
use elpis_access::{Access, Permission};
use elpis_remote_protocol::HostKey;
use elpis_store::remote::{
    GatewayStatus, HostKeyVerdict, Redemption, RemoteSettings, SessionProgress, SessionStatus,
    StartedSession, TicketRefusal,
};
use std::collections::BTreeMap;

/// Starts a session, if the ticket with this hash is valid for the user.
pub async fn redeem_ticket(
    app: &App,
    user: &SessionUser,
    peer: Peer,
    ticket: [u8; 32],
) -> Result<Result<StartedSession, TicketRefusal>, ApiError> {
    let request = &Redemption {
        ticket,
        user: user.name.clone(),
        login_session: user.token.hash(),
        scope: user.access.scope(Permission::OpenRemoteSessions),
        client_address: address_of(Some(peer)),
        key: random_audit_key()?,
    };
    app.db
        .write(|store, writer| async move { store.redeem_remote_ticket(&writer, request, app.now()).await })
        .await
}

pub async fn verify_host_key(app: &App, id: u64, key: &HostKey) -> Result<HostKeyVerdict, ApiError> {
    app.db
        .write(|store, writer| async move { store.verify_remote_host_key(&writer, id, key, app.now()).await })
        .await
}

pub async fn mark_connected(app: &App, id: u64, node: &str, address: &str) -> Result<(), ApiError> {
    let write = app.db.write(|store, writer| async move {
        store.mark_remote_session_connected(&writer, id, node, address, app.now()).await
    });
    write.await
}

/// Saves the traffic of sessions, and returns the status of each, in the same order.
pub async fn update(app: &App, sessions: &[SessionProgress]) -> Result<Vec<SessionStatus>, ApiError> {
    app.db
        .write(
            |store, writer| async move { store.update_remote_sessions(&writer, sessions, app.now()).await },
        )
        .await
}

/// Returns the current access of those of these users who are active.
pub async fn current_access(app: &App, users: &[&str]) -> Result<BTreeMap<String, Access>, ApiError> {
    Ok(app.db.store()?.access_of_users(users).await?)
}

pub async fn append_recording(app: &App, id: u64, offset: u64, data: &[u8]) -> Result<(), ApiError> {
    app.db
        .write(|store, writer| async move { store.append_remote_recording(&writer, id, offset, data).await })
        .await
}

pub async fn finish(app: &App, progress: SessionProgress, reason: &str) -> Result<(), ApiError> {
    let write = app.db.write(|store, writer| async move {
        store.finish_remote_session(&writer, progress, reason, app.now()).await
    });
    write.await
}

pub async fn settings(app: &App) -> Result<RemoteSettings, ApiError> {
    Ok(app.db.store()?.remote_settings().await?)
}

pub async fn save_gateway_status(app: &App, status: &GatewayStatus) -> Result<(), ApiError> {
    app.db.write(|store, writer| async move { store.save_remote_gateway(&writer, status).await }).await
}
