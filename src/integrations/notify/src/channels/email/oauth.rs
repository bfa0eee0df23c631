//! OAuth 2.0 access tokens for SMTP authentication with XOAUTH2.

use crate::{SmtpSettings, http};
use elpis_monitor::channel::parse_url;
use elpis_monitor::format::ellipsize;
use elpis_tls::outbound::Outbound;
use reqwest::Url;
use reqwest::header::CONTENT_TYPE;
use std::fmt;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;
use url::form_urlencoded::Serializer;

/// The scope for Microsoft 365 application permissions. Google does not support the client credentials grant.
const CLIENT_CREDENTIALS_SCOPE: &str = "https://outlook.office365.com/.default";
/// A token is renewed this long before it expires.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);
const MAX_LIFETIME_S: u64 = 86_400;

/// Requests and caches access tokens.
pub(super) struct TokenSource {
    url: Url,
    settings: SmtpSettings,
    /// Locked during a request, so that concurrent connections share one token.
    tokens: Mutex<Tokens>,
}

struct Tokens {
    access: Option<(String, Instant)>,
    /// The configured refresh token, or the provider's latest replacement for it.
    refresh: String,
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenSource").field("host", &self.url.host_str()).finish_non_exhaustive()
    }
}

impl TokenSource {
    /// Returns `None` if OAuth is not configured.
    pub(super) fn new(settings: &SmtpSettings) -> Result<Option<TokenSource>, String> {
        if settings.oauth_token_url.is_empty() {
            return Ok(None);
        }
        let tokens = Mutex::new(Tokens { access: None, refresh: settings.oauth_refresh_token.clone() });
        Ok(Some(TokenSource {
            url: parse_url(&settings.oauth_token_url)?,
            settings: settings.clone(),
            tokens,
        }))
    }

    pub(super) async fn discard(&self) {
        self.tokens.lock().await.access = None;
    }

    pub(super) async fn access_token(&self, outbound: &Outbound) -> Result<String, String> {
        let mut tokens = self.tokens.lock().await;
        if let Some((token, _)) =
            tokens.access.as_ref().filter(|(_, expiry)| Instant::now() + EXPIRY_MARGIN < *expiry)
        {
            return Ok(token.clone());
        }
        let requested_at = Instant::now();
        let request =
            outbound.http().post(self.url.clone()).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = http::execute(outbound, &self.url, request.body(self.form(&tokens.refresh))).await;
        let response = response.map_err(|failure| format!("no OAuth token: {}", failure.reason))?;
        let json = response.json();
        let Some(token) = json["access_token"].as_str().filter(|_| response.status.is_success()) else {
            // Only the standard error fields are shown, because the rest of the body may contain tokens.
            let error = [&json["error"], &json["error_description"]]
                .map(|field| field.as_str().unwrap_or_default())
                .join(" ");
            let secrets = [&self.settings.oauth_client_secret, &tokens.refresh]
                .into_iter()
                .filter(|secret| !secret.is_empty());
            let error = secrets.fold(error, |error, secret| error.replace(secret, "…"));
            let error = ellipsize(error.lines().next().unwrap_or_default().trim(), 250);
            return Err(format!("no OAuth token: {} responded {} {error}", response.host, response.status));
        };
        let lifetime = json["expires_in"].as_u64().or_else(|| json["expires_in"].as_str()?.parse().ok());
        let lifetime = Duration::from_secs(lifetime.unwrap_or(0).min(MAX_LIFETIME_S));
        tokens.access = Some((token.to_owned(), requested_at + lifetime));
        if let Some(replacement) = json["refresh_token"].as_str().filter(|_| !tokens.refresh.is_empty()) {
            tokens.refresh = replacement.to_owned();
        }
        Ok(token.to_owned())
    }

    /// The body of a token request (RFC 6749, sections 4.4.2 and 6).
    fn form(&self, refresh_token: &str) -> String {
        let SmtpSettings { oauth_client_id, oauth_client_secret, oauth_scope, .. } = &self.settings;
        let (grant, default_scope) = if refresh_token.is_empty() {
            ("client_credentials", CLIENT_CREDENTIALS_SCOPE)
        } else {
            ("refresh_token", "")
        };
        let fields = [
            ("grant_type", grant),
            ("client_id", oauth_client_id),
            ("client_secret", oauth_client_secret),
            ("refresh_token", refresh_token),
            ("scope", if oauth_scope.is_empty() { default_scope } else { oauth_scope }),
        ];
        Serializer::new(String::new())
            .extend_pairs(fields.into_iter().filter(|(_, value)| !value.is_empty()))
            .finish()
    }
}
