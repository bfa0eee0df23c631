//! Links in the console's menu.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A link that all users see in the console's menu.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MenuLink {
    /// The link's label.
    pub name: String,
    /// The URL that the link opens.
    pub url: String,
}

/// A request to add a menu link or change its URL.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetMenuLinkRequest {
    /// An `https://` or `http://` URL without a user name or password.
    pub url: String,
}
