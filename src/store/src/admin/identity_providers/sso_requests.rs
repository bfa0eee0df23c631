//! Completed single sign-on requests. They are recorded until they expire, so that a provider's response opens only
//! one session in the whole cluster.

use crate::DbRole::Console;
use crate::db::entity::Entity;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, Writer, boxed};
use sqlx::mysql::MySqlConnection;

statements! {
    DELETE_EXPIRED_SSO_REQUESTS = "DELETE FROM tsso_request WHERE expires<? ORDER BY expires LIMIT 500";
    INSERT_SSO_REQUEST = "INSERT IGNORE INTO tsso_request (id, attempt, expires) VALUES (?, ?, ?)";
    IS_OWN_SSO_REQUEST = "SELECT EXISTS (SELECT 1 FROM tsso_request WHERE id=? AND attempt=?)";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tsso_request", &[(Console, "SID")])],
    statements: by_role! { Console: STATEMENTS; },
    ..Entity::EMPTY
};

impl Store {
    /// Records the request `id` as completed. Returns `false` if another attempt has completed it. `attempt` is a
    /// random value, by which a retry after an unknown commit outcome recognizes its own record.
    #[boxed]
    pub async fn complete_sso_request(
        &self,
        w: &Writer,
        id: &str,
        attempt: &str,
        expires: i64,
        now: i64,
    ) -> Result<bool, CommitError> {
        Ok(fenced!(self, w, "completing a sign-in", |c| complete(c, id, attempt, expires, now).await)?)
    }
}

async fn complete(
    c: &mut MySqlConnection,
    id: &str,
    attempt: &str,
    expires: i64,
    now: i64,
) -> Result<bool, TxAbort> {
    sqlx::query(DELETE_EXPIRED_SSO_REQUESTS).bind(now).execute(&mut *c).await?;
    sqlx::query(INSERT_SSO_REQUEST).bind(id).bind(attempt).bind(expires).execute(&mut *c).await?;
    let is_own: i64 =
        sqlx::query_scalar(IS_OWN_SSO_REQUEST).bind(id).bind(attempt).fetch_one(&mut *c).await?;
    Ok(is_own != 0)
}
