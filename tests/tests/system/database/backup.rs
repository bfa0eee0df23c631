//! Backups: created under load, verified, and restored onto other clusters. Incomplete or damaged backups
//! must be rejected.

mod secrets;

use super::dev;
use super::world::{DatabaseCluster, RECOVERY_TIMEOUT};
use crate::support::minio::{self, Minio};
use crate::support::recorder::Recorder;
use crate::support::sshd::Sshd;
use elpis_test_devices::free_address;
use elpis_test_devices::wait_within;
use secrets::PlantedSecrets;
use serde_json::Value;
use sqlx::Row;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A backup directory and the operator's key file.
struct BackupDir {
    destination: String,
    key: String,
    temp_dir: tempfile::TempDir,
}

impl BackupDir {
    fn new() -> BackupDir {
        let temp_dir = tempfile::tempdir().unwrap();
        let name = |name: &str| temp_dir.path().join(name).display().to_string();
        let (to, key) = (name("backups"), name("key"));
        fs::create_dir(&to).unwrap();
        BackupDir { destination: to, key, temp_dir }
    }

    fn data_file(&self, id: &str) -> PathBuf {
        Path::new(&self.destination).join(id).join("data.age")
    }
}

fn assert_fails(cluster: &DatabaseCluster, arguments: &[&str], expected: &str) {
    let error = cluster.run(arguments).unwrap_err().to_string();
    assert!(error.contains(expected), "{expected:?}: {error}");
}

fn names(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|entry| entry["name"].as_str().unwrap()).collect()
}

/// Waits until check runs have been recorded since this Unix time.
async fn wait_for_checks_since(cluster: &DatabaseCluster, since: i64) {
    let started = Instant::now();
    loop {
        let run_history = cluster.json(&["ledger", "check", "--from", &since.to_string(), "--to", "0s"]);
        if run_history.as_ref().is_ok_and(|run_history| run_history["recorded"].as_u64() > Some(0)) {
            return;
        }
        assert!(started.elapsed() < RECOVERY_TIMEOUT, "{run_history:?}{}", cluster.logs());
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// The cluster and all its disks are lost. Only the backup directory and a key that was stored elsewhere
/// remain.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_onto_a_new_cluster() {
    let backups = BackupDir::new();
    let original = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    original.add_checks(20).await.unwrap();
    original.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    wait_for_checks_since(&original, 0).await;
    assert_fails(&original, &["backup", "now", "--to", &backups.destination], "there is no key yet");
    original.run(&["backup", "key", "--out", &backups.key]).unwrap();
    assert_fails(&original, &["backup", "key"], "already has a backup key");
    // Backups run automatically once a destination is set.
    original.run(&["settings", "set", "--backup-folder", &backups.destination]).unwrap();
    let started = Instant::now();
    // Trigger the job manually instead of waiting for its next poll.
    while let Err(error) = original.run(&["job", "run", "backup"]) {
        assert!(started.elapsed() < RECOVERY_TIMEOUT, "{error}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    while original.json(&["backup", "list", "--from", &backups.destination]).unwrap()[0]["verified"] != true {
        let jobs = original.json(&["job", "list"]);
        assert!(started.elapsed() < RECOVERY_TIMEOUT, "{jobs:?}{}", original.logs());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    // Configure a history database that is unreachable: nothing listens on port 1.
    let history = "INSERT INTO elpis.tconfig (token, value) VALUES ('history_db_enabled', '1'), \
        ('history_db_host', '127.0.0.1'), ('history_db_port', '1'), ('history_db_name', 'old'), ('history_db_user', 'x'), \
        ('history_db_string_days', '10') \
        ON DUPLICATE KEY UPDATE value=VALUES(value)";
    let mut server = original.connect_to_server("n1").await.unwrap();
    sqlx::query(history).execute(&mut server).await.unwrap();
    let unarchived =
        "INSERT INTO elpis.tagent_data_string VALUES (9999, UNIX_TIMESTAMP() - 9 * 86400, 0, 'waiting')";
    sqlx::query(unarchived).execute(&mut server).await.unwrap();
    let receiver = Recorder::webhook();
    let url = format!("http://127.0.0.1:{}", receiver.port);
    original.run(&["alert", "way", "set", "Hook", "--to", &format!("{url}/hook")]).unwrap();
    original.run(&["alert", "delivery", "--heartbeat", &format!("{url}/beat")]).unwrap();
    let queued = "INSERT INTO elpis.tmessage (id_alert_action, kind, reference, queued_ms, due_ms, news) \
        SELECT id, 'test', 1, UNIX_TIMESTAMP() * 1000, (UNIX_TIMESTAMP() + 86400) * 1000, '{}' FROM elpis.talert_actions";
    sqlx::query(queued).execute(&mut server).await.unwrap();
    drop(server);
    super::audit::wait_until_intact(&original, |_| true).await;
    let backup = original.json(&["backup", "now", "--to", &backups.destination]).unwrap();
    assert_eq!(backup["verified"], true, "{backup}");
    let agents = original.json(&["agent", "list"]).unwrap();
    assert!(!agents.as_array().unwrap().is_empty());
    let original_key =
        format!("\"id\":\"{}-", original.status().await.unwrap()["uuid"].as_str().unwrap().replace('-', ""));
    drop(original);

    let new = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    let id = backup["id"].as_str().unwrap();
    let listed = new.json(&["backup", "list", "--from", &backups.destination]).unwrap();
    assert_eq!((&listed[0]["id"], &listed[0]["verified"]), (&backup["id"], &true.into()), "{listed}");
    let restore = ["backup", "restore", id, "--from", &backups.destination];
    assert_fails(&new, &[&restore[..], &["--yes"]].concat(), "no available key can decrypt backup");
    assert_fails(&new, &[&restore[..], &["--key", &backups.key]].concat(), "nothing was changed");
    let with_key = [&restore[..], &["--yes", "--key", &backups.key]].concat();
    let received = receiver.received().len();
    let output = new.run(&with_key).unwrap();
    for notice in ["The heartbeat has been paused", "queued in the backup (1)", "Archiving is paused"] {
        assert!(output.contains(notice), "{output}");
    }
    let since = i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
    assert_eq!(names(&new.json(&["agent", "list"]).unwrap()), names(&agents));
    assert!(names(&new.json(&["user", "list"]).unwrap()).contains(&"anna"));
    // The new cluster's nodes and processes have the same names and numbers as the lost ones, and must not be
    // mistaken for them.
    wait_for_checks_since(&new, since).await;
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
    assert_eq!(texts.fetch_all(&mut new.connect_to_server("n1").await.unwrap()).await.unwrap().len(), 1);
    let status = new.status().await.unwrap();
    assert_eq!(status["generation"], 2, "{status}");
    super::audit::assert_intact_after_restore(&new).await;

    let due = sqlx::query("UPDATE elpis.tmessage SET due_ms=queued_ms WHERE kind='test'");
    due.execute(&mut new.connect_to_server("n1").await.unwrap()).await.unwrap();
    // Encrypting the URL again must not end the pause.
    secrets::rotate(&new).await;
    new.run(&["job", "run", "heartbeat"]).unwrap();
    let jobs = || new.run(&["job", "list", "--json"]).unwrap();
    wait_within(RECOVERY_TIMEOUT, "the heartbeat job has run", async || {
        jobs().contains("paused since the restore")
    })
    .await;
    assert_eq!(receiver.received().len(), received, "no heartbeat or notification may be sent");
    new.run(&["backup", "resume", "--notifications", "resend"]).unwrap();
    let is_repeat = |body: &String| body.contains("\"possible_repeat\":true") && body.contains(&original_key);
    wait_within(RECOVERY_TIMEOUT, "the notification is sent as a repeat, with its key", async || {
        receiver.received().iter().any(is_repeat)
    })
    .await;
    new.run(&["job", "run", "heartbeat"]).unwrap();
    wait_within(RECOVERY_TIMEOUT, "the heartbeat is requested", async || {
        receiver.received()[received..].iter().any(String::is_empty)
    })
    .await;

    assert_fails(&new, &with_key, "which would be lost");
}

/// Backs up to a remote destination and restores from it. `valid_options` give access to the destination.
/// `invalid` holds options that do not, and the expected error.
async fn check_remote_backup(
    backups: &BackupDir,
    to: &str,
    valid_options: &[&str],
    invalid: (&[&str], &str),
) {
    let original = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    original.add_checks(20).await.unwrap();
    original.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    original.run(&["backup", "key", "--out", &backups.key]).unwrap();
    let now = ["backup", "now", "--to", to];
    assert_fails(&original, &now, "set them with `elpis settings set`");
    assert_fails(&original, &[&now, invalid.0].concat(), invalid.1);
    secrets::wait_for_encryption(&original).await;
    original.run(&[&["settings", "set", "--backup-folder", to], valid_options].concat()).unwrap();
    let backup = original.json(&now).unwrap();
    assert_eq!(backup["verified"], true, "{backup}");
    let id = backup["id"].as_str().unwrap();
    original.run(&["backup", "verify", id, "--from", to]).unwrap();
    assert_eq!(original.json(&["backup", "list"]).unwrap()[0]["id"], backup["id"]);
    // Cover both upload methods: a single request for small files, and multiple parts for large ones.
    original.run(&["user", "add", "bert", "--role", "reader"]).unwrap();
    archive_binlogs(&original, "n1", to);
    let mut server = original.connect_to_server("n1").await.unwrap();
    let bulk_insert = "USE elpis; CREATE TABLE much (n INT PRIMARY KEY, t BLOB); \
        INSERT INTO much SELECT seq, RANDOM_BYTES(1000) FROM seq_1_to_3000";
    sqlx::raw_sql(bulk_insert).execute(&mut server).await.unwrap();
    drop(server);
    original.run(&["user", "add", "carl", "--role", "reader"]).unwrap();
    assert_eq!(archive_binlogs(&original, "n1", to)["backups"][0]["gap"], false);
    assert!(
        fs::read_dir(original.dir().join("n1/database/outgoing")).is_err(),
        "temporary files were left behind"
    );
    drop(original);

    let new = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    let restore = ["backup", "restore", id, "--from", to, "--yes", "--key", &backups.key];
    new.run(&[&restore, valid_options, &["--until", "latest"]].concat()).unwrap();
    assert_eq!(names(&new.json(&["user", "list"]).unwrap()), ["admin", "anna", "bert", "carl"]);
    // The restored settings include the destination's credentials.
    assert_eq!(new.json(&["backup", "list"]).unwrap()[0]["verified"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-mariadb"]
async fn backs_up_to_s3() {
    let backups = BackupDir::new();
    let store = Minio::start(free_address(), &backups.temp_dir.path().join("store"));
    let [right, wrong] = [minio::PASSWORD, "another-key"].map(|secret| {
        let file = backups.temp_dir.path().join(secret);
        fs::write(&file, secret).unwrap();
        file.display().to_string()
    });
    let url = store.url();
    let with = |file| ["--s3-endpoint", &url, "--s3-access-key", minio::USER, "--s3-secret-key-file", file];
    check_remote_backup(
        &backups,
        "s3://site/elpis",
        &with(&right),
        (&with(&wrong), "rejected the credentials"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-mariadb"]
async fn backs_up_to_sftp() {
    let backups = BackupDir::new();
    let server = Sshd::start(free_address());
    server.create_dir("backups");
    let (key, host_key, other) =
        (server.key_file().display().to_string(), server.host_key(), Sshd::new_key().1);
    let with = |host_key| ["--sftp-key-file", &key, "--sftp-host-key", host_key];
    let wrong = (&with(&other)[..], "host key does not match the configured one");
    check_remote_backup(&backups, &server.address("backups"), &with(&host_key), wrong).await;
}

/// Runs the `backup` job's work on a node when no full backup is due, which archives the binary logs.
fn archive_binlogs(cluster: &DatabaseCluster, node: &str, to: &str) -> Value {
    let data = cluster.dir().join(node).display().to_string();
    let output = cluster.run(&["backup", "due", "--data", &data, "--to", to, "--every", "86400"]).unwrap();
    let state: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(state["failed"], "", "{state}");
    state
}

/// Returns the binary log archives of a backup, in order.
fn binlog_archives(backups: &BackupDir, id: &str) -> Vec<PathBuf> {
    let files =
        fs::read_dir(Path::new(&backups.destination).join(id)).unwrap().map(|entry| entry.unwrap().path());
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
/// The credentials are in no dump or log, and work after the restore although the keys have changed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_to_a_point_in_time() {
    let backups = BackupDir::new();
    let original = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    let add = |name: &str| original.run(&["user", "add", name, "--role", "reader"]).unwrap();
    let planted = PlantedSecrets::plant(&original).await;
    original.run(&["backup", "key", "--out", &backups.key]).unwrap();
    let backup = original.json(&["backup", "now", "--to", &backups.destination]).unwrap();
    let id = backup["id"].as_str().unwrap();
    add("anna");
    archive_binlogs(&original, "n1", &backups.destination);
    secrets::rotate(&original).await;
    planted.assert_check_works().await;
    PlantedSecrets::assert_not_leaked(&original).await;
    add("bert");
    let second = next_second().await;
    add("carl");
    archive_binlogs(&original, "n1", &backups.destination);
    let new_key = format!("{}.new", backups.key);
    original.run(&["backup", "key", "--replace", "--out", &new_key]).unwrap();
    add("dora");
    let state = archive_binlogs(&original, "n1", &backups.destination);
    assert_eq!(state["backups"][0]["gap"], false, "{state}");
    drop(original);

    let new = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    let listed = || new.json(&["backup", "list", "--from", &backups.destination]).unwrap()[0].clone();
    let until = listed()["until"].as_i64().unwrap();
    assert!(until >= second && until > backup["at"].as_i64().unwrap(), "{}", listed());
    let restore_args = |time: &str| {
        let args = [
            "backup",
            "restore",
            id,
            "--from",
            &backups.destination,
            "--yes",
            "--force",
            "--key",
            &backups.key,
        ];
        let args: Vec<String> = args.into_iter().chain(["--until", time]).map(str::to_owned).collect();
        args
    };
    let assert_restore_fails = |time: &str, expected: &str| {
        let args = restore_args(time);
        assert_fails(&new, &args.iter().map(String::as_str).collect::<Vec<_>>(), expected);
    };
    let users = || new.json(&["user", "list"]).unwrap();
    assert_restore_fails("2020-01-01 00:00:00", "try an older backup");
    assert_restore_fails(&(until + 60).to_string(), "can only be restored to a time after");

    let middle = binlog_archives(&backups, id)[1].clone();
    let intact = fs::read(&middle).unwrap();
    fs::remove_file(&middle).unwrap();
    assert_eq!(listed()["gap"], true);
    assert_restore_fails(&until.to_string(), "later transactions are missing");
    let mut corrupt = intact.clone();
    corrupt[intact.len() / 2] ^= 1;
    fs::write(&middle, &corrupt).unwrap();
    assert_restore_fails("latest", "is damaged");
    fs::write(&middle, &intact[1..]).unwrap();
    assert_eq!(listed()["gap"], true, "a truncated archive must count as a gap");
    fs::write(&middle, &intact).unwrap();
    assert_eq!(names(&users()), ["admin"], "failed restores must change nothing");

    let args = restore_args(&second.to_string());
    new.run(&args.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    assert_eq!(names(&users()), ["admin", "anna", "bert"]);
    planted.assert_check_works().await;
    super::audit::assert_intact_after_restore(&new).await;
    // The last archive is encrypted to the new backup key.
    assert_restore_fails("latest", "put the old and the new key into one file");
    fs::write(&backups.key, [&backups.key, &new_key].map(|file| fs::read(file).unwrap()).concat()).unwrap();
    let args = restore_args("latest");
    new.run(&args.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    assert_eq!(names(&users()), ["admin", "anna", "bert", "carl", "dora"]);
    planted.assert_check_works().await;
    super::audit::assert_intact_after_restore(&new).await;
}

/// A backup whose data key is wrapped to another backup key fails verification. It still restores, and that
/// other key recovers the credentials.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-mariadb"]
async fn restores_without_the_data_key_and_recovers_it() {
    let backups = BackupDir::new();
    let original = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    let planted = PlantedSecrets::plant(&original).await;
    original.run(&["user", "add", "script"]).unwrap();
    original.run(&["token", "create", "ci", "--user", "script"]).unwrap();
    original.run(&["agent", "token", "create"]).unwrap();
    original.run(&["agent", "add", "shop"]).unwrap();
    original.run(&["status-page", "add", "shop", "--component", "shop"]).unwrap();
    let old_key = format!("{}.old", backups.key);
    let old_public = original.json(&["backup", "key", "--out", &old_key]).unwrap()["public"].clone();
    let mut server = original.connect_to_server("n1").await.unwrap();
    let schedule =
        "INSERT IGNORE INTO elpis.treport_schedule (name, enabled, cluster) VALUES ('Daily', 0, 'original')";
    sqlx::raw_sql(schedule).execute(&mut server).await.unwrap();
    let save = "SELECT backup_wrapped_key, backup_recipient INTO @wrapped, @recipient FROM elpis.tdata_key";
    sqlx::raw_sql(save).execute(&mut server).await.unwrap();
    original.run(&["backup", "key", "--replace", "--out", &backups.key]).unwrap();
    let revert = "UPDATE elpis.tdata_key SET backup_wrapped_key=@wrapped, backup_recipient=@recipient";
    sqlx::raw_sql(revert).execute(&mut server).await.unwrap();
    assert_fails(
        &original,
        &["backup", "now", "--to", &backups.destination],
        "not wrapped to its backup key",
    );
    drop(server);
    drop(original);

    let new = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    let backup = new.json(&["backup", "list", "--from", &backups.destination]).unwrap()[0].clone();
    assert_eq!(backup["verified"], false, "{backup}");
    let id = backup["id"].as_str().unwrap();
    let restore = ["backup", "restore", id, "--from", &backups.destination, "--yes", "--key", &backups.key];
    let output = new.run(&restore).unwrap();
    for part in [
        "backup restored",
        "API tokens restored: 1.",
        "Status pages restored: 1.",
        "Enrollment tokens restored:",
        "scheduled reports. If this cluster replaces",
        "elpis secret recover",
        old_public.as_str().unwrap(),
    ] {
        assert!(output.contains(part), "{output}");
    }
    let check = new.json(&["check", "add", "tcp 127.0.0.1:9", "--agent", "after-the-restore"]).unwrap();
    assert!(check["id"].as_u64() > Some(1_000_000), "a poller's buffer may have any lower ID: {check}");
    let remote = ["backup", "list", "--from", "s3://site/elpis"];
    assert_fails(&new, &remote, "cannot decrypt the setting s3_secret_key");
    new.run(&["secret", "recover", "--key", &old_key]).unwrap();
    planted.assert_check_works().await;
}

/// When the job or the primary moves, the next archive continues where the previous one ended. Purged logs
/// cause a gap and a new full backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-mariadb"]
async fn any_node_continues_binlog_archiving() {
    let backups = BackupDir::new();
    let mut cluster = DatabaseCluster::up(&dev::program(), 3, None).unwrap();
    cluster.wait_until_healthy().await.unwrap();
    cluster.start_writers(3).await.unwrap();
    cluster.run(&["backup", "key", "--out", &backups.key]).unwrap();
    let backup = cluster.json(&["backup", "now", "--to", &backups.destination]).unwrap();
    let id = backup["id"].as_str().unwrap();
    // Set the job's saved position, so that no node purges logs that have not been archived.
    let mut server = cluster.connect_to_server(&cluster.primary().await.unwrap()).await.unwrap();
    let job_state = "INSERT INTO elpis.tjob_memory (name, value) VALUES ('backup', '{\"saved\":1}')";
    sqlx::raw_sql(job_state).execute(&mut server).await.unwrap();
    for node in ["n2", "n3", "n1"] {
        cluster.run(&["database", "switchover", node]).unwrap();
        let moved = |status: &Value| status["database"]["primary"] == node;
        cluster.wait_for_status("a switchover", RECOVERY_TIMEOUT, moved).await.unwrap();
        cluster.wait_until_healthy().await.unwrap();
        for node in ["n1", "n2", "n3"] {
            let state = archive_binlogs(&cluster, node, &backups.destination);
            let gap_info =
                fs::read_to_string(backups.data_file(id).with_file_name("gap.json")).unwrap_or_default();
            assert_eq!(state["backups"][0]["gap"], false, "{gap_info} {:?}", binlog_archives(&backups, id));
        }
    }
    assert!(binlog_archives(&backups, id).len() > 3);
    cluster.writers.stop();
    cluster.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    archive_binlogs(&cluster, "n1", &backups.destination);

    // Manually purge logs that have not been archived.
    cluster.run(&["user", "add", "bert", "--role", "reader"]).unwrap();
    let mut server = cluster.connect_to_server("n1").await.unwrap();
    sqlx::raw_sql("FLUSH BINARY LOGS").execute(&mut server).await.unwrap();
    let started = Instant::now();
    loop {
        let logs = sqlx::raw_sql("SHOW BINARY LOGS").fetch_all(&mut server).await.unwrap();
        if logs.len() == 1 {
            break;
        }
        // A log that a replica is still reading is not purged.
        assert!(started.elapsed() < RECOVERY_TIMEOUT, "the logs were not purged");
        let newest: String = logs.last().unwrap().try_get_unchecked(0).unwrap();
        let purge = sqlx::AssertSqlSafe(format!("PURGE BINARY LOGS TO '{newest}'"));
        sqlx::raw_sql(purge).execute(&mut server).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let state = archive_binlogs(&cluster, "n1", &backups.destination);
    let all = state["backups"].as_array().unwrap();
    assert_eq!((all.len(), &all[0]["gap"], &all[1]["gap"]), (2, &false.into(), &true.into()), "{state}");
    cluster.run(&["user", "add", "carl", "--role", "reader"]).unwrap();
    archive_binlogs(&cluster, "n2", &backups.destination);
    let written = row_summary(&mut server).await;
    assert!(written.0 > 0);
    drop(server);
    drop(cluster);

    let new = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    let newer = all[0]["id"].as_str().unwrap();
    for (id, users) in [(id, &["admin", "anna"][..]), (newer, &["admin", "anna", "bert", "carl"])] {
        let restore = [
            "backup",
            "restore",
            id,
            "--from",
            &backups.destination,
            "--yes",
            "--force",
            "--key",
            &backups.key,
        ];
        new.run(&[&restore[..], &["--until", "latest"]].concat()).unwrap();
        assert_eq!(names(&new.json(&["user", "list"]).unwrap()), users);
        assert_eq!(row_summary(&mut new.connect_to_server("n1").await.unwrap()).await, written, "{id}");
    }
}

/// Returns the count and a checksum of the writers' rows.
async fn row_summary(server: &mut sqlx::mysql::MySqlConnection) -> (i64, u64) {
    let sum = "SELECT COUNT(*), CAST(BIT_XOR(CRC32(id)) AS UNSIGNED) FROM elpis.fault_rows";
    sqlx::query_as(sum).fetch_one(server).await.unwrap()
}

/// Restores a running cluster to an earlier state. A cluster can decrypt its own backups without the
/// operator's key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-mariadb"]
async fn cluster_can_grow_after_forced_restore() {
    let backups = BackupDir::new();
    let cluster = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    cluster.add_checks(20).await.unwrap();
    cluster.run(&["backup", "key", "--out", &backups.key]).unwrap();
    let backup = cluster.json(&["backup", "now", "--to", &backups.destination]).unwrap();
    cluster.run(&["user", "add", "anna", "--role", "reader"]).unwrap();
    let second = next_second().await.to_string();
    cluster.run(&["user", "add", "mallory", "--role", "admin"]).unwrap();
    let restore = [
        "backup",
        "restore",
        backup["id"].as_str().unwrap(),
        "--from",
        &backups.destination,
        "--yes",
        "--force",
    ];
    // No binary logs have been archived yet, so the cluster does that first.
    cluster.run(&[&restore[..], &["--until", &second]].concat()).unwrap();
    assert_eq!(names(&cluster.json(&["user", "list"]).unwrap()), ["admin", "anna"]);
    cluster.run(&restore).unwrap();
    assert_eq!(names(&cluster.json(&["user", "list"]).unwrap()), ["admin"]);
    cluster.run(&["dev", "up", "--detach", "--nodes", "2"]).unwrap();
    // The replica becomes semi-synchronous after its rows have been compared with the primary's.
    cluster
        .wait_for_status("a semi-synchronous replica", RECOVERY_TIMEOUT, |status| {
            status["database"]["mode"] == "sync"
        })
        .await
        .unwrap();
    assert_fails(&cluster, &[&restore[..], &["--on", "n1"]].concat(), "has more than one node");
}

/// A full destination, a killed process, a corrupt byte or a truncated file must never yield a valid backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-mariadb"]
async fn rejects_incomplete_and_damaged_backups() {
    let backups = BackupDir::new();
    let cluster = DatabaseCluster::up(&dev::program(), 1, None).unwrap();
    cluster.add_checks(20).await.unwrap();
    cluster.run(&["backup", "key", "--out", &backups.key]).unwrap();
    let listed = || cluster.json(&["backup", "list", "--from", &backups.destination]).unwrap();
    let parts = || {
        let names = fs::read_dir(&backups.destination)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name != ".lock").count()
    };
    assert_fails(&cluster, &["backup", "now", "--to", "/nowhere"], "cannot write to /nowhere");

    // Simulate a full disk with a file size limit.
    let program = dev::program().display().to_string();
    let now =
        format!("exec {program} backup now --to {} --dir {}", backups.destination, cluster.dir().display());
    let start = |before: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{before} {now}")]).stdin(Stdio::null()).stderr(Stdio::piped());
        command.stdout(Stdio::null()).spawn().unwrap()
    };
    let full = start("trap '' XFSZ; ulimit -f 400;").wait_with_output().unwrap();
    let output = String::from_utf8_lossy(&full.stderr).into_owned();
    assert!(!full.status.success() && output.contains("free up space"), "{output}");
    assert_eq!((listed(), parts()), (serde_json::json!([]), 0));

    let mut killed = start("");
    let started = Instant::now();
    while parts() == 0 {
        assert!(started.elapsed() < RECOVERY_TIMEOUT && killed.try_wait().unwrap().is_none());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert_eq!(
        (listed(), parts()),
        (serde_json::json!([]), 1),
        "the leftovers must not be listed as a backup"
    );

    let backup = cluster.json(&["backup", "now", "--no-verify", "--to", &backups.destination]).unwrap();
    assert_eq!((&backup["verified"], parts()), (&false.into(), 1), "the leftovers must be removed: {backup}");
    let id = backup["id"].as_str().unwrap();
    let verify = ["backup", "verify", id, "--from", &backups.destination];
    cluster.run(&verify).unwrap();
    assert_eq!(listed()[0]["verified"], true);
    let intact = fs::read(backups.data_file(id)).unwrap();
    let mut corrupt = intact.clone();
    corrupt[intact.len() / 2] ^= 1;
    for damaged in [&corrupt[..], &intact[..intact.len() - 1]] {
        fs::write(backups.data_file(id), damaged).unwrap();
        assert_fails(&cluster, &verify, "is damaged");
        assert_eq!(listed()[0]["verified"], false);
    }
    fs::write(backups.data_file(id), &intact).unwrap();
    // The data is intact but does not match the manifest.
    let manifest = backups.data_file(id).with_file_name("manifest.json");
    let mut changed: Value = serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
    changed["tables"]["tagent"]["rows"] = 7.into();
    fs::write(&manifest, changed.to_string()).unwrap();
    assert_fails(&cluster, &verify, "tagent should have 7 rows");
    assert!(
        fs::read_dir(cluster.dir().join("n1/database/scratch")).is_err(),
        "temporary files were left behind"
    );
    drop(backups.temp_dir);
}
