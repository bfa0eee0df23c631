//! Binary log retention and purging.

use super::dev;
use super::world::{HEALED, World};
use anyhow::{Context, Result};
use sqlx::{Executor, Row};
use std::time::{Duration, Instant};

/// Binary logs are purged once every replica has applied them, and are retained for an unreachable replica. A
/// replica whose logs are gone is rebuilt.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute or two: make test-faults"]
async fn binary_logs_stay_for_as_long_as_a_copy_needs_them() {
    let _machine = super::turn();
    let mut world = World::up(&dev::program(), 3, None).unwrap();
    world.write(3).await.unwrap();
    world.healed().await.unwrap();
    let nodes = world.nodes().unwrap();
    let before = begin_new(&world, &nodes).await.unwrap();
    let purged = async {
        for (node, newest) in nodes.iter().zip(&before) {
            while binary_logs(&world, node).await.unwrap().first() < Some(newest) {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    };
    tokio::time::timeout(HEALED, purged)
        .await
        .expect("binary logs that every replica has applied are purged");

    let away = world.ackers().await.unwrap().pop().unwrap();
    world.run(&["dev", "kill", &away]).unwrap();
    let stay: Vec<String> = nodes.iter().filter(|node| **node != away).cloned().collect();
    let first = binary_logs(&world, &stay[0]).await.unwrap()[0].clone();
    begin_new(&world, &stay).await.unwrap();
    // Cover two polls of each supervisor, ten seconds apart, during which nothing may be purged.
    tokio::time::sleep(Duration::from_secs(25)).await;
    for node in &stay {
        let logs = binary_logs(&world, node).await.unwrap();
        assert!(logs.len() > 3, "{node} purged logs that {away} needs: {logs:?}");
    }
    assert_eq!(binary_logs(&world, &stay[0]).await.unwrap()[0], first);

    // Purge manually, as the retention limit would after several days.
    let newest = begin_new(&world, &stay).await.unwrap();
    for (node, newest) in stay.iter().zip(&newest) {
        let purge = sqlx::AssertSqlSafe(format!("PURGE BINARY LOGS TO '{newest}'"));
        world.server(node).await.unwrap().execute(purge).await.unwrap();
    }
    world.run(&["dev", "start", &away]).unwrap();
    world.healed().await.unwrap();
    let log = std::fs::read_to_string(world.dir().join(&away).join("log/node.log")).unwrap();
    assert!(log.contains("Rebuild"), "{away} was not rebuilt");
    world.judge().await.unwrap();
}

/// Logs that have not been archived with a backup are retained, even if no replica needs them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn binary_logs_wait_for_backups() {
    let _machine = super::turn();
    let mut world = World::up(&dev::program(), 1, None).unwrap();
    world.write(1).await.unwrap();
    let nodes = world.nodes().unwrap();
    let saved = async |seq: u64| {
        let memory = format!(
            "INSERT INTO elpis.tjob_memory (name, value) VALUES ('backup', '{{\"saved\":{seq}}}') \
             ON DUPLICATE KEY UPDATE value=VALUES(value)"
        );
        world.server("n1").await.unwrap().execute(sqlx::AssertSqlSafe(memory)).await.unwrap();
    };
    saved(1).await;
    let needed = begin_new(&world, &nodes).await.unwrap().remove(0);
    let mut server = world.server("n1").await.unwrap();
    let last = "SELECT CAST(SUBSTRING_INDEX(@@gtid_binlog_pos, '-', -1) AS UNSIGNED)";
    let last: u64 = sqlx::raw_sql(last).fetch_one(&mut server).await.unwrap().try_get_unchecked(0).unwrap();
    // The next rows go into the same log and are not archived.
    world.written_again(Instant::now(), HEALED).await.unwrap();
    begin_new(&world, &nodes).await.unwrap();
    let first_after = async |log: &str| {
        let begin = Instant::now();
        loop {
            let first = binary_logs(&world, "n1").await.unwrap().remove(0);
            if first.as_str() >= log {
                return first;
            }
            assert!(begin.elapsed() < HEALED, "archived logs were not purged: {first} still exists");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    saved(last).await;
    assert_eq!(first_after(&needed).await, needed);
    saved(1 << 40).await;
    let newest = binary_logs(&world, "n1").await.unwrap().pop().unwrap();
    first_after(&newest).await;
}

/// Returns the names of a server's binary logs, oldest first.
async fn binary_logs(world: &World, node: &str) -> Result<Vec<String>> {
    let mut server = world.server(node).await?;
    let rows = sqlx::raw_sql("SHOW BINARY LOGS").fetch_all(&mut server).await?;
    rows.iter().map(|row| Ok(row.try_get_unchecked(0)?)).collect()
}

/// Rotates the binary logs three times on each node, with writes in between. Returns each node's newest log.
async fn begin_new(world: &World, nodes: &[String]) -> Result<Vec<String>> {
    for _ in 0..3 {
        for node in nodes {
            world.server(node).await?.execute("FLUSH LOCAL BINARY LOGS").await?;
        }
        world.written_again(Instant::now(), HEALED).await?;
    }
    let mut newest = Vec::new();
    for node in nodes {
        newest.push(binary_logs(world, node).await?.pop().context("no binary log")?);
    }
    Ok(newest)
}
