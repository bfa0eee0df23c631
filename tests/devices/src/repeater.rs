//! A repeater that speaks the protocol of UltraVNC's, which Debian does not package.

use crate::listener::Listener;
use crate::process::poll;
use std::collections::{HashMap, HashSet};
use std::io::{Error, Read, Result, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};

const REQUEST_BYTES: usize = 250;

#[derive(Debug, Default)]
struct State {
    /// The connections that wait for their counterpart, by ID.
    servers: HashMap<String, TcpStream>,
    viewers: HashMap<String, TcpStream>,
    /// The IDs under which a server has connected since the last [`Repeater::wait_for_server`].
    arrivals: HashSet<String>,
    requests: Vec<String>,
}

/// A VNC repeater. In mode I, it connects only to loopback addresses. In mode II, whichever side comes first waits for
/// the other, and a server's connection serves one viewer.
#[derive(Debug)]
pub struct Repeater {
    viewers: Listener,
    servers: Listener,
    state: Arc<Mutex<State>>,
}

impl Repeater {
    /// Starts a repeater.
    pub fn start() -> Repeater {
        let state = Arc::new(Mutex::new(State::default()));
        let listen = |serve: fn(TcpStream, &Mutex<State>) -> Result<()>| {
            let state = state.clone();
            Listener::start(move |stream| {
                let state = state.clone();
                // An error closes the connection, which is the only response that the protocol has.
                std::thread::spawn(move || serve(stream, &state));
            })
        };
        Repeater { viewers: listen(serve_viewer), servers: listen(serve_server), state }
    }

    /// Returns the TCP port for viewers.
    pub fn port(&self) -> u16 {
        self.viewers.port
    }

    /// Returns the TCP port for servers in mode II.
    pub fn server_port(&self) -> u16 {
        self.servers.port
    }

    /// Returns what the viewers have asked for, such as `ID:1234` or `127.0.0.1:5901`.
    pub fn requests(&self) -> Vec<String> {
        self.state.lock().unwrap().requests.clone()
    }

    /// Waits until another server has connected under `id`.
    pub(crate) fn wait_for_server(&self, id: u32) {
        let arrived = poll(|| self.state.lock().unwrap().arrivals.take(&format!("ID:{id}")));
        assert!(arrived.is_some(), "no server has connected to the repeater under the ID {id}");
    }
}

fn read_request(stream: &mut TcpStream) -> Result<String> {
    let mut block = [0; REQUEST_BYTES];
    stream.read_exact(&mut block)?;
    Ok(block.iter().take_while(|byte| **byte != 0).map(|byte| char::from(*byte)).collect())
}

fn serve_viewer(mut viewer: TcpStream, state: &Mutex<State>) -> Result<()> {
    viewer.write_all(b"RFB 000.000\n")?;
    let request = read_request(&mut viewer)?;
    let mut state = state.lock().unwrap();
    state.requests.push(request.clone());
    if request.starts_with("ID:") {
        let Some(server) = state.servers.remove(&request) else {
            state.viewers.insert(request, viewer);
            return Ok(());
        };
        return join(viewer, server);
    }
    drop(state);
    let address = request.replace("localhost:", "127.0.0.1:").parse::<SocketAddr>().map_err(Error::other)?;
    if !address.ip().is_loopback() {
        return Err(Error::other("not a loopback address"));
    }
    let server = TcpStream::connect(address)?;
    server.set_nodelay(true)?;
    join(viewer, server)
}

fn serve_server(mut server: TcpStream, state: &Mutex<State>) -> Result<()> {
    let id = read_request(&mut server)?;
    let mut state = state.lock().unwrap();
    state.arrivals.insert(id.clone());
    match state.viewers.remove(&id).filter(is_open) {
        Some(viewer) => join(viewer, server),
        None => {
            state.servers.insert(id, server);
            Ok(())
        }
    }
}

/// Returns whether a waiting viewer is still connected.
fn is_open(viewer: &TcpStream) -> bool {
    viewer.set_nonblocking(true).unwrap();
    let is_open = viewer.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
    viewer.set_nonblocking(false).unwrap();
    is_open
}

/// Copies in both directions in the background, until either side closes.
fn join(viewer: TcpStream, server: TcpStream) -> Result<()> {
    for (mut from, mut to) in [(viewer.try_clone()?, server.try_clone()?), (server, viewer)] {
        std::thread::spawn(move || std::io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
    }
    Ok(())
}
