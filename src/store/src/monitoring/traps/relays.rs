//! Finds the source of traps that name another device, but whose sender is not listed as a relay.

use super::claims::Holder;
use super::sources::{Claims, Lookup};
use crate::db::events;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, Writer, boxed};
use elpis_monitor::site::qualify;
use elpis_monitor::trap::{Trap, TrustedRelays};
use elpis_monitor::{AgentId, Event, GroupId};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Seconds after which a sender is reported again.
const REPORT_INTERVAL_S: i64 = 86_400;
/// Maximum number of events in that time. Spoofed senders must not fill the event log.
const MAX_REPORTS: usize = 500;

/// A sender's address, and the group of its event.
type ReportKey = (String, u32);
/// The addresses of a sender and of the device that it names.
type Route = (String, String);

/// When each unlisted relay was last reported.
#[derive(Debug, Default)]
pub struct ReportedRelays(HashMap<ReportKey, i64>);

fn route(trap: &Trap, site: &str) -> Option<Route> {
    trap.named_device().map(|device| (qualify(&trap.source, site), qualify(&device.to_string(), site)))
}

/// Returns the event about an unlisted relay. `receiver` is the named device's agent, if that gets the trap.
fn relay_event((sender, device): &Route, receiver: Option<Holder>, now: i64) -> Event {
    let owner = if receiver.is_some() { device } else { sender };
    let text = format!(
        "{sender} sent a trap on behalf of {device}, but is not a trusted relay. The trap was assigned to {owner}. \
         Enter your trusted relays, or none, in the trap settings"
    );
    let Holder { agent, group, .. } = receiver.unwrap_or_default();
    Event { agent: AgentId(agent), ..events::warning(GroupId(group), text, now) }
}

/// Records the events. Returns the routes whose device gets the traps, and the senders that were reported.
async fn examine(
    c: &mut MySqlConnection,
    index: &Claims,
    (relays, reported): (&TrustedRelays, &ReportedRelays),
    routes: &BTreeSet<Route>,
    now: i64,
) -> Result<(BTreeSet<Route>, Vec<ReportKey>), TxAbort> {
    let addresses = routes.iter().flat_map(|(sender, device)| [sender.as_str(), device.as_str()]).collect();
    let holders = Lookup { index, entered: BTreeSet::new(), report_at: None }.holders(c, addresses).await?;
    let (mut accepted, mut warnings) = (BTreeSet::new(), BTreeMap::new());
    for route @ (sender, device) in routes {
        let Some(&holder) = holders.get(device) else { continue };
        let decision =
            relays.decide(holders.get(sender).map(|one| AgentId(one.agent)), AgentId(holder.agent));
        let receiver = decision.is_accepted.then_some(holder);
        let key = (sender.clone(), receiver.map_or(0, |one| one.group));
        if decision.is_reported && !reported.0.contains_key(&key) && !warnings.contains_key(&key) {
            // Without an event, the trap stays with its sender.
            if reported.0.len() + warnings.len() >= MAX_REPORTS {
                continue;
            }
            warnings.insert(key, relay_event(route, receiver, now));
        }
        accepted.extend(receiver.map(|_| route.clone()));
    }
    let (keys, warnings): (Vec<_>, Vec<_>) = warnings.into_iter().unzip();
    events::insert(c, &warnings).await?;
    Ok((accepted, keys))
}

impl Store {
    /// Makes the device that a trap names its source, where [`TrustedRelays::decide`] accepts that. Uses the database only
    /// if there is such a trap. `site` is where the traps were received; empty = none.
    #[boxed]
    pub async fn attribute_relayed_traps(
        &self,
        w: &Writer,
        relays: &TrustedRelays,
        reported: &mut ReportedRelays,
        (site, traps): (&str, &mut [Trap]),
        now: i64,
    ) -> Result<(), CommitError> {
        let routes: BTreeSet<Route> = traps.iter().filter_map(|trap| route(trap, site)).collect();
        if routes.is_empty() {
            return Ok(());
        }
        reported.0.retain(|_, at| (now - *at).abs() < REPORT_INTERVAL_S);
        let (index, known) = (self.address_index().await?, (relays, &*reported));
        let (accepted, keys) = fenced!(self, w, "finding the sources of relayed traps", |c| examine(
            c, &index, known, &routes, now
        )
        .await)?;
        reported.0.extend(keys.into_iter().map(|key| (key, now)));
        for trap in traps {
            if let Some(device) = trap.named_device()
                && route(trap, site).is_some_and(|route| accepted.contains(&route))
            {
                trap.attribute_to(device);
            }
        }
        Ok(())
    }
}
