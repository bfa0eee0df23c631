//! Recovery tests, with simulated crashes between the steps and while the new store is being built.

use super::*;
use crate::profile::Profile;
use crate::raft_node::{Config, RaftNode};
use crate::state::{Command, NodeState};
use std::time::Duration;

fn config(folder: &Path) -> Config {
    let listen = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    Config {
        data_dir: folder.to_owned(),
        name: "n1".into(),
        listen,
        advertise: listen.to_string(),
        spool_address: String::new(),
        console_address: String::new(),
        gate_address: String::new(),
        profile: Profile::Lan,
    }
}

/// Creates a node with some log entries, stops it, and returns a recovery request for it.
async fn stopped_node(config: &Config) -> RecoveryRequest {
    let mut identity = Identity::open(&config.data_dir).unwrap();
    let node = RaftNode::init_cluster(config.clone(), &mut identity, "c").await.unwrap();
    for number in 0..20 {
        let code = format!("code {number}");
        let open = Command::OpenJoin { code, verifier: "v".into(), expires_ms: number, tries: 5 };
        node.propose(open).await.unwrap();
    }
    node.shutdown().await;
    drop(node);
    wait_for_release(&config.data_dir).await;
    let enrollment = identity.enrollment.unwrap();
    RecoveryRequest::new(&enrollment, 7, "node 2".into(), "recover".into())
}

/// Waits until the last task of a node that was stopped in this process has released its store.
async fn wait_for_release(folder: &Path) {
    LogStore::<TypeConfig>::open(&folder.join("raft.redb")).await.unwrap();
}

/// Checks that the node starts, becomes the leader and accepts entries. Returns its generation.
async fn assert_starts(config: &Config) -> u64 {
    let identity = Identity::open(&config.data_dir).unwrap();
    let generation = identity.enrollment.as_ref().unwrap().generation;
    let node = RaftNode::start(config.clone(), identity).await.unwrap();
    let written = tokio::time::timeout(Duration::from_secs(20), node.propose(Command::ConfigChanged)).await;
    written.unwrap().unwrap();
    let state = node.state().borrow().clone();
    assert_eq!(state.generation, generation, "node.json and the Raft store must agree on the generation");
    assert_eq!(node.raft_view().voters, [2]);
    if generation == 1 {
        assert_eq!(state.joins.len(), 16);
    } else {
        assert!(state.joins.is_empty() && state.revision > RECOVERY_INDEX_JUMP, "{}", state.revision);
        assert!(
            node.raft_view().applied_index > RECOVERY_INDEX_JUMP && node.raft_view().term > RECOVERY_JUMP
        );
        assert_eq!(state.audit.last().unwrap().what, "recover");
        assert_ne!(state.nodes[&2].state, NodeState::Removed);
    }
    node.shutdown().await;
    drop(node);
    wait_for_release(&config.data_dir).await;
    generation
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_any_step_leaves_old_or_new_store() {
    let steps = [Step::StoreCreated, Step::StoreReplaced, Step::GenerationSaved, Step::Done];
    for killed_after in 0..=steps.len() {
        let folder = elpis_test_devices::disk_tempdir();
        let config = config(folder.path());
        let request = stopped_node(&config).await;
        let store = std::fs::read(folder.path().join("raft.redb")).unwrap();
        // Nothing happens until the request is renamed into place, even if a crash left a partial file.
        std::fs::write(folder.path().join("recovery.new"), b"{").unwrap();
        let mut identity = Identity::open(folder.path()).unwrap();
        assert_eq!(roll_forward(&mut identity).await.unwrap(), None);
        request.write(folder.path()).unwrap();
        // A partial new store from an earlier attempt.
        std::fs::write(folder.path().join("raft.redb.recovered"), &store[..store.len() / 2]).unwrap();
        for expected in &steps[..killed_after] {
            // Reopen the identity as after a kill, when only the state on disk remains.
            let mut identity = Identity::open(folder.path()).unwrap();
            assert_eq!(step(&mut identity).await.unwrap(), Some(*expected));
            assert!(folder.path().join("raft.redb").is_file(), "a store must exist after every step");
        }
        let mut identity = Identity::open(folder.path()).unwrap();
        let executed = roll_forward(&mut identity).await.unwrap();
        assert_eq!(
            executed,
            (killed_after < steps.len()).then(|| request.clone()),
            "killed after {killed_after} steps"
        );
        assert_eq!(roll_forward(&mut identity).await.unwrap(), None, "the request runs only once");
        let backup = folder.path().join("raft.redb.before-recovery-2");
        let (old, last, _) = read_all(&backup).await.unwrap();
        assert!(
            old.generation == 1 && last < RECOVERY_INDEX_JUMP && old.joins.len() == 16,
            "the old store is kept"
        );
        assert!(!folder.path().join("raft.redb.recovered").exists());
        assert_eq!(assert_starts(&config).await, 2, "killed after {killed_after} steps");
        assert_eq!(assert_starts(&config).await, 2, "second start");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mismatched_request_changes_nothing() {
    let folder = elpis_test_devices::disk_tempdir();
    let config = config(folder.path());
    let request = stopped_node(&config).await;
    let mismatched = [
        RecoveryRequest { cluster: "other".into(), ..request.clone() },
        RecoveryRequest { node: 3, ..request.clone() },
        RecoveryRequest { generation: 5, ..request.clone() },
        RecoveryRequest { version: 9, ..request.clone() },
    ];
    for request in mismatched {
        request.write(folder.path()).unwrap();
        let mut identity = Identity::open(folder.path()).unwrap();
        let error = roll_forward(&mut identity).await.unwrap_err();
        assert!(matches!(error, RecoveryError::InvalidRequest { .. }), "{error}");
    }
    for corrupt in [b"{".to_vec(), vec![b' '; 70_000]] {
        std::fs::write(folder.path().join("recovery.json"), corrupt).unwrap();
        let mut identity = Identity::open(folder.path()).unwrap();
        assert!(roll_forward(&mut identity).await.is_err());
    }
    std::fs::remove_file(folder.path().join("recovery.json")).unwrap();
    assert_eq!(assert_starts(&config).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_store_is_left_untouched() {
    let folder = elpis_test_devices::disk_tempdir();
    let config = config(folder.path());
    let request = stopped_node(&config).await;
    request.write(folder.path()).unwrap();
    let path = folder.path().join("raft.redb");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes.truncate(5000);
    std::fs::write(&path, &bytes).unwrap();
    let mut identity = Identity::open(folder.path()).unwrap();
    let error = roll_forward(&mut identity).await.unwrap_err();
    assert!(matches!(error, RecoveryError::Store { .. }), "{error}");
    assert!(!folder.path().join("raft.redb.before-recovery-2").exists());
    assert_eq!(identity.enrollment.unwrap().generation, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_recovery_builds_on_snapshot_of_first() {
    let folder = elpis_test_devices::disk_tempdir();
    let config = config(folder.path());
    stopped_node(&config).await.write(folder.path()).unwrap();
    for generation in [2, 3] {
        let mut identity = Identity::open(folder.path()).unwrap();
        assert!(roll_forward(&mut identity).await.unwrap().is_some());
        assert_eq!(assert_starts(&config).await, generation);
        let enrollment = identity.enrollment.unwrap();
        RecoveryRequest::new(&enrollment, 8, "node 2".into(), "recover".into()).write(folder.path()).unwrap();
    }
    let (first, before, _) = read_all(&folder.path().join("raft.redb.before-recovery-2")).await.unwrap();
    let (second, last, _) = read_all(&folder.path().join("raft.redb.before-recovery-3")).await.unwrap();
    assert_eq!((first.generation, second.generation), (1, 2));
    // Entries written after the first recovery are included: both the snapshot and the log that follows it.
    assert!(last > before + RECOVERY_INDEX_JUMP && second.config_revision == first.config_revision + 1);
}
