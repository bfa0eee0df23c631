//! Logic for the activities that a restore pauses that the API and the pages share.

use elpis_store::RestoredNotifications;
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ResumeRequest {
    pub(crate) notifications: RestoredNotifications,
}
