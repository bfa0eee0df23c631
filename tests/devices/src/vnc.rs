//! TigerVNC and x11vnc.

use crate::desktop::{Desktop, wait_for_line};
use crate::process::{Process, free_port};
use crate::repeater::Repeater;
use std::fs::File;
use std::io::Write;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// The password of all VNC servers.
pub const VNC_PASSWORD: &str = "s3cret!x";

/// Creates a directory with the file `passwd`, which holds [`VNC_PASSWORD`].
fn directory_with_password() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let file = File::create(directory.path().join("passwd")).unwrap();
    let mut process =
        Process::spawn(Command::new("tigervncpasswd").arg("-f").stdin(Stdio::piped()).stdout(file));
    writeln!(process.0.stdin.take().unwrap(), "{VNC_PASSWORD}").unwrap();
    assert!(process.0.wait().unwrap().success(), "tigervncpasswd failed");
    directory
}

/// A TigerVNC server.
#[derive(Debug)]
pub struct TigerVnc {
    desktop: Desktop,
    port: u16,
}

impl TigerVnc {
    /// Starts a server that requires [`VNC_PASSWORD`] and does not encrypt.
    pub fn start() -> TigerVnc {
        TigerVnc::with_security("VncAuth")
    }

    /// Starts a server that requires [`VNC_PASSWORD`] and TLS, with a new self-signed certificate.
    pub fn with_tls() -> TigerVnc {
        TigerVnc::with_security("X509Vnc")
    }

    /// Starts a server with a value for its option `SecurityTypes`, such as `None` or `TLSVnc,VncAuth`.
    pub fn with_security(types: &str) -> TigerVnc {
        // By default, five connections without a login block the client's address.
        TigerVnc::with_arguments(&["-SecurityTypes", types, "-UseBlacklist=0"])
    }

    /// Starts a server that has a password and a certificate, with additional arguments.
    pub fn with_arguments(arguments: &[&str]) -> TigerVnc {
        let directory = directory_with_password();
        let identity = rcgen::generate_simple_self_signed(["vnc.test".to_owned()]).unwrap();
        std::fs::write(directory.path().join("cert.pem"), identity.cert.pem()).unwrap();
        std::fs::write(directory.path().join("key.pem"), identity.signing_key.serialize_pem()).unwrap();
        let port = free_port();
        let listen = ["-interface", "127.0.0.1", "-rfbport", &port.to_string(), "-AlwaysShared"];
        let files = ["-rfbauth", "passwd", "-X509Cert", "cert.pem", "-X509Key", "key.pem"];
        TigerVnc { desktop: Desktop::start(directory, &[&listen[..], &files, arguments].concat()), port }
    }

    /// Returns the TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the desktop that the server shows.
    pub fn desktop(&self) -> &Desktop {
        &self.desktop
    }

    /// Returns the path of the certificate, in PEM format.
    pub fn certificate(&self) -> std::path::PathBuf {
        self.desktop.path("cert.pem")
    }
}

/// An x11vnc server that requires [`VNC_PASSWORD`].
#[derive(Debug)]
pub struct X11vnc {
    _process: Process,
    desktop: Desktop,
    port: u16,
}

impl X11vnc {
    /// Starts a server.
    pub fn start() -> X11vnc {
        X11vnc::with_arguments(&[])
    }

    /// Starts a server with additional arguments, such as `-rfbversion 3.3`.
    pub fn with_arguments(arguments: &[&str]) -> X11vnc {
        let desktop = Desktop::start(directory_with_password(), &["-rfbport", "-1"]);
        let (port, output, log) = (free_port(), desktop.path("x11vnc.out"), desktop.path("x11vnc.log"));
        // x11vnc polls this file for requests to connect to a repeater.
        File::create(desktop.path("connect")).unwrap();
        let mut command = Command::new("x11vnc");
        command.arg("-connect").arg(desktop.path("connect"));
        command.args([
            "-norc",
            "-display",
            &desktop.display,
            "-desktop",
            Desktop::NAME,
            "-rfbauth",
            "passwd",
        ]);
        command.args([
            "-listen",
            "127.0.0.1",
            "-rfbport",
            &port.to_string(),
            "-no6",
            "-noipv6",
            "-rfbportv6",
            "-1",
        ]);
        command.args(["-forever", "-shared", "-noshm", "-nolookup", "-nocursor", "-nonap"]).args(arguments);
        command.current_dir(&desktop.directory).stdin(Stdio::null());
        command.stdout(File::create(&output).unwrap()).stderr(File::create(&log).unwrap());
        let mut process = Process::spawn(&mut command);
        wait_for_line(&mut process, &output, &log, "PORT=");
        X11vnc { _process: process, desktop, port }
    }

    /// Starts a server that connects to `repeater` under `id` (mode II), and waits until it has. The connection
    /// serves one viewer; [`X11vnc::connect_to`] opens another.
    pub fn behind_repeater(repeater: &Repeater, id: u32) -> X11vnc {
        let server = X11vnc::start();
        server.connect_to(repeater, id);
        server
    }

    /// Connects to `repeater` under `id`, and waits until the repeater has registered the connection.
    pub fn connect_to(&self, repeater: &Repeater, id: u32) {
        let request = format!("repeater=ID:{id}+127.0.0.1:{}\n", repeater.server_port());
        std::fs::write(self.desktop.path("connect"), request).unwrap();
        repeater.wait_for_server(id);
    }

    /// Returns the TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the desktop that the server shows.
    pub fn desktop(&self) -> &Desktop {
        &self.desktop
    }
}
