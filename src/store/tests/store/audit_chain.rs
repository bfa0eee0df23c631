//! Tests of the audit log's hash chain: each kind of tampering, and each legitimate discontinuity.

use elpis_store::audit_integrity::FindingKind::{
    Deleted, Forged, Inserted, Missing, Modified, Recomputed, Truncated, Unconfirmed,
};
use elpis_store::audit_integrity::{
    AUDIT_JOB, AcceptBreak, ChainKey, Extent, FindingKind, SignedHead, Verification,
};
use elpis_store::testdb::TestDb;
use elpis_store::{CommitError, Store, Writer};
use sqlx::{AssertSqlSafe, Executor};

const NOW: i64 = 1_795_000_000;
const EXPIRED: i64 = NOW - 401 * 86_400;

struct Log {
    db: TestDb,
    store: Store,
    writer: Writer,
    key: ChainKey,
    /// The head that Raft would hold.
    head: SignedHead,
}

fn key(byte: u8) -> ChainKey {
    ChainKey::derive(Some([byte; 32])).unwrap()
}

/// Returns the statement that inserts the records with the IDs of a MariaDB sequence, such as `1_to_5`.
fn insert(ids: &str, timestamp: i64) -> String {
    format!(
        "INSERT INTO taudit (id_audit, order_key, utimestamp, id_user, means, operation, summary, detail) \
         SELECT seq, seq, {timestamp}, 'kim', 'api', 'module set', CONCAT('größer ', seq), '[]' FROM seq_{ids}"
    )
}

impl Log {
    async fn empty() -> Log {
        let db = TestDb::fresh().await.unwrap();
        let (store, writer) = (db.store().await.unwrap(), Writer::for_job(AUDIT_JOB, 1));
        store.register(&writer).await.unwrap();
        Log { db, store, writer, key: key(1), head: SignedHead::default() }
    }

    /// Creates the records 10, 20, … 100, with heads at links 5 and 10.
    async fn sealed() -> Log {
        let mut log = Log::empty().await;
        for ids in ["10_to_50_step_10", "60_to_100_step_10"] {
            log.add(ids, NOW).await;
            log.seal().await;
        }
        log
    }

    async fn sql(&self, sql: &str) {
        self.db.execute(sql).await.unwrap();
    }

    async fn add(&self, ids: &str, timestamp: i64) {
        self.sql(&insert(ids, timestamp)).await;
        self.chain(self.verify().await.settled_id, self.head.sequence).await;
    }

    async fn chain(&self, after_id: u64, last_used: u64) {
        loop {
            let records = self.store.unchained_audit_records(after_id).await.unwrap();
            if records.is_empty() {
                return;
            }
            let tip = self.store.audit_chain_tip().await.unwrap().position;
            self.store.chain_audit_records(&self.writer, &records, &tip, last_used).await.unwrap();
        }
    }

    async fn seal(&mut self) {
        let tip = self.store.audit_chain_tip().await.unwrap();
        self.head = self.key.sign_head(tip.position, tip.max_record_id, NOW);
        self.store.save_audit_head(&self.writer, &self.head).await.unwrap();
    }

    async fn verify(&self) -> Verification {
        self.store.verify_audit_chain(&self.key, &self.head, Extent::All, NOW).await.unwrap()
    }

    async fn findings(&self) -> Vec<(FindingKind, Option<u64>)> {
        self.verify().await.findings.iter().map(|finding| (finding.kind, finding.record_id)).collect()
    }

    async fn accept_with(&self, key: ChainKey) {
        let (findings, user, reason) =
            (self.verify().await.findings, "robin".into(), "ticket \"7\" \\ größer 😀".into());
        let command = AcceptBreak { key, head_sequence: self.head.sequence, findings, user, reason };
        self.store.run_command(&self.writer, &command, NOW).await.unwrap();
    }

    async fn recover(&mut self, is_restore: bool) {
        let recorded = self.store.record_audit_recovery(
            &self.writer,
            &self.key,
            &self.head,
            ("recovered", is_restore),
            NOW,
        );
        self.head = recorded.await.unwrap().0;
    }

    /// Removes everything after a link, as a restore would.
    async fn cut_after(&self, sequence: u64) {
        self.sql(&format!(
            "DELETE FROM taudit WHERE id_audit IN (SELECT id_audit FROM taudit_chain WHERE seq>{sequence}); \
             DELETE FROM taudit_chain WHERE seq>{sequence}; DELETE FROM taudit_head WHERE seq>{sequence}"
        ))
        .await;
    }

    /// Modifies record 70, and rebuilds the links after the first head.
    async fn recompute(&self, user: &str) {
        self.sql(&format!(
            "UPDATE taudit SET id_user='{user}' WHERE id_audit=70; DELETE FROM taudit_chain WHERE seq>5"
        ))
        .await;
        self.chain(0, 0).await;
    }

    async fn notes(&self) -> Vec<String> {
        self.verify().await.checkpoints.iter().map(|(_, checkpoint)| checkpoint.event.to_string()).collect()
    }
}

#[tokio::test]
async fn a_log_of_several_batches_verifies_and_counts_unsealed_records() {
    let mut log = Log::empty().await;
    log.seal().await;
    assert_eq!(log.findings().await, []);
    log.add("1_to_1200", NOW).await;
    log.seal().await;
    log.add("1201_to_1202", NOW).await;
    log.sql(&insert("1203_to_1203", NOW)).await;
    let verification = log.verify().await;
    assert_eq!((verification.finding_count, verification.sealed, verification.unsealed), (0, 1200, 3));
    log.sql("UPDATE taudit SET refused=1 WHERE id_audit MOD 2=0").await;
    let verification = log.verify().await;
    assert_eq!((verification.findings.len(), verification.finding_count), (100, 601));
    assert_eq!(verification.findings[0].to_string(), "audit record 2 was modified (link 2)");
}

#[tokio::test]
async fn every_column_is_covered() {
    let log = Log::sealed().await;
    let columns = "SELECT column_name FROM information_schema.columns WHERE table_schema=DATABASE() AND table_name='taudit' \
        AND column_name<>'id_audit'";
    let columns = log.db.rows(columns).await.unwrap();
    assert!(columns.len() >= 11, "{columns:?}");
    let moved_character = "id_user='kima', means='pi'".to_owned();
    for change in columns.iter().map(|column| format!("{column}='7'")).chain([moved_character]) {
        log.sql(&format!("UPDATE taudit SET {change} WHERE id_audit=30")).await;
        assert_eq!(log.findings().await, [(Modified, Some(30))], "{change}");
        log.sql(&format!("DELETE FROM taudit WHERE id_audit=30; {}", insert("30_to_30", NOW))).await;
        assert_eq!(log.findings().await, []);
    }
}

#[tokio::test]
async fn each_kind_of_tampering_is_named_and_can_be_accepted() {
    let cut = |range: &str| {
        format!(
            "DELETE FROM taudit WHERE id_audit DIV 10 {range}; DELETE FROM taudit_chain WHERE seq {range}; \
             DELETE FROM taudit_head WHERE seq {range}"
        )
    };
    let cases = [
        ("UPDATE taudit SET summary='x' WHERE id_audit IN (30, 40)".to_owned(), Modified, Some(30), false),
        ("DELETE FROM taudit WHERE id_audit=40".to_owned(), Deleted, Some(40), false),
        (cut("= 4"), Missing, Some(30), false),
        (cut("< 3"), Missing, None, false),
        (insert("35_to_36", NOW), Inserted, Some(35), false),
        (cut("> 7"), Truncated, Some(70), true),
        (cut("> 0"), Truncated, None, true),
        ("UPDATE taudit_head SET utimestamp=1 WHERE seq=10".to_owned(), Forged, None, true),
    ];
    for (sql, kind, record, blocks_sealing) in cases {
        let mut log = Log::sealed().await;
        log.sql(&sql).await;
        assert_eq!(log.findings().await, [(kind, record)], "{sql}");
        assert_eq!(log.verify().await.blocks_sealing, blocks_sealing, "{sql}");

        log.accept_with(log.key.clone()).await;
        assert_eq!(log.findings().await, [], "{sql}");
        log.add("200_to_201", NOW).await;
        log.seal().await;
        assert_eq!((log.findings().await, log.verify().await.unsealed), (vec![], 0), "{sql}");
        assert!(
            log.notes().await[0].starts_with("robin accepted a break (ticket \"7\" \\ größer 😀)"),
            "{sql}"
        );
        log.sql("DELETE FROM taudit_chain WHERE id_audit IS NULL").await;
        assert_ne!(log.findings().await, [], "the note cannot be removed: {sql}");
    }
}

#[tokio::test]
async fn a_recomputed_chain_is_detected_even_without_the_stored_heads() {
    let log = Log::sealed().await;
    log.recompute("sasha").await;
    assert_eq!(log.findings().await, [(Recomputed, Some(60))]);
    log.sql("DELETE FROM taudit_head").await;
    assert_eq!(log.findings().await, [(Recomputed, Some(10))]);
    let unsealed = log.store.verify_audit_chain(&log.key, &log.head, Extent::Unsealed, NOW).await.unwrap();
    assert!(unsealed.blocks_sealing);
    log.accept_with(log.key.clone()).await;
    assert_eq!(log.findings().await, []);
}

#[tokio::test]
async fn new_links_hide_neither_a_truncation_nor_a_backdated_record() {
    let log = Log::sealed().await;
    log.sql(&insert("35_to_35", NOW)).await;
    log.chain(0, 0).await;
    assert_eq!(log.findings().await, [(Inserted, Some(35))]);
    log.cut_after(8).await;
    log.add("110_to_130_step_10", NOW).await;
    assert_eq!(log.findings().await, [(Missing, Some(80))]);
    assert!(log.verify().await.blocks_sealing);
}

#[tokio::test]
async fn an_acceptance_needs_the_key_and_covers_no_later_change() {
    let log = Log::sealed().await;
    log.sql("UPDATE taudit SET summary='x' WHERE id_audit=30").await;
    log.accept_with(key(2)).await;
    assert_eq!(log.findings().await, [(Modified, Some(30)), (Forged, None)]);
    log.accept_with(log.key.clone()).await;
    assert_eq!(log.findings().await, []);
    log.sql("UPDATE taudit SET summary='y' WHERE id_audit=30").await;
    assert_eq!(log.findings().await, [(Modified, Some(30))]);
}

#[tokio::test]
async fn a_record_that_commits_late_is_chained_and_delays_settling() {
    let mut log = Log::empty().await;
    let mut slow = log.db.connection().await.unwrap();
    // On MySQL, only the test database's own methods provide sequence tables.
    let second = insert("2_to_2", NOW).replace("seq_2_to_2", "(SELECT 2 AS seq) ids");
    slow.execute(AssertSqlSafe(format!("BEGIN; {second}"))).await.unwrap();
    log.add("1_to_5_step_2", NOW).await;
    assert!(!log.store.is_audit_range_settled(0, 5).await.unwrap(), "record 2 is not committed");
    slow.execute("COMMIT").await.unwrap();
    assert!(!log.store.is_audit_range_settled(0, 5).await.unwrap(), "record 2 is not chained");
    log.chain(0, 0).await;
    assert!(log.store.is_audit_range_settled(0, 5).await.unwrap(), "ID 4 was never used");
    log.seal().await;
    assert_eq!(
        log.db.rows("SELECT id_audit FROM taudit_chain ORDER BY seq").await.unwrap(),
        ["1", "3", "5", "2"]
    );
    assert_eq!(log.findings().await, []);
}

#[tokio::test]
async fn a_former_holder_of_the_job_cannot_extend_the_chain() {
    let log = Log::sealed().await;
    log.sql(&insert("110_to_110", NOW)).await;
    let records = log.store.unchained_audit_records(100).await.unwrap();
    log.store.register(&Writer::for_job(AUDIT_JOB, 2)).await.unwrap();
    let late = log.store.chain_audit_records(&log.writer, &records, &log.head.position(), 0).await;
    assert!(matches!(late, Err(CommitError::Fenced)), "{late:?}");
}

#[tokio::test]
async fn retention_deletes_only_what_a_signed_checkpoint_releases() {
    let mut log = Log::empty().await;
    log.add("1_to_700", EXPIRED).await;
    assert_eq!(log.verify().await.expiry, None, "unsealed records do not expire");
    log.seal().await;
    log.add("701_to_703", NOW).await;
    log.add("704_to_704", EXPIRED).await;
    log.seal().await;
    assert_eq!(log.store.purge(&log.writer, NOW).await.unwrap().rows["taudit"], 0);
    log.sql("UPDATE taudit SET utimestamp=1 WHERE id_audit=701").await;
    assert_eq!(log.findings().await, [(Modified, Some(701))]);
    log.sql(&format!("UPDATE taudit SET utimestamp={NOW} WHERE id_audit=701")).await;

    let expiry = log.verify().await.expiry.unwrap();
    assert_eq!(expiry.through.sequence, 700);
    log.store.record_audit_expiry(&log.writer, &log.key, &log.head, &expiry, NOW).await.unwrap();
    while log.store.delete_expired_audit_records(&log.writer, &expiry).await.unwrap() {
        assert_eq!(log.findings().await, []);
    }
    assert_eq!(log.db.rows("SELECT MIN(id_audit), COUNT(*) FROM taudit").await.unwrap(), ["701|4"]);
    assert_eq!((log.findings().await, log.verify().await.sealed), (vec![], 4));
    assert_eq!(log.notes().await, ["retention deleted the expired records up to link 700"]);

    let mut forged = expiry;
    forged.through = log.head.position();
    log.store.record_audit_expiry(&log.writer, &key(2), &log.head, &forged, NOW).await.unwrap();
    log.store.delete_expired_audit_records(&log.writer, &forged).await.unwrap();
    assert_eq!(log.findings().await, [(Missing, None), (Forged, None)]);
}

#[tokio::test]
async fn a_recovery_explains_a_lost_tail_but_no_other_damage() {
    let mut log = Log::sealed().await;
    log.cut_after(7).await;
    log.recover(false).await;
    assert_eq!((log.head.sequence, log.findings().await), (11, vec![]));
    assert!(
        log.notes().await[0]
            .contains("after link 7, and no longer contains the head that was sealed at link 10")
    );
    // The database reuses the lost IDs.
    log.add("71_to_72", NOW).await;
    assert_eq!((log.findings().await, log.verify().await.unsealed), (vec![], 2));
    log.sql("DELETE FROM taudit WHERE id_audit=20").await;
    log.recover(false).await;
    assert_eq!(log.findings().await, [(Deleted, Some(20))]);
}

#[tokio::test]
async fn only_a_restore_makes_another_clusters_signatures_valid() {
    for is_restore in [false, true] {
        let mut log = Log::sealed().await;
        log.sql("DELETE FROM taudit WHERE id_audit=20").await;
        log.accept_with(key(1)).await;
        // The backup is restored onto a second cluster, and that one's onto a third.
        for byte in [2, 3] {
            (log.key, log.head) = (key(byte), SignedHead::default());
            assert!(log.store.is_foreign_audit_chain(&log.key).await.unwrap());
            log.recover(is_restore).await;
            assert_eq!(log.findings().await.is_empty(), is_restore);
        }
        if is_restore {
            assert!(log.notes().await[1].contains(&key(1).public_key()));
            log.sql("DELETE FROM taudit WHERE id_audit=90").await;
            log.accept_with(key(1)).await;
            assert_eq!(
                log.findings().await,
                [(Deleted, Some(90)), (Forged, None)],
                "the old key signs nothing new"
            );
        }
    }
}

#[tokio::test]
async fn only_a_restore_explains_a_rewritten_or_emptied_log() {
    for (kind, is_restore) in
        [(Recomputed, false), (Unconfirmed, false), (Recomputed, true), (Unconfirmed, true)]
    {
        let mut log = Log::sealed().await;
        if kind == Recomputed {
            log.recompute("sasha").await;
            log.sql("DELETE FROM taudit_head WHERE seq>5").await;
        } else {
            log.cut_after(0).await;
        }
        log.recover(is_restore).await;
        if !is_restore {
            log.recover(false).await;
            assert_eq!(log.findings().await, [(kind, None)]);
            log.accept_with(log.key.clone()).await;
        }
        assert_eq!(log.findings().await, [], "{kind:?}");
    }
}

#[tokio::test]
async fn a_failover_does_not_explain_the_loss_of_hours() {
    // Neither a head without its link nor one with a false time counts as a recent one.
    for sql in ["DO 0".to_owned(), format!("UPDATE taudit_head SET utimestamp={}", NOW + 7200)] {
        let mut log = Log::sealed().await;
        log.add("110_to_111", NOW).await;
        let tip = log.store.audit_chain_tip().await.unwrap();
        log.cut_after(11).await;
        log.head = log.key.sign_head(tip.position, tip.max_record_id, NOW + 7200);
        log.store.save_audit_head(&log.writer, &log.head).await.unwrap();
        log.sql(&sql).await;
        log.recover(false).await;
        assert!(log.findings().await.contains(&(Unconfirmed, None)), "{sql}");
    }
}

#[tokio::test]
async fn the_signature_of_an_earlier_head_is_checked_only_to_locate_damage() {
    let log = Log::sealed().await;
    log.sql("UPDATE taudit_head SET utimestamp=1 WHERE seq=5").await;
    assert_eq!(log.findings().await, []);
    log.recompute("sasha").await;
    assert_eq!(log.findings().await, [(Recomputed, Some(10)), (Forged, None)]);
}

#[tokio::test]
async fn the_export_marks_a_record_that_differs_from_its_link() {
    let log = Log::sealed().await;
    log.sql("UPDATE taudit SET id_user='sasha' WHERE id_audit=20; DELETE FROM taudit WHERE id_audit=30")
        .await;
    let links = log.store.export_audit_links(0).await.unwrap();
    let marks = [0, 1].map(|index| (links[index].json["modified"].as_bool(), links[index].is_notable));
    assert_eq!(marks, [(None, false), (Some(true), true)]);
    assert_eq!(links[2].json["record"]["deleted"], true);
    let stored = "SELECT CONCAT_WS(' ', content_hash, LOWER(HEX(order_key)), SHA2(detail, 256)) FROM taudit \
        JOIN taudit_chain USING (id_audit) WHERE seq=1";
    let json = &links[0].json;
    let sent = [&json["content_hash"], &json["record"]["order_key"], &json["record"]["detail_hash"]];
    assert_eq!(log.db.rows(stored).await.unwrap(), [sent.map(|value| value.as_str().unwrap()).join(" ")]);
}

#[tokio::test]
async fn the_export_masks_the_secrets_of_earlier_releases() {
    let log = Log::empty().await;
    log.sql("INSERT INTO tplugin_use (id_agent_module, plugin) VALUES (1, 'check_nt'), (2, 'check_http')")
        .await;
    for (id, name, value) in
        [(1, "Uptime", "hush"), (2, "Shop", "Welcome"), (3, "plugin check_nt -s hush", "hush")]
    {
        let changes = format!(r#"[["plugin_arguments","","-s {value}"]]"#);
        let detail =
            format!(r#"[{{"kind":"module","id":{id},"name":"{name}","act":"changed","changes":{changes}}}]"#);
        log.sql(&format!(
            "INSERT INTO taudit (id_audit, order_key, utimestamp, id_user, means, operation, objects, summary, detail) \
             VALUES ({id}, {id}, {NOW}, 'kim', 'api', 'module set', 1, '{name} -s {value}', '{detail}')"
        ))
        .await;
    }
    log.chain(0, 0).await;
    let links = log.store.export_audit_links(0).await.unwrap();
    assert!(!format!("{links:?}").contains("hush"), "{links:?}");
    let marks: Vec<_> = links.iter().map(|link| (link.json["masked"].as_bool(), link.is_notable)).collect();
    assert_eq!(marks, [(Some(true), false), (None, false), (Some(true), false)]);
    assert_eq!(links[0].json["record"]["detail"][0]["changes"][0][2], "-s …");
    assert_eq!(links[1].json["record"]["summary"], "Shop -s Welcome");
}
