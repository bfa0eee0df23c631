//! Records which agent gets the traps from each address, so that no other group can take them by using it too.
//!
//! An address is recorded when a user enters it, when a trap comes from it, and by housekeeping. In a site, it is
//! [qualified](qualify).

use super::claims::{Claim, Holder, Origin, choose, rival};
use crate::db::bulk::{Binder, Bulk};
use crate::db::command::{CommandScope, json_ids};
use crate::db::events;
use crate::db::keep_alive::KeepAlive;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Scope, Store, StoreError, Writer};
use elpis_monitor::site::{qualify, without_site};
use elpis_monitor::{AgentSettings, Event, GroupId};
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time after which an address that an agent has newly reported matches.
const INDEX_LIFETIME: Duration = Duration::from_secs(30);
/// Maximum number of events per transaction. Further shared addresses are reported with their next traps.
const MAX_EVENTS: usize = 20;
const ADDRESSES_PER_TRANSACTION: usize = 1000;

macro_rules! select_agents {
    ($from:literal) => {
        concat!(
            "SELECT a.id_agent, a.name, a.id_group, a.disabled<>0, a.address, \
             CAST(JSON_EXTRACT(o.own, '$.addresses') AS CHAR), CAST(JSON_EXTRACT(i.info, '$.addresses') AS CHAR), \
             CAST(JSON_VALUE(o.own, '$.site') AS CHAR) FROM ",
            $from,
            " LEFT JOIN tagent_own o ON o.id_agent=a.id_agent LEFT JOIN tagent_info i ON i.id_agent=a.id_agent"
        )
    };
}

statements! {
    ALL_AGENTS = select_agents!("tagent a");
    AGENTS = select_agents!("JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id");
    BY_MAIN_ADDRESS = "SELECT a.id_agent FROM JSON_TABLE(?, '$[*]' COLUMNS (address VARCHAR(64) CHARACTER SET utf8mb4 \
        COLLATE utf8mb4_unicode_520_ci PATH '$')) v STRAIGHT_JOIN tagent a ON a.address=v.address";
    ALL_HOLDERS = "SELECT address, id_agent, id_group, id_reported_agent FROM ttrap_source";
    HOLDERS = "SELECT s.address, s.id_agent, s.id_group, s.id_reported_agent FROM JSON_TABLE(?, '$[*]' COLUMNS (address \
        VARCHAR(80) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$')) v STRAIGHT_JOIN ttrap_source s ON s.address=v.address";
    DELETE = "DELETE s FROM JSON_TABLE(?, '$[*]' COLUMNS (address VARCHAR(80) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin \
        PATH '$')) v STRAIGHT_JOIN ttrap_source s ON s.address=v.address";
}

pub(super) const SAVE: Bulk = Bulk {
    head: "INSERT INTO ttrap_source (address, id_agent, id_group, id_reported_agent) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE id_agent=VALUES(id_agent), id_group=VALUES(id_group), \
        id_reported_agent=VALUES(id_reported_agent)",
    idempotent: true,
};

/// The agents that have each address.
pub(super) type Claims = HashMap<String, Vec<Claim>>;
type Holders = HashMap<String, Holder>;
type AgentRow = (u32, String, u32, bool, String, Option<String>, Option<String>, Option<String>);

/// The claims of all agents, and when they were read. The database has no index of other addresses.
#[derive(Default)]
pub(crate) struct AddressIndex(tokio::sync::Mutex<Option<(Instant, Arc<Claims>)>>);

/// Returns an IP address as the trap server writes it; `None` = the text is no IP address.
fn canonical(text: &str) -> Option<String> {
    text.trim().parse::<IpAddr>().ok().map(|address| address.to_canonical().to_string())
}

/// Reads the claims of the agents in a JSON list of IDs, or of all agents.
async fn read_claims(c: &mut MySqlConnection, ids: Option<String>) -> Result<Claims, sqlx::Error> {
    let query = ids.map_or_else(|| sqlx::query_as(ALL_AGENTS), |ids| sqlx::query_as(AGENTS).bind(ids));
    let rows: Vec<AgentRow> = query.fetch_all(&mut *c).await?;
    let groups = crate::admin::pinning::group_pins(c).await?;
    let (mut claims, mut keep_alive) = (Claims::new(), KeepAlive::start());
    let list = |json: Option<String>| json.map_or(Ok(Vec::new()), |json| super::from_json(&json));
    for (agent, name, group, is_disabled, main, entered, reported, site) in rows {
        keep_alive.tick(c).await?;
        let site = groups.site(site.as_deref().unwrap_or_default(), GroupId(group));
        for (origin, addresses) in [
            (Origin::Main, vec![main]),
            (Origin::Entered, list(entered)?),
            (Origin::Reported, list(reported)?),
        ] {
            for address in addresses.iter().filter_map(|text| canonical(text)) {
                let claim = Claim { agent, name: name.clone(), group, is_disabled, origin, is_new: false };
                claims.entry(qualify(&address, site)).or_default().push(claim);
            }
        }
    }
    Ok(claims)
}

/// Reads the holders of a JSON list of addresses, or all of them.
async fn read_holders(c: &mut MySqlConnection, addresses: Option<&str>) -> Result<Holders, sqlx::Error> {
    let query =
        addresses.map_or_else(|| sqlx::query_as(ALL_HOLDERS), |list| sqlx::query_as(HOLDERS).bind(list));
    let rows: Vec<(String, u32, u32, u32)> = query.fetch_all(c).await?;
    let holder = |(address, agent, group, reported_rival)| (address, Holder { agent, group, reported_rival });
    Ok(rows.into_iter().map(holder).collect())
}

fn shared_event(address: &str, chosen: &Claim, rival: &Claim, now: i64) -> Event {
    let text = format!(
        "The agents {0} and {1} are in different groups, but both have the address {address}. Its traps go only to {0}. \
         Remove the address from the agent that does not send them",
        chosen.name, rival.name
    );
    events::warning(GroupId(0), text, now)
}

/// Finds and records the holders of addresses.
pub(super) struct Lookup<'a> {
    /// Where to look for other addresses. It may be outdated, so its agents are read again.
    pub(super) index: &'a Claims,
    /// The addresses that the running command has given to agents, with their IDs.
    pub(super) entered: BTreeSet<(String, u32)>,
    /// The time of the events about shared addresses; `None` = leave them to the next trap.
    pub(super) report_at: Option<i64>,
}

impl Lookup<'_> {
    async fn current_claims(
        &self,
        c: &mut MySqlConnection,
        addresses: &BTreeSet<&str>,
        holders: &Holders,
    ) -> Result<Claims, sqlx::Error> {
        let plain = BTreeSet::from_iter(addresses.iter().map(|one| without_site(one)));
        let mut ids: Vec<u32> =
            sqlx::query_scalar(BY_MAIN_ADDRESS).bind(json!(plain).to_string()).fetch_all(&mut *c).await?;
        ids.extend(addresses.iter().filter_map(|one| self.index.get(*one)).flatten().map(|one| one.agent));
        ids.extend(holders.values().flat_map(|one| [one.agent, one.reported_rival]));
        ids.extend(self.entered.iter().map(|(_, agent)| *agent));
        let mut claims = read_claims(c, Some(json_ids(ids.into_iter()))).await?;
        for (address, list) in &mut claims {
            for claim in list.iter_mut().filter(|one| one.origin != Origin::Reported) {
                claim.is_new = self.entered.contains(&(address.clone(), claim.agent));
            }
        }
        Ok(claims)
    }

    /// Like [`Lookup::holders`], for the plain addresses of one site; empty = none.
    pub(super) async fn holders_in<'b>(
        &self,
        c: &mut MySqlConnection,
        site: &str,
        addresses: Vec<&'b str>,
    ) -> Result<HashMap<&'b str, Holder>, TxAbort> {
        let qualified: HashMap<String, &str> =
            addresses.into_iter().map(|one| (qualify(one, site), one)).collect();
        let holders = self.holders(c, qualified.keys().map(String::as_str).collect()).await?;
        Ok(holders.into_iter().filter_map(|(key, holder)| Some((*qualified.get(&key)?, holder))).collect())
    }

    /// Returns the holder of each of these addresses that an agent has.
    pub(super) async fn holders(
        &self,
        c: &mut MySqlConnection,
        addresses: BTreeSet<&str>,
    ) -> Result<Holders, TxAbort> {
        let mut holders = read_holders(c, Some(&json!(addresses).to_string())).await?;
        let claims = self.current_claims(c, &addresses, &holders).await?;
        let (mut changed, mut unused, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
        let editable = CommandScope::current().write;
        for address in addresses {
            let (previous, claims) =
                (holders.remove(address), claims.get(address).map_or(&[][..], Vec::as_slice));
            let Some(chosen) = choose(claims, previous, &editable) else {
                unused.extend(previous.map(|_| address));
                continue;
            };
            let mut holder =
                Holder { agent: chosen.agent, group: chosen.group, ..previous.unwrap_or_default() };
            match (rival(claims, chosen, holder.reported_rival), self.report_at) {
                (Some(rival), Some(now))
                    if rival.agent != holder.reported_rival && warnings.len() < MAX_EVENTS =>
                {
                    warnings.push(shared_event(address, chosen, rival, now));
                    holder.reported_rival = rival.agent;
                }
                (Some(_), _) => {}
                (None, _) => holder.reported_rival = 0,
            }
            changed.extend((previous != Some(holder)).then_some((address, holder)));
            holders.insert(address.to_owned(), holder);
        }
        write(c, &changed, &unused).await?;
        events::insert(c, &warnings).await?;
        Ok(holders)
    }
}

async fn write(
    c: &mut MySqlConnection,
    changed: &[(&str, Holder)],
    unused: &[&str],
) -> Result<(), sqlx::Error> {
    if !unused.is_empty() {
        sqlx::query(DELETE).bind(json!(unused).to_string()).execute(&mut *c).await?;
    }
    let bind = |b: &mut Binder, (address, holder): &(&str, Holder)| {
        b.add(*address);
        b.add(holder.agent);
        b.add(holder.group);
        b.add(holder.reported_rival);
    };
    SAVE.run(c, changed, |_| 80, bind).await
}

/// The addresses that a command gives to agents, each with the agent's ID, own site setting and group.
#[derive(Default)]
pub(crate) struct EnteredAddresses(Vec<(String, u32, String, GroupId)>);

impl EnteredAddresses {
    /// Adds those that an agent has gained.
    pub(crate) fn add(&mut self, before: &AgentSettings, after: &AgentSettings) {
        let addresses = |one: &AgentSettings| -> BTreeSet<String> {
            one.overrides
                .addresses
                .iter()
                .chain([&one.agent.address])
                .filter_map(|text| canonical(text))
                .collect()
        };
        let entry =
            |one: &String| (one.clone(), after.agent.id.0, after.overrides.site.clone(), after.agent.group);
        self.0.extend(addresses(after).difference(&addresses(before)).map(entry));
    }

    /// Records who gets their traps, after the agents were written.
    pub(crate) async fn record(self, c: &mut MySqlConnection, now: i64) -> Result<(), TxAbort> {
        if self.0.is_empty() {
            return Ok(());
        }
        // A reported address yields to an editor of all groups, so that an import need not search for those.
        let is_limited = CommandScope::current().is_limited();
        let index = if is_limited { read_claims(c, None).await? } else { Claims::new() };
        let groups = crate::admin::pinning::group_pins(c).await?;
        let entered = self
            .0
            .iter()
            .map(|(address, agent, own, group)| (qualify(address, groups.site(own, *group)), *agent));
        let lookup =
            Lookup { index: &index, entered: entered.collect(), report_at: is_limited.then_some(now) };
        let addresses = lookup.entered.iter().map(|(address, _)| address.as_str()).collect();
        lookup.holders(c, addresses).await.map(drop)
    }
}

/// Returns the addresses whose records are missing or outdated. One that was only reported is recorded by its first trap.
fn outdated<'a>(claims: &'a Claims, holders: &'a Holders) -> Vec<&'a str> {
    let is_outdated = |(address, list): &(&String, &Vec<Claim>)| {
        let previous = holders.get(*address).copied();
        choose(list, previous, &Scope::All).is_some_and(|chosen| match previous {
            Some(holder) => (holder.agent, holder.group) != (chosen.agent, chosen.group),
            None => chosen.origin != Origin::Reported,
        })
    };
    let unused = holders.keys().filter(|address| !claims.contains_key(*address));
    claims.iter().filter(is_outdated).map(|(address, _)| address).chain(unused).map(String::as_str).collect()
}

impl Store {
    async fn all_claims(&self) -> Result<Claims, StoreError> {
        read!(self, "reading the addresses of agents", |c| Ok(read_claims(c, None).await?))
    }

    async fn all_holders(&self) -> Result<Holders, StoreError> {
        read!(self, "reading the sources of traps", |c| Ok(read_holders(c, None).await?))
    }

    /// Returns the value for [`Lookup::index`].
    pub(super) async fn address_index(&self) -> Result<Arc<Claims>, CommitError> {
        let mut cached = self.0.entities.address_index.0.lock().await;
        if let Some((_, claims)) = cached.as_ref().filter(|(at, _)| at.elapsed() < INDEX_LIFETIME) {
            return Ok(claims.clone());
        }
        let claims = Arc::new(self.all_claims().await.map_err(CommitError::NotCommitted)?);
        *cached = Some((Instant::now(), claims.clone()));
        Ok(claims)
    }

    /// Records the main addresses that no user has entered, and forgets the addresses that no agent has.
    pub(super) async fn maintain_trap_sources(&self, w: &Writer) -> Result<(), CommitError> {
        let holders = self.all_holders().await.map_err(CommitError::NotCommitted)?;
        let index = self.all_claims().await.map_err(CommitError::NotCommitted)?;
        let lookup = Lookup { index: &index, entered: BTreeSet::new(), report_at: None };
        for batch in outdated(&index, &holders).chunks(ADDRESSES_PER_TRANSACTION) {
            fenced!(self, w, "recording the sources of traps", |c| lookup
                .holders(c, batch.iter().copied().collect())
                .await)?;
        }
        Ok(())
    }
}
