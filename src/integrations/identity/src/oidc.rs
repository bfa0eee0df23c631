//! OpenID Connect: the authorization code flow with PKCE.

mod claims;
mod config;
mod discovery;
mod id_token;
mod token;

pub use config::{Config, SETTINGS};
pub use discovery::Discovery;

use crate::sso::{Cache, METADATA_MAX_AGE_S, PendingRequest, bind_to_issuer, quote};
use crate::{ExternalIdentity, IdentityError, TestStep};
use elpis_tls::outbound::Outbound;
use id_token::IdTokenError;
use openidconnect::{PkceCodeChallenge, PkceCodeVerifier};
use serde::Deserialize;
use std::sync::Arc;
use token::TokenError;

const INVALID_RESPONSE: &str = "The provider's response is not valid for this sign-in. Try again.";
const MAX_CODE_BYTES: usize = 8_192;

/// The query parameters with which the provider sends the browser back.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Callback {
    /// The ID of the pending request.
    pub state: String,
    code: String,
    iss: Option<String>,
    error: Option<String>,
    error_description: String,
}

impl std::fmt::Debug for Callback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Callback").field("error", &self.error).finish_non_exhaustive()
    }
}

/// The client for one provider, for the duration of a request.
#[derive(Debug)]
pub struct Client<'a> {
    /// The provider's settings.
    pub config: Config,
    /// The URL to which the provider sends the browser back.
    pub redirect_url: String,
    /// The connections to the provider.
    pub outbound: Outbound,
    /// The cache of discovery documents and keys.
    pub cache: &'a Cache<Discovery>,
    /// The current time, in Unix seconds.
    pub now: i64,
}

impl Client<'_> {
    async fn discovery(&self, max_age_s: i64) -> Result<Arc<Discovery>, IdentityError> {
        let issuer = &self.config.issuer;
        let download = Box::pin(Discovery::download(&self.outbound, issuer));
        self.cache
            .get(issuer.as_str(), max_age_s, self.now, download)
            .await
            .map_err(IdentityError::unavailable)
    }

    /// Returns the provider's URL at which the user signs in.
    pub async fn authorization_url(&self, request: &PendingRequest) -> Result<String, IdentityError> {
        let mut url = self.discovery(METADATA_MAX_AGE_S).await?.endpoints.authorization.clone();
        let challenge =
            PkceCodeChallenge::from_code_verifier_sha256(&PkceCodeVerifier::new(request.code_verifier()));
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.config.client_id)
            .append_pair("redirect_uri", &self.redirect_url)
            .append_pair("scope", &self.config.scopes)
            .append_pair("state", &request.id())
            .append_pair("nonce", &request.nonce())
            .append_pair("code_challenge", challenge.as_str())
            .append_pair("code_challenge_method", "S256");
        Ok(url.into())
    }

    /// Redeems the authorization code, and returns the user whom the provider has authenticated.
    pub async fn verify(
        &self,
        request: &PendingRequest,
        callback: &Callback,
    ) -> Result<ExternalIdentity, IdentityError> {
        let discovery = self.discovery(METADATA_MAX_AGE_S).await?;
        let endpoints = &discovery.endpoints;
        check_callback(callback, endpoints)?;
        let tokens = token::redeem(self, endpoints, &callback.code, &request.code_verifier()).await?;
        let verify = |discovery: &Discovery| {
            id_token::verify(&tokens.id_token, discovery, &self.config.client_id, &request.nonce(), self.now)
        };
        let id_claims = match verify(&discovery) {
            // The provider may have rotated its keys.
            Err(IdTokenError::UnknownKey) => verify(&*self.discovery(0).await?),
            result => result,
        }?;
        let mut sources = vec![id_claims];
        if let Some(url) = &endpoints.userinfo
            && self.config.uses_userinfo
            && claims::needs_userinfo(&self.config, &sources)
        {
            let userinfo = token::userinfo(&self.outbound, url, &tokens.access_token).await;
            sources.push(userinfo.map_err(|why| {
                IdentityError::unavailable(format!(
                    "{why}. If the ID token has all claims, turn off use_userinfo"
                ))
            })?);
        }
        Ok(bind_to_issuer(claims::identity(&self.config, &sources)?, &endpoints.issuer))
    }

    /// Tests everything that needs no user, and stops at the first failure. Bypasses the cache.
    pub async fn test(&self) -> Vec<TestStep> {
        let mut steps = Vec::new();
        if let Err(failed) = self.run_test_steps(&mut steps).await {
            steps.push(failed);
        }
        steps
    }

    async fn run_test_steps(&self, steps: &mut Vec<TestStep>) -> Result<(), TestStep> {
        let endpoints = discovery::download_endpoints(&self.outbound, &self.config.issuer).await;
        let endpoints = endpoints.map_err(|why| TestStep::failed("Discovery", why))?;
        steps.push(TestStep::passed("Discovery", format!("users sign in at {}", endpoints.authorization)));

        let keys = discovery::download_keys(&self.outbound, &endpoints.keys).await;
        let count = keys.map_err(|why| TestStep::failed("Signing keys", why))?.keys().len();
        steps.push(TestStep::passed("Signing keys", format!("{count} found at {}", endpoints.keys)));

        // A provider authenticates the client before it looks at the code, so a made-up code tests the secret.
        let name = "Client credentials";
        match token::redeem(self, &endpoints, "elpis-connection-test", &"0".repeat(43)).await {
            Err(TokenError::InvalidCode(_)) => {}
            Err(TokenError::Provider(why)) => return Err(TestStep::failed(name, why)),
            Ok(_) => {
                return Err(TestStep::failed(name, "the provider accepted an invalid authorization code"));
            }
        }
        let detail = format!(
            "the provider did not reject the client. To test the redirect URI {} and the claims, sign in",
            self.redirect_url
        );
        steps.push(TestStep::passed(name, detail));
        Ok(())
    }
}

/// Checks the parameters of the callback. Anybody can send them, so the user sees none of their text, and they never
/// count as a fault of the provider.
fn check_callback(callback: &Callback, endpoints: &discovery::Endpoints) -> Result<(), IdentityError> {
    if let Some(error) = &callback.error {
        let message = match error.as_str() {
            "access_denied" => "The provider denied access, or the sign-in was cancelled.",
            _ => "The provider reported an error. Try again, or contact your administrator.",
        };
        let detail =
            format!("the provider returned {}: {}", quote(error), quote(&callback.error_description));
        return Err(IdentityError::refused(message, detail));
    }
    let detail = match &callback.iss {
        Some(issuer) if *issuer != endpoints.issuer => {
            format!("the response comes from the issuer {}, not from {}", quote(issuer), endpoints.issuer)
        }
        None if endpoints.sends_issuer => "the response lacks the iss parameter".to_owned(),
        _ if callback.code.is_empty() => "the response contains no authorization code".to_owned(),
        // The token endpoint might answer such a code with an error that looks like its own failure.
        _ if callback.code.len() > MAX_CODE_BYTES
            || !callback.code.bytes().all(|byte| matches!(byte, b' '..=b'~')) =>
        {
            "the authorization code is malformed".to_owned()
        }
        _ => return Ok(()),
    };
    Err(IdentityError::refused(INVALID_RESPONSE, detail))
}
