//! Tests for the encryption of stored credentials: every kind, conversion, rotation and recovery.

use elpis_age::SecretKey;
use elpis_agent_protocol::SigningKey;
use elpis_monitor::*;
use elpis_secrets::DataKey;
use elpis_store::agent_config::SaveAgentConfig;
use elpis_store::agent_files::{NewUpload, UploadOutcome};
use elpis_store::enrollment::Authority;
use elpis_store::secrets::*;
use elpis_store::testdb::TestDb;
use elpis_store::*;
use md5::{Digest, Md5};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const NOW: i64 = 1_795_000_000;
/// A time at which keys that were retired at `NOW` may be deleted.
const LATER: i64 = NOW + 60;
/// Part of every planted credential.
const MARKER: &str = "hush";
const PRIVATE_KEY: &str = "-----BEGIN PRIVATE KEY-----\nhush\n-----END PRIVATE KEY-----\n";
/// The number of values that `plant_every_kind` stores.
const PLANTED: u64 = 22;
const NOWHERE: [&str; 0] = [];

struct Fixture {
    db: TestDb,
    store: Store,
    writer: Writer,
}

fn values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn check(name: &str, kind: &str, send: &str, community: &str) -> NewCheck {
    let check = Check {
        target: "192.0.2.1".into(),
        send: send.into(),
        community: community.into(),
        ..Check::default()
    };
    let module = Module::with_defaults(AgentId(0), name, ModuleType::from_name(kind).unwrap());
    NewCheck { agent: Some("web".into()), module: Module { check: Some(check), ..module } }
}

fn general(list: &[(&str, &str)]) -> SetSettings<GeneralSettings> {
    SetSettings::<GeneralSettings>::new(values(list))
}

fn group_password(group: &str, password: &str) -> SetGroup {
    SetGroup { group: group.into(), values: values(&[("group_password", password)]) }
}

impl Fixture {
    async fn on(db: TestDb) -> Fixture {
        let store = db.store().await.unwrap();
        let writer = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
        store.register(&writer).await.unwrap();
        Fixture { db, store, writer }
    }

    async fn encrypted() -> Fixture {
        Fixture::on(TestDb::fresh().await.unwrap()).await
    }

    async fn upgraded() -> Fixture {
        Fixture::on(TestDb::unencrypted().await.unwrap()).await
    }

    async fn try_run<C: Command>(&self, command: C) -> Result<C::Output, String> {
        self.store.run_command(&self.writer, &command, NOW).await.map_err(|error| error.to_string())
    }

    async fn run<C: Command>(&self, command: C) -> C::Output {
        self.try_run(command).await.unwrap()
    }

    /// Converts until nothing is left, and returns the number of values converted.
    async fn convert(&self, now: i64) -> u64 {
        let mut converted = 0;
        for _ in 0..100 {
            let step = self.store.convert_secrets(&self.writer, now).await.unwrap();
            assert!(step.converted < 1100, "a step must be bounded: {step:?}");
            converted += step.converted;
            if step.is_complete {
                return converted;
            }
        }
        panic!("the conversion does not end");
    }

    /// Returns the numbers of encrypted, clear, outdated and unreadable values.
    async fn counts(&self) -> [u64; 4] {
        let kinds = self.store.secret_status().await.unwrap().kinds;
        let fields: [fn(&SecretCounts) -> u64; 4] =
            [|kind| kind.encrypted, |kind| kind.clear_text, |kind| kind.old_key, |kind| kind.unreadable];
        fields.map(|field| kinds.iter().map(field).sum())
    }

    async fn keys(&self) -> Vec<DataKeyInfo> {
        self.store.secret_status().await.unwrap().keys
    }

    fn name_hash() -> String {
        Md5::digest(b"web").iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Stores a credential of every kind, the short ones at their maximum length in bytes.
    async fn plant_every_kind(&self) {
        let longest = |chars: usize| format!("{MARKER}{}", "🔑".repeat(chars - MARKER.len()));
        let checks = [
            check("snmp", "remote_snmp", "2c", &longest(255)),
            check("tcp", "remote_tcp_proc", "AUTH hush", ""),
        ];
        self.store.add_checks(&self.writer, &checks, NOW).await.unwrap();
        let channel =
            values(&[("to", "https://example.org/hush"), ("service", "json"), ("secret", "hush-key")]);
        self.run(PutChannel { name: "Hook".into(), values: channel }).await;
        self.run(SetSettings::<DeliverySettings>::new(values(&[
            ("relay_user", "kim"),
            ("relay_password", &longest(200)),
            ("oauth_client_secret", "hush-client"),
            ("oauth_refresh_token", "hush-refresh"),
            ("proxy_user", "kim"),
            ("proxy_password", "hush-proxy"),
            ("heartbeat", "https://example.org/hush-beat"),
        ])))
        .await;
        self.run(general(&[
            ("agents_password", "hush-agents"),
            ("s3_secret_key", "hush-s3"),
            ("sftp_key", PRIVATE_KEY),
        ]))
        .await;
        let history = HistorySettings { password: Secret::new("hush-history"), ..HistorySettings::default() };
        self.run(SetHistory { history, expected: None, remote_changes: Vec::new() }).await;
        self.run(group_password("Servers", &longest(100))).await;
        let remote = values(&[("address", "192.0.2.2"), ("password", &longest(200)), ("key", PRIVATE_KEY)]);
        self.run(SaveSyncRemote::new("site", remote, true)).await;
        self.store.save_certificate(&self.writer, "n1", &Secret::new(PRIVATE_KEY)).await.unwrap();
        let authority = Authority {
            endpoint_bundle: Secret::new(PRIVATE_KEY),
            pin: "pin".into(),
            signing_key: Arc::new(SigningKey::generate().unwrap()),
            ca_certificate: "certificate".into(),
        };
        self.store.ensure_agent_authority(&self.writer, &authority).await.unwrap();
        self.save_config("server_pwd hush-config\n").await;
        let upload =
            NewUpload { name_hash: Fixture::name_hash(), content: b"hush \xff".to_vec(), source: "a".into() };
        let outcomes = self.store.save_agent_uploads(&self.writer, &[upload], NOW).await.unwrap();
        assert_eq!(outcomes, [UploadOutcome::Stored]);
    }

    async fn save_config(&self, text: &str) {
        self.run(SaveAgentConfig {
            agent: "web".into(),
            text: text.into(),
            collections: Vec::new(),
            is_stock: true,
            base_version: None,
            author: "kim".into(),
            comment: String::new(),
        })
        .await;
    }

    /// Reads the planted credentials as the services do, with a store that has cached no key.
    async fn read_every_kind(&self) -> Vec<String> {
        let store = self.db.store().await.unwrap();
        let agent = store.agent_id_by_name("web").await.unwrap().unwrap();
        let modules = store.load_agents(&[agent]).await.unwrap().remove(0).modules;
        let [snmp, tcp] = [0, 1].map(|index| modules[index].0.check.clone().unwrap());
        assert_eq!(store.module(modules[0].0.id).await.unwrap().unwrap().module, modules[0].0);
        let channel = store.channels().await.unwrap().remove(0);
        let (delivery, general) =
            (store.delivery_settings().await.unwrap(), store.general_settings().await.unwrap());
        let remote = store.sync_remotes().await.unwrap().remove(0).remote;
        let authority = store.agent_authority().await.unwrap().unwrap();
        let (_, facts) = store.look_up_reports(&[[0; 32]], &BTreeSet::new(), true).await.unwrap();
        let secrets = [
            channel.secret,
            delivery.password,
            delivery.oauth_client_secret,
            delivery.oauth_refresh_token,
            delivery.proxy_password,
            general.agents_password,
            general.s3_secret_key,
            general.sftp_key,
            store.history_settings().await.unwrap().password,
            store.groups().await.unwrap().into_iter().find(|group| group.name == "Servers").unwrap().password,
            facts.groups.into_iter().find(|group| group.name == "Servers").unwrap().password,
            remote.password,
            remote.key,
            store.certificates().await.unwrap().remove(0).1,
            authority.endpoint_bundle,
        ];
        let mut all = Vec::from_iter(secrets.iter().map(|secret| secret.expose().to_owned()));
        let file = format!("{}.conf", Fixture::name_hash());
        let published = store.published_contents(&[&file]).await.unwrap().remove(0).1;
        assert_eq!(store.agent_upload("web").await.unwrap().unwrap().content, b"hush \xff");
        let config = store.agent_config_text("web", 1).await.unwrap().unwrap();
        all.extend([snmp.community, tcp.send, channel.target, delivery.heartbeat, config]);
        all.push(String::from_utf8(published).unwrap());
        assert!(all.iter().all(|value| value.contains(MARKER) && !is_unreadable(value)), "{all:?}");
        all.push(format!("{:?}", authority.signing_key.public_key()));
        all.push(store.agent_config_versions("web").await.unwrap().remove(0).sha256);
        all
    }
}

#[tokio::test]
async fn no_table_contains_a_planted_credential() {
    let f = Fixture::encrypted().await;
    f.plant_every_kind().await;
    let id = f.db.rows("SELECT id_agent_module FROM tagent_module WHERE name='tcp'").await.unwrap().concat();
    let id = ModuleId(id.parse().unwrap());
    f.run(SetModules(vec![SettingsUpdate::new(id, values(&[("send", "AUTH hush-2")]))])).await;
    f.run(AddAgent { name: "db".into(), values: SettingValues::new() }).await;
    f.run(CopyChecks { from: "web".into(), to: "db".into() }).await;
    f.run(TestChannels { channel: String::new(), now_ms: NOW * 1000 }).await;

    assert_eq!(f.db.columns_containing(MARKER).await.unwrap(), NOWHERE);
    assert!(f.read_every_kind().await.contains(&"AUTH hush-2".to_owned()));
    assert_eq!(f.counts().await, [PLANTED + 2, 0, 0, 0]);
    assert_eq!(f.convert(NOW).await, 0);
}

#[tokio::test]
async fn upgrade_encrypts_existing_values_and_a_rollback_decrypts_them() {
    let f = Fixture::upgraded().await;
    f.plant_every_kind().await;
    let (planted, clear_columns) =
        (f.read_every_kind().await, f.db.columns_containing(MARKER).await.unwrap());
    assert_eq!(clear_columns.len(), 13, "{clear_columns:?}");
    assert_eq!((f.convert(NOW).await, f.counts().await), (0, [0, PLANTED, 0, 0]));
    assert_eq!(f.store.encryption_schedule().await.unwrap(), EncryptionSchedule::default());
    f.run(ScheduleEncryption { at: Some(NOW) }).await;
    assert_eq!(f.store.secret_status().await.unwrap().encrypt_at, Some(NOW));

    tokio::join!(f.run(EnableEncryption), f.run(EnableEncryption));
    assert_eq!(f.keys().await.len(), 1);
    assert_eq!(f.convert(NOW).await, PLANTED);
    assert_eq!(f.db.columns_containing(MARKER).await.unwrap(), NOWHERE);
    assert_eq!((f.counts().await, &f.read_every_kind().await), ([PLANTED, 0, 0, 0], &planted));

    f.run(DisableEncryption { encrypt_at: LATER }).await;
    assert_eq!(f.convert(NOW).await, PLANTED);
    assert_eq!(f.db.columns_containing(MARKER).await.unwrap(), clear_columns);
    assert_eq!(f.db.columns_containing("$elpis1$").await.unwrap(), NOWHERE);
    assert_eq!(f.read_every_kind().await, planted);
    let schedule =
        EncryptionSchedule { has_active_key: false, has_retired_keys: true, encrypt_at: Some(LATER) };
    assert_eq!(f.store.encryption_schedule().await.unwrap(), schedule);
    f.convert(LATER).await;
    assert_eq!(f.keys().await, []);
}

#[tokio::test]
async fn widening_the_module_table_changes_only_metadata() {
    let db = TestDb::unencrypted().await.unwrap();
    db.execute("ALTER TABLE tagent_module MODIFY snmp_community VARCHAR(255) NOT NULL DEFAULT ''")
        .await
        .unwrap();
    let (.., migration) = elpis_migrations::MAIN.iter().find(|(_, name, _)| *name == "secrets").unwrap();
    let widen = migration.lines().find(|line| line.starts_with("ALTER TABLE tagent_module")).unwrap();
    db.execute(&format!("{}, ALGORITHM=/*M! INSTANT */ /*!80000 INPLACE */", widen.trim_end_matches(';')))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotation_by_two_consoles_disturbs_neither_readers_nor_writers() {
    const CHECKS: usize = 1200;
    let f = Fixture::encrypted().await;
    let checks =
        Vec::from_iter((0..CHECKS).map(|n| check(&n.to_string(), "remote_snmp", "1", &format!("hush-{n}"))));
    let agent = f.store.add_checks(&f.writer, &checks, NOW).await.unwrap()[0].agent;
    let (other, is_done) = (f.db.store().await.unwrap(), AtomicBool::new(false));
    let rotate = async {
        for _ in 0..3 {
            f.run(RotateDataKey { supplied: None }).await;
            let other_console =
                async { while !other.convert_secrets(&f.writer, NOW).await.unwrap().is_complete {} };
            tokio::join!(f.convert(NOW), other_console);
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let read = async {
        let reader = f.db.store().await.unwrap();
        while !is_done.load(Ordering::Relaxed) {
            for (module, _) in reader.load_agents(&[agent]).await.unwrap().remove(0).modules {
                assert_eq!(module.check.unwrap().community, format!("hush-{}", module.name));
            }
        }
    };
    let write = async {
        for n in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            f.run(group_password("Servers", &format!("hush-{n}"))).await;
            let groups = f.store.groups().await.unwrap();
            assert!(groups.iter().any(|group| group.password.expose() == format!("hush-{n}")));
            assert_eq!(
                f.db.rows("SELECT name FROM tgroup WHERE password LIKE 'hush%'").await.unwrap(),
                NOWHERE
            );
        }
    };
    tokio::join!(Box::pin(rotate), Box::pin(read), Box::pin(write));

    assert_eq!(f.counts().await, [CHECKS as u64 + 1, 0, 0, 0]);
    f.convert(LATER - 1).await;
    assert_eq!(f.keys().await.len(), 4);
    f.convert(LATER).await;
    assert_eq!(Vec::from_iter(f.keys().await.iter().map(|key| key.retired)), [None]);
}

#[tokio::test]
async fn conversion_passes_pages_of_unreadable_and_large_values() {
    let f = Fixture::encrypted().await;
    let checks = Vec::from_iter((0..600).map(|n| check(&n.to_string(), "remote_snmp", "1", "hush")));
    f.store.add_checks(&f.writer, &checks, NOW).await.unwrap();
    f.db.execute("UPDATE tagent_module SET snmp_community=CONCAT(snmp_community, 'x') WHERE position<550")
        .await
        .unwrap();
    for version in 0..9 {
        f.save_config(&format!("# {version}{}", "hush".repeat(50_000))).await;
    }
    f.run(RotateDataKey { supplied: None }).await;
    assert_eq!(f.counts().await, [0, 0, 60, 550]);
    assert_eq!(f.convert(LATER).await, 60);
    assert_eq!(f.counts().await, [60, 0, 0, 550]);
    assert_eq!(f.store.secret_status().await.unwrap().unreadable_objects.len(), 20);
    assert_eq!(f.keys().await.len(), 2, "a key that values name must not be deleted");
}

#[tokio::test]
async fn conversion_finds_credentials_at_any_module_id() {
    let f = Fixture::encrypted().await;
    let ids = [99_999_u32, 100_000, 250_000, 400_000, 700_000, 3_000_000];
    for (id, community) in ids.into_iter().zip(["hush", "hush", "", "hush", "", "hush"]) {
        f.db.execute(&format!("ALTER TABLE tagent_module AUTO_INCREMENT={id}")).await.unwrap();
        let (kind, send) = if community.is_empty() { ("remote_icmp_proc", "") } else { ("remote_snmp", "1") };
        f.store.add_checks(&f.writer, &[check(&id.to_string(), kind, send, community)], NOW).await.unwrap();
    }
    let stored = f.db.rows("SELECT id_agent_module FROM tagent_module ORDER BY 1").await.unwrap();
    assert_eq!(stored, ids.map(|id| id.to_string()));
    f.db.execute(
        "UPDATE tagent_module SET snmp_community=CONCAT(snmp_community, 'x') WHERE id_agent_module=3000000",
    )
    .await
    .unwrap();
    f.run(RotateDataKey { supplied: None }).await;
    assert_eq!(f.counts().await, [0, 0, 3, 1]);
    assert_eq!(f.convert(LATER).await, 3);
    assert_eq!(f.counts().await, [3, 0, 0, 1]);
    assert_eq!(f.keys().await.len(), 2, "the last module still names the retired key");
}

#[tokio::test]
async fn value_copied_to_another_row_is_unreadable_and_preserved() {
    let f = Fixture::encrypted().await;
    f.plant_every_kind().await;
    f.db.execute(
        "UPDATE tgroup a, tgroup b SET a.password=b.password WHERE a.name='Unknown' AND b.name='Servers'; \
         UPDATE tagent_module a, tagent_module b SET a.tcp_send=b.snmp_community WHERE a.name='tcp' AND b.name='snmp'; \
         UPDATE tdelivery a, tdelivery b SET a.value=b.value WHERE a.token='proxy_password' AND b.token='relay_password'",
    )
    .await
    .unwrap();
    let stored = "SELECT password FROM tgroup WHERE name='Unknown' UNION ALL SELECT tcp_send FROM tagent_module \
        WHERE name='tcp'";
    let before = f.db.rows(stored).await.unwrap();

    let groups = f.store.groups().await.unwrap();
    let password = groups.iter().find(|group| group.name == "Unknown").unwrap().password.expose();
    assert!(is_unreadable(password) && password != before[0], "the stored value must not work as a password");
    assert!(is_unreadable(f.store.delivery_settings().await.unwrap().proxy_password.expose()));
    let agent = f.store.agent_id_by_name("web").await.unwrap().unwrap();
    let modules = f.store.load_agents(&[agent]).await.unwrap().remove(0).modules;
    assert!(modules[0].0.check.as_ref().unwrap().community.starts_with(MARKER));
    let refused = credentials::CredentialSet::default().resolve(modules[1].0.check.as_ref().unwrap(), "");
    assert!(refused.send.is_empty() && refused.community.contains("cannot be decrypted"));
    let objects = f.store.secret_status().await.unwrap().unreadable_objects;
    assert_eq!(
        objects,
        ["text to send of check tcp (ID 2)", "setting proxy_password", "password of group Unknown"]
    );

    f.run(SetGroup { group: "Unknown".into(), values: values(&[("description", "changed")]) }).await;
    f.run(SetModules(vec![SettingsUpdate::new(modules[1].0.id, values(&[("interval", "60")]))])).await;
    assert_eq!(f.db.rows(stored).await.unwrap(), before);
    let pasted = f.try_run(group_password("Servers", "$elpis1$0123456789abcdef$AAAA")).await;
    assert!(pasted.unwrap_err().contains("enter the credential itself"));
    f.run(group_password("Unknown", "new")).await;
    assert_eq!(f.counts().await[3], 2);
}

#[tokio::test]
async fn another_cluster_recovers_the_keys_with_the_backup_key_or_the_supplied_key() {
    let (f, backup_key) = (Fixture::encrypted().await, SecretKey::random().unwrap());
    f.run(general(&[("backup_key", &backup_key.recipient().unwrap().encode())])).await;
    f.run(group_password("Servers", "first")).await;
    f.run(RotateDataKey { supplied: Some([9; 32]) }).await;
    f.run(group_password("Unknown", "second")).await;

    f.store.set_wrapping_key([1; 32]);
    assert_eq!(f.counts().await, [0, 0, 0, 2]);
    assert_eq!(f.convert(LATER).await, 0);
    assert!(
        f.try_run(group_password("Servers", "third")).await.unwrap_err().contains("elpis secret recover")
    );
    // The copies for the previous backup key must survive this.
    f.run(general(&[("backup_key", &SecretKey::random().unwrap().recipient().unwrap().encode())])).await;
    let wrong = RecoverDataKeys { backup_keys: vec![SecretKey::random().unwrap()], supplied: Some([8; 32]) };
    assert!(f.try_run(wrong).await.unwrap_err().contains("recovers none"));

    assert_eq!(f.run(RecoverDataKeys { backup_keys: Vec::new(), supplied: Some([9; 32]) }).await, 1);
    assert_eq!(f.counts().await, [1, 0, 0, 1]);
    f.store.add_check(&f.writer, &check("snmp", "remote_snmp", "1", "public"), NOW).await.unwrap();
    let last_change = f.store.last_change().await.unwrap();
    assert_eq!(f.run(RecoverDataKeys { backup_keys: vec![backup_key], supplied: None }).await, 1);
    assert_eq!(f.counts().await, [2, 0, 1, 0]);
    assert_eq!(f.store.changes_since(last_change).await.unwrap().agents.len(), 1, "checks must be reloaded");
    let keys = Vec::from_iter(f.keys().await.iter().map(|key| (key.is_supplied, key.has_backup_copy)));
    assert_eq!(keys, [(false, true), (true, true)]);
}

#[tokio::test]
async fn rotation_replaces_a_lost_key() {
    let f = Fixture::encrypted().await;
    f.run(group_password("Servers", "lost")).await;
    f.store.set_wrapping_key([1; 32]);
    f.run(RotateDataKey { supplied: None }).await;
    f.run(group_password("Servers", "entered again")).await;
    f.convert(LATER).await;
    assert_eq!((f.counts().await, f.keys().await.len()), ([1, 0, 0, 0], 1));
}

fn discard() -> DiscardUnreadable {
    let new_authority = Authority {
        endpoint_bundle: Secret::new(PRIVATE_KEY),
        pin: "new pin".into(),
        signing_key: Arc::new(SigningKey::generate().unwrap()),
        ca_certificate: "certificate".into(),
    };
    DiscardUnreadable { new_authority }
}

#[tokio::test]
async fn discarding_removes_only_what_cannot_be_entered_again() {
    let f = Fixture::encrypted().await;
    f.plant_every_kind().await;
    f.save_config("server_pwd hush-current\n").await;
    let pause =
        "INSERT INTO tdelivery SELECT 'paused_heartbeat', value FROM tdelivery WHERE token='heartbeat'";
    f.db.execute(pause).await.unwrap();
    f.run(discard()).await;
    assert_eq!(f.counts().await, [PLANTED + 2, 0, 0, 0], "readable values must stay");

    f.store.set_wrapping_key([1; 32]);
    assert!(f.try_run(discard()).await.unwrap_err().contains("elpis secret rotate"));
    f.run(RotateDataKey { supplied: None }).await;
    f.run(discard()).await;
    // A version, an upload, a certificate and the paused heartbeat are gone, and the two enrollment keys are new.
    assert_eq!(f.counts().await, [2, 0, 0, PLANTED - 4]);
    assert_eq!(f.store.agent_authority().await.unwrap().unwrap().pin, "new pin");
    assert_eq!(f.db.rows("SELECT CAST(version AS CHAR) FROM tagent_config_version").await.unwrap(), ["2"]);
    assert!(is_unreadable(f.store.general_settings().await.unwrap().agents_password.expose()));
    assert!(is_unreadable(f.store.delivery_settings().await.unwrap().password.expose()));
}

#[tokio::test]
async fn lost_key_is_deleted_after_entering_and_discarding() {
    let f = Fixture::encrypted().await;
    f.run(AddAgent { name: "web".into(), values: SettingValues::new() }).await;
    f.save_config("server_pwd lost\n").await;
    f.store.ensure_agent_authority(&f.writer, &discard().new_authority).await.unwrap();
    f.store.set_wrapping_key([1; 32]);
    f.run(RotateDataKey { supplied: None }).await;
    f.save_config("server_pwd entered-again\n").await;
    f.convert(LATER).await;
    assert_eq!(f.keys().await.len(), 2);
    f.run(discard()).await;
    f.convert(LATER).await;
    assert_eq!((f.counts().await, f.keys().await.len()), ([4, 0, 0, 0], 1));
}

#[tokio::test]
async fn unreadable_check_cannot_be_copied() {
    let f = Fixture::encrypted().await;
    f.store.add_check(&f.writer, &check("snmp", "remote_snmp", "1", "hush"), NOW).await.unwrap();
    f.run(AddAgent { name: "db".into(), values: SettingValues::new() }).await;
    f.store.set_wrapping_key([1; 32]);
    let error = f.try_run(CopyChecks { from: "web".into(), to: "db".into() }).await.unwrap_err();
    assert!(error.contains("cannot be copied"), "{error}");
    assert_eq!(f.counts().await, [0, 0, 0, 1]);
}

#[tokio::test]
async fn collection_change_preserves_an_unreadable_configuration() {
    let f = Fixture::encrypted().await;
    f.run(AddAgent { name: "web".into(), values: SettingValues::new() }).await;
    f.save_config("server_pwd hush\n").await;
    f.db.execute("INSERT INTO tagent_collection VALUES ('web', 'tools')").await.unwrap();
    f.db.execute("UPDATE tcollection_policy SET approval_required=0").await.unwrap();
    let published = "SELECT sha256 FROM tagent_file WHERE agent_name='web' ORDER BY name";
    let before = f.db.rows(published).await.unwrap();
    f.store.set_wrapping_key([1; 32]);
    f.run(agent_config::UploadCollectionFile {
        collection: "tools".into(),
        name: "a.sh".into(),
        content: b"true".to_vec(),
        uploader: "kim".into(),
    })
    .await;
    assert_eq!((before.len(), f.db.rows(published).await.unwrap()), (2, before));
}

#[tokio::test]
async fn data_keys_follow_the_backup_key() {
    let f = Fixture::encrypted().await;
    assert!(!f.keys().await[0].has_backup_copy);
    let stored = "SELECT id, backup_wrapped_key FROM tdata_key";
    for expected_keys in [2, 3] {
        let key = SecretKey::random().unwrap();
        f.run(general(&[("backup_key", &key.recipient().unwrap().encode())])).await;
        assert!(f.keys().await.iter().all(|key| key.has_backup_copy));
        f.run(RotateDataKey { supplied: None }).await;
        let rows = f.db.rows(stored).await.unwrap();
        assert_eq!(rows.len(), expected_keys);
        for (id, wrapped) in rows.iter().filter_map(|row| row.split_once('|')) {
            assert_eq!(DataKey::from_backup(wrapped, std::slice::from_ref(&key)).unwrap().id(), id);
        }
    }
    f.run(general(&[("backup_key", "")])).await;
    assert!(f.db.rows(stored).await.unwrap().iter().all(|row| row.ends_with('|')));
}

#[tokio::test]
async fn heartbeat_stays_paused_through_conversions() {
    let f = Fixture::upgraded().await;
    let set_heartbeat =
        async |url| f.run(SetSettings::<DeliverySettings>::new(values(&[("heartbeat", url)]))).await;
    let is_paused = async || f.store.restore_pause().await.unwrap().heartbeat;
    set_heartbeat("https://example.org/hush").await;
    f.run(EnableEncryption).await;
    f.convert(NOW).await;
    f.db.execute(
        "INSERT INTO tdelivery SELECT 'paused_heartbeat', value FROM tdelivery WHERE token='heartbeat'",
    )
    .await
    .unwrap();
    assert!(is_paused().await);
    f.run(RotateDataKey { supplied: None }).await;
    assert_eq!((f.convert(LATER).await, is_paused().await), (2, true));
    set_heartbeat("https://example.org/drill").await;
    assert!(!is_paused().await);
    set_heartbeat("https://example.org/hush").await;
    f.run(DisableEncryption { encrypt_at: LATER }).await;
    assert_eq!((f.convert(LATER).await, is_paused().await), (2, true));
}

#[tokio::test]
async fn notification_log_shows_the_recipients_of_an_encrypted_channel() {
    let f = Fixture::encrypted().await;
    let id = f.run(PutChannel { name: "Kim".into(), values: values(&[("to", "kim@example.org")]) }).await;
    f.run(TestChannels { channel: String::new(), now_ms: NOW * 1000 }).await;
    assert_eq!(f.store.latest_test(id, false).await.unwrap().unwrap().to, "kim@example.org");
}
