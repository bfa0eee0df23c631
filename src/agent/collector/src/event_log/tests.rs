//! Runs the reader against a log in memory.

use super::*;
use elpis_agent_config::EventType;
use std::ops::RangeInclusive;
use std::time::Duration;

#[derive(Default)]
struct Log {
    /// Each event's record number, XML and message.
    events: Vec<(u64, String, String)>,
    next: usize,
    fails_at: Option<usize>,
}

fn event_xml(record: u64, second: i64) -> String {
    format!(
        "<Event xmlns='http://schemas.microsoft.com/win/2004/08/events/event'><System>\
         <Provider Name='Microsoft-Windows-Desk' EventSourceName='R&amp;D'/><EventID Qualifiers='49152'>7</EventID>\
         <Level>1</Level><Keywords>0x8010000000000000</Keywords><TimeCreated SystemTime='{:.7}'/>\
         <EventRecordID>{record}</EventRecordID><Security/></System>\
         <EventData><Data Name='a'>1 &lt; 2</Data><Data/><Data>x & y</Data></EventData></Event>",
        jiff::Timestamp::new(second, 100).unwrap()
    )
}

impl Log {
    /// Adds an event for each second, with that number as its message.
    fn write(&mut self, seconds: RangeInclusive<i64>) {
        for second in seconds {
            let record = self.events.last().map_or(1, |event| event.0 + 1);
            self.events.push((record, event_xml(record, second), second.to_string()));
        }
    }
}

impl EventLog for Log {
    fn seek(&mut self, start: Start<'_>) -> io::Result<()> {
        let newest = self.events.len().saturating_sub(1);
        self.next = match start {
            Start::Oldest => 0,
            Start::Newest => newest,
            Start::Bookmark(text) => {
                let record: u64 = text.trim().parse().unwrap();
                self.events.partition_point(|event| event.0 < record).min(newest)
            }
        };
        Ok(())
    }

    fn advance(&mut self) -> io::Result<bool> {
        if self.fails_at == Some(self.next) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.next += 1;
        Ok(self.next <= self.events.len())
    }

    fn xml(&mut self) -> io::Result<String> {
        Ok(self.events[self.next - 1].1.clone())
    }

    fn message(&mut self, _: &str) -> Option<String> {
        Some(self.events[self.next - 1].2.clone())
    }

    fn bookmark(&mut self) -> io::Result<String> {
        Ok(format!("\r\n{}", self.events[self.next - 1].0))
    }
}

/// A module whose agent restarts before every run.
struct Site {
    log: Log,
    dir: tempfile::TempDir,
    filter: EventFilter,
    max_bytes: Option<usize>,
    timeout: Duration,
}

impl Site {
    /// Returns it after its first run, which found the events 1 to `count` and was not committed.
    fn new(count: i64) -> Site {
        let mut site = Site {
            log: Log::default(),
            dir: tempfile::tempdir().unwrap(),
            filter: EventFilter::default(),
            max_bytes: Some(1 << 20),
            timeout: Duration::from_secs(600),
        };
        site.log.write(1..=count);
        assert_eq!(site.read().unwrap().0, NewLines::default());
        site
    }

    fn read(&mut self) -> io::Result<(NewLines, Checkpoint)> {
        let mut reader = EventReader::new(Some(self.dir.path().join("position")));
        let search = Search {
            filter: &self.filter,
            max_bytes: self.max_bytes,
            deadline: Instant::now() + self.timeout,
        };
        Ok((reader.read(&mut self.log, &search)?, reader.checkpoint().unwrap()))
    }

    #[track_caller]
    fn expect(&mut self, lines: &[&str], warning: &str) {
        let (new, checkpoint) = self.read().unwrap();
        checkpoint.save().unwrap();
        assert_eq!(new.lines, lines);
        assert!(
            new.warnings.concat().contains(warning) && new.warnings.is_empty() == warning.is_empty(),
            "{new:?}"
        );
    }
}

#[test]
fn reports_each_event_until_it_is_committed() {
    for count in [0, 3] {
        let mut site = Site::new(count);
        site.log.write(4..=5);
        assert_eq!(site.read().unwrap().0.line_count, 2);
        site.expect(&["4", "5"], "");
        site.expect(&[], "");
    }
}

#[test]
fn continues_after_a_log_was_cleared_overwritten_or_cut_short() {
    for removed in [0..3, 2..3] {
        for count in [0, 1, 4] {
            let mut site = Site::new(3);
            site.log.events.drain(removed.clone());
            site.log.write(4..=3 + count as i64);
            site.expect(&["4", "5", "6", "7"][..count], "cleared or overwritten");
            // The clock was set back.
            site.log.write(1..=1);
            site.expect(&["1"], "");
        }
    }
    let mut site = Site::new(3);
    site.log.write(4..=6);
    site.log.events.drain(..4);
    site.expect(&["5", "6"], "cleared or overwritten");
}

#[test]
fn a_limit_delays_events_but_loses_none() {
    let mut site = Site::new(3);
    site.log.events.pop();
    site.log.write(4..=1_500);
    site.timeout = Duration::ZERO;
    for lines in [&[][..], &[], &["4"]] {
        site.expect(lines, "the rest is late");
    }
    (site.timeout, site.max_bytes) = (Duration::from_secs(600), Some(2));
    site.expect(&["5", "6"], "the rest is late");
    site.max_bytes = Some(1 << 20);
    assert_eq!(site.read().unwrap().0.lines.last().unwrap(), "1006");
    site.max_bytes = None;
    assert_eq!(site.read().unwrap().0, NewLines { line_count: 1_494, ..NewLines::default() });
}

#[test]
fn errors_neither_lose_nor_block_other_events() {
    let mut site = Site::new(1);
    site.log.write(2..=5);
    site.log.fails_at = Some(2);
    site.expect(&["2"], "timed out");
    assert!(site.read().is_err());
    site.log.fails_at = None;
    site.log.events[3].1.truncate(90);
    site.expect(&["3", "5"], "unreadable");
    std::fs::write(site.dir.path().join("position"), "x\n").unwrap();
    site.expect(&[], "damaged");
    site.expect(&[], "");
}

#[test]
fn the_pattern_applies_to_the_message_or_else_the_data() {
    let mut site = Site::new(0);
    site.log.write(1..=3);
    site.log.events[0].2 = "Failed.\r\n\r\nType:\t\t3\r\n".into();
    site.log.events[1].2.clear();
    site.filter.pattern = "Type: 3|1 < 2".parse().ok();
    site.expect(&["Failed. Type: 3", "Microsoft-Windows-Desk event 7; 1 < 2; x & y"], "");
}

#[test]
fn filters_by_type_code_and_application() {
    use EventType::{AuditFailure, AuditSuccess, Critical, Error, Information, Verbose, Warning};
    let xml = event_xml(1, 1);
    let passes = |types: &[EventType], codes: &[u16], application: &str| {
        let (types, codes, application) = (types.to_vec(), codes.to_vec(), Some(application.to_owned()));
        Event::parse(&xml).unwrap().passes(&EventFilter {
            types,
            codes,
            application,
            ..EventFilter::default()
        })
    };
    assert!(passes(&[Critical], &[6, 7], "Microsoft-Windows-Desk"));
    assert!(passes(&[Warning, Error], &[], "desk") && passes(&[AuditFailure], &[], "R&D"));
    assert!(!passes(&[Warning, Information, Verbose, AuditSuccess], &[], "Desk"));
    assert!(!passes(&[], &[6], "Desk") && !passes(&[], &[], "Des"));
}
