//! The command that resumes the activities paused by a restore.

use elpis_api::restore::{RestoredNotifications, ResumeRequest};
use elpis_store::ResumeAfterRestore;

pub(super) fn resume_command(request: &ResumeRequest) -> ResumeAfterRestore {
    ResumeAfterRestore(match request.notifications {
        RestoredNotifications::Keep => elpis_store::RestoredNotifications::Keep,
        RestoredNotifications::Resend => elpis_store::RestoredNotifications::Resend,
        RestoredNotifications::Dismiss => elpis_store::RestoredNotifications::Dismiss,
    })
}
