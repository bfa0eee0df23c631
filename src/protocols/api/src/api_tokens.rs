//! API tokens, which clients send as `Authorization: Bearer TOKEN`. Times are Unix seconds.

use crate::SecretString;
use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to create an API token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewApiToken {
    /// A name of letters, digits, dots, hyphens and underscores, unique among the user's tokens.
    pub name: String,
    /// The user whose access the token has. Defaults to the signed-in user.
    #[serde(default)]
    pub user: String,
    /// Limits the token to the permissions that this role has now; empty = no limit.
    #[serde(default)]
    pub role: String,
    /// Limits the token to these groups and their subgroups; empty = no limit.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Time until it expires, in seconds or as a duration such as 30d, or `never`. Defaults to 90 days.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    #[schemars(extend("x-duration" = true))]
    pub expires: TimeInput,
}

/// A new API token with its secret, which the API never returns again.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CreatedApiToken {
    /// The secret.
    pub token: SecretString,
    /// The token's name.
    pub name: String,
    /// The user whose access it has.
    pub user: String,
    /// When it expires; null = never.
    pub expires_at: Option<i64>,
    /// A warning that the token lacks some permissions of the role to which it is limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
}

/// An API token, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ApiToken {
    /// The token's name.
    pub name: String,
    /// The user whose access it has.
    pub user: String,
    /// The role to which it was limited; empty = no limit. The token never has more access than its user.
    pub role: String,
    /// The groups to which it is limited, except those that were deleted or that the caller cannot view; null = no
    /// limit.
    pub groups: Option<Vec<String>>,
    /// `active` or `expired`.
    pub state: String,
    /// Who created it.
    pub created_by: String,
    /// When it was created.
    pub created_at: i64,
    /// When it expires; null = never.
    pub expires_at: Option<i64>,
    /// When it was last used, to the minute; null = never.
    pub last_used_at: Option<i64>,
    /// The client's IP address at that time.
    pub last_address: String,
}

impl ApiToken {
    /// Describes the role and the groups to which the token is limited.
    pub fn describe_limits(&self) -> String {
        let groups = self.groups.as_ref().map(|groups| match groups.is_empty() {
            true => "unavailable groups".to_owned(),
            false => groups.join(", "),
        });
        match (self.role.as_str(), groups) {
            ("", None) => "none".to_owned(),
            ("", Some(groups)) => format!("only in {groups}"),
            (role, None) => format!("at most {role}"),
            (role, Some(groups)) => format!("at most {role} in {groups}"),
        }
    }
}

/// The API tokens to list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TokenListQuery {
    /// Only the tokens of this user.
    pub user: Option<String>,
    /// Maximum number of rows; the X-Total-Count header has the total.
    pub limit: Option<u32>,
    /// Number of rows to skip.
    pub offset: Option<u32>,
}

/// The owner of an API token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TokenOwnerQuery {
    /// The token's user; required if several users have a token of this name.
    pub user: Option<String>,
}
