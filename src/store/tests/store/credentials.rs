//! Tests of named credentials: their storage, the checks that refer to them, and the changes that reach services.

use elpis_monitor::*;
use elpis_store::SaveMode;
use elpis_store::credentials::{DeleteCredential, SaveCredential};
use elpis_store::secrets::RotateDataKey;
use elpis_store::testdb::TestDb;
use elpis_store::*;

const NOW: i64 = 1_795_000_000;

struct Fixture {
    db: TestDb,
    store: Store,
    writer: Writer,
}

fn setting_values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, CommitError>, reason: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(reason) && !error.contains("hush"), "{error}");
}

impl Fixture {
    /// Creates a database with the credential "Lab".
    async fn new() -> Fixture {
        let db = TestDb::fresh().await.unwrap();
        let store = db.store().await.unwrap();
        let writer = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
        store.register(&writer).await.unwrap();
        let fixture = Fixture { db, store, writer };
        fixture.save("Lab", SaveMode::Add, &[("secret", "hush-1"), ("targets", "10.0.0.0/8")]).await.unwrap();
        fixture
    }

    async fn run<C: Command>(&self, command: &C) -> Result<C::Output, CommitError> {
        self.store.run_command(&self.writer, command, NOW).await
    }

    async fn save(&self, name: &str, mode: SaveMode, list: &[(&str, &str)]) -> Result<(), CommitError> {
        self.run(&SaveCredential::new(name, setting_values(list), mode)).await
    }

    /// Adds a TCP check to the agent that is named after its target.
    async fn add_check(&self, target: &str, send: &str) -> Result<Module, CommitError> {
        let check = Check { target: target.into(), port: 1, send: send.into(), ..Check::default() };
        let module =
            Module::with_defaults(AgentId(0), "login", ModuleType::from_name("remote_tcp_proc").unwrap());
        let new = NewCheck { agent: None, module: Module { check: Some(check), ..module } };
        self.store.add_check(&self.writer, &new, NOW).await
    }

    async fn set_check(&self, module: &Module, list: &[(&str, &str)]) -> Result<(), CommitError> {
        self.run(&SetModules(vec![SettingsUpdate::new(module.id, setting_values(list))])).await
    }

    /// Returns a check as the data server would hand it to the prober.
    async fn resolve(&self, module: &Module) -> Check {
        let loaded = self.store.load_agents(&[module.agent]).await.unwrap().remove(0);
        loaded.credentials.resolve(loaded.modules[0].0.check.as_ref().unwrap(), &loaded.agent.address)
    }

    async fn check_count(&self) -> u64 {
        self.store.credentials().await.unwrap()[0].check_count
    }
}

#[tokio::test]
async fn invalid_credentials_are_refused_and_more_targets_need_the_secret() {
    let fixture = Fixture::new().await;
    let valid = [("secret", "hush"), ("targets", "*")];
    assert_refused(fixture.save("lab", SaveMode::Add, &valid).await, "already exists");
    assert_refused(fixture.save("a:b", SaveMode::Add, &valid).await, "name: use");
    assert_refused(fixture.save("other", SaveMode::Change, &valid).await, "there is no credential");
    assert_refused(fixture.save("other", SaveMode::Add, &valid[..1]).await, "targets: enter");
    assert_refused(fixture.save("other", SaveMode::Add, &valid[1..]).await, "secret: enter");
    for secret in ["", "hush\nhush", &"hush".repeat(251), "${credential:lab}"] {
        assert_refused(fixture.save("lab", SaveMode::Change, &[("secret", secret)]).await, "secret: ");
    }
    assert_refused(fixture.save("lab", SaveMode::Change, &valid[1..]).await, "to allow more targets");
    fixture.save("lab", SaveMode::Change, &[("targets", "10.1.0.0/16")]).await.unwrap();
    fixture.save("lab", SaveMode::Change, &valid).await.unwrap();
    assert_eq!(fixture.db.rows("SELECT name, targets FROM tcredential").await.unwrap(), ["Lab|*"]);
    assert_eq!(fixture.db.columns_containing("hush").await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn checks_are_verified_and_prevent_the_deletion_of_their_credential() {
    let fixture = Fixture::new().await;
    assert_refused(fixture.add_check("10.0.0.1", "hush ${credential:other}").await, "no credential other");
    assert_refused(fixture.add_check("11.0.0.1", "${credential:lab}").await, "may not be sent to");
    let first = fixture.add_check("10.0.0.1", "${credential:lab} ${credential:LAB}").await.unwrap();
    assert_refused(fixture.set_check(&first, &[("target", "11.0.0.1")]).await, "may not be sent to");
    let second = fixture.add_check("10.0.0.2", "PING").await.unwrap();
    fixture.set_check(&second, &[("send", "${credential:lab}")]).await.unwrap();
    let mut copies = Vec::new();
    for name in ["10.0.0.3", "11.0.0.3"] {
        let agent = Agent { name: name.into(), address: name.into(), ..Agent::default() };
        copies.push(fixture.store.create_agent(&fixture.writer, &agent, &[]).await.unwrap().agent.id);
    }
    let copy_to = |to: &str| CopyChecks { from: "10.0.0.1".into(), to: to.into() };
    fixture.run(&copy_to("10.0.0.3")).await.unwrap();
    assert_refused(fixture.run(&copy_to("11.0.0.3")).await, "may not be sent to");
    let delete = DeleteCredential("lab".into());
    assert_refused(fixture.run(&delete).await, "3 checks: login on 10.0.0.1, login on 10.0.0.2");

    // A check whose credential has become unusable can still be disabled.
    fixture.save("lab", SaveMode::Change, &[("targets", "10.9.9.9")]).await.unwrap();
    fixture.set_check(&first, &[("disabled", "yes")]).await.unwrap();
    assert_eq!(fixture.check_count().await, 3);
    fixture.set_check(&second, &[("send", "PING")]).await.unwrap();
    fixture.run(&DeleteModule(first.id)).await.unwrap();
    assert_eq!(fixture.check_count().await, 1);
    fixture.run(&DeleteAgent(copies[0])).await.unwrap();
    fixture.run(&delete).await.unwrap();
    assert_eq!(fixture.store.credentials().await.unwrap(), []);
}

#[tokio::test]
async fn a_secret_survives_key_rotation_and_a_damaged_one_stops_only_its_checks() {
    let fixture = Fixture::new().await;
    fixture.save("other", SaveMode::Add, &[("secret", "hush-2"), ("targets", "*")]).await.unwrap();
    let check = fixture.add_check("10.0.0.1", "${credential:lab}").await.unwrap();
    let other = fixture.add_check("10.0.0.2", "${credential:other}").await.unwrap();
    let resolved = (fixture.resolve(&check).await, fixture.resolve(&other).await);
    let stored = async || fixture.db.rows("SELECT secret FROM tcredential WHERE name='lab'").await.unwrap();
    let before = stored().await;
    fixture.run(&RotateDataKey { supplied: None }).await.unwrap();
    while !fixture.store.convert_secrets(&fixture.writer, NOW).await.unwrap().is_complete
        && stored().await == before
    {}
    assert_ne!(stored().await, before);
    assert_eq!(fixture.resolve(&check).await, resolved.0);

    // A secret that is copied from another row cannot be decrypted, and is preserved when its row is saved.
    let copy =
        "UPDATE tcredential a, tcredential b SET a.secret=b.secret WHERE a.name='lab' AND b.name='other'";
    fixture.db.execute(copy).await.unwrap();
    let damaged = stored().await;
    let refused = fixture.resolve(&check).await;
    assert!(refused.send.is_empty() && refused.community.contains("cannot be decrypted"), "{refused:?}");
    assert_eq!(fixture.resolve(&other).await, resolved.1);
    fixture.save("lab", SaveMode::Change, &[("description", "damaged")]).await.unwrap();
    assert_eq!(stored().await, damaged);
    assert!(!fixture.store.credentials().await.unwrap()[0].credential.is_decryptable());

    let seq = fixture.store.last_change().await.unwrap();
    fixture.save("lab", SaveMode::Change, &[("secret", "hush-1")]).await.unwrap();
    let changed = fixture.store.changes_since(seq).await.unwrap().agents;
    assert_eq!(changed.iter().map(|(_, agent)| *agent).collect::<Vec<_>>(), [check.agent]);
    assert_eq!(fixture.resolve(&check).await, resolved.0);
}

#[tokio::test]
async fn a_text_that_cannot_be_decrypted_keeps_its_uses() {
    let fixture = Fixture::new().await;
    let community = "${credential:lab}".into();
    let check = Check { target: "10.0.0.1".into(), send: "1".into(), community, ..Check::default() };
    let module = Module::with_defaults(AgentId(0), "uptime", ModuleType::from_name("remote_snmp").unwrap());
    let new = NewCheck { agent: None, module: Module { check: Some(check), ..module } };
    let module = fixture.store.add_check(&fixture.writer, &new, NOW).await.unwrap();
    fixture.store.set_wrapping_key([1; 32]);
    fixture.run(&RotateDataKey { supplied: None }).await.unwrap();
    fixture.set_check(&module, &[("snmp_version", "2c")]).await.unwrap();
    assert_eq!(fixture.store.secret_status().await.unwrap().credential_checks, 1);
    fixture.set_check(&module, &[("community", "public")]).await.unwrap();
    assert_eq!(fixture.check_count().await, 0);
}
