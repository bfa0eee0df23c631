//! Simulated agents that send reports like stock agents: one connection per report, one report at a time, and
//! failing over to the next server on an error. This module uses no product code.

use anyhow::{Result, bail};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

const IO_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to keep retrying one report.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const SENDERS: u32 = 16;
/// Seconds between two reports of an agent.
pub(crate) const REPORT_INTERVAL_S: i64 = 300;

/// A deterministic workload: the same parameters always produce the same reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) agents: u32,
    pub(crate) reports_per_agent: u32,
    /// Timestamp of the first report, in Unix seconds.
    pub(crate) from: i64,
}

impl Workload {
    pub(crate) fn report_count(&self) -> u32 {
        self.agents * self.reports_per_agent
    }

    /// Returns the time at which the first report after this workload is due.
    pub(crate) fn end(&self) -> i64 {
        self.from + i64::from(self.reports_per_agent) * REPORT_INTERVAL_S
    }

    fn build_report(&self, agent: u32, number: u32) -> (String, String) {
        let when = self.from + i64::from(number) * REPORT_INTERVAL_S;
        let stamp = format_timestamp(when);
        // Scatter the values, so that thresholds are crossed occasionally and every value differs from the
        // previous one.
        let value = (u64::from(agent) * 7_919 + u64::from(number) * 104_729) % 1_000;
        let name = format!("proof-{agent:04}");
        let content = format!(
            "<?xml version='1.0' encoding='UTF-8'?>\n<agent_data agent_name='{name}' timestamp='{stamp}' interval='{REPORT_INTERVAL_S}' os_name='Linux'>\n\
             <module><name>load</name><type>generic_data</type><data>{value}</data><min_critical>900</min_critical><max_critical>1000</max_critical></module>\n\
             <module><name>alive</name><type>generic_proc</type><data>{}</data></module>\n\
             <module><name>octets</name><type>generic_data_inc</type><data>{}</data></module>\n\
             <module><name>word</name><type>generic_data_string</type><data>w{}</data></module>\n\
             </agent_data>\n",
            u8::from(value % 17 != 0),
            u64::from(number) * 1_000 + value,
            value % 5,
        );
        // File names must be unique, because the server rejects a name that is still in its spool.
        (format!("{name}.{when}.data"), content)
    }
}

/// Formats a Unix time as `2026/11/25 08:00:00` in UTC. The proof clusters run with `TZ=UTC`.
fn format_timestamp(unix: i64) -> String {
    let (days, second) = (unix.div_euclid(86_400), unix.rem_euclid(86_400));
    // Howard Hinnant's days-to-civil.
    let z = days + 719_468;
    let era = z.div_euclid(146_097);
    let doe = z.rem_euclid(146_097);
    let yoe = (doe - doe / 1_460 + doe / 36_524 - doe / 146_096) / 365;
    let doy = doe - (365 * yoe + yoe / 4 - yoe / 100);
    let mp = (5 * doy + 2) / 153;
    let (day, month) = (doy - (153 * mp + 2) / 5 + 1, if mp < 10 { mp + 3 } else { mp - 9 });
    let year = yoe + era * 400 + i64::from(month <= 2);
    format!("{year:04}/{month:02}/{day:02} {:02}:{:02}:{:02}", second / 3_600, second / 60 % 60, second % 60)
}

/// Statistics about sent reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SendStats {
    pub(crate) accepted: u32,
    /// Number of failed attempts that were retried on another server.
    pub(crate) retries: u32,
    pub(crate) max_latency: Duration,
}

impl SendStats {
    pub(crate) fn merge(&mut self, other: SendStats) {
        self.accepted += other.accepted;
        self.retries += other.retries;
        self.max_latency = self.max_latency.max(other.max_latency);
    }
}

/// Sends the whole workload, with the agents spread across the servers. `progress` counts the accepted
/// reports.
pub(crate) fn send_all(load: Workload, servers: &[SocketAddr], progress: &AtomicU32) -> Result<SendStats> {
    let work = |sender: u32| -> Result<SendStats> {
        let mut sent = SendStats::default();
        for number in 0..load.reports_per_agent {
            for agent in (sender..load.agents).step_by(SENDERS as usize) {
                let (name, content) = load.build_report(agent, number);
                sent.merge(deliver(servers, agent as usize, &name, &content)?);
                progress.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(sent)
    };
    std::thread::scope(|scope| {
        let senders: Vec<_> = (0..SENDERS).map(|sender| scope.spawn(move || work(sender))).collect();
        let mut total = SendStats::default();
        for sender in senders {
            let Ok(sent) = sender.join() else { bail!("a sender panicked") };
            total.merge(sent?);
        }
        Ok(total)
    })
}

/// Sends one report, trying the servers in turn from index `first` until one accepts it.
pub(crate) fn deliver(servers: &[SocketAddr], first: usize, name: &str, content: &str) -> Result<SendStats> {
    let (start, first) = (Instant::now(), first % servers.len());
    let (mut index, mut retries) = (first, 0);
    loop {
        match send(servers[index], name, content.as_bytes()) {
            Ok(()) => return Ok(SendStats { accepted: 1, retries, max_latency: start.elapsed() }),
            Err(error) if start.elapsed() > RETRY_TIMEOUT => {
                bail!("{name} was not accepted within {} s: {error}", RETRY_TIMEOUT.as_secs())
            }
            Err(_) => retries += 1,
        }
        index = (index + 1) % servers.len();
        if index == first {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

fn send(server: SocketAddr, name: &str, content: &[u8]) -> std::io::Result<()> {
    let stream = TcpStream::connect_timeout(&server, IO_TIMEOUT)?;
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    stream.set_nodelay(true)?;
    let mut responses = BufReader::new(&stream);
    (&stream).write_all(format!("SEND <{name}> SIZE {}\n", content.len()).as_bytes())?;
    expect_ok(&mut responses)?;
    (&stream).write_all(content)?;
    expect_ok(&mut responses)?;
    // The report has been accepted, so a failure to send QUIT does not matter.
    let _ = (&stream).write_all(b"QUIT\n");
    Ok(())
}

fn expect_ok(responses: &mut impl BufRead) -> std::io::Result<()> {
    let mut line = String::new();
    responses.read_line(&mut line)?;
    if line == "SEND OK\n" {
        Ok(())
    } else {
        Err(std::io::Error::other(format!("unexpected response {line:?}")))
    }
}
