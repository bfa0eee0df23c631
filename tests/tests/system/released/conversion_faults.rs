//! Kills MariaDB and the worker while a release's samples are switched, converted and compacted.

use super::{TABLE_CHECKSUMS, TIMEOUT, assert_checksums, checksum_query, run_sql, wait_for_window};
use crate::support::dev::DevCluster;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::time::{Duration, Instant};

const KILLS: u32 = 30;
/// The added samples are later than those of the release, and belong to modules that have no others.
const START: u32 = 1_797_649_200;
const ADDED: &str = "id_agent_module>=6400 AND id_agent_module<7680";

fn sql(dev: &DevCluster, query: &str) -> String {
    run_sql(dev, "gate", &format!("USE elpis; {query}"))
}

/// Finds the process of this cluster whose program or first argument ends with `name`.
fn find_process(dev: &DevCluster, name: &str) -> Option<Pid> {
    std::fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
        let line = std::fs::read_to_string(entry.path().join("cmdline")).ok()?;
        let is_match =
            line.contains(dev.dir().to_str()?) && line.split('\0').take(2).any(|word| word.ends_with(name));
        entry.file_name().to_str()?.parse().ok().filter(|_| is_match).map(Pid::from_raw)
    })
}

/// Kills the process as soon as the condition holds, and waits until the cluster accepts changes again.
fn kill_when(dev: &DevCluster, name: &str, condition: impl Fn() -> bool) {
    let (pid, started) = (find_process(dev, name).unwrap(), Instant::now());
    while !condition() {
        assert!(
            started.elapsed() < TIMEOUT * 4,
            "the moment to kill {name} did not come: {}",
            dev.run(&["job", "list"])
        );
        std::thread::sleep(Duration::from_millis(1));
    }
    kill(pid, Signal::SIGKILL).unwrap();
    dev.wait_until("the process has restarted", TIMEOUT * 4, || {
        find_process(dev, name).is_some_and(|new| new != pid) && dev.try_run(&["job", "run", "heartbeat"]).0
    });
}

/// Returns the statements that add samples in the round's own hour to a table, and to `expected`.
fn add_samples(table: &str, round: u32) -> String {
    let at = START + round * 3600;
    let insert = match table {
        // 2^52 + k has k as its significand.
        "tsample_log" => {
            "SELECT m>>6, at, 0, GROUP_CONCAT(UNHEX(CONCAT(LPAD(HEX(m&63), 2, 0), '00000000433', \
            LPAD(HEX(CAST(data-POW(2, 52) AS UNSIGNED)), 13, 0))) SEPARATOR '')"
        }
        _ => "SELECT *",
    };
    let (value, group) = match table {
        "tsample_log" => ("POW(2, 52)+CRC32(m.seq*t.seq)", "GROUP BY 1, 2"),
        _ => ("CRC32(m.seq*t.seq)%100000/IF(m.seq%2, 100e0, 7e0)", ""),
    };
    format!(
        "INSERT INTO expected SELECT m.seq, {at}+t.seq*60, 0, {value} FROM seq_6400_to_7679 m, seq_1_to_20 t; \
         INSERT INTO {table} {insert} FROM expected WHERE at>{at} {group}"
    )
}

fn kill_during_rename(dev: &DevCluster) {
    // With many partitions, the rename takes long enough to be hit.
    let month = |n: i64| format!("PARTITION x{n} VALUES LESS THAN ({}), ", 4_000_000_000 + n);
    let months = (0..150).map(month).collect::<Vec<_>>().concat();
    sql(
        dev,
        &format!(
            "ALTER TABLE tagent_data REORGANIZE PARTITION pmax INTO ({months}PARTITION pmax VALUES LESS THAN MAXVALUE)"
        ),
    );
    let renamed = dev.dir().join("n1/database/data/elpis/tsample_row#P#x0.ibd");
    std::thread::scope(|scope| {
        scope.spawn(|| dev.try_run(&["update", "finish", "--yes"]));
        kill_when(dev, "mariadbd", || renamed.exists());
    });
    let events = dev.json(&["cluster", "status"])["events"].to_string();
    assert!(events.contains("repaired the sample table"), "{events}");
    wait_for_window(dev, "finished");
}

#[test]
#[ignore = "10 minutes: make test-faults"]
fn every_sample_survives_kills_during_the_switch_conversion_and_compaction() {
    let dev = DevCluster::from_release("bc04eba");
    dev.run(&["dev", "up", "--detach"]);
    dev.run(&["database", "retention", "--samples", "0"]);
    wait_for_window(&dev, "open");
    sql(
        &dev,
        "CREATE TABLE expected (m INT, at BIGINT, n INT, data DOUBLE, PRIMARY KEY (at, m)); \
         INSERT INTO tagent (id_agent, name, shard, disabled) VALUES (1000, 'added', 0, 1); \
         INSERT INTO tagent_module (id_agent_module, id_agent, position, name) SELECT seq, 1000, seq-6400, seq FROM seq_6400_to_7679",
    );
    sql(&dev, &add_samples("tagent_data", 0));
    kill_during_rename(&dev);

    let (mut kills, mut round) = (0, 0);
    while kills < KILLS {
        round += 1;
        assert!(round <= KILLS * 2, "only {kills} kills interrupted the job");
        let (table, filter) = if kills % 4 < 2 {
            ("tsample_row", ADDED)
        } else {
            ("tsample_log", "bucket BETWEEN 100 AND 119")
        };
        let left =
            || sql(&dev, &format!("SELECT COUNT(*) FROM {table} WHERE {filter}")).parse::<u32>().unwrap();
        sql(&dev, &add_samples(table, round));
        let before = left();
        kill_when(&dev, if kills % 2 == 0 { "worker" } else { "mariadbd" }, || {
            // Ask repeatedly, because a run that the last kill has cancelled would be retried only after minutes.
            sql(&dev, "UPDATE tjob SET asked=1 WHERE name='compaction' AND state<>'running'");
            left() < before.max(1)
        });
        kills += u32::from(left() > 0);
    }

    dev.wait_until("all added samples are in blocks", TIMEOUT * 4, || {
        dev.run(&["job", "run", "compaction"]);
        sql(
            &dev,
            "SELECT 1 FROM tsample_row UNION SELECT 1 FROM tsample_log WHERE bucket BETWEEN 100 AND 119",
        )
        .is_empty()
    });
    assert_eq!(
        sql(&dev, &checksum_query("elpis", "tagent_data", "id_agent_module, utimestamp, n, data", ADDED)),
        sql(&dev, &checksum_query("elpis", "expected", "m, at, n, data", "1"))
    );
    assert_checksums(&dev, &TABLE_CHECKSUMS[2..3]);
}
