//! SAML 2.0 service provider: requests with the HTTP-Redirect binding, responses with HTTP-POST.

mod attributes;
mod config;
mod limits;
mod metadata;
mod response;
#[cfg(test)]
mod tests;
mod xml;

pub use config::{Config, SETTINGS};
pub use metadata::IdpMetadata;
pub use response::Response;

use crate::sso::{Cache, METADATA_MAX_AGE_S, PendingRequest, bind_to_issuer, format_time, http};
use crate::{ExternalIdentity, IdentityError, TestStep};
use config::MetadataSource;
use elpis_tls::outbound::Outbound;
use response::{Expected, ResponseError};
use saml_rs::binding::{build_redirect_url, xml_escape};
use saml_rs::constants::{Binding, ParserType, namespace};
use saml_rs::metadata::{Endpoint, SpMetadataConfig, generate_sp_metadata};
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

/// Minimum interval between downloads of the metadata that an unknown signing key causes, in seconds.
const MIN_REFRESH_INTERVAL_S: i64 = 10;

/// How Elpis is known to the identity provider.
#[derive(Clone, Debug)]
pub struct ServiceProvider {
    /// The entity ID, which assertions must name as their audience.
    pub entity_id: String,
    /// The URL of the assertion consumer service.
    pub acs_url: String,
}

impl ServiceProvider {
    /// Creates the service provider. Its entity ID is `metadata_url`, unless the settings contain another.
    pub fn new(config: &Config, metadata_url: String, acs_url: String) -> ServiceProvider {
        ServiceProvider { entity_id: config.entity_id.clone().unwrap_or(metadata_url), acs_url }
    }

    /// Returns the metadata to import at the identity provider.
    pub fn metadata_xml(&self) -> String {
        generate_sp_metadata(&SpMetadataConfig {
            entity_id: self.entity_id.clone(),
            want_assertions_signed: true,
            assertion_consumer_service: vec![Endpoint::new(Binding::Post, self.acs_url.as_str())],
            // Omits NameIDFormat, so that the identity provider chooses the format.
            elements_order: Some(vec!["AssertionConsumerService".to_owned()]),
            ..SpMetadataConfig::default()
        })
    }

    fn request_xml(&self, id: &str, destination: &str, now: i64) -> String {
        format!(
            "<samlp:AuthnRequest xmlns:samlp=\"{}\" xmlns:saml=\"{}\" ID=\"{id}\" Version=\"2.0\" \
             IssueInstant=\"{}\" Destination=\"{}\" ProtocolBinding=\"{}\" AssertionConsumerServiceURL=\"{}\">\
             <saml:Issuer>{}</saml:Issuer><samlp:NameIDPolicy AllowCreate=\"true\"/></samlp:AuthnRequest>",
            namespace::PROTOCOL,
            namespace::ASSERTION,
            format_time(now),
            xml_escape(destination),
            Binding::Post.urn(),
            xml_escape(&self.acs_url),
            xml_escape(&self.entity_id),
        )
    }
}

/// A response with the permit that limits how many are verified at once.
struct AdmittedResponse {
    response: Response,
    _permit: OwnedSemaphorePermit,
}

/// The client for one identity provider, for the duration of a request.
#[derive(Debug)]
pub struct Client<'a> {
    /// The provider's settings.
    pub config: Config,
    /// Elpis's own identity.
    pub service: ServiceProvider,
    /// The connections to the provider.
    pub outbound: Outbound,
    /// The cache of downloaded metadata.
    pub cache: &'a Cache<IdpMetadata>,
    /// The current time, in Unix seconds.
    pub now: i64,
}

impl Client<'_> {
    async fn metadata(
        &self,
        cache: &Cache<IdpMetadata>,
        max_age_s: i64,
    ) -> Result<Arc<IdpMetadata>, IdentityError> {
        let metadata = match &self.config.metadata {
            MetadataSource::Pasted(metadata) => metadata.clone(),
            MetadataSource::Url(url) => {
                let download = Box::pin(async {
                    let xml = http::download(&self.outbound, url).await?;
                    IdpMetadata::parse(&xml).map_err(|why| format!("{url}: {why}"))
                });
                cache
                    .get(url.as_str(), max_age_s, self.now, download)
                    .await
                    .map_err(IdentityError::unavailable)?
            }
        };
        metadata.check_validity(self.now).map_err(IdentityError::unavailable)?;
        Ok(metadata)
    }

    /// Returns the provider's URL at which the user signs in.
    pub async fn authorization_url(&self, request: &PendingRequest) -> Result<String, IdentityError> {
        let metadata = self.metadata(self.cache, METADATA_MAX_AGE_S).await?;
        let xml = self.service.request_xml(&request.id(), &metadata.sign_in_url, self.now);
        build_redirect_url(&metadata.sign_in_url, ParserType::SamlRequest, &xml, None)
            .map_err(|error| IdentityError::unavailable(format!("cannot create the SAML request: {error}")))
    }

    /// Verifies the response to `request`, and returns the user whom the provider has authenticated. The caller must
    /// ensure that each request is completed only once. `permit` is held until the verification has ended, even if
    /// this future is dropped before that.
    pub async fn verify(
        &self,
        request: &PendingRequest,
        response: Response,
        permit: OwnedSemaphorePermit,
    ) -> Result<ExternalIdentity, IdentityError> {
        let response = Arc::new(AdmittedResponse { response, _permit: permit });
        let issuer = match self.verify_signed(request, &response, METADATA_MAX_AGE_S).await? {
            // The provider may have rotated its certificate.
            Err(ResponseError::UnknownKey) => {
                self.verify_signed(request, &response, MIN_REFRESH_INTERVAL_S).await?
            }
            result => result,
        }?;
        Ok(bind_to_issuer(attributes::identity(&self.config, response.response.assertion()?)?, &issuer))
    }

    /// Verifies the response on a blocking thread, because canonicalizing a large document takes long. Returns the
    /// issuer. The outer error means that it could not be examined.
    async fn verify_signed(
        &self,
        request: &PendingRequest,
        admitted: &Arc<AdmittedResponse>,
        metadata_max_age_s: i64,
    ) -> Result<Result<String, ResponseError>, IdentityError> {
        let metadata = self.metadata(self.cache, metadata_max_age_s).await?;
        let expected =
            Expected { metadata, service: self.service.clone(), request_id: request.id(), now: self.now };
        let admitted = admitted.clone();
        tokio::task::spawn_blocking(move || {
            admitted.response.verify(&expected).map(|()| expected.metadata.entity_id.clone())
        })
        .await
        .map_err(|error| ResponseError::Invalid(format!("its verification failed: {error}")).into())
    }

    /// Tests everything that needs no user. Bypasses the cache.
    pub async fn test(&self) -> Vec<TestStep> {
        let metadata = match self.metadata(&Cache::default(), 0).await {
            Ok(metadata) => metadata,
            Err(error) => return vec![TestStep::failed("Metadata", error.detail)],
        };
        let mut sign_in = format!(
            "users sign in at {}. Register the entity ID {} and the assertion consumer service {} there, then sign \
             in to test the attributes",
            metadata.sign_in_url, self.service.entity_id, self.service.acs_url
        );
        if metadata.wants_signed_requests {
            sign_in.push_str(
                ". The provider asks for signed requests, which Elpis does not send: turn that off for Elpis",
            );
        }
        vec![
            TestStep::passed("Metadata", format!("the provider's entity ID is {}", metadata.entity_id)),
            metadata.test_certificates(self.now),
            TestStep::passed("Sign-in service", sign_in),
        ]
    }
}
