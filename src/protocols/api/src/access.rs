//! Roles, their grants to users, and the password policy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A role that a user holds in a group and its subgroups.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Grant {
    /// Role name.
    pub role: String,
    /// Group name; null = all groups.
    pub group: Option<String>,
    /// Whether an identity provider's mapping created the grant.
    pub from_provider: bool,
}

impl Grant {
    /// Lists grants, such as `viewer in all groups, operator in Web`; `none` if there are none.
    pub fn describe(grants: &[Grant]) -> String {
        let text =
            |grant: &Grant| format!("{} in {}", grant.role, grant.group.as_deref().unwrap_or("all groups"));
        if grants.is_empty() {
            "none".to_owned()
        } else {
            grants.iter().map(text).collect::<Vec<_>>().join(", ")
        }
    }
}

/// A request to grant or revoke a role.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantRequest {
    /// viewer, operator, administrator or a custom role.
    pub role: String,
    /// The group in which the role applies, with its subgroups. If omitted, all groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// The result of granting or revoking a role.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangedGrant {
    /// User name.
    pub user: String,
    /// Whether anything changed.
    pub changed: bool,
    /// Warnings after a change to one group: that the user still sees all groups, or that some of the role's
    /// permissions have no effect in a group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
}

/// A permission and the groups in which it is held.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HeldPermission {
    /// Permission name.
    pub name: String,
    /// What it allows.
    pub description: String,
    /// Whether it is held in all groups.
    pub all_groups: bool,
    /// Otherwise, the groups in which it is held. Their subgroups are included, but not listed.
    pub groups: Vec<String>,
}

impl HeldPermission {
    /// Returns the groups as text.
    pub fn place(&self) -> String {
        if self.all_groups { "all groups".to_owned() } else { self.groups.join(", ") }
    }
}

/// What a user can do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserAccess {
    /// User name.
    pub user: String,
    /// Display name.
    pub full_name: String,
    /// The identity provider through which the user signs in; empty = a local user.
    pub provider: String,
    /// The user's roles.
    pub grants: Vec<Grant>,
    /// Whether one of the roles requires a second factor.
    pub requires_second_factor: bool,
    /// The types of the user's second factors: `totp`, `passkey`, both or neither. A factor that an identity provider
    /// verifies is not listed.
    pub second_factors: Vec<String>,
    /// The permissions that the roles add up to.
    pub permissions: Vec<HeldPermission>,
}

/// Describes the `second_factors` of a user who signs in through `provider`, such as `authenticator app, passkey`.
pub fn describe_second_factors(types: &[String], provider: &str) -> String {
    if types.is_empty() {
        // An identity provider may verify a factor of its own.
        return if provider.is_empty() { "none" } else { "none in Elpis" }.to_owned();
    }
    let labels = types.iter().map(|name| if name == "totp" { "authenticator app" } else { name.as_str() });
    labels.collect::<Vec<_>>().join(", ")
}

/// A user who can see an agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AgentViewer {
    /// User name.
    pub name: String,
    /// Display name.
    pub full_name: String,
    /// The grants that include the agent's group.
    pub grants: Vec<Grant>,
}

/// Who can see an agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AgentAccess {
    /// Agent name.
    pub agent: String,
    /// The agent's group.
    pub group: String,
    /// The users, by name.
    pub users: Vec<AgentViewer>,
    /// The number of further users, who have roles outside the groups that you manage.
    pub other_users: usize,
}

/// A named set of permissions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Role {
    /// Role name.
    pub name: String,
    /// What the role is for.
    pub description: String,
    /// Whether the role is built in.
    pub preset: bool,
    /// The names of its permissions.
    pub permissions: Vec<String>,
    /// Whether its users must sign in with a second factor.
    pub requires_second_factor: bool,
}

/// A request to add a role.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddRoleRequest {
    /// A name of up to 64 characters, without double quotes. Case is ignored.
    pub name: String,
    /// What the role is for.
    #[serde(default)]
    pub description: String,
    /// The names of its permissions; view is always included.
    #[serde(default)]
    pub permissions: Vec<String>,
    /// Whether its users must sign in with a second factor.
    #[serde(default)]
    pub requires_second_factor: bool,
}

/// A request to change a role. Omitted fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRoleRequest {
    /// What the role is for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The names of all its permissions; view is always included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Vec<String>>,
    /// Whether its users must sign in with a second factor. This is all that can be changed in a preset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requires_second_factor: Option<bool>,
}

/// The rules for the passwords of local users.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PasswordPolicy {
    /// Minimum number of characters.
    pub min_length: u32,
    /// How many of these a password must contain: lower-case letters, upper-case letters, digits, other characters.
    pub character_classes: u32,
    /// Days after which a password must be changed; 0 = never.
    pub max_age_days: u32,
    /// Number of recent passwords, including the current one, that cannot be used again.
    pub history: u32,
    /// Whether common passwords, repetitions and sequences are rejected.
    pub reject_common: bool,
}
