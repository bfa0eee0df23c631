//! Prometheus and InfluxDB 1.x, as targets of exported samples.

use crate::process::{Process, free_port, poll, unpacked_tool};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// Returns the remarks of `promtool check metrics` on a text in the Prometheus format.
pub fn lint_metrics(text: &str) -> Vec<String> {
    let mut command = Command::new(unpacked_tool("prometheus/usr/bin/promtool"));
    command.args(["check", "metrics"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut promtool = command.spawn().unwrap();
    promtool.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = promtool.wait_with_output().unwrap();
    let remarks = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() || !remarks.is_empty(), "promtool failed: {}", output.status);
    remarks.lines().map(str::to_owned).collect()
}

/// A time series database. Its port is chosen by the caller, so that it can be configured before it is up.
#[derive(Debug)]
pub struct TimeSeriesServer {
    port: u16,
    /// The path and parameters that precede a query.
    query_path: &'static str,
    _process: Process,
    _directory: TempDir,
}

impl TimeSeriesServer {
    /// Starts a Prometheus that accepts remote write.
    pub fn prometheus(port: u16) -> TimeSeriesServer {
        let mut command = Command::new(unpacked_tool("prometheus/usr/bin/prometheus"));
        command.args([
            "--config.file=config",
            "--storage.tsdb.path=data",
            "--web.enable-remote-write-receiver",
        ]);
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        TimeSeriesServer::start(&mut command, "", (port, "/api/v1/query?query="), "1")
    }

    /// Starts an InfluxDB with the database `elpis`.
    pub fn influxdb(port: u16) -> TimeSeriesServer {
        // Debian's build and the original have different settings that turn off usage reporting.
        let config = format!(
            "reporting-enabled = false\nreporting-disabled = true\nbind-address = '127.0.0.1:{}'\n[meta]\ndir = 'meta'\n\
             [data]\ndir = 'data'\nwal-dir = 'wal'\n[monitor]\nstore-enabled = false\n[http]\nbind-address = '127.0.0.1:{port}'\n",
            free_port()
        );
        let mut command = Command::new(unpacked_tool("influxdb/usr/bin/influxd"));
        command.args(["-config", "config"]);
        TimeSeriesServer::start(
            &mut command,
            &config,
            (port, "/query?db=elpis&epoch=s&q="),
            "CREATE DATABASE elpis",
        )
    }

    fn start(
        command: &mut Command,
        config: &str,
        (port, query_path): (u16, &'static str),
        first_query: &str,
    ) -> TimeSeriesServer {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("config"), config).unwrap();
        let process =
            Process::spawn(command.current_dir(directory.path()).stdout(Stdio::null()).stderr(Stdio::null()));
        let server = TimeSeriesServer { port, query_path, _process: process, _directory: directory };
        poll(|| server.query(first_query))
            .unwrap_or_else(|| panic!("{:?} did not start", command.get_program()));
        server
    }

    /// Runs a PromQL or InfluxQL query, and returns the JSON response if it succeeds.
    pub fn query(&self, query: &str) -> Option<String> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", self.port)).ok()?, String::new());
        write!(stream, "POST {}{encoded} HTTP/1.0\r\nContent-Length: 0\r\n\r\n", self.query_path).ok()?;
        stream.read_to_string(&mut response).ok()?;
        Some(response.strip_prefix("HTTP/1.0 200")?.split_once("\r\n\r\n")?.1.to_owned())
    }
}
