use super::*;

fn intake(limits: Limits) -> (tempfile::TempDir, Intake) {
    let folder = elpis_test_devices::disk_tempdir();
    let spool = Spool::open(folder.path(), limits).unwrap();
    let intake = Intake::open(spool, 7).unwrap();
    (folder, intake)
}

#[test]
fn returns_entries_in_acceptance_order_with_content() {
    let (_folder, intake) = intake(Limits::default());
    for (name, now) in [("a.1.data", 2_000), ("b.1.data", 1_000), ("c.1.data", 3_000)] {
        intake.accept(name, name.as_bytes(), 0x857, now).unwrap();
    }
    let spool = intake.spool();
    let read: Vec<Stored> =
        spool.entries(0x857).unwrap().iter().map(|entry| spool.read(entry).unwrap()).collect();
    let actual: Vec<(&str, i64)> =
        read.iter().map(|s| (s.header.name.as_str(), s.header.receive_ms)).collect();
    // Although the clock went backwards, b is not ordered before a.
    assert_eq!(actual, [("a.1.data", 2_000), ("b.1.data", 2_000), ("c.1.data", 3_000)]);
    assert!(read.iter().all(|s| s.content == s.header.name.as_bytes()));
    assert_eq!(spool.entries(1).unwrap(), []);
}

#[test]
fn deduplicates_same_content_and_rejects_name_clash_until_done() {
    let (_folder, intake) = intake(Limits::default());
    let first = intake.accept("a.1.data", b"one", 1, 10).unwrap();
    assert_eq!(
        intake.accept("a.1.data", b"one", 1, 20).unwrap(),
        Accepted::Duplicate(first.header().clone())
    );
    assert!(matches!(intake.accept("a.1.data", b"two", 1, 20), Err(SpoolError::Exists(_))));
    let spool = intake.spool();
    spool.mark_done(&spool.entries(1).unwrap()[0]).unwrap();
    assert!(matches!(intake.accept("a.1.data", b"two", 1, 30), Ok(Accepted::New(_))));
    assert!(spool.is_done(1, first.header().id()));
    assert_eq!(spool.done_entries().unwrap().len(), 1);
}

#[test]
fn order_and_index_survive_a_restart() {
    let (folder, intake) = intake(Limits::default());
    let first = intake.accept("a.1.data", b"one", 1, 10).unwrap().header().clone();
    drop(intake);
    fs::write(folder.path().join("tmp/half"), b"half").unwrap();
    let reopened = Intake::open(Spool::open(folder.path(), Limits::default()).unwrap(), 7).unwrap();
    assert_eq!(reopened.accept("a.1.data", b"one", 1, 5).unwrap(), Accepted::Duplicate(first.clone()));
    let second = reopened.accept("b.1.data", b"x", 1, 5).unwrap().header().clone();
    assert!(second.id() > first.id() && second.sequence > first.sequence);
    assert_eq!(reopened.backlog(), (2, 4));
    assert_eq!(fs::read_dir(folder.path().join("tmp")).unwrap().count(), 0);
}

#[test]
fn enforces_limits_and_releases_space() {
    let (_folder, intake) = intake(Limits { max_bytes: 4, max_entries: 2, ..Limits::default() });
    assert!(matches!(intake.accept("a", b"12345", 1, 1), Err(SpoolError::Full(_))));
    intake.accept("a", b"12", 1, 1).unwrap();
    intake.accept("b", b"1", 1, 1).unwrap();
    assert!(matches!(intake.accept("c", b"1", 1, 1), Err(SpoolError::Full(_))));
    let spool = intake.spool();
    spool.mark_done(&spool.entries(1).unwrap()[0]).unwrap();
    for entry in spool.done_entries().unwrap() {
        intake.delete(&entry).unwrap();
    }
    assert_eq!(intake.backlog(), (1, 1));
    intake.accept("c", b"1", 1, 1).unwrap();
}

#[test]
fn each_file_in_batch_gets_its_own_result() {
    let (_folder, intake) = intake(Limits { max_entries: 4, ..Limits::default() });
    intake.accept("known", b"1", 1, 5).unwrap();
    intake.accept("other", b"1", 1, 5).unwrap();
    let large = vec![b'x'; super::LARGE_FILE_BYTES];
    let offer = |name, content, shard| Offer { name, content, shard, now_ms: 10 };
    let accepted = intake.accept_all(&[
        offer("known", b"1", 1),
        offer("other", b"2", 1),
        offer("a", b"small", 2),
        offer("b", &large, 2),
        offer("c", b"one too many", 2),
    ]);
    let [
        Ok(Accepted::Duplicate(_)),
        Err(SpoolError::Exists(_)),
        Ok(Accepted::New(a)),
        Ok(Accepted::New(b)),
        last,
    ] = &accepted[..]
    else {
        panic!("{accepted:?}")
    };
    assert!(matches!(last, Err(SpoolError::Full(_))) && a.id() < b.id());
    let spool = intake.spool();
    let read: Vec<Stored> =
        spool.entries(2).unwrap().iter().map(|entry| spool.read(entry).unwrap()).collect();
    assert_eq!(read.iter().map(|stored| &stored.header).collect::<Vec<_>>(), [a, b]);
    assert!(read[0].content == b"small" && read[1].content == large);
    assert_eq!(intake.backlog().0, 4);

    for entry in spool.entries(2).unwrap() {
        intake.delete(&entry).unwrap();
    }
    // The same name twice in one batch: both entries are stored, and tracked until they are deleted.
    for entry in spool.entries(4).unwrap() {
        intake.delete(&entry).unwrap();
    }
    let accepted = intake.accept_all(&[offer("f", b"6", 4), offer("f", b"7", 4)]);
    assert!(accepted.iter().all(Result::is_ok), "{accepted:?}");
    assert_eq!((spool.entries(4).unwrap().len(), intake.backlog().0), (2, 4));
}

#[test]
fn stores_bad_file_with_reason_and_prunes_oldest() {
    let (folder, intake) = intake(Limits { max_bad_files: 2, ..Limits::default() });
    let spool = intake.spool();
    let reject = |name: &str, content: &[u8]| {
        intake.accept(name, content, 1, 1).unwrap();
        let entry = spool.entries(1).unwrap().remove(0);
        let losses = [(); 2].map(|()| spool.copy_to_bad(&[(&entry, r#"{"why":"no"}"#)]));
        assert!(losses.iter().all(|losses| losses.error.is_none()), "{losses:?}");
        intake.delete(&entry).unwrap();
        losses[0].deleted + losses[1].deleted
    };
    assert_eq!([reject("a", b"x"), reject("a", b"y")], [0, 0]);
    assert_eq!(
        fs::read(folder.path().join("bad/a")).unwrap(),
        b"x",
        "a reused name must not replace the earlier file"
    );
    assert_eq!([reject("b.reason", b"x"), reject("c", b"x")], [1, 1]);
    assert_eq!(fs::read_dir(folder.path().join("bad")).unwrap().count(), 4);
    assert_eq!(fs::read(folder.path().join("bad/c.reason")).unwrap(), br#"{"why":"no"}"#);
}

#[test]
fn detects_corruption_and_forwards_only_once() {
    let (_folder, intake) = intake(Limits::default());
    let spool = intake.spool();
    let header = intake.accept("a.1.data", b"abc", 1, 1).unwrap().header().clone();
    let entry = spool.entries(1).unwrap().remove(0);
    spool.forward(&entry, 2).unwrap();
    assert_eq!((spool.forward_entries().unwrap()[0].shard, spool.entries(1).unwrap().len()), (2, 0));
    let moved = spool.put(&Header { shard: 2, forwarded: true, ..header }, b"abc").unwrap();
    assert!(matches!(spool.forward(&moved, 3), Err(SpoolError::ForwardedTwice(_))));
    fs::write(moved.path(), b"{}\n").unwrap();
    assert!(matches!(spool.read(&moved), Err(SpoolError::Corrupt { .. })));
    assert_eq!(spool.copy_to_bad(&[(&moved, "{}")]).unsaved, 0);
}

#[test]
fn readiness_records_epoch_and_resets_on_restart() {
    let (folder, intake) = intake(Limits::default());
    let spool = intake.spool();
    assert!(spool.readiness().is_empty());
    let epochs = [(5, 9), (0xfff, u64::MAX)].into();
    spool.set_readiness(&epochs).unwrap();
    assert_eq!(spool.readiness(), epochs);
    let spool = Spool::open(folder.path(), Limits::default()).unwrap();
    assert_eq!(spool.readiness(), epochs);
    fs::write(folder.path().join("readiness"), "2\n005 9\n").unwrap();
    assert!(spool.readiness().is_empty(), "an unknown format version is ignored");
    fs::write(folder.path().join("readiness"), "1\nboot another\n005 9\n").unwrap();
    assert!(spool.readiness().is_empty(), "readiness from a previous boot is ignored");
    fs::write(folder.path().join("readiness"), "1\n005 9\nxyz\n006").unwrap();
    assert_eq!(spool.readiness(), [(5, 9)].into());
    Intake::open(spool.clone(), 7).unwrap();
    assert!(spool.readiness().is_empty());
}

#[test]
fn replicas_are_verified_and_stored_once() {
    let (_folder, intake) = intake(Limits::default());
    let header = Header {
        version: VERSION,
        name: "a.1.data".into(),
        receive_ms: 5,
        receiver: 2,
        sequence: 3,
        key: entry::report_key("a.1.data", b"abc"),
        shard: 1,
        forwarded: false,
    };
    assert!(intake.store_replica(&header, b"abd").is_err());
    assert!(intake.store_replica(&header, b"abc").unwrap());
    assert!(!intake.store_replica(&header, b"abc").unwrap());
    let spool = intake.spool();
    spool.mark_done(&spool.entries(1).unwrap()[0]).unwrap();
    assert!(!intake.store_replica(&header, b"abc").unwrap());
}

/// Renames all journal segments, replacing the prefix and boot ID with `to`.
fn rename_segments(folder: &Path, to: &str) {
    for name in segment::names(folder).unwrap() {
        let number = name.rsplit_once('-').unwrap().1;
        let journal = folder.join("journal");
        fs::rename(journal.join(&name), journal.join(format!("{to}-{number}"))).unwrap();
    }
}

fn reopen(folder: &Path) -> Intake {
    Intake::open(Spool::open(folder, Limits::default()).unwrap(), 7).unwrap()
}

fn contents(spool: &Spool, shard: u16) -> Vec<(String, Vec<u8>)> {
    let read = |entry: &Entry| spool.read(entry).map(|stored| (stored.header.name, stored.content)).unwrap();
    spool.entries(shard).unwrap().iter().map(read).collect()
}

#[test]
fn accepted_files_survive_power_failure() {
    let (folder, intake) = intake(Limits::default());
    for name in ["a.1.data", "b.1.data", "c.1.data"] {
        intake.accept(name, name.repeat(50).as_bytes(), 1, 10).unwrap();
    }
    let large = vec![7; 2 << 20];
    intake.accept("large.1.data", &large, 9, 10).unwrap();
    intake.spool().mark_done(&intake.spool().entries(1).unwrap()[0]).unwrap();
    drop(intake);
    // Append a torn record, which was never acknowledged.
    let journal = folder.path().join("journal");
    let path = journal.join(&segment::names(folder.path()).unwrap()[0]);
    let mut file = File::options().append(true).open(path).unwrap();
    io::Write::write_all(
        &mut file,
        &[segment::RECORD_MAGIC.as_slice(), &900_u32.to_le_bytes(), b"{\"vers"].concat(),
    )
    .unwrap();
    rename_segments(folder.path(), "loganotherboot");

    let reopened = reopen(folder.path());
    // The first entry is pending again; only its report key shows that it was committed.
    let expected =
        ["a.1.data", "b.1.data", "c.1.data"].map(|name| (name.to_owned(), name.repeat(50).into_bytes()));
    assert_eq!(contents(reopened.spool(), 1), expected);
    assert_eq!(contents(reopened.spool(), 9), [("large.1.data".to_owned(), large)]);
    assert_eq!(reopened.backlog().0, 4);
    assert_eq!(fs::read_dir(journal).unwrap().count(), 1, "the old segment is deleted");
}

/// Converts the spool to the layout of older versions: each entry has its own file, and the journal only
/// protects against power failures.
fn convert_to_legacy_layout(folder: &Path, intake: Intake, boot: &str) {
    let journal = folder.join("journal");
    let records = fs::read(journal.join(&segment::names(folder).unwrap()[0])).unwrap();
    intake.clean_up(true).unwrap();
    drop(intake);
    fs::write(journal.join(format!("{boot}-0000000000000001")), records).unwrap();
}

#[test]
fn recovers_legacy_layout_after_power_failure() {
    let (folder, intake) = intake(Limits::default());
    let names = ["whole.1.data", "gone.1.data", "empty.1.data", "half.1.data", "another.1.data"];
    for (shard, name) in (1..).zip(names) {
        intake.accept(name, name.repeat(50).as_bytes(), shard, 10).unwrap();
    }
    convert_to_legacy_layout(folder.path(), intake, "before");
    let spool = Spool::open(folder.path(), Limits::default()).unwrap();
    let path = |shard: u16| spool.files(shard).unwrap()[0].path().to_owned();
    fs::remove_dir_all(path(2).parent().unwrap()).unwrap();
    fs::write(path(3), b"").unwrap();
    fs::write(path(4), &fs::read(path(4)).unwrap()[..200]).unwrap();
    // A reused file that still holds its previous content.
    fs::write(path(5), fs::read(path(1)).unwrap()).unwrap();
    let reopened = reopen(folder.path());
    for (shard, name) in (1..).zip(names) {
        assert_eq!(contents(reopened.spool(), shard), [(name.to_owned(), name.repeat(50).into_bytes())]);
    }
    assert_eq!(reopened.backlog().0, 5);
}

#[test]
fn rewrites_entries_after_failed_sync() {
    let (folder, intake) = intake(Limits::default());
    for name in ["a.1.data", "b.1.data"] {
        intake.accept(name, b"value", 1, 10).unwrap();
    }
    convert_to_legacy_layout(folder.path(), intake, "doubtful");
    let spool = Spool::open(folder.path(), Limits::default()).unwrap();
    spool.mark_done(&spool.entries(1).unwrap()[0]).unwrap();
    let inode = |path: &Path| std::os::unix::fs::MetadataExt::ino(&fs::metadata(path).unwrap());
    let entry = spool.entries(1).unwrap().remove(0);
    let before = inode(entry.path());
    let reopened = reopen(folder.path());
    assert_ne!(inode(entry.path()), before);
    assert_eq!(
        (reopened.spool().entries(1).unwrap().len(), reopened.backlog().0),
        (1, 1),
        "a committed entry stays committed"
    );
}

#[test]
fn quarantines_corrupt_record_and_recovers_the_rest() {
    let (folder, intake) = intake(Limits::default());
    for name in ["a.1.data", "b.1.data", "c.1.data"] {
        intake.accept(name, b"value", 1, 10).unwrap();
    }
    drop(intake);
    let journal = folder.path().join("journal").join(&segment::names(folder.path()).unwrap()[0]);
    let mut bytes = fs::read(&journal).unwrap();
    let at = bytes.windows(8).position(|window| window == b"b.1.data").unwrap();
    bytes[at] = b'x';
    fs::write(&journal, bytes).unwrap();
    let reopened = reopen(folder.path());
    let names: Vec<String> = contents(reopened.spool(), 1).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["a.1.data", "c.1.data"]);
    assert_eq!(
        fs::read_dir(folder.path().join("bad")).unwrap().count(),
        2,
        "the corrupt record and its reason"
    );
}

#[test]
fn cleanup_moves_pending_entries_to_files_and_deletes_segments() {
    let (folder, intake) = intake(Limits::default());
    std::thread::scope(|threads| {
        for thread in 0..8 {
            let intake = &intake;
            threads.spawn(move || {
                for number in 0..40 {
                    intake.accept(&format!("{thread}-{number}"), b"value", thread, 10).unwrap();
                }
            });
        }
    });
    let bytes = || {
        let files = fs::read_dir(folder.path().join("journal")).unwrap().flatten();
        files.map(|file| file.metadata().unwrap().len()).sum::<u64>()
    };
    let spool = intake.spool();
    intake.clean_up(false).unwrap();
    assert!(bytes() > 320 * 100, "the segment is too young to be removed");
    assert_eq!(spool.files(3).unwrap(), [], "no entry has its own file yet");
    spool.mark_all_done(&spool.entries(3).unwrap()).unwrap();
    intake.delete_all(&spool.entries(4).unwrap()).unwrap();
    intake.clean_up(true).unwrap();
    assert_eq!((bytes(), intake.backlog().0), (0, 280));
    assert_eq!([2, 3, 4].map(|shard| spool.files(shard).unwrap().len()), [40, 0, 0]);
    assert_eq!(spool.done_entries().unwrap().len(), 40, "other nodes may still hold replicas");
    assert_eq!(fs::read_dir(folder.path().join("done")).unwrap().count(), 1, "the status log is deleted");
}

#[test]
fn tail_continues_after_segment_is_deleted() {
    let (_folder, intake) = intake(Limits::default());
    let spool = intake.spool();
    let mut tail = spool.tail();
    let mut poll = |followed: &[u16], new: &[u16]| {
        let update = tail.poll(|shard| followed.contains(&shard), &new.iter().copied().collect()).unwrap();
        let names: Vec<String> =
            update.entries.iter().map(|entry| spool.read(entry).unwrap().header.name).collect();
        (names.join(" "), update)
    };
    for (name, shard) in [("a", 1), ("b", 2), ("c", 1), ("d", 3)] {
        intake.accept(name, name.as_bytes(), shard, 10).unwrap();
    }
    let (names, update) = poll(&[1], &[]);
    assert_eq!(names, "a c");
    assert_eq!(poll(&[1], &[]).0, "");
    // For a new shard, all pending entries are returned. Entries of other shards are not repeated.
    intake.accept("e", b"e", 1, 10).unwrap();
    intake.accept("f", b"f", 2, 10).unwrap();
    intake.delete(&spool.entries(2).unwrap()[0]).unwrap();
    assert_eq!(poll(&[1], &[2]).0, "e f");

    // The segment is deleted while two entries are being processed, just after one of them was marked as
    // done.
    spool.mark_done(&update.entries[0]).unwrap();
    intake.clean_up(true).unwrap();
    assert!(poll(&[1], &[]).1.segment_deleted);
    let c = &update.entries[1];
    assert_eq!(spool.read(c).unwrap().content, b"c");
    assert_eq!(spool.relocated(c).map(|entry| spool.read(&entry).unwrap().content), Some(b"c".to_vec()));
    spool.mark_done(c).unwrap();
    assert_eq!(contents(spool, 1).len(), 1, "only e is pending");
    assert_eq!(spool.done_entries().unwrap().len(), 2);
    assert_eq!(intake.done_entries(&mut DirCache::default()).unwrap().len(), 2);
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(60))]
    /// For any sequence of operations, each accepted file is pending exactly once until it is marked as done.
    #[test]
    fn each_file_is_pending_exactly_once_until_done(steps in proptest::collection::vec((0u8..8, 0usize..6), 1..40)) {
        let (folder, mut intake) = intake(Limits::default());
        let (mut pending, mut done) = (Vec::new(), 0);
        for (number, (step, which)) in steps.into_iter().enumerate() {
            let spool = intake.spool().clone();
            match step {
                0..=3 => {
                    let name = format!("{number}.data");
                    intake.accept(&name, b"value", 1, 10).unwrap();
                    pending.push(name);
                }
                4 if which < pending.len() => {
                    spool.mark_done(&spool.entries(1).unwrap()[which]).unwrap();
                    pending.remove(which);
                    done += 1;
                }
                5 => {
                    let committed = intake.done_entries(&mut DirCache::default()).unwrap();
                    proptest::prop_assert_eq!(committed.len(), done);
                    intake.delete_all(&committed).unwrap();
                    done = 0;
                }
                6 => intake.clean_up(true).unwrap(),
                7 => {
                    drop(intake);
                    intake = reopen(folder.path());
                }
                _ => {}
            }
            let names: Vec<String> = contents(&spool, 1).into_iter().map(|(name, _)| name).collect();
            proptest::prop_assert_eq!(&names, &pending);
            proptest::prop_assert_eq!(intake.entries(1).unwrap().len(), pending.len());
        }
    }
}
