//! Traps in remote sites. A poller's [`Forwarder`] only collects datagrams, and the cluster's [`SiteReceiver`] decodes them.

use crate::counters::Counters;
use crate::decoder::{Notification, Policy};
use crate::protocol::Report;
use crate::queue::FairQueue;
use crate::screen::{Screen, Verdict};
use crate::socket::{Datagram, MAX_DATAGRAM_BYTES, Route, TrapSocket};
use aws_lc_rs::digest::{SHA256, digest};
use elpis_monitor::trap::{DatagramReply, ForwardedDatagram, Trap};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Instant;
use tokio::sync::Notify;

const QUEUE_BYTES: usize = 16 << 20;
/// Estimated memory of a queued datagram without its content.
const OVERHEAD_BYTES: usize = 200;
/// Number of the latest datagrams to which a reply can be sent.
const MAX_ROUTES: usize = 10_000;

struct Inbox {
    queue: FairQueue<(Datagram, Instant)>,
    lost: u64,
    error: Option<io::Error>,
}

struct Shared {
    socket: TrapSocket,
    inbox: Mutex<Inbox>,
    arrival: Notify,
}

/// Receives datagrams until it is dropped. When they are taken more slowly than they arrive, the sender of the most loses some.
#[expect(missing_debug_implementations, reason = "the datagrams contain communities")]
pub struct Forwarder {
    shared: Arc<Shared>,
    /// It starts at a random value, so that pollers and restarts never share IDs.
    next_id: u128,
    /// The routes of the IDs just before `next_id`.
    routes: VecDeque<Route>,
}

impl Forwarder {
    /// Listens on a UDP address.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub fn bind(address: SocketAddr) -> io::Result<Forwarder> {
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random)
            .map_err(|_| io::Error::other("the system provides no random numbers"))?;
        let inbox = Mutex::new(Inbox { queue: FairQueue::new(QUEUE_BYTES), lost: 0, error: None });
        let shared = Arc::new(Shared { socket: TrapSocket::bind(address)?, inbox, arrival: Notify::new() });
        let weak = Arc::downgrade(&shared);
        std::thread::Builder::new().name("traps".to_owned()).spawn(move || receive(&weak))?;
        Ok(Forwarder { shared, next_id: u128::from_be_bytes(random), routes: VecDeque::new() })
    }

    /// Waits until [`Forwarder::take`] has something to return. This method is cancel safe.
    pub async fn arrival(&self) {
        self.shared.arrival.notified().await;
    }

    /// Returns datagrams of about `max_bytes` at most, and the number of those that were lost since the last call.
    ///
    /// # Errors
    /// If the socket has failed.
    pub fn take(&mut self, max_bytes: usize, now_ms: i64) -> io::Result<(Vec<ForwardedDatagram>, u64)> {
        let mut inbox = self.shared.inbox.lock();
        inbox.error.take().map_or(Ok(()), Err)?;
        let (batch, lost) = (inbox.queue.pop_batch(max_bytes), std::mem::take(&mut inbox.lost));
        if !inbox.queue.is_empty() {
            self.shared.arrival.notify_one();
        }
        drop(inbox);
        let forward = |(Datagram { data, route, .. }, arrived): (Datagram, Instant)| {
            let id = self.next_id.to_be_bytes();
            self.next_id = self.next_id.wrapping_add(1);
            self.routes.push_back(route);
            let received_ms = now_ms - i64::try_from(arrived.elapsed().as_millis()).unwrap_or(0);
            ForwardedDatagram { id, source: route.source(), received_ms, data: data.into() }
        };
        let datagrams = batch.into_iter().map(forward).collect();
        self.routes.drain(..self.routes.len().saturating_sub(MAX_ROUTES));
        Ok((datagrams, lost))
    }

    /// Sends a reply, unless its datagram is too old. The sender then repeats its request.
    pub fn reply(&self, (id, data): &DatagramReply) {
        let age = usize::try_from(self.next_id.wrapping_sub(u128::from_be_bytes(*id))).ok();
        if let Some(route) = age.and_then(|age| self.routes.get(self.routes.len().checked_sub(age)?)) {
            self.shared.socket.reply(route, data);
        }
    }
}

fn receive(shared: &Weak<Shared>) {
    let (mut buffer, mut kernel_drops) = (vec![0; MAX_DATAGRAM_BYTES], 0);
    while let Some(shared) = shared.upgrade() {
        let Some(received) = shared.socket.receive(&mut buffer).transpose() else { continue };
        let mut inbox = shared.inbox.lock();
        shared.arrival.notify_one();
        let datagram = match received {
            Ok(datagram) => datagram,
            Err(error) => return inbox.error = Some(error),
        };
        let dropped =
            datagram.kernel_drops.wrapping_sub(std::mem::replace(&mut kernel_drops, datagram.kernel_drops));
        let (source, bytes) = (datagram.route.source(), datagram.data.len() + OVERHEAD_BYTES);
        let overflow = inbox.queue.push(source, (datagram, Instant::now()), bytes);
        inbox.lost += u64::from(dropped) + overflow;
    }
}

/// Decodes the datagrams of one poller.
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct SiteReceiver {
    site: String,
    screen: Screen,
    counters: Counters,
    /// How late the last datagram was decoded. Storms are measured in the time at which they happened.
    delay_ms: i64,
    /// The ID of the first datagram that is not stored yet, and how many have been decoded from there on.
    unstored: Option<([u8; 16], usize)>,
    traps: Vec<Trap>,
    replies: Vec<DatagramReply>,
}

impl SiteReceiver {
    /// Returns a receiver that accepts nothing yet.
    ///
    /// # Errors
    /// If the system provides no random numbers.
    pub fn new(site: &str, now_ms: i64) -> io::Result<SiteReceiver> {
        let screen = Screen::new().map_err(io::Error::other)?;
        let (delay_ms, unstored, traps, replies) = Default::default();
        Ok(SiteReceiver {
            site: site.to_owned(),
            screen,
            counters: Counters::new(now_ms),
            delay_ms,
            unstored,
            traps,
            replies,
        })
    }

    /// Replaces the policy.
    pub fn configure(&mut self, policy: Policy) {
        self.screen.configure(policy);
    }

    /// Returns the accepted traps. Datagrams that are repeated before [`SiteReceiver::finish`] count only once.
    pub fn decode(&mut self, datagrams: Vec<ForwardedDatagram>, now_ms: i64) -> Vec<Trap> {
        let latest = datagrams.first().map(|first| (first.id, datagrams.len()));
        let earlier = std::mem::replace(&mut self.unstored, latest).zip(latest);
        let repeated = earlier.filter(|(earlier, latest)| earlier.0 == latest.0 && earlier.1 <= latest.1);
        let SiteReceiver { traps, replies, .. } = self;
        if repeated.is_none() {
            (*traps, *replies) = Default::default();
        }
        for ForwardedDatagram { id, source, received_ms, data } in
            datagrams.into_iter().skip(repeated.map_or(0, |(earlier, _)| earlier.1))
        {
            self.delay_ms = (now_ms - received_ms).max(0);
            let counters = &mut self.counters;
            let reply = match self
                .screen
                .examine((&data.into(), source.to_canonical(), received_ms), move || counters)
            {
                Verdict::Dropped(report) => report,
                Verdict::Accepted(notification, _) => {
                    let Notification { trap, response } = *notification;
                    // The key survives a redelivery, and no other site's trap can have it.
                    let own = if trap.is_inform { trap.key.as_bytes() } else { &id[..] };
                    let key = digest(&SHA256, &[self.site.as_bytes(), b"\0", own].concat());
                    traps.push(Trap { key: hex::encode(&key.as_ref()[..16]), ..trap });
                    response
                }
            };
            replies.extend(reply.map(|data| (id, data.into())));
        }
        traps.clone()
    }

    /// Records that this many of the traps are stored, and the others filtered. Returns the replies that are now due.
    pub fn finish(&mut self, stored: usize) -> Vec<DatagramReply> {
        self.counters.statistics.filtered +=
            std::mem::take(&mut self.traps).len().saturating_sub(stored) as u64;
        self.unstored = None;
        std::mem::take(&mut self.replies)
    }

    /// Returns the statistics, and the storms that are not [confirmed](SiteReceiver::confirm) yet.
    pub fn report(&mut self, now_ms: i64) -> Report {
        self.counters.add_storms(self.screen.storms.sweep(now_ms - self.delay_ms));
        self.counters.report(now_ms)
    }

    /// Records that the latest report is stored.
    pub fn confirm(&mut self, report: &Report, now_ms: i64) {
        self.counters.confirm(report, now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::trap::TrapReceiverSettings;

    /// A version 1 `coldStart` with the community `c`.
    const TRAP: &[u8] = b"\x30\x1c\x02\x01\x00\x04\x01c\xa4\x14\x06\x01\x2b\x40\x04\0\0\0\0\x02\x01\0\x02\x01\0\x43\x01\0\x30\0";
    const NOW_MS: i64 = 1_800_000_000_000;

    #[test]
    fn a_buffered_storm_is_limited_but_a_retry_is_no_storm() {
        let receiver = |site| {
            let mut receiver = SiteReceiver::new(site, NOW_MS).unwrap();
            receiver.configure(Policy::new(
                TrapReceiverSettings { storm_limit: 3, ..Default::default() },
                Vec::new(),
            ));
            receiver
        };
        let datagram = |id: u8| ForwardedDatagram {
            id: [id; 16],
            source: [10, 0, 0, 1].into(),
            received_ms: NOW_MS - 3_600_000,
            data: TRAP.to_vec(),
        };
        let batch = |ids: std::ops::Range<u8>| Vec::from_iter(ids.map(datagram));
        let mut north = receiver("north");
        let first = north.decode(batch(0..2), NOW_MS);
        assert_eq!((first.len(), &north.decode(batch(0..3), NOW_MS)[..2]), (2, &first[..]));
        assert_eq!(north.decode(batch(0..3), NOW_MS).len(), 3);
        north.finish(3);
        north.report(NOW_MS + 3_000);
        assert_eq!(north.decode(batch(3..5), NOW_MS + 3_000), []);
        assert_eq!(
            receiver("north").decode(batch(0..2), NOW_MS),
            first,
            "another node gives them the same keys"
        );
        assert_ne!(receiver("south").decode(batch(0..2), NOW_MS)[0].key, first[0].key);
    }
}
