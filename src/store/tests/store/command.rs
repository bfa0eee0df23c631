//! Tests for commands that change modules, agents, groups and users, including undo and the audit log.

use elpis_monitor::*;
use elpis_store::testdb::TestDb;
use elpis_store::*;
use std::time::Instant;

const NOW: i64 = 1_795_000_000;

async fn set_up() -> (TestDb, Store, Writer) {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    let writer = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    (db, store, writer)
}

fn by(operation: &str, key: u8) -> By {
    let operation = operation.to_owned();
    By { user: "kim".into(), means: "page", address: "10.0.0.9".into(), operation, key: [key; 16] }
}

fn wanted(list: &[(&str, &str)]) -> Wanted {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn check(agent: &str, name: &str, kind: &str) -> NewCheck {
    let check = Check { target: "10.0.0.1".into(), ..Check::default() };
    let kind = ModuleType::from_name(kind).unwrap();
    let module = Module { check: Some(check), ..Module::with_defaults(AgentId(0), name, kind) };
    NewCheck { agent: Some(agent.into()), module }
}

fn said<T: std::fmt::Debug>(result: Result<T, CommitError>) -> String {
    result.unwrap_err().to_string()
}

#[tokio::test]
async fn settings_change_with_their_row_of_audit_and_are_undone() {
    let (db, store, w) = set_up().await;
    let ping = store.add_check(&w, &check("web-1", "ping", "remote_icmp"), NOW).await.unwrap();
    let seq = store.last_change().await.unwrap();
    let list = wanted(&[("critical", "90.."), ("interval", "60"), ("unit", "ms")]);
    let order = SetModules(vec![Change::new(ping.id, list)]);

    let tried = store.try_out(&w, &order, NOW).await.unwrap();
    assert_eq!(tried.touched.len(), 1);
    assert_eq!(
        store.module(ping.id).await.unwrap().unwrap().module,
        ping,
        "a dry run must not change anything"
    );
    let done = store.order(&w, &by("module set", 1), &order, NOW).await.unwrap();
    let stands = store.module(ping.id).await.unwrap().unwrap().module;
    assert_eq!(
        (stands.critical.shown().as_str(), stands.interval_s, stands.unit.as_str()),
        ("90..", 60, "ms")
    );
    assert_eq!(
        store.changes_since(seq).await.unwrap().agents.len(),
        1,
        "the owning data server should be notified"
    );
    let due = db.rows("SELECT interval_s FROM trun_schedule ORDER BY seq").await.unwrap();
    assert_eq!(due, ["300", "60"]);
    // Repeating the command changes nothing, whether it is a retry or a second request.
    let again = store.order(&w, &by("module set", 1), &order, NOW).await.unwrap();
    assert!(again.touched.is_empty() && again.audit.is_none());

    let audit =
        store.audit(&AuditFilter { user: "kim".into(), limit: 9, ..AuditFilter::default() }).await.unwrap();
    assert_eq!((audit.len(), audit[0].id), (1, done.audit.unwrap()));
    assert_eq!(
        audit[0].summary,
        "module ping of web-1 changed: unit \"\" → \"ms\", interval \"0\" → \"60\", critical \"none\" → \"90..\""
    );
    assert_eq!(
        (audit[0].address.as_str(), audit[0].node.as_str(), audit[0].refused),
        ("10.0.0.9", "n1", false)
    );

    // A change can be undone only while the values are still as that command left them.
    let other = SetModules(vec![Change::new(ping.id, wanted(&[("interval", "30")]))]);
    store.ordered(&w, &other, NOW).await.unwrap();
    let no = said(store.order(&w, &by("undo", 2), &Undo(done.audit.unwrap()), NOW).await);
    assert!(no.contains("changed meanwhile: its interval is \"30\" now"), "{no}");
    let back = SetModules(vec![Change::new(ping.id, wanted(&[("interval", "60")]))]);
    store.ordered(&w, &back, NOW).await.unwrap();
    store.order(&w, &by("undo", 3), &Undo(done.audit.unwrap()), NOW).await.unwrap();
    let stands = store.module(ping.id).await.unwrap().unwrap().module;
    assert_eq!((stands.critical, stands.interval_s, stands.unit.as_str()), (Threshold::default(), 0, ""));

    store.refuse(&w, &by("module set", 4), "only administrators change something", NOW).await.unwrap();
    let refused = store.audit(&AuditFilter { limit: 1, ..AuditFilter::default() }).await.unwrap();
    assert!(refused[0].refused && refused[0].summary.contains("administrators"));
}

#[tokio::test]
async fn a_thousand_checks_change_in_one_transaction_or_not_at_all() {
    let (db, store, w) = set_up().await;
    let checks: Vec<_> =
        (0..1000).map(|n| check(&format!("host-{}", n % 50), &format!("ping {n}"), "remote_icmp")).collect();
    let added = store.add_checks(&w, &checks, NOW).await.unwrap();
    let all =
        |list: &[(&str, &str)]| SetModules(added.iter().map(|m| Change::new(m.id, wanted(list))).collect());
    let begin = Instant::now();
    let order = all(&[("interval", "60"), ("warning", "50..")]);
    let done = store.order(&w, &by("check set", 1), &order, NOW).await.unwrap();
    println!("1,000 checks changed in {} ms", begin.elapsed().as_millis());
    assert!(begin.elapsed().as_millis() < 2_000, "{:?}", begin.elapsed());
    assert_eq!(done.touched.len(), 1000);
    let counted = "SELECT COUNT(*), SUM(module_interval=60), SUM(min_warning=50) FROM tagent_module";
    assert_eq!(db.rows(counted).await.unwrap(), ["1000|1000|1000"]);
    let audit = db.rows("SELECT objects, summary FROM taudit WHERE operation='check set'").await.unwrap();
    assert_eq!(audit, ["1000|1000 modules changed: interval, warning"]);

    // One invalid change leaves all modules unchanged.
    let mut order = all(&[("interval", "10")]);
    order.0[999].wanted = wanted(&[("interval", "soon")]);
    let no = said(store.ordered(&w, &order, NOW).await);
    assert!(no.contains("module ping 999 of host-49: interval: \"soon\""), "{no}");
    assert_eq!(db.rows(counted).await.unwrap(), ["1000|1000|1000"]);
    store.order(&w, &by("undo", 2), &Undo(done.audit.unwrap()), NOW).await.unwrap();
    assert_eq!(db.rows(counted).await.unwrap(), ["1000|0|0"]);
}

#[tokio::test]
async fn disabled_modules_do_not_count_and_names_stay_unique() {
    let (_db, store, w) = set_up().await;
    let one = store.add_check(&w, &check("a", "one", "remote_icmp"), NOW).await.unwrap();
    let two = store.add_check(&w, &check("a", "two", "remote_icmp"), NOW).await.unwrap();
    let set = async |id, name: &str, value: &str| {
        store.ordered(&w, &SetModules(vec![Change::new(id, wanted(&[(name, value)]))]), NOW).await
    };
    let counted = async || store.agent("a", NOW).await.unwrap().unwrap().counts.not_init;
    assert_eq!(counted().await, 2);
    set(one.id, "disabled", "yes").await.unwrap();
    assert_eq!(counted().await, 1);
    set(one.id, "disabled", "no").await.unwrap();
    assert_eq!(counted().await, 2);
    let taken = said(set(two.id, "name", "One").await);
    assert!(taken.contains("two modules named"), "{taken}");
    set(two.id, "name", "three").await.unwrap();
    assert!(said(set(ModuleId(999), "unit", "s").await).contains("no module 999"));
    // Changing the target forces the check to run immediately.
    set(two.id, "target", "10.0.0.2").await.unwrap();
    assert!(store.module(two.id).await.unwrap().unwrap().module.check.unwrap().forced);
}

#[tokio::test]
async fn agents_and_groups_are_set_up_by_name() {
    let (db, store, w) = set_up().await;
    let switch =
        store.ordered(&w, &AddAgent { name: "switch".into(), wanted: Wanted::new() }, NOW).await.unwrap().0;
    let web = store.add_check(&w, &check("web", "ping", "remote_icmp"), NOW).await.unwrap().agent;
    let group =
        AddGroup { name: "Shop".into(), wanted: wanted(&[("parent", "Web"), ("group_password", "s3cret")]) };
    store.ordered(&w, &group, NOW).await.unwrap();
    let set = async |id, list: &[(&str, &str)]| {
        store.ordered(&w, &SetAgents(vec![Change::new(id, wanted(list))]), NOW).await
    };
    let list = [
        ("alias", "Web shop"),
        ("group", "Shop"),
        ("parent", "switch"),
        ("interval", "60"),
        ("fields", "Rack: 12"),
    ];
    set(web, &list).await.unwrap();
    let row = store.agent("web", NOW).await.unwrap().unwrap();
    assert_eq!(
        (row.agent.alias.as_str(), row.group.as_str(), row.agent.parent),
        ("Web shop", "Shop", switch)
    );
    // The agent's checks use its new interval, and its reports can no longer override that interval.
    assert_eq!(db.rows("SELECT interval_s FROM trun_schedule ORDER BY seq").await.unwrap(), ["300", "60"]);
    let own = store.agent_own(web).await.unwrap();
    assert!(own.keeps(ModuleId(0), "interval") && own.fields == [("Rack".to_owned(), "12".to_owned())]);
    set(web, &[("interval", "file")]).await.unwrap();
    assert!(!store.agent_own(web).await.unwrap().keeps(ModuleId(0), "interval"));

    // After the undo, the agent's reports determine its address again.
    let address = async || store.agent("web", NOW).await.unwrap().unwrap().agent;
    let before = address().await;
    let order = SetAgents(vec![Change::new(web, wanted(&[("address", "10.0.0.5")]))]);
    let moved = store.order(&w, &by("agent set", 7), &order, NOW).await.unwrap();
    assert!(!before.fixed_ip && address().await.fixed_ip);
    let undo = Undo(moved.audit.unwrap());
    assert!(store.order(&w, &by("undo", 8), &undo, NOW).await.unwrap().done);
    assert_eq!(address().await, before);
    // The response was lost, and the client retries the command.
    let again = said(store.order(&w, &by("undo", 8), &undo, NOW).await);
    assert!(again.contains("it was carried out"), "{again}");
    // A name that matches only another agent's alias is still available.
    let other = AddAgent { name: "WEB SHOP".into(), wanted: wanted(&[("group", "Nowhere")]) };
    assert!(said(store.ordered(&w, &other, NOW).await).contains("`elpis group add` makes one"));
    let other = AddAgent { wanted: wanted(&[("group", "Shop")]), ..other };
    let (other, new) = store.ordered(&w, &other, NOW).await.unwrap();
    assert!(new && other != web, "the failed command should not have created the agent");
    store.ordered(&w, &DeleteAgent(other), NOW).await.unwrap();

    for (result, part) in [
        (set(switch, &[("parent", "web")]).await, "stands below it"),
        (set(web, &[("group", "Shops")]).await, "`elpis group add` makes one"),
        (set(web, &[("mode", "wild")]).await, "is not learning, fixed or auto-disable"),
    ] {
        let why = said(result);
        assert!(why.contains(part), "{why}");
    }
    for (name, part) in
        [("Shop", "1 agents"), ("Web", "1 groups"), ("Unknown", "names no group"), ("None", "no group")]
    {
        let why = said(store.ordered(&w, &DeleteGroup(name.into()), NOW).await);
        assert!(why.contains(part), "{name}: {why}");
    }
    set(web, &[("group", "Web")]).await.unwrap();
    let rename = SetGroup { group: "Shop".into(), wanted: wanted(&[("name", "Store")]) };
    store.ordered(&w, &rename, NOW).await.unwrap();
    store.ordered(&w, &DeleteGroup("Store".into()), NOW).await.unwrap();
    let secret = db.rows("SELECT COUNT(*) FROM taudit WHERE detail LIKE '%s3cret%'").await.unwrap();
    assert_eq!(secret, ["0"], "the audit log must not contain secrets");
}

#[tokio::test]
async fn what_holds_for_all_agents_is_changed_and_kept_secret() {
    let (db, store, w) = set_up().await;
    assert_eq!(store.general().await.unwrap().rules, Settings::default());
    let set = async |list: &[(&str, &str)]| {
        store.ordered(&w, &SetGeneral(Change::new((), wanted(list))), NOW).await
    };
    let list = [("timezone", "Europe/Berlin"), ("unknown_events", "no"), ("agents_password", "s3cret")];
    set(&list).await.unwrap();
    set(&[("text_going_unknown", "gone: _module_"), ("graph_precision", "2")]).await.unwrap();
    let rules = Settings {
        timezone: "Europe/Berlin".into(),
        unknown_events: false,
        text_unknown: "gone: _module_".into(),
        graph_precision: 2,
        ..Settings::default()
    };
    assert_eq!(store.settings().await.unwrap(), rules, "settings as the services read them");
    assert_eq!(store.general().await.unwrap().agents_password.expose(), "s3cret");
    set(&[("text_going_unknown", "")]).await.unwrap();
    assert_eq!(store.settings().await.unwrap().text_unknown, Settings::default().text_unknown);
    assert!(said(set(&[("unknown_interval", "0")]).await).contains("no whole number from 1 to 100"));
    assert_eq!(store.graph_points().await.unwrap(), 150);
    set(&[("graph_res", "5")]).await.unwrap();
    assert_eq!(
        (store.graph_points().await.unwrap(), store.general().await.unwrap().graph_resolution),
        (250, 5)
    );
    assert!(said(set(&[("graph_res", "21")]).await).contains("from 1 to 20"));
    set(&[("backup_folder", "s3://site/a/b"), ("s3_secret_key", "s3cret")]).await.unwrap();
    let general = store.general().await.unwrap();
    assert_eq!(
        (general.backups.folder.as_str(), general.s3_secret_key.expose()),
        ("s3://site/a/b", "s3cret")
    );
    set(&[("backup_folder", "sftp://me@nas:2222/~/srv")]).await.unwrap();
    let open = db.rows("SELECT COUNT(*) FROM tconfig WHERE token='s3_secret_key'").await.unwrap();
    assert_eq!(open, ["0"], "the secret must not be in tconfig, which every service can read");
    for odd in [
        "backups",
        "s3://",
        "s3://Site",
        "s3://site//a",
        "s3://site/a/../b",
        "s3://me:key@site",
        "sftp://nas/srv",
        "sftp://me:word@nas/srv",
    ] {
        assert!(said(set(&[("backup_folder", odd)]).await).contains("is no"), "{odd}");
    }
    let secret = db.rows("SELECT COUNT(*) FROM taudit WHERE detail LIKE '%s3cret%'").await.unwrap();
    assert_eq!(secret, ["0"], "the audit log must not contain secrets");
}

#[tokio::test]
async fn the_last_administrator_stays_one() {
    let (_db, store, w) = set_up().await;
    let user = |name: &str, is_admin| {
        AddUser(User { name: name.into(), full_name: String::new(), password: Secret::new("x"), is_admin })
    };
    store.ordered(&w, &user("kim", true), NOW).await.unwrap();
    store.ordered(&w, &user("sasha", false), NOW).await.unwrap();
    assert!(said(store.ordered(&w, &user("sasha", true), NOW).await).contains("already"));
    let set = |name: &str, is_admin| SetUser { name: name.into(), is_admin };
    assert!(said(store.ordered(&w, &set("kim", false), NOW).await).contains("only administrator"));
    assert!(said(store.ordered(&w, &DeleteUser("kim".into()), NOW).await).contains("only administrator"));
    store.ordered(&w, &set("sasha", true), NOW).await.unwrap();
    store.ordered(&w, &DeleteUser("kim".into()), NOW).await.unwrap();
    assert!(store.user("kim").await.unwrap().is_none());
    store.ordered(&w, &user("kim", false), NOW).await.unwrap();
    assert!(!store.user("kim").await.unwrap().unwrap().is_admin);
}

#[tokio::test]
async fn a_configuration_applied_twice_changes_nothing_the_second_time() {
    let (_db, store, w) = set_up().await;
    let ping = check("", "ping", "remote_icmp").module;
    let cpu = Module::with_defaults(AgentId(0), "cpu", ModuleType::GENERIC_DATA);
    let module = |base: &Module, list: &[(&str, &str)]| ConfigModule {
        base: base.clone(),
        is_typed: true,
        wanted: wanted(list),
    };
    let modules = vec![module(&ping, &[("interval", "30")]), module(&cpu, &[("critical", "90..")])];
    let config = Config {
        groups: vec![
            ConfigGroup { name: "Inner".into(), wanted: wanted(&[("parent", "Outer")]) },
            ConfigGroup { name: "Outer".into(), wanted: Wanted::new() },
        ],
        agents: vec![ConfigAgent { name: "web".into(), wanted: wanted(&[("group", "Inner")]), modules }],
    };
    let apply = async |config: &Config, key| {
        store.order(&w, &by("config apply", key), &ApplyConfig(config), NOW).await
    };
    let touched = apply(&config, 1).await.unwrap().touched;
    assert_eq!(touched.len(), 2 + 1 + 1 + 2, "{touched:?}");
    assert_eq!(apply(&config, 2).await.unwrap().touched, []);
    let mut other = config.clone();
    other.agents[0].modules[1].wanted = wanted(&[("critical", "95..")]);
    assert_eq!(apply(&other, 3).await.unwrap().touched.len(), 1);
    other.agents[0].modules[1].base = check("", "cpu", "remote_icmp").module;
    let no = said(apply(&other, 4).await);
    assert!(no.contains("has a module \"cpu\" of the type generic_data"), "{no}");

    let copy = CopyChecks { from: "web".into(), to: "web-2".into() };
    store.ordered(&w, &AddAgent { name: "web-2".into(), wanted: Wanted::new() }, NOW).await.unwrap();
    assert_eq!(store.ordered(&w, &copy, NOW).await.unwrap(), 1);
    assert_eq!(store.ordered(&w, &copy, NOW).await.unwrap(), 0);

    // Settings may refer to objects that are defined later in the same file.
    let behind = |name: &str, parent: &str, module: &str| ConfigAgent {
        name: name.into(),
        wanted: wanted(&[("parent", parent), ("cascade_module", module)]),
        modules: Vec::new(),
    };
    let mut below = config.clone();
    below.agents[0].modules.push(module(&check("", "uplink", "remote_icmp").module, &[]));
    below.agents.insert(0, behind("server", "web", "uplink"));
    below.agents.insert(0, behind("alone", "server", "ping"));
    assert_eq!(apply(&below, 5).await.unwrap().touched.len(), 2 + 1 + 1);
    assert_eq!(apply(&below, 6).await.unwrap().touched, []);
    below.agents[1] = behind("server", "web", "fan");
    let no = said(apply(&below, 7).await);
    assert!(no.contains("agent server: its parent web has no module \"fan\""), "{no}");
}
