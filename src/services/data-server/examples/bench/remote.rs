//! Measures remote SSH sessions to a real `sshd` through the console and gateway of a single-node development cluster.

use crate::load::connector;
use crate::process::memory_mib;
use crate::report::{Report, percentile};
use crate::terminal::{SignedInClient, Terminal};
use anyhow::{Context, Result, ensure};
use elpis_test_devices::Sshd;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

const AGENT: &str = "device";
const TERMINALS: usize = 50;
const KEYSTROKES: usize = 500;
/// Lets all processes go idle between keystrokes, as they do when a person types.
const KEYSTROKE_PAUSE: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(30);
/// Leaves the terminal driver to echo each keystroke. The output differs from the echo of the command.
const START_ECHO: &str = "echo ready-$((6 * 7)); exec cat >/dev/null\n";
const READY: &str = "ready-42";
const MAX_PROMPT_MS: f64 = 2000.0;
const MAX_ADDED_DELAY_MS: f64 = 5.0;
const MAX_GATEWAY_MIB: f64 = 100.0;

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let (sshd, cluster) = (Sshd::start(), Cluster::start(program)?);
    cluster.run(&format!("settings set --remote-access yes --remote-max-user-sessions {TERMINALS}"))?;
    cluster.run(&format!("agent add {AGENT}"))?;
    cluster
        .run(&format!("remote target set {AGENT} --protocol ssh --host 127.0.0.1 --port {}", sshd.port()))?;
    let client =
        SignedInClient::sign_in(&cluster.console_address()?, connector()?, &cluster.read("admin.password")?)
            .await?;
    let (gateway, console) = (cluster.pid("remote-gateway")?, cluster.pid("console")?);

    let (mut terminals, mut prompt_ms) = (Vec::new(), Vec::new());
    for _ in 1..TERMINALS {
        let started = Instant::now();
        let mut terminal = client.open_ssh(AGENT, Sshd::USER, &sshd.private_key()).await?;
        terminal.wait_for_output(Sshd::PROMPT).await?;
        prompt_ms.push(elapsed_ms(started));
        terminal.type_text(START_ECHO)?;
        terminal.wait_for_output(READY).await?;
        terminals.push(terminal);
    }
    let (median, max) = (percentile(&prompt_ms, 50.0), percentile(&prompt_ms, 100.0));
    let result = format!("median {median:.0} ms, max {max:.0} ms");
    report.add_row(
        "remote session, from the ticket request to the prompt",
        "≤ 2 s",
        result,
        max <= MAX_PROMPT_MS,
    );

    let mut direct = DirectSsh::start(&sshd).await?;
    measure_keystrokes("remote session, added delay per keystroke", &mut terminals[..1], &mut direct, report)
        .await?;

    // This client never acknowledges its output.
    let mut stalled = client.open_ssh(AGENT, Sshd::USER, &sshd.private_key()).await?;
    stalled.type_text("yes flood-$((6 * 7))\n")?;
    stalled.wait_for_output("flood-42").await?;
    let label = format!("{TERMINALS} terminals, one flooding a stalled client");
    measure_keystrokes(&format!("{label}: added delay of the others"), &mut terminals, &mut direct, report)
        .await?;
    let open: Vec<Value> =
        serde_json::from_str(&cluster.run("remote session list --open --limit 100 --json")?)?;
    ensure!(open.len() == TERMINALS, "only {} of {TERMINALS} sessions are still open", open.len());

    let peak_mib = memory_mib(gateway, "status", "VmHWM");
    let is_met = peak_mib > 0.0 && peak_mib <= MAX_GATEWAY_MIB;
    report.add_row(
        format!("{label}: peak memory of the gateway"),
        "≤ 100 MiB",
        format!("{peak_mib:.0} MiB"),
        is_met,
    );
    let result = format!("{:.0} MiB", memory_mib(console, "status", "VmRSS"));
    report.add_row(format!("{label}: memory of the console"), "reported", result, true);
    Ok(())
}

/// Types alternately into the direct connection and into each of the terminals, and times the echoes.
async fn measure_keystrokes(
    label: &str,
    terminals: &mut [Terminal],
    direct: &mut DirectSsh,
    report: &mut Report,
) -> Result<()> {
    let (mut remote_ms, mut direct_ms) = (Vec::new(), Vec::new());
    for number in 0..KEYSTROKES {
        sleep(KEYSTROKE_PAUSE).await;
        let (terminal, started) = (&mut terminals[number % terminals.len()], Instant::now());
        terminal.type_text("z")?;
        terminal.wait_for_output("z").await?;
        remote_ms.push(elapsed_ms(started));
        sleep(KEYSTROKE_PAUSE).await;
        let started = Instant::now();
        direct.type_and_wait("z", "z").await?;
        direct_ms.push(elapsed_ms(started));
    }
    let (median, direct_median) = (percentile(&remote_ms, 50.0), percentile(&direct_ms, 50.0));
    let added = median - direct_median;
    let result = format!(
        "{added:.2} ms (median {median:.2} ms, p99 {:.2} ms; `ssh -tt`: median {direct_median:.2} ms)",
        percentile(&remote_ms, 99.0)
    );
    report.add_row(label, "median ≤ 5 ms", result, added <= MAX_ADDED_DELAY_MS);
    Ok(())
}

fn elapsed_ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}

/// OpenSSH's client, connected directly to the device. It is killed on drop.
struct DirectSsh(tokio::process::Child);

impl DirectSsh {
    async fn start(sshd: &Sshd) -> Result<DirectSsh> {
        let options = [
            "BatchMode=yes",
            "IdentitiesOnly=yes",
            "LogLevel=ERROR",
            "StrictHostKeyChecking=no",
            "UserKnownHostsFile=/dev/null",
            // Newer clients delay keystrokes on purpose, which would flatter the gateway.
            "IgnoreUnknown=ObscureKeystrokeTiming",
            "ObscureKeystrokeTiming=no",
        ];
        // Only its owner can read a temporary file, as `ssh` requires.
        let key_file = tempfile::NamedTempFile::new()?;
        std::fs::write(&key_file, sshd.private_key())?;
        let mut command = tokio::process::Command::new("ssh");
        command.args(["-tt", "-F", "none", "-l", Sshd::USER, "-p", &sshd.port().to_string()]);
        command.args(options.iter().flat_map(|option| ["-o", option]));
        command.arg("-i").arg(key_file.path()).arg("127.0.0.1");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut ssh = DirectSsh(command.spawn().context("cannot start ssh; `make setup` installs it")?);
        ssh.type_and_wait(START_ECHO, READY).await?;
        Ok(ssh)
    }

    async fn type_and_wait(&mut self, input: &str, expected: &str) -> Result<()> {
        self.0.stdin.as_mut().context("ssh has no input")?.write_all(input.as_bytes()).await?;
        let (stdout, mut output) = (self.0.stdout.as_mut().context("ssh has no output")?, Vec::new());
        while !String::from_utf8_lossy(&output).contains(expected) {
            ensure!(timeout(TIMEOUT, stdout.read_buf(&mut output)).await?? > 0, "ssh has exited");
        }
        Ok(())
    }
}

/// A development cluster with one node. It is stopped on drop.
struct Cluster {
    program: PathBuf,
    directory: tempfile::TempDir,
}

impl Cluster {
    fn start(program: &Path) -> Result<Cluster> {
        let cluster = Cluster { program: program.to_owned(), directory: tempfile::tempdir()? };
        cluster.run("dev up --detach --nodes 1 --one-database")?;
        Ok(cluster)
    }

    fn run(&self, arguments: &str) -> Result<String> {
        let mut command = Command::new(&self.program);
        let output = command.args(arguments.split(' ')).arg("--dir").arg(self.directory.path()).output()?;
        ensure!(output.status.success(), "elpis {arguments}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    fn read(&self, name: &str) -> Result<String> {
        std::fs::read_to_string(self.directory.path().join(name))
            .with_context(|| format!("cannot read {name}"))
    }

    fn pid(&self, process: &str) -> Result<u32> {
        Ok(self.read(&format!("n1/run/{process}.pid"))?.trim().parse()?)
    }

    fn console_address(&self) -> Result<String> {
        let ports: Value = serde_json::from_str(&self.read("ports.json")?)?;
        Ok(format!("127.0.0.1:{}", ports["nodes"][0]["console"]))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Err(error) = self.run("dev down") {
            eprintln!("cannot stop the development cluster: {error:#}");
        }
    }
}
