//! The emergency login on a machine's screen.

use crate::SecretString;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The emergency login code of this machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EmergencyLogin {
    /// Node name.
    pub node: String,
    /// When the code was created, in Unix seconds; null if there is none.
    #[serde(rename = "made")]
    pub created_at: Option<i64>,
    /// The code. It appears only in the response that creates it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<SecretString>,
}
