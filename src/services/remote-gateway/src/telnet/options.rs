//! The state of Telnet options, following the Q method of RFC 1143, which rules out negotiation loops.
//!
//! The client never asks to disable an option, so the state WANTNO and the queue bit are not needed.

use super::parser::{DO, DONT, IAC, WILL, WONT};
use bytes::BytesMut;

pub(super) const BINARY: u8 = 0;
pub(super) const ECHO: u8 = 1;
pub(super) const SUPPRESS_GO_AHEAD: u8 = 3;
pub(super) const TERMINAL_TYPE: u8 = 24;
pub(super) const WINDOW_SIZE: u8 = 31;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    No,
    WantYes,
    Yes,
}

/// The options that one side of the connection performs.
#[derive(Debug)]
pub(super) struct Options {
    /// The supported options. All others are always disabled.
    states: Vec<(u8, State)>,
    enable_verb: u8,
    disable_verb: u8,
}

impl Options {
    /// Returns the options of the client.
    pub(super) fn local() -> Options {
        Options::new(&[BINARY, SUPPRESS_GO_AHEAD, TERMINAL_TYPE, WINDOW_SIZE], WILL, WONT)
    }

    /// Returns the options of the server.
    pub(super) fn remote() -> Options {
        Options::new(&[BINARY, ECHO, SUPPRESS_GO_AHEAD], DO, DONT)
    }

    fn new(supported: &[u8], enable_verb: u8, disable_verb: u8) -> Options {
        Options {
            states: supported.iter().map(|option| (*option, State::No)).collect(),
            enable_verb,
            disable_verb,
        }
    }

    pub(super) fn is_enabled(&self, option: u8) -> bool {
        self.states.contains(&(option, State::Yes))
    }

    /// Asks to enable an option, unless it is enabled or has been asked for.
    pub(super) fn request(&mut self, option: u8, to_device: &mut BytesMut) {
        if let Some((_, state)) = self.states.iter_mut().find(|entry| **entry == (option, State::No)) {
            *state = State::WantYes;
            to_device.extend_from_slice(&[IAC, self.enable_verb, option]);
        }
    }

    /// Handles the server's request or response to enable or disable an option.
    pub(super) fn receive(&mut self, option: u8, enable: bool, to_device: &mut BytesMut) {
        let reply = match self.states.iter_mut().find(|(supported, _)| *supported == option) {
            None => enable.then_some(self.disable_verb),
            Some((_, state)) => {
                match (std::mem::replace(state, if enable { State::Yes } else { State::No }), enable) {
                    (State::No, true) => Some(self.enable_verb),
                    (State::Yes, false) => Some(self.disable_verb),
                    _ => None,
                }
            }
        };
        if let Some(verb) = reply {
            to_device.extend_from_slice(&[IAC, verb, option]);
        }
    }
}
