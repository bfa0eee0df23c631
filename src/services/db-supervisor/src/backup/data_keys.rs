//! The data keys in `tdata_key`, which encrypt the stored credentials. Each is wrapped with the cluster's key
//! and to the operator's backup key. Verification checks the latter, and a restore uses it to wrap the keys
//! for the restoring cluster.

use super::checksums::query_value;
use super::with_timeout;
use crate::Error;
use crate::sql::{column_text, is_missing_table};
use elpis_age::{Recipient, SecretKey};
use elpis_secrets::{DataKey, Location, SecretError, WrappingKey, key_id};
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::collections::BTreeMap;

const SELECT_KEYS: &str =
    "SELECT id, wrapped_key, backup_wrapped_key, backup_recipient, source FROM elpis.tdata_key ORDER BY id";
const UPDATE_KEYS: &str = "UPDATE elpis.tdata_key k JOIN JSON_TABLE(?, '$[*]' COLUMNS (\
    id CHAR(16) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[0]', wrapped TEXT PATH '$[1]', \
    backup_copy TEXT PATH '$[2]')) v ON k.id=v.id \
    SET k.wrapped_key=v.wrapped, k.backup_wrapped_key=v.backup_copy, k.backup_recipient=?";
const SELECT_ACTIVE_KEY: &str = "SELECT id AS value FROM elpis.tdata_key WHERE retired=0";
const SELECT_BACKUP_KEY: &str = "SELECT value FROM elpis.tconfig WHERE token='backup_key'";

/// A row of `tdata_key`.
#[derive(Clone, Debug)]
pub(super) struct StoredKey {
    id: String,
    wrapped_key: String,
    backup_wrapped_key: String,
    /// The public backup key of `backup_wrapped_key`. Empty if there is no such copy.
    backup_recipient: String,
    is_supplied: bool,
}

impl StoredKey {
    fn unwrap_for_cluster(&self, wrapping_key: &WrappingKey) -> Option<DataKey> {
        DataKey::from_wrapped(&self.wrapped_key, wrapping_key).ok().filter(|key| key.id() == self.id)
    }

    fn unwrap_backup_copy(&self, backup_keys: &[SecretKey]) -> Option<DataKey> {
        DataKey::from_backup(&self.backup_wrapped_key, backup_keys).ok().filter(|key| key.id() == self.id)
    }

    /// Explains how to get the credentials back after a restore that could not unwrap this key.
    fn recovery_notice(&self) -> String {
        let recovery = match (self.backup_recipient.as_str(), self.is_supplied) {
            ("", false) => "It has no copy for a backup key, so run".to_owned(),
            ("", true) => "Run `elpis secret recover --key-file FILE` with the data key that you supplied. \
                 If that is lost, run"
                .to_owned(),
            (recipient, _) => format!(
                "Run `elpis secret recover --key FILE` with the backup key whose public key is {recipient}. \
                 If that is lost, run"
            ),
        };
        format!(
            "The data has been restored, but no available key unwraps data key {}, so the credentials that it \
             encrypts cannot be used. {recovery} `elpis secret rotate` and enter the credentials again; \
             `elpis secret status` lists them.",
            self.id
        )
    }
}

/// Reads the data keys. A database from before credentials were encrypted has none.
pub(super) async fn read_keys(conn: &mut MySqlConnection) -> Result<Vec<StoredKey>, Error> {
    let to_key = |row: &MySqlRow| StoredKey {
        id: column_text(row, "id"),
        wrapped_key: column_text(row, "wrapped_key"),
        backup_wrapped_key: column_text(row, "backup_wrapped_key"),
        backup_recipient: column_text(row, "backup_recipient"),
        is_supplied: column_text(row, "source") == "supplied",
    };
    match with_timeout("MariaDB did not respond", sqlx::raw_sql(SELECT_KEYS).fetch_all(conn)).await? {
        Ok(rows) => Ok(rows.iter().map(to_key).collect()),
        Err(error) if is_missing_table(&error) => Ok(Vec::new()),
        Err(error) => Err(Error::Sql("reading the data keys", error)),
    }
}

/// Reads the operator's public backup key. Returns an empty string if none is set.
pub(super) async fn read_backup_key(conn: &mut MySqlConnection) -> Result<String, Error> {
    query_value(conn, SELECT_BACKUP_KEY).await
}

/// Returns the IDs of the data keys that the operator's key, whose public key is `backup_key`, cannot unwrap.
/// Unless that key is among `available`, only the recorded recipient can be compared.
pub(super) fn keys_without_backup_copy<'a>(
    stored: &'a [StoredKey],
    backup_key: &str,
    available: &[SecretKey],
) -> Vec<&'a str> {
    let is_backup_key = |public: &str| public.trim().eq_ignore_ascii_case(backup_key.trim());
    let operator_key =
        available.iter().find(|key| key.recipient().is_ok_and(|public| is_backup_key(&public.encode())));
    let has_copy = |key: &StoredKey| match operator_key {
        Some(operator_key) => key.unwrap_backup_copy(std::slice::from_ref(operator_key)).is_some(),
        None => !key.backup_wrapped_key.is_empty() && is_backup_key(&key.backup_recipient),
    };
    stored.iter().filter(|key| !has_copy(key)).map(|key| key.id.as_str()).collect()
}

/// Divides the keys without a backup copy into those that the cluster with `wrapping_key` can unwrap, and the others. No
/// later backup could have a copy of the others, so they must not make verification fail.
pub(super) fn partition_by_readability<'a>(
    stored: &[StoredKey],
    ids: Vec<&'a str>,
    wrapping_key: Option<&WrappingKey>,
) -> (Vec<&'a str>, Vec<&'a str>) {
    let is_readable = |key: &StoredKey| wrapping_key.is_some_and(|own| key.unwrap_for_cluster(own).is_some());
    ids.into_iter().partition(|id| stored.iter().any(|key| key.id == *id && is_readable(key)))
}

/// Unwrapped data keys, by ID.
#[derive(Debug)]
pub(super) struct KeyRing {
    wrapping_key: WrappingKey,
    keys: BTreeMap<String, DataKey>,
}

impl KeyRing {
    /// Creates an empty key ring for the cluster with this wrapping key.
    pub(super) fn new(wrapping_key: WrappingKey) -> KeyRing {
        KeyRing { wrapping_key, keys: BTreeMap::new() }
    }

    /// Adds the keys that the cluster's wrapping key or one of `backup_keys` unwraps.
    pub(super) fn add(&mut self, stored: &[StoredKey], backup_keys: &[SecretKey]) {
        let unwrap = |key: &StoredKey| {
            key.unwrap_for_cluster(&self.wrapping_key).or_else(|| key.unwrap_backup_copy(backup_keys))
        };
        let unwrapped: Vec<DataKey> = stored.iter().filter_map(unwrap).collect();
        self.keys.extend(unwrapped.into_iter().map(|key| (key.id().to_owned(), key)));
    }

    /// Decrypts a stored value. Clear text is returned as it is. The error says why decryption failed.
    pub(super) fn decrypt(&self, location: Location<'_>, stored: &str) -> Result<String, String> {
        let Some(id) = key_id(stored) else { return Ok(stored.to_owned()) };
        let key = self.keys.get(id).ok_or("its data key is missing or belongs to another cluster")?;
        key.decrypt(location, stored).map_err(|error| error.to_string())
    }

    /// Encrypts a value with the active data key of the database on `conn`. Without a usable key, the value
    /// is returned in clear text, which the next key rotation encrypts.
    pub(super) async fn encrypt(
        &self,
        conn: &mut MySqlConnection,
        location: Location<'_>,
        text: &str,
    ) -> Result<String, Error> {
        // A database from before credentials were encrypted has no table of keys.
        let active =
            if self.keys.is_empty() { String::new() } else { query_value(conn, SELECT_ACTIVE_KEY).await? };
        let Some(key) = self.keys.get(&active) else { return Ok(text.to_owned()) };
        key.encrypt(location, text)
            .map_err(|error| Error::Other(format!("cannot encrypt a credential: {error}")))
    }

    /// Returns a notice with the remedy for each stored key that could not be unwrapped.
    pub(super) fn recovery_notices(&self, stored: &[StoredKey]) -> Vec<String> {
        stored.iter().filter(|key| !self.keys.contains_key(&key.id)).map(StoredKey::recovery_notice).collect()
    }

    /// Wraps the keys in a restored database for this cluster, and to the restored backup key. Keys that
    /// could not be unwrapped are left as they are, so that they can be recovered later.
    pub(super) async fn store_for_cluster(&self, conn: &mut MySqlConnection) -> Result<(), Error> {
        if self.keys.is_empty() {
            return Ok(());
        }
        let recipient = Recipient::parse(&read_backup_key(conn).await?);
        let wrap = |key: &DataKey| -> Result<[String; 3], SecretError> {
            let backup_copy = recipient.map(|recipient| key.wrap_for_backup(&recipient)).transpose()?;
            Ok([key.id().to_owned(), key.wrap(&self.wrapping_key)?, backup_copy.unwrap_or_default()])
        };
        let rows: Result<Vec<_>, _> = self.keys.values().map(wrap).collect();
        let rows = rows.map_err(|error| Error::Other(format!("cannot wrap the data keys: {error}")))?;
        // A multi-table update with JSON_TABLE needs a default database.
        query_value(conn, "USE elpis").await?;
        let update = sqlx::query(UPDATE_KEYS)
            .bind(serde_json::json!(rows).to_string())
            .bind(recipient.map(|recipient| recipient.encode()).unwrap_or_default());
        let updated = with_timeout("the restored server did not respond", update.execute(conn)).await?;
        updated.map(drop).map_err(|error| Error::Sql("wrapping the data keys for this cluster", error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCATION: Location<'static> = Location { table: "tdelivery", column: "value", row: "sftp_key" };

    fn cluster(number: u8) -> WrappingKey {
        WrappingKey::from_bytes([number; 32])
    }

    fn public(key: &SecretKey) -> String {
        key.recipient().unwrap().encode()
    }

    /// Returns the row that cluster 1 stores for a key.
    fn row(key: &DataKey, backup_key: Option<&SecretKey>) -> StoredKey {
        let copy =
            backup_key.map(|backup_key| key.wrap_for_backup(&backup_key.recipient().unwrap()).unwrap());
        StoredKey {
            id: key.id().to_owned(),
            wrapped_key: key.wrap(&cluster(1)).unwrap(),
            backup_wrapped_key: copy.unwrap_or_default(),
            backup_recipient: backup_key.map(public).unwrap_or_default(),
            is_supplied: false,
        }
    }

    #[test]
    fn decrypts_with_the_cluster_key_or_a_backup_key() {
        let (key, operator) = (DataKey::generate().unwrap(), SecretKey::random().unwrap());
        let (stored, value) = ([row(&key, Some(&operator))], key.encrypt(LOCATION, "secret").unwrap());
        let decrypt = |number, backup_keys: &[SecretKey], location, value: &str| {
            let mut ring = KeyRing::new(cluster(number));
            ring.add(&stored, backup_keys);
            ring.decrypt(location, value)
        };
        assert_eq!(decrypt(1, &[], LOCATION, &value).unwrap(), "secret");
        assert_eq!(decrypt(2, &[operator], LOCATION, &value).unwrap(), "secret");
        assert_eq!(decrypt(2, &[], LOCATION, "clear text").unwrap(), "clear text");
        assert!(decrypt(2, &[], LOCATION, &value).unwrap_err().contains("another cluster"));
        let other_row = Location { row: "proxy", ..LOCATION };
        assert!(decrypt(1, &[], other_row, &value).unwrap_err().contains("another row"));
    }

    #[test]
    fn names_the_remedy_for_keys_that_cannot_be_unwrapped() {
        let [old, new] = [1, 2].map(|byte| SecretKey::from_bytes([byte; 32]));
        let [first, second] = [1, 2].map(|byte| DataKey::from_bytes([byte; 32]));
        // The replayed logs rotate the data key and replace the backup key.
        let replayed = [row(&first, Some(&new)), row(&second, Some(&new))];
        let mut ring = KeyRing::new(cluster(2));
        ring.add(&[row(&first, Some(&old))], std::slice::from_ref(&old));
        ring.add(&replayed, &[old]);
        let [notice] = &ring.recovery_notices(&replayed)[..] else { panic!("expected one notice") };
        for part in [second.id(), "elpis secret recover", &public(&new)] {
            assert!(notice.contains(part), "{notice}");
        }

        let generated = row(&second, None);
        let supplied = StoredKey { is_supplied: true, ..generated.clone() };
        let notices = ring.recovery_notices(&[generated, supplied]);
        assert!(notices[0].contains("enter the credentials again") && !notices[0].contains("recover"));
        assert!(notices[1].contains("--key-file FILE` with the data key that you supplied"));
    }

    #[test]
    fn a_lost_key_is_told_apart_from_a_readable_key_without_a_copy() {
        let operator = SecretKey::from_bytes([1; 32]);
        let [copied, own, lost] = [1, 2, 3].map(|byte| DataKey::from_bytes([byte; 32]));
        let foreign = StoredKey { wrapped_key: lost.wrap(&cluster(2)).unwrap(), ..row(&lost, None) };
        let stored = [row(&copied, Some(&operator)), row(&own, None), foreign];
        let missing = || keys_without_backup_copy(&stored, &public(&operator), &[]);
        let expected = (vec![own.id()], vec![lost.id()]);
        assert_eq!(partition_by_readability(&stored, missing(), Some(&cluster(1))), expected);
        assert_eq!(partition_by_readability(&stored, missing(), None), (vec![], vec![own.id(), lost.id()]));
    }

    #[test]
    fn finds_keys_that_the_backup_key_cannot_unwrap() {
        let [current, old] = [1, 2].map(|byte| SecretKey::from_bytes([byte; 32]));
        let keys = [1, 2, 3, 4].map(|byte| DataKey::from_bytes([byte; 32]));
        let corrupt = StoredKey { backup_wrapped_key: "AAAA".to_owned(), ..row(&keys[3], Some(&current)) };
        let stored = [row(&keys[0], Some(&current)), row(&keys[1], Some(&old)), row(&keys[2], None), corrupt];
        let backup_key = public(&current);
        assert_eq!(
            keys_without_backup_copy(&stored, &backup_key, std::slice::from_ref(&old)),
            [keys[1].id(), keys[2].id()]
        );
        assert_eq!(
            keys_without_backup_copy(&stored, &backup_key, &[old, current]),
            [keys[1].id(), keys[2].id(), keys[3].id()]
        );
    }
}
