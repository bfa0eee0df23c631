//! Tests that an agent that buffered its reports for six hours ends up with the same time series and states
//! as one that was never disconnected.

use crate::fake_node::query_number;
use crate::ingest::Fixture;
use std::collections::BTreeMap;

const INTERVAL_S: i64 = 300;
/// Number of reports: one hour before the outage, and six hours during it.
const REPORT_COUNT: i64 = 84;
const OUTAGE_START: i64 = 12;

/// Returns an agent's k-th report.
fn report_xml(agent: &str, begin: i64, k: i64) -> String {
    let at = begin + k * INTERVAL_S;
    let load = [10, 10, 10, 95, 95, 20, 10][usize::try_from(k / 3 % 7).unwrap()];
    let counter = (0..=k).map(|n| 3000 + n % 5 / 3 * 900).sum::<i64>();
    let word = if k % 20 < 14 { "all well" } else { "ERROR: no answer" };
    let module = |name: &str, kind: &str, value: &str| {
        format!(
            "<module><name>{name}</name><type>{kind}</type><data>{value}</data><min_critical>90</min_critical>\
                 <str_critical>^ERROR</str_critical></module>"
        )
    };
    format!(
        "<agent_data agent_name='{agent}' interval='{INTERVAL_S}' timestamp='{at}'>{}{}{}{}{}</agent_data>",
        module("load", "generic_data", &load.to_string()),
        module("wave", "generic_data", &(k * 37 % 11).to_string()),
        module("bytes", "generic_data_inc", &counter.to_string()),
        module("log", "generic_data_string", word),
        module("up", "generic_proc", if k % 30 == 7 { "0" } else { "1" }),
    )
}

fn deliver(fixture: &mut Fixture, agent: &str, begin: i64, k: i64, arrival_s: i64) {
    fixture.now_ms = fixture.now_ms.max((begin + arrival_s) * 1000);
    fixture.accept(&format!("{agent}.{k}.data"), report_xml(agent, begin, k).as_bytes());
}

/// Returns the value that a graph shows at each interval: the last value up to that time.
async fn series(fixture: &Fixture, agent: &str, begin: i64) -> BTreeMap<String, Vec<String>> {
    let mut stored: BTreeMap<String, Vec<(i64, String)>> = BTreeMap::new();
    for (table, value) in [("tagent_data", "ROUND(d.data, 6)"), ("tagent_data_string", "d.data")] {
        let sql = format!(
            "SELECT m.name, d.utimestamp, {value} FROM {table} d JOIN tagent_module m USING (id_agent_module) \
             JOIN tagent a ON a.id_agent=m.id_agent WHERE a.name='{agent}' ORDER BY d.utimestamp, d.n"
        );
        for row in fixture.db.rows(&sql).await.unwrap() {
            let mut cells = row.splitn(3, '|').map(str::to_owned);
            let (name, at) = (cells.next().unwrap(), cells.next().unwrap().parse().unwrap());
            stored.entry(name).or_default().push((at, cells.next().unwrap()));
        }
    }
    let graph_values = |rows: &Vec<(i64, String)>| {
        let at = |k: i64| rows.iter().rev().find(|(at, _)| *at <= begin + k * INTERVAL_S);
        (0..REPORT_COUNT).map(|k| at(k).map_or_else(|| "-".to_owned(), |(_, value)| value.clone())).collect()
    };
    stored.iter().map(|(name, rows)| (name.clone(), graph_values(rows))).collect()
}

async fn states(fixture: &Fixture, agent: &str) -> Vec<String> {
    let sql = format!(
        "SELECT m.name, s.status, s.data, s.timestamp FROM tagent_status s JOIN tagent_module m \
         USING (id_agent_module) JOIN tagent a ON a.id_agent=m.id_agent WHERE a.name='{agent}' ORDER BY m.name"
    );
    fixture.db.rows(&sql).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn buffered_reports_produce_same_series_as_timely_reports() {
    let mut fixture = Fixture::new().await;
    let begin = jiff::Timestamp::now().as_second() - REPORT_COUNT * INTERVAL_S;
    fixture.now_ms = begin * 1000;
    let (server, stop) = fixture.start();
    // The orders in which agents flush their buffers: oldest first, newest first, and the newest report ahead
    // of the rest.
    let orders: [(&str, Vec<i64>); 3] = [
        ("oldest-first", (OUTAGE_START..REPORT_COUNT).collect()),
        ("newest-first", (OUTAGE_START..REPORT_COUNT).rev().collect()),
        ("newest-ahead", std::iter::once(REPORT_COUNT - 1).chain(OUTAGE_START..REPORT_COUNT - 1).collect()),
    ];
    for k in 0..REPORT_COUNT {
        deliver(&mut fixture, "steady", begin, k, k * INTERVAL_S);
        for (agent, _) in orders.iter().filter(|_| k < OUTAGE_START) {
            deliver(&mut fixture, agent, begin, k, k * INTERVAL_S);
        }
    }
    fixture.wait_until_drained().await;
    let (expected_series, expected_states) =
        (series(&fixture, "steady", begin).await, states(&fixture, "steady").await);
    assert_eq!(expected_series.len(), 5);
    for (agent, buffered) in orders {
        for k in buffered {
            deliver(&mut fixture, agent, begin, k, (REPORT_COUNT - 1) * INTERVAL_S);
        }
        fixture.wait_until_drained().await;
        let (actual_series, states) = (series(&fixture, agent, begin).await, states(&fixture, agent).await);
        for (module, expected) in &expected_series {
            assert_eq!(actual_series.get(module), Some(expected), "{agent}: {module}");
        }
        assert_eq!(states, expected_states, "{agent}");
    }
    stop.cancel();
    server.await.unwrap();
}

/// Reports wait in the spool during the outage, so no agent counts as not reporting.
#[tokio::test(flavor = "multi_thread")]
async fn database_outage_makes_no_module_unknown() {
    let mut fixture = Fixture::new().await;
    let (server, stop) = fixture.start();
    let mut k = 0;
    let mut deliver = async |fixture: &mut Fixture, seconds: u32| {
        for _ in 0..seconds * 2 {
            (k, fixture.now_ms) = (k + 1, jiff::Timestamp::now().as_millisecond());
            let content = format!(
                "<agent_data agent_name='quick' interval='1' timestamp='{}'><module><name>n</name>\
                 <type>generic_data</type><data>{k}</data></module></agent_data>",
                fixture.now_ms / 1000
            );
            fixture.accept(&format!("quick.{k}.data"), content.as_bytes());
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        }
    };
    deliver(&mut fixture, 2).await;
    let lock = fixture.db.lock_table("treport_done").await.unwrap();
    deliver(&mut fixture, 6).await;
    drop(lock);
    deliver(&mut fixture, 1).await;
    fixture.wait_until_drained().await;
    let events = "SELECT COUNT(*) FROM tevent WHERE event_type='going_unknown'";
    assert_eq!(query_number(&fixture.db, events).await, 0);
    stop.cancel();
    server.await.unwrap();
}
