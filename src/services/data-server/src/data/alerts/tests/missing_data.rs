//! How the default rules treat modules that lack data.

use super::world::World;
use elpis_monitor::alert::{Acknowledgement, Condition, RuleChannel};
use elpis_monitor::missing_data::InheritedGaps;
use elpis_monitor::missing_data::dismissal::Dismissal;
use elpis_monitor::self_monitoring::Observation;
use elpis_monitor::{AgentId, MissingData, ModuleId, Status};

const WARNING: Observation = Observation::Value { value: 1.0, default_status: None, max_status: None };

/// Returns a world with the default rules, in which only the modules 0 and 2 of the first agent are enabled.
fn world() -> World {
    let mut world = World::new();
    let rule = &mut world.db.alerting.rules[2];
    (rule.template.name, rule.template.condition) = ("missing data".into(), Condition::MissingData);
    rule.notifies_recovery = true;
    for (index, (module, _)) in world.db.modules.iter_mut().enumerate() {
        (module.disabled, module.warning.min, module.warning.max) = (![0, 2].contains(&index), 1.0, 2.0);
    }
    world.fail_over();
    world
}

/// Lets the agent report only module 2 for some seconds. Returns the notifications.
fn run(world: &mut World, seconds: u32) -> Vec<String> {
    for _ in 0..seconds {
        world.sample(2, 5);
        world.wait(1);
    }
    let describe = |one: elpis_store::NewNotification| {
        let reason = one.payload.missing_data().map_or("-", MissingData::as_str);
        let (kind, payload) = (one.kind.as_str(), &one.payload);
        format!("{} {kind} {} {reason} {}", payload.rule, one.channel, payload.resolution).trim().to_owned()
    };
    world.db.outbox.drain(..).map(describe).collect()
}

fn state(world: &World) -> (Status, Option<MissingData>) {
    (world.db.modules[0].1.status, world.db.modules[0].1.missing_data())
}

#[test]
fn only_a_warning_about_missing_data_fires_its_rule() {
    let mut world = world();
    world.sample(0, 1);
    assert!(run(&mut world, 2).is_empty());
    world.observe(0, WARNING, &MissingData::NoSeries.remark("up"));
    assert_eq!(run(&mut world, 2), ["missing data fired 1 no_series"]);
    world.sample(0, 95);
    assert_eq!(run(&mut world, 2), ["critical fired 1 -"]);
    world.sample(0, 5);
    assert_eq!(run(&mut world, 2), ["critical recovered 1 -", "missing data recovered 1 -"]);
}

#[test]
fn an_unmet_series_closes_an_alert_on_an_aggregate_with_a_reason() {
    let mut world = world();
    world.sample(0, 95);
    assert_eq!(run(&mut world, 2), ["critical fired 1 -"]);
    world.db.alerting.rules[0].template.condition = Condition::parse("sum of today above 10").unwrap();
    world.db.alerting.revision += 1;
    assert!(run(&mut world, 2).is_empty());
    let normal = Observation::Value { value: 5.0, default_status: None, max_status: None };
    world.observe(0, normal, &MissingData::Unmet.remark(""));
    assert_eq!(run(&mut world, 2), ["critical recovered 1 unmet the module is no longer measured"]);
}

#[test]
fn an_unreliable_target_is_notified_once_although_some_failures_are_confirmed() {
    let (mut world, mut notifications) = (world(), Vec::new());
    for value in [1.0, 95.0, 1.0, 95.0, 1.0] {
        let observation = Observation::Value { value, default_status: None, max_status: None };
        world.observe(0, observation, &MissingData::Unreliable.remark("4 of 9"));
        notifications.extend(run(&mut world, 2));
    }
    notifications.retain(|one| one.starts_with("missing data"));
    assert_eq!(notifications, ["missing data fired 1 unreliable"]);
    world.sample(0, 5);
    assert_eq!(run(&mut world, 2), ["missing data recovered 1 -"]);
}

#[test]
fn a_vanished_problem_stays_open_and_only_other_channels_are_notified() {
    let mut world = world();
    world.db.alerting.rules[1].channels.push(RuleChannel { channel: 2, ..RuleChannel::default() });
    world.fail_over();
    world.sample(0, 95);
    assert_eq!(run(&mut world, 60), ["critical fired 1 -", "unknown fired 2 no_longer_reported"]);
    world.fail_over();
    assert!(run(&mut world, 60).is_empty());
    world.sample(0, 5);
    assert_eq!(run(&mut world, 2), ["critical recovered 1 -", "unknown recovered 2 -"]);

    // A channel that loses its alert is notified after all.
    world.sample(0, 95);
    assert_eq!(run(&mut world, 60).len(), 2);
    world.db.alerting.rules[0].disabled = true;
    world.db.alerting.revision += 1;
    let closed = "critical recovered 1 no_longer_reported the rule was disabled";
    assert_eq!(run(&mut world, 2), [closed, "unknown fired 1 no_longer_reported"]);
}

#[test]
fn a_module_that_does_not_return_with_its_agent_is_notified() {
    let mut world = world();
    world.sample(0, 5);
    world.sample(2, 5);
    world.wait(60);
    assert_eq!(run(&mut world, 0), ["unknown fired 1 -", "unknown fired 1 -"]);
    let expected = [
        "unknown recovered 1 -",
        "unknown recovered 1 no_longer_reported the agent reports again, but not this module",
        "unknown fired 1 no_longer_reported",
    ];
    assert_eq!(run(&mut world, 60), expected);
    world.fail_over();
    assert!(run(&mut world, 60).is_empty());
}

#[test]
fn an_acknowledged_value_does_not_hide_the_silence_of_its_agent() {
    let mut world = world();
    world.db.modules[2].0.disabled = true;
    world.fail_over();
    world.sample(0, 95);
    assert_eq!(run(&mut world, 1), ["critical fired 1 -"]);
    let acknowledgement = Acknowledgement { status: Status::Critical, at: world.now, until: 0 };
    world.db.acknowledged.insert(ModuleId(1), acknowledgement);
    world.db.changed.insert(AgentId(1));
    assert_eq!(run(&mut world, 60), ["unknown fired 1 -"]);
    assert!(world.db.acknowledged.is_empty());
}

#[test]
fn a_dismissed_module_is_not_measured_until_it_returns() {
    let mut world = world();
    world.sample(0, 95);
    assert_eq!(run(&mut world, 60), ["critical fired 1 -"]);
    let dismiss = |world: &mut World| {
        world.db.dismissed.insert(ModuleId(1), Dismissal { user: "kim".into(), at: world.now });
        world.db.changed.insert(AgentId(1));
    };
    dismiss(&mut world);
    assert_eq!(run(&mut world, 2), ["critical recovered 1 dismissed it was dismissed by kim"]);
    world.fail_over();
    assert!(run(&mut world, 200).is_empty());
    assert_eq!(state(&world), (Status::NotInit, Some(MissingData::Dismissed)));

    // A request that a value has overtaken changes nothing.
    world.sample(0, 95);
    dismiss(&mut world);
    assert_eq!(run(&mut world, 2), ["critical fired 1 -"]);
    assert!(world.db.dismissed.is_empty() && state(&world).0 == Status::Critical);
}

#[test]
fn only_a_good_value_or_a_removal_ends_an_alert() {
    let mut world = world();
    world.sample(0, 95);
    assert_eq!(run(&mut world, 1), ["critical fired 1 -"]);
    for reason in [MissingData::Undefined, MissingData::SourceFailed] {
        world.observe(0, Observation::NotApplicable, reason.label());
        assert!(run(&mut world, 2).is_empty(), "{reason:?}");
    }
    world.observe(0, Observation::Unreadable, "division by zero");
    assert_eq!(run(&mut world, 2), ["unknown fired 1 -"]);
    world.observe(0, Observation::NotApplicable, MissingData::Removed.label());
    let changes = format!("{:?}", world.builder.problems);
    assert!(changes.contains(&format!("Ended {{ at: {}", world.now)), "not at its last value: {changes}");
    let removed = |rule| format!("{rule} recovered 1 removed the short-lived series has ended");
    assert_eq!(run(&mut world, 2), [removed("critical"), removed("unknown")]);
}

#[test]
fn a_module_without_a_first_value_is_notified_once_and_a_takeover_restarts_the_wait() {
    let mut world = world();
    for _ in 0..3 {
        assert!(run(&mut world, 60).is_empty());
        world.fail_over();
    }
    assert_eq!(run(&mut world, 300), ["unknown fired 1 no_first_value"]);
    world.sample(0, 5);
    assert_eq!(run(&mut world, 2), ["unknown recovered 1 -"]);
}

#[test]
fn a_module_without_a_first_value_keeps_its_status_while_an_older_node_may_take_over() {
    let mut world = world();
    world.db.alerting.inherited_gaps = InheritedGaps::DURING_UPDATE;
    world.fail_over();
    assert!(run(&mut world, 300).is_empty());
    assert_eq!(state(&world), (Status::NotInit, None));
}

#[test]
fn a_gap_from_before_an_update_hides_no_later_one_of_its_check() {
    let mut world = world();
    world.db.alerting.inherited_gaps = InheritedGaps { last_module: ModuleId(6), updated_at: world.now };
    world.fail_over();
    for omitted in 0..60 {
        world.observe(0, WARNING, &MissingData::LimitReached.remark(&format!("{omitted} series")));
        assert!(run(&mut world, 10).is_empty());
    }
    world.observe(0, WARNING, &MissingData::NoSeries.remark("up"));
    assert_eq!(run(&mut world, 2), ["missing data fired 1 no_series"]);
}

#[test]
fn gaps_from_before_an_update_are_shown_but_only_new_ones_are_notified() {
    let mut world = world();
    world.db.alerting.inherited_gaps = InheritedGaps { last_module: ModuleId(6), updated_at: world.now };
    world.fail_over();
    assert!(run(&mut world, 100).is_empty());
    assert_eq!(state(&world), (Status::Unknown, Some(MissingData::NoFirstValue)));
    for _ in 0..10 {
        world.observe(0, WARNING, &MissingData::NoSeries.remark("up"));
        assert!(run(&mut world, 10).is_empty());
    }
    world.sample(0, 5);
    world.observe(0, WARNING, &MissingData::NoSeries.remark("up"));
    assert_eq!(run(&mut world, 2), ["missing data fired 1 no_series"]);
}
