//! Tests of the appliance. Machines are containers, which run the image's units, sandboxes and firewall at native
//! speed. QEMU emulates only those whose firmware, kernel, clock or disk matters.
#![allow(clippy::unwrap_used, clippy::expect_used)] // tests report failures by panicking

mod agent_install;
mod boot;
mod cluster;
mod containers;
mod debian;
mod encrypted;
mod faults;
mod hardening;
mod hardware;
mod management;
mod network;
mod poller_install;
mod release_image;
mod release_scripts;
mod rolling_update;
mod screen;
mod support;
mod updates;
mod virtual_machines;
