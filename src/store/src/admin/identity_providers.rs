//! Identity providers, the mappings of their groups to roles, and the users who sign in through them. The settings of
//! each type are opaque here; the console validates them.

mod commands;
mod health;
mod read;
mod revoke;
pub(crate) mod sso_requests;
mod summary;
mod users;

pub use commands::{DeleteProvider, NamedMapping, SaveProvider};
pub use read::{ProviderList, ProviderRow, ProviderUser};
pub use summary::ProviderState;
pub use users::{ProvisionUser, UpdateProviderUser};

use crate::DbRole::{Console, Worker};
use crate::Secret;
use crate::admin::access::RoleGrant;
use crate::db::entity::Entity;
use crate::db::statements::by_role;
use elpis_access::GroupId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The protocol of a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProviderType {
    /// LDAP or Active Directory.
    Ldap,
    /// SAML 2.0.
    Saml,
    /// OpenID Connect.
    Oidc,
    /// A header from a trusted reverse proxy.
    Proxy,
    /// A TLS client certificate.
    Certificate,
}

impl ProviderType {
    /// All types, in display order.
    pub const ALL: [ProviderType; 5] = [
        ProviderType::Ldap,
        ProviderType::Saml,
        ProviderType::Oidc,
        ProviderType::Proxy,
        ProviderType::Certificate,
    ];

    /// Returns the name by which the type is entered and stored.
    pub fn name(self) -> &'static str {
        match self {
            ProviderType::Ldap => "ldap",
            ProviderType::Saml => "saml",
            ProviderType::Oidc => "oidc",
            ProviderType::Proxy => "proxy",
            ProviderType::Certificate => "certificate",
        }
    }

    /// Parses a type's name.
    pub fn from_name(name: &str) -> Option<ProviderType> {
        ProviderType::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name.trim()))
    }
}

/// Grants a role to the members of a provider's group. Stored as JSON: fields may be added, but never changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mapping {
    /// The group at the provider; `*` = every user.
    pub external_group: String,
    /// The role's name.
    pub role: String,
    /// The agent group in which the role applies; `None` = all groups.
    pub group: Option<GroupId>,
}

impl Mapping {
    /// Returns the grant that the mapping gives.
    pub fn grant(&self) -> RoleGrant {
        RoleGrant { group: self.group, role: self.role.clone(), is_from_provider: true }
    }
}

/// The configuration of an identity provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provider {
    /// ID; 0 = not stored yet.
    pub id: u32,
    /// The unique name, in lower case. It never changes.
    pub name: String,
    /// The name on the sign-in page.
    pub label: String,
    /// The protocol. It never changes.
    pub provider_type: ProviderType,
    /// Whether users can sign in through it.
    pub is_enabled: bool,
    /// Whether a second factor that the provider has checked replaces the console's own.
    pub trusts_second_factor: bool,
    /// The settings of its type that differ from their defaults.
    pub settings: BTreeMap<String, String>,
    /// The type's password or shared secret; may be empty.
    pub secret: Secret,
    /// The mappings.
    pub mappings: Vec<Mapping>,
}

impl Provider {
    /// Creates an enabled provider without settings.
    pub fn new(name: &str, provider_type: ProviderType) -> Provider {
        Provider {
            id: 0,
            name: name.trim().to_lowercase(),
            label: name.trim().to_owned(),
            provider_type,
            is_enabled: true,
            trusts_second_factor: false,
            settings: BTreeMap::new(),
            secret: Secret::default(),
            mappings: Vec::new(),
        }
    }
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tidentity_provider", &[(Worker, "S"), (Console, "SIUD")])],
    statements: by_role! {
        Worker | Console: summary::STATEMENTS;
        Console: commands::STATEMENTS, health::STATEMENTS, read::STATEMENTS, revoke::STATEMENTS,
            users::STATEMENTS;
    },
    ..Entity::EMPTY
};
