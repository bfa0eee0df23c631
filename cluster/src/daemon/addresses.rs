//! Reports this node's addresses to the cluster when they differ from the recorded ones. A node is identified
//! by its key, so its address may change while it runs or between restarts.

use super::Agent;
use super::member::Member;
use super::messages::{MOVED, Moved, VERSION};
use crate::raft_node::Config;
use crate::state::{Command, Node};
use elpis_node_api::NodeId;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

const PACE: Duration = Duration::from_secs(2);
/// Number of consecutive polls that must find the same new address before it replaces a missing one. The
/// cable may only have been unplugged briefly.
const LOOKS: u32 = 3;
/// How long after startup to wait for the machine to get the address that the cluster has on record.
const COMES: Duration = Duration::from_secs(20);
/// Maximum length of an address, in bytes.
const LONGEST: usize = 300;

/// A network interface name and one of its IP addresses.
pub type OnCard = (String, IpAddr);

/// Callback that lists this machine's IP addresses with their interfaces.
#[derive(Clone)]
pub struct Cards(pub Arc<dyn Fn() -> std::io::Result<Vec<OnCard>> + Send + Sync>);

impl fmt::Debug for Cards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interfaces(..)")
    }
}

impl Moved {
    fn of(config: &Config) -> Moved {
        Moved {
            version: VERSION,
            address: config.advertise.clone(),
            spool_address: config.spool_address.clone(),
            console_address: config.console_address.clone(),
            gate_address: config.gate_address.clone(),
        }
    }

    /// Returns the host of the cluster address if it is an IP address.
    fn ip(&self) -> Option<IpAddr> {
        self.address.parse::<SocketAddr>().ok().map(|socket| socket.ip())
    }

    /// Replaces the cluster address's IP with `new` in every address that uses it.
    fn at(mut self, new: IpAddr) -> Moved {
        let Some(old) = self.ip() else { return self };
        let all =
            [&mut self.address, &mut self.spool_address, &mut self.console_address, &mut self.gate_address];
        for address in all {
            if let Ok(socket) = address.parse::<SocketAddr>()
                && socket.ip() == old
            {
                *address = SocketAddr::new(new, socket.port()).to_string();
            }
        }
        self
    }

    fn all(&self) -> [&String; 4] {
        [&self.address, &self.spool_address, &self.console_address, &self.gate_address]
    }

    /// Returns whether the addresses are well-formed and could be connected to.
    fn is_sound(&self) -> bool {
        let sound = |text: &String| {
            let (host, port) = text.rsplit_once(':').unwrap_or_default();
            let nowhere = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
            text.len() <= LONGEST
                && !host.is_empty()
                && !nowhere
                && port.parse::<u16>().is_ok_and(|port| port > 0)
        };
        !self.address.is_empty() && self.all().into_iter().all(|text| text.is_empty() || sound(text))
    }

    /// Returns whether the cluster already has these addresses on record. Empty addresses are ignored.
    fn is_known(&self, node: &Node) -> bool {
        let pairs = [
            (&self.address, &node.address),
            (&self.spool_address, &node.spool_address),
            (&self.console_address, &node.console_address),
            (&self.gate_address, &node.gate_address),
        ];
        pairs.iter().all(|(mine, known)| mine.is_empty() || mine == known)
    }

    fn command(self, node: NodeId) -> Command {
        Command::UpdateNode {
            node,
            address: self.address,
            spool_address: self.spool_address,
            console_address: self.console_address,
            version: String::new(),
            gate_address: self.gate_address,
        }
    }
}

/// Tracks the dynamically assigned IP address of this machine. Performs no I/O.
#[derive(Debug)]
struct Follow {
    /// The address at startup, which takes precedence whenever the machine has it.
    first: IpAddr,
    /// The interface on which the tracked address was last seen.
    card: String,
    seen: Option<(IpAddr, u32)>,
}

impl Follow {
    /// Starts tracking. `recorded`, the address in the cluster state, takes precedence over `configured` if
    /// the machine has it. Shortly after startup (`early`), returns `None` instead of falling back to
    /// `configured`, because another interface may simply have come up first.
    fn begin(own: IpAddr, known: Option<IpAddr>, has: &[OnCard], early: bool) -> Option<Follow> {
        let known = known.filter(|known| has.iter().any(|(_, ip)| ip == known));
        let follow = |first| Follow { first, card: String::new(), seen: None };
        known.or_else(|| (!early).then_some(own)).map(follow)
    }

    /// Processes one poll. `current` is the address in use, and `assigned` lists the machine's addresses,
    /// excluding virtual IPs. Returns the address to use, or `None` while that is uncertain, since the cable
    /// may only have been unplugged briefly.
    fn look(&mut self, now: IpAddr, has: &[OnCard]) -> Option<IpAddr> {
        let card = |ip: IpAddr| has.iter().find(|(_, one)| *one == ip).map(|(card, _)| card.clone());
        for stays in [self.first, now] {
            if let Some(card) = card(stays) {
                (self.card, self.seen) = (card, None);
                return Some(stays);
            }
        }
        let mut cards: Vec<&str> = has.iter().map(|(card, _)| card.as_str()).collect();
        cards.sort_unstable();
        cards.dedup();
        let on = match (self.card.as_str(), &cards[..]) {
            // The address was never seen on any interface. If there is only one interface, use that.
            ("", [one]) => one,
            (card, _) => card,
        };
        let new = has.iter().find(|(card, _)| card == on).map(|(_, ip)| *ip);
        self.seen = new.map(|new| match self.seen {
            Some((before, times)) if before == new => (new, times + 1),
            _ => (new, 1),
        });
        self.seen.filter(|(_, times)| *times >= LOOKS).map(|(new, _)| new)
    }
}

/// Monitors this node's addresses and reports changes until the daemon stops.
pub(super) async fn run(agent: Arc<Agent>, member: Arc<Member>) {
    let mut now = Moved::of(member.node.config());
    let mut follow: Option<Follow> = None;
    let begin = tokio::time::Instant::now();
    let (mut blind, mut refused) = (false, String::new());
    let mut ticks = super::every(PACE);
    loop {
        tokio::select! {
            () = agent.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let state = member.state();
        let Some(known) = state.nodes.get(&member.id()) else { continue };
        let cards = agent.config.cards.as_ref().map(|cards| cards.0());
        match (cards, now.ip()) {
            (Some(Ok(mut has)), Some(own)) => {
                has.retain(|(_, ip)| !state.addresses.contains(&ip.to_string()));
                if follow.is_none() {
                    let before = known.address.parse::<SocketAddr>().ok().map(|socket| socket.ip());
                    follow = Follow::begin(own, before, &has, begin.elapsed() < COMES);
                }
                let Some(is) = follow.as_mut().and_then(|follow| follow.look(own, &has)) else { continue };
                if is != own {
                    agent.note(None, "address", &format!("this machine's IP address changed to {is}"));
                    now = now.at(is);
                }
            }
            (Some(Err(error)), _) if !blind => {
                blind = true;
                tracing::warn!(%error, "cannot list this machine's IP addresses; address changes will not be detected");
            }
            _ => {}
        }
        if now.is_known(known) || !now.is_sound() {
            continue;
        }
        if let Err(why) = tell(&member, &now).await
            && why != refused
        {
            agent.note(
                None,
                "address",
                &format!("no node accepted this node's address {}: {why}", now.address),
            );
            refused = why;
        }
    }
}

/// Sends the addresses to the master or, failing that, to any reachable member. The master cannot connect to
/// a node whose address has changed, so this node may not know who is master.
async fn tell(member: &Member, moved: &Moved) -> Result<(), String> {
    let body = serde_json::to_vec(moved).map_err(|error| error.to_string())?;
    let leader = member.node.raft_view().leader;
    let state = member.state();
    let others = state.members().map(|(id, _)| id).filter(|id| Some(*id) != leader && *id != member.id());
    let mut why = "no other node is known".to_owned();
    for node in leader.into_iter().chain(others) {
        match member.node.call(node, MOVED, body.clone()).await {
            Ok(_) => {
                tracing::info!(node, address = moved.address, "reported this node's address");
                return Ok(());
            }
            Err(error) => why = error.to_string(),
        }
    }
    Err(why)
}

/// Handles an address change of `peer`, which is authenticated by its key. The peer retries until its
/// addresses appear in the state.
pub(super) fn moved(
    agent: &Arc<Agent>,
    member: &Arc<Member>,
    peer: NodeId,
    body: &[u8],
) -> Result<Vec<u8>, String> {
    let moved: Moved =
        serde_json::from_slice(body).map_err(|error| format!("cannot parse the request: {error}"))?;
    if moved.version != VERSION || !moved.is_sound() {
        return Err("invalid addresses or unsupported request version".to_owned());
    }
    // Validate here instead of when the entry is applied, because all versions must apply entries
    // identically.
    member.state().not_virtual(&moved.all()).map_err(|error| error.to_string())?;
    // Allow only one change at a time, because a proposal blocks while there is no quorum.
    let Ok(place) = Arc::clone(&member.moving).try_acquire_owned() else {
        return Err("another node's address change is in progress".to_owned());
    };
    let member = Arc::clone(member);
    agent.tasks.spawn(async move {
        let address = moved.address.clone();
        match member.node.propose(moved.command(peer)).await {
            Ok(done) => tracing::info!(node = peer, address, ?done, "updated a node's address"),
            Err(error) => tracing::warn!(node = peer, address, %error, "failed to update a node's address"),
        }
        drop(place);
    });
    Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    fn has(list: &[(&str, u8)]) -> Vec<OnCard> {
        list.iter().map(|(card, last)| ((*card).to_owned(), ip(*last))).collect()
    }

    fn begun() -> Follow {
        Follow::begin(ip(1), None, &[], false).unwrap()
    }

    #[test]
    fn what_the_cluster_knows_goes_first_and_is_waited_for() {
        let first = |known, list: &[(&str, u8)], early| {
            Follow::begin(ip(2), known, &has(list), early).map(|follow| follow.first)
        };
        let both = [("a", 1), ("b", 2)];
        assert_eq!(first(Some(ip(1)), &both, true), Some(ip(1)));
        assert_eq!(first(Some(ip(1)), &both[1..], true), None, "the interface may still be coming up");
        assert_eq!(first(Some(ip(1)), &both[1..], false), Some(ip(2)));
        assert_eq!(first(None, &both[1..], false), Some(ip(2)));
    }

    #[test]
    fn a_machine_has_moved_when_its_card_has_another_address_that_stays() {
        let mut follow = begun();
        type Look<'a> = (&'a [(&'a str, u8)], Option<u8>);
        let looks: [Look<'_>; 15] = [
            (&[("a", 1), ("b", 9)], Some(1)),
            // The cable is unplugged. The address of another interface must not be used.
            (&[("b", 9)], None),
            (&[("b", 9)], None),
            (&[("b", 9)], None),
            (&[("b", 9)], None),
            (&[("a", 1), ("b", 9)], Some(1)),
            (&[("a", 2), ("b", 9)], None),
            (&[("a", 2), ("b", 9)], None),
            (&[], None),
            (&[("a", 2)], None),
            (&[("a", 3)], None),
            (&[("a", 2)], None),
            (&[("a", 2)], None),
            (&[("a", 2)], Some(2)),
            // The startup address takes precedence as soon as it is back.
            (&[("a", 2), ("a", 1)], Some(1)),
        ];
        let mut now = ip(1);
        for (number, (list, is)) in looks.into_iter().enumerate() {
            let seen = follow.look(now, &has(list));
            assert_eq!(seen, is.map(ip), "poll {number}");
            now = seen.unwrap_or(now);
        }
        // The machine never had the address: a single interface is used, but two are ambiguous.
        for (list, is) in [(&[("a", 2)][..], Some(ip(2))), (&[("a", 2), ("b", 3)], None)] {
            let mut follow = begun();
            let last = (0..5).map(|_| follow.look(ip(1), &has(list))).last();
            assert_eq!(last, Some(is), "{list:?}");
        }
    }

    #[test]
    fn where_nobody_can_be_reached_no_node_is() {
        for (address, sound) in [
            ("10.0.0.1:7946", true),
            ("north.example.org:7946", true),
            ("[fd00::1]:7946", true),
            ("", false),
            ("10.0.0.1", false),
            ("10.0.0.1:0", false),
            ("0.0.0.0:7946", false),
            ("[::]:7946", false),
            (":7946", false),
        ] {
            let moved = Moved { version: VERSION, address: address.into(), ..Moved::default() };
            assert_eq!(moved.is_sound(), sound, "{address}");
        }
    }

    #[test]
    fn what_stands_elsewhere_stays_there() {
        let moved = Moved {
            version: VERSION,
            address: "10.0.0.1:7946".into(),
            spool_address: "10.0.0.1:7947".into(),
            console_address: "north.example.org:443".into(),
            gate_address: String::new(),
        };
        let moved = moved.at(ip(2));
        let all = [&moved.address, &moved.spool_address, &moved.console_address, &moved.gate_address];
        assert_eq!(all, ["10.0.0.2:7946", "10.0.0.2:7947", "north.example.org:443", ""]);
    }
}
