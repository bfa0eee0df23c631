//! Commits that can never be acknowledged although the semi-synchronous replica is connected.

use super::dev;
use super::world::{HEALED, World};
use anyhow::{Result, bail};
use serde_json::Value;
use sqlx::{Connection, Executor};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Timeout for recovery from a hang: 3 s to detect it, 2 s until the primary is to be replaced, 3 s in which
/// the dead candidate may return, and a server start.
const WRITTEN: Duration = Duration::from_secs(40);

/// The only remaining replica reconnects after commits that it has received but not acknowledged, so it is
/// sent nothing that it could acknowledge. MariaDB writes two commit groups but no third while the first is
/// waiting, so nothing new arrives either. With two nodes, the other node takes over. With three nodes of
/// which one is dead, only the hung primary is eligible, because the dead node might have more data, so its
/// server is restarted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute or two: make test-faults"]
async fn commits_that_nobody_can_acknowledge_any_more_do_not_stop_the_database() {
    let _machine = super::turn();
    for nodes in [2, 3] {
        let mut world = World::up(&dev::program(), nodes, None).unwrap();
        world.write(nodes).await.unwrap();
        world.written_again(Instant::now(), HEALED).await.unwrap();
        let sync = |status: &Value| {
            let ackers = status["database"]["ack_set"].as_array().map_or(0, Vec::len);
            let all = status["nodes"].as_array().cloned().unwrap_or_default();
            let work = all.iter().filter(|node| node["database"]["works"] == true).count();
            status["database"]["mode"] == "sync" && ackers + 1 == nodes && work == nodes
        };
        world.until("all replicas are semi-synchronous", HEALED, sync).await.unwrap();
        let (primary, ackers) = (world.primary().await.unwrap(), world.ackers().await.unwrap());
        if let Some(far) = ackers.get(1) {
            world.run(&["dev", "kill", far]).unwrap();
        }
        let begin = hung(&world, &primary, &ackers[0]).await.unwrap();
        let again = world.written_again(begin, WRITTEN).await.unwrap();
        let leads = world.primary().await.unwrap();
        println!("{nodes} nodes: writes resumed after {again:?}, primary was {primary} and is now {leads}");
        assert_eq!(leads == primary, nodes == 3, "primary was {primary} and is now {leads}");
        if let Some(far) = ackers.get(1) {
            world.run(&["dev", "start", far]).unwrap();
        }
        world.until("all replicas are semi-synchronous again", HEALED, sync).await.unwrap();
        world.judge().await.unwrap();
    }
}

/// Provokes the hang. This can take several attempts, because the replica's supervisor quickly re-enables
/// semi-sync.
async fn hung(world: &World, primary: &str, near: &str) -> Result<Instant> {
    for _ in 0..10 {
        let mut replica = world.server(near).await?;
        let order = "SET GLOBAL rpl_semi_sync_slave_enabled=OFF; STOP SLAVE IO_THREAD; START SLAVE IO_THREAD";
        replica.execute(order).await?;
        replica.close().await?;
        sleep(Duration::from_secs(1)).await;
        let begin = Instant::now();
        sleep(Duration::from_millis(500)).await;
        let mut server = world.server(primary).await?;
        let status = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
            WHERE VARIABLE_NAME IN ('RPL_SEMI_SYNC_MASTER_CLIENTS', 'RPL_SEMI_SYNC_MASTER_WAIT_SESSIONS')";
        let seen: Vec<u64> = sqlx::query_scalar(status).fetch_all(&mut server).await?;
        if seen.iter().all(|count| *count > 0) && world.writers.written_after(begin).is_none() {
            return Ok(begin);
        }
    }
    bail!(
        "the replica never reconnected after the waiting commits, so the test proves nothing{}",
        world.logs()
    )
}
