//! Authentication and authorization. Handlers can reach the database only through a [`Caller`], which is
//! created after the operation's permission check has passed.

pub mod agent_authority;
pub mod api_tokens;
pub mod batches;
mod db;
mod enrolled_agent;
pub mod enrollment;
mod guard;
pub mod menu_links;
pub mod pandora_api;
pub mod password;
pub mod pollers;
pub mod providers;
pub mod push_urls;
pub(crate) mod rate_limit;
pub(crate) mod read_only;
pub mod remote_sessions;
pub mod report_runs;
mod revoked_agents;
pub(crate) mod secret_file;
pub mod secrets;
pub mod security_log;
pub mod sessions;
pub mod share_links;
pub mod sign_in;
pub mod sql;
pub mod sso;

pub(crate) use db::Db;
pub use db::SystemDb;
pub use enrolled_agent::{EnrolledAgent, MAX_MESSAGE_BYTES, SignedRequest};
pub(crate) use guard::{denied_read_throttle, require_permission};
pub(crate) use revoked_agents::RevokedAgents;
pub use sessions::SessionUser;
pub use sign_in::CsrfForm;

use crate::app::App;
use crate::http::error::ApiError;
use crate::http::operation::Operation;
use crate::http::warnings;
use aws_lc_rs::rand;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use elpis_access::{Access, Permission};
use elpis_node_api::{Method, NodeApiError};
use elpis_store::secrets::redact_stored_target;
use elpis_store::{
    Applied, AuditContext, CommandResult, DeliverySettings, DynCommand, NotificationChannel, ScopedStore,
    Store,
};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for a request to the node daemon. It is long because the daemon itself waits for a master to be
/// elected.
const NODE_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// An authenticated user and the authentication method.
#[derive(Clone, Debug)]
pub(crate) struct Principal {
    pub(crate) name: String,
    pub(crate) auth_method: &'static str,
    /// The client's IP address; empty for the local socket.
    pub(crate) address: String,
    pub(crate) access: Arc<Access>,
    /// The name of the API token that the request presented.
    pub(crate) token: Option<String>,
}

impl Principal {
    /// Returns the user's name for logs, followed by that of the API token if one is used.
    pub(crate) fn label(&self) -> String {
        match &self.token {
            Some(token) => format!("{} (token {token})", self.name),
            None => self.name.clone(),
        }
    }
}

/// A principal who is authorized to perform the requested operation. It holds the application, so nothing that the
/// application owns may keep one.
#[derive(Clone)]
pub struct Caller {
    app: Arc<App>,
    principal: Principal,
    operation: &'static Operation,
}

impl FromRequestParts<Arc<App>> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Arc<App>) -> Result<Caller, ApiError> {
        let caller = parts.extensions.get::<Caller>().cloned();
        caller.ok_or_else(|| {
            ApiError::new(StatusCode::UNAUTHORIZED, "authentication required; sign in with POST /sign-in")
        })
    }
}

impl Caller {
    /// Creates the caller for the acknowledgement link in a notification. The link authorizes acknowledging
    /// that notification's problems and nothing else.
    pub fn from_ack_link(
        app: &Arc<App>,
        operation: &'static Operation,
        name: &str,
        address: Option<IpAddr>,
    ) -> Caller {
        let address = address.map_or_else(String::new, |ip| ip.to_string());
        let access = Arc::new(Access::in_all_groups(&[operation.permission]));
        let principal =
            Principal { name: name.to_owned(), auth_method: "link", address, access, token: None };
        Caller { app: app.clone(), principal, operation }
    }

    /// Creates the caller for rendering an error page, which may be needed before any operation is authorized.
    pub(crate) fn for_error_page(app: &Arc<App>, user: &SessionUser) -> Caller {
        static ERROR_PAGE: Operation = Operation::without_api("error page", Permission::SignedIn);
        let principal = Principal {
            name: user.name.clone(),
            auth_method: "page",
            address: String::new(),
            access: user.access.clone(),
            token: None,
        };
        Caller { app: app.clone(), principal, operation: &ERROR_PAGE }
    }

    /// Returns whether the caller was authorized for `operation`. The handler of a form with several actions
    /// branches on this, so that the change that it makes is the one that was authorized and is audited.
    pub fn performs(&self, operation: &Operation) -> bool {
        self.operation.name == operation.name
    }

    /// Returns a caller for a further operation within the same request, if the principal may perform it.
    pub fn for_operation(&self, operation: &'static Operation) -> Result<Caller, ApiError> {
        let caller = Caller { operation, ..self.clone() };
        match caller.may(operation) {
            true => Ok(caller),
            false => Err(guard::denial(&caller)),
        }
    }

    pub fn app(&self) -> &Arc<App> {
        &self.app
    }

    /// Returns the cluster time in Unix seconds.
    pub fn now(&self) -> i64 {
        self.app.now()
    }

    pub fn name(&self) -> &str {
        &self.principal.name
    }

    /// Returns the caller's permissions, and the groups in which they apply.
    pub fn access(&self) -> &Access {
        &self.principal.access
    }

    /// Returns whether the caller may perform `operation` in at least one group.
    pub fn may(&self, operation: &Operation) -> bool {
        self.access().has(operation.permission)
            && (self.principal.token.is_none() || operation.accepts_tokens())
            && (!operation.types.needs_administrator || self.access().is_administrator())
    }

    /// Returns the name of the signed-in console user; `None` for an API token, and for a system user on a local
    /// socket, whose name may happen to be that of a console user.
    pub fn session_user(&self) -> Option<&str> {
        matches!(self.principal.auth_method, "page" | "api").then(|| self.name())
    }

    /// Returns the name of the API token that the request presented.
    pub fn api_token(&self) -> Option<&str> {
        self.principal.token.as_deref()
    }

    /// Returns whether the caller may perform `operation` in all groups, and on objects that belong to none.
    pub fn may_in_all_groups(&self, operation: &Operation) -> bool {
        self.may(operation) && self.access().has_everywhere(operation.permission)
    }

    /// Returns the store for reading on behalf of this caller.
    pub fn store(&self) -> Result<ScopedStore, ApiError> {
        // After a recovery, the health status lags by its read timeout but the lease does not, so check the
        // lease first.
        if self.app.link.lease_guard().session_if_valid().is_none() {
            self.app.health.check_readable()?;
        }
        if self.principal.auth_method == "page" {
            self.app.health.check_responsive()?;
        }
        Ok(self.scoped(self.app.db.store()?))
    }

    /// Limits the store to the groups that this caller may access.
    fn scoped(&self, store: Store) -> ScopedStore {
        let Principal { name, access, token, .. } = &self.principal;
        let token_owner = token.is_some().then(|| name.clone());
        ScopedStore::for_user(store, access.clone(), self.operation.permission, token_owner)
    }

    /// Returns the visible notification channels. Those that the caller may not change are marked as read-only, and
    /// their targets are redacted or hidden, because they often contain a secret.
    pub async fn channels(&self) -> Result<Vec<NotificationChannel>, ApiError> {
        let edit_scope = self.access().scope(Permission::EditAlerts);
        Ok(self.store()?.channels_for_editor(&edit_scope, self.now()).await?)
    }

    /// Returns the delivery settings. For viewers, the heartbeat URL is reduced to its host.
    pub async fn delivery(&self) -> Result<DeliverySettings, ApiError> {
        let mut delivery = self.store()?.delivery_settings().await?;
        if !self.access().has(Permission::ManageCluster) {
            delivery.heartbeat = redact_stored_target(&delivery.heartbeat);
        }
        Ok(delivery)
    }

    fn audit_context(&self) -> Result<AuditContext, ApiError> {
        if self.operation.permission.is_read_only() {
            return Err(ApiError::internal(format!(
                "{} is a read-only operation and cannot make changes",
                self.operation.name
            )));
        }
        self.new_audit_context()
    }

    fn new_audit_context(&self) -> Result<AuditContext, ApiError> {
        let key = random_audit_key()?;
        let Principal { auth_method, address, .. } = self.principal.clone();
        Ok(AuditContext {
            user: self.principal.label(),
            source: auth_method,
            address,
            operation: self.operation.name.to_owned(),
            key,
        })
    }

    /// Executes a command and writes its audit log entry.
    pub async fn execute<T: Send>(
        &self,
        command: &dyn DynCommand<Output = T>,
    ) -> Result<CommandResult<T>, ApiError> {
        let (audit, now) = (&self.audit_context()?, self.now());
        let cluster = &Arc::new(self.app.cluster_nodes());
        let result = self
            .app
            .db
            .write(|store, writer| async move {
                let store = self.scoped(store).with_cluster(cluster.clone());
                store.execute_reviewed(&writer, audit, command, now).await
            })
            .await;
        self.log_command(result.is_ok());
        let (result, found) = result?;
        warnings::add(found);
        Ok(result)
    }

    /// Executes a delete command. "Not found" on a retry counts as success, because the first attempt deleted
    /// the object.
    pub async fn execute_delete(&self, command: &dyn DynCommand<Output = ()>) -> Result<(), ApiError> {
        let (audit, now) = (&self.audit_context()?, self.now());
        let deletion = self.app.db.delete(|store, writer| async move {
            self.scoped(store).execute(&writer, audit, command, now).await.map(|_| ())
        });
        let result = deletion.await;
        self.log_command(result.is_ok());
        result
    }

    /// Returns the objects that a command would change, without changing them.
    pub async fn dry_run<T: Send>(
        &self,
        command: &dyn DynCommand<Output = T>,
    ) -> Result<Applied<T>, ApiError> {
        self.audit_context()?;
        let (cluster, now) = (&Arc::new(self.app.cluster_nodes()), self.now());
        let (applied, found) = self
            .app
            .db
            .write(|store, writer| async move {
                self.scoped(store).with_cluster(cluster.clone()).dry_run_reviewed(&writer, command, now).await
            })
            .await?;
        warnings::add(found);
        Ok(applied)
    }

    /// Writes an audit log entry for a change that was made on this node, outside the database.
    pub async fn audit_local_change(&self, description: &str) -> Result<(), ApiError> {
        let (audit, now) = (&self.audit_context()?, self.now());
        self.log_command(true);
        let write = self.app.db.write(|store, writer| async move {
            store.record_operation(&writer, audit, description, now).await
        });
        // The change has already been made and logged to the journal, so do not fail the request.
        if let Err(error) = write.await {
            tracing::warn!(operation = self.operation.name, why = %error.message, "cannot write the change to the audit log");
        }
        Ok(())
    }

    /// Writes an audit log entry for a request that was rejected.
    pub async fn audit_rejection(&self, summary: &str) {
        let Principal { auth_method: source, address, .. } = &self.principal;
        let (user, operation) = (&self.principal.label(), self.operation.name);
        let event =
            security_log::SecurityEvent { user, source, address, operation, is_refused: true, summary };
        security_log::record(&self.app, event).await;
    }

    /// Sends a command to the node daemon; works without the database. `description` is recorded in the
    /// cluster's audit log.
    pub async fn cluster_command(
        &self,
        path: &str,
        body: &Value,
        description: &str,
    ) -> Result<Value, ApiError> {
        self.audit_context()?;
        let result = node_request(&self.app, path, body).await;
        self.log_command(result.is_ok());
        if result.is_ok() {
            self.audit_in_cluster(description).await;
        }
        result
    }

    async fn audit_in_cluster(&self, what: &str) {
        let from = if self.principal.address.is_empty() { "this machine" } else { &self.principal.address };
        let entry = json!({ "who": format!("{} ({} from {from})", self.principal.label(), self.principal.auth_method), "what": what });
        if let Err(error) = node_request(&self.app, "/v1/audit", &entry).await {
            tracing::warn!(what, why = %error.message, "cannot write the command to the cluster's audit log");
        }
    }

    fn log_command(&self, done: bool) {
        let Principal { auth_method: means, address, .. } = &self.principal;
        tracing::info!(user = %self.principal.label(), means, %address, operation = self.operation.name, done, "command executed");
    }
}

/// Returns a new idempotency key for an audit log entry.
pub(crate) fn random_audit_key() -> Result<[u8; 16], ApiError> {
    let mut key = [0; 16];
    rand::fill(&mut key).map_err(|_| {
        ApiError::internal("the system's random number generator failed; restart this machine")
    })?;
    Ok(key)
}

/// Sends a POST request to the node daemon and returns its response.
pub async fn node_request(app: &App, path: &str, body: &Value) -> Result<Value, ApiError> {
    let request = elpis_node_api::request::<Value>(&app.node.socket, Method::POST, path, Some(body));
    let result = tokio::time::timeout(NODE_REQUEST_TIMEOUT, request).await;
    let result = result
        .map_err(|_| ApiError::unavailable("The node daemon did not respond. Check the Cluster page."))?;
    result.map_err(node_error)
}

/// Converts a node daemon error, preserving its message and HTTP status.
pub fn node_error(error: NodeApiError) -> ApiError {
    match error {
        NodeApiError::Refused { status, error } => crate::compat::node_refusal(error)
            .with_status(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY)),
        other => other.into(),
    }
}
