//! `tsample_block`. The blocks of a module do not overlap, and only the last of each day has room.
//!
//! The table is ordered by day, so that it is written sequentially. The current day's blocks grow with every compaction,
//! which leaves their pages half empty. They are therefore *open*, and kept apart until they are sealed.

use super::bits::BitArray;
use super::block::{Block, MAX_SAMPLES, Numbers, Times};
use super::day_of;
use super::sql::{self, Order, once};
use crate::db::bulk::Bulk;
use crate::db::columns::Reader;
use elpis_monitor::ModuleId;
use futures_util::TryStreamExt;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::ops::Range;

pub(super) const BY_MODULE: &str = "tsample_block FORCE INDEX (module)";

macro_rules! columns {
    () => {
        "is_open, id_agent_module, day, sample_count, minimum, maximum, weighted_sum, time_base, time_step, time_unit, \
         time_bits, times, ordinal_bits, ordinals, number_base, decimals, number_bits, numbers, first_second, first_n, last_second"
    };
}

pub(super) const UPSERT: Bulk = Bulk {
    head: concat!("INSERT INTO tsample_block (", columns!(), ") VALUES "),
    row: "(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE sample_count=VALUES(sample_count), minimum=VALUES(minimum), maximum=VALUES(maximum), \
        weighted_sum=VALUES(weighted_sum), time_base=VALUES(time_base), time_step=VALUES(time_step), \
        time_unit=VALUES(time_unit), time_bits=VALUES(time_bits), times=VALUES(times), ordinal_bits=VALUES(ordinal_bits), \
        ordinals=VALUES(ordinals), number_base=VALUES(number_base), decimals=VALUES(decimals), \
        number_bits=VALUES(number_bits), numbers=VALUES(numbers), last_second=VALUES(last_second)",
    idempotent: true,
};
/// Each connection keeps its prepared statements, and every placeholder takes memory in the server.
const BLOCKS_PER_UPSERT: usize = 64;
pub(super) const DELETE: &str = "DELETE b FROM JSON_TABLE(?, '$[*]' COLUMNS (is_open TINYINT UNSIGNED PATH '$[0]', day BIGINT PATH '$[1]', id INT UNSIGNED PATH '$[2]', \
    first_second MEDIUMINT PATH '$[3]', first_n SMALLINT UNSIGNED PATH '$[4]')) v \
    STRAIGHT_JOIN tsample_block b FORCE INDEX (PRIMARY) ON b.is_open=v.is_open AND b.day=v.day AND b.id_agent_module=v.id \
    AND b.first_second=v.first_second AND b.first_n=v.first_n";

/// The primary key: whether the block is open, its day and module, and the second and ordinal of its first sample.
pub(crate) type BlockKey = (u8, i64, u32, i32, u16);

/// A block, or its key if it is damaged.
pub(super) type Stored = Result<BlockRow, BlockKey>;

pub(super) fn key_of(stored: &Stored) -> BlockKey {
    stored.as_ref().map_or_else(|key| *key, BlockRow::key)
}

#[derive(PartialEq)]
pub(super) struct BlockRow {
    pub(super) is_open: bool,
    /// Whether a checksum follows the values in `numbers`, where SQL does not read it.
    pub(super) has_checksum: bool,
    pub(super) module: ModuleId,
    pub(super) block: Block,
}

impl BlockRow {
    pub(super) fn key(&self) -> BlockKey {
        let (day, first) = (self.block.day, self.block.first());
        (self.is_open.into(), day, self.module.0, (first.at - day) as i32, first.n)
    }

    fn decode(row: &MySqlRow) -> Result<Stored, sqlx::Error> {
        let r = &mut Reader::new(row);
        let array =
            |r: &mut Reader<'_>| Ok::<_, sqlx::Error>(BitArray { width: r.take()?, bytes: r.take()? });
        let (is_open, module) = (r.take()?, r.take()?);
        let block = Block {
            day: r.take()?,
            count: r.take()?,
            min: r.take()?,
            max: r.take()?,
            weighted_sum: r.take()?,
            times: Times { base: r.take()?, step: r.take()?, unit: r.take()?, deviations: array(r)? },
            ordinals: array(r)?,
            numbers: Numbers { base: r.take()?, decimals: r.take()?, offsets: array(r)? },
        };
        let key: BlockKey = (is_open, block.day, module, r.take()?, r.take()?);
        Ok(BlockRow::verify(key, r.take()?, block))
    }

    /// Checks the columns of a stored block.
    fn verify(key: BlockKey, last_second: i32, mut block: Block) -> Stored {
        let (module, offsets) = (ModuleId(key.2), &mut block.numbers.offsets);
        let checksum = offsets.bytes.split_off(offsets.size_for(block.count.into()).min(offsets.bytes.len()));
        let row = BlockRow { is_open: key.0 != 0, has_checksum: !checksum.is_empty(), module, block };
        let is_intact = (!row.has_checksum || checksum == row.block.checksum(module))
            && row.block.is_intact()
            && row.key() == key
            && row.block.last().at == key.1 + i64::from(last_second);
        if is_intact { Ok(row) } else { Err(key) }
    }

    /// Returns the column `numbers`.
    fn numbers(&self) -> Vec<u8> {
        let checksum = self.has_checksum.then(|| self.block.checksum(self.module));
        self.block.numbers.offsets.bytes.iter().chain(checksum.iter().flatten()).copied().collect()
    }
}

/// The literals of a row in a backup, by column.
struct Literals<'a>(Vec<(&'a str, &'a str)>);

impl Literals<'_> {
    fn text(&self, column: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| *name == column).map(|(_, literal)| *literal)
    }

    fn number<T: std::str::FromStr>(&self, column: &str) -> Option<T> {
        self.text(column)?.trim_matches('\'').parse().ok()
    }

    fn array(&self, width: &str, bytes: &str) -> Option<BitArray> {
        let bytes = hex::decode(self.text(bytes)?.strip_prefix("x'")?.strip_suffix('\'')?).ok()?;
        Some(BitArray { width: self.number(width)?, bytes })
    }

    /// Returns `None` if a column is missing or malformed.
    fn is_intact_block(&self) -> Option<bool> {
        let block = Block {
            day: self.number("day")?,
            count: self.number("sample_count")?,
            min: self.number("minimum")?,
            max: self.number("maximum")?,
            weighted_sum: self.number("weighted_sum"),
            times: Times {
                base: self.number("time_base")?,
                step: self.number("time_step")?,
                unit: self.number("time_unit")?,
                deviations: self.array("time_bits", "times")?,
            },
            ordinals: self.array("ordinal_bits", "ordinals")?,
            numbers: Numbers {
                base: self.number("number_base")?,
                decimals: self.number("decimals")?,
                offsets: self.array("number_bits", "numbers")?,
            },
        };
        let (is_open, module): (u8, u32) = (self.number("is_open")?, self.number("id_agent_module")?);
        let key: BlockKey =
            (is_open, block.day, module, self.number("first_second")?, self.number("first_n")?);
        Some(BlockRow::verify(key, self.number("last_second")?, block).is_ok())
    }
}

/// Returns whether a row of `tsample_block`, written as an SQL tuple of these columns, can be decoded.
pub fn is_intact_block(columns: &[&str], tuple: &str) -> bool {
    let literals = tuple.trim_start_matches('(').trim_end_matches(')').split(',');
    Literals(columns.iter().copied().zip(literals).collect()).is_intact_block() == Some(true)
}

/// Returns the condition for the blocks of the days that `range` touches.
fn on_days(modules: &[ModuleId], range: &Range<i64>) -> String {
    let (from, to) = sql::bounds(range);
    format!("{} AND day>={} AND day<{to}", sql::module_in(modules), day_of(from))
}

/// Returns the condition for the blocks that may have samples in `range`.
pub(super) fn overlapping(modules: &[ModuleId], range: &Range<i64>) -> String {
    let (from, to) = sql::bounds(range);
    format!("({} AND day+last_second>={from} AND day+first_second<{to})", on_days(modules, range))
}

/// Returns the condition for the blocks that have all their samples in `range`.
pub(super) fn contained(modules: &[ModuleId], range: &Range<i64>) -> String {
    let (from, to) = sql::bounds(range);
    format!("({} AND day+first_second>={from} AND day+last_second<{to})", on_days(modules, range))
}

/// Returns the condition for the blocks that a change within `range` rewrites: up to the end of each day.
pub(super) fn affected(modules: &[ModuleId], range: &Range<i64>) -> String {
    let from = sql::clamp(range.start);
    format!("({} AND (day+last_second>={from} OR sample_count<{MAX_SAMPLES}))", on_days(modules, range))
}

pub(super) fn select(condition: &str, order: Order, limit: usize) -> String {
    format!(
        "(SELECT {0} FROM {BY_MODULE} WHERE {condition} \
         ORDER BY id_agent_module {1}, day {1}, first_second {1}, first_n {1} LIMIT {limit})",
        columns!(),
        order.sql()
    )
}

/// Selects the blocks in the order of the primary key, from a position on.
pub(super) fn select_from((is_open, day, module): (u8, i64, u32), limit: usize) -> String {
    format!(
        "SELECT {} FROM tsample_block FORCE INDEX (PRIMARY) WHERE is_open>{is_open} OR (is_open={is_open} AND day>{day}) \
         OR (is_open={is_open} AND day={day} AND id_agent_module>={module}) ORDER BY is_open, day, id_agent_module LIMIT {limit}",
        columns!()
    )
}

/// Runs a [`select`], or a union of several.
pub(super) async fn fetch(c: &mut MySqlConnection, sql: String) -> Result<Vec<Stored>, sqlx::Error> {
    let (mut rows, mut blocks) = (once(sql).fetch(c), Vec::new());
    while let Some(row) = rows.try_next().await? {
        blocks.push(BlockRow::decode(&row)?);
    }
    Ok(blocks)
}

/// Returns the keys and sample counts of up to `limit` blocks, without decoding them.
pub(super) async fn list(
    c: &mut MySqlConnection,
    condition: &str,
    limit: u32,
) -> Result<Vec<(BlockKey, u16)>, sqlx::Error> {
    let sql = format!(
        "SELECT is_open, day, id_agent_module, first_second, first_n, sample_count FROM {BY_MODULE} WHERE {condition} LIMIT {limit}"
    );
    let decode = |row: &MySqlRow| {
        let mut r = Reader::new(row);
        Ok(((r.take()?, r.take()?, r.take()?, r.take()?, r.take()?), r.take()?))
    };
    once(sql).fetch_all(c).await?.iter().map(decode).collect()
}

pub(super) async fn upsert(c: &mut MySqlConnection, mut rows: Vec<BlockRow>) -> Result<(), sqlx::Error> {
    rows.sort_by_cached_key(BlockRow::key);
    for rows in rows.chunks(BLOCKS_PER_UPSERT) {
        UPSERT
            .run_keeping(
                usize::MAX,
                c,
                rows,
                |row| usize::from(row.block.count) * 13 + 128,
                |q, row| {
                    let (is_open, day, module, first_second, first_n) = row.key();
                    let block @ Block { times, ordinals, numbers, .. } = &row.block;
                    q.add(is_open);
                    q.add(module);
                    q.add(day);
                    q.add(block.count);
                    q.add(block.min);
                    q.add(block.max);
                    q.add(block.weighted_sum);
                    q.add(times.base);
                    q.add(times.step);
                    q.add(times.unit);
                    q.add(times.deviations.width);
                    q.add(times.deviations.bytes.as_slice());
                    q.add(ordinals.width);
                    q.add(ordinals.bytes.as_slice());
                    q.add(numbers.base);
                    q.add(numbers.decimals);
                    q.add(numbers.offsets.width);
                    q.add(row.numbers());
                    q.add(first_second);
                    q.add(first_n);
                    q.add(block.last().at - day);
                },
            )
            .await?;
    }
    Ok(())
}

pub(super) async fn delete(c: &mut MySqlConnection, keys: &[BlockKey]) -> Result<(), sqlx::Error> {
    if !keys.is_empty() {
        sqlx::query(DELETE).bind(serde_json::json!(keys).to_string()).execute(c).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::samples::{Sample, block::encode};

    #[test]
    fn decodes_a_block_in_a_backup() {
        let columns: Vec<&str> = columns!().split(',').map(str::trim).collect();
        // The values 1.5 and 2.5, at the seconds 10 and 310.
        let tuple = "(0,7,86400,2,'1.5','2.5','450',10,300,300,0,x'',0,x'',15,1,4,x'A0',10,0,310)";
        assert!(is_intact_block(&columns, tuple));
        for (intact, damaged) in [("x'A0'", "x'A1'"), ("x'A0'", "x'A'"), ("'450'", "NULL"), (",310)", ")")] {
            assert!(!is_intact_block(&columns, &tuple.replace(intact, damaged)), "{damaged}");
        }
        let with_checksum = tuple.replace("x'A0'", "x'A061E58C34'");
        assert!(is_intact_block(&columns, &with_checksum));
        assert!(!is_intact_block(&columns, &with_checksum.replace("(0,7,", "(0,6,")));
    }

    #[test]
    fn the_checksum_reveals_every_changed_bit() {
        let sample =
            |i: i64| Sample { at: i * 300 + i % 3, n: (i % 2) as u16, value: ((i + 1) * 7919 % 251) as f64 };
        let block = encode(&Vec::from_iter((0..64).map(sample))).next().unwrap();
        let row = BlockRow { is_open: false, has_checksum: true, module: ModuleId(7), block };
        let (mut stored, last_second) = (row.block.clone(), row.block.last().at as i32);
        stored.numbers.offsets.bytes = row.numbers();
        assert!(BlockRow::verify(row.key(), last_second, stored.clone()).is_ok_and(|read| read == row));
        for bit in 0..(16 + 8 + 64 + 4) * 8 {
            let mut changed = stored.clone();
            let arrays = [&mut changed.times.deviations, &mut changed.ordinals, &mut changed.numbers.offsets];
            *arrays.into_iter().flat_map(|array| &mut array.bytes).nth(bit / 8).unwrap() ^= 1 << (bit % 8);
            assert!(BlockRow::verify(row.key(), last_second, changed).is_err(), "bit {bit}");
        }
    }
}
