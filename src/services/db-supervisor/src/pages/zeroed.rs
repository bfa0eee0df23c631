//! Finds the pages that the disk has filled with zeros. A page is rightly empty if its extent descriptor marks it as free,
//! if it belongs to the doublewrite buffer, or if the server has yet to write the page or the descriptor.

use super::{
    DOUBLEWRITE_PAGES, EMPTY, PAGE_BYTES, SYSTEM_TABLESPACE, is_intact, is_truncated, read_from_disk,
};
use crate::Error;
use crate::datadir::DatabaseDir;
use crate::sql::{column_text, connect};
use sqlx::Connection;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

/// The first of this many pages has the descriptors of their extents.
const DESCRIBED_PAGES: u64 = PAGE_BYTES as u64;
const EXTENT_PAGES: u64 = 64;
/// Where the first page has the number of pages that have descriptors: `FSP_FREE_LIMIT`.
const FREE_LIMIT_OFFSET: usize = 50;
/// `XDES_ARR_OFFSET` and `XDES_SIZE`.
const DESCRIPTORS_OFFSET: usize = 150;
const DESCRIPTOR_BYTES: usize = 40;
/// `XDES_STATE` and `XDES_BITMAP`, which has two bits per page. The lower one is set if the page is free.
const STATE_OFFSET: usize = 20;
const BITMAP_OFFSET: usize = 24;
/// The states of an extent that has pages in use.
const USED_STATES: std::ops::RangeInclusive<u32> = 2..=4;
/// The page `TRX_SYS`, and where it has the page and the offset of the inode of the doublewrite buffer's segment.
const TRANSACTION_SYSTEM_PAGE: u64 = 5;
const DOUBLEWRITE_INODE_OFFSET: usize = PAGE_BYTES - 196;
/// Where an inode lists the single pages that a segment gets before its first extent, and their number: `FSEG_FRAG_ARR`.
const FRAGMENTS_OFFSET: usize = 64;
const FRAGMENTS: usize = 32;
/// The buffer pool and the files cannot be read at the same instant, and a page that is freed in between is never
/// written. So a page must look lost this many times.
const ROUNDS: u32 = 8;
const ROUND_DELAY: Duration = Duration::from_millis(500);
/// The suspect that stands for the pages that a file lacks according to its header.
pub(super) const MISSING_END: u64 = u64::MAX;

const LIST_SPACES: &str =
    "SELECT SPACE AS id, FILENAME AS file FROM information_schema.INNODB_SYS_TABLESPACES";
/// A page that has been written has 0 or 1 instead of a log sequence number.
const LIST_UNWRITTEN: &str = "SELECT SPACE AS id, PAGE_NUMBER AS page FROM information_schema.INNODB_BUFFER_PAGE \
    WHERE OLDEST_MODIFICATION>1";
/// Returns when all earlier changes are written.
const WRITE_PAGES: &str = "SET GLOBAL innodb_log_checkpoint_now=ON";

/// The numbers of pages, by their file's path within the data directory.
pub(crate) type Suspects = BTreeMap<String, Vec<u64>>;

/// Returns the page that says whether this one is in use.
fn describing_page(number: u64) -> u64 {
    match number % DESCRIBED_PAGES {
        0 => 0,
        index => number - index,
    }
}

fn read_u32(page: &[u8], offset: usize) -> u32 {
    page.get(offset..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u32::from_be_bytes(*bytes))
}

/// `describing` is the content of the [`describing_page`].
fn is_in_use(number: u64, describing: &[u8]) -> bool {
    match number % DESCRIBED_PAGES {
        0 => number == 0 || number < u64::from(read_u32(describing, FREE_LIMIT_OFFSET)),
        // The bitmap of the change buffer, which holds no data.
        1 => false,
        index => {
            let descriptor = DESCRIPTORS_OFFSET + (index / EXTENT_PAGES) as usize * DESCRIPTOR_BYTES;
            let bit = (index % EXTENT_PAGES) as usize * 2;
            let bits = describing.get(descriptor + BITMAP_OFFSET + bit / 8);
            USED_STATES.contains(&read_u32(describing, descriptor + STATE_OFFSET))
                && bits.is_some_and(|bits| *bits & (1 << (bit % 8)) == 0)
        }
    }
}

/// Returns a page, or nothing if it is missing or half written.
fn read_intact(file: &File, number: u64) -> io::Result<Vec<u8>> {
    let content = read_from_disk(file, number, 1)?;
    Ok(if content.len() == PAGE_BYTES && is_intact(&content, number) { content } else { Vec::new() })
}

/// Returns the pages of the system tablespace that the doublewrite buffer has allocated only to reach its extents. They are
/// never written.
fn doublewrite_fragments(file: &File) -> io::Result<Vec<u64>> {
    let header = read_intact(file, TRANSACTION_SYSTEM_PAGE)?;
    let inodes = read_intact(file, read_u32(&header, DOUBLEWRITE_INODE_OFFSET).into())?;
    let inode = (read_u32(&header, DOUBLEWRITE_INODE_OFFSET + 4) >> 16) as usize;
    let slots = (0..FRAGMENTS).map(|slot| read_u32(&inodes, inode + FRAGMENTS_OFFSET + 4 * slot));
    // An empty header or inode yields no page, rather than the first.
    Ok(slots.filter(|number| inode > 0 && *number > 0).map(u64::from).collect())
}

/// Returns those of `pages`, which start at `first`, that are empty although the file says that they are in use.
pub(super) fn empty_in_use(file: &File, is_system: bool, first: u64, pages: &[u8]) -> io::Result<Vec<u64>> {
    let (mut found, mut describing) = (Vec::new(), (u64::MAX, Vec::new()));
    for (number, page) in (first..).zip(pages.as_chunks::<PAGE_BYTES>().0) {
        if *page != EMPTY {
            continue;
        }
        let wanted = describing_page(number);
        if describing.0 != wanted {
            describing = (wanted, read_intact(file, wanted)?);
        }
        if is_in_use(number, &describing.1) {
            found.push(number);
        }
    }
    if is_system && !found.is_empty() {
        let fragments = doublewrite_fragments(file)?;
        found.retain(|number| !DOUBLEWRITE_PAGES.contains(number) && !fragments.contains(number));
    }
    Ok(found)
}

/// Describes the first suspect as damage.
pub(crate) fn describe_first(suspects: &Suspects) -> Option<String> {
    let (name, page) = suspects.iter().find_map(|(name, pages)| Some((name, *pages.first()?)))?;
    Some(match page {
        MISSING_END => format!("{name} is truncated"),
        _ => format!("page {page} of {name} is corrupt"),
    })
}

/// Returns a description of the first suspect that stays empty although the server has nothing left to write to it.
pub(crate) async fn find_zeroed(
    folder: &DatabaseDir,
    mut suspects: Suspects,
) -> Result<Option<String>, Error> {
    let failed = |error| Error::Sql("listing the pages that have not been written", error);
    for round in 0..ROUNDS {
        if suspects.is_empty() {
            break;
        }
        if round > 0 {
            tokio::time::sleep(ROUND_DELAY).await;
        }
        let mut conn = connect(folder.socket()).await?;
        let unwritten = list_unwritten(&mut conn).await.map_err(failed)?;
        if drop_unwritten(&mut suspects, &unwritten) {
            let written = sqlx::raw_sql(WRITE_PAGES).execute(&mut conn).await;
            written.map_err(|error| Error::Sql("writing the changed pages", error))?;
        }
        conn.close().await.map_err(failed)?;
        let data = folder.data_dir();
        let result = tokio::task::spawn_blocking(move || read_again(&data, suspects)).await;
        let result = result.unwrap_or_else(|error| Err(error.into()));
        suspects = result.map_err(|e| Error::File("cannot read an empty page again".to_owned(), e))?;
    }
    Ok(describe_first(&suspects))
}

/// The pages that the server has changed but not written, for every file that it uses.
type Unwritten = BTreeMap<String, BTreeSet<u64>>;

async fn list_unwritten(conn: &mut MySqlConnection) -> Result<Unwritten, sqlx::Error> {
    let (spaces, mut by_id) = (sqlx::raw_sql(LIST_SPACES).fetch_all(&mut *conn).await?, Unwritten::new());
    for row in sqlx::raw_sql(LIST_UNWRITTEN).fetch_all(&mut *conn).await? {
        let page = column_text(&row, "page").parse::<u64>().map_err(|e| sqlx::Error::Decode(e.into()))?;
        by_id.entry(column_text(&row, "id")).or_default().insert(page);
    }
    let files = spaces.iter().map(|row| {
        // An undo tablespace is listed as `.//undo001`.
        let name = column_text(row, "file").trim_start_matches("./").trim_start_matches('/').to_owned();
        (name, by_id.remove(&column_text(row, "id")).unwrap_or_default())
    });
    Ok(files.collect())
}

/// Drops the suspects that the server will write, and the files that it does not use, such as one that it is creating or
/// deleting. Returns whether the descriptor of another suspect is outdated on the disk, as it nearly always is in the
/// tablespace of a busy server's undo log.
fn drop_unwritten(suspects: &mut Suspects, unwritten: &Unwritten) -> bool {
    let mut is_outdated = false;
    suspects.retain(|name, pages| {
        let Some(unwritten) = unwritten.get(name) else { return false };
        pages.retain(|page| !unwritten.contains(page));
        let describing = |page: &u64| if *page == MISSING_END { 0 } else { describing_page(*page) };
        is_outdated |= pages.iter().any(|page| unwritten.contains(&describing(page)));
        !pages.is_empty()
    });
    is_outdated
}

/// Returns the suspects that are still empty and in use.
fn read_again(data: &Path, suspects: Suspects) -> io::Result<Suspects> {
    let mut remaining = Suspects::new();
    for (name, pages) in suspects {
        let file = match File::open(data.join(&name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            file => file?,
        };
        let (mut empty, is_system) = (Vec::new(), name == SYSTEM_TABLESPACE);
        for page in pages {
            match page {
                MISSING_END => empty.extend(is_truncated(&file)?.then_some(page)),
                _ => empty.extend(empty_in_use(&file, is_system, page, &read_from_disk(&file, page, 1)?)?),
            }
        }
        if !empty.is_empty() {
            remaining.insert(name, empty);
        }
    }
    Ok(remaining)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;
    use crate::pages::find_damage;
    use elpis_node_api::DatabaseKind;
    use elpis_test_devices::wait_until;
    use sqlx::Executor;
    use std::os::unix::fs::FileExt;
    use std::sync::atomic::{AtomicBool, Ordering};

    /// Allocates and frees pages of a table and of the undo log.
    const CHURN: &str = "UPDATE test.busy SET text=REPEAT(CHAR(65+RAND()*26), 500) WHERE id<=RAND()*3000; \
        INSERT INTO test.busy SELECT 10000+seq, REPEAT('y', 2000) FROM test.seq_1_to_300; \
        DELETE FROM test.busy WHERE id>10000";

    /// A server with the product's configuration.
    struct Server {
        _process: tokio::process::Child,
        folder: DatabaseDir,
        conn: MySqlConnection,
        _node: tempfile::TempDir,
    }

    impl Server {
        async fn start(undo_tablespaces: u8) -> Server {
            let node = tempfile::tempdir().unwrap();
            let config = Config {
                data: node.path().to_owned(),
                memory_mib: 64,
                copy_bytes_per_s: 1,
                reserve_bytes: None,
            };
            let folder = DatabaseDir::new(&config, DatabaseKind::Main);
            folder.install().await.unwrap();
            let mariadb = folder.installation().await.unwrap();
            let start = async |undo_tablespaces: u8| {
                let process = mariadb
                    .command("mariadbd")
                    .unwrap()
                    .arg(format!("--defaults-file={}", folder.write_config(&config).unwrap().display()))
                    .args(mariadb.server_args())
                    .arg(format!("--innodb-undo-tablespaces={undo_tablespaces}"))
                    .args([
                        "--skip-log-bin",
                        "--innodb-undo-log-truncate=ON",
                        "--innodb-max-undo-log-size=10M",
                    ])
                    .stderr(folder.open_log().unwrap())
                    .kill_on_drop(true)
                    .spawn()
                    .unwrap();
                wait_until("MariaDB starts", async || connect(folder.socket()).await.is_ok()).await;
                (process, connect(folder.socket()).await.unwrap())
            };
            let (mut process, mut conn) = start(0).await;
            if undo_tablespaces > 0 {
                // Their number can change only after a slow shutdown.
                conn.execute("SET GLOBAL innodb_fast_shutdown=0").await.unwrap();
                conn.execute("SHUTDOWN").await.unwrap();
                process.wait().await.unwrap();
                (process, conn) = start(undo_tablespaces).await;
            }
            let create = "CREATE DATABASE test; CREATE TABLE test.busy (id INT PRIMARY KEY, text TEXT) STATS_PERSISTENT=0; \
                INSERT INTO test.busy SELECT seq, REPEAT('x', 500) FROM test.seq_1_to_3000";
            conn.execute(create).await.unwrap();
            Server { _process: process, folder, conn, _node: node }
        }

        async fn verify(&self) -> Option<String> {
            let mut suspects = Suspects::new();
            let damage = find_damage(&self.folder.data_dir(), u64::MAX, &mut suspects).await.unwrap();
            damage.or(find_zeroed(&self.folder, suspects).await.unwrap())
        }

        async fn assert_intact_while_busy(&self) {
            let is_done = AtomicBool::new(false);
            let write = async {
                let mut conn = connect(self.folder.socket()).await.unwrap();
                for _ in 0..60 {
                    conn.execute(CHURN).await.unwrap();
                }
                is_done.store(true, Ordering::Relaxed);
            };
            let verify = async {
                while !is_done.load(Ordering::Relaxed) {
                    assert_eq!(self.verify().await, None);
                }
            };
            tokio::join!(write, verify);
            assert_eq!(self.verify().await, None);
        }

        /// Writes all pages, then leaves the first page of one tablespace with undo logs changed. Returns its file.
        async fn outdate_descriptors(&mut self) -> String {
            let settle = "SET GLOBAL innodb_undo_log_truncate=OFF; SET GLOBAL innodb_max_purge_lag_wait=0";
            let change = "BEGIN; UPDATE test.busy SET text=REPEAT('z', 500)";
            for sql in [settle, WRITE_PAGES, change] {
                self.conn.execute(sql).await.unwrap();
            }
            let unwritten = list_unwritten(&mut self.conn).await.unwrap();
            let mut files =
                unwritten.into_iter().filter(|(name, pages)| !name.contains('.') && pages.contains(&0));
            files.rfind(|(name, _)| name != "ibtmp1").unwrap().0
        }

        fn open(&self, name: &str) -> File {
            File::options().write(true).open(self.folder.data_dir().join(name)).unwrap()
        }
    }

    #[tokio::test]
    async fn a_busy_server_raises_no_alarm_and_hides_no_empty_page_of_the_system_tablespace() {
        let mut server = Server::start(0).await;
        server.assert_intact_while_busy().await;
        assert_eq!(server.outdate_descriptors().await, SYSTEM_TABLESPACE);
        // The root of the dictionary's list of tables.
        server.open(SYSTEM_TABLESPACE).write_all_at(&EMPTY, 8 * PAGE_BYTES as u64).unwrap();
        assert_eq!(server.verify().await.as_deref(), Some("page 8 of ibdata1 is corrupt"));
    }

    #[tokio::test]
    async fn an_undo_tablespace_may_shrink_but_not_lose_pages() {
        let mut server = Server::start(2).await;
        let file = server.open("undo001");
        let length = file.metadata().unwrap().len();
        file.set_len(length - PAGE_BYTES as u64).unwrap();
        assert_eq!(server.verify().await.as_deref(), Some("undo001 is truncated"));
        file.set_len(length).unwrap();

        server.assert_intact_while_busy().await;
        let name = server.outdate_descriptors().await;
        // The headers of two rollback segments. The open transaction has changed at most one.
        for page in [3, 4] {
            server.open(&name).write_all_at(&EMPTY, page * PAGE_BYTES as u64).unwrap();
        }
        let damage = server.verify().await.unwrap();
        assert!(damage.ends_with(&format!(" of {name} is corrupt")), "{damage}");
    }

    #[test]
    fn only_an_outdated_descriptor_of_a_remaining_suspect_needs_writing() {
        let unwritten = Unwritten::from([("a".to_owned(), BTreeSet::from([0, 7]))]);
        for (name, page, expected) in [
            ("a", 7, (false, false)),
            ("a", 8, (true, true)),
            ("a", 16_390, (true, false)),
            ("a", MISSING_END, (true, true)),
            ("dropped", 8, (false, false)),
        ] {
            let mut suspects = Suspects::from([(name.to_owned(), vec![page])]);
            let is_outdated = drop_unwritten(&mut suspects, &unwritten);
            assert_eq!((!suspects.is_empty(), is_outdated), expected, "{name} {page}");
        }
    }

    #[test]
    fn only_allocated_pages_are_in_use() {
        assert_eq!([0, 5, 16_384, 16_385, 32_768].map(describing_page), [0, 0, 0, 16_384, 0]);
        let mut page = vec![0; PAGE_BYTES];
        // The second extent belongs to a segment, and its second page is free. The third has no descriptor yet.
        (page[190 + 23], page[190 + 24]) = (4, 0b1110);
        let used = [0, 64, 65, 128, 16_384, 16_384 + 64].map(|number| is_in_use(number, &page));
        assert_eq!(used, [true, true, false, false, false, true]);
    }
}
