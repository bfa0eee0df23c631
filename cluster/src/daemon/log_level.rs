//! Temporary overrides of the log level of this node's processes.
//!
//! Overrides are held in memory only, so restarting the daemon resets the log level of the daemon and its
//! services.

use super::Daemon;
use super::messages::{LOG, LogLevel, LogLevels, LogRequest};
use super::sock::HttpError;
use crate::bootstrap;
use crate::types::boot_ms;
use elpis_node_api::Role;
use elpis_node_api::log::{self, LogOverride, MAX_DURATION_S};
use hyper::StatusCode;
use std::collections::BTreeMap;

/// Name that selects the node daemon where a role name is expected.
const DAEMON_NAME: &str = "node";
/// Directive that removes an override.
const RESET_DIRECTIVE: &str = "default";
/// Default duration of an override in seconds, so that a forgotten debug level does not fill the disk.
const DEFAULT_DURATION_S: u64 = 15 * 60;

/// Active overrides by process. The key `None` is the node daemon.
#[derive(Debug, Default)]
pub(super) struct LogOverrides {
    overrides: BTreeMap<Option<Role>, LogOverride>,
}

impl LogOverrides {
    /// Returns the unexpired override for a process, if any.
    pub(super) fn get(&self, role: Option<Role>) -> Option<LogOverride> {
        self.overrides.get(&role).filter(|log_override| log_override.ms_left() > 0).cloned()
    }

    fn set(&mut self, roles: &[Option<Role>], log_override: Option<&LogOverride>) {
        for role in roles {
            match log_override {
                Some(log_override) => self.overrides.insert(*role, log_override.clone()),
                None => self.overrides.remove(role),
            };
        }
    }

    fn levels(&self, roles: &[Option<Role>]) -> Vec<LogLevel> {
        let level = |role: &Option<Role>| {
            let log_override = self.get(*role);
            LogLevel {
                role: name(*role).to_owned(),
                ms_left: log_override.as_ref().map_or(0, LogOverride::ms_left),
                directives: log_override
                    .map_or_else(|| RESET_DIRECTIVE.to_owned(), |log_override| log_override.directives),
            }
        };
        roles.iter().map(level).collect()
    }
}

fn name(role: Option<Role>) -> &'static str {
    role.map_or(DAEMON_NAME, Role::as_str)
}

/// Returns the processes that `role` selects, or all processes if it is `None`.
fn select_processes(daemon: &Daemon, role: Option<&str>) -> Result<Vec<Option<Role>>, String> {
    let all = || std::iter::once(None).chain(daemon.config.roles.iter().copied().map(Some));
    let Some(requested) = role else { return Ok(all().collect()) };
    match all().find(|role| name(*role) == requested) {
        Some(role) => Ok(vec![role]),
        None => {
            let requested: String = requested.chars().take(64).collect();
            let known: Vec<&str> = all().map(name).collect();
            Err(format!("{requested} does not run on this node; choose one of {}", known.join(", ")))
        }
    }
}

/// Applies a request to this node and returns the log levels. A request without directives changes nothing.
///
/// # Errors
/// If the role, the directives or the duration is invalid.
pub(super) fn apply_local(daemon: &Daemon, request: &LogRequest) -> Result<LogLevels, String> {
    let roles = select_processes(daemon, request.role.as_deref())?;
    if let Some(directives) = &request.directives {
        let log_override = parse_override(directives, request.for_s)?;
        daemon.log_overrides.lock().set(&roles, log_override.as_ref());
        let mine = daemon.log_overrides.lock().get(None);
        log::set_override(mine);
        for role in &roles {
            let text = match &log_override {
                Some(log_override) => {
                    format!("{} for {} s", log_override.directives, log_override.ms_left().div_ceil(1000))
                }
                None => "reset to the startup level".to_owned(),
            };
            daemon.record_event(*role, LOG, &text);
        }
    }
    let node = daemon.config.raft.name.clone();
    Ok(LogLevels { node, levels: daemon.log_overrides.lock().levels(&roles) })
}

/// Validates the directives and duration and builds an override. Returns `None` for a reset to the startup
/// log level.
fn parse_override(directives: &str, for_s: Option<u64>) -> Result<Option<LogOverride>, String> {
    let for_s = for_s.unwrap_or(DEFAULT_DURATION_S);
    if !(1..=MAX_DURATION_S).contains(&for_s) {
        return Err(format!(
            "the duration of a log level must be between 1 s and {} h, but {for_s} s was given",
            MAX_DURATION_S / 3600
        ));
    }
    if directives == RESET_DIRECTIVE {
        return Ok(None);
    }
    log::validate(directives)?;
    let until_boot_ms = boot_ms().saturating_add_unsigned(for_s.saturating_mul(1000));
    Ok(Some(LogOverride { directives: directives.to_owned(), until_boot_ms }))
}

/// Applies a request locally, or forwards it to the node that it names.
pub(super) async fn handle_request(daemon: &Daemon, mut request: LogRequest) -> Result<LogLevels, HttpError> {
    let requested = request.node.take().filter(|node| *node != daemon.config.raft.name);
    let Some(requested) = requested else {
        return apply_local(daemon, &request).map_err(HttpError::bad_request);
    };
    if let Some(directives) = &request.directives {
        parse_override(directives, request.for_s).map_err(HttpError::bad_request)?;
    }
    let member = daemon.member().ok_or_else(HttpError::no_cluster)?;
    let Some(node) = bootstrap::find_member(&member.state(), &requested) else {
        let name: String = requested.chars().take(64).collect();
        let why = format!("node {name} does not exist; list the nodes with `elpis cluster status`");
        return Err(HttpError(StatusCode::NOT_FOUND, why));
    };
    if node == member.id() {
        return apply_local(daemon, &request).map_err(HttpError::bad_request);
    }
    let body = serde_json::to_vec(&request).map_err(|error| HttpError::bad_request(error.to_string()))?;
    let response = member.node.call(node, LOG, body).await?;
    serde_json::from_slice(&response).map_err(|error| {
        HttpError(StatusCode::BAD_GATEWAY, format!("cannot parse the response from {requested}: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_expire_and_can_be_reset() {
        let mut logs = LogOverrides::default();
        let log_override = parse_override("debug", Some(60)).unwrap().unwrap();
        assert!((59_000..=60_000).contains(&log_override.ms_left()));
        let (daemon, console) = (None, Some(Role::Console));
        logs.set(&[daemon, console], Some(&log_override));
        logs.set(&[daemon], None);
        assert_eq!((logs.get(daemon), logs.get(console)), (None, Some(log_override)));
        logs.set(&[console], Some(&LogOverride { directives: "trace".into(), until_boot_ms: boot_ms() }));
        assert_eq!(logs.get(console), None);
        let level =
            |role: &str| LogLevel { role: role.into(), directives: RESET_DIRECTIVE.into(), ms_left: 0 };
        assert_eq!(logs.levels(&[daemon, console]), [level("node"), level("console")]);
    }

    #[test]
    fn rejects_invalid_directives_and_durations() {
        assert_eq!(parse_override(RESET_DIRECTIVE, None), Ok(None));
        assert!(
            parse_override("debug", Some(0)).is_err() && parse_override("debug", Some(u64::MAX)).is_err()
        );
        assert!(parse_override("noisy", None).unwrap_err().contains("not a valid log directive"));
        let default = parse_override("debug", None).unwrap().unwrap();
        assert!(default.ms_left() > 14 * 60 * 1000);
    }
}
