//! Event loop of the status screen: draws it, reads keys and executes actions.

use super::{facts, install, join, rollback, status, unlock, update};
use crate::commands::cluster::address_and_words;
use crate::commands::recover::GiveUp;
use crate::locate::Cluster;
use anyhow::{Context, Result};
use elpis_appliance::install_target::choice_of;
use elpis_appliance::keybindings::{Asks, Deed, Key, join_of, network_of};
use elpis_appliance::screen::{SIZE, draw};
use elpis_appliance::view::Facts;
use elpis_node_api::Method;
use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEventKind};
use ratatui::crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use ratatui::{Terminal, TerminalOptions, Viewport};
use serde_json::json;
use std::time::{Duration, Instant};

/// Interval between status queries to the node.
const LOOK: Duration = Duration::from_millis(1_000);
/// Interval between full redraws, so that a terminal that is connected later also shows the whole screen.
const ANEW: Duration = Duration::from_secs(10);

pub(super) async fn run() -> Result<()> {
    enable_raw_mode().context("not a terminal")?;
    let shown = show().await;
    let plain = disable_raw_mode();
    shown?;
    plain.context("cannot restore the terminal")
}

async fn show() -> Result<()> {
    let node = Cluster::of_machine();
    let backend = CrosstermBackend::new(std::io::stdout());
    let mut terminal = Terminal::with_options(backend, TerminalOptions { viewport: Viewport::Fixed(SIZE) })?;
    let (mut asks, mut said) = (Asks::default(), Vec::new());
    let (mut seen, mut looked) = ((facts(), None), None::<Instant>);
    let mut anew = None::<Instant>;
    loop {
        if anew.is_none_or(|last| last.elapsed() > ANEW) {
            terminal.clear()?;
            terminal.hide_cursor()?;
            anew = Some(Instant::now());
        }
        if looked.is_none_or(|last| last.elapsed() >= LOOK) {
            seen = (Facts { words: own_words(&node).await, ..facts() }, status(&node).await);
            looked = Some(Instant::now());
        }
        terminal.draw(|frame| draw(frame, &seen.0, seen.1.as_ref(), &asks.foot(&said)))?;
        // This blocks only the current thread, which runs nothing else. Keys that were buffered in the
        // meantime are handled immediately.
        let mut wait = LOOK;
        while event::poll(wait)? {
            wait = Duration::ZERO;
            let Some(key) = key(&event::read()?) else { continue };
            let (next, deed) = asks.press(key);
            asks = next;
            if let Some(deed) = deed {
                said = carry_out(&node, deed).await;
                // Force a full redraw: systemd writes over the screen when a unit fails.
                anew = None;
            }
        }
    }
}

/// Returns this machine's own join code, while it is waiting to be added to a cluster.
async fn own_words(node: &Cluster) -> Option<String> {
    let own = node.node(Method::GET, "/v1/cluster/words", None).await.ok()?;
    own["words"].as_str().map(str::to_owned)
}

fn key(event: &Event) -> Option<Key> {
    let Event::Key(event) = event else { return None };
    if event.kind == KeyEventKind::Release {
        return None;
    }
    match event.code {
        KeyCode::Char(c) => Some(Key::Char(c)),
        KeyCode::Enter => Some(Key::Enter),
        KeyCode::Backspace => Some(Key::Backspace),
        KeyCode::Esc => Some(Key::Escape),
        _ => None,
    }
}

/// Executes an action and returns the lines to display.
async fn carry_out(node: &Cluster, deed: Deed) -> Vec<String> {
    let done = match deed {
        Deed::Clear => return Vec::new(),
        Deed::LetIn => {
            let offer = node.node(Method::POST, "/v1/cluster/add-node", Some(&json!({}))).await;
            offer.map(|offer| {
                vec!["On the new machine, press j and type:".to_owned(), address_and_words(&offer)]
            })
        }
        Deed::Join(line) => match join_of(&line) {
            Err(why) => Ok(vec![why]),
            Ok((join, confirm)) => join::order(node, &join, confirm.as_deref()).await.map(|said| vec![said]),
        },
        Deed::Disks if install::is_installed() => {
            Ok(vec!["This machine is already installed on a disk.".to_owned()])
        }
        Deed::Disks => install::list().map(|disks| match disks.is_empty() {
            true => vec!["No disk was found other than the boot medium.".to_owned()],
            false => disks.iter().map(elpis_appliance::disk::Disk::line).collect(),
        }),
        Deed::Install { line, passphrase } => match choice_of(&line) {
            Err(why) => Ok(vec![why]),
            Ok(choice) => install::order(node, &choice, passphrase.as_deref()).await.map(|said| vec![said]),
        },
        Deed::Differs => Ok(vec!["Nothing was changed: the passphrases do not match.".to_owned()]),
        Deed::Open(typed) => unlock::order(&typed).map(|said| vec![said]),
        Deed::RecoveryKey => unlock::show_recovery_key(|key| {
            vec![
                format!("This disk's recovery key is {key}"),
                "Write it down: it is shown only once, and unlocks the disk if the TPM fails.".to_owned(),
            ]
        }),
        Deed::Network(line) => match network_of(&line) {
            Err(why) => Ok(vec![why]),
            Ok(options) => join::move_to(node, &options).await.map(|said| vec![said]),
        },
        Deed::Zone(line) => join::set_zone(node, line.trim()).await.map(|said| vec![said]),
        Deed::Update => update::order().map(|said| vec![said]),
        Deed::Previous => rollback::order().map(|said| vec![said]),
        Deed::Login(code) => super::login::open(&code).map(|()| vec!["logging in".to_owned()]),
        Deed::Log => super::util::log().map(|lines| match lines.is_empty() {
            true => vec!["No errors or warnings since boot.".to_owned()],
            false => lines,
        }),
        Deed::Drain => drain(node).await.map(|said| vec![said]),
        Deed::Costs => costs(node).await,
        Deed::GiveUp(names) => give_up(node, &names).await.map(|said| vec![said]),
        Deed::Reset(name) => join::start_anew(node, name.trim()).await.map(|said| vec![said]),
        Deed::Password => {
            let given = node.api(Method::POST, "/api/v1/users/admin/password", Some(&json!({}))).await;
            given.map(|given| {
                let password = given["password"].as_str().unwrap_or_default();
                vec![
                    format!("The new password of user admin is {password}"),
                    "It is shown only once, and must be changed at the first sign-in.".to_owned(),
                ]
            })
        }
        // Go through systemd, so that the units stop in order.
        Deed::Restart => join::systemctl(&["reboot"]).map(|()| vec!["restarting".to_owned()]),
        Deed::PowerOff => join::systemctl(&["poweroff"]).map(|()| vec!["powering off".to_owned()]),
    };
    done.unwrap_or_else(|error| vec![format!("{error:#}")])
}

/// Returns the recovery from a lost quorum or primary that the status offers.
async fn way_out(node: &Cluster) -> Result<GiveUp> {
    let seen = status(node).await.context("the node daemon is not responding yet")?;
    let none = "no recovery is available; if nodes are unreachable, you can continue without them after two \
         minutes";
    GiveUp::shown(&seen).context(none)
}

async fn costs(node: &Cluster) -> Result<Vec<String>> {
    let costs = way_out(node).await?.costs(node).await?;
    Ok(costs.text.lines().chain(costs.question.lines()).map(str::to_owned).collect())
}

async fn give_up(node: &Cluster, names: &str) -> Result<String> {
    Ok(way_out(node).await?.confirm(node, names).await?.1)
}

/// Drains this node, or undrains it if it is already drained.
async fn drain(node: &Cluster) -> Result<String> {
    let seen = status(node).await.context("the node daemon is not responding yet")?;
    let mine = elpis_appliance::view::mine(&seen).context("this node is not in a cluster yet")?;
    let (order, said) = match mine.state == "draining" {
        true => ("undrain", "is accepting work again"),
        false => ("drain", "is draining"),
    };
    node.node(Method::POST, &format!("/v1/node/{order}"), Some(&json!({ "node": mine.name }))).await?;
    Ok(format!("{} {said}", mine.name))
}
