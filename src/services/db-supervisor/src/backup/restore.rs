//! Restoring a backup as the cluster database. The backup is first restored into a staging directory. The
//! node daemon then starts a new generation, and the database supervisor swaps the restored data in before
//! doing anything else.

use super::catalog::BackupEntry;
use super::checksums::query_value;
use super::data_keys::{KeyRing, read_backup_key, read_keys};
use super::history::HistoryRestore;
use super::local_node::wrapping_key;
use super::pause::{PausedJobs, pause_jobs};
use super::replay::RecoveryTarget;
use super::verify::{RestoreError, ScratchServer};
use super::with_timeout;
use crate::Error;
use crate::datadir::{DatabaseDir, sync_file_system, user_name};
use crate::seed::{POSITION_FILE, gtid_position};
use crate::server::ServerProcess;
use crate::sql::{connect, gtid_sequence, quoted};
use elpis_age::{Recipient, SecretKey};
use elpis_cluster::daemon::database::EventSink;
use elpis_cluster::recovery::{COMMITTED_RESTORE_DIR, STAGED_RESTORE_DIR};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// Sequence number margin for transactions that the current database may still commit during the restore.
const SEQUENCE_MARGIN: u64 = 1 << 20;
/// Delay before retrying after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Removes the accounts of the original cluster. Their passwords are not valid in this cluster, whose nodes
/// create their own accounts.
const DELETE_ACCOUNTS: &str = "DELETE FROM mysql.global_priv WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.db WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.tables_priv WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.columns_priv WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.procs_priv WHERE User LIKE 'elpis-%'; \
    FLUSH PRIVILEGES";
/// Removes state tied to the processes of the original cluster. Session numbers restart at 1 in this cluster,
/// so an old fence row would lock the new processes out, and an old run with the same number would be
/// mistaken for theirs. Console sessions are deleted so that users who have signed out since the backup stay
/// signed out. The status of the reporting schema lists accounts that no longer exist.
const DELETE_PROCESS_STATE: &str = "DROP DATABASE IF EXISTS elpis_group; \
    DELETE FROM elpis.cluster_fence; \
    DELETE FROM elpis.tconfig WHERE token='reporting_schema'; \
    DELETE FROM elpis.tsession";
/// Pollers may have buffered results of modules that were added after the backup. New modules must not get their IDs.
const SKIP_MODULE_IDS: &str = "SELECT CONCAT('ALTER TABLE elpis.tagent_module AUTO_INCREMENT=', auto_increment+1000000) INTO @skip \
    FROM information_schema.tables WHERE table_schema='elpis' AND table_name='tagent_module'; EXECUTE IMMEDIATE @skip";

/// Summary of the current contents of a node's database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatabaseSummary {
    pub agents: u64,
    pub users: u64,
    pub events: u64,
    /// Sequence number of the last transaction.
    seq: u64,
}

impl DatabaseSummary {
    /// Returns whether the database is that of a new cluster, which has only its first user.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.agents == 0 && self.users <= 1
    }
}

/// Summarizes the data that a restore would replace. The self-monitoring agent, whose name is
/// `built_in_agent`, does not count, because every new cluster creates it within seconds.
///
/// # Errors
/// If the node's database server does not respond.
pub async fn summarize(node: &Path, built_in_agent: &str) -> Result<DatabaseSummary, Error> {
    let mut conn = connect(DatabaseDir::main(node).socket()).await?;
    let number = |text: String| text.parse().unwrap_or(0);
    let count = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM elpis.tagent WHERE name<>?");
    let count = count.bind(built_in_agent).fetch_one(&mut conn);
    let agents = with_timeout("MariaDB did not respond", count).await?;
    Ok(DatabaseSummary {
        agents: agents.map_err(|error| Error::Sql("counting the agents", error))?.unsigned_abs(),
        users: number(query_value(&mut conn, "SELECT COUNT(*) AS value FROM elpis.tuser").await?),
        events: number(query_value(&mut conn, "SELECT COUNT(*) AS value FROM elpis.tevent").await?),
        seq: gtid_sequence(&query_value(&mut conn, "SELECT @@gtid_binlog_pos AS value").await?),
    })
}

/// Returns the operator's public backup key, or `None` if none is set.
///
/// # Errors
/// If the node's database server does not respond, or the setting is not a valid key.
pub async fn recipient(node: &Path) -> Result<Option<Recipient>, Error> {
    let mut conn = connect(DatabaseDir::main(node).socket()).await?;
    let text = read_backup_key(&mut conn).await?;
    let invalid = || {
        Error::Other(format!(
            "the backup_key setting is not a valid public key: {text:?}; run `elpis backup key` to \
             create one"
        ))
    };
    if text.is_empty() { Ok(None) } else { Recipient::parse(&text).map(Some).ok_or_else(invalid) }
}

/// Returns the name of the cluster's time zone, or an empty string if none is set.
///
/// # Errors
/// If the node's database server does not respond.
pub async fn time_zone(node: &Path) -> Result<String, Error> {
    let mut conn = connect(DatabaseDir::main(node).socket()).await?;
    query_value(&mut conn, "SELECT value FROM elpis.tconfig WHERE token='timezone'").await
}

/// What the operator has to follow up on after a restore.
#[derive(Debug)]
pub struct RestoreOutcome {
    /// The restore of the history database, to be run once the main database is available.
    pub history: Option<HistoryRestore>,
    pub paused: PausedJobs,
    /// A notice with the remedy for each data key that could not be unwrapped.
    pub key_notices: Vec<String>,
    /// Notices about the other paused activities, and about access that may have been revoked since the backup.
    pub follow_up: Vec<String>,
}

/// Restores a backup alongside the node's database, verifies it, replays binary logs up to `target`, wraps
/// the data keys for this cluster, whose UUID is `cluster`, and stages the result to replace the database.
///
/// # Errors
/// If the backup cannot be decrypted or fails verification. Nothing is left behind in that case.
pub async fn restore(
    entry: &BackupEntry,
    secrets: &[SecretKey],
    node: &Path,
    cluster: &str,
    current: &DatabaseSummary,
    target: RecoveryTarget,
) -> Result<RestoreOutcome, Error> {
    discard_staged(node)?;
    let mut scratch = ScratchServer::restore(entry, secrets, node).await.map_err(RestoreError::into_inner)?;
    // Unwrap the data keys before and after the replay. The logs may add keys, and may wrap the existing ones
    // to a newer backup key that is not available.
    let mut keys = KeyRing::new(wrapping_key(node)?);
    keys.add(&read_keys(&mut scratch.connect().await?).await?, secrets);
    let last = scratch.replay(entry, secrets, target).await.map_err(RestoreError::into_inner)?;
    let mut conn = scratch.connect().await?;
    let stored_keys = read_keys(&mut conn).await?;
    keys.add(&stored_keys, secrets);
    keys.store_for_cluster(&mut conn).await?;
    prepare_for_cluster(&mut conn, &entry.id).await?;
    let paused = pause_jobs(&mut conn, &entry.manifest.uuid).await?;
    let reached = entry.restore_time(target)?;
    let history = HistoryRestore::prepare(&mut conn, entry, reached, (secrets, &keys), node).await?;
    let follow_up = super::follow_up::notices(&mut conn, cluster).await?;
    scratch.stop().await?;
    let data = scratch.data_dir();
    // Continue with a sequence number above those of both the backup and the current database, so that no
    // position is ambiguous.
    let backup_position = last.map_or_else(|| gtid_position(&data), |last| Ok(last.to_string()))?;
    let min_seq = current.seq + SEQUENCE_MARGIN;
    let position =
        if gtid_sequence(&backup_position) >= min_seq { backup_position } else { format!("0-1-{min_seq}") };
    let staged = node.join(STAGED_RESTORE_DIR);
    let failed = |e| Error::File(format!("cannot write {}", staged.display()), e);
    std::fs::write(data.join(POSITION_FILE), position).map_err(failed)?;
    std::fs::rename(&data, &staged).map_err(failed)?;
    // Once the restore is committed, this copy replaces the database even after a power failure.
    sync_file_system(&staged).await.map_err(failed)?;
    Ok(RestoreOutcome { history, paused, key_notices: keys.recovery_notices(&stored_keys), follow_up })
}

/// Prepares a database restored from one cluster for use by another.
async fn prepare_for_cluster(conn: &mut MySqlConnection, id: &str) -> Result<(), Error> {
    let failed = |error| Error::Sql("preparing the restored database for this cluster", error);
    let user = quoted(&user_name()?)?;
    let statements = [
        DELETE_ACCOUNTS.to_owned(),
        format!(
            "CREATE OR REPLACE USER {user}@'localhost' IDENTIFIED VIA unix_socket; \
             GRANT ALL PRIVILEGES ON *.* TO {user}@'localhost' WITH GRANT OPTION"
        ),
        DELETE_PROCESS_STATE.to_owned(),
        SKIP_MODULE_IDS.to_owned(),
        format!("UPDATE elpis.trun_ledger SET writer=LEFT(CONCAT({}, '/', writer), 150)", quoted(id)?),
    ];
    for text in statements {
        conn.execute(sqlx::raw_sql(AssertSqlSafe(text))).await.map_err(failed)?;
    }
    Ok(())
}

/// Deletes a staged database that is no longer needed.
///
/// # Errors
/// If the directory cannot be removed.
pub fn discard_staged(node: &Path) -> Result<(), Error> {
    match std::fs::remove_dir_all(node.join(STAGED_RESTORE_DIR)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::File(format!("cannot remove {}", node.join(STAGED_RESTORE_DIR).display()), error))
        }
        _ => Ok(()),
    }
}

/// Replaces the current database with the restored one, if the node daemon has started a new generation for
/// it. No server may run until this is done, because the old data must not be served under the new
/// generation.
pub(crate) async fn activate_restored(folder: &DatabaseDir, events: &EventSink) {
    let (restored, abandoned) =
        (folder.node_dir().join(COMMITTED_RESTORE_DIR), folder.node_dir().join(STAGED_RESTORE_DIR));
    // Remove a staged database whose restore the operator never confirmed.
    if abandoned.is_dir() {
        let _ = tokio::task::spawn_blocking(move || std::fs::remove_dir_all(abandoned)).await;
    }
    let mut last_message = String::new();
    while restored.is_dir() {
        let (dir, new) = (folder.clone(), restored.clone());
        let killed = ServerProcess::find(folder.clone()).kill().await;
        let done = match killed {
            Ok(()) => tokio::task::spawn_blocking(move || dir.replace(&new)).await,
            Err(error) => Ok(Err(error)),
        };
        let text = match done {
            Ok(Ok(())) => "the database has been replaced with the restored backup".to_owned(),
            Ok(Err(error)) => {
                format!("cannot replace the database with the restored backup: {error}; retrying")
            }
            Err(error) => format!("cannot replace the database with the restored backup: {error}; retrying"),
        };
        if last_message != text {
            events.emit("database", &text);
            last_message = text;
        }
        if restored.is_dir() {
            sleep(RETRY_DELAY).await;
        }
    }
}
