//! The general settings.

use elpis_monitor::SettingValues;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The general settings, except secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GeneralSettings {
    /// The settings.
    #[serde(flatten)]
    pub settings: SettingValues,
    /// Whether a password for agents is set: `yes` or `no`.
    pub agents_password_is_set: String,
    /// Whether an S3 secret key is set: `yes` or `no`.
    pub s3_secret_key_is_set: String,
    /// Whether an SFTP key is set: `yes` or `no`.
    pub sftp_key_is_set: String,
}

/// A new key pair for encrypting backups. It is not stored, and not used until `backup_key` is set to the public key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupKeyPair {
    /// The public key.
    pub public_key: String,
    /// The content of the key file that decrypts backups. It cannot be retrieved again.
    pub key_file: crate::SecretString,
}
