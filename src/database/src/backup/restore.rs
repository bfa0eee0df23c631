//! Restoring a backup as the cluster database. The backup is first restored into a staging directory. The
//! node daemon then starts a new generation, and the supervisor swaps the restored data in before doing
//! anything else.

use super::age::{Recipient, Secret};
use super::catalog::Entry;
use super::checksums::one;
use super::pause::{Paused, pause};
use super::remote::Access;
use super::replay::Until;
use super::verify::{Bad, Scratch};
use crate::Error;
use crate::datadir::{Folder, user_name};
use crate::seed::{POSITION, position};
use crate::server::Server;
use crate::sql::{connect, quoted, sequence};
use elpis_cluster::daemon::database::Events;
use elpis_cluster::recovery::{RESTORE, RESTORED};
use elpis_tls::outbound::OutboundSettings;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// Sequence number margin for transactions that the current database may still commit during the restore.
const AHEAD: u64 = 1 << 20;
/// Delay before retrying after a failure.
const AGAIN: Duration = Duration::from_secs(3);

/// Removes the accounts of the original cluster. Their passwords are not valid in this cluster, whose nodes
/// create their own accounts.
const ACCOUNTS: &str = "DELETE FROM mysql.global_priv WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.db WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.tables_priv WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.columns_priv WHERE User LIKE 'elpis-%'; \
    DELETE FROM mysql.procs_priv WHERE User LIKE 'elpis-%'; \
    FLUSH PRIVILEGES";
/// Removes state tied to the processes of the original cluster. Session numbers restart at 1 in this cluster,
/// so an old fence row would lock the new processes out, and an old run with the same number would be
/// mistaken for theirs. Console sessions are deleted so that users who have signed out since the backup stay
/// signed out.
const PROCESSES: &str = "DROP DATABASE IF EXISTS elpis_group; \
    DELETE FROM elpis.cluster_fence; \
    DELETE FROM elpis.tsession";

/// Summary of the current contents of a node's database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Present {
    pub agents: u64,
    pub users: u64,
    pub events: u64,
    /// Sequence number of the last transaction.
    seq: u64,
}

impl Present {
    /// Returns whether the database is that of a new cluster, which has only its first user.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.agents == 0 && self.users <= 1
    }
}

/// Summarizes the data that a restore would replace.
///
/// # Errors
/// If the node's database server does not respond.
pub async fn present(node: &Path) -> Result<Present, Error> {
    let mut rows = connect(Folder::of(node).socket()).await?;
    let number = |text: String| text.parse().unwrap_or(0);
    Ok(Present {
        agents: number(one(&mut rows, "SELECT COUNT(*) AS value FROM elpis.tagent").await?),
        users: number(one(&mut rows, "SELECT COUNT(*) AS value FROM elpis.tuser").await?),
        events: number(one(&mut rows, "SELECT COUNT(*) AS value FROM elpis.tevent").await?),
        seq: sequence(&one(&mut rows, "SELECT @@gtid_binlog_pos AS value").await?),
    })
}

/// Returns the operator's public backup key, or `None` if none is set.
///
/// # Errors
/// If the node's database server does not respond, or the setting is not a valid key.
pub async fn recipient(node: &Path) -> Result<Option<Recipient>, Error> {
    let mut rows = connect(Folder::of(node).socket()).await?;
    let text = one(&mut rows, "SELECT value FROM elpis.tconfig WHERE token='backup_key'").await?;
    let odd = || {
        Error::Other(format!(
            "the backup_key setting is not a valid public key: {text:?}; run `elpis backup key` to \
             create one"
        ))
    };
    if text.is_empty() { Ok(None) } else { Recipient::read(&text).map(Some).ok_or_else(odd) }
}

/// Returns the name of the cluster's time zone, or an empty string if none is set.
///
/// # Errors
/// If the node's database server does not respond.
pub async fn time_zone(node: &Path) -> Result<String, Error> {
    let mut rows = connect(Folder::of(node).socket()).await?;
    one(&mut rows, "SELECT value FROM elpis.tconfig WHERE token='timezone'").await
}

/// Returns the settings and credentials for the cluster's remote backup destination.
///
/// # Errors
/// If the node's database server does not respond.
pub async fn access(node: &Path) -> Result<Access, Error> {
    let mut rows = connect(Folder::of(node).socket()).await?;
    Ok(Access {
        endpoint: one(&mut rows, "SELECT value FROM elpis.tconfig WHERE token='s3_endpoint'").await?,
        region: one(&mut rows, "SELECT value FROM elpis.tconfig WHERE token='s3_region'").await?,
        key: one(&mut rows, "SELECT value FROM elpis.tconfig WHERE token='s3_access_key'").await?,
        secret: one(&mut rows, "SELECT value FROM elpis.tdelivery WHERE token='s3_secret_key'").await?,
        sftp_key: one(&mut rows, "SELECT value FROM elpis.tdelivery WHERE token='sftp_key'").await?,
        sftp_host_key: one(&mut rows, "SELECT value FROM elpis.tconfig WHERE token='sftp_host_key'").await?,
        outbound: outbound(node).await?,
    })
}

/// Returns the cluster's certificate authorities and proxy settings.
///
/// # Errors
/// If the node's database server does not respond.
pub async fn outbound(node: &Path) -> Result<OutboundSettings, Error> {
    let mut rows = connect(Folder::of(node).socket()).await?;
    Ok(OutboundSettings {
        ca_certificates: one(&mut rows, "SELECT value FROM elpis.tdelivery WHERE token='ca_certificates'")
            .await?,
        proxy: one(&mut rows, "SELECT value FROM elpis.tdelivery WHERE token='proxy'").await?,
        proxy_user: one(&mut rows, "SELECT value FROM elpis.tdelivery WHERE token='proxy_user'").await?,
        proxy_password: one(&mut rows, "SELECT value FROM elpis.tdelivery WHERE token='proxy_password'")
            .await?,
        no_proxy: one(&mut rows, "SELECT value FROM elpis.tdelivery WHERE token='no_proxy'").await?,
    })
}

/// Restores a backup alongside the node's database, verifies it, replays binary logs up to `target`, and
/// stages the result to replace the database.
///
/// # Errors
/// If the backup cannot be decrypted or fails verification. Nothing is left behind in that case.
pub async fn restore(
    entry: &Entry,
    secrets: &[Secret],
    node: &Path,
    now: &Present,
    until: Until,
) -> Result<Paused, Error> {
    put_down(node)?;
    let mut scratch = Scratch::of(entry, secrets, node).await.map_err(Bad::error)?;
    let last = scratch.replay(entry, secrets, until).await.map_err(Bad::error)?;
    let mut rows = scratch.rows().await?;
    make_new(&mut rows, &entry.id).await?;
    let paused = pause(&mut rows, &entry.manifest.uuid).await?;
    scratch.stop().await?;
    let data = scratch.data();
    // Continue with a sequence number above those of both the backup and the current database, so that no
    // position is ambiguous.
    let of_backup = last.map_or_else(|| position(&data), |last| Ok(last.to_string()))?;
    let least = now.seq + AHEAD;
    let position = if sequence(&of_backup) >= least { of_backup } else { format!("0-1-{least}") };
    let ready = node.join(RESTORED);
    let failed = |e| Error::File(format!("cannot write {}", ready.display()), e);
    std::fs::write(data.join(POSITION), position).map_err(failed)?;
    std::fs::rename(&data, &ready).map_err(failed)?;
    Ok(paused)
}

/// Prepares a database restored from one cluster for use by another.
async fn make_new(rows: &mut MySqlConnection, id: &str) -> Result<(), Error> {
    let failed = |error| Error::Sql("preparing the restored database for this cluster", error);
    let user = quoted(&user_name()?)?;
    let texts = [
        ACCOUNTS.to_owned(),
        format!(
            "CREATE OR REPLACE USER {user}@'localhost' IDENTIFIED VIA unix_socket; \
             GRANT ALL PRIVILEGES ON *.* TO {user}@'localhost' WITH GRANT OPTION"
        ),
        PROCESSES.to_owned(),
        format!("UPDATE elpis.trun_ledger SET writer=LEFT(CONCAT({}, '/', writer), 150)", quoted(id)?),
    ];
    for text in texts {
        rows.execute(sqlx::raw_sql(AssertSqlSafe(text))).await.map_err(failed)?;
    }
    Ok(())
}

/// Returns whether a restored database is staged.
#[must_use]
pub fn ready(node: &Path) -> bool {
    node.join(RESTORED).is_dir()
}

/// Deletes a staged database that is no longer needed.
///
/// # Errors
/// If the directory cannot be removed.
pub fn put_down(node: &Path) -> Result<(), Error> {
    match std::fs::remove_dir_all(node.join(RESTORED)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::File(format!("cannot remove {}", node.join(RESTORED).display()), error))
        }
        _ => Ok(()),
    }
}

/// Replaces the current database with the restored one, if the node daemon has started a new generation for
/// it. No server may run until this is done, because the old data must not be served under the new
/// generation.
pub(crate) async fn take(folder: &Folder, events: &Events) {
    let (restored, left) = (folder.node().join(RESTORE), folder.node().join(RESTORED));
    // Remove a staged database whose restore the operator never confirmed.
    if left.is_dir() {
        let _ = tokio::task::spawn_blocking(move || std::fs::remove_dir_all(left)).await;
    }
    let mut said = String::new();
    while restored.is_dir() {
        let (place, new) = (folder.clone(), restored.clone());
        let killed = Server::find(folder.clone()).kill().await;
        let done = match killed {
            Ok(()) => tokio::task::spawn_blocking(move || place.replace(&new)).await,
            Err(error) => Ok(Err(error)),
        };
        let text = match done {
            Ok(Ok(())) => "the database has been replaced with the restored backup".to_owned(),
            Ok(Err(error)) => {
                format!("cannot replace the database with the restored backup: {error}; retrying")
            }
            Err(error) => format!("cannot replace the database with the restored backup: {error}; retrying"),
        };
        if said != text {
            events.say("database", &text);
            said = text;
        }
        if restored.is_dir() {
            sleep(AGAIN).await;
        }
    }
}
