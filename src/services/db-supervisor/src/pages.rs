//! Reads InnoDB's files and tests the checksum of every page. It takes no lock, so the server may be running. `CHECK TABLE`
//! would trust the pages in the buffer pool, and evict the others.

mod zeroed;

pub(crate) use zeroed::{Suspects, describe_first, find_zeroed};

use crate::Error;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const PAGE_BYTES: usize = 16 << 10;
static EMPTY: [u8; PAGE_BYTES] = [0; PAGE_BYTES];
const PAGES_PER_READ: u64 = 256;
/// Where the first page has the number of pages: `FSP_SIZE`.
const SIZE_OFFSET: usize = 46;
const SYSTEM_TABLESPACE: &str = "ibdata1";
const UNDO_PREFIX: &str = "undo0";
/// The pages of the system tablespace that hold copies of others.
const DOUBLEWRITE_PAGES: std::ops::Range<u64> = 64..192;
/// A page that the server is writing can be read half old and half new, so a bad one is read again.
const REREADS: u32 = 5;
const REREAD_DELAY: Duration = Duration::from_millis(100);

/// Returns a description of the first damaged page in a data directory. `bytes_per_s` limits the rate. The pages
/// that are in use but empty are added to `suspects`. If the server is running, only [`find_zeroed`] can tell whether they
/// are damaged.
pub(crate) async fn find_damage(
    data: &Path,
    bytes_per_s: u64,
    suspects: &mut Suspects,
) -> Result<Option<String>, Error> {
    let failed = |path: &Path, e| Error::File(format!("cannot verify {}", path.display()), e);
    for path in tablespaces(data).map_err(|e| failed(data, e))? {
        for first in (0..).step_by(PAGES_PER_READ as usize) {
            let (started, file) = (Instant::now(), path.clone());
            let result = tokio::task::spawn_blocking(move || read_pages(&file, first)).await;
            let name = path.strip_prefix(data).unwrap_or(&path).display();
            match result.unwrap_or_else(|error| Err(error.into())) {
                Ok(Pages::Damaged(page)) => return Ok(Some(format!("page {page} of {name} is corrupt"))),
                Ok(Pages::Truncated) => return Ok(Some(format!("{name} is truncated"))),
                Ok(Pages::Intact(0, _)) => break,
                Ok(Pages::Intact(bytes, empty)) => {
                    if !empty.is_empty() {
                        suspects.entry(name.to_string()).or_default().extend(empty);
                    }
                    sleep_until(started + Duration::from_secs_f64(bytes as f64 / bytes_per_s.max(1) as f64))
                        .await;
                }
                // The table or partition has been dropped.
                Err(error) if error.kind() == ErrorKind::NotFound => break,
                Err(error) if error.raw_os_error() == Some(nix::libc::EIO) => {
                    return Ok(Some(format!("the disk cannot read {name}")));
                }
                Err(error) => return Err(failed(&path, error)),
            }
        }
    }
    Ok(None)
}

/// Lists the files with pages, except those of a running `ALTER TABLE`.
fn tablespaces(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() {
            files.extend(tablespaces(&entry.path())?);
        } else if name == SYSTEM_TABLESPACE
            || name.starts_with(UNDO_PREFIX)
            || (name.ends_with(".ibd") && !name.starts_with("#sql"))
        {
            files.push(entry.path());
        }
    }
    Ok(files)
}

enum Pages {
    /// This many bytes were read; 0 at the end of the file. The pages with these numbers are in use, but empty.
    Intact(usize, Vec<u64>),
    Damaged(u64),
    Truncated,
}

fn read_pages(path: &Path, first: u64) -> io::Result<Pages> {
    let (file, is_system) = (File::open(path)?, path.ends_with(SYSTEM_TABLESPACE));
    let bytes = read_from_disk(&file, first, PAGES_PER_READ)?;
    for (number, page) in (first..).zip(bytes.as_chunks::<PAGE_BYTES>().0) {
        let is_copy = is_system && DOUBLEWRITE_PAGES.contains(&number);
        if !is_copy && !is_intact(page, number) && stays_damaged(&file, number)? {
            return Ok(Pages::Damaged(number));
        }
    }
    let mut empty = zeroed::empty_in_use(&file, is_system, first, &bytes)?;
    if first == 0 && is_truncated(&file)? {
        // The server shrinks an undo tablespace before it writes the new header.
        if path.extension().is_some() || is_system {
            return Ok(Pages::Truncated);
        }
        empty.push(zeroed::MISSING_END);
    }
    Ok(Pages::Intact(bytes.len(), empty))
}

/// InnoDB extends a file before it raises the number of pages in its header. A new file is empty only for a moment.
fn is_truncated(file: &File) -> io::Result<bool> {
    for _ in 0..REREADS {
        let header = read_from_disk(file, 0, 1)?;
        let pages = header
            .get(SIZE_OFFSET..)
            .and_then(<[u8]>::first_chunk)
            .map_or(0, |size| u32::from_be_bytes(*size));
        if file.metadata()?.len() >= u64::from(pages.max(1)) * PAGE_BYTES as u64 {
            return Ok(false);
        }
        std::thread::sleep(REREAD_DELAY);
    }
    Ok(true)
}

fn stays_damaged(file: &File, number: u64) -> io::Result<bool> {
    for _ in 0..REREADS {
        std::thread::sleep(REREAD_DELAY);
        let page = read_from_disk(file, number, 1)?;
        if page.len() < PAGE_BYTES || is_intact(&page, number) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Reads up to `count` pages. The kernel's cache would hide a bad disk, and nothing else needs them there.
fn read_from_disk(file: &File, first: u64, count: u64) -> io::Result<Vec<u8>> {
    let (offset, mut bytes) = (first * PAGE_BYTES as u64, vec![0; count as usize * PAGE_BYTES]);
    let range = (offset.cast_signed(), bytes.len() as i64);
    let evict = || posix_fadvise(file, range.0, range.1, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    evict()?;
    let mut filled = 0;
    while let read @ 1.. = file.read_at(&mut bytes[filled..], offset + filled as u64)? {
        filled += read;
    }
    evict()?;
    bytes.truncate(filled);
    Ok(bytes)
}

/// Tests a page in the format `full_crc32`, the default since MariaDB 10.5. One that was never written has only zeros.
fn is_intact(page: &[u8], number: u64) -> bool {
    let Some((content, checksum)) = page.split_last_chunk::<4>() else { return false };
    page == EMPTY
        || (crc32c::crc32c(content).to_be_bytes() == *checksum && content[4..8] == number.to_be_bytes()[4..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;
    use crate::datadir::DatabaseDir;
    use elpis_node_api::DatabaseKind;

    #[tokio::test]
    async fn finds_a_changed_misplaced_or_missing_page_in_the_files_of_mariadb() {
        let node = tempfile::tempdir().unwrap();
        let config =
            Config { data: node.path().to_owned(), memory_mib: 64, copy_bytes_per_s: 1, reserve_bytes: None };
        let folder = DatabaseDir::new(&config, DatabaseKind::Main);
        folder.install().await.unwrap();
        let data = folder.data_dir();
        let mut suspects = Suspects::new();
        assert_eq!(find_damage(&data, u64::MAX, &mut suspects).await.unwrap(), None);
        assert_eq!(suspects, Suspects::new());

        let path = data.join("mysql/innodb_index_stats.ibd");
        let intact = fs::read(&path).unwrap();
        // The added page is unused.
        let mut emptied = [&intact[..], &EMPTY[..]].concat();
        emptied[3 * PAGE_BYTES..4 * PAGE_BYTES].fill(0);
        fs::write(&path, emptied).unwrap();
        assert_eq!(find_damage(&data, u64::MAX, &mut suspects).await.unwrap(), None);
        assert_eq!(suspects, Suspects::from([("mysql/innodb_index_stats.ibd".to_owned(), vec![3])]));

        // Of the system tablespace, only the doublewrite buffer's pages may be empty.
        let system = fs::read(data.join(SYSTEM_TABLESPACE)).unwrap();
        for number in [0, 2, 5, 8, 46] {
            let (mut emptied, mut suspects) = (system.clone(), Suspects::new());
            emptied[number * PAGE_BYTES..][..PAGE_BYTES].fill(0);
            fs::write(data.join(SYSTEM_TABLESPACE), emptied).unwrap();
            assert_eq!(find_damage(&data, u64::MAX, &mut suspects).await.unwrap(), None);
            assert_eq!(describe_first(&suspects), Some(format!("page {number} of ibdata1 is corrupt")));
        }

        let (mut changed, mut misplaced) = (intact.clone(), intact.clone());
        changed[3 * PAGE_BYTES + 9_000] ^= 1;
        misplaced.copy_within(..PAGE_BYTES, 3 * PAGE_BYTES);
        for bytes in [changed, misplaced] {
            fs::write(&path, bytes).unwrap();
            let damage = find_damage(&data, u64::MAX, &mut suspects).await.unwrap();
            assert_eq!(damage.as_deref(), Some("page 3 of mysql/innodb_index_stats.ibd is corrupt"));
        }
        for length in [0, 3 * PAGE_BYTES] {
            fs::write(&path, &intact[..length]).unwrap();
            let damage = find_damage(&data, u64::MAX, &mut suspects).await.unwrap();
            assert_eq!(damage.as_deref(), Some("mysql/innodb_index_stats.ibd is truncated"));
        }
    }
}
