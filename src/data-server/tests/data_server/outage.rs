//! Tests that an agent that buffered its reports for six hours ends up with the same time series and states
//! as one that was never disconnected.

use crate::fake_node::number;
use crate::ingest::Setting;
use std::collections::BTreeMap;

const INTERVAL_S: i64 = 300;
/// Number of reports: one hour before the outage, and six hours during it.
const FILES: i64 = 84;
const CUT: i64 = 12;

/// Returns an agent's k-th report.
fn file(agent: &str, begin: i64, k: i64) -> String {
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

fn deliver(setting: &mut Setting, agent: &str, begin: i64, k: i64, arrives: i64) {
    setting.now_ms = setting.now_ms.max((begin + arrives) * 1000);
    setting.accept(&format!("{agent}.{k}.data"), file(agent, begin, k).as_bytes());
}

/// Returns the value that a graph shows at each interval: the last value up to that time.
async fn curves(setting: &Setting, agent: &str, begin: i64) -> BTreeMap<String, Vec<String>> {
    let mut stored: BTreeMap<String, Vec<(i64, String)>> = BTreeMap::new();
    for (table, value) in [("tagent_data", "ROUND(d.data, 6)"), ("tagent_data_string", "d.data")] {
        let sql = format!(
            "SELECT m.name, d.utimestamp, {value} FROM {table} d JOIN tagent_module m USING (id_agent_module) \
             JOIN tagent a ON a.id_agent=m.id_agent WHERE a.name='{agent}' ORDER BY d.utimestamp, d.n"
        );
        for row in setting.db.rows(&sql).await.unwrap() {
            let mut cells = row.splitn(3, '|').map(str::to_owned);
            let (name, at) = (cells.next().unwrap(), cells.next().unwrap().parse().unwrap());
            stored.entry(name).or_default().push((at, cells.next().unwrap()));
        }
    }
    let drawn = |rows: &Vec<(i64, String)>| {
        let at = |k: i64| rows.iter().rev().find(|(at, _)| *at <= begin + k * INTERVAL_S);
        (0..FILES).map(|k| at(k).map_or_else(|| "-".to_owned(), |(_, value)| value.clone())).collect()
    };
    stored.iter().map(|(name, rows)| (name.clone(), drawn(rows))).collect()
}

async fn states(setting: &Setting, agent: &str) -> Vec<String> {
    let sql = format!(
        "SELECT m.name, s.status, s.data, s.timestamp FROM tagent_status s JOIN tagent_module m \
         USING (id_agent_module) JOIN tagent a ON a.id_agent=m.id_agent WHERE a.name='{agent}' ORDER BY m.name"
    );
    setting.db.rows(&sql).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn buffered_files_leave_the_curves_of_files_in_time() {
    let mut setting = Setting::new().await;
    let begin = jiff::Timestamp::now().as_second() - FILES * INTERVAL_S;
    setting.now_ms = begin * 1000;
    let (server, stop) = setting.start();
    // The orders in which agents flush their buffers: oldest first, newest first, and the newest report ahead
    // of the rest.
    let orders: [(&str, Vec<i64>); 3] = [
        ("oldest-first", (CUT..FILES).collect()),
        ("newest-first", (CUT..FILES).rev().collect()),
        ("newest-ahead", std::iter::once(FILES - 1).chain(CUT..FILES - 1).collect()),
    ];
    for k in 0..FILES {
        deliver(&mut setting, "steady", begin, k, k * INTERVAL_S);
        for (agent, _) in orders.iter().filter(|_| k < CUT) {
            deliver(&mut setting, agent, begin, k, k * INTERVAL_S);
        }
    }
    setting.drained().await;
    let (whole, end) = (curves(&setting, "steady", begin).await, states(&setting, "steady").await);
    assert_eq!(whole.len(), 5);
    for (agent, buffered) in orders {
        for k in buffered {
            deliver(&mut setting, agent, begin, k, (FILES - 1) * INTERVAL_S);
        }
        setting.drained().await;
        let (curves, states) = (curves(&setting, agent, begin).await, states(&setting, agent).await);
        for (module, wanted) in &whole {
            assert_eq!(curves.get(module), Some(wanted), "{agent}: {module}");
        }
        assert_eq!(states, end, "{agent}");
    }
    stop.cancel();
    server.await.unwrap();
}

/// Reports wait in the spool during the outage, so no agent counts as not reporting.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_is_away_makes_nobody_unknown() {
    let mut setting = Setting::new().await;
    let (server, stop) = setting.start();
    let mut k = 0;
    let mut deliver = async |setting: &mut Setting, seconds: u32| {
        for _ in 0..seconds * 2 {
            (k, setting.now_ms) = (k + 1, jiff::Timestamp::now().as_millisecond());
            let content = format!(
                "<agent_data agent_name='quick' interval='1' timestamp='{}'><module><name>n</name>\
                 <type>generic_data</type><data>{k}</data></module></agent_data>",
                setting.now_ms / 1000
            );
            setting.accept(&format!("quick.{k}.data"), content.as_bytes());
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        }
    };
    deliver(&mut setting, 2).await;
    let lock = setting.db.locked("treport_done").await.unwrap();
    deliver(&mut setting, 6).await;
    drop(lock);
    deliver(&mut setting, 1).await;
    setting.drained().await;
    let events = "SELECT COUNT(*) FROM tevent WHERE event_type='going_unknown'";
    assert_eq!(number(&setting.db, events).await, 0);
    stop.cancel();
    server.await.unwrap();
}
