//! Plugin and WMI checks: asks the node's plugin server to run a program, and interprets its output.
//!
//! A program does not say whether the network made it fail, so each of its failures counts as a possible network failure.

use crate::credentials::{Secrets, decode_parameters};
use crate::{Failure, FailureKind, ProbeFuture, ProbeJob, ProbeValue};
use elpis_monitor::check::confirmation::NetworkFailure;
use elpis_monitor::plugin::output::{self, CheckDetails, PluginValue};
use elpis_monitor::plugin::protocol::{MAX_MESSAGE_BYTES, PluginExit, RunRequest, RunResponse};
use elpis_monitor::plugin::{MAX_TIMEOUT_S, OutputFormat, arguments, effective_timeout_s, secrets, wmi};
use elpis_monitor::{ModuleType, ValueKind, check};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};

/// Maximum number of plugins that one prober runs at once.
const MAX_RUNNING: usize = 32;
/// Maximum number of checks that wait for their turn. It leaves most of the prober's permits to other check types.
const MAX_WAITING: usize = 1_000;
const MAX_WAIT: Duration = Duration::from_secs(60);
/// Time for the server to start and respond, in addition to the plugin's time limit.
const RESPONSE_MARGIN: Duration = Duration::from_secs(30);

/// The connection settings and the queue for the plugin server.
#[derive(Debug)]
pub(crate) struct PluginClient {
    pub(crate) socket: Option<PathBuf>,
    /// One permit for each check that runs or waits.
    admitted: Semaphore,
    running: Semaphore,
    /// Signals each ping that has timed out.
    hung: Notify,
}

impl Default for PluginClient {
    fn default() -> PluginClient {
        let admitted = Semaphore::new(MAX_RUNNING + MAX_WAITING);
        PluginClient { socket: None, admitted, running: Semaphore::new(MAX_RUNNING), hung: Notify::new() }
    }
}

pub(crate) fn run<'a>(job: &'a ProbeJob<'a>) -> ProbeFuture<'a> {
    Box::pin(async move {
        // The arguments are not decoded, so a credential cannot reach them.
        let arguments = arguments::split(job.check.parameter("plugin_arguments")).map_err(Failure::Failed)?;
        let check = decode_parameters(job.check);
        let request = RunRequest {
            plugin: check.parameter("plugin").to_owned(),
            arguments,
            macros: check::plugin::macros(&check, job.target),
            user: check.parameter("plugin_user").to_owned(),
            password: check.parameter("plugin_password").to_owned(),
            input: check.parameter("plugin_input").to_owned(),
            timeout_s: check.timeout_s,
        };
        let exit = execute(job, &request).await?;
        let PluginValue { value, note, details } = interpret(
            &exit,
            job.kind,
            secrets::Plugin::of(job.check),
            job.check.parameter("plugin_arguments"),
        )
        .map_err(|why| Failure::unanswered(FailureKind::Other, why))?;
        let is_down = job.kind.kind() == ValueKind::Boolean && elpis_text::number::parse(&value) == Some(0.0);
        // A Nagios plugin's text is a value even if the plugin reports CRITICAL or UNKNOWN.
        let has_failed = is_down || (exit.format == OutputFormat::Nagios && matches!(exit.code, 2 | 3));
        let network_failure = has_failed.then_some(NetworkFailure::MaybeReceived);
        let details = (details != CheckDetails::default()).then(|| Box::new(details));
        Ok(ProbeValue {
            value,
            note,
            details,
            failure: has_failed.then_some(FailureKind::Other),
            network_failure,
        })
    })
}

/// Interprets a plugin's output without the secrets in its arguments. One that is a common word or number must not spoil
/// values or the names of modules, where a gap would also disclose it.
fn interpret(
    exit: &PluginExit,
    kind: ModuleType,
    plugin: secrets::Plugin,
    arguments: &str,
) -> Result<PluginValue, String> {
    let (words, others): (Vec<String>, Vec<String>) =
        secrets::values(plugin, arguments).into_iter().partition(|secret| secrets::is_common(secret));
    let (mut common, mut distinctive) = (Secrets::default(), Secrets::default());
    common.extend(words.clone());
    distinctive.extend(others);
    // Interpreting shortens and splits the text, which could leave a part of a secret.
    let exit = PluginExit {
        stdout: distinctive.redact_text(exit.stdout.clone()),
        stderr: distinctive.redact_text(exit.stderr.clone()),
        ..*exit
    };
    let PluginValue { value, note, mut details } =
        output::interpret(&exit, kind).map_err(|why| common.redact_text(why))?;
    for metric in &mut details.metrics {
        if words.iter().any(|secret| secrets::is_shown_as_secret(secret, &metric.label)) {
            metric.label = common.redact_text(std::mem::take(&mut metric.label));
        }
    }
    let value = if elpis_text::number::parse(&value).is_some() { value } else { common.redact_text(value) };
    Ok(PluginValue { value, note: common.redact_text(note), details })
}

pub(crate) fn run_wmi<'a>(job: &'a ProbeJob<'a>) -> ProbeFuture<'a> {
    Box::pin(async move {
        if job.target.is_empty() {
            return Err(Failure::failed("the check has no target; set it, or the agent's address"));
        }
        let (check, query) = (decode_parameters(job.check), job.check.parameter("wmi_query"));
        let (user, password) = (check.parameter("plugin_user"), check.parameter("plugin_password"));
        let request = RunRequest {
            plugin: check::wmi::client(&check).to_owned(),
            arguments: wmi::arguments(job.target, job.check.parameter("wmi_namespace"), query),
            user: user.to_owned(),
            password: password.to_owned(),
            input: wmi::authentication_file(user, password),
            timeout_s: check.timeout_s,
            ..RunRequest::default()
        };
        let mut exit = execute(job, &request).await?;
        let column = check::wmi::column(&check);
        // Windows has no value for some counters at the first query.
        if wmi::interpret(&exit, query, column, "").is_ok_and(|value| value == "None") {
            exit = execute(job, &request).await?;
        }
        let value = wmi::interpret(&exit, query, column, check.parameter("wmi_filter"));
        let network_failure = wmi::has_failed(&exit).then_some(NetworkFailure::MaybeReceived);
        value.map(ProbeValue::from).map_err(|why| Failure::new(FailureKind::Other, why, network_failure))
    })
}

/// Another node may run a plugin whose request was never read, as happens while systemd shuts this node down.
fn unavailable(error: &io::Error) -> Failure {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, NotFound};
    // A Unix socket is reset only if its peer closes it with unread data.
    let is_unread = matches!(error.kind(), NotFound | ConnectionRefused | BrokenPipe | ConnectionReset);
    let reason = format!(
        "the plugin server on this node is not available ({error}); see `systemctl status 'elpis-plugin*'`"
    );
    Failure::new(FailureKind::Local, reason, is_unread.then_some(NetworkFailure::NotSent))
}

/// Runs the plugin, but gives up as soon as a ping shows that the server hangs.
async fn execute(job: &ProbeJob<'_>, request: &RunRequest) -> Result<PluginExit, Failure> {
    tokio::select! {
        biased;
        () = job.prober.plugins.hung.notified() => Err(unavailable(&io::ErrorKind::TimedOut.into())),
        result = execute_in_turn(job, request) => result,
    }
}

/// Waits for a turn, runs the plugin, and removes the check's secrets from the result.
async fn execute_in_turn(job: &ProbeJob<'_>, request: &RunRequest) -> Result<PluginExit, Failure> {
    let (client, start) = (&job.prober.plugins, Instant::now());
    let socket =
        client.socket.as_deref().ok_or_else(|| Failure::failed("this service has no plugin server"))?;
    let overloaded = || {
        Failure::failed(format!(
            "the plugin was not run: this node already runs {MAX_RUNNING} plugins, and too many are waiting; fix the \
             plugins that time out, or increase the intervals"
        ))
    };
    let _admitted = client.admitted.try_acquire().map_err(|_| overloaded())?;
    let _running =
        timeout(MAX_WAIT, client.running.acquire()).await.ok().and_then(Result::ok).ok_or_else(overloaded)?;
    job.waited_ms.fetch_add(u64::try_from(start.elapsed().as_millis()).unwrap_or(0), Ordering::Relaxed);
    job.prober.guard.ensure_valid()?;

    // Only the server knows the plugin's own timeout.
    let limit = Duration::from_secs(effective_timeout_s(MAX_TIMEOUT_S, request.timeout_s).into());
    let response = timeout(limit + RESPONSE_MARGIN, exchange(socket, request)).await;
    let response = response
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        .map_err(|error| unavailable(&error))?;
    let secrets = Secrets::of(job.check);
    let exit =
        response.map_err(|reason| Failure::unanswered(FailureKind::Other, secrets.redact_text(reason)))?;
    Ok(PluginExit {
        stdout: secrets.redact_text(exit.stdout),
        stderr: secrets.redact_text(exit.stderr),
        ..exit
    })
}

/// Verifies that the server responds. The request names no plugin, so the server refuses it without running anything.
pub(crate) async fn ping(client: &PluginClient, limit: Duration) -> io::Result<()> {
    let socket = client.socket.as_deref().ok_or_else(|| io::Error::other("no socket is configured"))?;
    let response = timeout(limit, exchange(socket, &RunRequest::default())).await;
    if response.is_err() {
        client.hung.notify_waiters();
    }
    response.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map(drop)
}

async fn exchange(socket: &Path, request: &RunRequest) -> io::Result<RunResponse> {
    let mut stream = UnixStream::connect(socket).await?;
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line).await?;
    line.clear();
    BufReader::new(stream.take(MAX_MESSAGE_BYTES)).read_until(b'\n', &mut line).await?;
    if !line.ends_with(b"\n") {
        return Err(io::Error::other("it closed the connection without a result"));
    }
    // The parser's message could quote the plugin's output.
    serde_json::from_slice(&line).map_err(|_| io::Error::other("its response is invalid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_lose_secrets_but_keep_common_words() {
        let kind = check::definition::parse("plugin a", None, 0).unwrap().module_type;
        let labels = |secret: &str, data: &str| {
            let stdout = format!("OK|{data}");
            let exit = PluginExit { format: OutputFormat::Nagios, stdout, ..PluginExit::default() };
            let metrics = interpret(&exit, kind, secrets::Plugin::Other, &format!("--password {secret}"))
                .unwrap()
                .details
                .metrics;
            metrics.iter().map(|one| format!("{}={}", one.label, one.value)).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(labels("x7Kq9z==", "time_x7Kq9z===1 size=2"), "time_[redacted]=1 size=2");
        let long = "a".repeat(95);
        assert_eq!(labels("x7Kq9z", &format!("{long}x7Kq9z=1")), format!("{long}[reda=1"));
        assert_eq!(labels("postgres", "postgres_size=1"), "postgres_size=1");
        assert_eq!(labels("1234", "port_1234=1234"), "port_1234=1234");
        assert_eq!(labels("hush", "kim:hush@db=1"), "kim:[redacted]@db=1");
        assert_eq!(labels("hush", "'a --password hush'=1"), "a --password [redacted]=1");
    }
}
