//! Tests for alert rules, channels, problems and notifications against a real database.

mod module_alerts;
mod resolves;

use elpis_monitor::alert::*;
use elpis_monitor::*;
use elpis_store::testdb::TestDb;
use elpis_store::*;

const NOW: i64 = 1_795_000_000;
const NOW_MS: i64 = NOW * 1000;

fn writer(name: &str) -> Writer {
    Writer { name: name.to_owned(), session: 1, incarnation: 1 }
}

fn wanted(list: &[(&str, &str)]) -> Wanted {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

struct World {
    db: TestDb,
    store: Store,
    operator: Writer,
    worker: Writer,
    judge: Writer,
    flushes: u64,
}

/// Returns a trigger notification for `module` that goes to channel 1 without delay.
fn message(module: &Module) -> Message {
    Message {
        module: module.id,
        agent: module.agent,
        rule: 1,
        way: 1,
        kind: MessageKind::Fired,
        reference: NOW,
        fired: 1,
        queued_ms: NOW_MS,
        gather_s: 0,
        after_s: 0,
        news: News { module: module.name.clone(), ..News::default() },
    }
}

impl World {
    async fn new() -> World {
        let db = TestDb::fresh().await.unwrap();
        let store = db.store().await.unwrap();
        let world = World {
            db,
            store,
            operator: writer("n1/console"),
            worker: Writer::of_job("alerts", 1),
            judge: writer("n1/data-server"),
            flushes: 0,
        };
        for writer in [&world.operator, &world.worker, &world.judge] {
            world.store.register(writer).await.unwrap();
        }
        world
    }

    /// Adds a module in the critical state.
    async fn broken(&mut self, name: &str) -> Module {
        let module =
            Module::with_defaults(AgentId(0), name, ModuleType::from_name("remote_icmp_proc").unwrap());
        let check = Check { target: "10.0.0.1".into(), ..Check::default() };
        let check = NewCheck { agent: None, module: Module { check: Some(check), ..module } };
        let module = self.store.add_check(&self.operator, &check, NOW).await.unwrap();
        let state =
            ModuleState { status: Status::Critical, last_status_change: NOW, ..ModuleState::default() };
        let mut batch = self.batch();
        batch.states.save(module.agent, module.id, state);
        self.store.commit(&batch).await.unwrap();
        module
    }

    fn batch(&mut self) -> Batch {
        self.flushes += 1;
        let flush = Some(Flush { number: self.flushes, executions: Vec::new(), now: NOW });
        Batch { flush, ..Batch::new(self.judge.clone()) }
    }

    async fn fires(&mut self, module: &Module, way: u32, gather_s: u32, after_s: u32) {
        let mut batch = self.batch();
        let counters = Counters { matches: 2, fired: 1, last_fired: NOW, since: NOW };
        let watch = AlertState { counters, begin: NOW, firings: 1, ..AlertState::default() };
        batch.alerts.watches.insert((module.id, 1), (module.agent, watch));
        batch.alerts.messages.push(Message { way, gather_s, after_s, ..message(module) });
        self.store.commit(&batch).await.unwrap();
    }

    /// Creates channel 1 and rule 1, which is the rule that `fire_alert` fires.
    async fn rule(&self) {
        let put = PutWay { name: "Kim".into(), wanted: wanted(&[("to", "kim@example.org")]) };
        self.store.ordered(&self.operator, &put, NOW).await.unwrap();
        let rule = PutRule { name: "All".into(), wanted: wanted(&[("tell", "Kim")]) };
        assert_eq!(self.store.ordered(&self.operator, &rule, NOW).await.unwrap(), 1);
    }

    async fn states(&self) -> Vec<String> {
        self.db.rows("SELECT state, tries, repeated FROM tmessage ORDER BY id").await.unwrap()
    }
}

#[tokio::test]
async fn a_first_set_up_makes_a_way_and_rules_and_more_of_it_adds_to_them() {
    let world = World::new().await;
    let (store, w) = (&world.store, &world.operator);
    assert_eq!(store.alerting(Some(0)).await.unwrap(), None);
    let mail = SetUpAlerts { mail: "kim@example.org".into(), ..SetUpAlerts::default() };
    let why = store.ordered(w, &mail, NOW).await.unwrap_err().to_string();
    assert!(why.contains("Name a relay"), "{why}");
    let mail = SetUpAlerts { delivery: wanted(&[("relay", "smtp://127.0.0.1:25")]), ..mail };
    assert_eq!(store.ordered(w, &mail, NOW).await.unwrap(), ["Mail"]);
    let web = SetUpAlerts { web: "https://hooks.slack.com/x".into(), ..SetUpAlerts::default() };
    store.ordered(w, &web, NOW).await.unwrap();
    // Repeating the setup changes nothing.
    store.ordered(w, &web, NOW).await.unwrap();
    let rules = store.rules().await.unwrap();
    let shown = |rule: &RuleSettings| {
        format!(
            "{} {} {}",
            rule.rule.template.name,
            rule.rule.template.condition.shown(),
            tells_shown(&rule.tells)
        )
    };
    assert_eq!(
        rules.iter().map(shown).collect::<Vec<_>>(),
        ["Critical critical Mail, Web", "Silent unknown Mail, Web"]
    );
    assert_eq!(rules[0].rule.template.limits.min_alerts, 1);
    let alerting = store.alerting(Some(0)).await.unwrap().unwrap();
    assert_eq!((alerting.rules.len(), store.alerting(Some(alerting.revision)).await.unwrap()), (2, None));
    // A channel that a rule uses cannot be deleted.
    let why = store.ordered(w, &DeleteWay("mail".into()), NOW).await.unwrap_err().to_string();
    assert!(why.contains("used by Critical, Silent"), "{why}");
}

#[tokio::test]
async fn settings_of_a_rule_are_stored_whole_or_refused_in_words() {
    let world = World::new().await;
    let (store, w) = (&world.store, &world.operator);
    store.ordered(w, &AddGroup { name: "Sites".into(), wanted: Wanted::new() }, NOW).await.unwrap();
    let inner = AddGroup { name: "Shops".into(), wanted: wanted(&[("parent", "Sites")]) };
    let inner = store.ordered(w, &inner, NOW).await.unwrap();
    let way = |name: &str, list: &[(&str, &str)]| PutWay { name: name.into(), wanted: wanted(list) };
    store.ordered(w, &way("Kim", &[("to", "kim@example.org")]), NOW).await.unwrap();
    let ntfy = [("to", "https://ntfy.sh/x"), ("secret", "tk_1"), ("otherwise", "kim")];
    store.ordered(w, &way("Phone", &ntfy), NOW).await.unwrap();
    let list = [
        ("modules", "disk *"),
        ("agents", "db-*"),
        ("group", "sites"),
        ("when", "above 90"),
        ("values_in_a_row", "3"),
        ("tell", "Kim, Phone after 15 min"),
        ("recovery", "no"),
        ("gather", "0 s"),
        ("at_most", "5"),
        ("period", "2 h"),
        ("days", "mon-fri"),
        ("hours", "08:00-18:00"),
        ("priority", "warning"),
        ("text", "_module_ is full"),
        ("recovery_text", "_module_ has room"),
        ("description", "Delete old logs.\nThen call storage."),
        ("field1", "storage"),
        ("field2", "_module_"),
        ("field3", "P2"),
        ("recovery_field1", "a"),
        ("recovery_field2", "b"),
        ("recovery_field3", "c"),
        ("disabled", "yes"),
    ];
    let put = |list: &[(&str, &str)]| PutRule { name: "Disks".into(), wanted: wanted(list) };
    store.ordered(w, &put(&list), NOW).await.unwrap();
    let rule = store.rules().await.unwrap().remove(0);
    for setting in RULE {
        let typed = list.iter().find(|(name, _)| *name == setting.name).unwrap().1;
        let shown = (setting.get)(&rule);
        assert!(
            shown.eq_ignore_ascii_case(typed) || shown == "mon tue wed thu fri",
            "{}: {shown}",
            setting.name
        );
    }
    assert!(rule.rule.scope.groups.contains(&inner), "the scope should include subgroups");
    for (list, part) in [
        (&[("tell", "Nobody")][..], "there are: Kim, Phone"),
        (&[("when", "soon")], "when: \"soon\" is not understood"),
        (&[("group", "Nowhere")], "there are"),
        (&[("tell", "")], "who should be told"),
    ] {
        let why = store.ordered(w, &put(list), NOW).await.unwrap_err().to_string();
        assert!(why.contains(part), "{why}");
    }
    let why = store.ordered(w, &way("Phone", &[("otherwise", "Phone")]), NOW).await.unwrap_err().to_string();
    assert!(why.contains("stand in for itself"), "{why}");
    store.ordered(w, &DeleteRule("disks".into()), NOW).await.unwrap();
    assert_eq!(store.rules().await.unwrap(), []);
}

#[tokio::test]
async fn a_message_is_written_once_and_says_when_it_may_have_arrived() {
    let mut world = World::new().await;
    let module = world.broken("ping").await;
    world.fires(&module, 7, 0, 0).await;
    // A second data server repeats the work, unaware of the first one.
    world.fires(&module, 7, 0, 0).await;
    assert_eq!(world.states().await, ["queued|0|0"]);
    let (store, w) = (&world.store, &world.worker);
    let due = store.due_messages(w, NOW_MS, &[]).await.unwrap();
    assert_eq!((due.len(), due[0].way, due[0].news.module.as_str()), (1, 7, "ping"));
    let ids = vec![due[0].id];
    // The dispatcher crashes after claiming the notification, but before sending it.
    store.take_messages(w, 1, std::slice::from_ref(&ids), false, NOW_MS).await.unwrap();
    assert_eq!(store.due_messages(w, NOW_MS, &[]).await.unwrap(), []);
    assert_eq!(store.find_messages(w).await.unwrap(), 1);
    assert_eq!(world.states().await, ["queued|1|0"]);
    // The dispatcher crashes while sending the notification.
    store.take_messages(w, 1, std::slice::from_ref(&ids), true, NOW_MS).await.unwrap();
    store.find_messages(w).await.unwrap();
    assert_eq!(world.states().await, ["queued|2|1"]);
    let fate = |fate, result: &str| Handed {
        ids: ids.clone(),
        fate,
        result: result.into(),
        rest: "robin@example.org".into(),
    };
    store.settle_messages(w, &[fate(Fate::Again(NOW_MS + 5000, false), "busy")]).await.unwrap();
    assert_eq!(store.due_messages(w, NOW_MS + 4999, &[]).await.unwrap(), []);
    let again = store.due_messages(w, NOW_MS + 5000, &[]).await.unwrap();
    assert!(again[0].repeated && again[0].letter == ids[0] && again[0].rest == "robin@example.org");
    assert_eq!(
        store.due_messages(w, NOW_MS + 5000, &[7]).await.unwrap(),
        [],
        "notifications for a busy channel should be skipped"
    );
    assert_eq!(store.undelivered(NOW + 299).await.unwrap(), []);
    let stuck = store.undelivered(NOW + 301).await.unwrap();
    assert_eq!((stuck[0].messages, stuck[0].why.as_str()), (1, "busy"));
    store.redirect_messages(w, &[(ids[0], 9)], NOW_MS).await.unwrap();
    store.redirect_messages(w, &[(ids[0], 9)], NOW_MS).await.unwrap();
    store.settle_messages(w, &[fate(Fate::Sent(NOW_MS + 6000), "taken")]).await.unwrap();
    assert_eq!(world.states().await, ["sent|2|1", "queued|0|0"]);
    let filter = MessageFilter { modules: vec![module.id], limit: 10, ..MessageFilter::default() };
    let told = store.messages(&filter).await.unwrap();
    assert_eq!((told.len(), told[1].sent_ms, told[1].result.as_str()), (2, NOW_MS + 6000, "taken"));
    // Another worker has taken over the job.
    store.register(&Writer::of_job("alerts", 2)).await.unwrap();
    assert!(matches!(store.take_messages(w, 1, &[ids], true, NOW_MS).await, Err(CommitError::Fenced)));
}

#[tokio::test]
async fn who_comes_later_is_not_told_of_what_somebody_has() {
    let mut world = World::new().await;
    let (mine, open) = (world.broken("mine").await, world.broken("open").await);
    world.rule().await;
    for module in [&mine, &open] {
        world.fires(module, 7, 30, 0).await;
        world.fires(module, 8, 30, 900).await;
    }
    // Notifications in their group wait are returned together with the first one that is due.
    let soon = world.store.due_messages(&world.worker, NOW_MS, &[]).await.unwrap();
    assert_eq!(soon.iter().map(|one| (one.way, one.due_ms)).collect::<Vec<_>>(), [(7, NOW_MS + 30_000); 2]);
    let acknowledge = |modules: Vec<ModuleId>| Acknowledge {
        modules,
        user: "kim".into(),
        note: " replacing it ".into(),
        until: 0,
    };
    let seq = world.store.last_change().await.unwrap();
    world.store.ordered(&world.operator, &acknowledge(vec![mine.id]), NOW).await.unwrap();
    let changes = world.store.changes_since(seq).await.unwrap();
    assert_eq!(changes.agents.len(), 1, "the data server should be notified of the change");
    let loaded = world.store.load_agents(&[mine.agent]).await.unwrap().remove(0).alerts;
    assert_eq!((loaded.acknowledged[0].0, loaded.acknowledged[0].1.status), (mine.id, Status::Critical));
    assert_eq!(loaded.states.len(), 2);
    let later = world.store.due_messages(&world.worker, NOW_MS + 900_000, &[]).await.unwrap();
    let names: Vec<_> = later.iter().map(|one| (one.way, one.news.module.as_str())).collect();
    assert_eq!(names, [(7, "mine"), (7, "open"), (8, "open")]);
    let dropped = world.db.rows("SELECT result FROM tmessage WHERE state='dropped'").await.unwrap();
    assert_eq!(dropped, ["somebody had acknowledged it by then"]);
    let events =
        world.db.rows("SELECT event FROM tevent WHERE event_type='alert_manual_validation'").await.unwrap();
    assert_eq!(events, ["mine was acknowledged by kim: replacing it"]);
    // Only the channels that received the trigger get the resolve.
    let mut batch = world.batch();
    for way in [7, 8] {
        batch.alerts.messages.push(Message { way, kind: MessageKind::Recovered, ..message(&mine) });
    }
    world.store.commit(&batch).await.unwrap();
    let due = world.store.due_messages(&world.worker, NOW_MS + 900_000, &[]).await.unwrap();
    let ends: Vec<u32> =
        due.iter().filter(|one| one.kind == MessageKind::Recovered).map(|one| one.way).collect();
    assert_eq!(ends, [7]);
    let why = "SELECT result FROM tmessage WHERE state='dropped' AND kind='recovered'";
    assert_eq!(world.db.rows(why).await.unwrap(), ["nobody was told of its begin"]);
    // Resolving the problem clears its acknowledgement.
    let mut batch = world.batch();
    batch.alerts.over.insert(mine.id, NOW);
    world.store.commit(&batch).await.unwrap();
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tproblem").await.unwrap(), ["0"]);
    let nothing = world.store.ordered(&world.operator, &acknowledge(vec![ModuleId(999)]), NOW).await;
    assert!(nothing.unwrap_err().to_string().contains("problem 999"));
}

#[tokio::test]
async fn a_snooze_in_nanoseconds_is_refused_and_a_stored_one_blocks_no_notification() {
    let mut world = World::new().await;
    let (snoozed, other) = (world.broken("snoozed").await, world.broken("other").await);
    world.rule().await;
    world.fires(&snoozed, 1, 0, 10).await;
    world.fires(&other, 1, 0, 0).await;
    let snooze = |until| Acknowledge { modules: vec![snoozed.id], until, ..Acknowledge::default() };
    for until in [NOW * 1000, NOW * 1_000_000_000, i64::MAX] {
        let error = world.store.ordered(&world.operator, &snooze(until), NOW).await.unwrap_err();
        assert!(error.to_string().contains("Unix seconds"), "{error}");
    }

    // Earlier releases stored such values.
    world.store.ordered(&world.operator, &snooze(NOW + 60), NOW).await.unwrap();
    world.db.execute(&format!("UPDATE tproblem SET until={}", i64::MAX)).await.unwrap();
    let due = world.store.due_messages(&world.worker, NOW_MS + 10_000, &[]).await.unwrap();
    assert_eq!(due.iter().map(|one| one.module).collect::<Vec<_>>(), [other.id]);
}

#[tokio::test]
async fn downtimes_are_planned_and_ended() {
    let world = World::new().await;
    let (store, w) = (&world.store, &world.operator);
    let plan =
        AddDowntime { agents: "web-1".into(), length_s: 7200, user: "kim".into(), ..AddDowntime::default() };
    let id = store.ordered(w, &plan, NOW).await.unwrap();
    let weekly = AddDowntime { cron: "0 2 * * 6".into(), from: NOW - 50, ..plan.clone() };
    store.ordered(w, &weekly, NOW).await.unwrap();
    let downtimes = store.alerting(None).await.unwrap().unwrap().downtimes;
    assert_eq!(
        (downtimes[0].active_until(NOW + 60, &jiff::tz::TimeZone::UTC), downtimes[0].user.as_str()),
        (Some(NOW + 7200), "kim")
    );
    assert_eq!((downtimes[1].to, downtimes[1].length_s), (0, 7200));
    for (odd, part) in [
        (AddDowntime { agents: String::new(), ..plan.clone() }, "what is down"),
        (AddDowntime { length_s: 5, ..plan.clone() }, "a minute at least"),
        (AddDowntime { cron: "sometimes".into(), ..plan.clone() }, "no cron pattern"),
        (AddDowntime { from: 5, ..plan.clone() }, "over already"),
        (AddDowntime { group: "Nowhere".into(), ..plan }, "there are"),
    ] {
        assert!(store.ordered(w, &odd, NOW).await.unwrap_err().to_string().contains(part), "{odd:?}");
    }
    store.ordered(w, &EndDowntime(id), NOW).await.unwrap();
    assert!(store.ordered(w, &EndDowntime(id), NOW).await.is_err());
    assert_eq!(store.alerting(None).await.unwrap().unwrap().downtimes.len(), 1);
}

#[tokio::test]
async fn one_module_of_the_parent_can_decide_alone() {
    let mut world = World::new().await;
    let (ping, second) = (world.broken("ping").await, world.broken("second").await);
    world.rule().await;
    world.fires(&ping, 1, 0, 0).await;
    let (store, w, switch) = (&world.store.clone(), &world.operator.clone(), ping.agent);
    let add = async |name: &str| {
        store.ordered(w, &AddAgent { name: name.into(), wanted: Wanted::new() }, NOW).await.unwrap().0
    };
    let (server, _, empty) = (add("server").await, add("other").await, add("empty").await);
    let order = |list: &[(&str, &str)]| {
        let typed = list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        SetAgents(vec![Change::new(server, typed.collect())])
    };
    let set = async |list: &[(&str, &str)]| store.ordered(w, &order(list), NOW).await.map(|_| ());
    let refused = async |list: &[(&str, &str)]| set(list).await.unwrap_err().to_string();
    let held = async || {
        let above = store.cascade().await.unwrap();
        held_back_by(server, &above).is_some()
    };
    let rename = async |to: &str| {
        let name = Wanted::from([("name".to_owned(), to.to_owned())]);
        store.ordered(w, &SetModules(vec![Change::new(ping.id, name)]), NOW).await.unwrap();
    };
    let named = async || store.agent_own(server).await.unwrap().cascade_module;

    assert!(refused(&[("cascade_module", "ping")]).await.contains("the agent has no parent; set that, too"));
    let (on, up) = (("cascade_protection", "yes"), &*format!("id:{switch}"));
    set(&[on, ("parent", up)]).await.unwrap();
    assert!(held().await, "any module of the parent should suppress alerts");
    set(&[("cascade_protection", "0")]).await.unwrap();
    assert!(!held().await);
    let why = refused(&[on, ("cascade_module", "fan")]).await;
    assert!(why.contains("10.0.0.1 has no module \"fan\"; set cascade_module to one that it has"), "{why}");
    set(&[on, ("cascade_module", "Ping")]).await.unwrap();
    assert!(held().await);

    // The setting follows the module when it is renamed, and again when it is renamed back.
    rename("alive").await;
    assert_eq!((named().await.as_str(), held().await), ("alive", true));
    rename("ping").await;
    assert_eq!((named().await.as_str(), held().await), ("ping", true));

    // A new parent must have that module, unless it has no modules yet.
    let fan = NewCheck { agent: Some("other".into()), module: Module { name: "fan".into(), ..ping.clone() } };
    store.add_check(w, &fan, NOW).await.unwrap();
    let why = refused(&[("parent", "other")]).await;
    assert!(why.contains("its parent other has no module \"ping\""), "{why}");
    set(&[("parent", "other"), ("cascade_module", "fan")]).await.unwrap();
    assert!(!held().await);
    set(&[("parent", "empty"), ("cascade_module", "ping")]).await.unwrap();
    let by = By {
        user: "kim".into(),
        means: "page",
        address: String::new(),
        operation: "agent set".into(),
        key: [1; 16],
    };
    let done = store.order(w, &by, &order(&[("parent", up)]), NOW).await.unwrap();
    assert!(held().await);
    store.order(w, &By { key: [2; 16], ..by.clone() }, &Undo(done.audit.unwrap()), NOW).await.unwrap();
    assert!(!held().await);
    assert_eq!(store.agent_own(server).await.unwrap().cascade_module, "ping");

    // Without a parent the setting has no effect, and without the module nothing is suppressed.
    set(&[("parent", "")]).await.unwrap();
    assert!(!held().await);
    set(&[("parent", up)]).await.unwrap();
    assert!(held().await);
    store.ordered(w, &DeleteAgent(empty), NOW).await.unwrap();
    world.fires(&second, 1, 0, 0).await;
    store.ordered(w, &DeleteModule(ping.id), NOW).await.unwrap();
    assert!(!held().await, "an alert on another module of the parent should not suppress alerts");
    set(&[("cascade_module", "")]).await.unwrap();
    assert!(held().await);
    store.ordered(w, &DeleteAgent(switch), NOW).await.unwrap();
    assert!(!held().await);
}

#[tokio::test]
async fn protected_agents_know_what_is_broken_above_them() {
    let mut world = World::new().await;
    let switch = world.broken("ping").await;
    assert!(world.store.cascade().await.unwrap().is_empty());
    world.rule().await;
    world.fires(&switch, 1, 0, 0).await;
    let below = "INSERT INTO tagent (name, shard, id_parent, cascade_protection) VALUES ('server', 1, {}, 1)";
    world.db.execute(&below.replace("{}", &switch.agent.0.to_string())).await.unwrap();
    let above = world.store.cascade().await.unwrap();
    let server = *above.iter().find(|(_, above)| above.parent.is_some()).unwrap().0;
    assert_eq!(held_back_by(server, &above), Some(switch.agent));
    assert_eq!(held_back_by(switch.agent, &above), None);
    // Problems of a dependent agent are suppressed.
    let disk = world.broken("disk").await;
    for table in ["tagent_module", "tmodule_state"] {
        let moved = format!("UPDATE {table} SET id_agent={server} WHERE id_agent_module={}", disk.id);
        world.db.execute(&moved).await.unwrap();
    }
    let problems = world
        .store
        .problems(NOW, ProblemQuery { limit: 10, ..ProblemQuery::default() })
        .await
        .unwrap()
        .problems;
    let held = |module| problems.iter().find(|one| one.modules == [module]).unwrap().held.as_str();
    assert_eq!((held(disk.id), held(switch.id)), ("the parent agent 10.0.0.1 is down", ""));
    // A parent in quiet mode no longer suppresses anything, because no one is notified about it.
    world.db.execute("UPDATE tagent SET quiet=1").await.unwrap();
    assert!(world.store.cascade().await.unwrap().is_empty());
}

#[tokio::test]
async fn an_agent_shows_a_fired_alert_until_somebody_has_it() {
    let mut world = World::new().await;
    let module = world.broken("disk").await;
    world.rule().await;
    let (store, w) = (world.store.clone(), world.operator.clone());
    let is_fired = async || {
        let agent = store.agent("10.0.0.1", NOW).await.unwrap().unwrap();
        assert_eq!(agent.shown == Shown::AlertFired, agent.counts.fired == 1);
        agent.shown == Shown::AlertFired
    };
    assert!(!is_fired().await);
    world.fires(&module, 1, 0, 0).await;
    assert!(is_fired().await);
    let acknowledge = Acknowledge { modules: vec![module.id], user: "kim".into(), ..Acknowledge::default() };
    store.ordered(&w, &acknowledge, NOW).await.unwrap();
    assert!(!is_fired().await);
    store.ordered(&w, &HandBack(vec![module.id]), NOW).await.unwrap();
    assert!(!is_fired().await, "the alert should stay cleared until the data server fires it again");
    let elsewhere = world.broken("load").await;
    assert!(!store.module(elsewhere.id).await.unwrap().unwrap().fired);
    world.fires(&module, 1, 0, 0).await;
    assert!(is_fired().await);
    let later = NOW + 5_000;
    let silent = store.overview(later).await.unwrap();
    assert_eq!(
        silent.agents.get(&Shown::AlertFired),
        Some(&1),
        "the fired alert should be shown although the agent is not reporting"
    );
    assert!(store.module(module.id).await.unwrap().unwrap().fired);
    // Disabled rules and modules do not show a fired alert.
    let off = |yes: &str| PutRule { name: "All".into(), wanted: wanted(&[("disabled", yes)]) };
    store.ordered(&w, &off("yes"), NOW).await.unwrap();
    assert!(!is_fired().await);
    store.ordered(&w, &off("no"), NOW).await.unwrap();
    assert!(is_fired().await);
    let disable = Change::new(module.id, wanted(&[("disabled", "yes")]));
    store.ordered(&w, &SetModules(vec![disable]), NOW).await.unwrap();
    assert!(!is_fired().await);
}

#[tokio::test]
async fn ways_have_hours_and_what_waits_for_them_is_told_only_if_it_is_still_so() {
    let mut world = World::new().await;
    let (store, w) = (world.store.clone(), world.operator.clone());
    let put = |list: &[(&str, &str)]| PutWay { name: "Kim".into(), wanted: wanted(list) };
    let limited = [("to", "kim@example.org"), ("hours", "8-22:00"), ("per_minute", "3")];
    store.ordered(&w, &put(&limited), NOW).await.unwrap();
    let way = store.ways().await.unwrap().remove(0);
    assert_eq!((way.hours.as_str(), way.per_minute), ("08:00-22:00", 3));
    let odd = store.ordered(&w, &put(&[("hours", "by day")]), NOW).await.unwrap_err().to_string();
    assert!(odd.contains("not one range of hours"), "{odd}");
    store.ordered(&w, &put(&[("per_minute", "0")]), NOW).await.unwrap();
    assert_eq!(store.ways().await.unwrap()[0].per_minute, 0);

    let turns = |name: &str, to: &str| PutWay { name: name.into(), wanted: wanted(&[("to", to)]) };
    store.ordered(&w, &turns("On call", "weekly: Kim"), NOW).await.unwrap();
    for (name, to, why) in [
        ("Night", "daily: Kim, Robin", "\"Robin\""),
        ("Night", "daily: on call", "takes turns itself"),
        ("Kim", "daily: Robin", "takes part in the turns of On call"),
    ] {
        let odd = store.ordered(&w, &turns(name, to), NOW).await.unwrap_err().to_string();
        assert!(odd.contains(why), "{odd}");
    }
    assert!(
        store.ordered(&w, &DeleteWay("kim".into()), NOW).await.unwrap_err().to_string().contains("On call")
    );
    store.ordered(&w, &DeleteWay("On call".into()), NOW).await.unwrap();

    let rule = PutRule { name: "All".into(), wanted: wanted(&[("tell", "Kim")]) };
    store.ordered(&w, &rule, NOW).await.unwrap();
    let (lasts, ends) = (world.broken("lasts").await, world.broken("ends").await);
    world.fires(&lasts, 1, 0, 0).await;
    world.fires(&ends, 1, 0, 0).await;
    let due = async |at_ms| {
        let due = store.due_messages(&world.worker, at_ms, &[]).await.unwrap();
        due.into_iter().map(|one| (one.id, one.news.module)).collect::<Vec<_>>()
    };
    let ids: Vec<u64> = due(NOW_MS).await.into_iter().map(|(id, _)| id).collect();
    assert_eq!(ids.len(), 2);
    let morning_ms = NOW_MS + 9 * 3_600_000;
    store.postpone_messages(&world.worker, &ids, morning_ms).await.unwrap();
    assert_eq!(due(morning_ms - 1).await, []);
    let over =
        format!("UPDATE talert_template_modules SET internal_counter=0 WHERE id_agent_module={}", ends.id);
    world.db.execute(&over).await.unwrap();
    assert_eq!(due(morning_ms).await, [(ids[0], "lasts".to_owned())]);
    store.ordered(&w, &DeleteRule("All".into()), NOW).await.unwrap();
    store.ordered(&w, &DeleteWay("Kim".into()), NOW).await.unwrap();
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM talert_action_limits").await.unwrap(), ["0"]);
}

#[tokio::test]
async fn people_say_how_far_they_are_with_events() {
    let mut world = World::new().await;
    let module = world.broken("disk").await;
    let event = |event_type, text: &str| Event {
        agent: module.agent,
        module: module.id,
        group: GroupId(0),
        event_type,
        severity: Severity::Critical,
        text: text.into(),
        utimestamp: NOW,
        validated: false,
        validates_earlier: false,
        data: String::new(),
        status: Status::Critical,
    };
    let mut batch = world.batch();
    batch.events = vec![event(EventType::GoingUpCritical, "one"), event(EventType::System, "two")];
    world.store.commit(&batch).await.unwrap();
    let (store, w) = (&world.store, &world.operator);
    let of_kind = async |kind: &str| {
        store.events(&EventFilter { kind: kind.into(), ..EventFilter::default() }).await.unwrap()
    };
    assert_eq!(of_kind("cluster").await.iter().map(|row| row.text.as_str()).collect::<Vec<_>>(), ["two"]);
    let one = of_kind("states").await.remove(0);
    let mark =
        |state, note: &str| MarkEvents { ids: vec![one.id], state, user: "kim".into(), note: note.into() };
    store.ordered(w, &mark(Some(EventState::InProcess), "a disk is on its way"), NOW + 5).await.unwrap();
    store.ordered(w, &mark(None, "it is here"), NOW + 9).await.unwrap();
    let marked = of_kind("").await.into_iter().find(|row| row.id == one.id).unwrap();
    assert_eq!((marked.status, marked.ack_utimestamp, marked.notes.len()), (2, NOW + 5, 2));
    assert_eq!((marked.notes[1].user.as_str(), marked.notes[1].note.as_str()), ("kim", "it is here"));
    store.ordered(w, &mark(Some(EventState::New), ""), NOW).await.unwrap();
    assert_eq!(of_kind("states").await[0].ack_utimestamp, 0);
    for (odd, why) in [
        (mark(None, " "), "what is to be said"),
        (MarkEvents { ids: vec![one.id, 999], ..mark(Some(EventState::New), "") }, "old ones are deleted"),
        (MarkEvents { ids: vec![], ..mark(Some(EventState::New), "") }, "which events"),
    ] {
        assert!(store.ordered(w, &odd, NOW).await.unwrap_err().to_string().contains(why), "{odd:?}");
    }
    let odd = store.events(&EventFilter { kind: "odd".into(), ..EventFilter::default() }).await.unwrap_err();
    assert!(odd.to_string().contains("there are states, alerts, cluster, agents"), "{odd}");
}

#[tokio::test]
async fn a_job_writes_events_together_with_what_it_remembers() {
    let world = World::new().await;
    let (store, w) = (&world.store, &world.worker);
    assert_eq!(store.recall(w).await.unwrap().as_deref(), Some(""));
    store.record_events(w, &[], "1").await.unwrap();
    store.record_events(w, &[], "2").await.unwrap();
    assert_eq!(store.recall(w).await.unwrap().as_deref(), Some("2"));
    let late = Writer { session: 0, ..w.clone() };
    assert!(
        store.record_events(&late, &[], "3").await.is_err(),
        "the write should be fenced because another node has the job"
    );
    assert_eq!(store.recall(w).await.unwrap().as_deref(), Some("2"));
}

#[tokio::test]
async fn a_compound_alert_is_made_of_modules_that_are_there() {
    let mut world = World::new().await;
    let (one, two) = (world.broken("line 1").await, world.broken("line 2").await);
    let (store, w) = (&world.store, &world.operator);
    let said = async |name: &str, list: &[(&str, &str)]| {
        let put = PutCompound { name: name.into(), wanted: wanted(list) };
        store
            .ordered(w, &put, NOW)
            .await
            .map_or_else(|why| why.to_string(), |module| format!("module {module}"))
    };
    let of = ("agent", "10.0.0.1");
    for (name, list, part) in [
        ("Offline", vec![("when", "line 1")], "to which agent it belongs"),
        ("Offline", vec![of, ("when", "line 3")], "module \"line 3\" of its agent"),
        ("Offline", vec![of, ("when", "line 1 on mars")], "agent mars"),
        ("Offline", vec![of, ("when", "line 1 and")], "lacks a name"),
        ("line 1", vec![of, ("when", "line 2")], "has a module \"line 1\" already"),
        ("", vec![of, ("when", "line 2")], "1 to 100 characters"),
    ] {
        let why = said(name, &list).await;
        assert!(why.contains(part), "{why}");
    }
    assert!(said("Offline", &[of, ("when", "Line 1 and line 2 on 10.0.0.1")]).await.starts_with("module "));
    assert!(said("Any", &[of, ("when", "Offline or not line 2")]).await.starts_with("module "));
    assert!(said("offline", &[("when", "Any and line 1")]).await.contains("would look at itself"));
    let all = store.compounds().await.unwrap();
    let shown: Vec<_> = all.iter().map(|one| (one.name.as_str(), one.when.as_str())).collect();
    assert_eq!(shown, [("Any", "Offline or not line 2"), ("Offline", "line 1 and line 2")]);
    let now = store.compounds_now().await.unwrap();
    assert_eq!(now, [(all[1].module, Some(true)), (all[0].module, Some(false))]);

    // Any identifier of the agent refers to the same agent, and disabled modules are ignored.
    let id = format!("id:{}", one.agent);
    assert!(said("Offline", &[("agent", &id)]).await.starts_with("module "));
    let off = |yes: &str| SetModules(vec![Change::new(one.id, wanted(&[("disabled", yes)]))]);
    store.ordered(w, &off("yes"), NOW).await.unwrap();
    assert_eq!(
        store.compounds_now().await.unwrap()[0].1,
        Some(true),
        "only line 2 should determine the result"
    );
    store.ordered(w, &off("no"), NOW).await.unwrap();

    // The condition of a compound alert shows that one of its modules was deleted.
    store.ordered(w, &DeleteModule(two.id), NOW).await.unwrap();
    let when = store.compounds().await.unwrap().remove(1).when;
    assert_eq!(when, format!("line 1 and deleted {}", two.id));
    assert_eq!(store.compounds_now().await.unwrap()[0].1, None);
    assert!(said("Offline", &[("when", "line 1")]).await.starts_with("module "));
    assert_eq!(store.compounds_now().await.unwrap()[0].1, Some(true));

    store.ordered(w, &DeleteCompound("offline".into()), NOW).await.unwrap();
    assert_eq!(store.compounds().await.unwrap().len(), 1);
    assert!(store.ordered(w, &DeleteCompound("offline".into()), NOW).await.is_err());
    // A compound alert can be deleted like any other module, and then recreated.
    store.ordered(w, &DeleteModule(all[0].module), NOW).await.unwrap();
    assert_eq!(store.compounds().await.unwrap(), []);
    assert!(said("Any", &[of, ("when", "line 1")]).await.starts_with("module "));
    assert_eq!(store.compounds_now().await.unwrap().len(), 1, "{one:?}");
}
