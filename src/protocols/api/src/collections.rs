//! Files that the cluster distributes to agents.

use elpis_monitor::format::count_of;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A file of a collection. A pending file can exist beside the active one of the same name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CollectionFile {
    /// The collection's name.
    pub collection: String,
    /// The file's name.
    pub name: String,
    /// `active`, or `pending` while it awaits approval.
    pub state: String,
    /// SHA-256 of the content, in hex.
    pub sha256: String,
    /// Size in bytes.
    pub size: u32,
    /// The user who uploaded it.
    pub uploader: String,
    /// The user who approved it; empty = none.
    pub approver: String,
    /// When it was uploaded, in Unix seconds.
    pub uploaded_at: i64,
    /// The number of agents whose configuration names the collection.
    pub agents: u64,
}

/// A file to add to a collection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UploadFileRequest {
    /// The content, in Base64
    pub content: String,
}

/// Selects the active or the pending file of a name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CollectionFileQuery {
    /// Select the file that awaits approval
    pub pending: bool,
}

/// The content of a file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CollectionContent {
    /// SHA-256 of the content, in hex.
    pub sha256: String,
    /// The content, in Base64; null for users who may not manage collections.
    pub content: Option<String>,
}

/// The agents whose configuration names a file's collection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FileUsage {
    /// Their number.
    pub agents: u64,
    /// The names of the first 10, sorted.
    pub agent_names: Vec<String>,
}

impl FileUsage {
    /// Describes the agents, such as `12 agents (db-1, db-2 and 10 more)`.
    pub fn describe(&self) -> String {
        let (count, names) = (count_of(self.agents, "agent"), self.agent_names.join(", "));
        match self.agents.saturating_sub(self.agent_names.len() as u64) {
            _ if self.agents == 0 => "no agent".to_owned(),
            0 => format!("{count} ({names})"),
            more => format!("{count} ({names} and {more} more)"),
        }
    }
}

/// The result of deleting an active file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeletedCollectionFile {
    /// The file, as `COLLECTION/NAME`.
    pub deleted: String,
    /// The agents that remove the file. Their modules that need it will fail.
    pub used_by: FileUsage,
}

/// Whether uploads need a second user's approval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CollectionApproval {
    /// Whether they do.
    pub required: bool,
    /// The user who has asked to switch approval off, which another user must confirm; empty = nobody.
    pub disable_requested_by: String,
}

/// A request to switch approval on or off.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetApprovalRequest {
    /// Whether uploads need a second user's approval. Switching it off takes requests from two users
    pub required: bool,
}
