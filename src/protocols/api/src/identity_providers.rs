//! Identity providers: directories and single sign-on services.

use crate::SecretString;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An identity provider, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IdentityProvider {
    /// Unique name.
    pub name: String,
    /// `ldap`, `saml`, `oidc`, `proxy` or `certificate`.
    #[serde(rename = "type")]
    pub provider_type: String,
    /// The name on the sign-in page.
    pub label: String,
    /// `enabled`, `disabled` or `failing`.
    pub state: String,
    /// Whether a second factor that the provider has checked replaces the console's own.
    pub trust_second_factor: bool,
    /// The settings of its type that differ from their defaults.
    pub settings: BTreeMap<String, String>,
    /// Whether a secret is stored.
    pub has_secret: bool,
    /// The mappings, each as `EXTERNAL_GROUP => ROLE` or `EXTERNAL_GROUP => ROLE in GROUP`.
    pub mappings: Vec<String>,
    /// The number of users who have signed in through it.
    pub users: i64,
    /// Why it is failing; empty = it is not known to fail.
    pub last_error: String,
    /// The time of that error, in Unix seconds; 0 = none.
    pub last_error_time: i64,
    /// Why its mappings may admit more people than intended; empty = no known risk.
    pub warning: String,
    /// The values to register at the provider, by description.
    pub service_urls: BTreeMap<String, String>,
}

/// A request to test a provider.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderTestRequest {
    /// A user to look up in a directory.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// That user's password, to verify it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretString>,
    /// External groups for which to show the roles, instead of a user's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
}

/// The result of a provider's test.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProviderTest {
    /// Whether every step succeeded.
    pub ok: bool,
    /// The steps, in order.
    pub steps: Vec<ProviderTestStep>,
    /// The external groups of the test user.
    pub groups: Vec<String>,
    /// The roles that the mappings grant for these groups, such as `operator in Web`.
    pub roles: Vec<String>,
}

/// One step of a provider's test.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProviderTestStep {
    /// What was tested.
    pub name: String,
    /// Whether the step succeeded.
    pub ok: bool,
    /// What was found, or the cause of the failure and the remedy.
    pub detail: String,
}
