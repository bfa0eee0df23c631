//! Measures an SLA report, its PDF file and a dashboard, in a system with 100,000 modules.

use crate::fake::FakeNodeDaemon;
use crate::page_latency::{FIXTURE, STATUS_HISTORY, request_page};
use crate::pages::{Console, connect};
use crate::report::{Report, percentile};
use crate::seed::{DAY_S, Seeder};
use crate::setup::shared_database;
use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use std::path::Path;

const REQUESTS: usize = 5;
const MAX_PDF_MIB: f64 = 200.0;
const SLA_QUERY: &str = "group=Databases&period=30d&target=99.9&days=mon-fri&hours=8-18";

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let db = shared_database(program).await?;
    let dashboard = format!(
        "INSERT INTO tdashboard (id_dashboard, name, id_group, `period`, last_widget, widgets) \
         VALUES (1, 'Benchmark', 2, 86400, 20, '{}')",
        widgets()
    );
    for sql in [FIXTURE, STATUS_HISTORY, &dashboard] {
        db.execute(sql).await.map_err(|error| anyhow!(error))?;
    }
    // These are the modules of the group Databases.
    let (modules, now) = (Vec::from_iter(1000..2000), jiff::Timestamp::now().as_second());
    Seeder::new(program, &db).await?.add(&modules, now - DAY_S..now, 2).await?;
    let node = FakeNodeDaemon::serve(db.endpoint());
    let console = Console::start(program, &node.socket).await?;
    let mut sender = connect(console.address).await?;
    for (name, page, target_ms) in [
        ("SLA report of 1,000 modules for 30 days", format!("/availability?{SLA_QUERY}"), 2000.0),
        ("the same as PDF", format!("/availability/download/pdf?{SLA_QUERY}"), 5000.0),
        ("dashboard of 20 widgets for 24 hours", "/dashboards/1".to_owned(), 1000.0),
    ] {
        let mut times_ms = Vec::new();
        for _ in 0..REQUESTS {
            times_ms.push(request_page(&mut sender, console.address, &console.cookie, &page).await?);
        }
        let (median, slowest) = (percentile(&times_ms, 50.0), percentile(&times_ms, 100.0));
        let result = format!("median {median:.0} ms, slowest {slowest:.0} ms");
        report.add_row(name.to_owned(), &format!("≤ {target_ms} ms"), result, slowest <= target_ms);
    }
    let peak_mib = console.process.mib("VmHWM");
    let (name, result) = ("peak memory of the console".to_owned(), format!("{peak_mib:.0} MiB"));
    report.add_row(name, "≤ 200 MiB", result, peak_mib <= MAX_PDF_MIB);
    Ok(())
}

/// Returns 20 widgets in their stored format: 14 of single agents, and 6 of a group or the whole system.
fn widgets() -> Value {
    let one_module = |number: u32| json!({ "agent": format!("web-{number}"), "module": "Disk 1 used" });
    let graphs = (1..=8).map(|number| (json!({ "type": "graph" }), one_module(number)));
    let values = (9..=11).map(|number| (json!({ "type": "value" }), one_module(number)));
    let gauges =
        (12..=14).map(|number| (json!({ "type": "gauge", "min": 0, "max": 100 }), one_module(number)));
    let summaries = [
        (json!({ "type": "status_summary" }), json!({})),
        (json!({ "type": "status_grid", "tiles": "groups" }), json!({})),
        (json!({ "type": "status_grid", "tiles": "agents" }), json!({ "group_id": 8 })),
        (json!({ "type": "problems", "limit": 10 }), json!({})),
        (json!({ "type": "top", "limit": 10, "rank": "highest" }), json!({ "module": "Disk 0 used" })),
        (json!({ "type": "sla", "target": 99.9 }), json!({ "group_id": 8 })),
    ];
    let all = graphs.chain(values).chain(gauges).chain(summaries).zip(1..);
    all.map(|((options, source), id)| json!({ "id": id, "width": 6, "height": 4, "options": options, "source": source }))
        .collect()
}
