//! Revokes the access of all of a provider's users at once.

use super::Mapping;
use crate::db::entity::Cascade;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;

macro_rules! delete_rows_of_users {
    ($table:literal) => {
        concat!(
            "DELETE t FROM tuser u STRAIGHT_JOIN ",
            $table,
            " t ON t.id_user=u.id_user WHERE u.provider=?"
        )
    };
}

statements! {
    DELETE_PROVIDER_SESSIONS = delete_rows_of_users!("tsession");
    DELETE_PROVIDER_TOKENS = delete_rows_of_users!("tapi_token");
    DELETE_PROVIDER_FACTORS = delete_rows_of_users!("tuser_factor");
    DELETE_PROVIDER_RECOVERY_CODES = delete_rows_of_users!("tuser_recovery_code");
    DELETE_PROVIDER_SOURCES = delete_rows_of_users!("tsign_in_source");
    DELETE_PROVIDER_GRANTS = delete_rows_of_users!("tuser_profile");
    DELETE_MAPPED_GRANTS = concat!(delete_rows_of_users!("tuser_profile"), " AND t.from_provider=1 \
        AND JSON_CONTAINS(?, JSON_OBJECT('role', t.role, 'group', t.id_group))");
    DELETE_PROVIDER_USERS = "UPDATE tuser SET disabled=1, provider='', external_id='' WHERE provider=? AND disabled<>1";
}

/// Revokes the grants that these mappings give. Users who are still entitled to one get it back at their next sign-in
/// or re-check.
pub(super) async fn revoke_mappings(
    c: &mut MySqlConnection,
    provider: &str,
    mappings: &[Mapping],
) -> Result<(), sqlx::Error> {
    let grants = mappings.iter().map(|one| json!({ "role": one.role, "group": one.group.unwrap_or(0) }));
    let grants = grants.collect::<Value>().to_string();
    sqlx::query(DELETE_MAPPED_GRANTS).bind(provider).bind(grants).execute(c).await.map(drop)
}

/// Ends the users' sessions and deletes their API tokens and share links.
pub(super) async fn sign_out_users(c: &mut MySqlConnection, provider: &str) -> Result<(), TxAbort> {
    sqlx::query(DELETE_PROVIDER_SESSIONS).bind(provider).execute(&mut *c).await?;
    Cascade::ProviderRevoked(provider).run(c).await?;
    sqlx::query(DELETE_PROVIDER_TOKENS).bind(provider).execute(c).await?;
    Ok(())
}

/// Deletes the users, so that a later provider with the same name does not inherit them. Returns their number.
pub(super) async fn delete_users(c: &mut MySqlConnection, provider: &str) -> Result<u64, TxAbort> {
    sign_out_users(c, provider).await?;
    for sql in [
        DELETE_PROVIDER_GRANTS,
        DELETE_PROVIDER_FACTORS,
        DELETE_PROVIDER_RECOVERY_CODES,
        DELETE_PROVIDER_SOURCES,
    ] {
        sqlx::query(sql).bind(provider).execute(&mut *c).await?;
    }
    Ok(sqlx::query(DELETE_PROVIDER_USERS).bind(provider).execute(c).await?.rows_affected())
}
