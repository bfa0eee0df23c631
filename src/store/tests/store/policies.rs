//! Tests of templates and policies. The commands and the reconciler run under their own database accounts.

use super::db_accounts::{account, store};
use elpis_access::{Access, Grant, Permission};
use elpis_monitor::*;
use elpis_store::SaveMode;
use elpis_store::credentials::{DeleteCredential, SaveCredential};
use elpis_store::policies::*;
use elpis_store::templates::{DeleteTemplate, SaveTemplate};
use elpis_store::testdb::TestDb;
use elpis_store::*;
use std::sync::Arc;
use std::time::Instant;

const NOW: i64 = 1_795_000_000;
const SERVER: &str = r#"
name: Server
variables: [{name: notify, default: ""}]
checks:
  - {name: Latency, check: "latency {{address}}", critical: 90.., reason: Users notice it.}
  - {name: Uptime, check: "snmp {{address}} 1.3.6.1.2.1.1.3.0"}
modules:
  - {name: Disk *, critical: 90.., description: Managed}
rules:
  - {name: Slow, modules: Latency, when: critical, notify: "{{notify}}", description: Look at it}
"#;

struct Fixture {
    db: TestDb,
    admin: Store,
    console: Store,
    writer: Writer,
    reconciler: Reconciler,
}

fn values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn template(source: &str) -> SaveTemplate {
    SaveTemplate { source: source.to_owned(), ..SaveTemplate::default() }
}

/// Returns a policy that applies the template Server to the agents named `web-*`.
fn policy(name: &str, variables: &[(&str, &str)]) -> SavePolicy {
    let templates = vec![Assignment { template: "server".into(), variables: values(variables) }];
    let spec =
        PolicySpec { name: name.into(), agent_patterns: "web-*".into(), templates, ..PolicySpec::default() };
    SavePolicy { spec, ..SavePolicy::default() }
}

fn agent_request(name: &str, address: &str, group: GroupId) -> CreateRequest {
    let agent =
        Agent { name: name.into(), address: address.into(), group, interval_s: 300, ..Agent::default() };
    CreateRequest::Agent(
        Box::new(agent),
        vec![Module::with_defaults(AgentId(0), "Disk /", ModuleType::GENERIC_DATA)],
    )
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, impl std::fmt::Display>, reason: &str) {
    let error = result.map_err(|error| error.to_string()).unwrap_err();
    assert!(error.contains(reason), "{reason}: {error}");
}

impl Fixture {
    /// Creates a database with the template Server, the channel Hook and the credential lab.
    async fn new() -> Fixture {
        let db = TestDb::fresh().await.unwrap();
        let accounts = [account(&db, DbRole::Console), account(&db, DbRole::Worker)];
        provision_accounts(&db.endpoint(), &accounts, &[]).await.unwrap();
        let (admin, console, worker) =
            (db.store().await.unwrap(), store(&db, &accounts[0]).await, store(&db, &accounts[1]).await);
        let [writer, job] =
            ["n1/console", "n1/worker"].map(|name| Writer { name: name.into(), session: 1, incarnation: 1 });
        for (store, writer) in [(&console, &writer), (&worker, &job)] {
            store.set_wrapping_key(elpis_store::testdb::WRAPPING_KEY);
            store.register(writer).await.unwrap();
        }
        let f = Fixture { db, admin, console, writer, reconciler: Reconciler::new(worker, job) };
        f.run(&template(SERVER)).await.unwrap();
        f.run(&PutChannel { name: "Hook".into(), values: values(&[("to", "http://127.0.0.1:9/")]) })
            .await
            .unwrap();
        let lab = values(&[("secret", "hush"), ("targets", "10.0.0.0/8")]);
        f.run(&SaveCredential::new("lab", lab, SaveMode::Add)).await.unwrap();
        f
    }

    async fn run<C: Command>(&self, command: &C) -> Result<C::Output, CommitError> {
        Box::pin(self.console.run_command(&self.writer, command, NOW)).await
    }

    async fn add_agent(&self, name: &str, address: &str, group: GroupId) -> AgentId {
        Box::pin(self.admin.create(&self.writer, &[agent_request(name, address, group)], NOW)).await.unwrap();
        self.admin.agent_id_by_name(name).await.unwrap().unwrap()
    }

    async fn settle(&mut self) {
        while Box::pin(self.reconciler.step(NOW)).await.unwrap() {}
    }

    async fn module(&self, agent: AgentId, name: &str) -> Option<Module> {
        let modules = Box::pin(self.admin.load_agents(&[agent])).await.unwrap().remove(0).modules;
        modules.into_iter().map(|(module, _)| module).find(|module| module.name == name)
    }

    async fn critical(&self, agent: AgentId, name: &str) -> String {
        self.module(agent, name).await.unwrap().critical.format()
    }

    async fn exceptions(&self, policy: &str) -> Vec<String> {
        let items = self.console.policy_items(policy, true, 100).await.unwrap();
        items.iter().map(|item| format!("{} {} {}", item.agent, item.name, item.state.name())).collect()
    }

    async fn rule(&self) -> Option<alert::Rule> {
        self.admin.alerting(None).await.unwrap().unwrap().rules.pop()
    }
}

#[tokio::test]
async fn a_policy_follows_its_template_and_its_agents_until_it_is_deleted() {
    let mut f = Fixture::new().await;
    let (all, group) = (ScopedStore::new(f.console.clone(), Scope::All, Scope::All), GroupId(10));
    let (first, other) =
        (f.add_agent("web-1", "10.0.0.1", group).await, f.add_agent("db-1", "10.0.0.9", group).await);
    let web = policy("Web", &[("notify", "Hook"), ("snmp_community", "lab")]);
    let preview = all.preview_policy(&web.spec, None).await.unwrap();
    assert_eq!((preview.agents, preview.added.count, preview.skipped.count), (1, 2, 0));
    assert_eq!(preview.changed.examples[0].detail, "description: Managed; critical: none → 90..");
    f.run(&web).await.unwrap();
    assert!(all.policy("web").await.unwrap().pending);
    assert_refused(f.run(&DeleteCredential("LAB".into())).await, "used by policy Web");
    f.settle().await;
    let row = all.policy("web").await.unwrap();
    assert_eq!((row.pending, row.agents, row.counts.active, row.error.as_str()), (false, 1, 3, ""));
    assert_eq!((f.critical(first, "Disk /").await, f.module(other, "Latency").await), ("90..".into(), None));
    assert_eq!(f.admin.credentials().await.unwrap()[0].check_count, 1);

    // The credential does not allow the new agent's address, which fails only the check that needs it.
    let second = f.add_agent("web-2", "192.0.2.1", group).await;
    f.settle().await;
    assert_eq!(f.exceptions("Web").await, ["web-2 Uptime failed"]);
    let health = f.admin.policy_health().await.unwrap();
    assert_eq!(health, [PolicyHealth { id: health[0].id, has_failures: true, ..PolicyHealth::default() }]);
    let events = f.db.rows("SELECT event FROM tevent WHERE event_type='system'").await.unwrap();
    assert!(
        matches!(&events[..], [only] if only.contains("Policy Web is not fully applied: web-2, Uptime: the credential lab")),
        "{events:?}"
    );
    let scope = f.rule().await.unwrap().scope;
    let covers = |name: &str| {
        scope.covers(
            &Agent { name: name.into(), ..Agent::default() },
            elpis_monitor::tags::ModuleRef::untagged("Latency"),
        )
    };
    assert_eq!(["web-1", "web-2", "web-3", "db-1"].map(covers), [true, true, false, false]);
    f.run(&SetAgents(vec![SettingsUpdate::new(second, values(&[("address", "10.0.0.2")]))])).await.unwrap();

    // A report changes an address without a change record.
    f.settle().await;
    f.db.execute("UPDATE tagent SET address='10.0.0.7' WHERE name='web-1'").await.unwrap();
    Box::pin(f.reconciler.step(NOW + 15)).await.unwrap();
    assert_eq!(f.module(first, "Latency").await.unwrap().check.unwrap().target, "10.0.0.7");

    // Local changes to modules and rules survive a change of the template.
    let (latency, uptime) =
        (f.module(first, "Latency").await.unwrap().id, f.module(first, "Uptime").await.unwrap().id);
    f.run(&SetModules(vec![SettingsUpdate::new(latency, values(&[("critical", "500..")]))])).await.unwrap();
    f.run(&PutRule { name: "Web: Slow".into(), values: values(&[("description", "Local")]) }).await.unwrap();
    f.run(&DeleteModule(uptime)).await.unwrap();
    f.settle().await;
    let changed =
        SERVER.replace("90..", "95..").replace("when: critical", "when: warning").replace("Look at", "Fix");
    let preview = all.preview_template(&changed).await.unwrap();
    assert_eq!((preview.changed.count, preview.skipped.count), (3, 2));
    f.run(&template(&changed)).await.unwrap();
    f.settle().await;
    assert_eq!([f.critical(first, "Latency").await, f.critical(second, "Latency").await], ["500..", "95.."]);
    assert_eq!(f.exceptions("Web").await, ["web-1 Uptime deleted", "web-1 Latency active"]);
    let rule = f.rule().await.unwrap();
    assert_eq!((rule.template.condition.format(), rule.description), ("warning".into(), "Local".into()));
    let origin = all.module_origin(latency).await.unwrap().unwrap();
    let critical = origin.settings.iter().find(|setting| setting.overridden).unwrap();
    assert_eq!(
        [&origin.template, &origin.reason, &critical.policy_value, &critical.value],
        ["Server", "Users notice it.", "95..", "500.."]
    );
    f.run(&ResetOverrides { module: latency, settings: vec!["critical".into()] }).await.unwrap();
    f.run(&DeleteRule("Web: Slow".into())).await.unwrap();
    let restore =
        RestorePolicyItems { policy: "Web".into(), agent: Some("web-1".into()), item: Some("uptime".into()) };
    assert_eq!(f.run(&restore).await.unwrap(), 1);
    assert_eq!(f.run(&RestorePolicyItems { agent: None, item: None, ..restore }).await.unwrap(), 1);
    f.settle().await;
    let (managed, row) = (all.policy_managed().await.unwrap(), all.policy("Web").await.unwrap());
    assert_eq!((managed.checks.len(), managed.settings.len(), managed.rules.len()), (4, 2, 1));
    assert_eq!((row.counts, row.error), (ItemCounts { active: 6, ..ItemCounts::default() }, String::new()));

    // The worker applies a template that no command has changed, as after an update of a shipped one.
    f.db.execute("UPDATE tpolicy_template SET source=REPLACE(source, 'Fix it', 'Updated')").await.unwrap();
    f.run(&RefreshPolicy("Web".into())).await.unwrap();
    f.settle().await;
    assert_eq!(f.rule().await.unwrap().description, "Updated");

    // The database rejects one agent's plan, and the other agent is unaffected.
    f.db.execute(&format!("UPDATE tagent SET next_position=65535 WHERE id_agent={first}")).await.unwrap();
    f.run(&template(&changed.replace("name: Uptime", "name: Running"))).await.unwrap();
    f.settle().await;
    assert_eq!(f.exceptions("Web").await, ["web-1 all modules failed", "web-2 Uptime retired"]);
    assert!(f.module(second, "Uptime").await.unwrap().disabled);

    assert_refused(f.run(&DeleteTemplate("Server".into())).await, "policies: Web");
    let without =
        SavePolicy { spec: PolicySpec { templates: Vec::new(), ..web.spec }, ..SavePolicy::default() };
    assert_refused(f.run(&without).await, "keep or delete");
    assert_eq!(all.preview_policy(&without.spec, Some(Removal::Delete)).await.unwrap().deleted.count, 5);
    f.run(&DeleteAgent(second)).await.unwrap();
    f.run(&DeletePolicy { name: "Web".into(), removal: Removal::Delete }).await.unwrap();
    f.settle().await;
    assert_eq!((f.module(first, "Latency").await, f.critical(first, "Disk /").await), (None, "none".into()));
    assert_eq!((f.rule().await, f.admin.agent_overrides(first).await.unwrap().pinned), (None, Vec::new()));
    let left = "SELECT id FROM tpolicy UNION SELECT id_policy FROM tpolicy_item UNION SELECT id_credential FROM tcredential_use";
    assert_eq!(f.db.rows(left).await.unwrap(), [""; 0]);
    assert_eq!(
        f.db.rows(&format!("SELECT notinit_count FROM tagent_count WHERE id_agent={first}")).await.unwrap(),
        ["1"]
    );
}

#[tokio::test]
async fn a_failing_check_brings_the_walk_forward_and_its_vanished_row_is_retired_with_an_event() {
    let mut f = Fixture::new().await;
    let checks = "[{name: 'Port {{index}}', check: 'snmp {{address}} 1.3.9.2'}]";
    let source =
        format!("name: Server\ntables: [{{name: Ports, columns: {{state: 1.3.9.2}}, checks: {checks}}}]");
    f.run(&template(&source)).await.unwrap();
    f.run(&policy("Web", &[])).await.unwrap();
    let agent = f.add_agent("web-1", "10.0.0.1", GroupId(10)).await;
    f.settle().await;
    // Finishes the walks that are due, and returns their number.
    let walk = async |f: &mut Fixture, after_s: i64, indexes: Result<&[&str], &str>| {
        let row =
            |index: &&str| elpis_templates::TableRow { index: (*index).to_owned(), ..Default::default() };
        let rows: Result<Vec<_>, _> =
            indexes.map(|list| list.iter().map(row).collect()).map_err(str::to_owned);
        let due = Box::pin(f.reconciler.start_walks(9, NOW + after_s)).await.unwrap();
        let results = due.iter().map(|walk| (walk.id, rows.clone())).collect();
        Box::pin(f.reconciler.finish_walks(results, NOW + after_s)).await.unwrap();
        f.settle().await;
        due.len()
    };
    let fail = async |f: &Fixture, name: &str, change: &str| {
        let id = f.module(agent, name).await.unwrap().id;
        f.db.execute(&format!("UPDATE tmodule_state SET {change} WHERE id_agent_module={id}")).await.unwrap();
    };
    assert_eq!(walk(&mut f, 0, Ok(&["1", "2", "3"])).await, 1);
    fail(&f, "Port 1", "status=1").await;
    assert_eq!(walk(&mut f, 15, Ok(&[])).await, 0, "too soon after the last walk");
    assert_eq!(walk(&mut f, 30, Err("timeout")).await, 1);
    assert_eq!(f.exceptions("Web").await, [""; 0]);
    assert_eq!(walk(&mut f, 90, Ok(&["1", "2", "3"])).await, 1);
    assert_eq!(walk(&mut f, 150, Ok(&[])).await, 0, "a lasting failure causes no further walks");

    fail(&f, "Port 2", "status=0, last_error='no such object'").await;
    assert_eq!(walk(&mut f, 165, Ok(&["1", "3"])).await, 1);
    assert_eq!(f.exceptions("Web").await, ["web-1 Port 2 retired"]);

    // A check that the template drops raises no event.
    f.run(&template("name: Server")).await.unwrap();
    f.settle().await;
    assert_eq!(f.exceptions("Web").await.len(), 3);
    let events =
        f.db.rows(&format!("SELECT event FROM tevent WHERE event_type='system' AND id_agent={agent}"))
            .await
            .unwrap();
    assert!(
        matches!(&events[..], [only] if only.starts_with("Retired 1 check of") && only.ends_with(": Port 2")),
        "{events:?}"
    );
}

#[tokio::test]
async fn a_limited_user_reaches_only_their_agents_templates_and_credentials() {
    let mut f = Fixture::new().await;
    let group = f.run(&AddGroup { name: "Own".into(), values: SettingValues::new() }).await.unwrap();
    let (own, foreign) =
        (f.add_agent("web-1", "10.0.0.1", group).await, f.add_agent("web-2", "10.0.0.2", GroupId(10)).await);
    let grant = Grant { permissions: vec![Permission::EditChecks], group: Some(group.0) };
    let access = Arc::new(Access::from_grants(&[grant], &[(group.0, 0), (10, 0)]));
    let (scoped, writer) =
        (ScopedStore::for_user(f.console.clone(), access, Permission::EditChecks, None), f.writer.clone());
    let key = std::cell::Cell::new(0_u128);
    let context = || {
        let key = key.replace(key.get() + 1).to_be_bytes();
        AuditContext {
            user: "kim".into(),
            source: "api",
            address: String::new(),
            operation: "test".into(),
            key,
        }
    };
    macro_rules! execute {
        ($command:expr) => {
            Box::pin(scoped.execute(&writer, &context(), &$command, NOW)).await
        };
    }
    let with = |change: fn(&mut PolicySpec)| {
        let mut command = policy("Mine", &[]);
        change(&mut command.spec);
        command
    };
    assert_refused(execute!(template(SERVER)), "all groups");
    assert_refused(f.run(&template("name: Ping")).await, "shipped with Elpis");
    assert_refused(execute!(with(|spec| spec.groups.push("Unknown".into()))), "there is no group");
    assert_refused(
        execute!(with(|spec| spec.members.push(Member { agent: "web-2".into(), ..Member::default() }))),
        "no agent",
    );
    assert_refused(execute!(policy("Mine", &[("snmp_community", "lab")])), "no credential that you may use");
    assert_refused(execute!(policy("Mine", &[("notify", "Hook")])), "alert rules");
    execute!(policy("Mine", &[])).unwrap();
    f.settle().await;
    assert_eq!((f.module(own, "Latency").await.is_some(), f.module(foreign, "Latency").await), (true, None));
    assert_eq!(scoped.policy_agents("Mine", 9).await.unwrap()[0].name, "web-1");

    let latency = f.module(own, "Latency").await.unwrap().id;
    assert!(scoped.module_origin(latency).await.unwrap().unwrap().is_policy_visible);

    // The user's template cannot serve other groups, nor be changed once it gets a credential of others.
    let theirs = SERVER.replace("name: Server", "name: Theirs");
    execute!(template(&theirs)).unwrap();
    let mut admins = policy("Admin", &[("snmp_community", "lab")]);
    admins.spec.templates[0].template = "Theirs".into();
    assert_refused(f.run(&admins).await, "belongs to the group Own");
    admins.spec.group = "Own".into();
    f.run(&admins).await.unwrap();
    assert_refused(
        execute!(template(&theirs.replace("1.1.3.0", "1.1.4.0"))),
        "no credential that you may use",
    );
    let mut global = policy("Global", &[]);
    global.spec.priority = 1;
    f.run(&global).await.unwrap();
    f.settle().await;
    assert!(!scoped.module_origin(latency).await.unwrap().unwrap().is_policy_visible);
    let settings = values(&[("interval", "30")]);
    let import = |agent: &str, policy: &str| ImportOverrides {
        policy: policy.into(),
        overrides: vec![CheckOverride {
            agent: agent.into(),
            check: "Later".into(),
            settings: settings.clone(),
            is_deleted: false,
        }],
    };
    assert_refused(execute!(import("web-1", "Global")), "there is no policy");
    assert_refused(execute!(import("web-2", "Mine")), "no agent with this name");
    assert_refused(execute!(import("web-1", "Admin")), "no credential that you may use");
    execute!(import("web-1", "Mine")).unwrap();
    f.run(&import("web-2", "Global")).await.unwrap();
    let exported: Vec<_> =
        scoped.policy_overrides().await.unwrap().into_iter().map(|one| one.changes).collect();
    assert_eq!(exported, import("web-1", "Mine").overrides);
    assert_refused(
        execute!(DeletePolicy { name: "Global".into(), removal: Removal::Keep }),
        "there is no policy",
    );
    let visible: Vec<String> =
        scoped.policies().await.unwrap().into_iter().map(|row| row.spec.name).collect();
    assert_eq!(visible, ["Admin", "Mine"]);
    f.run(&SetAgents(vec![SettingsUpdate::new(own, values(&[("group", "Unknown")]))])).await.unwrap();
    assert_refused(f.run(&DeleteGroup("Own".into())).await, "template Theirs, policy Admin, policy Mine");
}

#[tokio::test]
async fn a_policy_creates_and_changes_the_checks_of_many_agents_together() {
    use super::bulk::{AGENTS, statement_count};
    let mut f = Fixture::new().await;
    let requests: Vec<_> =
        (0..2 * AGENTS).map(|n| agent_request(&format!("web-{n}"), "10.0.0.1", GroupId(10))).collect();
    f.admin.create(&f.writer, &requests, NOW).await.unwrap();
    f.run(&policy("Web", &[("snmp_community", "lab")])).await.unwrap();
    for threshold in [91, 95] {
        f.run(&template(&SERVER.replace("90..", &format!("{threshold}..")))).await.unwrap();
        let before = statement_count(&f.db).await;
        f.settle().await;
        let count = statement_count(&f.db).await - before;
        assert!(count < 2 * requests.len(), "{count} statements");
        let sql = format!("SELECT COUNT(*) FROM tagent_module WHERE min_critical={threshold}");
        assert_eq!(f.db.rows(&sql).await.unwrap(), [(2 * requests.len()).to_string()]);
    }
}

#[tokio::test]
#[ignore = "a benchmark: make test-other"]
async fn a_template_change_across_5000_agents() {
    const AGENTS: usize = 5000;
    let mut f = Fixture::new().await;
    let requests: Vec<_> =
        (0..AGENTS).map(|n| agent_request(&format!("web-{n}"), "10.0.0.1", GroupId(10))).collect();
    for part in requests.chunks(500) {
        f.admin.create(&f.writer, part, NOW).await.unwrap();
    }
    f.run(&policy("Web", &[("snmp_community", "lab")])).await.unwrap();
    for (step, source) in
        [("creating 2 checks", None), ("changing 2 thresholds", Some(SERVER.replace("90..", "95..")))]
    {
        let started = Instant::now();
        if let Some(source) = source {
            f.run(&template(&source)).await.unwrap();
        }
        while f.db.rows("SELECT id FROM tpolicy WHERE applied_revision=revision").await.unwrap().is_empty() {
            Box::pin(f.reconciler.step(NOW)).await.unwrap();
        }
        println!("{step} on each of {AGENTS} agents took {:.1?}", started.elapsed());
        f.settle().await;
    }
    let changed = f.db.rows("SELECT COUNT(*) FROM tagent_module WHERE min_critical=95").await.unwrap();
    assert_eq!(changed, [(2 * AGENTS).to_string()]);
}

#[tokio::test]
async fn a_managed_check_that_loses_the_secret_in_its_name_stays_in_its_policy_and_its_rules() {
    let mut f = Fixture::new().await;
    let (former, new) = ("tcp 127.0.0.1:1 send hush", "tcp 127.0.0.1:1 send …");
    let source = format!(
        "name: Server\nchecks: [{{name: '{former}', check: '{former}', interval: 5m}}]\n\
         rules: [{{name: Down, modules: '{former}', when: critical, notify: Hook}}]"
    );
    f.run(&template(&source)).await.unwrap();
    f.run(&policy("Web", &[])).await.unwrap();
    let first = f.add_agent("web-1", "127.0.0.1", GroupId(10)).await;
    f.settle().await;
    let id = f.module(first, former).await.unwrap().id;

    f.db.execute("DELETE FROM tconfig WHERE token='exposed_secrets_reported'").await.unwrap();
    let mut report = exposed_secrets::ReportExposedSecrets::default();
    for module in f.console.possibly_exposed_after(ModuleId(0)).await.unwrap() {
        report.add(&module);
    }
    f.run(&report).await.unwrap();
    f.run(&template(&source.replace("5m", "7m"))).await.unwrap();
    let second = f.add_agent("web-2", "127.0.0.2", GroupId(10)).await;
    f.settle().await;

    let check = f.module(first, new).await.unwrap();
    assert_eq!((check.id, check.interval_s, check.disabled), (id, 420, false));
    assert_eq!(f.module(first, former).await, None);
    // The template still has the former name.
    assert!(f.module(second, former).await.is_some());
    let scope = f.rule().await.unwrap().scope;
    for (agent, name) in [("web-1", new), ("web-2", former)] {
        let agent = Agent { name: agent.into(), ..Agent::default() };
        assert!(scope.covers(&agent, elpis_monitor::tags::ModuleRef::untagged(name)), "{name}: {scope:?}");
    }
}
