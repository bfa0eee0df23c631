//! The managed database under network partitions: the primary is isolated with its clients, loses its
//! outbound traffic, or is cut off from its replicas while its node stays healthy.

use super::world::World;
use super::writers::{Writers, well};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// Timeout for writes to resume: five times the target for a host failure.
const WRITTEN: Duration = Duration::from_millis(17_500);
const WELL: Duration = Duration::from_secs(90);
/// Longer than any lease. After this time the old primary must not acknowledge anything.
const OVER: Duration = Duration::from_secs(6);

/// A cluster with writers and checks running.
struct Setting {
    world: World,
    runtime: Runtime,
    writers: Writers,
    from: i64,
}

#[test]
fn the_primary_is_cut_off_with_its_clients() {
    let Some(_machine) = super::machine("survives_primary_isolated_with_its_clients") else { return };
    let setting = Setting::new();
    setting.minority("isolated", World::cut, World::heal);
    setting.end();
}

#[test]
#[ignore = "2 minutes: make test-faults"]
fn the_primary_is_heard_by_nobody_and_out_of_reach_of_those_that_acknowledge() {
    let Some(_machine) = super::machine("survives_one_way_and_database_only_partitions") else { return };
    let setting = Setting::new();
    setting.minority("outbound traffic dropped", World::mute, World::unmute);
    let Setting { world, writers, .. } = &setting;

    // Block only database traffic. The node stays reachable and Raft keeps working.
    let (primary, epoch) = well_again(world);
    world.cut_gate(primary);
    let since = Instant::now();
    world.until("writes resume", WRITTEN, |_| writers.written_after(since).is_some());
    println!("database traffic blocked: writes resumed after {:?}", writers.written_after(since).unwrap());
    std::thread::sleep(OVER);
    world.unmute(primary);
    let (_, after) = well_again(world);
    assert!(after > epoch, "no other node became the primary");
    setting.judge();
    setting.end();
}

impl Setting {
    fn new() -> Setting {
        let mut world = World::managed();
        world.form();
        world.add_checks(30, 2);
        let runtime = Runtime::new().unwrap();
        let mut writers = Writers::default();
        runtime.block_on(Writers::prepare(&world.through_gate(1))).unwrap();
        {
            let _runtime = runtime.enter();
            for writer in 0..6u8 {
                let node = writer % 3 + 1;
                writers.start(node.into(), world.through_gate(node));
            }
        }
        let from = world.unix_s();
        Setting { world, runtime, writers, from }
    }

    /// Cuts the primary's links, and checks that it acknowledges nothing while the other nodes continue.
    fn minority(&self, what: &str, cut: fn(&World, u8), heal: fn(&World, u8)) {
        let Setting { world, writers, .. } = self;
        let (primary, epoch) = well_again(world);
        cut(world, primary);
        let since = Instant::now();
        world.until("writes resume", WRITTEN, |_| writers.written_after(since).is_some());
        println!("{what}: writes resumed after {:?}", writers.written_after(since).unwrap());
        std::thread::sleep(OVER);
        let alone = Instant::now();
        std::thread::sleep(OVER);
        let there = writers.acknowledged();
        let wrong = there.iter().find(|one| one.asked >= alone && one.node == usize::from(primary));
        assert!(wrong.is_none(), "{what}: the minority acknowledged {wrong:?}");
        assert!(
            there.iter().any(|one| one.asked >= alone),
            "{what}: the majority did not acknowledge any write"
        );
        heal(world, primary);
        let (_, after) = well_again(world);
        assert!(after > epoch, "{what}: no other node became the primary");
        self.judge();
    }

    fn judge(&self) {
        let (primary, _) = well_again(&self.world);
        let others = (1..=3).filter(|node| *node != primary).map(|node| self.world.own_socket(node));
        let others: Vec<_> = others.collect();
        let others: Vec<_> = others.iter().map(std::path::PathBuf::as_path).collect();
        self.runtime.block_on(self.writers.judge(&self.world.own_socket(primary), &others)).unwrap();
    }

    /// Checks that no check run was recorded twice.
    fn end(self) {
        println!("{} rows acknowledged", self.writers.count());
        // Results of the last few seconds may still be in flight.
        std::thread::sleep(Duration::from_secs(4));
        let ledger = self.world.ledger(self.from, self.world.unix_s() - 3);
        assert_eq!(ledger["recorded_twice"], 0, "{ledger}");
        assert!(ledger["recorded"].as_u64() > Some(100), "{ledger}");
    }
}

/// Waits until the database is healthy, and returns the primary's node and the epoch.
fn well_again(world: &World) -> (u8, u64) {
    let mut seen = None;
    world.until("the database is healthy", WELL, |world| {
        seen = world.any_status().filter(well);
        seen.is_some()
    });
    let status = seen.unwrap();
    (World::primary(&status), status["database"]["epoch"].as_u64().unwrap())
}
