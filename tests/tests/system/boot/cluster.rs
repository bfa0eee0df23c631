//! Clusters of up to three machines on one virtual switch.

use crate::boot::api::{Api, CHOSEN};
use crate::boot::disk::Disk;
use crate::boot::guest::{self, Firmware, Guest};
use crate::boot::logs::LogServer;
use crate::boot::switch::Wire;
use crate::boot::{BOOT, SOON, machine, profile, said, send};
use serde_json::json;
use std::time::Instant;

/// Firmware of each of the three installed machines.
const FIRMWARE: [Firmware; 3] = [Firmware::Bios, Firmware::Uefi, Firmware::Bios];

/// Forms a cluster of three. The second machine gets a join code before it boots. The third announces itself
/// on the network and is added through the first one's API, with the code from its own screen. Then one
/// machine fails and the others keep working.
#[test]
#[ignore = "8 minutes of emulation: make test-iso"]
fn three_machines_are_joined_and_one_is_lost() {
    let Some(_machine) = machine() else { return };
    let wire = Wire::new();
    let first = Guest::on(&wire.place(1), "");
    let took = first.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    said(&first, "first machine", took);
    let chosen = profile(&first);
    println!("selected profile: {chosen}");
    let words = first.let_in("");
    let (address, secret) = words.split_once(' ').unwrap();
    let told = format!("elpis.join={address} elpis.words={}", secret.replace(' ', "-"));
    let second = Guest::on(&wire.place(2), &told);
    let took = second.until_screen("Working, can lose 0 nodes: add one more", BOOT * 2);
    said(&second, "second machine, with a join code at boot", took);
    let third = Guest::on(&wire.place(3), "");
    third.until_screen("Working, can lose 0 nodes: add two more", BOOT * 2);
    let api = Api::first(&first, &first);
    first.until("the third machine is discovered", SOON, || {
        let waiting = &api.get("/api/v1/cluster/accept")["waiting"][0];
        waiting["address"] == "10.9.0.3:7946" && waiting["live"] == true
    });
    let begin = Instant::now();
    let order = json!({ "address": "10.9.0.3", "words": third.own_words() });
    api.post("/api/v1/cluster/accept", &order);
    let mut late = 0;
    first.until("the third machine is added", BOOT * 2, || {
        let accept = &api.get("/api/v1/cluster/accept")["accept"];
        let error = accept["error"].as_str().unwrap_or_default();
        if error.contains("the talk with the other side failed") && late < 2 {
            // With three busy guests the response can be too late. Retry, as an operator would.
            late += 1;
            api.post("/api/v1/cluster/accept", &order);
            return false;
        }
        assert!(error.is_empty(), "{accept}");
        accept["done"] == true
    });
    println!("added {:.0} s after its join code was sent", begin.elapsed().as_secs_f64());
    let joined = first.until_screen("Working, can lose 1 node", BOOT * 2);
    println!(
        "third machine joined after {:.0} s; three nodes {:.0} s after the first was powered on",
        begin.elapsed().as_secs_f64(),
        joined.as_secs_f64()
    );
    // A joining node adopts the cluster's profile, whatever it measured for its own cluster.
    for guest in [&second, &third] {
        guest.until_screen(&format!(", profile {chosen}"), SOON);
    }
    let api = Api::sign_in(&second, CHOSEN);
    for number in 0..6 {
        let check = json!({ "check": format!("ping 127.0.0.{}", number + 1), "name": format!("p{number}"), "interval_s": 5 });
        api.post("/api/v1/checks", &check);
    }
    send(&second, "0.25");
    let all = |api: &Api<'_>, after: i64| {
        let runs = runs(api);
        runs.len() >= 7 && runs.iter().filter(|at| **at > after).count() >= 6
    };
    second.until("every check runs and the agent's report is stored", SOON * 3, || {
        all(&api, 0) && api.has("load", "0.25")
    });
    // More than one interval later than any result that may be in flight.
    let newest = runs(&api).into_iter().max().unwrap() + 6;
    // The first machine is both the master and the database primary.
    drop(first);
    let begin = Instant::now();
    second.until_screen("guest-1        10.9.0.1:7946        down", BOOT);
    println!("failure detected after {:.0} s", begin.elapsed().as_secs_f64());
    second.until("all checks resume", SOON * 3, || all(&api, newest));
    println!("every check has a new result after {:.0} s", begin.elapsed().as_secs_f64());
    send(&second, "0.5");
    second.until("agent reports are stored", SOON, || api.has("load", "0.5"));
}

/// One of two machines fails permanently. The other has no quorum, and an operator uses its screen to make it
/// continue alone.
#[test]
#[ignore = "7 minutes of emulation: make test-iso"]
fn the_last_machine_goes_on_alone_by_a_key() {
    let Some(_machine) = machine() else { return };
    let wire = Wire::new();
    let first = Guest::on(&wire.place(1), "");
    first.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    let password = first.until_word("admin, password ", SOON);
    let words = first.let_in("");
    let (address, secret) = words.split_once(' ').unwrap();
    let told = format!("elpis.join={address} elpis.words={}", secret.replace(' ', "-"));
    let second = Guest::on(&wire.place(2), &told);
    first.until_screen("10.9.0.2:7946        up        replica", BOOT * 2);
    drop(first);
    second.until_screen("Waiting for 1 more node", BOOT);
    second.until_screen("The key g goes on without them", BOOT);
    second.press("g", "type their names");
    second.press("guest-1\r", "is the only node of generation 2");
    let begin = Instant::now();
    second.until_screen("Working, can lose 0 nodes: add two more", BOOT);
    println!("working alone {:.0} s after the command", begin.elapsed().as_secs_f64());
    // Signing in proves that the database works, because sessions are stored there.
    Api::sign_in(&second, &password);
}

/// Updates three installed machines to the next version with one upload and one command, while checks run.
#[test]
#[ignore = "12 minutes of emulation: make test-iso"]
fn three_machines_are_updated_one_after_the_other() {
    let Some(_machine) = machine() else { return };
    let wire = Wire::new();
    let machines = installed(&wire);
    let guests = &machines.guests;
    let old = guests[0].until_word("Elpis ", SOON);
    let api = Api::first(&guests[0], &guests[1]);
    for number in 0..6 {
        let check = json!({ "check": format!("ping 127.0.0.{}", number + 1), "name": format!("p{number}"), "interval_s": 10 });
        api.post("/api/v1/checks", &check);
    }
    guests[1].until("every check runs", SOON * 3, || runs(&api).len() >= 6);

    let begin = Instant::now();
    let taken = api.put("/api/v1/update/image", &guest::image("elpis-next.iso"));
    assert_eq!(taken["version"], format!("{old}.1"), "{taken}");
    println!("image uploaded after {:.0} s", begin.elapsed().as_secs_f64());
    let plan = api.get("/api/v1/update");
    assert_eq!(plan["against"], json!([]), "{plan}");
    let begin = Instant::now();
    api.post("/api/v1/update/start", &json!({}));
    let done = format!("to {old}.1 done, 3 nodes");
    let stopped = || guests.iter().any(|guest| guest.screen().contains(" stopped, "));
    guests[1].until("all machines are updated", BOOT * 8, || {
        assert!(!stopped(), "{}", guests[1].screen());
        guests.iter().all(|guest| guest.screen().contains(&done))
    });
    println!("three machines updated {:.0} s after the command", begin.elapsed().as_secs_f64());
    for guest in guests {
        guest.until_screen(&format!("Elpis {old}.1"), SOON);
        guest.until_screen("Working, can lose 1 node", BOOT);
    }
    let ledger = Api::sign_in(&guests[1], CHOSEN).get("/api/v1/ledger");
    println!("run history: {ledger}");
    assert_eq!(ledger["recorded_twice"], 0, "{ledger}");
}

/// A cluster of three machines, each installed on its own disk. Index 0 of each list is `guest-1`.
struct Machines {
    guests: Vec<Guest>,
    disks: Vec<Disk>,
    logs: Vec<LogServer>,
}

fn installed(wire: &Wire) -> Machines {
    let (mut guests, mut disks, mut words) = (Vec::<Guest>::new(), Vec::new(), String::new());
    let logs: Vec<LogServer> =
        (1..=FIRMWARE.len()).map(|number| LogServer::start(&format!("guest-{number}"))).collect();
    let begin = Instant::now();
    for ((number, firmware), logs) in (1..).zip(FIRMWARE).zip(&logs) {
        let place = wire.place(number);
        let mut options = format!(
            "elpis.name=guest-{number} elpis.address=10.9.0.{number}/24 elpis.install=auto elpis.logs={}",
            logs.answer()
        );
        if let Some(first) = guests.first() {
            // Start the machines one at a time: copying a database while another machine boots is too slow.
            words = first.let_in(&words);
            let (address, secret) = words.split_once(' ').unwrap();
            options = format!("{options} elpis.join={address} elpis.words={}", secret.replace(' ', "-"));
        }
        let disk = Disk::new();
        Guest::told(&options, &disk).until_off(BOOT);
        let guest = Guest::installed_on(&place, firmware, &disk, logs);
        match guests.first() {
            None => {
                guest.until_screen("Working, can lose 0 nodes: add two more", BOOT);
            }
            Some(first) => {
                let copies = format!("10.9.0.{number}:7946        up        replica");
                first.until_screen(&copies, BOOT * 2);
            }
        }
        println!("machine {number} is working after {:.0} s", begin.elapsed().as_secs_f64());
        guests.push(guest);
        disks.push(disk);
    }
    guests[0].until_screen("Working, can lose 1 node", BOOT);
    Machines { guests, disks, logs }
}

/// Returns the time of each module's last run, in Unix seconds.
fn runs(api: &Api<'_>) -> Vec<i64> {
    let modules = api.get("/api/v1/modules");
    let rows = modules.as_array().cloned().unwrap_or_default();
    rows.iter()
        .filter(|row| row["agent"] != elpis_monitor::self_monitoring::AGENT_NAME)
        .filter_map(|row| row["timestamp"].as_i64())
        .collect()
}

/// Runs a series of faults while checks run: the master is paused with its clock and resumed, the next
/// primary is disconnected for a while, and the one after that loses power, returns and changes its address.
/// Finally one machine is factory-reset and rejoins.
#[test]
#[ignore = "15 minutes of emulation: make test-iso"]
fn three_installed_machines_survive_what_befalls_them() {
    let Some(_machine) = machine() else { return };
    let wire = Wire::new();
    let Machines { mut guests, disks, logs } = installed(&wire);
    let api = Api::first(&guests[0], &guests[1]);
    for number in 0..6 {
        let check = json!({ "check": format!("ping 127.0.0.{}", number + 1), "name": format!("p{number}"), "interval_s": 5 });
        api.post("/api/v1/checks", &check);
    }
    guests[1].until("every check runs", SOON * 3, || runs(&api).len() >= 6);
    // Waits until every check has a result that is later than any that may still be in flight.
    let go_on = |guest: &Guest, begin: Instant, what: &str| {
        let api = Api::sign_in(guest, CHOSEN);
        let newest = runs(&api).into_iter().max().unwrap() + 6;
        guest.until("all checks resume", SOON * 3, || {
            runs(&api).iter().filter(|at| **at > newest).count() >= 6
        });
        println!("{what}: all checks resumed after {:.0} s", begin.elapsed().as_secs_f64());
    };
    let down = |guest: &Guest, number: usize| {
        guest.until_screen(&format!("guest-{number}        10.9.0.{number}:7946        down"), BOOT);
    };
    let all_well = |guests: &[Guest], begin: Instant, what: &str| {
        for guest in guests {
            guest.until("the whole cluster is healthy", BOOT, || {
                guest.screen().contains("Working, can lose 1 node")
            });
        }
        println!("{what}: healthy after {:.0} s", begin.elapsed().as_secs_f64());
    };

    let begin = Instant::now();
    guests[0].freeze(true);
    down(&guests[1], 1);
    go_on(&guests[1], begin, "master paused");
    send(&guests[1], "1");
    let begin = Instant::now();
    guests[0].freeze(false);
    all_well(&guests, begin, "master resumed");
    let api = Api::sign_in(&guests[1], CHOSEN);
    guests[1].until("the report sent during the pause is stored", SOON, || api.number("load") == 1);
    ledger(&api);

    let primary = |guest: &Guest| {
        let word = guest.until_word("primary guest-", SOON);
        word.trim_end_matches(',').parse::<usize>().unwrap()
    };
    let leads = primary(&guests[1]);
    let other = if leads == 2 { 2 } else { 1 };
    let begin = Instant::now();
    wire.pull(u8::try_from(leads).unwrap(), true);
    down(&guests[other], leads);
    go_on(&guests[other], begin, &format!("primary guest-{leads} disconnected"));
    guests[leads - 1].until_screen("Waiting for ", BOOT);
    let begin = Instant::now();
    wire.pull(u8::try_from(leads).unwrap(), false);
    all_well(&guests, begin, "primary reconnected");
    ledger(&Api::sign_in(&guests[other], CHOSEN));

    let leads = primary(&guests[other]);
    let other = if leads == 2 { 2 } else { 1 };
    send(&guests[leads - 1], "2");
    let place = wire.place(u8::try_from(leads).unwrap());
    let begin = Instant::now();
    let gone = guests.remove(leads - 1);
    drop(gone);
    let witness = &guests[if other > leads - 1 { other - 1 } else { other }];
    down(witness, leads);
    go_on(witness, begin, &format!("primary guest-{leads} powered off"));
    let begin = Instant::now();
    guests.insert(
        leads - 1,
        Guest::installed_on(&place, FIRMWARE[leads - 1], &disks[leads - 1], &logs[leads - 1]),
    );
    all_well(&guests, begin, "primary powered on again");
    let api = Api::sign_in(&guests[other], CHOSEN);
    guests[other].until("the last report that it accepted is stored", SOON * 2, || api.number("load") == 2);
    ledger(&api);

    // Change the address of a running machine.
    let begin = Instant::now();
    guests[leads - 1].press("n", "> _");
    guests[leads - 1].press(&format!("10.9.0.{}/24\r", leads + 20), "start anew with it");
    let moved = format!("guest-{leads}        10.9.0.{}:7946       up", leads + 20);
    guests[other].until_screen(&moved, BOOT);
    all_well(&guests, begin, &format!("address of guest-{leads} changed"));

    // Factory-reset a machine that is not the leader.
    let one = (1..=3).rev().find(|number| *number != other + 1 && *number != leads).unwrap();
    guests[one - 1].press("f", "> _");
    guests[one - 1].press(&format!("guest-{one}\r"), "starts anew");
    let begin = Instant::now();
    down(&guests[other], one);
    api.post("/api/v1/cluster/remove", &json!({ "node": format!("guest-{one}") }));
    guests[one - 1].until_screen("Working, can lose 0 nodes: add two more", BOOT);
    println!("guest-{one} was reset after {:.0} s", begin.elapsed().as_secs_f64());
    let words = guests[other].let_in("");
    guests[one - 1].press("j", "> _");
    guests[one - 1].press(&format!("{words}\r"), "joins the one at 10.9.0.");
    all_well(&guests, begin, "machine rejoined");
    go_on(&guests[other], begin, "at the end");
    ledger(&Api::sign_in(&guests[other], CHOSEN));
}

/// Asserts that no check run has been recorded twice.
fn ledger(api: &Api<'_>) {
    let ledger = api.get("/api/v1/ledger");
    println!("run history: {ledger}");
    assert_eq!(ledger["recorded_twice"], 0, "{ledger}");
}
