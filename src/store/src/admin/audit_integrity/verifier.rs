//! Checks links against their records, each other and the signed heads, in constant memory. Performs no I/O.

use super::checkpoint::{Checkpoint, CheckpointEvent, Expiry, TrustedCheckpoints};
use super::finding::{Finding, FindingKind};
use super::key::SignedHead;
use super::link::{Link, Position, RecordDigest, digest};

/// Maximum number of listed findings, which is also the number that one checkpoint accepts.
const MAX_FINDINGS: usize = 100;

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verification {
    /// The first findings that nobody has accepted, in the order of the chain.
    pub findings: Vec<Finding>,
    /// The number of such findings, including those that are not listed.
    pub finding_count: u64,
    /// Whether a finding affects the head or a later link, so that a new head would hide it.
    pub blocks_sealing: bool,
    /// The recoveries and acceptances, and the latest retention, with their sequence numbers.
    pub checkpoints: Vec<(u64, Checkpoint)>,
    /// The number of chained records up to the head.
    pub sealed: u64,
    /// The number of later records, whether chained or not.
    pub unsealed: u64,
    /// The last link.
    pub tip: Position,
    /// The ID up to which no record may be added to the chain.
    pub settled_id: u64,
    /// The latest retention checkpoint's time and content.
    pub retention: Option<(i64, Expiry)>,
    /// The sealed links that have expired since then.
    pub expiry: Option<Expiry>,
}

/// Consumes the links and stored heads in the order of the chain, and then the records in the order of their IDs.
pub(super) struct Verifier<'a> {
    trusted: &'a TrustedCheckpoints,
    /// The head from outside the database.
    head: &'a SignedHead,
    is_head_checked: bool,
    /// Whether the hash of the link before the next one is known.
    has_previous_hash: bool,
    last_record_id: Option<u64>,
    /// The first link that no signature has confirmed yet, and the first record among those links.
    unconfirmed: (u64, Option<u64>),
    /// The last stored head that matches the chain but whose signature is unchecked, and the first record after it.
    unchecked_head: Option<(SignedHead, Option<u64>)>,
    /// Findings that later links, heads or records may extend.
    run: Option<Finding>,
    recomputed: Option<Finding>,
    unchained: Option<Finding>,
    /// The sequence number of the last scanned record that has a link.
    last_scanned_sequence: u64,
    /// The time before which records expire; `None` after the first link that has not expired.
    expires_before: Option<i64>,
    result: Verification,
}

impl<'a> Verifier<'a> {
    /// Starts after the expired links, and skips those before `first_sequence`.
    pub(super) fn new(
        trusted: &'a TrustedCheckpoints,
        head: &'a SignedHead,
        first_sequence: u64,
        expires_before: i64,
    ) -> Verifier<'a> {
        let mut tip = trusted.expired().map(|expiry| expiry.through.clone()).unwrap_or_default();
        let is_complete = first_sequence.saturating_sub(1) <= tip.sequence;
        if !is_complete {
            tip = Position { sequence: first_sequence - 1, hash: String::new() };
        }
        Verifier {
            trusted,
            head,
            is_head_checked: false,
            has_previous_hash: is_complete,
            last_record_id: None,
            unconfirmed: (tip.sequence.saturating_add(1), None),
            unchecked_head: None,
            run: None,
            recomputed: None,
            unchained: None,
            last_scanned_sequence: 0,
            expires_before: is_complete.then_some(expires_before),
            result: Verification { tip, retention: trusted.retention.clone(), ..Verification::default() },
        }
    }

    /// Returns the sequence number of the last link that was consumed or skipped.
    pub(super) fn sequence(&self) -> u64 {
        self.result.tip.sequence
    }

    pub(super) fn add_link(&mut self, link: &Link, record: Option<&RecordDigest>) {
        if link.sequence > self.head.sequence {
            self.check_cluster_head();
        }
        let checkpoint = self.trusted.open(link);
        self.check_connection(link, checkpoint.as_ref());
        self.result.tip = link.position();
        self.last_record_id = link.record_id.or(self.last_record_id);
        self.unconfirmed.1 = self.unconfirmed.1.or(link.record_id);
        if let Some((_, first_record)) = &mut self.unchecked_head {
            *first_record = first_record.or(link.record_id);
        }
        if link.record_id.is_some() {
            let is_sealed = link.sequence <= self.head.sequence;
            *(if is_sealed { &mut self.result.sealed } else { &mut self.result.unsealed }) += 1;
        }
        match (self.find_damage(link, record, checkpoint.is_some()), checkpoint) {
            (Some((kind, found)), _) => {
                self.extend_run(Finding::new(kind, (link.sequence, link.sequence), link.record_id, &found));
            }
            (None, Some(checkpoint)) => self.add_checkpoint(link.sequence, checkpoint),
            (None, None) => record.into_iter().for_each(|record| self.track_expiry(record.timestamp)),
        }
    }

    /// Checks that the link directly follows the previous one.
    fn check_connection(&mut self, link: &Link, checkpoint: Option<&Checkpoint>) {
        let previous = self.result.tip.clone();
        let follows = match checkpoint.map(|checkpoint| &checkpoint.event) {
            Some(CheckpointEvent::Recovery { follows, .. }) => *follows,
            _ => link.sequence - 1,
        };
        let has_previous_hash = std::mem::replace(&mut self.has_previous_hash, true);
        if follows > previous.sequence {
            let gap = (previous.sequence + 1, follows);
            self.report(Finding::new(FindingKind::Missing, gap, self.last_record_id, &previous.hash));
        } else if has_previous_hash && link.previous_hash != previous.hash {
            // Either link may be the modified one.
            let found = digest(&[previous.hash.as_bytes(), link.previous_hash.as_bytes()]);
            let finding = Finding::new(
                FindingKind::Modified,
                (previous.sequence, link.sequence),
                self.last_record_id,
                &found,
            );
            self.report(Finding { count: 1, ..finding });
        }
    }

    /// Returns what is wrong with the link's content, and a hash of what was found.
    fn find_damage(
        &self,
        link: &Link,
        record: Option<&RecordDigest>,
        is_checkpoint: bool,
    ) -> Option<(FindingKind, String)> {
        let computed = link.compute_hash();
        let kind = match (link.record_id, record) {
            (None, _) if is_checkpoint => return None,
            (None, _) => FindingKind::Forged,
            (Some(_), None) => FindingKind::Deleted,
            (Some(_), Some(record)) if record.hash != link.content_hash || computed != link.hash => {
                FindingKind::Modified
            }
            (Some(id), Some(_)) if id <= self.result.settled_id => FindingKind::Inserted,
            (Some(_), Some(_)) => return None,
        };
        let content = record.map_or(&link.checkpoint, |record| &record.hash);
        Some((kind, digest(&[computed.as_bytes(), link.hash.as_bytes(), content.as_bytes()])))
    }

    fn add_checkpoint(&mut self, sequence: u64, checkpoint: Checkpoint) {
        if let CheckpointEvent::Recovery { unexplained, .. } = &checkpoint.event {
            // No head from outside the database has confirmed what a restore brought back.
            self.check_deferred_signature();
            if let Some(finding) = unexplained {
                self.report(finding.clone());
            }
        }
        self.confirm();
        self.track_expiry(checkpoint.at);
        self.result.settled_id = checkpoint.settled_id.unwrap_or(self.result.settled_id);
        let is_superseded = matches!(&checkpoint.event, CheckpointEvent::Retention(expiry) if Some(expiry) != self.trusted.expired());
        if !is_superseded {
            self.result.checkpoints.push((sequence, checkpoint));
        }
    }

    /// Extends the expired part to the last link, which is intact and has this time.
    fn track_expiry(&mut self, timestamp: i64) {
        let is_sealed = self.sequence() <= self.head.sequence;
        self.expires_before = self.expires_before.filter(|before| is_sealed && timestamp < *before);
        if let Some(before) = self.expires_before {
            self.result.expiry = Some(Expiry { through: self.result.tip.clone(), before });
        }
    }

    /// Adds a head from the database, after the link with its sequence number if that exists.
    pub(super) fn add_stored_head(&mut self, head: &SignedHead) {
        let is_match = head.sequence == self.sequence() && head.hash == self.result.tip.hash;
        if is_match && head.sequence < self.head.sequence && self.recomputed.is_none() {
            // The cluster's head covers these links too. Signatures are slow, so this one is checked only to locate damage.
            self.result.settled_id = head.settled_id;
            self.unchecked_head = Some((head.clone(), None));
        } else if self.check_signature(head) {
            self.check_head(head);
        }
    }

    /// Returns whether a stored head has a trusted signature, and reports it otherwise.
    fn check_signature(&mut self, head: &SignedHead) -> bool {
        let is_trusted = self.trusted.trusts_head(head);
        if !is_trusted {
            self.report(Finding::new(
                FindingKind::Forged,
                (head.sequence, head.sequence),
                None,
                &head.digest(),
            ));
        }
        is_trusted
    }

    fn check_deferred_signature(&mut self) {
        if let Some((head, first_record)) = self.unchecked_head.take()
            && self.check_signature(&head)
        {
            self.unconfirmed = (head.sequence.saturating_add(1), first_record);
        }
    }

    fn check_cluster_head(&mut self) {
        if !std::mem::replace(&mut self.is_head_checked, true) {
            self.check_head(self.head);
        }
    }

    fn check_head(&mut self, head: &SignedHead) {
        self.result.settled_id = head.settled_id;
        if head.sequence != self.sequence() {
            // The link has expired, or is reported as missing.
            return;
        }
        if head.hash == self.result.tip.hash {
            return self.confirm();
        }
        self.check_deferred_signature();
        let (first, record_id) = self.unconfirmed;
        self.recomputed = Some(Finding::new(
            FindingKind::Recomputed,
            (first.min(head.sequence), head.sequence),
            record_id,
            "",
        ));
    }

    /// Records that a signature covers the last link.
    fn confirm(&mut self) {
        self.unchecked_head = None;
        self.unconfirmed = (self.sequence().saturating_add(1), None);
        if let Some(finding) = self.recomputed.take() {
            self.report(finding);
        }
    }

    /// Must be called after the last link.
    pub(super) fn end_links(&mut self) {
        self.check_cluster_head();
        for finding in [self.run.take(), self.recomputed.take()].into_iter().flatten() {
            self.report(finding);
        }
        let tip = &self.result.tip;
        if tip.sequence < self.head.sequence {
            let range = (tip.sequence + 1, self.head.sequence);
            self.report(Finding::new(FindingKind::Truncated, range, self.last_record_id, &tip.hash));
        }
    }

    /// Adds a record, with the sequence number of its link if it has one.
    pub(super) fn add_record(&mut self, id: u64, timestamp: i64, sequence: Option<u64>) {
        let (through, before) =
            self.trusted.expired().map_or((0, i64::MIN), |expiry| (expiry.through.sequence, expiry.before));
        match sequence {
            Some(sequence) if sequence > self.sequence() => self.result.unsealed += 1,
            Some(sequence) if sequence > through => self.last_scanned_sequence = sequence,
            // Retention is about to delete it.
            Some(_) if timestamp < before => {}
            None if id > self.result.settled_id => self.result.unsealed += 1,
            _ => match &mut self.unchained {
                Some(finding) => finding.count += 1,
                None => {
                    let after = (self.last_scanned_sequence, self.last_scanned_sequence);
                    self.unchained = Some(Finding::new(FindingKind::Inserted, after, Some(id), ""));
                }
            },
        }
    }

    pub(super) fn finish(mut self) -> Verification {
        // No checkpoint covers these records, because accepting them adds them to the chain.
        if let Some(finding) = self.unchained.take() {
            self.list(finding);
        }
        self.result
    }

    /// Merges the findings of consecutive links.
    fn extend_run(&mut self, finding: Finding) {
        let Some(mut run) = self.run.take() else {
            self.run = Some(finding);
            return;
        };
        if run.kind == finding.kind && run.last + 1 == finding.first && !self.is_accepted(&run) {
            run.fingerprint = digest(&[run.fingerprint.as_bytes(), finding.fingerprint.as_bytes()]);
            self.run = Some(Finding { last: finding.last, count: run.count + 1, ..run });
        } else {
            self.report(run);
            self.run = Some(finding);
        }
    }

    fn is_accepted(&self, finding: &Finding) -> bool {
        self.trusted.accepted.iter().any(|accepted| accepted.covers(finding))
    }

    fn report(&mut self, finding: Finding) {
        if !self.is_accepted(&finding) {
            self.result.blocks_sealing |= finding.last >= self.head.sequence;
            self.list(finding);
        }
    }

    fn list(&mut self, finding: Finding) {
        let findings = &mut self.result.findings;
        // A record without a link follows the link that it is listed with.
        let order = |finding: &Finding| (finding.first, finding.kind == FindingKind::Inserted);
        findings.insert(findings.partition_point(|listed| order(listed) <= order(&finding)), finding);
        findings.truncate(MAX_FINDINGS);
        self.result.finding_count += 1;
    }
}
