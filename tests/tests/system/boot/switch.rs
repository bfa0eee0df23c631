//! The guests' shared network: an in-process Ethernet switch on datagram sockets. No traffic reaches the
//! host's network.

use crate::boot::guest::SwitchPort;
use std::collections::{HashMap, HashSet};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Maximum frame size, in bytes.
const MAX_FRAME_SIZE: usize = 70_000;
const SEND_TIMEOUT: Duration = Duration::from_millis(50);

pub(crate) struct Switch {
    folder: tempfile::TempDir,
    stop: Arc<AtomicBool>,
    /// Sockets of the guests that are disconnected.
    disconnected: Arc<Mutex<HashSet<PathBuf>>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Switch {
    pub(crate) fn new() -> Switch {
        let folder = tempfile::Builder::new().prefix("elpis-wire").tempdir().unwrap();
        let socket = UnixDatagram::bind(folder.path().join("switch")).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let disconnected = Arc::new(Mutex::new(HashSet::new()));
        let (stopped, shared_disconnected) = (stop.clone(), disconnected.clone());
        let thread = std::thread::spawn(move || forward(&socket, &stopped, &shared_disconnected));
        Switch { folder, stop, disconnected, thread: Some(thread) }
    }

    pub(crate) fn port(&self, number: u8) -> SwitchPort {
        let path = |name: &str| self.folder.path().join(name);
        SwitchPort { switch: path("switch"), guest_socket: path(&format!("guest-{number}")), number }
    }

    /// Disconnects or reconnects a guest. Its network interface does not notice.
    pub(crate) fn set_disconnected(&self, number: u8, disconnect: bool) {
        let socket = self.port(number).guest_socket;
        let mut disconnected = self.disconnected.lock().unwrap();
        let _changed = if disconnect { disconnected.insert(socket) } else { disconnected.remove(&socket) };
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Forwards frames and learns MAC addresses. Frames for unknown addresses go to all other guests.
fn forward(socket: &UnixDatagram, stop: &AtomicBool, disconnected: &Mutex<HashSet<PathBuf>>) {
    // A socket's queue holds ten frames. Wait for slow receivers, but only once for one that reads nothing (a
    // guest without a driver).
    let (blocking, nonblocking) = (UnixDatagram::unbound().unwrap(), UnixDatagram::unbound().unwrap());
    blocking.set_write_timeout(Some(SEND_TIMEOUT)).unwrap();
    nonblocking.set_nonblocking(true).unwrap();
    let mut stalled: HashSet<PathBuf> = HashSet::new();
    let mut mac_table: HashMap<[u8; 6], PathBuf> = HashMap::new();
    let mut frame = vec![0; MAX_FRAME_SIZE];
    while !stop.load(Ordering::Relaxed) {
        let Ok((length, from)) = socket.recv_from(&mut frame) else { continue };
        let Some(from) = from.as_pathname().map(PathBuf::from) else { continue };
        if length < 14 {
            continue;
        }
        let address = |at: usize| <[u8; 6]>::try_from(&frame[at..at + 6]).unwrap();
        let (to, source) = (address(0), address(6));
        mac_table.insert(source, from.clone());
        let destination = mac_table.get(&to).cloned();
        let all = || mac_table.values().filter(|path| **path != from).cloned().collect();
        let disconnected = disconnected.lock().unwrap().clone();
        let mut receivers: Vec<PathBuf> = destination.map_or_else(all, |path| vec![path]);
        receivers.retain(|to| !disconnected.contains(to) && !disconnected.contains(&from));
        for receiver in receivers {
            // Frames that are not accepted are dropped, as on a real network.
            let sender = if stalled.contains(&receiver) { &nonblocking } else { &blocking };
            match sender.send_to(&frame[..length], &receiver) {
                Ok(_) => stalled.remove(&receiver),
                Err(_) => stalled.insert(receiver),
            };
        }
    }
}
