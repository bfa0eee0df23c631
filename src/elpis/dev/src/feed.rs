//! A built-in agent that sends this machine's CPU, memory, disk and load metrics over Tentacle every few
//! seconds.
//!
//! The metrics come from `/proc`, and any that cannot be read is omitted. A report that no node accepts is
//! dropped, because the next one follows shortly.

use super::layout::{Layout, NodePorts, localhost};
use crate::cli::Feed;
use anyhow::{Result, bail};
use elpis_client::output;
use elpis_tentacle::client::{self, ClientConfig};
use jiff::Timestamp;
use nix::sys::statvfs::statvfs;
use std::fs;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// Timeout for sending one report to a node, after which the next node is tried.
const SEND_TIMEOUT: Duration = Duration::from_secs(4);

/// Sends reports until the process is terminated, or a single report if `once` is set.
pub(super) async fn run(layout: &Layout, options: &Feed) -> Result<()> {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
    let name = if name.is_empty() { "localhost".to_owned() } else { name };
    let mut ticks = interval(Duration::from_secs(u64::from(options.interval)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = CpuTicks::read();
    let mut last = None;
    loop {
        ticks.tick().await;
        if options.once {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let now = CpuTicks::read();
        let metrics = collect_metrics(before, now);
        before = now;
        // Keep file names unique even if the interval is one second and the clock jumps.
        let second = Timestamp::now().as_second().max(last.map_or(0, |last: i64| last + 1));
        last = Some(second);
        let text = build_report(&name, options.interval, Timestamp::now(), &metrics);
        let sent = send(layout, &[(format!("{name}.{second}.data"), text.into_bytes())]).await;
        match (sent, options.once) {
            (Ok(node), _) => {
                output::print_line(&format!("sent {} metrics of {name} to {node}", metrics.len()));
            }
            (Err(e), true) => return Err(e),
            (Err(e), false) => output::print_error(&format!("elpis: {e:#}")),
        }
        if options.once {
            return Ok(());
        }
    }
}

/// Sends reports, each as file name and content, to the first node that accepts them, and returns that node's name.
pub(super) async fn send(layout: &Layout, reports: &[(String, Vec<u8>)]) -> Result<String> {
    let mut failures = Vec::new();
    let nodes: Vec<NodePorts> = layout.ports()?.nodes;
    for node in nodes.iter().filter(|node| !layout.down_marker(&node.name).exists()) {
        let config = ClientConfig::new(localhost(node.tentacle).to_string(), SEND_TIMEOUT);
        match tokio::time::timeout(SEND_TIMEOUT, client::send_contents(&config, reports)).await {
            Ok(Ok(())) => return Ok(node.name.clone()),
            Ok(Err(e)) => failures.push(format!("{}: {:#}", node.name, anyhow::Error::from(e))),
            Err(_) => {
                failures.push(format!("{}: no response within {} s", node.name, SEND_TIMEOUT.as_secs()));
            }
        }
    }
    bail!("no node accepted the report ({})", failures.join("; "))
}

/// One module of the report.
struct Metric {
    name: &'static str,
    unit: &'static str,
    value: f64,
}

/// CPU time since boot, in clock ticks.
#[derive(Clone, Copy)]
struct CpuTicks {
    busy: u64,
    total: u64,
}

impl CpuTicks {
    fn read() -> Option<CpuTicks> {
        CpuTicks::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    fn parse(stat: &str) -> Option<CpuTicks> {
        let line = stat.lines().next()?.strip_prefix("cpu ")?;
        // Fields: user nice system idle iowait irq softirq steal. Guest time is already included in user.
        let times: Vec<u64> = line.split_whitespace().take(8).filter_map(|t| t.parse().ok()).collect();
        let idle = times.get(3)?.saturating_add(*times.get(4)?);
        let total = times.iter().fold(0, |sum: u64, t| sum.saturating_add(*t));
        Some(CpuTicks { busy: total.saturating_sub(idle), total })
    }
}

fn collect_metrics(before: Option<CpuTicks>, now: Option<CpuTicks>) -> Vec<Metric> {
    let mut metrics = Vec::new();
    let mut add = |name, unit, value: Option<f64>| {
        if let Some(value) = value.filter(|v| v.is_finite()) {
            metrics.push(Metric { name, unit, value });
        }
    };
    add("CPU Load", "%", before.zip(now).and_then(|(before, now)| cpu_percent(before, now)));
    let memory = fs::read_to_string("/proc/meminfo").ok();
    add(
        "Memory Used",
        "%",
        memory.as_deref().and_then(|text| used_percent(text, "MemTotal", "MemAvailable")),
    );
    add("Swap Used", "%", memory.as_deref().and_then(|text| used_percent(text, "SwapTotal", "SwapFree")));
    add("Disk Used /", "%", disk_used_percent());
    let load = fs::read_to_string("/proc/loadavg").ok();
    let load: Vec<&str> = load.as_deref().unwrap_or_default().split_whitespace().collect();
    add("Load Average", "", load.first().and_then(|l| l.parse().ok()));
    let processes = load.get(3).and_then(|p| p.split('/').nth(1)).and_then(|p| p.parse().ok());
    add("Tasks", "", processes);
    let uptime = fs::read_to_string("/proc/uptime").ok();
    add("Uptime", "s", uptime.and_then(|u| u.split_whitespace().next().and_then(|u| u.parse().ok())));
    metrics
}

#[allow(clippy::cast_precision_loss)] // precise enough for a percentage
fn cpu_percent(before: CpuTicks, now: CpuTicks) -> Option<f64> {
    let total = now.total.checked_sub(before.total).filter(|total| *total > 0)?;
    Some(now.busy.saturating_sub(before.busy) as f64 * 100.0 / total as f64)
}

/// Returns the percentage of the `total` field that is not `free`, or `None` if the total is zero or missing.
fn used_percent(meminfo: &str, total: &str, free: &str) -> Option<f64> {
    let kib = |name: &str| -> Option<f64> {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        line.split_whitespace().next()?.parse().ok()
    };
    let total = kib(total).filter(|total| *total > 0.0)?;
    Some((total - kib(free)?) * 100.0 / total)
}

#[allow(clippy::cast_precision_loss)] // precise enough for a percentage
fn disk_used_percent() -> Option<f64> {
    let root = statvfs("/").ok()?;
    let (free, total) = (root.blocks_available() as f64, root.blocks() as f64);
    (total > 0.0).then_some((total - free) * 100.0 / total)
}

/// Builds the agent's XML report.
fn build_report(name: &str, interval: u32, now: Timestamp, metrics: &[Metric]) -> String {
    let name = escape_xml(name);
    // A date without a zone would be read in the cluster's.
    let time = now.as_second();
    let mut text = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<agent_data agent_name=\"{name}\" agent_alias=\"{name}\" \
         description=\"the machine that runs this cluster\" os_name=\"Linux\" interval=\"{interval}\" \
         version=\"{}\" timestamp=\"{time}\" timezone_offset=\"0\" address=\"127.0.0.1\">\n",
        env!("CARGO_PKG_VERSION")
    );
    for metric in metrics {
        text.push_str(&format!(
            "  <module><name><![CDATA[{}]]></name><type>generic_data</type><unit>{}</unit><data>{:.2}</data></module>\n",
            metric.name, metric.unit, metric.value
        ));
    }
    text.push_str("</agent_data>\n");
    text
}

fn escape_xml(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_server_can_parse_the_report() {
        let now = CpuTicks::read();
        let metrics = collect_metrics(now, now);
        assert!(metrics.iter().any(|f| f.name == "Memory Used" && (0.0..=100.0).contains(&f.value)));
        let text = build_report("a&b", 10, Timestamp::from_second(1_800_000_000).unwrap(), &metrics);
        assert!(text.contains(r#"timestamp="1800000000""#), "{text}");
        let parsed = elpis_agentxml::parse(&text, &elpis_agentxml::Limits::default()).unwrap();
        assert_eq!(parsed.modules.len(), metrics.len());
    }

    #[test]
    fn cpu_usage_is_computed_between_two_readings() {
        let before = CpuTicks::parse("cpu  10 0 10 70 10 0 0 0 5 0\n").unwrap();
        let now = CpuTicks::parse("cpu  20 0 20 80 10 0 0 0 9 0\n").unwrap();
        assert!((cpu_percent(before, now).unwrap() - 66.666).abs() < 0.01);
        assert!(cpu_percent(now, now).is_none());
        assert!(CpuTicks::parse("cpu  10").is_none());
    }
}
