//! Console users, their passwords and their sessions.

use crate::SecretString;
use crate::access::Grant;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A console user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct User {
    /// User name.
    pub name: String,
    /// Display name.
    pub full_name: String,
    /// `admin` if the user is an administrator of all groups, and `reader` for everybody else. It never has another
    /// value, so `reader` does not mean read-only: it includes operators, administrators of a group, and users without
    /// any role. To review access, use `grants`.
    pub role: String,
    /// The user's roles, each with the group in which it applies.
    pub grants: Vec<Grant>,
    /// The identity provider through which the user signs in; empty = a local user.
    pub provider: String,
    /// The types of the user's second factors: `totp`, `passkey`, both or neither. A factor that an identity provider
    /// verifies is not listed.
    pub second_factors: Vec<String>,
    /// Time of the last sign-in, in Unix seconds; 0 = never.
    pub last_sign_in: i64,
    /// The time zone in which the console shows times; empty = the browser's zone. Viewers see only their own.
    pub timezone: String,
    /// The code of the console's language; empty = the browser's language. Viewers see only their own.
    #[serde(default)]
    pub language: String,
}

/// A request to add a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddUserRequest {
    /// User name.
    pub name: String,
    /// viewer (or reader; the default), operator, administrator (or admin), a custom role, or none for no access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The group in which the role applies, with its subgroups. If omitted, all groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Display name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub full_name: String,
    /// Initial password. If omitted, one is generated and must be changed at the first sign-in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretString>,
}

/// A user that was added.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedUser {
    /// User name.
    pub user: String,
    /// `admin` if the user is an administrator of all groups, and `reader` for everybody else, whatever they may
    /// change. This is not a role name: `grants` in `GET /api/v1/users/NAME` has the user's roles.
    pub role: String,
    /// The password, if it was generated. It is shown only this once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretString>,
    /// A warning that some of the role's permissions have no effect in a group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
}

/// A request to change a user's role, time zone or both.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetUserRequest {
    /// The role that replaces all of the user's manual grants: a preset, a custom role, or none for no access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The group in which the role applies, with its subgroups. If omitted, all groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// IANA name, such as Europe/Madrid; empty = the browser's zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// The console's language, such as es; empty = the browser's language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
}

/// The result of changing a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserRole {
    /// User name.
    pub user: String,
    /// `admin` if the user is an administrator of all groups, and `reader` for everybody else, whatever they may
    /// change. This is not a role name: `grants` in `GET /api/v1/users/NAME` has the user's roles.
    pub role: String,
    /// A warning that some of the role's permissions have no effect in a group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
}

/// A request to change your own password.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangePasswordRequest {
    /// Current password.
    pub current: SecretString,
    /// New password.
    pub new: SecretString,
}

/// The time zone in which the console shows times to you.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountTimeZone {
    /// IANA name, such as Europe/Madrid; empty = the browser's zone.
    pub timezone: String,
}

/// Your language in the console.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountLanguage {
    /// A language's code, such as es; empty = the browser's language.
    pub language: String,
}

/// The result of changing your own password.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangedPassword {
    /// User name.
    #[serde(rename = "changed")]
    pub user: String,
}

/// A request to reset a lost password.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ResetPasswordRequest {
    /// New password. If omitted, one is generated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretString>,
}

/// The result of resetting a password.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ResetPassword {
    /// User name.
    pub user: String,
    /// The password, if it was generated. It is shown only this once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretString>,
}

/// The caller's session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Session {
    /// User name.
    pub user: String,
    /// `admin` if the user is an administrator of all groups, and `reader` for everybody else, whatever they may
    /// change. This is not a role name: `grants` in `GET /api/v1/account/access` has the user's roles.
    pub role: String,
    /// The token for the X-CSRF-Token header.
    pub csrf: SecretString,
    /// Whether the password was generated and must be changed first.
    pub must_change_password: bool,
}
