//! Passkeys (WebAuthn) as a second factor. Credentials and the state of a ceremony are exchanged as JSON, so that the
//! caller can store them and another node can continue.

use aws_lc_rs::digest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use url::Url;
use webauthn_rs::prelude::{Passkey, Uuid, WebauthnError};
use webauthn_rs::{Webauthn, WebauthnBuilder};

/// Why a passkey cannot be registered or used. The messages are meant for the user.
#[derive(Debug, thiserror::Error)]
pub enum PasskeyError {
    /// The console was reached by an IP address.
    #[error(
        "Passkeys need a host name and a certificate that your browser trusts. They do not work while you open \
         the console by its IP address."
    )]
    NoHostName,
    /// A response, a stored credential or a ceremony's state could not be parsed.
    #[error("The passkey data is not valid: {0}. Try again.")]
    Malformed(#[from] serde_json::Error),
    /// Verification failed.
    #[error("The passkey was not accepted: {0}.")]
    Rejected(#[from] WebauthnError),
}

/// A ceremony that has been started.
#[derive(Debug)]
pub struct Challenge {
    /// The options for the browser's `navigator.credentials`.
    pub options: Value,
    /// The state for finishing the ceremony. It must stay on the server, and be used only once.
    pub state: String,
}

impl Challenge {
    fn new((options, state): (impl Serialize, impl Serialize)) -> Result<Challenge, PasskeyError> {
        Ok(Challenge { options: serde_json::to_value(options)?, state: serde_json::to_string(&state)? })
    }
}

/// The console as reached under one host name. A passkey works only under the name for which it was registered.
#[derive(Debug)]
pub struct RelyingParty {
    webauthn: Webauthn,
    host: String,
}

fn parse<T: DeserializeOwned>(json: &str) -> Result<T, PasskeyError> {
    Ok(serde_json::from_str(json)?)
}

fn parse_credentials(credentials: &[&str]) -> Result<Vec<Passkey>, PasskeyError> {
    credentials.iter().map(|json| parse(json)).collect()
}

impl RelyingParty {
    /// Creates the relying party for the host and optional port that the browser used.
    pub fn new(authority: &str) -> Result<RelyingParty, PasskeyError> {
        let origin = Url::parse(&format!("https://{authority}")).map_err(|_| PasskeyError::NoHostName)?;
        let host = origin.domain().filter(|host| host.len() <= 255).ok_or(PasskeyError::NoHostName)?;
        let webauthn = WebauthnBuilder::new(host, &origin)?.rp_name("Elpis").build()?;
        Ok(RelyingParty { webauthn, host: host.to_owned() })
    }

    /// Returns the host name, without the port.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Starts to register a passkey on a device that holds none of the user's `existing` credentials.
    pub fn start_registration(&self, user: &str, existing: &[&str]) -> Result<Challenge, PasskeyError> {
        let mut handle = [0; 16];
        handle.copy_from_slice(&digest::digest(&digest::SHA256, user.as_bytes()).as_ref()[..16]);
        let excluded = parse_credentials(existing)?.iter().map(|key| key.cred_id().clone()).collect();
        let handle = Uuid::from_bytes(handle);
        Challenge::new(self.webauthn.start_passkey_registration(handle, user, user, Some(excluded))?)
    }

    /// Verifies the browser's response to a registration, and returns the credential to store.
    pub fn finish_registration(&self, state: &str, response: &str) -> Result<String, PasskeyError> {
        let passkey = self.webauthn.finish_passkey_registration(&parse(response)?, &parse(state)?)?;
        Ok(serde_json::to_string(&passkey)?)
    }

    /// Starts to authenticate with any of `credentials`.
    pub fn start_authentication(&self, credentials: &[&str]) -> Result<Challenge, PasskeyError> {
        Challenge::new(self.webauthn.start_passkey_authentication(&parse_credentials(credentials)?)?)
    }

    /// Verifies the browser's response to an authentication. Returns the index of the credential that was used, and
    /// that credential with its new signature counter.
    pub fn finish_authentication(
        &self,
        state: &str,
        response: &str,
        credentials: &[&str],
    ) -> Result<(usize, String), PasskeyError> {
        let result = self.webauthn.finish_passkey_authentication(&parse(response)?, &parse(state)?)?;
        for (index, mut passkey) in parse_credentials(credentials)?.into_iter().enumerate() {
            if passkey.update_credential(&result).is_some() {
                return Ok((index, serde_json::to_string(&passkey)?));
            }
        }
        Err(WebauthnError::CredentialNotFound.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needs_a_host_name() {
        for authority in ["10.0.0.1", "10.0.0.1:8443", "[::1]:443", ""] {
            assert!(matches!(RelyingParty::new(authority), Err(PasskeyError::NoHostName)), "{authority}");
        }
        assert_eq!(RelyingParty::new("Elpis.site.example:8443").unwrap().host(), "elpis.site.example");
    }
}
