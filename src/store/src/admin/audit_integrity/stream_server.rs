//! Finds the syslog server that the audit log says a user has chosen.

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{AuditChange, Store, StoreError, boxed};

/// The object name with which changes of the stream's settings are recorded.
const OBJECT_NAME: &str = "of the audit stream";

statements! {
    LAST_SERVER_CHANGE = "SELECT detail FROM taudit WHERE detail LIKE ? ORDER BY id_audit DESC LIMIT 1";
}

impl Store {
    /// Returns the stream's server according to the last record that changed it; `None` if there is no such record.
    #[boxed]
    pub async fn audited_stream_server(&self) -> Result<Option<String>, StoreError> {
        let pattern = format!(r#"%"name":"{OBJECT_NAME}"%["server",%"#);
        let detail: Option<String> = read!(self, "searching the audit log for changes of its stream", |c| {
            Ok(sqlx::query_scalar(LAST_SERVER_CHANGE).bind(&pattern).fetch_optional(&mut *c).await?)
        })?;
        // A record that cannot be parsed explains no change.
        let objects: Vec<AuditChange> =
            detail.and_then(|detail| serde_json::from_str(&detail).ok()).unwrap_or_default();
        Ok(objects
            .into_iter()
            .filter(|object| object.kind == "settings" && object.name == OBJECT_NAME)
            .flat_map(|object| object.changes)
            .rfind(|(setting, ..)| setting == "server")
            .map(|(_, _, server)| server))
    }
}
