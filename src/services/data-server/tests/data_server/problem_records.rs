//! Tests that each problem is recorded once, with the times of its samples, whichever data server sees it end.

use crate::fake_node::wait_until;
use crate::ingest::Fixture;

fn report(time: i64, interval_s: u32, value: u32) -> String {
    let module = |name: &str, value: u32| {
        format!(
            "<module><name>{name}</name><type>generic_data</type><data>{value}</data><min_warning>40</min_warning>\
             <min_critical>50</min_critical></module>"
        )
    };
    let modules = module("load", value) + &module("idle", 1);
    format!("<agent_data agent_name='shop' interval='{interval_s}' timestamp='{time}'>{modules}</agent_data>")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_problem_has_one_record_across_takeovers_and_repeated_reports() {
    let mut fixture = Fixture::new().await;
    let start = fixture.now_ms / 1000;
    let records = format!(
        "SELECT began-{start}, GREATEST(ended-{start}, 0), status, data FROM tproblem_record ORDER BY 1"
    );
    for (reports, expected) in [
        (&[(0, 1), (100, 45)][..], &["100|0|2|45.00000"][..]),
        (&[(100, 45), (200, 99), (300, 98)], &["100|0|1|99.00000"]),
        (&[(400, 1), (500, 60), (600, 1)], &["100|400|1|99.00000", "500|600|1|60.00000"]),
    ] {
        let (server, stop) = fixture.start();
        for (offset, value) in reports {
            fixture.now_ms = fixture.now_ms.max((start + offset) * 1000);
            fixture.accept(&format!("shop.{offset}.data"), report(start + offset, 100, *value).as_bytes());
        }
        fixture.wait_until_drained().await;
        assert_eq!(fixture.db.rows(&records).await.unwrap(), expected);
        stop.cancel();
        server.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_agent_has_one_record() {
    let mut fixture = Fixture::new().await;
    for (interval_s, unknown, expected) in [(1, "2", "0|0"), (300, "0", "0|1")] {
        let (server, stop) = fixture.start();
        let now = jiff::Timestamp::now().as_second();
        fixture.now_ms = (now - 1) * 1000;
        fixture.accept(&format!("shop.{interval_s}.data"), report(now, interval_s, 1).as_bytes());
        wait_until("the modules' status", async || {
            fixture.db.rows("SELECT COUNT(*) FROM tmodule_state WHERE status=3").await.unwrap() == [unknown]
        })
        .await;
        assert_eq!(
            fixture.db.rows("SELECT id_agent_module, ended>0 FROM tproblem_record").await.unwrap(),
            [expected]
        );
        stop.cancel();
        server.await.unwrap();
    }
}
