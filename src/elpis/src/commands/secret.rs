//! Reads passwords from files, standard input or the terminal. They are never arguments, because every user
//! of the machine can see command lines.

use anyhow::{Context, Result, bail, ensure};
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{BufRead, BufReader, IsTerminal, Read};
use std::os::fd::AsFd;
use std::path::Path;

const LONGEST: u64 = 4_096;

/// Reads a new password like [`read`]. On a terminal, it must be entered twice.
pub(crate) fn chosen(file: &Path) -> Result<String> {
    let password = read(Some(file))?;
    if file == Path::new("-") && std::io::stdin().is_terminal() {
        ensure!(ask("Repeat password: ")? == password, "the passwords do not match; nothing was changed");
    }
    Ok(password)
}

fn ask(question: &str) -> Result<String> {
    eprint!("{question}");
    typed(&File::from(std::io::stdin().as_fd().try_clone_to_owned()?))
}

/// Reads a line from a terminal with echo turned off.
fn typed(terminal: &File) -> Result<String> {
    let before = tcgetattr(terminal).context("cannot read the terminal settings")?;
    let mut silent = before.clone();
    silent.local_flags.remove(LocalFlags::ECHO);
    silent.local_flags.insert(LocalFlags::ECHONL);
    tcsetattr(terminal, SetArg::TCSAFLUSH, &silent).context("cannot turn off terminal echo")?;
    let mut line = String::new();
    let read = BufReader::new(terminal.take(LONGEST)).read_line(&mut line);
    tcsetattr(terminal, SetArg::TCSANOW, &before).context("cannot restore terminal echo; run `reset`")?;
    read.context("cannot read the password")?;
    Ok(line.trim_end_matches(['\n', '\r']).to_owned())
}

/// Reads a password from a file, or from standard input for `None` or "-". One trailing line break is
/// removed.
pub(crate) fn read(file: Option<&Path>) -> Result<String> {
    let mut text = String::new();
    match file.filter(|path| *path != Path::new("-")) {
        Some(path) => {
            let open = std::fs::File::open(path);
            let open = open.with_context(|| format!("cannot read the password file {}", path.display()))?;
            open.take(LONGEST + 1).read_to_string(&mut text)?;
        }
        None => {
            let input = std::io::stdin();
            if input.is_terminal() {
                return ask("Password: ");
            }
            input.take(LONGEST + 1).read_to_string(&mut text).context("cannot read the password")?;
        }
    }
    if text.len() as u64 > LONGEST {
        bail!("the password is longer than {LONGEST} bytes");
    }
    Ok(text.strip_suffix('\n').map(|t| t.strip_suffix('\r').unwrap_or(t)).unwrap_or(&text).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::pty::openpty;
    use std::io::Write;

    #[test]
    fn a_terminal_does_not_show_what_is_typed() {
        let pair = openpty(None, None).unwrap();
        let (mut person, terminal) = (File::from(pair.master), File::from(pair.slave));
        let shows = |terminal: &File| tcgetattr(terminal).unwrap().local_flags.contains(LocalFlags::ECHO);
        assert!(shows(&terminal));
        let types = std::thread::spawn(move || {
            while shows(&person) {
                std::thread::yield_now();
            }
            person.write_all(b"correct horse\n").unwrap();
            let mut seen = [0; 64];
            let length = person.read(&mut seen).unwrap();
            // Return the master side to keep it open, because closing it destroys the terminal.
            (String::from_utf8_lossy(&seen[..length]).into_owned(), person)
        });
        assert_eq!(typed(&terminal).unwrap(), "correct horse");
        assert!(shows(&terminal), "echo was not restored");
        assert_eq!(types.join().unwrap().0, "\r\n");
    }
}
