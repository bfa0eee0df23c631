//! Minimal parser for MariaDB binary logs. It only finds transaction boundaries and treats event contents as
//! opaque.

use super::chain::Gtid;
use std::io::{Error, ErrorKind, Read, Result, Write};

/// Magic bytes at the start of every binary log.
pub(super) const MAGIC: &[u8; 4] = b"\xfebin";
/// Size of the event header in bytes.
const HEADER: usize = 19;
/// Size in bytes of the fields of a GTID event, which starts a transaction: sequence number, domain and
/// flags.
const ID: usize = 13;
/// Maximum size of a GTID list in bytes. The list has one entry for each server that has ever written.
const LIST: usize = 1 << 20;
/// Flag that marks a log as still being written. It is stored at `FLAGS_OFFSET` and is excluded from
/// checksums.
const IN_USE: u8 = 1;
const FLAGS: usize = 17;

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Format description, which defines the encoding of the following events.
    Format,
    /// Start of a transaction.
    Begin(Gtid),
    /// The last transaction before this log, or `None` if there was none.
    Before(Option<Gtid>),
    /// An event about the log itself, such as a rotation.
    Own,
    /// Part of a transaction.
    Part,
}

/// An event whose header has been parsed. Its body may still be unread.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    /// Timestamp in Unix seconds.
    pub(super) at: i64,
    pub(super) kind: Kind,
}

/// Reader for the events of a binary log.
pub(super) struct Events<R> {
    from: R,
    /// The bytes of the current event that have been read. `remaining` counts its unread bytes.
    head: Vec<u8>,
    left: u64,
}

fn odd(why: &str) -> Error {
    Error::new(ErrorKind::InvalidData, why.to_owned())
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let found = bytes.get(at..at + N).and_then(|found| found.try_into().ok());
    found.unwrap_or([0; N])
}

impl<R: Read> Events<R> {
    pub(super) fn new(mut from: R) -> Result<Events<R>> {
        let mut magic = [0; 4];
        from.read_exact(&mut magic)?;
        if magic != *MAGIC {
            return Err(odd("the file is not a binary log, or it is encrypted"));
        }
        Ok(Events { from, head: Vec::new(), left: 0 })
    }

    /// Returns the next event, or `None` at the end of the log.
    pub(super) fn next(&mut self) -> Result<Option<Event>> {
        let rest = std::mem::take(&mut self.left);
        if std::io::copy(&mut self.from.by_ref().take(rest), &mut std::io::sink())? < rest {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.head.clear();
        self.from.by_ref().take(HEADER as u64).read_to_end(&mut self.head)?;
        match self.head.len() {
            0 => return Ok(None),
            HEADER => {}
            _ => return Err(ErrorKind::UnexpectedEof.into()),
        }
        let (kind, server) = (self.head[4], u32::from_le_bytes(number(&self.head, 5)));
        let length = u32::from_le_bytes(number(&self.head, 9)) as usize;
        let body =
            length.checked_sub(HEADER).ok_or_else(|| odd("a binary log event is shorter than its header"))?;
        // The type codes are from MariaDB's `Log_event_type`.
        let ahead = match kind {
            162 => ID.min(body),
            163 if body > LIST => return Err(odd("the binary log's GTID list is too long")),
            163 => body,
            _ => 0,
        };
        self.from.by_ref().take(ahead as u64).read_to_end(&mut self.head)?;
        if self.head.len() < HEADER + ahead {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.left = (body - ahead) as u64;
        let own = &self.head[HEADER..];
        let kind = match kind {
            15 => {
                self.head[FLAGS] &= !IN_USE;
                Kind::Format
            }
            162 if ahead < ID => return Err(odd("a GTID event is truncated")),
            162 if u32::from_le_bytes(number(own, 8)) != 0 => {
                return Err(odd(
                    "the binary log contains transactions from a replication domain other than 0",
                ));
            }
            162 => Kind::Begin(Gtid { seq: u64::from_le_bytes(number(own, 0)), server }),
            163 => Kind::Before(newest(own)),
            164 => return Err(odd("the binary log is encrypted")),
            // Stop, rotate, heartbeat, checkpoint.
            3 | 4 | 27 | 161 => Kind::Own,
            _ => Kind::Part,
        };
        Ok(Some(Event { at: u32::from_le_bytes(number(&self.head, 0)).into(), kind }))
    }

    /// Copies the current event to `to`.
    pub(super) fn copy(&mut self, to: &mut impl Write) -> Result<()> {
        to.write_all(&self.head)?;
        let rest = std::mem::take(&mut self.left);
        match std::io::copy(&mut self.from.by_ref().take(rest), to)? {
            written if written < rest => Err(ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

/// Returns the newest GTID of domain 0 in a GTID list. The list is a 4-byte count followed by the domain,
/// server ID and sequence number of each entry.
fn newest(list: &[u8]) -> Option<Gtid> {
    let count = (u32::from_le_bytes(number(list, 0)) & 0x0fff_ffff) as usize;
    let each = list.get(4..).unwrap_or_default().chunks_exact(16).take(count);
    let of_domain = each.filter(|one| u32::from_le_bytes(number(one, 0)) == 0);
    let gtid = |one: &[u8]| Gtid {
        seq: u64::from_le_bytes(number(one, 8)),
        server: u32::from_le_bytes(number(one, 4)),
    };
    of_domain.map(gtid).max()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Encodes an event as the server would, without a checksum.
    pub(crate) fn event(at: u32, kind: u8, server: u32, body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(HEADER + body.len()).unwrap();
        let head = [&at.to_le_bytes()[..], &[kind], &server.to_le_bytes(), &length.to_le_bytes(), &[0; 6]];
        [&head.concat(), body].concat()
    }

    /// Encodes a transaction: a GTID event followed by one query event.
    pub(crate) fn transaction(at: u32, server: u32, seq: u64, text: &str) -> Vec<u8> {
        let id = [&seq.to_le_bytes()[..], &[0; 5]].concat();
        [event(at, 162, server, &id), event(at, 2, server, text.as_bytes())].concat()
    }

    /// Encodes the start of a log that follows the given transactions, as (server ID, sequence number).
    pub(crate) fn begin(before: &[(u32, u64)]) -> Vec<u8> {
        let mut list = u32::try_from(before.len()).unwrap().to_le_bytes().to_vec();
        for (server, seq) in before {
            list.extend([&[0; 4][..], &server.to_le_bytes(), &seq.to_le_bytes()].concat());
        }
        [&MAGIC[..], &event(1, 15, 1, b"format"), &event(1, 163, 1, &list)].concat()
    }

    #[test]
    fn transactions_are_told_apart_and_copied_as_they_are() {
        let log = [begin(&[(3, 7), (9, 5)]), transaction(10, 3, 8, "row"), event(11, 4, 3, b"next")].concat();
        let mut events = Events::new(&log[..]).unwrap();
        let (mut kinds, mut copy) = (Vec::new(), MAGIC.to_vec());
        while let Some(event) = events.next().unwrap() {
            events.copy(&mut copy).unwrap();
            kinds.push(event.kind);
        }
        let gtid = |server, seq| Gtid { seq, server };
        let expected =
            [Kind::Format, Kind::Before(Some(gtid(3, 7))), Kind::Begin(gtid(3, 8)), Kind::Part, Kind::Own];
        assert_eq!(kinds, expected);
        assert_eq!(copy, log);
        assert!(Events::new(&b"\xfdbin"[..]).is_err());
        let mut cut = Events::new(&log[..log.len() - 1]).unwrap();
        assert!((0..6).any(|_| cut.next().is_err()), "truncation must be detected");
    }

    /// A corrupt log must not cause a panic or a large allocation.
    #[test]
    fn any_bytes_are_read_with_care() {
        let log = [begin(&[(3, 7)]), transaction(10, 3, 8, "row")].concat();
        for at in 4..log.len() {
            for value in [0, 1, 0x7f, 0xff] {
                let mut bent = log.clone();
                bent[at] = value;
                let mut events = Events::new(&bent[..]).unwrap();
                while let Ok(Some(_)) = events.next() {}
            }
        }
    }
}
