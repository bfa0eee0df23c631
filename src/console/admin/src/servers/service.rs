//! Logic for health checks and the servers of all nodes that the API and the pages share.

use elpis_store::{ServerRow, ServerType};

pub(crate) fn server_type(server: &ServerRow) -> &'static str {
    match server.kind {
        ServerType::Data => "data-server",
        ServerType::Network => "network-server",
        ServerType::Trap => "trap-server",
    }
}

/// Returns `up`, `stopped`, `down`, or `unknown` if the server no longer updates its row.
pub(crate) fn server_status(server: &ServerRow, now: i64) -> &'static str {
    match server.status {
        1 if now - server.keepalive > 60 => "unknown",
        1 => "up",
        0 => "stopped",
        _ => "down",
    }
}
