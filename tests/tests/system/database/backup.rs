//! Backups: created under load, verified, and restored onto other clusters. Incomplete or damaged backups
//! must be rejected.

use super::dev;
use super::world::{HEALED, World};
use crate::support::free_port::free_address;
use crate::support::minio::{self, Minio};
use crate::support::recorder::Recorder;
use crate::support::sshd::Sshd;
use serde_json::Value;
use sqlx::Row;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A backup directory and the operator's key file.
struct Shelf {
    to: String,
    key: String,
    place: tempfile::TempDir,
}

impl Shelf {
    fn new() -> Shelf {
        let place = tempfile::tempdir().unwrap();
        let name = |name: &str| place.path().join(name).display().to_string();
        let (to, key) = (name("backups"), name("key"));
        fs::create_dir(&to).unwrap();
        Shelf { to, key, place }
    }

    fn data(&self, id: &str) -> PathBuf {
        Path::new(&self.to).join(id).join("data.age")
    }
}

fn refused(world: &World, arguments: &[&str], why: &str) {
    let error = world.run(arguments).unwrap_err().to_string();
    assert!(error.contains(why), "{why:?}: {error}");
}

fn names(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|one| one["name"].as_str().unwrap()).collect()
}

/// Waits until check runs have been recorded since this Unix time.
async fn checked_since(world: &World, since: i64) {
    let begin = Instant::now();
    loop {
        let ledger = world.json(&["ledger", "check", "--from", &since.to_string()]);
        if ledger.as_ref().is_ok_and(|ledger| ledger["recorded"].as_u64() > Some(0)) {
            return;
        }
        assert!(begin.elapsed() < HEALED, "{ledger:?}{}", world.logs());
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// The cluster and all its disks are lost. Only the backup directory and a key that was stored elsewhere
/// remain.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_goes_on_from_a_backup() {
    let _machine = super::turn();
    let shelf = Shelf::new();
    let lost = World::up(&dev::program(), 1, None).unwrap();
    lost.checks(20).await.unwrap();
    lost.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    checked_since(&lost, 0).await;
    refused(&lost, &["backup", "now", "--to", &shelf.to], "there is no key yet");
    lost.run(&["backup", "key", "--out", &shelf.key]).unwrap();
    refused(&lost, &["backup", "key"], "has a key for backups already");
    // Backups run automatically once a destination is set.
    lost.run(&["settings", "set", "--backup-folder", &shelf.to]).unwrap();
    let begin = Instant::now();
    // Trigger the job manually instead of waiting for its next poll.
    while let Err(error) = lost.run(&["job", "run", "backup"]) {
        assert!(begin.elapsed() < HEALED, "{error}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    while lost.json(&["backup", "list", "--from", &shelf.to]).unwrap()[0]["verified"] != true {
        let jobs = lost.json(&["job", "list"]);
        assert!(begin.elapsed() < HEALED, "{jobs:?}{}", lost.logs());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    // Configure a history database that is unreachable: nothing listens on port 1.
    let history = "INSERT INTO elpis.tconfig (token, value) VALUES ('history_db_enabled', '1'), \
        ('history_db_host', '127.0.0.1'), ('history_db_port', '1'), ('history_db_name', 'old'), ('history_db_user', 'x'), \
        ('history_db_string_days', '10') \
        ON DUPLICATE KEY UPDATE value=VALUES(value)";
    let mut server = lost.server("n1").await.unwrap();
    sqlx::query(history).execute(&mut server).await.unwrap();
    let unarchived =
        "INSERT INTO elpis.tagent_data_string VALUES (9999, UNIX_TIMESTAMP() - 9 * 86400, 0, 'waiting')";
    sqlx::query(unarchived).execute(&mut server).await.unwrap();
    let receiver = Recorder::web();
    let url = format!("http://127.0.0.1:{}", receiver.port);
    lost.run(&["alert", "way", "set", "Hook", "--to", &format!("{url}/hook")]).unwrap();
    lost.run(&["alert", "delivery", "--heartbeat", &format!("{url}/beat")]).unwrap();
    let queued = "INSERT INTO elpis.tmessage (id_alert_action, kind, reference, queued_ms, due_ms, news) \
        SELECT id, 'test', 1, UNIX_TIMESTAMP() * 1000, (UNIX_TIMESTAMP() + 86400) * 1000, '{}' FROM elpis.talert_actions";
    sqlx::query(queued).execute(&mut server).await.unwrap();
    drop(server);
    let made = lost.json(&["backup", "now", "--to", &shelf.to]).unwrap();
    assert_eq!(made["verified"], true, "{made}");
    let agents = lost.json(&["agent", "list"]).unwrap();
    assert!(!agents.as_array().unwrap().is_empty());
    let original_key =
        format!("\"id\":\"{}-", lost.status().await.unwrap()["uuid"].as_str().unwrap().replace('-', ""));
    drop(lost);

    let new = World::up(&dev::program(), 1, None).unwrap();
    let id = made["id"].as_str().unwrap();
    let listed = new.json(&["backup", "list", "--from", &shelf.to]).unwrap();
    assert_eq!((&listed[0]["id"], &listed[0]["verified"]), (&made["id"], &true.into()), "{listed}");
    let restore = ["backup", "restore", id, "--from", &shelf.to];
    refused(&new, &[&restore[..], &["--yes"]].concat(), "no key here opens the backup");
    refused(&new, &[&restore[..], &["--key", &shelf.key]].concat(), "nothing was changed");
    let with_key = [&restore[..], &["--yes", "--key", &shelf.key]].concat();
    let received = receiver.kept().len();
    let output = new.run(&with_key).unwrap();
    for notice in ["The heartbeat is paused", "queued in the backup (1)", "Archiving is paused"] {
        assert!(output.contains(notice), "{output}");
    }
    let since = i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
    assert_eq!(names(&new.json(&["agent", "list"]).unwrap()), names(&agents));
    assert!(names(&new.json(&["user", "list"]).unwrap()).contains(&"anna"));
    // The new cluster's nodes and processes have the same names and numbers as the lost ones, and must not be
    // mistaken for them.
    checked_since(&new, since).await;
    let history = new.json(&["history", "status"]).unwrap();
    assert_eq!((&history["configured"], &history["moves"]), (&true.into(), &false.into()), "{history}");
    let housekeeping = loop {
        // The worker resumes its jobs shortly after the restore.
        match new.run(&["maintenance", "run", "--force"]) {
            Ok(output) => break output,
            Err(error) => assert!(now() - since < 60, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    };
    assert!(housekeeping.contains("Archiving is paused"), "{housekeeping}");
    let texts = sqlx::query("SELECT data FROM elpis.tagent_data_string WHERE id_agent_module=9999");
    assert_eq!(texts.fetch_all(&mut new.server("n1").await.unwrap()).await.unwrap().len(), 1);
    let status = new.status().await.unwrap();
    assert_eq!(status["generation"], 2, "{status}");

    let due = sqlx::query("UPDATE elpis.tmessage SET due_ms=queued_ms WHERE kind='test'");
    due.execute(&mut new.server("n1").await.unwrap()).await.unwrap();
    let jobs = || new.run(&["job", "list", "--json"]).unwrap();
    eventually("the heartbeat job has run", || jobs().contains("paused since the restore")).await;
    assert_eq!(receiver.kept().len(), received, "no heartbeat or notification may be sent");
    new.run(&["backup", "resume", "--notifications", "resend"]).unwrap();
    let is_repeat = |body: &String| body.contains("\"possible_repeat\":true") && body.contains(&original_key);
    eventually("the notification is sent as a repeat, with its key", || {
        receiver.kept().iter().any(is_repeat)
    })
    .await;
    new.run(&["job", "run", "heartbeat"]).unwrap();
    eventually("the heartbeat is requested", || receiver.kept()[received..].iter().any(String::is_empty))
        .await;

    refused(&new, &with_key, "which would be lost");
}

async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let begin = Instant::now();
    while !holds() {
        assert!(begin.elapsed() < HEALED, "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Backs up to a remote destination and restores from it. `valid_options` give access to the destination.
/// `invalid` holds options that do not, and the expected error.
async fn goes_on_from(shelf: &Shelf, to: &str, right: &[&str], wrong: (&[&str], &str)) {
    let lost = World::up(&dev::program(), 1, None).unwrap();
    lost.checks(20).await.unwrap();
    lost.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    lost.run(&["backup", "key", "--out", &shelf.key]).unwrap();
    let now = ["backup", "now", "--to", to];
    refused(&lost, &now, "in `elpis settings set`");
    refused(&lost, &[&now, wrong.0].concat(), wrong.1);
    lost.run(&[&["settings", "set", "--backup-folder", to], right].concat()).unwrap();
    let made = lost.json(&now).unwrap();
    assert_eq!(made["verified"], true, "{made}");
    let id = made["id"].as_str().unwrap();
    lost.run(&["backup", "verify", id, "--from", to]).unwrap();
    assert_eq!(lost.json(&["backup", "list"]).unwrap()[0]["id"], made["id"]);
    // Cover both upload methods: a single request for small files, and multiple parts for large ones.
    lost.run(&["user", "add", "bert", "--role", "reader"]).unwrap();
    save(&lost, "n1", to);
    let mut server = lost.server("n1").await.unwrap();
    let much = "USE elpis; CREATE TABLE much (n INT PRIMARY KEY, t BLOB); \
        INSERT INTO much SELECT seq, RANDOM_BYTES(1000) FROM seq_1_to_3000";
    sqlx::raw_sql(much).execute(&mut server).await.unwrap();
    drop(server);
    lost.run(&["user", "add", "carl", "--role", "reader"]).unwrap();
    assert_eq!(save(&lost, "n1", to)["backups"][0]["gap"], false);
    assert!(
        fs::read_dir(lost.dir().join("n1/database/outgoing")).is_err(),
        "temporary files were left behind"
    );
    drop(lost);

    let new = World::up(&dev::program(), 1, None).unwrap();
    let restore = ["backup", "restore", id, "--from", to, "--yes", "--key", &shelf.key];
    new.run(&[&restore, right, &["--until", "latest"]].concat()).unwrap();
    assert_eq!(names(&new.json(&["user", "list"]).unwrap()), ["admin", "anna", "bert", "carl"]);
    // The restored settings include the destination's credentials.
    assert_eq!(new.json(&["backup", "list"]).unwrap()[0]["verified"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn a_store_keeps_backups() {
    let _machine = super::turn();
    let shelf = Shelf::new();
    let Some(store) = Minio::start(free_address(), &shelf.place.path().join("store")) else { return };
    let [right, wrong] = [minio::PASSWORD, "another-key"].map(|secret| {
        let file = shelf.place.path().join(secret);
        fs::write(&file, secret).unwrap();
        file.display().to_string()
    });
    let url = store.url();
    let with = |file| ["--s3-endpoint", &url, "--s3-access-key", minio::USER, "--s3-secret-key-file", file];
    goes_on_from(&shelf, "s3://site/elpis", &with(&right), (&with(&wrong), "refuses the key")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn an_sftp_server_keeps_backups() {
    let _machine = super::turn();
    let shelf = Shelf::new();
    let Some(server) = Sshd::start(free_address()) else { return };
    server.make_folder("backups");
    let (key, host_key, other) =
        (server.key_file().display().to_string(), server.host_key(), Sshd::new_key().1);
    let with = |host_key| ["--sftp-key-file", &key, "--sftp-host-key", host_key];
    let wrong = (&with(&other)[..], "has another key than the one named");
    goes_on_from(&shelf, &server.address("backups"), &with(&host_key), wrong).await;
}

/// Runs the `backup` job's work on a node when no full backup is due, which archives the binary logs.
fn save(world: &World, node: &str, to: &str) -> Value {
    let data = world.dir().join(node).display().to_string();
    let said = world.run(&["backup", "due", "--data", &data, "--to", to, "--every", "86400"]).unwrap();
    let state: Value = serde_json::from_str(&said).unwrap();
    assert_eq!(state["failed"], "", "{state}");
    state
}

/// Returns the binary log archives of a backup, in order.
fn pieces(shelf: &Shelf, id: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(Path::new(&shelf.to).join(id)).unwrap().map(|one| one.unwrap().path());
    let mut files: Vec<PathBuf> = files.filter(|file| file.to_str().unwrap().contains("/log_")).collect();
    let last = |file: &PathBuf| {
        let name = file.file_name().unwrap().to_str().unwrap().to_owned();
        name.split('_').nth(2).unwrap().rsplit('-').next().unwrap().parse::<u64>().unwrap()
    };
    files.sort_by_key(last);
    files
}

fn now() -> i64 {
    i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap()
}

/// Waits for the next second, which is later than all previous writes, and returns it.
async fn next_second() -> i64 {
    let begun = now();
    while now() == begun {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    begun + 1
}

/// Point-in-time recovery restores everything that was written before the given second, and nothing later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_goes_back_to_a_second() {
    let _machine = super::turn();
    let shelf = Shelf::new();
    let lost = World::up(&dev::program(), 1, None).unwrap();
    let add = |name: &str| lost.run(&["user", "add", name, "--role", "reader"]).unwrap();
    lost.run(&["backup", "key", "--out", &shelf.key]).unwrap();
    let made = lost.json(&["backup", "now", "--to", &shelf.to]).unwrap();
    let id = made["id"].as_str().unwrap();
    add("anna");
    save(&lost, "n1", &shelf.to);
    add("bert");
    let second = next_second().await;
    add("carl");
    save(&lost, "n1", &shelf.to);
    add("dora");
    let state = save(&lost, "n1", &shelf.to);
    assert_eq!(state["backups"][0]["gap"], false, "{state}");
    drop(lost);

    let new = World::up(&dev::program(), 1, None).unwrap();
    let listed = || new.json(&["backup", "list", "--from", &shelf.to]).unwrap()[0].clone();
    let until = listed()["until"].as_i64().unwrap();
    assert!(until >= second && until > made["at"].as_i64().unwrap(), "{}", listed());
    let to = |time: &str| {
        let words = ["backup", "restore", id, "--from", &shelf.to, "--yes", "--force", "--key", &shelf.key];
        let words: Vec<String> = words.into_iter().chain(["--until", time]).map(str::to_owned).collect();
        words
    };
    let refused = |time: &str, why: &str| {
        let words = to(time);
        refused(&new, &words.iter().map(String::as_str).collect::<Vec<_>>(), why);
    };
    let users = || new.json(&["user", "list"]).unwrap();
    refused("2020-01-01 00:00:00", "an older backup may reach it");
    refused(&(until + 60).to_string(), "can be restored to a time after");

    let middle = pieces(&shelf, id)[1].clone();
    let whole = fs::read(&middle).unwrap();
    fs::remove_file(&middle).unwrap();
    assert_eq!(listed()["gap"], true);
    refused(&until.to_string(), "what was written next is lost");
    let mut bent = whole.clone();
    bent[whole.len() / 2] ^= 1;
    fs::write(&middle, &bent).unwrap();
    refused("latest", "is damaged");
    fs::write(&middle, &whole[1..]).unwrap();
    assert_eq!(listed()["gap"], true, "a truncated archive must count as a gap");
    fs::write(&middle, &whole).unwrap();
    assert_eq!(names(&users()), ["admin"], "failed restores must change nothing");

    let words = to(&second.to_string());
    new.run(&words.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    assert_eq!(names(&users()), ["admin", "anna", "bert"]);
    let words = to("latest");
    new.run(&words.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    assert_eq!(names(&users()), ["admin", "anna", "bert", "carl", "dora"]);
}

/// When the job or the primary moves, the next archive continues where the previous one ended. Purged logs
/// cause a gap and a new full backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn any_node_goes_on_with_the_binary_logs() {
    let _machine = super::turn();
    let shelf = Shelf::new();
    let mut world = World::up(&dev::program(), 3, None).unwrap();
    world.healed().await.unwrap();
    world.write(3).await.unwrap();
    world.run(&["backup", "key", "--out", &shelf.key]).unwrap();
    let made = world.json(&["backup", "now", "--to", &shelf.to]).unwrap();
    let id = made["id"].as_str().unwrap();
    // Set the job's saved position, so that no node purges logs that have not been archived.
    let mut server = world.server(&world.primary().await.unwrap()).await.unwrap();
    let memory = "INSERT INTO elpis.tjob_memory (name, value) VALUES ('backup', '{\"saved\":1}')";
    sqlx::raw_sql(memory).execute(&mut server).await.unwrap();
    for node in ["n2", "n3", "n1"] {
        world.run(&["database", "switchover", node]).unwrap();
        let moved = |status: &Value| status["database"]["primary"] == node;
        world.until("a switchover", HEALED, moved).await.unwrap();
        world.healed().await.unwrap();
        for node in ["n1", "n2", "n3"] {
            let state = save(&world, node, &shelf.to);
            let why = fs::read_to_string(shelf.data(id).with_file_name("gap.json")).unwrap_or_default();
            assert_eq!(state["backups"][0]["gap"], false, "{why} {:?}", pieces(&shelf, id));
        }
    }
    assert!(pieces(&shelf, id).len() > 3);
    world.writers.stop();
    world.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    save(&world, "n1", &shelf.to);

    // Manually purge logs that have not been archived.
    world.run(&["user", "add", "bert", "--role", "reader"]).unwrap();
    let mut server = world.server("n1").await.unwrap();
    sqlx::raw_sql("FLUSH BINARY LOGS").execute(&mut server).await.unwrap();
    let begin = Instant::now();
    loop {
        let logs = sqlx::raw_sql("SHOW BINARY LOGS").fetch_all(&mut server).await.unwrap();
        if logs.len() == 1 {
            break;
        }
        // A log that a replica is still reading is not purged.
        assert!(begin.elapsed() < HEALED, "the logs were not purged");
        let newest: String = logs.last().unwrap().try_get_unchecked(0).unwrap();
        let purge = sqlx::AssertSqlSafe(format!("PURGE BINARY LOGS TO '{newest}'"));
        sqlx::raw_sql(purge).execute(&mut server).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let state = save(&world, "n1", &shelf.to);
    let all = state["backups"].as_array().unwrap();
    assert_eq!((all.len(), &all[0]["gap"], &all[1]["gap"]), (2, &false.into(), &true.into()), "{state}");
    world.run(&["user", "add", "carl", "--role", "reader"]).unwrap();
    save(&world, "n2", &shelf.to);
    let written = rows(&mut server).await;
    assert!(written.0 > 0);
    drop(server);
    drop(world);

    let new = World::up(&dev::program(), 1, None).unwrap();
    let newer = all[0]["id"].as_str().unwrap();
    for (id, users) in [(id, &["admin", "anna"][..]), (newer, &["admin", "anna", "bert", "carl"])] {
        let restore = ["backup", "restore", id, "--from", &shelf.to, "--yes", "--force", "--key", &shelf.key];
        new.run(&[&restore[..], &["--until", "latest"]].concat()).unwrap();
        assert_eq!(names(&new.json(&["user", "list"]).unwrap()), users);
        assert_eq!(rows(&mut new.server("n1").await.unwrap()).await, written, "{id}");
    }
}

/// Returns the count and a checksum of the writers' rows.
async fn rows(server: &mut sqlx::mysql::MySqlConnection) -> (i64, u64) {
    let sum = "SELECT COUNT(*), CAST(BIT_XOR(CRC32(id)) AS UNSIGNED) FROM elpis.fault_rows";
    sqlx::query_as(sum).fetch_one(server).await.unwrap()
}

/// Restores a running cluster to an earlier state. A cluster can decrypt its own backups without the
/// operator's key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn a_cluster_goes_back_by_force_and_grows_again() {
    let _machine = super::turn();
    let shelf = Shelf::new();
    let world = World::up(&dev::program(), 1, None).unwrap();
    world.checks(20).await.unwrap();
    world.run(&["backup", "key", "--out", &shelf.key]).unwrap();
    let made = world.json(&["backup", "now", "--to", &shelf.to]).unwrap();
    world.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    let second = next_second().await.to_string();
    world.run(&["user", "add", "mallory", "--role", "admin"]).unwrap();
    let back = ["backup", "restore", made["id"].as_str().unwrap(), "--from", &shelf.to, "--yes", "--force"];
    // No binary logs have been archived yet, so the cluster does that first.
    world.run(&[&back[..], &["--until", &second]].concat()).unwrap();
    assert_eq!(names(&world.json(&["user", "list"]).unwrap()), ["admin", "anna"]);
    world.run(&back).unwrap();
    assert_eq!(names(&world.json(&["user", "list"]).unwrap()), ["admin"]);
    world.run(&["dev", "up", "--detach", "--nodes", "2"]).unwrap();
    // The replica becomes semi-synchronous after its rows have been compared with the primary's.
    world
        .until("a semi-synchronous replica", HEALED, |status| status["database"]["mode"] == "sync")
        .await
        .unwrap();
    refused(&world, &[&back[..], &["--on", "n1"]].concat(), "has more than one node");
}

/// A full destination, a killed process, a corrupt byte or a truncated file must never yield a valid backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn half_a_backup_is_none() {
    let _machine = super::turn();
    let shelf = Shelf::new();
    let world = World::up(&dev::program(), 1, None).unwrap();
    world.checks(20).await.unwrap();
    world.run(&["backup", "key", "--out", &shelf.key]).unwrap();
    let listed = || world.json(&["backup", "list", "--from", &shelf.to]).unwrap();
    let parts = || {
        let names =
            fs::read_dir(&shelf.to).unwrap().map(|one| one.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name != ".lock").count()
    };
    refused(&world, &["backup", "now", "--to", "/nowhere"], "cannot be written to");

    // Simulate a full disk with a file size limit.
    let program = dev::program().display().to_string();
    let now = format!("exec {program} backup now --to {} --dir {}", shelf.to, world.dir().display());
    let start = |before: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{before} {now}")]).stdin(Stdio::null()).stderr(Stdio::piped());
        command.stdout(Stdio::null()).spawn().unwrap()
    };
    let full = start("trap '' XFSZ; ulimit -f 400;").wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&full.stderr).into_owned();
    assert!(!full.status.success() && said.contains("make room there"), "{said}");
    assert_eq!((listed(), parts()), (serde_json::json!([]), 0));

    let mut killed = start("");
    let begin = Instant::now();
    while parts() == 0 {
        assert!(begin.elapsed() < HEALED && killed.try_wait().unwrap().is_none());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert_eq!(
        (listed(), parts()),
        (serde_json::json!([]), 1),
        "the leftovers must not be listed as a backup"
    );

    let made = world.json(&["backup", "now", "--no-verify", "--to", &shelf.to]).unwrap();
    assert_eq!((&made["verified"], parts()), (&false.into(), 1), "the leftovers must be removed: {made}");
    let id = made["id"].as_str().unwrap();
    let verify = ["backup", "verify", id, "--from", &shelf.to];
    world.run(&verify).unwrap();
    assert_eq!(listed()[0]["verified"], true);
    let whole = fs::read(shelf.data(id)).unwrap();
    let mut bent = whole.clone();
    bent[whole.len() / 2] ^= 1;
    for damaged in [&bent[..], &whole[..whole.len() - 1]] {
        fs::write(shelf.data(id), damaged).unwrap();
        refused(&world, &verify, "is damaged");
        assert_eq!(listed()[0]["verified"], false);
    }
    fs::write(shelf.data(id), &whole).unwrap();
    // The data is intact but does not match the manifest.
    let manifest = shelf.data(id).with_file_name("manifest.json");
    let mut changed: Value = serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
    changed["tables"]["tagent"]["rows"] = 7.into();
    fs::write(&manifest, changed.to_string()).unwrap();
    refused(&world, &verify, "tagent had 7 rows");
    assert!(
        fs::read_dir(world.dir().join("n1/database/scratch")).is_err(),
        "temporary files were left behind"
    );
    drop(shelf.place);
}
