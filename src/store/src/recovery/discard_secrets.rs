//! Removes the unreadable values that nobody can enter again, so that a lost data key can be deleted.

use crate::admin::secrets::scan::{self, Cursor, Selection};
use crate::collection::enrollment::{self, Authority};
use crate::collection::{agent_config, agent_files};
use crate::db::encryption::columns::{
    AGENT_CONFIG, CERTIFICATE, DELIVERY, ENDPOINT_BUNDLE, SIGNING_KEY, SecretColumn, UPLOADED_CONFIG,
};
use crate::db::encryption::keys::{self, StoredKey};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, Command, StoreError};
use async_trait::async_trait;
use serde_json::json;
use sqlx::mysql::MySqlConnection;

statements! {
    DELETE_OLD_VERSIONS = "DELETE v FROM JSON_TABLE(?, '$[*]' COLUMNS (version INT UNSIGNED PATH '$[0]', \
        name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[1]')) d \
        STRAIGHT_JOIN tagent_config_version v ON v.agent_name=d.name AND v.version=d.version \
        STRAIGHT_JOIN tagent_config c ON c.agent_name=v.agent_name WHERE v.version<>c.version";
    CLEAR_DELIVERY_VALUES = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (name VARCHAR(255) CHARACTER SET utf8mb4 \
        COLLATE utf8mb4_bin PATH '$')) d STRAIGHT_JOIN tdelivery t ON t.token=d.name SET t.value=''";
}

/// The primary key and the row identifier of a value.
struct Place {
    key: String,
    row: String,
}

async fn find_unreadable(
    c: &mut MySqlConnection,
    column: &SecretColumn,
    keys: &[StoredKey],
) -> Result<Vec<Place>, sqlx::Error> {
    let (mut found, mut cursor, mut has_more) = (Vec::new(), Cursor::default(), true);
    while has_more {
        let page = scan::read_page(c, column, Selection::Encrypted, &mut cursor).await?;
        for value in page.values {
            cursor.advance(&value, true);
            if value.decrypt(column, keys).is_none() {
                found.push(Place { key: value.key, row: value.row });
            }
        }
        has_more = page.has_more;
    }
    Ok(found)
}

async fn clear_delivery_values(c: &mut MySqlConnection, places: &[Place]) -> Result<u64, sqlx::Error> {
    let tokens: Vec<&str> = places.iter().map(|place| place.key.as_str()).collect();
    let query = sqlx::query(CLEAR_DELIVERY_VALUES).bind(json!(tokens).to_string());
    Ok(query.execute(c).await?.rows_affected())
}

async fn delete_old_versions(c: &mut MySqlConnection, places: &[Place]) -> Result<u64, sqlx::Error> {
    let versions: Vec<(u32, &str)> = places
        .iter()
        .filter_map(|place| Some((place.row.split_once(':')?.0.parse().ok()?, place.key.as_str())))
        .collect();
    let query = sqlx::query(DELETE_OLD_VERSIONS).bind(json!(versions).to_string());
    Ok(query.execute(c).await?.rows_affected())
}

/// Removes the earlier configuration versions, uploaded configurations, console certificates and paused heartbeat URL
/// that cannot be decrypted, and replaces the keys for enrolled agents if they cannot. Passwords and current
/// configurations stay as they are, because an empty one could grant access.
#[derive(Clone, Debug)]
pub struct DiscardUnreadable {
    /// The keys for enrolled agents that replace unreadable ones.
    pub new_authority: Authority,
}

#[async_trait]
impl Command for DiscardUnreadable {
    type Output = ();
    const DESCRIPTION: &'static str = "discarding unreadable values";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        // Without the cluster's key, every value would appear to be unreadable.
        crate::admin::secrets::commands::wrapping_key()?;
        // The locks are taken in the same order as by an enrollment.
        enrollment::lock_authority(c).await?;
        agent_config::lock(c).await?;
        keys::lock(c).await?;
        let keys = keys::read(c).await?;
        if keys::active(&keys).is_some_and(|active| active.key.is_none()) {
            let text = "nothing was discarded, because this cluster cannot read the data key; run `elpis secret \
                recover` with the backup key or, if that is lost, run `elpis secret rotate` first";
            return Err(StoreError::Conflict(text.to_owned()).into());
        }

        let versions = find_unreadable(c, &AGENT_CONFIG, &keys).await?;
        let certificates = find_unreadable(c, &CERTIFICATE, &keys).await?;
        let uploads = find_unreadable(c, &UPLOADED_CONFIG, &keys).await?;
        let mut heartbeat = find_unreadable(c, &DELIVERY, &keys).await?;
        heartbeat.retain(|place| place.key == "paused_heartbeat");
        let agents: Vec<&str> = uploads.iter().map(|place| place.key.as_str()).collect();
        agent_files::delete_uploads(c, &agents).await?;
        let counts = [
            ("earlier configuration versions", delete_old_versions(c, &versions).await?),
            ("uploaded configurations", uploads.len() as u64),
            ("console certificates", clear_delivery_values(c, &certificates).await?),
            ("paused heartbeat URL", clear_delivery_values(c, &heartbeat).await?),
        ];
        let mut changes: Vec<_> = counts
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(kind, count)| (kind.to_owned(), format!("{count} unreadable"), "discarded".to_owned()))
            .collect();

        let mut authorities = find_unreadable(c, &ENDPOINT_BUNDLE, &keys).await?;
        authorities.extend(find_unreadable(c, &SIGNING_KEY, &keys).await?);
        if authorities.iter().any(|place| place.row == enrollment::CURRENT_AUTHORITY.to_string()) {
            enrollment::replace_authority(c, &self.new_authority).await?;
            agent_config::publish_for_enrolled_agents(c, now).await?;
            changes.push(("enrollment keys".to_owned(), "unreadable".to_owned(), "replaced".to_owned()));
        } else if !authorities.is_empty() {
            enrollment::delete_next_authority(c).await?;
            changes.push((
                "next enrollment keys".to_owned(),
                "unreadable".to_owned(),
                "discarded".to_owned(),
            ));
        }
        Ok(crate::admin::secrets::commands::applied((), changes))
    }
}
