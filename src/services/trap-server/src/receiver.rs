//! The thread that reads datagrams and queues the accepted traps. It never waits for the worker or the disk.

use crate::Config;
use crate::decoder::Notification;
use crate::queue::FairQueue;
use crate::screen::{Screen, Verdict};
use crate::socket::{Datagram, MAX_DATAGRAM_BYTES, TrapSocket};
use crate::state::{Acknowledgement, PendingTrap, SharedState};
use crate::variable;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const BIND_RETRY_INTERVAL: Duration = Duration::from_millis(500);
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
/// Estimated memory of a queued trap without its OID and variables.
const TRAP_OVERHEAD_BYTES: usize = 400;
/// Size of the waiting datagrams that are processed between two reads of the socket.
const CATCH_UP_BYTES: usize = 256 << 10;

pub(crate) struct Receiver {
    listen: SocketAddr,
    socket: Option<Arc<TrapSocket>>,
    state: Arc<SharedState>,
    screen: Screen,
    has_settings: bool,
    /// Datagrams that arrived before the first settings, with their receive times. They stay in memory, because they
    /// contain communities.
    unchecked: FairQueue<(Datagram, i64)>,
    kernel_drops: u32,
}

impl Receiver {
    /// Creates the receiver and tries to bind its socket, so that the first report shows whether that works.
    pub(crate) fn new(config: &Config, state: Arc<SharedState>) -> io::Result<Receiver> {
        let mut receiver = Receiver {
            listen: config.listen,
            socket: None,
            state,
            screen: Screen::new().map_err(io::Error::other)?,
            has_settings: false,
            unchecked: FairQueue::new(config.queue_bytes / 2),
            kernel_drops: 0,
        };
        receiver.bind();
        Ok(receiver)
    }

    pub(crate) fn run(mut self, stop: &CancellationToken) -> io::Result<()> {
        let (mut buffer, mut last_sweep) = (vec![0; MAX_DATAGRAM_BYTES], Instant::now());
        while !stop.is_cancelled() {
            let Some(socket) = self.socket.clone() else {
                std::thread::sleep(BIND_RETRY_INTERVAL);
                self.bind();
                continue;
            };
            let datagram = socket.receive(&mut buffer)?;
            self.apply_settings();
            if let Some(datagram) = datagram {
                self.accept(&socket, datagram);
            }
            if self.has_settings {
                for (datagram, received_ms) in self.unchecked.pop_batch(CATCH_UP_BYTES) {
                    self.process(&socket, &datagram, received_ms);
                }
            }
            if last_sweep.elapsed() >= SWEEP_INTERVAL {
                last_sweep = Instant::now();
                let storms = self.screen.storms.sweep(self.state.now_ms());
                self.state.counters().add_storms(storms);
            }
        }
        if !self.unchecked.is_empty() {
            let count = self.unchecked.pop_batch(usize::MAX).len();
            tracing::warn!(count, "discarding datagrams that arrived before the worker sent the settings");
        }
        Ok(())
    }

    fn bind(&mut self) {
        let error = match TrapSocket::bind(self.listen) {
            Ok(socket) => {
                tracing::info!(address = %self.listen, "listening for traps");
                self.socket = Some(Arc::new(socket));
                String::new()
            }
            Err(error) => format!(
                "cannot listen on UDP address {}: {error}; stop any other trap receiver, such as snmptrapd",
                self.listen
            ),
        };
        let previous = std::mem::replace(&mut self.state.counters().statistics.error, error.clone());
        if !error.is_empty() && error != previous {
            tracing::error!("{error}");
        }
    }

    fn apply_settings(&mut self) {
        let Some(policy) = self.state.new_policy().take() else { return };
        self.screen.configure(policy);
        self.has_settings = true;
    }

    fn accept(&mut self, socket: &Arc<TrapSocket>, datagram: Datagram) {
        let mut lost = u64::from(datagram.kernel_drops.wrapping_sub(self.kernel_drops));
        self.kernel_drops = datagram.kernel_drops;
        let now_ms = self.state.now_ms();
        if self.has_settings && self.unchecked.is_empty() {
            self.process(socket, &datagram, now_ms);
        } else {
            let (source, bytes) = (datagram.route.source(), datagram.data.len() + TRAP_OVERHEAD_BYTES);
            lost += self.unchecked.push(source, (datagram, now_ms), bytes);
        }
        if lost > 0 {
            self.state.counters().statistics.lost += lost;
        }
    }

    fn process(&mut self, socket: &Arc<TrapSocket>, datagram: &Datagram, received_ms: i64) {
        let route = datagram.route;
        let received = (&datagram.data, route.source(), received_ms);
        let (Notification { trap, response }, source) =
            match self.screen.examine(received, || self.state.counters()) {
                Verdict::Accepted(notification, source) => (*notification, source),
                Verdict::Dropped(None) => return,
                Verdict::Dropped(Some(report)) => return socket.reply(&route, &report),
            };
        let texts = trap.variables.iter().map(variable::size);
        let bytes = TRAP_OVERHEAD_BYTES + trap.oid.len() + texts.sum::<usize>();
        let bytes = bytes + response.as_ref().map_or(0, |data| data.len());
        let acknowledgement = response.map(|data| Acknowledgement { socket: socket.clone(), route, data });
        let lost = self.state.queue().push(source, PendingTrap { trap, acknowledgement }, bytes);
        self.state.arrival.notify_one();
        self.state.counters().statistics.lost += lost;
    }
}
