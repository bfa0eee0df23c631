//! The seeded faults. One node is never killed, so that its processes run for long enough to show a leak.

use super::{NODES, TIMEOUT};
use crate::support::dev::{DevCluster, all_shards_owned};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::time::{Duration, Instant};

const OUTAGE: Duration = Duration::from_secs(20);
const SERVICES: [&str; 5] = ["DATA_SERVER", "NETWORK_SERVER", "TENTACLE_SERVER", "WORKER", "CONSOLE"];

pub(super) struct Faults(u64);

impl Faults {
    pub(super) fn new(seed: u64) -> Faults {
        Faults(seed)
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        choices[(self.0 >> 33) as usize % choices.len()]
    }

    pub(super) fn strike_and_recover(&mut self, dev: &DevCluster) {
        let interrupt = |stop: &str, start: &str, node: &str| {
            print!("{stop} {node}");
            dev.run(&["dev", stop, node]);
            std::thread::sleep(OUTAGE);
            dev.run(&["dev", start, node]);
        };
        let node = self.pick(&NODES[..2]);
        match self.pick(&["kill", "kill", "stop", "pause", "service", "service"]) {
            "pause" => interrupt("pause", "resume", self.pick(&NODES)),
            "service" => {
                let (service, signal) =
                    (self.pick(&SERVICES), self.pick(&[Signal::SIGKILL, Signal::SIGSTOP]));
                print!("{signal} to {service} of {node}");
                let pid =
                    Pid::from_raw(dev.env(&format!("ELPIS_PID_{service}_{}", &node[1..])).parse().unwrap());
                kill(pid, signal).unwrap();
                dev.wait_until("the process is replaced", TIMEOUT, || kill(pid, None).is_err());
            }
            stop => interrupt(stop, "start", node),
        }
        let ended = Instant::now();
        dev.wait_for_json("the cluster has recovered", TIMEOUT, &["cluster", "status"], |status| {
            let are_fit = status["nodes"]
                .as_array()
                .unwrap()
                .iter()
                .all(|node| node["state"] == "up" && node["unfit"] == "");
            all_shards_owned(status) && are_fit && status["can_lose"] == 1
        });
        println!("; recovered {} s after its end", ended.elapsed().as_secs());
    }
}
