//! Creates the protocol client for a stored provider.

use crate::app::App;
use crate::auth::providers::{self, Provider, ProviderType};
use elpis_identity::{IdentityError, oidc, saml, sso};

/// The console's URLs for one provider. They come from its settings, because the client controls the `Host` header.
pub(super) struct ServiceUrls {
    external_url: String,
    provider: String,
}

impl ServiceUrls {
    pub(super) fn of(provider: &Provider) -> Result<ServiceUrls, IdentityError> {
        let external_url = sso::external_url(&provider.settings).map_err(IdentityError::unavailable)?;
        Ok(ServiceUrls { external_url, provider: provider.name.clone() })
    }

    /// Returns whether a `Host` header names the console's external URL.
    pub(super) fn has_host(&self, host: &str) -> bool {
        format!("https://{}", host.strip_suffix(":443").unwrap_or(host))
            .eq_ignore_ascii_case(&self.external_url)
    }

    fn url(&self, endpoint: &str) -> String {
        format!("{}/sso/{}/{endpoint}", self.external_url, self.provider)
    }

    pub(super) fn start(&self) -> String {
        self.url("start")
    }

    pub(super) fn callback(&self) -> String {
        self.url("callback")
    }

    pub(super) fn metadata(&self) -> String {
        self.url("metadata")
    }

    pub(super) fn service_provider(&self, config: &saml::Config) -> saml::ServiceProvider {
        saml::ServiceProvider::new(config, self.metadata(), self.url("acs"))
    }
}

pub(super) enum Client<'a> {
    Oidc(Box<oidc::Client<'a>>),
    Saml(Box<saml::Client<'a>>),
}

impl<'a> Client<'a> {
    pub(super) async fn new(app: &'a App, provider: &Provider) -> Result<Client<'a>, IdentityError> {
        Ok(match provider.provider_type {
            ProviderType::Saml => Client::Saml(Box::new(saml_client(app, provider).await?)),
            _ => Client::Oidc(Box::new(oidc_client(app, provider).await?)),
        })
    }
}

async fn outbound(app: &App, provider: &Provider) -> Result<elpis_tls::outbound::Outbound, IdentityError> {
    providers::outbound(app, provider).await.map_err(|error| IdentityError::unavailable(error.message))
}

pub(super) async fn oidc_client<'a>(
    app: &'a App,
    provider: &Provider,
) -> Result<oidc::Client<'a>, IdentityError> {
    let config = oidc::Config::from_settings(&provider.settings, provider.secret.expose());
    Ok(oidc::Client {
        config: config.map_err(IdentityError::unavailable)?,
        redirect_url: ServiceUrls::of(provider)?.callback(),
        outbound: outbound(app, provider).await?,
        cache: &app.sso.oidc_cache,
        now: app.now(),
    })
}

pub(super) async fn saml_client<'a>(
    app: &'a App,
    provider: &Provider,
) -> Result<saml::Client<'a>, IdentityError> {
    let config = saml::Config::from_settings(&provider.settings, "").map_err(IdentityError::unavailable)?;
    let service = ServiceUrls::of(provider)?.service_provider(&config);
    let outbound = outbound(app, provider).await?;
    Ok(saml::Client { config, service, outbound, cache: &app.sso.saml_cache, now: app.now() })
}
