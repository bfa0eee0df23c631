//! Reads certificates, keys and passwords from files.

use anyhow::{Context as _, Result, anyhow, ensure};
use elpis_tentacle::tls::{Authorities, Identity, PemError};
use std::fs::File;
use std::io::Read as _;

/// The error for `-w`.
pub(crate) const NO_PASSPHRASE: &str = "-w (ssl_password) is not supported, because keys with a passphrase are not; \
    decrypt the key with `openssl pkey -in KEY -out NEW_KEY`, and restrict access to the new file";

const MAX_FILE_BYTES: u64 = 4 << 20;

/// Reads a small file that the option `flag` names.
pub(crate) fn read(flag: &str, path: &str) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut content)).map_err(
        |error| {
            anyhow!(
                "cannot read {path} ({flag}): {error}; check the path and that this user may read the file"
            )
        },
    )?;
    ensure!(content.len() as u64 <= MAX_FILE_BYTES, "{path} ({flag}) is larger than 4 MiB; check the path");
    Ok(content)
}

pub(crate) fn authorities(flag: &str, path: Option<&str>) -> Result<Option<Authorities>> {
    let parse =
        |path| Authorities::from_pem(&read(flag, path)?).map_err(|why| anyhow!("{path} ({flag}) {why}"));
    path.map(parse).transpose()
}

/// Reads a certificate and its key. Each argument is an option and its value.
pub(crate) fn identity(
    (certificate_flag, certificate): (&str, Option<&str>),
    (key_flag, key): (&str, Option<&str>),
) -> Result<Option<Identity>> {
    let Some(certificate) = certificate else {
        ensure!(key.is_none(), "{key_flag} needs a certificate; specify it with {certificate_flag}");
        return Ok(None);
    };
    let key =
        key.with_context(|| format!("{certificate_flag} needs a private key; specify it with {key_flag}"))?;
    match Identity::from_pem(&read(certificate_flag, certificate)?, &read(key_flag, key)?) {
        Ok(identity) => Ok(Some(identity)),
        Err(why @ PemError::NoCertificate) => Err(anyhow!("{certificate} ({certificate_flag}) {why}")),
        Err(why) => Err(anyhow!("{key} ({key_flag}) {why}")),
    }
}

/// Reads the first line of a file.
pub(crate) fn password(flag: &str, path: Option<&str>) -> Result<Option<String>> {
    let Some(path) = path else { return Ok(None) };
    let text =
        String::from_utf8(read(flag, path)?).map_err(|_| anyhow!("{path} ({flag}) is not valid UTF-8"))?;
    let password = text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default();
    ensure!(!password.is_empty(), "{path} ({flag}) contains no password; write it on the first line");
    Ok(Some(password.to_owned()))
}
