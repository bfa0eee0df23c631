//! The audit log's chain on a real node: somebody with access to the database alters it.

use super::dev;
use super::world::DatabaseCluster;
use serde_json::Value;
use std::time::{Duration, Instant};

/// A head is committed every minute.
const SEAL_TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until `elpis audit verify` succeeds and the condition holds for its result, which is returned.
pub(super) async fn wait_until_intact(
    cluster: &DatabaseCluster,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    let started = Instant::now();
    loop {
        match cluster.json(&["audit", "verify"]) {
            Ok(result) if condition(&result) => return result,
            Err(error) if error.to_string().contains("tampered") => panic!("{error}"),
            result => assert!(started.elapsed() < SEAL_TIMEOUT, "{result:?}{}", cluster.logs()),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Asserts that the log verifies after a restore, with a note about it.
pub(super) async fn assert_intact_after_restore(cluster: &DatabaseCluster) {
    let result = wait_until_intact(cluster, |_| true).await;
    assert!(result["sealed"].as_u64() > Some(0), "{result}");
    assert!(result["notes"].to_string().contains("the chain continues after link"), "{result}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verify_names_a_changed_row_a_deleted_row_and_a_cut_tail() {
    let cluster = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    for name in ["a", "b", "c", "d", "e", "f"] {
        cluster.run(&["group", "add", name]).unwrap();
    }
    wait_until_intact(&cluster, |result| result["unsealed"] == 0 && result["sealed"].as_u64() >= Some(6))
        .await;
    let mut server = cluster.connect_to_server("n1").await.unwrap();
    let ids = "SELECT id_audit FROM elpis.taudit WHERE operation='group add' ORDER BY id_audit";
    let ids: Vec<u64> = sqlx::query_scalar(ids).fetch_all(&mut server).await.unwrap();
    let (changed, deleted, last) = (ids[0], ids[2], ids[4]);
    let cut_tail = format!(
        "BEGIN; DELETE FROM elpis.taudit WHERE id_audit>{last}; DELETE FROM elpis.taudit_chain WHERE id_audit>{last}; \
         DELETE FROM elpis.taudit_head WHERE seq>(SELECT MAX(seq) FROM elpis.taudit_chain); COMMIT"
    );
    for (sql, finding) in [
        (
            format!("UPDATE elpis.taudit SET id_user='kim' WHERE id_audit={changed}"),
            format!("audit record {changed} was modified"),
        ),
        (
            format!("DELETE FROM elpis.taudit WHERE id_audit={deleted}"),
            format!("audit record {deleted} was deleted"),
        ),
        (cut_tail, format!("truncated after audit record {last}")),
    ] {
        sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(&mut server).await.unwrap();
        let output = cluster.run(&["audit", "verify"]).unwrap_err().to_string();
        assert!(output.contains(&finding), "{finding}: {output}");
    }

    let output = cluster.run(&["audit", "accept", "--reason", "ticket 7"]).unwrap();
    assert!(output.contains("is intact") && output.contains("accepted a break (ticket 7)"), "{output}");
    wait_until_intact(&cluster, |result| result["unsealed"] == 0).await;
}
