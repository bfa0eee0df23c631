//! What the `export` job reads from the queues, and how it records its results.
//!
//! Rows of different data servers commit out of ID order, so there is no cursor: the job always reads the oldest rows,
//! and deletes those that it has sent. One module's rows do commit in ID order.

use super::limits::{delete_rows, oldest_rows};
use super::pack::unpack;
use crate::db::agent_overrides;
use crate::db::bulk::truncate;
use crate::db::command::json_ids;
use crate::db::pool::{read, run};
use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_monitor::export::{EXPORTED_AGENT_VERSION, QueueEntry, Series, Tally};
use elpis_monitor::tags::ModuleRef;
use elpis_monitor::{AgentId, ModuleId, ModuleType};

/// One read takes no further rows once it has this many rows, samples or bytes.
const READ_ROWS: usize = 1000;
const READ_SAMPLES: u64 = 5000;
const READ_BYTES: u64 = 1 << 20;
const MAX_MESSAGE_CHARS: usize = 1000;

statements! {
    CLAIM_TARGETS = "UPDATE texport_state SET cluster=?, node=?, updated_at=? WHERE cluster IN ('', ?)";
    ROWS = "SELECT q.id, q.queued_at, q.samples, q.packed FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN texport_queue q ON q.id=v.id";
    SERIES = "SELECT m.id_agent_module, a.name, a.alias, a.`interval`, a.agent_version, m.name, m.id_type_module, m.unit, \
        m.module_interval, a.id_agent, m.extended_info FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id AND m.delete_pending=0 \
        STRAIGHT_JOIN tagent a ON a.id_agent=m.id_agent";
    COUNT_RESULTS = "UPDATE texport_state SET sent=sent+?, refused=refused+?, skipped=skipped+?, \
        last_sent=GREATEST(last_sent, ?), failing_since=IF(?, 0, failing_since) WHERE id_target=?";
    SAVE_REFUSAL = "UPDATE texport_state SET last_refusal=?, last_refusal_at=? WHERE id_target=?";
    SAVE_ERROR = "UPDATE texport_state SET failing_since=IF(failing_since=0, ?, failing_since), last_error=?, last_error_at=? \
        WHERE id_target=?";
}

/// The oldest rows of a queue.
#[derive(Clone, Debug, Default)]
pub struct QueueHead {
    /// The IDs of all rows.
    pub rows: Vec<u64>,
    /// The rows that can be decoded, oldest first.
    pub entries: Vec<QueueEntry>,
    /// The number of samples in the other rows.
    pub unreadable: u64,
    /// Whether further rows are waiting.
    pub has_more: bool,
}

impl Store {
    /// Records that the job runs on `node`, and binds new targets to this cluster. Those of another cluster stay with it.
    #[boxed]
    pub async fn claim_export_targets(
        &self,
        w: &Writer,
        (cluster, node): (&str, &str),
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "claiming the export targets", |c| {
            let claim = sqlx::query(CLAIM_TARGETS).bind(cluster).bind(truncate(node, 100));
            claim.bind(now).bind(cluster).execute(&mut *c).await?;
            Ok(())
        })?)
    }

    /// Returns the oldest rows of a target's queue.
    #[boxed]
    pub async fn export_queue_head(&self, target: u32) -> Result<QueueHead, StoreError> {
        read!(self, "reading an export queue", |c| {
            let (mut head, mut samples, mut bytes) = (QueueHead::default(), 0, 0);
            for row in oldest_rows(c, target).await? {
                head.rows.push(row.id);
                (samples, bytes) = (samples + row.samples, bytes + row.bytes);
                head.has_more =
                    samples >= READ_SAMPLES || bytes >= READ_BYTES || head.rows.len() >= READ_ROWS;
                if head.has_more {
                    break;
                }
            }
            if head.rows.is_empty() {
                return Ok(head);
            }
            let ids = serde_json::json!(head.rows).to_string();
            let rows: Vec<(u64, i64, u32, Vec<u8>)> =
                sqlx::query_as(ROWS).bind(ids).fetch_all(&mut *c).await?;
            for (id, queued_at, count, packed) in rows {
                match unpack(&packed) {
                    Some(samples) => head.entries.push(QueueEntry { id, queued_at, samples }),
                    None => head.unreadable += u64::from(count),
                }
            }
            head.entries.sort_by_key(|entry| entry.id);
            Ok(head)
        })
    }

    /// Returns the names and types of those of these modules that still exist.
    #[boxed]
    pub async fn export_series(&self, modules: &[ModuleId]) -> Result<Vec<(ModuleId, Series)>, StoreError> {
        type Row = (u32, String, String, u32, String, String, u16, String, u32, u32, String);
        let (mut conn, ids) = (self.acquire().await?, json_ids(modules.iter().map(|id| id.0)));
        let rows: Vec<Row> = run!(conn, "reading exported modules", |c| Ok(sqlx::query_as(SERIES)
            .bind(ids)
            .fetch_all(&mut *c)
            .await?))?;
        let agents = json_ids(rows.iter().map(|(.., agent, _)| *agent));
        let overrides =
            run!(conn, "reading exported agents", |c| Ok(agent_overrides::load_by_ids(c, &agents).await?))?;
        let series = |(
            id,
            agent,
            alias,
            agent_interval_s,
            version,
            module,
            type_id,
            unit,
            interval_s,
            agent_id,
            info,
        ): Row| {
            let agent_tags =
                overrides.get(&AgentId(agent_id)).map(|one| one.tags.clone()).unwrap_or_default();
            let labels = ModuleRef { name: &module, extended_info: &info }.tags().labels(&agent_tags);
            let module_type = ModuleType::from_id(type_id).unwrap_or(ModuleType::GENERIC_DATA);
            let is_imported = version == EXPORTED_AGENT_VERSION;
            (
                ModuleId(id),
                Series {
                    agent,
                    alias,
                    agent_interval_s,
                    is_imported,
                    module,
                    module_type,
                    unit,
                    interval_s,
                    labels,
                },
            )
        };
        Ok(rows.into_iter().map(series).collect())
    }

    /// Deletes delivered rows and counts their samples. Repeating this counts nothing twice.
    #[boxed]
    pub async fn finish_export_delivery(
        &self,
        w: &Writer,
        target: u32,
        (rows, tally): (&[u64], &Tally),
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "recording exported samples", |c| {
            if delete_rows(c, rows).await? == 0 {
                return Ok(());
            }
            let counts = sqlx::query(COUNT_RESULTS).bind(tally.sent).bind(tally.refused).bind(tally.skipped);
            let (sent_at, has_responded) =
                (if tally.sent > 0 { now } else { 0 }, tally.sent + tally.refused > 0);
            counts.bind(sent_at).bind(has_responded).bind(target).execute(&mut *c).await?;
            if !tally.refusal.is_empty() {
                let refusal = truncate(&tally.refusal, MAX_MESSAGE_CHARS);
                sqlx::query(SAVE_REFUSAL).bind(refusal).bind(now).bind(target).execute(&mut *c).await?;
            }
            Ok(())
        })?)
    }

    /// Records a temporary error. The target counts as failing until it has taken samples again.
    #[boxed]
    pub async fn record_export_error(
        &self,
        w: &Writer,
        target: u32,
        error: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "recording an export error", |c| {
            let save = sqlx::query(SAVE_ERROR).bind(now).bind(truncate(error, MAX_MESSAGE_CHARS));
            save.bind(now).bind(target).execute(&mut *c).await?;
            Ok(())
        })?)
    }
}
