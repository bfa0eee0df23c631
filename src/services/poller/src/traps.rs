//! Forwards what arrives on the trap port. It has its own buffer, so that a storm neither displaces nor delays results.

use crate::buffer::{Buffer, Position, Record};
use crate::clock::Clock;
use crate::directory::{Directory, TRAPS};
use crate::{Config, PollerError};
use elpis_monitor::trap::{DatagramReply, ForwardedDatagram};
use elpis_source_api::encode;
use elpis_source_api::poller::{FromPoller, Losses, MAX_DATAGRAMS};
use elpis_trap_server::Forwarder;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Datagrams of this size are buffered at this interval at most: about a thousand traps per second.
const TAKE_BYTES: usize = 32 << 10;
const TAKE_INTERVAL: Duration = Duration::from_millis(100);
/// Records are combined into a message until it has this many bytes.
const BATCH_BYTES: usize = 64 << 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The buffer has this share of the results' limit.
const BUFFER_SHARE: u64 = 4;

pub(crate) struct Traps {
    forwarder: Option<(SocketAddr, Forwarder)>,
    pub(crate) buffer: Buffer<ForwardedDatagram>,
    /// The end of the message to which the cluster has yet to respond, and the number of its records' lost datagrams.
    in_flight: Option<(Position, u64)>,
    next_take: Instant,
    next_send: Instant,
}

impl Traps {
    pub(crate) fn open(config: &Config, directory: &Directory) -> Result<Traps, PollerError> {
        let bind = |address| {
            Forwarder::bind(address)
                .map(|one| (address, one))
                .map_err(|why| PollerError::Listen(address, why))
        };
        let (path, now) = (directory.path(TRAPS), Instant::now());
        Ok(Traps {
            forwarder: config.trap_listen.map(bind).transpose()?,
            buffer: Buffer::open(&path, config.buffer_bytes / BUFFER_SHARE, Losses::default())
                .map_err(PollerError::file(&path))?,
            in_flight: None,
            next_take: now,
            next_send: now,
        })
    }

    /// Waits until [`Traps::take`] is due. This method is cancel safe.
    pub(crate) async fn arrival(&self) {
        let Some((_, forwarder)) = &self.forwarder else { return std::future::pending().await };
        sleep_until(self.next_take).await;
        forwarder.arrival().await;
    }

    /// Buffers datagrams that have arrived.
    pub(crate) fn take(&mut self, era: u32, now_ms: i64, directory: &Directory) -> Result<(), PollerError> {
        let Some((address, forwarder)) = &mut self.forwarder else { return Ok(()) };
        let (items, lost) =
            forwarder.take(TAKE_BYTES, now_ms).map_err(|why| PollerError::Listen(*address, why))?;
        self.next_take = Instant::now() + TAKE_INTERVAL;
        self.buffer.losses.overflow += lost;
        let record = Record { era, written_at: now_ms.div_euclid(1000), items };
        if !record.items.is_empty() {
            let stored = encode(&record)
                .map_err(io::Error::other)
                .and_then(|content| self.buffer.append(&content, record.items.len()));
            stored.map_err(PollerError::file(&directory.path(TRAPS)))?;
        }
        Ok(())
    }

    /// Returns the number of traps that were lost since the last call. A damaged file counts as one.
    pub(crate) fn take_losses(&mut self) -> u64 {
        let Losses { overflow, wrong_time, damaged_files, .. } = std::mem::take(&mut self.buffer.losses);
        overflow + wrong_time + damaged_files
    }

    /// Returns the next message, if one is due.
    pub(crate) fn next_message(&mut self, clock: &Clock) -> io::Result<Option<FromPoller>> {
        if self.in_flight.is_some() || Instant::now() < self.next_send || self.buffer.bytes() == 0 {
            return Ok(None);
        }
        let (mut end, mut datagrams, mut bytes, mut mistimed) = (self.buffer.start(), Vec::new(), 0, 0);
        while bytes < BATCH_BYTES
            && let Some((record, next)) = self.buffer.read(end)?
            && datagrams.len() + record.items.len() <= MAX_DATAGRAMS
        {
            (end, bytes) = (next, bytes + record.items.iter().map(|one| one.data.len()).sum::<usize>());
            match clock.correction_s(record.era) {
                None => mistimed += record.items.len() as u64,
                Some(correction_s) => datagrams.extend(record.items.into_iter().map(|one| {
                    ForwardedDatagram { received_ms: one.received_ms + correction_s * 1000, ..one }
                })),
            }
        }
        self.in_flight = Some((end, mistimed));
        Ok(Some(FromPoller::Datagrams(datagrams)))
    }

    /// Handles the response to the last message; `None` = it must be sent again.
    pub(crate) fn finish(&mut self, replies: Option<Vec<DatagramReply>>) -> io::Result<()> {
        let Some(((end, mistimed), replies)) = self.in_flight.take().zip(replies) else {
            self.next_send = Instant::now() + RETRY_INTERVAL;
            return Ok(());
        };
        if let Some((_, forwarder)) = &self.forwarder {
            replies.iter().for_each(|reply| forwarder.reply(reply));
        }
        self.buffer.losses.wrong_time += mistimed;
        self.buffer.release(end)
    }

    /// Forgets the message of a connection that has ended.
    pub(crate) fn restart(&mut self) {
        self.in_flight = None;
    }
}
