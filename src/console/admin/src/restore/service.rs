//! The command that resumes the activities paused by a restore.

use elpis_api::restore::{RestoredNotifications, ResumeRequest};
use elpis_console_core::app::App;
use elpis_store::ResumeAfterRestore;

pub(super) fn resume_command(app: &App, request: &ResumeRequest) -> ResumeAfterRestore {
    let notifications = match request.notifications {
        RestoredNotifications::Keep => elpis_store::RestoredNotifications::Keep,
        RestoredNotifications::Resend => elpis_store::RestoredNotifications::Resend,
        RestoredNotifications::Dismiss => elpis_store::RestoredNotifications::Dismiss,
    };
    ResumeAfterRestore { notifications, cluster: app.link.welcome().cluster.clone() }
}
