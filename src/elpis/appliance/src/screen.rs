//! Event loop of the status screen: draws it, reads keys and executes requests.

mod actions;
pub(super) mod guide;
mod keyboard;

use super::{fetch_status, local_info, screen_lock, settings};
use anyhow::{Context, Result, bail};
use elpis_appliance::screen::SIZE;
use elpis_appliance::screen::lock::StoredPassword;
use elpis_appliance::screen::menu::Situation;
use elpis_appliance::screen::session::{Request, Session};
use elpis_appliance::settings::{InvalidSetting, Origin, Trial};
use elpis_appliance::view::MachineInfo;
use elpis_client::locate::ClusterClient;
use elpis_client::response::parse;
use elpis_cluster::daemon::discovery::OwnJoinCode;
use elpis_node_api::Method;
use elpis_node_api::cluster_status::Status;
use ratatui::backend::{Backend as _, ClearType, CrosstermBackend};
use ratatui::crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use ratatui::{Terminal, TerminalOptions, Viewport};
use std::time::{Duration, Instant};

/// Interval between status queries to the node.
const POLL_INTERVAL: Duration = Duration::from_millis(1_000);
/// Interval between full redraws, so that a terminal that is connected later also shows the whole screen.
const REDRAW_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run() -> Result<()> {
    enable_raw_mode().context("not a terminal")?;
    let result = event_loop().await;
    let restored = disable_raw_mode();
    result?;
    restored.context("cannot restore the terminal")
}

async fn event_loop() -> Result<()> {
    let node = ClusterClient::for_system_node();
    let backend = CrosstermBackend::new(std::io::stdout());
    let mut terminal = Terminal::with_options(backend, TerminalOptions { viewport: Viewport::Fixed(SIZE) })?;
    let (mut session, started) = (Session::default(), Instant::now());
    let (mut snapshot, mut last_redraw) = (Snapshot::take(&node).await, None::<Instant>);
    loop {
        if snapshot.taken.elapsed() >= POLL_INTERVAL {
            snapshot = Snapshot::take(&node).await;
        }
        if last_redraw.is_none_or(|last| last.elapsed() > REDRAW_INTERVAL) {
            // `Terminal::clear` asks for the cursor's position, which fails on a serial port without a terminal.
            terminal.set_cursor_position(SIZE.as_position())?;
            terminal.backend_mut().clear_region(ClearType::AfterCursor)?;
            terminal.swap_buffers();
            terminal.hide_cursor()?;
            last_redraw = Some(Instant::now());
        }
        session.observe(snapshot.situation, screen_lock::stored(), started.elapsed());
        terminal.draw(|frame| session.draw(frame, &snapshot.info, snapshot.status.as_ref()))?;
        // This blocks only the current thread, which runs nothing else.
        for key in keyboard::read(POLL_INTERVAL)? {
            // The screen may have been locked while this key was waiting.
            session.observe(snapshot.situation, screen_lock::stored(), started.elapsed());
            let Some(request) = session.press(key, started.elapsed()) else { continue };
            if let Err(error) = execute(&node, &mut session, request).await {
                let field = error.downcast_ref::<InvalidSetting>().map(|invalid| invalid.key.as_str());
                session.fail(field, format!("{error:#}"));
            }
            // Force a full redraw: systemd writes over the screen when a unit fails.
            last_redraw = None;
        }
    }
}

struct Snapshot {
    info: MachineInfo,
    status: Option<Status>,
    situation: Situation,
    taken: Instant,
}

impl Snapshot {
    async fn take(node: &ClusterClient) -> Snapshot {
        let info = MachineInfo { code: own_join_code(node).await, ..local_info() };
        let status = fetch_status(node).await;
        let situation = Situation {
            stage: guide::stage(&info, status.as_ref()),
            is_poller: info.poller.is_some(),
            is_disk_locked: info.locked.is_some(),
            has_recovery_key: info.recovery_unseen,
            has_network_trial: matches!(settings::state(), Some(Trial::Pending { .. })),
        };
        Snapshot { info, status, situation, taken: Instant::now() }
    }
}

/// Returns this machine's own join code, while it is waiting to be added to a cluster.
async fn own_join_code(node: &ClusterClient) -> Option<String> {
    let response = node.call_node(Method::GET, "/v1/cluster/words", None).await.ok()?;
    parse::<OwnJoinCode>(&response).ok()?.join_code
}

async fn execute(node: &ClusterClient, session: &mut Session, request: Request) -> Result<()> {
    match request {
        Request::Action(action) => session.show(actions::execute(node, action).await?),
        Request::OpenGuide => session.open_guide(guide::inspect_machine()?),
        Request::OpenSettings(section) => {
            session.open_settings(section, &settings::current()?, &settings::ports());
        }
        Request::ChangeSettings(changes) => {
            session.show(vec![settings::change(&changes, Origin::Local).await?]);
        }
        Request::RevertNetwork => session.show(vec![settings::revert()?]),
        Request::ConfirmNetwork => session.show(vec![settings::confirm()?]),
        Request::Apply(plan) => {
            guide::check(node, &plan).await?;
            if plan.screen_password.is_some() {
                set_password(session, plan.screen_password.as_deref())?;
            }
            session.show(vec![guide::apply(node, &plan).await?]);
        }
        Request::SetPassword(password) => {
            let message = set_password(session, password.as_deref())?;
            session.show(vec![message.to_owned()]);
        }
        Request::CheckPassword { password, hash } => {
            // The prefixes are the journal's priorities: warning and notice.
            if !screen_lock::verify(&password, &hash)? {
                elpis_client::output::print_error("<4>a wrong screen password was entered");
                bail!("wrong password");
            }
            elpis_client::output::print_error("<5>the screen was unlocked");
            session.unlock(StoredPassword::Hash(hash));
            session.show(Vec::new());
        }
    }
    Ok(())
}

/// Sets or removes the password. This terminal stays unlocked until it is idle.
fn set_password(session: &mut Session, password: Option<&str>) -> Result<&'static str> {
    screen_lock::set(password)?;
    session.unlock(screen_lock::stored());
    let message = match password {
        Some(_) => "the screen password is set; the screen locks when it is idle",
        None => "the screen password is removed",
    };
    elpis_client::output::print_error(&format!("<5>{message}"));
    Ok(message)
}
