//! Turns stored configurations and collections into the files that agents fetch.

use super::status::Recipient;
use super::zip;
use crate::StoreError;
use crate::collection::agent_files::{self, NewFile};
use crate::db::encryption::codec::{Codec, is_unreadable};
use crate::db::encryption::columns::{AGENT_CONFIG, config_row};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use elpis_agent_protocol::remote_config::{self, CollectionFile, MAX_ENCRYPTED_BYTES, RemoteConfig};
use elpis_agent_protocol::{EncryptionKey, SigningKey, sha256_hex};
use md5::{Digest, Md5};
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};

/// The number of agents whose configurations are in memory at once.
const BATCH_AGENTS: usize = 200;

macro_rules! names {
    () => {
        "JSON_TABLE(?, '$[*]' COLUMNS (name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$')) n"
    };
}

statements! {
    SOURCES = concat!("SELECT CAST(c.agent_name AS CHAR), c.version, c.stock, c.issued_ms, v.content, i.encryption_key, \
        i.revoked FROM ", names!(), " JOIN tagent_config c ON c.agent_name=n.name \
        LEFT JOIN tagent_config_version v ON v.agent_name=c.agent_name AND v.version=c.version AND c.disabled=0 \
        LEFT JOIN tagent_identity i ON i.agent_name=c.agent_name");
    AGENT_FILES = concat!("SELECT CAST(a.agent_name AS CHAR), CAST(f.collection AS CHAR), CAST(f.name AS CHAR), f.sha256, \
        f.size FROM ", names!(), " JOIN tagent_collection a ON a.agent_name=n.name \
        JOIN tcollection_file f ON f.collection=a.collection AND f.pending=0 ORDER BY f.collection, f.name");
    SET_OFFERS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin \
        PATH '$[0]', issued BIGINT PATH '$[1]', sha256 VARCHAR(64) PATH '$[2]')) n \
        JOIN tagent_config c ON c.agent_name=n.name SET c.issued_ms=n.issued, c.offer_sha256=n.sha256";
    ENROLLED_AGENTS = "SELECT CAST(c.agent_name AS CHAR) FROM tagent_config c \
        JOIN tagent_identity i ON i.agent_name=c.agent_name WHERE i.revoked=0 ORDER BY c.agent_name";
    COLLECTION_USERS = "SELECT CAST(agent_name AS CHAR) FROM tagent_collection WHERE collection=? ORDER BY agent_name";
    STOCK_COLLECTIONS = concat!("SELECT CAST(n.name AS CHAR) FROM ", names!(), " WHERE EXISTS (SELECT 1 \
        FROM tagent_collection a JOIN tagent_config c ON c.agent_name=a.agent_name \
        WHERE a.collection=n.name AND c.stock=1 AND c.disabled=0) \
        AND EXISTS (SELECT 1 FROM tcollection_file f WHERE f.collection=n.name AND f.pending=0)");
    COLLECTION_CONTENTS = "SELECT CAST(name AS CHAR), content FROM tcollection_file WHERE collection=? AND pending=0 \
        ORDER BY name";
}

type SourceRow = (String, u32, u8, i64, Option<String>, Option<Vec<u8>>, Option<u8>);

pub(crate) fn md5_hex(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}

/// Returns the name of the published file with an enrolled agent's configuration.
pub(super) fn encrypted_file_name(agent: &str) -> String {
    format!("{}.{}", md5_hex(agent.as_bytes()), remote_config::EXTENSION)
}

/// Returns the name of the published file with this content.
pub(super) fn content_file_name(sha256: &str) -> String {
    format!("{sha256}.efile")
}

/// Returns a file in the format of Pandora FMS, with the `.md5` file by which agents notice changes.
fn with_checksum(stem: &str, file: NewFile) -> [NewFile; 2] {
    let content = md5_hex(&file.content).into_bytes();
    [NewFile { name: format!("{stem}.md5"), agent: file.agent.clone(), content, ..NewFile::default() }, file]
}

fn stock_files(agent: &str, text: String, files: &[CollectionFile]) -> [NewFile; 2] {
    let collections: BTreeSet<&str> = files.iter().map(|file| file.collection.as_str()).collect();
    let required_files =
        collections.iter().flat_map(|name| [format!("{name}.zip"), format!("{name}.md5")]).collect();
    let stem = md5_hex(agent.as_bytes());
    let (name, agent) = (format!("{stem}.conf"), agent.to_owned());
    with_checksum(&stem, NewFile { name, agent, required_files, content: text.into_bytes() })
}

fn encrypted_file(config: &RemoteConfig, key: &[u8], authority: &SigningKey) -> Result<NewFile, StoreError> {
    let failed = |reason: String| {
        StoreError::invalid(format!("cannot encrypt the configuration of agent {}: {reason}", config.agent))
    };
    let key = key.try_into().map_err(|_| failed("its key is damaged; enroll it again".to_owned()))?;
    let encrypted = remote_config::encrypt(config, &EncryptionKey(key), authority)
        .map_err(|error| failed(format!("{error}; enroll it again")))?;
    if encrypted.len() > MAX_ENCRYPTED_BYTES {
        return Err(failed("it names too many collection files; use fewer collections".to_owned()));
    }
    Ok(NewFile {
        name: encrypted_file_name(&config.agent),
        agent: config.agent.clone(),
        required_files: config
            .files
            .iter()
            .filter(|file| file.size > 0)
            .map(|file| content_file_name(&file.sha256))
            .collect(),
        content: encrypted.into_bytes(),
    })
}

async fn files_by_agent(
    c: &mut MySqlConnection,
    agents: &str,
) -> Result<BTreeMap<String, Vec<CollectionFile>>, sqlx::Error> {
    let rows: Vec<(String, String, String, String, u32)> =
        sqlx::query_as(AGENT_FILES).bind(agents).fetch_all(c).await?;
    let mut files = BTreeMap::<_, Vec<_>>::new();
    for (agent, collection, name, sha256, size) in rows {
        files.entry(agent).or_default().push(CollectionFile { collection, name, sha256, size: size.into() });
    }
    Ok(files)
}

/// What happens to the published files of an agent whose configuration cannot be decrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnUnreadable {
    /// They may be meant for another identity, or signed with another key.
    Withdraw,
    /// They can be served again once the data key is recovered.
    Preserve,
}

/// Replaces the published files of these agents. Clear text is published only for an agent without an identity whose
/// configuration was saved while it had none.
pub(super) async fn agents(c: &mut MySqlConnection, agents: &[&str], now: i64) -> Result<(), TxAbort> {
    replace_files(c, agents, OnUnreadable::Withdraw, now).await
}

/// Signs the configurations of all enrolled agents with the current key. The caller holds the lock.
pub(crate) async fn enrolled_agents(c: &mut MySqlConnection, now: i64) -> Result<(), TxAbort> {
    let names: Vec<String> = sqlx::query_scalar(ENROLLED_AGENTS).fetch_all(&mut *c).await?;
    agents(c, &names.iter().map(String::as_str).collect::<Vec<_>>(), now).await
}

async fn replace_files(
    c: &mut MySqlConnection,
    agents: &[&str],
    on_unreadable: OnUnreadable,
    now: i64,
) -> Result<(), TxAbort> {
    // Read on first use, so that unreadable keys affect only enrolled agents.
    let mut authority = None;
    for batch in agents.chunks(BATCH_AGENTS) {
        let names = json!(batch).to_string();
        let sources: Vec<SourceRow> = sqlx::query_as(SOURCES).bind(&names).fetch_all(&mut *c).await?;
        let mut collection_files = files_by_agent(c, &names).await?;
        let (mut published, mut offers) = (Vec::new(), Vec::new());
        let (mut codec, mut replaced) = (Codec::default(), batch.to_vec());
        for (agent, version, stock, last_issued_ms, mut text, key, revoked) in sources {
            if let Some(stored) = text {
                text = Some(codec.decrypt(c, &AGENT_CONFIG, &config_row(&agent, version), stored).await?);
            }
            if on_unreadable == OnUnreadable::Preserve && text.as_deref().is_some_and(is_unreadable) {
                replaced.retain(|name| *name != agent);
                continue;
            }
            let files = collection_files.remove(&agent).filter(|_| text.is_some()).unwrap_or_default();
            let mut offer = json!([agent, last_issued_ms, ""]);
            match (Recipient::from_revoked(revoked), text) {
                // Without an offer, the agent keeps the configuration that it has.
                (_, Some(text)) if is_unreadable(&text) => {}
                (Recipient::NotEnrolled, Some(text)) if stock != 0 => {
                    published.extend(stock_files(&agent, text, &files));
                }
                // An agent that may be running an earlier configuration must be told to drop it.
                (Recipient::Enrolled, text) if text.is_some() || last_issued_ms > 0 => {
                    if authority.is_none() {
                        authority = crate::collection::enrollment::read_authority(c)
                            .await?
                            .map(|keys| keys.signing_key);
                    }
                    let authority = authority.as_ref().ok_or_else(|| {
                        StoreError::NotFound("signing key for agents; create an enrollment token".to_owned())
                    })?;
                    let issued_ms = (now * 1000).max(last_issued_ms + 1);
                    let config = RemoteConfig { agent, version, issued_ms, text, files };
                    let file = encrypted_file(&config, &key.unwrap_or_default(), authority)?;
                    offer = json!([config.agent, issued_ms, sha256_hex(&file.content)]);
                    published.push(file);
                }
                _ => {}
            }
            offers.push(offer);
        }
        agent_files::unpublish_agents(c, &replaced).await?;
        agent_files::publish(c, &published).await?;
        sqlx::query(SET_OFFERS).bind(json!(offers).to_string()).execute(&mut *c).await?;
    }
    Ok(())
}

/// Publishes the archives of those collections that a Pandora FMS agent uses, and withdraws the others. An empty archive
/// is never published, because the agent would erase a directory of that name.
pub(super) async fn archives(c: &mut MySqlConnection, collections: &[String]) -> Result<(), TxAbort> {
    let used: Vec<String> =
        sqlx::query_scalar(STOCK_COLLECTIONS).bind(json!(collections).to_string()).fetch_all(&mut *c).await?;
    let unused = collections.iter().filter(|name| !used.contains(name));
    let unused: Vec<String> =
        unused.flat_map(|name| [format!("{name}.zip"), format!("{name}.md5")]).collect();
    agent_files::unpublish(c, &unused.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    // One archive can fill a statement, so they are not batched.
    for collection in &used {
        let files: Vec<(String, Vec<u8>)> =
            sqlx::query_as(COLLECTION_CONTENTS).bind(collection).fetch_all(&mut *c).await?;
        let content = zip::archive(&files)
            .ok_or_else(|| StoreError::invalid(format!("collection {collection} is too large; split it")))?;
        let archive = NewFile { name: format!("{collection}.zip"), content, ..NewFile::default() };
        agent_files::publish(c, &with_checksum(collection, archive)).await?;
    }
    Ok(())
}

/// Publishes everything that depends on a collection's files.
pub(super) async fn collection(c: &mut MySqlConnection, name: &str, now: i64) -> Result<(), TxAbort> {
    archives(c, &[name.to_owned()]).await?;
    let users: Vec<String> = sqlx::query_scalar(COLLECTION_USERS).bind(name).fetch_all(&mut *c).await?;
    replace_files(c, &users.iter().map(String::as_str).collect::<Vec<_>>(), OnUnreadable::Preserve, now).await
}
