//! Tests of the `audit` job with a real database and a real TLS listener. They advance cluster time instead of waiting.

use crate::fake::{ME, query_number, wait_until};
use crate::{World, start_worker};
use elpis_node_api::{AuditSeal, DatabaseRecovery, Job};
use elpis_store::audit_integrity::{AcceptBreak, AuditJobState, ChainKey, Extent, SignedHead, Verification};
use elpis_store::testdb::WRAPPING_KEY;
use elpis_store::{AuditStreamSettings, SetSettings};
use elpis_worker::jobs;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const TIMEOUT: Duration = Duration::from_secs(20);

async fn start() -> World {
    let jobs = jobs::all(None).into_iter().filter(|job| ["events", "audit"].contains(&job.name()));
    start_worker(jobs.collect()).await
}

fn key() -> ChainKey {
    ChainKey::derive(Some(WRAPPING_KEY)).unwrap()
}

impl World {
    fn seal(&self) -> Option<AuditSeal> {
        self.daemon.audit_seal.lock().unwrap().clone()
    }

    fn sealed_sequence(&self) -> Option<u64> {
        self.seal().map(|seal| seal.head.sequence)
    }

    async fn audit_state(&self) -> AuditJobState {
        self.store.audit_job_state().await.unwrap().unwrap_or_default()
    }

    async fn add_records(&self, count: u32, age_days: u32, detail: &str) {
        let sql = format!(
            "INSERT INTO taudit (order_key, utimestamp, id_user, means, operation, summary, detail) SELECT RANDOM_BYTES(16), \
             UNIX_TIMESTAMP()-{age_days}*86400, 'kim', 'api', 'module set', 'changed', '{detail}' FROM seq_1_to_{count}"
        );
        self.db.execute(&sql).await.unwrap();
    }

    fn advance(&self, seconds: i64) {
        self.daemon.change(|_, lease| lease.cluster_offset_ms += seconds * 1000);
    }

    /// Advances time in steps until the condition holds.
    async fn advance_until(&self, what: &str, step_s: i64, mut condition: impl AsyncFnMut() -> bool) {
        let started = Instant::now();
        while !condition().await {
            assert!(
                started.elapsed() < 2 * TIMEOUT,
                "timed out waiting for {what}: {:?}",
                self.audit_state().await
            );
            self.advance(step_s);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    async fn wait_for_seal(&self, sequence: u64) {
        self.advance_until("the head", 30, async || self.sealed_sequence() == Some(sequence)).await;
    }

    async fn verify(&self) -> Verification {
        let head = self.seal().unwrap().head;
        let head = SignedHead {
            sequence: head.sequence,
            hash: head.hash,
            settled_id: head.settled_id,
            ..SignedHead::default()
        };
        self.store.verify_audit_chain(&key(), &head, Extent::All, 0).await.unwrap()
    }

    async fn cut_after(&self, sequence: u64) {
        let sql = format!(
            "BEGIN; DELETE FROM taudit WHERE id_audit IN (SELECT id_audit FROM taudit_chain WHERE seq>{sequence}); \
             DELETE FROM taudit_chain WHERE seq>{sequence}; DELETE FROM taudit_head WHERE seq>{sequence}; COMMIT"
        );
        self.db.execute(&sql).await.unwrap();
    }

    /// Reassigns the job, so that a new holder starts with nothing but the database and the head.
    async fn fail_over(&self, epoch: u64) {
        self.daemon.change(|map, _| map.jobs = [("events".to_owned(), Job { node: ME, epoch })].into());
        let fence = "SELECT session FROM cluster_fence WHERE writer='job/audit'";
        wait_until("the new holder", async || query_number(&self.db, fence).await.unsigned_abs() == epoch)
            .await;
    }

    async fn count_critical_events(&self, text: &str) -> i64 {
        query_number(
            &self.db,
            &format!("SELECT COUNT(*) FROM tevent WHERE severity=4 AND event LIKE '%{text}%'"),
        )
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn never_seals_over_a_truncated_tail_until_the_break_is_accepted() {
    let world = start().await;
    world.add_records(5, 0, "[]").await;
    world.wait_for_seal(5).await;
    world.advance_until("the IDs settle", 30, async || world.seal().unwrap().head.settled_id == 5).await;
    world.cut_after(3).await;
    world.fail_over(4).await;
    world.add_records(3, 0, "[]").await;
    wait_until("the records are chained", async || world.verify().await.tip.sequence == 8).await;
    world
        .advance_until("the stall", 60, async || world.count_critical_events("not being sealed").await == 1)
        .await;
    assert!(world.count_critical_events("tampered with: % after audit record 3").await > 0);
    assert_eq!(world.sealed_sequence(), Some(5));

    let (findings, user, reason) = (world.verify().await.findings, "robin".into(), "ticket 7".into());
    world.execute(&AcceptBreak { key: key(), head_sequence: 5, findings, user, reason }).await.unwrap();
    // The checkpoint and the command's record follow.
    world.wait_for_seal(10).await;
    wait_until("the problem ends", async || {
        let state = world.audit_state().await;
        state.finding.is_empty() && !state.is_stalled
    })
    .await;
    assert_eq!(world.verify().await.findings, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hourly_verification_finds_a_modified_record_and_pauses_retention() {
    let world = start().await;
    world.add_records(1, 399, "[]").await;
    world.add_records(1, 399, "[]").await;
    world.add_records(2, 0, "[]").await;
    world.wait_for_seal(4).await;
    world.db.execute("UPDATE taudit SET id_user='sasha' WHERE id_audit=3").await.unwrap();
    world.advance(2 * 86_400);
    wait_until("the event", async || world.count_critical_events("audit record 3 was modified").await == 1)
        .await;
    assert_eq!(query_number(&world.db, "SELECT COUNT(*) FROM taudit").await, 4);

    world.db.execute("UPDATE taudit SET id_user='kim' WHERE id_audit=3").await.unwrap();
    let has_expired = async || query_number(&world.db, "SELECT MIN(id_audit) FROM taudit").await == 3;
    world.advance_until("retention", 120, has_expired).await;
    world.wait_for_seal(5).await;
    let verification = world.verify().await;
    assert_eq!((verification.findings, verification.sealed, verification.checkpoints.len()), (vec![], 2, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_failover_gets_a_checkpoint() {
    let world = start().await;
    world.add_records(2, 0, "[]").await;
    world.wait_for_seal(2).await;
    world.add_records(3, 0, "[]").await;
    world.wait_for_seal(5).await;
    world.daemon.change(|map, _| map.jobs.clear());
    let beats = world.daemon.heartbeats.lock().unwrap().len();
    wait_until("the job has stopped", async || world.daemon.heartbeats.lock().unwrap().len() > beats + 2)
        .await;
    world.cut_after(2).await;
    let recovery =
        DatabaseRecovery { index: 90, description: "forced database failover".into(), is_restore: false };
    world.daemon.audit_seal.lock().unwrap().as_mut().unwrap().recovery = Some(recovery);
    world.add_records(1, 0, "[]").await;
    world.fail_over(4).await;
    world.wait_for_seal(7).await;
    let verification = world.verify().await;
    assert_eq!((verification.findings, world.seal().unwrap().recovery), (vec![], None));
    assert!(verification.checkpoints[0].1.event.to_string().starts_with("forced database failover"));
    assert_eq!(world.count_critical_events("tampered").await, 0);
    let loss = "SELECT COUNT(*) FROM tevent WHERE event LIKE '%lost 3 of its sealed links%was signed 20%'";
    assert_eq!(query_number(&world.db, loss).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_for_old_nodes_and_for_the_erasure_of_secrets() {
    let world = start().await;
    world.daemon.change(|_, lease| lease.level = 3);
    world
        .add_records(
            1,
            0,
            r#"[{"kind":"module","name":"pop","act":"changed","changes":[["send","","hush"]]}]"#,
        )
        .await;
    wait_until("the job waits for the update", async || {
        world.audit_state().await.waiting_for.contains("update")
    })
    .await;
    let waiting_since = world.audit_state().await.updated_at;
    world.advance(400);
    wait_until("a long wait", async || world.audit_state().await.updated_at >= waiting_since + 400).await;
    world.daemon.change(|_, lease| lease.level = 4);
    wait_until("the job waits for the erasure", async || {
        world.audit_state().await.chain_error.contains("erase")
    })
    .await;
    assert_eq!((query_number(&world.db, "SELECT COUNT(*) FROM taudit_chain").await, world.seal()), (0, None));
    assert_eq!(world.count_critical_events("not being sealed").await, 0);
    world.db.execute("UPDATE taudit SET detail='[]'").await.unwrap();
    world.wait_for_seal(1).await;
}

/// A syslog server that requires a client certificate.
struct LogServer {
    listener: TcpListener,
    acceptor: TlsAcceptor,
    settings: [(&'static str, String); 4],
}

struct LogConnection(BufReader<TlsStream<TcpStream>>);

impl LogServer {
    async fn start() -> LogServer {
        let [server, client] =
            ["127.0.0.1", "elpis"].map(|name| generate_simple_self_signed([name.to_owned()]).unwrap());
        let CertifiedKey { cert, signing_key } = server;
        let (mut clients, provider) =
            (RootCertStore::empty(), Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        clients.add(client.cert.der().clone()).unwrap();
        let verifier =
            WebPkiClientVerifier::builder_with_provider(clients.into(), provider.clone()).build().unwrap();
        let config =
            ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let key = PrivateKeyDer::Pkcs8(signing_key.serialize_der().into());
        let config = config
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![cert.der().clone()], key)
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let settings = [
            ("server", listener.local_addr().unwrap().to_string()),
            ("ca", cert.pem()),
            ("cert", client.cert.pem()),
            ("key", client.signing_key.serialize_pem()),
        ];
        LogServer { listener, acceptor: Arc::new(config).into(), settings }
    }

    async fn accept(&self) -> std::io::Result<LogConnection> {
        let (stream, _) = timeout(TIMEOUT, self.listener.accept()).await.unwrap()?;
        Ok(LogConnection(BufReader::new(self.acceptor.accept(stream).await?)))
    }
}

impl LogConnection {
    /// Reads one message, and returns its JSON.
    async fn next(&mut self) -> Value {
        let mut length = Vec::new();
        timeout(TIMEOUT, self.0.read_until(b' ', &mut length)).await.unwrap().unwrap();
        let mut message = vec![0; String::from_utf8(length).unwrap().trim().parse().unwrap()];
        self.0.read_exact(&mut message).await.unwrap();
        let message = String::from_utf8(message).unwrap();
        let (header, text) = message.split_at(message.find('{').unwrap());
        assert!(
            message.len() <= 8192
                && message.is_ascii()
                && header.starts_with(if text.contains("\"warning\":") { "<109>1 20" } else { "<110>1 20" })
                && header.ends_with(" n5 elpis-audit - - - "),
            "{header}"
        );
        serde_json::from_str(text).unwrap()
    }
}

async fn set_stream(world: &World, settings: &[(&str, String)]) {
    let values = settings.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    world.execute(&SetSettings::<AuditStreamSettings>::new(values)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_every_record_at_least_once() {
    let (world, server) = (start().await, LogServer::start().await);
    world.add_records(1, 0, "[]").await;
    wait_until("the earlier record is skipped", async || world.audit_state().await.stream_position == 1)
        .await;
    set_stream(&world, &server.settings).await;
    let mut connection = server.accept().await.unwrap();
    let enabling = connection.next().await;
    assert_eq!(enabling["sequence"], 2, "{enabling}");
    let key_line = server.settings[3].1.lines().nth(1).unwrap();
    assert!(
        !enabling.to_string().contains(key_line)
            && world.db.columns_containing(key_line).await.unwrap().is_empty()
    );

    world.add_records(1, 0, r#"[{"changes":[["critical","80..","90.."]]}]"#).await;
    let committed = Instant::now();
    let message = connection.next().await;
    assert!(committed.elapsed() < Duration::from_secs(10), "{:?}", committed.elapsed());
    assert_eq!(message["record"]["detail"][0]["changes"][0], serde_json::json!(["critical", "80..", "90.."]));
    assert_eq!((&message["record"]["user"], &message["previous_hash"]), (&"kim".into(), &enabling["hash"]));

    // Nothing has been confirmed, so a new connection starts with the same record.
    drop(connection);
    wait_until("the failure is reported", async || !world.audit_state().await.stream_error.is_empty()).await;
    let mut connection = server.accept().await.unwrap();
    assert_eq!([connection.next().await, connection.next().await], [enabling, message]);
    world
        .advance_until("the confirmation", 30, async || world.audit_state().await.stream_position == 3)
        .await;
    assert_eq!(world.audit_state().await.stream_error, "");
    world.wait_for_seal(3).await;

    // The next holder continues at the saved position, with a record that needs several messages.
    world.fail_over(4).await;
    let long = "ä😀".repeat(3000);
    world.add_records(1, 0, &format!("[\"{long}\"]")).await;
    let mut connection = server.accept().await.unwrap();
    let mut text = String::new();
    for number in 1..=15 {
        let part = connection.next().await;
        assert_eq!([&part["sequence"], &part["part"], &part["parts"]], [4, number, 15]);
        text.push_str(part["data"].as_str().unwrap());
    }
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["record"]["detail"][0], long);

    set_stream(&world, &[("server", String::new())]).await;
    assert_eq!(connection.next().await["record"]["detail"][0]["changes"][0][0], "server");
    wait_until("streaming is off", async || world.audit_state().await.stream_server.is_empty()).await;
    assert_eq!(world.count_critical_events("without an audit record").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_gets_the_record_that_turns_its_stream_off_even_if_that_is_chained_late() {
    let (world, server) = (start().await, LogServer::start().await);
    set_stream(&world, &server.settings).await;
    // The streamer has read the settings, and waits for the handshake.
    let (stream, _) = timeout(TIMEOUT, server.listener.accept()).await.unwrap().unwrap();
    let links = "SELECT COUNT(*) FROM taudit_chain";
    wait_until("the first link", async || query_number(&world.db, links).await == 1).await;
    let lock = "BEGIN; SELECT 1 FROM cluster_fence WHERE writer='job/audit' FOR UPDATE";
    let blocker = world.db.hold(lock).await.unwrap();
    set_stream(&world, &[("server", String::new())]).await;
    let mut connection = LogConnection(BufReader::new(server.acceptor.accept(stream).await.unwrap()));
    assert_eq!(connection.next().await["sequence"], 1);
    let early = timeout(Duration::from_millis(500), connection.0.fill_buf()).await;
    assert!(early.is_err(), "the connection must stay open and silent: {early:?}");
    drop(blocker);
    assert_eq!(connection.next().await["record"]["detail"][0]["changes"][0][0], "server");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_change_without_a_record_raises_an_event_and_warns_the_previous_server() {
    let (world, server) = (start().await, LogServer::start().await);
    set_stream(&world, &server.settings).await;
    let mut connection = server.accept().await.unwrap();
    connection.next().await;
    world.db.execute("UPDATE tdelivery SET value='' WHERE token LIKE 'audit_stream_%'").await.unwrap();
    world.add_records(1, 0, "[]").await;
    let warning = server.accept().await.unwrap().next().await;
    assert!(warning["warning"].as_str().unwrap().contains(&server.settings[0].1), "{warning}");
    wait_until("streaming is off", async || {
        let state = world.audit_state().await;
        state.stream_server.is_empty() && state.stream_position == 2
    })
    .await;
    assert_eq!(world.count_critical_events("without an audit record").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_acceptance_clears_the_break_after_an_external_restore() {
    let world = start().await;
    world.add_records(5, 0, "[]").await;
    world.wait_for_seal(5).await;
    world.advance_until("the IDs settle", 30, async || world.seal().unwrap().head.settled_id == 5).await;
    world.cut_after(2).await;
    world.db.execute("ALTER TABLE taudit AUTO_INCREMENT=1").await.unwrap();
    world.advance_until("the break", 60, async || !world.audit_state().await.finding.is_empty()).await;

    let (findings, user, reason) = (world.verify().await.findings, "robin".into(), "restored".into());
    world.execute(&AcceptBreak { key: key(), head_sequence: 5, findings, user, reason }).await.unwrap();
    assert_eq!(query_number(&world.db, "SELECT MAX(id_audit) FROM taudit").await, 3);
    assert_eq!(world.verify().await.findings, []);
    // One pass of the sealer is enough, although the next verification is not due.
    world.advance(60);
    wait_until("the acceptance is sealed", async || world.sealed_sequence() > Some(5)).await;
    // The restarted sealer may have run before the chainer linked the acceptance's own record.
    world.wait_for_seal(7).await;
    assert_eq!(world.verify().await.findings, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_nothing_to_a_server_with_another_certificate() {
    let (world, server) = (start().await, LogServer::start().await);
    let mut settings = server.settings.clone();
    settings[1].1 = generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap().cert.pem();
    set_stream(&world, &settings).await;
    assert!(server.accept().await.is_err());
    wait_until("the failure is reported", async || {
        world.audit_state().await.stream_error.contains("certificate")
    })
    .await;
    assert_eq!(world.audit_state().await.stream_position, 0);

    drop(server);
    set_stream(&world, &[("server", String::new())]).await;
    let warnings =
        "SELECT COUNT(*) FROM tevent WHERE event LIKE '%turned off while it was failing%after 0.%'";
    wait_until("the lost links are reported", async || query_number(&world.db, warnings).await == 1).await;
}
