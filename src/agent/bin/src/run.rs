//! `elpis-agent run`: the main loop.

use crate::config_file::ConfigFile;
use crate::control::Control;
use crate::delivery::{self, Route, Sender};
use crate::enrollment::{self, Enrolled};
use crate::log::{self, LogFile};
use crate::remote::{RemoteStore, trial};
use crate::{Paths, files, identity, process, takeover, update};
use anyhow::{Context as _, Result};
use elpis_agent_collector::{Collector, Context, Cycle, Mode, ModuleFailure};
use elpis_agent_config::{Severity, Source};
use elpis_agent_system::paths::from_config;
use std::collections::HashMap;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Bounds of the time for which a run's log line waits for the result of the delivery.
pub(crate) const MIN_DELIVERY_WAIT: Duration = Duration::from_millis(250);
const MAX_DELIVERY_WAIT: Duration = Duration::from_secs(10);
/// The time that a single run may take to deliver its report and the backlog.
const ONCE_DELIVERY_WAIT: Duration = Duration::from_secs(600);
/// Interval at which an unchanged module failure is logged again.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(3600);

const MAX_QUEUED_EVENTS: usize = 8;

/// A reason to restart the modules and senders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// Read the configuration file again.
    Reload,
    /// The remote configuration, the cluster's nodes or the certificate has changed.
    Refresh,
}

/// What stays the same across reloads.
struct Setup<'a> {
    paths: &'a Paths,
    print: bool,
    /// Whether a Pandora FMS agent runs until this one has had a report stored.
    is_taking_over: bool,
    enrolled: Option<Arc<Enrolled>>,
    remote: Option<Arc<RemoteStore>>,
    /// `None` if the agent is not enrolled, or must leave the state directory unchanged.
    control: Option<Control>,
}

impl Setup<'_> {
    fn new(paths: &Paths, print: bool, is_taking_over: bool) -> Result<Setup<'_>> {
        let enrolled = match Enrolled::load(&paths.state_dir) {
            Err(error) if print => {
                log::warn(format!("{error:#}; using only the configuration file"));
                None
            }
            loaded => loaded?.map(Arc::new),
        };
        let mut setup =
            Setup { paths, print, is_taking_over, enrolled: enrolled.clone(), remote: None, control: None };
        let Some(enrolled) = enrolled else { return Ok(setup) };
        // Otherwise the service's user could have root run its commands, by editing the saved configuration.
        if !files::is_owned_by_this_user(&paths.state_dir) {
            log::warn(format!(
                "the remote configuration is not used, because {} belongs to another user; run this as that user",
                paths.state_dir.display()
            ));
            return Ok(setup);
        }
        let remote = Arc::new(RemoteStore::load(&paths.state_dir, &enrolled)?);
        if !print {
            remote.recover_from_crash();
            setup.control = Some(Control::new(enrolled, remote.clone()));
        }
        setup.remote = Some(remote);
        Ok(setup)
    }

    /// Replaces the running agent. If the new configuration cannot be prepared, the old one stays.
    fn restart(&self, mut agent: Agent, event: Event) -> Result<(Agent, bool)> {
        let file = match event {
            Event::Reload => ConfigFile::load(self.paths.config.as_deref()),
            Event::Refresh => Ok(agent.file.with_remote(None)),
        };
        let prepared = match file.and_then(|file| Prepared::new(file, self)) {
            Ok(prepared) => prepared,
            Err(error) => {
                let message =
                    format!("reload failed, and the previous configuration stays in effect: {error:#}");
                log::error(&message);
                agent.reload_error = Some(message);
                if let (Some(remote), Event::Refresh) = (&self.remote, event) {
                    remote.end_trial(Err(format!("the agent cannot reload: {error:#}")));
                }
                return Ok((agent, false));
            }
        };
        if agent.file.config.runtime.default_modules && !prepared.file.config.runtime.default_modules {
            log::warn(
                "the default modules no longer run; to keep them beside your own, set default_modules 1",
            );
        }
        // The old senders must have released the buffers before the new ones open them.
        drop(agent);
        delivery::log_reports_lost_from_memory();
        elpis_agent_system::command::kill_all();
        if !self.print {
            configure_log(&prepared.file);
        }
        Ok((Agent::start(prepared, self)?, true))
    }

    /// Restarts for an update that is ready, once a report has reached the cluster. Then none is in memory, and the next
    /// one is furthest away.
    fn restart_for_update(&self, agent: Agent) -> Result<Agent> {
        let Some(control) = self.control.as_ref().filter(|control| control.is_update_ready()) else {
            return Ok(agent);
        };
        let wait = agent.file.config.runtime.intensive_interval / 2;
        if !agent.has_reported || !agent.senders.first().is_some_and(|sender| sender.wait(wait).is_delivered)
        {
            return Ok(agent);
        }
        let Some(updater) = control.take_update() else { return Ok(agent) };
        // No version could start with a file that has become invalid, or unreadable for this user.
        let file = ConfigFile::load(self.paths.config.as_deref());
        if let Err(error) = file.and_then(|file| delivery::routes(&file, self.enrolled.as_deref())) {
            updater.abandon(&format!("the agent could not start again: {error:#}"));
            return Ok(agent);
        }
        drop(agent);
        delivery::log_reports_lost_from_memory();
        elpis_agent_system::command::kill_all();
        Err(updater.restart()).context("cannot restart for an update")
    }

    /// Runs a cycle, and returns whether its report was delivered. If a remote configuration fails its trial, the
    /// cycle is repeated with the previous one.
    fn run_cycle(&self, mut agent: Agent, mode: Mode) -> Result<(Agent, bool)> {
        let mut is_delivered = agent.run_cycle(mode, self)?;
        if std::mem::take(&mut agent.needs_rollback) {
            agent = self.restart(agent, Event::Refresh)?.0;
            is_delivered = agent.run_cycle(mode, self)?;
        }
        Ok((agent, is_delivered))
    }
}

/// A configuration whose names and certificates have been loaded, so that starting it cannot fail because of them.
struct Prepared {
    file: ConfigFile,
    name: String,
    /// Empty if reports are printed.
    routes: Vec<Route>,
    /// Whether `file` includes a remote configuration that has not run yet.
    is_trial: bool,
}

impl Prepared {
    fn new(file: ConfigFile, setup: &Setup<'_>) -> Result<Prepared> {
        let (enrolled, print) = (setup.enrolled.as_deref(), setup.print);
        let (mut file, is_trial) = match &setup.remote {
            None => (file, false),
            Some(remote) if print => (remote.apply_running(&file), false),
            Some(remote) => remote.apply_newest(&file),
        };
        enrollment::warnings(&file, enrolled).into_iter().for_each(log::warn);
        for diagnostic in &file.config.diagnostics {
            let write = if diagnostic.severity == Severity::Error { log::error } else { log::warn };
            write(format!("{}: {diagnostic}", file.label()));
        }
        let routes = if print { Vec::new() } else { delivery::routes(&file, enrolled)? };
        let identity = &mut file.config.identity;
        let name = match enrolled {
            Some(enrolled) => enrolled.name(),
            None => identity::name(identity, &setup.paths.state_dir, !print)?,
        };
        // The alias defaults to a name that was chosen at enrollment, but not to a generated one.
        if enrolled.is_some() && identity.name_command.is_none() {
            identity.name = Some(name.clone());
        }
        Ok(Prepared { file, name, routes, is_trial })
    }
}

/// The running agent for one configuration.
struct Agent {
    file: ConfigFile,
    collector: Collector,
    senders: Vec<Sender>,
    /// When each recent module failure was last logged.
    logged_failures: HashMap<(String, String), Instant>,
    is_trial: bool,
    /// Whether the remote configuration has failed its trial.
    needs_rollback: bool,
    /// Why the last attempt to replace this agent failed.
    reload_error: Option<String>,
    /// Whether the last cycle had a report.
    has_reported: bool,
}

impl Agent {
    fn start(Prepared { file, name, routes, is_trial }: Prepared, setup: &Setup<'_>) -> Result<Agent> {
        let (paths, print) = (setup.paths, setup.print);
        let remote = file
            .remote_version
            .map_or(String::new(), |version| format!(" and remote configuration {version}"));
        let version = elpis_self_update::version().to_owned();
        log::info(format!("elpis-agent {version} runs as {name} with {}{remote}", file.label()));
        if let Some(control) = &setup.control {
            control.configure(&file, &routes, &paths.state_dir)?;
        }
        let endpoints = routes.iter().flat_map(|route| route.nodes.iter().chain(&route.fallbacks));
        endpoints.filter_map(|endpoint| endpoint.security_warning()).for_each(log::warn);
        let start = |route| Sender::start(route, &file, &name, &paths.state_dir);
        let senders = routes.into_iter().map(start).collect::<Result<_>>()?;
        let context = Context {
            name,
            alias: identity::alias(&file.config.identity),
            version,
            home: file.home.clone(),
            state_dir: (!print).then(|| paths.state_dir.clone()),
        };
        let collector = if setup.is_taking_over {
            // The Pandora FMS agent still runs the plugins, and two runs would share their positions in log files.
            let mut config = file.config.clone();
            config.modules.retain(|module| !matches!(module.source, Source::Plugin(_)));
            Collector::new(&config, context)
        } else {
            Collector::new(&file.config, context)
        };
        Ok(Agent {
            file,
            collector,
            senders,
            logged_failures: HashMap::new(),
            is_trial,
            needs_rollback: false,
            reload_error: None,
            has_reported: false,
        })
    }

    /// Logs each failure, unless the same one was logged within [`FAILURE_LOG_INTERVAL`] and `debug` is off.
    fn log_failures(&mut self, failures: &[ModuleFailure]) {
        let is_debug = self.file.config.runtime.debug;
        self.logged_failures.retain(|_, logged| logged.elapsed() < FAILURE_LOG_INTERVAL && !is_debug);
        for ModuleFailure { module, reason } in failures {
            self.logged_failures.entry((module.clone(), reason.clone())).or_insert_with(|| {
                log::warn(format!("module {module}: {reason}"));
                Instant::now()
            });
        }
    }

    /// Runs the modules that are due, unless the agent is on standby, and concludes the trial of a new configuration.
    fn collect(&mut self, mode: Mode, setup: &Setup<'_>) -> Option<Cycle> {
        let is_trial = std::mem::take(&mut self.is_trial);
        let remote = setup.remote.as_ref().filter(|_| is_trial);
        remote.inspect(|remote| remote.begin_trial());
        let errors = setup.control.iter().flat_map(Control::errors).chain(self.reload_error.clone());
        let interrupted = setup.is_taking_over.then(|| takeover::interruption(&self.file.home)).flatten();
        self.collector.set_agent_errors(errors.chain(interrupted).collect());
        let cycle = (!self.file.config.runtime.standby).then(|| self.collector.run_cycle(mode));
        if let Some(remote) = remote {
            let failures = cycle.as_ref().map_or(&[][..], |cycle| &cycle.failures);
            let result = trial::evaluate(&self.file.config, failures);
            self.needs_rollback = result.is_err();
            remote.end_trial(result);
            setup.control.as_ref().inspect(|control| control.wake());
        }
        cycle
    }

    /// Runs the modules that are due, delivers their report and logs one line. Returns whether it was delivered.
    fn run_cycle(&mut self, mode: Mode, setup: &Setup<'_>) -> Result<bool> {
        let started = Instant::now();
        self.has_reported = false;
        let Some(cycle) = self.collect(mode, setup) else {
            log::warn("run skipped, because the configuration has standby 1");
            return Ok(true);
        };
        let duration_ms = started.elapsed().as_millis();
        self.log_failures(&cycle.failures);
        let Some(report) = cycle.report else { return Ok(true) };
        self.senders.iter().for_each(|sender| sender.submit(&report));
        self.has_reported = true;
        // Positions in log files are saved only now, so that a stop repeats lines instead of losing them.
        let unsaved = self.collector.commit();
        self.log_failures(&unsaved);
        let wait = match mode {
            Mode::Once => ONCE_DELIVERY_WAIT,
            Mode::Scheduled => {
                (self.file.config.runtime.intensive_interval / 4).clamp(MIN_DELIVERY_WAIT, MAX_DELIVERY_WAIT)
            }
        };
        let deadline = Instant::now() + wait;
        let attempts: Vec<_> = self
            .senders
            .iter()
            .map(|sender| sender.wait(deadline.saturating_duration_since(Instant::now())))
            .collect();
        let mut result =
            attempts.iter().map(|attempt| attempt.summary.as_str()).collect::<Vec<_>>().join("; secondary: ");
        if self.senders.is_empty() {
            let mut stdout = std::io::stdout();
            stdout
                .write_all(report.trim_ascii_end())
                .and_then(|()| writeln!(stdout))
                .context("cannot print the report")?;
            "printed".clone_into(&mut result);
        }
        let is_delivered = attempts.iter().all(|attempt| attempt.is_delivered);
        let write = if is_delivered { log::info } else { log::warn };
        write(format!(
            "run: {} modules, {} failed, {duration_ms} ms, {} bytes, {result}",
            cycle.module_count,
            cycle.failures.len(),
            report.len()
        ));
        Ok(is_delivered)
    }
}

fn configure_log(file: &ConfigFile) {
    let runtime = &file.config.runtime;
    let configured = runtime.log_file.as_ref().filter(|path| *path != "syslog");
    let path = configured.map(|path| file.home.join(from_config(path))).or_else(process::default_log_file);
    log::set_file(path.map(|path| LogFile {
        path,
        max_bytes: runtime.log_max_bytes,
        rotations: runtime.log_rotations,
        is_failing: false,
    }));
}

/// Returns when the cycle after the one due at `previous` starts. Cycles that are already past are skipped, so that the
/// agent does not catch up in a burst after it was paused.
fn next_cycle(previous: Instant, period: Duration, now: Instant) -> Instant {
    Some(previous + period).filter(|next| *next > now).unwrap_or(now + period / 2)
}

pub(crate) fn run(paths: &Paths, once: bool, print: bool) -> Result<ExitCode> {
    let file = ConfigFile::load(paths.config.as_deref())?;
    let runtime = &file.config.runtime;
    let state_dir = (!print).then_some(paths.state_dir.as_path());
    process::configure(runtime.nice, runtime.user.as_deref(), state_dir)?;
    if let Some(state_dir) = state_dir {
        // An update takes the lock itself.
        drop(process::lock_state_dir(state_dir)?);
        configure_log(&file);
        update::launch(&file, state_dir);
    }
    run_this_version(file, paths, once, print).inspect(|_| update::record_exit())
}

fn run_this_version(file: ConfigFile, paths: &Paths, once: bool, print: bool) -> Result<ExitCode> {
    let runtime = &file.config.runtime;
    let is_on_trial = elpis_self_update::is_on_trial() && !print;
    let is_single_run = (once || runtime.cron_mode) && !is_on_trial;
    // A single run that is interrupted has not delivered its report.
    let (event_sender, events) = mpsc::sync_channel(MAX_QUEUED_EVENTS);
    process::handle_signals(i32::from(is_single_run), event_sender.clone())?;
    let _lock = (!print).then(|| process::lock_state_dir(&paths.state_dir)).transpose()?;
    let is_taking_over = takeover::is_pending(&file.home);
    let starts_at_once = once || is_taking_over || elpis_self_update::is_restarted();
    let mut due = Instant::now() + if starts_at_once { Duration::ZERO } else { runtime.delayed_startup };
    let setup = Setup::new(paths, print, is_taking_over)?;
    if is_single_run {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        return run_once(file, &setup);
    }
    let mut agent = Agent::start(Prepared::new(file, &setup)?, &setup)?;
    if let Some(control) = &setup.control {
        control.spawn(event_sender)?;
        if is_on_trial {
            return update::pass_trial(control, || {
                setup.run_cycle(agent, Mode::Scheduled).map(|(agent, _)| agent)
            });
        }
    }
    // Renewed certificates and keys take effect only through a refresh, so a failed one is repeated in each cycle.
    let mut needs_refresh = false;
    loop {
        let is_new;
        if let Ok(event) = events.recv_timeout(due.saturating_duration_since(Instant::now())) {
            (agent, is_new) = setup.restart(agent, event)?;
            needs_refresh = !is_new && (needs_refresh || matches!(event, Event::Refresh));
            due = if is_new { Instant::now() } else { due };
        } else {
            if needs_refresh {
                (agent, is_new) = setup.restart(agent, Event::Refresh)?;
                needs_refresh = !is_new;
            }
            agent = setup.restart_for_update(setup.run_cycle(agent, Mode::Scheduled)?.0)?;
            due = next_cycle(due, agent.file.config.runtime.intensive_interval, Instant::now());
        }
    }
}

fn run_once(file: ConfigFile, setup: &Setup<'_>) -> Result<ExitCode> {
    if let Some(control) = &setup.control {
        let routes = delivery::routes(&file, setup.enrolled.as_deref())?;
        control.configure(&file, &routes, &setup.paths.state_dir)?;
        control.synchronize();
    }
    let agent = Agent::start(Prepared::new(file, setup)?, setup)?;
    let (agent, is_delivered) = setup.run_cycle(agent, Mode::Once)?;
    drop(agent);
    delivery::log_reports_lost_from_memory();
    setup.control.as_ref().inspect(|control| control.send_changed_status());
    Ok(if is_delivered { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cycles_neither_drift_nor_catch_up() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(next_cycle(at(0), Duration::from_secs(30), at(7)), at(30));
        assert_eq!(next_cycle(at(0), Duration::from_secs(30), at(500)), at(515));
    }
}
