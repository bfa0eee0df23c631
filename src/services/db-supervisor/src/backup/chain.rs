//! Chains of archived binary log segments. Determines which of the segments stored with a backup are
//! contiguous and how far they reach. Does no I/O.

use std::collections::BTreeMap;
use std::fmt;

const NAME_PREFIX: &str = "log_";
const NAME_SUFFIX: &str = ".age";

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
    pub(super) fn parse(position: &str) -> Option<Gtid> {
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
pub struct Segment {
    /// The last transaction before this segment. `last` is the segment's own last transaction.
    pub(super) after: Gtid,
    pub(super) last: Gtid,
    /// Time of the newest transaction, in Unix seconds.
    pub(super) timestamp: i64,
    /// Size of the encrypted file. A shorter file is an incomplete upload.
    pub(super) bytes: u64,
}

impl Segment {
    pub(super) fn file_name(&self) -> String {
        format!("{NAME_PREFIX}{}_{}_{}_{}{NAME_SUFFIX}", self.after, self.last, self.timestamp, self.bytes)
    }

    fn parse(name: &str) -> Option<Segment> {
        let fields: Vec<&str> =
            name.strip_prefix(NAME_PREFIX)?.strip_suffix(NAME_SUFFIX)?.split('_').collect();
        let [after, last, at, bytes] = fields[..] else { return None };
        let segment = Segment {
            after: Gtid::parse(after)?,
            last: Gtid::parse(last)?,
            timestamp: at.parse().ok()?,
            bytes: bytes.parse().ok()?,
        };
        (segment.after.seq < segment.last.seq && segment.file_name() == name).then_some(segment)
    }
}

/// The contiguous segments that follow a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentChain {
    /// The backup's last transaction. `None` if the manifest does not record it, in which case no segment can
    /// follow.
    pub(super) begin: Option<Gtid>,
    pub(super) segments: Vec<Segment>,
    /// Whether there are later segments that cannot be reached because of a gap.
    pub(super) has_gap: bool,
    /// Names of incompletely uploaded files.
    pub(super) partial_files: Vec<String>,
}

impl SegmentChain {
    /// Builds the chain from the names and sizes of a backup's files.
    pub(super) fn from_files<'a>(
        begin: Option<Gtid>,
        files: impl IntoIterator<Item = (&'a String, &'a u64)>,
    ) -> SegmentChain {
        let (mut all, mut partial_files) = (Vec::new(), Vec::new());
        for (name, bytes) in files {
            match Segment::parse(name) {
                Some(segment) if segment.bytes == *bytes => all.push(segment),
                _ if name.starts_with(NAME_PREFIX) => partial_files.push(name.clone()),
                _ => {}
            }
        }
        SegmentChain { partial_files, ..SegmentChain::link(begin, all) }
    }

    /// Returns this chain extended with the segments of another backup.
    pub(super) fn merge(&self, other: &SegmentChain) -> SegmentChain {
        SegmentChain::link(self.begin, self.segments.iter().chain(&other.segments).cloned().collect())
    }

    fn link(begin: Option<Gtid>, mut all: Vec<Segment>) -> SegmentChain {
        let Some(first) = begin else { return SegmentChain::default() };
        // Two nodes may have uploaded overlapping segments just after the job moved. Use the path that
        // reaches furthest.
        all.sort_by_key(|segment| (segment.after, segment.last));
        let mut reached: BTreeMap<Gtid, usize> = BTreeMap::new();
        for (index, segment) in all.iter().enumerate() {
            if segment.after == first || reached.contains_key(&segment.after) {
                reached.entry(segment.last).or_insert(index);
            }
        }
        let (mut segments, mut at) = (Vec::new(), reached.keys().next_back().copied().unwrap_or(first));
        while let Some(index) = reached.get(&at).filter(|_| at != first) {
            segments.push(all[*index].clone());
            at = all[*index].after;
        }
        segments.reverse();
        let end = segments.last().map_or(first, |segment| segment.last);
        let has_gap = all.iter().any(|segment| segment.last.seq > end.seq);
        SegmentChain { begin, segments, has_gap, partial_files: Vec::new() }
    }

    /// Returns the last transaction covered by the backup and its segments.
    #[must_use]
    pub fn end(&self) -> Option<Gtid> {
        self.segments.last().map(|segment| segment.last).or(self.begin)
    }

    /// Returns whether no segments follow the backup.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns the time of the newest archived transaction in Unix seconds, or `None` if there are no
    /// segments.
    #[must_use]
    pub fn last_timestamp(&self) -> Option<i64> {
        self.segments.iter().map(|segment| segment.timestamp).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chains_segments_by_gtid_only() {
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
        for (what, spans, joined, has_gap) in table {
            let segment = |&(before, after, server, last): &(u32, u64, u32, u64)| Segment {
                after: Gtid { seq: after, server: before },
                last: Gtid { seq: last, server },
                timestamp: 1_000 + i64::try_from(last).unwrap(),
                bytes: 5,
            };
            let files: BTreeMap<String, u64> =
                spans.iter().map(|span| (segment(span).file_name(), 5)).collect();
            let chain = SegmentChain::from_files(Gtid::parse("0-1-10"), &files);
            let found: Vec<u64> = chain.segments.iter().map(|segment| segment.last.seq).collect();
            assert_eq!((&found[..], chain.has_gap), (joined, has_gap), "{what}");
            assert_eq!(chain.end().unwrap().seq, joined.last().copied().unwrap_or(10), "{what}");
        }
    }

    #[test]
    fn names_round_trip_and_partial_files_are_excluded() {
        let segment = Segment {
            after: Gtid { seq: 7, server: 2 },
            last: Gtid { seq: 9, server: 3 },
            timestamp: 1_798_069_501,
            bytes: 12,
        };
        assert_eq!(segment.file_name(), "log_0-2-7_0-3-9_1798069501_12.age");
        assert_eq!(Segment::parse(&segment.file_name()), Some(segment.clone()));
        for invalid in
            ["log_0-2-9_0-3-7_1_1.age", "log_0-2-7_0-3-9_+1_12.age", "log_0-2-7.age", "data.age", ""]
        {
            assert_eq!(Segment::parse(invalid), None, "{invalid}");
        }
        let files = BTreeMap::from([(segment.file_name(), 11), ("data.age".to_owned(), 5)]);
        let chain = SegmentChain::from_files(Some(segment.after), &files);
        assert_eq!(
            (chain.segments.len(), chain.has_gap, chain.partial_files),
            (0, false, vec![segment.file_name()])
        );
        assert_eq!(SegmentChain::from_files(None, &files).end(), None);
        assert_eq!(Gtid::parse("1-2-3,0-4-5"), Some(Gtid { seq: 5, server: 4 }));
        assert_eq!((Gtid::parse(""), Gtid::parse("0-4"), Gtid::parse("0-x-5")), (None, None, None));
    }
}
