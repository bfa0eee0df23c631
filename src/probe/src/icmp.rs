//! ICMP echo checks. Each address family has one socket and one reader task, which routes each reply to the
//! check that is waiting for it.

mod codec;

use crate::{Ask, Failure, Found};
use codec::Echo;
use socket2::{Domain, Protocol, Socket, Type};
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::UdpSocket,
    sync::{OnceCell, mpsc},
    time::{Instant, timeout_at},
};

/// One ICMP check.
#[derive(Debug)]
pub(crate) struct Job<'a> {
    /// The addresses of one target. A reply from any of them counts.
    pub(crate) addresses: &'a [IpAddr],
    pub(crate) timeout: Duration,
    pub(crate) packets: u32,
}

/// Interval between two echo requests, so that one burst of packet loss does not drop them all.
const APART: Duration = Duration::from_secs(1);

impl Job<'_> {
    fn silence(&self) -> String {
        let seconds = self.timeout.as_secs_f32();
        let addresses: Vec<String> = self.addresses.iter().map(IpAddr::to_string).collect();
        format!("no reply from {} to {} echo requests within {seconds} s", addresses.join(", "), self.packets)
    }
}

/// Sends pings over one socket per address family. Each socket is opened on first use.
#[derive(Default)]
pub(crate) struct Engine {
    four: OnceCell<Arc<Family>>,
    six: OnceCell<Arc<Family>>,
}

/// Identifies an echo request by address, ID and sequence number. The ID is 0 for ping sockets, where the
/// kernel assigns it.
type Key = (IpAddr, u16, u16);
/// Outstanding requests: the token, the send time, and the channel for the round-trip time, which the reader
/// task measures.
type Waiting = HashMap<Key, (u64, Instant, mpsc::Sender<Duration>)>;

struct Family {
    socket: UdpSocket,
    v6: bool,
    /// Whether this is a raw socket. A raw socket receives IP headers and the replies to all processes, and
    /// the kernel does not overwrite the echo ID.
    raw: bool,
    next: AtomicU32,
    base: u16,
    waiting: Mutex<Waiting>,
}

impl Engine {
    /// Returns 1 as soon as a reply arrives, or 0 if all packets are lost.
    pub(crate) async fn reachable(&self, job: &Job<'_>, ask: &Ask) -> Result<Found, Failure> {
        let mut flight = self.flight(job).await?;
        for left in (0..job.packets).rev() {
            flight.send(ask).await?;
            let wait = if left == 0 { job.timeout } else { job.timeout.min(APART) };
            if flight.answer(Instant::now() + wait).await.is_some() {
                return Ok("1".to_owned().into());
            }
        }
        Ok(Found::down(job.silence()))
    }

    /// Returns the mean round-trip time of the answered requests, in milliseconds.
    pub(crate) async fn round_trip(&self, job: &Job<'_>, ask: &Ask) -> Result<String, Failure> {
        let mut flight = self.flight(job).await?;
        let deadline = Instant::now() + job.timeout;
        for _ in 0..job.packets {
            flight.send(ask).await?;
        }
        let (mut sum, mut count) = (Duration::ZERO, 0_u32);
        while count < job.packets {
            let Some(trip) = flight.answer(deadline).await else { break };
            sum += trip;
            count += 1;
        }
        if count == 0 {
            return Err(Failure::failed(job.silence()));
        }
        Ok(format!("{:.3}", sum.as_secs_f64() * 1000.0 / f64::from(count)))
    }

    /// Prepares a ping of all target addresses for which this node can open a socket.
    async fn flight(&self, job: &Job<'_>) -> Result<Flight, Failure> {
        let (mut towards, mut why) = (Vec::new(), Failure::failed("the target has no address"));
        for address in job.addresses {
            match self.family(*address).await {
                Ok(family) => towards.push((family, *address)),
                Err(failure) => why = failure,
            }
        }
        if towards.is_empty() {
            return Err(why);
        }
        let (give, take) = mpsc::channel((job.packets as usize).max(1) * towards.len());
        Ok(Flight { towards, keys: Vec::new(), give, take })
    }

    async fn family(&self, address: IpAddr) -> Result<Arc<Family>, Failure> {
        let (cell, v6) = if address.is_ipv4() { (&self.four, false) } else { (&self.six, true) };
        let opened = cell.get_or_try_init(|| async { Family::open(v6) }).await;
        opened.cloned().map_err(|error| {
            Failure::failed(match error.kind() {
                io::ErrorKind::PermissionDenied => format!(
                    "ICMP checks need the CAP_NET_RAW capability or ping sockets, and this process has \
                     neither ({error}); run `setcap cap_net_raw+ep` on the elpis executable, or `sysctl \
                     -w net.ipv4.ping_group_range=\"0 2147483647\"`"
                ),
                _ => format!("cannot open an ICMP socket on this node: {error}"),
            })
        })
    }
}

impl Family {
    fn open(v6: bool) -> io::Result<Arc<Family>> {
        let (domain, protocol) =
            if v6 { (Domain::IPV6, Protocol::ICMPV6) } else { (Domain::IPV4, Protocol::ICMPV4) };
        let (socket, raw) = match Socket::new(domain, Type::RAW, Some(protocol)) {
            Ok(socket) => (socket, true),
            Err(_) => (Socket::new(domain, Type::DGRAM, Some(protocol))?, false),
        };
        socket.set_nonblocking(true)?;
        // Thousands of replies can arrive at once. Getting smaller buffers than requested is not an error.
        let _ = socket.set_recv_buffer_size(4 << 20);
        let _ = socket.set_send_buffer_size(4 << 20);
        let socket = UdpSocket::from_std(socket.into())?;
        #[allow(clippy::cast_possible_truncation)] // truncation is fine, any 16 bits work as an ID
        let base = std::process::id() as u16;
        let family =
            Arc::new(Family { socket, v6, raw, next: AtomicU32::new(0), base, waiting: Mutex::default() });
        tokio::spawn(read(Arc::downgrade(&family)));
        Ok(family)
    }

    fn waiting(&self) -> std::sync::MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Receives replies and routes them to the waiting checks. Runs until the socket is dropped.
async fn read(family: Weak<Family>) {
    let mut packet = [0_u8; 2048];
    loop {
        let Some(family) = family.upgrade() else { return };
        // Wake up periodically to check whether the socket is still in use.
        let soon = Instant::now() + Duration::from_secs(1);
        let Ok(received) = timeout_at(soon, family.socket.recv_from(&mut packet)).await else { continue };
        let (length, from) = match received {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!(%error, "failed to receive an ICMP packet");
                // Errors on a ping socket concern individual targets. Pause so that a persistent error does
                // not cause a busy loop.
                tokio::time::sleep(Duration::from_millis(1)).await;
                continue;
            }
        };
        let now = Instant::now();
        let Some(echo) = codec::reply(&packet[..length], family.v6, family.raw) else { continue };
        let key = (from.ip(), if family.raw { echo.id } else { 0 }, echo.sequence);
        let mut waiting = family.waiting();
        if waiting.get(&key).is_some_and(|(token, ..)| *token == echo.token)
            && let Some((_, sent, to)) = waiting.remove(&key)
        {
            // The channel has capacity for every packet sent, so it is never full.
            let _ = to.try_send(now.saturating_duration_since(sent));
        }
    }
}

/// The outstanding echo requests of one check. They are unregistered on drop.
struct Flight {
    towards: Vec<(Arc<Family>, IpAddr)>,
    keys: Vec<(Arc<Family>, Key)>,
    give: mpsc::Sender<Duration>,
    take: mpsc::Receiver<Duration>,
}

impl Flight {
    /// Sends one request to each address. A packet that cannot be sent counts as unanswered.
    async fn send(&mut self, ask: &Ask) -> Result<(), Failure> {
        for (family, address) in &self.towards {
            let number = family.next.fetch_add(1, Ordering::Relaxed);
            #[allow(clippy::cast_possible_truncation)] // split into the lower and upper 16 bits
            let (sequence, turn) = (number as u16, (number >> 16) as u16);
            let id = family.base.wrapping_add(turn);
            let token = u64::from(number) << 16 | u64::from(family.base);
            let key = (*address, if family.raw { id } else { 0 }, sequence);
            let packet = codec::request(Echo { id, sequence, token }, family.v6);
            ask.may_send()?;
            family.waiting().insert(key, (token, Instant::now(), self.give.clone()));
            self.keys.push((family.clone(), key));
            if let Err(error) = family.socket.send_to(&packet, SocketAddr::new(*address, 0)).await {
                tracing::debug!(%address, %error, "failed to send an echo request");
            }
        }
        Ok(())
    }

    async fn answer(&mut self, deadline: Instant) -> Option<Duration> {
        timeout_at(deadline, self.take.recv()).await.ok().flatten()
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        for (family, key) in &self.keys {
            family.waiting().remove(key);
        }
    }
}
