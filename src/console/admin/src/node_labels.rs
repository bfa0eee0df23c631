//! Translates the state names that the node daemon reports.

use elpis_i18n::{tr, tr_in};

/// Returns the label for the state of a node or a service. A state of a later version stays as it is.
pub(crate) fn node_state_label(state: &str) -> &str {
    match state {
        "up" => tr_in("node", "up"),
        "down" => tr("down"),
        "joining" => tr("joining"),
        "draining" => tr("draining"),
        "starting" => tr("starting"),
        "hung" => tr("hung"),
        "stopped" => tr("stopped"),
        "unreachable" => tr("unreachable"),
        "no quorum" => tr("no quorum"),
        "unknown" => tr("unknown"),
        other => other,
    }
}
