//! Reads the settings and credentials for remote backup destinations from the node's own database.

use super::checksums::{begin_snapshot, query_value};
use super::data_keys::{KeyRing, read_keys};
use super::destination::Destination;
use super::local_node::wrapping_key;
use super::remote::RemoteConfig;
use super::with_timeout;
use crate::Error;
use crate::datadir::DatabaseDir;
use crate::sql::{column_text, connect};
use elpis_secrets::Location;
use elpis_tls::outbound::OutboundSettings;
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeMap;
use std::path::Path;

const SELECT_VALUES: &str = "SELECT token, value FROM elpis.tdelivery WHERE token IN ('s3_secret_key', \
    'sftp_key', 'ca_certificates', 'proxy', 'proxy_user', 'proxy_password', 'no_proxy')";

/// Values of `tdelivery` as they are stored, and the keys that decrypt them.
struct StoredValues {
    values: BTreeMap<String, String>,
    keys: KeyRing,
}

impl StoredValues {
    /// Reads values and keys from one snapshot, so that a key rotation cannot come between them.
    async fn read(conn: &mut MySqlConnection, node: &Path) -> Result<StoredValues, Error> {
        with_timeout("MariaDB did not respond", begin_snapshot(conn)).await??;
        let mut keys = KeyRing::new(wrapping_key(node)?);
        keys.add(&read_keys(conn).await?, &[]);
        let rows =
            with_timeout("MariaDB did not respond", sqlx::raw_sql(SELECT_VALUES).fetch_all(conn)).await?;
        let rows = rows.map_err(|error| Error::Sql("reading the backup destination's credentials", error))?;
        let values = rows.iter().map(|row| (column_text(row, "token"), column_text(row, "value"))).collect();
        Ok(StoredValues { values, keys })
    }

    /// Returns a value in clear text, or an empty string if it is not set.
    fn decrypt(&self, token: &str) -> Result<String, Error> {
        let stored = self.values.get(token).map_or("", String::as_str);
        self.keys.decrypt(Location { table: "tdelivery", column: "value", row: token }, stored).map_err(|why| {
            Error::Other(format!(
                "cannot decrypt the setting {token}: {why}; recover the data key with `elpis secret recover`, \
                 or enter the setting again"
            ))
        })
    }

    fn outbound(&self) -> Result<OutboundSettings, Error> {
        Ok(OutboundSettings {
            ca_certificates: self.decrypt("ca_certificates")?,
            proxy: self.decrypt("proxy")?,
            proxy_user: self.decrypt("proxy_user")?,
            proxy_password: self.decrypt("proxy_password")?,
            no_proxy: self.decrypt("no_proxy")?,
        })
    }
}

/// Returns the cluster's settings and credentials for the remote destination at `address`. Those for other
/// types of destination are left empty.
///
/// # Errors
/// If the node's database server does not respond, or a credential cannot be decrypted.
pub async fn remote_config(node: &Path, address: &Path) -> Result<RemoteConfig, Error> {
    let mut conn = connect(DatabaseDir::main(node).socket()).await?;
    let stored = StoredValues::read(&mut conn, node).await?;
    let mut setting = async |query: &'static str| query_value(&mut conn, query).await;
    if Destination::is_sftp(address) {
        return Ok(RemoteConfig {
            sftp_key: stored.decrypt("sftp_key")?,
            sftp_host_key: setting("SELECT value FROM elpis.tconfig WHERE token='sftp_host_key'").await?,
            ..RemoteConfig::default()
        });
    }
    Ok(RemoteConfig {
        endpoint: setting("SELECT value FROM elpis.tconfig WHERE token='s3_endpoint'").await?,
        region: setting("SELECT value FROM elpis.tconfig WHERE token='s3_region'").await?,
        addressing: setting("SELECT value FROM elpis.tconfig WHERE token='s3_addressing'").await?,
        access_key: setting("SELECT value FROM elpis.tconfig WHERE token='s3_access_key'").await?,
        secret_key: stored.decrypt("s3_secret_key")?,
        outbound: stored.outbound()?,
        ..RemoteConfig::default()
    })
}

/// Returns the cluster's certificate authorities and proxy settings.
///
/// # Errors
/// If the node's database server does not respond, or the proxy's password cannot be decrypted.
pub async fn outbound(node: &Path) -> Result<OutboundSettings, Error> {
    let mut conn = connect(DatabaseDir::main(node).socket()).await?;
    StoredValues::read(&mut conn, node).await?.outbound()
}
