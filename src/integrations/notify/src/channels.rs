//! One [`Transport`](crate::Transport) for each channel type.

pub(crate) mod command;
pub(crate) mod email;
pub(crate) mod sms;
pub(crate) mod snmp;
pub(crate) mod syslog;
pub(crate) mod webhook;
