//! Measures console pages with 100,000 modules. The pages are requested back to back while the checks run.

use crate::load::connector;
use crate::memory;
use crate::process::Process;
use crate::report::{Report, percentile};
use crate::tentacle::wait_for_listener;
use anyhow::{Context, Result, ensure};
use elpis_test_devices::free_address;
use http_body_util::BodyExt;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, COOKIE, HOST, SET_COOKIE};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Number of concurrent clients, chosen to exceed the number of CPUs.
const CLIENTS: usize = 4;
const PAGES: [&str; 5] = ["/", "/agents", "/agents/7", "/modules/20", "/events"];

/// A console process with a signed-in administrator.
pub(crate) struct Console {
    pub(crate) address: SocketAddr,
    pub(crate) cookie: String,
    pub(crate) password: String,
    pub(crate) process: Process,
    _dir: tempfile::TempDir,
}

impl Console {
    pub(crate) async fn start(program: &Path, node_socket: &Path) -> Result<Console> {
        let (dir, address) = (tempfile::tempdir()?, free_address());
        let (password, listen) = (dir.path().join("password"), address.to_string());
        let mut arguments: Vec<&OsStr> = ["console", "--listen", &listen, "--socket"].map(OsStr::new).into();
        arguments.extend([node_socket.as_os_str(), "--data".as_ref(), dir.path().as_os_str()]);
        arguments.extend(["--admin-password".as_ref(), password.as_os_str()]);
        let process = Process::start(program, &arguments)?;
        wait_for_listener(address).await?;
        // The console creates the first user after it has connected to the database.
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let password = std::fs::read_to_string(&password).unwrap_or_default().trim().to_owned();
            match sign_in(address, "admin", &password).await {
                Ok(cookie) => return Ok(Console { address, cookie, password, process, _dir: dir }),
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => tokio::time::sleep(Duration::from_secs(2)).await,
            }
        }
    }
}

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let fixture = memory::create_fixture(program).await?;
    let console = Console::start(program, &fixture.node.socket).await?;
    let _servers = memory::run_all_modules(&fixture, program).await?;
    let (address, cookie) = (console.address, &console.cookie);
    for page in PAGES {
        let started = Instant::now();
        let deadline = started + Duration::from_secs(seconds) / 2;
        let clients: JoinSet<_> =
            (0..CLIENTS).map(|_| request_repeatedly(address, cookie.clone(), page, deadline)).collect();
        let latencies_ms = clients.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat();
        let per_s = latencies_ms.len() as f64 / started.elapsed().as_secs_f64();
        report.rates.push((page, per_s));
        let result = format!("{per_s:.0} per second, p95 {:.0} ms", percentile(&latencies_ms, 95.0));
        report.add_row(
            format!("page {page}, {CLIENTS} clients sending requests back to back"),
            "reported",
            result,
            true,
        );
    }
    Ok(())
}

pub(crate) async fn connect(address: SocketAddr) -> Result<SendRequest<String>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let stream = connector()?.connect("localhost".try_into()?, stream).await?;
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Signs in and returns the session cookie.
pub(crate) async fn sign_in(address: SocketAddr, name: &str, password: &str) -> Result<String> {
    let request = Request::post("/sign-in")
        .header(HOST, address.to_string())
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(format!("name={name}&password={password}"))?;
    let response = connect(address).await?.send_request(request).await?;
    let cookie = response
        .headers()
        .get(SET_COOKIE)
        .with_context(|| format!("sign-in failed: {}", response.status()))?;
    Ok(cookie.to_str()?.split(';').next().unwrap_or_default().to_owned())
}

/// Requests `page` repeatedly until `deadline`. Returns the latency of each request in milliseconds.
async fn request_repeatedly(
    address: SocketAddr,
    cookie: String,
    page: &str,
    deadline: Instant,
) -> Result<Vec<f64>> {
    let (mut sender, mut latencies_ms) = (connect(address).await?, Vec::new());
    while Instant::now() < deadline {
        let started = Instant::now();
        let request = Request::get(page).header(HOST, address.to_string()).header(COOKIE, &cookie);
        sender.ready().await?;
        let response = sender.send_request(request.body(String::new())?).await?;
        ensure!(response.status() == StatusCode::OK, "{page}: {}", response.status());
        response.into_body().collect().await?;
        latencies_ms.push(started.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(latencies_ms)
}
