//! Storms of problems leave every node within the memory of the smallest machine.

use super::{NODES, TIMEOUT};
use crate::support::dev::DevCluster;
use crate::support::recorder::Recorder;
use std::path::PathBuf;

const AGENTS: usize = 400;
const MODULES_PER_AGENT: usize = 100;
const FAILING_AGENTS: usize = 50;
/// The first half fills the buffer pool, and the statement caches of the primary's connections.
const STORMS: usize = 20;
/// A machine with 2 GiB, less 300 MiB for its system.
const NODE_MIB: u64 = 2048 - 300;
/// What remains beside a full buffer pool.
const BUDGET_MIB: u64 = NODE_MIB - 512;

/// Sends a report of every agent, in which the first ones have this value, and waits until all are evaluated.
fn report(dev: &DevCluster, round: usize, value: u32) {
    let dir = tempfile::tempdir().unwrap();
    let files = Vec::from_iter((0..AGENTS).map(|agent| {
        let value = if agent < FAILING_AGENTS { value } else { 1 };
        let module = |n| {
            format!("<module><name>m{n}</name><type>generic_data</type><data>{value}.{round:02}</data><min_critical>90</min_critical></module>")
        };
        let modules = String::from_iter((0..MODULES_PER_AGENT).map(module));
        let file = dir.path().join(format!("storm-{agent}.{round}.data"));
        std::fs::write(&file, format!("<agent_data agent_name='storm-{agent}' interval='3600'>{modules}</agent_data>")).unwrap();
        file.display().to_string()
    }));
    let server = dev.address("TENTACLE", NODES[round % NODES.len()]);
    let send = ["tentacle-client", "send", "--server", &server].into_iter();
    dev.run(&Vec::from_iter(send.chain(files.iter().map(String::as_str))));
    let states = "SELECT COUNT(*), COALESCE(SUM(s.status=1), 0) FROM tmodule_state s JOIN tagent a USING (id_agent) WHERE a.name LIKE 'storm-%'";
    let expected = format!(
        "{}\t{}",
        AGENTS * MODULES_PER_AGENT,
        usize::from(value > 90) * FAILING_AGENTS * MODULES_PER_AGENT
    );
    dev.wait_until(&format!("round {round} is evaluated"), TIMEOUT, || {
        dev.sql(states) == [expected.as_str()]
    });
}

/// Returns the process IDs of a node, and their anonymous memory in MiB without the pages in MariaDB's buffer pool.
fn measure(dev: &DevCluster, node: usize) -> (Vec<String>, u64) {
    let (env, suffix) = (dev.run(&["dev", "env"]), format!("_{node}="));
    let pids = env
        .lines()
        .filter_map(|line| Some(line.strip_prefix("ELPIS_PID_")?.split_once(&suffix)?.1.trim_matches('\'')));
    let pids = Vec::from_iter(pids.map(str::to_owned));
    let kib = |pid: &String| -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse().ok())
            .unwrap()
    };
    let pages = "SELECT variable_value FROM information_schema.global_status WHERE variable_name='Innodb_buffer_pool_pages_data'";
    let socket = dev.dir().join(format!("n{node}/database/gate/s"));
    let mut client = std::process::Command::new("mariadb");
    let pages = client.args(["--no-defaults", "-NBe", pages, "-S"]).arg(socket).output().unwrap().stdout;
    let pool_kib = 16 * String::from_utf8(pages).unwrap().trim().parse::<u64>().unwrap();
    let mib = (pids.iter().map(kib).sum::<u64>() - pool_kib) / 1024;
    (pids, mib)
}

/// A cgroup in which the kernel kills a process if the limit is exceeded. It must outlive its processes.
struct MemoryLimit(PathBuf);

impl MemoryLimit {
    fn new(node: &str, pids: &[String], mib: u64) -> MemoryLimit {
        let own = std::fs::read_to_string("/proc/self/cgroup").unwrap();
        let (parent, file) = match own.lines().find_map(|line| line.split_once(":memory:")) {
            Some((_, path)) => (format!("/sys/fs/cgroup/memory{path}"), "memory.limit_in_bytes"),
            None => ("/sys/fs/cgroup".to_owned(), "memory.max"),
        };
        let limit = MemoryLimit(format!("{parent}/elpis-{}-{node}", std::process::id()).into());
        std::fs::create_dir(&limit.0).expect("this test needs root");
        std::fs::write(limit.0.join(file), (mib << 20).to_string()).unwrap();
        pids.iter().for_each(|pid| std::fs::write(limit.0.join("cgroup.procs"), pid).unwrap());
        limit
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir(&self.0) {
            eprintln!("cannot remove {}: {error}", self.0.display());
        }
    }
}

#[test]
#[ignore = "9 minutes: make soak"]
fn memory_levels_off_and_notifications_continue_in_storms() {
    let mut limits = Vec::new();
    let dev = DevCluster::managed(&[]);
    // The memory that is already in use stays with the old cgroup.
    limits.extend((1..).zip(NODES).map(|(number, node)| {
        let (pids, used_mib) = measure(&dev, number);
        MemoryLimit::new(node, &pids, NODE_MIB - used_mib)
    }));
    let webhook = Recorder::webhook();
    dev.run(&["alert", "setup", "--webhook", &format!("http://127.0.0.1:{}/", webhook.port)]);
    dev.run(&["alert", "rule", "set", "Critical", "--gather", "0", "--consecutive-samples", "1"]);
    report(&dev, 0, 1);
    let storms = Vec::from_iter((1..=STORMS).map(|storm| {
        report(&dev, 2 * storm - 1, 95);
        // The storms queue more notifications than one webhook takes, so a backlog grows.
        let received = webhook.received().len();
        report(&dev, 2 * storm, 1);
        dev.wait_until("notifications continue", TIMEOUT, || webhook.received().len() > received);
        [1, 2, 3].map(|node| measure(&dev, node))
    }));
    for node in 0..NODES.len() {
        let mib = Vec::from_iter(storms.iter().map(|storm| storm[node].1));
        println!("{}: {mib:?} MiB besides the buffer pool", NODES[node]);
        assert_eq!(storms[0][node].0, storms[STORMS - 1][node].0, "a process has restarted");
        let peak = |mib: &[u64]| *mib.iter().max().unwrap();
        let (first, second) = mib.split_at(STORMS / 2);
        assert!(peak(&mib) <= BUDGET_MIB && peak(second) <= peak(first) + 30, "{mib:?}");
    }
}
