//! Reads the new events of a Windows event log across runs and agent restarts.
//!
//! The filters are applied here and not by Windows, so that the position also passes the events that do not match.

mod event;
mod position;
#[cfg(test)]
mod tests;

use crate::module_xml::MAX_LOG_VALUES;
use crate::xml;
use elpis_agent_config::EventFilter;
use elpis_agent_system::checkpoint::{self, Checkpoint};
use elpis_agent_system::event_log::{EventLog, Start, describe_error};
use elpis_agent_system::log_reader::NewLines;
use event::{Event, Key};
use position::Position;
use std::io;
use std::path::PathBuf;
use std::time::Instant;

const MAX_MESSAGE_CHARS: usize = 8_000;

/// What one run looks for, and its limits. The events beyond a limit are left for the next run.
pub(crate) struct Search<'a> {
    pub(crate) filter: &'a EventFilter,
    /// `None` if the events are only counted.
    pub(crate) max_bytes: Option<usize>,
    pub(crate) deadline: Instant,
}

/// Follows one log. Keep it between runs.
#[derive(Debug)]
pub(crate) struct EventReader {
    state_file: Option<PathBuf>,
    position: Option<Position>,
}

impl EventReader {
    /// Without a `state_file`, the position is kept in memory only.
    pub(crate) fn new(state_file: Option<PathBuf>) -> Self {
        Self { state_file, position: None }
    }

    /// Returns a line for each new event. The first run only sets and saves the position.
    pub(crate) fn read(&mut self, log: &mut dyn EventLog, search: &Search<'_>) -> io::Result<NewLines> {
        let mut new = NewLines::default();
        if let (None, Some(path)) = (&self.position, &self.state_file) {
            match checkpoint::load(path, Position::parse) {
                Ok(position) => self.position = position,
                Err(warning) => new.warnings.push(warning),
            }
        }
        let Some(position) = &mut self.position else {
            self.position = Some(end(log)?);
            new.warnings.extend(self.checkpoint().and_then(|checkpoint| checkpoint.save().err()));
            return Ok(new);
        };
        match search.scan(log, position, &mut new) {
            Ok(()) => {}
            Err(error) if new.line_count == 0 && new.warnings.is_empty() => return Err(error),
            // The position has passed what was found, so that must be reported.
            Err(error) => new.warnings.push(describe_error(&search.filter.log, &error)),
        }
        Ok(new)
    }

    /// Returns the position after the events read so far, or `None` without a position or a state file.
    pub(crate) fn checkpoint(&self) -> Option<Checkpoint> {
        Some(Checkpoint { state_file: self.state_file.clone()?, position: self.position.as_ref()?.to_text() })
    }
}

/// Moves to an event and returns its key. That of an unreadable event is the default.
fn key_at(log: &mut dyn EventLog, start: Start<'_>) -> io::Result<Option<Key>> {
    log.seek(start)?;
    Ok(log
        .advance()?
        .then(|| log.xml().ok().and_then(|xml| Some(Event::parse(&xml)?.key)).unwrap_or_default()))
}

fn end(log: &mut dyn EventLog) -> io::Result<Position> {
    Ok(match key_at(log, Start::Newest)? {
        Some(last) => Position { last, bookmark: log.bookmark()?, skip_through: None },
        None => Position::default(),
    })
}

impl Search<'_> {
    /// Adds the events after `position` to `new`. Even after an error, the two agree.
    fn scan(&self, log: &mut dyn EventLog, position: &mut Position, new: &mut NewLines) -> io::Result<()> {
        let mut warn = |text: &str| {
            let warning = format!("the event log {} {text}", self.filter.log);
            if !new.warnings.contains(&warning) {
                new.warnings.push(warning);
            }
        };
        if position.bookmark.is_empty() {
            log.seek(Start::Oldest)?;
        } else if key_at(log, Start::Bookmark(&position.bookmark))? != Some(position.last) {
            log.seek(Start::Oldest)?;
            *position = position.rewound();
            warn(
                "was cleared or overwritten, so events may have been missed; if this recurs, enlarge the log",
            );
        }
        let (mut bytes, mut is_limit_reached) = (0, false);
        while log.advance()? {
            if is_limit_reached {
                warn(
                    "has more events than one run can take, so the rest is late; narrow the filters or shorten the interval",
                );
                return Ok(());
            }
            if let Some(event) = log.xml().ok().as_deref().and_then(Event::parse) {
                (position.bookmark, position.last) = (log.bookmark()?, event.key);
                if Some(event.key) > position.skip_through
                    && let Some(line) = self.select(log, &event)
                {
                    new.line_count += 1;
                    bytes += line.len();
                    new.lines.extend(self.max_bytes.map(|_| line));
                }
            } else {
                warn("has an unreadable event, which was skipped; look for it in Event Viewer");
            }
            is_limit_reached = new.lines.len() == MAX_LOG_VALUES
                || self.max_bytes.is_some_and(|max_bytes| bytes >= max_bytes)
                || Instant::now() >= self.deadline;
        }
        position.skip_through = None;
        Ok(())
    }

    /// Returns the event's message on one line if it passes the filters. The line is empty if nothing needs it.
    fn select(&self, log: &mut dyn EventLog, event: &Event<'_>) -> Option<String> {
        if !event.passes(self.filter) {
            return None;
        }
        let pattern = self.filter.pattern.as_ref();
        if pattern.is_none() && self.max_bytes.is_none() {
            return Some(String::new());
        }
        let message = log.message(&event.provider).filter(|text| !text.trim().is_empty());
        let message = message.unwrap_or_else(|| event.summary());
        let line = message.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_match = pattern.is_none_or(|pattern| pattern.is_match(&line) || pattern.is_match(&message));
        is_match.then(|| xml::shorten(&line, MAX_MESSAGE_CHARS))
    }
}
