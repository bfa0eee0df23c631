//! Pollers, and the tokens with which they enroll. A site has one token at a time, of which only the SHA-256 digest is stored.

use super::commands::lock;
use super::{SiteRow, find_site};
use crate::db::pool::read;
use crate::db::schema_state::until_migrated;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{
    Applied, AuditAction, AuditChange, Command, CommitError, Secret, Store, StoreError, Writer, boxed,
};
use async_trait::async_trait;
use elpis_agent_protocol::update::UpdateStatus;
use elpis_agent_protocol::{PublicKey, sha256_hex};
use elpis_monitor::site::{poller_name, qualify};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

const KIND: &str = "poller";
const TOKEN_LIFETIME_S: i64 = 86_400;
const MAX_POLLERS_PER_SITE: usize = 8;
/// Each has a connection to every data server.
const MAX_POLLERS: usize = 1_000;

statements! {
    POLLERS = "SELECT id_site, id, name, enrolled_at, last_seen, status FROM tpoller ORDER BY id_site, name";
    POLLER_BY_KEY = "SELECT p.id, p.name, s.name, (SELECT COUNT(*) FROM tpoller o WHERE o.id_site=p.id_site) FROM tpoller p \
        JOIN tsite s ON s.id=p.id_site WHERE p.public_key=?";
    /// A token that a wrong clock has left with a longer life is invalid.
    SITE_OF_TOKEN = "SELECT name FROM tsite WHERE token_hash=? AND token_expires_at BETWEEN ? AND ?";
    SET_TOKEN = "UPDATE tsite SET token_hash=?, token_expires_at=? WHERE id=?";
    INSERT_POLLER = "INSERT INTO tpoller (id_site, name, public_key, enrolled_at) VALUES (?,?,?,?)";
    DELETE_POLLER = "DELETE FROM tpoller WHERE id=?";
    SAVE_STATUSES = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', seen BIGINT PATH '$[1]', \
        status TEXT CHARACTER SET utf8mb4 PATH '$[2]')) v STRAIGHT_JOIN tpoller p ON p.id=v.id \
        SET p.last_seen=IF(v.seen=0, p.last_seen, v.seen), p.status=v.status";
    SITE_SIZES = "SELECT p.id, COUNT(*) FROM tpoller p JOIN tpoller o ON o.id_site=p.id_site GROUP BY p.id";
}

/// What a console last knew about a poller. Stored as JSON, so fields may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PollerStatus {
    /// The node to which it is connected.
    pub node: String,
    /// The IP address from which it has connected.
    pub address: String,
    /// When it connected, in Unix seconds.
    pub connected_at: i64,
    /// Its program's version.
    pub version: String,
    /// Whether it runs plugins.
    pub runs_plugins: bool,
    /// The number of its checks.
    pub checks: u32,
    /// Seconds for which due checks wait to be started.
    pub lag_s: u32,
    /// Seconds for which results wait to be stored.
    pub delay_s: u32,
    /// The size of those results, in bytes.
    pub buffered_bytes: u64,
    /// The number of results that it has recently discarded because its buffer was full.
    pub overflowed_results: u64,
    /// The same, because its clock was wrong.
    pub mistimed_results: u64,
    /// The number of buffer files that it has recently found damaged.
    pub damaged_files: u64,
    /// The number of traps that it has recently discarded.
    pub lost_traps: u64,
    /// Why its traps cannot be stored; empty = they can.
    pub trap_error: String,
    /// The state of its updates; `None` = it does not update itself.
    pub updates: Option<UpdateStatus>,
}

/// An enrolled poller. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Poller {
    /// ID.
    pub id: u32,
    /// Its name within its site.
    pub name: String,
    /// When it enrolled.
    pub enrolled_at: i64,
    /// When it last had a connection to all data servers; 0 = never.
    pub last_seen: i64,
    /// Its status at that time or later.
    pub status: PollerStatus,
    /// Whether it cannot reach targets that another reaches. Only [`Store::sites_with_findings`] reads it.
    pub has_unreachable_targets: bool,
}

/// The news about a connected poller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PollerReport {
    /// The poller's ID.
    pub id: u32,
    /// The new [`Poller::last_seen`]; 0 = unchanged.
    pub seen_at: i64,
    /// Its status.
    pub status: PollerStatus,
}

pub(super) async fn by_site(c: &mut MySqlConnection) -> Result<HashMap<u32, Vec<Poller>>, sqlx::Error> {
    let rows: Vec<(u32, u32, String, i64, i64, String)> = sqlx::query_as(POLLERS).fetch_all(c).await?;
    let mut by_site: HashMap<u32, Vec<Poller>> = HashMap::new();
    for (site, id, name, enrolled_at, last_seen, status) in rows {
        // It is empty until the first connection.
        let status = serde_json::from_str(&status).unwrap_or_default();
        by_site.entry(site).or_default().push(Poller {
            id,
            name,
            enrolled_at,
            last_seen,
            status,
            has_unreachable_targets: false,
        });
    }
    Ok(by_site)
}

/// A poller's ID and name, its site's name, and the number of that site's pollers.
type KeyRow = (u32, String, String, i64);

async fn by_key(c: &mut MySqlConnection, key: &PublicKey) -> Result<Option<KeyRow>, sqlx::Error> {
    until_migrated::<75, _>(sqlx::query_as(POLLER_BY_KEY).bind(key.to_string()).fetch_optional(c).await)
}

async fn site_of_token(
    c: &mut MySqlConnection,
    secret: &Secret,
    now: i64,
) -> Result<Option<String>, sqlx::Error> {
    let query = sqlx::query_scalar(SITE_OF_TOKEN).bind(sha256_hex(secret.expose().as_bytes())).bind(now);
    let query = query.bind(now + TOKEN_LIFETIME_S + elpis_monitor::clock::TOLERANCE_S);
    until_migrated::<75, _>(query.fetch_optional(c).await)
}

impl Store {
    /// Returns the poller with this key: its ID and name, its site's name, and the number of that site's pollers.
    #[boxed]
    pub async fn poller_by_key(
        &self,
        key: &PublicKey,
    ) -> Result<Option<(u32, String, String, i64)>, StoreError> {
        read!(self, "reading a poller", |c| Ok(by_key(c, key).await?))
    }

    /// Returns the name of the site whose valid token has this secret.
    #[boxed]
    pub async fn site_of_token(&self, secret: &Secret, now: i64) -> Result<Option<String>, StoreError> {
        read!(self, "reading a site's token", |c| Ok(site_of_token(c, secret, now).await?))
    }

    /// Stores the statuses of connected pollers. Returns the ID of every enrolled poller with the number of its site's pollers.
    #[boxed]
    pub async fn save_poller_reports(
        &self,
        w: &Writer,
        reports: &[PollerReport],
    ) -> Result<Vec<(u32, i64)>, CommitError> {
        // A poller that is still introducing itself keeps its last status.
        let rows = reports.iter().filter(|one| !one.status.version.is_empty());
        let rows = rows.map(|one| json!([one.id, one.seen_at, json!(one.status).to_string()]));
        let rows = Value::from_iter(rows).to_string();
        Ok(fenced!(self, w, "recording the status of pollers", |c| {
            sqlx::query(SAVE_STATUSES).bind(&rows).execute(&mut *c).await?;
            Ok(sqlx::query_as(SITE_SIZES).fetch_all(&mut *c).await?)
        })?)
    }
}

/// Replaces a site's token.
#[derive(Clone, Debug)]
pub struct IssueSiteToken {
    /// The site's name.
    pub site: String,
    /// The random secret.
    pub secret: Secret,
}

#[async_trait]
impl Command for IssueSiteToken {
    /// The site's stored name, and when the token expires, in Unix seconds.
    type Output = (String, i64);
    const DESCRIPTION: &'static str = "creating a site's token";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort> {
        let rows = lock(c).await?;
        let (site, expires_at) = (&find_site(&rows, &self.site)?.site, now + TOKEN_LIFETIME_S);
        let hash = sha256_hex(self.secret.expose().as_bytes());
        sqlx::query(SET_TOKEN).bind(hash).bind(expires_at).bind(site.id).execute(c).await?;
        let change = AuditChange::new(AuditAction::Added, "site token", site.id, &site.name);
        Ok(Applied::single((site.name.clone(), expires_at), change))
    }
}

/// Registers a key as a poller of a token's site. Repeating it changes nothing.
#[derive(Clone, Debug)]
pub struct EnrollPoller {
    /// The token's secret.
    pub secret: Secret,
    /// The name that the poller proposes.
    pub name: String,
    /// The key with which it signs its requests.
    pub key: PublicKey,
}

#[async_trait]
impl Command for EnrollPoller {
    /// The names of the site and the poller, or the reason for refusing it.
    type Output = Result<(String, String), String>;
    const DESCRIPTION: &'static str = "enrolling a poller";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort> {
        let unchanged = |output| Ok(Applied { output, affected: Vec::new() });
        let rows = lock(c).await?;
        let Some(site) = site_of_token(c, &self.secret, now).await? else {
            return unchanged(Err("the token has just been replaced; use the new one".to_owned()));
        };
        if let Some((_, name, site, _)) = by_key(c, &self.key).await? {
            return unchanged(Ok((site, name)));
        }
        let SiteRow { site, pollers, .. } = find_site(&rows, &site)?;
        if pollers.len() >= MAX_POLLERS_PER_SITE
            || rows.iter().map(|row| row.pollers.len()).sum::<usize>() >= MAX_POLLERS
        {
            return unchanged(Err(format!(
                "a site can have {MAX_POLLERS_PER_SITE} pollers, and a cluster {MAX_POLLERS}; revoke one that is no longer used"
            )));
        }
        let name = poller_name(&self.name, &Vec::from_iter(pollers.iter().map(|one| one.name.as_str())));
        let query = sqlx::query(INSERT_POLLER).bind(site.id).bind(&name).bind(self.key.to_string()).bind(now);
        let id = u32::try_from(query.execute(c).await?.last_insert_id()).unwrap_or(0);
        let change = AuditChange::new(AuditAction::Added, KIND, id, &qualify(&name, &site.name));
        Ok(Applied::single(Ok((site.name.clone(), name)), change))
    }
}

/// Deletes a poller, and its site's token, with which it could enroll again.
#[derive(Clone, Debug)]
pub struct RevokePoller {
    /// The site's name.
    pub site: String,
    /// The poller's name.
    pub poller: String,
}

#[async_trait]
impl Command for RevokePoller {
    type Output = ();
    const DESCRIPTION: &'static str = "revoking a poller";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let rows = lock(c).await?;
        let SiteRow { site, pollers, .. } = find_site(&rows, &self.site)?;
        let poller = pollers
            .iter()
            .find(|one| one.name.eq_ignore_ascii_case(self.poller.trim()))
            .ok_or_else(|| {
                StoreError::NotFound(format!(
                    "poller {:?}; `elpis site show {}` lists them",
                    self.poller, site.name
                ))
            })?;
        sqlx::query(DELETE_POLLER).bind(poller.id).execute(&mut *c).await?;
        sqlx::query(SET_TOKEN).bind("").bind(0).bind(site.id).execute(c).await?;
        let name = qualify(&poller.name, &site.name);
        Ok(Applied::single((), AuditChange::new(AuditAction::Deleted, KIND, poller.id, &name)))
    }
}
