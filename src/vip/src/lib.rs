//! The VIP manager. The virtual IPs that the cluster assigns to this node are on one of its interfaces while
//! its lease is valid, and nowhere else.
//!
//! ```text
//! map: assignments ──┐                               ┌─► netlink: add, refresh, remove
//! lease: validity ───┼─► VipManager (pure): actions ─┤
//! ARP: other claims ─┘                               └─► ARP: probe, announce
//! ```
//!
//! The kernel removes an address two seconds after its last refresh, so a VIP manager that is killed or hangs
//! holds no address. A new holder first sends ARP probes until no machine replies, and then announces the
//! address.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod arp;
mod ethernet;
mod manager;
mod netlink;

use elpis_node_api::{Link, LinkError, Role};
use ethernet::Wire;
use manager::{Act, Keeper};
use netlink::Kernel;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Polling intervals: while an address is held or desired, and while idle.
const BUSY: Duration = Duration::from_millis(50);
const CALM: Duration = Duration::from_secs(2);

/// An error that stops the VIP manager.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// The connection to the node daemon failed or was superseded.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// The netlink or ARP socket cannot be opened.
    #[error(
        "cannot open {0}: {1}; the VIP manager (address-keeper) needs the capabilities CAP_NET_ADMIN and \
     CAP_NET_RAW"
    )]
    Open(&'static str, std::io::Error),
}

/// Holds the virtual IPs that the cluster assigns to this node until `stop` is cancelled, and then releases
/// them all.
///
/// # Errors
/// If the process lacks the capabilities to manage addresses, or another process supersedes it.
pub async fn run(socket: &Path, stop: CancellationToken) -> Result<(), AddressError> {
    let Some(link) = stop.run_until_cancelled(Link::connect(socket, Role::AddressKeeper)).await else {
        return Ok(());
    };
    let link = link?;
    let kernel = Kernel::open()?;
    let wire = Wire::open().map_err(|error| AddressError::Open("an ARP socket", error))?;
    let mut keeper = Keeper::default();
    let progress = link.progress();
    progress.expect_bumps(Duration::from_secs(5));
    let (begin, mut maps) = (Instant::now(), link.map());
    let me = link.welcome().node;
    tracing::info!("VIP manager is ready");
    let superseded = loop {
        progress.bump();
        let map = maps.borrow_and_update().clone();
        let leased = link.gate().session_if_valid().is_some();
        let wanted: BTreeSet<Ipv4Addr> = match leased {
            true => map.addresses(me).filter_map(|text| text.parse().ok()).collect(),
            false => BTreeSet::new(),
        };
        let now_ms = i64::try_from(begin.elapsed().as_millis()).unwrap_or(i64::MAX);
        // Discard claims that arrived before probing began: they are not replies.
        let heard = match (keeper.rests(), wanted.is_empty()) {
            (true, true) => Vec::new(),
            (true, false) => {
                wire.heard();
                Vec::new()
            }
            (false, _) => wire.heard(),
        };
        let acts = keeper.step(now_ms, &wanted, &heard);
        carry_out(acts, &mut keeper, &kernel, &wire, &link).await;
        progress.set_unfit(keeper.trouble());
        let pause = if keeper.rests() { CALM } else { BUSY };
        tokio::select! {
            () = stop.cancelled() => break false,
            () = link.superseded() => break true,
            _ = maps.changed() => {}
            () = sleep(pause) => {}
        }
    };
    let acts = keeper.step(i64::MAX, &BTreeSet::new(), &[]);
    carry_out(acts, &mut keeper, &kernel, &wire, &link).await;
    match superseded {
        true => {
            Err(LinkError::Superseded("another process registered as this node's VIP manager".into()).into())
        }
        false => Ok(()),
    }
}

/// Executes the actions. The manager retries a failed probe or assignment, and each error is reported once.
async fn carry_out(acts: Vec<Act>, keeper: &mut Keeper, kernel: &Kernel, wire: &Wire, link: &Link) {
    for act in acts {
        let done = match &act {
            Act::Ask(address) => wire.ask(*address),
            Act::Announce(address) => wire.announce(*address),
            Act::Hold(address) => kernel.hold(*address).await,
            Act::LetGo(address) => kernel.let_go(*address).await,
            Act::Say(text) => {
                tracing::warn!("{text}");
                if let Err(error) = link.report_event("address", text).await {
                    tracing::debug!(%error, "cannot report the event to the node daemon");
                }
                Ok(())
            }
        };
        match (done, &act) {
            (Ok(()), Act::Hold(address)) => keeper.held(*address),
            (Err(error), Act::Ask(address) | Act::Hold(address)) => {
                if let Some(text) = keeper.failed(*address, &error.to_string()) {
                    tracing::warn!("{text}");
                    let _ = link.report_event("address", &text).await;
                }
            }
            (Err(error), _) => tracing::debug!(%error, ?act, "the action failed"),
            (Ok(()), _) => {}
        }
    }
}
