use super::*;
use crate::encryption::Unlock;
use elpis_cluster::daemon::{DatabaseLine, MajorityLine, ProfileLine, Shards, WaitLine};

fn facts() -> Facts {
    Facts { address: Some("10.0.2.15".into()), name: Some("kite-4412".into()), ..Facts::default() }
}

fn works(names: &[&str], can_lose: usize) -> Status {
    let nodes = names.iter().zip(1..);
    Status {
        state: "member".into(),
        node: Some(1),
        master: Some(names[0].into()),
        can_lose,
        nodes: nodes
            .map(|(name, id)| NodeLine {
                id,
                name: (*name).into(),
                voter: true,
                state: "up".into(),
                services: [("console".into(), "up".into())].into(),
                ..NodeLine::default()
            })
            .collect(),
        shards: Shards { total: 4096, owned: 4096 },
        database: Some(DatabaseLine { ready: true, mode: "single".into(), ..DatabaseLine::default() }),
        ..Status::default()
    }
}

#[test]
fn a_start_is_told_step_by_step() {
    let one = works(&["kite-4412"], 0);
    let starting = |change: &dyn Fn(&mut Status)| {
        let mut status = one.clone();
        change(&mut status);
        headline(&facts(), Some(&status)).1
    };
    assert_eq!(
        headline(&Facts::default(), Some(&one)).1,
        "Starting, step 1 of 6: IP address (is the network cable connected?)"
    );
    assert_eq!(headline(&facts(), None).1, "Starting, step 2 of 6: node daemon");
    assert_eq!(starting(&|s| s.state = "no-cluster".into()), "Starting, step 3 of 6: single-node cluster");
    assert_eq!(starting(&|s| s.master = None), "Starting, step 3 of 6: cluster");
    assert_eq!(starting(&|s| s.database = None), "Starting, step 4 of 6: database");
    assert_eq!(starting(&|s| s.shards.owned = 7), "Starting, step 5 of 6: assigning shards, 7 of 4096");
    assert_eq!(
        starting(&|s| s.nodes[0].services = [("console".into(), "starting".into())].into()),
        "Starting, step 6 of 6: console service"
    );
    assert_eq!(
        headline(&facts(), Some(&one)),
        (Level::Notice, "Running, tolerates 0 failed nodes: add two more".to_owned())
    );
}

#[test]
fn says_what_may_be_lost_and_who_is_missing() {
    let three = works(&["kite-4412", "heron-9021", "wren-1177"], 1);
    assert_eq!(
        headline(&facts(), Some(&three)),
        (Level::Good, "Running, tolerates 1 failed node".to_owned())
    );
    let missing = |names: &[&str]| {
        let missing = names.iter().map(|name| (*name).to_owned()).collect();
        Some(MajorityLine { missing, ..MajorityLine::default() })
    };
    let alone = Status { master: None, majority: missing(&["heron-9021", "wren-1177"]), ..three.clone() };
    assert_eq!(
        headline(&facts(), Some(&alone)),
        (Level::Bad, "Waiting for 1 more node: has kite-4412, needs heron-9021 or wren-1177".to_owned())
    );
    let mut five = works(&["a", "b", "c", "d", "e"], 0);
    (five.master, five.majority) = (None, missing(&["b", "c", "d", "e"]));
    assert_eq!(headline(&facts(), Some(&five)).1, "Waiting for 2 more nodes: has a, needs 2 of b, c, d, e");
    let mut newcomer = works(&["kite-4412", "heron-9021"], 0);
    newcomer.nodes[0].voter = false;
    (newcomer.master, newcomer.majority) = (None, missing(&["heron-9021"]));
    assert_eq!(headline(&facts(), Some(&newcomer)).1, "Waiting for 1 more node: needs heron-9021");
    let early = Status { master: None, ..three.clone() };
    assert_eq!(headline(&facts(), Some(&early)).0, Level::Starting, "an election may be in progress");
    let given_up = Status { state: "given-up".into(), reason: "reset it".into(), ..Status::default() };
    assert_eq!(headline(&facts(), Some(&given_up)), (Level::Bad, "reset it".to_owned()));
    let mut weak = three;
    (weak.can_lose, weak.reason) = (0, "wren-1177 is down".into());
    assert_eq!(headline(&facts(), Some(&weak)).1, "Running, tolerates 0 failed nodes: wren-1177 is down");
    let mut unfit = works(&["kite-4412"], 0);
    (unfit.nodes[0].unfit, unfit.shards.owned) = ("data server: no table".into(), 0);
    assert_eq!(
        headline(&facts(), Some(&unfit)),
        (Level::Bad, "This node is unhealthy: data server: no table".to_owned())
    );
    let mut two = works(&["kite-4412", "heron-9021"], 0);
    (two.nodes[0].roles, two.nodes[0].cannot_probe) =
        (vec!["network-server".into()], "no raw sockets".into());
    assert_eq!(headline(&facts(), Some(&two)).1, "Node cannot run checks: no raw sockets");
    two.nodes[0].roles.clear();
    assert_eq!(headline(&facts(), Some(&two)).1, "Running, tolerates 0 failed nodes: add one more");
}

#[test]
fn the_profile_stands_with_the_cluster() {
    let mut one = works(&["kite-4412"], 0);
    one.cluster = Some("kite".into());
    let shown = |status: &Status| lines(&facts(), Some(status)).into_iter().find(|line| line.0 == "Cluster");
    assert_eq!(shown(&one).unwrap().1, "kite, 1 node, master kite-4412");
    one.profile = Some(ProfileLine { wanted: "metro".into(), settled: true, ..ProfileLine::default() });
    assert_eq!(shown(&one).unwrap().1, "kite, 1 node, master kite-4412, profile metro");
    one.profile.as_mut().unwrap().settled = false;
    assert!(shown(&one).unwrap().1.ends_with("profile metro, changing"));
}

#[test]
fn a_clock_that_is_off_is_a_problem() {
    let mut two = works(&["kite-4412", "heron-9021"], 0);
    let problem = |status: &Status| {
        lines(&facts(), Some(status)).into_iter().find(|line| line.0 == "Problem").map(|line| line.1)
    };
    (two.nodes[0].skew_ms, two.nodes[1].skew_ms) = (-1000, 90_000);
    assert_eq!(problem(&two), None, "another node's skew is not shown here");
    two.nodes[0].skew_ms = -3_600_000;
    assert!(problem(&two).unwrap().starts_with("this clock is 3600 s behind the cluster's"));
}

#[test]
fn a_problem_stands_before_a_long_list_of_nodes() {
    let names: Vec<String> = (0..20).map(|n| format!("node-{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let facts = Facts { problems: vec!["elpis.txt, line 3".into()], ssh: Some("SHA256:x".into()), ..facts() };
    let labels: Vec<&str> = lines(&facts, Some(&works(&names, 9))).into_iter().map(|line| line.0).collect();
    assert_eq!(labels[..5], ["Console", "Agents", "SSH", "Problem", "Cluster"]);
}

#[test]
fn a_lost_state_disk_comes_before_everything() {
    let facts =
        Facts { state_missing: true, work: Some(("Install", "on vda done".into())), ..Facts::default() };
    let (level, text) = headline(&facts, None);
    assert!(level == Level::Bad && text.contains("disk"), "{text}");
    assert!(lines(&facts, None).contains(&("Install", "on vda done".to_owned())));
}

#[test]
fn a_locked_disk_says_what_to_type() {
    for (by, key) in [(Unlock::Tpm, "recovery key"), (Unlock::Passphrase, "passphrase")] {
        let why = Some("the TPM is another one".to_owned());
        let facts = Facts { state_missing: true, locked: Some(Locked { by, why }), ..Facts::default() };
        let (level, text) = headline(&facts, None);
        assert!(level == Level::Bad && text.contains("press o") && text.contains(key), "{text}");
        assert!(lines(&facts, None).contains(&("Problem", "the TPM is another one".to_owned())));
    }
}

#[test]
fn a_start_that_failed_does_not_ask_for_a_cable() {
    let failed = Facts { failed: Some("elpis-owners.service".into()), ..Facts::default() };
    let (level, text) = headline(&failed, None);
    assert!(level == Level::Bad && text.contains("elpis-owners.service failed"), "{text}");
    let later = Facts { address: Some("10.0.0.1".into()), ..failed };
    assert_eq!(headline(&later, None).0, Level::Starting, "startup continued");
}

#[test]
fn a_certificate_is_compared_by_its_ends() {
    let bytes: Vec<String> = (0..32).map(|n| format!("{n:02X}")).collect();
    let facts = Facts { certificate: Some(bytes.join(":")), ..facts() };
    let shown = "certificate 00:01:02:03:04:05:06:07 .. 18:19:1A:1B:1C:1D:1E:1F";
    assert!(lines(&facts, None).contains(&("", shown.to_owned())));
    assert_eq!(ends("4A:7F"), "4A:7F");
}

#[test]
fn a_new_machine_shows_its_own_words() {
    let waits = Facts { words: Some("baba bobo".into()), ..facts() };
    assert!(lines(&waits, None).contains(&("Join code", "words: baba bobo".to_owned())));
    assert!(!lines(&facts(), None).iter().any(|line| line.0 == "Join code"));
}

#[test]
fn what_is_kept_is_seen_by_the_mounts() {
    let mounts = "overlay / overlay rw 0 0\ntmpfs /var tmpfs rw 0 0\n/dev/vda5 /var/lib/elpis ext4 rw 0 0\n";
    assert!(is_kept(mounts, Path::new("/var/lib/elpis/raft")));
    assert!(!is_kept(mounts, Path::new("/var/lib/other")));
    assert!(!is_kept(mounts, Path::new("/etc")));
    assert!(!is_kept("", Path::new("/etc")));
}

#[test]
fn a_way_without_lost_nodes_is_offered_where_there_is_one() {
    let offered = |status: &Status| {
        lines(&facts(), Some(status)).into_iter().find(|line| line.0 == "Next step").map(|line| line.1)
    };
    let mut three = works(&["kite-4412", "heron-9021", "wren-1177"], 0);
    assert_eq!(offered(&three), None);
    let command = "elpis cluster recover --survivors kite-4412".to_owned();
    let majority = MajorityLine { on: "kite-4412".into(), ..MajorityLine::default() };
    three.majority = Some(majority.clone());
    assert_eq!(offered(&three), None, "no hint in the first two minutes");
    three.majority = Some(MajorityLine { command: command.clone(), ..majority.clone() });
    assert_eq!(offered(&three).unwrap(), "nodes permanently lost? Press g to continue without them");
    three.majority = Some(MajorityLine { command, on: "heron-9021".into(), ..majority });
    assert!(offered(&three).unwrap().contains("Press g on heron-9021 to continue"));
    three.majority = None;
    let waits = WaitLine { command: "elpis database adopt".into(), ..WaitLine::default() };
    three.database.as_mut().unwrap().waits = Some(waits);
    assert!(offered(&three).is_some());
}
