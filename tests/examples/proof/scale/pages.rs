//! Response times of the main pages and of graphs, one request at a time.

use super::seed::{FIRST_AGENT, FIRST_MODULE, MODULES_PER_AGENT};
use crate::dev::DevCluster;
use crate::report::{Report, percentile};
use crate::{trust, web};
use anyhow::{Context, Result, ensure};
use http_body_util::BodyExt;
use hyper::header::{COOKIE, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use std::time::{Instant, UNIX_EPOCH};
use tokio::net::TcpStream;

const TARGET_MS: f64 = 300.0;
const REQUESTS: u32 = 40;
/// The pages that are also measured for a user who is limited to groups.
const LISTS: &[&str] = &[
    "/",
    "/?q=disk",
    "/agents",
    "/agents?q=web-7",
    "/agents?sort=name",
    "/modules",
    "/modules?sort=name",
    "/modules?state=critical",
    "/modules?name=disk",
    "/modules?kind=checks",
    "/search?q=web-2+disk",
];
/// Each request has another `{agent}` and `{module}`. The modules have 8,640 samples in 30 days.
const OTHER_PAGES: &[&str] = &[
    "/agents/id:{agent}",
    "/agents/id:{agent}/graphs",
    "/events",
    "/events?severity=critical",
    "/modules/{module}",
    "/api/v1/modules/{module}/data?from={month_ago}",
];

pub(super) async fn measure(dev: &DevCluster, modules: u32, report: &mut Report) -> Result<()> {
    measure_as(dev, "admin", &[LISTS, OTHER_PAGES].concat(), modules, report).await?;
    measure_as(dev, "limited", LISTS, modules, report).await
}

async fn measure_as(
    dev: &DevCluster,
    user: &str,
    pages: &[&str],
    modules: u32,
    report: &mut Report,
) -> Result<()> {
    let env = dev.env()?;
    let address = env.get("ELPIS_CONSOLE_1").context("`elpis dev env` reports no console")?;
    let certificate = dev.dir().join("n1/console.crt");
    let password = std::fs::read_to_string(dev.dir().join("admin.password"))?;
    let cookie =
        format!("__Host-elpis={}", web::sign_in_as(address, &certificate, user, password.trim()).await);
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let stream = trust::connector(&certificate).connect("localhost".try_into()?, stream).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let month_ago = UNIX_EPOCH.elapsed()?.as_secs() - 30 * 86_400;
    for (page, first) in pages.iter().zip((0..).step_by(REQUESTS as usize)) {
        let mut times_ms = Vec::new();
        for number in first..first + REQUESTS {
            let index = number * 1_000 % modules;
            let path = page
                .replace("{agent}", &(FIRST_AGENT + index / MODULES_PER_AGENT).to_string())
                .replace("{module}", &(FIRST_MODULE + index).to_string())
                .replace("{month_ago}", &month_ago.to_string());
            let request = Request::get(&path).header(HOST, "localhost").header(COOKIE, &cookie);
            sender.ready().await?;
            let started = Instant::now();
            let response = sender.send_request(request.body(String::new())?).await?;
            ensure!(response.status() == StatusCode::OK, "{path}: {}", response.status());
            response.into_body().collect().await?;
            times_ms.push(started.elapsed().as_secs_f64() * 1e3);
        }
        let [p50, p95, max] = [50.0, 95.0, 100.0].map(|percent| percentile(&times_ms, percent));
        report.add_row(
            format!("{modules} modules, {user}: {page}"),
            &format!("p95 {TARGET_MS} ms"),
            format!("p50 {p50:.0}, p95 {p95:.0}, max {max:.0} ms"),
            p95 <= TARGET_MS,
        );
    }
    Ok(())
}
