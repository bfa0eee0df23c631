//! A history database that the nodes run themselves: old samples move there, every node shows them, and it outlives the node
//! that leads it.

use crate::support::dev::{Dev, node};
use crate::support::writers::server;
use elpis_node_api::Method;
use serde_json::Value;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::{AssertSqlSafe, ConnectOptions, Executor};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const SAMPLES: usize = 500;
const SOON: Duration = Duration::from_secs(60);
/// A copy is fetched, prepared and compared.
const COPIED: Duration = Duration::from_secs(120);
const MOVED: Duration = Duration::from_secs(180);
const STATUS: [&str; 2] = ["cluster", "status"];

/// The main database, by the gate of the first node.
async fn main_database(dev: &Dev) -> MySqlConnection {
    let options = MySqlConnectOptions::new().socket(dev.dir().join("n1/run/gate/db.sock")).database("elpis");
    let password = dev.read("db.password");
    options.username("elpis-admin").password(password.trim_end()).connect().await.unwrap()
}

async fn count(sql: &mut MySqlConnection, module: u64) -> i64 {
    let question =
        "SELECT COUNT(*) FROM tagent_data WHERE id_agent_module=? AND utimestamp < UNIX_TIMESTAMP() - 86400";
    sqlx::query_scalar(question).bind(module).fetch_one(sql).await.unwrap()
}

/// Old samples of a module, as the console of this node shows them; `None` = it does not answer.
async fn shown(dev: &Dev, node: &str, module: u64) -> Option<usize> {
    let socket = dev.dir().join(node).join("run/api.sock");
    let to = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() - 86_400;
    let path = format!("/api/v1/modules/{module}/history?limit={}&to={to}", SAMPLES * 2);
    let asked = elpis_node_api::request::<Value>(&socket, Method::GET, &path, None::<&()>);
    let rows = tokio::time::timeout(Duration::from_secs(10), asked).await.ok()?.ok()?;
    Some(rows.as_array()?.len())
}

/// Until all of these nodes show all old samples.
async fn all_shown(dev: &Dev, nodes: &[&str], module: u64) -> Duration {
    let begin = Instant::now();
    for node in nodes {
        loop {
            let seen = shown(dev, node, module).await;
            if seen == Some(SAMPLES) {
                break;
            }
            assert!(
                begin.elapsed() < SOON,
                "{node} shows {seen:?} old samples: {}",
                dev.json(&STATUS)["history"]
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    begin.elapsed()
}

/// Runs the job, until the status is good. Where the job moves to another node midway, the run comes again a minute later.
fn moves(dev: &Dev, what: &str, good: impl Fn(&Value) -> bool) {
    dev.run(&["job", "run", "history"]);
    dev.until(what, MOVED, &["history", "status"], good);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_samples_move_to_a_database_of_the_nodes_and_outlive_its_first_node() {
    let dev = Dev::managed(&[]);
    let file = dev.dir().join("web.1.data");
    let value = "<module><name>load</name><type>generic_data</type><data>7</data></module>";
    std::fs::write(&file, format!("<agent_data agent_name='web'>{value}</agent_data>")).unwrap();
    let server = dev.env("ELPIS_TENTACLE_1");
    dev.run(&["tentacle-client", "send", "--server", &server, &file.display().to_string()]);
    let list = ["module", "list", "--agent", "web"];
    dev.until("it is judged", SOON, &list, |said| said[0]["value"] == "7.00000");
    let module = dev.json(&list)[0]["id"].as_u64().unwrap();
    let mut sql = main_database(&dev).await;
    let old = format!(
        "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) \
         SELECT {module}, UNIX_TIMESTAMP() - 40 * 86400 + seq * 60, 0, seq FROM seq_1_to_{SAMPLES}"
    );
    sql.execute(AssertSqlSafe(old)).await.unwrap();

    // What cannot be leaves no servers behind.
    let (done, said) = dev.command(&["history", "set", "--here", "--days", "30", "--keep", "5"]);
    assert!(!done && said.contains("give more than"), "{said}");
    assert!(dev.json(&STATUS)["history"].is_null());

    // One order, and all is done.
    let begin = Instant::now();
    dev.run(&["history", "set", "--here", "--days", "30"]);
    println!("a history database of the nodes after {:?}", begin.elapsed());
    let said = dev.json(&["history", "status"]);
    assert_eq!(
        (&said["here"], &said["reachable"], &said["url"]),
        (&true.into(), &true.into(), &"here".into())
    );
    let status = dev.json(&STATUS);
    let first = status["history"]["primary"].as_str().unwrap().to_owned();
    assert_ne!(status["database"]["primary"], first.as_str(), "{status}");
    dev.until("no more work moves between nodes", SOON, &STATUS, |status| status["moves"] == 0);

    moves(&dev, "all are copied", |said| said["rows"] == SAMPLES && said["copied_until"] != 0);
    // A day passes.
    let day = "UPDATE tjob_memory SET value=JSON_SET(value, '$.numbers.ended', JSON_VALUE(value, '$.numbers.ended') - 90000) \
               WHERE name='history'";
    sql.execute(day).await.unwrap();
    moves(&dev, "they have left the main database", |said| said["deleted"] == SAMPLES);
    assert_eq!(count(&mut sql, module).await, 0);
    all_shown(&dev, &["n1", "n2", "n3"], module).await;

    // A second copy; the node of the first dies.
    dev.until("another node has a copy", COPIED, &STATUS, |status| {
        status["history"]["copies"].as_array().is_some_and(|copies| copies.len() == 1)
            && status["history"]["mode"] == "sync"
    });
    dev.run(&["dev", "kill", &first]);
    let others: Vec<&str> = ["n1", "n2", "n3"].into_iter().filter(|name| *name != first).collect();
    let took = all_shown(&dev, &others, module).await;
    println!("{first} killed: every other node shows old samples after {took:?}");
    let status = dev.json(&STATUS);
    assert!(status["history"]["primary"] != first.as_str(), "{}", status["history"]);
    dev.run(&["dev", "start", &first]);
    dev.until("it is back, as a copy", COPIED, &STATUS, |status| {
        node(status, &first)["state"] == "up" && status["history"]["copies"][0] == first.as_str()
    });
    all_shown(&dev, &["n1", "n2", "n3"], module).await;

    // Everything stops and starts again.
    dev.run(&["dev", "down"]);
    dev.run(&["dev", "up", "--detach"]);
    all_shown(&dev, &["n1", "n2", "n3"], module).await;

    // Out of sight, and back.
    dev.run(&["history", "off", "--forget"]);
    dev.until("there is none", SOON, &STATUS, |status| status["history"].is_null());
    let server = |name: &str| dev.dir().join(name).join("run/mariadbd-history.pid");
    let runs = |name: &&str| {
        let pid = std::fs::read_to_string(server(name)).unwrap_or_default();
        std::fs::read_to_string(format!("/proc/{}/comm", pid.trim()))
            .is_ok_and(|comm| comm.starts_with("mariadbd"))
    };
    dev.wait("its servers end", SOON, || !["n1", "n2", "n3"].iter().any(runs));
    dev.run(&["history", "set", "--here"]);
    all_shown(&dev, &["n1", "n2", "n3"], module).await;
}

/// A file system in memory; gone at the end.
struct Mounted(PathBuf);

impl Mounted {
    fn on(folder: PathBuf, mib: u32) -> Mounted {
        std::fs::create_dir_all(&folder).unwrap();
        let size = format!("size={mib}m");
        let done =
            Command::new("mount").args(["-t", "tmpfs", "-o", &size, "none"]).arg(&folder).status().unwrap();
        assert!(done.success(), "it needs root");
        Mounted(folder)
    }

    /// Takes all but a little.
    fn fill(&self) -> PathBuf {
        let found = nix::sys::statvfs::statvfs(&self.0).unwrap();
        let free = found.blocks_available() * found.fragment_size();
        let filler = self.0.join("filler");
        let file = std::fs::File::create(&filler).unwrap();
        nix::fcntl::posix_fallocate(&file, 0, (free - (18 << 20)).cast_signed()).unwrap();
        filler
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn a_disk_of_its_own_is_taken_and_never_filled() {
    let dev = Dev::managed(&["--nodes", "1"]);
    dev.run(&["dev", "stop", "n1"]);
    let disk = Mounted::on(dev.dir().join("n1/database/history"), 400);
    dev.run(&["dev", "start", "n1"]);
    let disks = |status: &Value| node(status, "n1")["disk"]["others"][0]["what"].clone();
    dev.until("the disk is seen", SOON, &STATUS, |status| disks(status) == "history");
    dev.run(&["history", "set", "--here", "--text-days", "30", "--text-keep", "0"]);
    let said = |what: &str, part: &str| {
        dev.until(what, SOON, &["history", "status"], |said| {
            let problem = said["problem"].as_str().unwrap_or("?");
            said["reachable"] == true && problem.contains(part) && problem.is_empty() == part.is_empty()
        })
    };
    said("it is well", "");
    let old = "INSERT INTO tagent_data_string (id_agent_module, utimestamp, n, data) VALUES \
               (1, UNIX_TIMESTAMP() - 150 * 86400, 0, 'a'), (1, UNIX_TIMESTAMP() - 40 * 86400, 0, 'b')";
    main_database(&dev).await.execute(old).await.unwrap();
    moves(&dev, "old texts are copied", |said| said["texts"]["rows"] == 2);
    let filler = disk.fill();
    said("it is short of room, and can be read", "takes no more samples");
    // To keep less is a way out: nothing else is needed to make room.
    dev.run(&["history", "set", "--text-keep", "100"]);
    dev.run(&["job", "run", "history"]);
    let mut there = server(&dev.dir().join("n1/database/history/gate/s")).await.unwrap();
    let begin = Instant::now();
    loop {
        let left: i64 = sqlx::query_scalar("SELECT COUNT(*) FROM history.tagent_data_string")
            .fetch_one(&mut there)
            .await
            .unwrap();
        if left == 1 {
            break;
        }
        assert!(begin.elapsed() < SOON, "{left} texts are left there");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    std::fs::remove_file(filler).unwrap();
    said("it is well again", "");
    // Without the disk, nothing is made in its place.
    dev.run(&["dev", "stop", "n1"]);
    drop(disk);
    dev.run(&["dev", "start", "n1"]);
    let missed = |status: &Value| {
        let events = status["events"].as_array().unwrap();
        events.iter().any(|event| event["text"].as_str().unwrap().contains("history database is not mounted"))
    };
    dev.until("the disk is missed", SOON, &STATUS, missed);
    assert!(!dev.dir().join("n1/database/history/data").exists());
}
