//! Tells other programs, such as an appliance's screen, whether the poller is connected.

use elpis_node_api::atomic_file::write_atomic;
use std::path::PathBuf;

/// The file for the status, if one is configured.
#[derive(Clone, Debug)]
pub(crate) struct StatusFile(pub(crate) Option<PathBuf>);

impl StatusFile {
    /// Writes the address of the node, or the reason why there is no connection.
    pub(crate) fn write(&self, status: Result<&str, &str>) {
        let Some(path) = &self.0 else { return };
        let json = serde_json::to_vec(&status).map_err(std::io::Error::from);
        if let Err(error) = json.and_then(|json| write_atomic(path, &json, 0o644)) {
            tracing::warn!(%error, path = %path.display(), "cannot write the status");
        }
    }
}
