//! An X display whose input and output a test can observe.

use crate::process::{Process, poll};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// An X display of 640 by 480 pixels. A terminal covers its centre and records the lines that are typed while the
/// pointer is over it, where the pointer starts. The background is visible within 40 pixels of the top left corner.
#[derive(Debug)]
pub struct Desktop {
    _terminal: Process,
    _server: Process,
    pub(crate) display: String,
    pub(crate) directory: TempDir,
}

impl Desktop {
    /// The width in pixels.
    pub const WIDTH: u16 = 640;
    /// The height in pixels.
    pub const HEIGHT: u16 = 480;
    /// The name that the VNC servers announce.
    pub const NAME: &str = "test-desktop";

    /// Starts TigerVNC's X server in `directory`, with additional arguments.
    pub(crate) fn start(directory: TempDir, arguments: &[&str]) -> Desktop {
        let path = |name| directory.path().join(name);
        let mut command = Command::new("Xtigervnc");
        command.args([
            "-displayfd",
            "1",
            "-nolisten",
            "tcp",
            "-noreset",
            "-depth",
            "24",
            "-desktop",
            Desktop::NAME,
        ]);
        command.args(["-geometry", &format!("{}x{}", Desktop::WIDTH, Desktop::HEIGHT)]).args(arguments);
        command.current_dir(&directory).stdin(Stdio::null());
        command.stdout(File::create(path("display")).unwrap()).stderr(File::create(path("x.log")).unwrap());
        let mut server = Process::spawn(&mut command);
        let number = wait_for_line(&mut server, &path("display"), &path("x.log"), "");
        let display = format!(":{number}");

        // The script waits until the window is visible, because keys that arrive earlier are lost.
        let mut command = Command::new("xterm");
        command.args(["-display", &display, "-fn", "fixed", "-geometry", "90x30+50+50", "-wf"]);
        command.args(["-e", "/bin/sh", "-c", ": >typed; echo >ready; exec cat >>typed"]);
        command.current_dir(&directory).env("LC_ALL", "C.UTF-8").stdin(Stdio::null());
        let mut terminal = Process::spawn(command.stderr(File::create(path("xterm.log")).unwrap()));
        wait_for_line(&mut terminal, &path("ready"), &path("xterm.log"), "");
        Desktop { _terminal: terminal, _server: server, display, directory }
    }

    /// Returns the complete lines that have been typed, each followed by `\n`.
    pub fn typed_text(&self) -> String {
        read(&self.path("typed"))
    }

    /// Waits until `line` has been typed, followed by Enter.
    pub fn wait_for_typed_line(&self, line: &str) {
        let found = poll(|| self.typed_text().lines().any(|typed| typed == line).then_some(()));
        assert!(found.is_some(), "{line:?} was not typed; the desktop received {:?}", self.typed_text());
    }

    /// Fills the background with a colour, given as red, green and blue.
    pub fn set_background(&self, [red, green, blue]: [u8; 3]) {
        let colour = format!("#{red:02x}{green:02x}{blue:02x}");
        let mut process = Process::spawn(self.client("xsetroot").args(["-solid", &colour]));
        assert!(process.0.wait().unwrap().success(), "xsetroot failed");
    }

    /// Copies text to the clipboard.
    pub fn set_clipboard(&self, text: &str) {
        // xclip stays in the background until the selection changes or the display closes.
        let mut command = self.client("xclip");
        command.args(["-selection", "clipboard"]).stdin(Stdio::piped());
        let mut process = Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()));
        process.0.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        assert!(process.0.wait().unwrap().success(), "xclip failed");
    }

    /// Waits until the clipboard holds `text`.
    pub fn wait_for_clipboard(&self, text: &str) {
        let paste =
            || self.client("xclip").args(["-selection", "clipboard", "-out"]).output().unwrap().stdout;
        let found = poll(|| (paste() == text.as_bytes()).then_some(()));
        assert!(found.is_some(), "the clipboard holds {:?}, not {text:?}", String::from_utf8_lossy(&paste()));
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn client(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("DISPLAY", &self.display);
        command
    }
}

/// Returns the text of a file, which is empty if the file does not exist yet.
fn read(path: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

/// Waits until `process` has written a complete line that contains `text` to `file`, and returns that line.
pub(crate) fn wait_for_line(process: &mut Process, file: &Path, log: &Path, text: &str) -> String {
    let line = poll(|| {
        assert!(!process.has_exited(), "the program exited while starting:\n{}", read(log));
        let content = read(file);
        let mut lines = content.split_inclusive('\n');
        lines.find(|line| line.ends_with('\n') && line.contains(text)).map(|line| line.trim().to_owned())
    });
    line.unwrap_or_else(|| panic!("the program did not become ready:\n{}", read(log)))
}
