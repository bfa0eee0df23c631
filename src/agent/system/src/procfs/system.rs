//! Parsers for the system-wide files.

use crate::counters::{ByteCounters, CpuTimes};

/// Parses `/proc/stat`.
pub(crate) fn cpu_times(text: &str) -> Option<CpuTimes> {
    let ticks = numbers(text.lines().next()?.strip_prefix("cpu ")?)?;
    let &[user, nice, system, idle, iowait, irq, softirq, steal] = ticks.first_chunk()?;
    Some(CpuTimes {
        user: user + nice,
        system: system + irq + softirq,
        steal,
        idle: idle + iowait,
        processors: text.lines().skip(1).filter(|line| line.starts_with("cpu")).count().max(1),
    })
}

/// The part of the idle ticks in `/proc/stat` during which I/O was pending.
pub(crate) fn io_wait_ticks(text: &str) -> Option<u64> {
    text.strip_prefix("cpu ")?.split_ascii_whitespace().nth(4)?.parse().ok()
}

/// The value in KiB of a field of `/proc/meminfo` or `/proc/PID/status`.
pub(crate) fn kib(text: &str, field: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    value.split_ascii_whitespace().next()?.parse().ok()
}

/// A value in a statistics file of ZFS, whose lines have a name, a type and a number.
pub(crate) fn zfs_statistic(text: &str, name: &str) -> Option<u64> {
    let fields = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    numbers(fields)?.get(1).copied()
}

/// The number at `index` in `/proc/loadavg` or `/proc/uptime`.
pub(crate) fn decimal(text: &str, index: usize) -> Option<f64> {
    text.split_ascii_whitespace().nth(index)?.parse().ok().filter(|value: &f64| value.is_finite())
}

/// Parses `/proc/diskstats`, whose sectors are always 512 bytes.
pub(crate) fn disk_counters(text: &str) -> Option<ByteCounters> {
    disk_statistics(text, |[_, _, read, _, _, _, written, ..]| {
        [read.saturating_mul(512), written.saturating_mul(512)]
    })
}

/// The completed reads and writes in `/proc/diskstats`, and the milliseconds that they took.
pub(crate) fn disk_requests(text: &str) -> Option<ByteCounters> {
    disk_statistics(text, |[reads, _, _, read_ms, writes, _, _, write_ms, _]| {
        [reads.saturating_add(writes), read_ms.saturating_add(write_ms)]
    })
}

/// The requests in progress in `/proc/diskstats`, as the first number of each disk.
pub(crate) fn disk_queues(text: &str) -> Option<ByteCounters> {
    disk_statistics(text, |[.., in_progress]| [in_progress, 0])
}

fn disk_statistics(text: &str, select: fn([u64; 9]) -> [u64; 2]) -> Option<ByteCounters> {
    text.lines()
        .map(|line| {
            let mut fields = line.split_ascii_whitespace().skip(2);
            let name = fields.next()?.to_owned();
            let counters: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
            Some((name, select(*counters.first_chunk()?)))
        })
        .collect()
}

/// Parses `/proc/net/dev`.
pub(crate) fn network_counters(text: &str) -> Option<ByteCounters> {
    text.lines()
        .skip(2)
        .map(|line| {
            let (name, counters) = line.rsplit_once(':')?;
            let counters = numbers(counters)?;
            Some((name.trim().to_owned(), [*counters.first()?, *counters.get(8)?]))
        })
        .collect()
}

fn numbers(text: &str) -> Option<Vec<u64>> {
    text.split_ascii_whitespace().map(|field| field.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_percentages_count_guests_once_and_iowait_as_idle() {
        let earlier = cpu_times("cpu  100 0 100 100 100 0 0 0 0 0\ncpu0 1\ncpu1 1\nintr 5\n").unwrap();
        let later = cpu_times("cpu  120 5 110 140 110 5 5 5 20 0\n").unwrap();
        assert_eq!(earlier.processors, 2);
        assert_eq!(later.percent_since(&earlier), Some((25.0, 50.0)));
        assert_eq!(earlier.percent_since(&later), None);
        assert_eq!(later.percent_since(&later), None);
        assert_eq!(cpu_times("cpu  1 2"), None);
    }

    #[test]
    fn a_faulty_steal_counter_is_ignored() {
        let earlier = cpu_times("cpu  100 0 100 100 0 0 0 900000000\n").unwrap();
        for steal in [5, 1_800_000_000_000_u64] {
            let later = cpu_times(&format!("cpu  110 0 110 180 0 0 0 {steal}\n")).unwrap();
            assert_eq!(later.percent_since(&earlier), Some((10.0, 20.0)), "{steal}");
        }
    }

    #[test]
    fn parses_fields_and_counters() {
        assert_eq!(kib("Active(anon): 1 kB\nActive:   20 kB\n", "Active"), Some(20));
        assert_eq!(kib("MemFree: 1 kB\n", "MemAvailable"), None);
        assert_eq!(decimal("0.50 1.25 2.00 1/90 7\n", 1), Some(1.25));
        assert_eq!(disk_counters(" 254 0 vda 9 9 2 9 9 9 4 9 0 9 9\n").unwrap()["vda"], [1024, 2048]);
        let network = network_counters("a\nb\n  eth0:123 1 0 0 0 0 0 0 456 1 0 0 0 0 0 0\n").unwrap();
        assert_eq!(network["eth0"], [123, 456]);
        assert_eq!(network_counters("a\nb\neth0: 1 2\n"), None);
    }
}
