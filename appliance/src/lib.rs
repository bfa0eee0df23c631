//! Logic of the Elpis appliance: its name, boot configuration, disks and status screen.
//!
//! This crate neither queries a node nor changes the system. It makes the decisions, and the binary executes
//! them.

pub mod answers;
pub mod audit;
pub mod choice;
pub mod disk;
pub mod encryption;
pub mod identity;
pub mod install;
pub mod iso9660;
pub mod keys;
pub mod medium;
pub mod owners;
pub mod screen;
pub mod slots;
pub mod view;
