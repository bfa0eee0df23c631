//! Watches a running guest's boot partition. Each state that the host sees is one that a power cut could leave.

use super::disk::Disk;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

const OFFSET: u64 = 2 << 20;
/// An emulated machine takes several times as long to start a process, such as the one that unmounts the partition.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// Runs `work`, and fails if a UEFI kernel image on the disk is empty at any time.
pub(crate) fn with_intact_kernel_images<T>(disk: &Disk, work: impl FnOnce() -> T) -> T {
    let (running, stopped) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let sizes = kernel_image_sizes(disk.0.path()).unwrap();
                assert!(!sizes.is_empty() && !sizes.contains(&0), "the kernel images' sizes are {sizes:?}");
            }
        });
        let _running = running;
        work()
    })
}

fn kernel_image_sizes(disk: &Path) -> io::Result<Vec<u64>> {
    let mut partition = Partition(BufReader::new(File::open(disk)?));
    partition.rewind()?;
    let file_system = fatfs::FileSystem::new(partition, fatfs::FsOptions::new())?;
    let entries: Vec<_> = file_system.root_dir().open_dir("EFI/LINUX")?.iter().collect::<Result<_, _>>()?;
    let images = entries.iter().filter(|entry| entry.short_file_name_as_bytes().ends_with(b".EFI"));
    Ok(images.map(fatfs::DirEntry::len).collect())
}

/// The partition as a read-only device.
struct Partition(BufReader<File>);

impl Read for Partition {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Seek for Partition {
    /// Keeps the buffer, so that a directory's entries all come from one read.
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let current = self.0.stream_position()? as i64 - OFFSET as i64;
        let target = match to {
            SeekFrom::Start(target) => target as i64,
            SeekFrom::Current(distance) => current + distance,
            SeekFrom::End(_) => return Err(io::ErrorKind::Unsupported.into()),
        };
        self.0.seek_relative(target - current).map(|()| target as u64)
    }
}

impl Write for Partition {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
