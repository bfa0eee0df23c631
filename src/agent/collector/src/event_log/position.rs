//! A place in an event log, and its stored form.

use super::event::Key;

#[derive(Clone, Debug, Default)]
pub(super) struct Position {
    /// The last event that was examined.
    pub(super) last: Key,
    /// The bookmark of that event. If it is empty, reading starts at the oldest event.
    pub(super) bookmark: String,
    /// While a log is read again from its start, the last event that was examined before.
    pub(super) skip_through: Option<Key>,
}

impl Position {
    /// The position for a log that no longer has the last event. After a crash, it can still have earlier ones.
    pub(super) fn rewound(&self) -> Position {
        Position { skip_through: self.skip_through.max(Some(self.last)), ..Position::default() }
    }

    pub(super) fn parse(text: &str) -> Option<Position> {
        let key = |line: &str| {
            let (time, record) = line.split_once(' ')?;
            Some(Key { time: time.parse().ok()?, record: record.parse().ok()? })
        };
        let mut lines = text.splitn(3, '\n');
        Some(Position {
            last: key(lines.next()?)?,
            skip_through: key(lines.next()?),
            bookmark: lines.next()?.to_owned(),
        })
    }

    pub(super) fn to_text(&self) -> String {
        let line = |key: Key| format!("{} {}", key.time, key.record);
        format!("{}\n{}\n{}", line(self.last), self.skip_through.map(line).unwrap_or_default(), self.bookmark)
    }
}
