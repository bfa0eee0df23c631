//! The links of the chain, and the encoding that their hashes cover. Stored hashes depend on it, so it must never change.

use crate::db::columns::Reader;
use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// The columns that [`Link::read`] expects, of the table with the alias `l`.
macro_rules! link_columns {
    () => {
        "l.seq, l.id_audit, l.previous_hash, l.content_hash, l.hash, l.checkpoint, l.public_key, l.signature"
    };
}
pub(super) use link_columns;

/// The columns that [`RecordDigest::read`] expects, of the table with the alias `a`. The server hashes the two that can
/// have megabytes, which bounds the size of a batch.
macro_rules! digest_columns {
    () => {
        "a.id_audit, a.order_key, a.utimestamp, a.id_user, a.means, a.address, a.node, a.operation, a.refused, a.objects, \
         SHA2(a.summary, 256), SHA2(a.detail, 256)"
    };
}
pub(super) use digest_columns;

/// Returns the SHA-256 of the fields, in hex. Each is preceded by its length, so different fields never give the same
/// input.
pub(super) fn digest(fields: &[&[u8]]) -> String {
    let mut context = Context::new(&SHA256);
    for field in fields {
        context.update(&(field.len() as u64).to_be_bytes());
        context.update(field);
    }
    hex::encode(context.finish())
}

/// A link's place in the chain. The default is the start of the chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The link's sequence number.
    pub sequence: u64,
    /// The link's hash, in hex.
    pub hash: String,
}

/// The hash of all columns of an audit record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordDigest {
    pub(super) id: u64,
    pub(super) timestamp: i64,
    pub(super) hash: String,
}

impl RecordDigest {
    /// Returns `None` if an outer join found no record.
    pub(super) fn read(r: &mut Reader<'_>) -> Result<Option<RecordDigest>, sqlx::Error> {
        let Some(id) = r.take::<Option<u64>>()? else { return Ok(None) };
        let (key, timestamp): (&[u8], i64) = (r.take()?, r.take()?);
        let [user, source, address, node, operation]: [&[u8]; 5] =
            [r.take()?, r.take()?, r.take()?, r.take()?, r.take()?];
        let (refused, objects): (u8, u32) = (r.take()?, r.take()?);
        let [summary, detail]: [&[u8]; 2] = [r.take()?, r.take()?];
        let hash = digest(&[
            b"record",
            &id.to_be_bytes(),
            key,
            &timestamp.to_be_bytes(),
            user,
            source,
            address,
            node,
            operation,
            &[refused],
            &objects.to_be_bytes(),
            summary,
            detail,
        ]);
        Ok(Some(RecordDigest { id, timestamp, hash }))
    }
}

/// A row of `taudit_chain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Link {
    pub(super) sequence: u64,
    /// `None` for a checkpoint.
    pub(super) record_id: Option<u64>,
    pub(super) previous_hash: String,
    pub(super) content_hash: String,
    pub(super) hash: String,
    /// The checkpoint as JSON. Like the key and the signature, it is empty for a record.
    pub(super) checkpoint: String,
    pub(super) public_key: String,
    pub(super) signature: String,
}

impl Link {
    /// Creates the link after `previous`. Sequence numbers up to `last_used` are skipped, so that new links cannot hide
    /// that others were removed.
    pub(super) fn after(
        previous: &Position,
        last_used: u64,
        record_id: Option<u64>,
        content_hash: String,
    ) -> Link {
        let sequence = previous.sequence.max(last_used).saturating_add(1);
        let link = Link {
            sequence,
            record_id,
            previous_hash: previous.hash.clone(),
            content_hash,
            ..Link::default()
        };
        Link { hash: link.compute_hash(), ..link }
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<Link, sqlx::Error> {
        Ok(Link {
            sequence: r.take()?,
            record_id: r.take()?,
            previous_hash: r.take()?,
            content_hash: r.take()?,
            hash: r.take()?,
            checkpoint: r.take()?,
            public_key: r.take()?,
            signature: r.take()?,
        })
    }

    pub(super) fn compute_hash(&self) -> String {
        let id = self.record_id.map_or_else(Vec::new, |id| id.to_be_bytes().to_vec());
        let (previous, content) = (self.previous_hash.as_bytes(), self.content_hash.as_bytes());
        digest(&[b"link", &self.sequence.to_be_bytes(), &id, previous, content])
    }

    pub(super) fn position(&self) -> Position {
        Position { sequence: self.sequence, hash: self.hash.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_is_unambiguous_and_stable() {
        assert_ne!(digest(&[b"ab", b"c"]), digest(&[b"a", b"bc"]));
        assert_ne!(digest(&[b"a", b""]), digest(&[b"a"]));
        let link = Link::after(&Position::default(), 0, Some(7), "c".into());
        assert_eq!(
            (link.sequence, link.hash.as_str()),
            (1, "af26194aeab7ea6541a7658e56318582cb20ce04e3b64570180bd90d122a297c")
        );
    }
}
