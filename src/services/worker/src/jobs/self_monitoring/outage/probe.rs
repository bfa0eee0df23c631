//! Polls the database, while it is available, for the data that the outage notifier needs when it is not.

use super::recipients::{Configuration, Recipient};
use crate::jobs::alerts::sender_settings;
use elpis_monitor::self_monitoring::{AGENT_ALIAS, AGENT_NAME, node_module};
use elpis_monitor::{Agent, Module, ModuleType};
use elpis_node_api::{NodeClient, SELF_MONITORING_LEVEL, boottime_ms};
use elpis_notify::Settings;
use elpis_store::{AlertingConfig, Store, StoreError};
use elpis_tasks::{Next, Tasks};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// Minimum interval between checks for changed rules and downtimes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between reads of all other data.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);

/// Recipients and delivery settings for outage notifications. Contains secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Routing {
    pub(super) recipients: Vec<Recipient>,
    pub(super) settings: Settings,
    /// URL of the console; may be empty.
    pub(super) console: String,
    /// Name of the cluster's time zone.
    pub(super) time_zone: String,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// When results were last known to be stored, in boot-clock seconds. It advances only while the routing can be
    /// read, because the outbox needs the same data and so could not report its own failure.
    pub(super) stored: Option<i64>,
    /// Why the last read failed; empty if it succeeded.
    pub(super) error: String,
    /// Whether `error` occurred while reading the routing.
    pub(super) is_routing_error: bool,
    /// `None` until the routing has been read from the database.
    pub(super) routing: Option<Routing>,
}

/// Publishes findings until it is dropped.
pub(super) async fn run(
    link: &NodeClient,
    tasks: &Tasks,
    stores: &watch::Receiver<Option<Store>>,
    findings: &watch::Sender<Findings>,
) {
    let (mut alerting, mut refreshed) = (None, None::<Instant>);
    let mut cache = tasks.cached();
    let mut task = tasks.start("read the recipients of outage notifications", POLL_INTERVAL);
    loop {
        // A node without a lease may be reading an outdated copy of the database.
        let Some(store) = stores.borrow().clone().filter(|_| link.lease_guard().session_if_valid().is_some())
        else {
            task.idle_until(sleep(POLL_INTERVAL)).await;
            continue;
        };
        let mut reads_routing = false;
        let read = async {
            let changed =
                store.alerting(alerting.as_ref().map(|known: &AlertingConfig| known.revision)).await?;
            if changed.is_none() && refreshed.is_some_and(|time| time.elapsed() < REFRESH_INTERVAL) {
                return Ok(());
            }
            (alerting, refreshed) = (changed.or(alerting.take()), Some(Instant::now()));
            let stored = last_stored(link, &store).await?;
            // During an update, the account may not be allowed to read the rules yet. The stored copy then
            // stays in use.
            if let Some(alerting) = &alerting {
                reads_routing = true;
                let read = Box::pin(routing(link, &store, alerting));
                let (routing, _) = cache.get_while(read, |(_, has_channels)| !has_channels).await?.clone();
                findings.send_modify(|findings| findings.routing = Some(routing));
            }
            findings.send_modify(|findings| {
                findings.stored = findings.stored.max(stored);
                (findings.error, findings.is_routing_error) = (String::new(), false);
            });
            Ok::<(), StoreError>(())
        };
        if let Err(error) = Box::pin(read).await {
            findings.send_modify(|findings| {
                (findings.error, findings.is_routing_error) = (error.to_string(), reads_routing);
            });
        }
        let earliest = Instant::now() + POLL_INTERVAL;
        tokio::select! {
            () = task.wait(Next::OnChange) => {}
            () = sleep_until(refreshed.map_or(earliest, |time| earliest.max(time + REFRESH_INTERVAL))) => {}
        }
    }
}

async fn last_stored(link: &NodeClient, store: &Store) -> Result<Option<i64>, StoreError> {
    let state = store.self_monitoring().await?;
    let (now, boot_s) = (link.cluster_now_ms().div_euclid(1000), boottime_ms() / 1000);
    // Until all nodes support self-monitoring, a database that responds is the only evidence.
    if link.lease_guard().lease().level < SELF_MONITORING_LEVEL {
        return Ok(Some(boot_s));
    }
    Ok(state.filter(|state| state.stored_at > 0).map(|state| boot_s - state.age_s(now)))
}

/// Returns the routing, and whether any channel exists.
async fn routing(
    link: &NodeClient,
    store: &Store,
    alerting: &AlertingConfig,
) -> Result<(Routing, bool), StoreError> {
    let (channels, delivery) = (store.channels().await?, store.delivery_settings().await?);
    let settings = store.general_settings().await?.monitoring;
    let (agent, mut modules) = store.built_in_agent().await?.unwrap_or_else(|| {
        (Agent { name: AGENT_NAME.to_owned(), alias: AGENT_ALIAS.to_owned(), ..Agent::default() }, Vec::new())
    });
    // One module for each current member: as stored, or as it will be created.
    let map = link.map().borrow().clone();
    let members = map.nodes.values().map(|node| {
        let name = node_module(&node.name);
        let stored =
            modules.iter().position(|module| module.name == name).map(|index| modules.swap_remove(index));
        stored.unwrap_or_else(|| Module::with_defaults(agent.id, &name, ModuleType::GENERIC_PROC))
    });
    let modules: Vec<Module> = members.collect();
    let configuration = Configuration {
        alerting,
        channels: &channels,
        settings: &settings,
        agent: &agent,
        modules: &modules,
    };
    let recipients = configuration.recipients(link.cluster_now_ms().div_euclid(1000));
    let sender = if recipients.is_empty() { Settings::default() } else { sender_settings(&delivery) };
    let routing =
        Routing { recipients, settings: sender, console: delivery.console_url, time_zone: settings.timezone };
    Ok((routing, !channels.is_empty()))
}
