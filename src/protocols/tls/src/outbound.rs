//! Outgoing connections to external servers, with the cluster's private certificate authorities and HTTP
//! proxy.

use crate::trust::Trust;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, NoProxy, Proxy};
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// Timeout for name resolution, the TCP connection, the proxy tunnel and the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Settings for all outgoing connections. An empty field is not set.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OutboundSettings {
    /// PEM certificates that are trusted in addition to the system's.
    pub ca_certificates: String,
    /// URL of the HTTP proxy.
    pub proxy: String,
    /// User name for the proxy.
    pub proxy_user: String,
    /// Password for the proxy.
    pub proxy_password: String,
    /// Comma-separated hosts, domains and networks that are reached without the proxy.
    pub no_proxy: String,
}

impl OutboundSettings {
    /// The proxy named by `HTTPS_PROXY` and `NO_PROXY`, for commands that cannot read the cluster's settings.
    #[must_use]
    pub fn from_environment() -> OutboundSettings {
        let variable = |name: &str| {
            std::env::var(name).or_else(|_| std::env::var(name.to_lowercase())).unwrap_or_default()
        };
        OutboundSettings {
            proxy: variable("HTTPS_PROXY"),
            no_proxy: variable("NO_PROXY"),
            ..OutboundSettings::default()
        }
    }

    /// The proxy without the credentials that an environment variable may contain.
    fn proxy_name(&self) -> &str {
        self.proxy.rsplit('@').next().unwrap_or_default()
    }
}

impl fmt::Debug for OutboundSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutboundSettings").field("proxy", &self.proxy_name()).finish_non_exhaustive()
    }
}

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Opens outgoing connections.
#[derive(Clone)]
pub struct Outbound {
    trust: Arc<Trust>,
    http: Client,
    settings: OutboundSettings,
}

impl fmt::Debug for Outbound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Outbound").field(&self.settings).finish()
    }
}

impl Outbound {
    /// Loads the system's certificate authorities and applies the settings.
    ///
    /// # Errors
    /// A certificate or the proxy URL is invalid.
    pub fn new(settings: &OutboundSettings) -> Result<Outbound, String> {
        let trust = Arc::new(Trust::new(&settings.ca_certificates)?);
        let http = client_builder(settings, &trust)?.redirect(Policy::none()).build();
        Ok(Outbound { trust, http: http.map_err(|error| describe(&error))?, settings: settings.clone() })
    }

    /// The HTTP client. It follows no redirects, and only connecting has a timeout: set one for each request.
    #[must_use]
    pub fn http(&self) -> &Client {
        &self.http
    }

    /// An HTTP client that follows redirects.
    ///
    /// # Errors
    /// The client cannot be created.
    pub fn http_with_redirects(&self, policy: Policy) -> Result<Client, String> {
        let builder = client_builder(&self.settings, &self.trust)?.redirect(policy).referer(false);
        builder.build().map_err(|error| describe(&error))
    }

    /// The certificate verifier, for protocols whose library performs the handshake.
    #[must_use]
    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Opens a TCP or TLS connection. It does not use the HTTP proxy.
    ///
    /// # Errors
    /// The connection fails or times out, or the server's certificate is not trusted.
    pub async fn connect(&self, host: &str, port: u16, tls: bool) -> Result<Box<dyn Stream>, String> {
        let connect = async {
            let stream = TcpStream::connect((host, port)).await.map_err(|error| describe(&error))?;
            if !tls {
                return Ok(Box::new(stream) as Box<dyn Stream>);
            }
            let name = ServerName::try_from(host.to_owned()).map_err(|error| describe(&error))?;
            let connector = TlsConnector::from(Arc::new(self.trust.client_config()?));
            Ok(Box::new(connector.connect(name, stream).await.map_err(|error| describe(&error))?) as _)
        };
        let timed_out = |_| format!("no connection within {} s", CONNECT_TIMEOUT.as_secs());
        timeout(CONNECT_TIMEOUT, connect).await.map_err(timed_out)?
    }

    /// Describes a failed request. It omits the URL, which is often a secret.
    #[must_use]
    pub fn describe_error(&self, error: &reqwest::Error) -> String {
        let text = match (error.is_timeout(), error.is_connect()) {
            (true, true) => format!("no connection within {} s", CONNECT_TIMEOUT.as_secs()),
            // The outermost message contains the URL.
            _ => error.source().map_or_else(|| "the request failed".to_owned(), describe),
        };
        match error.is_connect() && !self.settings.proxy.is_empty() {
            true => format!("{text} (the proxy {} is configured)", self.settings.proxy_name()),
            false => text,
        }
    }
}

fn client_builder(settings: &OutboundSettings, trust: &Arc<Trust>) -> Result<ClientBuilder, String> {
    let builder = Client::builder()
        .tls_backend_preconfigured(trust.client_config()?)
        .user_agent(concat!("elpis/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        // If a reused connection breaks, it is unknown whether the request arrived.
        .pool_max_idle_per_host(0)
        // Environment variables would make the nodes of a cluster behave differently.
        .no_proxy();
    if settings.proxy.is_empty() {
        return Ok(builder);
    }
    let mut proxy = Proxy::all(&settings.proxy).map_err(|_| "the proxy URL is invalid".to_owned())?;
    if !settings.proxy_user.is_empty() {
        // The library stores the credentials in a URL without escaping `%`, and decodes them later.
        let escape = |text: &str| text.replace('%', "%25");
        proxy = proxy.basic_auth(&escape(&settings.proxy_user), &escape(&settings.proxy_password));
    }
    Ok(builder.proxy(proxy.no_proxy(NoProxy::from_string(&settings.no_proxy))))
}

/// Formats an error with its causes, and adds advice if a certificate is not trusted.
#[must_use]
pub fn describe(error: &(dyn Error + 'static)) -> String {
    let mut text = String::new();
    for cause in std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string) {
        if !text.contains(&cause) && !cause.starts_with("client error (") {
            text = if text.is_empty() { cause } else { format!("{text}: {cause}") };
        }
    }
    if text.contains("UnknownIssuer") || text.contains("CaUsedAsEndEntity") {
        text.push_str("; to trust a private certificate authority, run `elpis alert delivery --ca-certificates-file FILE`");
    }
    text
}
