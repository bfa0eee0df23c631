//! Tests that the storage format of last values follows the oldest version in the cluster.

use super::fake_node::{number, until};
use super::ingest::Setting;

/// Returns the last value from the per-module row, which older versions read, and from the status view.
async fn stored(setting: &Setting) -> (i64, i64) {
    let own = number(&setting.db, "SELECT data+0 FROM tmodule_state").await;
    (own, number(&setting.db, "SELECT data+0 FROM tagent_status").await)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_program_that_comes_back_finds_the_last_values() {
    let mut setting = Setting::new().await;
    setting.now_ms = jiff::Timestamp::now().as_millisecond() - 60_000;
    let (server, stop) = setting.start();
    let mut value = 0;
    // Sends changing values until one is stored in the given format.
    let mut send_until = async |setting: &mut Setting, is_packed: bool| {
        until("a value in the expected format", async || {
            value += 1;
            let file = format!(
                "<agent_data agent_name='web' interval='300' version='1' timestamp='{}'><module><name>load</name>\
                 <data>{value}</data></module></agent_data>",
                setting.now_ms / 1000
            );
            setting.accept(&format!("web.{value}.data"), file.as_bytes());
            setting.drained().await;
            let (own, seen) = stored(setting).await;
            assert_eq!(seen, value, "the status view always shows the last value");
            (own != value) == is_packed
        })
        .await;
        value
    };
    let last = send_until(&mut setting, true).await;
    setting.node.change(|_, lease| lease.level = 0);
    until("the last value in the format of older versions", async || stored(&setting).await == (last, last))
        .await;
    send_until(&mut setting, false).await;
    setting.node.change(|_, lease| lease.level = elpis_node_api::LEVEL);
    send_until(&mut setting, true).await;
    stop.cancel();
    server.await.unwrap();
}
