//! Verification of ID tokens.

use super::{Discovery, INVALID_RESPONSE};
use crate::IdentityError;
use crate::sso::{CLOCK_SKEW_S, clock_advice, format_time, quote, system_time};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use openidconnect::core::{CoreIdToken, CoreIdTokenVerifier, CoreJwsSigningAlgorithm as Algorithm};
use openidconnect::{ClaimsVerificationError, ClientId, IssuerUrl, Nonce, SignatureVerificationError};
use serde_json::Value;

/// The accepted signature algorithms. All use a public key, so neither the client secret nor a published key can be
/// used to forge a token.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RsaSsaPkcs1V15Sha256,
    Algorithm::RsaSsaPkcs1V15Sha384,
    Algorithm::RsaSsaPkcs1V15Sha512,
    Algorithm::RsaSsaPssSha256,
    Algorithm::RsaSsaPssSha384,
    Algorithm::RsaSsaPssSha512,
    Algorithm::EcdsaP256Sha256,
    Algorithm::EcdsaP384Sha384,
    Algorithm::EdDsa,
];

/// Why an ID token was rejected.
pub(super) enum IdTokenError {
    /// None of the known keys verifies the signature.
    UnknownKey,
    /// The token belongs to another sign-in.
    WrongNonce,
    Invalid(String),
}

impl From<IdTokenError> for IdentityError {
    fn from(error: IdTokenError) -> IdentityError {
        match error {
            IdTokenError::UnknownKey => IdentityError::unavailable(
                "the ID token's signature matches none of the provider's published keys",
            ),
            IdTokenError::WrongNonce => {
                IdentityError::refused(INVALID_RESPONSE, "the ID token's nonce belongs to another sign-in")
            }
            IdTokenError::Invalid(why) => {
                IdentityError::unavailable(format!("the ID token was rejected: {why}"))
            }
        }
    }
}

/// Verifies an ID token, and returns all its claims.
pub(super) fn verify(
    text: &str,
    discovery: &Discovery,
    client_id: &str,
    nonce: &str,
    now: i64,
) -> Result<Value, IdTokenError> {
    let invalid = IdTokenError::Invalid;
    let token: CoreIdToken = text.parse().map_err(|error: serde_json::Error| {
        invalid(format!("it is encrypted or malformed: {}", quote(&error.to_string())))
    })?;
    let issuer =
        IssuerUrl::new(discovery.endpoints.issuer.clone()).map_err(|error| invalid(error.to_string()))?;
    let verifier = CoreIdTokenVerifier::new_public_client(
        ClientId::new(client_id.to_owned()),
        issuer,
        discovery.keys.clone(),
    )
    .set_allowed_algs(ALGORITHMS)
    // Further audiences are accepted if `azp` names this client, which is checked below.
    .set_other_audience_verifier_fn(|_| true)
    .set_time_fn(move || system_time(now - CLOCK_SKEW_S).into());
    let verified =
        token.claims(&verifier, &Nonce::new(nonce.to_owned())).map_err(|error| explain(&error, now))?;
    match verified.authorized_party().map(|party| party.as_str()) {
        Some(party) if party != client_id => {
            return Err(invalid(format!("it was issued to the client {}", quote(party))));
        }
        None if verified.audiences().len() > 1 => {
            return Err(invalid("it has several audiences but no azp claim".to_owned()));
        }
        _ => {}
    }
    let payload = text.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let claims: Option<Value> = payload.and_then(|json| serde_json::from_slice(&json).ok());
    let claims = claims.ok_or_else(|| invalid("its payload is malformed".to_owned()))?;
    let valid_from = verified.issue_time().timestamp().max(claims["nbf"].as_f64().unwrap_or(0.0) as i64);
    if valid_from > now + CLOCK_SKEW_S {
        return Err(invalid(format!(
            "it is not valid before {}; {}",
            format_time(valid_from),
            clock_advice(now)
        )));
    }
    Ok(claims)
}

fn explain(error: &ClaimsVerificationError, now: i64) -> IdTokenError {
    use SignatureVerificationError::{
        CryptoError, DisallowedAlg, NoMatchingKey, NoSignature, UnsupportedAlg,
    };
    IdTokenError::Invalid(match error {
        ClaimsVerificationError::InvalidNonce(_) => return IdTokenError::WrongNonce,
        ClaimsVerificationError::SignatureVerification(NoMatchingKey | CryptoError(_)) => {
            return IdTokenError::UnknownKey;
        }
        ClaimsVerificationError::SignatureVerification(
            NoSignature | DisallowedAlg(_) | UnsupportedAlg(_),
        ) => "its signature algorithm is not accepted; select RS256 or ES256 at the provider".to_owned(),
        ClaimsVerificationError::SignatureVerification(cause) => quote(&cause.to_string()),
        ClaimsVerificationError::Expired(_) => format!("it has expired; {}", clock_advice(now)),
        other => quote(&other.to_string()),
    })
}
