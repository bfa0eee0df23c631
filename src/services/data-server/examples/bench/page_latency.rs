//! Measures the server time of list and detail pages with 100,000 modules and 5,000 problems, one request at a time.

use crate::fake::FakeNodeDaemon;
use crate::pages::{Console, connect};
use crate::report::{Report, percentile};
use crate::setup::shared_database;
use anyhow::{Context, Result, anyhow, ensure};
use http_body_util::BodyExt;
use hyper::client::conn::http1::SendRequest;
use hyper::header::{COOKIE, HOST};
use hyper::{Request, StatusCode};
use std::net::SocketAddr;
use std::path::Path;

pub(crate) const TARGET: &str = "p95 ≤ 100 ms";
const TARGET_MS: f64 = 100.0;
const REQUESTS: usize = 60;
const PAGES: [&str; 13] = [
    "/",
    "/agents",
    "/agents?q=web-7",
    "/agents/id:107",
    "/agents/id:107/graphs",
    "/modules",
    "/modules?sort=name",
    "/modules?state=critical",
    "/modules/1020",
    "/events",
    "/search?q=web-2+disk",
    "/settings/rule",
    "/downtimes/new?module=Disk*",
];

/// Creates 5,000 agents with 20 modules each, of which one is critical.
pub(crate) const FIXTURE: &str = "SET @now=UNIX_TIMESTAMP();
    INSERT INTO tagent (id_agent, name, alias, address, id_group, last_contact, `interval`, shard)
    SELECT seq+100, CONCAT('web-', seq, '.site.example'), CONCAT('web-', seq), '10.0.0.1', 2, @now, 3600, seq%4096 FROM seq_1_to_5000;
    INSERT INTO tagent_count (id_agent, normal_count, critical_count) SELECT seq+100, 19, 1 FROM seq_1_to_5000;
    INSERT INTO tagent_module (id_agent_module, id_agent, position, id_type_module, id_module, name, unit, min_critical)
    SELECT seq+1000, 101+seq DIV 20, seq%20, 1, 1, CONCAT('Disk ', seq%20, ' used'), '%', 85 FROM seq_0_to_99999;
    INSERT INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, utimestamp, sample_utimestamp, last_try,
    current_interval, last_status_change) SELECT seq+1000, 101+seq DIV 20, IF(seq%20=0, '97', '12'), seq%20=0, seq%20=0,
    @now, @now, @now, 3600, @now-seq FROM seq_0_to_99999;
    ANALYZE TABLE tagent, tagent_module, tmodule_state, tagent_count";

/// Gives every module a status history. The 1,000 modules of the group Databases fail twice a day for two months.
pub(crate) const STATUS_HISTORY: &str = "SET @now=UNIX_TIMESTAMP();
    UPDATE tagent SET id_group=8 WHERE id_agent BETWEEN 101 AND 150;
    INSERT INTO tstatus_change SELECT seq+1000, @now-70*86400, 0 FROM seq_0_to_99999;
    INSERT INTO tstatus_change SELECT m.seq+1000, @now-(c.seq DIV 2+1)*43200-m.seq*7+(c.seq%2)*300, 1-c.seq%2
    FROM seq_0_to_999 m JOIN seq_0_to_239 c;
    ANALYZE TABLE tstatus_change";

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let db = shared_database(program).await?;
    db.store().await.map_err(|error| anyhow!(error))?;
    db.execute(FIXTURE).await.map_err(|error| anyhow!(error))?;
    db.execute(STATUS_HISTORY).await.map_err(|error| anyhow!(error))?;
    let node = FakeNodeDaemon::serve(db.endpoint());
    let console = Console::start(program, &node.socket).await?;
    let mut sender = connect(console.address).await?;
    for page in PAGES {
        let (result, is_met) = measure(&mut sender, &console, &console.cookie, page).await?;
        report.add_row(format!("server time of {page}"), TARGET, result, is_met);
    }
    Ok(())
}

/// Requests a page repeatedly with a session's cookie. Returns its server time, and whether that meets the target.
pub(crate) async fn measure(
    sender: &mut SendRequest<String>,
    console: &Console,
    cookie: &str,
    page: &str,
) -> Result<(String, bool)> {
    let mut times_ms = Vec::new();
    for _ in 0..REQUESTS {
        times_ms.push(request_page(sender, console.address, cookie, page).await?);
    }
    let (p50, p95) = (percentile(&times_ms, 50.0), percentile(&times_ms, 95.0));
    Ok((format!("p50 {p50:.0} ms, p95 {p95:.0} ms"), p95 <= TARGET_MS))
}

/// Requests a page once, and returns its server time in milliseconds.
pub(crate) async fn request_page(
    sender: &mut SendRequest<String>,
    address: SocketAddr,
    cookie: &str,
    page: &str,
) -> Result<f64> {
    let request = Request::get(page).header(HOST, address.to_string()).header(COOKIE, cookie);
    sender.ready().await?;
    let response = sender.send_request(request.body(String::new())?).await?;
    ensure!(response.status() == StatusCode::OK, "{page}: {}", response.status());
    let timing = response.headers().get("server-timing").context("no Server-Timing header")?;
    let time_ms = timing.to_str()?.trim_start_matches("app;dur=").parse()?;
    let body = response.into_body().collect().await?.to_bytes();
    // A widget that fails is fast, and leaves the status at 200.
    ensure!(!String::from_utf8_lossy(&body).contains("widget-message"), "{page}: a widget has no data");
    Ok(time_ms)
}
