//! A site's network on loopback: a target for checks, the proxy that is its link to the cluster, and its pollers.

use crate::support::dev::{DevCluster, program};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Accepts connections until the test ends, and returns the port.
fn serve(handle: impl Fn(TcpStream) + Send + Sync + 'static) -> u16 {
    let (listener, handle) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(handle));
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let handle = handle.clone();
            std::thread::spawn(move || handle(stream));
        }
    });
    port
}

/// A service that responds `OK`, or `NO` while it is broken.
pub(super) struct Target {
    port: u16,
    is_broken: Arc<AtomicBool>,
    responses: Arc<AtomicUsize>,
}

impl Target {
    pub(super) fn start() -> Target {
        let (is_broken, responses) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (broken, count) = (is_broken.clone(), responses.clone());
        let port = serve(move |mut stream| {
            if stream.write_all(if broken.load(SeqCst) { b"NO\n" } else { b"OK\n" }).is_ok() {
                count.fetch_add(1, SeqCst);
            }
        });
        Target { port, is_broken, responses }
    }

    pub(super) fn check(&self) -> String {
        format!("tcp 127.0.0.1:{} expect OK", self.port)
    }

    /// Starts an exporter whose only value is 0 while the service is broken, and returns its check.
    pub(super) fn exporter(&self) -> String {
        let is_broken = self.is_broken.clone();
        let port = serve(move |mut stream| {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let value = u8::from(!is_broken.load(SeqCst));
            drop(write!(
                stream,
                "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 8\r\n\r\ndepth {value}\n"
            ));
        });
        format!("metrics 127.0.0.1:{port} select depth")
    }

    /// Breaks or repairs the service, and waits until it has sent this many responses since.
    pub(super) fn serve(&self, dev: &DevCluster, is_ok: bool, count: usize) {
        self.is_broken.store(!is_ok, SeqCst);
        let before = self.responses.load(SeqCst);
        // No test has fewer than two responses a second.
        let timeout = super::TIMEOUT + Duration::from_secs(count as u64 / 2);
        dev.wait_until("the target is checked", timeout, || self.responses.load(SeqCst) >= before + count);
    }
}

/// An HTTP proxy. Its open tunnels, or `None` while the link is cut.
pub(super) struct Link {
    port: u16,
    tunnels: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Link {
    pub(super) fn start() -> Link {
        Link::with_delay(Duration::ZERO)
    }

    /// Starts a link with a delay in each direction. Every hundredth segment takes as long as if it had been lost.
    pub(super) fn with_delay(delay: Duration) -> Link {
        let tunnels = Arc::new(Mutex::new(Some(Vec::new())));
        let open = tunnels.clone();
        let port = serve(move |client| drop(tunnel(client, &open, delay)));
        Link { port, tunnels }
    }

    pub(super) fn cut(&self) {
        for stream in self.tunnels.lock().unwrap().take().into_iter().flatten() {
            drop(stream.shutdown(Shutdown::Both));
        }
    }

    pub(super) fn restore(&self) {
        *self.tunnels.lock().unwrap() = Some(Vec::new());
    }
}

/// Copies a stream until it ends. See [`Link::with_delay`].
fn forward(mut from: &TcpStream, mut to: &TcpStream, delay: Duration) {
    let (sender, segments) = std::sync::mpsc::sync_channel::<(Instant, Vec<u8>)>(1024);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for (due, segment) in segments {
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                if to.write_all(&segment).is_err() {
                    break;
                }
            }
            drop(to.shutdown(Shutdown::Both));
        });
        let (mut buffer, mut count) = ([0; 1460], 0);
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            count += 1;
            let due = Instant::now() + if count % 100 == 0 { delay * 5 } else { delay };
            if sender.send((due, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
        drop(sender);
    });
}

fn tunnel(
    mut client: TcpStream,
    tunnels: &Mutex<Option<Vec<TcpStream>>>,
    delay: Duration,
) -> std::io::Result<()> {
    let head: Vec<String> =
        BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let address = head.first().and_then(|line| line.strip_prefix("CONNECT ")?.split(' ').next());
    let Some(address) = address.filter(|address| address.starts_with("127.")) else { return Ok(()) };
    match tunnels.lock().unwrap().as_mut() {
        Some(open) => open.push(client.try_clone()?),
        None => return Ok(()),
    }
    let server = TcpStream::connect(address)?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    std::thread::scope(|scope| {
        scope.spawn(|| forward(&client, &server, delay));
        forward(&server, &client, delay);
    });
    Ok(())
}

/// A poller's process, which is killed when this is dropped.
pub(super) struct Poller {
    pub(super) data: PathBuf,
    command: Command,
    pub(super) process: Child,
}

impl Poller {
    pub(super) fn start(dev: &DevCluster, link: &Link, token: &str, name: &str) -> Poller {
        Poller::spawn(dev, Poller::command(dev, link), token, name)
    }

    pub(super) fn command(dev: &DevCluster, link: &Link) -> Command {
        let mut command = Command::new(program());
        command.args(["poller", "--server", &dev.address("CONSOLE", "n1")]);
        command.env_clear().env("HTTPS_PROXY", format!("http://127.0.0.1:{}", link.port));
        command
    }

    /// Completes and runs a command that ends with `poller --server ADDRESS` or further options.
    pub(super) fn spawn(dev: &DevCluster, mut command: Command, token: &str, name: &str) -> Poller {
        let (data, token_file) = (dev.dir().join(name), dev.dir().join(format!("{name}.token")));
        std::fs::write(&token_file, format!("{token}\r\n")).unwrap();
        command.args(["--name", name, "--enroll-token-file"]).arg(token_file).arg("--data").arg(&data);
        Poller { data, process: command.spawn().unwrap(), command }
    }

    pub(super) fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    pub(super) fn restart(&mut self) {
        self.kill();
        self.process = self.command.spawn().unwrap();
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.kill();
    }
}
