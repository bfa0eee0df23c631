//! An SMTP server and a webhook receiver on the loopback interface that record what they receive.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The received messages: emails with their headers, or request bodies.
pub(crate) type Kept = Arc<Mutex<Vec<String>>>;

/// How the SMTP server behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Manner {
    /// Accepts everything.
    Kind,
    /// Records an email, then disconnects without confirming it.
    Mute,
    /// Rejects recipients that start with `gone@`.
    Picky,
}

pub(crate) struct Recorder {
    pub(crate) port: u16,
    kept: Kept,
    manner: Arc<Mutex<Manner>>,
}

impl Recorder {
    /// Starts an SMTP server.
    pub(crate) fn mail(manner: Manner) -> Recorder {
        Recorder::start(manner, mail)
    }

    /// Starts a webhook receiver.
    pub(crate) fn web() -> Recorder {
        Recorder::start(Manner::Kind, |stream, kept, _| web(stream, kept))
    }

    fn start(manner: Manner, serve: fn(TcpStream, &Kept, Manner) -> std::io::Result<()>) -> Recorder {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let (kept, manner): (Kept, _) = (Kept::default(), Arc::new(Mutex::new(manner)));
        let (keeps, behaves) = (kept.clone(), manner.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (keeps, manner) =
                    (keeps.clone(), *behaves.lock().unwrap_or_else(PoisonError::into_inner));
                // Errors are ignored: a client that disconnects early was killed by the test.
                std::thread::spawn(move || serve(stream, &keeps, manner));
            }
        });
        Recorder { port, kept, manner }
    }

    /// Sets the behavior for new connections.
    pub(crate) fn behave(&self, manner: Manner) {
        *self.manner.lock().unwrap_or_else(PoisonError::into_inner) = manner;
    }

    pub(crate) fn kept(&self) -> Vec<String> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn keep(kept: &Kept, text: String) {
    kept.lock().unwrap_or_else(PoisonError::into_inner).push(text);
}

/// Serves the subset of SMTP that the tests need.
fn mail(mut stream: TcpStream, kept: &Kept, manner: Manner) -> std::io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(120)))?;
    let mut lines = BufReader::new(stream.try_clone()?);
    let mut say = |text: &str| stream.write_all(format!("{text}\r\n").as_bytes());
    say("220 recorder")?;
    loop {
        let mut line = String::new();
        if lines.read_line(&mut line)? == 0 {
            return Ok(());
        }
        let order = line.trim_end().to_uppercase();
        match order.get(..4).unwrap_or_default() {
            "EHLO" => say("250-recorder\r\n250 8BITMIME")?,
            "RCPT" if manner == Manner::Picky && order.contains("<GONE@") => say("550 no such mailbox")?,
            "DATA" => {
                say("354 go on")?;
                let mut text = String::new();
                loop {
                    let mut line = String::new();
                    if lines.read_line(&mut line)? == 0 {
                        return Ok(());
                    }
                    if line == ".\r\n" {
                        break;
                    }
                    text.push_str(&line);
                }
                keep(kept, text);
                if manner == Manner::Mute {
                    return Ok(());
                }
                say("250 taken")?;
            }
            "QUIT" => return say("221 bye"),
            _ => say("250 ok")?,
        }
    }
}

fn web(mut stream: TcpStream, kept: &Kept) -> std::io::Result<()> {
    let mut lines = BufReader::new(stream.try_clone()?);
    let mut length = 0;
    loop {
        let mut line = String::new();
        lines.read_line(&mut line)?;
        if line.trim_end().is_empty() {
            break;
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap_or(0);
        }
    }
    let mut body = vec![0; length];
    lines.read_exact(&mut body)?;
    keep(kept, String::from_utf8_lossy(&body).into_owned());
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok")
}
