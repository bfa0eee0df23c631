//! Sends traps at a fixed rate to a trap server and its worker, and counts how many are stored.

use crate::fake::{FakeNodeDaemon, ME, query_number};
use crate::process::Process;
use crate::report::Report;
use crate::setup::shared_database;
use anyhow::{Result, ensure};
use elpis_test_devices::free_address;
use elpis_trap_server::example::{Example, encode};
use elpis_trap_server::protocol::socket_path;
use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

const TRAPS_PER_S: u32 = 5000;
const SECONDS: u32 = 30;
const DEVICES: u8 = 100;
/// The flooding device sends this many times as many traps as all others together.
const FLOOD_FACTOR: u32 = 4;
const FLOODING_DEVICE: Ipv4Addr = Ipv4Addr::new(127, 0, 2, 1);
/// Time without a newly stored trap after which the rest counts as lost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let sent = i64::from(TRAPS_PER_S * SECONDS);
    for (flood_factor, suffix) in [(0, ""), (FLOOD_FACTOR, ", while one more floods")] {
        let (stored, delay) = measure(program, flood_factor).await?;
        let label = format!("traps, {TRAPS_PER_S} a second for {SECONDS} s from {DEVICES} devices{suffix}");
        let result =
            format!("{} of {sent} lost; stored {:.1} s after the last", sent - stored, delay.as_secs_f64());
        report.add_row(label, "none lost", result, stored == sent);
    }
    Ok(())
}

/// Returns the number of stored traps from the normal devices, and the time from the last one sent until then.
async fn measure(program: &Path, flood_factor: u32) -> Result<(i64, Duration)> {
    let db = shared_database(program).await?;
    let (node, directory) = (FakeNodeDaemon::serve_on(ME, db.endpoint()), tempfile::tempdir()?);
    let _worker =
        Process::start(program, &["worker".as_ref(), "--socket".as_ref(), node.socket.as_os_str()])?;
    let address = free_address();
    let (listen, intake) = (address.to_string(), socket_path(&node.socket));
    let mut arguments: Vec<&OsStr> = ["trap-server", "--listen", &listen, "--data"].map(OsStr::new).into();
    arguments.extend([directory.path().as_os_str(), "--worker-socket".as_ref(), intake.as_os_str()]);
    let _server = Process::start(program, &arguments)?;
    let started = Instant::now();
    while query_number(&db, "SELECT COUNT(*) FROM ttrap_node").await == 0 {
        ensure!(started.elapsed() < IDLE_TIMEOUT, "the trap server did not start");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    tokio::task::spawn_blocking(move || send(address, flood_factor)).await??;
    let (finished, mut stored) = (Instant::now(), 0);
    let mut progressed = finished;
    while stored < i64::from(TRAPS_PER_S * SECONDS) && progressed.elapsed() < IDLE_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let count = query_number(&db, "SELECT COUNT(*) FROM ttrap WHERE source LIKE '127.0.1.%'").await;
        if count > stored {
            (stored, progressed) = (count, Instant::now());
        }
    }
    Ok((stored, progressed - finished))
}

fn send(server: SocketAddr, flood_factor: u32) -> Result<()> {
    let devices = (1..=DEVICES).map(|number| UdpSocket::bind((Ipv4Addr::new(127, 0, 1, number), 0)));
    let (devices, flooding) =
        (devices.collect::<Result<Vec<_>, _>>()?, UdpSocket::bind((FLOODING_DEVICE, 0))?);
    let (trap, started) = (encode(Example::LinkDown(3))?, Instant::now());
    for (number, device) in (0..TRAPS_PER_S * SECONDS).zip(devices.iter().cycle()) {
        std::thread::sleep((Duration::from_secs(1) * number / TRAPS_PER_S).saturating_sub(started.elapsed()));
        device.send_to(&trap, server)?;
        for _ in 0..flood_factor {
            flooding.send_to(&trap, server)?;
        }
    }
    ensure!(started.elapsed().as_secs() <= u64::from(SECONDS), "the sender could not keep the rate");
    Ok(())
}
