//! Emergency login: entering the machine's code on its status screen opens a local shell for a limited time.

use super::STATE;
use super::join::systemctl;
use anyhow::{Context, Result, bail};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Startup file of the shell. It logs the entered commands to the journal.
const RC: &str = "/usr/share/elpis/login.rc";

/// Opens the shell on this screen's terminal. The status screen exits and restarts when the shell ends.
pub(super) fn open(code: &str) -> Result<()> {
    let terminal =
        std::fs::read_link("/proc/self/fd/0").context("the status screen is not attached to a terminal")?;
    let terminal = terminal.strip_prefix("/dev").unwrap_or(&terminal).display().to_string();
    let spent = elpis_console::emergency::spend(&Path::new(STATE).join("console"), code);
    // The `<4>` prefix makes the journal record the line as a warning.
    match &spent {
        Ok(()) => eprintln!("<4>emergency login on {terminal}: opening a shell"),
        Err(why) => eprintln!("<4>emergency login on {terminal} refused: {why}"),
    }
    if let Err(why) = spent {
        bail!(why);
    }
    systemctl(&["start", "--no-block", &format!("elpis-login@{terminal}")])
}

/// Replaces this process with the shell. Returns only on failure.
pub(super) fn shell() -> Result<()> {
    println!(
        "\x1b[2J\x1b[HRoot shell for 15 minutes. Type `exit` to return to the status screen.\nCommands \
         are logged to the journal. The state is stored in {STATE}."
    );
    let failed = Command::new("/bin/bash").args(["--noprofile", "--rcfile", RC, "-i"]).exec();
    Err(failed).context("cannot start the shell")
}
