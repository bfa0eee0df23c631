//! I/O wait and disk latency, on Linux.

use super::{Collection, MAX_DEVICES, Measurement, Sample, select};
use crate::counters::{ByteCounters, CpuTimes};
use crate::probe::ProbeError;
use crate::procfs::{self, system};

const IO_WAIT: &str = "I/O wait";
const LATENCY: &str = "Disk latency";

#[derive(Debug)]
pub(super) struct Counters {
    cpu: CpuTimes,
    wait_ticks: u64,
    /// Each disk's completed requests, and the milliseconds that they took.
    requests: ByteCounters,
}

pub(super) fn read() -> Result<Counters, ProbeError> {
    let (cpu, wait_ticks) =
        procfs::load("/proc/stat", |text| system::cpu_times(text).zip(system::io_wait_ticks(text)))?;
    // The disk rates report a failure to read this file.
    let requests = procfs::load("/proc/diskstats", system::disk_requests).unwrap_or_default();
    Ok(Counters { cpu, wait_ticks, requests: select::merge_nvme_paths(requests) })
}

pub(super) fn add(all: &mut Collection, earlier: &Sample, now: &Sample) {
    let disks = now.disks.iter().flat_map(ByteCounters::keys).take(MAX_DEVICES);
    match (&earlier.io_delays, &now.io_delays) {
        (Ok(earlier), Ok(now)) => {
            all.measurements.extend(io_wait(earlier, now));
            all.measurements.extend(disks.filter_map(|disk| latency(disk, earlier, now)));
        }
        (Err(error), _) | (_, Err(error)) => all.fail(IO_WAIT, error),
    }
}

/// Waiting is a part of the idle time. Its counter can decrease slightly.
fn io_wait(earlier: &Counters, now: &Counters) -> Option<Measurement> {
    let (_, busy) = now.cpu.percent_since(&earlier.cpu)?;
    let idle = now.cpu.idle.checked_sub(earlier.cpu.idle)?;
    let share = now.wait_ticks.saturating_sub(earlier.wait_ticks).min(idle) as f64 / idle.max(1) as f64;
    Some(Measurement::new(
        IO_WAIT,
        "%",
        "Time that idle processors waited for storage",
        (100.0 - busy) * share,
    ))
}

/// An idle disk has a latency of 0, so that its module does not turn unknown.
fn latency(disk: &str, earlier: &Counters, now: &Counters) -> Option<Measurement> {
    let (earlier, now) = (earlier.requests.get(disk)?, now.requests.get(disk)?);
    let (requests, ms) = (now[0].checked_sub(earlier[0])?, now[1].checked_sub(earlier[1])?);
    let description = "Average time of a read or write, including the queue";
    Some(Measurement::new(
        &format!("{LATENCY} {disk}"),
        "ms",
        description,
        ms as f64 / requests.max(1) as f64,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(stat: &str, disks: &str) -> Counters {
        Counters {
            cpu: system::cpu_times(stat).unwrap(),
            wait_ticks: system::io_wait_ticks(stat).unwrap(),
            requests: system::disk_requests(disks).unwrap(),
        }
    }

    #[test]
    fn delays_are_averages_since_the_last_run() {
        let earlier = counters("cpu  100 0 100 100 100 0 0 0", "8 0 sda 10 0 0 50 10 0 0 50 0 0 0");
        let now = counters("cpu  110 0 110 150 130 0 0 0", "8 0 sda 20 0 0 70 40 0 0 530 0 0 0");
        assert_eq!(io_wait(&earlier, &now).unwrap().value, 30.0);
        assert_eq!(latency("sda", &earlier, &now).unwrap().value, 12.5);
        assert_eq!(latency("sda", &now, &now).unwrap().value, 0.0);
        assert_eq!(latency("sda", &now, &earlier), None);
    }
}
