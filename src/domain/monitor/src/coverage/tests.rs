use super::*;
use crate::alert::{AlertingConfig, Condition, Downtime, Rule, RuleChannel};
use crate::tags::{ModuleRef, Tags};
use crate::{Agent, MissingData, ModuleId, ModuleType, Status};
use jiff::tz::TimeZone;

const DAY: i64 = 86_400;
const NOW: i64 = 1_800_000_000;

fn module(id: u32, name: &'static str, module_type: &str) -> ModuleFacts<'static> {
    ModuleFacts {
        id: ModuleId(id),
        names: ModuleRef::untagged(name),
        module_type: ModuleType::from_name(module_type).unwrap(),
        is_check: module_type.starts_with("remote") || module_type.contains("push"),
        is_derived: false,
        is_service: false,
        is_disabled: false,
        is_muted: false,
        is_regular: true,
        is_fed: false,
        target: "",
        has_critical_threshold: name == "Disk",
        status: Status::Normal,
        since: NOW - 60,
        remark: "",
    }
}

fn rule(id: u32, condition: Condition) -> Rule {
    let channels = vec![RuleChannel { channel: 1, ..RuleChannel::default() }];
    let mut rule = Rule { id, channels, ..Rule::default() };
    (rule.template.name, rule.template.condition) = (format!("r{id}"), condition);
    rule
}

fn channel(id: u32) -> ChannelFacts {
    ChannelFacts { id, name: format!("c{id}"), has_delivered: true, ..ChannelFacts::default() }
}

fn host(id: u32, modules: Vec<ModuleFacts<'static>>) -> Host<'static> {
    let name = format!("web-{id}");
    let agent = Agent { id: AgentId(id), alias: name.clone(), name, group: GroupId(2), ..Agent::default() };
    Host { agent, modules }
}

/// One reporting agent, of whose modules only the first can turn critical, and the default rules.
fn healthy() -> Inventory<'static> {
    let rules =
        vec![rule(1, Condition::Critical), rule(2, Condition::Unknown), rule(9, Condition::MissingData)];
    Inventory {
        hosts: vec![host(1, vec![module(10, "Disk", "generic_data"), module(11, "Users", "generic_data")])],
        alerting: AlertingConfig { rules, ..AlertingConfig::default() },
        rules_off: Default::default(),
        channels: vec![channel(1)],
        groups: [(GroupId(2), "Servers".to_owned())].into(),
        limits: Vec::new(),
        marks: Default::default(),
        changes: Default::default(),
        open_providers: Vec::new(),
        long_ago: NOW - 7 * DAY,
        now: NOW,
        zone: TimeZone::UTC,
    }
}

fn gaps(change: impl FnOnce(&mut Inventory<'static>)) -> Vec<Gap> {
    let mut inventory = healthy();
    change(&mut inventory);
    survey(&inventory).gaps
}

fn ids(change: impl FnOnce(&mut Inventory<'static>)) -> Vec<String> {
    gaps(change).iter().map(|gap| gap.id().to_string()).collect()
}

#[test]
fn a_cluster_that_is_set_up_has_no_gaps() {
    assert_eq!(gaps(|_| {}), []);
    assert_eq!(gaps(|all| all.hosts.clear()), []);
}

#[test]
fn ids_are_read_back() {
    assert!(GapKind::ALL.is_sorted());
    for (kind, object_type) in GapKind::ALL.into_iter().zip(ObjectType::ALL.into_iter().cycle()) {
        let id = GapId { kind, object: (object_type, 7) };
        assert_eq!(GapId::parse(&id.to_string()), Some(id));
    }
    assert_eq!(["", "muted.agent", "muted.agent.x", "loud.agent.1"].map(GapId::parse), [None; 4]);
}

#[test]
fn names_why_a_critical_module_notifies_nobody() {
    use Unnotified::*;
    type Change = fn(&mut Inventory<'static>);
    let cases: [(Change, Option<Unnotified>); 10] = [
        (|all| all.alerting.rules[0].template.condition = Condition::Warning, Some(NoRule)),
        (|all| all.alerting.rules[0].scope.modules = "Users".into(), Some(NoRule)),
        (|all| all.alerting.rules[0].template.condition = Condition::Max { limit: 90.0 }, None),
        (|all| all.alerting.rules[0].disabled = true, Some(RuleDisabled)),
        (|all| all.alerting.rules[0].standby = true, Some(RuleOnStandby)),
        (|all| all.rules_off.extend([(ModuleId(10), 1)]), Some(OffForModule)),
        (|all| all.channels[0].is_disabled = true, Some(NoChannel)),
        (
            |all| {
                all.channels =
                    vec![ChannelFacts { is_disabled: true, fallback: 2, ..channel(1) }, channel(2)];
            },
            None,
        ),
        (|all| all.channels = vec![ChannelFacts { members: Some(vec![2]), ..channel(1) }, channel(2)], None),
        (
            |all| {
                all.channels[0].members = Some(vec![2]);
                all.channels.push(ChannelFacts { is_disabled: true, ..channel(2) });
            },
            Some(NoChannel),
        ),
    ];
    for (index, (change, why)) in cases.into_iter().enumerate() {
        let found = gaps(change).into_iter().filter(|gap| gap.module().is_some());
        let found: Vec<_> = found.map(|gap| (gap.object.1, gap.cause)).collect();
        assert_eq!(found, Vec::from_iter(why.map(|why| (10, Cause::Critical(why)))), "{index}");
    }
}

#[test]
fn modules_with_the_same_name_are_matched_by_their_own_tags_and_agents() {
    for list in ["tag:prod", "exact:\"Disk\" on \"web-1\""] {
        let found = ids(|all| {
            all.hosts[0].agent.tags = Tags::parse("prod").unwrap();
            all.hosts.push(host(2, vec![module(20, "Disk", "generic_data")]));
            all.alerting.rules[0].scope.modules = list.into();
        });
        assert_eq!(found, ["not_notified.module.20"], "{list}");
    }
}

#[test]
fn a_host_needs_something_that_notifies_of_its_outage() {
    let without_rule = |all: &mut Inventory<'static>| all.alerting.rules.retain(|rule| rule.id != 2);
    assert_eq!(ids(without_rule), ["silence_not_notified.agent.1"]);
    let with_ping = gaps(|all| {
        without_rule(all);
        all.hosts[0].modules.push(module(12, "Ping", "remote_icmp_proc"));
    });
    assert_eq!(with_ping, []);
    let only = |one: ModuleFacts<'static>| ids(|all| all.hosts[0].modules = vec![one]);
    let ping = module(12, "Ping", "remote_icmp_proc");
    assert_eq!(only(module(12, "Log", "async_string")), ["no_availability_check.agent.1"]);
    assert_eq!(only(ModuleFacts { is_disabled: true, ..ping }), ["no_availability_check.agent.1"]);
    assert!(only(ping).is_empty());
    assert!(only(ModuleFacts { is_derived: true, ..module(12, "Shop", "generic_data") }).is_empty());
}

#[test]
fn checks_without_a_rule_for_missing_data_are_one_gap() {
    let with_condition = |condition| {
        ids(|all| {
            all.alerting.rules[2].template.condition = condition;
            all.hosts.extend([2, 3].map(|id| host(id, vec![module(10 * id, "Ping", "remote_icmp_proc")])));
        })
    };
    assert_eq!(with_condition(Condition::Critical), ["silence_not_notified.cluster.0"]);
    assert_eq!([Condition::MissingData, Condition::NotNormal].map(|one| with_condition(one).len()), [0, 0]);
}

#[test]
fn lists_rules_and_their_entries_that_match_nothing() {
    let reasons = |agents: &str, modules: &str, groups: &[GroupId]| {
        let mut rule = rule(3, Condition::Warning);
        (rule.scope.agents, rule.scope.modules, rule.scope.groups) =
            (agents.into(), modules.into(), groups.into());
        Vec::from_iter(gaps(|all| all.alerting.rules.push(rule)).iter().map(Gap::reason))
    };
    assert_eq!(
        reasons("web-1, wbe-2", "Disk, Dsik", &[]),
        ["In the rule r3, nothing matches “wbe-2”, “Dsik”"]
    );
    assert_eq!(reasons("", "", &[GroupId(9)]), ["The rule r3 applies to no module"]);
    assert!(reasons("web-*", "Us*", &[GroupId(2)]).is_empty());
    assert!(reasons(crate::self_monitoring::AGENT_NAME, "", &[]).is_empty());
}

#[test]
fn lists_channels_that_are_unused_or_have_never_delivered() {
    let found = ids(|all| {
        all.channels[0] =
            ChannelFacts { members: Some(vec![2]), fallback: 3, has_delivered: false, ..channel(1) };
        all.channels.extend([2, 3, 4].map(|id| ChannelFacts { has_delivered: id == 4, ..channel(id) }));
        all.marks.insert(((ObjectType::Channel, 3), Mark::Delivered), NOW);
    });
    assert_eq!(found, ["channel_never_delivered.channel.2", "channel_unused.channel.4"]);
}

#[test]
fn one_gap_has_all_limits_of_an_agent() {
    let limit = |agent, value, text: &str| Limit { agent: AgentId(agent), value, text: text.to_owned() };
    let (modules, logs) = (limit(1, 500, "too many modules"), limit(1, 0, "too many lines"));
    let both = gaps(|all| all.limits = vec![modules.clone(), logs, limit(0, 9, "too many agents")]);
    let reasons = Vec::from_iter(both.iter().map(Gap::reason));
    assert_eq!(reasons, ["too many agents", "too many modules; too many lines"]);
    assert_ne!(gaps(|all| all.limits = vec![modules])[0].fingerprint(), both[1].fingerprint());
}

#[test]
fn lists_the_names_that_show_an_unknown_plugins_arguments_even_if_disabled() {
    for (name, module_type, is_listed) in [
        ("plugin backup db1 hush", "remote_plugin_result", true),
        ("plugin-text backup --login=kim", "remote_plugin_string", true),
        ("plugin backup -H _address_", "remote_plugin_result", false),
        ("plugin check_ssh -H db1", "remote_plugin_result", false),
        ("Backup of db1", "remote_plugin_result", false),
        ("plugins that are outdated", "generic_data", false),
    ] {
        for is_disabled in [false, true] {
            let found = ids(|all| {
                all.hosts[0].modules.push(module(12, name, module_type));
                all.hosts[0].agent.disabled = is_disabled;
            });
            assert_eq!(found, Vec::from_iter(is_listed.then_some("argument_in_name.module.12")), "{name}");
        }
    }
}

#[test]
fn lists_performance_data_with_an_argument_once_its_check_is_deleted() {
    let check = module(12, "plugin backup hush", "remote_plugin_result");
    let [exposed, harmless] = [(13, "plugin backup hush: time"), (14, "plugin backup _address_: time")]
        .map(|(id, name)| ModuleFacts { is_fed: true, ..module(id, name, "generic_data") });
    let data = [exposed, harmless];
    let with_check = ids(|all| all.hosts[0].modules.extend(data.into_iter().chain([check])));
    assert_eq!(with_check, ["argument_in_name.module.12"]);
    assert_eq!(ids(|all| all.hosts[0].modules.extend(data)), ["argument_in_name.module.13"]);
}

#[test]
fn lists_missing_data_that_lasts() {
    let kinds = |module_type: &str, remark: &'static str| {
        let one = ModuleFacts { status: Status::NotInit, remark, ..module(12, "New", module_type) };
        Vec::from_iter(gaps(|all| all.hosts[0].modules.push(one)).iter().map(|gap| gap.cause.kind()))
    };
    for reason in MissingData::ALL {
        use MissingData::*;
        let expected = match reason {
            LimitReached => Some(GapKind::LimitReached),
            Interrupted | Unreliable | Removed | Unmet | SourceFailed | Undefined | SafeMode
            | SiteUnreachable => None,
            _ => Some(GapKind::NoValue),
        };
        assert_eq!(kinds("exporter_data", reason.label()), Vec::from_iter(expected), "{reason:?}");
    }
    assert_eq!(kinds("async_push_proc", ""), [GapKind::NoValue]);
    assert_eq!(kinds("remote_snmp_inc", "no such object"), [GapKind::NoValue]);
    assert_eq!([kinds("remote_snmp_inc", ""), kinds("async_string", "")], [[], []]);
}

#[test]
fn disabled_and_muted_objects_are_gaps_only_after_a_week() {
    let mut all = healthy();
    all.hosts.push(host(2, Vec::new()));
    (all.hosts[0].modules[0].is_muted, all.hosts[1].agent.disabled) = (true, true);
    all.alerting.muted_groups.push(GroupId(2));
    all.alerting.rules[1].standby = true;
    all.channels.push(ChannelFacts { is_disabled: true, ..channel(2) });
    let series = Downtime { id: 4, cron: "0 * * * *".into(), length_s: 3600, ..Downtime::default() };
    all.alerting.downtimes.push(series);
    let first = survey(&all);
    assert_eq!(first.gaps, []);
    all.marks = first.marks.iter().map(|mark| (*mark, NOW - 6 * DAY)).collect();
    assert_eq!(survey(&all).gaps, []);
    all.long_ago += DAY;
    let found = Vec::from_iter(survey(&all).gaps.iter().map(|gap| gap.id().to_string()));
    assert_eq!(
        found.join(" "),
        "muted.group.2 muted.rule.2 muted.downtime.4 muted.module.10 disabled.channel.2 disabled.agent.2"
    );
    let downtime = |from: i64, to: i64| {
        let downtime = Downtime { id: 4, from: NOW + from * DAY, to: NOW + to * DAY, ..Downtime::default() };
        gaps(|all| all.alerting.downtimes.push(downtime)).len()
    };
    assert_eq!([downtime(-1, 14), downtime(-8, 1), downtime(0, 365), downtime(-30, -1)], [0, 1, 1, 0]);
}

#[test]
fn the_fingerprint_changes_with_the_cause_but_not_with_names_or_counts() {
    let fingerprint = |name: &'static str, remark: &'static str| {
        let one = ModuleFacts { status: Status::Warning, remark, ..module(12, name, "generic_data") };
        gaps(|all| all.hosts[0].modules.push(one))[0].fingerprint()
    };
    let first = fingerprint("a", "Values discarded: 3 of node_load");
    assert_eq!(first, fingerprint("b", "Values discarded: 41 of node_load"));
    assert_ne!(first, fingerprint("a", "Values discarded: 3 of node_disk"));
    assert_ne!(first, fingerprint("a", "No matching series: 3 of node_load"));
}
