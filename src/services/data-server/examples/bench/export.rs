//! Measures how much a target that gets every sample slows down the data server.

use crate::data::Bench;
use crate::fake::{ME, query_number};
use crate::process::Process;
use crate::progress::wait_for_count;
use crate::report::Report;
use crate::reports::{AGENTS, MODULES};
use crate::setup::Setup;
use anyhow::{Result, anyhow};
use bytes::Bytes;
use elpis_node_api::Job;
use elpis_store::{DeleteExportTarget, SaveExportTarget, Writer};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

/// Number of rounds, each with all cases.
const ROUNDS: u32 = 5;
/// Each case's label, and the value of the target's setting `paused` if there is a target.
const CASES: [(&str, Option<&str>); 3] =
    [("no target", None), ("queueing", Some("yes")), ("queueing and sending", Some("no"))];

async fn discard(request: Request<Incoming>) -> hyper::Result<Response<Empty<Bytes>>> {
    request.into_body().collect().await.map(|_| Response::default())
}

/// Accepts every request. A real Prometheus would compete with the data server for the cores.
async fn discard_requests(listener: TcpListener) {
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(Builder::new().serve_connection(TokioIo::new(stream), service_fn(discard)));
    }
}

pub(crate) async fn run(setup: Setup<'_>, files: u32, report: &mut Report) -> Result<()> {
    let db = setup.database().await?;
    let (endpoint, store) = (db.endpoint(), db.store().await.map_err(|e| anyhow!(e))?);
    let operator = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = format!("http://{}", listener.local_addr()?);
    let _target = AbortOnDropHandle::new(tokio::spawn(discard_requests(listener)));
    let mut bench = Bench::open(setup, db, endpoint)?;
    bench.prepare().await?;
    bench.node.change(|map, _| map.jobs = [("events".to_owned(), Job { node: ME, epoch: 1 })].into());
    let _worker = Process::start(
        setup.program,
        &["worker".as_ref(), "--socket".as_ref(), bench.node.socket.as_os_str()],
    )?;

    let mut rates = [0.0; CASES.len()];
    for _ in 0..ROUNDS {
        for ((label, paused), rate) in CASES.into_iter().zip(&mut rates) {
            let save = async |paused: &str, is_new| {
                let values =
                    [("address".to_owned(), address.clone()), ("paused".to_owned(), paused.to_owned())];
                store.run_command(&operator, &SaveExportTarget::new("all", values.into(), is_new), 0).await
            };
            if let Some(paused) = paused {
                save(paused, true).await?;
            }
            // Rounds can differ by a third, so use the mean.
            *rate += bench.drain(files, MODULES, label).await? / f64::from(ROUNDS);
            if paused.is_some() {
                // This proves that every sample is exported, and keeps the backlog out of the next measurement.
                save("no", false).await?;
                let sent = async || query_number(&bench.db, "SELECT sent FROM texport_state").await;
                wait_for_count(sent, i64::from(files * AGENTS * MODULES)).await?;
                store.run_command(&operator, &DeleteExportTarget("all".into()), 0).await?;
            }
        }
    }
    let [without, queueing, sending] = rates;
    report.rates.extend([
        ("values/s, no export", without),
        ("values/s, export queued", queueing),
        ("values/s, export sent", sending),
    ]);
    for (label, with) in [("queued only", queueing), ("also sent by a worker on the same cores", sending)] {
        report.add_row(
            format!("data server with every sample exported ({label}) vs. no export"),
            "85 % of the rate without export",
            format!("{with:.0} of {without:.0} values/s: {:.0} %", 100.0 * with / without),
            with >= 0.85 * without,
        );
    }
    Ok(())
}
