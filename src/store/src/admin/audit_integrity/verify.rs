//! Reads the chain in bounded batches for the [`Verifier`].

use super::RETENTION_S;
use super::checkpoint::TrustedCheckpoints;
use super::key::{ChainKey, SignedHead};
use super::link::{Link, RecordDigest, digest_columns, link_columns};
use super::verifier::{Verification, Verifier};
use crate::db::columns::Reader;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use sqlx::mysql::MySqlRow;
use std::collections::VecDeque;

/// Maximum number of rows per query.
const BATCH_ROWS: usize = 500;

statements! {
    CHECKPOINTS = concat!("SELECT ", link_columns!(), " FROM taudit_chain l WHERE l.id_audit IS NULL AND l.seq<? \
        ORDER BY l.seq DESC LIMIT ?");
    LINKS = concat!("SELECT ", link_columns!(), ", ", digest_columns!(), " FROM taudit_chain l \
        LEFT JOIN taudit a ON a.id_audit=l.id_audit WHERE l.seq>? ORDER BY l.seq LIMIT ?");
    HEADS = "SELECT seq, hash, settled_id, utimestamp, public_key, signature FROM taudit_head \
        WHERE seq>? OR (seq=? AND settled_id>?) ORDER BY seq, settled_id LIMIT ?";
    RECORDS = "SELECT a.id_audit, a.utimestamp, l.seq FROM taudit a LEFT JOIN taudit_chain l ON l.id_audit=a.id_audit \
        WHERE a.id_audit>=? ORDER BY a.id_audit LIMIT ?";
}

/// How much of the chain to verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// All links and records.
    All,
    /// The head's link and later ones. Findings may include accepted ones, whose start is not seen.
    Unsealed,
}

/// The stored heads, in the order of the chain.
struct HeadCursor {
    buffer: VecDeque<SignedHead>,
    /// The key of the last head that was read; `None` at the end.
    after: Option<(u64, u64)>,
}

impl HeadCursor {
    /// Passes the heads up to this sequence number to the verifier.
    async fn advance(
        &mut self,
        store: &Store,
        verifier: &mut Verifier<'_>,
        last: u64,
    ) -> Result<(), StoreError> {
        loop {
            if let Some((sequence, settled_id)) = self.after.filter(|_| self.buffer.is_empty()) {
                self.buffer =
                    store.read_batch(HEADS, &[sequence, sequence, settled_id], read_head).await?.into();
                self.after = self.buffer.get(BATCH_ROWS - 1).map(|head| (head.sequence, head.settled_id));
            }
            match self.buffer.front() {
                Some(head) if head.sequence <= last => verifier.add_stored_head(head),
                _ => return Ok(()),
            }
            self.buffer.pop_front();
        }
    }
}

pub(super) fn read_head(r: &mut Reader<'_>) -> Result<SignedHead, sqlx::Error> {
    Ok(SignedHead {
        sequence: r.take()?,
        hash: r.take()?,
        settled_id: r.take()?,
        signed_at: r.take()?,
        public_key: r.take()?,
        signature: r.take()?,
    })
}

impl Store {
    /// Verifies the chain against `head`, which must come from outside the database.
    #[boxed]
    pub async fn verify_audit_chain(
        &self,
        key: &ChainKey,
        head: &SignedHead,
        extent: Extent,
        now: i64,
    ) -> Result<Verification, StoreError> {
        let (trusted, cutoff) =
            (self.read_checkpoints(key).await?, self.clock(now).await?.cutoff(RETENTION_S));
        let verification = Box::pin(self.verify_with(&trusted, head, extent, cutoff)).await?;
        if verification.findings.is_empty() {
            return Ok(verification);
        }
        // Retention, which runs once a day, may have deleted links in the meantime.
        match self.read_checkpoints(key).await? {
            current if current.retention == trusted.retention => Ok(verification),
            current => Box::pin(self.verify_with(&current, head, extent, cutoff)).await,
        }
    }

    async fn read_checkpoints(&self, key: &ChainKey) -> Result<TrustedCheckpoints, StoreError> {
        let (mut trusted, mut before) = (TrustedCheckpoints::new(key), Some(u64::MAX));
        while let Some(sequence) = before {
            let links = self.read_batch(CHECKPOINTS, &[sequence], Link::read).await?;
            links.iter().for_each(|link| trusted.add(link));
            before = links.get(BATCH_ROWS - 1).map(|link| link.sequence);
        }
        Ok(trusted)
    }

    async fn verify_with(
        &self,
        trusted: &TrustedCheckpoints,
        head: &SignedHead,
        extent: Extent,
        cutoff: i64,
    ) -> Result<Verification, StoreError> {
        let first = if extent == Extent::All { 0 } else { head.sequence };
        let mut verifier = Verifier::new(trusted, head, first, cutoff);
        let mut heads = HeadCursor { buffer: VecDeque::new(), after: Some((verifier.sequence(), u64::MAX)) };
        let mut has_more = true;
        while has_more {
            let after = [verifier.sequence()];
            let links =
                self.read_batch(LINKS, &after, |r| Ok((Link::read(r)?, RecordDigest::read(r)?))).await?;
            for (link, record) in &links {
                heads.advance(self, &mut verifier, link.sequence - 1).await?;
                verifier.add_link(link, record.as_ref());
            }
            has_more = links.len() == BATCH_ROWS;
        }
        let last = verifier.sequence();
        heads.advance(self, &mut verifier, last).await?;
        verifier.end_links();

        let mut next_id = (extent == Extent::All).then_some(0);
        while let Some(id) = next_id {
            let records: Vec<(u64, i64, Option<u64>)> =
                self.read_batch(RECORDS, &[id], |r| Ok((r.take()?, r.take()?, r.take()?))).await?;
            records
                .iter()
                .for_each(|&(id, timestamp, sequence)| verifier.add_record(id, timestamp, sequence));
            next_id = records.get(BATCH_ROWS - 1).and_then(|(id, ..)| id.checked_add(1));
        }
        Ok(verifier.finish())
    }

    /// Runs a query whose last parameter is the size of a batch. The connection is released between batches.
    async fn read_batch<T>(
        &self,
        sql: &'static str,
        parameters: &[u64],
        read: fn(&mut Reader<'_>) -> Result<T, sqlx::Error>,
    ) -> Result<Vec<T>, StoreError> {
        let rows: Vec<MySqlRow> = read!(self, "verifying the audit log", |c| {
            let query = parameters.iter().fold(sqlx::query(sql), |query, parameter| query.bind(*parameter));
            Ok(query.bind(BATCH_ROWS as u64).fetch_all(&mut *c).await?)
        })?;
        Ok(rows.iter().map(|row| read(&mut Reader::new(row))).collect::<Result<_, _>>()?)
    }
}
