//! Reads links with their complete records, for streaming.

use super::link::{Link, RecordDigest, digest_columns, link_columns};
use crate::db::audit::arguments::{self, Plugins};
use crate::db::audit::summary;
use crate::db::columns::Reader;
use crate::db::command::AuditChange;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::mysql::{MySqlConnection, MySqlRow};

/// A batch ends with the link that exceeds either limit.
const MAX_BATCH_LINKS: u32 = 200;
const MAX_BATCH_BYTES: u64 = 1 << 20;

statements! {
    SIZES = "SELECT l.seq, CAST(COALESCE(LENGTH(a.summary)+LENGTH(a.detail), 0) AS UNSIGNED) FROM taudit_chain l \
        LEFT JOIN taudit a ON a.id_audit=l.id_audit WHERE l.seq>? ORDER BY l.seq LIMIT ?";
    COMPLETE = concat!("SELECT ", link_columns!(), ", ", digest_columns!(), ", a.order_key, SHA2(a.detail, 256), \
        a.id_user, a.means, a.address, a.node, a.operation, a.refused, a.objects, a.summary, a.detail \
        FROM taudit_chain l LEFT JOIN taudit a ON a.id_audit=l.id_audit \
        WHERE l.seq>? AND l.seq<=? ORDER BY l.seq");
}

/// A link with its content.
#[derive(Clone, Debug, PartialEq)]
pub struct ExportedLink {
    /// The sequence number.
    pub sequence: u64,
    /// The link's hash.
    pub hash: String,
    /// The time of the record or checkpoint, in Unix seconds; `None` if the record is gone.
    pub timestamp: Option<i64>,
    /// Whether the link is anything other than a successful operation.
    pub is_notable: bool,
    /// The link and its record or checkpoint. Log servers parse this, so fields may be added but never changed.
    pub json: Value,
}

/// Returns stored JSON as a value, or as a string if it is invalid.
fn parse_or_quote(text: &str) -> Value {
    if text.is_empty() { Value::Null } else { serde_json::from_str(text).unwrap_or_else(|_| text.into()) }
}

fn read(row: &MySqlRow) -> Result<ExportedLink, sqlx::Error> {
    let mut r = Reader::new(row);
    let link = Link::read(&mut r)?;
    let mut json = json!({
        "sequence": link.sequence, "hash": link.hash, "previous_hash": link.previous_hash, "content_hash": link.content_hash,
    });
    let record = RecordDigest::read(&mut r)?;
    let is_modified = link.hash != link.compute_hash()
        || record.as_ref().is_some_and(|record| record.hash != link.content_hash);
    if is_modified {
        json["modified"] = true.into();
    }
    let (mut timestamp, mut is_notable) = (record.map(|record| record.timestamp), true);
    match (link.record_id, timestamp) {
        (None, _) => {
            json["checkpoint"] = parse_or_quote(&link.checkpoint);
            timestamp = json["checkpoint"]["at"].as_i64();
            (json["public_key"], json["signature"]) = (link.public_key.into(), link.signature.into());
        }
        (Some(id), None) => json["record"] = json!({ "id": id, "deleted": true }),
        (Some(id), Some(timestamp)) => {
            let [order_key, detail_hash]: [&[u8]; 2] = [r.take()?, r.take()?];
            let [user, source, address, node, operation]: [String; 5] =
                [r.take()?, r.take()?, r.take()?, r.take()?, r.take()?];
            let (refused, objects, summary, detail): (bool, u32, String, String) =
                (r.flag()?, r.take()?, r.take()?, r.take()?);
            is_notable = refused || is_modified;
            json["record"] = json!({
                "id": id, "timestamp": timestamp, "user": user, "means": source, "address": address, "node": node,
                "operation": operation, "refused": refused, "objects": objects, "summary": summary,
                "order_key": hex::encode(order_key), "detail_hash": String::from_utf8_lossy(detail_hash),
            });
            json["record"]["detail"] = parse_or_quote(&detail);
        }
    }
    Ok(ExportedLink { sequence: link.sequence, hash: link.hash, timestamp, is_notable, json })
}

/// Masks the secrets that earlier releases recorded, as reading the audit log does. The hashes remain those of the stored records.
async fn mask_secrets(c: &mut MySqlConnection, links: &mut [ExportedLink]) -> Result<(), sqlx::Error> {
    // A checkpoint has no detail, and a damaged one is sent as it is.
    let objects = |link: &ExportedLink| {
        Vec::<AuditChange>::deserialize(&link.json["record"]["detail"]).unwrap_or_default()
    };
    let details: Vec<Vec<AuditChange>> = links.iter().map(objects).collect();
    let objects: Vec<&AuditChange> = details.iter().flatten().collect();
    let plugins = Plugins::read(c, &objects).await?;
    for (link, stored) in links.iter_mut().zip(&details) {
        if let Some(masked) = arguments::masked(stored, &plugins, &crate::Scope::All) {
            link.json["record"]["summary"] = summary(&masked).into();
            link.json["record"]["detail"] = json!(masked);
            link.json["masked"] = true.into();
        }
    }
    Ok(())
}

impl Store {
    /// Returns a batch of the links after this sequence number.
    #[boxed]
    pub async fn export_audit_links(&self, after: u64) -> Result<Vec<ExportedLink>, StoreError> {
        read!(self, "reading audit records for streaming", |c| {
            let sizes: Vec<(u64, u64)> =
                sqlx::query_as(SIZES).bind(after).bind(MAX_BATCH_LINKS).fetch_all(&mut *c).await?;
            let (mut last, mut total) = (after, 0);
            for (sequence, bytes) in sizes {
                (last, total) = (sequence, total + bytes);
                if total > MAX_BATCH_BYTES {
                    break;
                }
            }
            if last == after {
                return Ok(Vec::new());
            }
            let rows = sqlx::query(COMPLETE).bind(after).bind(last).fetch_all(&mut *c).await?;
            let mut links = rows.iter().map(read).collect::<Result<Vec<_>, _>>()?;
            mask_secrets(c, &mut links).await?;
            Ok(links)
        })
    }
}
