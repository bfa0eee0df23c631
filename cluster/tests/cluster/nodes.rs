//! Helpers shared by the tests of whole nodes.

use elpis_cluster::profile::Profile;
use elpis_cluster::raft_node::Config;
use std::net::SocketAddr;
use std::path::Path;

/// Returns an address whose port was free a moment ago.
pub(crate) fn free_port() -> SocketAddr {
    elpis_test_devices::free_address()
}

/// Returns the configuration of a node with this name, and its own data directory and port.
pub(crate) fn config(folder: &Path, name: &str) -> Config {
    let listen = free_port();
    Config {
        data_dir: folder.join(name),
        name: name.to_owned(),
        listen,
        advertise: listen.to_string(),
        spool_address: String::new(),
        gate_address: String::new(),
        console_address: String::new(),
        profile: Profile::Lan,
    }
}
