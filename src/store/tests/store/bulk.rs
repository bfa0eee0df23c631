//! Tests that the number of statements of a bulk change does not follow the number of its objects.

use elpis_monitor::check::definition;
use elpis_monitor::*;
use elpis_store::testdb::TestDb;
use elpis_store::*;

const NOW: i64 = 1_795_000_000;
/// The number of agents in each change. One statement per agent would exceed every limit.
pub(crate) const AGENTS: usize = 128;

/// Returns the number of statements that the server has executed.
pub(crate) async fn statement_count(db: &TestDb) -> usize {
    let rows = db.rows("SHOW GLOBAL STATUS LIKE 'Questions'").await.unwrap();
    rows[0].rsplit('|').next().unwrap().parse().unwrap()
}

struct Fixture {
    db: TestDb,
    store: Store,
    writer: Writer,
}

impl Fixture {
    async fn new() -> Fixture {
        let db = TestDb::fresh().await.unwrap();
        let store = db.store().await.unwrap();
        let writer = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
        store.register(&writer).await.unwrap();
        Fixture { db, store, writer }
    }

    /// Executes a command, which may take at most `limit` statements.
    async fn run<C: Command>(&self, limit: usize, command: &C) -> CommandResult<C::Output> {
        let before = statement_count(&self.db).await;
        let (user, address, operation) = Default::default();
        let context =
            AuditContext { user, source: "api", address, operation, key: (before as u128).to_le_bytes() };
        let result = Box::pin(self.store.execute(&self.writer, &context, command, NOW)).await.unwrap();
        let count = statement_count(&self.db).await - before;
        assert!(count <= limit, "{} took {count} statements", C::DESCRIPTION);
        result
    }

    async fn error<C: Command<Output = ()>>(&self, command: &C) -> String {
        Box::pin(self.store.run_command(&self.writer, command, NOW)).await.unwrap_err().to_string()
    }

    async fn count(&self, rows: &str) -> usize {
        self.db.rows(&format!("SELECT COUNT(*) FROM {rows}")).await.unwrap()[0].parse().unwrap()
    }
}

fn ping(host: usize, name: &str) -> Module {
    definition::parse(&format!("ping 127.1.0.{host}"), Some(name), 60).unwrap()
}

fn values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[tokio::test]
async fn checks_of_many_agents_are_added_and_changed_together() {
    let f = Fixture::new().await;
    let checks: Vec<_> = (0..AGENTS).map(|n| NewCheck { agent: None, module: ping(n, "ping") }).collect();
    let added = f.run(50, &AddChecks(&checks)).await;
    for ((stored, is_new), requested) in added.output.iter().zip(&checks) {
        assert!(*is_new && stored.check == requested.module.check, "{stored:?}");
    }
    for rows in [
        "tagent a JOIN tagent_module m ON m.id_agent=a.id_agent AND m.ip_target=a.address",
        "tmodule_state",
        "tagent_count WHERE notinit_count=1",
        "trun_schedule WHERE interval_s=60",
        "tevent WHERE event_type='new_agent'",
    ] {
        assert_eq!(f.count(rows).await, AGENTS, "{rows}");
    }
    assert_eq!(f.store.changes_since(0).await.unwrap().agents.len(), AGENTS);
    let audited = f.store.audit_detail(added.audit_id.unwrap()).await.unwrap();
    let has_target = |one: &&AuditChange| one.values.contains(&("target".to_owned(), one.agent_name.clone()));
    assert_eq!(audited.iter().filter(has_target).count(), AGENTS);
    assert_eq!(f.run(25, &AddChecks(&checks)).await.affected, []);

    let modules: Vec<ModuleId> = added.output.iter().map(|(module, _)| module.id).collect();
    let rename = |name| {
        SetModules(modules.iter().map(|id| SettingsUpdate::new(*id, values(&[("name", name)]))).collect())
    };
    assert_eq!(f.run(60, &rename("alive")).await.affected.len(), AGENTS);
    f.run(50, &AddChecks(&[NewCheck { agent: None, module: ping(77, "taken") }])).await;
    assert!(f.error(&rename("taken")).await.contains("two modules named \"taken\""));

    f.db.execute("UPDATE tmodule_state SET status=1").await.unwrap();
    let (user, note) = ("kim".to_owned(), String::new());
    f.run(40, &Acknowledge { modules: modules[1..].to_vec(), user, note, until: 0 }).await;
    assert_eq!(f.run(30, &Unacknowledge { modules, user: "kim".into() }).await.affected.len(), AGENTS - 1);
    assert_eq!(f.count("tproblem").await, 0);

    let names = ["127.1.0.77".to_owned(), "absent".to_owned()];
    for (scope, expected) in [(Scope::All, 2), (Scope::Groups(Default::default()), 0)] {
        let scoped = ScopedStore::new(f.store.clone(), scope.clone(), scope);
        assert_eq!(scoped.checks_of_agents(&names).await.unwrap().len(), expected);
    }
}

/// Returns agents with these checks. Each agent in the second half depends on its own parent in the first.
fn config(checks: &[&str], cascade_module: &str) -> Config {
    let agent = |n: usize| {
        let module =
            |name: &&str| ConfigModule { base: ping(n, name), has_explicit_type: true, values: values(&[]) };
        let mut settings = values(&[("address", &format!("127.1.0.{n}"))]);
        if let Some(parent) = n.checked_sub(AGENTS / 2) {
            settings
                .extend(values(&[("parent", &format!("host-{parent}")), ("cascade_module", cascade_module)]));
        }
        ConfigAgent {
            name: format!("host-{n}"),
            values: settings,
            modules: checks.iter().map(module).collect(),
        }
    };
    Config { agents: (0..AGENTS).map(agent).collect(), ..Config::default() }
}

#[tokio::test]
async fn a_configuration_creates_and_links_many_agents_together() {
    let f = Fixture::new().await;
    let affected = f.run(80, &config(&["a"], "a")).await.affected;
    let first: Vec<_> =
        affected[..4].iter().map(|one| (one.agent_name.as_str(), one.name.as_str())).collect();
    assert_eq!(first, [("", "host-0"), ("host-0", "a"), ("", "host-1"), ("host-1", "a")]);
    assert_eq!((affected.len(), f.count("tagent WHERE id_parent>0").await), (2 * AGENTS, AGENTS / 2));

    let mut extended = config(&["a", "b"], "b");
    assert_eq!(f.run(80, &extended).await.affected.len(), AGENTS + AGENTS / 2);
    assert_eq!(f.run(50, &extended).await.affected, []);

    assert!(f.error(&config(&[], "c")).await.contains("its parent host-0 has no module \"c\""));
    extended.agents[5].values.insert("parent".to_owned(), format!("host-{}", AGENTS / 2 + 5));
    assert!(f.error(&extended).await.contains("agent host-5: the new parent would create a cycle"));
}
