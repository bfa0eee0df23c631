//! Verification of a SAML response. `saml-rs` checks the signature, issuer, audience, request ID and validity period.
//! This module first restricts the document to the shape that identity providers send, which leaves no room for
//! signature wrapping, and afterwards checks the destination and recipient.

use super::xml::{self, Node, find_all, select};
use super::{IdpMetadata, ServiceProvider, limits};
use crate::IdentityError;
use crate::sso::{CLOCK_SKEW_S, clock_advice, quote, system_time};
use saml_rs::SamlError;
use saml_rs::binding::{base64_decode, base64_encode};
use saml_rs::constants::{Binding, ParserType, transform_algorithm};
use saml_rs::error::SubjectConfirmationReason;
use saml_rs::raw::{FlowOptions, HttpRequest, flow};
use std::sync::Arc;

const STATUS_SUCCESS: &str = "urn:oasis:names:tc:SAML:2.0:status:Success";
const BEARER: &str = "urn:oasis:names:tc:SAML:2.0:cm:bearer";
const ALGORITHM_ADVICE: &str =
    "select RSA-SHA256 with SHA-256 digests and exclusive canonicalization at the provider";
/// The XML attributes that decisions depend on. The parser drops prefixes, so it would read `xmlns:Name` as `Name`,
/// although a signature does not cover unused namespace declarations.
const TRUSTED_ATTRIBUTES: [&str; 12] = [
    "Algorithm",
    "Destination",
    "Format",
    "ID",
    "InResponseTo",
    "Method",
    "Name",
    "NotBefore",
    "NotOnOrAfter",
    "Recipient",
    "SessionNotOnOrAfter",
    "URI",
];

/// Why a response was rejected.
#[derive(Debug)]
pub(super) enum ResponseError {
    /// None of the known certificates verifies the signature.
    UnknownKey,
    /// The provider did not authenticate the user.
    Denied(String),
    Invalid(String),
}

/// Anybody can post a response, so a rejected one never counts as a fault of the provider.
impl From<ResponseError> for IdentityError {
    fn from(error: ResponseError) -> IdentityError {
        let why = match error {
            ResponseError::Denied(status) => {
                return IdentityError::refused(
                    "The provider denied access, or the sign-in was cancelled.",
                    format!("the provider returned the status {status}"),
                );
            }
            ResponseError::UnknownKey => {
                "its signature matches no certificate in the provider's metadata; if the certificate has changed, \
                 update the metadata"
                    .to_owned()
            }
            ResponseError::Invalid(why) => why,
        };
        IdentityError::refused(
            "The provider's response was rejected. Try again, or contact your administrator.",
            format!("the SAML response was rejected: {why}"),
        )
    }
}

fn invalid<T>(why: impl Into<String>) -> Result<T, ResponseError> {
    Err(ResponseError::Invalid(why.into()))
}

/// What a response must match.
pub(super) struct Expected {
    pub(super) metadata: Arc<IdpMetadata>,
    pub(super) service: ServiceProvider,
    pub(super) request_id: String,
    pub(super) now: i64,
}

/// A parsed response that has not been verified.
pub struct Response {
    xml: String,
    root: Node,
}

impl std::fmt::Debug for Response {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Response").finish_non_exhaustive()
    }
}

impl Response {
    /// Parses the value of the form field `SAMLResponse`.
    pub fn parse(encoded: &str) -> Result<Response, IdentityError> {
        let text = base64_decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let text = text.ok_or_else(|| ResponseError::Invalid("it is not UTF-8 text in Base64".to_owned()))?;
        let xml = text.trim_start_matches('\u{feff}').to_owned();
        let root =
            xml::parse(&xml).map_err(|why| ResponseError::Invalid(format!("it is not valid XML: {why}")))?;
        match root.local_name.as_str() {
            "Response" => Ok(Response { xml, root }),
            other => Err(ResponseError::Invalid(format!("its root element is {}", quote(other))).into()),
        }
    }

    /// Returns the ID of the request that the response claims to answer; `None` if it is unsolicited.
    pub fn request_id(&self) -> Option<&str> {
        self.root.attr("InResponseTo").filter(|id| !id.is_empty())
    }

    /// Returns the only assertion in the document.
    pub(super) fn assertion(&self) -> Result<&Node, ResponseError> {
        match (&select(&self.root, &["Assertion"])[..], find_all(&self.root, "Assertion").len()) {
            ([assertion], 1) => Ok(*assertion),
            _ => invalid("it must contain exactly one assertion"),
        }
    }

    pub(super) fn verify(&self, expected: &Expected) -> Result<(), ResponseError> {
        self.check_status()?;
        self.check_shape()?;
        let certificates: Vec<String> =
            expected.metadata.certificates.iter().map(|certificate| certificate.base64.clone()).collect();
        let mut options = FlowOptions::default();
        options.binding = Some(Binding::Post);
        options.parser_type = Some(ParserType::SamlResponse);
        options.xml_limits = xml::limits();
        options.check_signature = true;
        options.strict_xml_signature_profile = true;
        options.signing_certs = &certificates;
        options.from_issuer = Some(&expected.metadata.entity_id);
        options.expected_audience = Some(&expected.service.entity_id);
        options.expected_in_response_to = Some(&expected.request_id);
        options.now = Some(system_time(expected.now));
        options.clock_drifts = (-CLOCK_SKEW_S * 1_000, CLOCK_SKEW_S * 1_000);
        let request =
            HttpRequest::post(vec![("SAMLResponse".to_owned(), base64_encode(self.xml.as_bytes()))]);
        flow(&options, &request).map_err(|error| self.explain(&error, expected.now))?;
        self.check_addressee(&expected.service.acs_url)
    }

    fn check_status(&self) -> Result<(), ResponseError> {
        let Some(status) = select(&self.root, &["Status"]).pop() else { return invalid("it has no status") };
        let codes: Vec<&str> =
            find_all(status, "StatusCode").into_iter().filter_map(|code| code.attr("Value")).collect();
        if codes.first() == Some(&STATUS_SUCCESS) {
            return Ok(());
        }
        let mut parts: Vec<&str> = codes.into_iter().filter_map(|code| code.rsplit(':').next()).collect();
        parts.extend(select(status, &["StatusMessage"]).into_iter().map(|message| message.text.as_str()));
        Err(ResponseError::Denied(quote(&parts.join(", "))))
    }

    fn check_shape(&self) -> Result<(), ResponseError> {
        let all = |name: &str| find_all(&self.root, name);
        if !all("EncryptedData").is_empty() {
            return invalid(
                "it is encrypted, which is not supported; turn off assertion encryption at the provider",
            );
        }
        let signed_elements = [&self.root, self.assertion()?];
        let signatures =
            signed_elements.iter().filter(|node| !select(node, &["Signature"]).is_empty()).count();
        if signatures == 0 {
            return invalid(
                "it is not signed; turn on signing of the response or the assertion at the provider",
            );
        }
        if all("Signature").len() != signatures || all("Reference").len() != signatures {
            return invalid("it contains additional signatures or references");
        }
        if TRUSTED_ATTRIBUTES.iter().any(|name| self.xml.contains(&format!("xmlns:{name}"))) {
            return invalid("it declares a namespace prefix with the name of a SAML attribute");
        }
        let mut methods = all("SignatureMethod").into_iter().chain(all("DigestMethod"));
        if methods.any(|method| method.attr("Algorithm").is_some_and(|name| name.ends_with("sha1"))) {
            return invalid(format!("it is signed with SHA-1; {ALGORITHM_ADVICE}"));
        }
        // Transforms such as XPath could be made to run for a long time, so they must not reach the verifier.
        let transforms = all("Transform");
        let allowed = [Some(transform_algorithm::ENVELOPED_SIGNATURE), Some(transform_algorithm::EXC_C14N)];
        if transforms.len() > 2 * signatures
            || transforms.iter().any(|t| !allowed.contains(&t.attr("Algorithm")))
        {
            return invalid(format!("its signature uses unsupported transforms; {ALGORITHM_ADVICE}"));
        }
        limits::check(&self.xml, &self.root).map_err(ResponseError::Invalid)
    }

    fn check_addressee(&self, acs_url: &str) -> Result<(), ResponseError> {
        // The destination is optional if only the assertion is signed.
        let is_signed = !select(&self.root, &["Signature"]).is_empty();
        let destination = self.root.attr("Destination").or(is_signed.then_some(""));
        let recipients = select(self.assertion()?, &["Subject", "SubjectConfirmation"])
            .into_iter()
            .filter(|confirmation| confirmation.attr("Method") == Some(BEARER))
            .flat_map(|confirmation| select(confirmation, &["SubjectConfirmationData"]))
            .map(|data| ("recipient", data.attr("Recipient").unwrap_or_default()));
        match destination
            .map(|url| ("destination", url))
            .into_iter()
            .chain(recipients)
            .find(|(_, url)| *url != acs_url)
        {
            Some((field, url)) => invalid(format!(
                "its {field} is {}; set the assertion consumer service at the provider to {acs_url}",
                quote(url)
            )),
            None => Ok(()),
        }
    }

    fn explain(&self, error: &SamlError, now: i64) -> ResponseError {
        ResponseError::Invalid(match error {
            SamlError::CertificateMismatch | SamlError::SignatureVerification { .. } => {
                return ResponseError::UnknownKey;
            }
            SamlError::AlgorithmUnsupported => {
                format!("its signature algorithm is not accepted; {ALGORITHM_ADVICE}")
            }
            SamlError::AudienceMismatch { expected } => {
                let audiences: Vec<&str> =
                    find_all(&self.root, "Audience").into_iter().map(|node| node.text.as_str()).collect();
                format!(
                    "its audience is {}; set it to {expected} at the provider",
                    quote(&audiences.join(", "))
                )
            }
            SamlError::TimeWindowInvalid { .. }
            | SamlError::SubjectConfirmationInvalid {
                reason: SubjectConfirmationReason::TimeWindowInvalid,
            } => {
                format!("it has expired or is not valid yet; {}", clock_advice(now))
            }
            SamlError::InResponseToMismatch { .. }
            | SamlError::SubjectConfirmationInvalid {
                reason: SubjectConfirmationReason::InResponseToMismatch,
            } => "it answers another request".to_owned(),
            SamlError::IssuerMismatch { expected, actual } => format!(
                "its issuer is {}, but the metadata describes {expected}",
                quote(actual.as_deref().unwrap_or_default())
            ),
            other => quote(&other.to_string()),
        })
    }
}
