//! The file format of chunks and indexes: lines of text, compressed with gzip and encrypted with age. Each line
//! of a chunk is one row, as an SQL tuple.

use crate::backup::CHUNK_SIZE;
use crate::backup::destination::FileSource;
use elpis_age::{Decryptor, Encryptor, Recipient, SecretKey};
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use flate2::{Compression, Crc};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Size in bytes at which a batch of lines is complete.
const BATCH_BYTES: usize = 512 << 10;
/// Maximum length of a line in bytes, which is the server's `max_allowed_packet`.
const MAX_LINE_BYTES: u64 = 64 << 20;
const MAX_QUEUED_BATCHES: usize = 4;

/// The number of rows and the sum of their CRC-32 checksums. It does not depend on the order of the rows, and
/// the database server can compute it without sending them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    pub(super) rows: u64,
    pub(super) sum: u64,
}

impl Fingerprint {
    pub(super) fn add(&mut self, other: Fingerprint) {
        self.rows += other.rows;
        self.sum = self.sum.wrapping_add(other.sum);
    }

    fn add_row(&mut self, row: &[u8]) {
        let mut crc = Crc::new();
        crc.update(row);
        self.add(Fingerprint { rows: 1, sum: crc.sum().into() });
    }
}

/// Writes a chunk to a local file.
pub(super) struct ChunkWriter {
    file: BufWriter<GzEncoder<Encryptor<File>>>,
    fingerprint: Fingerprint,
}

impl ChunkWriter {
    pub(super) fn create(path: &Path, recipients: &[Recipient]) -> io::Result<ChunkWriter> {
        let file = File::options().create(true).truncate(true).write(true).mode(0o600).open(path)?;
        let encoder = GzEncoder::new(Encryptor::new(file, recipients)?, Compression::new(3));
        Ok(ChunkWriter {
            file: BufWriter::with_capacity(CHUNK_SIZE, encoder),
            fingerprint: Fingerprint::default(),
        })
    }

    /// Appends a line, which must not contain a line feed.
    pub(super) fn write_line(&mut self, line: &[u8]) -> io::Result<()> {
        self.fingerprint.add_row(line);
        self.file.write_all(line)?;
        self.file.write_all(b"\n")
    }

    pub(super) fn finish(self) -> io::Result<Fingerprint> {
        self.file.into_inner().map_err(io::IntoInnerError::into_error)?.finish()?.finish()?.flush()?;
        Ok(self.fingerprint)
    }
}

/// Reads a chunk in batches of lines.
pub(super) struct ChunkReader {
    batches: mpsc::Receiver<io::Result<Vec<String>>>,
    idle_timeout: Duration,
}

impl ChunkReader {
    /// Starts reading. If `expected` is set, other contents are reported as an error after the last batch.
    pub(super) fn start(
        source: FileSource,
        secrets: &[SecretKey],
        expected: Option<Fingerprint>,
        idle_timeout: Duration,
    ) -> ChunkReader {
        let ((send, batches), secrets) = (mpsc::channel(MAX_QUEUED_BATCHES), secrets.to_vec());
        // Use a dedicated thread, because the runtime would wait forever for one of its own threads that
        // hangs on a network drive.
        std::thread::spawn(move || {
            let read = || -> io::Result<()> {
                let file = BufReader::with_capacity(CHUNK_SIZE, source.open()?);
                let mut lines = BufReader::new(GzDecoder::new(Decryptor::new(file, &secrets)?));
                let mut found = Fingerprint::default();
                loop {
                    let batch = read_batch(&mut lines)?;
                    batch.iter().for_each(|line| found.add_row(line.as_bytes()));
                    let is_end = batch.is_empty();
                    if is_end && expected.is_some_and(|expected| expected != found) {
                        return Err(io::Error::new(
                            ErrorKind::InvalidData,
                            "the rows have a different checksum",
                        ));
                    }
                    if send.blocking_send(Ok(batch)).is_err() || is_end {
                        return Ok(());
                    }
                }
            };
            if let Err(error) = read() {
                // Sending fails only if the reader has been dropped.
                let _ = send.blocking_send(Err(error));
            }
        });
        ChunkReader { batches, idle_timeout }
    }

    /// Returns the next lines, or `None` at the end of the chunk.
    pub(super) async fn next(&mut self) -> io::Result<Option<Vec<String>>> {
        let stalled = || io::Error::new(ErrorKind::NetworkDown, "no data was received");
        let batch =
            timeout(self.idle_timeout, self.batches.recv()).await.ok().flatten().ok_or_else(stalled)??;
        Ok((!batch.is_empty()).then_some(batch))
    }
}

fn read_batch(from: &mut impl BufRead) -> io::Result<Vec<String>> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES {
        let mut line = String::new();
        if from.by_ref().take(MAX_LINE_BYTES).read_line(&mut line)? == 0 {
            break;
        }
        bytes += line.len();
        if line.pop() != Some('\n') {
            return Err(io::Error::new(ErrorKind::InvalidData, "a line is incomplete or too long"));
        }
        batch.push(line);
    }
    Ok(batch)
}

/// Returns whether a read error is caused by the file's contents, as opposed to the disk or the network.
pub(super) fn is_corruption(error: &io::Error) -> bool {
    error.raw_os_error().is_none() && error.kind() != ErrorKind::NetworkDown
}
