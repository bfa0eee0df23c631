//! Decodes and stores the traps that this node's pollers forward, one message at a time.

use elpis_console_core::app::App;
use elpis_console_core::auth::SystemDb;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::site::site_of;
use elpis_monitor::trap::{DatagramReply, ForwardedDatagram, TrapFilter, TrapReceiverSettings, engine_id};
use elpis_store::traps::{ReportedRelays, TrapNodeUpdate};
use elpis_tasks::Cached;
use elpis_trap_server::{Policy, SiteReceiver, discard_filtered};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

/// Time from a poller's datagrams to the storing of its statistics. A storm that has begun has its notice by then.
const STATISTICS_DELAY: Duration = Duration::from_secs(3);
const FILTER_TIMEOUT: Duration = Duration::from_secs(1);
/// A poller's state is forgotten after it has sent nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);
/// Each datagram delays the response by this much, which limits a poller's rate.
const DATAGRAM_COST: Duration = Duration::from_millis(1);

type Outcome = Result<Vec<DatagramReply>, String>;
/// A poller's name, its datagrams, and where to respond.
type Batch = (String, Vec<ForwardedDatagram>, oneshot::Sender<Outcome>);

struct Queue(mpsc::Sender<Batch>, Mutex<mpsc::Receiver<Batch>>);

impl Default for Queue {
    fn default() -> Queue {
        let (sender, receiver) = mpsc::channel(1);
        Queue(sender, Mutex::new(receiver))
    }
}

/// Has a poller's datagrams stored. Returns the replies to their senders.
pub(super) fn submit(
    app: &App,
    poller: String,
    datagrams: Vec<ForwardedDatagram>,
) -> impl Future<Output = Outcome> + use<> {
    let (queue, (respond, response)) = (app.state::<Queue>().0.clone(), oneshot::channel());
    let earliest = Instant::now() + DATAGRAM_COST * u32::try_from(datagrams.len()).unwrap_or(u32::MAX);
    async move {
        const STOPPING: &str = "the console is stopping";
        queue.send((poller, datagrams, respond)).await.map_err(|_| STOPPING)?;
        sleep_until(earliest).await;
        response.await.map_err(|_| STOPPING)?
    }
}

struct PollerState {
    receiver: SiteReceiver,
    /// The policy that it has.
    policy: Option<Arc<Policy>>,
    last_used: Instant,
}

struct Intake<'a> {
    app: &'a App,
    db: &'a SystemDb,
    settings: Cached<TrapReceiverSettings>,
    filters: Cached<Arc<Vec<TrapFilter>>>,
    /// The settings whose keys were derived last, and the result.
    policy: Option<(TrapReceiverSettings, Arc<Policy>)>,
    relays: Mutex<ReportedRelays>,
    pollers: HashMap<String, PollerState>,
    /// The pollers whose statistics have changed.
    changed: BTreeSet<String>,
}

/// Serves [`submit`] until it is dropped.
pub(super) async fn store(app: &Arc<App>, db: &SystemDb) {
    let (queue, mut next_statistics) = (app.state::<Queue>(), Instant::now());
    let mut batches = queue.1.lock().await;
    let (settings, filters) = (app.tasks.cached(), app.tasks.cached());
    let (policy, relays, pollers, changed) = Default::default();
    let mut intake = Intake { app, db, settings, filters, policy, relays, pollers, changed };
    loop {
        tokio::select! {
            Some((poller, datagrams, respond)) = batches.recv() => {
                if intake.changed.is_empty() {
                    next_statistics = Instant::now() + STATISTICS_DELAY;
                }
                let outcome = Box::pin(intake.store(&poller, datagrams)).await;
                // A poller that has disconnected sends them again.
                let _ = respond.send(outcome.map_err(|error| error.to_string()));
            }
            () = sleep_until(next_statistics), if !intake.changed.is_empty() => {
                next_statistics = Instant::now() + STATISTICS_DELAY;
                if let Err(error) = Box::pin(intake.record_statistics()).await {
                    tracing::debug!(%error, "retrying to store the trap statistics of a poller");
                }
            }
        }
    }
}

fn failed(error: impl std::fmt::Display) -> ApiError {
    ApiError::internal(format!("cannot decode traps: {error}"))
}

impl Intake<'_> {
    async fn policy(&mut self) -> Result<(TrapReceiverSettings, Arc<Policy>), ApiError> {
        let settings = self.settings.get(self.db.store.trap_receiver_settings()).await?.clone();
        if let Some(current) = self.policy.as_ref().filter(|(known, _)| *known == settings) {
            return Ok(current.clone());
        }
        let (copy, engine) = (settings.clone(), engine_id(&self.app.link.welcome().cluster));
        let policy = spawn_blocking(move || Policy::new(copy, engine)).await.map_err(failed)?;
        Ok(self.policy.insert((settings, Arc::new(policy))).clone())
    }

    async fn store(
        &mut self,
        poller: &str,
        datagrams: Vec<ForwardedDatagram>,
    ) -> Result<Vec<DatagramReply>, ApiError> {
        let (db, site, (settings, policy)) = (self.db, site_of(poller), self.policy().await?);
        let filters = self.filters.get(async { db.store.trap_filters().await.map(Arc::new) }).await?.clone();
        let mut state = match self.pollers.remove(poller) {
            Some(state) => PollerState { last_used: Instant::now(), ..state },
            None => {
                let receiver = SiteReceiver::new(site, self.app.now_ms()).map_err(failed)?;
                PollerState { receiver, policy: None, last_used: Instant::now() }
            }
        };
        let (now_ms, own_site) = (self.app.now_ms(), site.to_owned());
        let decoding = spawn_blocking(move || {
            if !state.policy.replace(policy.clone()).is_some_and(|before| Arc::ptr_eq(&before, &policy)) {
                state.receiver.configure(Policy::clone(&policy));
            }
            (state.receiver.decode(datagrams, now_ms), state)
        });
        let (traps, state) = decoding.await.map_err(failed)?;
        self.changed.insert(poller.to_owned());
        let state = self.pollers.entry(poller.to_owned()).or_insert(state);
        let (now, decoded, relays, trusted) =
            (self.app.now(), &traps, &self.relays, &settings.trusted_relays);
        let attribute = db.write(|store, writer| async move {
            let mut traps = decoded.clone();
            store
                .attribute_relayed_traps(&writer, trusted, &mut *relays.lock().await, (site, &mut traps), now)
                .await?;
            Ok(traps)
        });
        let (traps, deadline) = (attribute.await?, std::time::Instant::now() + FILTER_TIMEOUT);
        let traps = &spawn_blocking(move || discard_filtered(&filters, &own_site, traps, deadline))
            .await
            .map_err(failed)?;
        db.write(|store, writer| async move { store.insert_traps(&writer, poller, traps).await }).await?;
        Ok(state.receiver.finish(traps.len()))
    }

    async fn record_statistics(&mut self) -> Result<(), ApiError> {
        while let Some(node) = self.changed.first() {
            if let Some(PollerState { receiver, .. }) = self.pollers.get_mut(node) {
                let (report, now) = (receiver.report(self.app.now_ms()), self.app.now());
                let update = &TrapNodeUpdate {
                    node,
                    statistics: &report.statistics,
                    storms: &report.storms,
                    newly_lost: 0,
                };
                self.db
                    .write(|store, writer| async move { store.record_trap_node(&writer, update, now).await })
                    .await?;
                receiver.confirm(&report, self.app.now_ms());
            }
            self.changed.pop_first();
        }
        self.pollers.retain(|_, state| state.last_used.elapsed() < IDLE_TIMEOUT);
        Ok(())
    }
}
