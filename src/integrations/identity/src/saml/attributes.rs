//! Converts a verified assertion to an identity.

use super::Config;
use super::xml::{Node, select};
use crate::sso::{group_overage, quote};
use crate::{ExternalIdentity, IdentityError};

const TRANSIENT: &str = "urn:oasis:names:tc:SAML:2.0:nameid-format:transient";
/// The attribute that Entra ID sends instead of the groups if there are too many.
const GROUPS_LINK: &str = "http://schemas.microsoft.com/claims/groups.link";
/// The attribute in which Entra ID and AD FS list the authentication methods.
const AUTHENTICATION_METHODS: &str = "http://schemas.microsoft.com/claims/authnmethodsreferences";

fn texts(nodes: Vec<&Node>) -> Vec<&str> {
    nodes.into_iter().map(|node| node.text.trim()).filter(|text| !text.is_empty()).collect()
}

pub(super) fn identity(config: &Config, assertion: &Node) -> Result<ExternalIdentity, IdentityError> {
    let attributes = select(assertion, &["AttributeStatement", "Attribute"]);
    // Some providers repeat the attribute for each value.
    let values = |name: &str| {
        let matching = attributes.iter().copied().filter(|attribute| attribute.attr("Name") == Some(name));
        texts(matching.flat_map(|attribute| select(attribute, &["AttributeValue"])).collect())
    };
    let no_name = |why: String| {
        let received: Vec<&str> = attributes.iter().filter_map(|attribute| attribute.attr("Name")).collect();
        let received: Vec<String> = received.into_iter().take(20).map(quote).collect();
        IdentityError::refused(
            "The provider did not send your user name. Contact your administrator.",
            format!("{why}; set the user name attribute to one of those received: {}", received.join(", ")),
        )
    };
    // A transient NameID changes with every sign-in, so it identifies nobody.
    let mut name_ids = select(assertion, &["Subject", "NameID"]);
    name_ids.retain(|name_id| name_id.attr("Format") != Some(TRANSIENT));
    let name_id = texts(name_ids).first().copied();
    let name = match &config.name_attribute {
        None => name_id.ok_or_else(|| no_name("the NameID is transient or missing".to_owned()))?,
        Some(attribute) => match values(attribute)[..] {
            [name] => name,
            ref other => {
                return Err(no_name(format!("the attribute {attribute} has {} values", other.len())));
            }
        },
    };
    let groups = values(&config.groups_attribute);
    if groups.is_empty() && !values(GROUPS_LINK).is_empty() {
        return Err(group_overage());
    }
    let mut methods = texts(select(assertion, &["AuthnStatement", "AuthnContext", "AuthnContextClassRef"]));
    methods.extend(values(AUTHENTICATION_METHODS));
    Ok(ExternalIdentity {
        subject: name_id.unwrap_or(name).to_owned(),
        name: name.to_owned(),
        full_name: values(&config.full_name_attribute).first().copied().unwrap_or_default().to_owned(),
        groups: groups.into_iter().map(str::to_owned).collect(),
        has_second_factor: config.second_factor_values.iter().any(|value| methods.contains(&value.as_str())),
    })
}
