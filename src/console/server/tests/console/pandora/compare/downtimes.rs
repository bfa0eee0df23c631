//! Imported downtimes.

use super::{get, lines, source};
use crate::downtimes::call;
use crate::pandora::support::api;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

const DAY_S: i64 = 86_400;

/// Returns how many modules the downtimes with this reason cover.
pub(super) async fn covered_modules(world: &World, reason: &str) -> u64 {
    let (all, mut total) = (get(world, "/downtimes").await, 0);
    for one in all.as_array().unwrap().iter().filter(|one| one["reason"] == reason) {
        let request = json!({ "agent": one["agent"], "module": one["module"], "for": "1h", "dry_run": true });
        let preview = api(world, "POST", "/downtimes", request).await;
        total += preview["summary"].as_str().unwrap().rsplit(' ').nth(1).unwrap().parse::<u64>().unwrap();
    }
    total
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cover_exactly_their_members_and_replace_nothing() {
    let world = World::start().await;
    let long: Vec<String> = (5..=34).map(|id| format!("{id:064}")).collect();
    let names: Vec<&str> =
        ["a*", "ab", "twin", "other"].into_iter().chain(long.iter().map(String::as_str)).collect();
    let (source, now) = (source(&world, &names).await, world.now());
    source.db.execute("UPDATE tagente SET alias='twin' WHERE nombre='other'").await.unwrap();
    let module = |id: u32| json!({ "id_agente_modulo": id, "id_agente": id / 2, "nombre": (["Load", "Load, peak"][id as usize % 2]) });
    source.insert("tagente_modulo", (2..=69).map(module).collect()).await;
    let once = |id: u32, name: &str, from: i64, to: i64| json!({ "id": id, "name": name, "type_execution": "once", "date_from": now + from * DAY_S, "date_to": now + to * DAY_S });
    let weekly = json!({
        "id": 1, "name": "Weekly", "type_execution": "periodically", "type_periodicity": "weekly", "friday": 1,
        "periodically_time_from": "22:00:00", "periodically_time_to": "23:00:00",
    });
    let downtimes = json!([
        weekly,
        once(2, "Crossed", -3, -2),
        once(3, "Decade", -1, 3650),
        once(4, "Many", 1, 2),
        once(5, "Empty", -1, 1),
        once(6, "No modules", -1, 1),
        once(7, "Ancient", -900, -899),
        once(8, "Many again", 3, 4),
        once(9, "Many before", -4, -3),
    ]);
    source.insert("tplanned_downtime", downtimes).await;
    let members = [(1, 1, 1), (2, 1, 0), (2, 2, 0), (3, 3, 1), (3, 99, 1), (6, 1, 0), (7, 1, 1)];
    let members = members.into_iter().chain((5..=33).flat_map(|agent| [4, 8, 9].map(|id| (id, agent, 1))));
    let member = |(id, agent, all): (u32, u32, u32)| json!({ "id_downtime": id, "id_agent": agent, "all_modules": all });
    source.insert("tplanned_downtime_agents", members.map(member).collect()).await;
    let member = |id: u32| json!({ "id_downtime": 2, "id_agent": id / 2, "id_agent_module": id });
    source.insert("tplanned_downtime_modules", json!([3, 4].map(member))).await;
    let local = json!({ "agent": "exact:\"a*\"", "every": "fri 22:00", "for": "2h", "reason": "Local" });
    api(&world, "POST", "/downtimes", local).await;

    for report in [source.dry_run(&world).await, source.import(&world).await] {
        report.assert("downtime", 1, "imported", "");
        report.assert("downtime", 2, "different", "becomes 2 downtimes");
        report.assert(
            "downtime",
            3,
            "different",
            "leaves out 1 member that Elpis does not have. It suppresses alerts until",
        );
        report.assert("downtime", 4, "different", "tag downtime:4");
        report.assert("downtime", 5, "skipped", "covers no imported agent");
        report.assert("downtime", 6, "skipped", "covers no imported agent");
        report.assert("downtime", 7, "skipped", "more than a year ago");
    }
    for (reason, modules) in
        [("Weekly", 2), ("Crossed", 2), ("Decade", 2), ("Many", 58), ("Many again", 58), ("Many before", 58)]
    {
        assert_eq!(covered_modules(&world, reason).await, modules, "{reason}");
    }
    let stored = async || lines(&get(&world, "/downtimes").await, &["/reason", "/every", "/for"]);
    let before = stored().await;
    for expected in ["Local|0 22 * * 5|7200", "Weekly|0 22 * * 5|3600", "Decade||315446400"] {
        assert!(before.iter().any(|line| line == expected), "{expected} in {before:?}");
    }
    source.import(&world).await;
    assert_eq!(stored().await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_one_time_downtime_may_last_longer_than_a_year() {
    let world = World::start().await;
    let request =
        |length: &str, every: &str| -> Value { json!({ "agent": "a", "for": length, "every": every }) };
    let id = api(&world, "POST", "/downtimes", request("20y", "")).await["id"].clone();
    for (by, status) in [("80y", 200), ("1d", 400)] {
        assert_eq!(
            call(&world, "POST", &format!("downtimes/{id}/extend"), json!({ "by": by })).await.0,
            status,
            "{by}"
        );
    }
    assert_eq!(get(&world, "/config").await["downtimes"][0]["for"], "36500 d");
    for refused in [request("101y", ""), request("367d", "@yearly")] {
        assert_eq!(call(&world, "POST", "downtimes", refused).await.0, 400);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_with_hashes_as_names_leave_the_list_short_and_readable() {
    let world = World::start().await;
    let names: Vec<String> = (1..=70).map(|id| format!("{id:064}")).collect();
    let (source, now) =
        (source(&world, &Vec::from_iter(names.iter().map(String::as_str))).await, world.now());
    source.db.execute("UPDATE tagente SET alias=CONCAT('till-', id_agente)").await.unwrap();
    let module = |id: u32| json!({ "id_agente_modulo": id, "id_agente": id / 2, "nombre": (["Load", "Disk"][id as usize % 2]) });
    source.insert("tagente_modulo", (2..=141).map(module).collect()).await;
    let once = |id: u32, name: &str, day: i64| json!({ "id": id, "name": name, "type_execution": "once", "date_from": now + day * DAY_S, "date_to": now + (day + 1) * DAY_S });
    source.insert("tplanned_downtime", json!([once(1, "Past", -5), once(2, "Backup", 1)])).await;
    let members = (1..=70).flat_map(|agent: u32| [(1, agent), (2, agent)]);
    let member = |(id, agent): (u32, u32)| json!({ "id_downtime": id, "id_agent": agent, "all_modules": 0 });
    source.insert("tplanned_downtime_agents", members.clone().map(member).collect()).await;
    let member = |(id, agent): (u32, u32)| json!({ "id_downtime": id, "id_agent": agent, "id_agent_module": 2 * agent + agent / 70 });
    source.insert("tplanned_downtime_modules", members.map(member).collect()).await;

    let report = source.import(&world).await;
    report.assert("downtime", 1, "skipped", "too many members");
    report.assert("downtime", 2, "different", "becomes 2 downtimes");
    assert_eq!(covered_modules(&world, "Backup").await, 70);
    let page = WebClient::signed_in(&world).await.get("/downtimes").await.text;
    assert!(page.contains("Load on tag:downtime:2") && page.contains("Disk on till-70"), "{page}");
}
