//! Commits that can never be acknowledged although the semi-synchronous replica is connected.

use super::dev;
use super::world::{DatabaseCluster, RECOVERY_TIMEOUT};
use anyhow::{Result, bail};
use serde_json::Value;
use sqlx::{Connection, Executor};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Timeout for recovery from a hang: 3 s to detect it, 2 s until the primary is to be replaced, 3 s in which
/// the dead candidate may return, and a server start.
const HANG_RECOVERY_TIMEOUT: Duration = Duration::from_secs(40);

/// The only remaining replica reconnects after commits that it has received but not acknowledged, so it is
/// sent nothing that it could acknowledge. MariaDB writes two commit groups but no third while the first is
/// waiting, so nothing new arrives either. With two nodes, the other node takes over. With three nodes of
/// which one is dead, only the hung primary is eligible, because the dead node might have more data, so its
/// server is restarted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute or two: make test-faults"]
async fn recovers_from_commits_that_cannot_be_acknowledged() {
    for nodes in [2, 3] {
        let mut cluster = DatabaseCluster::up(&dev::program(), nodes, None).unwrap();
        cluster.start_writers(nodes).await.unwrap();
        cluster.wait_for_write(Instant::now(), RECOVERY_TIMEOUT).await.unwrap();
        let sync = |status: &Value| {
            let replicas = status["database"]["ack_set"].as_array().map_or(0, Vec::len);
            let all = status["nodes"].as_array().cloned().unwrap_or_default();
            let working = all.iter().filter(|node| node["database"]["works"] == true).count();
            status["database"]["mode"] == "sync" && replicas + 1 == nodes && working == nodes
        };
        cluster.wait_for_status("all replicas are semi-synchronous", RECOVERY_TIMEOUT, sync).await.unwrap();
        let (primary, replicas) = (cluster.primary().await.unwrap(), cluster.ack_set().await.unwrap());
        if let Some(second_replica) = replicas.get(1) {
            cluster.run(&["dev", "kill", second_replica]).unwrap();
        }
        let started = provoke_hang(&cluster, &primary, &replicas[0]).await.unwrap();
        let outage = cluster.wait_for_write(started, HANG_RECOVERY_TIMEOUT).await.unwrap();
        let new_primary = cluster.primary().await.unwrap();
        println!(
            "{nodes} nodes: writes resumed after {outage:?}, primary was {primary} and is now {new_primary}"
        );
        assert_eq!(new_primary == primary, nodes == 3, "primary was {primary} and is now {new_primary}");
        if let Some(second_replica) = replicas.get(1) {
            cluster.run(&["dev", "start", second_replica]).unwrap();
        }
        cluster
            .wait_for_status("all replicas are semi-synchronous again", RECOVERY_TIMEOUT, sync)
            .await
            .unwrap();
        cluster.verify().await.unwrap();
    }
}

/// Provokes the hang. This can take several attempts, because the replica's supervisor quickly re-enables
/// semi-sync.
async fn provoke_hang(cluster: &DatabaseCluster, primary: &str, replica_node: &str) -> Result<Instant> {
    for _ in 0..10 {
        let mut replica = cluster.connect_to_server(replica_node).await?;
        let sql = "SET GLOBAL rpl_semi_sync_slave_enabled=OFF; STOP SLAVE IO_THREAD; START SLAVE IO_THREAD";
        replica.execute(sql).await?;
        replica.close().await?;
        sleep(Duration::from_secs(1)).await;
        let started = Instant::now();
        sleep(Duration::from_millis(500)).await;
        let mut server = cluster.connect_to_server(primary).await?;
        let status = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
            WHERE VARIABLE_NAME IN ('RPL_SEMI_SYNC_MASTER_CLIENTS', 'RPL_SEMI_SYNC_MASTER_WAIT_SESSIONS')";
        let counters: Vec<u64> = sqlx::query_scalar(status).fetch_all(&mut server).await?;
        if counters.iter().all(|count| *count > 0) && cluster.writers.time_to_first_write(started).is_none() {
            return Ok(started);
        }
    }
    bail!(
        "the replica never reconnected after the waiting commits, so the test proves nothing{}",
        cluster.logs()
    )
}
