//! The worker's writes: starting scans, and recording their progress, hosts and end. Each is idempotent.

use super::{AcceptHosts, AgentProposal, HostSummary, ScanProgress, Task, tasks};
use crate::admin::credentials::{self, Credential, CredentialSet};
use crate::db::command::json_ids;
use crate::db::pool::run;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{AuditContext, CommitError, Scope, Store, StoreError, Writer, boxed};
use elpis_monitor::AgentId;
use elpis_monitor::format::ellipsize;
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;

/// A gone host that is not ignored is deleted this long after it last responded.
const GONE_RETENTION_S: i64 = 90 * 86_400;
const HOSTS_PER_TRANSACTION: usize = 100;
const MAX_WARNINGS: usize = 30;
const INFORMATIONAL: u8 = 1;
const WARNING: u8 = 3;

/// The table `v` of the rows from [`FoundHost::to_json`], which are its parameter.
macro_rules! found_hosts {
    () => {
        "JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', summary TEXT CHARACTER SET utf8mb4 PATH '$[1]', \
         device MEDIUMTEXT CHARACTER SET utf8mb4 PATH '$[2]', proposal MEDIUMTEXT CHARACTER SET utf8mb4 PATH '$[3]', \
         agent INT UNSIGNED PATH '$[4]', parent INT UNSIGNED PATH '$[5]')) v"
    };
}

statements! {
    LOCK_DUE = "SELECT id_task FROM tdiscovery_task WHERE cluster=? AND next_scan BETWEEN 1 AND ? \
        AND state NOT IN ('queued','running') ORDER BY id_task FOR UPDATE";
    LOCK_ACTIVE = "SELECT id_task FROM tdiscovery_task WHERE id_task=? AND scan=? AND state IN ('queued','running') FOR UPDATE";
    START = "UPDATE tdiscovery_task SET state='running', attempts=?, started=?, heartbeat=?, percent=0, scanned=0, found=0 \
        WHERE id_task=?";
    RECORD_PROGRESS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', scan INT UNSIGNED PATH '$[1]', \
        percent TINYINT UNSIGNED PATH '$[2]', scanned INT UNSIGNED PATH '$[3]', found INT UNSIGNED PATH '$[4]')) v \
        STRAIGHT_JOIN tdiscovery_task t ON t.id_task=v.id SET t.percent=v.percent, t.scanned=v.scanned, t.found=v.found, \
        t.heartbeat=? WHERE t.scan=v.scan AND t.state IN ('queued','running')";
    INSERT_HOSTS = concat!(
        "INSERT INTO tdiscovery_host (id_task, first_scan, last_scan, first_seen, last_seen, summary, device, proposal, id_agent, \
         id_parent_agent) SELECT ?, ?, ?, ?, ?, v.summary, v.device, v.proposal, v.agent, v.parent FROM ", found_hosts!(),
        " WHERE v.id=0"
    );
    UPDATE_HOSTS = concat!(
        "UPDATE ", found_hosts!(), " STRAIGHT_JOIN tdiscovery_host h ON h.id_host=v.id SET h.summary=v.summary, \
         h.device=v.device, h.proposal=v.proposal, h.id_agent=v.agent, h.id_parent_agent=v.parent, h.gone=0, h.last_scan=?, \
         h.last_seen=?"
    );
    MARK_GONE = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tdiscovery_host h ON h.id_host=v.id SET h.gone=1";
    DELETE_EXPIRED = "DELETE FROM tdiscovery_host WHERE id_task=? AND gone=1 AND ignored=0 AND last_seen<?";
    DELETE_OBSOLETE = "DELETE h FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tdiscovery_host h ON h.id_host=v.id";
    COMPLETE = "UPDATE tdiscovery_task SET state='completed', percent=100, scanned=address_count, found=?, warnings=?, \
        finished=?, next_scan=IF(scan_interval=0, 0, ?+scan_interval) WHERE id_task=?";
    FAIL = "UPDATE tdiscovery_task SET state='failed', error=?, finished=?, next_scan=IF(scan_interval=0, 0, ?+scan_interval) \
        WHERE id_task=?";
    INSERT_EVENT = "INSERT INTO tevent (id_agent, id_group, utimestamp, event_type, severity, event) VALUES (0,?,?,?,?,?)";
}

/// A host that responded to a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundHost {
    /// The ID of the stored host; `None` = it was found for the first time.
    pub id: Option<u32>,
    /// What the scan found.
    pub summary: HostSummary,
    /// The scanner's record, as JSON.
    pub device: String,
    /// The agent to create if the host is accepted.
    pub proposal: AgentProposal,
    /// Its existing agent.
    pub agent: Option<AgentId>,
    /// Its parent, if that is an agent that the scan did not cover.
    pub parent_agent: Option<AgentId>,
}

impl FoundHost {
    fn to_json(&self) -> Value {
        let [summary, proposal] = [json!(self.summary), json!(self.proposal)].map(|value| value.to_string());
        let [agent, parent] = [self.agent, self.parent_agent].map(|id| id.unwrap_or_default().0);
        json!([self.id.unwrap_or(0), summary, self.device, proposal, agent, parent])
    }
}

/// The end of a successful scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Completion {
    /// The number of hosts that responded.
    pub found: u32,
    /// The IDs of the hosts that no longer respond.
    pub gone: Vec<u32>,
    /// The IDs of the hosts that are outside the ranges, or duplicates.
    pub obsolete: Vec<u32>,
    /// What the scan could not do.
    pub warnings: Vec<String>,
    /// The number of hosts without an agent that this scan found for the first time.
    pub new_count: usize,
    /// The number of hosts that are not ignored, and responded to the previous scan but not to this one.
    pub gone_count: usize,
}

/// Locks the task, and returns whether its scan is still wanted.
async fn lock_scan(c: &mut MySqlConnection, task: &Task) -> Result<bool, sqlx::Error> {
    Ok(sqlx::query(LOCK_ACTIVE).bind(task.id).bind(task.scan).fetch_optional(c).await?.is_some())
}

async fn insert_event(
    c: &mut MySqlConnection,
    task: &Task,
    (event_type, severity): (&str, u8),
    text: &str,
    now: i64,
) -> Result<(), TxAbort> {
    let text = format!("Discovery task {}: {text}", task.settings.name);
    sqlx::query(INSERT_EVENT)
        .bind(task.group.0)
        .bind(now)
        .bind(event_type)
        .bind(severity)
        .bind(text)
        .execute(c)
        .await?;
    Ok(())
}

impl Store {
    /// Queues a scan of each task that is due.
    #[boxed]
    pub async fn queue_due_scans(&self, w: &Writer, cluster: &str, now: i64) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "queueing scheduled scans", |c| {
            let due: Vec<u32> =
                sqlx::query_scalar(LOCK_DUE).bind(cluster).bind(now).fetch_all(&mut *c).await?;
            Ok(tasks::queue(c, &due, now).await?)
        })?)
    }

    /// Records the start of an attempt. Returns `false` if the scan is no longer wanted.
    #[boxed]
    pub async fn start_scan(&self, w: &Writer, task: &Task, now: i64) -> Result<bool, CommitError> {
        Ok(fenced!(self, w, "starting a scan", |c| {
            let is_wanted = lock_scan(c, task).await?;
            if is_wanted {
                sqlx::query(START)
                    .bind(task.attempts + 1)
                    .bind(now)
                    .bind(now)
                    .bind(task.id)
                    .execute(c)
                    .await?;
            }
            Ok(is_wanted)
        })?)
    }

    /// Records the progress of queued and running scans, which also shows that a worker is handling them.
    #[boxed]
    pub async fn record_scan_progress(
        &self,
        w: &Writer,
        scans: &[(&Task, ScanProgress)],
        now: i64,
    ) -> Result<(), CommitError> {
        let mut rows: Vec<_> =
            scans.iter().map(|(task, p)| (task.id, task.scan, p.percent, p.scanned, p.found)).collect();
        rows.sort_unstable();
        let rows = json!(rows).to_string();
        Ok(fenced!(self, w, "recording the progress of scans", |c| {
            sqlx::query(RECORD_PROGRESS).bind(&rows).bind(now).execute(c).await?;
            Ok(())
        })?)
    }

    /// Returns a task's credentials. Fails if one is missing or unreadable.
    #[boxed]
    pub async fn scan_credentials(&self, task: &Task) -> Result<CredentialSet, StoreError> {
        let (names, mut conn) = (task.settings.credentials(), self.acquire().await?);
        let set = run!(conn, "reading credentials", |c| credentials::load(c, &names, &Scope::All).await)?;
        match names.iter().find(|name| !set.get(name).is_some_and(Credential::is_decryptable)) {
            Some(name) => Err(StoreError::invalid(format!(
                "the credential {name} is missing or cannot be decrypted; enter it again"
            ))),
            None => Ok(set),
        }
    }

    /// Stores hosts in several transactions. Returns `false` if the scan is no longer wanted. After an error, the hosts
    /// must be matched with the stored ones again.
    #[boxed]
    pub async fn save_found_hosts(
        &self,
        w: &Writer,
        task: &Task,
        hosts: &[FoundHost],
        now: i64,
    ) -> Result<bool, CommitError> {
        for chunk in hosts.chunks(HOSTS_PER_TRANSACTION) {
            let rows = chunk.iter().map(FoundHost::to_json).collect::<Value>().to_string();
            let is_wanted = fenced!(self, w, "storing discovered hosts", |c| {
                if !lock_scan(c, task).await? {
                    return Ok(false);
                }
                sqlx::query(UPDATE_HOSTS).bind(&rows).bind(task.scan).bind(now).execute(&mut *c).await?;
                let insert = sqlx::query(INSERT_HOSTS).bind(task.id).bind(task.scan).bind(task.scan);
                insert.bind(now).bind(now).bind(&rows).execute(c).await?;
                Ok(true)
            })?;
            if !is_wanted {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Accepts hosts on behalf of the task's rule, with audit log entries.
    #[boxed]
    pub async fn accept_by_rule(
        &self,
        w: &Writer,
        task: &Task,
        hosts: &[u32],
        now: i64,
    ) -> Result<(), CommitError> {
        for batch in hosts.chunks(AcceptHosts::BATCH_SIZE) {
            let identity = json!(["discovery", task.id, task.scan, now, batch]).to_string();
            let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, identity.as_bytes());
            let context = AuditContext {
                user: format!("discovery task {}", task.settings.name),
                source: "cluster",
                address: String::new(),
                operation: "discovery accept".to_owned(),
                key: digest.as_ref().first_chunk().copied().unwrap_or_default(),
            };
            let command = AcceptHosts { task: task.settings.name.clone(), hosts: batch.to_vec() };
            Box::pin(self.execute(w, &context, &command, now)).await?;
        }
        Ok(())
    }

    /// Ends a scan successfully, with an event if hosts are new or gone.
    #[boxed]
    pub async fn complete_scan(
        &self,
        w: &Writer,
        task: &Task,
        end: &Completion,
        now: i64,
    ) -> Result<(), CommitError> {
        let warnings =
            end.warnings.iter().take(MAX_WARNINGS).map(|text| ellipsize(&text.replace('\n', " "), 500));
        let warnings = warnings.collect::<Vec<_>>().join("\n");
        Ok(fenced!(self, w, "completing a scan", |c| {
            if !lock_scan(c, task).await? {
                return Ok(());
            }
            let cutoff = crate::db::clock::at(c, now).await?.cutoff(GONE_RETENTION_S);
            sqlx::query(DELETE_EXPIRED).bind(task.id).bind(cutoff).execute(&mut *c).await?;
            sqlx::query(MARK_GONE).bind(json_ids(end.gone.iter().copied())).execute(&mut *c).await?;
            sqlx::query(DELETE_OBSOLETE)
                .bind(json_ids(end.obsolete.iter().copied()))
                .execute(&mut *c)
                .await?;
            let complete = sqlx::query(COMPLETE).bind(end.found).bind(&warnings);
            complete.bind(now).bind(now).bind(task.id).execute(&mut *c).await?;
            if end.new_count + end.gone_count > 0 {
                let severity = if end.gone_count > 0 { WARNING } else { INFORMATIONAL };
                let text =
                    format!("{} new, {} gone, {} responding", end.new_count, end.gone_count, end.found);
                insert_event(c, task, ("system", severity), &text, now).await?;
            }
            Ok(())
        })?)
    }

    /// Ends a scan with an error and an event.
    #[boxed]
    pub async fn fail_scan(&self, w: &Writer, task: &Task, error: &str, now: i64) -> Result<(), CommitError> {
        let error = ellipsize(error, 990);
        Ok(fenced!(self, w, "recording a failed scan", |c| {
            if lock_scan(c, task).await? {
                sqlx::query(FAIL).bind(&error).bind(now).bind(now).bind(task.id).execute(&mut *c).await?;
                insert_event(c, task, ("error", WARNING), &format!("the scan failed: {error}"), now).await?;
            }
            Ok(())
        })?)
    }
}
