//! The main scenario with the image of `make iso`.

use crate::support::cluster::Cluster;
use crate::support::failover::assert_survives_losing_the_master;
use crate::support::installation::Installation;
use crate::support::lan::Lan;
use crate::support::paths::build_path;
use crate::support::root::extract_root;
use crate::support::sandbox::in_sandbox;

#[test]
#[ignore = "10 minutes of emulation: make test-appliance"]
fn an_installed_machine_and_two_containers_survive_losing_the_master() {
    let image = build_path(concat!("elpis-", env!("CARGO_PKG_VERSION"), ".iso"));
    assert!(image.is_file(), "{} does not exist; run make iso", image.display());
    in_sandbox(|| {
        let (lan, root) = (Lan::new(), extract_root(&image));
        let first = Installation::new(&image, lan.port(1));
        assert_survives_losing_the_master(&Cluster::with_guest(&lan, &first.guest, &root));
    });
}
