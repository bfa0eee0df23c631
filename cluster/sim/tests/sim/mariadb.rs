//! Compares the simulator's MariaDB model with real servers: the same scripts must give the same results on
//! both. Failover relies on the behaviour shown here, so run these scripts before moving to another MariaDB
//! release series.

mod model;
mod real;
mod scripts;

use scripts::{SCRIPTS, Trio};

/// Number of three-server groups that run in parallel. They mostly wait.
const TRIOS: usize = 3;

#[test]
fn the_twin_answers_as_the_servers_do() {
    let first = match real::Real::new() {
        Ok(real) => real,
        Err(why) => {
            println!("SKIPPED model_matches_real_servers: {why}");
            return;
        }
    };
    let others = (1..TRIOS).map(|_| real::Real::new().unwrap());
    let trios: Vec<real::Real> = std::iter::once(first).chain(others).collect();
    std::thread::scope(|scope| {
        for (turn, mut real) in trios.into_iter().enumerate() {
            scope.spawn(move || {
                for (name, script) in SCRIPTS.iter().skip(turn).step_by(TRIOS) {
                    let mut twin = model::Twin::new();
                    script(&mut twin);
                    real.fresh();
                    script(&mut real);
                    assert_eq!(twin.seen(), real.seen(), "{name}: model on the left, MariaDB on the right");
                    println!("{name}: {}", real.seen().join("; "));
                }
            });
        }
    });
}
