//! The paths of remote access pages.

use elpis_monitor::AgentId;
use elpis_remote_protocol::Protocol;

pub(super) const SESSIONS: &str = "/remote/sessions";
pub(super) const RECORDING: &str = "/remote/recording";

pub(super) fn target_form(agent: AgentId, protocol: Protocol) -> String {
    format!("/agents/id:{agent}/remote-targets/{}", protocol.name())
}
