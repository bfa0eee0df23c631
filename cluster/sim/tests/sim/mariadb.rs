//! Compares the simulator's MariaDB model with real servers: the same scripts must give the same results on
//! both. Failover relies on the behaviour shown here, so run these scripts before moving to another MariaDB
//! release series.

mod model;
mod real;
mod scripts;

use scripts::{SCRIPTS, ServerGroup};

/// Number of three-server groups that run in parallel. They mostly wait.
const PARALLEL_GROUPS: usize = 3;

#[test]
fn model_matches_real_servers() {
    let groups: Vec<real::RealServers> = (0..PARALLEL_GROUPS)
        .map(|_| real::RealServers::new().expect("run `make setup` to install MariaDB"))
        .collect();
    std::thread::scope(|scope| {
        for (index, mut real) in groups.into_iter().enumerate() {
            scope.spawn(move || {
                for (name, script) in SCRIPTS.iter().skip(index).step_by(PARALLEL_GROUPS) {
                    let mut model = model::ModelServers::new();
                    script(&mut model);
                    real.reset();
                    script(&mut real);
                    assert_eq!(
                        model.observations(),
                        real.observations(),
                        "{name}: model on the left, MariaDB on the right"
                    );
                    println!("{name}: {}", real.observations().join("; "));
                }
            });
        }
    });
}
