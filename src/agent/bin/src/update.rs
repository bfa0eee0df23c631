//! The agent's part in its own updates.

use crate::config_file::ConfigFile;
use crate::control::Control;
use crate::{files, log, takeover};
use anyhow::Result;
use elpis_agent_system::paths::from_config;
use elpis_self_update::{Level, TRIAL_PASSED, Updater};
use std::path::Path;
use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::Duration;

/// Bounds of the time that an update has for its first report. Within them it has one interval, so that no report is late.
const MIN_TRIAL_TIME: Duration = Duration::from_secs(30);
const MAX_TRIAL_TIME: Duration = Duration::from_secs(600);
/// The time in which the cluster must store that report.
const STORING_TIME: Duration = Duration::from_secs(60);

/// The updater with which this process has started.
static LAUNCHED_BY: OnceLock<Updater> = OnceLock::new();

/// Returns the updater, if the configuration allows updates.
pub(crate) fn updater(file: &ConfigFile, state_dir: &Path) -> Option<Updater> {
    let key = file.home.join(from_config(file.config.runtime.update_key.as_ref()?));
    let log = |level, text: &str| match level {
        Level::Info => log::info(format!("update: {text}")),
        Level::Error => log::error(format!("update: {text}")),
    };
    let trial_time = file.config.runtime.interval.clamp(MIN_TRIAL_TIME, MAX_TRIAL_TIME);
    // The directory's owner could exchange a program between its verification and its start.
    (cfg!(unix) && files::is_owned_by_this_user(state_dir))
        .then(|| Updater::new("elpis-agent", state_dir, key, trial_time, log))
}

/// Hands over to the newest update that works, if there is one.
pub(crate) fn launch(file: &ConfigFile, state_dir: &Path) {
    match updater(file, state_dir) {
        Some(updater) => {
            #[cfg(unix)]
            crate::process::allow_stop_during_trial();
            LAUNCHED_BY.get_or_init(|| updater).launch();
        }
        None if file.config.runtime.update_key.is_some() => log::warn(format!(
            "update_key has no effect; it needs Linux, and {} must belong to the agent's user",
            state_dir.display()
        )),
        None => {}
    }
}

/// Records that this process ends without a crash.
pub(crate) fn record_exit() {
    LAUNCHED_BY.get().inspect(|updater| updater.record_exit());
}

/// Runs a cycle as an update on trial, and waits until the cluster has stored its report. The installed program limits the time.
pub(crate) fn pass_trial<Agent>(
    control: &Control,
    run_cycle: impl FnOnce() -> Result<Agent>,
) -> Result<ExitCode> {
    let before = takeover::settled_status(|| control.report_status())?;
    let agent = run_cycle()?;
    // The cluster ignores the reports of a disabled agent.
    let stored = match before.is_disabled {
        true => Ok(()),
        false => takeover::wait_for_report(|| control.report_status(), before.time, STORING_TIME),
    };
    drop(agent);
    elpis_agent_system::command::shut_down();
    stored.map(|()| ExitCode::from(TRIAL_PASSED))
}
