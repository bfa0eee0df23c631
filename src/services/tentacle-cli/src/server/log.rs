//! Sets up the server's log. The audit log is separate.

use crate::getopt::Options;
use crate::output;
use anyhow::{Context as _, Result, anyhow, bail};
use elpis_tentacle::audit::open_log;
use std::io::{self, Write};
use std::path::{self, Path};
use std::{env, fmt};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

pub(super) fn init(options: &Options) -> Result<()> {
    let variable = |name| env::var(name).ok().filter(|text| !text.is_empty());
    let default_filter = match options.get("verbose") {
        Some("2") => "debug",
        Some("1") => "info",
        _ if options.is_on("quiet") => "off",
        _ => "warn,elpis_tentacle_cli=info",
    };
    let filter: Targets = variable("ELPIS_LOG")
        .as_deref()
        .unwrap_or(default_filter)
        .parse()
        .context("invalid ELPIS_LOG; use a filter such as info,elpis_tentacle=debug")?;
    let registry = tracing_subscriber::registry().with(filter);
    let lines =
        tracing_subscriber::fmt::layer().with_ansi(false).with_target(false).with_writer(writer(options)?);
    let format = options.get("log_format").map(str::to_owned).or_else(|| variable("ELPIS_LOG_FORMAT"));
    match format.map(|format| format.to_ascii_lowercase()).as_deref() {
        None | Some("text") => registry.with(lines.fmt_fields(EscapedFields)).try_init()?,
        Some("json") => registry.with(lines.json().flatten_event(true)).try_init()?,
        Some(other) => {
            bail!("invalid log format {other}; set --log-format or ELPIS_LOG_FORMAT to text or json")
        }
    }
    Ok(())
}

fn writer(options: &Options) -> Result<BoxMakeWriter> {
    let Some(path) = options.get("log_file") else { return Ok(BoxMakeWriter::new(io::stderr)) };
    open_log(Path::new(path)).map_err(|error| {
        anyhow!("cannot open the log file {path}: {error}; check that this user may write to its directory")
    })?;
    let path = path::absolute(path)?;
    // The file is reopened for each line, because it may have been rotated.
    Ok(BoxMakeWriter::new(move || -> Box<dyn Write> {
        match open_log(&path) {
            Ok(file) => Box::new(file),
            Err(_) => Box::new(io::stderr()),
        }
    }))
}

/// Messages and fields may contain text from peers, which must neither control a terminal nor forge a log line.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&output::single_line(&text))
    }
}
