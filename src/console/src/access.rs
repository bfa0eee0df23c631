//! Authentication and authorization. Handlers can reach the database only through a [`Caller`], which is
//! created after the operation's permission check has passed.

mod agents_password;
mod audit_sync;
mod certificates;
mod db;
mod guard;
pub(crate) mod password;
pub(crate) mod rate_limit;
pub(crate) mod secrets;
pub(crate) mod sessions;
pub(crate) mod sign_in;

pub(crate) use agents_password::keep_agents_password;
pub(crate) use audit_sync::copy_cluster_audit;
pub(crate) use certificates::keep_certificate;
pub(crate) use db::Db;
pub(crate) use guard::guarded;
pub(crate) use sessions::Person;
pub(crate) use sign_in::Filled;

use crate::app::App;
use crate::error::Refused;
use aws_lc_rs::rand;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use elpis_monitor::channel::public_part;
use elpis_monitor::{Right, Role};
use elpis_node_api::{LinkError, Method};
use elpis_store::{Applied, By, Command, Delivery, Ordered, Store, Way};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for a request to the node daemon. It is long because the daemon itself waits for a master to be
/// elected.
const PATIENCE: Duration = Duration::from_secs(20);

/// An authenticated user and the authentication method.
#[derive(Clone, Debug)]
pub(crate) struct Who {
    pub(crate) name: String,
    pub(crate) means: &'static str,
    /// The client's IP address; empty for the local socket.
    pub(crate) address: String,
    pub(crate) role: Role,
}

/// A principal who is authorized to perform the requested operation.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    who: Who,
    /// The operation's name in the audit log.
    operation: &'static str,
    needs: Right,
}

impl FromRequestParts<Arc<App>> for Caller {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, _: &Arc<App>) -> Result<Caller, Refused> {
        let caller = parts.extensions.get::<Caller>().cloned();
        caller.ok_or_else(|| {
            Refused::new(StatusCode::UNAUTHORIZED, "authentication required; sign in with POST /sign-in")
        })
    }
}

impl Caller {
    /// Creates the caller for the acknowledgement link in a notification. The link authorizes acknowledging
    /// that notification's problems and nothing else.
    pub(crate) fn by_link(name: &str, address: Option<IpAddr>) -> Caller {
        let address = address.map_or_else(String::new, |ip| ip.to_string());
        let who = Who { name: name.to_owned(), means: "link", address, role: Role::Reader };
        Caller { who, operation: "problem ack", needs: Right::Change }
    }

    pub(crate) fn name(&self) -> &str {
        &self.who.name
    }

    /// Returns whether the caller has write permission, and therefore whether pages show controls that make
    /// changes.
    pub(crate) fn may_change(&self) -> bool {
        self.who.role.may(Right::Change)
    }

    /// Returns the store for reading on behalf of this caller.
    pub(crate) fn store(&self, app: &App) -> Result<Store, Refused> {
        // After a recovery, the health status lags by its read timeout but the lease does not, so check the
        // lease first.
        if app.link.gate().session_if_valid().is_none() {
            app.health.check_readable()?;
        }
        app.db.store()
    }

    /// Returns the notification channels. For viewers, URLs are reduced to their host, because they often
    /// contain a secret.
    pub(crate) async fn ways(&self, app: &App) -> Result<Vec<Way>, Refused> {
        let mut ways = self.store(app)?.ways().await?;
        if !self.may_change() {
            ways.iter_mut().for_each(|way| way.to = public_part(&way.to));
        }
        Ok(ways)
    }

    /// Returns the delivery settings. For viewers, the heartbeat URL is reduced to its host.
    pub(crate) async fn delivery(&self, app: &App) -> Result<Delivery, Refused> {
        let mut delivery = self.store(app)?.delivery().await?;
        if !self.may_change() {
            delivery.heartbeat = public_part(&delivery.heartbeat);
        }
        Ok(delivery)
    }

    fn by(&self) -> Result<By, Refused> {
        if self.needs == Right::Read {
            return Err(Refused::internal(format!(
                "{} is a read-only operation and cannot make changes",
                self.operation
            )));
        }
        let mut key = [0; 16];
        rand::fill(&mut key).map_err(|_| {
            Refused::internal("the system's random number generator failed; restart this machine")
        })?;
        let Who { name, means, address, .. } = self.who.clone();
        Ok(By { user: name, means, address, operation: self.operation.to_owned(), key })
    }

    /// Executes a command and writes its audit log entry.
    pub(crate) async fn order<C: Command>(
        &self,
        app: &App,
        command: &C,
    ) -> Result<Ordered<C::Done>, Refused> {
        let (by, now) = (&self.by()?, app.now());
        let done =
            app.db.write(|store, writer| async move { store.order(&writer, by, command, now).await }).await;
        self.log(done.is_ok());
        done
    }

    /// Executes a delete command. "Not found" on a retry counts as success, because the first attempt deleted
    /// the object.
    pub(crate) async fn remove<C: Command<Done = ()>>(&self, app: &App, command: &C) -> Result<(), Refused> {
        let (by, now) = (&self.by()?, app.now());
        let removes = app
            .db
            .remove(|store, writer| async move { store.order(&writer, by, command, now).await.map(|_| ()) });
        let done = removes.await;
        self.log(done.is_ok());
        done
    }

    /// Returns the objects that a command would change, without changing them.
    pub(crate) async fn try_out<C: Command>(
        &self,
        app: &App,
        command: &C,
    ) -> Result<Applied<C::Done>, Refused> {
        self.by()?;
        let now = app.now();
        app.db.write(|store, writer| async move { store.try_out(&writer, command, now).await }).await
    }

    /// Writes an audit log entry for a change that was made on this node, outside the database.
    pub(crate) async fn note(&self, app: &App, what: &str) -> Result<(), Refused> {
        let (by, now) = (&self.by()?, app.now());
        self.log(true);
        let noted =
            app.db.write(|store, writer| async move { store.note_order(&writer, by, what, now).await });
        // The change has already been made and logged to the journal, so do not fail the request.
        if let Err(refused) = noted.await {
            tracing::warn!(operation = self.operation, why = %refused.text, "cannot write the change to the audit log");
        }
        Ok(())
    }

    /// Sends a command to the node daemon; works without the database. `description` is recorded in the
    /// cluster's audit log.
    pub(crate) async fn cluster(
        &self,
        app: &App,
        path: &str,
        body: &Value,
        what: &str,
    ) -> Result<Value, Refused> {
        self.by()?;
        let done = ask(app, path, body).await;
        self.log(done.is_ok());
        if done.is_ok() {
            self.note_to_cluster(app, what).await;
        }
        done
    }

    async fn note_to_cluster(&self, app: &App, what: &str) {
        let from = if self.who.address.is_empty() { "this machine" } else { &self.who.address };
        let line =
            json!({ "who": format!("{} ({} from {from})", self.who.name, self.who.means), "what": what });
        if let Err(refused) = ask(app, "/v1/audit", &line).await {
            tracing::warn!(what, why = %refused.text, "cannot write the command to the cluster's audit log");
        }
    }

    fn log(&self, done: bool) {
        let Who { name, means, address, .. } = &self.who;
        tracing::info!(user = %name, means, %address, operation = self.operation, done, "command executed");
    }
}

/// Sends a POST request to the node daemon and returns its response.
pub(crate) async fn ask(app: &App, path: &str, body: &Value) -> Result<Value, Refused> {
    let asked = elpis_node_api::request::<Value>(&app.node.socket, Method::POST, path, Some(body));
    let done = tokio::time::timeout(PATIENCE, asked).await;
    let done =
        done.map_err(|_| Refused::unavailable("The node daemon did not respond. Check the Cluster page."))?;
    done.map_err(refusal)
}

/// Converts a node daemon error, preserving its message and HTTP status.
pub(crate) fn refusal(error: LinkError) -> Refused {
    match error {
        LinkError::Refused { status, error } => {
            Refused::new(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY), error)
        }
        other => other.into(),
    }
}
