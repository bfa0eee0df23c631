//! A provider's discovery document and signing keys.

use super::config::ClientAuthentication;
use crate::sso::{http, parse_endpoint, quote};
use elpis_tls::outbound::Outbound;
use openidconnect::core::CoreJsonWebKeySet;
use serde::Deserialize;
use url::Url;

pub(super) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// The fields that are used. Others are ignored, because providers often omit or misformat them.
#[derive(Deserialize)]
struct Document {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    authorization_response_iss_parameter_supported: Option<bool>,
}

/// The validated content of a discovery document.
#[derive(Debug)]
pub(super) struct Endpoints {
    /// The issuer exactly as tokens contain it.
    pub(super) issuer: String,
    pub(super) authorization: Url,
    pub(super) token: Url,
    pub(super) keys: Url,
    pub(super) userinfo: Option<Url>,
    pub(super) client_authentication: ClientAuthentication,
    /// Whether every callback names the issuer (RFC 9207).
    pub(super) sends_issuer: bool,
}

/// A provider's endpoints and signing keys.
#[derive(Debug)]
pub struct Discovery {
    pub(super) endpoints: Endpoints,
    pub(super) keys: CoreJsonWebKeySet,
}

impl Discovery {
    pub(super) async fn download(outbound: &Outbound, issuer: &Url) -> Result<Discovery, String> {
        let endpoints = download_endpoints(outbound, issuer).await?;
        Ok(Discovery { keys: download_keys(outbound, &endpoints.keys).await?, endpoints })
    }
}

pub(super) async fn download_endpoints(outbound: &Outbound, issuer: &Url) -> Result<Endpoints, String> {
    let mut url = issuer.clone();
    url.set_path(&format!("{}{DISCOVERY_PATH}", issuer.path().trim_end_matches('/')));
    parse_endpoints(&http::download(outbound, &url).await?, issuer).map_err(|why| format!("{url}: {why}"))
}

pub(super) async fn download_keys(outbound: &Outbound, url: &Url) -> Result<CoreJsonWebKeySet, String> {
    let keys: CoreJsonWebKeySet = serde_json::from_str(&http::download(outbound, url).await?)
        .map_err(|error| format!("{url} is not a JSON Web Key Set: {error}"))?;
    match keys.keys().is_empty() {
        true => Err(format!("{url} contains no usable key; select an RSA or EC signing key at the provider")),
        false => Ok(keys),
    }
}

fn parse_endpoints(json: &str, issuer: &Url) -> Result<Endpoints, String> {
    let document: Document = serde_json::from_str(json)
        .map_err(|error| format!("not a discovery document ({error}); check the issuer URL"))?;
    if document.issuer.contains("{tenantid}") {
        return Err(
            "this endpoint serves all Entra ID tenants; put your tenant ID into the issuer URL".to_owned()
        );
    }
    let is_same = |url: Url| url.as_str().trim_end_matches('/') == issuer.as_str().trim_end_matches('/');
    if !Url::parse(&document.issuer).is_ok_and(is_same) {
        return Err(format!(
            "the provider's issuer is {}; use that as the issuer URL",
            quote(&document.issuer)
        ));
    }
    let methods = document.token_endpoint_auth_methods_supported.unwrap_or_default();
    let supports = |name: &str| methods.iter().any(|method| method == name);
    Ok(Endpoints {
        authorization: parse_endpoint(&document.authorization_endpoint, issuer)?,
        token: parse_endpoint(&document.token_endpoint, issuer)?,
        keys: parse_endpoint(&document.jwks_uri, issuer)?,
        userinfo: document.userinfo_endpoint.map(|url| parse_endpoint(&url, issuer)).transpose()?,
        client_authentication: match supports("client_secret_post") && !supports("client_secret_basic") {
            true => ClientAuthentication::Post,
            false => ClientAuthentication::Basic,
        },
        sends_issuer: document.authorization_response_iss_parameter_supported == Some(true),
        issuer: document.issuer,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parse(field: &str, value: Value) -> Result<Endpoints, String> {
        let mut document = json!({
            "issuer": "https://idp.example/a",
            "authorization_endpoint": "https://idp.example/auth",
            "token_endpoint": "https://idp.example/token",
            "jwks_uri": "https://idp.example/keys",
        });
        document[field] = value;
        parse_endpoints(&document.to_string(), &Url::parse("https://idp.example/a").unwrap())
    }

    #[test]
    fn issuer_may_differ_only_by_a_trailing_slash() {
        assert_eq!(
            parse("issuer", json!("https://idp.example/a/")).unwrap().issuer,
            "https://idp.example/a/"
        );
        assert!(parse("issuer", json!("https://idp.example/b")).unwrap_err().contains("idp.example/b"));
        assert!(parse("issuer", json!("https://idp.example/{tenantid}")).unwrap_err().contains("tenant ID"));
    }

    #[test]
    fn endpoints_need_https() {
        for field in ["authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint"] {
            assert!(parse(field, json!("http://idp.example/x")).unwrap_err().contains("https://"), "{field}");
        }
    }

    #[test]
    fn secret_is_posted_only_if_basic_is_unsupported() {
        let method =
            |list| parse("token_endpoint_auth_methods_supported", list).unwrap().client_authentication;
        assert_eq!(method(json!(["client_secret_post"])), ClientAuthentication::Post);
        assert_eq!(method(json!(["client_secret_post", "client_secret_basic"])), ClientAuthentication::Basic);
        assert_eq!(method(Value::Null), ClientAuthentication::Basic);
    }
}
