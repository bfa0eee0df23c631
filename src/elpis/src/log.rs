//! Logging to standard error, with a log level that an operator can override temporarily.

use crate::escape;
use elpis_node_api::log::{LogOrder, wanted};
use std::io::{IsTerminal, Write};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use tracing::{Level, Metadata};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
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
const USUAL: &str = "info,openraft=warn,openraft::core::heartbeat=error,async_snmp=off,sqlx::query=error";
/// Maximum time between checks of an override's expiry, because the timer does not advance while the machine
/// is suspended.
const LOOK: Duration = Duration::from_secs(60);

/// Handle for changing this process's log filter.
pub(crate) struct Log {
    start: String,
    filter: Handle<EnvFilter, Registry>,
}

/// Initializes logging to standard error. `ELPIS_LOG` sets the filter (e.g. `debug` or
/// `info,elpis_probe=trace`).
pub(crate) fn to_stderr() -> Log {
    let given = std::env::var("ELPIS_LOG").ok().filter(|text| !text.is_empty());
    let start = given.clone().unwrap_or_else(|| USUAL.to_owned());
    let (start, filter, wrong) = match EnvFilter::builder().parse(&start) {
        Ok(filter) => (start, filter, None),
        Err(error) => (USUAL.to_owned(), EnvFilter::new(USUAL), Some(error)),
    };
    let (filter, handle) = reload::Layer::new(filter);
    let lines = fmt::layer().fmt_fields(EscapedFields).with_ansi(std::io::stderr().is_terminal());
    let registry = tracing_subscriber::registry().with(filter);
    match is_journal() {
        true => registry.with(lines.with_writer(Journal)).init(),
        false => registry.with(lines.with_writer(std::io::stderr)).init(),
    }
    if let Some(error) = wrong {
        tracing::warn!(%error, "ignoring invalid ELPIS_LOG; example: ELPIS_LOG=info,elpis_probe=trace");
    }
    Log { start, filter: handle }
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
    let (Ok(named), Ok(stderr)) = (std::env::var("JOURNAL_STREAM"), std::fs::metadata("/proc/self/fd/2"))
    else {
        return false;
    };
    named == format!("{}:{}", stderr.dev(), stderr.ino())
}

/// Writer factory for the journal. It prefixes each line with its priority, so that the journal can filter
/// for warnings.
struct Journal;

/// Writer that prefixes each line of one log event with its priority.
struct Lines<W> {
    /// Syslog priority.
    priority: u8,
    to: W,
}

impl<'a> MakeWriter<'a> for Journal {
    type Writer = Lines<std::io::Stderr>;

    fn make_writer(&'a self) -> Self::Writer {
        Lines { priority: 6, to: std::io::stderr() }
    }

    fn make_writer_for(&'a self, meta: &Metadata<'_>) -> Self::Writer {
        let priority = match *meta.level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        Lines { priority, ..self.make_writer() }
    }
}

impl<W: Write> Write for Lines<W> {
    fn write(&mut self, event: &[u8]) -> std::io::Result<usize> {
        let mut text = Vec::with_capacity(event.len() + 3);
        for line in event.split_inclusive(|byte| *byte == b'\n') {
            text.extend([b'<', b'0' + self.priority, b'>']);
            text.extend(line);
        }
        self.to.write_all(&text)?;
        Ok(event.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.to.flush()
    }
}

impl Log {
    /// Applies the log level overrides that the node daemon sends. An override expires by the local clock,
    /// even without the node daemon.
    pub(crate) async fn follow(self) {
        let mut orders = wanted();
        let mut held = None;
        loop {
            let order = orders.borrow_and_update().clone().filter(|order| order.ms_left() > 0);
            if order != held {
                self.apply(order.as_ref());
                held.clone_from(&order);
            }
            let left = held.as_ref().map_or(LOOK, |order| Duration::from_millis(order.ms_left()).min(LOOK));
            tokio::select! {
                changed = orders.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(left), if held.is_some() => {}
            }
        }
    }

    fn apply(&self, order: Option<&LogOrder>) {
        let text = order.map_or_else(|| self.start.clone(), |order| whole(&order.directives));
        let done = EnvFilter::builder().parse(&text).map_err(|error| error.to_string());
        if let Err(error) = done.and_then(|filter| self.filter.reload(filter).map_err(|e| e.to_string())) {
            tracing::warn!(error, directives = text, "cannot change the log level");
            return;
        }
        match order {
            Some(order) => {
                let seconds = order.ms_left().div_ceil(1000);
                tracing::info!(directives = order.directives, seconds, "log level changed temporarily");
            }
            None => tracing::info!(directives = text, "log level restored to its initial value"),
        }
    }
}

/// Expands an override into a complete filter. A bare level applies only to Elpis's own crates, because
/// libraries are very verbose at `debug`. They can still be enabled by name.
fn whole(directives: &str) -> String {
    let mut text = USUAL.to_owned();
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
    fn the_journal_is_told_how_important_a_line_is() {
        let mut lines = Lines { priority: 4, to: Vec::new() };
        lines.write_all(b"WARN one\ntwo\n").unwrap();
        assert_eq!(lines.to, b"<4>WARN one\n<4>two\n");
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
    fn a_level_alone_is_for_our_own_code() {
        assert_eq!(whole("debug"), format!("{USUAL},elpis=debug"));
        assert_eq!(whole("warn, openraft=info"), format!("{USUAL},elpis=warn,openraft=info"));
        for text in [whole("trace"), whole("off,sqlx=trace"), USUAL.to_owned()] {
            EnvFilter::builder().parse(&text).unwrap();
        }
    }
}
