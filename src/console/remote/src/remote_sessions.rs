//! Remote sessions (SSH, Telnet and VNC): tickets, the WebSocket, and connection tests.
//!
//! The console that holds a browser's WebSocket authorizes, audits, limits and records the session. A gateway, on this
//! node or behind another node's console, makes the connection to the device.

mod advice;
mod asciicast;
mod browser;
pub(crate) mod connection_test;
mod gateway;
mod gateway_status;
mod login;
mod messages;
mod node_selection;
mod policy;
mod pump;
mod recorder;
mod relay;
mod session;
mod site_relay;
mod socket;
mod supervisor;
mod terminal_input;
mod tickets;
mod tunnel;
mod vnc_input;

use axum::Router;
use elpis_access::Permission::OpenRemoteSessions;
use elpis_api::remote_sessions::{RemoteTestRequest, RemoteTestResult, RemoteTicket, RemoteTicketRequest};
use elpis_console_core::auth::remote_sessions::{RELAY_PATH, SOCKET_PATH};
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::get;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    public_routes: || {
        Router::new().route(SOCKET_PATH, get(socket::upgrade)).route(RELAY_PATH, get(relay::accept))
    },
    task: Some(|app, _| Box::pin(gateway_status::report(app))),
    supervisor: Some(|app| Box::pin(supervisor::run(app))),
    ..Feature::EMPTY
};

operations! {
    OPEN = op!("remote open", POST "/api/v1/remote/tickets", OpenRemoteSessions, tickets::issue, NO_PARAMS,
        "Request a single-use ticket for a remote session in the browser")
        .body::<RemoteTicketRequest>().response::<RemoteTicket>().without_tokens();
    TEST = op!("remote test", POST "/api/v1/remote/test", OpenRemoteSessions, connection_test::api, NO_PARAMS,
        "Connect to a device from each node and show its greeting, without logging in")
        .body::<RemoteTestRequest>().response::<RemoteTestResult>();
}
