//! Measures web checks: the rate of stored results beside the Prometheus blackbox exporter, and the punctuality
//! of checks while others hang.

use crate::network::{Fixture, HTTP, TARGETS, address};
use crate::process::Process;
use crate::report::Report;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use elpis_test_devices::free_address;
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use std::collections::HashMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const EXPORTER: &str = "target/tools/blackbox/usr/bin/prometheus-blackbox-exporter";
/// Number of concurrent requests to the exporter.
const EXPORTER_CLIENTS: u32 = 64;
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
const PUNCTUALITY_INTERVAL: Duration = Duration::from_secs(5);
const PUNCTUALITY_CHECKS_PER_TARGET: u32 = 40;
/// Number of checks that hang. Each has its own target.
const HANGING_CHECKS: u32 = 100;

/// The requests that the web servers received, by path.
#[derive(Debug, Default)]
pub(crate) struct RequestLog {
    /// `None` while requests are not recorded.
    arrivals: Mutex<Option<HashMap<String, Vec<Instant>>>>,
}

/// Returns the URL of a check.
pub(crate) fn url(target: u32, number: u32, port: u16) -> String {
    format!("http://{}:{port}/{target}/{number}", address(target))
}

/// Starts a web server on each target address, and returns their port. If `has_hanging_checks` is set, the first
/// check of some targets gets no response.
pub(crate) async fn serve(
    tasks: &mut JoinSet<()>,
    log: &Arc<RequestLog>,
    has_hanging_checks: bool,
) -> Result<u16> {
    let mut port = 0;
    for target in 0..TARGETS {
        let (listener, log) = (TcpListener::bind((address(target), port)).await?, Arc::clone(log));
        port = listener.local_addr()?.port();
        let hangs = has_hanging_checks && target < HANGING_CHECKS;
        tasks.spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.expect("accepting a connection");
                tokio::spawn(respond(stream, Arc::clone(&log), hangs));
            }
        });
    }
    Ok(port)
}

async fn respond(
    mut stream: TcpStream,
    log: Arc<RequestLog>,
    first_check_hangs: bool,
) -> std::io::Result<()> {
    let mut buffer = [0; 1024];
    let size = stream.read(&mut buffer).await?;
    let request = String::from_utf8_lossy(&buffer[..size]);
    let path = request.split(' ').nth(1).unwrap_or_default();
    if first_check_hangs && path.ends_with("/0") {
        // Returns when the client closes the connection.
        return stream.read(&mut [0]).await.map(drop);
    }
    if let Some(arrivals) = log.arrivals.lock().unwrap().as_mut() {
        arrivals.entry(path.to_owned()).or_default().push(Instant::now());
    }
    stream.write_all(RESPONSE).await
}

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let mut fixture = Fixture::new(program, HTTP, 1).await?;
    let baseline = measure_exporter(fixture.port, seconds).await?;
    let (rate, _) = fixture.find_max_rate(program, seconds).await?;
    drop(fixture);
    report.rates.push((HTTP.name, rate));
    report.add_row(
        "web checks stored, new connection each, against the blackbox exporter's probes",
        "2 times",
        format!("{rate:.0} against {baseline:.0} per second ({:.2} times)", rate / baseline),
        rate >= 2.0 * baseline,
    );
    measure_punctuality(program, seconds, report).await
}

/// Measures how far the time between two runs of a check exceeds its interval, as the web servers see it.
async fn measure_punctuality(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let workload = HTTP.with_hanging_checks(PUNCTUALITY_CHECKS_PER_TARGET);
    let fixture = Fixture::new(program, workload, u32::try_from(PUNCTUALITY_INTERVAL.as_secs())?).await?;
    let _servers = fixture.start(program, &[])?;
    fixture.wait_for_first_results().await?;
    *fixture.request_log.arrivals.lock().unwrap() = Some(HashMap::new());
    sleep(Duration::from_secs(seconds).max(3 * PUNCTUALITY_INTERVAL)).await;
    let arrivals = fixture.request_log.arrivals.lock().unwrap().take().unwrap_or_default();
    let expected = (PUNCTUALITY_CHECKS_PER_TARGET * TARGETS - HANGING_CHECKS) as usize;
    let repeated = arrivals.values().filter(|times| times.len() > 1).count();
    let gaps = arrivals.values().flat_map(|times| times.windows(2).map(|pair| pair[1] - pair[0]));
    let delay = gaps.max().context("no check ran twice")?.saturating_sub(PUNCTUALITY_INTERVAL);
    report.add_row(
        format!("{expected} web checks every {PUNCTUALITY_INTERVAL:?} beside {HANGING_CHECKS} that hang"),
        "all run, at most 1 s late",
        format!("{repeated} ran repeatedly, at most {:.2} s late", delay.as_secs_f64()),
        repeated == expected && delay <= Duration::from_secs(1),
    );
    Ok(())
}

/// Returns the number of successful probes per second that the exporter makes. It stores nothing.
async fn measure_exporter(target_port: u16, seconds: u64) -> Result<f64> {
    ensure!(Path::new(EXPORTER).exists(), "{EXPORTER} is missing; run scripts/setup bench");
    let directory = tempfile::tempdir()?;
    let config = directory.path().join("blackbox.yml");
    std::fs::write(&config, "modules: {web: {prober: http, http: {preferred_ip_protocol: ip4}}}\n")?;
    let listen = free_address();
    let mut command = Command::new(EXPORTER);
    command.arg("--config.file").arg(&config).arg(format!("--web.listen-address={listen}"));
    command.arg("--log.level=error").stdin(Stdio::null());
    let _exporter = Process::spawn(command)?;
    let started = Instant::now();
    while TcpStream::connect(listen).await.is_err() {
        ensure!(started.elapsed() < Duration::from_secs(10), "the exporter did not start");
        sleep(Duration::from_millis(50)).await;
    }
    let (mut clients, end) = (JoinSet::new(), Instant::now() + Duration::from_secs(seconds));
    for client in 0..EXPORTER_CLIENTS {
        clients.spawn(async move {
            let (mut exporter, connection) =
                handshake(TokioIo::new(TcpStream::connect(listen).await?)).await?;
            tokio::spawn(connection);
            let mut count = 0;
            while Instant::now() < end {
                probe(&mut exporter, &url((client + count * EXPORTER_CLIENTS) % TARGETS, 0, target_port))
                    .await?;
                count += 1;
            }
            anyhow::Ok(count)
        });
    }
    let counts = timeout(Duration::from_secs(seconds + 30), clients.join_all()).await;
    let probes = counts.context("the exporter stopped responding")?.into_iter().sum::<Result<u32>>()?;
    Ok(f64::from(probes) / seconds as f64)
}

/// Asks the exporter for one probe on a persistent connection.
async fn probe(exporter: &mut SendRequest<Empty<Bytes>>, target: &str) -> Result<()> {
    let request = Request::get(format!("/probe?module=web&target={target}")).header(HOST, "exporter");
    exporter.ready().await?;
    let response = exporter.send_request(request.body(Empty::new())?).await?;
    let metrics = response.into_body().collect().await?.to_bytes();
    let metrics = String::from_utf8_lossy(&metrics);
    ensure!(metrics.contains("\nprobe_success 1"), "the exporter's probe of {target} failed: {metrics}");
    Ok(())
}
