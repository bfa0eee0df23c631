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
    queues: ByteCounters,
}

pub(super) fn read() -> Result<Counters, ProbeError> {
    let (cpu, wait_ticks) =
        procfs::load("/proc/stat", |text| system::cpu_times(text).zip(system::io_wait_ticks(text)))?;
    // The disk rates report a failure to read this file.
    let (requests, queues) =
        procfs::load("/proc/diskstats", |text| system::disk_requests(text).zip(system::disk_queues(text)))
            .unwrap_or_default();
    let [requests, queues] = [requests, queues].map(select::merge_nvme_paths);
    Ok(Counters { cpu, wait_ticks, requests, queues })
}

pub(super) fn add(all: &mut Collection, earlier: &Sample, now: &Sample, seconds: f64) {
    let disks = now.disks.iter().flat_map(ByteCounters::keys).take(MAX_DEVICES);
    match (&earlier.io_delays, &now.io_delays) {
        (Ok(earlier), Ok(now)) => {
            all.measurements.extend(io_wait(earlier, now));
            all.measurements.extend(disks.filter_map(|disk| latency(disk, earlier, now, seconds)));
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

/// An idle disk has a latency of 0, so that its module does not turn unknown. The kernel counts a request's time only
/// when it completes, so a hung disk gets the length of the period.
fn latency(disk: &str, earlier: &Counters, now: &Counters, seconds: f64) -> Option<Measurement> {
    let is_waiting = [earlier, now].iter().all(|one| one.queues.get(disk).is_some_and(|queue| queue[0] > 0));
    let (earlier, now) = (earlier.requests.get(disk)?, now.requests.get(disk)?);
    let ms = match now[0].checked_sub(earlier[0])? {
        0 if is_waiting => seconds * 1000.0,
        0 => 0.0,
        // The times have 32 bits, so they wrap within days on a busy disk. A negative difference is a reset.
        requests => f64::from(u32::try_from(now[1].wrapping_sub(earlier[1]) as i32).ok()?) / requests as f64,
    };
    let description = "Average time of a read or write, including the queue";
    Some(Measurement::new(&format!("{LATENCY} {disk}"), "ms", description, ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(stat: &str, disks: &str) -> Counters {
        Counters {
            cpu: system::cpu_times(stat).unwrap(),
            wait_ticks: system::io_wait_ticks(stat).unwrap(),
            requests: system::disk_requests(disks).unwrap(),
            queues: system::disk_queues(disks).unwrap(),
        }
    }

    #[test]
    fn latency_survives_a_wrapped_counter_and_shows_a_hung_disk() {
        let [earlier, now] = ["8 0 sda 10 0 0 4294967290 5 0 0 70 0 0 0", "8 0 sda 20 0 0 14 5 0 0 70 3 0 0"]
            .map(|disks| counters("cpu  1 0 1 1 1 0 0 0", disks));
        assert_eq!(latency("sda", &earlier, &now, 60.0).unwrap().value, 2.0);
        assert_eq!(latency("sda", &now, &now, 60.0).unwrap().value, 60_000.0);
    }

    #[test]
    fn delays_are_averages_since_the_last_run() {
        let earlier = counters("cpu  100 0 100 100 100 0 0 0", "8 0 sda 10 0 0 50 10 0 0 50 0 0 0");
        let now = counters("cpu  110 0 110 150 130 0 0 0", "8 0 sda 20 0 0 70 40 0 0 530 0 0 0");
        assert_eq!(io_wait(&earlier, &now).unwrap().value, 30.0);
        assert_eq!(latency("sda", &earlier, &now, 60.0).unwrap().value, 12.5);
        assert_eq!(latency("sda", &now, &now, 60.0).unwrap().value, 0.0);
        assert_eq!(latency("sda", &now, &earlier, 60.0), None);
    }
}
