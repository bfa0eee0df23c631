//! Sends the buffer's records in order, and releases those that are committed.

use crate::buffer::{Buffer, Position, Record};
use crate::clock::Clock;
use elpis_monitor::ModuleId;
use elpis_source_api::poller::{FromPoller, MAX_MESSAGE_BYTES, REPLAY_AFTER_S, WINDOW_BYTES};
use elpis_source_api::{CheckResult, Reading, encode, encode_frame};
use std::collections::BTreeMap;
use std::io;

/// Records are combined into a message until it has this many bytes.
const BATCH_BYTES: u64 = 32 << 10;
/// Maximum size of a record. With the records before it, it fits into a message.
const MAX_RECORD_BYTES: usize = MAX_MESSAGE_BYTES / 2;
const MAX_RECORD_READINGS: usize = 1_000;

/// A message that is not committed yet.
#[derive(Debug)]
struct Batch {
    start: Position,
    bytes: usize,
    /// When its first record was buffered, if it was sent late.
    late_since: Option<i64>,
    forced: Vec<ModuleId>,
}

/// The progress on one connection. The next one starts again with the oldest uncommitted record.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    /// The first unsent record.
    next: Position,
    in_flight: BTreeMap<u64, Batch>,
    last_number: u64,
}

/// Buffers results, in as many records as their size requires. Returns whether there was room for all.
pub(crate) fn store(buffer: &mut Buffer, mut record: Record) -> io::Result<bool> {
    let content = encode(&record).map_err(io::Error::other)?;
    match record.items.as_slice() {
        [] => Ok(true),
        all if all.len() <= MAX_RECORD_READINGS && content.len() <= MAX_RECORD_BYTES => {
            buffer.append(&content, all.len())
        }
        [one] => {
            let why = format!(
                "the result has {} bytes, more than a poller may send; select fewer values",
                content.len()
            );
            let error =
                |result: &CheckResult| CheckResult { found: Err(why), note: String::new(), ..*result };
            let readings = Vec::from_iter(one.check_result().map(error).map(Reading::Check));
            store(buffer, Record { items: readings, ..record })
        }
        all => {
            let readings = record.items.split_off(all.len() / 2);
            let second = Record { items: readings, ..record };
            Ok(store(buffer, record)? & store(buffer, second)?)
        }
    }
}

impl Delivery {
    /// Returns the next message, unless all is sent or the window is full. `now` is in Unix seconds.
    pub(crate) fn next_frame(
        &mut self,
        buffer: &mut Buffer,
        clock: &Clock,
        now: i64,
    ) -> io::Result<Option<Vec<u8>>> {
        if self.in_flight.values().map(|batch| batch.bytes).sum::<usize>() >= WINDOW_BYTES {
            return Ok(None);
        }
        let (start, mut readings, mut bytes, mut first_at) = (self.next, Vec::new(), 0, None);
        while bytes < BATCH_BYTES
            && let Some((mut record, end)) = buffer.read(self.next)?
        {
            bytes += if end.0 == self.next.0 { end.1 - self.next.1 } else { end.1 };
            self.next = end;
            let Some(correction_s) = clock.correction_s(record.era) else {
                buffer.losses.wrong_time += record.items.len() as u64;
                continue;
            };
            record.items.iter_mut().for_each(|reading| reading.shift(correction_s));
            first_at.get_or_insert(record.written_at + correction_s);
            readings.append(&mut record.items);
        }
        if bytes == 0 {
            return Ok(None);
        }
        let results = readings.iter().filter_map(Reading::check_result);
        let forced = results.filter(|result| result.forced).map(|result| result.module).collect();
        self.last_number += 1;
        let frame =
            encode_frame(&FromPoller::Results(self.last_number, readings)).map_err(io::Error::other)?;
        let late_since = first_at.filter(|at| now - at > i64::from(REPLAY_AFTER_S));
        self.in_flight.insert(self.last_number, Batch { start, bytes: frame.len(), late_since, forced });
        Ok(Some(frame))
    }

    /// Handles the commit of a message. Returns the checks of which it had forced runs.
    pub(crate) fn commit(&mut self, number: u64, buffer: &mut Buffer) -> io::Result<Vec<ModuleId>> {
        let batch = self.in_flight.remove(&number);
        buffer.release(self.in_flight.values().next().map_or(self.next, |oldest| oldest.start))?;
        Ok(batch.map(|batch| batch.forced).unwrap_or_default())
    }

    /// Returns the [delay](elpis_source_api::poller::Load::delay_s) of the results.
    pub(crate) fn delay_s(&self, buffer: &mut Buffer, clock: &Clock, now: i64) -> io::Result<u32> {
        let since = match self.in_flight.values().find_map(|batch| batch.late_since) {
            Some(since) => since,
            None => match buffer.read(self.next.max(buffer.start()))? {
                None => now,
                // Of a record with unknown times, it is certain only that it is old.
                Some((record, _)) => clock
                    .correction_s(record.era)
                    .map_or(now - i64::from(REPLAY_AFTER_S) - 1, |correction_s| {
                        record.written_at + correction_s
                    }),
            },
        };
        Ok(u32::try_from((now - since).max(0)).unwrap_or(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buffer::tests::append;
    use crate::clock::Local;
    use elpis_source_api::decode;
    use elpis_source_api::poller::Losses;

    fn send(delivery: &mut Delivery, buffer: &mut Buffer, clock: &Clock, now: i64) -> Vec<CheckResult> {
        let frame = delivery.next_frame(buffer, clock, now).unwrap().unwrap();
        let FromPoller::Results(_, readings) = decode(&frame[4..]).unwrap() else { panic!("no results") };
        readings.iter().map(|reading| reading.check_result().unwrap().clone()).collect()
    }

    fn slots(results: &[CheckResult]) -> Vec<i64> {
        results.iter().map(|result| result.slot).collect()
    }

    fn buffer() -> (tempfile::TempDir, Buffer) {
        let directory = tempfile::tempdir().unwrap();
        let buffer = Buffer::open(directory.path(), 64 << 20, Losses::default()).unwrap();
        (directory, buffer)
    }

    #[test]
    fn a_replay_lasts_until_it_is_committed_and_resumes_at_its_oldest_uncommitted_result() {
        let ((_directory, mut buffer), clock, mut delivery) =
            (buffer(), Clock::default(), Delivery::default());
        for slot in [10, 20, 100] {
            append(&mut buffer, 0, slot);
            assert_eq!(slots(&send(&mut delivery, &mut buffer, &clock, 100)), [slot]);
        }
        for (number, delay_s) in [(3, 90), (1, 80)] {
            delivery.commit(number, &mut buffer).unwrap();
            assert_eq!(delivery.delay_s(&mut buffer, &clock, 100).unwrap(), delay_s);
        }
        let mut delivery = Delivery::default();
        assert_eq!(slots(&send(&mut delivery, &mut buffer, &clock, 100)), [20, 100]);
        delivery.commit(1, &mut buffer).unwrap();
        assert_eq!((delivery.delay_s(&mut buffer, &clock, 100).unwrap(), buffer.bytes()), (0, 0));
    }

    #[test]
    fn times_of_a_wrong_clock_are_corrected_or_counted_as_lost() {
        let ((_directory, mut buffer), mut clock) = (buffer(), Clock::default());
        for boot in ["first", "second"] {
            clock.resume(boot, Local { boot_ms: 0, wall_ms: 0 });
            append(&mut buffer, clock.era(), 5);
        }
        clock.synchronize(1_000_000, (0, 0));
        assert_eq!(slots(&send(&mut Delivery::default(), &mut buffer, &clock, 1_010)), [1_005]);
        assert_eq!(buffer.losses.wrong_time, 1);
    }

    #[test]
    fn an_oversized_result_becomes_an_error_and_spares_the_others() {
        let (_directory, mut buffer) = buffer();
        let reading = |(slot, bytes): (i64, usize)| {
            let (found, note) = (Ok("x".repeat(bytes)), String::new());
            Reading::Check(CheckResult { module: ModuleId(1), shard: 2, slot, forced: false, found, note })
        };
        let readings = [(1, 1), (2, MAX_MESSAGE_BYTES), (3, 1)].map(reading).into();
        store(&mut buffer, Record { era: 0, written_at: 3, items: readings }).unwrap();
        let results = send(&mut Delivery::default(), &mut buffer, &Clock::default(), 3);
        let found: Vec<_> = results.iter().map(|result| (result.slot, result.found.is_ok())).collect();
        assert_eq!(found, [(1, true), (2, false), (3, true)]);
    }
}
