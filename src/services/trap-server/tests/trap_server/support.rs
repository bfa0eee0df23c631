//! A trap server on loopback, and a worker that records what it receives.

use crate::snmptrap::net_snmp;
use async_snmp::message::CommunityMessage;
use async_snmp::{NotificationPdu, Value, VarBind, Version, oid};
use elpis_monitor::trap::{ReceiverStatistics, StormNotice, Trap, TrapReceiverSettings};
use elpis_test_devices::free_address;
use elpis_trap_server::Config;
use elpis_trap_server::protocol::{Connection, Request, Response};
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::net::UnixListener;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Worker {
    pub(crate) settings: TrapReceiverSettings,
    pub(crate) withholds_settings: bool,
    pub(crate) is_database_down: bool,
    pub(crate) settings_requests: u32,
    pub(crate) failed_commits: u32,
    /// All committed traps, including repeated ones.
    pub(crate) traps: Vec<Trap>,
    pub(crate) statistics: ReceiverStatistics,
    pub(crate) storms: Vec<StormNotice>,
    pub(crate) reported_losses: u64,
}

impl Worker {
    fn respond(&mut self, request: Request) -> Response {
        match request {
            Request::Settings if self.withholds_settings => Response::Failed("no database".to_owned()),
            Request::Settings => {
                self.settings_requests += 1;
                let (engine_id, now_ms) =
                    (b"\x80\0\0\0\x05cluster".to_vec(), jiff::Timestamp::now().as_millisecond());
                Response::Settings { settings: self.settings.clone(), engine_id, now_ms }
            }
            Request::Store(_) if self.is_database_down => {
                self.failed_commits += 1;
                Response::Failed("no database".to_owned())
            }
            Request::Store(traps) => {
                self.traps.extend(traps);
                Response::Stored { filtered: 0 }
            }
            Request::Report(report) => {
                self.statistics = report.statistics;
                self.storms.extend(report.storms);
                self.reported_losses += report.newly_lost;
                Response::Reported
            }
        }
    }
}

pub(crate) struct World {
    pub(crate) config: Config,
    pub(crate) directory: tempfile::TempDir,
    worker: Arc<Mutex<Worker>>,
    server: Option<(DropGuard, JoinHandle<std::io::Result<()>>)>,
}

impl World {
    /// Starts the worker. The trap server will listen on a free port of `ip`.
    pub(crate) fn new(ip: &str, settings: TrapReceiverSettings) -> World {
        let directory = elpis_test_devices::disk_tempdir();
        let listen = SocketAddr::new(ip.parse().unwrap(), free_address().port());
        let config = Config::new(listen, directory.path().join("intake.sock"), directory.path());
        let worker = Arc::new(Mutex::new(Worker { settings, ..Worker::default() }));
        let (listener, shared) = (UnixListener::bind(&config.worker_socket).unwrap(), worker.clone());
        tokio::spawn(async move {
            loop {
                let (mut connection, worker) =
                    (Connection::new(listener.accept().await.unwrap().0), shared.clone());
                tokio::spawn(async move {
                    while let Ok(Some(request)) = connection.receive().await {
                        let response = worker.lock().unwrap().respond(request);
                        if connection.send(&response).await.is_err() {
                            return;
                        }
                    }
                });
            }
        });
        World { config, directory, worker, server: None }
    }

    pub(crate) async fn started(settings: TrapReceiverSettings) -> World {
        let mut world = World::new("127.0.0.1", settings);
        world.start().await;
        world
    }

    /// Starts the trap server, and waits for its first report.
    pub(crate) async fn start(&mut self) {
        self.worker().statistics = ReceiverStatistics::default();
        let stop = CancellationToken::new();
        let task = tokio::spawn(elpis_trap_server::run(self.config.clone(), stop.clone()));
        self.server = Some((stop.drop_guard(), task));
        self.wait_until("the server has reported", |worker| worker.statistics.started_ms > 0).await;
    }

    pub(crate) async fn stop(&mut self) {
        let (stop, task) = self.server.take().unwrap();
        drop(stop);
        task.await.unwrap().unwrap();
    }

    pub(crate) fn worker(&self) -> MutexGuard<'_, Worker> {
        self.worker.lock().unwrap()
    }

    pub(crate) async fn wait_until(&self, what: &str, condition: impl Fn(&Worker) -> bool) {
        let started = Instant::now();
        while !condition(&self.worker()) {
            assert!(
                started.elapsed() < TIMEOUT,
                "timed out waiting until {what}: {:?}",
                self.worker().statistics
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until the worker has `count` traps, and returns them.
    pub(crate) async fn traps(&self, count: usize) -> Vec<Trap> {
        self.wait_until("the traps are stored", |worker| worker.traps.len() >= count).await;
        let traps = self.worker().traps.clone();
        assert_eq!(traps.len(), count);
        traps
    }

    /// Runs `snmptrap` or `snmpinform` with the server's address between `options` and `content`. Returns its error
    /// output if it fails.
    pub(crate) async fn send(&self, program: &str, options: &str, content: &str) -> Result<(), String> {
        let transport = if self.config.listen.is_ipv6() { "udp6" } else { "udp" };
        let arguments = format!("{options} {transport}:{} {content}", self.config.listen);
        let command = net_snmp(program, &arguments, self.directory.path());
        let output = tokio::process::Command::from(command).output().await.unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// Returns a socket that sends from `source` to the server.
    pub(crate) fn device(&self, source: &str) -> UdpSocket {
        device(source, self.config.listen)
    }
}

pub(crate) fn device(source: &str, server: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind((source, 0)).unwrap();
    socket.connect(server).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

/// Encodes an SNMPv2c trap or inform whose uptime is `number`.
pub(crate) fn datagram(is_inform: bool, number: u32) -> Vec<u8> {
    let build = if is_inform { NotificationPdu::inform } else { NotificationPdu::trap_v2 };
    let variables = vec![VarBind::new(oid!(1, 3, 6, 1, 2, 1, 2, 2, 1, 1, 3), Value::Integer(3))];
    let pdu = build(Version::V2c, 77, number, &oid!(1, 3, 6, 1, 6, 3, 1, 1, 5, 3), variables).unwrap();
    CommunityMessage::v2c("hush-hush", pdu).unwrap().encode().unwrap().to_vec()
}
