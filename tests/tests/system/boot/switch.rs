//! The guests' shared network: an in-process Ethernet switch on datagram sockets. No traffic reaches the
//! host's network.

use crate::boot::guest::Place;
use std::collections::{HashMap, HashSet};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Maximum frame size, in bytes.
const FRAME: usize = 70_000;
const PATIENCE: Duration = Duration::from_millis(50);

pub(crate) struct Wire {
    folder: tempfile::TempDir,
    stop: Arc<AtomicBool>,
    /// Sockets of the guests that are disconnected.
    pulled: Arc<Mutex<HashSet<PathBuf>>>,
    switch: Option<std::thread::JoinHandle<()>>,
}

impl Wire {
    pub(crate) fn new() -> Wire {
        let folder = tempfile::Builder::new().prefix("elpis-wire").tempdir().unwrap();
        let socket = UnixDatagram::bind(folder.path().join("switch")).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let pulled = Arc::new(Mutex::new(HashSet::new()));
        let (stopped, without) = (stop.clone(), pulled.clone());
        let switch = std::thread::spawn(move || forward(&socket, &stopped, &without));
        Wire { folder, stop, pulled, switch: Some(switch) }
    }

    pub(crate) fn place(&self, number: u8) -> Place {
        let path = |name: &str| self.folder.path().join(name);
        Place { switch: path("switch"), own: path(&format!("guest-{number}")), number }
    }

    /// Disconnects or reconnects a guest. Its network interface does not notice.
    pub(crate) fn pull(&self, number: u8, out: bool) {
        let own = self.place(number).own;
        let mut pulled = self.pulled.lock().unwrap();
        let _changed = if out { pulled.insert(own) } else { pulled.remove(&own) };
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(switch) = self.switch.take() {
            let _ = switch.join();
        }
    }
}

/// Forwards frames and learns MAC addresses. Frames for unknown addresses go to all other guests.
fn forward(socket: &UnixDatagram, stop: &AtomicBool, pulled: &Mutex<HashSet<PathBuf>>) {
    // A socket's queue holds ten frames. Wait for slow receivers, but only once for one that reads nothing (a
    // guest without a driver).
    let (patient, hasty) = (UnixDatagram::unbound().unwrap(), UnixDatagram::unbound().unwrap());
    patient.set_write_timeout(Some(PATIENCE)).unwrap();
    hasty.set_nonblocking(true).unwrap();
    let mut late: HashSet<PathBuf> = HashSet::new();
    let mut known: HashMap<[u8; 6], PathBuf> = HashMap::new();
    let mut frame = vec![0; FRAME];
    while !stop.load(Ordering::Relaxed) {
        let Ok((length, from)) = socket.recv_from(&mut frame) else { continue };
        let Some(from) = from.as_pathname().map(PathBuf::from) else { continue };
        if length < 14 {
            continue;
        }
        let address = |at: usize| <[u8; 6]>::try_from(&frame[at..at + 6]).unwrap();
        let (to, source) = (address(0), address(6));
        known.insert(source, from.clone());
        let one = known.get(&to).cloned();
        let all = || known.values().filter(|path| **path != from).cloned().collect();
        let pulled = pulled.lock().unwrap().clone();
        let mut receivers: Vec<PathBuf> = one.map_or_else(all, |path| vec![path]);
        receivers.retain(|to| !pulled.contains(to) && !pulled.contains(&from));
        for receiver in receivers {
            // Frames that are not accepted are dropped, as on a real network.
            let way = if late.contains(&receiver) { &hasty } else { &patient };
            match way.send_to(&frame[..length], &receiver) {
                Ok(_) => late.remove(&receiver),
                Err(_) => late.insert(receiver),
            };
        }
    }
}
