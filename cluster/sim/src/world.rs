//! The simulated environment of the nodes (processes, clocks and links), which also collects the trace and
//! the violations.

use crate::db::Db;
use crate::invariants::Checker;
use crate::runtime::{virtual_ms, virtual_ns};
use elpis_node_api::NodeId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::task::Waker;

/// Number of host slots. Slot 0 is the simulator itself.
pub(crate) const MAX_HOSTS: usize = 6;

/// A small seeded generator (SplitMix64).
#[derive(Clone, Debug)]
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn new(seed: u64) -> Rng {
        Rng(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ 0x5851_F42D_4C95_7F2D)
    }
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }
    /// Returns a number in `low..=high`.
    pub(crate) fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.next() % (high - low + 1)
    }
    pub(crate) fn chance(&mut self, percent: u64) -> bool {
        self.next() % 100 < percent
    }
    pub(crate) fn pick<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        if items.is_empty() {
            return None;
        }
        let at = self.next() % items.len() as u64;
        items.get(usize::try_from(at).unwrap_or(0)).copied()
    }
}

/// A host's clocks. Boot time and monotonic time are identical here, because no host is ever suspended.
#[derive(Clone, Copy, Debug)]
struct Clock {
    base: u64,
    base_virtual: u64,
    /// Drift: the clock runs at a rate of 1 + ppm / 10^6.
    ppm: i64,
    /// Whether the clock is stopped, as in a paused virtual machine.
    frozen: bool,
    wall_ms: i64,
}

impl Clock {
    fn at(&self, virtual_ns: u64) -> u64 {
        if self.frozen {
            return self.base;
        }
        let passed = i64::try_from(virtual_ns - self.base_virtual).unwrap_or(i64::MAX);
        self.base.saturating_add_signed(passed + scale_ppm(passed, self.ppm))
    }
}

/// Returns `ppm` millionths of a value.
fn scale_ppm(value: i64, ppm: i64) -> i64 {
    value / 1_000_000 * ppm + value % 1_000_000 * ppm / 1_000_000
}

/// A simulated process.
#[derive(Debug)]
struct Process {
    host: usize,
    alive: bool,
    paused: bool,
    wakers: BTreeMap<u64, Waker>,
}

/// Whether a task may be polled.
pub(crate) enum TaskState {
    Run,
    Paused,
    Dead,
}

/// One-way network link between two hosts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Link {
    /// Number of active faults that cut this link.
    pub(crate) cut: u32,
    /// Percentage of messages lost.
    pub(crate) drop: u64,
    /// Maximum added delay, in milliseconds.
    pub(crate) slow: u64,
}

pub(crate) struct World {
    pub(crate) rng: Rng,
    clocks: [Clock; MAX_HOSTS],
    /// Processes, indexed by id - 1.
    processes: Vec<Process>,
    last_task_id: u64,
    pub(crate) links: [[Link; MAX_HOSTS]; MAX_HOSTS],
    pub(crate) hosts: BTreeMap<NodeId, usize>,
    /// Maximum added disk latency per host, in milliseconds.
    pub(crate) slow_disk: [u64; MAX_HOSTS],
    /// Whether the next voter that grants a vote is killed immediately and its candidate isolated.
    pub(crate) kill_after_vote: bool,
    /// Whether clients are paused, for faults that need logs of equal length.
    pub(crate) clients_paused: bool,
    /// Hosts that cannot run checks because their network server is down.
    pub(crate) prober_down: [bool; MAX_HOSTS],
    /// Shard releases per host that the service has acknowledged to its node daemon.
    pub(crate) acked_releases: [BTreeMap<u16, u64>; MAX_HOSTS],
    /// Virtual time until which frozen clocks may allow two nodes to work on the same shard.
    pub(crate) frozen_until_ms: u64,
    /// The hosts that are voters.
    pub(crate) voters: Vec<usize>,
    /// Virtual time until which cluster time may be wrong, because no quorum with correct clocks was
    /// reachable.
    pub(crate) time_unreliable_until_ms: u64,
    pub(crate) faults_disabled: bool,
    pub(crate) faults: u32,
    pub(crate) check: Checker,
    pub(crate) db: Db,
    pub(crate) trace: u64,
    pub(crate) verbose: bool,
    pub(crate) violations: Vec<String>,
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

/// Runs a closure on this thread's world. The closure must not wake or poll a task.
pub(crate) fn world<T>(work: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| work(world.as_mut().expect("the world is initialized")))
}

/// Creates the world for a seed.
pub(crate) fn begin(seed: u64, verbose: bool) {
    let mut rng = Rng::new(seed);
    let clocks = std::array::from_fn(|host| {
        if host == 0 {
            return Clock { base: 86_400_000_000_000, base_virtual: 0, ppm: 0, frozen: false, wall_ms: 0 };
        }
        let ppm = match rng.between(0, 3) {
            0 => 500,
            1 => -500,
            _ => i64::try_from(rng.between(0, 1000)).unwrap_or(0) - 500,
        };
        // Each clock gets half of the drift, so two clocks differ by at most 500 ppm.
        let base = rng.between(100, 1_000_000) * 1_000_000_000;
        let wall_ms = i64::try_from(rng.between(0, 40)).unwrap_or(0) - 20;
        Clock { base, base_virtual: 0, ppm: ppm / 2, frozen: false, wall_ms }
    });
    let new_world = World {
        clocks,
        processes: Vec::new(),
        last_task_id: 1,
        links: Default::default(),
        hosts: BTreeMap::new(),
        slow_disk: [0; MAX_HOSTS],
        kill_after_vote: false,
        clients_paused: false,
        prober_down: [false; MAX_HOSTS],
        acked_releases: Default::default(),
        frozen_until_ms: 0,
        voters: Vec::new(),
        time_unreliable_until_ms: 0,
        faults_disabled: false,
        faults: 0,
        check: Checker::default(),
        db: Db::default(),
        trace: 0xCBF2_9CE4_8422_2325,
        verbose,
        violations: Vec::new(),
        rng,
    };
    WORLD.with_borrow_mut(|world| *world = Some(new_world));
}

/// Removes and returns this thread's world.
pub(crate) fn end() -> World {
    WORLD.with_borrow_mut(Option::take).expect("the world is initialized")
}

/// Returns the index of a process in `processes`. Id 0, the simulator itself, maps to an index that is out of
/// range.
fn at(pid: u64) -> usize {
    usize::try_from(pid).unwrap_or(0).wrapping_sub(1)
}

impl World {
    fn process_mut(&mut self, pid: u64) -> Option<&mut Process> {
        self.processes.get_mut(at(pid))
    }

    /// Adds a line to the trace hash, and prints it in verbose mode.
    pub(crate) fn log(&mut self, line: impl FnOnce() -> String) {
        let line = line();
        for byte in line.bytes().chain(virtual_ns().to_be_bytes()) {
            self.trace = (self.trace ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3);
        }
        if self.verbose {
            eprintln!("{:>9.3} {line}", virtual_ns() as f64 / 1e9);
        }
    }

    pub(crate) fn violation(&mut self, message: impl std::fmt::Display) {
        self.log(|| format!("VIOLATION {message}"));
        if self.violations.len() < 10 {
            self.violations.push(format!("at {} ms: {message}", virtual_ms()));
        }
    }

    pub(crate) fn host_of(&self, pid: u64) -> usize {
        self.processes.get(at(pid)).map_or(0, |pid| pid.host)
    }

    pub(crate) fn local_ns(&self, host: usize) -> u64 {
        self.clocks[host].at(virtual_ns())
    }

    pub(crate) fn boot_ms(&self, host: usize) -> i64 {
        i64::try_from(self.local_ns(host) / 1_000_000).unwrap_or(0)
    }

    /// Returns a host's wall clock, in Unix milliseconds.
    pub(crate) fn unix_ms(&self, host: usize) -> i64 {
        1_800_000_000_000 + i64::try_from(virtual_ms()).unwrap_or(0) + self.clocks[host].wall_ms
    }

    pub(crate) fn step_wall(&mut self, host: usize, by_ms: i64) {
        self.clocks[host].wall_ms = by_ms;
    }

    /// Returns whether a host's wall clock is far off.
    pub(crate) fn is_wall_clock_off(&self, host: usize) -> bool {
        self.clocks[host].wall_ms.abs() > 5_000
    }

    /// Returns the virtual nanoseconds until a host's clock reaches `until`, or 0 if it already has.
    pub(crate) fn virtual_ns_until(&self, host: usize, until: u64) -> u64 {
        let clock = &self.clocks[host];
        let remaining = until.saturating_sub(self.local_ns(host));
        match remaining {
            0 => 0,
            _ if clock.frozen => 10_000_000,
            remaining => {
                let remaining = i64::try_from(remaining).unwrap_or(i64::MAX / 2);
                u64::try_from(remaining - scale_ppm(remaining, clock.ppm)).unwrap_or(1).max(1)
            }
        }
    }

    pub(crate) fn freeze(&mut self, host: usize, frozen: bool) {
        let now = self.local_ns(host);
        let clock = &mut self.clocks[host];
        (clock.base, clock.base_virtual, clock.frozen) = (now, virtual_ns(), frozen);
    }

    pub(crate) fn frozen(&self, host: usize) -> bool {
        self.clocks[host].frozen
    }

    pub(crate) fn next_task_id(&mut self) -> u64 {
        self.last_task_id += 1;
        self.last_task_id
    }

    /// Creates a process on a host and returns its id.
    pub(crate) fn create_process(&mut self, host: usize) -> u64 {
        self.processes.push(Process { host, alive: true, paused: false, wakers: BTreeMap::new() });
        self.processes.len() as u64
    }

    pub(crate) fn may_poll(&mut self, process: u64, task: u64, waker: &Waker) -> TaskState {
        let Some(process) = self.process_mut(process) else { return TaskState::Run };
        if !process.alive {
            return TaskState::Dead;
        }
        process.wakers.entry(task).or_insert_with(|| waker.clone());
        if process.paused { TaskState::Paused } else { TaskState::Run }
    }

    pub(crate) fn finish_task(&mut self, process: u64, task: u64) {
        if let Some(process) = self.process_mut(process) {
            process.wakers.remove(&task);
        }
    }

    /// Kills a process. The caller must wake the returned wakers.
    #[must_use]
    pub(crate) fn kill(&mut self, process: u64) -> Vec<Waker> {
        let Some(process) = self.process_mut(process) else { return Vec::new() };
        process.alive = false;
        std::mem::take(&mut process.wakers).into_values().collect()
    }

    pub(crate) fn is_alive(&self, process: u64) -> bool {
        self.processes.get(at(process)).is_some_and(|process| process.alive)
    }

    /// Pauses or resumes all processes of a host. The caller must wake the returned wakers.
    #[must_use]
    pub(crate) fn pause(&mut self, host: usize, paused: bool) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for process in self.processes.iter_mut().filter(|process| process.host == host && process.alive) {
            process.paused = paused;
            wakers.extend(process.wakers.values().cloned());
        }
        wakers
    }

    /// Pauses or resumes one process. The caller must wake the returned wakers.
    #[must_use]
    pub(crate) fn pause_process(&mut self, process: u64, paused: bool) -> Vec<Waker> {
        let Some(process) = self.process_mut(process) else { return Vec::new() };
        process.paused = paused;
        process.wakers.values().cloned().collect()
    }

    /// Returns the delay of a message in microseconds, or `None` if the message is lost.
    pub(crate) fn message_delay(&mut self, from: usize, to: usize) -> Option<u64> {
        if from == to {
            return Some(10);
        }
        let link = self.links[from][to];
        if link.cut > 0 || (link.drop > 0 && self.rng.chance(link.drop)) {
            return None;
        }
        let slow = if link.slow > 0 { self.rng.between(0, link.slow * 1000) } else { 0 };
        Some(self.rng.between(100, 1500) + slow)
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize, on: bool) {
        if from != to {
            let link = &mut self.links[from][to];
            link.cut = if on { link.cut + 1 } else { link.cut.saturating_sub(1) };
        }
    }
}
