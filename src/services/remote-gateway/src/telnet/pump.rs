//! Moves data between the console and the device in both directions at once, through bounded buffers.

use super::client::{Client, Output};
use super::{device_lost, read};
use crate::console_link::{ConsoleLink, console_closed, console_lost};
use bytes::{Buf, BytesMut};
use elpis_remote_protocol::{ConsoleMessage, Failure, FailureKind, Frame, FrameReader, MAX_DATA_BYTES};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// A side is not read while this much of its data is waiting to be forwarded.
const FORWARD_LIMIT: usize = 16 * 1024;
/// A side is not read while this much is waiting to be sent to it, because reading can add replies or local echo. The
/// other side's data alone never reaches this limit, so output continues during a long paste, and Ctrl-C reaches a
/// device whose output is stalled.
const REPLY_LIMIT: usize = FORWARD_LIMIT + 2 * MAX_DATA_BYTES;
/// How long the device may accept no input. While input is backed up, the gateway cannot notice that the user has left.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs until either side ends the session. All output of the device is delivered first.
pub(super) async fn run(
    stream: &TcpStream,
    address: SocketAddr,
    client: Client,
    output: Output,
    link: &mut ConsoleLink,
) -> Result<String, Failure> {
    // Writing a frame is not cancel safe, so it happens outside the `select!`.
    let (terminal, mut chunks) = mpsc::channel::<BytesMut>(1);
    let (reader, writer) = (&mut link.reader, &mut link.writer);
    let write_output = async move {
        while let Some(chunk) = chunks.recv().await {
            writer.write_data(&chunk).await.map_err(console_lost)?;
        }
        Ok::<(), Failure>(())
    };
    let (result, written) =
        tokio::join!(exchange(stream, address, client, output, reader, terminal), write_output);
    written.and(result)
}

async fn exchange(
    stream: &TcpStream,
    address: SocketAddr,
    mut client: Client,
    mut output: Output,
    console: &mut FrameReader<OwnedReadHalf>,
    terminal: mpsc::Sender<BytesMut>,
) -> Result<String, Failure> {
    let mut buffer = vec![0; FORWARD_LIMIT];
    let mut last_progress = Instant::now();
    let result = loop {
        let (input_bytes, output_bytes) = (output.to_device.len(), output.to_terminal.len());
        tokio::select! {
            written = write(stream, &output.to_device), if input_bytes > 0 => match written {
                Ok(length) => {
                    output.to_device.advance(length);
                    last_progress = Instant::now();
                }
                // The device has closed the connection. Reading delivers its last output, and then ends the session.
                Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                    output.to_device.clear();
                }
                Err(error) => break Err(device_lost(address, &error)),
            },
            permit = terminal.reserve(), if output_bytes > 0 => {
                permit.map_err(|_| console_closed())?.send(output.to_terminal.split());
            }
            length = read(stream, &mut buffer), if output_bytes < FORWARD_LIMIT && input_bytes < REPLY_LIMIT => {
                match length {
                    Ok(0) => break Ok("the device closed the connection".to_owned()),
                    Ok(length) => client.receive(&buffer[..length], &mut output),
                    Err(error) => break Err(device_lost(address, &error)),
                }
            }
            frame = console.read(), if input_bytes < FORWARD_LIMIT && output_bytes < REPLY_LIMIT => {
                match frame.map_err(console_lost)?.ok_or_else(console_closed)? {
                    Frame::Data(input) => client.send(&input, &mut output),
                    Frame::Message(ConsoleMessage::Resize(size)) => client.resize(size, &mut output),
                    // A repeated answer has no effect on an open session.
                    Frame::Message(_) => {}
                }
            }
            () = sleep_until(last_progress + WRITE_TIMEOUT), if input_bytes >= FORWARD_LIMIT => {
                let message = format!("{address} accepted no input for {} s", WRITE_TIMEOUT.as_secs());
                break Err(Failure::new(FailureKind::ConnectionLost, message));
            }
        }
        if input_bytes == 0 {
            last_progress = Instant::now();
        }
    };
    terminal.send(output.to_terminal).await.map_err(|_| console_closed())?;
    result
}

/// Writes as much as the device accepts. This function is cancel safe.
async fn write(stream: &TcpStream, bytes: &[u8]) -> std::io::Result<usize> {
    stream.async_io(Interest::WRITABLE, || stream.try_write(bytes)).await
}
