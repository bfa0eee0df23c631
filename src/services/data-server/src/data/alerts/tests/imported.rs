//! Alerts for modules whose state an import has copied.

use super::world::World;
use elpis_monitor::check::definition;
use elpis_monitor::{AgentId, Module, ModuleId, ModuleState, ModuleType, Status};
use elpis_store::NotificationKind::{self, Fired, Recovered};

const CRITICAL_RULE: u32 = 1;
const UNKNOWN_RULE: u32 = 2;

/// Creates a world whose imported rules wait, and in which the first agent's modules have copied states.
fn imported(status: Status, change: impl Fn(&mut Module)) -> World {
    let mut world = World::new();
    world.db.alerting.has_waiting_imports = true;
    world.db.modules.retain(|(module, _)| module.agent == AgentId(1) && module.is_synchronous());
    for (_, state) in &mut world.db.modules {
        (state.status, state.known_status, state.data) = (status, Status::Normal, "1.00000".into());
        (state.utimestamp, state.timestamp) = (world.now, world.now);
        state.last_error = ModuleState::IMPORTED.into();
    }
    change(&mut world.db.modules[0].0);
    world.fail_over();
    world.wait(60);
    assert_eq!(sent(&mut world), []);
    world
}

fn sent(world: &mut World) -> Vec<(NotificationKind, u32)> {
    world.wait(2);
    world.db.outbox.drain(..).map(|message| (message.kind, message.rule)).collect()
}

fn enable_rules(world: &mut World) {
    world.db.alerting.has_waiting_imports = false;
    world.db.alerting.revision += 1;
}

#[test]
fn an_agent_that_never_switches_raises_one_alert_when_the_rules_are_enabled() {
    let mut world = imported(Status::Normal, |_| {});
    let state = &world.db.modules[0].1;
    assert_eq!((state.status, state.last_status_change), (Status::Unknown, state.timestamp + 20));
    enable_rules(&mut world);
    // The outbox has a row for each module.
    assert_eq!(sent(&mut world), [(Fired, UNKNOWN_RULE); 2]);
    let events = Vec::from_iter(world.db.events.iter().map(|event| event.text.as_str()));
    assert_eq!(events, ["Alert fired (unknown) assigned to (all modules of a1)"]);
    world.fail_over();
    assert_eq!(sent(&mut world), []);
    (0..2).for_each(|index| world.sample(index, 5));
    assert_eq!(sent(&mut world), [(Recovered, UNKNOWN_RULE); 2]);
}

#[test]
fn its_keep_alive_module_turns_critical_then() {
    let mut world = imported(Status::Normal, |module| {
        *module =
            Module { id: module.id, ..Module::with_defaults(AgentId(1), "alive", ModuleType::KEEP_ALIVE) };
    });
    world.db.alerting.rules.truncate(1);
    enable_rules(&mut world);
    assert_eq!(sent(&mut world), [(Fired, CRITICAL_RULE)]);
}

#[test]
fn the_first_failure_of_a_check_that_was_already_unknown_notifies() {
    let mut world = imported(Status::Unknown, |module| {
        let check = definition::parse("snmp-bool sw 1.3.9.1", Some("port"), 0).unwrap();
        *module = Module { id: ModuleId(1), agent: AgentId(1), ..check };
    });
    world.run_check(0, world.now, None, "no such object");
    assert_eq!(sent(&mut world), [(Fired, UNKNOWN_RULE)]);
}
