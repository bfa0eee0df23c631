//! Who asks, what they may do, and the only way to the database: a handler reaches it through a [`Caller`], which exists
//! where an operation was found to be allowed.

mod agents_password;
mod certificates;
mod copy;
mod db;
mod guard;
pub(crate) mod limit;
pub(crate) mod password;
pub(crate) mod secrets;
pub(crate) mod sessions;
pub(crate) mod sign_in;

pub(crate) use agents_password::keep_agents_password;
pub(crate) use certificates::keep_certificate;
pub(crate) use copy::copy_cluster_audit;
pub(crate) use db::Db;
pub(crate) use guard::guarded;
pub(crate) use sessions::Person;
pub(crate) use sign_in::Filled;

use crate::app::App;
use crate::refusal::Refused;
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

/// A node agent waits for a master by itself.
const PATIENCE: Duration = Duration::from_secs(20);

/// Somebody who was recognised, and how.
#[derive(Clone, Debug)]
pub(crate) struct Who {
    pub(crate) name: String,
    pub(crate) means: &'static str,
    /// Where the request came from; empty = this machine.
    pub(crate) address: String,
    pub(crate) role: Role,
}

/// Somebody who may carry out the operation that the request asks for.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    who: Who,
    /// Name of the operation, as the audit has it.
    operation: &'static str,
    needs: Right,
}

impl FromRequestParts<Arc<App>> for Caller {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, _: &Arc<App>) -> Result<Caller, Refused> {
        let caller = parts.extensions.get::<Caller>().cloned();
        caller.ok_or_else(|| Refused::new(StatusCode::UNAUTHORIZED, "sign in first: POST /sign-in"))
    }
}

impl Caller {
    /// Whoever has the link of a message: it acknowledges what the message told of, and nothing else.
    pub(crate) fn by_link(name: &str, address: Option<IpAddr>) -> Caller {
        let address = address.map_or_else(String::new, |ip| ip.to_string());
        let who = Who { name: name.to_owned(), means: "link", address, role: Role::Reader };
        Caller { who, operation: "problem ack", needs: Right::Change }
    }

    pub(crate) fn name(&self) -> &str {
        &self.who.name
    }

    /// Whether pages offer changes.
    pub(crate) fn may_change(&self) -> bool {
        self.who.role.may(Right::Change)
    }

    /// For reading, as far as this caller sees.
    pub(crate) fn store(&self, app: &App) -> Result<Store, Refused> {
        // The verdict lags behind a recovery by the timeout of its read; the lease does not.
        if app.link.gate().session_if_valid().is_none() {
            app.health.check_readable()?;
        }
        app.db.store()
    }

    /// Ways to tell people. Who may change nothing sees no more of a web address than its host: it is often a key.
    pub(crate) async fn ways(&self, app: &App) -> Result<Vec<Way>, Refused> {
        let mut ways = self.store(app)?.ways().await?;
        if !self.may_change() {
            ways.iter_mut().for_each(|way| way.to = public_part(&way.to));
        }
        Ok(ways)
    }

    /// How messages leave, in the same way.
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
                "{} is no operation that changes something",
                self.operation
            )));
        }
        let mut key = [0; 16];
        rand::fill(&mut key)
            .map_err(|_| Refused::internal("this machine gives no random numbers; restart it"))?;
        let Who { name, means, address, .. } = self.who.clone();
        Ok(By { user: name, means, address, operation: self.operation.to_owned(), key })
    }

    /// Carries out a change, with its row of the audit.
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

    /// A deletion: when it is sent again and finds nothing, the first try has done it.
    pub(crate) async fn remove<C: Command<Done = ()>>(&self, app: &App, command: &C) -> Result<(), Refused> {
        let (by, now) = (&self.by()?, app.now());
        let removes = app
            .db
            .remove(|store, writer| async move { store.order(&writer, by, command, now).await.map(|_| ()) });
        let done = removes.await;
        self.log(done.is_ok());
        done
    }

    /// Says what a change would touch, and changes nothing.
    pub(crate) async fn try_out<C: Command>(
        &self,
        app: &App,
        command: &C,
    ) -> Result<Applied<C::Done>, Refused> {
        self.by()?;
        let now = app.now();
        app.db.write(|store, writer| async move { store.try_out(&writer, command, now).await }).await
    }

    /// Records what was changed on this node, outside of the database.
    pub(crate) async fn note(&self, app: &App, what: &str) -> Result<(), Refused> {
        let (by, now) = (&self.by()?, app.now());
        self.log(true);
        let noted =
            app.db.write(|store, writer| async move { store.note_order(&writer, by, what, now).await });
        // It stands already, and the journal says so.
        if let Err(refused) = noted.await {
            tracing::warn!(operation = self.operation, why = %refused.text, "the order is not in the audit");
        }
        Ok(())
    }

    /// Has the node agent do something, without any need of the database. `what`: for the audit, which the cluster keeps.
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
            tracing::warn!(what, why = %refused.text, "the order is not in the cluster's audit");
        }
    }

    fn log(&self, done: bool) {
        let Who { name, means, address, .. } = &self.who;
        tracing::info!(user = %name, means, %address, operation = self.operation, done, "ordered");
    }
}

/// Asks the node agent.
pub(crate) async fn ask(app: &App, path: &str, body: &Value) -> Result<Value, Refused> {
    let asked = elpis_node_api::request::<Value>(&app.node.socket, Method::POST, path, Some(body));
    let done = tokio::time::timeout(PATIENCE, asked).await;
    let done = done
        .map_err(|_| Refused::unavailable("The node agent does not answer; look at the cluster's page."))?;
    done.map_err(refusal)
}

/// The node agent's own words, with its status.
pub(crate) fn refusal(error: LinkError) -> Refused {
    match error {
        LinkError::Refused { status, error } => {
            Refused::new(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY), error)
        }
        other => other.into(),
    }
}
