//! A virtual IP is always on a live node, and never on two reachable nodes at once.

use super::world::World;
use std::time::{Duration, Instant};

const ADDRESS: &str = "10.99.0.100";
/// Five times the measured failover time: one lease or the kernel's two-second address lifetime, plus a probe
/// of the network.
const MOVED: Duration = Duration::from_secs(15);

#[test]
#[ignore = "a minute: make test-faults"]
fn a_virtual_address_follows_the_living() {
    let Some(_machine) = super::machine("a_virtual_ip_fails_over_to_a_live_node") else { return };
    let mut world = World::new();
    world.addresses = true;
    world.form();
    let begin = Instant::now();
    world.set_address(ADDRESS, true).unwrap();
    assert!(world.set_address("10.99.0.100/24", true).unwrap_err().contains("no virtual address"));
    world.until("the virtual IP responds", MOVED, |world| world.answers(ADDRESS));
    println!("responds {:?} after the command", begin.elapsed());

    // Kill the holder's processes. Its kernel lets the address expire.
    let holder = one_holder(&world);
    let begin = Instant::now();
    world.kill_all(holder);
    world.until("another node holds the virtual IP", MOVED, |world| {
        let holders = world.holders(ADDRESS);
        assert!(holders.len() < 2, "held by {holders:?} at once");
        holders.first().is_some_and(|now| *now != holder)
    });
    world.until("the virtual IP responds", MOVED, |world| world.answers(ADDRESS));
    println!("holder killed: responds after {:?}", begin.elapsed());
    world.start_all(holder);

    // Disconnect the holder. It releases the address without being told to.
    let holder = one_holder(&world);
    let begin = Instant::now();
    world.cut(holder);
    world.until("the virtual IP responds on another node", MOVED, |world| world.answers(ADDRESS));
    println!("holder isolated: responds after {:?}", begin.elapsed());
    world.until("the isolated node has released the virtual IP", MOVED, |world| {
        !world.holders(ADDRESS).contains(&holder)
    });
    world.heal(holder);
    world.until_back(holder);

    // Only the holder's VIP manager hangs.
    let holder = one_holder(&world);
    let begin = Instant::now();
    world.signal(holder, "address-keeper", "STOP");
    world.until("the address has expired in the kernel", MOVED, |world| {
        !world.holders(ADDRESS).contains(&holder)
    });
    world.until("the virtual IP responds", MOVED, |world| world.answers(ADDRESS));
    println!("VIP manager hung: responds after {:?}", begin.elapsed());
    world.until("the hung process has exited", MOVED, |world| !world.runs(holder, "address-keeper"));
    world.start_again(holder, "address-keeper");

    // Drain the holder.
    let holder = one_holder(&world);
    let begin = Instant::now();
    world.drain(holder, true);
    world.until("another node holds the virtual IP", MOVED, |world| {
        world.holders(ADDRESS).first().is_some_and(|now| *now != holder)
    });
    world.until("the virtual IP responds", MOVED, |world| world.answers(ADDRESS));
    println!("drained: responds on another node after {:?}", begin.elapsed());
    world.drain(holder, false);

    world.set_address(ADDRESS, false).unwrap();
    world.until("no node holds the virtual IP", MOVED, |world| world.holders(ADDRESS).is_empty());
    assert!(world.set_address(ADDRESS, false).unwrap_err().contains("there is no virtual address"));
}

fn one_holder(world: &World) -> u8 {
    let mut holders = Vec::new();
    world.until("exactly one node holds the virtual IP", MOVED, |world| {
        holders = world.holders(ADDRESS);
        holders.len() == 1
    });
    holders[0]
}
