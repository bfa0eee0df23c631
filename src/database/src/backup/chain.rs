//! Chains of archived binary log segments. Determines which of the segments stored with a backup are
//! contiguous and how far they reach. Does no I/O.

use std::collections::BTreeMap;
use std::fmt;

const BEGIN: &str = "log_";
const END: &str = ".age";

/// A global transaction ID in domain 0, the only domain a cluster uses: a sequence number and the ID of the
/// originating server. Each primary has its own server ID, so a diverged history has different server IDs at
/// the same sequence numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gtid {
    pub seq: u64,
    pub server: u32,
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0-{}-{}", self.server, self.seq)
    }
}

impl Gtid {
    /// Parses the GTID of domain 0 from a GTID position.
    pub(super) fn read(position: &str) -> Option<Gtid> {
        let of_domain = |gtid: &str| {
            let (server, seq) = gtid.trim().strip_prefix("0-")?.split_once('-')?;
            Some(Gtid { seq: seq.parse().ok()?, server: server.parse().ok()? })
        };
        position.split(',').find_map(of_domain)
    }
}

/// An archived binary log segment, which contains only complete transactions. All fields are encoded in the
/// file name, so a directory listing is enough to determine how far the archive reaches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The last transaction before this segment. `last` is the segment's own last transaction.
    pub(super) after: Gtid,
    pub(super) last: Gtid,
    /// Time of the newest transaction, in Unix seconds.
    pub(super) at: i64,
    /// Size of the encrypted file. A shorter file is an incomplete upload.
    pub(super) bytes: u64,
}

impl Piece {
    pub(super) fn name(&self) -> String {
        format!("{BEGIN}{}_{}_{}_{}{END}", self.after, self.last, self.at, self.bytes)
    }

    fn read(name: &str) -> Option<Piece> {
        let words: Vec<&str> = name.strip_prefix(BEGIN)?.strip_suffix(END)?.split('_').collect();
        let [after, last, at, bytes] = words[..] else { return None };
        let piece = Piece {
            after: Gtid::read(after)?,
            last: Gtid::read(last)?,
            at: at.parse().ok()?,
            bytes: bytes.parse().ok()?,
        };
        (piece.after.seq < piece.last.seq && piece.name() == name).then_some(piece)
    }
}

/// The contiguous segments that follow a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// The backup's last transaction. `None` if the manifest does not record it, in which case no segment can
    /// follow.
    pub(super) begin: Option<Gtid>,
    pub(super) pieces: Vec<Piece>,
    /// Whether there are later segments that cannot be reached because of a gap.
    pub(super) broken: bool,
    /// Names of incompletely uploaded files.
    pub(super) halves: Vec<String>,
}

impl Chain {
    /// Builds the chain from the names and sizes of a backup's files.
    pub(super) fn of<'a>(
        begin: Option<Gtid>,
        files: impl IntoIterator<Item = (&'a String, &'a u64)>,
    ) -> Chain {
        let (mut all, mut halves) = (Vec::new(), Vec::new());
        for (name, bytes) in files {
            match Piece::read(name) {
                Some(piece) if piece.bytes == *bytes => all.push(piece),
                _ if name.starts_with(BEGIN) => halves.push(name.clone()),
                _ => {}
            }
        }
        Chain { halves, ..Chain::joined(begin, all) }
    }

    /// Returns this chain extended with the segments of another backup.
    pub(super) fn and(&self, other: &Chain) -> Chain {
        Chain::joined(self.begin, self.pieces.iter().chain(&other.pieces).cloned().collect())
    }

    fn joined(begin: Option<Gtid>, mut all: Vec<Piece>) -> Chain {
        let Some(first) = begin else { return Chain::default() };
        // Two nodes may have uploaded overlapping segments just after the job moved. Use the path that
        // reaches furthest.
        all.sort_by_key(|piece| (piece.after, piece.last));
        let mut reached: BTreeMap<Gtid, usize> = BTreeMap::new();
        for (index, piece) in all.iter().enumerate() {
            if piece.after == first || reached.contains_key(&piece.after) {
                reached.entry(piece.last).or_insert(index);
            }
        }
        let (mut pieces, mut at) = (Vec::new(), reached.keys().next_back().copied().unwrap_or(first));
        while let Some(index) = reached.get(&at).filter(|_| at != first) {
            pieces.push(all[*index].clone());
            at = all[*index].after;
        }
        pieces.reverse();
        let end = pieces.last().map_or(first, |piece| piece.last);
        let broken = all.iter().any(|piece| piece.last.seq > end.seq);
        Chain { begin, pieces, broken, halves: Vec::new() }
    }

    /// Returns the last transaction covered by the backup and its segments.
    #[must_use]
    pub fn end(&self) -> Option<Gtid> {
        self.pieces.last().map(|piece| piece.last).or(self.begin)
    }

    /// Returns whether no segments follow the backup.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Returns the time of the newest archived transaction in Unix seconds, or `None` if there are no
    /// segments.
    #[must_use]
    pub fn until(&self) -> Option<i64> {
        self.pieces.iter().map(|piece| piece.at).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_join_by_their_transactions_alone() {
        // One tuple per segment: server ID and sequence number of the preceding transaction, then of the last
        // transaction.
        type Spans = &'static [(u32, u64, u32, u64)];
        // (case, segments, last sequence numbers of the chained segments, whether there is a gap)
        let table: [(&str, Spans, &[u64], bool); 8] = [
            ("none", &[], &[], false),
            ("in order", &[(1, 10, 1, 20), (1, 20, 1, 30)], &[20, 30], false),
            ("failover in between", &[(1, 10, 2, 20), (2, 20, 2, 30)], &[20, 30], false),
            ("middle segment missing", &[(1, 10, 1, 20), (1, 30, 1, 40)], &[20], true),
            ("first segment missing", &[(1, 20, 1, 30)], &[], true),
            ("diverged history", &[(1, 10, 1, 20), (2, 20, 2, 30)], &[20], true),
            (
                "two segments with the same start",
                &[(1, 10, 1, 15), (1, 10, 1, 20), (1, 20, 1, 30)],
                &[20, 30],
                false,
            ),
            ("dead end", &[(1, 10, 1, 15), (1, 10, 1, 12), (1, 12, 1, 30)], &[12, 30], false),
        ];
        for (what, spans, joined, broken) in table {
            let piece = |&(before, after, server, last): &(u32, u64, u32, u64)| Piece {
                after: Gtid { seq: after, server: before },
                last: Gtid { seq: last, server },
                at: 1_000 + i64::try_from(last).unwrap(),
                bytes: 5,
            };
            let files: BTreeMap<String, u64> = spans.iter().map(|span| (piece(span).name(), 5)).collect();
            let chain = Chain::of(Gtid::read("0-1-10"), &files);
            let found: Vec<u64> = chain.pieces.iter().map(|piece| piece.last.seq).collect();
            assert_eq!((&found[..], chain.broken), (joined, broken), "{what}");
            assert_eq!(chain.end().unwrap().seq, joined.last().copied().unwrap_or(10), "{what}");
        }
    }

    #[test]
    fn names_come_back_and_half_a_file_is_none() {
        let piece = Piece {
            after: Gtid { seq: 7, server: 2 },
            last: Gtid { seq: 9, server: 3 },
            at: 1_798_069_501,
            bytes: 12,
        };
        assert_eq!(piece.name(), "log_0-2-7_0-3-9_1798069501_12.age");
        assert_eq!(Piece::read(&piece.name()), Some(piece.clone()));
        for odd in ["log_0-2-9_0-3-7_1_1.age", "log_0-2-7_0-3-9_+1_12.age", "log_0-2-7.age", "data.age", ""] {
            assert_eq!(Piece::read(odd), None, "{odd}");
        }
        let files = BTreeMap::from([(piece.name(), 11), ("data.age".to_owned(), 5)]);
        let chain = Chain::of(Some(piece.after), &files);
        assert_eq!((chain.pieces.len(), chain.broken, chain.halves), (0, false, vec![piece.name()]));
        assert_eq!(Chain::of(None, &files).end(), None);
        assert_eq!(Gtid::read("1-2-3,0-4-5"), Some(Gtid { seq: 5, server: 4 }));
        assert_eq!((Gtid::read(""), Gtid::read("0-4"), Gtid::read("0-x-5")), (None, None, None));
    }
}
