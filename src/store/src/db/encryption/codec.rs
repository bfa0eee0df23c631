//! Encrypts and decrypts single values for reads and commands.

use super::columns::SecretColumn;
use super::key_cache::KeyCache;
use super::keys;
use crate::StoreError;
use elpis_secrets::{DataKey, ENCRYPTED_PREFIX, key_id};
use sqlx::mysql::MySqlConnection;
use std::sync::Arc;

/// Separates the stored value from its digest in a placeholder. The digest prevents anyone who has a copy of the
/// database from presenting the placeholder as a password.
const DIGEST_SEPARATOR: char = '!';

/// Returns whether a value from the store is the placeholder for a credential that cannot be decrypted.
pub fn is_unreadable(value: &str) -> bool {
    key_id(value).is_some()
}

/// Returns a stored value as text if it is encrypted.
pub(crate) fn as_ciphertext(stored: &[u8]) -> Option<&str> {
    let has_prefix = stored.starts_with(ENCRYPTED_PREFIX.as_bytes());
    has_prefix.then(|| str::from_utf8(stored).ok()).flatten().filter(|text| key_id(text).is_some())
}

/// Converts between clear text and stored values, inside `run!` or `fenced!`. Clear text and cached keys need no
/// query, and the keys are read at most once for each direction. Use a codec for one transaction only, and decrypt
/// only after all rows have been fetched.
#[derive(Default)]
pub(crate) struct Codec {
    has_read_keys: bool,
    /// Once it has been read: the active key, or `None` if encryption is off.
    active: Option<Option<Arc<DataKey>>>,
}

impl Codec {
    /// Returns the clear text of a stored value, or a placeholder if it is [unreadable](is_unreadable).
    pub(crate) async fn decrypt(
        &mut self,
        c: &mut MySqlConnection,
        column: &SecretColumn,
        row: &str,
        stored: String,
    ) -> Result<String, sqlx::Error> {
        let Some(id) = key_id(&stored) else { return Ok(stored) };
        match self.find_key(c, id).await?.and_then(|key| key.decrypt(column.location(row), &stored).ok()) {
            Some(text) => Ok(text),
            None => {
                KeyCache::current()?.warn_unreadable(column, row);
                Ok(format!(
                    "{stored}{DIGEST_SEPARATOR}{}",
                    KeyCache::current()?.digest(column, row, &stored)?
                ))
            }
        }
    }

    /// Like [`Codec::decrypt`] for a binary column. Returns `None` if the value is unreadable.
    pub(crate) async fn decrypt_bytes(
        &mut self,
        c: &mut MySqlConnection,
        column: &SecretColumn,
        row: &str,
        stored: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, sqlx::Error> {
        let Some(text) = as_ciphertext(&stored) else { return Ok(Some(stored)) };
        let key = self.find_key(c, key_id(text).unwrap_or_default()).await?;
        let bytes = key.and_then(|key| key.decrypt_bytes(column.location(row), text).ok());
        if bytes.is_none() {
            KeyCache::current()?.warn_unreadable(column, row);
        }
        Ok(bytes)
    }

    /// Returns the value to store: ciphertext while encryption is on, and otherwise the text itself. An empty text
    /// stays empty, and a placeholder becomes the value that it was read from.
    pub(crate) async fn encrypt(
        &mut self,
        c: &mut MySqlConnection,
        column: &SecretColumn,
        row: &str,
        text: &str,
    ) -> Result<String, StoreError> {
        if is_unreadable(text)
            && let Some((stored, digest)) = text.rsplit_once(DIGEST_SEPARATOR)
        {
            // The stored value is valid only in the row that it was read from.
            if KeyCache::current()?.digest(column, row, stored)? != digest {
                let text = "a credential that cannot be decrypted cannot be copied; see `elpis secret status`, or \
                    enter it again";
                return Err(StoreError::Conflict(text.to_owned()));
            }
            return Ok(stored.to_owned());
        }
        Ok(self.encrypt_if_on(c, column, row, text.as_bytes()).await?.unwrap_or_else(|| text.to_owned()))
    }

    /// Like [`Codec::encrypt`] for a binary column.
    pub(crate) async fn encrypt_bytes(
        &mut self,
        c: &mut MySqlConnection,
        column: &SecretColumn,
        row: &str,
        bytes: &[u8],
    ) -> Result<Vec<u8>, StoreError> {
        Ok(self
            .encrypt_if_on(c, column, row, bytes)
            .await?
            .map_or_else(|| bytes.to_vec(), String::into_bytes))
    }

    /// Returns whether a value can be stored. One that looks encrypted could not be read back as clear text.
    pub(crate) fn accepts(bytes: &[u8]) -> bool {
        as_ciphertext(bytes).is_none()
    }

    async fn encrypt_if_on(
        &mut self,
        c: &mut MySqlConnection,
        column: &SecretColumn,
        row: &str,
        bytes: &[u8],
    ) -> Result<Option<String>, StoreError> {
        if bytes.is_empty() {
            return Ok(None);
        }
        if !Codec::accepts(bytes) {
            return Err(StoreError::invalid(format!(
                "a value that begins with {ENCRYPTED_PREFIX} is encrypted and cannot be saved; enter the \
                 credential itself"
            )));
        }
        if self.active.is_none() {
            self.active = Some(Box::pin(lock_active_key(c)).await?);
        }
        let Some(Some(key)) = &self.active else { return Ok(None) };
        let stored = key.encrypt_bytes(column.location(row), bytes)?;
        if stored.len() > column.max_bytes {
            let text = format!("a value of {} bytes is too long to be encrypted; shorten it", bytes.len());
            return Err(StoreError::invalid(text));
        }
        Ok(Some(stored))
    }

    async fn find_key(
        &mut self,
        c: &mut MySqlConnection,
        id: &str,
    ) -> Result<Option<Arc<DataKey>>, sqlx::Error> {
        let cache = KeyCache::current()?;
        if cache.get(id).is_none() && !std::mem::replace(&mut self.has_read_keys, true) {
            Box::pin(keys::load_into_cache(c)).await?;
        }
        Ok(cache.get(id))
    }
}

async fn lock_active_key(c: &mut MySqlConnection) -> Result<Option<Arc<DataKey>>, StoreError> {
    let keys = keys::read_shared(c).await?;
    let Some(active) = keys::active(&keys) else { return Ok(None) };
    active.key.clone().map(Some).ok_or_else(|| {
        StoreError::Conflict(
            "the credential was not saved, because this cluster cannot read the data key; run `elpis secret \
             recover` with the backup key, or `elpis secret rotate` to continue with a new key"
                .to_owned(),
        )
    })
}
