//! Finds what the operator has to resume or review in a restored database, beyond what [`super::pause`] changes.

use super::with_timeout;
use crate::Error;
use crate::sql::quoted;
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;

/// The activities that only the cluster in their table's `cluster` column performs.
const OWNED_ACTIVITIES: [(&str, &str); 4] = [
    ("sync remotes", "tsync_state"),
    ("export", "texport_state"),
    ("scheduled reports", "treport_schedule"),
    ("discovery", "tdiscovery_task"),
];
/// What can be revoked: its name, its table, the rows that are not revoked, and the command that lists them.
const REVOCABLE: [(&str, &str, &str, &str); 6] = [
    ("API tokens", "tapi_token", "TRUE", "token list"),
    ("Share links", "tshare_link", "TRUE", "share list"),
    ("Status pages", "tstatus_page", "TRUE", "status-page list"),
    ("Enrollment tokens", "tenrollment_token", "revoked=0", "agent token list"),
    ("Agent identities", "tagent_identity", "revoked=0", "agent identity list"),
    ("Pollers", "tpoller", "TRUE", "site list"),
];
const NO_SUCH_TABLE: &str = "42S02";

/// Returns the notices for the operator. `cluster` is the UUID of the cluster that will use the database.
pub(super) async fn notices(conn: &mut MySqlConnection, cluster: &str) -> Result<Vec<String>, Error> {
    let (mut paused, mut notices) = (Vec::new(), Vec::new());
    let is_foreign = format!("cluster NOT IN ('', {})", quoted(cluster)?);
    for (activity, table) in OWNED_ACTIVITIES {
        if count(conn, table, &is_foreign).await? > 0 {
            paused.push(activity);
        }
    }
    if !paused.is_empty() {
        notices.push(format!(
            "Paused, because the original cluster may still be running: {}. If this cluster replaces the original, run \
             `elpis backup resume`.",
            paused.join(", ")
        ));
    }
    for (name, table, condition, command) in REVOCABLE {
        let count = count(conn, table, condition).await?;
        if count > 0 {
            notices.push(format!(
                "{name} restored: {count}. Any that were revoked after the backup work again; review them with \
                 `elpis {command}`"
            ));
        }
    }
    Ok(notices)
}

/// Counts rows. The backup of an earlier release may lack the table.
async fn count(conn: &mut MySqlConnection, table: &str, condition: &str) -> Result<i64, Error> {
    let sql = AssertSqlSafe(format!("SELECT COUNT(*) FROM elpis.{table} WHERE {condition}"));
    match with_timeout("MariaDB did not respond", sqlx::query_scalar(sql).fetch_one(conn)).await? {
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(NO_SUCH_TABLE) => Ok(0),
        count => count.map_err(|error| Error::Sql("examining the restored database", error)),
    }
}
