//! Logging to standard error, with a log level that an operator can override temporarily.

use crate::escape;
use elpis_node_api::log::{LogOverride, subscribe};
use std::io::{IsTerminal, Write};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use tracing::{Level, Metadata};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::fmt::{FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload::{self, Handle};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt};

/// Filter used if `ELPIS_LOG` is not set. It silences three libraries:
///
/// - openraft warns about every missed heartbeat, which is 20 lines per second for each failed node. The
///   master already records the failure and its time once, as a failover.
/// - The SNMP library logs an error for every unresponsive target, which the check's result already reports.
/// - sqlx logs the full text of slow statements, up to 50 KB for a batch, just when the disk is busy.
const DEFAULT_FILTER: &str =
    "info,openraft=warn,openraft::core::heartbeat=error,async_snmp=off,sqlx::query=error";
/// Maximum time between checks of an override's expiry, because the timer does not advance while the machine
/// is suspended.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Handle for changing this process's log filter.
pub(crate) struct LogHandle {
    initial_filter: String,
    filter: Handle<EnvFilter, Registry>,
}

/// Initializes logging to standard error. `ELPIS_LOG` sets the filter (e.g. `debug` or
/// `info,elpis_probe=trace`), and `ELPIS_LOG_FORMAT=json` selects one JSON object per line.
pub(crate) fn init() -> LogHandle {
    let from_env = std::env::var("ELPIS_LOG").ok().filter(|text| !text.is_empty());
    let initial_filter = from_env.clone().unwrap_or_else(|| DEFAULT_FILTER.to_owned());
    let (initial_filter, filter, parse_error) = match EnvFilter::builder().parse(&initial_filter) {
        Ok(filter) => (initial_filter, filter, None),
        Err(error) => (DEFAULT_FILTER.to_owned(), EnvFilter::new(DEFAULT_FILTER), Some(error)),
    };
    let (filter, handle) = reload::Layer::new(filter);
    let lines = fmt::layer().fmt_fields(EscapedFields).with_ansi(std::io::stderr().is_terminal());
    let registry = tracing_subscriber::registry().with(filter);
    let format = std::env::var("ELPIS_LOG_FORMAT").unwrap_or_default();
    let writer = if is_journal() {
        BoxMakeWriter::new(JournalMakeWriter)
    } else {
        BoxMakeWriter::new(std::io::stderr)
    };
    match format.eq_ignore_ascii_case("json") {
        true => registry.with(fmt::layer().json().flatten_event(true).with_writer(writer)).init(),
        false => registry.with(lines.with_writer(writer)).init(),
    }
    if !["", "text", "json"].contains(&format.to_ascii_lowercase().as_str()) {
        tracing::warn!(format, "ignoring invalid ELPIS_LOG_FORMAT; use text or json");
    }
    if let Some(error) = parse_error {
        tracing::warn!(%error, "ignoring invalid ELPIS_LOG; example: ELPIS_LOG=info,elpis_probe=trace");
    }
    LogHandle { initial_filter, filter: handle }
}

/// Messages and fields may contain text from agents, which must neither control a terminal nor forge a log line.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape::single_line(&text))
    }
}

/// Returns whether standard error is connected to the systemd journal. Child processes inherit
/// `JOURNAL_STREAM`, so it must be compared with the actual stream.
fn is_journal() -> bool {
    let (Ok(journal_stream), Ok(stderr)) =
        (std::env::var("JOURNAL_STREAM"), std::fs::metadata("/proc/self/fd/2"))
    else {
        return false;
    };
    journal_stream == format!("{}:{}", stderr.dev(), stderr.ino())
}

/// Writer factory for the journal. It prefixes each line with its priority, so that the journal can filter
/// for warnings.
struct JournalMakeWriter;

/// Writer that prefixes each line of one log event with its priority.
struct PriorityWriter<W> {
    /// Syslog priority.
    priority: u8,
    inner: W,
}

impl<'a> MakeWriter<'a> for JournalMakeWriter {
    type Writer = PriorityWriter<std::io::Stderr>;

    fn make_writer(&'a self) -> Self::Writer {
        PriorityWriter { priority: 6, inner: std::io::stderr() }
    }

    fn make_writer_for(&'a self, meta: &Metadata<'_>) -> Self::Writer {
        let priority = match *meta.level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        PriorityWriter { priority, ..self.make_writer() }
    }
}

impl<W: Write> Write for PriorityWriter<W> {
    fn write(&mut self, event: &[u8]) -> std::io::Result<usize> {
        let mut text = Vec::with_capacity(event.len() + 3);
        for line in event.split_inclusive(|byte| *byte == b'\n') {
            text.extend([b'<', b'0' + self.priority, b'>']);
            text.extend(line);
        }
        self.inner.write_all(&text)?;
        Ok(event.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.inner.flush()
    }
}

impl LogHandle {
    /// Applies the log level overrides that the node daemon sends. An override expires by the local clock,
    /// even without the node daemon.
    pub(crate) async fn follow_overrides(self) {
        let mut overrides = subscribe();
        let mut active = None;
        loop {
            let level_override =
                overrides.borrow_and_update().clone().filter(|level_override| level_override.ms_left() > 0);
            if level_override != active {
                self.apply(level_override.as_ref());
                active.clone_from(&level_override);
            }
            let remaining = active.as_ref().map_or(EXPIRY_CHECK_INTERVAL, |level_override| {
                Duration::from_millis(level_override.ms_left()).min(EXPIRY_CHECK_INTERVAL)
            });
            tokio::select! {
                changed = overrides.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(remaining), if active.is_some() => {}
            }
        }
    }

    fn apply(&self, level_override: Option<&LogOverride>) {
        let text = level_override.map_or_else(
            || self.initial_filter.clone(),
            |level_override| expand_directives(&level_override.directives),
        );
        let parsed = EnvFilter::builder().parse(&text).map_err(|error| error.to_string());
        if let Err(error) = parsed.and_then(|filter| self.filter.reload(filter).map_err(|e| e.to_string())) {
            tracing::warn!(error, directives = text, "cannot change the log level");
            return;
        }
        match level_override {
            Some(level_override) => {
                let seconds = level_override.ms_left().div_ceil(1000);
                tracing::info!(
                    directives = level_override.directives,
                    seconds,
                    "log level changed temporarily"
                );
            }
            None => tracing::info!(directives = text, "log level restored to its initial value"),
        }
    }
}

/// Expands an override into a complete filter. A bare log level applies only to Elpis's own crates, because
/// libraries are very verbose at `debug`. They can still be enabled by name.
fn expand_directives(directives: &str) -> String {
    let mut text = DEFAULT_FILTER.to_owned();
    for part in directives.split(',').map(str::trim) {
        text.push_str(if part.contains('=') { "," } else { ",elpis=" });
        text.push_str(part);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_lines_have_a_priority_prefix() {
        let mut lines = PriorityWriter { priority: 4, inner: Vec::new() };
        lines.write_all(b"WARN one\ntwo\n").unwrap();
        assert_eq!(lines.inner, b"<4>WARN one\n<4>two\n");
    }

    #[test]
    fn text_from_agents_stays_on_its_line_and_is_escaped() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let layer =
            fmt::layer().fmt_fields(EscapedFields).with_ansi(false).with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            tracing::warn!(agent = %"a\u{202e}b\nERROR forged", "refused");
        });
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert!(text.ends_with("refused agent=a\\u{202e}b\\nERROR forged\n"), "{text}");
    }

    #[test]
    fn bare_level_applies_only_to_elpis_crates() {
        assert_eq!(expand_directives("debug"), format!("{DEFAULT_FILTER},elpis=debug"));
        assert_eq!(
            expand_directives("warn, openraft=info"),
            format!("{DEFAULT_FILTER},elpis=warn,openraft=info")
        );
        for text in
            [expand_directives("trace"), expand_directives("off,sqlx=trace"), DEFAULT_FILTER.to_owned()]
        {
            EnvFilter::builder().parse(&text).unwrap();
        }
    }
}
