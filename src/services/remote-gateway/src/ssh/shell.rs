//! Starts a shell on a pseudo-terminal, and relays its input and output.

use super::connection::{Connection, WINDOW_BYTES};
use super::sanitize_line;
use crate::console_link::{ConsoleLink, console_closed, console_lost};
use elpis_remote_protocol::{
    ConsoleMessage, Failure, FailureKind, Frame, FrameReader, FrameWriter, TerminalSize,
};
use russh::client::Msg;
use russh::{ChannelMsg, ChannelReadHalf, ChannelWriteHalf, Pty, Sig};
use std::time::Duration;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const TERMINAL_TYPE: &str = "xterm-256color";
/// Backspace sends DEL, and erases a whole UTF-8 character.
const TERMINAL_MODES: [(Pty, u32); 4] =
    [(Pty::VERASE, 0x7f), (Pty::IUTF8, 1), (Pty::TTY_OP_ISPEED, 38400), (Pty::TTY_OP_OSPEED, 38400)];

/// A running shell.
pub(super) struct Shell {
    output: ChannelReadHalf,
    input: ChannelWriteHalf<Msg>,
    /// Output that arrived before the server confirmed the shell.
    early_output: Vec<u8>,
}

impl Shell {
    pub(super) async fn open(connection: &Connection, size: TerminalSize) -> Result<Shell, Failure> {
        let open = async {
            let (output, input) = match connection.handle.channel_open_session().await {
                Ok(channel) => channel.split(),
                Err(russh::Error::ChannelOpenFailure(_)) => {
                    return Err(refused(connection, "open a session"));
                }
                Err(_) => return Err(connection.describe_end().await),
            };
            let mut shell = Shell { output, input, early_output: Vec::new() };
            let (columns, rows) = dimensions(size);
            let sent =
                shell.input.request_pty(true, TERMINAL_TYPE, columns, rows, 0, 0, &TERMINAL_MODES).await;
            shell.confirm(sent.is_ok(), connection, "allocate a terminal").await?;
            let sent = shell.input.request_shell(true).await;
            shell.confirm(sent.is_ok(), connection, "start a shell").await?;
            Ok(shell)
        };
        timeout(OPEN_TIMEOUT, open).await.unwrap_or_else(|_| {
            let message =
                format!("{} did not start a shell within {} s", connection.address, OPEN_TIMEOUT.as_secs());
            Err(Failure::new(FailureKind::Other, message))
        })
    }

    /// Waits for the reply to a channel request.
    async fn confirm(
        &mut self,
        was_sent: bool,
        connection: &Connection,
        action: &str,
    ) -> Result<(), Failure> {
        while was_sent && let Some(message) = self.output.wait().await {
            match message {
                ChannelMsg::Success => return Ok(()),
                ChannelMsg::Failure | ChannelMsg::Close => return Err(refused(connection, action)),
                ChannelMsg::Data { data } | ChannelMsg::ExtendedData { data, .. } => {
                    if self.early_output.len() + data.len() > WINDOW_BYTES as usize {
                        let message = format!("{} sent output without starting a shell", connection.address);
                        return Err(Failure::new(FailureKind::WrongProtocol, message));
                    }
                    self.early_output.extend_from_slice(&data);
                }
                _ => {}
            }
        }
        Err(connection.describe_end().await)
    }

    /// Relays until either side ends the session. The directions are independent: Ctrl-C reaches a device whose output
    /// is stalled, and output continues while a paste waits for the device.
    pub(super) async fn relay(
        self,
        connection: &Connection,
        link: &mut ConsoleLink,
    ) -> Result<String, Failure> {
        let Shell { mut output, input, early_output } = self;
        link.writer.write_data(&early_output).await.map_err(console_lost)?;
        drop(early_output);
        tokio::select! {
            result = relay_output(&mut output, &mut link.writer, connection) => result,
            failure = relay_input(&mut link.reader, &input) => Err(failure),
        }
    }
}

async fn relay_output(
    output: &mut ChannelReadHalf,
    console: &mut FrameWriter<OwnedWriteHalf>,
    connection: &Connection,
) -> Result<String, Failure> {
    let mut reason = None;
    while let Some(message) = output.wait().await {
        match message {
            ChannelMsg::Data { data } | ChannelMsg::ExtendedData { data, .. } => {
                console.write_data(&data).await.map_err(console_lost)?;
            }
            ChannelMsg::ExitStatus { exit_status } => {
                reason = Some(format!("the shell exited with status {exit_status}"));
            }
            ChannelMsg::ExitSignal { signal_name, .. } => {
                let name = match signal_name {
                    Sig::Custom(name) => sanitize_line(&name, 32),
                    standard => format!("{standard:?}"),
                };
                reason = Some(format!("the shell was terminated by signal {name}"));
            }
            // Some devices send no exit status, or close the socket without closing the channel.
            ChannelMsg::Eof | ChannelMsg::Close => {
                reason.get_or_insert_with(|| "the device ended the session".to_owned());
            }
            _ => {}
        }
    }
    if let Some(reason) = reason {
        return Ok(reason);
    }
    let failure = connection.describe_end().await;
    if connection.was_closed_normally() { Ok(failure.message) } else { Err(failure) }
}

/// Returns only when the console has gone.
async fn relay_input(console: &mut FrameReader<OwnedReadHalf>, input: &ChannelWriteHalf<Msg>) -> Failure {
    loop {
        let sent = match console.read().await {
            Ok(Some(Frame::Data(data))) => input.data_bytes(data).await,
            Ok(Some(Frame::Message(ConsoleMessage::Resize(size)))) => {
                let (columns, rows) = dimensions(size);
                input.window_change(columns, rows, 0, 0).await
            }
            // A repeated answer to the last prompt is harmless.
            Ok(Some(Frame::Message(_))) => Ok(()),
            Ok(None) => return console_closed(),
            Err(error) => return console_lost(error),
        };
        if sent.is_err() {
            // The connection has ended. `relay_output` delivers the remaining output and reports the reason.
            return std::future::pending().await;
        }
    }
}

fn dimensions(size: TerminalSize) -> (u32, u32) {
    (u32::from(size.columns.max(1)), u32::from(size.rows.max(1)))
}

fn refused(connection: &Connection, action: &str) -> Failure {
    Failure::new(
        FailureKind::Other,
        format!("{} accepted the login, but refused to {action}", connection.address),
    )
}
