//! Reads the tokens that control the agent process.

use std::time::Duration;

use crate::Runtime;
use crate::globals::Globals;
use crate::values::{self, DAY_SECONDS};

/// The Pandora FMS agent's default, which files with modules may rely on.
const INTERVAL_WITH_MODULES: Duration = Duration::from_secs(300);

pub(crate) fn read(globals: &mut Globals<'_, '_>, has_modules: bool, collections: Vec<String>) -> Runtime {
    let defaults = Runtime::default();
    let period = |text: &str| values::seconds(text, 1..=30 * DAY_SECONDS);
    let default_interval = if has_modules { INTERVAL_WITH_MODULES } else { defaults.interval };
    let interval = globals.get("interval", period).unwrap_or(default_interval);
    let intensive_interval = globals.get("intensive_interval", period).unwrap_or(interval);
    if let Some(line) = globals.line("intensive_interval").filter(|_| intensive_interval > interval) {
        let message =
            "`intensive_interval` is longer than `interval`, which is used instead; lower or remove it";
        globals.diagnostics.warning(&line, message);
    }
    Runtime {
        interval,
        intensive_interval: intensive_interval.min(interval),
        delayed_startup: globals
            .get("delayed_startup", |text| values::seconds(text, 0..=DAY_SECONDS))
            .unwrap_or(defaults.delayed_startup),
        cron_mode: globals.get("cron_mode", values::flag).unwrap_or(defaults.cron_mode),
        standby: globals.get("standby", values::flag).unwrap_or(defaults.standby),
        debug: globals.get("debug", values::flag).unwrap_or(defaults.debug),
        nice: globals.get("pandora_nice", |text| values::integer(text, -20..=19)),
        user: globals.text("pandora_user"),
        log_file: globals.text("logfile"),
        log_max_bytes: globals
            .get("logsize", |text| values::integer(text, 0..=1 << 40))
            .unwrap_or(defaults.log_max_bytes),
        log_rotations: globals
            .get("logrotate", |text| values::integer(text, 0..=100))
            .unwrap_or(defaults.log_rotations),
        default_modules: globals.get("default_modules", values::flag).unwrap_or(!has_modules),
        ignored_mounts: globals.get("ignore_mounts", values::names).unwrap_or_default(),
        ignored_interfaces: globals.get("ignore_interfaces", values::names).unwrap_or_default(),
        ignored_services: globals.get("ignore_services", values::names).unwrap_or_default(),
        collections,
        downloaded_collections: None,
        remote_config: globals
            .line("remote_config")
            .map(|line| globals.get(line.token, values::flag).unwrap_or(false)),
        update_key: globals.text("update_key"),
        threads: globals.get("agent_threads", |text| values::integer(text, 1..=256)),
    }
}
