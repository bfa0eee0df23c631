//! Remote configurations, encrypted to the agent (X25519, HKDF-SHA-256, AES-256-GCM) and signed by the cluster. They
//! can therefore be stored on any Tentacle server, as `<MD5 of the agent name>.econf`.

use crate::{DecryptionKey, EncryptionKey, ProtocolError, PublicKey, SigningKey};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

const CONTEXT: &str = "elpis-config-v1";
const MALFORMED: ProtocolError = ProtocolError::Malformed("remote configuration");
/// File name extension on a Tentacle server.
pub const EXTENSION: &str = "econf";
/// Maximum size of a configuration's text, in bytes.
pub const MAX_TEXT_BYTES: usize = 256 << 10;
/// Maximum size of an encrypted configuration, in bytes.
pub const MAX_ENCRYPTED_BYTES: usize = 2 << 20;
/// Maximum size of a collection's file, in bytes.
pub const MAX_FILE_BYTES: usize = 8 << 20;

/// A configuration for one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteConfig {
    /// The name of the agent that it is for.
    pub agent: String,
    /// The version number that the console shows.
    pub version: u32,
    /// Cluster time of signing, in Unix milliseconds. It grows with every change, so that an agent can refuse an old
    /// configuration that a Tentacle server offers again.
    pub issued_ms: i64,
    /// The text, in the format of `pandora_agent.conf`; `None` = return to the local file alone.
    pub text: Option<String>,
    /// The files of the collections that the text names.
    #[serde(default)]
    pub files: Vec<CollectionFile>,
}

/// A file that an agent installs as `collections/<collection>/<name>`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CollectionFile {
    /// The collection's name.
    pub collection: String,
    /// The file's path in the collection, separated by `/`. Version 0.3.0 refuses a configuration with directories.
    pub name: String,
    /// SHA-256 of the content, in hex. On a Tentacle server, the file is `<sha256>.efile`.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
}

/// Derives the key for one message. Each sender key is used once, so a constant nonce is safe.
fn message_key(
    secret: &[u8],
    sender: &EncryptionKey,
    recipient: &EncryptionKey,
) -> Result<(LessSafeKey, Nonce), ProtocolError> {
    let info = [&sender.0[..], &recipient.0[..]];
    let key: UnboundKey =
        Salt::new(HKDF_SHA256, CONTEXT.as_bytes()).extract(secret).expand(&info, &AES_256_GCM)?.into();
    Ok((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12])))
}

/// Encrypts and signs a configuration. The result is one line of ASCII.
pub fn encrypt(
    config: &RemoteConfig,
    recipient: &EncryptionKey,
    authority: &SigningKey,
) -> Result<String, ProtocolError> {
    let ephemeral = DecryptionKey::generate()?;
    let sender = ephemeral.public_key()?;
    let (key, nonce) = message_key(&ephemeral.agree(recipient)?, &sender, recipient)?;
    let mut content = serde_json::to_vec(config).map_err(|_| MALFORMED)?;
    key.seal_in_place_append_tag(nonce, Aad::empty(), &mut content)?;
    let signed = format!("{CONTEXT} {sender} {}", STANDARD.encode(content));
    Ok(format!("{signed} {}", authority.sign(CONTEXT, signed.as_bytes())))
}

/// Verifies and decrypts the result of [`encrypt`].
pub fn decrypt(
    encrypted: &str,
    recipient: &DecryptionKey,
    authority: &PublicKey,
) -> Result<RemoteConfig, ProtocolError> {
    let (signed, signature) = encrypted.trim_end().rsplit_once(' ').ok_or(MALFORMED)?;
    authority.verify(CONTEXT, signed.as_bytes(), signature)?;
    let [CONTEXT, sender, content] = signed.splitn(3, ' ').collect::<Vec<_>>()[..] else {
        return Err(MALFORMED);
    };
    let sender = EncryptionKey::try_from(sender.to_owned())?;
    let (key, nonce) = message_key(&recipient.agree(&sender)?, &sender, &recipient.public_key()?)?;
    let mut content = STANDARD.decode(content).map_err(|_| MALFORMED)?;
    let json =
        key.open_in_place(nonce, Aad::empty(), &mut content).map_err(|_| ProtocolError::WrongRecipient)?;
    serde_json::from_slice(json).map_err(|_| MALFORMED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recipient_reads_an_unchanged_configuration() {
        let (authority, agent) = (SigningKey::generate().unwrap(), DecryptionKey::generate().unwrap());
        let config =
            RemoteConfig { agent: "web-1".into(), text: Some("interval 30".into()), ..Default::default() };
        let encrypted = encrypt(&config, &agent.public_key().unwrap(), &authority).unwrap();
        assert_eq!(decrypt(&encrypted, &agent, &authority.public_key()), Ok(config));
        let other = DecryptionKey::generate().unwrap();
        assert_eq!(decrypt(&encrypted, &other, &authority.public_key()), Err(ProtocolError::WrongRecipient));
        let other = SigningKey::generate().unwrap().public_key();
        assert_eq!(decrypt(&encrypted, &agent, &other), Err(ProtocolError::BadSignature));
        for index in 0..encrypted.len() {
            let mut changed = encrypted.clone().into_bytes();
            changed[index] ^= 1;
            assert!(decrypt(&String::from_utf8_lossy(&changed), &agent, &authority.public_key()).is_err());
        }
    }
}
